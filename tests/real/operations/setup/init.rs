//! `flurm init`. `ci/namespaces` runs its configuration on several hosts.

use std::fs;
use std::os::unix::fs::MetadataExt;

use flurm_tests::client::identity;

use super::Installation;
use crate::ALICE;

const HOSTS: [&str; 3] = ["init", "--controllers=c[1-3]", "--nodes=n[01-16]"];

#[test]
fn the_files_are_valid_and_never_overwritten_unasked() {
    let site = Installation::new();
    let (root, dir) = (site.root("etc"), site.0.join("etc"));
    let printed = site.flurm(&root, &HOSTS).ok();
    assert!(printed.contains("On c[1-3]:") && printed.contains("flurm doctor"), "{printed}");
    let checked = site.flurm(&root, &["conf", "check"]).ok();
    assert!(checked.ends_with("0 errors, 0 warnings\n"), "{checked}");
    let mode = |name: &str| dir.join(name).metadata().unwrap().mode() & 0o777;
    let modes = ["munge.key", "slurm.conf", "flurm.conf", "cgroup.conf"].map(mode);
    assert_eq!(modes, [0o600, 0o644, 0o644, 0o644]);

    let key = fs::read(dir.join("munge.key")).unwrap();
    fs::remove_file(dir.join("slurm.conf")).unwrap();
    fs::write(dir.join("cgroup.conf"), "# edited\n").unwrap();
    let message = site.flurm(&root, &HOSTS).refused();
    assert!(message.contains("cgroup.conf") && message.contains("--force"), "{message}");
    assert!(!dir.join("slurm.conf").exists());
    site.flurm(&root, &[&HOSTS[..], &["--force"]].concat()).ok();
    assert!(fs::read_to_string(dir.join("cgroup.conf")).unwrap().contains("ConstrainCores=yes"));
    assert!(fs::read(dir.join("munge.key")).unwrap() == key, "--force replaced the key");
}

#[test]
fn addresses_pair_up_with_short_names_in_the_given_order() {
    let site = Installation::new();
    let root = site.root("etc");
    let hosts = ["init", "--controllers=head.example.org", "--nodes=b[1-2],a", "--auth=slurm"];
    let more = ["--node-addrs=192.0.2.9,192.0.2.[1-2]", "--cpus=4", "--memory=800"];
    site.flurm(&root, &[&hosts[..], &more, &["--slurm-user", ALICE]].concat()).ok();
    site.flurm(&root, &["conf", "check"]).ok();
    let conf = fs::read_to_string(site.0.join("etc/slurm.conf")).unwrap();
    for line in [
        "SlurmctldHost=head(head.example.org)",
        "NodeName=b[1-2],a NodeAddr=192.0.2.[9,1-2] CPUs=4 RealMemory=800",
        "DefMemPerCPU=200",
    ] {
        assert!(conf.lines().any(|one| one == line), "{line} is not in {conf}");
    }
    let key = site.0.join("etc/slurm.key").metadata().unwrap();
    assert_eq!((key.uid(), key.mode() & 0o777), (identity(ALICE).0, 0o600));
}

#[test]
fn invalid_host_lists_write_nothing() {
    let site = Installation::new();
    for (options, message) in [
        (&["--nodes=n[1-"][..], "unbalanced brackets"),
        (&["--nodes=n1,n1.example.org"], "lists n1 twice"),
        (&["--nodes="], "names no host"),
        (&["--nodes=n1#x"], "not a valid host name"),
        (&["--nodes=192.0.2.1"], "--node-addrs"),
        (&["--nodes=n[1-3]", "--node-addrs=192.0.2.1"], "has 1 entries"),
    ] {
        let arguments = [&["init", "--controllers=c1"], options].concat();
        let refusal = site.flurm(&site.root("etc"), &arguments).refused();
        assert!(refusal.contains(message), "{options:?}: {refusal}");
        assert!(!site.0.join("etc").exists());
    }
}
