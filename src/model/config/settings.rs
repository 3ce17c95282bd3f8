//! Cluster-wide settings that decide how commands apply.

use flurm_base::{BitSet, Span};
use serde::{Deserialize, Serialize};

use crate::{Accounting, Limit, Memory, Multifactor, NodeConf, PartitionConf, Preemption};

/// `EnforcePartLimits`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum EnforcePartLimits {
    /// A job that exceeds a partition's limits stays pending.
    #[default]
    No,
    /// It is refused unless one partition's limits allow it.
    Any,
    /// It is refused unless all its partitions' limits allow it.
    All,
}

/// Consumable resources: `SelectType` and `SelectTypeParameters`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Select {
    /// The unit of CPU allocation.
    pub unit: SelectUnit,
    /// Whether memory is a consumable resource.
    pub memory: bool,
}

/// The unit of CPU allocation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SelectUnit {
    /// Whole nodes: `select/linear`.
    Node,
    /// Whole sockets: `CR_Socket`.
    Socket,
    /// Whole cores: `CR_Core`.
    Core,
    /// Logical processors: `CR_CPU`.
    Cpu,
}

/// `ReturnToService`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReturnToService {
    /// An operator must resume a DOWN node.
    #[default]
    ByHand,
    /// A node set DOWN for not responding returns when it registers.
    AfterSilence,
    /// Any DOWN node returns when it registers.
    Always,
}

