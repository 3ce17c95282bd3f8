//! Submits jobs that compete for GRES devices.

use serde::Deserialize;

use super::{ClientContext, JobRequest, Workload, one_client, pause};
use crate::spec::{CountRange, SpanRange};
use crate::world::TaskFuture;
use crate::world::history::Effect;
use crate::world::script::Plan;

/// Observation: the number of devices that a submission requests.
pub(crate) const DEVICES: &str = "devices";

fn run_time() -> SpanRange {
    SpanRange::micros(100_000, 4_000_000)
}

fn of_any_type() -> Vec<String> {
    vec![String::from("gpu")]
}

/// Submits jobs that request one or more devices, with retries. The scenario must configure
/// `GresTypes`, `Gres` and gres.conf.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SubmitForDevices {
    /// Number of concurrent clients.
    #[serde(default = "one_client")]
    clients: u8,
    /// Total number of jobs.
    jobs: CountRange,
    /// Devices of each name per node.
    devices: u64,
    /// GRES names, optionally with a type; each job picks one.
    #[serde(default = "of_any_type")]
    names: Vec<String>,
    /// Pause between submissions of one client.
    #[serde(default = "pause")]
    pause: SpanRange,
    /// Job run time.
    #[serde(default = "run_time")]
    run: SpanRange,
}

impl SubmitForDevices {
    async fn submit(&self, ctx: &mut ClientContext, nth: u64) {
        ctx.pause(self.pause).await;
        let count = ctx.rng.range(1..=self.devices);
        let last = self.names.len().saturating_sub(1) as u64;
        let name = &self.names[usize::try_from(ctx.rng.range(0..=last)).unwrap_or(0)];
        let key = format!("c{}-devices{nth}", ctx.client);
        let what = DEVICES.to_owned();
        ctx.tell(Effect::Observed { who: key.clone(), what, value: count });
        let run = self.run.draw(&mut ctx.rng);
        let plan = Plan { run, cpus: 1, key: Some(key.clone()), ..Plan::default() };
        let gres = Some(format!("gres:{name}:{count}"));
        let wanted = JobRequest { key, plan, gres, ..JobRequest::default() };
        let prepared = ctx.prepare(&wanted).await;
        let _checked_by_oracles = ctx.submit_until_answered(&wanted.key, &prepared, 0).await;
    }
}

impl Workload for SubmitForDevices {
    fn clients(&self) -> u8 {
        self.clients
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let what = self.clone();
        Box::pin(async move {
            for nth in 0..ctx.share(what.jobs) {
                what.submit(&mut ctx, nth).await;
            }
        })
    }
}
