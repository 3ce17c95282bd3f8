//! This release's `flurm explain` against a controller of release 0.1.0.

use std::os::unix::fs::symlink;
use std::path::PathBuf;

use flurm_tests::{Cluster, ClusterSpec, skip};

use super::flurm;
use crate::alice;

#[test]
fn explain_falls_back_to_the_request_of_older_controllers() {
    let Some(released) = std::env::var_os("FLURM_RELEASED_BIN_DIR").map(PathBuf::from) else {
        return skip("ci/upgrade builds release 0.1.0");
    };
    let cluster = Cluster::prepared(&ClusterSpec::small().nodes(1), |dir| {
        symlink(&released, dir.join("bin")).unwrap();
    });
    let root = cluster.client();
    let array = alice(&cluster).sbatch(&["-H", "--array=1-6"], "exit 0");
    let text = flurm(&root, &["explain", &format!("{array}_[5-9]")]).ok();
    assert!(
        text.starts_with(&format!("Job {array}_[5-6] (")) && text.contains("JobHeldUser"),
        "{text}"
    );
    assert!(
        flurm(&root, &["explain", "--json", &array.to_string()]).ok().contains("\"JobHeldUser\"")
    );
    assert!(flurm(&root, &["explain", &format!("{array}_7")]).refused().contains("Invalid job id"));
    assert!(flurm(&root, &["console", "-c", "jobs"]).refused().contains("flurm upgrade status"));
    cluster.assert_healthy();
}
