//! The embedded store survives the loss of a controller and of its data.

use std::fs;
use std::process::Command;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Accounting, Client, Cluster, ClusterSpec, eventually, skip};

use crate::{ALICE, alice, ended};

fn states(client: &Client) -> Result<String, String> {
    let ran = client.run("sacct", &["-XnPD", "-j1,2,3,4", "-o", "JobID,Account,State"]);
    if ran.status == 0 { Ok(ran.out) } else { Err(ran.err) }
}

fn sacctmgr(client: &Client, words: &str) -> flurm_tests::client::Ran {
    client.run("sacctmgr", &[&["-inP"], &words.split(' ').collect::<Vec<_>>()[..]].concat())
}

#[track_caller]
fn shows(client: &Client, expected: &str) {
    eventually("sacct shows the whole history", || match states(client)? {
        shown if shown == expected => Ok(()),
        shown => Err(shown),
    });
}

fn drop_journal(cluster: &Cluster, name: &str) {
    let program = "import sqlite3, sys\n\
                   with sqlite3.connect(sys.argv[1], timeout=60) as db: db.execute('DELETE FROM outbox_batches')";
    let file = cluster.folder.join(format!("state/flurm-{name}/accounting.db"));
    assert!(
        Command::new("/usr/bin/python3")
            .args(["-c", program])
            .arg(file)
            .status()
            .unwrap()
            .success()
    );
}

#[test]
fn history_and_accounts_survive_dead_and_wiped_controllers() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let shape = ClusterSpec::replicated().nodes(1).accounting(Accounting::Embedded);
    let cluster = Cluster::start(&shape.line("AccountingStorageEnforce=associations"));
    let (root, user) = (cluster.client(), alice(&cluster));
    assert!(user.try_sbatch(&[], "true").refused().contains("Invalid account"));
    sacctmgr(&root, "add account physics").ok();
    sacctmgr(&root, &format!("add user {ALICE} account=physics")).ok();
    let mut expected = String::new();
    let mut submit_and_cancel = || {
        let id = user.sbatch(&["-H"], "true");
        assert_eq!(
            states(&user).unwrap(),
            format!("{expected}{id}|physics|PENDING\n"),
            "visible at once"
        );
        root.run("scancel", &[&id.to_string()]).ok();
        expected.push_str(&format!("{id}|physics|CANCELLED by 0\n"));
        expected.clone()
    };
    submit_and_cancel();

    // Clients know c1 and c2. Each serves alone in turn, after it has lost its data.
    for (wiped, other) in [("c1", "c2"), ("c2", "c1")] {
        cluster.kill(wiped);
        let expected = submit_and_cancel();
        eventually("the outbox is trimmed", || {
            let report = root.run("sdiag", &[]).out;
            report.contains("DBD Agent queue size: 0").then_some(()).ok_or(report)
        });
        cluster.wipe(wiped);
        if wiped == "c2" {
            // As if the journals had been pruned, so that the tables must be copied.
            ["c1", "c3"].into_iter().for_each(|name| drop_journal(&cluster, name));
        }
        cluster.start_daemon(wiped);
        eventually("the controller votes again and has the history", || {
            let log = fs::read_to_string(cluster.log(wiped)).unwrap();
            let log = log.rsplit("=== started").next().unwrap().to_owned();
            (log.contains("voting enabled") && log.contains("listening for accounting"))
                .then_some(())
                .ok_or(log)
        });
        cluster.kill(other);
        shows(&user, &expected);
        assert_eq!(sacctmgr(&user, "show account physics format=account").ok(), "physics\n");
        cluster.start_daemon(other);
        root.run("squeue", &[]).ok();
    }
    assert!(
        fs::read_to_string(cluster.log("c2")).unwrap().contains("copying the accounting history")
    );
    cluster.assert_no_panic();
}

#[test]
fn associations_conf_is_authoritative_until_it_is_removed() {
    if against_slurm() {
        return skip("Slurm has no associations.conf");
    }
    let shape = ClusterSpec::small().nodes(1).accounting(Accounting::Embedded);
    let text =
        format!("Parent - root\nAccount - art:Description='a # b'\nParent - art\nUser - {ALICE}\n");
    let cluster = Cluster::prepared(&shape.line("AccountingStorageEnforce=associations"), |dir| {
        fs::write(dir.join("associations.conf"), text).unwrap();
    });
    let (root, user) = (cluster.client(), alice(&cluster));
    // The second step waits for the CPU. Without a wake-up it would ask again only after minutes.
    let steps = "srun --exact -n1 sleep 1 & srun --exact -n1 sleep 1 & wait";
    ended(&user, user.sbatch(&["-n1"], steps));
    assert_eq!(sacctmgr(&user, "show account art format=description").ok(), "a # b\n");
    let refused = sacctmgr(&root, "add account music");
    assert!(refused.status != 0 && refused.err.contains("associations.conf"), "{refused:?}");
    assert!(cluster.tail("c1").contains("are defined by associations.conf"));

    fs::remove_file(cluster.folder.join("associations.conf")).unwrap();
    root.run("scontrol", &["reconfigure"]).ok();
    ended(&user, user.sbatch(&[], "true"));
    sacctmgr(&root, "add account music").ok();
    sacctmgr(&root, &format!("add user {ALICE} account=music")).ok();
    let elsewhere =
        user.run("sbatch", &["-A", "music", "--clusters=try", "--wait", "--wrap", "true"]);
    assert_eq!(elsewhere.ok(), "Submitted batch job 3 on cluster try\n");
    shows(&user, "1|art|COMPLETED\n2|art|COMPLETED\n3|music|COMPLETED\n");

    // A store that is lost on the only controller does not stop the cluster.
    cluster.kill("c1");
    for suffix in ["", "-wal", "-shm"] {
        fs::write(
            cluster.folder.join(format!("state/flurm-c1/accounting.db{suffix}")),
            "not a database",
        )
        .unwrap();
    }
    cluster.start_daemon("c1");
    eventually("the controller is back", || user.find_job(3));
    ended(&user, user.sbatch(&["-A", "music"], "true"));
    assert!(states(&user).is_err() && cluster.tail("c1").contains("the accounting store"));
}
