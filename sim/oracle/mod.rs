//! Oracles: checks over the history of a run. Only those in `decisions` need its commits.

pub use crate::fault::environment::SICK;
use crate::workload::Limit;
use crate::world::Nanos;
pub use crate::world::history::Violation;
use crate::world::history::{Effect, History, SeenJob};
use crate::world::job_state as state;

mod accounting;
mod afterok_needs_success;
mod arrays_are_whole;
mod cancel_is_final;
mod changes_apply_once;
mod components_start_together;
mod decisions;
mod drains_are_kept;
mod epilogs_precede_starts;
mod estimates_are_kept;
mod events_are_exact;
mod every_job_ends;
mod exit_code_is_reported;
mod features_are_met;
mod federation;
mod healthy_nodes_are_spared;
mod holds_are_kept;
mod job_exists_once;
mod leases;
mod limits_hold;
mod no_double_launch;
mod no_process_after_job_end;
mod nothing_is_disturbed;
mod only_idle_nodes_power_down;
mod others_are_served;
mod output_is_whole;
mod preconditions;
mod preemption_honours_grace_time;
mod purging;
mod queue_is_fair;
mod reads_never_go_back;
mod requeues_back_off;
mod reservations_are_kept;
mod resources;
mod selection;
mod suspended_jobs_rest;
mod time_limits_hold;
mod turns_are_taken;

use purging::{Purgeable, last_sightings};
pub(crate) use selection::{check_defaults, stores_pass, validate};

/// A check over a complete history.
pub trait Oracle {
    /// Its name in scenario files.
    const NAME: &'static str;

    /// Returns the time and description of the first violation as an error.
    fn judge(history: &History) -> Result<(), (Nanos, String)>;
}

macro_rules! oracles {
    ($($file:ident::$oracle:ident $(+ $other:ident)*),* $(,)?) => {
        /// Names of all oracles.
        pub const NAMES: &[&str] = &[$($file::$oracle::NAME, $($file::$other::NAME,)*)*];

        /// Runs the named oracle.
        ///
        /// # Panics
        /// If the name is unknown; scenario files are validated on load.
        pub fn judge(name: &str, history: &History) -> Option<Violation> {
            match name {
                $(
                    $file::$oracle::NAME => one::<$file::$oracle>(history),
                    $($file::$other::NAME => one::<$file::$other>(history),)*
                )*
                other if selection::switched_off(other).is_some() => None,
                other => unreachable!("scenario files name known oracles only, not {other}"),
            }
        }
    };
}

oracles! {
    job_exists_once::JobExistsOnce,
    changes_apply_once::ChangesApplyOnce,
    no_double_launch::NoDoubleLaunch,
    resources::WithinCapacity + LicensesSuffice + CoresAreExclusive + DevicesAreExclusive
        + BookingsHold + UsageIsKept + OnlyIdleGpusAreReclaimed,
    every_job_ends::EveryJobEnds,
    reads_never_go_back::ReadsNeverGoBack,
    cancel_is_final::CancelIsFinal,
    no_process_after_job_end::NoProcessAfterJobEnd,
    queue_is_fair::QueueIsFair,
    time_limits_hold::TimeLimitsHold,
    holds_are_kept::HoldsAreKept,
    requeues_back_off::RequeuesBackOff,
    nothing_is_disturbed::NothingIsDisturbed,
    healthy_nodes_are_spared::HealthyNodesAreSpared,
    leases::ConnectedJobsKeepRunning + HealthyNodesAreKept + RestartsArePrompt,
    others_are_served::OthersAreServed,
    output_is_whole::OutputIsWhole,
    exit_code_is_reported::ExitCodeIsReported,
    arrays_are_whole::ArraysAreWhole,
    afterok_needs_success::AfterokNeedsSuccess,
    drains_are_kept::DrainsAreKept,
    epilogs_precede_starts::EpilogsPrecedeStarts,
    features_are_met::FeaturesAreMet,
    limits_hold::LimitsHold,
    estimates_are_kept::EstimatesAreKept,
    components_start_together::ComponentsStartTogether,
    reservations_are_kept::ReservationsAreKept,
    suspended_jobs_rest::SuspendedJobsRest,
    preemption_honours_grace_time::PreemptionHonoursGraceTime,
    only_idle_nodes_power_down::OnlyIdleNodesPowerDown,
    turns_are_taken::TurnsAreTaken,
    events_are_exact::EventsAreExact,
    accounting::AttemptsAreRecorded + RollupsAddUp + StoresAgree,
    federation::FederatedJobsRunOnce + CancellationsTakeEffect + OriginsLearnTheEnd
        + LocalWorkContinues,
    decisions::PermissionsHold + StartsAreJustified + VictimsAreNeeded + ChangesHaveCauses
        + LaunchesMatch + SignalsAreTimely + ExitStatusIsKept + WaitsAreJustified + PrioritiesMatch
        + ListingsMatch + RecordsMatch + ConstraintsHold + ProcessesHaveAllocations + PurgesAreDue
        + ViewsAgree,
    preconditions::VotesAreSafe + CommitsAreDurable + ReadsAreCurrent + DeletionsAreCovered
        + TrimsAreStored + LedgersAreDurable,
}

