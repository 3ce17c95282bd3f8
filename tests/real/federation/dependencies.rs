//! Dependencies on the jobs of other clusters.

use super::{Session, sh};

pub(super) fn jobs_wait_for_other_clusters(session: Session) {
    // The origin of this job is alpha, and it runs on beta.
    let first = session.submit("alpha", "--cluster-constraint=fast");
    session.wait_starts(first, &["beta"]);
    let dependent = |kind: &str| session.submit("gamma", &format!("-M gamma -d {kind}:{first}"));
    let [after, ok, not_ok] = ["after", "afterok", "afternotok"].map(dependent);
    let at_origin = session.submit("alpha", &format!("-M alpha -d afterok:{first}"));
    session.wait_starts(after, &["gamma"]);
    session.shows("gamma", ok, "state,reason", "PENDING Dependency");
    session.shows("alpha", at_origin, "state,reason", "PENDING Dependency");

    session.finish(first);
    session.wait_starts(ok, &["gamma"]);
    session.wait_starts(at_origin, &["alpha"]);
    session.shows("gamma", not_ok, "state,reason:30", "PENDING DependencyNeverSatisfied");
    session.clear();
}

pub(super) fn singleton_spans_the_federation(session: Session) {
    let first = session.submit("alpha", "-M alpha -J only");
    session.wait_starts(first, &["alpha"]);
    let second = session.submit("beta", "-M beta -J only -d singleton");
    // This job takes the same path, and nothing has its name.
    let other = session.submit("beta", "-M beta -J other -d singleton");
    session.wait_starts(other, &["beta"]);
    session.shows("beta", second, "state,reason", "PENDING Dependency");
    sh(&session.on("gamma"), &format!("scancel {first}")).ok();
    session.wait_starts(second, &["beta"]);
    session.clear();
}
