//! Recurring jobs with `scrontab`, which Debian's 22.05 package lacks.

use flurm_tests::{
    Client, Cluster, ClusterSpec, Record, Release, eventually, full_matrix, releases, skip,
};

use crate::{alice, reaches};

fn cluster(parameters: &str) -> Cluster {
    Cluster::start(&ClusterSpec::replicated().line(format!("ScronParameters={parameters}")))
}

/// Looks up a job by name.
fn job(client: &Client, name: &str) -> Record {
    let listed = client.run("squeue", &["-h", "-n", name, "-o", "%i"]).ok();
    client.job(listed.trim().parse().unwrap_or_else(|_| panic!("jobs named {name}: {listed:?}")))
}

#[test]
fn crontab_is_installed_listed_updated_and_removed() {
    let cluster = cluster("enable");
    for release in releases(&[Release::V24_11, Release::V26_05]) {
        let client = alice(&cluster).release(release);
        let list = || client.run("scrontab", &["-l"]);
        assert_eq!(list().out.trim(), "no crontab for backup");
        // A month far from today, so that the jobs stay pending.
        let month = client.run("date", &["-d", "+6 months", "+%-m"]).ok();
        let month = month.trim();
        let entry = format!("* * 1 {month} * true");
        let text = format!(
            "# twice\n#SCRON -J often --comment=hello\n{entry}\n\n\
             30 4 1,15 {month} 1-5 /bin/rarely now\n"
        );
        client.run_with_input("scrontab", &["-"], &text).ok();
        assert_eq!(list().ok(), text);
        let often = job(&client, "often");
        assert_eq!((often.get("CronJob"), often.get("Comment")), ("Yes", "hello"));
        assert_eq!((often.get("JobState"), often.get("Reason")), ("PENDING", "BeginTime"));
        let rarely = job(&client, "/bin/rarely");
        let shown = client.run("scontrol", &["show", "job", rarely.get("JobId")]).ok();
        assert!(shown.contains(&format!("CrontabSpec=\"30 4 1,15 {month} 1-5\"")), "{shown}");
        let id = format!("JobId={}", often.get("JobId"));
        let output = client.run("scontrol", &["update", &id, "TimeLimit=3"]).refused();
        assert!(output.contains("Cannot modify scrontab jobs"), "{output}");
        client.run("scancel", &[often.get("JobId")]).ok();
        let left = list().ok();
        assert!(left.contains(&format!("#DISABLED: {entry}")), "{left}");
        assert!(!left.contains("#DISABLED: 30 4"), "{left}");
        let wrong = "#SCRON -p nowhere\n5 5 * * * true\n";
        let output = client.run_with_input("scrontab", &["-"], wrong);
        assert!(output.out.contains("Invalid partition name specified"), "{output:?}");
        assert_eq!(job(&client, "/bin/rarely").get("JobId"), rarely.get("JobId"), "as it was");
        client.run("scrontab", &["-r"]).ok();
        assert_eq!(client.job(rarely.get("JobId").parse().unwrap()).get("JobState"), "CANCELLED");
    }
    cluster.assert_healthy();
}

#[test]
fn cron_job_recurs_across_a_failover() {
    if !full_matrix() {
        return skip("nightly only: waits for the next full minute");
    }
    let cluster = cluster("enable,explicit_scancel");
    let client = alice(&cluster).release(Release::V24_11);
    let file = cluster.work().join("ran");
    let options = format!("#SCRON -J often -t1 -o /dev/null -D {}", cluster.work().display());
    let text = format!("{options}\n* * * * * echo \"$SLURM_JOB_ID\" >> {}\n", file.display());
    client.run_with_input("scrontab", &["-"], &text).ok();
    let leader = cluster.wait_leader();
    cluster.kill(&leader);
    cluster.start_daemon(&leader);
    cluster.wait_leader();
    let first = job(&client, "often");
    let id: u32 = first.get("JobId").parse().unwrap();
    let ran = eventually("the job has run", || {
        let text = std::fs::read_to_string(&file).unwrap_or_default();
        let record = client.job(id);
        let restarts = record.get("Restarts");
        let waits = record.get("JobState") == "PENDING" && restarts != first.get("Restarts");
        if text == format!("{id}\n").repeat(restarts.parse().unwrap()) && waits {
            Ok(record)
        } else {
            Err((text, record))
        }
    });
    assert_ne!(ran.get("StartTime"), first.get("StartTime"));
    let output = client.run("scancel", &[&id.to_string()]).refused();
    assert!(output.contains("--cron"), "{output}");
    client.run("scancel", &["--cron", &id.to_string()]).ok();
    reaches(&client, id, "CANCELLED");
    cluster.assert_healthy();
}

#[test]
fn scrontab_is_rejected_when_disabled() {
    let cluster = Cluster::start(&ClusterSpec::replicated());
    let client = alice(&cluster).release(Release::V24_11);
    let output = client.run("scrontab", &["-l"]).refused();
    assert!(output.contains("scrontab is disabled on this cluster"), "{output}");
}
