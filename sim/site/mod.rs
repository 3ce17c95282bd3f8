//! The settings of slurm.conf(5) that the model knows.

pub(crate) mod accounts;

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::Hostlist;

pub(crate) use self::accounts::{Accounts, MEMBER, Role, user_name};
use crate::world::Nanos;
use crate::world::evidence::MINUTE;

/// The lines of every slurm.conf. Those of a scenario follow them, and so prevail.
pub(crate) const FIXED_SETTINGS: [&str; 11] = [
    "SlurmUser=slurm",
    "AuthType=auth/munge",
    "StateSaveLocation=/var/lib/flurm",
    "SlurmdSpoolDir=/var/spool/slurmd",
    "SlurmdTimeout=30",
    "KillWait=3",
    "MinJobAge=1000000",
    "ReturnToService=2",
    "SelectType=select/cons_tres",
    "SelectTypeParameters=CR_CPU_Memory",
    "DefMemPerCPU=1",
];

/// Keys that the model follows, or that change none of its rules.
const FOLLOWED: &str = "ClusterName JobFileAppend SlurmctldHost SlurmctldPort SlurmUser AuthType \
    AuthAltTypes AuthAltParameters CredType StateSaveLocation SlurmdSpoolDir SlurmdTimeout KillWait \
    MinJobAge ReturnToService DefMemPerCPU AccountingStorageHost AccountingStorageBackupHost \
    AccountingStorageType AccountingStorageEnforce AccountingStorageTRES GresTypes Licenses \
    TaskPlugin MailProg MetricsType TreeWidth JobRequeue JobCompType JobCompLoc PrivateData \
    SchedulerType PreemptType PriorityType PriorityMaxAge PriorityDecayHalfLife PriorityCalcPeriod \
    PriorityWeightAge PriorityWeightAssoc PriorityWeightFairshare PriorityWeightJobSize \
    PriorityWeightPartition PriorityWeightQOS PriorityWeightTRES PriorityFavorSmall \
    EnforcePartLimits NodeName NodeAddr CPUs RealMemory Features Gres PartitionName Nodes Default \
    MaxTime DefaultTime MaxNodes PriorityTier PriorityJobFactor GraceTime TRESBillingWeights \
    State=UP SelectType=select/cons_tres SelectTypeParameters=CR_CPU_Memory PreemptMode=OFF \
    SelectTypeParameters=CR_Core_Memory SelectTypeParameters=CR_CPU_Memory,CR_LLN \
    PreemptMode=REQUEUE PreemptMode=CANCEL PriorityFlags=MAX_TRES \
    PriorityFlags=NO_FAIR_TREE MinNodes State=DOWN AllowAccounts DenyQos \
    SchedulerParameters=bf_learned_times SchedulerParameters=pack_by_end_time \
    SchedulerParameters=bf_learned_times,pack_by_end_time";
/// Keys that change only where and when jobs start.
const PLACEMENT: &str = "SelectType SelectTypeParameters SchedulerParameters SchedulerTimeSlice \
    TopologyPlugin PreemptMode PriorityFlags PriorityUsageResetPeriod OverSubscribe MaxMemPerCPU \
    MCSPlugin MCSParameters AllowSpecResourcesUsage MaxNodeCount MaxJobCount ScronParameters \
    OverTimeLimit PreemptExemptTime";

/// How much of a site's behaviour the model can judge.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Coverage {
    /// The site's programs may change, delay or end jobs.
    #[default]
    Permissions,
    /// Also each job by itself.
    Jobs,
    /// Also the scheduler.
    Queue,
}

/// CPUs, memory in MiB, and GPUs.
pub(crate) type Amount = [u64; 3];

/// `Key=Value` pairs.
#[derive(Clone, Debug, Default)]
pub(crate) struct Options(BTreeMap<String, String>);

