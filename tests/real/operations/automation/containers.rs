//! Daemons that get a new address, and nodes an empty spool, at every start.

use std::fs;
use std::process::Command;

use flurm_tests::cluster::binary;
use flurm_tests::conf::against_slurm;
use flurm_tests::process::Daemon;
use flurm_tests::{Cluster, ClusterSpec, Release, eventually, munge, ports, skip};
use serde_json::json;

use super::{assert_node, becomes, flurm, hanging};
use crate::operations::environment::{start, start_with, wait_logged, with_own_names};
use crate::operations::members::replace;
use crate::{UNTIL_FINISHED, alice, ended, finish, first_text, reaches};

/// Starts a dynamic node with an empty spool at 127.0.0.`host`.
fn start_pod(cluster: &Cluster, name: &str, (host, port): (u8, u16), line: &str) {
    if cluster.daemon(name).is_some_and(|daemon| daemon.alive()) {
        cluster.kill(name);
    }
    let spool = cluster.folder.join("spool").join(name);
    if spool.exists() {
        fs::rename(&spool, spool.with_extension(format!("before-{host}"))).unwrap();
    }
    let line = format!("{line} NodeAddr=127.0.0.{host} Port={port}");
    cluster.start_with(name, &["-Z", "--conf", &line]);
    becomes(cluster, name, &json!({"address": format!("127.0.0.{host}"), "responding": true}));
}

fn pool() -> ClusterSpec {
    let shape = ClusterSpec::small().nodes(1).line("SlurmdTimeout=3000").line("TreeWidth=1");
    let shape = shape.line("MaxNodeCount=9").partition("NodeSet=pool Feature=pool");
    let shape = shape.partition("NodeSet=large Feature=large");
    shape.partition("PartitionName=p Nodes=pool").partition("PartitionName=q Nodes=large")
}

const SMALL: &str = "Feature=pool CPUs=2 RealMemory=500";

#[test]
fn a_dynamic_node_returns_at_another_address_and_with_another_size() {
    if against_slurm() {
        return skip("slurmd takes no port for a dynamic node");
    }
    let (cluster, port) = (Cluster::start(&pool()), ports::hold(ports::NODES, 1));
    let (root, client) = (cluster.client(), alice(&cluster).release(Release::V24_11));
    start_pod(&cluster, "d1", (21, port.first), SMALL);
    start_pod(&cluster, "d2", (22, port.first), SMALL);
    for (host, line) in [(23, SMALL), (24, "Feature=pool,large CPUs=4 RealMemory=900")] {
        let submit = |option| hanging(&cluster, &["-p", "p", "-x", "d1", option]);
        let [again, once] = ["--requeue", "--no-requeue"].map(submit);
        root.run("scontrol", &["update", "NodeName=d2", "State=DRAIN", "Reason=fan"]).ok();
        start_pod(&cluster, "d2", (host, port.first), line);
        assert_eq!(ended(&client, once).get("JobState"), "NODE_FAIL");
        becomes(&cluster, "d2", &json!({"state": "drained", "down": false, "reason": "fan"}));
        flurm(&root, "node resume d2").ok();
        assert_eq!(reaches(&client, again, "COMPLETED").get("Restarts"), "1");
        // d1 forwards to d2.
        let options = ["-N3", "-w", "n1,d[1-2]", "printenv", "SLURMD_NODENAME"];
        let printed = client.run("srun", &options).ok();
        let mut names: Vec<&str> = printed.lines().collect();
        names.sort_unstable();
        assert_eq!(names, ["d1", "d2", "n1"]);
    }
    flurm(&root, "conf apply").ok();
    assert_eq!(client.run("srun", &["-p", "q", "-c4", "printenv", "SLURMD_NODENAME"]).ok(), "d2\n");
    cluster.assert_no_panic();
}

#[test]
fn a_node_whose_address_another_has_taken_can_be_fenced_and_return() {
    if against_slurm() {
        return skip("needs flurm");
    }
    let (cluster, port) = (Cluster::start(&pool()), ports::hold(ports::NODES, 1));
    start_pod(&cluster, "d1", (21, port.first), SMALL);
    let id = hanging(&cluster, &["-p", "p", "--requeue"]);
    cluster.kill("d1");
    start_pod(&cluster, "d2", (21, port.first), "CPUs=1 RealMemory=500");
    flurm(&cluster.client(), "node fence d1").ok();
    assert_node(&cluster, "d1", &json!({"jobs": 0, "down": true}));
    assert_node(&cluster, "d2", &json!({"state": "idle"}));
    start_pod(&cluster, "d1", (22, port.first), SMALL);
    assert_eq!(reaches(&alice(&cluster), id, "COMPLETED").get("NodeList"), "d1");
}

/// Gives controller N the address 127.0.`net`.N, in the hosts file and in the clients' slurm.conf.
fn move_controllers(cluster: &Cluster, from: u8, net: u8) {
    let hosts: String = (1..=3).map(|number| format!("127.0.{net}.{number} c{number}\n")).collect();
    fs::write(cluster.folder.join("hosts"), hosts).unwrap();
    let text = fs::read_to_string(cluster.slurm_conf()).unwrap();
    let moved = text.replace(&format!("(127.0.{from}."), &format!("(127.0.{net}."));
    replace(&cluster.slurm_conf(), &moved);
}

