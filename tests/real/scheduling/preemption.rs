//! Preemption by partition and QOS: cancel, requeue and suspend.

use std::fs;
use std::path::PathBuf;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, ClusterSpec, Record, eventually, skip};

use crate::jobs::suspend::{grows, stops_growing};
use crate::{
    UNTIL_FINISHED, alice, each_release, each_release_on, ended, finish, first_text, reaches,
    unix_time,
};

/// One node with four CPUs. `urgent` preempts `main`; `safe` has the tier of `main` but is exempt.
fn shape(mode: &str) -> ClusterSpec {
    ClusterSpec::small()
        .nodes(1)
        .line("PreemptType=preempt/partition_prio")
        .line(format!("PreemptMode={mode}"))
        .partition("PartitionName=urgent Nodes=ALL PriorityTier=9")
        .partition("PartitionName=safe Nodes=ALL PreemptMode=OFF")
        .partition("PartitionName=kind Nodes=ALL GraceTime=5")
}

fn cancel(client: &Client, ids: &[u32]) {
    for id in ids {
        client.run("scancel", &[&id.to_string()]).ok();
    }
}

#[test]
fn higher_partition_tier_preempts() {
    each_release(&shape("CANCEL"), |cluster, client| {
        let low = client.sbatch(&["-n4", "-t5"], "sleep 300");
        let runs = reaches(client, low, "RUNNING");
        assert_eq!(runs.get("PreemptTime"), "None");
        assert_eq!(runs.get("PreemptEligibleTime"), runs.get("StartTime"));
        let equal = client.sbatch(&["-n4", "-t5"], "exit 0");
        let high = client.sbatch(&["-n3", "-t5", "-p", "urgent"], UNTIL_FINISHED);
        reaches(client, high, "RUNNING");
        let gone = ended(client, low);
        assert_eq!((gone.get("JobState"), gone.get("Reason")), ("PREEMPTED", "None"));
        assert_eq!(gone.get("PreemptTime"), gone.get("EndTime"));
        let short = client.run("squeue", &["-h", "-t", "all", "-o", "%t", "-j", &low.to_string()]);
        assert_eq!(short.ok().trim(), "PR");
        finish(cluster, high);
        assert_eq!(ended(client, high).get("JobState"), "COMPLETED");
        assert_eq!(ended(client, equal).get("JobState"), "COMPLETED");
        cluster.wait_idle();
    });
}

#[test]
fn only_necessary_jobs_are_preempted() {
    each_release(&shape("CANCEL"), |cluster, client| {
        let safe = client.sbatch(&["-n2", "-t5", "-p", "safe"], "sleep 300");
        let low = [(); 2].map(|()| client.sbatch(&["-n1", "-t5"], "sleep 300"));
        for id in [safe, low[0], low[1]] {
            reaches(client, id, "RUNNING");
        }
        let narrow = client.sbatch(&["-n1", "-t5", "-p", "urgent"], "sleep 300");
        reaches(client, narrow, "RUNNING");
        let wide = client.sbatch(&["-n3", "-t5", "-p", "urgent"], "exit 0");
        eventually("the scheduler has considered the job", || {
            let reason = client.job(wide).get("Reason").to_owned();
            if reason == "Resources" { Ok(()) } else { Err(reason) }
        });
        let mut states = low.map(|id| client.job(id).get("JobState").to_owned());
        states.sort();
        assert_eq!(states, ["PREEMPTED", "RUNNING"]);
        assert_eq!(client.job(safe).get("JobState"), "RUNNING");
        cancel(client, &[wide, narrow, safe, low[0], low[1]]);
        cluster.wait_idle();
    });
}

#[test]
fn preempted_job_is_requeued_if_allowed() {
    each_release(&shape("REQUEUE"), |cluster, client| {
        let body = "[ ${SLURM_RESTART_COUNT:-0} = 1 ] || sleep 300";
        let again = client.sbatch(&["-n2", "-t5", "--requeue"], body);
        let once = client.sbatch(&["-n2", "-t5", "--no-requeue"], "sleep 300");
        for id in [again, once] {
            reaches(client, id, "RUNNING");
        }
        let high = client.sbatch(&["-n4", "-t5", "-p", "urgent"], "exit 0");
        assert_eq!(ended(client, high).get("JobState"), "COMPLETED");
        assert_eq!(ended(client, once).get("JobState"), "PREEMPTED");
        let waits = client.job(again);
        assert_eq!(waits.get("Restarts"), "1");
        // Slurm delays a requeued job by two minutes.
        cancel(client, &[again]);
        cluster.wait_idle();
    });
}

