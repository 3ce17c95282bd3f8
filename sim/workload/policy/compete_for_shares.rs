//! Checks that fair share puts a user without usage before one with usage.

use flurm_wire::records::JobDesc;
use serde::Deserialize;

use super::{USERS, run_time, set_owner};
use crate::spec::SpanRange;
use crate::workload::{ClientContext, JobRequest, Workload};
use crate::world::TaskFuture;
use crate::world::history::{Answer, Effect, History, Order};

/// Keys of the job that causes the usage, and of the two that compete after it.
const USAGE: &str = "usage";
const OVER_SERVED: &str = "over-served";
const UNDER_SERVED: &str = "under-served";

/// One user runs a job. Its end releases another job of that user and a later one of another user,
/// which must start first. Needs a single node, equal shares and `priority/multifactor`.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct CompeteForShares {
    /// CPUs of the node, and of each job.
    cpus: u32,
    /// Job run time.
    #[serde(default = "run_time")]
    run: SpanRange,
}

impl CompeteForShares {
    async fn compete(&self, ctx: &mut ClientContext) -> Option<()> {
        let mut users = USERS.map(|(_, uid)| uid);
        ctx.rng.shuffle(&mut users);
        let owner = |uid| move |desc: &mut JobDesc| set_owner(desc, uid);
        let usage = JobRequest { held: true, ..ctx.plain_job(USAGE.into(), self.cpus, self.run) };
        let first = ctx.submit_required(&usage, &owner(users[0])).await?;
        for (key, uid) in [(OVER_SERVED, users[0]), (UNDER_SERVED, users[1])] {
            let mut wanted = ctx.plain_job(key.into(), self.cpus, self.run);
            wanted.dependency = Some(format!("afterany:{first}"));
            ctx.submit_required(&wanted, &owner(uid)).await?;
        }
        while ctx.order(Order::Release(first)).await == Answer::None {}
        Some(())
    }
}

impl Workload for CompeteForShares {
    fn clients(&self) -> u8 {
        1
    }

    fn operates(&self) -> bool {
        true
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let what = self.clone();
        Box::pin(async move {
            let _checked_at_the_end = what.compete(&mut ctx).await;
        })
    }

    fn check(&self, history: &History) -> Result<(), String> {
        let started = history.effects().iter().filter_map(|(_, effect)| match effect {
            Effect::Started(process) => process.key.as_deref(),
            _ => None,
        });
        match started.collect::<Vec<_>>()[..] {
            [USAGE, UNDER_SERVED, OVER_SERVED] => Ok(()),
            ref order => Err(format!("the jobs started in the order {order:?}")),
        }
    }
}
