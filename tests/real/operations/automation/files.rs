//! `flurm conf check --files-only`, and flurmdbd's password file.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};

use flurm_tests::accounting::DBD;
use flurm_tests::cluster::binary;
use flurm_tests::conf::against_slurm;
use flurm_tests::{Accounting, Client, Cluster, ClusterSpec, database, eventually, skip};
use serde_json::{Value, json};

use super::{fails, flurm};
use crate::ALICE;

const CHECK: &str = "conf check --files-only";
/// Names nothing that exists on this host.
const FOREIGN: &str = "ClusterName=k\nSlurmctldHost=c1(c1.invalid)\nSlurmUser=nobody-here\n\
    AuthType=auth/slurm\nCredType=auth/slurm\nProlog=/nowhere/prolog\nJobSubmitPlugins=lua\n\
    Include extra.conf\n";

#[test]
fn files_are_checked_for_another_host() {
    if against_slurm() {
        return skip("needs flurm");
    }
    let base = std::env::temp_dir().join(format!("flurm-{}-files-only", std::process::id()));
    let dir = base.join("conf");
    fs::create_dir_all(dir.join("..data")).unwrap();
    let write = |name: &str, text: &str| fs::write(dir.join(name), text).unwrap();
    write("slurm.conf", FOREIGN);
    write("..data/extra.conf", "PartitionName=p Nodes=ALL\n");
    symlink("..data/extra.conf", dir.join("extra.conf")).unwrap();
    write("job_submit.lua", "this is not Lua");
    write("plugstack.conf", "required /nowhere/plugin.so\n");
    write("../outside.conf", "MaxJobCount=5\n");
    symlink("../outside.conf", dir.join("link.conf")).unwrap();
    let client = Client::new(&dir.join("slurm.conf"), &dir).user(ALICE);
    flurm(&client, CHECK).ok();
    flurm(&client, "conf check").refused();

    for name in ["../outside.conf", "link.conf", base.join("outside.conf").to_str().unwrap()] {
        write("slurm.conf", &format!("{FOREIGN}Include {name}\n"));
        fails(&client, CHECK, "slurm.conf:9: could not read");
        fails(&client, CHECK, "outside the directory");
    }
    write("slurm.conf", FOREIGN);
    write("flurm.conf", "\nHoldTime=soon\n");
    write("cgroup.conf", "Nonsense=1\n");
    let ran = flurm(&client, &format!("{CHECK} --json"));
    let report: Value = serde_json::from_str(&ran.out).unwrap();
    let line = |error: &Value| {
        let text = |key: &str| error[key].as_str().unwrap().to_owned();
        format!("{}:{}: {}\n", text("file"), error["line"], text("message"))
    };
    let lines: Vec<String> = report["errors"].as_array().unwrap().iter().map(line).collect();
    assert_eq!((ran.status, &report["valid"], lines.len()), (1, &json!(false), 2));
    assert!(lines[0].starts_with(&format!("{}/flurm.conf:2: HoldTime: ", dir.display())));
    assert_eq!(ran.err, lines.concat());
    fs::remove_dir_all(&base).unwrap();
}

#[test]
fn flurmdbd_reads_its_password_from_a_file() {
    if against_slurm() {
        return skip("needs flurmdbd");
    }
    let shape = ClusterSpec::small().nodes(1).accounting(Accounting::Postgres);
    let set_mode = |path: &_, mode| fs::set_permissions(path, fs::Permissions::from_mode(mode));
    let cluster = Cluster::prepared(&shape, |dir| {
        let (conf, secret) = (dir.join("slurmdbd.conf"), dir.join("password"));
        fs::write(&secret, format!("{}\n", database::PASSWORD)).unwrap();
        fs::set_permissions(&secret, fs::Permissions::from_mode(0o440)).unwrap();
        let text = fs::read_to_string(&conf).unwrap().replace(
            &format!("StoragePass={}", database::PASSWORD),
            &format!("StoragePassFile={}", secret.display()),
        );
        assert!(!text.contains(database::PASSWORD));
        fs::write(conf, text).unwrap();
    });
    let root = cluster.client();
    eventually("the cluster has registered", || {
        let listed = root.run("sacctmgr", &["-nP", "show", "cluster", "format=Cluster"]);
        if listed.out == "try\n" { Ok(()) } else { Err(listed) }
    });
    cluster.stop(DBD);
    set_mode(&cluster.folder.join("password"), 0o444).unwrap();
    let ran = root.run(binary("flurmdbd").to_str().unwrap(), &["-D"]);
    assert!(ran.status == 1 && ran.err.contains("password: has mode 444"), "{ran:?}");
}
