//! A real Prometheus that runs the packaged configuration against a test cluster.

use std::fs;
use std::process::Command;

use flurm_tests::accounting::DBD;
use flurm_tests::process::Daemon;
use flurm_tests::{Cluster, eventually, http, ports};
use serde_json::Value;

use super::packaged::{CONFIG, RULES, read};
use super::target::Target;

/// The `cluster` label of the packaged configuration.
pub(super) const CLUSTER: &str = "example";
/// Its targets, and the daemons that stand in for them.
const TARGETS: [(&str, &str); 6] = [
    ("ctl1:6817", "c1"),
    ("ctl2:6817", "c2"),
    ("ctl3:6817", "c3"),
    ("node1:6818", "n1"),
    ("node2:6818", "n2"),
    ("dbd1:6819", DBD),
];

/// Runs until it is dropped.
pub(super) struct Prometheus {
    daemon: Daemon,
    port: ports::Held,
}

impl Prometheus {
    /// Scrapes every second, and lets alerts fire without their delays.
    pub(super) fn start(cluster: &Cluster) -> Self {
        let dir = cluster.folder.join("prometheus");
        fs::create_dir(&dir).expect("create a directory");
        let mut config = read(CONFIG).replace("15s", "1s");
        for (example, name) in TARGETS {
            config = config.replace(example, &Target::of(cluster, name).0.to_string());
        }
        let mut targets = config.lines().filter(|line| line.contains("targets:"));
        let is_local = |list: &str| list.split(',').all(|target| target.contains("\"127.0.0."));
        assert!(targets.all(is_local), "TARGETS lacks a target of {CONFIG}");
        fs::write(dir.join("prometheus.yml"), config).expect("write the configuration");
        let rules = read(RULES);
        let rules: Vec<&str> = rules.lines().filter(|line| !line.contains(" for: ")).collect();
        fs::write(dir.join("alerts.yml"), rules.join("\n")).expect("write the rules");
        let port = ports::hold(ports::STORAGE, 1);
        let mut command = Command::new("prometheus");
        command.arg(format!("--config.file={}/prometheus.yml", dir.display()));
        command.arg(format!("--storage.tsdb.path={}/data", dir.display()));
        command.arg(format!("--web.listen-address=127.0.0.1:{}", port.first));
        Self { daemon: Daemon::start(command, &cluster.log("prometheus")), port }
    }

    fn api(&self, path: &str) -> Result<Value, String> {
        assert!(self.daemon.alive(), "Prometheus has exited");
        let response = http::get(self.port.first, path, &[]).map_err(|error| error.to_string())?;
        assert_ne!(response.head.status, 400, "{}", response.body);
        let reply: Value = serde_json::from_str(&response.body).map_err(|_| response.body)?;
        Ok(reply["data"].clone())
    }

    /// Waits until a query returns a series, and returns the labels of all.
    #[track_caller]
    pub(super) fn wait_for(&self, query: &str) -> Vec<Value> {
        let encoded: String = query.bytes().map(|byte| format!("%{byte:02X}")).collect();
        eventually(&format!("{query} returns data"), || {
            let data = self.api(&format!("/api/v1/query?query={encoded}"))?;
            let series = data["result"].as_array().filter(|all| !all.is_empty()).ok_or("empty")?;
            Ok::<_, String>(series.iter().map(|one| one["metric"].clone()).collect())
        })
    }

    /// Waits until the last evaluation of every rule has succeeded.
    pub(super) fn wait_rules_evaluated(&self) {
        eventually("every rule is evaluated", || {
            let data = self.api("/api/v1/rules")?;
            let groups = data["groups"].as_array().filter(|all| !all.is_empty()).ok_or("none")?;
            let mut rules = groups.iter().filter_map(|group| group["rules"].as_array()).flatten();
            rules.find(|rule| rule["health"] != "ok").map_or(Ok(()), |rule| Err(rule.to_string()))
        });
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        self.daemon.kill();
    }
}
