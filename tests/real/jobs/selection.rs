//! The ways in which commands select jobs, and in which jobs select nodes.

use std::fs;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, ClusterSpec, Release, eventually, skip};

use crate::{UNTIL_FINISHED, alice, all_releases, each_release, ended, reaches, with_releases};

#[track_caller]
fn queue_is_empty(client: &Client) {
    eventually("the queue is empty", || {
        let left = client.run("squeue", &["-ahr"]).ok();
        if left.is_empty() { Ok(()) } else { Err(left) }
    });
}

#[test]
fn filters_reach_throttled_arrays() {
    all_releases(&ClusterSpec::small(), |_, client| {
        let name = format!("held-{}", client.of_release().number());
        let id = client.sbatch(&["-J", &name, "--begin=now+600", "--array=1-6%2"], "true");
        client.run("scontrol", &["hold", &format!("jobname={name}")]).ok();
        assert_eq!(client.job(id).get("Reason"), "JobHeldUser");
        for filter in ["--user=backup", "--name=first", "--state=PENDING", "--partition=main"] {
            client.sbatch(&["-J", "first", "--hold", "--array=1-9:2%2"], "true");
            client.run("scancel", &[filter]).ok();
            queue_is_empty(client);
        }
    });
}

#[test]
fn filters_of_the_controller_spare_other_jobs() {
    if against_slurm() {
        return skip("scancel --ctld needs 24.05");
    }
    let shape = ClusterSpec::small().partition("PartitionName=other Nodes=ALL");
    with_releases(&[Release::V24_11, Release::V26_05], Cluster::start(&shape), |_, client| {
        let cancel = |words: &[&str]| client.run("scancel", &[&["--ctld"], words].concat());
        let [first, second] = ["n1", "n2"].map(|node| client.sbatch(&["-w", node], UNTIL_FINISHED));
        reaches(client, first, "RUNNING");
        reaches(client, second, "RUNNING");
        let held = || client.sbatch(&["--hold", "-p", "main,other"], "true");
        for filter in ["--state=PENDING", "--partition=other"] {
            let id = held();
            cancel(&[filter]).ok();
            reaches(client, id, "CANCELLED");
        }
        let id = held();
        cancel(&["--reservation=none"]);
        cancel(&["--wckey=none"]);
        cancel(&["--nodelist=n1"]).ok();
        reaches(client, first, "CANCELLED");
        assert_eq!(client.job(second).get("JobState"), "RUNNING");
        assert_eq!(client.job(id).get("JobState"), "PENDING");
        cancel(&["999999", &id.to_string()]);
        reaches(client, id, "CANCELLED");
        let array = client.sbatch(&["--hold", "--array=0-1000"], "true");
        let tasks = || client.run("squeue", &["-hr", "-o%K", "-j", &array.to_string()]).ok();
        let all = format!("{array}_[0-1000]");
        cancel(&vec![all.as_str(); 5000]);
        assert_eq!(tasks().lines().count(), 1001, "the request names too many tasks");
        cancel(&[&format!("{array}_[0-600]"), &format!("{array}_[500-999]")]).ok();
        assert_eq!(tasks(), "1000\n");
        let het = client.sbatch(&["--hold", "-Jkept", ":", "--hold", "-Jgone"], "true").to_string();
        cancel(&["--name=gone"]).ok();
        let states = client.run("squeue", &["-h", "-tall", "-Si", "-o%j %T", "-j", &het]).ok();
        assert_eq!(states, "kept PENDING\ngone CANCELLED\n");
        cancel(&[&het]).ok();
        // More records than the leader commits together.
        let array = client.sbatch(&["--hold", "--array=0-599"], "true");
        client.run("scontrol", &["update", &format!("JobId={array}_[0-598]"), "Comment=own"]).ok();
        cancel(&["--user=backup"]).ok();
        queue_is_empty(client);
    });
}

#[test]
fn jobs_of_a_removed_partition_stay_within_reach() {
    let cluster = Cluster::start(&ClusterSpec::small().partition("PartitionName=old Nodes=ALL"));
    let client = alice(&cluster);
    let running = client.sbatch(&["-p", "old"], UNTIL_FINISHED);
    reaches(&client, running, "RUNNING");
    let pending = client.sbatch(&["-p", "old", "--begin=now+600"], "true");
    let text = fs::read_to_string(cluster.slurm_conf()).unwrap();
    fs::write(cluster.slurm_conf(), text.replace("PartitionName=old Nodes=ALL\n", "")).unwrap();
    cluster.client().run("scontrol", &["reconfigure"]).ok();
    client.run("scancel", &["--user=backup"]).ok();
    ended(&client, running);
    ended(&client, pending);
}

