//! Multi-node MPI programs, compiled against Debian's MPICH, OpenMPI and libpmi2.

use std::process::Command;

use flurm_tests::conf::against_slurm;
use flurm_tests::{Client, Cluster, ClusterSpec, Release, ports};

use crate::{alice, ended};

/// Sums over all ranks with `MPI_Allreduce`. Given an argument, rank 1 aborts instead.
const SUM: &str = r#"
#include <mpi.h>
#include <stdio.h>
#include <stdlib.h>
int main(int argc, char **argv)
{
    int rank, size, part, sum;
    char *node = getenv("SLURMD_NODENAME");
    MPI_Init(&argc, &argv);
    MPI_Comm_rank(MPI_COMM_WORLD, &rank);
    MPI_Comm_size(MPI_COMM_WORLD, &size);
    if (argc > 1 && rank == 1)
        MPI_Abort(MPI_COMM_WORLD, 3);
    part = rank + 1;
    MPI_Allreduce(&part, &sum, 1, MPI_INT, MPI_SUM, MPI_COMM_WORLD);
    printf("%d of %d: %d %s\n", rank, size, sum, node ? node : "");
    return MPI_Finalize();
}
"#;

/// Each rank prints the next rank's KVS value, a node attribute and a published name.
const EXCHANGE: &str = r#"
#include <slurm/pmi2.h>
#include <stdio.h>
int main(void)
{
    int spawned, size, rank, application, length;
    char job[64], key[64], card[64], attribute[64] = "-", port[64];
    PMI2_Init(&spawned, &size, &rank, &application);
    PMI2_Job_GetId(job, sizeof job);
    sprintf(key, "card-%d", rank);
    sprintf(card, "%d", rank * rank);
    PMI2_KVS_Put(key, card);
    if (rank == 0)
        PMI2_Nameserv_publish("service", NULL, "port-9");
    PMI2_KVS_Fence();
    if (rank % 2 == 1)
        PMI2_Info_PutNodeAttr("odd", key);
    else
        PMI2_Info_GetNodeAttr("odd", attribute, sizeof attribute, &length, 1);
    sprintf(key, "card-%d", (rank + 1) % size);
    PMI2_KVS_Get(job, PMI2_ID_NULL, key, card, sizeof card, &length);
    PMI2_Nameserv_lookup("service", NULL, port, sizeof port);
    printf("%d of %d: %s %s %s\n", rank, size, card, attribute, port);
    return PMI2_Finalize();
}
"#;

/// Compiles a program into the jobs' working directory.
fn build(cluster: &Cluster, compiler: &str, text: &str, name: &str, library: &[&str]) {
    let source = cluster.folder.join(format!("{name}.c"));
    std::fs::write(&source, text).expect("write the source");
    let mut command = Command::new(compiler);
    command.arg("-o").arg(cluster.work().join(name)).arg(&source).args(library);
    let output = command.output().expect("ci/packages has installed the compiler");
    assert!(output.status.success(), "{compiler}: {}", String::from_utf8_lossy(&output.stderr));
}

/// The lines of `text`, sorted.
fn sorted(text: &str) -> Vec<&str> {
    let mut lines: Vec<&str> = text.lines().map(str::trim_end).collect();
    lines.sort_unstable();
    lines
}

/// OpenMPI names shared memory by host and local rank, which collides when nodes share a host.
const NO_SHARED_MEMORY: &str = "^vader";
/// Two tasks on each of two nodes.
const FOUR: [&str; 2] = ["-N2", "--ntasks-per-node=2"];
/// Expected output of [`SUM`] with [`FOUR`].
const SUMS: [&str; 4] = ["0 of 4: 10 n1", "1 of 4: 10 n1", "2 of 4: 10 n2", "3 of 4: 10 n2"];

#[test]
fn mpirun_reaches_all_nodes_of_allocations_and_batch_jobs() {
    let cluster = Cluster::start(&ClusterSpec::small());
    let client = alice(&cluster).with("OMPI_MCA_btl", NO_SHARED_MEMORY);
    for library in ["openmpi", "mpich"] {
        build(&cluster, &format!("mpicc.{library}"), SUM, library, &[]);
        let (run, program) = (format!("mpirun.{library}"), format!("./{library}"));
        let ran = client.run("salloc", &[FOUR[0], FOUR[1], &run, &program]);
        assert_eq!(sorted(&ran.ok()), SUMS, "{library}");
        cluster.wait_idle();
        // MPICH ranks inherit mpirun's environment, including its node name.
        let script = format!("SLURMD_NODENAME= {run} {program} > sums; echo ended $? >> sums");
        let id = client.sbatch(&FOUR, &script);
        assert_eq!(ended(&client, id).get("JobState"), "COMPLETED", "{library}");
        let text = std::fs::read_to_string(cluster.work().join("sums")).expect("the job has run");
        let ranks: Vec<&str> = sorted(&text).iter().filter_map(|line| line.get(..10)).collect();
        assert_eq!(ranks, ["0 of 4: 10", "1 of 4: 10", "2 of 4: 10", "3 of 4: 10"], "{library}");
        assert!(text.contains("ended 0"), "{text}");
        cluster.wait_idle();
    }
    cluster.assert_healthy();
}

