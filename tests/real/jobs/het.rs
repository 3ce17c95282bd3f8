//! Heterogeneous jobs: several components submitted, started, changed and ended as one.

use std::collections::BTreeMap;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, ClusterSpec, Record, eventually, skip};

use crate::{alice, each_release, first_text};

fn shape() -> ClusterSpec {
    // Slurm starts heterogeneous jobs only through backfill.
    ClusterSpec::small().nodes(3).line("SchedulerParameters=bf_interval=1")
}

/// Sorted squeue lines, one per component.
fn queue(client: &Client, id: u32, format: &str) -> Vec<String> {
    let id = id.to_string();
    let text = client.run("squeue", &["-h", "-t", "all", "-o", format, "-j", &id]).ok();
    let mut lines: Vec<String> = text.lines().map(|line| line.trim().to_owned()).collect();
    lines.sort();
    lines
}

/// Waits until all `count` components are in `state`.
#[track_caller]
fn wait_state(client: &Client, id: u32, state: &str, count: u32) {
    let wanted: Vec<String> = (0..count).map(|offset| format!("{id}+{offset} {state}")).collect();
    eventually(&format!("{id} is {state}"), || {
        let shown = queue(client, id, "%i %T");
        if shown == wanted { Ok(()) } else { Err(shown) }
    });
}

#[test]
fn components_start_together_and_know_of_each_other() {
    each_release(&shape(), |cluster, client| {
        let names = "env | grep '_HET_GROUP_\\|SLURM_HET_SIZE' | sort > env.$SLURM_JOB_ID.tmp
            mv env.$SLURM_JOB_ID.tmp env.$SLURM_JOB_ID; sleep 600";
        let options = ["-Jmixed", "-n1", "-wn1", ":", "-n2", "-N2", "-wn[2-3]"];
        let id = client.sbatch(&options, names);
        wait_state(client, id, "RUNNING", 2);
        let text = first_text(&cluster.work().join(format!("env.{id}")));
        let reported: BTreeMap<&str, &str> =
            text.lines().filter_map(|l| l.split_once('=')).collect();
        let component = (id + 1).to_string();
        let wanted = [
            ("SLURM_HET_SIZE", "2"),
            ("SLURM_JOB_ID_HET_GROUP_0", &id.to_string()),
            ("SLURM_JOB_ID_HET_GROUP_1", &component),
            ("SLURM_JOB_NODELIST_HET_GROUP_0", "n1"),
            ("SLURM_JOB_NODELIST_HET_GROUP_1", "n[2-3]"),
            ("SLURM_JOB_NUM_NODES_HET_GROUP_1", "2"),
            ("SLURM_TASKS_PER_NODE_HET_GROUP_1", "1(x2)"),
            ("SLURM_JOB_NAME_HET_GROUP_1", "mixed"),
            ("SLURM_JOB_PARTITION_HET_GROUP_1", reported["SLURM_JOB_PARTITION_HET_GROUP_0"]),
        ];
        for (name, value) in wanted {
            assert_eq!(reported.get(name), Some(&value), "{name}: {text}");
        }
        let shown = client.run("scontrol", &["show", "job", &id.to_string()]).ok();
        let shown = Record::parse_all(&shown);
        assert_eq!(shown.len(), 2);
        assert_eq!(shown[1].get("HetJobId"), id.to_string());
        assert_eq!(shown[1].get("HetJobOffset"), "1");
        assert_eq!(shown[1].get("HetJobIdSet"), format!("{id}-{component}"));
        assert_eq!(shown[1].get("StartTime"), shown[0].get("StartTime"));
        client.run("scancel", &[&id.to_string()]).ok();
        wait_state(client, id, "CANCELLED", 2);
        cluster.wait_idle();
    });
}

#[test]
fn no_component_starts_before_all_can() {
    each_release(&shape(), |cluster, client| {
        let blocker = client.sbatch(&["--exclusive", "-wn3"], "sleep 600");
        crate::reaches(client, blocker, "RUNNING");
        let id = client.sbatch(&["-wn1", ":", "-wn3"], "exit 0");
        eventually("the components have a pending reason", || {
            let shown = queue(client, id, "%i %T %r");
            let waits = |line: &String| line.contains(" PENDING ") && !line.ends_with(" None");
            if shown.len() == 2 && shown.iter().all(waits) { Ok(()) } else { Err(shown) }
        });
        client.run("scancel", &[&blocker.to_string()]).ok();
        wait_state(client, id, "COMPLETED", 2);
        cluster.wait_idle();
    });
}

