//! Plans the start of an allocation before its submission is committed, so that both entries share
//! one round of replication.
//!
//! The pass runs on a copy of the state to which the submission was applied. Another job may take
//! the predicted ID first, so the start names the submission that it is for.

use std::sync::Arc;

use flurm_base::Time;
use flurm_base::sync::Mutex;
use flurm_conf::Conf;
use flurm_ctld::StartEstimates;
use flurm_model::{Cluster, Command, Operation, Reply};
use flurm_rt::{Clock, Env};
use flurm_sched::HeadHints;
use futures_util::lock::MutexGuard;

use super::work::{self, Input};
use crate::controller::rpc::decide;
use crate::controller::state::{Controller, ProposeFailure};

/// A planned start. No other pass runs until it is committed or dropped.
pub(crate) struct EarlyStart<'a> {
    command: Command,
    _scheduling: MutexGuard<'a, ()>,
}

impl<'a> EarlyStart<'a> {
    /// Returns `None` unless `submission` is an allocation that can start and has no competitor.
    pub(crate) async fn plan<E: Env>(
        controller: &'a Controller<E>,
        submission: &Command,
    ) -> Option<Self> {
        let Operation::Allocate { key: Some(key), .. } = submission.operation else { return None };
        let scheduling = controller.local().scheduling.try_lock()?;
        let (cluster, now) = (controller.cluster(), controller.env().clock().wall());
        if cluster.pending_count() > 0
            || cluster.federation().is_some()
            || super::must_wait(&cluster, now)
        {
            return None;
        }
        let (conf, submission) = (controller.setup().conf(), submission.clone());
        let is_long = decide::is_large(&cluster);
        let pass = move || start_after(Arc::unwrap_or_clone(cluster), &submission, now, conf);
        // A panic is left to the scheduler, which holds the job.
        let mut command = decide::run::<E, _>(is_long, pass).await.ok()??;
        if let Operation::Schedule { submission, .. } = &mut command.operation {
            *submission = Some(key);
        }
        Some(Self { command, _scheduling: scheduling })
    }

    /// Proposes the start behind `submitting`, and returns the result of that.
    pub(crate) async fn commit<E: Env>(
        self,
        controller: &Controller<E>,
        submitting: impl Future<Output = Result<Reply, ProposeFailure>>,
    ) -> Result<Reply, ProposeFailure> {
        let submitting = async {
            let reply = submitting.await;
            if let Ok(Reply::Submitted { job, .. }) = reply {
                // Before the agent sees the start, and sends the nodes in a message of its own.
                controller.local().answers.begin(job);
            }
            reply
        };
        super::log_starts(&self.command);
        let (reply, start) =
            futures_util::future::join(submitting, controller.propose(&self.command)).await;
        // If it has failed, the next pass starts the job.
        flurm_base::sometimes!(
            start.is_ok_and(|start| start != Reply::Stale),
            "an allocation was committed together with its start"
        );
        reply
    }
}

/// The command that starts the job of `submission`, if a pass decides nothing else.
fn start_after(
    mut cluster: Cluster,
    submission: &Command,
    now: Time,
    conf: Arc<Conf>,
) -> Option<Command> {
    let Reply::Submitted { repeated: false, .. } = cluster.apply(submission).reply else {
        return None;
    };
    let input = Input { cluster: Arc::new(cluster), now, conf, backlog: None };
    let (hints, published) = (HeadHints::default(), StartEstimates::default());
    let outcome = work::full(input, &hints, &published, false, &Mutex::default());
    let decisions = outcome.decisions.ok().filter(|it| !it.is_unfinished())?;
    work::commands(now, decisions.starts, decisions.selected, &[]).pop()
}
