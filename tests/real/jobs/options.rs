//! Checks `docs/reference/options.md`: it lists every option, unsupported options are rejected as
//! stated, and the tests it cites exist.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use flurm_tests::client::repository;
use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, Release, skip};

use crate::alice;

fn table() -> String {
    fs::read_to_string(repository().join("docs/reference/options.md")).expect("the table")
}

/// File stem and text of every Rust source below `directory`.
fn sources(directory: &Path) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).expect("list the directory") {
        let path = entry.expect("read a directory entry").path();
        if path.is_dir() {
            found.extend(sources(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let stem = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
            found.push((stem, fs::read_to_string(path).expect("read the source")));
        }
    }
    found
}

#[test]
fn every_test_that_the_table_names_exists() {
    let table = table();
    let [real, model] = ["tests/real", "src/model"].map(|path| sources(&repository().join(path)));
    let mut named = 0;
    for quoted in table.split('`').skip(1).step_by(2) {
        let defines = |text: &str, name: &str| text.contains(&format!("fn {name}()"));
        let exists = match (quoted.strip_prefix("model: "), quoted.split_once("::")) {
            (Some(name), _) if !name.contains('…') && !name.ends_with("tests") => {
                model.iter().any(|(_, text)| defines(text, name))
            }
            (None, Some((module, name))) => {
                real.iter().any(|(stem, text)| stem == module && defines(text, name))
            }
            _ => continue,
        };
        assert!(exists, "docs/reference/options.md cites an unknown test: {quoted}");
        named += 1;
    }
    assert!(named > 20, "only {named} tests were found in the table");
}

/// The options in a client's help: `  -a, --array=indexes`, and `-n, --ntasks`.
fn options_of(help: &str) -> BTreeSet<String> {
    let shown = help.lines().filter(|line| line.trim_start().starts_with('-'));
    let named = shown.filter_map(|line| line.split_once("--").map(|(_, after)| after));
    let word = |c: char| !(c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-');
    let names = named.filter_map(|after| after.split(word).next());
    names.filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

#[test]
fn the_table_leaves_out_no_option_of_any_client() {
    let table = table();
    let cluster = Cluster::start(&ClusterSpec::small().nodes(1).controllers(1));
    let mut seen = 0;
    for release in Release::ALL {
        for program in ["sbatch", "salloc", "srun"] {
            let help = cluster.client().release(release).run(program, &["--help"]).ok();
            for option in options_of(&help) {
                let shown = table.contains(&format!("`--{option}`"));
                assert!(
                    shown,
                    "docs/reference/options.md has no --{option} of {program} {release:?}"
                );
                seen += 1;
            }
        }
    }
    assert!(seen > 500, "only {seen} options were found");
}

#[test]
fn unsupported_options_are_refused() {
    if against_slurm() {
        return skip("tests FLURM only");
    }
    let table = table();
    let rows = table.lines().filter(|row| {
        row.starts_with('|') && row.contains("options::unsupported_options_are_refused")
    });
    let cluster = Cluster::start(&ClusterSpec::small().nodes(1));
    let mut requested = 0;
    for row in rows {
        let (_, after) = row.split_once("| refused: ").expect("the row gives the error message");
        let (words, _) = after.split_once(" |").expect("the cell ends");
        let example = row.rsplit('`').nth(1).expect("the row ends with an example");
        let options: Vec<&str> = example.split(' ').collect();
        for release in Release::ALL {
            let ran = alice(&cluster).release(release).try_sbatch(&options, "exit 0");
            if ran.err.contains("unrecognized option") {
                continue;
            }
            assert!(ran.status != 0, "{release:?} {example} was accepted: {}", ran.out);
            assert!(ran.err.contains(words), "{release:?} {example}: {}", ran.err);
            requested += 1;
        }
    }
    assert!(requested >= 2, "only {requested} refusals were tried");
    let queue = alice(&cluster).run("squeue", &["-h"]).ok();
    assert!(queue.is_empty(), "{queue}");
    cluster.assert_healthy();
}

/// Variables that the clients set rather than read.
const OUTPUT_VARIABLES: &[&str] = &["SRUN_DEBUG", "SALLOC_NOTIFY_JOB_SIGNAL"];

#[test]
fn the_table_leaves_out_no_variable_of_any_client() {
    let table = table();
    let cluster = Cluster::start(&ClusterSpec::small().nodes(1).controllers(1));
    let mut seen = BTreeSet::new();
    for release in Release::ALL {
        for program in ["sbatch", "salloc", "srun"] {
            let path = release.executable(program).display().to_string();
            let command = format!("grep -aoE '[A-Z0-9_]*S(BATCH|ALLOC|RUN)_[A-Z0-9_]+' {path}");
            let found = cluster.client().release(release).run("sh", &["-c", &command]).ok();
            let own = |name: &&str| {
                let input =
                    ["SBATCH_", "SALLOC_", "SRUN_"].iter().any(|start| name.starts_with(start));
                input && !OUTPUT_VARIABLES.contains(name)
            };
            for name in found.lines().filter(own) {
                let shown = table.contains(&format!("`{name}`"));
                assert!(shown, "docs/reference/options.md has no {name} of {program} {release:?}");
                seen.insert(name.to_owned());
            }
        }
    }
    assert!(seen.len() > 100, "only {} variables were found", seen.len());
}

#[test]
fn input_variables_set_options() {
    let pairs = [
        ("SBATCH_JOB_NAME", "--job-name", "named"),
        ("SBATCH_TIMELIMIT", "--time", "7"),
        ("SBATCH_OPEN_MODE", "--open-mode", "append"),
        ("SBATCH_MEM_PER_NODE", "--mem", "30"),
        ("SBATCH_CONSTRAINT", "--constraint", "fast"),
        ("SBATCH_SIGNAL", "--signal", "USR1@90"),
        ("SBATCH_OUTPUT", "--output", "/dev/null"),
    ];
    let shape = ClusterSpec { node_words: " Feature=fast".into(), ..ClusterSpec::small() };
    crate::each_release(&shape, |_, client| {
        let shown = |client: &flurm_tests::Client, options: &[&str]| -> Vec<String> {
            let job = client.sbatch(&[&["--hold"], options].concat(), "exit 0");
            let shown = client.run("scontrol", &["show", "job", &job.to_string()]).ok();
            let own = [
                "JobId=",
                "SubmitTime=",
                "EligibleTime=",
                "AccrueTime=",
                "LastSchedEval=",
                "SubmitLine=",
                "--",
                "SLUID=",
            ];
            let own = |word: &&str| !own.iter().any(|key| word.starts_with(key));
            shown.split_whitespace().filter(own).map(str::to_owned).collect()
        };
        let options: Vec<String> =
            pairs.iter().map(|(_, to, value)| format!("{to}={value}")).collect();
        let options: Vec<&str> = options.iter().map(String::as_str).collect();
        let with_env = pairs
            .iter()
            .fold(client.clone(), |with_env, (name, _, value)| with_env.with(name, value));
        let (given, meant) = (shown(&with_env, &[]), shown(client, &options));
        // Each job gets a lower priority than the previous one.
        let differs = |one: &[String], other: &[String]| -> Vec<String> {
            let own = one.iter().filter(|word| !other.contains(word));
            own.filter(|word| !word.starts_with("Priority=")).cloned().collect()
        };
        let differing = [differs(&given, &meant), differs(&meant, &given)];
        assert!(differing.concat().is_empty(), "{differing:?}");
        let tasks = client.clone().with("SLURM_NTASKS", "3").run("srun", &["echo", "here"]).ok();
        assert_eq!(tasks.lines().count(), 3, "{tasks}");
    });
}

#[test]
fn unsupported_values_are_refused_by_name() {
    if against_slurm() {
        return skip("tests FLURM only");
    }
    let cluster =
        Cluster::start(&ClusterSpec::small().nodes(1).line("ProctrackType=proctrack/cgroup"));
    let client = alice(&cluster).release(Release::V26_05);
    client.sbatch(&["--nodes=0-1"], "exit 0");
    for option in ["--nodes=0", "--mem-update=20@1", "--requeue=expedite"] {
        let refusal = client.try_sbatch(&["--mem=100", option], "exit 0").refused();
        let name = option.split('=').next().unwrap();
        assert!(refusal.contains(name) && refusal.contains("not supported"), "{option}: {refusal}");
    }
    let refusal = client.run("srun", &["--wait-for-children", "true"]).refused();
    assert!(refusal.contains("--wait-for-children is not supported"), "{refusal}");
    let refusal =
        client.release(Release::V22_05).try_sbatch(&["--power=level"], "exit 0").refused();
    assert!(refusal.contains("--power: not supported"), "{refusal}");
    cluster.wait_idle();
    cluster.assert_healthy();
}

#[test]
fn recorded_options_are_shown_and_passed_on() {
    if against_slurm() {
        return skip("needs clients of 26.05");
    }
    let cluster = Cluster::start(&ClusterSpec::small().nodes(1));
    let client = alice(&cluster).release(Release::V26_05);
    let options = "--container-id=c --container-type=t --delay-boot=2 --extra=e --profile=task \
                   --stepmgr --wait-all-nodes=1 --output=out";
    let options: Vec<&str> = options.split(' ').collect();
    let record = crate::ended(&client, client.sbatch(&options, "srun printenv SLURM_PROFILE"));
    let shown = ["ContainerID", "ContainerType", "DelayBoot", "Extra"].map(|key| record.get(key));
    assert_eq!(shown, ["c", "t", "00:02:00", "e"]);
    assert_eq!(crate::first_text(&cluster.work().join("out")), "Task\n");
}
