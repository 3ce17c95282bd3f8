//! End-to-end tests of the `flurm-sim` subcommands.

use std::path::{Path, PathBuf};
use std::process::Command;

const SHORT: &str = r#"
    description = "A short life of the replicated log."
    cluster = { system = "log", controllers = 3, nodes = 0 }
    faults_for = "6s..8s"
    [[workload]]
    name = "submit_with_retry"
    clients = 2
    jobs = "4..8"
    [[fault]]
    name = "kill_controller"
    who = "leader"
    times = 2
    down_for = "100ms..2s"
    [[fault]]
    name = "partition"
    [expect]
    oracles = ["job_exists_once", "reads_never_go_back", "every_job_ends"]
"#;

/// A test's scratch directory.
struct TestDir(PathBuf);

impl TestDir {
    fn new(name: &str) -> Self {
        let path = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
        let _there_may_be_none = std::fs::remove_dir_all(&path);
        std::fs::create_dir_all(&path).expect("the test directory");
        Self(path)
    }

    fn file(&self, name: &str, text: &str) -> String {
        std::fs::write(self.0.join(name), text).expect("a file for the test");
        self.path(name)
    }

    fn path(&self, name: &str) -> String {
        self.0.join(name).display().to_string()
    }

    fn read(&self, name: &str) -> String {
        std::fs::read_to_string(self.0.join(name)).expect("the program wrote this file")
    }
}

/// Runs `flurm-sim` and returns its exit status and output.
fn sim(words: &[&str]) -> (Option<i32>, String) {
    let output = Command::new(env!("CARGO_BIN_EXE_flurm-sim")).args(words).output();
    let output = output.expect("the program starts");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    (output.status.code(), text + &String::from_utf8_lossy(&output.stderr))
}

#[test]
fn explained_seed_has_the_same_digest() {
    let test_dir = TestDir::new("explain");
    let original = test_dir.file("wild.toml", SHORT);
    let (code, text) = sim(&["explain", &original, "--seed", "4"]);
    assert_eq!(code, Some(0), "{text}");
    let explicit = test_dir.file("tame.toml", &text);
    assert_eq!(sim(&["digest", &original, "--seed", "4"]), sim(&["digest", &explicit]));
    assert_ne!(sim(&["digest", &original, "--seed", "5"]), sim(&["digest", &explicit]));
}

#[test]
fn a_sweep_reports_resumes_and_keeps_rare_seeds() {
    let test_dir = TestDir::new("sweep");
    let scenario = test_dir.file("short.toml", SHORT);
    let (state, json) = (test_dir.path("state"), test_dir.path("report.json"));
    let (junit, corpus) = (test_dir.path("report.xml"), test_dir.path("corpus"));
    let run = |seeds: &str| {
        let words = ["run", &scenario, "--jobs", "2", "--seeds", seeds, "--state", &state];
        let files = ["--json", &json, "--junit", &junit, "--corpus", &corpus];
        sim(&[&words[..], &files[..]].concat())
    };
    let (code, text) = run("3");
    assert_eq!(code, Some(0), "{text}");
    let report = |test_dir: &TestDir| -> serde_json::Value {
        serde_json::from_str(&test_dir.read("report.json")).unwrap()
    };
    let first = report(&test_dir)["scenarios"][0].clone();
    assert_eq!((&first["seeds"], &first["outcome"]), (&3.into(), &"passed".into()));
    assert!(first["situations"].as_u64() > Some(5), "{first}");
    assert!(test_dir.read("report.xml").contains("failures=\"0\""));
    // A resumed sweep counts completed seeds without rerunning them.
    let stored = test_dir.read("state");
    assert!(stored.contains("\"done\":[[0,3]]"), "{stored}");
    let (code, text) = run("4");
    assert_eq!((code, &report(&test_dir)["scenarios"][0]["seeds"]), (Some(0), &4.into()), "{text}");
    assert!(test_dir.read("state").contains("\"done\":[[0,4]]"));
    let kept = std::fs::read_dir(test_dir.0.join("corpus/rare")).unwrap().count();
    assert!((1..=12).contains(&kept), "{kept} kept");
    let (code, text) = sim(&["run", &test_dir.path("corpus")]);
    assert_eq!((code, text.matches(": 1 seeds, 0 failed").count()), (Some(0), kept), "{text}");
}

