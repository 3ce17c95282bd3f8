//! What an ordinary user cannot see, fetch, obtain by an update or write to a log.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, eventually, skip};

use crate::{ALICE, BOB, UNTIL_FINISHED, alice, each_release, ended, finish, reaches};

#[test]
fn private_reservations_are_shown_to_their_users_only() {
    each_release(&ClusterSpec::small().line("PrivateData=reservations"), |cluster, client| {
        let root = cluster.client();
        let create = ["create", "ReservationName=r", "StartTime=now+1hours", "Duration=10"];
        let users = format!("Users={ALICE}");
        root.run("scontrol", &[&create[..], &["NodeCnt=1", &users]].concat()).ok();
        let bob = client.clone().user(BOB);
        let sees = [&root, client, &bob]
            .map(|user| user.run("scontrol", &["show", "res"]).ok().contains("ReservationName=r"));
        assert_eq!(sees, [true, true, false]);
        root.run("scontrol", &["delete", "ReservationName=r"]).ok();
    });
}

#[test]
fn configuration_is_not_served_without_enable_configless() {
    let cluster = Cluster::start(&ClusterSpec::small());
    let text = fs::read_to_string(cluster.slurm_conf()).unwrap();
    let port = text.lines().find_map(|line| line.strip_prefix("SlurmctldPort=")).unwrap();
    let server = format!("{}:{port}", cluster.controller_addresses()[0]);
    let output = super::access::configless(&cluster, &server).run("sinfo", &[]).refused();
    assert!(output.contains("failed to fetch"), "{output}");
    cluster.assert_healthy();
}

#[test]
fn invalid_update_is_refused() {
    if against_slurm() {
        return skip("without accounting, Slurm 26.05 fails every change of partition");
    }
    let shape = ClusterSpec::small()
        .line("EnforcePartLimits=ALL")
        .partition("PartitionName=closed Nodes=ALL State=DRAIN")
        .partition("PartitionName=brief Nodes=ALL MaxTime=5");
    each_release(&shape, |_, client| {
        let id = client.sbatch(&["-H", "-t10"], "true");
        let job = format!("JobId={id}");
        for (change, error) in [
            ("Partition=closed", "Required partition not available"),
            ("TimeMin=11", "time-min"),
            ("OverSubscribe=YES", "Access/permission denied"),
        ] {
            let output = client.run("scontrol", &["update", &job, change]).refused();
            assert!(output.contains(error), "{change}: {output}");
        }
        client.run("scontrol", &["update", &job, "Partition=brief", "TimeLimit=5"]).ok();
        assert_eq!(client.job(id).get("Partition"), "brief");
        client.run("scancel", &[&id.to_string()]).ok();
    });
}

#[test]
fn administrative_requests_fail_with_slurms_errors() {
    each_release(&ClusterSpec::small(), |_, client| {
        let id = client.sbatch(&["-H"], "true").to_string();
        let bob = client.clone().user(BOB);
        for words in [&["reconfigure"][..], &["write", "batch_script", &id, "-"]] {
            let ran = bob.run("scontrol", words);
            assert!(ran.err.contains("Invalid user id"), "{words:?}: {ran:?}");
        }
        client.run("scancel", &[&id]).ok();
    });
}

/// Asks for the step's tasks, and prints whether a reply came.
const ASK_STEPD: &str = r#"
    $SIG{PIPE} = "IGNORE";
    my $socket = IO::Socket::UNIX->new(Peer => $ARGV[0]) or print("no access"), exit;
    print $socket "t";
    print read($socket, my $length, 4) ? "answered" : "closed";
"#;

#[test]
fn step_daemon_control_socket_serves_only_the_node_daemon() {
    if against_slurm() {
        return skip("Slurm has no such socket");
    }
    let cluster = Cluster::start(&ClusterSpec::small().nodes(1));
    let (root, owner) = (cluster.client(), alice(&cluster));
    let id = owner.sbatch(&[], &format!("touch started; {UNTIL_FINISHED}"));
    reaches(&owner, id, "RUNNING");
    eventually("the script runs", || fs::metadata(cluster.work().join("started")));
    let conf = cluster.flurm_conf();
    let run_dir = conf.lines().find_map(|line| line.strip_prefix("RunDir=")).unwrap();
    let found = root.run("find", &[run_dir, "-name", "sock"]).ok();
    let socket = found.trim();
    assert_eq!(fs::metadata(socket).unwrap().permissions().mode() & 0o777, 0o600);
    let ask = |user: &flurm_tests::Client| {
        user.run("perl", &["-MIO::Socket::UNIX", "-e", ASK_STEPD, socket]).ok()
    };
    assert_eq!([&root, &owner].map(ask), ["answered", "no access"]);
    fs::set_permissions(socket, fs::Permissions::from_mode(0o777)).unwrap();
    assert_eq!([&root, &owner].map(ask), ["answered", "closed"]);
    finish(&cluster, id);
    assert_eq!(ended(&owner, id).get("JobState"), "COMPLETED");
    cluster.assert_healthy();
}

#[test]
fn job_names_cannot_forge_log_lines() {
    if against_slurm() {
        return skip("Slurm logs names verbatim");
    }
    let script = "function slurm_job_submit(job) slurm.log_info('%s', job.name) return 0 end\n\
                  function slurm_job_modify() return 0 end\n";
    let shape = ClusterSpec::small().nodes(1).line("JobSubmitPlugins=logging,lua");
    let cluster =
        Cluster::prepared(&shape, |dir| fs::write(dir.join("job_submit.lua"), script).unwrap());
    let client = alice(&cluster);
    let id = client.sbatch(&["-J", "a\nFORGED", "-o", "/proc/none/a\nFORGED"], "true");
    ended(&client, id);
    let logs = fs::read_dir(cluster.folder.join("log")).unwrap();
    let text: String = logs.map(|log| fs::read_to_string(log.unwrap().path()).unwrap()).collect();
    assert!(text.contains(r"name:a\nFORGED"), "{text}");
    assert!(text.contains(r"lua: a\nFORGED"), "{text}");
    assert!(!text.contains("\nFORGED"), "{text}");
}
