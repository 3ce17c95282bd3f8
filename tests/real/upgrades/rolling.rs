//! Hot reloads between two builds that differ in their cluster version.

use std::io::Write as _;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};

use flurm_tests::accounting::Accounting;
use flurm_tests::cluster::binary;
use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, eventually, skip};

use super::{flurm, healthy, runbook, under_load};
use crate::{UNTIL_FINISHED, alice, ended, finish, first_text, reaches};

const DAEMONS: [&str; 3] = ["flurmctld", "flurmd", "flurmdbd"];

/// The highest cluster version of the build under test.
pub(crate) fn own_version() -> u8 {
    let mut command = Command::new(binary("flurmd"));
    let refusal = command.env("FLURM_CLUSTER_VERSION_MAX", "0").output().unwrap().stderr;
    String::from_utf8(refusal).unwrap().split_whitespace().last().unwrap().parse().unwrap()
}

/// The old and the new cluster version. The old build is this one, limited to the previous version,
/// unless `ci/upgrade` provides a later build in `FLURM_NEXT_BIN_DIR`.
fn versions() -> (u8, u8) {
    let own = own_version();
    if std::env::var_os("FLURM_NEXT_BIN_DIR").is_some() { (own, own + 1) } else { (own - 1, own) }
}

fn put(dir: &Path, name: &str, make: impl FnOnce(&Path)) {
    let draft = dir.join("bin/draft");
    std::fs::create_dir_all(dir.join("bin")).unwrap();
    make(&draft);
    std::fs::rename(draft, dir.join("bin").join(name)).unwrap();
}

pub(super) fn put_script(dir: &Path, name: &str, line: &str) {
    put(dir, name, |path| {
        // Written by a child: a descriptor of this process could leak into another test's fork.
        let script = format!("#!/bin/bash\n{line}\n");
        let mut write = Command::new("sh");
        assert!(
            write
                .args(["-c", "printf %s \"$1\" > \"$0\""])
                .arg(path)
                .arg(script)
                .status()
                .unwrap()
                .success()
        );
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).unwrap();
    });
}

/// Installs the daemons of the build with this highest cluster version.
pub(crate) fn install(dir: &Path, version: u8) {
    let own = own_version();
    for name in DAEMONS {
        let target = match std::env::var_os("FLURM_NEXT_BIN_DIR").filter(|_| version > own) {
            Some(next) => Path::new(&next).join(name),
            None => binary(name),
        };
        if version < own {
            let limit = format!("FLURM_CLUSTER_VERSION_MAX={version}");
            put_script(dir, name, &format!("{limit} exec -a \"$0\" {} \"$@\"", target.display()));
        } else {
            put(dir, name, |path| std::os::unix::fs::symlink(target, path).unwrap());
        }
    }
}

/// Checks `flurm upgrade status` as an ordinary user.
#[track_caller]
pub(super) fn assert_versions(
    cluster: &Cluster,
    cluster_version: u8,
    binaries: u8,
    daemons: usize,
) {
    let status = flurm(&alice(cluster), &["upgrade", "status"]).ok();
    assert!(status.starts_with(&format!("Cluster version: {cluster_version}\n")), "{status}");
    let supports = format!(" to {binaries}");
    assert_eq!(
        status.lines().filter(|line| line.ends_with(&supports)).count(),
        daemons,
        "{status}"
    );
}

