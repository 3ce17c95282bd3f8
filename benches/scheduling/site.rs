//! A cluster of equal nodes, and the scheduling modes.

use std::fmt;

use flurm_base::Time;
use flurm_model::{Cluster, Config, NodeConf, PartitionConf, Select, SelectUnit, Settings};
use flurm_sched::{CompletedJob, Policy, RecordedJob, Replay, ReplayOutcome, ReplayStep};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    Default,
    Easy,
    Learned,
    Packed,
}

impl Mode {
    pub(crate) const ALL: [Self; 4] = [Self::Default, Self::Easy, Self::Learned, Self::Packed];

    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Default => "Default",
            Self::Easy => "`bf_max_job_test=1`",
            Self::Learned => "`bf_learned_times`",
            Self::Packed => "`pack_by_end_time`",
        }
    }

    pub(crate) fn policy(self, cluster: &Cluster) -> Policy {
        let mut policy = Policy::default().with_state(cluster);
        policy.learns_run_times = self == Self::Learned;
        policy.packs_by_end_time = self == Self::Packed;
        policy
    }
}

pub(crate) struct Site(Config);

impl Site {
    pub(crate) fn new((count, cpus): (u32, u32), gpus: u32) -> Self {
        let node = |number: u32| NodeConf {
            name: format!("n{number}").into(),
            cpus,
            cores_per_socket: u16::try_from(cpus).unwrap_or(u16::MAX),
            real_memory_mb: 1 << 20,
            gres: (gpus > 0).then(|| format!("gpu:{gpus}")),
            ..NodeConf::default()
        };
        let nodes: Vec<NodeConf> = (1..=count).map(node).collect();
        let main = PartitionConf {
            name: "main".into(),
            nodes: nodes.iter().map(|node| node.name.clone()).collect(),
            is_default: true,
            ..PartitionConf::default()
        };
        let settings = Settings {
            select: Select { unit: SelectUnit::Core, memory: false },
            job_count_max: 1_000_000,
            ..Settings::default()
        };
        Self(Config { settings, nodes, partitions: vec![main], by_order: false })
    }

    pub(crate) fn cpus(&self) -> u64 {
        self.0.nodes.iter().map(|node| u64::from(node.cpus)).sum()
    }

    /// Returns each job's result, if it ran.
    pub(crate) fn replay(
        &self,
        mode: Mode,
        jobs: &[RecordedJob],
        observe: &mut dyn FnMut(&ReplayStep<'_>),
    ) -> Vec<Option<CompletedJob>> {
        let mut config = self.0.clone();
        config.settings.jobs_planned_max = if mode == Mode::Easy { 1 } else { 500 };
        let policy = |cluster: &Cluster, _: Time| mode.policy(cluster);
        let mut replay = Replay::new(&config, jobs);
        replay.policy = &policy;
        let outcomes = replay.run(observe).expect("the configuration is valid").outcomes;
        let served = |(job, outcome): (&RecordedJob, ReplayOutcome)| {
            let ReplayOutcome::Started(started, cpus) = outcome else { return None };
            Some(CompletedJob {
                uid: job.spec.uid,
                arrived: job.arrived,
                started,
                ran: job.ran,
                cpus,
            })
        };
        jobs.iter().zip(outcomes).map(served).collect()
    }
}

impl fmt::Display for Site {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} nodes with {} CPUs in all", self.0.nodes.len(), self.cpus())
    }
}
