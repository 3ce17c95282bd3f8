//! Submits failing jobs with `--requeue=expedite` among others, and checks the order of restarts.

use std::collections::BTreeMap;

use flurm_model::{JobFlags, JobSpec};
use flurm_wire::records::JobDesc;
use serde::Deserialize;

use super::run_time;
use crate::spec::{CountRange, SpanRange};
use crate::workload::{ClientContext, Response, Workload};
use crate::world::history::{Effect, History, SeenJob};
use crate::world::job_state::is_finished;
use crate::world::{Nanos, SECOND, TaskFuture};

/// Part of the key of a job that has the option, and whose script always fails.
const EXPEDITED: &str = "-expedited";
/// slurm.h, `JOB_PENDING` and `JOB_FAILED`.
const PENDING: u32 = 0;
const FAILED: u32 = 5;
/// Bounds the delay of a start that was proposed before a job came to the head of the queue.
const PROPOSAL_MAX: Nanos = 2 * SECOND;

#[derive(Debug, thiserror::Error)]
enum Violation {
    #[error("job {0} has failed, and was not requeued")]
    NotRequeued(u32),
    #[error("job {0} has overtaken job {1}, which is expediting")]
    Overtaken(u32, u32),
}

/// Every job takes a whole node, so none can be backfilled.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct SubmitExpedited {
    /// Number of jobs. Every other one is expedited.
    jobs: CountRange,
    /// Number of CPUs of a node.
    cpus: u32,
    /// Job run time.
    #[serde(default = "run_time")]
    run: SpanRange,
}

impl SubmitExpedited {
    async fn run(self, mut ctx: ClientContext) {
        let prefix = format!("c{}-", ctx.client);
        for nth in 0..ctx.share(self.jobs) {
            let is_expedited = nth % 2 == 0;
            let key = format!("{prefix}{nth}{}", if is_expedited { EXPEDITED } else { "" });
            let mut wanted = ctx.plain_job(key, self.cpus, self.run);
            wanted.plan.exit = u8::from(is_expedited);
            let flag = if is_expedited { JobSpec::EXPEDITED_REQUEUE } else { 0 };
            let edit = |desc: &mut JobDesc| desc.bitflags |= flag;
            let _checked_by_oracles = ctx.submit_with(&wanted, &edit).await;
        }
        // A failing job ends up held, and must be cancelled.
        loop {
            ctx.api.nap(SECOND / 2).await;
            let Response::Answer(mut jobs) = ctx.api.list().await else { continue };
            jobs.retain(|job| job.name.starts_with(&prefix) && !is_finished(job.state));
            if jobs.is_empty() {
                return;
            }
            for job in jobs.iter().filter(|job| job.state == PENDING | JobFlags::REQUEUE_HOLD) {
                ctx.cancel(job.job).await;
            }
        }
    }
}

/// An attempt that has been seen at the head of the queue.
struct Head {
    since: Nanos,
    /// The plain jobs that were still pending once earlier proposals had been applied.
    behind: Option<Vec<u32>>,
}

type Heads = BTreeMap<(u32, u32), Head>;

fn check_listing(
    heads: &mut Heads,
    (asked, at): (Nanos, Nanos),
    jobs: &[SeenJob],
) -> Result<(), Violation> {
    if let Some(job) = jobs.iter().find(|it| it.name.ends_with(EXPEDITED) && it.state == FAILED) {
        return Err(Violation::NotRequeued(job.job));
    }
    let is_queued = |job: &&SeenJob| job.state == PENDING && job.restarts == 0;
    let queued: Vec<u32> = jobs.iter().filter(is_queued).map(|job| job.job).collect();
    for job in jobs.iter().filter(|job| job.state == PENDING | JobFlags::EXPEDITING) {
        // It cannot start before its lost node is fenced.
        if job.reason.contains("Fence") {
            continue;
        }
        let head = heads.entry((job.job, job.restarts)).or_insert(Head { since: at, behind: None });
        if let Some(first) = head.behind.iter().flatten().find(|id| !queued.contains(id)) {
            return Err(Violation::Overtaken(*first, job.job));
        }
        if head.since + PROPOSAL_MAX <= asked {
            head.behind = Some(queued.clone());
        }
    }
    Ok(())
}

impl Workload for SubmitExpedited {
    fn clients(&self) -> u8 {
        1
    }

    fn start(&self, ctx: ClientContext) -> TaskFuture {
        Box::pin(self.clone().run(ctx))
    }

    fn check(&self, history: &History) -> Result<(), String> {
        let (mut heads, mut latest) = (Heads::new(), 0);
        for (at, effect) in history.effects() {
            // Only listings that do not overlap have a known order.
            if let Effect::Listed { asked, jobs, .. } = effect
                && *asked >= latest
            {
                latest = *at;
                check_listing(&mut heads, (*asked, *at), jobs).map_err(|it| it.to_string())?;
            }
        }
        Ok(())
    }
}
