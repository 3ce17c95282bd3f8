//! A stopped sssd or nslcd denies that its users and groups exist. Edited files stand in for it.

use std::fs;

use flurm_tests::client::identity;
use flurm_tests::conf::against_slurm;
use flurm_tests::{Cluster, ClusterSpec, eventually, skip};

use super::environment::{start, with_own_names};
use crate::{ALICE, UNTIL_FINISHED, alice, ended, finish, first_text, reaches};

/// Gives the daemons the machine's `file` with `line` in place of the entry `name`.
fn set_entry(cluster: &Cluster, file: &str, name: &str, line: &str) {
    let all = fs::read_to_string(format!("/etc/{file}")).unwrap();
    let others = all.split_inclusive('\n').filter(|it| it.split(':').next() != Some(name));
    fs::write(cluster.folder.join(file), others.collect::<String>() + line).unwrap();
}

fn expire_caches(cluster: &Cluster) {
    cluster.client().run("scontrol", &["reconfigure"]).ok();
}

/// A slow refresh leaves the last answer in use, so the first tries may pass.
fn is_refused_soon(cluster: &Cluster, partition: &str) {
    eventually("the submission is refused", || {
        let ran = alice(cluster).try_sbatch(&["--test-only", "-p", partition], "true");
        if ran.status == 0 { Err(ran) } else { Ok(()) }
    });
}

#[test]
fn a_vanished_users_jobs_keep_their_limits_and_wait_until_the_user_is_back() {
    if against_slurm() {
        return skip("Slurm needs slurmdbd for associations");
    }
    let shape = ClusterSpec::small().nodes(1).line("AccountingStorageEnforce=associations,limits");
    let cluster = with_own_names(&shape, "vanished-user");
    let associations = format!(
        "Cluster - 'try'\nParent - 'root'\nAccount - 'lab'\nParent - 'lab'\n\
         User - '{ALICE}':DefaultAccount='lab':MaxJobs=1\n"
    );
    fs::write(cluster.folder.join("associations.conf"), associations).unwrap();
    start(&cluster, &["c1", "n1"]);
    cluster.wait_idle();
    let client = alice(&cluster);
    let first = client.sbatch(&[], UNTIL_FINISHED);
    reaches(&client, first, "RUNNING");
    let second = client.sbatch(&[], "true");
    let waits_for = |reason: &str| {
        eventually(&format!("the job waits for {reason}"), || {
            let shown = client.run("squeue", &["-h", "-j", &second.to_string(), "-o%r"]).ok();
            if shown.contains(reason) { Ok(()) } else { Err(shown) }
        });
    };
    waits_for("AssocMaxJobsLimit");

    set_entry(&cluster, "passwd", ALICE, "");
    cluster.kill("c1");
    start(&cluster, &["c1"]);
    cluster.wait_leader();
    is_refused_soon(&cluster, "main");
    finish(&cluster, first);
    assert_eq!(ended(&client, first).get("JobState"), "COMPLETED");
    waits_for("is not known");
    set_entry(&cluster, "passwd", "", "");
    assert_eq!(ended(&client, second).get("JobState"), "COMPLETED");

    set_entry(&cluster, "passwd", ALICE, &format!("{ALICE}:x:70001:70001:::\n"));
    expire_caches(&cluster);
    is_refused_soon(&cluster, "main");
}

#[test]
fn a_vanished_group_admits_no_job_and_stays_with_a_running_one() {
    if against_slurm() {
        return skip("FLURM's own cache");
    }
    let shape = ClusterSpec::small()
        .nodes(1)
        .line("EnforcePartLimits=ALL")
        .partition("PartitionName=lab Nodes=ALL AllowGroups=lab");
    let cluster = with_own_names(&shape, "vanished-group");
    set_entry(&cluster, "group", "lab", &format!("lab:x:70002:{ALICE}\n"));
    start(&cluster, &["c1", "n1"]);
    cluster.wait_idle();
    let script = format!("echo > started; {UNTIL_FINISHED}; srun id -G > new; mv new groups");
    let running = alice(&cluster).sbatch(&["-p", "lab"], &script);
    first_text(&cluster.work().join("started"));
    set_entry(&cluster, "group", "lab", "");
    expire_caches(&cluster);
    is_refused_soon(&cluster, "lab");
    set_entry(&cluster, "passwd", ALICE, "");
    expire_caches(&cluster);
    finish(&cluster, running);
    assert_eq!(
        first_text(&cluster.work().join("groups")),
        format!("{} 70002\n", identity(ALICE).1)
    );
}
