//! The evidence that keeps a service manager's watchdog from killing a controller.

use flurm_raft::{ApplyProgress, Pending};
use flurm_rt::Env;

use crate::admin::Liveness;
use crate::controller::state::Controller;

impl<E: Env> Liveness for Controller<E> {
    fn check(&self) -> Pending<'_, ()> {
        Box::pin(async {
            self.raft().check_liveness().await;
            // Every request needs this lock.
            drop(self.locked());
        })
    }

    fn progress(&self) -> ApplyProgress {
        self.raft().apply_progress()
    }

    fn guarded_position(&self) -> Option<usize> {
        // Of two voters, neither has a quorum while the other is frozen.
        (self.raft().status().voters.len() > 2).then(|| self.position())
    }
}
