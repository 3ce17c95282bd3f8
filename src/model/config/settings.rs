//! Cluster-wide settings that decide how commands apply.

use flurm_base::{BitSet, Span};
use serde::{Deserialize, Serialize};

use crate::{Accounting, Limit, Memory, Multifactor, NodeConf, PartitionConf, Preemption};

/// `EnforcePartLimits`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum EnforcePartLimits {
    /// A job over a partition's limits waits.
    #[default]
    No,
    /// It is refused unless one partition's limits allow it.
    Any,
    /// It is refused unless all its partitions' limits allow it.
    All,
}

/// What the planner hands out, `SelectType` and `SelectTypeParameters`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Select {
    /// The smallest part of a node that a job can have.
    pub unit: SelectUnit,
    /// Whether memory is handed out too.
    pub memory: bool,
}

/// The smallest part of a node that a job can have.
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
    /// A node that is DOWN for silence returns when it registers.
    AfterSilence,
    /// Any DOWN node returns when it registers.
    Always,
}

/// Cluster-wide settings that decide how commands apply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
    /// `MinJobAge`: how long an ended job is shown; zero keeps it.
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
    /// `SlurmdParameters=config_overrides`: the configuration outranks what nodes report.
    pub config_overrides: bool,
    /// Launch failures in a row after which a job is held (`max_batch_requeue`).
    pub batch_requeue_max: u16,
    /// `MaxArraySize`: array tasks are numbered below it; 0 takes no arrays. `None` where an older
    /// log did not say: Slurm's 1001.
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
    /// For how many waiting jobs a start is planned ahead, `SchedulerParameters=bf_max_job_test`.
    /// Zero under `SchedulerType=sched/builtin`: jobs start in their order only.
    #[serde(deserialize_with = "crate::codec::since::<10, _, _>")]
    pub jobs_planned_max: u32,
    /// How jobs are weighed; `None` under `PriorityType=priority/basic`: each one comes after those
    /// before it.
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
    /// What jobs with GPUs get that do not say, as `JobDefaults` of a partition.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub job_defaults: Option<String>,
    /// `RequeueExit`: exit codes after which a batch job is queued again.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub requeue_exit: BitSet,
    /// `RequeueExitHold`: the same, and held.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub requeue_exit_hold: BitSet,
    /// `CR_CORE_DEFAULT_DIST_BLOCK`: a job that does not say how its cores spread gets one socket
    /// after the other.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub cores_in_blocks: bool,
    /// Who makes room for whom.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub preemption: Preemption,
    /// `MailDomain`: where users without an address of their own get mail.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub mail_domain: Option<String>,
    /// `ScronParameters=enable`: users have crontabs.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub crontabs: bool,
    /// `ScronParameters=explicit_scancel`: jobs of crontabs are cancelled with `--cron` only.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub cron_cancel_explicit: bool,
    /// `SlurmctldParameters=allow_user_triggers`: everybody may set event triggers.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub user_triggers: bool,
    /// Labels by which jobs keep each other off.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub mcs: crate::McsRules,
    /// `BurstBufferType=burst_buffer/lua`.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub burst: Option<BurstRules>,
    /// Local time, by which crontabs and weekdays go.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub zone: flurm_base::Zone,
    /// When nodes are powered down.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub power: crate::PowerRules,
    /// Who replicates this state, and who did.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub controllers: Vec<ControllerConf>,
    /// `MaxNodeCount`: 0 for any number.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub nodes_max: u32,
    /// `NodeSet`s by feature: name and feature.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub node_sets: Vec<(String, String)>,
    /// `SlurmdPort`, of nodes that have none of their own.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub slurmd_port: u16,
    /// `PrologSlurmctld` and `EpilogSlurmctld`.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub programs: crate::ProgramRules,
    /// How nodes are connected.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub topology: crate::Topology,
    /// `AllowSpecResourcesUsage`: jobs say how many cores they leave to the system.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub core_spec_by_jobs: bool,
    /// `ResvOverRun`: how long a job may go on when its reservation is over.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub reservation_over_run: Span,
    /// `ResvProlog` and `ResvEpilog`: run when a reservation begins, and when it is over.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub reservation_programs: [String; 2],
    /// `ReconfigFlags`.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub keep_partitions: KeepPartitions,
    /// `MpiParams=ports=`: the first and the last port that steps may have for MPI.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub mpi_ports: Option<(u16, u16)>,
    /// `TaskPluginParam=OOMKillStep`: a task without memory ends its whole step.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub oom_kills_step: bool,
    /// `SelectTypeParameters=CR_ONE_TASK_PER_CORE`: a job that does not say has no two tasks on a core.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub one_task_per_core: bool,
}

/// A controller of the cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ControllerConf {
    /// Its number, which never means another one.
    pub id: u64,
    /// Its name in `SlurmctldHost`.
    pub name: String,
    /// Address and port where the others reach it.
    pub addr: String,
    /// It was taken out of the configuration.
    pub left: bool,
}

/// How jobs ask for burst buffers, and what there is.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct BurstRules {
    /// What stands behind `#` in a script's lines about them.
    pub directive: String,
    /// What they are made of.
    pub pools: Vec<crate::BurstPool>,
    /// Who may have them, by name or number; nobody named means all.
    pub allow_users: Vec<String>,
    /// Who may not.
    pub deny_users: Vec<String>,
    /// What could not be brought in or out is not kept.
    pub tears_down_failures: bool,
    /// Users see their own only.
    pub is_private: bool,
    /// How long data may be brought in, seconds.
    pub stage_in_s: u32,
    /// How long they may be brought out, seconds.
    pub stage_out_s: u32,
    /// How long anything else about them may take, seconds.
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
            slurmd_port: 0,
            core_spec_by_jobs: false,
            oom_kills_step: false,
            programs: crate::ProgramRules::default(),
            reservation_programs: Default::default(),
            topology: crate::Topology::default(),
        }
    }
}

/// What a reconfiguration keeps of partitions that operators changed, `ReconfigFlags`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum KeepPartitions {
    /// Nothing: they are as slurm.conf says.
    #[default]
    Nothing,
    /// `KeepPartState`: whether they are up.
    State,
    /// `KeepPartInfo`: everything.
    All,
}

/// One whole configuration, as a command carries it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Config {
    /// Settings.
    pub settings: Settings,
    /// Nodes in their order.
    pub nodes: Vec<NodeConf>,
    /// Partitions in their order.
    pub partitions: Vec<PartitionConf>,
    /// An operator asked for it (`scontrol reconfigure`): what was changed by hand is changed back.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub by_order: bool,
}
