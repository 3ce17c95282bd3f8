//! Runtime administration of nodes, partitions, logging and daemons.

use std::time::Duration;

use flurm_tests::conf::{against_slurm, slurm_release};
use flurm_tests::{Client, Cluster, ClusterSpec, Record, Release, eventually, releases, skip};

use crate::{
    UNTIL_FINISHED, alice, each_release, ended, finish, first_text, reaches, with_releases,
};

/// Runs `scontrol update`, which must succeed.
fn change(root: &Client, arguments: &[&str]) {
    root.run("scontrol", &[&["update"], arguments].concat()).ok();
}

/// Output of an scontrol command that must fail.
#[track_caller]
fn error_of(client: &Client, arguments: &[&str]) -> String {
    let ran = client.run("scontrol", arguments);
    assert!(ran.status != 0, "{arguments:?}: {ran:?}");
    ran.err + &ran.out
}

#[track_caller]
fn refused(client: &Client, arguments: &[&str], words: &str) {
    let output = error_of(client, arguments);
    assert!(output.contains(words), "{arguments:?}: {output}");
}

/// One sinfo field of node `n1`.
fn sinfo_field(client: &Client, field: &str) -> String {
    client.run("sinfo", &["-h", "-p", "main", "-n", "n1", "-o", field]).ok().trim().to_owned()
}

fn root(cluster: &Cluster, like: &Client) -> Client {
    cluster.client().release(like.of_release())
}

/// Waits until scontrol shows `n1` in a state.
fn is_in(client: &Client, state: &str) {
    eventually(&format!("n1 is {state}"), || {
        let record = client.node("n1");
        if record.get("State") == state { Ok(()) } else { Err(record) }
    });
}

#[test]
fn resume_after_returns_a_node_to_service() {
    // 22.05 has no ResumeAfter.
    let releases = releases(&[Release::V24_11, Release::V26_05]);
    with_releases(&releases, Cluster::start(&ClusterSpec::small()), |cluster, client| {
        let root = root(cluster, client);
        change(&root, &["NodeName=n1", "State=DRAIN", "Reason=a new disk", "ResumeAfter=3600"]);
        is_in(client, "IDLE+DRAIN");
        let shown = client.run("scontrol", &["show", "node", "n1"]).ok();
        let due = shown.lines().find_map(|line| line.trim().split_once("ResumeAfterTime="));
        assert!(due.is_some_and(|(_, due)| due.starts_with("20")), "{shown}");
        change(&root, &["NodeName=n1", "State=DRAIN", "Reason=a new disk", "ResumeAfter=1"]);
        is_in(client, "IDLE");
        change(&root, &["NodeName=n1", "State=DRAIN", "Reason=a newer disk", "ResumeAfter=3"]);
        change(&root, &["NodeName=n1", "State=DRAIN", "Reason=it takes long", "ResumeAfter=-1"]);
        std::thread::sleep(Duration::from_secs(5));
        is_in(client, "IDLE+DRAIN");
        change(&root, &["NodeName=n1", "State=RESUME"]);
        is_in(client, "IDLE");
        change(&root, &["NodeName=n1", "InstanceId=i-12", "InstanceType=large"]);
        let node = client.node("n1");
        assert_eq!((node.get("InstanceId"), node.get("InstanceType")), ("i-12", "large"));
    });
}

#[test]
fn node_gres_is_updated_at_run_time() {
    let shape = ClusterSpec::small().line("GresTypes=craynet").node_words("Gres=craynet:3");
    each_release(&shape, |cluster, client| {
        let root = root(cluster, client);
        change(&root, &["NodeName=n1", "Gres=craynet:1"]);
        assert_eq!(client.node("n1").get("Gres"), "craynet:1");
        let job = client.sbatch(&["--gres=craynet:2", "-o", "/dev/null"], "exit 0");
        assert_eq!(ended(client, job).get("NodeList"), "n2");
        change(&root, &["NodeName=n1", "Gres=craynet:3"]);
        assert_eq!(client.node("n1").get("Gres"), "craynet:3");
        cluster.wait_idle();
    });
}

