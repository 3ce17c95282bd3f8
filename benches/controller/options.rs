//! The command line, which selects a part of the matrix.

use std::num::NonZeroU8;

use flurm_tests::Release;

pub(crate) const USAGE: &str = "\
usage: ci/bench controller [--jobs N] [--runs N] [--variants LIST] [--systems LIST] [--releases LIST]
  --jobs      pending jobs; 100000 by default, and at least 100
  --runs      runs of each system, in turns; 1 by default
  --variants  some of workflow,plain,environment,accounting; workflow by default
  --systems   some of slurm,flurm3,flurm1
  --releases  some of 22.05,26.05: the release of the clients, and of slurmctld; 26.05 by default";

const JOBS: u32 = 100_000;
const JOBS_MIN: u32 = 100;
const RELEASES: [Release; 2] = [Release::V22_05, Release::V26_05];

/// The workload and configuration of a run.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Variant {
    /// Jobs of eight users whose scripts and environments differ in a few lines, with multifactor
    /// priority and accounting.
    Workflow,
    Plain,
    /// Every job has its own environment.
    Environment,
    /// Jobs are recorded in slurmdbd, or in FLURM's embedded storage.
    Accounting,
}

impl Variant {
    const ALL: [Self; 4] = [Self::Workflow, Self::Plain, Self::Environment, Self::Accounting];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Workflow => "workflow",
            Self::Plain => "plain",
            Self::Environment => "environment",
            Self::Accounting => "accounting",
        }
    }

    pub(crate) fn has_accounting(self) -> bool {
        matches!(self, Self::Workflow | Self::Accounting)
    }
}

/// The controllers under test.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum System {
    Slurm,
    FlurmThree,
    FlurmOne,
}

impl System {
    const ALL: [Self; 3] = [Self::Slurm, Self::FlurmThree, Self::FlurmOne];

    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Slurm => "slurm",
            Self::FlurmThree => "flurm3",
            Self::FlurmOne => "flurm1",
        }
    }
}

pub(crate) struct Options {
    pub(crate) jobs: u32,
    pub(crate) runs: NonZeroU8,
    pub(crate) variants: Vec<Variant>,
    pub(crate) systems: Vec<System>,
    pub(crate) releases: Vec<Release>,
}

impl Options {
    pub(crate) fn parse(mut arguments: impl Iterator<Item = String>) -> Result<Self, String> {
        let (variants, systems) = (vec![Variant::Workflow], System::ALL.to_vec());
        let (runs, releases) = (NonZeroU8::MIN, vec![Release::V26_05]);
        let mut options = Self { jobs: JOBS, runs, variants, systems, releases };
        while let Some(option) = arguments.next() {
            let mut value = || arguments.next().ok_or_else(|| format!("{option} needs a value"));
            match option.as_str() {
                "--jobs" => {
                    let jobs = value()?.parse().ok().filter(|jobs| *jobs >= JOBS_MIN);
                    options.jobs = jobs.ok_or(format!("--jobs needs a number from {JOBS_MIN}"))?;
                }
                "--runs" => {
                    options.runs =
                        value()?.parse().or(Err("--runs needs a number from 1 to 255"))?;
                }
                "--variants" => options.variants = select(&value()?, &Variant::ALL, Variant::name)?,
                "--systems" => options.systems = select(&value()?, &System::ALL, System::name)?,
                "--releases" => options.releases = select(&value()?, &RELEASES, Release::number)?,
                _ => return Err(format!("unknown option `{option}`")),
            }
        }
        Ok(options)
    }
}

/// Returns the members of `all` that a comma-separated list names, in the order of `all`.
fn select<T: Copy>(list: &str, all: &[T], name: fn(T) -> &'static str) -> Result<Vec<T>, String> {
    if let Some(word) = list.split(',').find(|word| all.iter().all(|it| name(*it) != *word)) {
        return Err(format!("unknown name `{word}`"));
    }
    Ok(all.iter().copied().filter(|it| list.split(',').any(|word| word == name(*it))).collect())
}
