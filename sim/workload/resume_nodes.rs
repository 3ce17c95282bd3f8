//! An operator who looks after the nodes: whichever was drained or is DOWN is put back, and jobs that
//! are held because of it are released.

use serde::Deserialize;

use super::{ClientContext, Heard, Workload, one_client};
use crate::scenario::SpanRange;
use crate::world::TaskFuture;
use crate::world::history::{Order, SeenNode};

/// Slurm's node state DOWN and the mask of base states, and its flag of a drained node.
const STATE_BASE: u32 = 0xf;
const STATE_DOWN: u32 = 1;
const FLAG_DRAIN: u32 = 1 << 9;

fn pause() -> SpanRange {
    SpanRange::secs(4, 12)
}

/// Resumes nodes that were taken out of service, for ever.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ResumeNodes {
    /// How many operators.
    #[serde(default = "one_client")]
    clients: u8,
    /// Wait between two rounds.
    #[serde(default = "pause")]
    pause: SpanRange,
    /// Jobs that nodes refused to start are tried again.
    #[serde(default)]
    releases: bool,
}

/// What jobs say that are held because a node could not start them.
const REFUSED: &str = "requeued held";

/// Tries jobs again that nodes refused to start.
async fn release(seat: &mut ClientContext) {
    let Heard::Answer(jobs) = seat.api.list().await else { return };
    for job in jobs.into_iter().filter(|job| job.reason.contains(REFUSED)) {
        // Where that is lost, the next round does it.
        let _again_if_lost = seat.order(Order::Release(job.job)).await;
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

    fn start(&self, mut seat: ClientContext) -> TaskFuture {
        let (pause, releases) = (self.pause, self.releases);
        Box::pin(async move {
            loop {
                seat.pause(pause).await;
                if releases {
                    release(&mut seat).await;
                }
                let Heard::Answer(nodes) = seat.api.nodes().await else { continue };
                for node in nodes.into_iter().filter(is_out) {
                    // Refused while the node still does not answer; tried again in the next round.
                    let _again_if_refused = seat.order(Order::Resume(node.name)).await;
                }
            }
        })
    }
}
