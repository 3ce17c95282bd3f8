//! The counts that the controller derives from a job's options and its partition.

use std::fs;
use std::path::Path;

use flurm_tests::{Client, Cluster, ClusterSpec, Release, eventually};

use crate::scheduling::gres::{prepare, with_devices};
use crate::{ended, reaches, with_releases};

fn words(options: &str) -> Vec<&str> {
    options.split(' ').collect()
}

/// Runs a job, and checks that `scontrol -d show job` has each word of `expected`.
#[track_caller]
fn assert_runs_with(cluster: &Cluster, client: &Client, options: &str, expected: &str) {
    let id = client.sbatch(&words(options), "sleep 300");
    reaches(client, id, "RUNNING");
    let shown = client.run("scontrol", &["-d", "show", "job", &id.to_string()]).ok();
    for word in words(expected) {
        assert!(shown.split_whitespace().any(|it| it == word), "{options}: no {word} in {shown}");
    }
    client.run("scancel", &[&id.to_string()]).ok();
    ended(client, id);
    cluster.wait_idle();
}

#[test]
fn partition_memory_limits_add_cpus_or_keep_the_job_pending() {
    let shape = ClusterSpec::small()
        .partition("PartitionName=cpu Nodes=ALL MaxMemPerCPU=100")
        .partition("PartitionName=node Nodes=ALL MaxMemPerNode=200");
    with_releases(&[Release::V26_05], Cluster::start(&shape), |cluster, client| {
        for (options, expected) in [
            ("-p cpu --mem=300", "NumCPUs=3 ReqTRES=cpu=1,mem=300M,node=1,billing=1"),
            ("-p cpu -n2 --mem-per-cpu=150", "NumCPUs=4 CPUs/Task=2 MinMemoryCPU=75M"),
            ("-p node,cpu --mem=300", "Partition=cpu NumCPUs=3"),
        ] {
            assert_runs_with(cluster, client, options, expected);
        }
        let id = client.sbatch(&words("-p node --mem=300"), "true");
        eventually("the job waits for a higher limit", || {
            let record = client.job(id);
            if record.get("Reason") == "MaxMemPerLimit" { Ok(()) } else { Err(record) }
        });
        client.run("scontrol", &["update", &format!("job={id}"), "MinMemoryNode=200"]).ok();
        assert_eq!(ended(client, id).get("JobState"), "COMPLETED");
    });
}

#[test]
fn cpus_per_gpu_adds_no_tasks_nodes_or_gpus() {
    let cluster = Cluster::prepared(&with_devices(), prepare);
    with_releases(&[Release::V26_05], cluster, |cluster, client| {
        for (options, [nodes, cpus, gpus]) in [
            ("-N2 --ntasks-per-node=1 --gpus-per-node=tesla:1 --cpus-per-gpu=3", [2, 6, 2]),
            ("-N1 --ntasks-per-node=2 --gres=gpu:tesla:2 --cpus-per-gpu=2", [1, 4, 2]),
            ("--ntasks-per-node=1 --gres=gpu:tesla:1 --cpus-per-gpu=2", [1, 2, 1]),
            ("--ntasks-per-gpu=1 --gpus=tesla:1 --cpus-per-gpu=4", [1, 4, 1]),
        ] {
            let expected = format!(
                "NumNodes={nodes} NumCPUs={cpus} NumTasks={gpus} JOB_GRES=gpu:tesla:{gpus}"
            );
            assert_runs_with(cluster, client, options, &expected);
        }
    });
}

#[test]
fn shards_are_requested_by_gpu_type_or_per_task() {
    let shape = ClusterSpec::small().line("GresTypes=gpu,shard");
    let shape = shape.node_words("Gres=gpu:tesla:2,gpu:kepler:2,shard:8");
    let with_shards = |dir: &Path| {
        prepare(dir);
        let text = fs::read_to_string(dir.join("gres.conf")).unwrap();
        fs::write(dir.join("gres.conf"), text.replace("craynet Count=3", "shard Count=8")).unwrap();
    };
    with_releases(&[Release::V26_05], Cluster::prepared(&shape, with_shards), |cluster, client| {
        for (options, expected) in [
            ("--gres=shard:kepler:1", "GRES=shard:1(0/2,0/2,1/2,0/2)"),
            ("-n2 --tres-per-task=gres/shard:1", "NumTasks=2 JOB_GRES=shard:2"),
        ] {
            assert_runs_with(cluster, client, options, expected);
        }
    });
}

#[test]
fn unimplemented_option_values_are_refused() {
    with_releases(&[Release::V26_05], Cluster::start(&ClusterSpec::small()), |cluster, client| {
        let refusal = client.try_sbatch(&["--requeue=expedite"], "true").refused();
        assert!(refusal.contains("Requested operation not supported"), "{refusal}");
        assert_runs_with(cluster, client, "--spread-segments", "NumNodes=1");
        assert_runs_with(cluster, client, "--nodes=1,2", "NumNodes=2");
    });
}

#[test]
fn a_node_count_list_gets_its_largest_count_that_fits() {
    with_releases(
        &[Release::V26_05],
        Cluster::start(&ClusterSpec::small().nodes(3)),
        |cluster, client| {
            for (list, count) in [("-N1,3", "3\n"), ("-N1,4", "1\n"), ("-N2-8:2", "2\n")] {
                assert_eq!(client.run("salloc", &[list, "printenv", "SLURM_NNODES"]).ok(), count);
                cluster.wait_idle();
            }
            client.try_sbatch(&["-N1,4", "-n5"], "true").refused();
        },
    );
}