#[test]
fn upgrade_rollback_and_finalize_disturb_no_client() {
    if against_slurm() {
        return skip("needs hot reloads");
    }
    let (old, new) = versions();
    let shape = ClusterSpec::replicated()
        .nodes(2)
        .cpus(4)
        .accounting(Accounting::Embedded)
        .line("Licenses=gate");
    let cluster = Cluster::prepared(&shape, |dir| install(dir, old));
    let client = alice(&cluster);
    let step = format!("srun sh -c 'echo > began; {UNTIL_FINISHED}; exit 7'");
    let long = client.sbatch(&["-J", "long", "-L", "gate", "--no-requeue"], &step);
    first_text(&cluster.work().join("began"));
    let mut salloc = client.command("salloc", &["-J", "waiting", "-L", "gate", "true"]);
    let mut salloc = salloc.stderr(Stdio::null()).spawn().unwrap();
    let line = "srun -J pty --pty sh -c 'echo > listens; read word; echo $word > heard'";
    let mut pty = crate::execution::interactive::terminal(&client, line).spawn().unwrap();
    first_text(&cluster.work().join("listens"));
    healthy(&cluster);

    under_load(&cluster, || {
        install(&cluster.folder, new);
        let leader = cluster.wait_leader();
        let output = runbook(&cluster, "Upgrade", 0).ok();
        let order: Vec<&str> =
            output.lines().filter_map(|line| line.split_once(": flurm")).map(|it| it.0).collect();
        assert_eq!(order[2..], [leader.as_str(), "n1", "n2"], "{output}");
        assert_versions(&cluster, old, new, 5);
        install(&cluster.folder, old);
        runbook(&cluster, "Roll back an upgrade", 0).ok();
        assert_versions(&cluster, old, old, 5);
        install(&cluster.folder, new);
        runbook(&cluster, "Upgrade", 0).ok();
        assert!(flurm(&client, &["upgrade", "finalize"]).refused().contains("permission denied"));
        runbook(&cluster, "Upgrade", 1).ok();
        assert_versions(&cluster, new, new, 5);
    });

    pty.stdin.as_mut().unwrap().write_all(b"hello\n").unwrap();
    assert_eq!(first_text(&cluster.work().join("heard")), "hello\n");
    assert!(pty.wait().unwrap().success() && salloc.try_wait().unwrap().is_none());
    finish(&cluster, long);
    assert_eq!(ended(&client, long).get("ExitCode"), "7:0");
    assert!(salloc.wait().unwrap().success());
    // The PIDs have not changed.
    cluster.assert_healthy();

    install(&cluster.folder, old);
    let refusal = runbook(&cluster, "Roll back an upgrade", 0).refused();
    assert!(refusal.contains(&format!("the cluster has version {new}")), "{refusal}");
    cluster.stop("c3");
    cluster.start_daemon("c3");
    cluster.daemon("c3").unwrap().wait_gone();
    assert!(cluster.tail("c3").contains("this flurmctld is too old"), "{}", cluster.tail("c3"));
    install(&cluster.folder, new);
    cluster.start_daemon("c3");
    healthy(&cluster);
}

#[test]
fn an_upgrade_stops_at_a_broken_binary_and_waits_for_a_prolog() {
    if against_slurm() {
        return skip("needs hot reloads");
    }
    let (old, new) = versions();
    let shape = ClusterSpec::small()
        .nodes(2)
        .accounting(Accounting::Sqlite)
        .line("Prolog=FOLDER/bin/prolog");
    let cluster = Cluster::prepared(&shape, |dir| {
        let work = dir.join("work");
        let line = "echo ran >> prologs; until [ -e go ]; do sleep 0.1; done";
        put_script(dir, "prolog", &format!("cd {}; {line}", work.display()));
        install(dir, old);
    });
    let (root, client) = (cluster.client(), alice(&cluster));
    install(&cluster.folder, new);
    put_script(&cluster.folder, "flurmd", "echo 'libfoo.so: not found' >&2; exit 127");
    let stopped = flurm(&root, &["upgrade", "apply"]);
    assert!(
        stopped.out.contains(": flurmdbd ") && stopped.out.contains("c1: flurmctld "),
        "{}",
        stopped.out
    );
    let refusal = stopped.refused();
    assert!(refusal.contains("n1: ") && refusal.contains("libfoo.so: not found"), "{refusal}");
    assert!(flurm(&root, &["upgrade", "finalize"]).refused().contains("upgrade n1, n2 first"));

    install(&cluster.folder, new);
    let id = client.sbatch(&["-w", "n1", "--no-requeue"], "exit 0");
    first_text(&cluster.work().join("prologs"));
    std::thread::scope(|scope| {
        let applying = scope.spawn(|| flurm(&root, &["upgrade", "apply"]).ok());
        eventually("the node waits", || {
            let tail = cluster.tail("n1");
            if tail.contains("before reloading") { Ok(()) } else { Err(tail) }
        });
        std::fs::write(cluster.work().join("go"), "").unwrap();
        applying.join().unwrap();
    });
    reaches(&client, id, "COMPLETED");
    assert_eq!(first_text(&cluster.work().join("prologs")), "ran\n");
    assert_versions(&cluster, old, new, 4);
    cluster.assert_healthy();
}