#[test]
fn scontrol_sets_every_node_state() {
    each_release(&ClusterSpec::small().line("ReturnToService=0"), |cluster, client| {
        let root = root(cluster, client);
        change(&root, &["NodeName=n1", "State=DRAIN", "Reason=a new disk"]);
        is_in(client, "IDLE+DRAIN");
        assert!(client.node("n1").get("Reason").starts_with("a new disk [root@"));
        assert_eq!(sinfo_field(client, "%T"), "drained");
        let listed = client.run("sinfo", &["-h", "-R", "-o", "%E|%u|%N"]).ok();
        assert_eq!(listed.trim(), "a new disk|root|n1");
        change(&root, &["NodeName=n1", "Reason=a newer disk"]);
        assert_eq!(sinfo_field(client, "%E"), "a newer disk");
        change(&root, &["NodeName=n1", "State=UNDRAIN"]);
        is_in(client, "IDLE");
        assert_eq!(sinfo_field(client, "%E"), "none");
        change(&root, &["NodeName=n1", "State=FAIL", "Reason=it smells"]);
        is_in(client, "IDLE+FAIL");
        assert_eq!(sinfo_field(client, "%T"), "fail");
        change(&root, &["NodeName=n1", "State=RESUME"]);
        is_in(client, "IDLE");
        change(&root, &["NodeName=n1", "State=DOWN", "Reason=smoke"]);
        assert!(client.node("n1").get("State").starts_with("DOWN"));
        assert_eq!(sinfo_field(client, "%T %E"), "down smoke");
        change(&root, &["NodeName=n1", "State=IDLE"]);
        is_in(client, "IDLE");
        assert_eq!(client.run("sinfo", &["-h", "-R", "-o", "%E"]).ok().trim(), "");
        change(&root, &["NodeName=n1", "Reason=nothing is wrong"]);
        assert_eq!(sinfo_field(client, "%E"), "none", "a node in service has no reason");
        let resume = error_of(&root, &["update", "NodeName=n1", "State=RESUME"]);
        assert!(resume.contains("Invalid node state"), "{resume}");
        cluster.wait_idle();
    });
}

#[test]
fn node_weight_features_and_comment_are_updated() {
    each_release(&ClusterSpec::small(), |cluster, client| {
        let root = root(cluster, client);
        let shown = |key: &str| client.node("n1").get(key).to_owned();
        change(&root, &["NodeName=n[1-2]", "Weight=7"]);
        assert_eq!((&*shown("Weight"), client.node("n2").get("Weight")), ("7", "7"));
        change(&root, &["NodeName=n1", "Weight=1", "Comment=by the door", "Extra=a=b"]);
        assert_eq!(shown("Comment"), "by the door");
        assert_eq!(shown("Extra"), "a=b");
        change(&root, &["NodeName=n1", "AvailableFeatures=fast,big"]);
        assert_eq!(
            (&*shown("AvailableFeatures"), &*shown("ActiveFeatures")),
            ("fast,big", "fast,big")
        );
        change(&root, &["NodeName=n1", "ActiveFeatures=big"]);
        assert_eq!((&*shown("AvailableFeatures"), &*shown("ActiveFeatures")), ("fast,big", "big"));
        let words = "Active features not subset of available features";
        refused(&root, &["update", "NodeName=n1", "ActiveFeatures=slow"], words);
        let output = client.try_sbatch(&["-C", "fast"], "exit 0").refused();
        assert!(output.contains("Requested node configuration is not available"), "{output}");
        let runs = client.sbatch(&["-C", "big"], "exit 0");
        assert_eq!(ended(client, runs).get("NodeList"), "n1");
        change(&root, &["NodeName=n1", "ActiveFeatures=big,fast"]);
        let runs = client.sbatch(&["-C", "fast"], "exit 0");
        assert_eq!(ended(client, runs).get("NodeList"), "n1");
        change(
            &root,
            &[
                "NodeName=n[1-2]",
                "AvailableFeatures=",
                "ActiveFeatures=",
                "Comment=",
                "Extra=",
                "Weight=1",
            ],
        );
        assert_eq!(
            (&*shown("AvailableFeatures"), client.node("n1").find("Comment")),
            ("(null)", None)
        );
    });
}

