//! Node reboots, health checks and power saving.

use std::fs;
use std::path::Path;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, ClusterSpec, eventually, skip};

use crate::execution::programs::prepared;
use crate::{alice, each_release_on, ended, first_text, reaches};

/// A job that runs until the file `go` appears.
const UNTIL_GO: &str = "while [ ! -e go ]; do sleep 0.1; done";
/// Script that logs its name and arguments.
const LOG_CALL: &str = "echo $(basename $0) $* >> WORK/told";

/// A cluster whose nodes reboot and power down only on request.
fn cluster(nodes: u16) -> Cluster {
    let shape = ClusterSpec::replicated().nodes(nodes).line("RebootProgram=FOLDER/reboot");
    let shape = shape.line("SuspendProgram=FOLDER/suspend").line("ResumeProgram=FOLDER/resume");
    let shape =
        shape.line("SuspendTime=10000").line("SuspendTimeout=600").line("ResumeTimeout=600");
    let shape = shape.line("ResumeFailProgram=FOLDER/resume_fail");
    prepared(
        &shape,
        &[
            ("reboot", LOG_CALL),
            ("suspend", LOG_CALL),
            ("resume", LOG_CALL),
            ("resume_fail", LOG_CALL),
        ],
    )
}

/// Changes a timer in slurm.conf and reconfigures. Timers start long, so that a test can observe
/// an intermediate state before it lets them expire.
fn set_timer(cluster: &Cluster, key: &str, seconds: u32) {
    let text = fs::read_to_string(cluster.slurm_conf()).expect("read slurm.conf");
    let line = text.lines().find(|line| line.starts_with(&format!("{key}=")));
    let text = text.replace(line.expect("the key is set"), &format!("{key}={seconds}"));
    super::members::replace(&cluster.slurm_conf(), &text);
    cluster.client().run("scontrol", &["reconfigure"]).ok();
}

/// Waits until sinfo shows a node in `state`.
#[track_caller]
fn wait_state(client: &Client, node: &str, state: &str) {
    eventually(&format!("{node} is {state}"), || {
        let found = client.run("sinfo", &["-h", "-N", "-n", node, "-o", "%t"]).ok();
        let found = found.lines().next().unwrap_or_default().trim().to_owned();
        if found == state { Ok(()) } else { Err(format!("{found}: {:?}", client.node(node))) }
    });
}

/// Waits until the programs have logged exactly these calls.
#[track_caller]
fn wait_calls(cluster: &Cluster, lines: &[&str]) {
    let path: &Path = &cluster.work().join("told");
    eventually("the programs ran", || {
        let text = fs::read_to_string(path).unwrap_or_default();
        let found: Vec<&str> = text.lines().map(str::trim).collect();
        if found == lines { Ok(()) } else { Err(text) }
    });
}

/// Simulates a node losing power.
fn power_off(cluster: &Cluster, node: &str) {
    cluster.stop(node);
}

#[test]
fn a_node_restarts_once_its_job_has_ended_and_serves_again() {
    let cluster = cluster(2);
    let (client, root) = (alice(&cluster), cluster.client());
    let id = client.sbatch(&["-w", "n1"], UNTIL_GO);
    reaches(&client, id, "RUNNING");
    root.run("scontrol", &["reboot", "n1"]).ok();
    assert_eq!(client.node("n1").get("State"), "MIXED+REBOOT_REQUESTED");
    wait_state(&client, "n1", "mix@");
    let reason = client.node("n1").get("Reason").to_owned();
    assert!(reason.starts_with("reboot requested [root@"), "{reason}");
    let waiting = client.sbatch(&["-w", "n1", "--exclusive"], "exit 0");
    fs::write(cluster.work().join("go"), "").unwrap();
    wait_state(&client, "n1", "boot^");
    wait_calls(&cluster, &["reboot"]);
    assert_eq!(ended(&client, id).get("JobState"), "COMPLETED");
    power_off(&cluster, "n1");
    assert_eq!(client.job(waiting).get("JobState"), "PENDING");
    cluster.boot("n1");
    assert_eq!(ended(&client, waiting).get("JobState"), "COMPLETED");
    // A freshly booted node contacts the controllers before it accepts a credential.
    assert_eq!(client.run("srun", &["-w", "n1", "echo", "back"]).ok().trim(), "back");
    cluster.wait_idle();
    wait_calls(&cluster, &["reboot"]);
    cluster.assert_healthy();
}