impl Options {
    pub(crate) fn extend<'t>(&mut self, words: impl Iterator<Item = &'t str>) {
        let pairs = words.filter_map(|word| word.split_once('='));
        self.0.extend(pairs.map(|(key, value)| (key.into(), value.trim_matches('\'').into())));
    }

    /// The value, or the empty string.
    pub(crate) fn text(&self, key: &str) -> &str {
        self.0.get(key).map_or("", String::as_str)
    }

    pub(crate) fn number(&self, key: &str) -> Option<u64> {
        self.text(key).parse().ok()
    }

    /// Whether a comma-separated value has `item`.
    pub(crate) fn has(&self, key: &str, item: &str) -> bool {
        self.text(key).split(',').any(|it| it == item)
    }

    /// The number of `name` in a list such as `cpu=2,mem=100` or `gpu:2`.
    pub(crate) fn item(&self, key: &str, name: &str) -> Option<f64> {
        let mut items = self.text(key).split(',').filter_map(|item| item.rsplit_once(['=', ':']));
        items.find(|(it, _)| it.eq_ignore_ascii_case(name))?.1.parse().ok()
    }

    /// The numbers of a TRES list, in the order of [`Amount`].
    pub(crate) fn tres(&self, key: &str) -> [Option<f64>; 3] {
        ["cpu", "mem", "gres/gpu"].map(|name| self.item(key, name))
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) name: String,
    pub(crate) size: Amount,
    pub(crate) options: Options,
}

