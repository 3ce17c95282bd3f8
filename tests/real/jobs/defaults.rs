//! Site-wide and per-partition defaults and limits for jobs.

use std::time::Duration;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, ClusterSpec, eventually, eventually_within, skip};

use crate::execution::programs::prepared;
use crate::scheduling::gres::{prepare, with_devices};
use crate::{each_release, each_release_on, ended, first_text, reaches};

/// Cancels a job and waits until the cluster is idle.
fn cancel(cluster: &Cluster, client: &Client, id: u32) {
    client.run("scancel", &[&id.to_string()]).ok();
    ended(client, id);
    cluster.wait_idle();
}

#[test]
fn partition_defaults_per_gpu_apply() {
    let shape = with_devices()
        .line("SelectTypeParameters=CR_CPU_Memory")
        .line("DefCpuPerGPU=1")
        .partition("PartitionName=large Nodes=n[1-2] DefCpuPerGPU=2 DefMemPerGPU=100");
    each_release_on(Cluster::prepared(&shape, prepare), |cluster, client| {
        let root = cluster.client().release(client.of_release());
        let got = |options: &[&str]| {
            let id = client.sbatch(&[&["-t5", "-o", "/dev/null"], options].concat(), "sleep 300");
            let record = reaches(client, id, "RUNNING");
            let tres = record.find("AllocTRES").unwrap_or_else(|| record.get("TRES")).to_owned();
            let memory = tres.split(',').find_map(|part| part.strip_prefix("mem="));
            cancel(cluster, client, id);
            (record.get("NumCPUs").to_owned(), memory.unwrap_or_default().to_owned())
        };
        let large = |options: &[&str]| got(&[&["-p", "large", "--gpus=1"], options].concat());
        let is = |cpus: &str, memory: &str| (cpus.to_owned(), memory.to_owned());
        assert_eq!(got(&["--gpus=2"]), is("2", "200M"), "the cluster's, and 100 MB a CPU");
        assert_eq!(large(&[]), is("2", "100M"));
        assert_eq!(large(&["--mem=30"]), is("2", "30M"));
        assert_eq!(large(&["-c3"]), is("3", "100M"));
        assert_eq!(large(&["--cpus-per-gpu=1"]), is("1", "100M"));
        assert_eq!(got(&["-p", "large"]), is("1", "100M"), "it has no GPU");
        let change = |text: &str| {
            let text = format!("JobDefaults={text}");
            root.run("scontrol", &["update", "PartitionName=large", &text])
        };
        change("DefCpuPerGPU=3").ok();
        // Slurm shows the change at once but applies it only after a restart.
        assert!(against_slurm() || large(&[]) == is("3", "300M"));
        let shown = client.run("scontrol", &["show", "partition", "large"]).ok();
        assert!(shown.contains("JobDefaults=DefCpuPerGPU=3\n"), "{shown}");
        let rejection = change("DefCpuPerDisk=3").refused();
        assert!(rejection.contains("Invalid JobDefaults specification"), "{rejection}");
        change("DefCpuPerGPU=2,DefMemPerGPU=100").ok();
    });
}

#[test]
fn batch_jobs_are_queued_again_by_their_exit_code() {
    let shape = ClusterSpec::small().line("RequeueExit=3-4,9").line("RequeueExitHold=20");
    each_release(&shape, |cluster, client| {
        let body = "if [ ${SLURM_RESTART_COUNT:-0} = 0 ]; then exit 4; else exit 5; fi";
        let again = client.sbatch(&["--requeue", "-o", "/dev/null"], body);
        // Slurm delays a requeued job by two minutes.
        let record = eventually_within(Duration::from_secs(300), "it runs again", || {
            let record = client.job(again);
            if record.get("JobState") == "FAILED" { Ok(record) } else { Err(record) }
        });
        assert_eq!((record.get("Restarts"), record.get("ExitCode")), ("1", "5:0"));
        // Documented behaviour that Slurm 22.05 does not implement.
        if !against_slurm() {
            let never = client.sbatch(&["--no-requeue", "-o", "/dev/null"], "exit 4");
            assert_eq!(ended(client, never).get("Restarts"), "0");
        }
        let held = client.sbatch(&["--requeue", "-o", "/dev/null"], "exit 20");
        eventually("the job is held", || {
            let record = client.job(held);
            let state = (record.get("JobState"), record.get("Reason"));
            let wanted = ("SPECIAL_EXIT", "JobHeldUser");
            if state == wanted { Ok(()) } else { Err(record) }
        });
        cancel(cluster, client, held);
    });
}

#[test]
fn jobs_go_to_the_alternate_of_a_partition_that_takes_none() {
    let shape = ClusterSpec::small()
        .partition("PartitionName=old Nodes=n1 State=DRAIN Alternate=older")
        .partition("PartitionName=older Nodes=n1 State=INACTIVE Alternate=main")
        .partition("PartitionName=closed Nodes=n1 State=DRAIN");
    each_release(&shape, |cluster, client| {
        let job = client.sbatch(&["-p", "old", "-o", "/dev/null"], "exit 0");
        let record = ended(client, job);
        assert_eq!((record.get("JobState"), record.get("Partition")), ("COMPLETED", "main"));
        let rejection = client.try_sbatch(&["-p", "closed"], "exit 0").refused();
        assert!(rejection.contains("Required partition not available"), "{rejection}");
        cluster.wait_idle();
    });
}

#[test]
fn max_step_count_and_max_tasks_per_node_are_enforced() {
    let shape = ClusterSpec::small().line("MaxStepCount=2").line("MaxTasksPerNode=3");
    each_release(&shape, |cluster, client| {
        let line = "srun -N1 -O -n4 true; srun -N1 -n3 true && srun -n1 true; srun -n1 true";
        let ran = client.run("salloc", &["-N1", "-n4", "sh", "-c", line]);
        for text in ["Task count specification invalid", "Step limit reached for this job"] {
            assert!(ran.err.contains(text), "{text}: {ran:?}");
        }
        assert_eq!(ran.err.matches("error: Unable to create step").count(), 2, "{ran:?}");
        cluster.wait_idle();
    });
}

#[test]
fn leader_runs_primary_on_prog() {
    if against_slurm() {
        return skip("Slurm runs the program only when a backup takes over");
    }
    let shape = ClusterSpec::small().line("SlurmctldPrimaryOnProg=FOLDER/on");
    let writes = "echo $0 | sed 's,.*/,,' > WORK/leads";
    let cluster = prepared(&shape, &[("on", writes)]);
    assert_eq!(first_text(&cluster.work().join("leads")), "on\n");
}

#[test]
fn jobs_get_no_cores_that_are_kept_for_the_system() {
    let shape = ClusterSpec::small().nodes(1).node_words("CPUSpecList=0,2");
    each_release(&shape, |cluster, client| {
        let node = client.node("n1");
        let seen = ["CPUEfctv", "CoreSpecCount", "CPUSpecList"].map(|key| node.get(key));
        assert_eq!(seen, ["2", "2", "0,2"]);
        let job = client.sbatch(&["-n2", "-t5", "-o", "/dev/null"], "sleep 300");
        reaches(client, job, "RUNNING");
        let shown = client.run("scontrol", &["-d", "show", "job", &job.to_string()]).ok();
        assert!(shown.contains("CPU_IDs=1,3 "), "{shown}");
        let rejection = client.try_sbatch(&["-n3"], "exit 0").refused();
        assert!(rejection.contains("Requested node configuration is not available"), "{rejection}");
        cancel(cluster, client, job);
    });
}
