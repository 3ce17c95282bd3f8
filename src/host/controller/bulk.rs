//! Commits many independent commands, a window at a time.
//!
//! The commands of a window share appends and syncs. Another client's command waits behind one
//! window at most.

use std::borrow::BorrowMut;

use flurm_base::Time;
use flurm_base::knob::Knob;
use flurm_model::{Command, Reply};
use flurm_rt::{Clock, Env};
use futures_util::future::join_all;

use crate::controller::state::{Controller, ProposeFailure};

/// Number of commands that are proposed together.
pub(crate) static WINDOW: Knob<usize> = Knob::new("host.bulk.window", 512, 1, 512);

/// Proposes the commands in order while this replica leads `term`, and returns their replies in that
/// order. Within a window, a command that finds Raft busy commits after its successors.
///
/// # Errors
/// A proposal failed. Earlier commands, and any others of its window, may have committed.
pub(crate) async fn propose_all<E: Env, C: BorrowMut<Command> + Send>(
    controller: &Controller<E>,
    term: u64,
    commands: Vec<C>,
) -> Result<Vec<Reply>, ProposeFailure> {
    let mut replies = Vec::with_capacity(commands.len());
    let mut rest = commands.into_iter();
    while rest.len() > 0 {
        if controller.leading() != Some(term) {
            return Err(ProposeFailure::NotLeader);
        }
        let mut window: Vec<C> = rest.by_ref().take(WINDOW.get()).collect();
        let now = controller.env().clock().wall();
        let mut stamped: Vec<&Command> = Vec::with_capacity(window.len());
        for command in &mut window {
            let command: &mut Command = command.borrow_mut();
            restamp(command, now);
            stamped.push(command);
        }
        commit_window(stamped, |command| controller.propose(command), &mut replies).await?;
    }
    Ok(replies)
}

/// A job ends when it is cancelled, which can be long after the request was decided.
fn restamp(command: &mut Command, now: Time) {
    use flurm_model::Operation::{Kill, KillComponent, OfHet, OfTasks};
    if let Kill { .. } | KillComponent { .. } | OfHet { .. } | OfTasks { .. } = command.operation {
        command.at = now;
    }
}

/// Proposes the commands together, and then one by one those that found Raft busy.
async fn commit_window<'a, F: Future<Output = Result<Reply, ProposeFailure>>>(
    commands: Vec<&'a Command>,
    propose: impl Fn(&'a Command) -> F,
    replies: &mut Vec<Reply>,
) -> Result<(), ProposeFailure> {
    let proposals: Vec<F> = commands.iter().map(|command| propose(command)).collect();
    for (at, result) in join_all(proposals).await.into_iter().enumerate() {
        replies.push(match result {
            Err(ProposeFailure::Busy) => propose(commands[at]).await?,
            other => other?,
        });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use std::cell::{Cell, RefCell};

    use flurm_base::JobId;
    use flurm_model::Operation;

    use super::*;

    #[tokio::test]
    async fn commands_are_in_flight_together_and_busy_ones_are_repeated() {
        const PROPOSALS_MAX: usize = 4;
        let commands: Vec<Command> =
            (0..6).map(|at| Operation::Purge.at(Time::from_micros(at))).collect();
        let (pending, log) = (&Cell::new(0), &RefCell::new(Vec::new()));
        let step = |job: i64| Reply::StepCreated { job: JobId(job.try_into().unwrap()), step: 0 };
        let propose = |command: &Command| {
            let at = command.at.micros();
            async move {
                if pending.get() == PROPOSALS_MAX {
                    return Err(ProposeFailure::Busy);
                }
                pending.set(pending.get() + 1);
                log.borrow_mut().push((at, pending.get()));
                tokio::task::yield_now().await;
                pending.set(pending.get() - 1);
                Ok(step(at))
            }
        };
        let mut replies = Vec::new();
        commit_window(commands.iter().collect(), propose, &mut replies).await.unwrap();
        assert_eq!(*log.borrow(), [(0, 1), (1, 2), (2, 3), (3, 4), (4, 1), (5, 1)]);
        assert_eq!(replies, (0..6).map(step).collect::<Vec<_>>());
    }
}
