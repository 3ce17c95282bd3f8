//! The type, default and support status of every configuration key of Slurm 22.05 to 26.05, and of
//! flurm.conf. Run `ci/docs` after a change to regenerate the reference.

use crate::Release::{V22_05, V23_02, V23_11, V24_05, V24_11, V25_05, V25_11, V26_05};
use crate::keys::key::{Key, Kind, U16, U32, U64};
use crate::keys::{supported, words};

use Kind::{Each, Flag, Flags, LooseFlags, OneOf, Percent, Ports, Span, Text, Time};

const fn key(name: &'static str, kind: Kind) -> Key {
    Key::new(name, kind)
}

const REMOVED: &str = "removed from Slurm";

/// The top-level keys of slurm.conf.
pub const GLOBAL: &[Key] = &[
    key("AccountingStorageBackupHost", Text).honoured(),
    key("AccountingStorageEnforce", Flags(words::ACCOUNTING_ENFORCE)).default("none").honoured(),
    key("AccountingStorageExternalHost", Text),
    key("AccountingStorageHost", Text).default("localhost").honoured(),
    key("AccountingStorageLoc", Text).until(V25_05).defunct(REMOVED),
    key("AccountingStorageParameters", Text),
    key("AccountingStoragePass", Text).honoured(),
    key("AccountingStoragePort", U16).default("0").honoured(),
    key("AccountingStorageTRES", Text)
        .default("cpu,mem,energy,node,billing,fs/disk,vmem,pages")
        .honoured(),
    key("AccountingStorageType", Text).partly(supported::STORAGES),
    key("AccountingStorageUser", Text).defunct(REMOVED),
    key("AccountingStoreFlags", LooseFlags(words::ACCOUNTING_STORE)).honoured(),
    key("AccountingStoreJobComment", Flag).refused("use AccountingStoreFlags=job_comment"),
    key("AcctGatherEnergyType", Text)
        .partly(&["acct_gather_energy/gpu", "acct_gather_energy/rapl"]),
    key("AcctGatherFilesystemType", Text),
    key("AcctGatherInfinibandType", Text).renamed("AcctGatherInterconnectType"),
    key("AcctGatherInterconnectType", Text),
    key("AcctGatherNodeFreq", U16).default("0").honoured(),
    key("AcctGatherProfileType", Text),
    key("AllowSpecResourcesUsage", Flag).default("no").honoured(),
    key("AuthAltParameters", Text).partly(supported::JWT_OPTIONS),
    key("AuthAltTypes", Text).honoured(),
    key("AuthInfo", Text).partly(&[
        "cred_expire",
        "disable_sack",
        "socket",
        "ttl",
        "use_client_ids",
    ]),
    key("AuthType", Text).default("auth/munge").honoured(),
    key("BackupAddr", Text).honoured(),
    key("BackupController", Text).honoured(),
    key("BatchStartTimeout", U16).default("10").honoured(),
    key("BcastExclude", Text).default("/lib,/usr/lib,/lib64,/usr/lib64").by_clients(),
    key("BcastParameters", Text).by_clients(),
    key("BurstBufferParameters", Text),
    key("BurstBufferType", Text).honoured(),
    key("CertgenParameters", Text).since(V25_05),
    key("CertgenType", Text).since(V25_05),
    key("CertmgrParameters", Text).since(V24_11),
    key("CertmgrType", Text).since(V24_11),
    key("CliFilterParameters", Text).since(V25_11).by_clients(),
    key("CliFilterPlugins", Text).by_clients(),
    key("ClusterName", Text).honoured(),
    key("CommunicationParameters", Text).partly(supported::COMMUNICATION),
    key("CompleteWait", U16).default("0").honoured(),
    key("ControlAddr", Text).honoured(),
    key("ControlMachine", Text).honoured(),
    key("CoreSpecPlugin", Text).defunct(REMOVED),
    key("CpuFreqDef", Text).honoured(),
    key("CpuFreqGovernors", Text).default("OnDemand,Performance,UserSpace").by_clients(),
    key("CredType", Text).default("cred/munge").honoured(),
    key("CryptoType", Text).renamed("CredType"),
    key("DataParserParameters", Text).since(V24_11).by_clients(),
    key("DebugFlags", Flags(words::DEBUG_FLAGS)).partly(supported::DEBUG_FLAGS_HONOURED),
    key("DefCPUPerGPU", U64).honoured(),
    key("DefMemPerCPU", U64).honoured(),
    key("DefMemPerGPU", U64).honoured(),
    key("DefMemPerNode", U64).honoured(),
    key("DependencyParameters", Text).partly(&["disable_remote_singleton", "kill_invalid_depend"]),
    key("DisableRootJobs", Flag).default("no").honoured(),
    key("EioTimeout", U16).default("60").by_clients(),
    key("EnforcePartLimits", OneOf(words::ENFORCE_PART_LIMITS)).default("NO").honoured(),
    key("Epilog", Each).honoured(),
    key("EpilogMsgTime", U32).default("2000").unnecessary("epilog messages need no staggering"),
    key("EpilogSlurmctld", Each).honoured(),
    key("EpilogTimeout", U16).since(V25_05).honoured(),
    key("ExtSensorsFreq", U16).default("0").defunct(REMOVED),
    key("ExtSensorsType", Text).defunct(REMOVED),
    key("FairShareDampeningFactor", U16).default("1").honoured(),
    key("FastSchedule", U16)
        .default("1")
        .refused("use SlurmdParameters=config_overrides instead of FastSchedule=2"),
    key("FederationParameters", Text).by_clients(),
    key("FirstJobId", U32).default("1").honoured(),
    key("GetEnvTimeout", U16).defunct(REMOVED),
    key("GpuFreqDef", Text).partly(&[]),
    key("GresTypes", Text).honoured(),
    key("GroupUpdateForce", U16).default("1").unnecessary("groups are cached for 60 s"),
    key("GroupUpdateTime", U16).default("600").unnecessary("groups are cached for 60 s"),
    key("HashPlugin", Text).default("hash/k12").since(V24_05).honoured(),
    key("HealthCheckInterval", U16).default("0").honoured(),
    key("HealthCheckNodeState", LooseFlags(words::HEALTH_CHECK_STATES)).default("ANY").honoured(),
    key("HealthCheckProgram", Text).honoured(),
    key("HealthCheckTimeout", U16).default("60").since(V26_05).honoured(),
    key("HttpParserType", Text).since(V25_11).unnecessary("the HTTP parser is built in"),
    key("InactiveLimit", U16).default("0").honoured(),
    key("InteractiveStepOptions", Text)
        .default("--interactive --preserve-env --pty $SHELL")
        .by_clients(),
    key("JobAcctGatherFrequency", Text).default("30").partly(&["task"]),
    key("JobAcctGatherParams", Text).partly(&[
        "DisableGPUAcct",
        "NoShare",
        "NoShared",
        "OverMemoryKill",
        "UsePss",
    ]),
    key("JobAcctGatherType", Text).partly(supported::GATHERERS),
    key("JobCompHost", Text).default("localhost").tuning(),
    key("JobCompLoc", Text).honoured(),
    key("JobCompParams", Text).tuning(),
    key("JobCompPass", Text).tuning(),
    key("JobCompPassScript", Text).since(V25_11).tuning(),
    key("JobCompPort", U32).default("0").tuning(),
    key("JobCompType", Text).partly(supported::COMPLETION_LOGS),
    key("JobCompUser", Text).default("root").tuning(),
    key("JobContainerType", Text).renamed("NamespaceType").partly(NAMESPACES),
    key("JobCredentialPrivateKey", Text).defunct(REMOVED),
    key("JobCredentialPublicCertificate", Text).defunct(REMOVED),
    key("JobFileAppend", U16).default("0").honoured(),
    key("JobRequeue", U16).default("1").honoured(),
    key("JobSubmitPlugins", Text).honoured(),
    key("KeepAliveTime", U32).honoured(),
    key("KillOnBadExit", U16).default("0").by_clients(),
    key("KillWait", U16).default("30").honoured(),
    key("LaunchParameters", Text).partly(supported::LAUNCH_PARAMETERS),
    key("LaunchType", Text).defunct(REMOVED),
    key("LicenseParameters", Text).since(V26_05).partly(&["RemoteFuzzyMatch"]),
    key("Licenses", Text).honoured(),
    key("LogTimeFormat", LooseFlags(words::LOG_TIME_FORMATS)).default("iso8601_ms").tuning(),
    key("MCSParameters", Text).honoured(),
    key("MCSPlugin", Text).honoured(),
    key("MailDomain", Text).honoured(),
    key("MailProg", Text).default("/bin/mail").honoured(),
    key("MaxArraySize", U32).default("1001").honoured(),
    key("MaxBatchRequeue", U32).default("5").since(V23_02).honoured(),
    key("MaxDBDMsgs", U32).default("0").honoured(),
    key("MaxJobCount", U32).default("10000").honoured(),
    key("MaxJobId", U32).default("67043328").honoured(),
    key("MaxMemPerCPU", U64).honoured(),
    key("MaxMemPerNode", U64).honoured(),
    key("MaxNodeCount", U32).honoured(),
    key("MaxStepCount", U32).default("40000").honoured(),
    key("MaxTasksPerNode", U16).default("512").honoured(),
    key("MessageTimeout", U16).default("10").honoured(),
    key("MetricsAuthUsers", Text).since(V26_05).honoured(),
    key("MetricsParameters", Text).since(V26_05).partly(&["ignore_private_data"]),
    key("MetricsType", Text).since(V25_11).partly(&["metrics/openmetrics"]),
    key("MinJobAge", U32).default("300").honoured(),
    key("MpiDefault", Text).partly(&[
        "mpi/none",
        "mpi/pmi2",
        "mpi/pmix",
        "mpi/pmix_v2",
        "mpi/pmix_v3",
        "mpi/pmix_v4",
        "mpi/pmix_v5",
        "mpi/pmix_v6",
    ]),
    key("MpiParams", Text).partly(&["disable_slurm_hydra_bootstrap", "ports"]),
    key("NamespaceType", Text).since(V25_11).partly(NAMESPACES),
    key("NodeFeaturesPlugins", Text).partly(&["node_features/helpers"]),
    key("OverTimeLimit", U16).default("0").honoured(),
    key("PlugStackConfig", Text).honoured(),
    key("PluginDir", Text).default("/usr/lib/slurm").honoured(),
    key("PowerParameters", Text).defunct(REMOVED),
    key("PowerPlugin", Text).defunct(REMOVED),
    key("PrEpParameters", Text),
    key("PrEpPlugins", Text).default("prep/script"),
    key("PreemptExemptTime", Time).honoured(),
    key("PreemptMode", Flags(words::PREEMPT_MODES)).default("OFF").honoured(),
    key("PreemptParameters", Text).partly(supported::PREEMPT_PARAMETERS).since(V23_02),
    key("PreemptType", Text).honoured(),
    key("PriorityCalcPeriod", Time).default("5").honoured(),
    key("PriorityDecayHalfLife", Time).default("7-0").honoured(),
    key("PriorityFavorSmall", Flag).default("no").honoured(),
    key("PriorityFlags", LooseFlags(words::PRIORITY_FLAGS))
        .partly(supported::PRIORITY_FLAGS_HONOURED),
    key("PriorityMaxAge", Time).default("7-0").honoured(),
    key("PriorityParameters", Text).tuning(),
    key("PrioritySiteFactorParameters", Text).honoured(),
    key("PrioritySiteFactorPlugin", Text).partly(&["site_factor/lua"]),
    key("PriorityType", Text).default("priority/multifactor").honoured(),
    key("PriorityUsageResetPeriod", OneOf(words::RESET_PERIODS)).default("NONE").honoured(),
    key("PriorityWeightAge", U32).default("0").honoured(),
    key("PriorityWeightAssoc", U32).default("0").honoured(),
    key("PriorityWeightFairshare", U32).default("0").honoured(),
    key("PriorityWeightJobSize", U32).default("0").honoured(),
    key("PriorityWeightPartition", U32).default("0").honoured(),
    key("PriorityWeightQOS", U32).default("0").honoured(),
    key("PriorityWeightTRES", Text).honoured(),
    key("PrivateData", LooseFlags(words::PRIVATE_DATA)).default("none").honoured(),
    key("ProctrackType", Text).default("proctrack/cgroup").unnecessary(
        "processes are tracked by cgroup if available, otherwise by process tree; the value only \
         decides whether jobs have Slurm's cgroup paths",
    ),
    key("Prolog", Each).honoured(),
    key("PrologEpilogTimeout", U16).honoured(),
    key("PrologFlags", Flags(words::PROLOG_FLAGS)).honoured(),
    key("PrologSlurmctld", Each).honoured(),
    key("PrologTimeout", U16).since(V25_05).honoured(),
    key("PropagatePrioProcess", U16).default("0").tuning(),
    key("PropagateResourceLimits", Flags(words::RESOURCE_LIMITS)).default("ALL").by_clients(),
    key("PropagateResourceLimitsExcept", Flags(words::RESOURCE_LIMITS)).by_clients(),
    key("RebootProgram", Text).honoured(),
    key("ReconfigFlags", LooseFlags(words::RECONFIG_FLAGS)).partly(&[
        "KeepPartInfo",
        "KeepPartState",
        "KeepPowerSaveSettings",
    ]),
    key("RequeueExit", Text).honoured(),
    key("RequeueExitHold", Text).honoured(),
    key("ResumeFailProgram", Text).honoured(),
    key("ResumeProgram", Text).honoured(),
    key("ResumeRate", U16).default("300").honoured(),
    key("ResumeTimeout", U16).default("60").honoured(),
    key("ResvEpilog", Text).honoured(),
    key("ResvOverRun", U16).default("0").honoured(),
    key("ResvProlog", Text).honoured(),
    key("ReturnToService", U16).default("0").honoured(),
    key("RoutePlugin", Text).partly(&["route/default"]),
    key("SallocDefaultCommand", Text).refused("use LaunchParameters=use_interactive_step"),
    key("SbcastParameters", Text).renamed("BcastParameters"),
    key("SchedulerAuth", Text).until(V23_11).defunct(REMOVED),
    key("SchedulerParameters", Text).partly(&[
        "assoc_limit_stop",
        "bf_busy_nodes",
        "bf_interval",
        "bf_learned_times",
        "bf_licenses",
        "bf_max_job_array_resv",
        "bf_max_job_assoc",
        "bf_max_job_part",
        "bf_max_job_start",
        "bf_max_job_test",
        "bf_max_job_user",
        "bf_max_job_user_part",
        "bf_min_age_reserve",
        "bf_min_prio_reserve",
        "disable_job_shrink",
        "enable_user_top",
        "extra_constraints",
        "ignore_prefer_validation",
        "jobs_per_user_per_hour",
        "kill_invalid_depend",
        "max_array_tasks",
        "max_script_size",
        "max_submit_line_size",
        "max_switch_wait",
        "nohold_on_prolog_fail",
        "pack_by_end_time",
        "pack_serial_at_end",
        "preempt_reorder_count",
        "preempt_strict_order",
        "preempt_youngest_first",
        "requeue_delay",
        "reduce_completing_frag",
        "salloc_wait_nodes",
        "time_min_as_soft_limit",
    ]),
    key("SchedulerTimeSlice", U16).default("30").honoured(),
    key("SchedulerType", OneOf(words::SCHEDULER_TYPES)).default("sched/backfill").honoured(),
    key("ScronParameters", Text).partly(&["enable", "explicit_scancel"]),
    key("SelectType", OneOf(words::SELECT_TYPES)).default("select/cons_tres").partly(&[
        "select/cons_res",
        "select/cons_tres",
        "select/linear",
    ]),
    key("SelectTypeParameters", Flags(words::SELECT_PARAMETERS))
        .default("CR_Core_Memory")
        .partly(supported::CONSUMABLES),
    key("SlurmSchedLogFile", Text).honoured(),
    key("SlurmSchedLogLevel", U16).default("0").honoured(),
    key("SlurmUser", Text).default("root").honoured(),
    key("SlurmctldAddr", Text).by_clients(),
    key("SlurmctldDebug", OneOf(words::LOG_LEVELS)).default("info").honoured(),
    key("SlurmctldHttpAuthParameters", Text).since(V26_05).partly(&[
        "audience",
        "issuer",
        "jwks",
        "jwt_key",
        "userclaimfield",
    ]),
    key("SlurmctldLogFile", Text).honoured(),
    key("SlurmctldParameters", Text).partly(&[
        "allow_user_triggers",
        "cloud_dns",
        "dashboard_actions",
        "disable_triggers",
        "enable_configless",
        "enable_expedited_requeue",
        "enable_stepmgr",
        "idle_on_node_suspend",
        "job_lease",
        "max_expedited_requeue",
        "max_powered_nodes",
        "node_reg_mem_percent",
        "preempt_send_user_signal",
        "reboot_from_controller",
        "replacement_wait",
        "rl_bucket_size",
        "rl_enable",
        "rl_log_freq",
        "rl_refill_period",
        "rl_refill_rate",
        "rl_table_size",
        "user_resv_delete",
    ]),
    key("SlurmctldPidFile", Text).default("/var/run/slurmctld.pid").honoured(),
    key("SlurmctldPlugstack", Text).until(V22_05).defunct(REMOVED),
    key("SlurmctldPort", Ports).default("6817").honoured(),
    key("SlurmctldPrimaryOffProg", Text).honoured(),
    key("SlurmctldPrimaryOnProg", Text).honoured(),
    key("SlurmctldSyslogDebug", OneOf(words::LOG_LEVELS)).honoured(),
    key("SlurmctldTimeout", U16)
        .default("120")
        .unnecessary("Raft elects a new leader within a second"),
    key("SlurmdDebug", OneOf(words::LOG_LEVELS)).default("info").honoured(),
    key("SlurmdHttpAuthParameters", Text).since(V26_05),
    key("SlurmdLogFile", Text).honoured(),
    key("SlurmdParameters", Text).partly(&[
        "config_overrides",
        "l3cache_as_socket",
        "numa_node_as_socket",
    ]),
    key("SlurmdPidFile", Text).default("/var/run/slurmd.pid").honoured(),
    key("SlurmdPort", U32).default("6818").honoured(),
    key("SlurmdSpoolDir", Text).default("/var/spool/slurmd").honoured(),
    key("SlurmdSyslogDebug", OneOf(words::LOG_LEVELS)).honoured(),
    key("SlurmdTimeout", U16).default("300").honoured(),
    key("SlurmdUser", Text).default("root").honoured(),
    key("SrunEpilog", Text).by_clients(),
    key("SrunPortRange", Ports).by_clients(),
    key("SrunProlog", Text).by_clients(),
    key("StateSaveLocation", Text).default("/var/spool").honoured(),
    key("SuspendExcNodes", Text).honoured(),
    key("SuspendExcParts", Text).honoured(),
    key("SuspendExcStates", Text).since(V23_02).partly(supported::SUSPEND_EXC_STATES),
    key("SuspendProgram", Text).honoured(),
    key("SuspendRate", U16).default("60").honoured(),
    key("SuspendTime", Text).default("INFINITE").honoured(),
    key("SuspendTimeout", U16).default("30").honoured(),
    key("SwitchParameters", Text).partly(&["imex_channel_count", "imex_dev_major"]),
    key("SwitchType", Text).partly(&["switch/none", "switch/nvidia_imex"]),
    key("TCPTimeout", U16).default("2").by_clients(),
    key("TLSParameters", Text).since(V24_05),
    key("TLSType", Text)
        .default("tls/none")
        .since(V24_05)
        .refused("connections would not be encrypted"),
    key("TaskEpilog", Text).honoured(),
    key("TaskPlugin", Text).partly(&["task/affinity", "task/cgroup", "task/none"]),
    key("TaskPluginParam", Flags(words::TASK_PARAMETERS)).partly(&[
        "verbose",
        "threads",
        "cores",
        "sockets",
        "none",
        "autobind",
        "OOMKillStep",
    ]),
    key("TaskProlog", Text).honoured(),
    key("TmpFS", Text).default("/tmp").honoured(),
    key("TopologyParam", Text).partly(&["BlockAsNodeRank", "SwitchAsNodeRank", "TopoOptional"]),
    key("TopologyPlugin", Text).default("topology/flat").partly(&[
        "topology/flat",
        "topology/tree",
        "topology/block",
        "topology/ring",
        "topology/none",
        "topology/default",
    ]),
    key("TrackWCKey", Flag).default("no").honoured(),
    key("TreeWidth", U16).default("16").honoured(),
    key("UnkillableStepProgram", Text).honoured(),
    key("UnkillableStepTimeout", U16).default("60").honoured(),
    key("UrlParserType", Text).since(V25_11).unnecessary("the URL parser is built in"),
    key("UsePAM", Flag).default("no").honoured(),
    key("VSizeFactor", U16).default("0").honoured(),
    key("WaitTime", U16).default("0").by_clients(),
    key("X11Parameters", Text).partly(&["home_xauthority"]),
    key("DownNodes", Kind::Line(DOWN_NODES)).honoured(),
    key("FrontendName", Kind::Line(FRONTEND))
        .until(V24_11)
        .refused("front-end nodes are not supported"),
    key("NodeName", Kind::Line(NODE)).honoured(),
    key("NodeSet", Kind::Line(NODE_SET)).honoured(),
    key("PartitionName", Kind::Line(PARTITION)).honoured(),
    key("PowerAction", Kind::Line(POWER_ACTION)).since(V26_05),
    key("SlurmctldHost", Kind::Line(&[])).honoured(),
];