#[test]
fn a_job_larger_than_its_partition_waits() {
    each_release(&ClusterSpec::small(), |_, client| {
        for (option, reason) in [("-c99", "PartitionConfig"), ("-N9", "Partition")] {
            let id = client.sbatch(&[option], "true");
            eventually("the reason names the partition", || {
                let record = client.job(id);
                if record.get("Reason").starts_with(reason) { Ok(()) } else { Err(record) }
            });
        }
        assert_eq!(ended(client, client.sbatch(&[], "true")).get("JobState"), "COMPLETED");
    });
}

#[test]
fn a_long_nodelist_names_candidates() {
    if against_slurm() {
        return skip("needs 23.02");
    }
    let cluster = Cluster::start(&ClusterSpec::small().nodes(3));
    cluster.client().run("scontrol", &["update", "NodeName=n2", "State=DRAIN", "Reason=x"]).ok();
    with_releases(&[Release::V24_11, Release::V26_05], cluster, |_, client| {
        let one = client.sbatch(&["-N1", "-w", "n[2-3]"], "true");
        assert_eq!(ended(client, one).get("NodeList"), "n3");
        let both = client.sbatch(&["-w", "n1,n3"], "true");
        assert_eq!(ended(client, both).get("NodeList"), "n[1,3]");
    });
}

#[test]
fn a_sluid_selects_one_attempt_of_one_record() {
    with_releases(&[Release::V26_05], Cluster::start(&ClusterSpec::small()), |cluster, client| {
        let field = |job: &str, format: &str| client.run("squeue", &["-hj", job, "-o", format]);
        let array = client.sbatch(&["--array=0-1"], UNTIL_FINISHED).to_string();
        // The last task has the job ID of the whole array.
        let (first, last) = (format!("{array}_0"), format!("{array}_1"));
        eventually("both tasks run", || {
            let states = field(&array, "%T").ok();
            if states.matches("RUNNING").count() == 2 { Ok(()) } else { Err(states) }
        });
        let sluid = field(&last, "%s").ok().trim().to_owned();
        assert_eq!(field(&sluid, "%i").ok().trim(), last);
        let shown = client.run("scontrol", &["-o", "show", "job", &sluid]).ok();
        assert_eq!(shown.matches("ArrayTaskId=").count(), 1, "{shown}");
        client.run("scontrol", &["update", &format!("job={sluid}"), "comment=chosen"]).ok();
        assert_eq!(field(&last, "%k").ok().trim(), "chosen");
        assert_eq!(field(&first, "%k").ok().trim(), "(null)");
        let root = cluster.client().release(Release::V26_05);
        let job = format!("--jobid={sluid}");
        root.run("strigger", &["--set", &job, "--fini", "--program=/bin/true"]).ok();
        assert!(root.run("strigger", &["--get", &job]).ok().contains("fini"));
        let inside = ["--overlap", &format!("--jobid={first}"), "printenv", "SLURM_JOB_ID"];
        assert_eq!(client.run("srun", &inside).ok(), field(&first, "%A").ok());
        client.run("scontrol", &["requeuehold", &sluid]).ok();
        eventually("the SLUID of the ended attempt is unknown", || {
            let ran = field(&sluid, "%i");
            if ran.err.contains("Invalid job id") { Ok(()) } else { Err(ran.out) }
        });
        client.run("scancel", &[field(&last, "%s").ok().trim()]).ok();
        assert_eq!(field(&first, "%T").ok().trim(), "RUNNING");
    });
}

#[test]
fn a_state_query_lists_all_components_and_a_held_job_has_an_estimate() {
    with_releases(&[Release::V26_05], Cluster::start(&ClusterSpec::small()), |_, client| {
        let het = client.sbatch(&["--hold", "-n1", ":", "-n1"], "true").to_string();
        let listed = client.run("squeue", &["-h", "--only-job-state", "-o%i", "-j", &het]).ok();
        assert_eq!(listed.lines().count(), 2, "{listed}");
        let held = client.sbatch(&["--hold", "--exclusive=mcs"], "true");
        assert_eq!(client.job(held).get("Exclusive"), "MCS");
        let ran = client.run("srun", &["--test-only", &format!("--jobid={held}")]);
        assert!(ran.err.contains(&format!("Job {held} to start at")), "{}", ran.err);
    });
}
