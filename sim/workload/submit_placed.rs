//! Submits jobs that require a specific node, and shrinks running multi-node jobs.

use serde::Deserialize;

use super::{ClientContext, JobRequest, Workload, one_client, pause, percent};
use crate::spec::{CountRange, SpanRange};
use crate::world::TaskFuture;
use crate::world::history::{Effect, History, Order};
use crate::world::script::Plan;

/// Separator before the required node in the key of a single-node job.
const ON: &str = "-on-";
/// Delay between a client's last submission and the cancellation of its remaining jobs.
const PATIENCE: SpanRange = SpanRange::secs(10, 20);

/// Jobs with `--nodelist` and `--nodes`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SubmitPlaced {
    /// Number of concurrent clients.
    #[serde(default = "one_client")]
    clients: u8,
    /// Total number of jobs.
    jobs: CountRange,
    /// Number of the required node.
    names_node: CountRange,
    /// Nodes per job, with one task each.
    nodes: CountRange,
    /// Job run time.
    run: SpanRange,
    /// Percent of multi-node jobs that are shrunk.
    #[serde(default)]
    shrink_percent: u8,
    /// Pause between requests of one client.
    #[serde(default = "pause")]
    pause: SpanRange,
}

impl SubmitPlaced {
    async fn submit(&self, ctx: &mut ClientContext, nth: u64) -> Option<u32> {
        let node = format!("n{}", self.names_node.draw(&mut ctx.rng));
        let nodes = self.nodes.draw(&mut ctx.rng) as u32;
        let place = if nodes > 1 { String::new() } else { format!("{ON}{node}") };
        let key = format!("c{}-{nth}{place}", ctx.client);
        let run = self.run.draw(&mut ctx.rng);
        let plan = Plan { run, cpus: 1, key: Some(key.clone()), ..Plan::default() };
        let wanted =
            JobRequest { key, plan, nodes, node_list: Some(node), ..JobRequest::default() };
        let job = ctx.submit(&wanted).await?;
        ctx.pause(self.pause).await;
        if nodes > 1 && percent(&mut ctx.rng, self.shrink_percent) {
            let left = ctx.rng.range(1..=u64::from(nodes - 1)) as u32;
            let _refused_when_it_is_over = ctx.order(Order::Shrink(job, left)).await;
        }
        Some(job)
    }
}

impl Workload for SubmitPlaced {
    fn clients(&self) -> u8 {
        self.clients
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let what = self.clone();
        Box::pin(async move {
            let mut jobs = Vec::new();
            for nth in 0..ctx.share(what.jobs) {
                ctx.pause(what.pause).await;
                jobs.extend(what.submit(&mut ctx, nth).await);
            }
            // A job whose node was removed from the configuration stays held.
            ctx.pause(PATIENCE).await;
            for job in jobs {
                ctx.cancel(job).await;
            }
        })
    }

    /// A single-node job runs on its required node.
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
