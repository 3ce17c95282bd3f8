//! `flurm status --json`, `conf apply` and `backup --dir`.

use std::fs;
use std::os::unix::fs::{PermissionsExt, chown, symlink};
use std::path::Path;

use flurm_tests::client::identity;
use flurm_tests::cluster::SLURM_KEY;
use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, ClusterSpec, eventually, skip};
use serde_json::{Value, json};
use sha2::{Digest, Sha256};

use super::{fails, flurm, has, named};
use crate::operations::members::{configure, replace};
use crate::{ALICE, BOB, alice};

/// Waits until the status has these fields, and controller `name` has `own`.
#[track_caller]
fn shows(client: &Client, fields: &Value, name: &str, own: &Value) {
    eventually(&format!("the status has {fields}, and {name} {own}"), || {
        let status: Value = serde_json::from_str(&flurm(client, "status --json").out).unwrap();
        let matches = has(&status, fields) && has(&named(&status["controllers"], name), own);
        if matches { Ok(()) } else { Err(status.to_string()) }
    });
}

fn sha256(path: &Path) -> String {
    Sha256::digest(fs::read(path).unwrap()).iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn status_follows_a_change_of_members() {
    if against_slurm() {
        return skip("needs flurm");
    }
    let mut cluster = Cluster::start(&ClusterSpec::replicated().nodes(1));
    let root = cluster.client();
    let settled = |voters: &[&str]| json!({"voters": voters, "changing_members": false});
    let three = settled(&["c1", "c2", "c3"]);
    configure(&cluster, &[1, 2, 3, 4, 5]);
    let digest = sha256(&cluster.slurm_conf());
    shows(&root, &three, "c1", &json!({"voter": true, "conf_sha256": digest}));

    cluster.controllers = 5;
    cluster.start_daemon("c4");
    shows(&root, &three, "c4", &json!({"responding": true, "voter": false, "conf_sha256": digest}));
    flurm(&root, "conf apply").ok();
    let waiting = json!({"voters": ["c1", "c2", "c3", "c4"], "changing_members": true});
    shows(&root, &waiting, "c5", &json!({"responding": false, "voter": false}));
    cluster.start_daemon("c5");
    shows(&root, &settled(&["c1", "c2", "c3", "c4", "c5"]), "c5", &json!({"voter": true}));

    ["c1", "c2", "c3"].iter().for_each(|name| cluster.kill(name));
    shows(&root, &json!({"voters": null}), "c4", &json!({"responding": true, "voter": false}));
    fails(&root, "conf apply", "c4: no quorum");
}

fn write_key(path: &Path) {
    fs::write(path, SLURM_KEY).unwrap();
    chown(path, Some(0), Some(identity(BOB).1)).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o440)).unwrap();
}

/// Writes a version of the files, and switches the link `..data` to it, as the kubelet does.
fn project(dir: &Path, version: &str, slurm_conf: &str) {
    fs::create_dir(dir.join(version)).unwrap();
    fs::write(dir.join(version).join("slurm.conf"), slurm_conf).unwrap();
    write_key(&dir.join(version).join("slurm.key"));
    symlink(version, dir.join("..new")).unwrap();
    fs::rename(dir.join("..new"), dir.join("..data")).unwrap();
}

#[test]
fn slurm_user_applies_a_projected_volume_with_only_the_key() {
    if against_slurm() {
        return skip("needs flurm");
    }
    let shape = ClusterSpec::small().nodes(1).auth_slurm().line(format!("SlurmUser={BOB}"));
    let cluster = Cluster::prepared(&shape.line("AuthInfo=use_client_ids"), |dir| {
        for name in ["state", "sack"] {
            chown(dir.join(name), Some(identity(BOB).0), None).unwrap();
        }
        project(dir, "..1", &fs::read_to_string(dir.join("slurm.conf")).unwrap());
        for name in ["slurm.conf", "slurm.key"] {
            fs::remove_file(dir.join(name)).unwrap();
            symlink(Path::new("..data").join(name), dir.join(name)).unwrap();
        }
    });
    let text = fs::read_to_string(cluster.slurm_conf()).unwrap();
    let keys = ["ClusterName", "SlurmctldHost", "SlurmctldPort", "SlurmUser", "Auth", "CredType"];
    let minimal =
        text.split_inclusive('\n').filter(|it| keys.iter().any(|key| it.starts_with(key)));
    let private = cluster.folder.join("private");
    fs::create_dir(&private).unwrap();
    fs::write(private.join("slurm.conf"), minimal.collect::<String>()).unwrap();
    write_key(&private.join("slurm.key"));
    let outside = Client::new(&private.join("slurm.conf"), &cluster.work());
    let outside = outside.sack_at_default(&private);
    fails(&outside.clone().user(ALICE), "node list", "slurm.key");
    let operator = outside.user(BOB);

    project(&cluster.folder, "..2", &format!("{text}PartitionName=fresh Nodes=ALL\n"));
    fs::remove_dir_all(cluster.folder.join("..1")).unwrap();
    let own = json!({"conf_sha256": sha256(&cluster.slurm_conf())});
    shows(&operator, &json!({"leader": "c1"}), "c1", &own);
    flurm(&operator, "conf apply").ok();
    assert!(flurm(&operator, "node list").ok().contains("fresh"));
    alice(&cluster).run("srun", &["-p", "fresh", "true"]).ok();

    replace(&cluster.folder.join("..2/slurm.conf"), &format!("{text}Nonsense=1\n"));
    fails(&operator, "conf apply", "Nonsense");
    fs::remove_file(cluster.folder.join("..2/slurm.conf")).unwrap();
    shows(&operator, &json!({"leader": "c1"}), "c1", &json!({"conf_sha256": null}));
}

#[test]
fn a_backup_directory_keeps_the_newest_of_this_cluster() {
    if against_slurm() {
        return skip("needs flurm");
    }
    let cluster = Cluster::start(&ClusterSpec::small().nodes(1));
    let (root, dir) = (cluster.client(), cluster.work().join("saved"));
    fs::create_dir(&dir).unwrap();
    let kept = ["notes", "try-2-20200101T000000Z.bak", "try-20200103T000000Z.bak"];
    for name in kept.iter().chain(&["try-20200101T000000Z.bak", "try-20200102T000000Z.bak"]) {
        fs::write(dir.join(name), "").unwrap();
    }
    let names = || {
        let entries = fs::read_dir(&dir).unwrap().map(|entry| entry.unwrap().file_name());
        let mut names: Vec<String> = entries.map(|name| name.into_string().unwrap()).collect();
        names.sort();
        names
    };
    fails(&root, "backup --dir saved --keep 0", "--keep");
    fails(&root, "backup --dir missing --keep 1", "could not write");
    flurm(&root, "backup --dir saved --keep 2").ok();
    let found = names();
    assert!(found.len() == 4 && found[..3] == kept, "{found:?}");
    assert!(fs::read(dir.join(&found[3])).unwrap().starts_with(b"FLURMBAK"));
    assert_eq!(found[3].len(), kept[2].len());

    cluster.stop("c1");
    fails(&root, "backup --dir saved --keep 1", "no controller is available");
    assert_eq!(names(), found);
}
