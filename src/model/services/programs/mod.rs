//! `PrologSlurmctld` and `EpilogSlurmctld`: site programs that the leader runs before and after a
//! job.
//!
//! Outstanding runs are replicated, so a new leader repeats those its predecessor may not have
//! finished. A job is CONFIGURING during the prolog and COMPLETING during the epilog, which does
//! not hold its nodes (`prep_slurmctld.c`).

#[cfg(test)]
mod tests;
mod transitions;

use flurm_base::Time;
use serde::{Deserialize, Serialize};

/// A program that the controller runs for a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum JobProgram {
    /// `PrologSlurmctld`.
    Prolog,
    /// `EpilogSlurmctld`.
    Epilog,
}

/// The configured controller programs and prolog flags.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(remote = "Self")]
pub struct ProgramRules {
    /// `PrologSlurmctld`.
    pub prolog: bool,
    /// `EpilogSlurmctld`.
    pub epilog: bool,
    /// `PrologFlags`, see [`crate::prolog_flags`].
    pub node_flags: u16,
    /// `SchedulerParameters=nohold_on_prolog_fail`.
    #[serde(deserialize_with = "crate::codec::since::<28, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<28, _>")]
    pub retries_elsewhere: bool,
    /// `SchedulerParameters=ignore_prefer_validation`.
    #[serde(deserialize_with = "crate::codec::since::<28, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<28, _>")]
    pub ignores_prefer_validation: bool,
    /// `LicenseParameters=RemoteFuzzyMatch`.
    #[serde(deserialize_with = "crate::codec::since::<28, _, _>")]
    #[serde(skip_serializing_if = "crate::codec::before::<28, _>")]
    pub has_fuzzy_licenses: bool,
}

/// The outstanding programs of a job's current attempt, with the time each became due.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProgramsDue {
    /// `PrologSlurmctld`.
    pub prolog: Option<Time>,
    /// `EpilogSlurmctld`.
    pub epilog: Option<Time>,
}

impl ProgramsDue {
    /// Whether any program is outstanding.
    pub(crate) fn any(self) -> bool {
        self.prolog.is_some() || self.epilog.is_some()
    }

    /// When `program` became due; `None` if it is not outstanding.
    pub fn since(self, program: JobProgram) -> Option<Time> {
        match program {
            JobProgram::Prolog => self.prolog,
            JobProgram::Epilog => self.epilog,
        }
    }
}
