//! Keeps the effects of an entry that may yet be discarded out of stores that cannot be rolled back.

use std::time::Duration;

use flurm_rt::{AsyncRuntime, Env};

use crate::controller::quorum;
use crate::controller::state::Controller;

/// How long a replica may take to apply the leader's read index.
const CATCH_UP_MAX: Duration = Duration::from_secs(2);

/// A read of the replicated state.
pub(crate) struct StateRead {
    generation: u64,
}

impl StateRead {
    /// Must precede the read.
    pub(crate) fn begin<E: Env>(controller: &Controller<E>) -> Self {
        Self { generation: controller.locked().containment.position.generation }
    }

    /// Returns whether everything that was read is final. This takes a round trip to the leader only
    /// if that runs another build, or right after a restore.
    pub(crate) async fn is_final<E: Env>(&self, controller: &Controller<E>) -> bool {
        let position = controller.locked().containment.position;
        if !position.is_final() {
            let index = quorum::confirm(controller).await;
            let mut watch = controller.raft().watch();
            let caught_up = Box::pin(watch.until(|now| index <= now.applied));
            let caught_up = E::Rt::timeout(CATCH_UP_MAX, caught_up).await;
            if index < Some(position.applied) || !matches!(caught_up, Ok(Some(_))) {
                return false;
            }
        }
        controller.locked().containment.position.generation == self.generation
    }
}
