//! Submits jobs with `--qos=short,normal` of which only some fit the limits of `short`.

use flurm_wire::records::JobDesc;
use serde::Deserialize;

use super::accounts::{Accounts, JOB_CPUS_MAX, LEAVES, SHORT};
use super::submit_limited::install;
use super::{USERS, set_owner};
use crate::spec::{CountRange, SpanRange};
use crate::workload::{ClientContext, Workload};
use crate::world::{SECOND, TaskFuture};

/// Long enough for several listings.
const RUN: SpanRange = SpanRange::secs(6, 10);
/// Slurm's `JOB_RUNNING`, without flags.
const RUNNING: u32 = 1;
/// How often the jobs that have not started are read.
const ROUNDS: u32 = 30;

/// Declares the limits of `short` for each job that is seen to run under it. The cluster must have
/// `AccountingStorageEnforce=limits`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct SubmitQosLists {
    /// Number of jobs.
    jobs: CountRange,
}

async fn submit(ctx: &mut ClientContext, key: &str) -> Option<u32> {
    let cpus = ctx.rng.range(1..=JOB_CPUS_MAX) as u32;
    let mut wanted = ctx.plain_job(key.to_owned(), cpus, RUN);
    wanted.time_limit_min = Some(ctx.rng.range(5..=10) as u32);
    let edit = |desc: &mut JobDesc| {
        set_owner(desc, USERS[0].1);
        desc.qos = Some(format!("{SHORT},normal").as_str().into());
        // Another attempt could have the other QOS.
        desc.requeue = 0;
    };
    ctx.submit_with(&wanted, &edit).await
}

/// The QOS of a job, if it is running.
async fn running_qos(ctx: &mut ClientContext, job: u32) -> Option<String> {
    let job = ctx.job_info(job).await.filter(|job| job.job_state == RUNNING)?;
    job.qos.as_deref().map(str::to_owned)
}

impl Workload for SubmitQosLists {
    fn clients(&self) -> u8 {
        1
    }

    fn operates(&self) -> bool {
        true
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let (jobs, accounts) = (self.jobs, Accounts::draw(&mut ctx.rng));
        install(&accounts.file(""));
        Box::pin(async move {
            let mut waiting = Vec::new();
            for nth in 0..ctx.share(jobs) {
                let key = format!("c{}-listed{nth}", ctx.client);
                waiting.extend(submit(&mut ctx, &key).await.map(|job| (job, key)));
            }
            for _ in 0..ROUNDS {
                for (job, key) in std::mem::take(&mut waiting) {
                    let Some(qos) = running_qos(&mut ctx, job).await else {
                        waiting.push((job, key));
                        continue;
                    };
                    // The default account has no limits of its own.
                    let limits = accounts.limits(USERS[0].0, LEAVES[0], &qos);
                    for (limit, scope, most) in limits.iter().filter(|one| one.1.ends_with(SHORT)) {
                        ctx.declare(&key, &limit.observation(scope), u64::from(*most));
                    }
                }
                if waiting.is_empty() {
                    break;
                }
                ctx.api.nap(SECOND).await;
            }
        })
    }
}