#[test]
fn a_job_is_held_released_requeued_and_cancelled_as_a_whole() {
    each_release(&shape(), |cluster, client| {
        let id = client.sbatch(&["-H", "-n1", ":", "-H", "-n1"], "sleep 600");
        wait_state(client, id, "PENDING", 2);
        let name = id.to_string();
        let part = client.run("scancel", &[&format!("{id}+1")]).refused();
        let words = "Operation not permitted on individual component of heterogeneous job";
        assert!(part.contains(words), "{part}");
        client.run("scontrol", &["release", &name]).ok();
        wait_state(client, id, "RUNNING", 2);
        client.run("scancel", &[&format!("{id}+1")]).ok();
        eventually("one component is cancelled", || {
            let shown = queue(client, id, "%i %T");
            let wanted = [format!("{id}+0 RUNNING"), format!("{id}+1 CANCELLED")];
            if shown == wanted { Ok(()) } else { Err(shown) }
        });
        client.run("scontrol", &["requeuehold", &name]).ok();
        wait_state(client, id, "PENDING", 2);
        if !against_slurm() {
            // Slurm delays a requeued job by two minutes.
            client.run("scontrol", &["release", &name]).ok();
            wait_state(client, id, "RUNNING", 2);
        }
        client.run("scancel", &[&name]).ok();
        wait_state(client, id, "CANCELLED", 2);
        cluster.wait_idle();
    });
}

#[test]
fn invalid_hetjobs_are_refused() {
    each_release(&shape(), |_, client| {
        let refused = |options: &[&str]| client.try_sbatch(options, "exit 0").refused();
        let array = refused(&["-n1", ":", "--array=1-2", "-n1"]);
        assert!(array.contains("Invalid job array specification"), "{array}");
        if !against_slurm() {
            // Slurm accepts the job and leaves it pending forever.
            let never = refused(&["-n1", ":", "--mem=900G"]);
            assert!(never.contains("Requested node configuration is not available"), "{never}");
        }
        let none = client.run("squeue", &["-h"]).ok();
        assert_eq!(none, "", "a part of a refused job is left");
    });
}

#[test]
fn salloc_waits_for_all_components_and_srun_runs_in_the_first() {
    each_release(&shape(), |cluster, client| {
        let body = "echo $SLURM_HET_SIZE $SLURM_JOB_ID_HET_GROUP_1; srun -n1 hostname -s >/dev/null \
            && echo ran";
        let options = ["-n1", "-wn1", ":", "-n1", "-wn2", "sh", "-c", body];
        let ran = client.run("salloc", &options);
        let out = ran.ok();
        assert!(out.starts_with("2 "), "{out}");
        assert!(out.contains("ran"), "{out}");
        settled(cluster);
        let refusal = client.run("salloc", &["-I", "-n1", ":", "-n1", "true"]).refused();
        assert!(refusal.contains("Job can not start immediately"), "{refusal}");
    });
}

/// Prints a task's rank, node index, job ID and node name.
const PRINT_RANK: &str = "echo $SLURM_PROCID $SLURM_NODEID $SLURM_JOB_ID $SLURMD_NODENAME";

fn sorted(text: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = text.lines().collect();
    lines.sort_unstable();
    lines
}

#[test]
fn a_step_runs_in_the_components_that_it_names() {
    each_release(&shape(), |cluster, client| {
        let body = format!(
            "echo $SLURM_JOB_ID
            srun --het-group=0,1 sh -c '{PRINT_RANK}' | sort
            srun --het-group=1 -n1 -N1 -wn3 sh -c 'echo $SLURM_STEP_ID $SLURMD_NODENAME'"
        );
        let options = ["-n1", "-wn1", ":", "-n2", "-N2", "-wn[2-3]", "sh", "-c", &body];
        let out = client.run("salloc", &options).ok();
        let id = out.lines().next().unwrap_or_default();
        let places = ["0 0", "1 1", "2 2"].into_iter().zip(["n1", "n2", "n3"]);
        let mut wanted = vec![id.to_owned()];
        wanted.extend(places.map(|(place, node)| format!("{place} {id} {node}")));
        wanted.push("1 n3".into());
        assert_eq!(out.lines().collect::<Vec<_>>(), wanted);
        settled(cluster);
    });
}

#[test]
fn srun_starts_different_programs_in_components_of_its_own() {
    each_release(&shape(), |cluster, client| {
        let second = format!("{PRINT_RANK}; exit 3");
        let options = [
            "-l", "-n1", "-wn1", "sh", "-c", PRINT_RANK, ":", "-l", "-n2", "-wn2", "sh", "-c",
            &second,
        ];
        let ran = client.run("srun", &options);
        assert_eq!(ran.status, 3, "{}", ran.err);
        let places: Vec<String> = sorted(&ran.out)
            .iter()
            .map(|line| line.split(' ').enumerate().filter(|(at, _)| *at != 3).map(|(_, w)| w))
            .map(|words| words.collect::<Vec<_>>().join(" "))
            .collect();
        assert_eq!(places, ["0: 0 0 n1", "1: 1 1 n2", "2: 2 1 n2"]);
        settled(cluster);
    });
}

