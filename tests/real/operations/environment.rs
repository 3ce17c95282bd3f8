//! Stale files, name services and munged do not cost healthy nodes their jobs.
//!
//! These tests concern FLURM's controllers and are skipped against Slurm.

use std::fs;
use std::io::Write as _;
use std::process::Command;

use flurm_tests::cluster::binary;
use flurm_tests::conf::against_slurm;
use flurm_tests::process::Daemon;
use flurm_tests::{Client, Cluster, ClusterSpec, eventually, munge, skip};

use crate::operations::members::replace;
use crate::{ALICE, UNTIL_FINISHED, alice, ended, finish, first_text};

/// Mounts the cluster's copies over the machine's name service files, then runs the arguments.
const OWN_NAMES: &str = r#"for file in nsswitch.conf hosts passwd group; do
    mount --bind "$0/$file" "/etc/$file" || exit; done; exec "$@""#;

pub(super) fn wait_logged(cluster: &Cluster, name: &str, text: &str) {
    eventually(&format!("{name} logs: {text}"), || {
        let log = fs::read_to_string(cluster.log(name)).unwrap_or_default();
        if log.contains(text) { Ok(()) } else { Err(cluster.tail(name)) }
    });
}

/// Starts a job on `node` and waits until its script runs.
fn running_on(cluster: &Cluster, node: &str) -> u32 {
    let id = alice(cluster).sbatch(&["-w", node], &format!("echo up > up; {UNTIL_FINISHED}"));
    first_text(&cluster.work().join("up"));
    id
}

#[track_caller]
fn completes_undisturbed(client: &Client, id: u32) {
    let job = ended(client, id);
    assert_eq!((job.get("JobState"), job.get("Restarts")), ("COMPLETED", "0"));
}

/// Lays out a cluster whose daemons find hosts and users only in files of its directory, so that
/// no query leaves the machine. They read `named.conf`, which lists the controllers by name.
pub(crate) fn with_own_names(shape: &ClusterSpec, name: &str) -> Cluster {
    let dir = std::env::temp_dir().join(format!("flurm-{}-{name}", std::process::id()));
    let cluster = Cluster::lay_out(shape, &dir);
    fs::write(dir.join("nsswitch.conf"), "hosts: files\npasswd: files\ngroup: files\n").unwrap();
    fs::copy("/etc/passwd", dir.join("passwd")).unwrap();
    fs::copy("/etc/group", dir.join("group")).unwrap();
    set_hosts(&cluster, "127.0.0.3 c3");
    let mut conf = fs::read_to_string(cluster.slurm_conf()).unwrap();
    for number in 1..=3 {
        conf = conf.replace(&format!("c{number}(127.0.0.{number})"), &format!("c{number}"));
    }
    fs::write(dir.join("named.conf"), conf).unwrap();
    cluster
}

/// Writes the hosts file in place, because it is bind-mounted.
fn set_hosts(cluster: &Cluster, last_line: &str) {
    // srun listens on the address of its host.
    let own = fs::read_to_string("/proc/sys/kernel/hostname").unwrap();
    let text = format!("127.0.0.1 c1 localhost {own}127.0.0.2 c2\n{last_line}\n");
    fs::write(cluster.folder.join("hosts"), text).unwrap();
}

/// Starts daemons of a cluster from [`with_own_names`].
pub(crate) fn start(cluster: &Cluster, names: &[&str]) {
    names.iter().for_each(|name| start_with(cluster, name, &[]));
}

/// Starts one daemon of such a cluster with further options.
pub(super) fn start_with(cluster: &Cluster, name: &str, options: &[&str]) {
    let (program, option) =
        if name.starts_with('c') { ("flurmctld", "--host") } else { ("flurmd", "-N") };
    let mut command = Command::new("unshare");
    let script = format!("{} && {OWN_NAMES}", flurm_tests::cluster::OWN_RUN_SLURM);
    command.args(["--mount", "sh", "-c", &script]).arg(&cluster.folder).arg(binary(program));
    command.args(["-D", option, name, "-f"]).arg(cluster.folder.join("named.conf"));
    command.env("SLURM_CONF", cluster.slurm_conf()).current_dir("/").args(options);
    let log = fs::File::options().create(true).append(true).open(cluster.log(name));
    writeln!(log.unwrap(), "=== started {name}").unwrap();
    let Daemon { pid, born } = Daemon::start(command, &cluster.log(name));
    fs::write(cluster.folder.join("pid").join(name), format!("{pid} {born}\n")).unwrap();
}

