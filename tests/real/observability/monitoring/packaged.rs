//! The files of packaging/monitoring and the guide, and their static checks.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::io::Write;
use std::process::{Command, Stdio};

use flurm_tests::client::repository;
use serde_json::Value;

pub(super) const RULES: &str = "packaging/monitoring/alerts.yml";
pub(super) const CONFIG: &str = "packaging/monitoring/prometheus.yml";
const RULE_TESTS: &str = "tests/monitoring/alerts.yml";
const DASHBOARD: &str = "packaging/monitoring/grafana-dashboard.json";
const GUIDE: &str = "docs/guide/monitoring.md";

pub(super) fn read(path: &str) -> String {
    fs::read_to_string(repository().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// Runs promtool in the repository, and panics unless it succeeds.
#[track_caller]
pub(super) fn promtool(arguments: &[&str], input: &str) {
    let mut command = Command::new("promtool");
    command.args(arguments).current_dir(repository());
    command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.spawn().expect("run promtool; ci/packages installs it");
    child.stdin.take().expect("a pipe").write_all(input.as_bytes()).expect("write to promtool");
    let output = child.wait_with_output().expect("wait for promtool");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success(), "promtool {arguments:?}: {text}");
}

/// The queries of the Grafana dashboard, with values for its variables.
pub(super) fn dashboard_queries(cluster: &str) -> Vec<String> {
    let dashboard: Value = serde_json::from_str(&read(DASHBOARD)).expect("valid JSON");
    let panels = dashboard["panels"].as_array().expect("a list of panels");
    let targets = panels.iter().filter_map(|panel| panel["targets"].as_array()).flatten();
    let queries = targets.map(|target| target["expr"].as_str().expect("a query"));
    queries.map(|it| it.replace("$cluster", cluster).replace("$__rate_interval", "5m")).collect()
}

/// The names of FLURM's series in the alert rules.
pub(super) fn series_of_rules() -> BTreeSet<String> {
    let rules = read(RULES);
    let words = rules.split(|it: char| !it.is_ascii_alphanumeric() && it != '_');
    words.filter(|word| word.starts_with("flurm_")).map(str::to_owned).collect()
}

/// The first two cells of the guide's table rows, without their quoting and labels.
fn guide_rows() -> BTreeMap<String, String> {
    let row = |line: &str| {
        let mut cells = line.strip_prefix("| `")?.split(" | ");
        let name = cells.next()?.split(['`', '{']).next()?;
        Some((name.to_owned(), cells.next()?.to_owned()))
    };
    read(GUIDE).lines().filter_map(row).collect()
}

/// The type of each metric in the guide, by name.
pub(super) fn documented_metrics() -> BTreeMap<String, String> {
    let is_metric = |name: &str| name.starts_with("flurm_") || name.starts_with("process_");
    guide_rows().into_iter().filter(|(name, _)| is_metric(name)).collect()
}

fn names_after(path: &str, key: &str) -> BTreeSet<String> {
    let text = read(path);
    text.lines().filter_map(|line| line.trim().strip_prefix(key)).map(str::to_owned).collect()
}

#[test]
fn every_alert_is_valid_documented_and_fires_only_on_its_fault() {
    let alerts = names_after(RULES, "- alert: ");
    assert_eq!(names_after(RULE_TESTS, "- alertname: "), alerts, "{RULE_TESTS}");
    let documented = guide_rows().into_keys().filter(|name| name.starts_with("Flurm"));
    assert_eq!(documented.collect::<BTreeSet<_>>(), alerts, "{GUIDE}");
    // This checks the rule file too.
    promtool(&["check", "config", CONFIG], "");
    promtool(&["test", "rules", RULE_TESTS], "");
}
