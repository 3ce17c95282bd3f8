//! Keeps a request that the leader decides linearizable, with a read barrier only where needed.
//!
//! A ready leader has applied everything that was acknowledged, unless a later leader exists. In
//! that case it cannot commit, so a commit proves that the state it decided on was current. A reply
//! without a commit needs the same proof from a read barrier. The barrier may follow the decision:
//! if it confirms the term in which the request began, no later leader existed at the decision.

use flurm_rt::{AsyncRuntime, Env};

use crate::controller::state::{Controller, ProposeFailure};

/// The term in which this replica decides a request.
#[derive(Clone, Copy)]
pub(super) struct Leadership {
    term: u64,
    /// Whether a quorum has confirmed the term since the request arrived.
    is_confirmed: bool,
}

impl Leadership {
    /// Runs a read barrier.
    pub(super) async fn confirmed<E: Env>(
        controller: &Controller<E>,
    ) -> Result<Self, ProposeFailure> {
        controller.raft().read_barrier().await.map_err(|_| ProposeFailure::NotLeader)?;
        let term = controller.leading().ok_or(ProposeFailure::NotLeader)?;
        Ok(Self { term, is_confirmed: true })
    }

    /// Begins a request that is expected to commit.
    ///
    /// A leader that has lost touch with its quorum runs a barrier first. Otherwise it would run the
    /// job_submit plugins for each retry, and append commands that may commit long after their
    /// clients were turned away.
    pub(super) async fn presumed<E: Env>(
        controller: &Controller<E>,
    ) -> Result<Self, ProposeFailure> {
        let (raft, status) = (controller.raft(), controller.raft().status());
        let Some(term) = status.leading().filter(|_| raft.has_recent_quorum()) else {
            return Self::confirmed(controller).await;
        };
        // A follower may have applied a committed entry first, and shown it to this client.
        if Some(raft.apply_progress().applied) < status.committed {
            let mut watch = raft.watch();
            let applied = watch.until(|now| now.applied >= status.committed);
            let applied = E::Rt::timeout(controller.hold_max().duration(), applied).await;
            applied.ok().flatten().ok_or(ProposeFailure::NotLeader)?;
        }
        Ok(Self { term, is_confirmed: false })
    }

    pub(super) fn term(self) -> u64 {
        self.term
    }

    /// Fails if the term has ended. A decision must not be proposed in a later term of this replica,
    /// where the commit would prove nothing about the state that it was based on.
    pub(super) fn check<E: Env>(self, controller: &Controller<E>) -> Result<(), ProposeFailure> {
        (controller.leading() == Some(self.term)).then_some(()).ok_or(ProposeFailure::NotLeader)
    }

    /// Must precede a reply or a side effect that no commit precedes.
    pub(super) async fn confirm<E: Env>(
        self,
        controller: &Controller<E>,
    ) -> Result<(), ProposeFailure> {
        if self.is_confirmed {
            return Ok(());
        }
        Self::confirmed(controller).await?;
        self.check(controller)
    }
}

/// Fails until the cluster's first leader has committed its configuration, and while the state is
/// that of a release before 0.4.0.
pub(super) fn require_serving<E: Env>(controller: &Controller<E>) -> Result<(), ProposeFailure> {
    let replica = controller.locked();
    if replica.cluster().is_configured() && !replica.cluster().is_legacy() {
        return Ok(());
    }
    flurm_base::sometimes!("a request came before the cluster was configured");
    Err(ProposeFailure::NotLeader)
}
