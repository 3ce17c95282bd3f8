//! Answers a request that commits several commands.
//!
//! Cancelling a long queue outlasts `MessageTimeout`, and a reply must not precede its commits. The
//! cancellation therefore continues in the background while `scancel --ctld` is told to back off.
//! It repeats its request until one finds so few jobs left that it is answered in time.

use std::borrow::Cow;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use flurm_base::slurm::signal::SIGKILL;
use flurm_base::sync::Mutex;
use flurm_ctld::Gather;
use flurm_model::{Command, Operation, Refusal, Reply, TaskAct};
use flurm_rt::{AsyncRuntime, Env};
use flurm_wire::messages::kill_flags;
use flurm_wire::{Errno, Message};

use crate::controller::bulk::{WINDOW, propose_all};
use crate::controller::once::{Attempt, Plan};
use crate::controller::state::ProposeFailure;

/// How long a request waits for its cancellation: less than a follower waits for the leader.
const REPLY_WAIT: Duration = Duration::from_millis(1_500);

/// The UIDs of the users who have a cancellation in the background. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Cancellations(Arc<Mutex<BTreeSet<u32>>>);

/// A user's entry in [`Cancellations`], until it is dropped.
struct Permit(Cancellations, u32);

impl Cancellations {
    fn begin(&self, uid: u32) -> Option<Permit> {
        let is_first = self.0.lock().insert(uid);
        is_first.then(|| Permit(self.clone(), uid))
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.0.0.lock().remove(&self.1);
    }
}

/// Commits the commands in `term` and builds the reply.
///
/// # Errors
/// [`ProposeFailure::Busy`] also while a cancellation continues in the background.
pub(super) async fn answer<E: Env>(
    attempt: &Attempt<'_, E>,
    term: u64,
    commands: Vec<Command>,
    gather: &Gather,
) -> Result<Message, ProposeFailure> {
    let first = commands.first().filter(|_| commands.len() > WINDOW.get());
    let Some(uid) = first.and_then(|first| canceller(first, gather)) else {
        return commit(attempt, term, commands, gather).await;
    };
    // It needs no receipt: a repetition selects only the jobs that are left.
    let controller = attempt.controller().clone();
    let permit = controller.local().cancellations.begin(uid).ok_or(ProposeFailure::Busy)?;
    let task = E::Rt::spawn(async move {
        let _permit = permit;
        propose_all(&controller, term, commands).await
    });
    let done = E::Rt::timeout(REPLY_WAIT, Box::pin(task)).await;
    let replies =
        done.map_err(|_| ProposeFailure::Busy)?.map_err(|_| ProposeFailure::Unknown)??;
    Ok(flurm_ctld::committed_many(gather, &replies))
}

/// Commits the list of the commands, so that a retry continues with the same ones, and then each.
async fn commit<E: Env>(
    attempt: &Attempt<'_, E>,
    term: u64,
    commands: Vec<Command>,
    gather: &Gather,
) -> Result<Message, ProposeFailure> {
    let plan = Plan::Many { gather: Cow::Borrowed(gather), commands: Cow::Borrowed(&commands) };
    let opened = match &commands[..] {
        [] => return Ok(flurm_ctld::committed_many(gather, &[])),
        [only] => {
            let reply = attempt.open(&plan, Some(only)).await?;
            return Ok(flurm_ctld::committed_many(gather, &[reply]));
        }
        _ => attempt.open(&plan, None).await,
    };
    match opened {
        Ok(Reply::Refused(refusal)) => Ok(refusal.into()),
        Ok(_) => complete(attempt, term, commands, gather).await,
        Err(ProposeFailure::TooLarge) => {
            let text = format!("{} changes exceed a log entry; send them in parts", commands.len());
            Ok(Refusal::new(Errno::ESLURM_NOT_SUPPORTED, text).into())
        }
        Err(failure) => Err(failure),
    }
}

/// Commits the commands of a plan that no earlier attempt has, and builds the reply from all.
pub(super) async fn complete<E: Env>(
    attempt: &Attempt<'_, E>,
    term: u64,
    commands: Vec<Command>,
    gather: &Gather,
) -> Result<Message, ProposeFailure> {
    let (mut earlier, mut missing) = (Vec::new(), Vec::new());
    for (index, command) in (0..).zip(commands) {
        let reply = attempt.earlier_reply(index);
        missing.extend(reply.is_none().then(|| attempt.part(index, command)));
        earlier.push(reply);
    }
    let mut new = propose_all(attempt.controller(), term, missing).await?.into_iter();
    let replies = earlier.into_iter().filter_map(|reply| reply.cloned().or_else(|| new.next()));
    Ok(flurm_ctld::committed_many(gather, &replies.collect::<Vec<_>>()))
}

/// The UID of the sender of a `REQUEST_KILL_JOBS` that cancels jobs. A request that only signals
/// them must not be repeated.
fn canceller(command: &Command, gather: &Gather) -> Option<u32> {
    let (Operation::Kill { by, signal, flags, .. }
    | Operation::KillComponent { by, signal, flags, .. }
    | Operation::OfHet { by, act: TaskAct::Kill { signal, flags }, .. }
    | Operation::OfTasks { by, act: TaskAct::Kill { signal, flags }, .. }) = &command.operation
    else {
        return None;
    };
    let ends = *signal == SIGKILL && flags & (kill_flags::BATCH | kill_flags::STEPS_ONLY) == 0;
    let is_filter = matches!(
        gather,
        Gather::Killed(_) | Gather::PartlyKilled { .. } | Gather::KillErrors { .. }
    );
    (ends && is_filter).then_some(by.uid)
}

#[cfg(test)]
mod tests {
    use flurm_base::{JobId, Time};
    use flurm_model::Actor;

    use super::*;

    #[test]
    fn only_a_cancellation_is_repeated() {
        let by = Actor { uid: 7, privileged: false };
        let of = |signal, flags, gather: &Gather| {
            canceller(&Operation::Kill { job: JobId(1), by, signal, flags }.at(Time::EPOCH), gather)
        };
        let killed = Gather::Killed(Vec::new());
        assert_eq!(of(SIGKILL, kill_flags::VERBOSE, &killed), Some(7));
        assert_eq!(of(10, 0, &killed), None);
        assert_eq!(of(SIGKILL, kill_flags::BATCH, &killed), None);
        assert_eq!(of(SIGKILL, 0, &Gather::FirstRefusal), None);
    }

    #[test]
    fn a_user_has_one_cancellation_at_a_time() {
        let all = Cancellations::default();
        let permit = all.begin(1);
        assert!(permit.is_some() && all.begin(1).is_none() && all.begin(1).is_none());
        assert!(all.begin(2).is_some());
        drop(permit);
        assert!(all.begin(1).is_some());
    }
}
