//! Classifies the clients' requests and their outcomes.

use flurm_wire::messages::kill_flags;
use flurm_wire::records::JobDesc;
use flurm_wire::{Errno, INFINITE, Message, StepId};

use super::request::{array_tasks, sets_only_priority};
use super::{Model, NEVER};
use crate::fault::{Act, Sickness};
use crate::system::error_of;
use crate::world::Nanos;
use crate::world::evidence::{Evidence, Exchange, JobStatus};

/// slurm.h, `JOB_REQUEUE_HOLD` and `JOB_SPECIAL_EXIT`.
const REQUEUE_HOLDS: u32 = 1 << 11 | 1 << 12;
const SIGNAL_FLAGS: u16 = kill_flags::BATCH | kill_flags::FULL_JOB;
/// Replies of a controller that has not looked at the request.
const REDIRECTIONS: [Errno; 5] = [
    Errno::ESLURM_IN_STANDBY_MODE,
    Errno::ESLURM_IN_STANDBY_USE_BACKUP,
    Errno::SLURMCTLD_COMMUNICATIONS_BACKOFF,
    Errno::SLURM_PROTOCOL_AUTHENTICATION_ERROR,
    Errno(libc::EAGAIN as u32),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Done,
    Refused(Errno),
    Redirected,
    /// No reply, or success for only some array tasks.
    Unknown,
}

impl Exchange {
    pub(crate) fn outcome(&self) -> Outcome {
        let errors: Vec<u32> = match &self.reply {
            None => return Outcome::Unknown,
            Some((_, Message::ResponseJobArrayErrors(all))) => {
                all.outcomes.iter().map(|it| it.error_code).collect()
            }
            Some((_, Message::ResponseKillJobs(all))) => {
                all.jobs.iter().map(|it| it.error_code).collect()
            }
            Some((_, reply)) => error_of(reply).into_iter().collect(),
        };
        match errors.iter().find(|error| **error != 0).copied().map(Errno) {
            None => Outcome::Done,
            Some(_) if errors.contains(&0) => Outcome::Unknown,
            Some(error) if REDIRECTIONS.contains(&error) => Outcome::Redirected,
            // As in Slurm, an update that leaves the job beyond its partition's limits is applied.
            Some(_)
                if matches!(self.request, Message::RequestUpdateJob(_))
                    && errors.contains(&Errno::ESLURM_REQUESTED_PART_CONFIG_UNAVAILABLE.0) =>
            {
                Outcome::Unknown
            }
            Some(error) => Outcome::Refused(error),
        }
    }

    pub(crate) fn answered(&self) -> Nanos {
        self.reply.as_ref().map_or(NEVER, |(at, _)| *at)
    }

    pub(crate) fn may_have_effect(&self) -> bool {
        matches!(self.outcome(), Outcome::Done | Outcome::Unknown)
    }
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) enum Action<'h> {
    Cancel,
    Signal { signal: u16, flags: u16 },
    Requeue { holds: bool },
    Suspend,
    Resume,
    Hold,
    Release,
    Update(&'h JobDesc),
}

/// A request that changes one job or array.
pub(crate) struct JobAction<'h> {
    pub(crate) exchange: &'h Exchange,
    pub(crate) action: Action<'h>,
    pub(crate) job: u32,
    /// Empty for the whole job.
    tasks: Vec<u32>,
}

fn has_no_filter(exchange: &Exchange) -> bool {
    let given = crate::inputs::fields::set_in(&exchange.request, exchange.release);
    given.iter().all(|field| ["jobs", "signal", "flags"].contains(field))
}