/// The keys of a `NodeName=` line.
pub const NODE: &[Key] = &[
    key("BcastAddr", Text).tuning(),
    key("Boards", U16).default("1").honoured(),
    key("CPUSpecList", Text).honoured(),
    key("CPUs", U16).default("1").honoured(),
    key("CoreSpecCount", U16).default("0").honoured(),
    key("CoresPerSocket", U16).default("1").honoured(),
    key("CpuBind", LooseFlags(words::CPU_BINDINGS)).honoured(),
    key("Feature", Text).honoured().renamed("Features"),
    key("Features", Text).honoured(),
    key("Gres", Text).honoured(),
    key("GresConf", Text).since(V25_11),
    key("MemSpecLimit", U64).default("0").honoured(),
    key("NodeAddr", Text).honoured(),
    key("NodeHostname", Text).honoured(),
    key("Parameters", Text).since(V25_11),
    key("Port", Text).honoured(),
    key("Procs", U16).renamed("CPUs"),
    key("RealMemory", U64).default("1").honoured(),
    key("Reason", Text).honoured(),
    key("RestrictedCoresPerGPU", U16).since(V24_05).honoured(),
    key("Sockets", U16).default("1").honoured(),
    key("SocketsPerBoard", U16).honoured(),
    key("State", Text).default("UNKNOWN").honoured(),
    key("SuspendTime", Text).since(V26_05).honoured(),
    key("TRESWeights", Text).tuning(),
    key("ThreadsPerCore", U16).default("1").honoured(),
    key("TmpDisk", U32).default("0").honoured(),
    key("Topology", Text).since(V25_05).honoured(),
    key("Weight", U32).default("1").honoured(),
];