#[test]
fn preempted_job_gets_its_grace_time() {
    let shape = shape("CANCEL").partition("PartitionName=patient Nodes=ALL GraceTime=600");
    each_release(&shape, |cluster, client| {
        let reported = cluster.work().join("told");
        fs::remove_file(&reported).unwrap_or_default();
        let task = "trap 'echo step >> told' TERM; echo ready >> told; while :; do sleep 0.1; done";
        let script = format!(
            "trap 'echo script >> told' TERM\nsrun -n1 bash -c \"{task}\" &\nwhile :; do wait; done"
        );
        let low = client.sbatch(&["-n4", "-t60", "-p", "patient"], &script);
        assert_eq!(first_text(&reported), "ready\n");
        let high = client.sbatch(&["-n4", "-t5", "-p", "urgent"], "exit 0");
        eventually("its step is warned, and its script is not", || {
            let text = fs::read_to_string(&reported).unwrap_or_default();
            // A freshly forked child of the shell may run the trap too.
            let warned = text.starts_with("ready\nstep\n") && !text.contains("script");
            if warned { Ok(()) } else { Err(text) }
        });
        let warned = client.job(low);
        assert_eq!(warned.get("JobState"), "RUNNING");
        assert_eq!(unix_time(&warned, "EndTime") - unix_time(&warned, "PreemptTime"), 600);
        cancel(client, &[low]);
        assert_eq!(ended(client, high).get("JobState"), "COMPLETED");

        // A short grace time is left to expire.
        let low = client.sbatch(&["-n4", "-t5", "-p", "kind"], "sleep 300");
        reaches(client, low, "RUNNING");
        let high = client.sbatch(&["-n4", "-t5", "-p", "urgent"], "exit 0");
        let gone = ended(client, low);
        assert_eq!(gone.get("JobState"), "PREEMPTED");
        assert!(
            unix_time(&gone, "EndTime") - unix_time(&client.job(high), "SubmitTime") >= 5,
            "{gone:?}"
        );
        assert_eq!(ended(client, high).get("JobState"), "COMPLETED");
        cluster.wait_idle();
    });
}

#[test]
fn exempt_time_delays_preemption() {
    let shape = shape("CANCEL").line("PreemptExemptTime=00:00:08");
    each_release(&shape, |cluster, client| {
        let low = client.sbatch(&["-n4", "-t5"], "sleep 300");
        let runs = reaches(client, low, "RUNNING");
        assert_eq!(unix_time(&runs, "PreemptEligibleTime") - unix_time(&runs, "StartTime"), 8);
        let high = client.sbatch(&["-n4", "-t5", "-p", "urgent"], "exit 0");
        let gone = ended(client, low);
        assert_eq!(gone.get("JobState"), "PREEMPTED");
        assert!(unix_time(&gone, "EndTime") - unix_time(&gone, "StartTime") >= 8, "{gone:?}");
        assert_eq!(ended(client, high).get("JobState"), "COMPLETED");
        cluster.wait_idle();
    });
}

/// Appends to the file `ticks` until the file `go` exists.
const TICKS: &str = "while [ ! -e go ]; do echo x >> ticks; sleep 0.1; done";

/// Preemption by suspension, for which Slurm requires `OverSubscribe=FORCE:1` on the partitions.
fn suspending() -> ClusterSpec {
    ClusterSpec::small()
        .nodes(1)
        .line("PreemptType=preempt/partition_prio")
        .line("PreemptMode=SUSPEND,GANG")
        .partition("PartitionName=low Nodes=ALL OverSubscribe=FORCE:1")
        .partition("PartitionName=urgent Nodes=ALL PriorityTier=9 OverSubscribe=FORCE:1")
}

fn ticks(cluster: &Cluster) -> PathBuf {
    cluster.work().join("ticks")
}

fn clean(cluster: &Cluster) {
    for name in ["go", "ticks"] {
        fs::remove_file(cluster.work().join(name)).unwrap_or_default();
    }
}

#[test]
fn preempted_job_is_suspended_and_resumed() {
    each_release(&suspending(), |cluster, client| {
        let low = client.sbatch(&["-n4", "-t5", "-p", "low", "--mem=100"], TICKS);
        grows(&ticks(cluster));
        let high = client.sbatch(&["-n3", "-t5", "-p", "urgent", "--mem=100"], "sleep 300");
        reaches(client, high, "RUNNING");
        let suspended = reaches(client, low, "SUSPENDED");
        assert_eq!((suspended.get("PreemptTime"), suspended.get("Restarts")), ("None", "0"));
        assert_ne!(suspended.get("Priority"), "0");
        stops_growing(&ticks(cluster));
        let equal = client.sbatch(&["-n1", "-t5", "-p", "low", "--mem=100"], "exit 0");
        // A suspended job keeps its memory, so this one does not fit.
        let large = client.sbatch(&["-n1", "-t5", "-p", "urgent", "--mem=3900"], "exit 0");
        std::thread::sleep(std::time::Duration::from_secs(2));
        assert_eq!(client.job(equal).get("JobState"), "PENDING");
        assert_eq!(client.job(large).get("JobState"), "PENDING");
        cancel(client, &[high, large]);
        reaches(client, low, "RUNNING");
        grows(&ticks(cluster));
        fs::write(cluster.work().join("go"), "").expect("write the file");
        assert_eq!(ended(client, low).get("JobState"), "COMPLETED");
        assert_eq!(ended(client, equal).get("JobState"), "COMPLETED");
        clean(cluster);
        cluster.wait_idle();
    });
}

