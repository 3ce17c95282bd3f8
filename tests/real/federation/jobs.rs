//! Sibling jobs: where they run, how they are shown, and changes from any member.

use flurm_tests::conf::against_slurm;
use flurm_tests::{Release, eventually};

use super::{Session, origin, prints, sh};
use crate::BOB;

pub(super) fn ids_name_the_origin(session: Session) {
    for (name, number) in session.site.names().iter().zip(1..) {
        let id = session.submit(name, "--hold");
        assert_eq!(origin(id), number);
        session.shows(name, id, "origin,originraw", &format!("{name} {number}"));
        session.pends_on(id, name);
    }
    session.clear();
}

/// Leaves all clusters full, for [`any_member_changes_a_pending_job`].
pub(super) fn features_and_cluster_lists_select_siblings(session: Session) {
    for name in session.site.names() {
        session.fill(name);
    }
    for (options, viable) in [
        ("", "alpha beta gamma"),
        ("--cluster-constraint=big", "beta gamma"),
        ("--cluster-constraint=!fast", "alpha gamma"),
        ("-M alpha,beta --cluster-constraint=!fast", "alpha"),
    ] {
        let id = session.submit("alpha", &format!("-J some {options}"));
        session.pends_on(id, viable);
        let origin = session.site.names()[origin(id) as usize - 1];
        session.shows(origin, id, "siblingsviable", &viable.replace(' ', ","));
    }
    let alpha = session.on("alpha");
    let refusal = alpha.try_sbatch(&["--cluster-constraint=absent"], "true").refused();
    assert!(refusal.contains("Invalid cluster feature specification"), "{refusal}");
    prints(&alpha, "squeue --federation -h -n some | wc -l", "4");
    prints(&session.on("gamma"), "squeue --local -h -n some | wc -l", "3");
    prints(&alpha, "squeue --federation -h -t R -S cluster -O cluster", "alpha beta gamma");
    prints(&alpha, "squeue -h -t R -O cluster", "alpha");
}

pub(super) fn any_member_changes_a_pending_job(session: Session) {
    let [alpha, beta, gamma] = ["alpha", "beta", "gamma"].map(|name| session.on(name));
    let id = session.submit("alpha", "-t 30");
    session.pends_on(id, "alpha beta gamma");
    sh(&gamma, &format!("scontrol update JobId={id} TimeLimit=10")).ok();
    for name in session.site.names() {
        session.shows(name, id, "timelimit", "10:00");
    }
    sh(&beta.clone().user(BOB), &format!("scontrol hold {id}")).refused();
    sh(&beta, &format!("scontrol hold {id}")).ok();
    session.pends_on(id, "alpha");
    session.shows("alpha", id, "reason", "JobHeldUser");
    sh(&gamma, &format!("scontrol release {id}")).ok();
    session.pends_on(id, "alpha beta gamma");
    sh(&alpha, &format!("scancel --sibling=gamma {id}")).ok();
    session.pends_on(id, "alpha beta");
    session.shows("alpha", id, "siblingsviable,siblingsactive", "alpha,beta,gamma alpha,beta");
    session.shows("beta", id, "siblingsviable,siblingsactive", "alpha,beta,gamma NA");
    sh(&beta, &format!("scancel {id}")).ok();
    session.pends_on(id, "");
    session.shows("alpha", id, "state", "CANCELLED");
    session.clear();
    assert!(session.starts(id).is_empty());
}

pub(super) fn a_job_runs_on_one_sibling_and_is_requeued_to_another(session: Session) {
    let [alpha, beta, gamma] = ["alpha", "beta", "gamma"].map(|name| session.on(name));
    session.fill("alpha");
    let on_gamma = session.fill("gamma");
    let id = session.submit("alpha", "-J moved --requeue");
    session.wait_starts(id, &["beta"]);
    session.pends_on(id, "");
    session.shows("alpha", id, "state,siblingsactive", "REVOKED beta");
    prints(&gamma, "squeue --federation -h -n moved -O state,cluster", "RUNNING beta");
    prints(&alpha, "squeue --local -h -n moved", "");
    prints(&alpha, &format!("sacct --federation -nPX -j {id} -o Cluster,State"), "beta|RUNNING");

    // The cluster that ran the job is full again before the job is eligible.
    let on_beta = session.submit("beta", "-M beta --exclusive");
    sh(&gamma, &format!("scontrol requeuehold {id}")).ok();
    session.wait_starts(on_beta, &["beta"]);
    session.shows("alpha", id, "state,restartcnt", "PENDING 1");
    session.finish(on_gamma);
    sh(&beta, &format!("scontrol update JobId={id} StartTime=now && scontrol release {id}")).ok();
    session.wait_starts(id, &["beta", "gamma"]);
    // Slurm ignores the request on a cluster that has a finished record of the job.
    sh(if against_slurm() { &alpha } else { &beta }, &format!("scancel {id}")).ok();
    session.shows("gamma", id, "state", "CANCELLED");
    session.clear();
}

pub(super) fn interactive_jobs_run_on_a_sibling(session: Session) {
    // Slurm refuses clients that are newer than its daemons.
    let releases = if against_slurm() { vec![session.release] } else { Release::ALL.to_vec() };
    for release in releases {
        let alpha = session.on("alpha").release(release);
        for command in ["srun --cluster-constraint=fast", "salloc --cluster-constraint=fast srun"] {
            let printed = sh(&alpha, &format!("{command} printenv SLURM_CLUSTER_NAME")).ok();
            assert_eq!(printed, "beta\n", "{command} of {}", release.number());
        }
    }
    let alpha = session.on("alpha");
    assert_eq!(sh(&alpha, "srun --cluster-constraint=fast sh -c 'exit 7'").status, 7);
    let local = sh(&alpha, "srun -M alpha printenv SLURM_CLUSTER_NAME 2>&1").ok();
    assert!(local.contains("queued and waiting") && local.ends_with("\nalpha\n"), "{local}");
    // The script inherits the origin's SLURM_CONF, and its steps must still find the sibling.
    let options = ["--cluster-constraint=fast", "-o", "step.out"];
    let id = alpha.sbatch(&options, "srun printenv SLURM_CLUSTER_NAME");
    session.shows("beta", id, "state", "COMPLETED");
    prints(&alpha, "cat step.out", "beta");
    session.clear();
}

/// On beta, the partition `staff` admits the group root only.
pub(super) fn a_sibling_enforces_its_partition_acl(session: Session) {
    session.fill("alpha");
    let on_gamma = session.fill("gamma");
    let id = session.submit("alpha", "-p staff");
    // Offers arrive in order, so beta has seen the first job when it starts the second.
    let later = session.submit("alpha", "");
    session.wait_starts(later, &["beta"]);
    session.pends_on(id, "alpha gamma");
    session.finish(on_gamma);
    session.wait_starts(id, &["gamma"]);
    session.clear();
}

pub(super) fn arrays_stay_on_the_origin(session: Session) {
    let alpha = session.on("alpha");
    let on_alpha = session.fill("alpha");
    let script = "echo $SLURM_CLUSTER_NAME >> tasks";
    alpha.sbatch(&["--array=1-2", "-o", "/dev/null"], script);
    let later = session.submit("alpha", "");
    eventually("a later job starts on a sibling", || session.starts(later).pop().ok_or("pending"));
    session.finish(on_alpha);
    prints(&alpha, "cat tasks", "alpha alpha");
    session.clear();
}