#[test]
fn all_controllers_move_at_once_under_a_configless_dynamic_node() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let shape = pool().controllers(3).line("SlurmctldParameters=enable_configless");
    let (cluster, port) = (with_own_names(&shape, "moves"), ports::hold(ports::NODES, 1));
    let ctld_port = controller_port(&cluster);
    let server = format!("gone:{ctld_port},c2:{ctld_port}");
    let authinfo = format!("socket={}", munge::socket(&cluster.folder.join("munge")).display());
    let line = format!("{SMALL} NodeAddr=127.0.0.21 Port={}", port.first);
    let options = ["-Z", "--conf", &line, "--conf-server", &server, "--authinfo", &authinfo];
    fs::write(cluster.folder.join("hosts"), "").unwrap();
    start_with(&cluster, "d1", &options);
    start(&cluster, &["c1", "c2", "c3"]);
    wait_logged(&cluster, "d1", "retrying");
    wait_logged(&cluster, "c3", "waiting for the name c3");
    move_controllers(&cluster, 0, 1);
    cluster.wait_leader();
    becomes(&cluster, "d1", &json!({"state": "idle"}));

    let client = alice(&cluster);
    let id = client.sbatch(&["-p", "p"], &format!("echo up > up; {UNTIL_FINISHED}"));
    first_text(&cluster.work().join("up"));
    ["c1", "c2", "c3"].iter().for_each(|name| cluster.kill(name));
    move_controllers(&cluster, 1, 2);
    start(&cluster, &["c1", "c2", "c3"]);
    finish(&cluster, id);
    cluster.wait_leader();
    let job = ended(&client, id);
    assert_eq!((job.get("JobState"), job.get("Restarts")), ("COMPLETED", "0"));
    // This records the new addresses in the membership, one at a time.
    flurm(&cluster.client(), "conf apply").ok();
    eventually("the membership has settled", || {
        let ran = flurm(&cluster.client(), "status --json");
        let is_settled = ran.status == 0 && ran.out.contains("\"changing_members\": false");
        if is_settled { Ok(()) } else { Err(ran) }
    });
    assert_eq!(ended(&client, client.sbatch(&["-p", "p"], "true")).get("JobState"), "COMPLETED");
    cluster.assert_no_panic();
}

#[test]
fn a_controller_waits_until_its_name_has_its_new_address() {
    if against_slurm() {
        return skip("needs flurmctld");
    }
    let cluster = with_own_names(&ClusterSpec::small().nodes(1), "stale");
    // A documentation address (RFC 5737). The controller only tries to bind it.
    fs::write(cluster.folder.join("hosts"), "203.0.113.1 c1\n").unwrap();
    start(&cluster, &["c1"]);
    wait_logged(&cluster, "c1", "is not an address of this host");
    fs::write(cluster.folder.join("hosts"), "127.0.0.1 c1\n").unwrap();
    start(&cluster, &["n1"]);
    cluster.wait_idle();
}

/// Leaves the arguments only the key in /etc/slurm, no cgroups and no `CAP_SYS_ADMIN`.
const CONTAINER: &str = r#"mount -t tmpfs -o ro none /sys/fs/cgroup && mount -t tmpfs none /etc/slurm &&
    install -m 440 "$0/slurm.key" /etc/slurm &&
    exec setpriv --bounding-set=-sys_admin,-sys_resource,-sys_nice,-sys_ptrace "$@""#;

#[test]
fn a_worker_runs_as_pid_1_with_only_the_key_and_no_cgroups() {
    if against_slurm() {
        return skip("needs flurmd");
    }
    let shape = pool().auth_slurm().line("SlurmctldParameters=enable_configless");
    let (cluster, port) = (Cluster::start(&shape), ports::hold(ports::NODES, 1));
    let mut command = Command::new("unshare");
    command.args(["--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]);
    let script = format!("{} && {CONTAINER}", flurm_tests::cluster::OWN_RUN_SLURM);
    command.args(["sh", "-c", &script]).arg(&cluster.folder).arg(binary("flurmd"));
    command.args(["-D", "-Z", "-N", "d1", "--conf-server"]);
    command.arg(format!("127.0.0.1:{}", controller_port(&cluster))).arg("--conf");
    command.arg(format!("{SMALL} NodeAddr=127.0.0.21 Port={}", port.first));
    // Only the harness reads it, to find the cluster's processes.
    command.env("SLURM_CONF", cluster.slurm_conf());
    let container = Daemon::start(command, &cluster.log("d1"));
    becomes(&cluster, "d1", &json!({"state": "idle"}));
    let client = alice(&cluster);
    assert_eq!(client.run("srun", &["-p", "p", "cat", "/proc/1/comm"]).ok(), "flurmd\n");
    flurm(&cluster.client(), "conf apply").ok();
    let id = hanging(&cluster, &["-p", "p"]);
    client.run("scancel", &[&id.to_string()]).ok();
    becomes(&cluster, "d1", &json!({"state": "idle", "jobs": 0}));
    container.kill();
}

fn controller_port(cluster: &Cluster) -> String {
    let text = fs::read_to_string(cluster.slurm_conf()).unwrap();
    text.lines().find_map(|line| line.strip_prefix("SlurmctldPort=")).unwrap().to_owned()
}