#[test]
fn only_an_administrator_changes_nodes_and_partitions() {
    each_release(&ClusterSpec::small(), |cluster, client| {
        for change in [
            vec!["update", "NodeName=n1", "State=DRAIN", "Reason=mine"],
            vec!["update", "PartitionName=main", "State=DOWN"],
            vec!["create", "PartitionName=mine", "Nodes=n1"],
            vec!["delete", "PartitionName=main"],
        ] {
            refused(client, &change, "Invalid user id");
        }
        let root = root(cluster, client);
        let unknown = ["update", "NodeName=n[1-9]", "State=DRAIN", "Reason=x"];
        refused(&root, &unknown, "Invalid node name specified");
        change(&root, &["NodeName=n[1-2]", "State=UNDRAIN"]);
        refused(&root, &["update", "PartitionName=no", "State=UP"], "Invalid partition name");
        refused(&root, &["create", "PartitionName=main"], "Invalid partition name");
        refused(&root, &["delete", "PartitionName=no"], "Invalid partition name");
        assert!(client.node("n1").get("State").starts_with("IDLE"));
        cluster.wait_idle();
    });
}

#[test]
fn no_requeue_job_fails_with_its_node() {
    let cluster = Cluster::start(&ClusterSpec::small().line("ReturnToService=0"));
    let (client, root) = (alice(&cluster), cluster.client());
    let lost = client.sbatch(&["-w", "n1", "--no-requeue"], "sleep 300");
    let kept = client.sbatch(&["-w", "n2", "--no-requeue"], "sleep 300");
    reaches(&client, lost, "RUNNING");
    reaches(&client, kept, "RUNNING");
    change(&root, &["NodeName=n1", "State=DOWN", "Reason=smoke"]);
    let record = ended(&client, lost);
    assert_eq!((record.get("JobState"), record.get("Reason")), ("NODE_FAIL", "NodeDown"));
    assert_eq!(client.job(kept).get("JobState"), "RUNNING");
    change(&root, &["NodeName=n1", "State=RESUME"]);
    client.run("scancel", &[&kept.to_string()]).ok();
    cluster.wait_idle();
}

