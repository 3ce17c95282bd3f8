//! sacctmgr with the embedded store: the same output as with slurmdbd, and changes that last.

use std::fs;

use flurm_tests::accounting::DBD;
use flurm_tests::conf::against_slurm;
use flurm_tests::{
    Accounting, Client, Cluster, ClusterSpec, Daemons, Ran, Release, eventually, releases, skip,
};

use super::external::prints;
use crate::{ALICE, alice};

const SESSION: &str = include_str!("sacctmgr/session.sh");

fn shape() -> ClusterSpec {
    ClusterSpec::small().nodes(1).accounting(Accounting::Embedded)
}

fn sacctmgr(client: &Client, words: &str) -> Ran {
    client.run("sacctmgr", &[&["-inP"], &words.split(' ').collect::<Vec<_>>()[..]].concat())
}

/// Runs [`SESSION`], and returns the lines of each command without those that depend on chance or
/// on a quirk of slurmdbd.
fn transcript(client: &Client) -> Vec<Vec<String>> {
    let release = client.of_release();
    eventually("the cluster has registered", || {
        let shown = sacctmgr(client, "show cluster format=cluster").out;
        if shown == "try\n" { Ok(()) } else { Err(shown) }
    });
    let output = client.run_with_input("sh", &["-s"], SESSION).ok();
    let lines = |command: &str| {
        // slurmdbd closes the connection after a denial, which may disturb the rollback.
        let is_chance =
            |line: &str| line.contains("DBD_FINI") || line.contains("Error rolling back");
        // 24.11 does not list the users that inherit a change.
        let omits_users = release == Release::V24_11 && command.starts_with("modify account");
        // 22.05 does not show its configuration to users, which `add user` reports and ignores.
        let reads_configuration = release == Release::V22_05 && command.starts_with("add user");
        let is_noise = |line: &&str| {
            line.is_empty()
                || is_chance(line)
                // sacctmgr prints this when a request takes five seconds.
                || line.contains("Database is busy")
                || omits_users && line.contains("U = ")
                || reads_configuration && line.starts_with("sacctmgr: ")
        };
        let mut lines: Vec<String> =
            command.lines().filter(|line| !is_noise(line)).map(str::to_owned).collect();
        if release == Release::V22_05 {
            // Siblings that one request added are numbered in the opposite order.
            lines[1..].sort();
        }
        lines
    };
    output.strip_prefix("$ ").expect("a command comes first").split("\n$ ").map(lines).collect()
}

#[test]
fn session_prints_the_same_as_with_slurmdbd() {
    if against_slurm() {
        return skip("starts both kinds of daemons");
    }
    for release in releases(&Release::ALL) {
        let shape = shape().line("TrackWCKey=yes");
        let shapes =
            [ClusterSpec { daemons: Daemons::Flurm, ..shape.clone() }, shape.real_of(release)];
        let clusters = shapes.each_ref().map(Cluster::start);
        let clients = clusters.each_ref().map(|cluster| cluster.client().release(release));
        let [ours, theirs] = std::thread::scope(|scope| {
            let sessions = clients.each_ref().map(|client| scope.spawn(|| transcript(client)));
            sessions.map(|session| session.join().unwrap())
        });
        let differing: Vec<_> = ours.iter().zip(&theirs).filter(|pair| pair.0 != pair.1).collect();
        assert!(differing.is_empty(), "FLURM, then Slurm {}: {differing:#?}", release.number());
        assert_eq!(ours.len(), theirs.len());
        assert!(ours.len() > 100, "the session ended early");
    }
}

#[test]
fn dump_and_load_round_trip_and_a_declined_change_is_rolled_back() {
    let cluster = Cluster::start(&shape());
    let all = if against_slurm() { releases(&Release::ALL) } else { Release::ALL.to_vec() };
    for (nth, release) in all.into_iter().enumerate() {
        let root = cluster.client().release(release);
        let commands = [
            "add qos q# priority=5",
            "add cluster c# maxjobs=9 qos=normal,q#",
            "add account top# cluster=c# description=science organization=uni grptres=cpu=64",
            "add account sub# cluster=c# parent=top# fairshare=7 qos-=q# maxwall=90",
            "add user u# cluster=c# account=top#,sub# defaultaccount=sub# adminlevel=operator",
            "add user v# cluster=c# account=top# partition=gpu defaultqos=q# maxtres=node=2",
            "add coordinator account=sub# names=v#",
            "dump c# file=first.cfg",
            "delete cluster c#",
            "delete user u#,v#",
            "delete account top#,sub#",
            "load first.cfg",
            "dump c# file=second.cfg",
        ];
        for command in commands {
            sacctmgr(&root, &command.replace('#', &nth.to_string())).ok();
        }
        let [first, second] = ["first.cfg", "second.cfg"]
            .map(|name| fs::read_to_string(cluster.work().join(name)).unwrap());
        assert!(
            first.contains(&format!("QOS='-q{nth}'")) && first.contains("Partition='gpu'"),
            "{first}"
        );
        assert_eq!(second, first, "release {}", release.number());

        let account = format!("sub{nth}");
        let declined = root.run_with_input(
            "sacctmgr",
            &["modify", "account", &account, "set", "maxjobs=1"],
            "n\n",
        );
        assert!(declined.out.contains("Changes Discarded"), "{declined:?}");
        let shown = sacctmgr(&root, &format!("show assoc account={account} format=maxjobs")).ok();
        assert_eq!(shown, "9\n9\n");
    }
}

