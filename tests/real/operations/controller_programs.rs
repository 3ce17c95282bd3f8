//! `PrologSlurmctld` and `EpilogSlurmctld`: order and effect on the job.

use std::fs;

use flurm_tests::conf::against_slurm;
use flurm_tests::{ClusterSpec, eventually, skip};

use crate::execution::programs::prepared;
use crate::{UNTIL_FINISHED, alice, each_release_on, ended, finish, first_text, reaches};

fn shape(shape: ClusterSpec) -> ClusterSpec {
    shape.line("PrologSlurmctld=FOLDER/prolog").line("EpilogSlurmctld=FOLDER/epilog")
}

#[test]
fn a_job_is_configuring_in_its_prolog_and_completing_in_its_epilog() {
    let waits = "echo begun > WORK/$(basename $0); while [ ! -e WORK/go ]; do sleep 0.1; done";
    let cluster = prepared(&shape(ClusterSpec::small()), &[("prolog", waits), ("epilog", waits)]);
    each_release_on(cluster, |cluster, client| {
        let go = cluster.work().join("go");
        let id = client.sbatch(&["-w", "n1"], &format!("echo ran > ran; {UNTIL_FINISHED}"));
        first_text(&cluster.work().join("prolog"));
        reaches(client, id, "CONFIGURING");
        assert!(!cluster.work().join("ran").exists());
        fs::write(&go, "").unwrap();
        first_text(&cluster.work().join("ran"));
        fs::remove_file(&go).unwrap();
        finish(cluster, id);
        first_text(&cluster.work().join("epilog"));
        reaches(client, id, "COMPLETING");
        // The node is released before `EpilogSlurmctld` finishes.
        eventually("the node is idle", || {
            let node = cluster.client().node("n1");
            if node.get("State") == "IDLE" { Ok(()) } else { Err(node) }
        });
        reaches(client, id, "COMPLETING");
        fs::write(&go, "").unwrap();
        reaches(client, id, "COMPLETED");
        for name in ["go", "prolog", "ran", "epilog"] {
            fs::remove_file(cluster.work().join(name)).unwrap();
        }
    });
}

#[test]
fn a_failed_prolog_of_the_controller_requeues_a_job_and_ends_an_allocation() {
    if against_slurm() {
        return skip("Slurm delays a requeued job by two minutes");
    }
    let once = "[ -e WORK/failed ] && exit 0; echo $SLURM_JOB_ID > WORK/failed; exit 1";
    let shape = ClusterSpec::small().line("PrologSlurmctld=FOLDER/prolog");
    let cluster = prepared(&shape, &[("prolog", once)]);
    let client = alice(&cluster);
    let id = client.sbatch(&[], "echo $SLURM_RESTART_COUNT > ran");
    assert_eq!(first_text(&cluster.work().join("ran")), "1\n");
    let record = ended(&client, id);
    assert_eq!((record.get("JobState"), record.get("Restarts")), ("COMPLETED", "1"));
    fs::remove_file(cluster.work().join("failed")).unwrap();
    let ran = client.run("salloc", &["true"]);
    assert_ne!(ran.status, 0, "{}", ran.err);
    reaches(&client, id + 1, "CANCELLED");
    fs::remove_file(cluster.work().join("failed")).unwrap();
    let id = client.sbatch(&["--no-requeue"], "true");
    reaches(&client, id, "CANCELLED");
}

#[test]
fn a_job_that_is_cancelled_in_the_controllers_prolog_never_runs() {
    let waits = "echo $$ > WORK/new; mv WORK/new WORK/prolog; exec sleep 1000";
    let epilog = "echo epilog > WORK/epilog";
    let cluster = prepared(&shape(ClusterSpec::small()), &[("prolog", waits), ("epilog", epilog)]);
    let client = alice(&cluster);
    let id = client.sbatch(&[], "echo ran > ran");
    let pid = first_text(&cluster.work().join("prolog"));
    client.run("scancel", &[&id.to_string()]).ok();
    reaches(&client, id, "CANCELLED");
    first_text(&cluster.work().join("epilog"));
    eventually("the prolog is killed", || {
        let state = fs::read_to_string(format!("/proc/{}/cmdline", pid.trim()));
        if state.is_ok_and(|line| line.contains("1000")) { Err("it runs") } else { Ok(()) }
    });
    assert!(!cluster.work().join("ran").exists());
    cluster.wait_idle();
}

#[test]
fn the_next_leader_runs_a_prolog_that_was_not_over() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let body = "[ -e WORK/go ] || delay=1000; echo begun >> WORK/begun; sleep ${delay:-0}";
    let shape = ClusterSpec::replicated().line("PrologSlurmctld=FOLDER/prolog");
    let cluster = prepared(&shape, &[("prolog", body)]);
    let client = alice(&cluster);
    let id = client.sbatch(&[], "echo ran > ran");
    first_text(&cluster.work().join("begun"));
    let leader = cluster.wait_leader();
    fs::write(cluster.work().join("go"), "").unwrap();
    cluster.kill(&leader);
    assert_eq!(ended(&client, id).get("JobState"), "COMPLETED");
    assert_eq!(fs::read_to_string(cluster.work().join("begun")).unwrap(), "begun\nbegun\n");
    cluster.start_daemon(&leader);
    cluster.wait_idle();
}