#[test]
fn reboot_option_reboots_nodes_before_the_job() {
    let shape = ClusterSpec::small().nodes(2).line("RebootProgram=FOLDER/reboot");
    let cluster = prepared(&shape.line("ResumeTimeout=600"), &[("reboot", LOG_CALL)]);
    each_release_on(cluster, |cluster, client| {
        let rejection = client.try_sbatch(&["--reboot"], "exit 0").refused();
        assert!(rejection.contains("rebooting of nodes is only allowed for admins"), "{rejection}");
        assert!(rejection.contains("Access/permission denied"), "{rejection}");
        let root = cluster.client().release(client.of_release());
        let id = root.sbatch(&["--reboot", "-w", "n1"], "exit 0");
        wait_calls(cluster, &["reboot"]);
        let record = reaches(&root, id, "CONFIGURING");
        let names = ["Reboot", "OverSubscribe", "NumCPUs"];
        assert_eq!(names.map(|name| record.get(name)), ["1", "NO", "4"]);
        let state = client.node("n1").get("State").to_owned();
        assert_eq!(state, "ALLOCATED+REBOOT_ISSUED+NOT_RESPONDING+POWERING_UP");
        power_off(cluster, "n1");
        cluster.boot("n1");
        assert_eq!(ended(&root, id).get("JobState"), "COMPLETED");
        wait_calls(cluster, &["reboot"]);
        fs::remove_file(cluster.work().join("told")).unwrap();
        cluster.wait_idle();
    });
}

#[test]
fn a_reboot_as_soon_as_possible_drains_and_can_be_taken_back() {
    let cluster = cluster(2);
    let (client, root) = (alice(&cluster), cluster.client());
    let id = client.sbatch(&["-w", "n1"], UNTIL_GO);
    reaches(&client, id, "RUNNING");
    root.run("scontrol", &["reboot", "ASAP", "nextstate=RESUME", "reason=a new kernel", "n1"]).ok();
    wait_state(&client, "n1", "drng@");
    assert!(client.node("n1").get("Reason").starts_with("a new kernel [root@"));
    root.run("scontrol", &["cancel_reboot", "n1"]).ok();
    wait_state(&client, "n1", "mix");
    let again = root.run("scontrol", &["cancel_reboot", "n1"]);
    assert!(again.err.contains("Invalid node state"), "{again:?}");
    let user = client.run("scontrol", &["reboot", "n1"]);
    assert_ne!(user.status, 0, "{user:?}");
    fs::write(cluster.work().join("go"), "").unwrap();
    cluster.wait_idle();
    assert!(!cluster.work().join("told").exists(), "no node restarted");
}

#[test]
fn a_node_that_does_not_return_is_down_with_a_reason() {
    let cluster = cluster(2);
    let (client, root) = (alice(&cluster), cluster.client());
    root.run("scontrol", &["reboot", "ASAP", "reason=disk", "n2"]).ok();
    wait_calls(&cluster, &["reboot"]);
    wait_state(&client, "n2", "boot^");
    let state = client.node("n2").get("State").to_owned();
    assert!(state.contains("REBOOT_ISSUED") && state.starts_with("DOWN"), "{state}");
    power_off(&cluster, "n2");
    set_timer(&cluster, "ResumeTimeout", 2);
    eventually("the reboot of n2 times out", || {
        let record = client.node("n2");
        let late = record.get("Reason").contains("reboot timed out");
        if late { Ok(()) } else { Err(record) }
    });
    let state = client.node("n2").get("State").to_owned();
    assert!(state.starts_with("DOWN") && !state.contains("REBOOT"), "{state}");
}