#[test]
fn partitions_are_created_updated_and_deleted() {
    each_release(&ClusterSpec::small(), |cluster, client| {
        let root = root(cluster, client);
        let create = ["create", "PartitionName=side", "Nodes=n2", "MaxTime=60", "MaxNodes=1"];
        root.run("scontrol", &create).ok();
        let shown = |key: &str| {
            let text = client.run("scontrol", &["show", "partition", "side"]).ok();
            flurm_tests::Record::parse(&text).get(key).to_owned()
        };
        assert_eq!(
            (&*shown("MaxTime"), &*shown("MaxNodes"), &*shown("State")),
            ("01:00:00", "1", "UP")
        );
        let runs = client.sbatch(&["-p", "side"], "exit 0");
        assert_eq!(ended(client, runs).get("NodeList"), "n2");
        let busy = client.sbatch(&["-p", "side"], "sleep 300");
        reaches(client, busy, "RUNNING");
        change(&root, &["PartitionName=side", "State=DOWN"]);
        assert_eq!(client.run("sinfo", &["-h", "-p", "side", "-o", "%a"]).ok().trim(), "down");
        let waits = client.sbatch(&["-p", "side"], "exit 0");
        waits_for(client, waits, "PartitionDown");
        assert_eq!(client.job(busy).get("JobState"), "RUNNING", "running jobs continue");
        change(&root, &["PartitionName=side", "State=INACTIVE"]);
        waits_for(client, waits, "PartitionInactive");
        let closed = "Required partition not available (inactive or drain)";
        let output = client.try_sbatch(&["-p", "side"], "exit 0").refused();
        assert!(output.contains(closed), "{output}");
        change(&root, &["PartitionName=side", "State=DRAIN"]);
        let output = client.try_sbatch(&["-p", "side"], "exit 0").refused();
        assert!(output.contains(closed), "{output}");
        refused(&root, &["delete", "PartitionName=side"], "Partition is in use");
        assert_eq!(ended(client, waits).get("JobState"), "COMPLETED", "pending jobs still start");
        client.run("scancel", &[&busy.to_string()]).ok();
        ended(client, busy);
        eventually("the partition is deleted", || {
            let ran = root.run("scontrol", &["delete", "PartitionName=side"]);
            if ran.status == 0 { Ok(()) } else { Err(ran) }
        });
        let output = client.try_sbatch(&["-p", "side"], "exit 0").refused();
        assert!(output.contains("Invalid partition name specified"), "{output}");
        assert_eq!(client.job(runs).get("Partition"), "side", "finished jobs keep the name");
        cluster.wait_idle();
    });
}

/// Waits until a job has this pending reason.
#[track_caller]
fn waits_for(client: &Client, id: u32, reason: &str) {
    eventually(&format!("job {id} waits for {reason}"), || {
        let record = client.job(id);
        if record.get("Reason") == reason { Ok(()) } else { Err(record) }
    });
}

#[test]
fn partition_limits_keep_jobs_pending() {
    let cluster = Cluster::start(&ClusterSpec::small().partition("PartitionName=side Nodes=ALL"));
    let (client, root) = (alice(&cluster), cluster.client());
    change(&root, &["PartitionName=side", "MaxTime=10", "MaxNodes=1"]);
    let long = client.sbatch(&["-p", "side", "-t", "20"], "exit 0");
    let wide = client.sbatch(&["-p", "side", "-t", "5", "-N", "2"], "exit 0");
    waits_for(&client, long, "PartitionTimeLimit");
    waits_for(&client, wide, "PartitionNodeLimit");
    change(&root, &["PartitionName=side", "MaxTime=INFINITE", "MaxNodes=UNLIMITED"]);
    for id in [long, wide] {
        assert_eq!(ended(&client, id).get("JobState"), "COMPLETED");
    }
    change(&root, &["PartitionName=side", "DefaultTime=7"]);
    let short = client.sbatch(&["-p", "side", "-H"], "exit 0");
    assert_eq!(client.job(short).get("TimeLimit"), "00:07:00");
}

#[test]
fn partition_access_lists_are_updated() {
    let shape = ClusterSpec::small().line("EnforcePartLimits=ALL");
    each_release(&shape.partition("PartitionName=side Nodes=ALL"), |cluster, client| {
        let root = root(cluster, client);
        let tries = |client: &Client, options: &[&str]| {
            let ran = client.try_sbatch(&[&["-p", "side", "-H"], options].concat(), "exit 0");
            if ran.status == 0 { String::new() } else { ran.err }
        };
        change(&root, &["PartitionName=side", "AllowGroups=daemon"]);
        let output = tries(client, &[]);
        assert!(output.contains("User's group not permitted to use this partition"), "{output}");
        change(&root, &["PartitionName=side", "AllowGroups=ALL"]);
        assert_eq!(tries(client, &[]), "");
        change(&root, &["PartitionName=side", "AllowAccounts=physics"]);
        assert_eq!(tries(client, &["-A", "law"]), "", "associations are not enforced");
        change(&root, &["PartitionName=side", "AllowAccounts=ALL", "RootOnly=YES"]);
        let output = tries(client, &[]);
        assert!(output.contains("Access/permission denied"), "{output}");
        assert_eq!(tries(&root, &["-o", "/dev/null"]), "");
        change(&root, &["PartitionName=side", "RootOnly=NO", "Hidden=YES"]);
        let listed = |options: &[&str]| {
            let text = client.run("sinfo", &[&["-h", "-o", "%R"], options].concat()).ok();
            text.contains("side")
        };
        assert!(!listed(&[]) && listed(&["-a"]), "hidden but on demand");
        change(&root, &["PartitionName=side", "Hidden=NO", "Default=YES"]);
        let id = client.sbatch(&["-H"], "exit 0");
        assert_eq!(client.job(id).get("Partition"), "side");
        change(&root, &["PartitionName=main", "Default=YES"]);
        assert_eq!(client.run("sinfo", &["-h", "-o", "%P"]).ok().matches('*').count(), 1);
        for owner in [crate::ALICE, "root"] {
            cluster.client().run("scancel", &["-u", owner]).ok();
        }
    });
}

