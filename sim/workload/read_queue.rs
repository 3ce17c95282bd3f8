//! Reads the queue again and again.

use serde::Deserialize;

use super::{ClientContext, Heard, Workload, one_client, pause};
use crate::scenario::SpanRange;
use crate::world::history::Effect;
use crate::world::{self, TaskFuture};

/// Who reads a queue that is so long waits twice as long before the next look; and so on.
const LONG: u64 = 4_000;

/// Reads the queue again and again, for ever.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ReadQueue {
    /// How many clients read.
    #[serde(default = "one_client")]
    clients: u8,
    /// Wait between two looks.
    #[serde(default = "pause")]
    pause: SpanRange,
}

impl ReadQueue {
    /// One reader that is in no hurry.
    pub(super) fn observer() -> Self {
        Self { clients: 1, pause: SpanRange::secs(2, 4) }
    }
}

impl Workload for ReadQueue {
    fn clients(&self) -> u8 {
        self.clients
    }

    fn ends(&self) -> bool {
        false
    }

    fn start(&self, mut seat: ClientContext) -> TaskFuture {
        let pause = self.pause;
        Box::pin(async move {
            let mut times = 1;
            loop {
                for _ in 0..times {
                    seat.pause(pause).await;
                }
                let asked = world::with(|w| w.now());
                if let Heard::Answer(jobs) = seat.api.list().await {
                    times = 1 + jobs.len() as u64 / LONG;
                    seat.tell(Effect::Listed { client: seat.client, asked, jobs });
                }
            }
        })
    }
}