/// Waits until the cluster is idle, unless it runs Slurm.
fn settled(cluster: &Cluster) {
    if !against_slurm() {
        cluster.wait_idle();
    }
}

#[test]
fn components_are_addressed_by_offset() {
    each_release(&shape(), |cluster, client| {
        let id = client.sbatch(&["-H", "-n1", "-t9", ":", "-H", "-n1", "-t9"], "exit 0");
        let update = |name: &str, what: &str| {
            client.run("scontrol", &["update", &format!("JobId={name}"), what])
        };
        update(&format!("{id}+1"), "TimeLimit=5").ok();
        assert_eq!(queue(client, id, "%i %l"), [format!("{id}+0 9:00"), format!("{id}+1 5:00")]);
        update(&format!("{id}+0"), "TimeLimit=4").ok();
        assert_eq!(queue(client, id, "%i %l"), [format!("{id}+0 4:00"), format!("{id}+1 5:00")]);
        update(&id.to_string(), "TimeLimit=3").ok();
        assert_eq!(queue(client, id, "%i %l"), [format!("{id}+0 3:00"), format!("{id}+1 3:00")]);
        let one = client.run("scontrol", &["show", "job", &format!("{id}+1")]).ok();
        assert_eq!(Record::parse_all(&one).len(), 1, "{one}");
        client.run("scancel", &[&format!("{id}+0")]).ok();
        wait_state(client, id, "CANCELLED", 2);
        let other = client.sbatch(&["-H"], "exit 0");
        let none = update(&format!("{other}+1"), "TimeLimit=3").refused();
        assert!(none.contains("Invalid job id specified"), "{none}");
        client.run("scancel", &[&other.to_string()]).ok();
        settled(cluster);
    });
}

#[test]
fn components_start_together_under_a_new_leader_and_outlive_the_old_one() {
    if against_slurm() {
        return skip("needs replicated controllers");
    }
    let cluster = Cluster::start(&shape().controllers(3));
    let client = &alice(&cluster);
    let id = client.sbatch(&["-wn1", ":", "-wn[2-3]", "-N2"], "sleep 600");
    wait_state(client, id, "RUNNING", 2);
    let waits = client.sbatch(&["--exclusive", "-wn1", ":", "--exclusive", "-wn2"], "echo ran");
    let leader = cluster.wait_leader();
    cluster.kill(&leader);
    wait_state(client, id, "RUNNING", 2);
    wait_state(client, waits, "PENDING", 2);
    client.run("scancel", &[&id.to_string()]).ok();
    wait_state(client, id, "CANCELLED", 2);
    wait_state(client, waits, "COMPLETED", 2);
    cluster.start_daemon(&leader);
    cluster.wait_idle();
    cluster.assert_no_panic();
}

#[test]
fn a_step_has_several_components_in_a_job_that_has_none() {
    each_release(&shape(), |cluster, client| {
        let line = "srun -l -n1 sh -c 'echo $SLURM_JOB_NODELIST/$SLURMD_NODENAME' : \
            -n1 sh -c 'echo second/$SLURMD_NODENAME; exit 3'; echo \"it gave $?\"";
        let ran = client.run("salloc", &["-N2", "sh", "-c", line]);
        let mut lines: Vec<&str> = ran.out.lines().map(str::trim).collect();
        lines.sort_unstable();
        assert_eq!(lines, ["0: n[1-2]/n1", "1: second/n2", "it gave 3"], "{ran:?}");
        let body = "srun -n1 sleep 300 : -n1 sleep 300";
        let id = client.sbatch(&["-N2", "-o", "/dev/null"], body);
        let steps = || {
            let text = client.run("squeue", &["-h", "-s", "-o", "%i %N"]).ok();
            // From 24.11 on squeue leaves the component out.
            let plain = |line: &str| line.trim().replace("+0 ", " ").replace("+1 ", " ");
            let mut steps: Vec<String> = text.lines().map(plain).collect();
            steps.sort();
            steps
        };
        let wanted = [format!("{id}.0 n1"), format!("{id}.0 n2"), format!("{id}.batch n1")];
        eventually("both components are shown", || {
            let shown = steps();
            if shown == wanted { Ok(()) } else { Err(shown) }
        });
        client.run("scancel", &[&format!("{id}.0")]).ok();
        crate::ended(client, id);
        cluster.wait_idle();
    });
}
