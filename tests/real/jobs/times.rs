//! Start times and order: `--test-only`, `--begin`, `--deadline`, `--immediate`, `scontrol top`.

use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, ClusterSpec, eventually, skip};

use crate::{alice, each_release, ended, reaches, unix_time};

/// Occupies all nodes with a job of this time limit.
fn busy(client: &Client, minutes: &str) -> u32 {
    let id = client.sbatch(&["-N2", "--exclusive", "-t", minutes], "sleep 300");
    reaches(client, id, "RUNNING");
    id
}

/// Start time, CPU count and nodes from the output of `--test-only`.
#[track_caller]
fn parse_estimate(output: &str) -> (String, String, String) {
    let (_, after) = output.split_once(" to start at ").unwrap_or_else(|| panic!("{output}"));
    // 24.11 prints a stray `a` after the time.
    let words: Vec<&str> = after.split_whitespace().filter(|word| *word != "a").collect();
    let [time, "using", cpus, "processors", "on", "nodes", nodes, ..] = words[..] else {
        panic!("{output}")
    };
    (time.to_owned(), cpus.to_owned(), nodes.to_owned())
}

#[test]
fn test_only_reports_start_time_and_nodes() {
    each_release(&ClusterSpec::small(), |cluster, client| {
        let (_, cpus, nodes) =
            parse_estimate(&client.try_sbatch(&["--test-only", "-n2"], "exit 0").err);
        assert_eq!((&*cpus, &*nodes), ("2", "n[1-2]"));
        let id = busy(client, "10");
        let output = client.try_sbatch(&["--test-only", "-w", "n2"], "exit 0").err;
        let (time, cpus, nodes) = parse_estimate(&output);
        assert_eq!((&*cpus, &*nodes), ("1", "n2"));
        assert_eq!(time, client.job(id).get("EndTime"), "{output}");
        let output = client.run("srun", &["--test-only", "-N2", "true"]).err;
        assert_eq!(parse_estimate(&output).2, "n[1-2]");
        let waiting = client.sbatch(&["-N2", "--exclusive", "-t", "20"], "exit 0");
        if !against_slurm() {
            let later = parse_estimate(&client.try_sbatch(&["--test-only"], "exit 0").err).0;
            assert!(later > time, "{later}: the pending job comes first");
        }
        let jobs = client.run("squeue", &["-h", "-o", "%i"]).ok();
        assert_eq!(jobs.lines().count(), 2, "nothing was submitted: {jobs}");
        let output = client.try_sbatch(&["--test-only", "-C", "none"], "exit 0").refused();
        assert!(output.contains("Invalid feature specification"), "{output}");
        client.run("scancel", &[&id.to_string(), &waiting.to_string()]).ok();
        cluster.wait_idle();
    });
}

#[test]
fn a_begin_time_can_be_changed_while_a_job_waits() {
    each_release(&ClusterSpec::small(), |cluster, client| {
        let id = client.sbatch(&["-b", "now+1hour"], "exit 0");
        let wait_reason = |wanted: &str| {
            eventually("the reason", || {
                let record = client.job(id);
                if record.get("Reason") == wanted { Ok(record) } else { Err(record) }
            })
        };
        let first = wait_reason("BeginTime").get("StartTime").to_owned();
        let update = |time: &str| {
            let (job, time) = (format!("JobId={id}"), format!("StartTime={time}"));
            client.run("scontrol", &["update", &job, &time]).ok();
        };
        update("now+2hours");
        assert!(*wait_reason("BeginTime").get("StartTime") > *first);
        update("now");
        assert_eq!(ended(client, id).get("JobState"), "COMPLETED");
        cluster.wait_idle();
    });
}

#[test]
fn job_that_would_miss_its_deadline_is_refused_or_ended() {
    each_release(&ClusterSpec::small(), |cluster, client| {
        if !against_slurm() {
            let ran = client.try_sbatch(&["-t", "10", "--deadline=now+5minutes"], "exit 0");
            let output = ran.refused();
            assert!(output.contains("Requested time limit is invalid"), "{output}");
        }
        let id = client.sbatch(&["-H", "-t", "1", "--deadline=now+1hour"], "exit 0");
        assert!(!client.job(id).get("Deadline").starts_with("N/A"));
        let root = cluster.client().release(client.of_release());
        let job = format!("JobId={id}");
        let denied = client.run("scontrol", &["update", &job, "Deadline=now+2hours"]).refused();
        assert!(denied.contains("Access/permission denied"), "{denied}");
        root.run("scontrol", &["update", &job, "Deadline=now+2hours"]).ok();
        client.run("scancel", &[&id.to_string()]).ok();
        if against_slurm() {
            return skip("Slurm checks deadlines only once a minute");
        }
        let taken = busy(client, "10");
        let late = client.sbatch(&["-t", "1", "--deadline=now+1hour"], "exit 0");
        root.run("scontrol", &["update", &format!("JobId={late}"), "Deadline=now+64"]).ok();
        assert_eq!(ended(client, late).get("JobState"), "DEADLINE");
        client.run("scancel", &[&taken.to_string()]).ok();
        cluster.wait_idle();
    });
}