#[test]
fn srun_starts_programs_of_mpich_and_an_abort_ends_them() {
    let cluster = Cluster::start(&ClusterSpec::small().line("MpiDefault=pmi2"));
    build(&cluster, "mpicc.mpich", SUM, "sum", &[]);
    crate::each_release_on(cluster, |cluster, client| {
        let ran = client.run("srun", &[FOUR[0], FOUR[1], "./sum"]);
        assert_eq!(sorted(&ran.ok()), SUMS);
        let alone = client.run("srun", &["--mpi=none", FOUR[0], FOUR[1], "./sum"]);
        assert_eq!(sorted(&alone.ok())[3], "0 of 1: 1 n2");
        let ran = client.run("srun", &[FOUR[0], FOUR[1], "./sum", "abort"]);
        assert_ne!(ran.status, 0, "{}", ran.err);
        assert!(ran.err.contains("application called MPI_Abort(MPI_COMM_WORLD, 3)"), "{}", ran.err);
        cluster.wait_idle();
    });
}

#[test]
fn pmi2_tasks_exchange_data() {
    let cluster = Cluster::start(&ClusterSpec::small());
    crate::each_release_on(cluster, exchange_data);
}

/// Runs four PMI2 tasks on two nodes and checks what they have exchanged.
pub(crate) fn exchange_data(cluster: &Cluster, client: &Client) {
    build(cluster, "cc", EXCHANGE, "exchange", &["-l:libpmi2.a"]);
    let ran = client.run("srun", &["--mpi=pmi2", FOUR[0], FOUR[1], "./exchange"]);
    let expected = [
        "0 of 4: 1 card-1 port-9",
        "1 of 4: 4 - port-9",
        "2 of 4: 9 card-3 port-9",
        "3 of 4: 0 - port-9",
    ];
    assert_eq!(sorted(&ran.ok()), expected);
    cluster.wait_idle();
}

#[test]
fn pmi2_works_beyond_tree_width() {
    let cluster = Cluster::start(&ClusterSpec::small().nodes(5).line("TreeWidth=2"));
    build(&cluster, "mpicc.mpich", SUM, "sum", &[]);
    crate::each_release_on(cluster, |cluster, client| {
        let ran = client.run("srun", &["--mpi=pmi2", "-N5", "--mem=10", "./sum"]);
        let expected: Vec<String> = (0..5).map(|at| format!("{at} of 5: 15 n{}", at + 1)).collect();
        assert_eq!(sorted(&ran.ok()), expected);
        cluster.wait_idle();
    });
}

#[test]
fn srun_starts_programs_of_openmpi_and_ends_with_the_code_of_an_abort() {
    let cluster = Cluster::start(&ClusterSpec::small().line("MpiDefault=pmix"));
    // The side roots have no PMIx plugin.
    let client = alice(&cluster).release(Release::V22_05).with("OMPI_MCA_btl", NO_SHARED_MEMORY);
    build(&cluster, "mpicc.openmpi", SUM, "sum", &[]);
    // Slurm's own servers of PMIx get into each other's way where nodes share a machine.
    let [nodes, tasks] = if against_slurm() { ["-N1", "-n4"] } else { FOUR };
    let sums = client.run("srun", &[nodes, tasks, "./sum"]).ok();
    match against_slurm() {
        true => assert!(sorted(&sums)[3].starts_with("3 of 4: 10 "), "{sums}"),
        false => assert_eq!(sorted(&sums), SUMS),
    }
    let ran = client.run("srun", &[nodes, tasks, "./sum", "abort"]);
    assert_eq!(ran.status, 3, "{}", ran.err);
    assert!(ran.err.contains("MPI_ABORT was invoked on rank 1"), "{}", ran.err);
    cluster.wait_idle();
    cluster.assert_healthy();
}

