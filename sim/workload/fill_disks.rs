//! Fills small disks with job data, and cancels the jobs when no space is left.

use flurm_wire::records::JobDesc;
use serde::Deserialize;

use super::{ClientContext, JobRequest, Workload};
use crate::spec::{CountRange, SpanRange};
use crate::world::history::{Answer, Effect, History};
use crate::world::{self, SECOND, TaskFuture};

/// slurm_errno.h, `ESLURM_WRITING_TO_FILE`.
const NO_SPACE: u32 = 2019;
/// The observation whose subject describes a failed check.
const VIOLATION: &str = "full disk violation";

/// Submits held jobs with scripts of their own until one is refused.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct FillDisks {
    /// The capacity of each controller's and node's disk.
    disk_kb: u64,
    /// The size of each script.
    script_kb: CountRange,
    /// For how long another program then takes all free space of the controllers.
    exhausted_for: Option<SpanRange>,
}

/// Sets the capacity of the controllers' disks; `None` leaves them no free space.
fn resize_disks(capacity: Option<u64>) {
    let cluster = crate::cluster::current().expect("a cluster runs");
    for machine in &cluster.controllers {
        world::with(|w| {
            let disk = &mut w.machine_mut(*machine).disk;
            disk.capacity = capacity.unwrap_or(disk.capacity - disk.available());
        });
    }
}

impl FillDisks {
    async fn run(self, mut ctx: ClientContext) {
        let (mut jobs, mut submitted_kb, mut is_refused) = (Vec::new(), 0, false);
        while !is_refused && submitted_kb < self.disk_kb {
            let (key, kb) =
                (format!("c{}-{submitted_kb}", ctx.client), self.script_kb.draw(&mut ctx.rng));
            let words = (0..kb * 64).map(|_| format!("{:016x}", ctx.rng.next_u64()));
            let comment = format!("\n#{}\n", String::from_iter(words));
            let edit = |desc: &mut JobDesc| {
                desc.script = desc.script.take().map(|script| format!("{script}{comment}").into());
            };
            let plain = ctx.plain_job(key.clone(), 1, SpanRange::secs(1, 1));
            let prepared = ctx.prepare_with(&JobRequest { held: true, ..plain }, &edit).await;
            match ctx.submit_until_answered(&key, &prepared, 0).await {
                Answer::Accepted(job) => jobs.push(job),
                answer => is_refused = answer == Answer::Refused(NO_SPACE),
            }
            submitted_kb += kb;
        }
        if !is_refused {
            let who = "no job was refused for lack of space".to_owned();
            ctx.tell(Effect::Observed { who, what: VIOLATION.into(), value: submitted_kb });
        }
        if let Some(span) = self.exhausted_for {
            resize_disks(None);
            let pause = span.draw(&mut ctx.rng);
            ctx.api.nap(pause).await;
        }
        for job in jobs {
            ctx.cancel(job).await;
        }
        ctx.api.nap(SECOND).await;
        resize_disks(Some(self.disk_kb << 10));
    }
}

impl Workload for FillDisks {
    fn clients(&self) -> u8 {
        1
    }

    fn needs_full_world(&self) -> bool {
        true
    }

    fn disk_bytes(&self) -> Option<u64> {
        Some(self.disk_kb << 10)
    }

    fn start(&self, ctx: ClientContext) -> TaskFuture {
        Box::pin(self.clone().run(ctx))
    }

    /// Job data is refused before the disks are full, and every cancellation is answered.
    fn check(&self, history: &History) -> Result<(), String> {
        history.effects().iter().try_for_each(|(_, effect)| match effect {
            Effect::Observed { who, what, .. } if what == VIOLATION => Err(who.clone()),
            Effect::Cancelled { job, answer: Answer::None } => {
                Err(format!("job {job} could not be cancelled"))
            }
            _ => Ok(()),
        })
    }
}
