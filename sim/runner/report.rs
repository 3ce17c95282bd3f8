//! Machine-readable sweep reports: JSON and JUnit XML.

use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::args::{Args, Command};
use super::counts::{self, Count};
use super::tally::{Failed, Tally};
use super::{Exit, file};
use crate::scenario::Scenario;

/// Version of the JSON report.
pub(super) const FORMAT: u32 = 1;

/// Returns the command that replays a seed from a fresh clone. `how` is [`Args::how`].
pub(super) fn replay_command(path: &Path, seed: u64, how: &str) -> String {
    let at = path.display().to_string();
    let is_plain = at.chars().all(|c| c.is_alphanumeric() || "/._-+".contains(c));
    let at = if is_plain { at } else { format!("'{}'", at.replace('\'', "'\\''")) };
    let lacks_bug =
        super::is_unplanted() && Scenario::load(path).is_ok_and(|it| it.expect.planted.is_some());
    let variable = if lacks_bug { format!("{}=1 ", super::UNPLANTED) } else { String::new() };
    format!("{variable}ci/replay {at} {seed} --engine {how}")
}

/// Result of one scenario.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Verdict {
    pub(super) scenario: String,
    /// The name of the scenario's directory.
    pub(super) tier: String,
    /// full or light.
    pub(super) world: String,
    /// The engine; `all` for `compare-engines`, and `own x2` for determinism pairs.
    pub(super) engine: String,
    /// The seeds are `first + shard - 1`, and every `shards`th after it.
    pub(super) shard: u64,
    pub(super) shards: u64,
    /// Whether the scenario ignores `--shard`: it has one seed, or a planted bug.
    pub(super) in_every_shard: bool,
    /// Number of failed seeds; `failures` lists only the first of each kind.
    pub(super) failed: u64,
    /// passed, failed, unreached, caught, missed or skipped.
    pub(super) outcome: String,
    pub(super) exit: u8,
    pub(super) first: u64,
    /// Wall time in seconds.
    pub(super) took_s: f64,
    pub(super) seeds: u64,
    pub(super) simulated_s: f64,
    pub(super) events: u64,
    pub(super) jobs_accepted: u64,
    pub(super) processes_started: u64,
    pub(super) situations: usize,
    #[serde(default)]
    pub(super) mix: super::mix::Mix,
    /// Number of seeds that reached each mark.
    pub(super) marks: std::collections::BTreeMap<String, u64>,
    pub(super) unreached: Vec<String>,
    pub(super) failures: Vec<Finding>,
}

/// One failure.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct Finding {
    pub(super) kind: String,
    #[serde(flatten)]
    pub(super) failed: Failed,
    /// The command that replays it.
    pub(super) replay: String,
}

impl Verdict {
    pub(super) fn new(path: &Path, engine: &str, first: u64, tally: &Tally) -> Self {
        let at = path.display();
        let finding = |(kind, failed): (&String, &Failed)| Finding {
            kind: kind.clone(),
            failed: failed.clone(),
            replay: replay_command(path, failed.seed, engine),
        };
        let kinds = tally.failures.iter();
        let all = kinds.flat_map(|(kind, failures)| failures.kept.iter().map(move |f| (kind, f)));
        let tier = path.parent().and_then(Path::file_name);
        Self {
            scenario: at.to_string(),
            tier: tier.map_or_else(|| ".".into(), |name| name.to_string_lossy().into_owned()),
            world: String::new(),
            engine: String::new(),
            shard: 1,
            shards: 1,
            in_every_shard: false,
            failed: tally.failed(),
            outcome: "passed".into(),
            exit: Exit::Fine as u8,
            first,
            took_s: tally.took_ms as f64 / 1000.0,
            seeds: tally.done,
            simulated_s: tally.simulated as f64 / 1e9,
            events: tally.events,
            jobs_accepted: tally.accepted,
            processes_started: tally.started,
            situations: tally.situations.len(),
            mix: tally.mix,
            marks: tally.marks.iter().map(|(mark, by)| (mark.clone(), by.seeds)).collect(),
            unreached: Vec::new(),
            failures: all.map(finding).collect(),
        }
    }

