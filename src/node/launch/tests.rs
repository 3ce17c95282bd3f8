//! Launches of job 7 on two nodes of four cores each.

use flurm_base::{AttemptId, BitSet, Time};
use flurm_conf::CgroupConf;
use flurm_wire::launch_fields::CLIENT_ENTRY;
use flurm_wire::records::{BatchJobLaunch, CredentialBody, LaunchTasks, NodeTasks, PrologLaunch};
use flurm_wire::{Bits, EXTERN_STEP, NO_VAL, Release, StepId};

use super::*;
use crate::access::{Caller, owner_of};
use crate::binding::bind;
use crate::step::{Mpi, StepOrder};

const CONF: &str = "ClusterName=c\nSlurmctldHost=c1\nTaskPlugin=task/affinity,task/cgroup\n\
    NodeName=n[1-3] CPUs=4 RealMemory=1000\nPartitionName=p Nodes=n[1-3]\n";
const OWNER: Caller = Caller { uid: 1000, is_slurm_user: false };

fn on_node<T>(name: &str, build: impl FnOnce(&LocalNode<'_>) -> T) -> T {
    let conf = flurm_conf::parse(&|_| Ok(CONF.to_owned()), "slurm.conf").unwrap();
    let cgroup = CgroupConf::parse(&|_| Ok("ConstrainCores=yes".into()), "cgroup.conf").unwrap();
    let gres = NodeGres::default();
    build(&LocalNode {
        conf: &conf,
        node: conf.node(name).unwrap(),
        hostname: name,
        topology: &Topology {
            sockets: 1,
            cores_per_socket: 4,
            threads_per_core: 1,
            one_thread: true,
            order: vec![0, 1, 2, 3],
            domains: Vec::new(),
        },
        gres: &gres,
        cgroup: &CgroupRules::new(cgroup, &gres),
        address: &NodeAddress::default(),
    })
}

/// Issued at time 0. The job has core 0 of n1 and cores 1-3 of n2; the step has cores 2-3 of n2.
fn credential() -> CredentialBody {
    let mut body = CredentialBody {
        step_id: StepId::step(7, 0).with_sluid(5),
        job_hostlist: Some("n[1-2]".into()),
        step_hostlist: Some("n2".into()),
        job_core_bitmap: Some(Bits::from_indices(8, [0, 5, 6, 7])),
        step_core_bitmap: Some(Bits::from_indices(8, [6, 7])),
        ..CredentialBody::default()
    };
    (body.id.uid, body.id.gid) = (1000, 100);
    body.cores.sockets_per_node = vec![1];
    body.cores.cores_per_socket = vec![4];
    body.cores.sock_core_rep_count = vec![2];
    (body.job_mem_alloc.values, body.job_mem_alloc.repeats) = (vec![100, 300], vec![1, 1]);
    (body.step_mem_alloc.values, body.step_mem_alloc.repeats) = (vec![200], vec![1]);
    body
}

fn launch() -> LaunchTasks {
    LaunchTasks {
        step_id: StepId::step(7, 0),
        ntasks: 2,
        tasks: vec![NodeTasks { tasks_to_launch: 2, global_task_ids: vec![0, 1] }],
        mpi_plugin_id: NO_VAL,
        ..LaunchTasks::default()
    }
}

fn step(
    launch: &LaunchTasks,
    credential: &CredentialBody,
    caller: Caller,
    now: i64,
) -> Result<StepOrder, LaunchError> {
    let request = StepRequest {
        launch,
        credential,
        release: Release::NEWEST,
        caller,
        srun: [127, 0, 0, 1].into(),
    };
    on_node("n2", |local| step_order(local, request, Time::from_secs(now)))
}

fn ids(cpus: &BitSet) -> Vec<usize> {
    cpus.iter().collect()
}

#[test]
fn a_step_gets_this_nodes_part_of_the_credential() {
    let order = step(&launch(), &credential(), OWNER, 0).unwrap();
    assert_eq!((order.attempt, order.uid, order.gid), (AttemptId(5), 1000, 100));
    assert_eq!((order.node_id, order.cpus_on_node, order.memory_mb), (0, 2, 200));
    assert_eq!(order.cpus.iter().map(ids).collect::<Vec<_>>(), [[2], [3]]);
    assert_eq!(ids(&order.holds.part.cpus), [2, 3]);
    assert_eq!(ids(&order.holds.job.cpus), [1, 2, 3]);
    assert_eq!(owner_of(&order.encode()), Some(1000));
}

#[test]
fn only_the_owner_and_slurm_user_may_launch_a_step() {
    let by = |is_slurm_user| step(&launch(), &credential(), Caller { uid: 9, is_slurm_user }, 0);
    assert_eq!(by(false), Err(CredentialError::OtherUser { caller: 9, owner: 1000 }.into()));
    assert_eq!(by(true).unwrap().uid, 1000);
}

#[test]
fn a_step_credential_must_be_fresh_and_match_the_launch() {
    let error = |body, now| step(&launch(), &body, OWNER, now).err();
    let with_id = |step_id| CredentialBody { step_id, ..credential() };
    assert_eq!(error(credential(), 120), None);
    assert_eq!(error(credential(), 121), Some(CredentialError::Expired.into()));
    assert_eq!(
        error(with_id(StepId::step(7, 1)), 0),
        Some(CredentialError::OtherStep(7, 1).into())
    );
    assert_eq!(error(with_id(StepId::step(7, 0)), 0), Some(CredentialError::NoAttempt.into()));
    let elsewhere = CredentialBody { step_hostlist: Some("n1".into()), ..credential() };
    assert_eq!(error(elsewhere, 0), Some(CredentialError::OtherNodes("n1".into()).into()));
}

#[test]
fn invalid_step_options_map_to_slurm_errnos() {
    let errno = |launch| step(&launch, &credential(), OWNER, 0).unwrap_err().errno();
    let no_tasks = LaunchTasks { tasks: Vec::new(), ..launch() };
    assert_eq!(errno(no_tasks), Errno::ESLURMD_INVALID_JOB_CREDENTIAL);
    let cray = LaunchTasks { mpi_plugin_id: 103, ..launch() };
    assert_eq!(errno(cray), Errno::SLURM_MPI_PLUGIN_NAME_INVALID);
    let outside = LaunchTasks {
        cpu_bind_type: bind::MAP.try_into().unwrap(),
        cpu_bind: Some("1".into()),
        ..launch()
    };
    assert_eq!(errno(outside), Errno::ESLURMD_CPU_BIND_ERROR);
}

#[test]
fn a_pmix_step_gets_the_task_layout() {
    let order = step(&LaunchTasks { mpi_plugin_id: 104, ..launch() }, &credential(), OWNER, 0);
    assert_eq!(order.unwrap().mpi, Mpi::Pmix(vec![("n2".into(), vec![0, 1])]));
}

#[test]
fn a_batch_script_gets_the_first_nodes_resources_and_its_clients_variables() {
    let build = |node, client: Release| {
        let spank_job_env = vec![format!("{CLIENT_ENTRY}{}", client.version())];
        let launch = BatchJobLaunch { spank_job_env, ..BatchJobLaunch::default() };
        on_node(node, |local| batch_order(local, &launch, &credential()))
    };
    let order = build("n1", Release::V24_11).unwrap();
    assert_eq!((ids(&order.cpus), order.memory_mb), (vec![0], 100));
    assert_eq!(order.environment, ["SLURM_OOM_KILL_STEP=0"]);
    assert_eq!(owner_of(&order.encode()), Some(1000));
    let expected = ["SLURM_NODE_ALIASES=(null)", "SLURM_WORKING_CLUSTER=c:c1:6817:9728:109"];
    assert_eq!(build("n1", Release::V23_02).unwrap().environment, expected);
    assert_eq!(
        build("n3", Release::V24_11),
        Err(CredentialError::OtherNodes("n[1-2]".into()).into())
    );
}

#[test]
fn the_extern_step_gets_the_jobs_resources_on_this_node() {
    let launch = PrologLaunch::default();
    let build = |node| on_node(node, |local| extern_step_order(local, &launch, &credential()));
    let order = build("n2").unwrap();
    assert_eq!((order.step, order.node_id, order.memory_mb), (EXTERN_STEP, 1, 300));
    assert_eq!(ids(&order.holds.part.cpus), [1, 2, 3]);
    assert!(build("n3").is_err());
}
