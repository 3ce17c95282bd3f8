//! Errors and effects of `scontrol update job`, as in Slurm 26.05.

use flurm_tests::{Client, Cluster, ClusterSpec, eventually};

use crate::{BOB, alice, reaches, unix_time};

/// Returns the standard error of an update.
fn update(client: &Client, job: impl std::fmt::Display, change: &str) -> String {
    client.run("scontrol", &["update", &format!("JobId={job}"), change]).err.trim().to_owned()
}

#[test]
fn running_job_takes_an_exact_end_time_and_refuses_new_requests() {
    let cluster = Cluster::start(&ClusterSpec::small());
    let client = alice(&cluster);
    let id = client.sbatch(&["-t60"], "exec sleep 3000");
    let end = unix_time(&reaches(&client, id, "RUNNING"), "StartTime") + 1_810;
    assert_eq!(update(&client, id, &format!("EndTime=uts{end}")), "");
    let shown = client.job(id);
    assert_eq!((unix_time(&shown, "EndTime"), shown.get("TimeLimit")), (end, "00:31:00"));
    assert_eq!(update(&client, id, "TimeLimit=30"), "");
    assert_eq!(unix_time(&client.job(id), "EndTime"), end - 60);
    assert_eq!(update(&client, id, &format!("Partition={}", shown.get("Partition"))), "");
    for (change, error) in [
        (&*format!("EndTime=uts{}", end - 55), "Access/permission denied"),
        ("WCKey=x", "Job is no longer pending execution"),
        ("NumNodes=2", "Requested operation not supported on this system"),
    ] {
        assert_eq!(update(&client, id, change), format!("{error} for job {id}"));
    }
    assert_eq!(update(&client, id, "Priority=0"), "");
    assert_eq!(client.job(id).get("Reason"), "JobHeldUser");
    client.run("scancel", &[&id.to_string()]).ok();
    assert_eq!(update(&client, id, "Comment=x"), format!("Job has already finished for job {id}"));
}

#[test]
fn pending_job_may_become_infeasible_and_a_refused_one_has_a_record() {
    let cluster = Cluster::start(&ClusterSpec::small());
    let client = alice(&cluster);
    let id = client.sbatch(&["-H", "-t10", "--begin=now+1hour", "--mem=9T"], "true");
    let shown = client.job(id);
    assert_eq!(unix_time(&shown, "EndTime"), unix_time(&shown, "EligibleTime") + 600);
    let error = format!("Requested partition configuration not available now for job {id}");
    assert_eq!(update(&client, id, "NumCPUs=300"), error);
    assert!(client.job(id).get("ReqTRES").starts_with("cpu=300,"));
    let output = client.try_sbatch(&["--mem=9T"], "true").refused();
    assert!(output.contains("error: Memory specification can not be satisfied"), "{output}");
    let output = client.run("salloc", &["--no-shell", "--immediate", "-H"]).refused();
    assert!(output.contains("Job dependency problem"), "{output}");
    let shown = client.job(id + 1);
    assert_eq!(
        ["JobState", "Reason", "ExitCode"].map(|key| shown.get(key)),
        ["FAILED", "BadConstraints", "0:1"]
    );
}

#[test]
fn array_reports_errors_by_task_and_fails_with_a_cancelled_one() {
    let cluster = Cluster::start(&ClusterSpec::small());
    let client = alice(&cluster);
    let id = client.sbatch(&["-H", "-a1-7:2"], "true");
    let task = |number: u32| format!("{id}_{number}");
    let stranger = client.clone().user(BOB);
    assert_eq!(update(&stranger, id, "Comment=x"), format!("{id}_[1,3,5,7]: Invalid user id"));
    assert_eq!(update(&client, task(1), &format!("Dependency=afterok:{}", task(3))), "");
    let output = update(&client, task(3), &format!("Dependency=afterok:{}", task(1)));
    assert_eq!(output, format!("{id}_[3]: Circular job dependency"));
    for invalid in [format!("afterok:{}", task(2)), format!("after:{id},afterok:{id}?singleton")] {
        let output = client.try_sbatch(&["-d", &invalid], "true").refused();
        assert!(output.contains("Job dependency problem"), "{output}");
    }
    let next = client.sbatch(&["-d", &format!("afterok:{id}")], "true");
    client.run("scancel", &[&task(5)]).ok();
    client.run("scontrol", &["release", &id.to_string()]).ok();
    eventually("the dependency fails", || {
        let record = client.job(next);
        if record.get("Reason") == "DependencyNeverSatisfied" { Ok(()) } else { Err(record) }
    });
}
