//! `srun --async` and `swait`.

use std::fs;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Accounting, Cluster, ClusterSpec, Release, eventually, skip};

use crate::{alice, ended, first_text};

#[test]
fn queued_steps_outlive_a_failover() {
    if against_slurm() {
        return skip("needs daemons of 26.05");
    }
    let shape = ClusterSpec::small().controllers(3).nodes(2).accounting(Accounting::Embedded);
    let cluster = Cluster::start(&shape.line("PrologFlags=Contain"));
    let (client, work) = (alice(&cluster).release(Release::V26_05), cluster.work());
    let script = "srun --async sh -c 'until [ -e go ]; do sleep 0.1; done'\n\
                  srun --async -N1 -n1 touch cancelled\n\
                  srun --async -o 'task.%t' printenv SLURM_STEP_ID SLURM_STEP_NUM_TASKS\n\
                  srun --async -K sh -c '[ $SLURM_PROCID = 0 ] && exit 3; exec sleep 600'\n\
                  echo > submitted; swait && cat task.0 task.1 > seen";
    let id = client.sbatch(&["--stepmgr", "-N2", "-n2", "-o", "out"], script);
    first_text(&work.join("submitted"));
    let (job, second) = (id.to_string(), format!("{id}.1"));
    assert!(client.run("scontrol", &["show", "step", &second]).ok().contains("State=PENDING"));
    client.run("scancel", &[&second]).ok();
    assert!(client.run("swait", &["--timeout=1", &job]).refused().contains("timed out"));
    let other = client.clone().user("nobody");
    assert!(other.run("swait", &[&job]).refused().contains("Invalid user id"));

    cluster.kill(&cluster.wait_leader());
    fs::write(work.join("go"), "").unwrap();
    assert_eq!(first_text(&work.join("seen")), "2\n2\n2\n2\n");
    assert!(!work.join("cancelled").exists());
    let printed: String = (0..4).map(|step| format!("Submitted step {id}.{step}\n")).collect();
    assert_eq!(first_text(&work.join("out")), printed);
    eventually("the steps are accounted", || {
        let steps = format!("{id}.0,{id}.1,{id}.2");
        let states = client.run("sacct", &["-nP", "-j", &steps, "-o", "State"]).ok();
        (states == "COMPLETED\nCANCELLED\nCOMPLETED\n").then_some(()).ok_or(states)
    });

    let plain = client.sbatch(&["-o", "plain"], "srun --async true");
    assert_eq!(ended(&client, plain).get("JobState"), "FAILED");
}
