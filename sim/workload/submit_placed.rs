//! Submits jobs that name a node and may have several, and gives nodes back while they run.

use serde::Deserialize;

use super::{ClientContext, Wanted, Workload, one_client, pause, percent};
use crate::scenario::{CountRange, SpanRange};
use crate::world::TaskFuture;
use crate::world::history::{Effect, History, Order};
use crate::world::script::Plan;

/// Between the key of a job of one node and the node that it names.
const ON: &str = "-on-";
/// After its last submission a client waits so long, and cancels what is left.
const PATIENCE: SpanRange = SpanRange::secs(10, 20);

/// Jobs with `--nodelist` and `--nodes`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SubmitPlaced {
    /// How many clients submit at the same time.
    #[serde(default = "one_client")]
    clients: u8,
    /// How many jobs they submit together.
    jobs: CountRange,
    /// The number of the node that a job names.
    names_node: CountRange,
    /// Nodes of a job, a task on each.
    nodes: CountRange,
    /// How long the jobs run.
    run: SpanRange,
    /// Percent of jobs of several nodes that give some of them back.
    #[serde(default)]
    shrink_percent: u8,
    /// Wait between two requests of one client.
    #[serde(default = "pause")]
    pause: SpanRange,
}

impl SubmitPlaced {
    async fn submit(&self, seat: &mut ClientContext, nth: u64) -> Option<u32> {
        let node = format!("n{}", self.names_node.draw(&mut seat.rng));
        let nodes = self.nodes.draw(&mut seat.rng) as u32;
        let place = if nodes > 1 { String::new() } else { format!("{ON}{node}") };
        let key = format!("c{}-{nth}{place}", seat.client);
        let run = self.run.draw(&mut seat.rng);
        let plan = Plan { run, cpus: 1, key: Some(key.clone()), ..Plan::default() };
        let wanted = Wanted { key, plan, nodes, node_list: Some(node), ..Wanted::default() };
        let job = seat.submit(&wanted).await?;
        seat.pause(self.pause).await;
        if nodes > 1 && percent(&mut seat.rng, self.shrink_percent) {
            let left = seat.rng.range(1..=u64::from(nodes - 1)) as u32;
            let _refused_when_it_is_over = seat.order(Order::Shrink(job, left)).await;
        }
        Some(job)
    }
}

impl Workload for SubmitPlaced {
    fn clients(&self) -> u8 {
        self.clients
    }

    fn start(&self, mut seat: ClientContext) -> TaskFuture {
        let what = self.clone();
        Box::pin(async move {
            let mut jobs = Vec::new();
            for nth in 0..seat.share(what.jobs) {
                seat.pause(what.pause).await;
                jobs.extend(what.submit(&mut seat, nth).await);
            }
            // A job whose node left the configuration is held for good.
            seat.pause(PATIENCE).await;
            for job in jobs {
                seat.cancel(job).await;
            }
        })
    }

    /// A job of one node runs on the one that it names.
    fn check(&self, history: &History) -> Result<(), String> {
        for (_, effect) in history.effects() {
            let Effect::Started(process) = effect else { continue };
            let (key, here) =
                (process.key.as_deref().unwrap_or(""), history.machine_name(process.machine));
            if key.split_once(ON).is_some_and(|(_, named)| named != here) {
                return Err(format!("{key} runs on {here}"));
            }
        }
        Ok(())
    }
}