#[test]
fn rights_follow_the_catalog_and_jobs_hold_their_association() {
    let lines = ["PrivateData=users,accounts", "AccountingStorageEnforce=associations,limits"];
    let cluster = Cluster::start(&lines.into_iter().fold(shape(), ClusterSpec::line));
    for release in releases(&[Release::V24_11, Release::V26_05]).into_iter().take(1) {
        let (root, user) = (cluster.client().release(release), alice(&cluster).release(release));
        sacctmgr(&root, "add account lab,other maxjobs=10").ok();
        sacctmgr(&root, &format!("add user {ALICE},colleague account=lab")).ok();
        sacctmgr(&root, "add user stranger account=other").ok();
        let visible = || sacctmgr(&user, "show assoc format=account,user").ok();
        assert_eq!(visible(), format!("lab|{ALICE}\n"));
        sacctmgr(&user, "modify user colleague set maxjobs=5").refused();

        sacctmgr(&root, &format!("add coordinator account=lab names={ALICE}")).ok();
        assert!(visible().contains("lab|colleague") && !visible().contains("stranger"));
        assert_eq!(sacctmgr(&user, "show account format=account").ok(), "lab\n");
        let refusal = sacctmgr(&user, "modify user colleague set maxjobs=11").refused();
        assert!(refusal.contains("can not increase job limits"), "{refusal}");
        sacctmgr(&user, "modify user colleague set maxjobs=5").ok();
        sacctmgr(&user, "modify user stranger set maxjobs=5").refused();
        let logged =
            sacctmgr(&root, &format!("show transaction actor={ALICE} format=action,info")).ok();
        assert_eq!(logged, "Modify Associations|max_jobs=5\n");

        let id = eventually("the scheduler knows the user", || {
            let ran = user.try_sbatch(&["-H"], "true");
            flurm_tests::client::submitted(&ran.out).ok_or(ran.err)
        });
        eventually("the job is recorded", || {
            let shown = root.run("sacct", &["-nX", "-j", &id.to_string()]).ok();
            if shown.is_empty() { Err(shown) } else { Ok(()) }
        });
        let refusal = sacctmgr(&root, "delete account lab").err;
        assert!(refusal.contains(&format!("JobID = {id}")), "{refusal}");
        root.run("scancel", &[&id.to_string()]).ok();
        eventually("the account can be deleted", || {
            let ran = sacctmgr(&root, "delete account lab");
            if ran.out.contains("Deleting accounts") { Ok(()) } else { Err(ran.err) }
        });
    }
}

#[test]
fn ping_reaches_the_store_and_relative_tres_limits_saturate() {
    let cluster = Cluster::start(&shape());
    for release in releases(&[Release::V24_11, Release::V26_05]) {
        let user = alice(&cluster).release(release);
        prints(&user, "sacctmgr ping", "slurmdbd(primary) at 127.0.0.1 is UP");
    }
    let root = cluster.client().release(Release::V26_05);
    let beyond = "9".repeat(30);
    for (change, limit) in [
        ("cpu=4,node=2".to_owned(), "cpu=4,node=2"),
        (format!("cpu+={beyond},node-={beyond}"), "cpu=18446744073709551600,node=0"),
        ("cpu=-1".to_owned(), "node=0"),
    ] {
        sacctmgr(&root, &format!("modify qos normal set MaxTRES={change}")).ok();
        assert_eq!(sacctmgr(&root, "show qos normal format=MaxTRES").ok().trim_end(), limit);
    }
}

#[test]
fn preserve_case_resource_keeps_the_case_of_a_new_resource() {
    let cluster = Cluster::start(&shape().accounting(Accounting::Sqlite));
    let root = cluster.client().release(Release::V26_05);
    sacctmgr(&root, "add resource First count=1").ok();
    let path = cluster.slurmdbd_conf(DBD);
    let text = fs::read_to_string(&path).unwrap();
    fs::write(&path, text + "Parameters=PreserveCaseResource\n").unwrap();
    sacctmgr(&root, "reconfigure").ok();
    sacctmgr(&root, "add resource Second count=1").ok();
    assert_eq!(sacctmgr(&root, "show resource format=name").ok(), "first\nSecond\n");
}

#[test]
fn show_config_has_the_settings_that_come_from_slurm_conf() {
    let cluster = Cluster::start(&shape().line("TrackWCKey=yes").line("PrivateData=usage,jobs"));
    for release in releases(&Release::ALL) {
        let shown = cluster.client().release(release).run("sacctmgr", &["show", "config"]).ok();
        let shown = shown.replace(' ', "").to_lowercase();
        assert!(shown.contains("\ntrackwckey=yes\n"), "{shown}");
        // sacctmgr 26.05 prints the PrivateData of its own slurm.conf.
        assert!(shown.contains("\nprivatedata=jobs,usage\n"), "{shown}");
    }
}
