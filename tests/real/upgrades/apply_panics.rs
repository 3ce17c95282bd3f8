//! Planted panics in `apply`: on every controller, and beside a build that does not have them.

use std::path::Path;

use flurm_tests::accounting::Accounting;
use flurm_tests::cluster::binary;
use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, ClusterSpec, eventually, http, skip};

use super::rolling::put_script;
use super::{flurm, healthy};
use crate::{alice, first_text, reaches};

const FAULTY: &str =
    "submit:bad-submit,start:bad-start,end:bad-end,purge:bad-purge,start:bad-hold,change:bad-hold";
const FIXED: &str = "";

fn install(dir: &Path, panics: &str) {
    let program = binary("flurmctld");
    let line = format!("FLURM_PLANTED_PANICS={panics} exec -a \"$0\" {} \"$@\"", program.display());
    put_script(dir, "flurmctld", &line);
}

fn restart(cluster: &Cluster, names: &[&str], panics: &str) {
    names.iter().for_each(|name| cluster.kill(name));
    install(&cluster.folder, panics);
    names.iter().for_each(|name| cluster.start_daemon(name));
    healthy(cluster);
}

/// Submits a job that appends a line to the file of its name.
fn submit(client: &Client, name: &str, options: &[&str]) -> u32 {
    client.sbatch(&[&["-J", name], options].concat(), &format!("echo ran >> {name}"))
}

#[track_caller]
fn queue_becomes(client: &Client, expected: &str) {
    eventually(&format!("the queue is {expected:?}"), || {
        let ran = client.run("squeue", &["-h", "-t", "all", "-S", "i", "-o", "%j %T"]);
        if ran.status == 0 && ran.out == expected { Ok(()) } else { Err(ran.out + &ran.err) }
    });
}

#[track_caller]
fn logs(cluster: &Cluster, name: &str, text: &str) {
    eventually(&format!("{name} logs {text:?}"), || {
        let log = std::fs::read_to_string(cluster.log(name)).unwrap();
        log.contains(text).then_some(()).ok_or_else(|| cluster.tail(name))
    });
}

/// Reloads every daemon, which fails unless the controllers' state digests agree.
#[track_caller]
fn replicas_agree(cluster: &Cluster) {
    healthy(cluster);
    flurm(&cluster.client(), &["upgrade", "apply"]).ok();
}

#[test]
fn a_panic_on_every_controller_affects_one_request_or_job() {
    if against_slurm() {
        return skip("needs planted panics");
    }
    let shape = ClusterSpec::replicated()
        .nodes(1)
        .cpus(4)
        .line("MinJobAge=2")
        .line("MetricsType=metrics/openmetrics");
    let cluster = Cluster::prepared(&shape, |dir| install(dir, FAULTY));
    let client = alice(&cluster);
    let refusal = client.try_sbatch(&["-J", "bad-submit"], "exit 0").refused();
    assert!(refusal.contains("the request had no effect"), "{refusal}");
    for name in cluster.controller_names() {
        logs(&cluster, &name, "is discarded, because apply panicked");
        let page =
            http::get_at(http::controller(&cluster, &name), "/metrics/flurm", &[]).unwrap().ok();
        for metric in ["flurm_apply_panics_total ", "flurm_apply_discards_total "] {
            let count = page.lines().find_map(|line| line.strip_prefix(metric));
            assert!(count.is_some_and(|count| count != "0"), "{metric}{count:?}");
        }
    }

    // The end of the first job lets one command start the others.
    let first = submit(&client, "bad-purge", &["-H"]);
    assert_eq!(first, 1, "the discarded submission has used no job ID");
    let [held, ..] =
        ["bad-start", "bad-end", "good"].map(|name| submit(&client, name, &["-d", "afterok:1"]));
    client.run("scontrol", &["release", "1"]).ok();
    let affected = "bad-purge COMPLETED\nbad-start PENDING\nbad-end RUNNING\n";
    queue_becomes(&client, affected);
    // This job is first in line for all the free CPUs.
    submit(&client, "bad-hold", &["-c", "3"]);
    submit(&client, "later", &[]);
    queue_becomes(&client, &format!("{affected}bad-hold PENDING\n"));

    restart(&cluster, &["c1", "c2", "c3"], FIXED);
    queue_becomes(&client, "bad-start PENDING\n");
    cluster.client().run("scontrol", &["release", &held.to_string()]).ok();
    for name in ["bad-start", "bad-end", "bad-purge", "bad-hold", "good", "later"] {
        assert_eq!(first_text(&cluster.work().join(name)), "ran\n", "{name}");
    }
    replicas_agree(&cluster);
}

/// Makes the `SlurmctldHost` at `position` lead, and submits a job on which the faulty build panics
/// until the result is as `accepts` says. Returns the number of jobs that this has created.
fn submit_under(cluster: &Cluster, position: &str, accepts: bool) -> usize {
    let mut created = 0;
    eventually("the leader's build decides", || {
        cluster.client().run("scontrol", &["takeover", position]);
        let ran = alice(cluster).try_sbatch(&["-H", "-J", "bad-submit"], "exit 0");
        created += usize::from(ran.status == 0);
        if (ran.status == 0) == accepts { Ok(()) } else { Err(ran.out + &ran.err) }
    });
    created
}

#[test]
fn the_outcome_at_the_leader_holds_for_another_build() {
    if against_slurm() {
        return skip("needs planted panics");
    }
    let shape = ClusterSpec::replicated().nodes(1).accounting(Accounting::Embedded);
    let cluster = Cluster::prepared(&shape, |dir| install(dir, FAULTY));
    let client = alice(&cluster);
    healthy(&cluster);
    restart(&cluster, &["c3"], FIXED);
    let mut created = submit_under(&cluster, "1", false);
    logs(&cluster, "c3", "is discarded, because apply panicked");

    created += submit_under(&cluster, "2", true);
    ["c1", "c2"].iter().for_each(|name| logs(&cluster, name, "installed the leader's state"));
    restart(&cluster, &["c1", "c2"], FAULTY);

    // The job survives among controllers that could not apply its submission, and they still
    // discard the next one.
    cluster.kill("c3");
    submit_under(&cluster, "1", false);
    queue_becomes(&client, &"bad-submit PENDING\n".repeat(created));
    reaches(&client, submit(&client, "good", &[]), "COMPLETED");
    install(&cluster.folder, FIXED);
    cluster.start_daemon("c3");
    replicas_agree(&cluster);
}