impl<'h> JobAction<'h> {
    pub(super) fn of(exchange: &'h Exchange) -> Option<Self> {
        let kill = |signal, flags| match (signal, flags) {
            (9, 0) => Some(Action::Cancel),
            (9, _) => None,
            _ => (flags & !SIGNAL_FLAGS == 0).then_some(Action::Signal { signal, flags }),
        };
        let is_plain = |id: StepId| id.sluid == 0;
        let (id, action) = match &exchange.request {
            Message::RequestKillJob(it) if is_plain(it.step_id) && it.sibling.is_none() => {
                (it.sjob_id.as_deref()?, kill(it.signal, it.flags)?)
            }
            Message::RequestKillJobs(it) if it.jobs.len() == 1 && has_no_filter(exchange) => {
                (it.jobs[0].as_str(), kill(it.signal, it.flags)?)
            }
            Message::RequestJobRequeue(it)
                if is_plain(it.job.0) && it.flags & !REQUEUE_HOLDS == 0 =>
            {
                (it.job_id_str.as_deref()?, Action::Requeue { holds: it.flags != 0 })
            }
            Message::RequestSuspend(it) if is_plain(it.job.0) => (
                it.job_id_str.as_deref()?,
                if it.op == 0 { Action::Suspend } else { Action::Resume },
            ),
            Message::RequestUpdateJob(desc) => {
                let action = match desc.priority {
                    0 if sets_only_priority(desc, exchange.release) => Action::Hold,
                    INFINITE if sets_only_priority(desc, exchange.release) => Action::Release,
                    _ => Action::Update(desc),
                };
                (desc.job_id_str.as_deref()?, action)
            }
            _ => return None,
        };
        let (job, tasks) = id.split_once('_').unwrap_or((id, ""));
        let (tasks, _) = array_tasks(tasks.trim_matches(['[', ']']))?;
        Some(Self { exchange, action, job: job.parse().ok()?, tasks })
    }

    pub(crate) fn names(&self, id: u32, status: &JobStatus) -> bool {
        let is_task =
            self.tasks.is_empty() || self.tasks.iter().any(|it| status.tasks.contains(it));
        (self.job == id || self.job == status.submission) && is_task
    }
}

impl<'h> Model<'h> {
    /// The requests about a job that were not refused.
    pub(crate) fn actions_on(
        &self,
        id: u32,
        status: &JobStatus,
    ) -> impl Iterator<Item = &JobAction<'h>> {
        self.actions.iter().filter(move |it| {
            // The reply about an array is the error of any of its tasks.
            let is_partial = !status.tasks.is_empty()
                && matches!(
                    it.exchange.outcome(),
                    Outcome::Refused(
                        Errno::ESLURM_TRANSITION_STATE_NO_UPDATE
                            | Errno::ESLURM_ALREADY_DONE
                            | Errno::ESLURM_JOB_PENDING
                            | Errno::ESLURM_INVALID_JOB_ID
                    )
                );
            it.names(id, status) && (it.exchange.may_have_effect() || is_partial)
        })
    }
}

/// The time of the first change that the model does not follow.
pub(super) fn followed_until(evidence: &Evidence) -> Nanos {
    let is_unknown = |exchange: &&Exchange| {
        match &exchange.request {
        Message::RequestKillJob(_)
        | Message::RequestKillJobs(_)
        | Message::RequestJobRequeue(_)
        | Message::RequestSuspend(_)
        | Message::RequestUpdateJob(_) => JobAction::of(exchange).is_none(),
        Message::RequestCompleteJobAllocation(end) => evidence.exchanges.iter().any(|it| {
matches!(&it.reply, Some((_, Message::ResponseSubmitBatchJob(it))) if it.step_id.job_id == end.job.0.job_id)
}),
Message::RequestUpdateNode(change) => change.features.is_some() || change.gres.is_some(),
        Message::RequestCreatePartition(_)
        | Message::RequestUpdatePartition(_)
        | Message::RequestDeletePartition(_)
        | Message::RequestCreateNode(_)
        | Message::RequestDeleteNode(_)
        | Message::RequestUpdateReservation(_)
        | Message::RequestCancelJobStep(_)
        | Message::RequestTopJob(_) => true,
        _ => false,
    }
    };
    let request = evidence.exchanges.iter().filter(|it| it.may_have_effect()).find(is_unknown);
    request.map_or(NEVER, |it| it.sent).min(edited_at(evidence))
}

pub(super) fn edited_at(evidence: &Evidence) -> Nanos {
    let edit = evidence.faults.iter().find(|fault| {
        matches!(fault.act, Act::Sick(Sickness::EditedFiles | Sickness::StaleFiles(_)))
    });
    edit.map(|it| it.at).into_iter().chain(evidence.altered_at).min().unwrap_or(NEVER)
}
