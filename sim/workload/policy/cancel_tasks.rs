//! Cancels one task of a held array, makes a job depend on the array, and releases it.

use flurm_wire::Message;
use flurm_wire::messages::JobStepKill;
use flurm_wire::records::JobDesc;
use serde::Deserialize;

use crate::spec::CountRange;
use crate::workload::{ClientContext, JobRequest, Workload};
use crate::world::{SECOND, TaskFuture};

/// Observation: a submission has `afterok` on this array, of which a task is cancelled.
pub(crate) const AFTER_CANCELLED_TASK_OF: &str = "after a cancelled task of";
/// `--kill-on-invalid-dep=yes` (slurm.h).
const KILL_INV_DEP: u64 = 1;

/// Submits an array and its successor in each round.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct CancelTasks {
    /// Number of rounds.
    rounds: CountRange,
}

async fn round(ctx: &mut ClientContext, nth: u64) {
    let job = ctx.plain_job(format!("c{}-partial{nth}", ctx.client), 1, super::run_time());
    let hold = |desc: &mut JobDesc| desc.priority = 0;
    let wanted = JobRequest { array: Some("0-2".into()), ..job };
    let Some(array) = ctx.submit_with(&wanted, &hold).await else { return };
    let sjob_id = Some(format!("{array}_{}", ctx.rng.below(3)));
    let kill =
        Message::RequestKillJob(JobStepKill { sjob_id, signal: 9, ..JobStepKill::default() });
    let reply = ctx.api.request(&kill).await;
    if matches!(reply, Some(Message::ResponseSlurmRc(reply)) if reply.return_code == 0) {
        let job = ctx.plain_job(format!("c{}-successor{nth}", ctx.client), 1, super::run_time());
        ctx.declare(&job.key, AFTER_CANCELLED_TASK_OF, array.into());
        let wanted = JobRequest { dependency: Some(format!("afterok:{array}")), ..job };
        let _checked_by_oracles =
            ctx.submit_with(&wanted, &|desc| desc.bitflags |= KILL_INV_DEP).await;
    }
    let release = JobDesc {
        job_id_str: Some(array.to_string().into()),
        priority: flurm_wire::INFINITE,
        ..JobDesc::default()
    };
    let release = Message::RequestUpdateJob(Box::new(release));
    while !matches!(ctx.api.request(&release).await, Some(Message::ResponseJobArrayErrors(_))) {
        ctx.api.nap(SECOND).await;
    }
}

impl Workload for CancelTasks {
    fn clients(&self) -> u8 {
        1
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let rounds = self.rounds;
        Box::pin(async move {
            for nth in 0..ctx.share(rounds) {
                round(&mut ctx, nth).await;
            }
        })
    }
}