#[test]
fn a_node_that_was_powered_down_is_powered_up_for_a_job() {
    let cluster = cluster(2);
    let (client, root) = (alice(&cluster), cluster.client());
    root.run("scontrol", &["update", "NodeName=n1", "State=POWER_DOWN"]).ok();
    wait_calls(&cluster, &["suspend n1"]);
    wait_state(&client, "n1", "idle%");
    power_off(&cluster, "n1");
    set_timer(&cluster, "SuspendTimeout", 1);
    wait_state(&client, "n1", "idle~");
    // Powered-up nodes are preferred.
    let near = client.sbatch(&[], "exit 0");
    assert_eq!(ended(&client, near).get("NodeList"), "n2");
    let id = client.sbatch(&["-N2"], "hostname > ran");
    reaches(&client, id, "CONFIGURING");
    let flags = client.run("squeue", &["-h", "-j", &id.to_string(), "-o", "%t"]).ok();
    assert_eq!(flags.trim(), "CF");
    wait_calls(&cluster, &["suspend n1", "resume n1"]);
    wait_state(&client, "n1", "mix#");
    assert!(!cluster.work().join("ran").exists(), "it waits for both nodes");
    cluster.boot("n1");
    assert_eq!(ended(&client, id).get("JobState"), "COMPLETED");
    first_text(&cluster.work().join("ran"));
    cluster.wait_idle();
    cluster.assert_healthy();
}

#[test]
fn a_node_that_is_not_powered_up_in_time_is_down_and_its_job_waits_again() {
    let cluster = cluster(2);
    let (client, root) = (alice(&cluster), cluster.client());
    root.run("scontrol", &["update", "NodeName=n1", "State=POWER_DOWN_FORCE"]).ok();
    wait_calls(&cluster, &["suspend n1"]);
    power_off(&cluster, "n1");
    set_timer(&cluster, "SuspendTimeout", 1);
    wait_state(&client, "n1", "idle~");
    let id = client.sbatch(&["-w", "n1", "--requeue"], "exit 0");
    reaches(&client, id, "CONFIGURING");
    wait_calls(&cluster, &["suspend n1", "resume n1"]);
    set_timer(&cluster, "ResumeTimeout", 2);
    wait_calls(&cluster, &["suspend n1", "resume n1", "resume_fail n1"]);
    wait_state(&client, "n1", "down~");
    assert!(client.node("n1").get("Reason").starts_with("ResumeTimeout reached"));
    assert_eq!(reaches(&client, id, "PENDING").get("Restarts"), "1");
}

#[test]
fn idle_nodes_are_powered_down_but_for_those_that_are_spared() {
    let shape = ClusterSpec::small().nodes(3).line("SuspendProgram=FOLDER/suspend");
    let shape = shape.line("ResumeProgram=FOLDER/resume").line("SuspendExcNodes=n2");
    let shape = shape.line("SuspendTime=600").line("SuspendTimeout=600").line("ResumeTimeout=600");
    let cluster = prepared(&shape, &[("suspend", LOG_CALL), ("resume", LOG_CALL)]);
    let (client, root) = (alice(&cluster), cluster.client());
    let id = client.sbatch(&["-w", "n3"], UNTIL_GO);
    reaches(&client, id, "RUNNING");
    set_timer(&cluster, "SuspendTime", 2);
    wait_calls(&cluster, &["suspend n1"]);
    set_timer(&cluster, "SuspendTime", 600);
    wait_state(&client, "n2", "idle");
    power_off(&cluster, "n1");
    set_timer(&cluster, "SuspendTimeout", 1);
    wait_state(&client, "n1", "idle~");
    root.run("scontrol", &["update", "NodeName=n1", "State=POWER_UP"]).ok();
    wait_calls(&cluster, &["suspend n1", "resume n1"]);
    wait_state(&client, "n1", "idle#");
    cluster.boot("n1");
    wait_state(&client, "n1", "idle");
    assert_eq!(client.job(id).get("JobState"), "RUNNING");
}

#[test]
fn a_new_leader_restarts_and_wakes_nodes_as_the_old_one_would_have() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let cluster = cluster(2);
    let (client, root) = (alice(&cluster), cluster.client());
    let id = client.sbatch(&["-w", "n1"], UNTIL_GO);
    reaches(&client, id, "RUNNING");
    root.run("scontrol", &["reboot", "ASAP", "n1"]).ok();
    root.run("scontrol", &["update", "NodeName=n2", "State=POWER_DOWN"]).ok();
    wait_calls(&cluster, &["suspend n2"]);
    power_off(&cluster, "n2");
    cluster.kill(&cluster.wait_leader());
    cluster.wait_leader();
    set_timer(&cluster, "SuspendTimeout", 1);
    wait_state(&client, "n2", "idle~");
    // The new leader runs the program again if the old one had not committed its end.
    let reported = cluster.work().join("told");
    let calls = fs::read_to_string(&reported).unwrap();
    fs::write(reported, calls.replacen("suspend n2\nsuspend n2\n", "suspend n2\n", 1)).unwrap();
    fs::write(cluster.work().join("go"), "").unwrap();
    wait_calls(&cluster, &["suspend n2", "reboot"]);
    let waiting = client.sbatch(&["-w", "n2"], "exit 0");
    wait_calls(&cluster, &["suspend n2", "reboot", "resume n2"]);
    power_off(&cluster, "n1");
    cluster.boot("n1");
    cluster.boot("n2");
    assert_eq!(ended(&client, waiting).get("JobState"), "COMPLETED");
    wait_state(&client, "n1", "idle");
    cluster.assert_no_panic();
}

