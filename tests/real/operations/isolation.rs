//! Several test clusters on one machine.

use std::fs;

use flurm_tests::{Cluster, ClusterSpec};

use crate::{UNTIL_FINISHED, alice, ended, finish, first_text};

#[test]
fn clusters_with_the_same_base_name_are_independent() {
    let parent = std::env::temp_dir().join(format!("flurm-twins-{}", std::process::id()));
    let [(stopped, _), (survivor, id)] = ["a", "b"].map(|name| {
        let cluster =
            Cluster::lay_out(&ClusterSpec::small().nodes(1), &parent.join(name).join("try"));
        cluster.start_all();
        cluster.wait_idle();
        let body = format!("echo up > up; {UNTIL_FINISHED}; srun true");
        let id = alice(&cluster).sbatch(&[], &body);
        first_text(&cluster.work().join("up"));
        (cluster, id)
    });
    assert_ne!(stopped.flurm_conf(), survivor.flurm_conf(), "RunDir must differ");
    let adopted = Cluster::adopt(&parent.join("a/../b/try")).unwrap();
    assert_eq!(adopted.flurm_conf(), survivor.flurm_conf(), "RunDir must be found again");

    drop(stopped);
    finish(&survivor, id);
    assert_eq!(ended(&alice(&survivor), id).get("JobState"), "COMPLETED");
    survivor.assert_healthy();
    drop(survivor);
    fs::remove_dir_all(parent).unwrap();
}
