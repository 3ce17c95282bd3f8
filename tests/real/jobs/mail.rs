//! Job notifications through `MailProg`.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, eventually, skip};

use crate::{UNTIL_FINISHED, alice, each_release_on, finish};

/// A cluster whose `MailProg` logs recipient, mail type, job state and subject, one line per mail.
fn cluster() -> Cluster {
    let shape =
        ClusterSpec::replicated().line("MailProg=FOLDER/mail").line("MailDomain=example.org");
    Cluster::prepared(&shape, |dir| {
        let mails = dir.join("letters").display().to_string();
        let output = "$3 $SLURM_JOB_MAIL_TYPE $SLURM_JOB_STATE $2";
        let program = dir.join("mail");
        fs::write(&program, format!("#!/bin/sh\necho \"{output}\" >> {mails}\n")).unwrap();
        fs::set_permissions(&program, fs::Permissions::from_mode(0o755)).unwrap();
    })
}

/// Waits until the mails about a job match `wanted`, in which `*` separates required fragments.
#[track_caller]
fn mails(cluster: &Cluster, id: u32, wanted: &[&str]) {
    eventually(&format!("mail about job {id}"), || {
        let text = fs::read_to_string(cluster.folder.join("letters")).unwrap_or_default();
        let about = |line: &&str| line.contains(&format!("Job_id={id}"));
        let lines: Vec<&str> = text.lines().filter(about).collect();
        let fits =
            |(line, wanted): (&&str, &&str)| wanted.split('*').all(|part| line.contains(part));
        if lines.len() == wanted.len() && lines.iter().zip(wanted).all(fits) {
            return Ok(());
        }
        Err(text)
    });
}

#[test]
fn job_events_send_mail() {
    each_release_on(cluster(), |cluster, client| {
        let well = client.sbatch(&["-Jgood", "--mail-type=ALL"], UNTIL_FINISHED);
        mails(cluster, well, &["Began"]);
        finish(cluster, well);
        let name = format!("Slurm Job_id={well} Name=good");
        mails(
            cluster,
            well,
            &[
                &format!("backup@example.org Began RUNNING {name} Began, Queued time 00:*"),
                &format!(
                    "backup@example.org Ended COMPLETED {name} Ended, Run time 00:*, COMPLETED, \
                     ExitCode 0"
                ),
            ],
        );
        let options = ["--mail-type=FAIL", "--mail-user=me@home"];
        let badly = client.sbatch(&options, "exit 3");
        mails(cluster, badly, &["me@home Failed FAILED *Failed, Run time *, FAILED, ExitCode 3"]);
        let array = client.sbatch(&["-a1-3", "--mail-type=END"], "exit 0");
        mails(cluster, array, &["Slurm Array Summary *Ended*COMPLETED, ExitCode [0-0]"]);
        let held = client.sbatch(&["-H"], "exit 0");
        let update = |what: &[&str]| {
            let job = format!("JobId={held}");
            client.run("scontrol", &[&["update", &job], what].concat()).ok();
            let shown = client.run("scontrol", &["show", "job", &held.to_string()]).ok();
            shown.split_whitespace().find(|word| word.starts_with("Mail")).map(str::to_owned)
        };
        assert_eq!(update(&["MailType=BEGIN"]).as_deref(), Some("MailUser=backup@example.org"));
        assert_eq!(update(&["MailUser=me"]).as_deref(), Some("MailUser=me"));
        client.run("scancel", &[&held.to_string()]).ok();
        if !against_slurm() {
            cluster.wait_idle();
        }
    });
}

#[test]
fn mail_is_sent_once_across_failover() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let cluster = cluster();
    let client = alice(&cluster);
    let id = client.sbatch(&["--mail-type=BEGIN,END"], UNTIL_FINISHED);
    mails(&cluster, id, &["Began"]);
    // A mail whose delivery is not yet committed is sent again by the next leader. Run a whole job
    // first, so that later entries have been committed.
    crate::ended(&client, client.sbatch(&[], "sleep 1"));
    let leader = cluster.wait_leader();
    cluster.kill(&leader);
    finish(&cluster, id);
    mails(&cluster, id, &["Began", "Ended"]);
    cluster.start_daemon(&leader);
    cluster.wait_idle();
}
