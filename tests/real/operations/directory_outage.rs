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
fn a_vanished_user_keeps_access_and_limits_until_the_name_is_reassigned() {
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
    let submit_beyond_limit = || {
        expire_caches(&cluster);
        let id = client.sbatch(&[], "true");
        eventually("the limit holds the job", || {
            let job = client.job(id);
            if job.get("Reason") == "AssocMaxJobsLimit" { Ok(id) } else { Err(job) }
        })
    };

    set_entry(&cluster, "passwd", ALICE, "");
    let from_cache = submit_beyond_limit();
    cluster.kill("c1");
    start(&cluster, &["c1"]);
    cluster.wait_leader();
    let from_state = submit_beyond_limit();
    finish(&cluster, first);
    for id in [from_cache, from_state] {
        assert_eq!(ended(&client, id).get("JobState"), "COMPLETED");
    }

    set_entry(&cluster, "passwd", ALICE, &format!("{ALICE}:x:70001:70001:::\n"));
    expire_caches(&cluster);
    is_refused_soon(&cluster, "main");
}

#[test]
fn a_vanished_group_stays_but_a_removed_member_does_not() {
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
    let runs_in_group = |output: &str| {
        expire_caches(&cluster);
        alice(&cluster).sbatch(&["-p", "lab", "-o", output], "id -G");
        let groups = format!("{} 70002\n", identity(ALICE).1);
        assert_eq!(first_text(&cluster.work().join(output)), groups);
    };
    runs_in_group("before");
    set_entry(&cluster, "group", "lab", "");
    runs_in_group("without-group");
    set_entry(&cluster, "passwd", ALICE, "");
    runs_in_group("without-both");

    set_entry(&cluster, "passwd", "", "");
    set_entry(&cluster, "group", "lab", "lab:x:70002:\n");
    expire_caches(&cluster);
    is_refused_soon(&cluster, "lab");
}
