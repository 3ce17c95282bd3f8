//! A step's share of its job: nodes, ranks, CPUs and GPUs, with the values of Slurm 26.05.

use flurm_tests::{Client, Cluster, ClusterSpec, Release, releases};

use crate::scheduling::gres::prepare;
use crate::with_releases;

const CPUS: &str = "printenv SLURM_CPUS_ON_NODE";
const GPUS: &str = "sh -c 'echo ${CUDA_VISIBLE_DEVICES:-none}'";
const NODE: &str = "printenv SLURMD_NODENAME";
/// Starts a step of one task, which runs until its job ends.
const HOLD: &str = "srun -n1 --exact sh -c 'touch up.$SLURM_JOB_ID; sleep 600' >/dev/null 2>&1 & \
                    until [ -e up.$SLURM_JOB_ID ]; do sleep 0.1; done";

/// Runs each script in an allocation with its options, and compares the words that it prints.
/// Both nodes have eight cores of two threads, and four GPUs.
fn check(cases: &[(&str, String, &str)]) {
    check_with(Release::V26_05, cases);
}

fn check_with(release: Release, cases: &[(&str, String, &str)]) {
    check_on("CR_Core_Memory", release, cases);
}

fn check_on(selection: &str, release: Release, cases: &[(&str, String, &str)]) {
    let node =
        "Sockets=2 CoresPerSocket=4 ThreadsPerCore=2 Gres=gpu:tesla:2,gpu:kepler:2,craynet:3";
    let shape = ClusterSpec::small()
        .cpus(16)
        .node_words(node)
        .line(format!("SelectTypeParameters={selection}"))
        .line("GresTypes=gpu,craynet");
    let test = |cluster: &Cluster, client: &Client| {
        for (options, script, expected) in cases {
            let arguments: Vec<&str> = options.split(' ').chain(["sh", "-c", script]).collect();
            let ran = client.run("salloc", &arguments);
            let words = ran.out.split_whitespace().collect::<Vec<_>>().join(" ");
            assert_eq!(words, *expected, "salloc {options}: {script}\n{}", ran.err);
            cluster.wait_idle();
        }
    };
    with_releases(&releases(&[release]), Cluster::prepared(&shape, prepare), test);
}

#[test]
fn cpus_per_gpu_give_a_step_its_cpus() {
    check(&[
        ("--gres=gpu:2 --cpus-per-gpu=4", format!("srun {CPUS}"), "8"),
        ("-N1 -n2 --gres=gpu:4 --cpus-per-gpu=4", format!("srun {CPUS}"), "16 16"),
        ("-N1 -n2 --gpus-per-task=1 --cpus-per-gpu=3", format!("srun {CPUS}"), "6 6"),
    ]);
}

#[test]
fn one_thread_per_core_takes_whole_cores() {
    let hint = "--hint=nomultithread";
    check(&[
        ("-N1 --ntasks-per-node=2 -c4 --hint=nomultithread", format!("srun -c4 {CPUS}"), "16 16"),
        ("-N1 -n4 -c2 --threads-per-core=1", format!("srun -c2 {CPUS}"), "16 16 16 16"),
        ("-N1 --exclusive", format!("srun -n1 -c4 {hint} {CPUS}"), "8"),
        ("-N1 --exclusive", format!("srun -n4 -c4 {hint} true || echo refused"), "refused"),
    ]);
}

#[test]
fn a_step_inherits_the_gres_request_of_its_job() {
    let two = "-N1 -n4 --mem-per-cpu=10 --gres=gpu:2";
    check(&[
        ("--exclusive --gres=gpu:1", format!("srun {GPUS}; srun --gres=none {GPUS}"), "0 none"),
        (two, format!("{HOLD}; srun -I1 -n1 --exact {GPUS} || echo waits"), "waits"),
        (two, format!("{HOLD}; srun -n1 --exact --gres=none {GPUS}"), "none"),
        ("--exclusive --gres=gpu:4", format!("srun --ntasks-per-gpu=1 {GPUS} | sort"), "0 1 2 3"),
    ]);
}

#[test]
fn steps_take_nodes_round_robin() {
    let script = format!("for step in 0 1 2; do srun -N1 -n1 {NODE}; done");
    check(&[("-N2 --exclusive", script, "n1 n2 n1")]);
}

