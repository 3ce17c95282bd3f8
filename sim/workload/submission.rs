//! Client requests with retries, recorded in the history.

use flurm_wire::records::JobDesc;

use super::{ClientContext, JobRequest, Prepared, Response};
use crate::world;
use crate::world::history::{Answer, Effect, Order};

/// Submission attempts before the client gives up with an unknown outcome.
const SUBMIT_TRIES: u32 = 40;
/// Attempts for other requests.
const REQUEST_TRIES: u32 = 30;
/// Delay before a retry.
const AGAIN: std::ops::RangeInclusive<u64> = world::SECOND / 10..=3 * world::SECOND;

impl ClientContext {
    /// Encodes a submission, retrying until munged is available.
    pub(super) async fn prepare(&mut self, wanted: &JobRequest) -> Prepared {
        self.prepare_with(wanted, &|_| ()).await
    }

    /// Like [`Self::prepare`], after `edit` has changed the job description.
    pub(super) async fn prepare_with(
        &mut self,
        wanted: &JobRequest,
        edit: &(dyn Fn(&mut JobDesc) + Sync),
    ) -> Prepared {
        let requested = Effect::Wanted {
            key: wanted.key.clone(),
            cpus: wanted.plan.cpus,
            memory_mib: wanted.plan.memory_mib,
            partition: wanted.partition.clone(),
            time_limit_min: wanted.time_limit_min,
            held: wanted.held,
        };
        self.tell(requested);
        let may_end_unstarted = wanted.interactive || wanted.dependency.is_some();
        if may_end_unstarted && world::with(|w| w.history.purges) {
            let what = crate::workload::MAY_END_UNSTARTED.to_owned();
            self.tell(Effect::Observed { who: wanted.key.clone(), what, value: 1 });
        }
        loop {
            if let Some(prepared) = self.api.prepare_with(wanted, edit).await {
                return prepared;
            }
            flurm_base::sometimes!("a client could not make its credential");
            self.api.nap(world::SECOND).await;
        }
    }

    /// Sends a submission until it is answered. `tries` counts earlier attempts.
    pub(super) async fn submit_until_answered(
        &mut self,
        key: &str,
        prepared: &Prepared,
        tries: u32,
    ) -> Answer {
        let mut tries = tries;
        let answer = loop {
            self.tell(Effect::Submitting { key: key.to_owned(), tries });
            match self.api.submit(prepared).await {
                Response::Answer(job) => {
                    flurm_base::sometimes!(tries > 0, "a retry was answered");
                    break Answer::Accepted(job);
                }
                Response::Refused(error) if !self.api.may_retry(error) => {
                    // A refusal is final even on a retry: an accepted submission would return its
                    // job ID.
                    break Answer::Refused(error);
                }
                Response::Refused(_) | Response::Nothing => {}
            }
            tries += 1;
            if tries >= SUBMIT_TRIES {
                break Answer::None;
            }
            let nap = self.rng.range(AGAIN);
            self.api.nap(nap).await;
        };
        self.tell(Effect::Submitted { key: key.to_owned(), answer: answer.clone() });
        answer
    }

    /// Encodes and sends a submission with retries. Returns the job ID if it is accepted.
    pub(super) async fn submit(&mut self, wanted: &JobRequest) -> Option<u32> {
        self.submit_with(wanted, &|_| ()).await
    }

    /// Like [`Self::submit`], after `edit` has changed the job description.
    pub(super) async fn submit_with(
        &mut self,
        wanted: &JobRequest,
        edit: &(dyn Fn(&mut JobDesc) + Sync),
    ) -> Option<u32> {
        let prepared = self.prepare_with(wanted, edit).await;
        match self.submit_until_answered(&wanted.key, &prepared, 0).await {
            Answer::Accepted(job) => Some(job),
            Answer::Done | Answer::Refused(_) | Answer::None => None,
        }
    }

    /// Like [`Self::submit_with`], for a job that the workload cannot do without.
    ///
    /// If the only controller dies between decoding a credential and committing the job, every
    /// retry is refused as a replay. A user then runs sbatch again, which makes a new credential.
    pub(super) async fn submit_required(
        &mut self,
        wanted: &JobRequest,
        edit: &(dyn Fn(&mut JobDesc) + Sync),
    ) -> Option<u32> {
        let prepared = self.prepare_with(wanted, edit).await;
        let mut answer = self.submit_until_answered(&wanted.key, &prepared, 0).await;
        if answer == Answer::None {
            let prepared = self.api.prepare_with(wanted, edit).await?;
            answer = self.submit_until_answered(&wanted.key, &prepared, 0).await;
        }
        match answer {
            Answer::Accepted(job) => Some(job),
            Answer::Done | Answer::Refused(_) | Answer::None => None,
        }
    }

    /// Cancels a job.
    pub(super) async fn cancel(&mut self, job: u32) {
        self.tell(Effect::Cancelling { job });
        for _ in 0..REQUEST_TRIES {
            let answer = match self.api.cancel(job).await {
                Response::Answer(()) => Answer::Done,
                Response::Refused(error) if !self.api.may_retry(error) => Answer::Refused(error),
                Response::Refused(_) | Response::Nothing => {
                    self.api.nap(world::SECOND).await;
                    continue;
                }
            };
            self.tell(Effect::Cancelled { job, answer });
            return;
        }
        self.tell(Effect::Cancelled { job, answer: Answer::None });
    }

    /// Sends an order with retries.
    pub(super) async fn order(&mut self, order: Order) -> Answer {
        self.tell(Effect::Ordering(order.clone()));
        let mut answer = Answer::None;
        for _ in 0..REQUEST_TRIES {
            answer = match self.api.order(&order).await {
                Response::Answer(()) => Answer::Done,
                Response::Refused(error) if !self.api.may_retry(error) => Answer::Refused(error),
                Response::Refused(_) | Response::Nothing => {
                    self.api.nap(world::SECOND).await;
                    continue;
                }
            };
            break;
        }
        self.tell(Effect::Ordered(order, answer.clone()));
        answer
    }
}
