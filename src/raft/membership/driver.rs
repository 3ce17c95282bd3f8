//! Executes, on the leader, the steps chosen by [`crate::membership::plan`].

use std::collections::BTreeSet;
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_rt::{AsyncRuntime, Env, WatchReceiver};
use futures_util::future::join_all;
use openraft::ServerState;

use super::error::ChangeError;
use crate::config::Member;
use crate::machine::StateMachine;
use crate::membership::plan::{Steered, Step, View, peer_infos};
use crate::membership::rejoin_guard::RejoinGuard;
use crate::membership::removal;
use crate::storage::stored::StoredVote;
use crate::transport::handshake::Lane;
use crate::transport::links::Links;
use crate::transport::message::{Reply, Request, Survey};
use crate::transport::server::{Raft, survey};

/// Timeout of a request to a member.
static ANSWER_WAIT: Knob<Duration> = Knob::new(
    "raft.steer.answer_wait",
    Duration::from_secs(1),
    Duration::from_millis(200),
    Duration::from_secs(5),
);
/// Timeout for a removed leader to transfer leadership.
static SUCCESSION_WAIT: Knob<Duration> = Knob::new(
    "raft.steer.succession_wait",
    Duration::from_secs(5),
    Duration::from_secs(1),
    Duration::from_secs(15),
);
/// Maximum lag, in entries, at which a learner counts as caught up.
static BEHIND_MAX: Knob<u64> = Knob::new("raft.steer.behind_max", 1_000, 10, 10_000);
/// Attempts to notify a member of its removal.
static REMOVAL_NOTICE_ATTEMPTS: Knob<u32> = Knob::new("raft.steer.told_max", 3, 1, 10);

/// Reconciles the membership with the desired one.
pub(crate) struct MembershipDriver<'a, E: Env, S: StateMachine> {
    pub(crate) raft: &'a Raft<E, S>,
    pub(crate) links: &'a Links<E>,
    pub(crate) guard: &'a RejoinGuard,
}

impl<E: Env, S: StateMachine> MembershipDriver<'_, E, S> {
    fn view(&self) -> View {
        let metrics = self.raft.metrics();
        let members = metrics.borrow_watched().membership_config.clone();
        let mut view = View::new(self.links.own_id(), &members);
        let peers = self.links.peers().into_iter().filter(|peer| self.links.reaches(*peer));
        view.reached.extend(peers);
        view
    }

    /// Validates a change of the membership to `wanted`.
    pub(crate) fn may_become(&self, wanted: &[Member]) -> Result<(), ChangeError> {
        self.view().may_become(&peer_infos(wanted))
    }

    /// Takes one step, and waits until it is committed.
    pub(crate) async fn step(&self, wanted: &[Member]) -> Steered {
        let wanted = peer_infos(wanted);
        let mut view = self.view();
        if view.next(&wanted) == Step::None {
            return Steered::Settled;
        }
        view.caught_up.extend(self.caught_up(&view.reached).await);
        let step = view.next(&wanted);
        let description = view.description(&step);
        if let Step::Remove(id) = &step {
            self.notify_removed(*id).await;
        }
        let Some(change) = step.change(view.own_id) else {
            return if step == Step::None { Steered::Settled } else { Steered::Waits(description) };
        };
        // A demoted voter stays a learner until it is notified. The leader needs no notification.
        let leaves = step == Step::Leave;
        match self.raft.change_membership(change, !leaves).await {
            Ok(_) => {
                flurm_base::sometimes!("the members of the cluster changed");
                if leaves {
                    self.leave().await;
                }
                Steered::Moved(description)
            }
            Err(error) => Steered::Waits(format!("{description}: {error}")),
        }
    }

    /// Shuts down once openraft has transferred leadership.
    async fn leave(&self) {
        let mut metrics = self.raft.metrics();
        let succeeded = async {
            while metrics.borrow_and_update().state == ServerState::Leader {
                if metrics.changed().await.is_err() {
                    return;
                }
            }
        };
        let _in_time = E::Rt::timeout(SUCCESSION_WAIT.get(), succeeded).await;
        removal::leave(self.raft, self.guard).await;
    }

    /// The members that follow this leader closely. A log of another term proves nothing, however
    /// long it is: its member may belong to an earlier epoch, and be about to halt.
    async fn caught_up(&self, reached: &BTreeSet<u64>) -> Vec<u64> {
        let Survey { term, last, .. } = survey(self.raft, self.guard);
        let newest = last.unwrap_or(0);
        let queries = reached.iter().map(|id| async move {
            let link = self.links.link(*id, Lane::Control)?;
            match link.call(&Request::Survey, ANSWER_WAIT.get()).await {
                Ok(Reply::Survey(survey)) => Some((*id, survey)),
                Ok(_) | Err(_) => None,
            }
        });
        let is_close = |survey: &Survey| {
            !survey.joining
                && survey.term == term
                && survey.last.is_some_and(|last| newest <= last.saturating_add(BEHIND_MAX.get()))
        };
        let answers = join_all(queries).await.into_iter().flatten();
        answers.filter(|(_, survey)| is_close(survey)).map(|(id, _)| id).collect()
    }

    /// Notifies a member of its removal. Best effort: a member that misses it cannot win votes.
    async fn notify_removed(&self, id: u64) {
        let vote: StoredVote = self.raft.metrics().borrow_watched().vote.into();
        for _ in 0..REMOVAL_NOTICE_ATTEMPTS.get() {
            let Some(link) = self.links.link(id, Lane::Control) else { return };
            match link.call(&Request::Remove(vote), ANSWER_WAIT.get()).await {
                Ok(_) => return,
                Err(error) => tracing::debug!(id, "could not notify removed member: {error:?}"),
            }
        }
    }
}
