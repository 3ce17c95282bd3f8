//! An operator who resumes drained and DOWN nodes, and releases jobs held after failed launches.

use serde::Deserialize;

use super::{ClientContext, Response, Workload, one_client};
use crate::spec::SpanRange;
use crate::world::TaskFuture;
use crate::world::history::{Order, SeenNode};

/// Slurm's node base state mask, state DOWN and flag DRAIN.
const STATE_BASE: u32 = 0xf;
const STATE_DOWN: u32 = 1;
const FLAG_DRAIN: u32 = 1 << 9;

fn pause() -> SpanRange {
    SpanRange::secs(4, 12)
}

/// Resumes out-of-service nodes until the run ends.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ResumeNodes {
    /// Number of operators.
    #[serde(default = "one_client")]
    clients: u8,
    /// Pause between rounds.
    #[serde(default = "pause")]
    pause: SpanRange,
    /// Also release jobs held after failed launches.
    #[serde(default)]
    releases: bool,
}

/// Part of the reason of a job held after a failed launch.
const REFUSED: &str = "requeued held";

/// Releases the jobs held after failed launches.
async fn release(ctx: &mut ClientContext) {
    let Response::Answer(jobs) = ctx.api.list().await else { return };
    for job in jobs.into_iter().filter(|job| job.reason.contains(REFUSED)) {
        // A lost request is repeated in the next round.
        let _again_if_lost = ctx.order(Order::Release(job.job)).await;
    }
}

fn is_out(node: &SeenNode) -> bool {
    node.state & FLAG_DRAIN != 0 || node.state & STATE_BASE == STATE_DOWN
}

impl Workload for ResumeNodes {
    fn clients(&self) -> u8 {
        self.clients
    }

    fn ends(&self) -> bool {
        false
    }

    fn operates(&self) -> bool {
        true
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let (pause, releases) = (self.pause, self.releases);
        Box::pin(async move {
            loop {
                ctx.pause(pause).await;
                if releases {
                    release(&mut ctx).await;
                }
                let Response::Answer(nodes) = ctx.api.nodes().await else { continue };
                for node in nodes.into_iter().filter(is_out) {
                    // Refused while the node is not responding; retried in the next round.
                    let _again_if_refused = ctx.order(Order::Resume(node.name)).await;
                }
            }
        })
    }
}
