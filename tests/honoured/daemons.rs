//! Runs a case on a cluster of real daemons. Its commands are shell commands.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::time::Duration;

use flurm_tests::cluster::binary;
use flurm_tests::{Accounting, Cluster, ClusterSpec, eventually};

use crate::case::{Case, Step};

/// An unprivileged user that exists on every Debian system.
const USER: &str = "backup";
/// The labels that [`shape`] reads; all others name a file.
const OF_SHAPE: [&str; 3] = ["slurm.conf", "cluster", "node"];

pub(crate) fn run(case: &Case) {
    assert!(std::env::var_os("FLURM_ISOLATED").is_some(), "cases mount files: use ci/honoured");
    let cluster = Cluster::lay_out(&shape(case), &std::env::temp_dir().join("cluster"));
    for (name, text) in case.files.iter().filter(|(name, _)| !OF_SHAPE.contains(&name.as_str())) {
        append(&cluster, name, text);
    }
    for step in &case.steps {
        match step.command.split(' ').collect::<Vec<_>>().as_slice() {
            ["start"] => {
                cluster.start_all();
                cluster.wait_idle_within(patience());
            }
            ["start", names @ ..] => names.iter().for_each(|name| cluster.start_daemon(name)),
            ["stop", name] => cluster.stop(name),
            ["boot", name] => cluster.boot(name),
            _ if step.polls => {
                eventually(&step.command, || mismatch(&cluster, step).map_or(Ok(()), Err));
            }
            _ => assert_eq!(mismatch(&cluster, step), None, "{}", step.command),
        }
    }
    cluster.assert_no_panic();
}

fn patience() -> Duration {
    let seconds = std::env::var("FLURM_PATIENCE").ok().and_then(|text| text.parse().ok());
    seconds.map_or(flurm_tests::wait::PATIENCE, Duration::from_secs)
}

fn shape(case: &Case) -> ClusterSpec {
    let mut shape = ClusterSpec::small().default_timeout().nodes(1).node_words(&case.line("node"));
    for word in case.file("cluster").split_whitespace() {
        shape = match word {
            "two-nodes" => shape.nodes(2),
            "three-controllers" => shape.controllers(3),
            "auth/slurm" => shape.auth_slurm(),
            storage => shape.accounting(Accounting::named(storage).expect("a kind of storage")),
        };
    }
    case.file("slurm.conf").lines().fold(shape, ClusterSpec::line)
}

/// Adds text to a file in the cluster's directory. Those in `bin` are shell scripts.
fn append(cluster: &Cluster, name: &str, text: &str) {
    let (path, is_script) = (cluster.folder.join(name), name.starts_with("bin/"));
    let start = match is_script {
        true => "#!/bin/bash\n".to_owned(),
        false => fs::read_to_string(&path).unwrap_or_default(),
    };
    fs::create_dir_all(path.with_file_name("")).expect("create a directory");
    fs::write(&path, start + &expand(cluster, text)).expect("write a file");
    if is_script {
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).expect("set permissions");
    }
}

fn expand(cluster: &Cluster, text: &str) -> String {
    text.replace("FOLDER", &cluster.folder.display().to_string())
        .replace("WORK", &cluster.work().display().to_string())
        .replace("PROGRAMS/", &binary("").display().to_string())
}

/// Runs a command, and describes its result unless that is as expected.
fn mismatch(cluster: &Cluster, step: &Step) -> Option<String> {
    let client = if step.as_root { cluster.client() } else { cluster.client().user(USER) };
    let script = crate::read("tests/honoured/functions.sh") + &expand(cluster, &step.command);
    let patience = patience().as_secs().to_string();
    let client = client.with("FLURM_IGNORE", &std::env::var("FLURM_IGNORE").unwrap_or_default());
    let client = client.with("FLURM_SOURCE", concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
    let ran = client.run("timeout", &["--signal=KILL", &patience, "bash", "-c", &script]);
    let output = format!("{}\n{}", ran.out, ran.err);
    let unmet = step.unmet(&output);
    let is_wrong = if step.expected.is_empty() { ran.status != 0 } else { !unmet.is_empty() };
    is_wrong.then(|| format!("expected {unmet:?}; exit status {}: {output}", ran.status))
}
