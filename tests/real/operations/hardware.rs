//! Hardware detection and node registration.

use flurm_tests::{Cluster, ClusterSpec, eventually};

#[test]
fn a_node_without_its_scratch_disk_is_drained() {
    for (tmp_fs, is_low) in [("/tmp", false), ("/no/such/disk", true)] {
        let shape =
            ClusterSpec::small().nodes(1).node_words("TmpDisk=1").line(format!("TmpFS={tmp_fs}"));
        // Without `config_overrides`, the node must have the configured CPUs.
        let shape = shape.cpus(1).memory(1).line("SlurmdParameters=shutdown_on_reboot");
        let dir = std::env::temp_dir().join(format!("flurm-tmp-{is_low}-{}", std::process::id()));
        let cluster = Cluster::lay_out(&shape, &dir);
        cluster.start_all();
        let expected = if is_low { "Low TmpDisk" } else { "idle" };
        eventually(expected, || {
            let shown = cluster.client().run("sinfo", &["-ho", "%T %E"]).out;
            if shown.contains(expected) { Ok(()) } else { Err(shown) }
        });
    }
}