/// The keys of a `PartitionName=` line.
pub const PARTITION: &[Key] = &[
    key("AllocNodes", Text).default("ALL").honoured(),
    key("AllowAccounts", Text).honoured(),
    key("AllowGroups", Text).honoured(),
    key("AllowQos", Text).honoured(),
    key("Alternate", Text).honoured(),
    key("CpuBind", LooseFlags(words::CPU_BINDINGS)).honoured(),
    key("DefCPUPerGPU", U64).honoured(),
    key("DefMemPerCPU", U64).honoured(),
    key("DefMemPerGPU", U64).honoured(),
    key("DefMemPerNode", U64).honoured(),
    key("Default", Flag).default("no").honoured(),
    key("DefaultTime", Time).honoured(),
    key("DenyAccounts", Text).honoured(),
    key("DenyQos", Text).honoured(),
    key("DisableRootJobs", Flag).honoured(),
    key("Exclusive", Text).since(V26_05).partly(&["NO", "NODE", "NONE", "TOPO", "USER"]),
    key("ExclusiveTopo", Flag).default("no").since(V24_05).honoured(),
    key("ExclusiveUser", Flag).default("no").honoured(),
    key("GraceTime", U32).default("0").honoured(),
    key("Hidden", Flag).default("no").honoured(),
    key("LLN", Flag).default("no").honoured(),
    key("MaxCPUsPerNode", U32).default("UNLIMITED").honoured(),
    key("MaxCPUsPerSocket", U32).default("UNLIMITED").since(V23_02).honoured(),
    key("MaxMemPerCPU", U64).honoured(),
    key("MaxMemPerNode", U64).honoured(),
    key("MaxNodes", U32).default("UNLIMITED").honoured(),
    key("MaxTime", Time).default("UNLIMITED").honoured(),
    key("MinNodes", U32).default("0").honoured(),
    key("Nodes", Text).honoured(),
    key("OverSubscribe", Text).default("NO").honoured(),
    key("OverTimeLimit", U16).honoured(),
    key("PowerDownOnIdle", Flag).default("no").since(V23_02).honoured(),
    key("PreemptMode", Flags(words::PREEMPT_MODES)).partly(supported::PARTITION_PREEMPT_MODES),
    key("Priority", U16).honoured(),
    key("PriorityJobFactor", U16).default("1").honoured(),
    key("PriorityTier", U16).default("1").honoured(),
    key("QOS", Text).honoured(),
    key("ReqResv", Flag).default("no").honoured(),
    key("ResumeTimeout", U16).honoured(),
    key("RootOnly", Flag).default("no").honoured(),
    key("SelectTypeParameters", OneOf(words::PARTITION_SELECT_PARAMETERS)),
    key("Shared", Text).renamed("OverSubscribe"),
    key("State", Text).default("UP").honoured(),
    key("SuspendTime", Text).honoured(),
    key("SuspendTimeout", U16).honoured(),
    key("TRESBillingWeights", Text).honoured(),
    key("Topology", Text).since(V25_05).honoured(),
];

