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

#[test]
fn reconfigure_checks_a_node_against_its_new_definition() {
    // Pings, which also bring registrations, are rare with this timeout.
    let shape = ClusterSpec::small().nodes(1).cpus(1).memory(123).line("SlurmdTimeout=3000");
    let cluster = Cluster::start(&shape.line("SlurmdParameters=shutdown_on_reboot"));
    let root = cluster.client();
    let valid = std::fs::read_to_string(cluster.slurm_conf()).expect("read slurm.conf");
    let too_large = valid.replace("RealMemory=123", "RealMemory=90000000");
    for (text, is_invalid) in [(too_large, true), (valid, false)] {
        super::members::replace(&cluster.slurm_conf(), &text);
        root.run("scontrol", &["reconfigure"]).ok();
        eventually("n1 is checked again", || {
            let state = root.node("n1").get("State").to_owned();
            if state.contains("INVALID_REG") == is_invalid { Ok(()) } else { Err(state) }
        });
    }
    root.run("scontrol", &["update", "NodeName=n1", "State=RESUME"]).ok();
}