fn one<O: Oracle>(history: &History) -> Option<Violation> {
    O::judge(history).err().map(|(at, text)| Violation { oracle: O::NAME, at, text })
}

/// Describes the unfinished work after healing; empty once the cluster has settled.
pub fn waiting_for(history: &History) -> Vec<String> {
    every_job_ends::waiting_for(history)
}

/// Cheap check for unfinished jobs after healing; false is not conclusive.
pub fn is_waiting(history: &History) -> bool {
    every_job_ends::is_waiting(history)
}

/// Returns the name of a Slurm job state.
pub fn state_name(number: u32) -> &'static str {
    state::name(number)
}

/// Returns the last listing requested at or after `since`.
fn last_listing(history: &History, since: Nanos) -> Option<&[SeenJob]> {
    history.effects().iter().rev().find_map(|(_, effect)| match effect {
        Effect::Listed { asked: requested, jobs, .. } if *requested >= since => Some(&jobs[..]),
        _ => None,
    })
}

#[cfg(test)]
mod test_support {
    //! Synthetic histories for the oracles' tests.

    use super::*;
    use crate::world::history::{Answer, Gone, JobProcess};
    use crate::world::{MachineId, SECOND};

    /// Builds a history with one effect per second.
    pub(super) struct HistoryBuilder {
        history: History,
        second: u64,
    }

    impl HistoryBuilder {
        pub(super) fn new() -> Self {
            let mut history = History::default();
            for node in 1..=2 {
                history.machines.insert(MachineId(node), (format!("n{node}"), 4, 1000));
            }
            Self { history, second: 0 }
        }

        /// Makes each node a cluster of its own.
        pub(super) fn federated() -> Self {
            let mut builder = Self::new();
            builder.history.sites = [(MachineId(1), 0), (MachineId(2), 1)].into();
            builder
        }

        pub(super) fn then(mut self, effect: Effect) -> Self {
            self.second += 1;
            self.history.push(self.second * SECOND, effect);
            self
        }

        pub(super) fn purging_after(mut self, seconds: u64) -> Self {
            (self.history.purges, self.history.min_job_age_s) = (true, Some(seconds));
            self
        }

        pub(super) fn later(mut self, seconds: u64) -> Self {
            self.second += seconds;
            self
        }

        pub(super) fn submitted(self, key: &str, answer: Answer) -> Self {
            self.then(Effect::Submitting { key: key.into(), tries: 0 })
                .then(Effect::Submitted { key: key.into(), answer })
        }

        pub(super) fn starts(self, process: &JobProcess) -> Self {
            self.then(Effect::Started(process.clone()))
        }

        pub(super) fn ends(self, process: &JobProcess, status: u32) -> Self {
            self.then(Effect::Gone(process.clone(), Gone::Ended(status)))
        }

        pub(super) fn listed(self, client: u32, jobs: &[SeenJob]) -> Self {
            let requested = self.second * SECOND;
            self.then(Effect::Listed { client, asked: requested, jobs: jobs.to_vec() })
        }

        pub(super) fn verdict<O: Oracle>(&self) -> String {
            O::judge(&self.history).err().map_or_else(|| "fine".to_owned(), |(_, text)| text)
        }

        pub(super) fn history(&self) -> &History {
            &self.history
        }
    }

    pub(super) fn on(node: u32, job: u32, attempt: &str) -> JobProcess {
        JobProcess {
            machine: MachineId(node),
            pid: 100 + job,
            job: Some(job),
            attempt: Some(attempt.into()),
            key: Some(format!("k{job}")),
            cpus: 2,
            memory_mib: 100,
            uid: 1001,
            task: None,
            left_behind: false,
            devices: None,
            bound: flurm_base::BitSet::new(),
        }
    }

    pub(super) fn seen(job: u32, state: u32) -> SeenJob {
        let (name, reason, nodes) = (format!("k{job}"), "None".to_owned(), String::new());
        SeenJob {
            job,
            name,
            state,
            restarts: 0,
            reason,
            nodes,
            exit: 0,
            lasts_s: 0,
            notice_s: None,
            unconfirmed: Vec::new(),
        }
    }
}