/// The keys of a `DownNodes=` line.
pub const DOWN_NODES: &[Key] = &[
    key("Reason", Text).default("Set in slurm.conf").honoured(),
    key("State", Text).default("DOWN").honoured(),
];

/// The keys of a `NodeSet=` line.
pub const NODE_SET: &[Key] = &[key("Feature", Text).honoured(), key("Nodes", Text).honoured()];

/// The keys of a `PowerAction=` line.
pub const POWER_ACTION: &[Key] = &[key("Location", Text), key("Program", Text)];

/// The keys of a `FrontendName=` line.
pub const FRONTEND: &[Key] = &[
    key("AllowGroups", Text),
    key("AllowUsers", Text),
    key("DenyGroups", Text),
    key("DenyUsers", Text),
    key("FrontendAddr", Text),
    key("Port", U16),
    key("Reason", Text),
    key("State", Text),
];

/// The values of `NamespaceType` that give each job private directories.
const NAMESPACES: &[&str] = &["namespace/tmpfs", "job_container/tmpfs"];

/// The keys of gres.conf.
pub const GRES: &[Key] = &[
    key("AutoDetect", Text).default("off").partly(supported::DETECTORS),
    key("Name", Kind::Line(GRES_LINE)).honoured(),
    key("NodeName", Kind::Line(GRES_LINE)).honoured(),
];

