//! Options that tune or work around a part of Slurm that FLURM does not have.

/// Options of one key that are unnecessary for the same reason.
pub(crate) struct Group {
    key: &'static str,
    pub(crate) reason: &'static str,
    pub(crate) words: &'static [&'static str],
}

const NO_CONNECTION_MANAGER: &str = "the daemons size their threads and connections themselves";
const CONNECTION_MANAGER: &[&str] = &[
    "conmgr_connect_timeout",
    "conmgr_max_connections",
    "conmgr_quiesce_timeout",
    "conmgr_read_timeout",
    "conmgr_threads",
    "conmgr_use_poll",
    "conmgr_wait_write_delay",
    "conmgr_write_timeout",
    "threadpool",
    "threadpool_preallocate",
    "threadpool_preserve",
];

const GROUPS: &[Group] = &[
    Group {
        key: "CgroupPlugin",
        reason: "the mounted version is used",
        words: &["cgroup/v1", "cgroup/v2"],
    },
    Group {
        key: "CommunicationParameters",
        reason: "host names are looked up again after a minute or a failure, and addresses never",
        words: &["getnameinfo_cache_timeout", "NoAddrCache"],
    },
    Group { key: "JobAcctGatherParams", reason: "it is the default", words: &["NoOverMemoryKill"] },
    Group { key: "LaunchParameters", reason: "it is the default", words: &["send_gids"] },
    Group { key: "Flags", reason: "no GRES needs a plugin", words: &["CountOnly"] },
    Group {
        key: "JobAcctGatherFrequency",
        reason: "it is the default",
        words: &["energy=0", "filesystem=0", "network=0"],
    },
    Group {
        key: "SchedulerParameters",
        reason: "a job waits for all its nodes to boot anyway, as in Slurm",
        words: &["sbatch_wait_nodes"],
    },
    Group {
        key: "SchedulerParameters",
        reason: "the scheduler runs on every change and considers the whole queue",
        words: &[
            "batch_sched_delay",
            "bf_hetjob_immediate",
            "default_queue_depth",
            "partition_job_depth",
            "sched_interval",
        ],
    },
    Group {
        key: "SchedulerParameters",
        reason: "the scheduler works on a snapshot, paces itself and delays no request",
        words: &[
            "bf_continue",
            "bf_max_time",
            "bf_yield_interval",
            "bf_yield_rpc_cnt",
            "bf_yield_rpc_count",
            "bf_yield_sleep",
            "build_queue_timeout",
            "defer",
            "defer_batch",
            "max_rpc_cnt",
            "max_rpc_count",
            "max_sched_time",
            "sched_max_job_start",
            "sched_min_interval",
        ],
    },
    Group {
        key: "SchedulerParameters",
        reason: "backfill plans in exact intervals, without a window",
        words: &[
            "bf_node_space_size",
            "bf_resolution",
            "bf_running_job_reserve",
            "bf_window",
            "bf_window_linear",
        ],
    },
    Group {
        key: "SchedulerParameters",
        reason: "it is the default",
        words: &["assoc_limit_continue", "disable_user_top", "enable_hetjob_steps"],
    },
    Group {
        key: "SchedulerParameters",
        reason: "Slurm's commands have ignored it since 20.11: a size without a unit is in MiB",
        words: &["default_gbytes"],
    },
    Group {
        key: "SlurmctldParameters",
        reason: "it is the default",
        words: &["cloud_reg_addrs", "max_dbd_msg_action=discard"],
    },
    Group { key: "SlurmctldParameters", reason: NO_CONNECTION_MANAGER, words: CONNECTION_MANAGER },
    Group {
        key: "SlurmctldParameters",
        reason: "requests are served asynchronously",
        words: &["enable_async_reply", "enable_rpc_queue", "validate_nodeaddr_threads"],
    },
    Group {
        key: "SlurmctldParameters",
        reason: "power programs run as soon as a transition is due",
        words: &["power_save_interval", "power_save_min_interval"],
    },
    Group { key: "SlurmdParameters", reason: NO_CONNECTION_MANAGER, words: CONNECTION_MANAGER },
];

/// Returns the groups of a key.
pub(crate) fn of(key: &str) -> impl Iterator<Item = &'static Group> {
    GROUPS.iter().filter(move |group| group.key == key)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::key::{self, Status};
    use crate::table;

    #[test]
    fn no_option_is_both_honoured_and_unnecessary() {
        for group in GROUPS {
            let tables = [table::GLOBAL, table::CGROUP, table::GRES_LINE];
            let status = tables.iter().find_map(|keys| key::find(keys, group.key)).unwrap().status;
            let Status::Partly(honoured) = status else { panic!("{} has no options", group.key) };
            assert!(group.words.iter().all(|word| !honoured.contains(word)), "{}", group.key);
        }
    }
}
