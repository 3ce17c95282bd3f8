//! `--requeue=expedite`, which Slurm has since 25.11.

use flurm_tests::conf::{against_slurm, slurm_release};
use flurm_tests::{Cluster, ClusterSpec, Release, eventually, skip};

use crate::execution::programs::prepared;
use crate::{alice, first_text, reaches};

/// Fails on the node that a job has named, and is slow on `n3`.
const EPILOG: &str = "cd WORK\n\
    [ $SLURMD_NODENAME != n3 ] || sleep 5\n[ ! -e sick.$SLURMD_NODENAME ]\n";

fn start() -> Cluster {
    let shape = ClusterSpec::small().nodes(4).line("SlurmctldParameters=enable_expedited_requeue");
    prepared(&shape.line("Epilog=FOLDER/epilog"), &[("epilog", EPILOG)])
}

#[test]
fn a_failed_epilog_restarts_the_job_first_and_a_failed_script_holds_it() {
    if against_slurm() && slurm_release() != Release::V26_05 {
        return skip("needs a newer release of Slurm");
    }
    let cluster = start();
    let client = alice(&cluster).release(Release::V26_05);
    let spare = client.sbatch(&["--exclusive", "-t10", "-w", "n4"], "sleep 1000");
    reaches(&client, spare, "RUNNING");
    let script = "[ -z \"$SLURM_RESTART_COUNT\" ] || { echo $SLURM_JOB_NODELIST > again; exit 1; }\n\
        until [ -e go ]; do sleep 0.2; done; touch sick.n1; exit 1";
    let id = client.sbatch(&["--requeue=expedite", "--exclusive", "-t10", "-N3"], script);
    reaches(&client, id, "RUNNING");
    // It would take n2 during the epilog on n3.
    let rival = client.sbatch(&["--exclusive", "-t60", "-w", "n2"], "sleep 1000");
    std::fs::write(cluster.work().join("go"), "").unwrap();
    reaches(&client, id, "EXPEDITING");
    let update = ["update", &format!("JobId={id}"), "NumNodes=4"];
    let refusal = client.run("scontrol", &update).refused();
    assert!(refusal.contains("Requested operation not supported"), "{refusal}");
    assert_eq!(client.job(rival).get("JobState"), "PENDING");

    client.run("scancel", &[&spare.to_string()]).ok();
    assert_eq!(first_text(&cluster.work().join("again")), "n[2-4]\n");
    let held = reaches(&client, id, "REQUEUE_HOLD");
    assert_eq!((held.get("Restarts"), held.get("Priority")), ("2", "0"));
    reaches(&client, rival, "RUNNING");
    client.run("scontrol", &["release", &id.to_string()]).ok();
    eventually("the job is queued normally", || {
        let record = client.job(id);
        if record.get("JobState") == "PENDING" { Ok(()) } else { Err(record) }
    });
}