/// The keys of a line of gres.conf.
pub const GRES_LINE: &[Key] = &[
    key("AutoDetect", Text).default("off").partly(supported::DETECTORS),
    key("CPUs", Text).renamed("Cores"),
    key("Cores", Text).honoured(),
    key("Count", Text).honoured(),
    key("File", Text).honoured(),
    key("Files", Text).renamed("File"),
    key("Flags", Text).partly(supported::GRES_FLAGS),
    key("Link", Text).renamed("Links"),
    key("Links", Text).honoured(),
    key("MultipleFiles", Text).honoured(),
    key("Name", Text).honoured(),
    key("Type", Text).honoured(),
    key("UniqueId", Text),
];

/// The keys of topology.conf: switches with `TopologyPlugin=topology/tree`, blocks with `topology/block`.
pub const TOPOLOGY: &[Key] = &[
    key("BlockName", Kind::Line(BLOCK)).since(V23_11).honoured(),
    key("BlockSizes", Text).since(V23_11).honoured(),
    key("RingName", Kind::Line(BLOCK)).since(V26_05).honoured(),
    key("SwitchName", Kind::Line(SWITCH)).honoured(),
];

/// The keys of a `BlockName=` or `RingName=` line.
pub const BLOCK: &[Key] = &[key("Nodes", Text).honoured()];

