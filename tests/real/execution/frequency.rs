//! `--cpu-freq` on a mock cpufreq tree, and `--gpu-freq`.

use std::fs;
use std::path::Path;

use flurm_tests::cluster::binary;
use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, eventually, skip};

use crate::execution::programs::program;
use crate::scheduling::gres;
use crate::{alice, each_release_on, ended};

const ORIGINAL: &str = "schedutil 1000000 3000000";
/// Prints CPU 0's governor and limits. Unlike sysfs, a plain file keeps the tail of a longer value.
const SHOW: &str = "cd /sys/devices/system/cpu/cpu0/cpufreq && \
    echo $(head -qn1 scaling_governor scaling_min_freq scaling_max_freq) $FLURM_CPU_FREQ";

/// Gives flurmd a mount namespace with a mock tree of two CPUs.
fn prepare(dir: &Path) {
    for cpu in ["0", "1"] {
        let policy = dir.join(format!("cpus/cpu{cpu}/cpufreq"));
        fs::create_dir_all(&policy).unwrap();
        for (file, text) in [
            ("related_cpus", cpu),
            ("scaling_available_frequencies", "3000000 2500000 2000000 1500000 1000000"),
            ("scaling_available_governors", "ondemand userspace performance schedutil"),
            ("scaling_governor", "schedutil"),
            ("scaling_min_freq", "1000000"),
            ("scaling_max_freq", "3000000"),
            ("scaling_setspeed", "<unsupported>"),
        ] {
            fs::write(policy.join(file), format!("{text}\n")).unwrap();
        }
    }
    let mount = r#"mount --bind "$0" /sys/devices/system/cpu && exec "$@""#;
    let script = format!(
        r#"exec unshare --mount sh -c '{mount}' {} {} "$@""#,
        dir.join("cpus").display(),
        binary("flurmd").display(),
    );
    fs::create_dir_all(dir.join("bin")).unwrap();
    program(&dir.join("bin/flurmd"), &script);
}

fn shape() -> ClusterSpec {
    ClusterSpec::small().nodes(1).cpus(1).line("TaskPlugin=task/affinity")
}

fn attribute(cluster: &Cluster, cpu: u32, file: &str) -> String {
    let path = cluster.folder.join(format!("cpus/cpu{cpu}/cpufreq/scaling_{file}"));
    fs::read_to_string(path).unwrap().lines().next().unwrap().to_owned()
}

fn becomes(cluster: &Cluster, cpu: u32, wanted: &str) {
    eventually(wanted, || {
        let files = ["governor", "min_freq", "max_freq"];
        let found = files.map(|file| attribute(cluster, cpu, file)).join(" ");
        if found == wanted { Ok(()) } else { Err(found) }
    });
}

#[test]
fn steps_set_and_restore_cpu_frequencies() {
    if against_slurm() {
        return skip("only flurmd sees the mock tree");
    }
    let shape = shape().line("CpuFreqGovernors=OnDemand,Performance,UserSpace,PowerSave");
    each_release_on(Cluster::prepared(&shape, prepare), |cluster, client| {
        for (value, wanted, error) in [
            ("medium", "userspace 2000000 2000000", ""),
            ("1100000", "userspace 1500000 1500000", ""),
            ("9000000", "userspace 3000000 3000000", "using 3000000 kHz"),
            ("low-highm1:ondemand", "ondemand 1000000 2500000", ""),
            ("performance", "performance 1000000 3000000", ""),
            ("powersave", ORIGINAL, "--cpu-freq: this node has no powersave governor"),
        ] {
            let ran = client.run("srun", &[&format!("--cpu-freq={value}"), "sh", "-c", SHOW]);
            assert_eq!(ran.err.contains("--cpu-freq"), !error.is_empty(), "{}", ran.err);
            assert!(ran.err.contains(error), "{}", ran.err);
            assert_eq!(ran.ok().trim(), wanted, "{value}");
            becomes(cluster, 0, ORIGINAL);
        }
        assert_eq!(attribute(cluster, 0, "setspeed"), "3000000");
        let refusal = client.run("srun", &["--cpu-freq=conservative", "true"]).refused();
        assert!(refusal.contains("not allowed"), "{refusal}");
        let script = format!("sh -c '{SHOW}'; srun sh -c '{SHOW}'");
        ended(client, client.sbatch(&["--cpu-freq=low", "-o", "out"], &script));
        let output = fs::read_to_string(cluster.work().join("out")).unwrap();
        assert_eq!(output, format!("{ORIGINAL}\nuserspace 1000000 1000000\n"));
    });
}

#[test]
fn latest_request_applies_to_a_shared_cpu() {
    if against_slurm() {
        return skip("only flurmd sees the mock tree");
    }
    let shape =
        shape().line("CpuFreqDef=Performance").line("LaunchParameters=batch_step_set_cpu_freq");
    let cluster = Cluster::prepared(&shape, prepare);
    let (client, root) = (alice(&cluster), cluster.client());
    let (low, default) = ("userspace 1000000 1000000", "performance 1000000 3000000");
    let first = client.sbatch(&["--cpu-freq=low"], "sleep 300").to_string();
    becomes(&cluster, 0, low);
    root.run("scontrol", &["suspend", &first]).ok();
    let second = client.sbatch(&[], "sleep 300").to_string();
    becomes(&cluster, 0, default);
    root.run("scontrol", &["resume", &first]).ok();
    becomes(&cluster, 0, low);
    client.run("scancel", &[&first]).ok();
    becomes(&cluster, 0, default);
    client.run("scancel", &[&second]).ok();
    becomes(&cluster, 0, ORIGINAL);
    cluster.assert_healthy();
}

#[test]
fn gpu_frequency_control_is_reported_as_disabled() {
    each_release_on(Cluster::prepared(&gres::with_devices(), gres::prepare), |_, client| {
        let reports = |options: &[&str]| {
            let ran = client.run("srun", &[&["-N1", "-n2"], options, &["true"]].concat());
            assert_eq!(ran.status, 0, "{}", ran.err);
            ran.err.matches("GpuFreq=control_disabled\n").count()
        };
        assert_eq!(reports(&["--gpus=1", "--gpu-freq=low"]), 1);
        assert_eq!(reports(&["--gpus-per-task=1", "--gpu-freq=low"]), 1);
        assert_eq!(reports(&["--gpu-freq=low"]), 0);
    });
}
