//! `sacctmgr`'s federations and the states of their clusters.

use super::{Session, origin, prints, sh};

const MEMBERS: &str = "sacctmgr -nP show cluster withfed format=Cluster,Federation,ID,FedState";

/// Also gives beta the features `big` and `fast`, and gamma `big`.
pub(super) fn only_administrators_create_a_federation(session: Session) {
    let alpha = session.on("alpha");
    sh(&alpha, "sacctmgr -i add federation union clusters=alpha,beta,gamma").refused();
    assert_eq!(sh(&alpha, "sacctmgr -nP show federation").ok(), "");
    session.site.federate();
    prints(&alpha, MEMBERS, "alpha|union|1|ACTIVE beta|union|2|ACTIVE gamma|union|3|ACTIVE");

    session.sacctmgr("modify cluster beta,gamma set features=big");
    session.sacctmgr("modify cluster beta set features+=fast");
    session.wait_known("ID:2 FedState:ACTIVE Features:big,fast");
    prints(
        &session.on("beta"),
        "scontrol show federation | sed -E 's/:[0-9.]+:[0-9]+ / /'",
        "Federation: union
         Self: beta ID:2 FedState:ACTIVE Features:big,fast
         Sibling: alpha ID:1 FedState:ACTIVE Features: PersistConnSend/Recv:Yes/Yes Synced:Yes
         Sibling: gamma ID:3 FedState:ACTIVE Features:big PersistConnSend/Recv:Yes/Yes Synced:Yes",
    );
    prints(&alpha, "sinfo --federation -h -p main -S V -o '%V %D'", "alpha 1 beta 1 gamma 1");
    prints(&alpha, "sinfo --local -h -p main -o %D", "1");
}

/// A cluster without jobs goes on from `DRAIN` to `DRAINED`, which also matches.
fn set_state(session: Session, cluster: &str, id: u32, state: &str) {
    session.sacctmgr(&format!("modify cluster {cluster} set fedstate={state}"));
    session.wait_known(&format!("ID:{id} FedState:{state}"));
}

pub(super) fn inactive_and_draining_clusters_take_no_jobs(session: Session) {
    session.fill("alpha");
    for state in ["INACTIVE", "DRAIN"] {
        set_state(session, "beta", 2, state);
        let refusal = session.on("beta").try_sbatch(&[], "true").refused();
        assert!(refusal.contains("System submissions disabled"), "{refusal}");
        let id = session.submit("alpha", "");
        session.wait_starts(id, &["gamma"]);
        session.shows("alpha", id, "siblingsviable", "alpha,gamma");
        session.finish(id);
    }
    set_state(session, "beta", 2, "ACTIVE");
    let id = session.submit("alpha", "--cluster-constraint=fast");
    session.wait_starts(id, &["beta"]);
    session.clear();
}

pub(super) fn a_drained_cluster_removes_itself(session: Session) {
    let (alpha, beta) = (session.on("alpha"), session.on("beta"));
    let id = session.submit("alpha", "--cluster-constraint=fast");
    session.wait_starts(id, &["beta"]);
    set_state(session, "beta", 2, "DRAIN+REMOVE");
    beta.try_sbatch(&[], "true").refused();
    prints(&alpha, MEMBERS, "alpha|union|1|ACTIVE beta|union|2|DRAIN+REMOVE gamma|union|3|ACTIVE");

    session.finish(id);
    prints(&alpha, MEMBERS, "alpha|union|1|ACTIVE beta||0|NA gamma|union|3|ACTIVE");
    prints(&alpha, "scontrol show federation | grep -c Sibling", "1");
    prints(&beta, "scontrol show federation", "");
    let local = session.submit("beta", "");
    assert_eq!(origin(local), 0);
    session.wait_starts(local, &["beta"]);
    session.clear();
}

pub(super) fn deleting_the_federation_restores_local_ids(session: Session) {
    let id = session.submit("alpha", "--cluster-constraint=big");
    session.wait_starts(id, &["gamma"]);
    session.sacctmgr("delete federation union");
    for name in ["alpha", "gamma"] {
        prints(&session.on(name), "scontrol show federation", "");
        assert_eq!(origin(session.submit(name, "--hold")), 0);
    }
    session.shows("gamma", id, "state", "RUNNING");
    session.finish(id);
    session.shows("gamma", id, "state", "COMPLETED");
    assert_eq!(session.starts(id), ["gamma"]);
}