/// The keys of a `SwitchName=` line.
pub const SWITCH: &[Key] = &[
    key("LinkSpeed", U32).default("1").unnecessary("it is only shown, as in Slurm"),
    key("Nodes", Text).honoured(),
    key("Switches", Text).honoured(),
];

/// The keys of cgroup.conf.
pub const CGROUP: &[Key] = &[
    key("CgroupMountpoint", Text).default("/sys/fs/cgroup").honoured(),
    key("CgroupSlice", Text).since(V25_11).honoured(),
    key("CgroupJobIdPaths", Flag).default("no").since(V26_05).honoured(),
    key("ConstrainCores", Flag).default("no").honoured(),
    key("ConstrainRAMSpace", Flag).default("no").honoured(),
    key("AllowedRAMSpace", Percent).default("100").honoured(),
    key("MaxRAMPercent", Percent).default("100").honoured(),
    key("MinRAMSpace", U64).default("30").honoured(),
    key("ConstrainSwapSpace", Flag).default("no").honoured(),
    key("AllowedSwapSpace", Percent).default("0").honoured(),
    key("MaxSwapPercent", Percent).default("100").honoured(),
    key("ConstrainDevices", Flag).default("no").honoured(),
    key("CgroupPlugin", Text).default("autodetect").partly(&["autodetect", "disabled"]),
    key("IgnoreSystemd", Flag).default("no").honoured(),
    key("IgnoreSystemdOnFailure", Flag).default("no").honoured(),
    key("EnableControllers", Flag).default("no").since(V23_11).honoured(),
    key("EnableExtraControllers", Text).since(V25_05).tuning(),
    key("MemorySwappiness", U64).tuning(),
    key("SignalChildrenProcesses", Flag).default("no").since(V23_11).tuning(),
    key("SystemdTimeout", U64)
        .default("1000")
        .since(V24_05)
        .unnecessary("the node daemon waits until systemd has started the scope"),
    key("AllowedDevicesFile", Text).defunct(REMOVED),
    key("AllowedKmemSpace", Text).until(V23_02).defunct(REMOVED),
    key("CgroupAutomount", Flag).default("no").until(V23_02).defunct(REMOVED),
    key("CgroupReleaseAgentDir", Text).defunct(REMOVED),
    key("ConstrainKmemSpace", Flag).default("no").until(V23_02).defunct(REMOVED),
    key("MaxKmemPercent", Percent).default("100").until(V23_02).defunct(REMOVED),
    key("MemoryLimitEnforcement", Flag).defunct(REMOVED),
    key("MemoryLimitThreshold", Text).defunct(REMOVED),
    key("MinKmemSpace", U64).default("30").until(V23_02).defunct(REMOVED),
    key("TaskAffinity", Flag).defunct(REMOVED),
];

