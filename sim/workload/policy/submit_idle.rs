//! Submits jobs that leave their GPUs idle for a part of their run.

use serde::Deserialize;

use crate::spec::CountRange;
use crate::system::idle_job_name;
use crate::workload::{ClientContext, DEVICES, JobRequest, Workload, pause};
use crate::world::history::Effect;
use crate::world::script::Plan;
use crate::world::{SECOND, TaskFuture};

/// Observations: the policy's `IdleTime` and `GraceTime` in seconds.
pub(crate) const IDLE_TIME: &str = "GPU idle time";
pub(crate) const IDLE_GRACE: &str = "GPU grace time";

/// The scenario must configure two GPUs with `AutoDetect=nvml`, `MailProg`, and an `IdleGpuPolicy`. Nothing
/// else may end or requeue jobs.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct SubmitIdle {
    /// Number of jobs.
    jobs: CountRange,
    /// The policy's `IdleTime`, seconds.
    idle_s: u64,
    /// Its `GraceTime`, seconds.
    grace_s: u64,
}

impl Workload for SubmitIdle {
    fn clients(&self) -> u8 {
        1
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let Self { jobs, idle_s, grace_s } = self.clone();
        Box::pin(async move {
            for (what, value) in [(IDLE_TIME, idle_s), (IDLE_GRACE, grace_s)] {
                ctx.tell(Effect::Observed {
                    who: "policy".to_owned(),
                    what: what.to_owned(),
                    value,
                });
            }
            let (needed, run_s) = (idle_s + grace_s, 3 * (idle_s + grace_s));
            for number in 0..ctx.share(jobs) {
                ctx.pause(pause()).await;
                let from = ctx.rng.range(0..=idle_s);
                let length =
                    if ctx.rng.chance(0.5) { run_s } else { ctx.rng.range(0..=needed + idle_s) };
                let key =
                    idle_job_name(&format!("g{}-{number}", ctx.client), (from, from + length));
                let plan = Plan { run: run_s * SECOND, key: Some(key.clone()), ..Plan::default() };
                let gpus = 1 + ctx.rng.below(4) / 3;
                ctx.tell(Effect::Observed {
                    who: key.clone(),
                    what: DEVICES.to_owned(),
                    value: gpus,
                });
                let gres = Some(format!("gres:gpu:{gpus}"));
                let wanted = JobRequest { key, plan, gres, ..JobRequest::default() };
                let requeue = u16::from(ctx.rng.chance(0.5));
                ctx.submit_with(&wanted, &|desc| desc.requeue = requeue).await;
            }
        })
    }
}
