//! Masks and variables of tasks on a node of two sockets, each with four cores of two threads and
//! two GPUs. Without device cgroups, the expected values are those of Slurm 26.05.

use flurm_base::{BitSet, Time};
use flurm_conf::CgroupConf;
use flurm_wire::launch_fields::gres_plugin_id;
use flurm_wire::records::{CredentialBody, GresStepState, LaunchTasks, NodeTasks};
use flurm_wire::{Bits, NO_VAL, NO_VAL16, Release, StepId};

use super::*;
use crate::access::Caller;
use crate::binding::bind;
use crate::step::{StepFacts, StepOrder, launch_flags};

const NODE: &str = "TaskPlugin=task/affinity\nGresTypes=gpu,shard\n\
    NodeName=n1 Sockets=2 CoresPerSocket=4 ThreadsPerCore=2 Gres=gpu:4,shard:8";
const GPUS: &str = "Name=gpu File=/dev/g[0-1] Cores=0-3\nName=gpu File=/dev/g[2-3] Cores=4-7\n";
const CUDA: &str = "CUDA_VISIBLE_DEVICES";

struct Case {
    launch: LaunchTasks,
    credential: CredentialBody,
    /// The machine's sockets, cores per socket and threads per core.
    machine: [usize; 3],
    cgroup: &'static str,
}

impl Case {
    fn new(tasks: u16, cpus_per_task: u16, cores: impl IntoIterator<Item = u32>) -> Self {
        let mut credential = CredentialBody {
            step_id: StepId::step(7, 0).with_sluid(5),
            job_hostlist: Some("n1".into()),
            step_hostlist: Some("n1".into()),
            step_core_bitmap: Some(Bits::from_indices(8, cores)),
            job_core_spec: NO_VAL16,
            ..CredentialBody::default()
        };
        credential.cores.sockets_per_node = vec![2];
        credential.cores.cores_per_socket = vec![4];
        credential.cores.sock_core_rep_count = vec![1];
        let global_task_ids = (0..tasks.into()).collect();
        let launch = LaunchTasks {
            step_id: StepId::step(7, 0),
            tasks: vec![NodeTasks { tasks_to_launch: tasks, global_task_ids }],
            cpus_per_task,
            mpi_plugin_id: NO_VAL,
            env: vec![format!("{CUDA}=inherited")],
            ..LaunchTasks::default()
        };
        Self { launch, credential, machine: [2, 4, 2], cgroup: "" }
    }

    /// Allocates `amounts` of a GRES on the four GPUs.
    fn with(mut self, name: &str, amounts: [u64; 4], rule: Option<&str>) -> Self {
        let mut state = GresStepState { plugin_id: gres_plugin_id(name), ..Default::default() };
        let devices = (0..4).filter(|gpu| amounts[*gpu as usize] > 0);
        state.nodes.gres_cnt_node_alloc = Some(vec![amounts.iter().sum()]);
        state.nodes.gres_bit_alloc = Some(vec![Some(Bits::from_indices(4, devices))]);
        state.nodes.gres_per_bit_alloc = vec![Some(amounts.to_vec())];
        self.credential.step_gres_list.push(state);
        self.launch.tres_bind = rule.map(|rule| format!("gres/{name}:{rule}"));
        self
    }

    fn bound(mut self, kind: u32, list: Option<&str>) -> Self {
        self.launch.cpu_bind_type = kind.try_into().unwrap();
        self.launch.cpu_bind = list.map(str::to_owned);
        self
    }

    fn flagged(mut self, flags: u32) -> Self {
        self.launch.flags = flags;
        self
    }

    fn order(&self) -> Result<StepOrder, LaunchError> {
        let text = format!("ClusterName=c\nSlurmctldHost=c1\n{NODE}\nPartitionName=p Nodes=n1\n");
        let conf = flurm_conf::parse(&|_| Ok(text.clone()), "slurm.conf").unwrap();
        let cgroup = CgroupConf::parse(&|_| Ok(self.cgroup.into()), "cgroup.conf").unwrap();
        let gres = gres::of_text(GPUS, NODE, 0).unwrap();
        let [sockets, cores, threads] = self.machine;
        let width = cores * threads;
        let entry = |cpu| {
            format!("processor: {cpu}\nphysical id: {}\ncore id: {}\n", cpu / width, cpu / threads)
        };
        let cpuinfo: String = (0..sockets * width).map(entry).collect();
        let domains = (0..sockets).map(|at| BitSet::from_iter(at * width..(at + 1) * width));
        let local = LocalNode {
            conf: &conf,
            node: &conf.nodes[0],
            hostname: "n1",
            topology: &crate::machine::topology(&conf, &conf.nodes[0], &cpuinfo, domains.collect()),
            gres: &gres,
            cgroup: &CgroupRules::new(cgroup, &gres),
            address: &NodeAddress::default(),
        };
        let request = StepRequest {
            launch: &self.launch,
            credential: &self.credential,
            release: Release::V26_05,
            caller: Caller { uid: 0, is_slurm_user: true },
            srun: [127, 0, 0, 1].into(),
        };
        step_order(&local, request, Time::from_secs(0))
    }

