//! Corrupts one controller's state in memory. It must halt, and rejoin once it has been emptied.

use flurm_host::admin::{Request, Verification};
use serde::Deserialize;

use super::{Admin, REPLY_MAX, wait_for_stop};
use crate::replicas::{self, Stop};
use crate::spec::SpanRange;
use crate::workload::{ClientContext, Response, Workload, percent};
use crate::world::TaskFuture;
use crate::world::history::History;

/// Makes one replica diverge. No fault may restart a controller, which would undo the corruption.
#[derive(Clone, Copy, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct CorruptReplica {
    /// Delay before the corruption.
    after: SpanRange,
    /// Percent of runs that request a comparison instead of waiting for the periodic one.
    #[serde(default)]
    verify_percent: u8,
}

async fn wait_for_listing(admin: &mut Admin) {
    while !matches!(admin.ctx.api.list().await, Response::Answer(_)) {
        admin.ctx.api.nap(super::RETRY_PAUSE).await;
    }
}

impl CorruptReplica {
    async fn run(self, admin: &mut Admin) -> Result<(), String> {
        admin.ctx.pause(self.after).await;
        admin.healthy().await?;
        // The corruption alters the configuration, which the first leader must have committed.
        wait_for_listing(admin).await;
        let (index, victim) = admin.pick_controller();
        Stop::Diverged.expect_on(victim);
        replicas::corrupt(Some(index as u64 + 1));
        if percent(&mut admin.ctx.rng, self.verify_percent) {
            // A corrupt leader may halt before it replies.
            let found = admin.client.ask::<Verification>(&Request::Verify, REPLY_MAX).await;
            if found == Ok(Verification::default()) {
                return Err("a verification missed a diverged replica".to_owned());
            }
        }
        wait_for_stop(victim, Stop::Diverged).await?;
        // The other two must serve without it.
        wait_for_listing(admin).await;
        admin.empty(victim);
        replicas::corrupt(None);
        admin.verified().await.map(drop)
    }
}

impl Workload for CorruptReplica {
    fn clients(&self) -> u8 {
        1
    }

    fn operates(&self) -> bool {
        true
    }

    fn needs_full_world(&self) -> bool {
        true
    }

    fn start(&self, ctx: ClientContext) -> TaskFuture {
        let what = *self;
        super::start(ctx, async move |admin: &mut Admin| what.run(admin).await)
    }

    fn check(&self, history: &History) -> Result<(), String> {
        super::check(history)
    }
}