#[test]
fn a_deadline_shortens_the_time_limit_of_a_job_that_starts() {
    each_release(&ClusterSpec::small(), |cluster, client| {
        let root = cluster.client().release(client.of_release());
        let run = |options: &[&str]| ended(&root, client.sbatch(options, "exit 0"));
        for options in
            [&["--deadline=now+605"][..], &["--deadline=now+1hour", "--time-min=20", "-t", "120"]]
        {
            let record = run(options);
            let left_s = unix_time(&record, "Deadline") - unix_time(&record, "StartTime");
            // StartTime is shown rounded down to a second.
            let limits =
                [left_s, left_s - 1].map(|s| format!("{:02}:{:02}:00", s / 3600, s / 60 % 60));
            assert!(limits.iter().any(|limit| limit == record.get("TimeLimit")), "{record:?}");
        }
        assert_eq!(run(&["--deadline=now+1hour", "-t", "5"]).get("TimeLimit"), "00:05:00");
    });
}

#[test]
fn immediate_allocation_is_granted_or_refused_at_once() {
    each_release(&ClusterSpec::small(), |cluster, client| {
        assert_eq!(client.run("srun", &["--immediate=120", "-n1", "echo", "ran"]).ok(), "ran\n");
        let id = busy(client, "10");
        let ran = client.run("salloc", &["--immediate=1", "-n1", "true"]);
        assert!(ran.status != 0 && ran.err.contains("Unable to allocate resources"), "{ran:?}");
        client.run("scancel", &[&id.to_string()]).ok();
        cluster.wait_idle();
    });
}

/// Pending jobs, highest priority first.
fn queue(client: &Client) -> Vec<u32> {
    let text = client.run("squeue", &["-h", "-t", "PD", "-S", "-p", "-o", "%i"]).ok();
    text.lines().map(|line| line.trim().parse().expect("a job ID")).collect()
}

#[test]
fn top_reorders_a_users_jobs() {
    let shape = ClusterSpec::small()
        .line("PriorityType=priority/basic")
        .line("SchedulerParameters=enable_user_top");
    each_release(&shape, |cluster, client| {
        let taken = busy(client, "10");
        let [a, b, c] = [(); 3].map(|()| client.sbatch(&["-N2", "--exclusive"], "exit 0"));
        assert_eq!(queue(client), [a, b, c]);
        client.run("scontrol", &["top", &c.to_string()]).ok();
        assert_eq!(queue(client), [c, a, b]);
        client.run("scontrol", &["top", &format!("{b},{a}")]).ok();
        assert_eq!(queue(client), [b, a, c]);
        let bob = cluster.client().user(crate::BOB).release(client.of_release());
        let denied = bob.run("scontrol", &["top", &a.to_string()]).refused();
        assert!(denied.contains("Access/permission denied"), "{denied}");
        client.run("scontrol", &["hold", &a.to_string()]).ok();
        let held = client.run("scontrol", &["top", &a.to_string()]).refused();
        assert!(held.contains("Job is in held state"), "{held}");
        let runs = client.run("scontrol", &["top", &taken.to_string()]).refused();
        assert!(runs.contains("Job is no longer pending execution"), "{runs}");
        let ids = [taken, a, b, c].map(|id| id.to_string());
        client.run("scancel", &ids.each_ref().map(String::as_str)).ok();
        cluster.wait_idle();
    });
}

#[test]
fn top_needs_an_operator_or_enable_user_top() {
    let cluster = Cluster::start(&ClusterSpec::small().line("PriorityWeightPartition=1000"));
    let client = alice(&cluster);
    let [a, b] = [(); 2].map(|()| client.sbatch(&["-b", "now+1hour"], "exit 0"));
    let denied = client.run("scontrol", &["top", &b.to_string()]).refused();
    assert!(denied.contains("Access/permission denied"), "{denied}");
    cluster.client().run("scontrol", &["top", &b.to_string()]).ok();
    assert_eq!(queue(&client), [b, a]);
}