    pub(super) fn ends(mut self, outcome: &'static str, exit: Exit) -> Self {
        self.outcome = outcome.into();
        self.exit = exit as u8;
        self
    }
}

/// Result of the whole sweep.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Report {
    pub(super) format: u32,
    pub(super) engine: String,
    pub(super) shard: String,
    pub(super) exit: u8,
    /// Required marks that no scenario reached.
    pub(super) never_reached: Vec<String>,
    pub(super) counts: Vec<Count>,
    pub(super) scenarios: Vec<Verdict>,
}

impl Report {
    pub(super) fn new(
        engine: String,
        shard: String,
        exit: u8,
        never_reached: Vec<String>,
        scenarios: Vec<Verdict>,
    ) -> Self {
        let counts = counts::rows(&scenarios);
        Self { format: FORMAT, engine, shard, exit, never_reached, counts, scenarios }
    }

    pub(super) fn write(
        &self,
        to_json: Option<&Path>,
        to_junit: Option<&Path>,
    ) -> Result<(), String> {
        if let Some(path) = to_json {
            file::write(path, &json(self))?;
        }
        if let Some(path) = to_junit {
            file::write(path, &junit(self))?;
        }
        Ok(())
    }
}

/// Ends a sweep: prints the counts if several scenarios ran, and writes the requested reports.
pub(super) fn publish(
    args: &Args,
    scenarios: &[(PathBuf, Scenario)],
    mut verdicts: Vec<Verdict>,
    exit: Exit,
    never_reached: Vec<String>,
) -> Result<(), String> {
    for (path, scenario) in scenarios {
        let at = path.display().to_string();
        for verdict in verdicts.iter_mut().filter(|verdict| verdict.scenario == at) {
            verdict.world = scenario.cluster.consensus.name().into();
            verdict.engine = match args.command {
                Command::CompareEngines => "all".into(),
                Command::CheckDeterminism => format!("{} x2", args.engine.name()),
                _ => args.engine.name().into(),
            };
            verdict.in_every_shard = scenario.seed.is_some() || scenario.expect.planted.is_some();
            if !verdict.in_every_shard {
                (verdict.shard, verdict.shards) = (args.shard.index + 1, args.shard.count);
            }
        }
    }
    if verdicts.len() > 1 {
        print!("{}", counts::table(&verdicts));
    }
    let shard = format!("{}/{}", args.shard.index + 1, args.shard.count);
    let report = Report::new(args.how(), shard, exit as u8, never_reached, verdicts);
    report.write(args.files.json.as_deref(), args.files.junit.as_deref())
}

/// The report as JSON.
pub(super) fn json(report: &Report) -> String {
    serde_json::to_string_pretty(report).expect("a report has only string keys")
}

fn escaped(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    for c in text.chars() {
        match c {
            '&' => out.push_str("&amp;"),
            '<' => out.push_str("&lt;"),
            '>' => out.push_str("&gt;"),
            '"' => out.push_str("&quot;"),
            '\n' | '\t' => out.push(c),
            // XML 1.0 has no way to write other control characters.
            c if c.is_control() => out.push('?'),
            c => out.push(c),
        }
    }
    out
}

