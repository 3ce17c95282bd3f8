//! Jobs and steps in OCI containers, run by runc as the job's user.

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, eventually, skip};

use crate::{ALICE, alice, each_release_on, ended, first_text};

/// oci.conf for rootless runc, whose state directory must belong to the user.
const OCI_CONF: &str = "\
CreateEnvFile=newline
EnvExclude=\"^HIDDEN=\"
RunTimeQuery=\"runc --rootless=true --root WORK/runc.%u state %n.%j.%s.%t\"
RunTimeKill=\"runc --rootless=true --root WORK/runc.%u kill -a %n.%j.%s.%t 9\"
RunTimeDelete=\"runc --rootless=true --root WORK/runc.%u delete --force %n.%j.%s.%t\"
";
const RUN: &str = "RunTimeRun=\"runc --rootless=true --root WORK/runc.%u run %n.%j.%s.%t -b %b\"\n";
const CREATE: &str = "\
RunTimeCreate=\"runc --rootless=true --root WORK/runc.%u create %n.%j.%s.%t -b %b\"
RunTimeStart=\"runc --rootless=true --root WORK/runc.%u start %n.%j.%s.%t\"
";
/// Busybox applets in the bundle.
const PROGRAMS: [&str; 6] = ["cat", "echo", "id", "ls", "sh", "sleep"];

fn cluster(how: &str) -> Cluster {
    Cluster::prepared(&ClusterSpec::small(), |dir| {
        let work = dir.join("work").display().to_string();
        let conf = format!("{OCI_CONF}{how}").replace("WORK", &work);
        fs::write(dir.join("oci.conf"), conf).unwrap();
    })
}

/// Creates a bundle owned by the user, with `runc spec --rootless`.
fn bundle(cluster: &Cluster) {
    let bundle = cluster.work().join("bundle");
    for dir in ["bin", "dev", "proc", "sys", "tmp"] {
        fs::create_dir_all(bundle.join("rootfs").join(dir)).unwrap();
    }
    crate::copy_executable("/usr/bin/busybox".as_ref(), &bundle.join("rootfs/bin/busybox"));
    for program in PROGRAMS {
        symlink("busybox", bundle.join("rootfs/bin").join(program)).unwrap();
    }
    fs::write(bundle.join("rootfs/image"), "an image\n").unwrap();
    let chown = Command::new("chown").args(["-R", ALICE]).arg(&bundle).status().unwrap();
    assert!(chown.success());
    let spec = format!(
        "cd {} && runc spec --rootless && sed -i 's/\"readonly\": true/\"readonly\": false/' config.json",
        bundle.display()
    );
    let spec = Command::new("setpriv")
        .args(["--reuid", ALICE, "--regid", "34", "--clear-groups", "sh", "-c", &spec])
        .status()
        .unwrap();
    assert!(spec.success());
}

fn is_empty(dir: &Path) -> bool {
    fs::read_dir(dir).is_ok_and(|mut entries| entries.next().is_none())
}

#[test]
fn jobs_and_steps_run_in_their_bundles() {
    if against_slurm() {
        return skip("tests FLURM only");
    }
    let cluster = cluster(RUN);
    bundle(&cluster);
    each_release_on(cluster, |cluster, client| {
        let client = client.clone().with("HIDDEN", "secret").with("SEEN", "yes");
        let body =
            "read line < /image; echo \"$line $1 $SEEN${HIDDEN} $SLURM_JOB_ID\"; id -u; exit 3";
        let id = client.sbatch(&["-o", "out", "--container", "bundle"], body);
        let record = ended(&client, id);
        assert_eq!((record.get("JobState"), record.get("ExitCode")), ("FAILED", "3:0"));
        assert_eq!(record.get("Container"), "bundle");
        let text = first_text(&cluster.work().join("out"));
        assert_eq!(text, format!("an image  yes {id}\n0\n"));

        let ran = client.run("srun", &["-n2", "-l", "--container=bundle", "cat", "/image"]);
        let mut lines: Vec<String> = ran.ok().lines().map(str::to_owned).collect();
        lines.sort();
        assert_eq!(lines, ["0: an image", "1: an image"]);

        let id = client.sbatch(&["-o", "long", "--container", "bundle"], "echo up; sleep 1000");
        first_text(&cluster.work().join("long"));
        client.run("scancel", &[&id.to_string()]).ok();
        assert_eq!(ended(&client, id).get("JobState"), "CANCELLED");
        eventually("runc knows of no container", || {
            if is_empty(&cluster.work().join(format!("runc.{ALICE}"))) { Ok(()) } else { Err(()) }
        });
        fs::remove_file(cluster.work().join("out")).unwrap();
        fs::remove_file(cluster.work().join("long")).unwrap();
    });
}

#[test]
fn runtime_may_use_separate_create_and_start() {
    if against_slurm() {
        return skip("tests FLURM only");
    }
    let cluster = cluster(&format!("{CREATE}ContainerPath=WORK/oci.%u\n"));
    bundle(&cluster);
    let ran = alice(&cluster).run("srun", &["--container=bundle", "cat", "/image"]);
    assert_eq!(ran.ok(), "an image\n");
    assert!(is_empty(&cluster.work().join(format!("oci.{ALICE}"))), "its files are gone");
}

#[test]
fn missing_bundle_is_reported() {
    if against_slurm() {
        return skip("tests FLURM only");
    }
    let cluster = cluster(RUN);
    let client = alice(&cluster);
    let ran = client.run("srun", &["--container=/nowhere", "true"]);
    assert_eq!(ran.status, 1);
    assert!(ran.err.contains("could not read /nowhere/config.json"), "{}", ran.err);
    let id = client.sbatch(&["-o", "out", "--container=/nowhere"], "true");
    assert_eq!(ended(&client, id).get("JobState"), "FAILED");
    let text = first_text(&cluster.work().join("out"));
    assert!(text.ends_with("] error: could not read /nowhere/config.json\n"), "{text}");
}