const PMIX_TRANSPORT: &str = "PMIx data passes through the node daemons, by TCP";

/// The keys of mpi.conf.
pub const MPI: &[Key] = &[
    key("PMIxCliTmpDirBase", Text).honoured(),
    key("PMIxCollFence", Text).unnecessary("a fence chooses its algorithm by its size"),
    key("PMIxDebug", U32).default("0").honoured(),
    key("PMIxDirectConn", Flag).default("yes").unnecessary(PMIX_TRANSPORT),
    key("PMIxDirectConnEarly", Flag).default("no").unnecessary(PMIX_TRANSPORT),
    key("PMIxDirectConnUCX", Flag).default("no").unnecessary(PMIX_TRANSPORT),
    key("PMIxDirectSameArch", Flag).default("no").unnecessary(PMIX_TRANSPORT),
    key("PMIxEnv", Text).honoured(),
    key("PMIxFenceBarrier", Flag).default("no").unnecessary("every fence is a barrier"),
    key("PMIxNetDevicesUCX", Text).unnecessary(PMIX_TRANSPORT),
    key("PMIxShareServerTopology", Flag).default("no").tuning(),
    key("PMIxTimeout", U32).default("300").honoured(),
    key("PMIxTlsUCX", Text).unnecessary(PMIX_TRANSPORT),
];

/// The keys of oci.conf.
pub const OCI: &[Key] = &[
    key("ContainerPath", Text).honoured(),
    key("CreateEnvFile", Text).default("disabled").honoured(),
    key("DebugFlags", Text).since(V23_02).tuning(),
    key("DisableCleanup", Flag).default("no").since(V23_02).honoured(),
    key("DisableHooks", Text).since(V23_02).honoured(),
    key("EnvExclude", Text).since(V23_02).honoured(),
    key("FileDebug", Text).since(V23_02).tuning(),
    key("IgnoreFileConfigJson", Flag).default("no").since(V23_02).honoured(),
    key("MountSpoolDir", Text).since(V23_02).honoured(),
    key("RunTimeCreate", Text).honoured(),
    key("RunTimeDelete", Text).honoured(),
    key("RunTimeEnvExclude", Text).since(V23_02).honoured(),
    key("RunTimeKill", Text).honoured(),
    key("RunTimeQuery", Text).honoured(),
    key("RunTimeRun", Text).honoured(),
    key("RunTimeStart", Text).honoured(),
    key("SrunArgs", Each).since(V23_02).tuning(),
    key("SrunPath", Text).since(V23_02).tuning(),
    key("StdIODebug", Text).since(V23_02).tuning(),
    key("SyslogDebug", Text).since(V23_02).tuning(),
];

/// The keys of burst_buffer.conf.
pub const BURST: &[Key] = &[
    key("AllowUsers", Text).honoured(),
    key("CreateBuffer", Text),
    key("DefaultPool", Text),
    key("DenyUsers", Text).honoured(),
    key("DestroyBuffer", Text),
    key("Directive", Text).default("BB_LUA").honoured(),
    key("Flags", Text).partly(&["TeardownFailure", "PrivateData"]),
    key("GetSysState", Text),
    key("GetSysStatus", Text),
    key("Granularity", Text),
    key("OtherTimeout", U32).default("300").honoured(),
    key("PollInterval", U32).since(V23_02).tuning(),
    key("Pools", Text),
    key("StageInTimeout", U32).default("86400").honoured(),
    key("StageOutTimeout", U32).default("86400").honoured(),
    key("StartStageIn", Text),
    key("StartStageOut", Text),
    key("StopStageIn", Text),
    key("StopStageOut", Text),
    key("ValidateTimeout", U32).tuning(),
];