fn test_case(out: &mut String, verdict: &Verdict) -> std::fmt::Result {
    let path = Path::new(&verdict.scenario);
    let name = path.file_stem().map_or_else(String::new, |s| s.to_string_lossy().into_owned());
    let class = path.parent().map_or_else(String::new, |p| p.display().to_string());
    let (class, name) = (escaped(&class.replace('/', ".")), escaped(&name));
    let took = verdict.took_s;
    writeln!(out, "    <testcase classname=\"{class}\" name=\"{name}\" time=\"{took:.3}\">")?;
    match verdict.outcome.as_str() {
        "skipped" => writeln!(out, "      <skipped message=\"this build cannot plant bugs\"/>")?,
        "passed" | "caught" => {}
        outcome => {
            let first = verdict.failures.first().map_or(outcome, |f| &f.failed.text);
            writeln!(out, "      <failure type=\"{outcome}\" message=\"{}\">", escaped(first))?;
            for finding in &verdict.failures {
                let (seed, text) = (finding.failed.seed, escaped(&finding.failed.text));
                writeln!(out, "seed {seed}: {text}\n  {}", escaped(&finding.replay))?;
            }
            for mark in &verdict.unreached {
                writeln!(out, "never reached: {}", escaped(mark))?;
            }
            writeln!(out, "      </failure>")?;
        }
    }
    writeln!(out, "      <system-out>")?;
    writeln!(out, "{} seeds, {} situations", verdict.seeds, verdict.situations)?;
    for (mark, seeds) in &verdict.marks {
        writeln!(out, "reached in {seeds} seeds: {}", escaped(mark))?;
    }
    writeln!(out, "      </system-out>\n    </testcase>")
}

/// The report as JUnit's XML: each scenario is a test case.
pub(super) fn junit(report: &Report) -> String {
    let count =
        |wanted: fn(&Verdict) -> bool| report.scenarios.iter().filter(|v| wanted(v)).count();
    let failed = count(|verdict| verdict.exit != 0);
    let skipped = count(|verdict| verdict.outcome == "skipped");
    let took: f64 = report.scenarios.iter().map(|verdict| verdict.took_s).sum();
    let facts = format!(
        "tests=\"{}\" failures=\"{failed}\" errors=\"0\" skipped=\"{skipped}\" time=\"{took:.3}\"",
        report.scenarios.len()
    );
    let mut out = String::from("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n");
    let written = (|| {
        writeln!(out, "<testsuites {facts}>")?;
        writeln!(out, "  <testsuite name=\"flurm-sim on {}\" {facts}>", report.engine)?;
        report.scenarios.iter().try_for_each(|verdict| test_case(&mut out, verdict))?;
        writeln!(out, "  </testsuite>\n</testsuites>")
    })();
    written.expect("writing to a string cannot fail");
    out
}

#[cfg(test)]
mod tests {
    use super::super::tally::Failures;
    use super::*;

    fn report() -> Report {
        let mut tally = Tally { done: 10, took_ms: 1500, ..Tally::default() };
        let failed = Failed { seed: 7, text: "a <job> \u{1}ran & ran".into(), exit: 10 };
        let failures = Failures { count: 1, kept: vec![failed] };
        tally.failures.insert("no_double_launch".into(), failures);
        let bad = Verdict::new(Path::new("scenarios/fast/a.toml"), "own", 0, &tally);
        let good = Verdict::new(Path::new("b.toml"), "own", 0, &Tally::default());
        let scenarios = vec![bad.ends("failed", Exit::Oracle), good];
        Report::new("own".into(), "1/1".into(), 10, Vec::new(), scenarios)
    }

    #[test]
    fn junit_report_has_failure_and_replay_command() {
        let text = junit(&report());
        assert!(
            text.contains("tests=\"2\" failures=\"1\" errors=\"0\" skipped=\"0\" time=\"1.500\"")
        );
        assert!(text.contains("classname=\"scenarios.fast\" name=\"a\""), "{text}");
        assert!(text.contains("message=\"a &lt;job&gt; ?ran &amp; ran\""), "{text}");
        assert!(text.contains("ci/replay scenarios/fast/a.toml 7 --engine own"), "{text}");
    }

    #[test]
    fn the_json_report_reads_back() {
        let value: serde_json::Value = serde_json::from_str(&json(&report())).unwrap();
        assert_eq!(value["scenarios"][0]["failures"][0]["seed"], 7);
        assert_eq!(value["scenarios"][1]["outcome"], "passed");
        assert_eq!(value["exit"], 10);
        assert_eq!(value["counts"][0]["tier"], "fast");
        assert_eq!(value["counts"][0]["failed"], 1);
    }
}
