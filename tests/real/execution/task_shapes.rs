//! The ranks, task counts and GPUs that scripts and tasks find in their environment.

use flurm_tests::{Client, Cluster, ClusterSpec};

use crate::scheduling::gres::{prepare, with_devices};
use crate::{each_release, each_release_on, ended, first_text};

/// Runs a batch job and returns the words of its output.
fn output(cluster: &Cluster, client: &Client, options: &str, script: &str) -> String {
    let id = client.sbatch(&options.split(' ').collect::<Vec<_>>(), script);
    ended(client, id);
    let text = first_text(&cluster.work().join(format!("slurm-{id}.out")));
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn a_batch_scripts_tasks_per_node_are_balanced() {
    let shape =
        ClusterSpec::small().cpus(16).node_words("Sockets=2 CoresPerSocket=4 ThreadsPerCore=2");
    each_release(&shape.line("SelectTypeParameters=CR_Core_Memory"), |cluster, client| {
        for (options, expected) in [
            ("-N2 --ntasks-per-node=4 --exclusive", "4(x2)"),
            ("-N2 --ntasks-per-node=2 -c4 --exclusive", "2(x2)"),
            ("-N2 --ntasks-per-node=3", "3(x2)"),
            ("-N2 -n4 --exclusive", "2(x2)"),
        ] {
            let found = output(cluster, client, options, "echo $SLURM_TASKS_PER_NODE");
            assert_eq!(found, expected, "{options}");
        }
    });
}

#[test]
fn the_components_of_a_step_share_one_range_of_ranks() {
    each_release(&ClusterSpec::small(), |cluster, client| {
        let script = "srun -N1 -n1 printenv SLURM_PROCID : -N1 -n2 printenv SLURM_PROCID | sort";
        assert_eq!(output(cluster, client, "-N2 --exclusive", script), "0 1 2");
    });
}

#[test]
fn jobs_and_steps_without_gpus_do_not_inherit_gpu_variables() {
    each_release_on(Cluster::prepared(&with_devices(), prepare), |cluster, client| {
        let show = "sh -c 'echo ${CUDA_VISIBLE_DEVICES-unset} ${SLURM_GPUS_ON_NODE-unset}'";
        let script = format!("{show}; srun --gres=none {show}");
        assert_eq!(output(cluster, client, "--gres=gpu:4", &script), "0,1,2,3 4 unset unset");
        let inherited = "--export=ALL,CUDA_VISIBLE_DEVICES=1,SLURM_GPUS_ON_NODE=1";
        assert_eq!(output(cluster, client, inherited, show), "unset unset");
    });
}