#[test]
fn changes_of_nodes_and_partitions_outlive_their_controllers() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let cluster = Cluster::start(&ClusterSpec::replicated());
    let (client, root) = (alice(&cluster), cluster.client());
    change(&root, &["NodeName=n1", "AvailableFeatures=fast,big"]);
    change(&root, &["NodeName=n1", "ActiveFeatures=big", "Extra=kept"]);
    change(&root, &["NodeName=n2", "State=DRAIN", "Reason=a new disk"]);
    root.run("scontrol", &["create", "PartitionName=side", "Nodes=n1", "MaxTime=60"]).ok();
    for name in cluster.controller_names() {
        cluster.kill(&name);
    }
    for name in cluster.controller_names() {
        cluster.start_daemon(&name);
    }
    cluster.wait_leader();
    let node = client.node("n1");
    assert_eq!((node.get("ActiveFeatures"), node.get("Extra")), ("big", "kept"));
    assert!(client.node("n2").get("Reason").starts_with("a new disk [root@"));
    let id = client.sbatch(&["-p", "side", "-C", "big"], "exit 0");
    assert_eq!(ended(&client, id).get("NodeList"), "n1");
    cluster.assert_healthy();
}

#[test]
fn a_reconfiguration_changes_back_what_operators_changed() {
    let side = "PartitionName=side Nodes=ALL MaxTime=30";
    let keeps = |flags: Option<&str>| {
        let shape = ClusterSpec::small().partition(side);
        let shape = match flags {
            Some(flags) => shape.line(format!("ReconfigFlags={flags}")),
            None => shape,
        };
        let cluster = Cluster::start(&shape);
        let root = cluster.client();
        change(&root, &["PartitionName=side", "MaxTime=5", "State=DOWN"]);
        change(&root, &["NodeName=n1", "AvailableFeatures=new", "ActiveFeatures=new"]);
        root.run("scontrol", &["create", "PartitionName=made", "Nodes=n1"]).ok();
        root.run("scontrol", &["reconfigure"]).ok();
        eventually("the node's features are those of slurm.conf", || {
            let features = root.node("n1").get("AvailableFeatures").to_owned();
            if features == "(null)" { Ok(()) } else { Err(features) }
        });
        let shown = root.run("scontrol", &["show", "partition", "side"]).ok();
        let record = Record::parse(&shown);
        let made = root.run("scontrol", &["show", "partition", "made"]).status == 0;
        (record.get("MaxTime").to_owned(), record.get("State").to_owned(), made)
    };
    let kept = |time: &str, state: &str, made| (time.to_owned(), state.to_owned(), made);
    assert_eq!(keeps(None), kept("00:30:00", "UP", false));
    assert_eq!(keeps(Some("KeepPartState")), kept("00:30:00", "DOWN", false));
    assert_eq!(keeps(Some("KeepPartInfo")), kept("00:05:00", "DOWN", true));
}

