//! A federation whose controllers fail.

use flurm_tests::accounting::DBD;
use flurm_tests::conf::against_slurm;
use flurm_tests::{Site, skip};

use super::{Session, admission, prints, shape};

#[test]
fn a_federated_job_runs_once_through_failures() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let shapes = [admission::origin, admission::sibling].map(|add| add(shape().controllers(3)));
    let site = Site::prepared(&shapes, admission::prepare);
    let session = Session::of(&site);
    admission::the_accounting_key_is_trusted_on_request(session);
    site.federate();
    session.sacctmgr("modify cluster beta set features=far");
    session.wait_known("Features:far");
    admission::a_sibling_applies_its_own_rules(session);
    admission::parameters_widen_listings_and_narrow_singletons(session);
    leaders_die_under_a_stream_of_jobs(session);
    a_sibling_outlasts_a_stopped_origin(session);
    listings_outlast_a_failover_without_the_storage(session);
    site.assert_healthy();
}

fn listings_outlast_a_failover_without_the_storage(session: Session) {
    let origin = session.site.cluster("alpha");
    session.fill("alpha");
    session.fill("beta");
    let leader = origin.wait_leader();
    origin.kill(DBD);
    origin.kill(&leader);
    for name in session.site.names() {
        prints(&session.on(name), "squeue --federation -h -S cluster -O cluster", "alpha beta");
    }
    origin.start_daemon(&leader);
    origin.start_daemon(DBD);
}

fn leaders_die_under_a_stream_of_jobs(session: Session) {
    let mut jobs = Vec::new();
    let mut submit_some = || {
        for name in ["alpha", "beta"].repeat(3) {
            let id = session.submit(name, "");
            session.finish(id);
            jobs.push(id);
        }
    };
    // With alpha full, its jobs all need a grant.
    session.fill("alpha");
    for cluster in &session.site.clusters {
        submit_some();
        let leader = cluster.wait_leader();
        cluster.kill(&leader);
        submit_some();
        cluster.start_daemon(&leader);
    }
    prints(&session.on("alpha"), "squeue --sibling -h -o %j", "fill");
    session.clear();
    for id in jobs {
        assert_eq!(session.starts(id), ["beta"], "job {id}");
    }
}

fn a_sibling_outlasts_a_stopped_origin(session: Session) {
    let origin = session.site.cluster("alpha");
    session.fill("alpha");
    let running = session.submit("alpha", "--exclusive");
    session.wait_starts(running, &["beta"]);
    let waiting = session.submit("alpha", "");
    session.pends_on(waiting, "alpha beta");

    origin.controller_names().iter().for_each(|name| origin.kill(name));
    session.finish(running);
    session.shows("beta", running, "state", "COMPLETED");
    // The waiting job has the higher priority, and must not keep the node from a local job.
    let local = session.submit("beta", "--exclusive");
    session.wait_starts(local, &["beta"]);
    session.finish(local);
    session.shows("beta", local, "state", "COMPLETED");
    session.shows("beta", waiting, "state", "PENDING");
    assert!(session.starts(waiting).is_empty());

    origin.controller_names().iter().for_each(|name| origin.start_daemon(name));
    session.wait_starts(waiting, &["beta"]);
    session.site.wait_synced();
    let dependent = session.submit("alpha", &format!("-d afterok:{running}"));
    session.wait_starts(dependent, &["beta"]);
    session.clear();
    for id in [running, waiting, local] {
        assert_eq!(session.starts(id), ["beta"], "job {id}");
    }
}