/// Cluster-wide settings that decide how commands apply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct Settings {
    /// `ClusterName`.
    pub cluster_name: String,
    /// `SlurmUser`.
    pub slurm_uid: u32,
    /// `FirstJobId`.
    pub job_id_first: u32,
    /// `MaxJobId`.
    pub job_id_max: u32,
    /// `MaxJobCount`.
    pub job_count_max: u32,
    /// `MinJobAge`: how long a finished job is kept; zero disables purging.
    pub job_age_min: Span,
    /// `EnforcePartLimits`.
    pub enforce_part_limits: EnforcePartLimits,
    /// `DefMemPerCPU`, `DefMemPerNode`.
    pub memory_default: Option<Memory>,
    /// `MaxMemPerCPU`, `MaxMemPerNode`.
    pub memory_max: Option<Memory>,
    /// `JobRequeue`.
    pub requeue_default: bool,
    /// `OverTimeLimit`, minutes.
    pub over_time_limit: Limit,
    /// `ReturnToService`.
    pub return_to_service: ReturnToService,
    /// `SelectType`.
    pub select: Select,
    /// `SlurmdParameters=config_overrides`: the configuration overrides reported hardware.
    pub config_overrides: bool,
    /// Launch failures in a row after which a job is held (`max_batch_requeue`).
    pub batch_requeue_max: u16,
    /// `MaxArraySize`: exclusive upper bound of task IDs; 0 disables arrays. `None` (older formats)
    /// means Slurm's default of 1001.
    #[serde(deserialize_with = "crate::codec::since::<2, _, _>")]
    pub array_size_max: Option<u32>,
    /// `SchedulerParameters=max_array_tasks`.
    #[serde(deserialize_with = "crate::codec::since::<2, _, _>")]
    pub array_tasks_max: Option<u32>,
    /// `kill_invalid_depend`: a job whose dependency can never be met is cancelled.
    #[serde(deserialize_with = "crate::codec::since::<3, _, _>")]
    pub kill_invalid_dependency: bool,
    /// `SchedulerParameters=enable_user_top`.
    #[serde(deserialize_with = "crate::codec::since::<7, _, _>")]
    pub user_top: bool,
    /// `Licenses`: names and counts.
    #[serde(deserialize_with = "crate::codec::since::<8, _, _>")]
    pub licenses: Vec<(String, u32)>,
    /// `SchedulerParameters=bf_max_job_test`: pending jobs that backfill plans for. Zero with
    /// `SchedulerType=sched/builtin`, which starts jobs strictly in order.
    #[serde(deserialize_with = "crate::codec::since::<10, _, _>")]
    pub jobs_planned_max: u32,
    /// Multifactor priority settings; `None` with `PriorityType=priority/basic` (FIFO).
    #[serde(deserialize_with = "crate::codec::since::<11, _, _>")]
    pub priority: Option<Multifactor>,
    /// Accounts and limits.
    #[serde(deserialize_with = "crate::codec::since::<11, _, _>")]
    pub accounting: Accounting,
    /// `GresTypes`.
    #[serde(deserialize_with = "crate::codec::since::<11, _, _>")]
    pub gres_types: Vec<String>,
    /// `MaxStepCount`.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub steps_max: Option<u32>,
    /// `MaxTasksPerNode`.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub tasks_per_node_max: Option<u32>,
    /// `DefCpuPerGPU` and `DefMemPerGPU`, in the format of a partition's `JobDefaults`.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub job_defaults: Option<String>,
    /// `RequeueExit`: exit codes that requeue a batch job.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub requeue_exit: BitSet,
    /// `RequeueExitHold`: exit codes that requeue and hold a batch job.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub requeue_exit_hold: BitSet,
    /// `CR_CORE_DEFAULT_DIST_BLOCK`: by default, fill one socket before using the next.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub cores_in_blocks: bool,
    /// Preemption settings.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub preemption: Preemption,
    /// `MailDomain`: appended to recipients without a domain.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub mail_domain: Option<String>,
    /// `ScronParameters=enable`: scrontab is enabled.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub crontabs: bool,
    /// `ScronParameters=explicit_scancel`: jobs of crontabs are cancelled with `--cron` only.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub cron_cancel_explicit: bool,
    /// `SlurmctldParameters=allow_user_triggers`: everybody may set event triggers.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub user_triggers: bool,
    /// Multi-category security (MCS) settings.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub mcs: crate::McsRules,
    /// `BurstBufferType=burst_buffer/lua`.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub burst: Option<BurstRules>,
    /// The local time zone, for crontabs and calendar rules.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub zone: flurm_base::Zone,
    /// Power saving settings.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub power: crate::PowerRules,
    /// Current and former Raft members.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub controllers: Vec<ControllerConf>,
    /// `MaxNodeCount`; 0 means unlimited.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub nodes_max: u32,
    /// `NodeSet`s by feature: name and feature.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub node_sets: Vec<(String, String)>,
    /// `SlurmdPort`: the default port of nodes.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub slurmd_port: u16,
    /// `PrologSlurmctld` and `EpilogSlurmctld`.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub programs: crate::ProgramRules,
    /// The network topology.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub topology: crate::Topology,
    /// `AllowSpecResourcesUsage`: jobs may override core specialization.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub core_spec_by_jobs: bool,
    /// `ResvOverRun`: how long a job may run past the end of its reservation.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub reservation_over_run: Span,
    /// `ResvProlog` and `ResvEpilog`: run when a reservation begins, and when it is over.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub reservation_programs: [String; 2],
    /// `ReconfigFlags`.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub keep_partitions: KeepPartitions,
    /// `MpiParams=ports=`: inclusive range of ports that steps may reserve.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub mpi_ports: Option<(u16, u16)>,
    /// `TaskPluginParam=OOMKillStep`: an OOM kill of one task terminates its step.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub oom_kills_step: bool,
    /// `SelectTypeParameters=CR_ONE_TASK_PER_CORE`: `--ntasks-per-core` defaults to 1.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub one_task_per_core: bool,
    /// Size limits of requests.
    #[serde(deserialize_with = "crate::codec::since::<13, _, _>")]
    pub admission: crate::AdmissionLimits,
    /// `RequeueOnTimeout`: `SlurmdTimeout` alone counts as a fence.
    #[serde(deserialize_with = "crate::codec::since::<13, _, _>")]
    pub requeue_on_timeout: bool,
    /// `MaxDependencyWork`. `None` is unlimited, so that logs of older formats replay unchanged.
    #[serde(deserialize_with = "crate::codec::since::<13, _, _>")]
    pub dependency_work_max: Option<u64>,
    /// The files that this configuration was read from.
    #[serde(deserialize_with = "crate::codec::since::<13, _, _>")]
    pub files: crate::FilesStamp,
    /// Accounting and job completion records.
    #[serde(deserialize_with = "crate::codec::since::<14, _, _>")]
    pub recording: crate::Recording,
    /// When a requeued job becomes eligible.
    #[serde(deserialize_with = "crate::codec::since::<15, _, _>")]
    pub requeue_delay: crate::RequeueDelay,
    /// `NodeSet`s with `Nodes`: name and host list.
    #[serde(deserialize_with = "crate::codec::since::<15, _, _>")]
    pub node_set_lists: Vec<(String, String)>,
    /// `SlurmctldParameters=user_resv_delete`: the users of any reservation may delete it.
    #[serde(deserialize_with = "crate::codec::since::<16, _, _>")]
    pub users_delete_reservations: bool,
    /// A running job's licenses can change, a `--no-kill` allocation survives its first node, and
    /// `scontrol requeue` leaves a job pending briefly. False in older formats, so that their logs
    /// replay unchanged.
    #[serde(deserialize_with = "crate::codec::since::<16, _, _>")]
    pub revised_job_control: bool,
    /// The topologies besides the default one, and the links between GPUs.
    #[serde(deserialize_with = "crate::codec::since::<28, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<28, _>")]
    pub fabric: FabricRules,
    /// Expedited requeue.
    #[serde(deserialize_with = "crate::codec::since::<28, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<28, _>")]
    pub expedited: ExpeditedRules,
    /// `SlurmctldParameters=node_reg_mem_percent`.
    #[serde(deserialize_with = "crate::codec::since::<28, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<28, _>")]
    pub node_memory_percent: Option<u64>,
    /// `ReconfigFlags=KeepPowerSaveSettings`.
    #[serde(deserialize_with = "crate::codec::since::<28, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<28, _>")]
    pub keeps_power_save: bool,
    /// The [lists](crate::PowerRules::EXCEPTIONS) of nodes that power saving leaves up, as written.
    #[serde(deserialize_with = "crate::codec::since::<28, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<28, _>")]
    pub suspend_exceptions: [String; 3],
}

