//! The options that are accepted although FLURM does not implement them. Each merely tunes or logs:
//! none forbids, caps, confines or records anything. An option that is not listed is refused.

/// Keys of which every option qualifies.
const WHOLE_KEYS: [&str; 3] = ["DebugFlags", "LogTimeFormat", "RoutePlugin"];

const OPTIONS: &[(&str, &[&str])] = &[
    (
        "CommunicationParameters",
        &["CheckGhalQuiesce", "host_unreach_retry_count", "http_max_token"],
    ),
    ("DependencyParameters", &["max_depend_depth"]),
    ("GpuFreqDef", &["high", "memory=high", "verbose"]),
    ("JobAcctGatherFrequency", &["energy", "filesystem", "network"]),
    ("JobAcctGatherParams", &["no_file_cache"]),
    (
        "LaunchParameters",
        &[
            "disable_send_gids",
            "lustre_no_flush",
            "mem_sort",
            "slurmstepd_memlock",
            "slurmstepd_memlock_all",
            "ulimit_pam_adopt",
        ],
    ),
    ("PreemptMode", &["GANG"]),
    ("PreemptParameters", &["suspend_grace_time"]),
    // It showed cloud nodes, which every release since 23.02 does.
    ("PrivateData", &["cloud"]),
    (
        "SchedulerParameters",
        &[
            "allow_zero_lic",
            "bb_array_stage_cnt",
            "bf_allow_magnetic_slot",
            "bf_hetjob_prio",
            "bf_ignore_newly_avail_nodes",
            "bf_job_part_count_reserve",
            "bf_one_resv_per_job",
            "bf_topopt_enable",
            "bf_topopt_iterations",
            "correspond_after_task_cnt",
            "ignore_constraint_validation",
            "Ignore_NUMA",
            "max_depend_depth",
            "max_job_bf",
            "no_env_cache",
            "permit_job_expansion",
            "spec_cores_first",
            "step_retry_count",
            "step_retry_time",
        ],
    ),
    ("SelectTypeParameters", &["LL_SHARED_GRES", "MULTIPLE_SHARING_GRES_PJ"]),
    ("SlurmctldParameters", &["enable_job_state_cache", "no_quick_restart", "reconfig_on_restart"]),
    ("SlurmdParameters", &["allow_ecores", "shutdown_on_reboot"]),
    // MySQL's. `DbdConf::storage` refuses them where FLURM itself would open the database.
    ("StorageParameters", &["SSL_CA", "SSL_CAPATH", "SSL_CERT", "SSL_CIPHER", "SSL_KEY"]),
    ("TopologyParam", &["Dragonfly", "RoutePart", "RouteTree", "TopoMaxSizeUnroll"]),
    ("X11Parameters", &["local_xauthority", "use_raw_hostname"]),
];

/// Returns the accepted options of a key; `None` if all are.
pub(crate) fn of(key: &str) -> Option<&'static [&'static str]> {
    let listed = OPTIONS.iter().find(|(name, _)| *name == key).map_or(&[][..], |(_, words)| words);
    (!WHOLE_KEYS.contains(&key)).then_some(listed)
}