    /// A variable's value in each task, or `-`.
    fn values(&self, name: &str) -> Vec<String> {
        let order = self.order().unwrap();
        let of_task = |task| {
            let all = order.environment_of(&StepFacts { cluster_name: "c", slurm_conf: "" }, task);
            let value = all.iter().find_map(|entry| entry.strip_prefix(name)?.strip_prefix('='));
            value.unwrap_or("-").to_owned()
        };
        (0..order.tasks.len()).map(of_task).collect()
    }
}

/// `-n4 -c2`, with two cores on each socket.
fn four_tasks() -> Case {
    Case::new(4, 2, [0, 1, 4, 5])
}

#[test]
fn each_rule_divides_the_gpus() {
    for (rule, expected) in [
        ("single:1", ["0", "2", "1", "3"]),
        ("single:2", ["0", "2", "0", "2"]),
        ("closest", ["0,1", "2,3", "0,1", "2,3"]),
        ("per_task:3", ["0,1,2", "3", "0", "0"]),
        ("map:2,3*2,9", ["2", "3", "3", "0"]),
        ("mask:0x3,c,10,0x13", ["0,1", "0", "1,3", "0"]),
        ("none", ["0,1,2,3"; 4]),
    ] {
        let case = four_tasks().with("gpu", [1; 4], Some(rule));
        assert_eq!(case.values(CUDA), expected, "{rule}");
        assert_eq!(case.values("SLURM_GPUS_ON_NODE"), ["4"; 4], "{rule}");
    }
}

#[test]
fn unknown_rules_are_refused_and_huge_counts_cost_nothing() {
    let with = |rule| four_tasks().with("gpu", [1; 4], Some(rule));
    assert_eq!(with("near").order().unwrap_err().errno(), Errno::ESLURM_NOT_SUPPORTED);
    assert_eq!(with("map:1*99999999999999999999,2*9").values(CUDA), ["1"; 4]);
    assert_eq!(with("single:99999999999999999999").values(CUDA), ["0", "2", "0", "2"]);
}

#[test]
fn inherited_gpu_variables_are_replaced_or_unset() {
    assert_eq!(four_tasks().values(CUDA), ["-"; 4]);
    let mut case = four_tasks().with("gpu", [1; 4], None);
    assert_eq!(case.values(CUDA), ["0,1,2,3"; 4]);
    case.launch.accel_bind_type = crate::devices::CLOSEST_GPU;
    assert_eq!(case.values(CUDA), ["-"; 4]);
}

#[test]
fn task_sharing_and_device_cgroups_count_the_steps_gpus_from_0() {
    let with = |rule| Case::new(2, 1, [4]).with("gpu", [0, 0, 1, 1], Some(rule));
    assert_eq!(with("per_task:1").values(CUDA), ["2", "3"]);
    let sharing = with("per_task:1").flagged(launch_flags::ALLOW_TASK_SHARING);
    assert_eq!(sharing.values(CUDA), ["0", "1"]);
    let constrained = Case { cgroup: "ConstrainDevices=yes", ..with("map:1,0") };
    assert_eq!(constrained.values(CUDA), ["1", "0"]);
    assert_eq!(constrained.values("SLURM_STEP_GPUS"), ["3", "2"]);
}

#[test]
fn tasks_take_shards_of_near_gpus() {
    let case = four_tasks().with("shard", [2; 4], Some("per_task:1"));
    assert_eq!(case.values(CUDA), ["0", "2", "0", "2"]);
    assert_eq!(case.values("SLURM_SHARDS_ON_NODE"), ["8"; 4]);
}

#[test]
fn cpu_bindings_on_a_whole_node() {
    let tasks = |count| Case::new(count, 1, 0..8);
    let overcommitted = tasks(17).bound(bind::CORES, None).flagged(launch_flags::OVERCOMMIT);
    let one_thread = Case::new(2, 3, [0, 1, 2, 4, 5, 6]);
    for (case, expected) in [
        (tasks(1).bound(bind::MASK, Some("0xA0")), "quiet,mask_cpu:a0"),
        (tasks(2).bound(bind::DOMAINS, None), "quiet,mask_cpu:0x00FF,0xFF00"),
        (tasks(1).flagged(launch_flags::EXTERNAL_LAUNCHER), "quiet,none"),
        (overcommitted, "quiet,cores,mask_cpu:0xFFFF"),
        (one_thread.bound(bind::THREADS | bind::ONE_THREAD, None), "quiet,mask_cpu:0x0015,0x1500"),
    ] {
        assert_eq!(case.values("SLURM_CPU_BIND")[0], expected);
    }
}

#[test]
fn tasks_are_laid_out_on_the_machine_if_it_is_smaller_than_configured() {
    let small = |case| Case { machine: [1, 2, 1], ..case };
    let two = small(Case::new(2, 1, [0]));
    assert_eq!(two.values("SLURM_CPU_BIND_LIST")[0], "0x1,0x2");
    assert_eq!(small(four_tasks()).values("SLURM_CPU_BIND_LIST")[0], "0x3");
    assert_eq!(small(four_tasks()).values("SLURM_CPUS_ON_NODE")[0], "8");
    let refused = small(four_tasks().bound(bind::CORES, None)).order();
    assert_eq!(refused.unwrap_err().errno(), Errno::ESLURMD_CPU_LAYOUT_ERROR);
}