#[test]
fn pmix_spans_a_dynamic_node_and_has_its_directory_in_the_spool() {
    if against_slurm() {
        return flurm_tests::skip("slurmd takes no port for a dynamic node");
    }
    // srun looks for a dynamic node at `SlurmdPort`.
    let held = ports::hold(ports::NODES, 1);
    let shape = ClusterSpec::small().nodes(1).line("MaxNodeCount=2");
    let cluster = Cluster::start(&shape.line(format!("SlurmdPort={}", held.first)));
    std::fs::create_dir_all(cluster.folder.join("spool/d1")).unwrap();
    let line = format!("CPUs=1 RealMemory=500 NodeAddr=127.0.0.1 Port={}", held.first);
    cluster.start_with("d1", &["-Z", "--conf", &line]);
    let client = alice(&cluster).release(Release::V22_05).with("OMPI_MCA_btl", NO_SHARED_MEMORY);
    build(&cluster, "mpicc.openmpi", SUM, "sum", &[]);
    flurm_tests::eventually("d1 is idle", || {
        let states = client.run("sinfo", &["-hN", "-o%T"]).ok();
        if states == "idle\nidle\n" { Ok(()) } else { Err(states) }
    });
    let script = "./sum && cd $PMIX_SERVER_TMPDIR && echo $PWD";
    let ran = client.run("srun", &["--mpi=pmix", "-N2", "--mem=10", "sh", "-c", script]).ok();
    let dirs = ["d1", "n1"].map(|node| cluster.folder.join("spool").join(node).join("pmix.1.0"));
    let [on_d1, on_n1] = dirs.each_ref().map(|dir| dir.to_str().unwrap());
    assert_eq!(sorted(&ran), [on_d1, on_n1, "0 of 2: 3 n1", "1 of 2: 3 d1"]);
    flurm_tests::eventually("the directories are removed", || {
        dirs.iter().find(|dir| dir.exists()).map_or(Ok(()), |dir| Err(format!("{dir:?}")))
    });
}

/// Each rank publishes 3 MB, and prints whether it has the last byte of the next rank's after a fence.
const FENCE: &str = r#"
#include <pmix.h>
#include <stdio.h>
int main(void)
{
    static char bytes[3000000];
    pmix_value_t own = {PMIX_BYTE_OBJECT, .data.bo = {bytes, sizeof bytes}}, *next;
    pmix_proc_t process;
    pmix_info_t flag;
    bool yes = true;
    PMIx_Init(&process, NULL, 0);
    for (size_t i = 0; i < sizeof bytes; i++)
        bytes[i] = random() + process.rank;
    PMIx_Put(PMIX_GLOBAL, "data", &own);
    PMIx_Commit();
    PMIX_INFO_LOAD(&flag, PMIX_COLLECT_DATA, &yes, PMIX_BOOL);
    int status = PMIx_Fence(NULL, 0, &flag, 1);
    char last = bytes[sizeof bytes - 1] - process.rank;
    process.rank = (process.rank + 1) % 6;
    PMIX_INFO_LOAD(&flag, PMIX_IMMEDIATE, &yes, PMIX_BOOL);
    status = status ? status : PMIx_Get(&process, "data", &flag, 1, &next);
    printf("%d %d ", status, !status && next->data.bo.bytes[sizeof bytes - 1] == (char)(last + process.rank));
    printf("%s %s\n", getenv("PMIX_GDS_MODULE"), getenv("OMPI_MCA_orte_precondition_transports"));
    return PMIx_Finalize(NULL, 0);
}
"#;

/// With six nodes, one gets the result from a node other than the first.
#[test]
fn a_large_fence_is_relayed_under_the_daemons_settings() {
    if against_slurm() {
        return flurm_tests::skip("22.05 sets no transport key");
    }
    let cluster = Cluster::prepared(&ClusterSpec::small().nodes(6), |dir| {
        std::fs::write(dir.join("daemons.env"), "PMIX_MCA_gds=hash\n").unwrap();
    });
    let flags = Command::new("pkg-config").args(["--cflags", "--libs", "pmix"]).output().unwrap();
    let flags = String::from_utf8(flags.stdout).unwrap();
    build(&cluster, "cc", FENCE, "fence", &flags.split_whitespace().collect::<Vec<_>>());
    let client = alice(&cluster).release(Release::V22_05);
    let ran = client.run("srun", &["--mpi=pmix", "-N6", "./fence"]).ok();
    assert_eq!(ran, "0 1 hash 0000000100000000-0000000100000000\n".repeat(6));
}

/// srun 22.05 starts its PMIx abort agent once per component, and in an ordinary job also its PMI2
/// agent. It then hangs, so only PMI2 in a hetjob is run.
#[test]
fn the_components_of_a_heterogeneous_step_form_one_mpi_world() {
    let cluster = Cluster::start(&ClusterSpec::small());
    build(&cluster, "mpicc.mpich", SUM, "sum", &[]);
    let step = "srun --mpi=pmi2 -N1 -n2 ./sum : -N1 -n2 ./sum";
    let ran = alice(&cluster).run("salloc", &["-wn1", "-n2", ":", "-wn2", "-n2", "sh", "-c", step]);
    assert_eq!(sorted(&ran.ok()), SUMS);
    cluster.wait_idle();
    cluster.assert_healthy();
}