/// The value of a key of `scontrol show config`.
fn configured(client: &Client, key: &str) -> String {
    let shown = client.run("scontrol", &["show", "config"]).ok();
    let line = shown.lines().find(|line| line.split('=').next().is_some_and(|it| it.trim() == key));
    line.and_then(|line| line.split_once('=')).map_or_else(String::new, |(_, it)| it.trim().into())
}

#[test]
fn log_settings_last_until_reconfigure() {
    let sched_log = std::env::temp_dir().join(format!("flurm-sched-{}", std::process::id()));
    let shape = ClusterSpec::small().line("PriorityType=priority/multifactor");
    let shape = shape.line(format!("SlurmSchedLogFile={}", sched_log.display()));
    each_release(&shape, |cluster, client| {
        let root = cluster.client().release(client.of_release());
        root.run("scontrol", &["reconfigure"]).ok();
        eventually("the level is that of slurm.conf", || {
            let level = configured(&root, "SlurmctldDebug");
            if level.starts_with("debug2") { Err(level) } else { Ok(()) }
        });
        root.run("scontrol", &["setdebug", "debug2"]).ok();
        assert_eq!(configured(&root, "SlurmctldDebug"), "debug2");
        root.run("scontrol", &["setdebugflags", "+steps"]).ok();
        assert_eq!(configured(&root, "DebugFlags"), "Steps");
        root.run("scontrol", &["setdebugflags", "-steps"]).ok();
        assert_eq!(configured(&root, "DebugFlags"), "(null)");
        root.run("scontrol", &["schedloglevel", "enable"]).ok();
        assert_eq!(configured(&root, "SlurmSchedLogLevel"), "1");
        root.run("scontrol", &["fsdampeningfactor", "7"]).ok();
        assert_eq!(configured(&root, "FairShareDampeningFactor"), "7");
        for order in [["setdebug", "info"], ["schedloglevel", "disable"]] {
            let refused = client.run("scontrol", &order).refused();
            assert!(refused.contains("Permission denied"), "{refused}");
        }
    });
    std::fs::remove_file(&sched_log).unwrap();
}

#[test]
fn setdebug_and_schedloglevel_change_the_logs() {
    let name = format!("flurm-own-sched-{}", std::process::id());
    let own = std::env::temp_dir().join(name);
    let cluster =
        Cluster::start(&ClusterSpec::small().line(format!("SlurmSchedLogFile={}", own.display())));
    let (root, client) = (cluster.client(), alice(&cluster));
    let count_lines = |text: &str| {
        let log = std::fs::read_to_string(cluster.log("c1")).unwrap();
        log.lines().filter(|line| line.contains(text)).count()
    };
    ended(&client, client.sbatch(&[], "true"));
    let quiet = count_lines("debug:");
    root.run("scontrol", &["setdebug", "debug"]).ok();
    ended(&client, client.sbatch(&[], "true"));
    eventually("debug lines are logged", || {
        if count_lines("debug:") > quiet { Ok(()) } else { Err(()) }
    });
    let scheduled = || std::fs::read_to_string(&own).unwrap();
    assert!(scheduled().is_empty(), "{}", scheduled());
    root.run("scontrol", &["schedloglevel", "enable"]).ok();
    let job = client.sbatch(&[], "true");
    ended(&client, job);
    eventually("the scheduler's log mentions the job", || {
        let reported = scheduled();
        if reported.contains(&format!("job={job}")) { Ok(()) } else { Err(reported) }
    });
    let quiet = std::fs::read_to_string(cluster.log("n1")).unwrap().matches("debug:").count();
    let later = root.clone().release(Release::V24_11);
    later.run("scontrol", &["setdebug", "debug", "nodes=n1"]).ok();
    ended(&client, client.sbatch(&["-w", "n1"], "true"));
    eventually("the node logs debug lines", || {
        let reported = std::fs::read_to_string(cluster.log("n1")).unwrap();
        if reported.matches("debug:").count() > quiet { Ok(()) } else { Err(reported) }
    });
    std::fs::remove_file(&own).unwrap();
    cluster.assert_healthy();
}

