//! Submits jobs that compete for licenses.

use serde::Deserialize;

use super::{ClientContext, JobRequest, Workload, one_client, pause};
use crate::spec::{CountRange, SpanRange};
use crate::world::TaskFuture;
use crate::world::history::Effect;
use crate::world::script::Plan;

/// Observation: the number of licenses that a submission requests.
pub(crate) const LICENSES: &str = "licences";
/// Observation: the number of configured licenses.
pub(crate) const LICENSES_IN_ALL: &str = "licences in all";

fn run_time() -> SpanRange {
    SpanRange::micros(100_000, 4_000_000)
}

/// Submits jobs that request one or more licenses, with retries. The scenario must configure
/// `Licenses=sim:N`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct SubmitLicensed {
    /// Number of concurrent clients.
    #[serde(default = "one_client")]
    clients: u8,
    /// Total number of jobs.
    jobs: CountRange,
    /// Number of configured licenses.
    licenses: u64,
    /// Pause between submissions of one client.
    #[serde(default = "pause")]
    pause: SpanRange,
    /// Job run time.
    #[serde(default = "run_time")]
    run: SpanRange,
}

impl SubmitLicensed {
    async fn submit(&self, ctx: &mut ClientContext, nth: u64) {
        ctx.pause(self.pause).await;
        let count = ctx.rng.range(1..=self.licenses);
        let key = format!("c{}-licensed{nth}", ctx.client);
        let what = LICENSES.to_owned();
        ctx.tell(Effect::Observed { who: key.clone(), what, value: count });
        let run = self.run.draw(&mut ctx.rng);
        let plan = Plan { run, cpus: 1, key: Some(key.clone()), ..Plan::default() };
        let licenses = Some(format!("sim:{count}"));
        let wanted = JobRequest { key, plan, licenses, ..JobRequest::default() };
        let prepared = ctx.prepare(&wanted).await;
        let _checked_by_oracles = ctx.submit_until_answered(&wanted.key, &prepared, 0).await;
    }
}

impl Workload for SubmitLicensed {
    fn clients(&self) -> u8 {
        self.clients
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let what = self.clone();
        Box::pin(async move {
            let (who, text) = (String::new(), LICENSES_IN_ALL.to_owned());
            ctx.tell(Effect::Observed { who, what: text, value: what.licenses });
            for nth in 0..ctx.share(what.jobs) {
                what.submit(&mut ctx, nth).await;
            }
        })
    }
}