#[test]
fn health_check_drains_a_node() {
    let body = "date >> WORK/checked.$SLURMD_NODENAME; [ ! -e WORK/sick.$SLURMD_NODENAME ] || \
        SLURM_CONF=FOLDER/slurm.conf scontrol update NodeName=$SLURMD_NODENAME State=DRAIN Reason=sick";
    let shape = ClusterSpec::small().line("HealthCheckProgram=FOLDER/check");
    let shape = shape.line("HealthCheckInterval=2").line("HealthCheckNodeState=IDLE,CYCLE");
    let cluster = prepared(&shape, &[("check", body)]);
    let client = alice(&cluster);
    for node in ["n1", "n2"] {
        first_text(&cluster.work().join(format!("checked.{node}")));
    }
    fs::write(cluster.work().join("sick.n2"), "").unwrap();
    wait_state(&client, "n2", "drain");
    assert!(client.node("n2").get("Reason").starts_with("sick [root@"));
    wait_state(&client, "n1", "idle");
}

#[test]
fn scontrol_reboots_and_power_cycles_a_node() {
    each_release_on(cluster(1), |cluster, client| {
        let root = client.clone().user("root");
        root.run("scontrol", &["reboot", "ASAP", "nextstate=RESUME", "reason=why", "n1"]).ok();
        wait_state(&root, "n1", "boot^");
        wait_calls(cluster, &["reboot"]);
        power_off(cluster, "n1");
        cluster.boot("n1");
        wait_state(&root, "n1", "idle");
        root.run("scontrol", &["update", "NodeName=n1", "State=POWER_DOWN_ASAP"]).ok();
        wait_calls(cluster, &["reboot", "suspend n1"]);
        power_off(cluster, "n1");
        set_timer(cluster, "SuspendTimeout", 1);
        wait_state(&root, "n1", "idle~");
        set_timer(cluster, "SuspendTimeout", 600);
        root.run("scontrol", &["update", "NodeName=n1", "State=POWER_UP"]).ok();
        wait_state(&root, "n1", "idle#");
        cluster.boot("n1");
        wait_state(&root, "n1", "idle");
        fs::remove_file(cluster.work().join("told")).unwrap();
    });
}

