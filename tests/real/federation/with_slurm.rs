//! A FLURM cluster and a Slurm cluster that share an accounting storage.

use std::fs;

use flurm_tests::conf::{against_slurm, slurm_release};
use flurm_tests::{Accounting, Release, Site, eventually, skip};

use super::multi_cluster::{commands_reach, the_earliest_start_wins};
use super::{Session, prints, sh, shape};

#[test]
fn flurmdbd_refuses_a_federation_with_slurmctld() {
    if against_slurm() {
        return skip("runs both implementations");
    }
    let site = Site::start(&[shape(), shape().real()]);
    let root = site.cluster("alpha").client().release(slurm_release());
    // sacctmgr prints the storage's explanation only as a debug message.
    let refusal = sh(&root, "sacctmgr -vvi add federation union clusters=alpha,beta").refused();
    let log = fs::read_to_string(site.cluster("alpha").log("dbd")).unwrap();
    for text in [refusal, log] {
        assert!(text.contains("its controller is slurmctld"), "{text}");
    }
    assert_eq!(sh(&root, "sacctmgr -nP show federation").ok(), "");
    site.assert_healthy();
}

#[test]
fn slurmdbd_records_the_end_of_a_drain() {
    if against_slurm() {
        return skip("runs both implementations");
    }
    for release in [Release::V22_05, Release::V26_05] {
        let site = Site::start(&[shape().accounting(Accounting::Slurmdbd(release)), shape()]);
        let session = Session { site: &site, release };
        site.federate();
        let show = "sacctmgr -nP show cluster beta format=Federation,ID,FedState";
        for (state, expected) in [("DRAIN", "union|2|DRAINED"), ("DRAIN+REMOVE", "|0|NA")] {
            session.sacctmgr(&format!("modify cluster beta set fedstate={state}"));
            prints(&session.on("alpha"), show, expected);
        }
    }
}

#[test]
fn slurmctld_is_reached_with_clusters_but_not_federated() {
    if against_slurm() {
        return skip("runs both implementations");
    }
    let release = slurm_release();
    let flurm = shape().accounting(Accounting::Slurmdbd(release));
    let site = Site::start(&[flurm, shape().real().line("FirstJobId=1000")]);
    let session = Session { site: &site, release };
    commands_reach(session, "alpha", "beta");
    commands_reach(session, "beta", "alpha");
    the_earliest_start_wins(session);

    // slurmdbd accepts the federation, so the refusal is the controller's.
    site.add_federation();
    eventually("the controller explains the refusal", || {
        let log = fs::read_to_string(site.cluster("alpha").log("c1")).unwrap();
        let is_refusal = |line: &str| line.contains("beta") && line.contains("slurmctld");
        if log.lines().any(is_refusal) { Ok(()) } else { Err(site.cluster("alpha").tail("c1")) }
    });
    // Neither cluster runs the other's jobs, and FLURM still runs its own.
    let on_alpha = session.fill("alpha");
    let id = session.submit("alpha", "");
    session.shows("alpha", id, "state,reason", "PENDING Resources");
    session.finish(on_alpha);
    session.wait_starts(id, &["alpha"]);
    site.assert_healthy();
}
