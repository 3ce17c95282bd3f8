//! Rate limits, and the capacity that one user's flood leaves to everybody else.

use std::fs;
use std::process::{Child, Stdio};

use flurm_tests::client::identity;
use flurm_tests::conf::{against_slurm, slurm_release};
use flurm_tests::{Client, Cluster, ClusterSpec, Release, eventually, http, releases, skip};

use crate::{ALICE, BOB, alice, each_release};

/// Starts `count` concurrent submissions of a held job.
fn start_submissions(client: &Client, count: usize) -> Child {
    // The side roots have no grep or xargs. Unfiltered output could fill the pipe.
    let script = format!(
        "for _ in $(seq {count}); do sbatch -v -H --wrap true 2>&1 & done | while read -r line; do \
         case $line in *Submitted*|*limited*|*retrying*|*error*) echo \"$line\";; esac; done"
    );
    client.command("sh", &["-c", &script]).stdout(Stdio::piped()).spawn().unwrap()
}

/// Waits until all submissions are accepted, and returns what the clients printed.
#[track_caller]
fn finish_submissions(child: Child, count: usize) -> String {
    let printed = String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap();
    assert_eq!(printed.matches("Submitted batch job").count(), count, "{printed}");
    printed
}

/// Waits until a series of the first controller satisfies `holds`.
fn await_metric(cluster: &Cluster, series: &str, holds: impl Fn(u64) -> bool) {
    eventually(series, || {
        let page = http::get_at(http::controller(cluster, "c1"), "/metrics/flurm", &[]);
        let page = page.map_err(|error| error.to_string())?.body;
        let value = page.lines().find_map(|line| line.strip_prefix(series)?.trim().parse().ok());
        if value.is_some_and(&holds) { Ok(()) } else { Err(format!("{value:?}")) }
    });
}

#[test]
fn rl_enable_makes_a_user_without_tokens_retry_until_a_reconfigure_refills_them() {
    if against_slurm() && slurm_release() == Release::V22_05 {
        return skip("Slurm has rate limits since 23.02");
    }
    let line = "SlurmctldParameters=rl_enable,rl_bucket_size=2,rl_refill_period=2000000000";
    let cluster = Cluster::start(&ClusterSpec::small().nodes(1).line(line));
    let exceeded = format!(
        "RPC rate limit exceeded by uid {} with REQUEST_SUBMIT_BATCH_JOB from ",
        identity(ALICE).0
    );
    let refusals = || fs::read_to_string(cluster.log("c1")).unwrap().matches(&exceeded).count();
    let root = cluster.client();
    for release in releases(&Release::ALL) {
        let (alice, before) = (alice(&cluster).release(release), refusals());
        finish_submissions(start_submissions(&alice, 2), 2);
        assert_eq!(refusals(), before);
        let mut third = start_submissions(&alice, 1);
        eventually("the refusal is logged", || (refusals() > before).then_some(()).ok_or(before));
        cluster.client().user(BOB).sbatch(&["-H"], "true");
        finish_submissions(start_submissions(&root, 3), 3);
        assert!(third.try_wait().unwrap().is_none());
        root.run("scontrol", &["reconfigure"]).ok();
        let printed = finish_submissions(third, 1);
        let retried = if release == Release::V22_05 { "retrying" } else { "RPC rate limited 1" };
        assert!(printed.contains(retried), "{printed}");
        root.run("scontrol", &["reconfigure"]).ok();
    }
    cluster.assert_healthy();
}

#[test]
fn a_client_of_22_05_waits_for_its_token_and_an_invalid_limit_is_refused() {
    if against_slurm() {
        return skip("slurmctld sends 22.05 a code that it does not know");
    }
    let line = "SlurmctldParameters=rl_enable,rl_bucket_size=1,rl_refill_rate=1";
    let cluster =
        Cluster::start(&ClusterSpec::small().nodes(1).line(line).line("MessageTimeout=60"));
    let old = alice(&cluster).release(Release::V22_05);
    let both = "seq 2 | xargs -P 2 -I @ scontrol show partition";
    eventually("a request exceeds the limit", || {
        assert_eq!(old.run("sh", &["-c", both]).ok().matches("PartitionName=").count(), 2);
        let log = fs::read_to_string(cluster.log("c1")).unwrap();
        if log.contains("RPC rate limit exceeded") { Ok(()) } else { Err(log) }
    });

    let conf = fs::read_to_string(cluster.slurm_conf()).unwrap();
    fs::write(cluster.slurm_conf(), conf.replace("rl_refill_rate=1", "rl_refill_rate=0")).unwrap();
    let error = cluster.client().run("scontrol", &["reconfigure"]).refused();
    assert!(error.contains("rl_refill_rate: `0` is not a whole number from 1"), "{error}");
}

#[test]
fn a_flood_queues_behind_itself_and_leaves_slots_to_users_administrators_and_nodes() {
    /// With 1,024 open files, a user has 8 slots and 32 places in the queue.
    const FLOOD: usize = 8 + 32 + 2;
    if against_slurm() {
        return skip("tests FLURM's admission");
    }
    let shape = ClusterSpec::replicated().nodes(1).line("MessageTimeout=100");
    let cluster = Cluster::prepared(&shape, |dir| {
        let conf = fs::read_to_string(dir.join("flurm.conf")).unwrap();
        fs::write(dir.join("flurm.conf"), conf + "HoldTime=90s\nMetrics=yes\n").unwrap();
    });
    for release in releases(&Release::ALL) {
        // Without a quorum, each request keeps its slot.
        ["n1", "c1", "c2", "c3"].into_iter().for_each(|name| cluster.kill(name));
        cluster.start_with_open_files("c1", 1_024, 1_024);
        await_metric(&cluster, "flurm_rpc_active{lane=\"users\"}", |count| count == 0);
        let flood = start_submissions(&alice(&cluster).release(release), FLOOD);
        await_metric(&cluster, "flurm_rpc_queued{lane=\"users\"}", |count| count == 32);
        await_metric(&cluster, "flurm_rpc_throttled_total{reason=\"queue_full\"}", |n| n > 0);

        let bob = start_submissions(&cluster.client().user(BOB), 1);
        let root = start_submissions(&cluster.client(), 1);
        cluster.start_daemon("n1");
        await_metric(&cluster, "flurm_rpc_active{lane=\"users\"}", |count| count == 9);
        await_metric(&cluster, "flurm_rpc_active{lane=\"administrators\"}", |count| count > 0);
        await_metric(&cluster, "flurm_rpc_active{lane=\"daemons\"}", |count| count > 0);

        ["c2", "c3"].into_iter().for_each(|name| cluster.start_daemon(name));
        for (child, count) in [(bob, 1), (root, 1), (flood, FLOOD)] {
            finish_submissions(child, count);
        }
        cluster.wait_idle();
    }
    cluster.assert_no_panic();
}

#[test]
fn a_burst_of_one_user_is_served_in_full() {
    if !flurm_tests::selection::full_matrix() {
        return skip("starts 400 clients; runs with FLURM_MATRIX=full");
    }
    each_release(&ClusterSpec::small().line("MessageTimeout=60"), |_, alice| {
        finish_submissions(start_submissions(alice, 200), 200);
        let steps = "for _ in $(seq 200); do srun -Q --overlap -n1 echo ran & done; wait";
        let printed = alice.run("salloc", &["-Q", "-n1", "sh", "-c", steps]).ok();
        assert_eq!(printed.matches("ran").count(), 200);
    });
}
