//! The settings whose meaning differs from release 0.2.0, each with the line to write.

use flurm_conf::{Conf, FlurmConf, Parameters};

const FENCING: &str = "fencing";
const PREEMPTION_ORDER: &str = "preemption-order";
const IGNORED_SETTINGS: &str = "ignored-settings";

/// The values of [`Change::decision`].
pub const DECISIONS: [&str; 3] = [FENCING, PREEMPTION_ORDER, IGNORED_SETTINGS];

/// A difference from release 0.2.0 that concerns a site.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Change {
    /// The name by which the administrator accepts it. `None` if it does not stop an upgrade.
    pub decision: Option<&'static str>,
    /// What changes, and what to write in which file.
    pub text: String,
}

struct Row {
    decision: Option<&'static str>,
    applies: fn(&Conf, &FlurmConf) -> bool,
    text: &'static str,
}

const ROWS: &[Row] = &[
    Row {
        decision: Some(FENCING),
        applies: |conf, flurm| {
            crate::node::power::rules(conf).saves
                && flurm.fence_program.is_none()
                && !flurm.requeue_on_timeout
        },
        text: "SuspendProgram no longer fences a lost node, so its jobs wait for `flurm node \
               fence`. If yours switches machines off, write `FenceProgram=SuspendProgram` in \
               flurm.conf.",
    },
    Row {
        decision: Some(PREEMPTION_ORDER),
        applies: |conf, _| {
            let rules = crate::config::preemption(conf);
            rules.kind != flurm_model::PreemptType::None && !rules.youngest_first
        },
        text: "Within a tier, preemption takes the smallest and oldest job, no longer the youngest. \
               To take the youngest of any lower tier, write `PreemptParameters=youngest_first` in \
               slurm.conf and run `scontrol reconfigure`.",
    },
    Row {
        decision: None,
        applies: |conf, _| super::kept::has_default_priority(conf),
        text: "New clusters default to priority/multifactor. One that has priority/basic from 0.2.0 \
               keeps it until you write `PriorityType=priority/multifactor` in slurm.conf. With \
               priority/basic, `sshare` shows no usage.",
    },
    Row {
        decision: None,
        applies: |conf, _| {
            conf.partitions.iter().any(|it| it.allow_accounts.len() + it.deny_accounts.len() > 0)
        },
        text: "AllowAccounts and DenyAccounts keep restricting by the account's name. With \
               `AccountingStorageEnforce=associations`, DenyAccounts also covers subaccounts.",
    },
    Row {
        decision: None,
        applies: |conf, _| conf.partitions.iter().any(|it| it.root_only),
        text: "A job that root submits for another user to a RootOnly partition stays pending.",
    },
    Row {
        decision: None,
        applies: |conf, _| ["Prolog", "Epilog"].iter().any(|key| !conf.text(key).is_empty()),
        text: "Prolog and Epilog get no PATH; export `PATH=/usr/sbin:/usr/bin:/sbin:/bin` in those \
               that need it. Epilog runs on every node of a job, also where no step ran.",
    },
    Row {
        decision: None,
        applies: |conf, _| conf.nodes.iter().any(|node| node.gres.is_some()),
        text: "A node is drained if a `File=` of gres.conf is missing there, or AutoDetect does not \
               find a configured GPU.",
    },
];

/// The options of slurm.conf that 0.2.0 ignored, and that now decide where or when jobs run.
const IGNORED_OPTIONS: &[(&str, &[&str])] = &[
    ("AuthInfo", &["cred_expire"]),
    ("LicenseParameters", &["RemoteFuzzyMatch"]),
    (
        "PreemptParameters",
        &["min_exempt_priority", "reclaim_licenses", "reorder_count", "strict_order"],
    ),
    ("PriorityFlags", &["INCR_ONLY"]),
    ("PriorityUsageResetPeriod", &["NOW"]),
    ("ReconfigFlags", &["KeepPowerSaveSettings"]),
    (
        "SchedulerParameters",
        &[
            "bf_busy_nodes",
            "bf_licenses",
            "bf_min_age_reserve",
            "bf_min_prio_reserve",
            "pack_serial_at_end",
            "preempt_reorder_count",
            "preempt_strict_order",
        ],
    ),
    (
        "SlurmctldParameters",
        &[
            "cloud_dns",
            "enable_expedited_requeue",
            "node_reg_mem_percent",
            "reboot_from_controller",
        ],
    ),
    ("SlurmdParameters", &["l3cache_as_socket", "numa_node_as_socket"]),
    ("SwitchType", &["switch/nvidia_imex"]),
    ("TopologyParam", &["BlockAsNodeRank", "SwitchAsNodeRank"]),
];

/// The settings of `conf` that begin to take effect.
fn ignored_settings(conf: &Conf) -> Vec<String> {
    let options = IGNORED_OPTIONS.iter().flat_map(|(key, names)| {
        let given = Parameters(conf.text(key).to_owned());
        names.iter().filter(move |name| given.has(name)).map(move |name| format!("{key}={name}"))
    });
    let (nodes, partitions) = (&conf.nodes, &conf.partitions);
    let others = [
        ("CpuFreqDef", !conf.text("CpuFreqDef").is_empty()),
        ("ExclusiveTopo", partitions.iter().any(|it| it.exclusive_topo)),
        ("RestrictedCoresPerGPU", nodes.iter().any(|it| it.restricted_cores_per_gpu > 0)),
        ("no_consume", nodes.iter().flat_map(|it| &it.gres).any(|it| it.contains("no_consume"))),
    ];
    options.chain(others.iter().filter(|it| it.1).map(|it| it.0.to_owned())).collect()
}

/// Lists what an upgrade from release 0.2.0 means for a site with these files.
pub fn changes(conf: &Conf, flurm: &FlurmConf) -> Vec<Change> {
    let rows = ROWS.iter().filter(|row| (row.applies)(conf, flurm));
    let rows = rows.map(|row| Change { decision: row.decision, text: row.text.to_owned() });
    let ignored = ignored_settings(conf);
    let honoured = (!ignored.is_empty()).then(|| Change {
        decision: Some(IGNORED_SETTINGS),
        text: format!(
            "Settings that 0.2.0 ignored take effect. To go on without them, remove `{}` from \
             slurm.conf.",
            ignored.join("`, `")
        ),
    });
    honoured.into_iter().chain(rows).collect()
}