#[test]
fn unreached_mark_is_reported() {
    let test_dir = TestDir::new("marks");
    let scenario = test_dir.file("short.toml", SHORT);
    let marks = test_dir.file("marks", "# marks\nnobody ever reaches this\n");
    let (code, text) = sim(&["run", &scenario, "--seeds", "1", "--marks", &marks]);
    assert_eq!(code, Some(14), "{text}");
    assert!(text.contains("never reached by any scenario: nobody ever reaches this"), "{text}");
}

#[test]
fn common_marks_exclude_rarely_reached_ones() {
    let (seldom, other) = ("a damaged log was noticed", "a change of controllers was refused");
    let text = format!("{SHORT}\nrarely_reached = [{seldom:?}]\n");
    let scenario = TestDir::new("common").file("short.toml", &text);
    let (code, text) = sim(&["run", &scenario, "--seeds", "0", "--marks", "common"]);
    assert_eq!(code, Some(14), "{text}");
    assert!(text.contains(other) && !text.contains(seldom), "{text}");
}

#[test]
fn replay_filters_breaks_and_writes_a_timeline() {
    let test_dir = TestDir::new("story");
    let scenario = test_dir.file("short.toml", SHORT);
    let html = test_dir.path("run.html");
    let words = ["replay", &scenario, "--seed", "4", "--kind", "fault", "--break-at"];
    let (code, text) = sim(&[&words[..], &["fault: kill of", "--html", &html]].concat());
    assert_eq!(code, Some(0), "{text}");
    let (before, after) = text.split_once("-- stopped at event #").expect("it stopped");
    assert_eq!(before.matches("fault: kill of").count(), 1, "{before}");
    assert!(!before.contains("client:"), "{before}");
    for wanted in ["machine  ctl1", "seems to lead", "service  ctl2     flurmctld runs", "digest "]
    {
        assert!(after.contains(wanted), "{wanted}: {after}");
    }
    let page = test_dir.read("run.html");
    for wanted in ["\"title\":\"short\"", "heartbeat, term", "kill of the leader", "</html>"] {
        assert!(page.contains(wanted), "{wanted}");
    }
    assert!(!page.contains("/*DATA*/"));
    assert!(!page.contains("http"), "the page must be self-contained");
    let (_, unstopped) = sim(&["replay", &scenario, "--seed", "4", "--quiet"]);
    let digest = |text: &str| text.split_once("digest ").map(|(_, rest)| rest[..32].to_owned());
    assert_eq!(digest(&unstopped), digest(&text), "tracing changed the digest");
}

#[test]
fn a_failing_run_is_reduced_to_what_makes_it_fail() {
    let test_dir = TestDir::new("shrink");
    let scenario = test_dir.file("slow.toml", &always_failing());
    let small = test_dir.path("small.toml");
    let (code, text) = sim(&["shrink", &scenario, "--seed", "3", "--out", &small, "--for", "600m"]);
    assert_eq!(code, Some(0), "{text}");
    // The time budget never runs out, so the result does not depend on the machine.
    assert!(text.contains("  0 faults, 1 workloads, "), "{text}");
    let kept = test_dir.read("small.toml");
    assert!(kept.contains("plan = [\n]"), "{kept}");
    assert_eq!(sim(&["replay", &small, "--quiet"]).0, Some(11));
    let (code, text) = sim(&["shrink", &test_dir.file("fine.toml", SHORT), "--seed", "3"]);
    assert_eq!(code, Some(2), "{text}");
    assert!(text.contains("does not fail"), "{text}");
}

/// A scenario in which every seed fails, because its clients cannot finish in time.
fn always_failing() -> String {
    let slow = SHORT.replace("clients = 2", "clients = 2\npause = \"60s..70s\"");
    format!("{slow}\nsettles_within = \"10s\"\n")
}

#[test]
fn parallel_sweep_stops_at_the_lowest_failing_seed() {
    let scenario = TestDir::new("order").file("slow.toml", &always_failing());
    let (code, text) = sim(&["run", &scenario, "--first", "3", "--seeds", "4", "--jobs", "4"]);
    assert_eq!(code, Some(11), "{text}");
    assert!(text.contains(": 1 seeds, 1 failed") && text.contains("  seed 3: "), "{text}");
}

