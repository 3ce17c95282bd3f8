//! The kinds of association and QOS limits, and how a workload declares them.

/// The quantity that a limit bounds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Limit {
    /// `GrpJobs`, `MaxJobs`.
    RunningJobs,
    /// `GrpTRES`, `MaxTRESPerUser`.
    RunningCpus,
    /// `MaxSubmitJobs`.
    SubmittedJobs,
    /// `MaxTRESPerJob`.
    JobCpus,
    /// `MaxWall`.
    JobMinutes,
}

impl Limit {
    fn name(self) -> &'static str {
        match self {
            Self::RunningJobs => "running jobs",
            Self::RunningCpus => "running CPUs",
            Self::SubmittedJobs => "submitted jobs",
            Self::JobCpus => "CPUs per job",
            Self::JobMinutes => "minutes per job",
        }
    }

    /// Names the observation that puts a submission under this limit; its value is the maximum.
    /// Submissions with the same `scope` count together.
    pub(crate) fn observation(self, scope: &str) -> String {
        format!("{} of {scope}", self.name())
    }

    /// The inverse of [`Self::observation`].
    pub(crate) fn of(observation: &str) -> Option<Self> {
        let (name, _) = observation.split_once(" of ")?;
        [Self::RunningJobs, Self::RunningCpus, Self::SubmittedJobs, Self::JobCpus, Self::JobMinutes]
            .into_iter()
            .find(|limit| limit.name() == name)
    }

    pub(crate) fn is_per_job(self) -> bool {
        matches!(self, Self::JobCpus | Self::JobMinutes)
    }

    /// The amount that a job of this size counts.
    pub(crate) fn amount(self, cpus: u32, minutes: u32) -> u64 {
        match self {
            Self::RunningJobs | Self::SubmittedJobs => 1,
            Self::RunningCpus | Self::JobCpus => cpus.into(),
            Self::JobMinutes => minutes.into(),
        }
    }
}
