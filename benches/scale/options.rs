//! The command line.

use std::path::PathBuf;

use clap::{Parser, ValueEnum, value_parser};

/// The phases after the registration storm and the filling of the queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Phase {
    Snapshot,
    CatchUp,
    Restart,
    Failover,
    Complete,
    Array,
    Scancel,
}

impl Phase {
    /// In the order in which they run.
    pub(crate) const ALL: [Self; 7] = [
        Self::Snapshot,
        Self::CatchUp,
        Self::Restart,
        Self::Failover,
        Self::Complete,
        Self::Array,
        Self::Scancel,
    ];
}

/// The kind of jobs, and the configuration that goes with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Load {
    /// Eight users, 10 KB of script and environment per job, multifactor priority and accounting
    Workflow,
    /// Like `workflow`, but no two jobs request the same memory and time
    Distinct,
    /// One user, and one short script and environment for all jobs
    Plain,
}

impl Load {
    /// The owners of the jobs. `scancel --user` refuses the name `nobody`.
    pub(crate) fn users(self) -> &'static [&'static str] {
        match self {
            Self::Workflow | Self::Distinct => {
                &["daemon", "bin", "sys", "games", "man", "lp", "mail", "news"]
            }
            Self::Plain => &["daemon"],
        }
    }
}

/// Measures three flurmctld from FLURM_BIN_DIR (default: target/release) with emulated nodes.
///
/// FLURM_KEEP=1 keeps each cluster's directory, with the controllers' logs.
#[derive(Debug, Parser)]
#[command(name = "flurm-bench-scale")]
pub(crate) struct Options {
    /// Emulated nodes; each runs one job at a time
    #[arg(long, default_value_t = 10_000, value_parser = value_parser!(u32).range(1..=60_000))]
    pub(crate) nodes: u32,
    /// Queue sizes in ascending order; each gets a new cluster
    #[arg(long, value_delimiter = ',', default_value = "100000,1000000")]
    #[arg(value_parser = value_parser!(u32).range(1..=10_000_000))]
    pub(crate) jobs: Vec<u32>,
    /// The jobs to submit
    #[arg(long, value_enum, default_value_t = Load::Workflow)]
    pub(crate) load: Load,
    /// Phases to run once the queue is full [default: all]
    #[arg(long, value_delimiter = ',')]
    phases: Vec<Phase>,
    /// Tasks of the array
    #[arg(long, default_value_t = 100_000, value_parser = value_parser!(u32).range(1..=4_000_000))]
    pub(crate) tasks: u32,
    /// Jobs to complete, or as many as are pending
    #[arg(long, default_value_t = 30_000, value_parser = value_parser!(u32).range(1..))]
    pub(crate) completions: u32,
    /// Queue sizes at which costs are sampled while the queue fills
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u32).range(1..=100))]
    pub(crate) samples: u32,
    /// Concurrent submissions
    #[arg(long, default_value_t = 64, value_parser = value_parser!(u32).range(1..=512))]
    pub(crate) clients: u32,
    /// Time limit of each phase, in seconds
    #[arg(long, default_value_t = 3_600)]
    pub(crate) limit: u32,
    /// The SVG file to write
    #[arg(long, default_value = "target/bench-scale.svg")]
    pub(crate) plot: PathBuf,
}

impl Options {
    pub(crate) fn selects(&self, phase: Phase) -> bool {
        self.phases.is_empty() || self.phases.contains(&phase)
    }

    pub(crate) fn validate(&self) -> Result<(), String> {
        if !self.jobs.is_sorted_by(|smaller, larger| smaller < larger) {
            return Err("--jobs must be in ascending order".to_owned());
        }
        let least = (2 * self.nodes).max(self.samples).max(10);
        if self.jobs.iter().any(|jobs| *jobs < least) {
            return Err(format!(
                "--jobs must be at least {least} with these --nodes and --samples"
            ));
        }
        let directory = self.plot.parent().filter(|path| !path.as_os_str().is_empty());
        if let Some(missing) = directory.filter(|path| !path.is_dir()) {
            return Err(format!("--plot: {} is not a directory", missing.display()));
        }
        let daemon = flurm_tests::cluster::binary("flurmctld");
        match daemon.is_file() {
            true => Ok(()),
            false => Err(format!("{} does not exist; set FLURM_BIN_DIR", daemon.display())),
        }
    }
}