/// The keys of the optional flurm.conf.
pub const FLURM: &[Key] = &[
    key("AccountingDir", Text).honoured(),
    key("AccountingPort", U16).honoured(),
    key("AccountingStorage", OneOf(words::ACCOUNTING_STORAGE)).default("slurmdbd").honoured(),
    key("Dashboard", Flag).default("no").honoured(),
    key("DashboardProxySecretFile", Text).honoured(),
    key("DashboardURL", Text).honoured(),
    key("DataDir", Text).honoured(),
    key("ElectionTimeoutMax", Span).default("400ms").honoured(),
    key("ElectionTimeoutMin", Span).default("200ms").honoured(),
    key("EnergyCounters", Text).default(crate::files::flurm::ENERGY_COUNTERS).honoured(),
    key("ExplainInQueue", Flag).default("no").honoured(),
    key("FenceProgram", Text).honoured(),
    key("FenceTimeout", Span).default("60s").honoured(),
    key("GroupCommitDelay", Span)
        .default("0s")
        .unnecessary("entries that arrive during one sync share the next"),
    key("HeartbeatInterval", Span).default("100ms").honoured(),
    key("HoldTime", Span).default("8s").honoured(),
    key("ListenAddr", Text).honoured(),
    key("LogFormat", OneOf(words::LOG_FORMATS)).default("text").honoured(),
    key("MaxDependencyWork", U32).default("100000").honoured(),
    key("MaxJobDataMB", U32).default("4096").honoured(),
    key("MaxUserJobDataMB", U32).default("2048").honoured(),
    key("Metrics", Flag).default("no").honoured(),
    key("RaftPort", U16).honoured(),
    key("RequeueOnTimeout", Flag).default("no").honoured(),
    key("RunDir", Text).default(crate::files::flurm::RUN_DIR).honoured(),
    key("SackSocket", Text).honoured(),
    key("SnapshotEvery", U64).default("10000").honoured(),
    key("TrustAccountingKey", Flag).default("no").honoured(),
    key("Peer", Kind::Line(PEER)).honoured(),
    key("IdleGpuPolicy", Kind::Line(IDLE_GPU_POLICY)).honoured(),
];

/// The keys of an `IdleGpuPolicy=` line of flurm.conf.
pub const IDLE_GPU_POLICY: &[Key] = &[
    key("Action", OneOf(words::IDLE_GPU_ACTIONS)).default("report").honoured(),
    key("ExemptAccounts", Text).honoured(),
    key("ExemptQOS", Text).honoured(),
    key("ExemptReservations", Text).honoured(),
    key("ExemptUsers", Text).honoured(),
    key("GraceTime", Kind::Time).default("15").honoured(),
    key("IdleTime", Kind::Time).default("30").honoured(),
    key("OnlyIfNeeded", Flag).default("no").honoured(),
    key("Partitions", Text).honoured(),
    key("QOS", Text).honoured(),
];

/// The keys of a `Peer=` line of flurm.conf.
pub const PEER: &[Key] =
    &[key("Addr", Text).honoured(), key("Id", U64).honoured(), key("Port", U16).honoured()];

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys::key::Status;
    use crate::syntax::value;

    fn tables() -> [&'static [Key]; 19] {
        let lines = [NODE, PARTITION, DOWN_NODES, NODE_SET, POWER_ACTION, FRONTEND];
        let [node, partition, down, set, power, front] = lines;
        let others = [GRES, GRES_LINE, CGROUP, TOPOLOGY, SWITCH];
        let [gres, gres_line, cgroup, topology, switch] = others;
        let own = [GLOBAL, node, partition, down, set, power, front, FLURM, PEER, IDLE_GPU_POLICY];
        let [global, node, partition, down, set, power, front, flurm, peer, idle] = own;
        [
            global, node, partition, down, set, power, front, flurm, peer, gres, gres_line, cgroup,
            topology, switch, OCI, BLOCK, BURST, MPI, idle,
        ]
    }

    #[test]
    fn names_are_unique_whatever_their_case() {
        for table in tables() {
            let mut names: Vec<_> = table.iter().map(|k| k.name.to_ascii_lowercase()).collect();
            names.sort();
            names.dedup();
            assert_eq!(names.len(), table.len());
        }
    }

    #[test]
    fn every_default_is_a_value_of_its_kind() {
        for key in tables().into_iter().flatten().filter(|key| !key.default.is_empty()) {
            assert!(value::read(key.kind, key.default).is_ok(), "{}", key.name);
        }
    }

    #[test]
    fn renamed_and_refused_keys_say_what_to_use() {
        for table in tables() {
            for key in table {
                assert!(key.renamed.is_none_or(|new| table.iter().any(|k| k.name == new)));
                if let Status::Refused(reason) | Status::Defunct(reason) = key.status {
                    assert!(!reason.is_empty(), "{}", key.name);
                }
                assert!(key.since <= key.until, "{}", key.name);
            }
        }
    }
}