#[test]
fn suspension_survives_failover() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let cluster = Cluster::start(&suspending().controllers(3));
    let client = alice(&cluster);
    let low = client.sbatch(&["-n4", "-t5", "-p", "low", "--mem=100"], TICKS);
    grows(&ticks(&cluster));
    let high = client.sbatch(&["-n4", "-t5", "-p", "urgent", "--mem=100"], "sleep 300");
    reaches(&client, high, "RUNNING");
    let leader = cluster.wait_leader();
    cluster.kill(&leader);
    cluster.wait_leader();
    reaches(&client, low, "SUSPENDED");
    stops_growing(&ticks(&cluster));
    cancel(&client, &[high]);
    reaches(&client, low, "RUNNING");
    grows(&ticks(&cluster));
    cluster.start_daemon(&leader);
    fs::write(cluster.work().join("go"), "").expect("write the file");
    assert_eq!(ended(&client, low).get("JobState"), "COMPLETED");
    cluster.assert_healthy();
}

#[test]
fn the_rules_are_shown() {
    each_release(&shape("REQUEUE"), |cluster, client| {
        let rules = client.run("scontrol", &["show", "config"]).ok();
        let rule = |name: &str| {
            let line = rules.lines().find(|line| line.starts_with(name)).unwrap_or_default();
            line.split_once('=').map(|(_, value)| value.trim().to_owned()).unwrap_or_default()
        };
        assert_eq!(
            ["PreemptMode", "PreemptType", "PreemptExemptTime"].map(rule),
            ["REQUEUE", "preempt/partition_prio", "00:00:00"]
        );
        let shown = |name: &str| {
            let text = client.run("scontrol", &["show", "partition", name]).ok();
            let record = Record::parse(&text);
            (record.get("PreemptMode").to_owned(), record.get("GraceTime").to_owned())
        };
        assert_eq!(shown("main"), ("REQUEUE".into(), "0".into()));
        assert_eq!(shown("safe"), ("OFF".into(), "0".into()));
        assert_eq!(shown("kind"), ("REQUEUE".into(), "5".into()));
        cluster.wait_idle();
    });
}

/// Skipped against Slurm, which needs slurmdbd for QOS.
#[test]
fn qos_preempts() {
    if against_slurm() {
        return skip("tests FLURM only");
    }
    let qos = "QOS - normal\nQOS - urgent:Preempt=normal:Priority=10\n\
               QOS - safe:PreemptMode=within,cancel\n\
               QOS - modest:Preempt=safe:PreemptMode=priority,cancel\n\
               Cluster - 'try':Fairshare=1:QOS='normal,urgent,safe,modest'\n\
               Parent - 'root'\nUser - 'backup':DefaultAccount='root':Fairshare=1\n";
    let shape = ClusterSpec::small()
        .nodes(1)
        .line("AccountingStorageEnforce=associations,qos")
        .line("PreemptType=preempt/qos")
        .line("PreemptMode=CANCEL");
    let write = |dir: &std::path::Path| {
        fs::write(dir.join("associations.conf"), qos).expect("write the file");
    };
    each_release_on(Cluster::prepared(&shape, write), |cluster, client| {
        let safe = client.sbatch(&["-n2", "-t5", "--qos=safe"], "sleep 300");
        let low = client.sbatch(&["-n2", "-t5"], "sleep 300");
        for id in [safe, low] {
            reaches(client, id, "RUNNING");
        }
        let high = client.sbatch(&["-n2", "-t5", "--qos=urgent"], "exit 0");
        assert_eq!(ended(client, high).get("JobState"), "COMPLETED");
        assert_eq!(ended(client, low).get("JobState"), "PREEMPTED");
        assert_eq!(client.job(safe).get("JobState"), "RUNNING");
        // With `within` or `priority` in `PreemptMode`, only a job of higher priority preempts.
        let root = cluster.client().release(client.of_release());
        for (qos, victim) in [("--qos=safe", safe), ("--qos=modest", 0)] {
            let victim = if victim > 0 {
                victim
            } else {
                client.sbatch(&["-n2", "--qos=safe"], "sleep 600")
            };
            reaches(client, victim, "RUNNING");
            let preemptor = client.sbatch(&["-n4", "-t5", qos], "exit 0");
            eventually("the scheduler has considered the job", || {
                let reason = client.job(preemptor).get("Reason").to_owned();
                if reason == "Resources" { Ok(()) } else { Err(reason) }
            });
            assert_eq!(client.job(victim).get("JobState"), "RUNNING");
            let job = format!("JobId={preemptor}");
            root.run("scontrol", &["update", &job, "Priority=4294901900"]).ok();
            assert_eq!(ended(client, preemptor).get("JobState"), "COMPLETED");
            assert_eq!(ended(client, victim).get("JobState"), "PREEMPTED");
        }
        cluster.wait_idle();
    });
}