/// Covers the power programs of ParallelCluster, Cluster Toolkit and CycleCloud.
#[test]
fn commands_and_files_of_cloud_power_programs() {
    let shape = ClusterSpec::small().nodes(3).line("SuspendProgram=FOLDER/suspend");
    let shape = shape.line("ResumeProgram=FOLDER/resume").line("SuspendExcNodes=n1");
    let shape = shape.line("SuspendTime=600").line("SuspendTimeout=1").line("ResumeTimeout=600");
    let shape = shape.line("ReconfigFlags=KeepPowerSaveSettings");
    let resume = "cp $SLURM_RESUME_FILE WORK/resume.json; echo resume $* >> WORK/told";
    let cluster = prepared(&shape, &[("suspend", LOG_CALL), ("resume", resume)]);
    let newest = flurm_tests::Release::V26_05;
    let (client, root) = (alice(&cluster).release(newest), cluster.client().release(newest));
    let update = |words: &str| {
        root.run("scontrol", &["update"].into_iter().chain(words.split(' ')).collect::<Vec<_>>())
    };
    update("SuspendExcNodes+=n[2-3]").ok();
    update("SuspendExcNodes-=n2").ok();
    assert_ne!(client.run("scontrol", &["update", "SuspendExcNodes=n2"]).status, 0);
    assert_ne!(update("SuspendExcNodes+=n2:1").status, 0);
    set_timer(&cluster, "SuspendTime", 2);
    wait_calls(&cluster, &["suspend n2"]);
    let shown = client.run("scontrol", &["show", "config"]).ok();
    let is_shown = |line: &str| line.starts_with("SuspendExcNodes") && line.ends_with("= n[1,3]");
    assert!(shown.lines().any(is_shown), "{shown}");
    power_off(&cluster, "n2");
    wait_state(&client, "n2", "idle~");

    let id = client.sbatch(&["-w", "n2", "--exclusive", "--extra=bulk"], "true");
    wait_calls(&cluster, &["suspend n2", "resume n2"]);
    let text = fs::read_to_string(cluster.work().join("resume.json")).unwrap();
    let file: serde_json::Value = serde_json::from_str(&text).unwrap();
    assert_eq!(file["all_nodes_resume"], "n2");
    let job = &file["jobs"][0];
    assert_eq!(job["job_id"], id);
    let keys = ["nodes_alloc", "nodes_resume", "exclusive", "oversubscribe", "extra"];
    assert_eq!(keys.map(|key| job[key].as_str().unwrap()), ["n2", "n2", "NODE", "NO", "bulk"]);
    update("NodeName=n2 NodeAddr=127.0.0.1 NodeHostname=vm InstanceId=i-1 InstanceType=big").ok();
    assert_eq!(client.node("n2").get("InstanceId"), "i-1");

    // The launch of the machine has failed.
    update("NodeName=n2 State=DOWN Reason=(Code:InsufficientInstanceCapacity)").ok();
    reaches(&client, id, "PENDING");
    client.run("scancel", &[&id.to_string()]).ok();
    update("NodeName=n2 State=POWER_DOWN_FORCE Reason=reset").ok();
    wait_calls(&cluster, &["suspend n2", "resume n2", "suspend n2"]);
}

#[test]
fn a_partitions_timeout_extends_that_of_the_power_programs() {
    let shape = ClusterSpec::small().nodes(1).line("SuspendProgram=FOLDER/suspend");
    let shape = shape.line("ResumeProgram=/bin/true").line("SuspendTime=600");
    let shape = shape.line("SuspendTimeout=1").line("ResumeTimeout=1");
    let shape = shape.line("PartitionName=cloud Nodes=n1 ResumeTimeout=600");
    let cluster = prepared(&shape, &[("suspend", &format!("sleep 3; {LOG_CALL}"))]);
    cluster.client().run("scontrol", &["update", "NodeName=n1", "State=POWER_DOWN"]).ok();
    wait_calls(&cluster, &["suspend n1"]);
}

#[test]
fn reboot_from_controller_runs_the_program_once_for_the_nodes_of_a_job() {
    let shape = ClusterSpec::small().nodes(2).line("RebootProgram=FOLDER/reboot");
    let shape = shape.line("SlurmctldParameters=reboot_from_controller").line("ResumeTimeout=600");
    let cluster = prepared(&shape, &[("reboot", LOG_CALL)]);
    let root = cluster.client();
    let id = root.sbatch(&["--reboot", "-N2"], "exit 0");
    wait_calls(&cluster, &["reboot n[1-2]"]);
    for node in ["n1", "n2"] {
        assert!(root.node(node).get("State").contains("REBOOT_ISSUED"));
        power_off(&cluster, node);
        cluster.boot(node);
    }
    assert_eq!(ended(&root, id).get("JobState"), "COMPLETED");
    wait_calls(&cluster, &["reboot n[1-2]"]);
}

#[test]
fn a_completing_node_shows_no_resources_of_its_ending_job() {
    let shape = ClusterSpec::small().line("Epilog=FOLDER/epilog");
    let epilog = "while [ ! -e WORK/go ]; do sleep 0.1; done";
    let cluster = prepared(&shape, &[("epilog", epilog)]);
    let root = cluster.client();
    root.sbatch(&["-w", "n1"], "true");
    eventually("n1 is completing", || {
        let node = root.node("n1");
        if node.get("State") == "IDLE+COMPLETING" { Ok(()) } else { Err(node) }
    });
    let node = root.node("n1");
    assert_eq!((node.get("CPUAlloc"), node.get("AllocMem")), ("0", "0"));
    fs::write(cluster.work().join("go"), "").unwrap();
    cluster.wait_idle();
}