/// The settings for topologies and GPU links.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FabricRules {
    /// The topologies of topology.yaml by name; `None` for the default one.
    pub topologies: Vec<(String, Option<crate::Topology>)>,
    /// The partitions that have `Topology` or `Exclusive=TOPO`, in the order of slurm.conf.
    pub partitions: Vec<PartitionTopology>,
    /// `CR_NO_DIST_TOPO_BLOCK`.
    pub ranks_ignore_topology: bool,
    /// Each value of `RestrictedCoresPerGPU`, with the hostlist of its nodes.
    pub restricted_cores: Vec<(u16, String)>,
    /// The number of channels of `switch/nvidia_imex`.
    pub imex_channels: Option<u32>,
}

/// The topology settings of a partition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionTopology {
    /// The partition's name.
    pub partition: String,
    /// `Topology`.
    pub name: Option<String>,
    /// `Exclusive=TOPO`.
    pub is_exclusive: bool,
}

/// The `SlurmctldParameters` for expedited requeue.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExpeditedRules {
    /// `enable_expedited_requeue`.
    pub is_enabled: bool,
    /// `job_lease`, seconds.
    pub lease_s: Option<u16>,
    /// `replacement_wait`, seconds.
    pub replacement_wait_s: Option<u16>,
    /// `max_expedited_requeue`.
    pub restarts_max: Option<u16>,
}

impl FabricRules {
    /// The topology of this name; `Some(None)` if it is the default one.
    pub fn topology(&self, name: &str) -> Option<Option<&crate::Topology>> {
        self.topologies.iter().find(|(own, _)| own == name).map(|(_, topology)| topology.as_ref())
    }

    /// The nodes that have `RestrictedCoresPerGPU`.
    pub(crate) fn cores_per_gpu(&self) -> std::collections::BTreeMap<crate::NodeName, u16> {
        let names = |nodes: &str| crate::job::details::node_names(nodes).unwrap_or_default();
        let all = self.restricted_cores.iter();
        all.flat_map(|(count, nodes)| names(nodes).into_iter().map(|name| (name, *count))).collect()
    }
}

/// A controller of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControllerConf {
    /// Raft node ID; never reused.
    pub id: u64,
    /// Its name in `SlurmctldHost`.
    pub name: String,
    /// Address and port for peer traffic.
    pub addr: String,
    /// Whether it was removed from the configuration.
    pub left: bool,
}