#[test]
fn ranks_follow_the_distribution() {
    let nodes = |method| format!("srun -N2 -n5 -l -m {method} {NODE} | sort | cut -d: -f2");
    check(&[
        ("-N2 --exclusive", nodes("block"), "n1 n1 n1 n2 n2"),
        ("-N2 --exclusive", nodes("block,pack"), "n1 n1 n1 n1 n2"),
        ("-N2 --exclusive", nodes("cyclic"), "n1 n2 n1 n2 n1"),
        ("-N2 --exclusive", nodes("plane=2"), "n1 n1 n2 n2 n1"),
    ]);
}

#[test]
fn components_of_a_step_share_one_range_of_ranks() {
    let rank = "printenv SLURM_PROCID";
    check(&[("-N2 --exclusive", format!("srun -N1 -n1 {rank} : -N1 -n2 {rank} | sort"), "0 1 2")]);
}

#[test]
fn an_external_launcher_runs_beside_other_steps() {
    let script = format!("{HOLD}; srun --external-launcher {NODE} | sort");
    check(&[("-N2 -n2", script, "n1 n2")]);
}

#[test]
fn steps_of_22_05_get_the_cpus_and_gpus_of_26_05() {
    if flurm_tests::conf::against_slurm() {
        return flurm_tests::skip("Slurm 26.05 does not serve clients of 22.05");
    }
    let count = "printenv SLURM_GPUS_ON_NODE";
    check_with(
        Release::V22_05,
        &[
            ("-N1 -n4 -c2", format!("srun -n1 {CPUS}; srun -n2 --exact {CPUS}"), "2 4 4"),
            ("-N1 -n1 --exclusive --gres=gpu:1 --cpus-per-gpu=4", format!("srun {CPUS}"), "4"),
            ("-N1 --gpus-per-node=1", format!("srun --gres=none {GPUS}"), "none"),
            ("-N1 -n2 --gpus-per-task=tesla:1", format!("srun {GPUS} | sort"), "0 1"),
            ("-N1 --gres=gpu:1 --cpus-per-gpu=2", format!("srun -n1 --gres=none {count}"), "1"),
        ],
    );
}

#[test]
fn steps_of_22_05_do_not_inherit_the_default_of_one_task_per_core() {
    let show =
        "srun -n1 -c1 sh -c 'scontrol -o show step $SLURM_JOB_ID.0' | grep -ow 'CPUs=[0-9]*'";
    let cases = [("-N1 -n1 -c2", show.to_owned(), "CPUs=1")];
    check_on("CR_Core_Memory,CR_ONE_TASK_PER_CORE", Release::V22_05, &cases);
}

#[test]
fn steps_of_22_05_are_bound_after_a_memory_limit_has_raised_the_cpus_per_task() {
    let shape = ClusterSpec::small().line("MaxMemPerCPU=100").line("TaskPlugin=task/affinity");
    with_releases(&releases(&[Release::V22_05]), Cluster::start(&shape), |_, client| {
        let arguments = ["-n1", "-c1", "--mem=400", "srun", "--cpu-bind=cores", "echo", "ran"];
        assert_eq!(client.run("salloc", &arguments).ok(), "ran\n");
        // Without a task count, the step has all CPUs of the job on both 22.05 and 26.05.
        let arguments = ["-c1", "--mem=400", "srun", "printenv", "SLURM_CPUS_ON_NODE"];
        assert_eq!(client.run("salloc", &arguments).ok(), "4\n");
    });
}

#[test]
fn steps_of_22_05_keep_the_cpus_that_scripts_rely_on() {
    check_with(
        Release::V22_05,
        &[
            ("-N1 -n4 -c2", format!("srun -n1 --job-name=orted {CPUS}"), "8"),
            ("-N1 -n1 -c4", format!("srun -n4 {CPUS}"), "4 4 4 4"),
            ("-N1 -n1 -c4", format!("srun -n1 --exact {CPUS}"), "2"),
            ("-N1 -n1 -c2 --exclusive", format!("srun -N1 --ntasks-per-node=4 {CPUS}"), "16"),
        ],
    );
}
