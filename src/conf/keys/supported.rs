//! The honoured options of the keys in [`crate::table`] that have many.

/// Supported values of `JobAcctGatherType`.
pub(super) const GATHERERS: &[&str] =
    &["jobacct_gather/none", "jobacct_gather/linux", "jobacct_gather/cgroup"];

/// Supported values of `AccountingStorageType`.
pub(super) const STORAGES: &[&str] = &["accounting_storage/none", "accounting_storage/slurmdbd"];

/// Supported values of `JobCompType`.
pub(super) const COMPLETION_LOGS: &[&str] = &["jobcomp/none", "jobcomp/filetxt", "jobcomp/script"];

/// The `DebugFlags` that raise the log level of some part of a daemon, and `NO_CONF_HASH`.
pub(super) const DEBUG_FLAGS_HONOURED: &[&str] = &[
    "Agent",
    "AuditRPCs",
    "Backfill",
    "BurstBuffer",
    "Net",
    "Network",
    "NO_CONF_HASH",
    "Power",
    "PowerSave",
    "Priority",
    "Protocol",
    "Script",
    "SelectType",
    "Steps",
    "TraceJobs",
    "Trigger",
    "Triggers",
];

/// Supported `LaunchParameters`. Slurm's commands implement most of them.
pub(super) const LAUNCH_PARAMETERS: &[&str] = &[
    "batch_step_set_cpu_freq",
    "enable_nss_slurm",
    "interactive_step_set_cpu_freq",
    "mpir_use_nodeaddr",
    "srun_exclusive_allocation",
    "test_exec",
    "use_interactive_step",
];

/// Supported values of `AutoDetect` in gres.conf.
pub(super) const DETECTORS: &[&str] = &["full", "nvidia", "nvml", "off", "rsmi"];

/// Supported `Flags` of gres.conf.
pub(super) const GRES_FLAGS: &[&str] = &[
    "all_sharing",
    "amd_gpu_env",
    "env_uuid",
    "explicit",
    "intel_gpu_env",
    "no_gpu_env",
    "nvidia_gpu_env",
    "one_sharing",
    "opencl_env",
];

/// Supported `SelectTypeParameters`.
pub(super) const CONSUMABLES: &[&str] = &[
    "CR_CPU",
    "CR_CPU_Memory",
    "CR_Socket",
    "CR_Socket_Memory",
    "CR_Core",
    "CR_Core_Memory",
    "CR_CORE_DEFAULT_DIST_BLOCK",
    "CR_LLN",
    "CR_Memory",
    "CR_NO_DIST_TOPO_BLOCK",
    "CR_ONE_TASK_PER_CORE",
    "CR_PACK_NODES",
];

/// Supported `PreemptParameters`.
pub(super) const PREEMPT_PARAMETERS: &[&str] = &[
    "min_exempt_priority",
    "reclaim_licenses",
    "reorder_count",
    "send_user_signal",
    "strict_order",
    "youngest_first",
];

/// Supported `AuthAltParameters`, all for auth/jwt.
pub(super) const JWT_OPTIONS: &[&str] = &[
    "audience",
    "disable_token_creation",
    "issuer",
    "jwks",
    "jwt_key",
    "max_token_lifespan",
    "userclaimfield",
];

/// Supported `PriorityFlags`.
pub(super) const PRIORITY_FLAGS_HONOURED: &[&str] = &[
    "ACCRUE_ALWAYS",
    "CALCULATE_RUNNING",
    "DEPTH_OBLIVIOUS",
    "FAIR_TREE",
    "INCR_ONLY",
    "MAX_TRES",
    "MAX_TRES_GRES",
    "NO_FAIR_TREE",
    "NO_NORMAL_ALL",
    "NO_NORMAL_ASSOC",
    "NO_NORMAL_PART",
    "NO_NORMAL_QOS",
    "NO_NORMAL_TRES",
    "SMALL_RELATIVE_TO_TIME",
];

/// Supported `CommunicationParameters`. The two `block_` options are always on.
pub(super) const COMMUNICATION: &[&str] = &[
    "block_null_hash",
    "block_zero_hash",
    "disable_http",
    "DisableIPv4",
    "EnableIPv6",
    "keepaliveinterval",
    "keepaliveprobes",
    "keepalivetime",
    "NoCtldInAddrAny",
    "NoInAddrAny",
];
/// Supported `SuspendExcStates`.
pub(super) const SUSPEND_EXC_STATES: &[&str] = &[
    "CLOUD",
    "DOWN",
    "DRAIN",
    "DYNAMIC_NORM",
    "FAIL",
    "INVALID_REG",
    "MAINT",
    "MAINTENANCE",
    "NOT_RESPONDING",
    "RESERVED",
];
/// Supported values of a partition's `PreemptMode`.
pub(super) const PARTITION_PREEMPT_MODES: &[&str] =
    &["OFF", "CLUSTER", "SUSPEND", "ON", "REQUEUE", "CANCEL", "PRIORITY"];
