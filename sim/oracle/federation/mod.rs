//! Oracles for worlds of several clusters.

mod cancellations_take_effect;
mod federated_jobs_run_once;
mod local_work_continues;
mod origins_learn_the_end;

pub(super) use self::cancellations_take_effect::CancellationsTakeEffect;
pub(super) use self::federated_jobs_run_once::FederatedJobsRunOnce;
pub(super) use self::local_work_continues::LocalWorkContinues;
pub(super) use self::origins_learn_the_end::OriginsLearnTheEnd;
use crate::world::history::JobProcess;

/// The job ID, if the process is a batch script.
fn script_of(process: &JobProcess) -> Option<u32> {
    process.job.filter(|_| !process.left_behind && process.task.is_none())
}

#[cfg(test)]
mod test_support {
    //! Histories of two clusters: site 0 has the node n1, and site 1 has n2.

    use crate::oracle::test_support::HistoryBuilder;
    use crate::world::Nanos;
    use crate::world::history::{Effect, SeenJob};

    /// A job that was submitted to site 0, and its key.
    pub(super) const JOB: u32 = 1 << 26 | 1;
    pub(super) const KEY: &str = "k67108865";

    impl HistoryBuilder {
        pub(super) fn observed(self, key: &str, what: &str, value: u64) -> Self {
            self.then(Effect::Observed { who: key.into(), what: what.into(), value })
        }

        pub(super) fn site_listed(self, site: usize, jobs: &[SeenJob]) -> Self {
            let requested: Nanos = self.history().effects().last().map_or(0, |(at, _)| *at);
            self.then(Effect::SiteListed { site, asked: requested, jobs: jobs.to_vec() })
        }
    }
}