fn runs(cluster: &Cluster, name: &str) -> bool {
    cluster.daemon(name).is_some_and(|daemon| daemon.alive())
}

#[test]
fn steps_survive_scontrol_shutdown() {
    let cluster = Cluster::start(&ClusterSpec::replicated());
    let (root, client) = (cluster.client(), alice(&cluster));
    let job =
        client.sbatch(&[], &format!("echo up > up; {UNTIL_FINISHED}; echo through > through"));
    first_text(&cluster.work().join("up"));
    let refused = client.run("scontrol", &["shutdown"]).refused();
    assert!(refused.contains("Invalid user id"), "{refused}");
    root.run("scontrol", &["shutdown", "slurmctld"]).ok();
    let all_gone = |names: &[String]| {
        let left: Vec<_> = names.iter().filter(|name| runs(&cluster, name)).collect();
        if left.is_empty() { Ok(()) } else { Err(format!("{left:?} are still running")) }
    };
    eventually("all controllers have ended", || all_gone(&cluster.controller_names()));
    assert!(all_gone(&cluster.node_names()).is_err());
    cluster.controller_names().iter().for_each(|name| cluster.start_daemon(name));
    cluster.wait_leader();
    // Two controllers elect a leader, and scontrol skips one that does not listen yet.
    eventually("all controllers listen", || {
        let shown = root.run("scontrol", &["ping"]).out;
        if shown.matches(" is UP").count() == 3 { Ok(()) } else { Err(shown) }
    });
    root.run("scontrol", &["shutdown"]).ok();
    let every = [cluster.controller_names(), cluster.node_names()].concat();
    eventually("all daemons have ended", || all_gone(&every));
    cluster.start_all();
    cluster.wait_leader();
    finish(&cluster, job);
    assert_eq!(ended(&client, job).get("JobState"), "COMPLETED");
    assert_eq!(std::fs::read_to_string(cluster.work().join("through")).unwrap(), "through\n");
    cluster.assert_no_panic();
}

#[test]
fn max_cpus_per_socket_is_enforced() {
    if against_slurm() && slurm_release() == Release::V22_05 {
        return skip("needs a newer release of Slurm");
    }
    // The harness polls with 22.05 clients, which reject `MaxCPUsPerSocket` in slurm.conf.
    let line = "PartitionName=gpu Nodes=n1";
    let shape = ClusterSpec::small().nodes(1).cpus(4).node_words("Sockets=2 CoresPerSocket=2");
    let cluster = Cluster::start(&shape.partition(line));
    let client = alice(&cluster).release(Release::V26_05);
    let root = cluster.client().release(Release::V26_05);
    change(&root, &["PartitionName=gpu", "MaxCPUsPerSocket=1"]);
    let shown = client.run("scontrol", &["show", "partition", "gpu"]).ok();
    assert!(shown.contains("MaxCPUsPerSocket=1"), "{shown}");
    let too_many = client.try_sbatch(&["-p", "gpu", "-n3"], "true").refused();
    assert!(too_many.contains("Requested node configuration is not available"), "{too_many}");
    let of_gpu = client.sbatch(&["-p", "gpu", "-n2"], "sleep 1000");
    reaches(&client, of_gpu, "RUNNING");
    let waits = client.sbatch(&["-p", "gpu"], "sleep 1000");
    let others = client.sbatch(&["-n2"], "sleep 1000");
    reaches(&client, others, "RUNNING");
    assert_eq!(client.job(waits).get("JobState"), "PENDING");
    client.run("scancel", &[&others.to_string()]).ok();
    change(&root, &["PartitionName=gpu", "MaxCPUsPerSocket=2"]);
    reaches(&client, waits, "RUNNING");
    cluster.assert_healthy();
}