#[test]
fn edited_files_take_effect_after_all_restarts_and_not_at_an_election() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let cluster = Cluster::start(&ClusterSpec::replicated());
    let client = alice(&cluster);
    let id = running_on(&cluster, "n2");
    let conf = fs::read_to_string(cluster.slurm_conf()).unwrap();
    let ports = conf.split_whitespace().find(|word| word.starts_with("Port=[")).unwrap();
    let first_port = ports.replace('[', "").split('-').next().unwrap().to_owned();
    replace(&cluster.slurm_conf(), &conf.replace("n[1-2]", "n1").replace(ports, &first_port));
    let nodes = || client.run("sinfo", &["-h", "-N", "-o", "%N"]).out;

    let first = cluster.wait_leader();
    cluster.kill(&first);
    wait_logged(&cluster, &cluster.wait_leader(), "files differ from the configuration in force");
    cluster.start_daemon(&first);
    completes_undisturbed(&client, client.sbatch(&["-w", "n2"], "true"));
    finish(&cluster, id);
    completes_undisturbed(&client, id);
    assert_eq!(nodes(), "n1\nn2\n");

    for name in cluster.controller_names().iter().filter(|name| **name != first) {
        cluster.stop(name);
        cluster.start_daemon(name);
    }
    eventually("n2 is removed", || if nodes() == "n1\n" { Ok(()) } else { Err(nodes()) });
    cluster.assert_no_panic();
}

#[test]
fn daemons_start_without_a_controllers_name_and_find_its_new_address() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let cluster = with_own_names(&ClusterSpec::replicated().nodes(1), "hosts");
    let client = alice(&cluster);
    start(&cluster, &["c1", "c2", "c3", "n1"]);
    cluster.wait_idle();
    ["c1", "c3", "n1"].iter().for_each(|name| cluster.stop(name));
    set_hosts(&cluster, "");
    start(&cluster, &["c1", "n1"]);
    wait_logged(&cluster, "n1", "could not resolve c3");
    cluster.wait_idle();
    completes_undisturbed(&client, client.sbatch(&[], "true"));

    set_hosts(&cluster, "127.0.0.4 c3");
    start(&cluster, &["c3"]);
    // Only c1 has the newest entries, and it needs the vote of c3 at the new address.
    cluster.kill("c2");
    let id = eventually("c1 and c3 form a quorum", || {
        let ran = client.try_sbatch(&[], "true");
        flurm_tests::client::submitted(&ran.out).ok_or(ran)
    });
    completes_undisturbed(&client, id);
    cluster.assert_no_panic();
}

#[test]
fn a_user_is_found_later_and_kept_across_an_election() {
    if against_slurm() {
        return skip("Slurm needs slurmdbd for associations");
    }
    let shape = ClusterSpec::replicated().nodes(1).line("AccountingStorageEnforce=associations");
    let cluster = with_own_names(&shape, "users");
    let associations = format!(
        "Cluster - 'try'\nParent - 'root'\nAccount - 'lab'\nParent - 'lab'\n\
         User - '{ALICE}':DefaultAccount='lab'\n"
    );
    fs::write(cluster.folder.join("associations.conf"), associations).unwrap();
    let passwd = cluster.folder.join("passwd");
    let all = fs::read_to_string(&passwd).unwrap();
    let others: String =
        all.split_inclusive('\n').filter(|line| !line.starts_with(ALICE)).collect();
    fs::write(&passwd, &others).unwrap();
    start(&cluster, &["c1", "c2", "c3", "n1"]);
    cluster.wait_idle();
    let client = alice(&cluster);
    client.try_sbatch(&[], "true").refused();

    fs::write(&passwd, &all).unwrap();
    let id = eventually("the user may submit", || {
        let ran = client.try_sbatch(&[], "true");
        flurm_tests::client::submitted(&ran.out).ok_or(ran)
    });
    completes_undisturbed(&client, id);

    // The directory denies its users, as a stopped sssd does.
    let running = running_on(&cluster, "n1");
    fs::write(&passwd, &others).unwrap();
    cluster.kill(&cluster.wait_leader());
    cluster.wait_leader();
    client.run("srun", &["--overlap", &format!("--jobid={running}"), "true"]).ok();
    finish(&cluster, running);
    completes_undisturbed(&client, running);
    let shown = cluster.client().run("scontrol", &["show", "assoc_mgr", "flags=users"]).ok();
    let (uid, _) = flurm_tests::client::identity(ALICE);
    assert!(shown.contains(&format!("UserName={ALICE}({uid})")), "{shown}");
    cluster.assert_no_panic();
}

#[test]
fn a_munged_outage_beyond_slurmd_timeout_ends_no_job() {
    if against_slurm() {
        return skip("waits for a message of flurmctld");
    }
    let cluster = Cluster::start(&ClusterSpec::small().nodes(1).line("SlurmdTimeout=2"));
    let id = running_on(&cluster, "n1");
    cluster.stop("munged");
    wait_logged(&cluster, "c1", "this controller cannot send requests to nodes");
    let Daemon { pid, born } = munge::start(&cluster.folder.join("munge"));
    fs::write(cluster.folder.join("pid/munged"), format!("{pid} {born}\n")).unwrap();
    finish(&cluster, id);
    completes_undisturbed(&alice(&cluster), id);
    cluster.assert_healthy();
}