/// Burst buffer settings (burst_buffer.conf(5)).
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BurstRules {
    /// `Directive`: the keyword after `#` in a batch script's burst buffer lines.
    pub directive: String,
    /// Storage pools.
    pub pools: Vec<crate::BurstPool>,
    /// `AllowUsers`, by name or UID; empty allows all.
    pub allow_users: Vec<String>,
    /// `DenyUsers`.
    pub deny_users: Vec<String>,
    /// `TeardownFailure`: tear a buffer down after a staging error.
    pub tears_down_failures: bool,
    /// `PrivateData`: users see only their own buffers.
    pub is_private: bool,
    /// `StageInTimeout`, seconds.
    pub stage_in_s: u32,
    /// `StageOutTimeout`, seconds.
    pub stage_out_s: u32,
    /// `OtherTimeout`, seconds.
    pub other_s: u32,
}

impl Settings {
    /// `MaxArraySize`.
    pub fn array_size_max(&self) -> u32 {
        self.array_size_max.unwrap_or(ARRAY_SIZE_MAX)
    }
}

/// Slurm's default of `MaxArraySize`.
const ARRAY_SIZE_MAX: u32 = 1001;

impl Default for Settings {
    fn default() -> Self {
        Self {
            cluster_name: String::from("cluster"),
            slurm_uid: 0,
            job_id_first: 1,
            job_id_max: 0x03ff_0000,
            job_count_max: 10_000,
            job_age_min: Span::secs(300),
            enforce_part_limits: EnforcePartLimits::No,
            memory_default: None,
            memory_max: None,
            requeue_default: true,
            over_time_limit: Limit::Max(0),
            reservation_over_run: Span(0),
            keep_partitions: KeepPartitions::default(),
            mpi_ports: None,
            return_to_service: ReturnToService::ByHand,
            select: Select { unit: SelectUnit::Core, memory: true },
            config_overrides: false,
            one_task_per_core: false,
            admission: crate::AdmissionLimits::default(),
            requeue_on_timeout: false,
            dependency_work_max: None,
            files: crate::FilesStamp::default(),
            recording: crate::Recording::default(),
            batch_requeue_max: 5,
            array_size_max: None,
            array_tasks_max: None,
            kill_invalid_dependency: false,
            user_top: false,
            licenses: Vec::new(),
            jobs_planned_max: 0,
            priority: None,
            accounting: Accounting::default(),
            gres_types: Vec::new(),
            steps_max: None,
            tasks_per_node_max: None,
            job_defaults: None,
            requeue_exit: BitSet::new(),
            requeue_exit_hold: BitSet::new(),
            cores_in_blocks: false,
            preemption: Preemption::default(),
            mail_domain: None,
            crontabs: false,
            cron_cancel_explicit: false,
            user_triggers: false,
            mcs: crate::McsRules::default(),
            burst: None,
            zone: flurm_base::Zone::default(),
            power: crate::PowerRules::default(),
            controllers: Vec::new(),
            nodes_max: 0,
            node_sets: Vec::new(),
            node_set_lists: Vec::new(),
            requeue_delay: crate::RequeueDelay::None,
            users_delete_reservations: false,
            revised_job_control: false,
            fabric: FabricRules::default(),
            expedited: ExpeditedRules::default(),
            node_memory_percent: None,
            keeps_power_save: false,
            suspend_exceptions: Default::default(),
            slurmd_port: 0,
            core_spec_by_jobs: false,
            oom_kills_step: false,
            programs: crate::ProgramRules::default(),
            reservation_programs: Default::default(),
            topology: crate::Topology::default(),
        }
    }
}

/// `ReconfigFlags`: the runtime partition updates that survive a reconfiguration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeepPartitions {
    /// Partitions revert to slurm.conf.
    #[default]
    Nothing,
    /// `KeepPartState`: only the state.
    State,
    /// `KeepPartInfo`: everything.
    All,
}

/// One whole configuration, as a command carries it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Config {
    /// Settings.
    pub settings: Settings,
    /// Nodes in configuration order.
    pub nodes: Vec<NodeConf>,
    /// Partitions in configuration order.
    pub partitions: Vec<PartitionConf>,
    /// Requested with `scontrol reconfigure`, which reverts runtime changes.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub by_order: bool,
}