impl Node {
    /// Its cores per socket and threads per core, if slurm.conf has counts that add up to its CPUs.
    pub(crate) fn layout(&self) -> Option<(u64, u64)> {
        let (sockets, cores) =
            (self.options.number("Sockets")?, self.options.number("CoresPerSocket")?);
        let threads = self.options.number("ThreadsPerCore").unwrap_or(1);
        let has_boards = self.options.number("SocketsPerBoard").is_some();
        (sockets * cores * threads == self.size[0] && !has_boards).then_some((cores, threads))
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Partition {
    pub(crate) name: String,
    pub(crate) nodes: Vec<usize>,
    pub(crate) tier: u64,
    pub(crate) options: Options,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Site {
    pub(crate) coverage: Coverage,
    pub(crate) options: Options,
    pub(crate) nodes: Vec<Node>,
    pub(crate) partitions: Vec<Partition>,
    /// The `Cores` of each GPU of a node, if each has a line with a range.
    pub(crate) gpu_cores: Vec<std::ops::RangeInclusive<u64>>,
}

fn coverage_of(word: &str, [followed, placement]: &[BTreeSet<&str>; 2]) -> Coverage {
    let (key, value) = word.split_once('=').unwrap_or((word, ""));
    let is_in = |list: &BTreeSet<&str>| list.contains(key) || list.contains(word);
    let is_time = matches!(key, "MaxTime" | "DefaultTime" | "PriorityMaxAge");
    let is_typed = key == "Gres" && value.split(',').any(|it| it.matches(':').count() != 1);
    let is_followed = |it| ["associations", "limits", "qos", "safe"].contains(&it);
    let enforces_others = key == "AccountingStorageEnforce" && !value.split(',').all(is_followed);
    if enforces_others || is_time && value.contains([':', '-']) {
        Coverage::Permissions
    } else if is_in(followed) && !is_typed {
        Coverage::Queue
    } else if is_in(placement) || is_typed {
        Coverage::Jobs
    } else {
        Coverage::Permissions
    }
}

impl Site {
    pub(crate) fn parse(text: &str) -> Self {
        let known = [FOLLOWED, PLACEMENT].map(|keys| keys.split(' ').collect());
        let coverage =
            text.split_whitespace().map(|word| coverage_of(word, &known)).min().unwrap_or_default();
        let mut site = Self { coverage, ..Self::default() };
        let mut defaults = Options::default();
        let (partitions, others): (Vec<&str>, Vec<&str>) =
            text.lines().partition(|line| line.starts_with("PartitionName="));
        for line in others {
            if line.starts_with("NodeName=DEFAULT") {
                defaults.extend(line.split(' '));
            } else if line.starts_with("NodeName=") {
                let mut options = defaults.clone();
                options.extend(line.split(' '));
                let number = |key| options.number(key).unwrap_or(1);
                let gpus = options.item("Gres", "gpu").unwrap_or(0.0) as u64;
                let size = [number("CPUs"), number("RealMemory"), gpus];
                site.nodes.push(Node { name: options.text("NodeName").into(), size, options });
            } else {
                site.options.extend(line.split(' '));
            }
        }
        let private =
            site.options.text("PrivateData").split_terminator(',').map(|word| match word {
                "all" => {
                    "jobs,nodes,partitions,reservations,usage,users,accounts,events".to_owned()
                }
                "usage" => word.to_owned(),
                _ => format!("{}s", word.trim_end_matches('s')),
            });
        let private = private.collect::<Vec<_>>().join(",");
        site.options.0.insert("PrivateData".into(), private);
        let mut defaults = Options::default();
        for line in partitions {
            let mut options = defaults.clone();
            options.extend(line.split(' '));
            let name = options.text("PartitionName").to_owned();
            if name == "DEFAULT" {
                defaults = options;
                continue;
            }
            let nodes = site.nodes_named(options.text("Nodes"));
            let tier = options.number("PriorityTier").unwrap_or(1);
            site.partitions.push(Partition { name, nodes, tier, options });
        }
        site
    }

    pub(crate) fn read_gres(&mut self, lines: &[String]) {
        let cores = |line: &String| {
            let range = line.split(' ').find_map(|word| word.strip_prefix("Cores="))?;
            let (first, last) = range.split_once('-')?;
            Some(first.parse().ok()?..=last.parse().ok()?)
        };
        if lines.iter().any(|line| line.contains(" Flags=")) {
            self.coverage = Coverage::Permissions;
        }
        self.gpu_cores = lines.iter().filter_map(cores).collect();
    }

    /// The positions of the nodes of a hostlist.
    pub(crate) fn nodes_named(&self, list: &str) -> Vec<usize> {
        let hosts = Hostlist::parse(list).ok();
        let names: Vec<String> = hosts.iter().flat_map(Hostlist::iter).take(64).collect();
        let is_named = |node: &usize| list == "ALL" || names.contains(&self.nodes[*node].name);
        (0..self.nodes.len()).filter(is_named).collect()
    }

    pub(crate) fn partition(&self, name: &str) -> Option<&Partition> {
        self.partitions.iter().find(|partition| partition.name == name)
    }

    pub(crate) fn total(&self, nodes: &[usize]) -> Amount {
        [0, 1, 2].map(|tres| nodes.iter().map(|node| self.nodes[*node].size[tres]).sum())
    }

    /// The run time, without suspensions, at which a job with this time limit is ended.
    pub(crate) fn run_time_max(&self, minutes: u32) -> Nanos {
        (u64::from(minutes) + self.options.number("OverTimeLimit").unwrap_or(0)) * MINUTE
    }

    pub(crate) fn tracks_gpus(&self) -> bool {
        self.options.has("AccountingStorageTRES", "gres/gpu")
    }

    pub(crate) fn backfills(&self) -> bool {
        self.options.text("SchedulerType") != "sched/builtin"
    }

    pub(crate) fn learns_run_times(&self) -> bool {
        self.backfills() && self.options.has("SchedulerParameters", "bf_learned_times")
    }

    /// Whether jobs may be allocated the same CPUs.
    pub(crate) fn shares_cpus(&self) -> bool {
        let is_shared = |it: &Partition| {
            !it.options.text("OverSubscribe").is_empty()
                || ["SUSPEND", "ON"].contains(&it.options.text("PreemptMode"))
        };
        self.options.has("PreemptMode", "GANG") || self.partitions.iter().any(is_shared)
    }

    /// `TRESBillingWeights`; without them, the CPUs.
    pub(crate) fn billing(&self, partition: &Partition, amount: Amount) -> f64 {
        let weights = partition.options.tres("TRESBillingWeights");
        let parts = (0..3).filter_map(|tres| Some(weights[tres]? * amount[tres] as f64));
        let is_max = self.options.has("PriorityFlags", "MAX_TRES");
        parts.reduce(|a, b| if is_max { a.max(b) } else { a + b }).unwrap_or(amount[0] as f64)
    }
}