#[test]
fn regression_seeds_run_once_inside_or_outside_the_range() {
    let text = always_failing() + "regression_seeds = [3, 77]";
    let scenario = TestDir::new("regression").file("slow.toml", &text);
    let (code, text) = sim(&["run", &scenario, "--first", "3", "--seeds", "1"]);
    assert_eq!(code, Some(11), "{text}");
    assert!(text.contains(": 2 seeds, 2 failed") && text.contains("  seed 77: "), "{text}");
}

const WORK: &str = r#"
    description = "A few jobs on one node."
    cluster = { controllers = 1, nodes = 1 }
    faults_for = "4s"
    [[workload]]
    name = "submit_with_retry"
    jobs = 2
    pause = "20ms..200ms"
    run = "100ms..500ms"
    [expect]
    oracles = ["job_exists_once", "every_job_ends"]
"#;

fn data_dir(dir: &Path) -> Option<PathBuf> {
    let entries = std::fs::read_dir(dir).ok()?;
    let paths: Vec<PathBuf> = entries.filter_map(|entry| Some(entry.ok()?.path())).collect();
    if paths.iter().any(|path| path.ends_with("log-mark")) {
        return Some(dir.to_owned());
    }
    paths.iter().find_map(|path| data_dir(path))
}

#[test]
fn a_log_written_by_a_controller_is_replayed_into_its_states() {
    let test_dir = TestDir::new("log");
    let scenario = test_dir.file("work.toml", WORK);
    let disks = test_dir.path("disks");
    let (code, text) = sim(&["replay", &scenario, "--quiet", "--disks", &disks]);
    assert_eq!(code, Some(0), "{text}");
    let data = data_dir(&test_dir.0.join("disks/ctl1")).expect("a controller has a data directory");
    let data = data.display().to_string();
    let (code, text) = sim(&["from-log", &data]);
    assert_eq!(code, Some(0), "{text}");
    assert!(text.contains("member 1 of \"sim\", entries 0 to"), "{text}");
    let (commands, state) = text.split_once("the state at ").expect("the state is printed");
    assert_eq!(commands.matches(" Submit ").count(), 2, "{commands}");
    assert!(commands.contains("JobSubmitted"), "{commands}");
    assert_eq!(state.matches("Completed").count(), 2, "{state}");
    let (_, json) = sim(&["from-log", &data, "--json", "--quiet"]);
    let values: Vec<serde_json::Value> =
        json.lines().map(|line| serde_json::from_str(line).unwrap()).collect();
    let last = values.iter().find(|value| value.get("state").is_some()).unwrap();
    assert_eq!(last["state"]["jobs"].as_object().unwrap().len(), 2, "{last}");
    // Up to the entry before the first submission there is no job.
    let at = commands.lines().find(|line| line.contains(" Submit ")).unwrap();
    let index: u64 = at.split_whitespace().next().unwrap().parse().unwrap();
    let until = (index - 1).to_string();
    let (code, text) = sim(&["from-log", &data, "--until", &until, "--quiet"]);
    assert_eq!(code, Some(0), "{text}");
    assert!(text.contains(&format!("the state at {until}")), "{text}");
    assert!(text.contains("  0 jobs, next 1"), "{text}");
    assert_eq!(sim(&["from-log", &data, "--until", "999999"]).0, Some(2));
}

#[test]
fn pairs_of_processes_agree() {
    let test_dir = TestDir::new("pairs");
    let scenario = test_dir.file("short.toml", SHORT);
    let (code, text) = sim(&["check-determinism", &scenario, "--seeds", "2", "--jobs", "2"]);
    assert_eq!(code, Some(0), "{text}");
    assert!(text.contains("2 seeds, 0 differ between two processes"), "{text}");
}

#[test]
fn light_world_skips_membership_changes() {
    let test_dir = TestDir::new("light-members");
    let short = test_dir.file("short.toml", SHORT);
    let members = SHORT.replace("controllers = 3", "controllers = 4, spare_controllers = 1");
    let members = test_dir.file("members.toml", &members);
    let dir = test_dir.0.display().to_string();
    let (code, output) = sim(&["run", &dir, "--world", "light", "--seeds", "1"]);
    assert_eq!(code, Some(0), "{output}");
    let left_out = format!("skipped: {members}: light worlds do not support");
    assert!(output.contains(&left_out) && output.contains(&format!("{short} on own")), "{output}");
    let (code, output) = sim(&["run", &members, "--world", "light", "--seeds", "1"]);
    assert!(code != Some(0) && output.contains("membership changes"), "{output}");
}
