//! Jobs and parallel steps of drawn shapes, checked against the options that requested them.

mod control;
mod grant;
mod shape;

use flurm_wire::records::StepCreated;
use flurm_wire::{Errno, Message, StepId};
use serde::Deserialize;

use self::grant::Grant;
use self::shape::Shape;
use super::{Client, Script, USER, require};
use crate::spec::CountRange;
use crate::system::error_of;
use crate::world::SECOND;
use crate::world::history::Answer;

/// slurm.h, `JOB_PENDING`.
const PENDING: u32 = 0;

/// Keeps two jobs running, and creates steps in the newer one without launching their tasks.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct RequestShapes {
    /// Number of jobs.
    jobs: CountRange,
    /// Parallel steps that each job requests.
    steps: CountRange,
}

impl Script for RequestShapes {
    const UID: u32 = USER;

    async fn run(&self, client: &mut Client) -> Result<(), String> {
        let mut running = Vec::new();
        let result = self.run_jobs(client, &mut running).await;
        // Also after a violation, so that the run settles and reports it.
        for job in running {
            client.ctx.cancel(job).await;
        }
        result
    }
}

impl RequestShapes {
    async fn run_jobs(&self, client: &mut Client, running: &mut Vec<u32>) -> Result<(), String> {
        let mut previous = None;
        for nth in 0..self.jobs.draw(&mut client.ctx.rng) {
            let shape = Shape::draw(&mut client.ctx.rng);
            let desc = shape.job(client.job(&format!("shape{nth}"), 3_600 * SECOND));
            let (who, what) = (
                desc.name.as_deref().unwrap_or_default().into(),
                crate::workload::DRAWN_OPTIONS.into(),
            );
            client.ctx.tell(crate::world::history::Effect::Observed { who, what, value: 1 });
            let job = match client.submit(desc).await {
                Answer::Accepted(job) => job,
                other => return Err(format!("{shape:?} got {other:?}")),
            };
            running.push(job);
            while !client.queue().await.iter().any(|it| it.job == job && it.state != PENDING) {}
            let grant = self.check_job(client, job, shape).await;
            let grant = grant.map_err(|text| format!("job {job}: {text}"))?;
            if let Some(other) = &previous {
                grant.check_disjoint(other).map_err(|text| format!("jobs {running:?}: {text}"))?;
                client.ctx.cancel(running.remove(0)).await;
            }
            previous = Some(grant);
        }
        Ok(())
    }

    /// Checks a running job and its steps, and returns its resources.
    async fn check_job(
        &self,
        client: &mut Client,
        job: u32,
        shape: Shape,
    ) -> Result<Grant, String> {
        let release = client.session.release();
        let full = create(client, job, shape.full_step(), true).await?;
        let full = full.ok_or("an overlapping step has to wait")?;
        let [of_job, of_step] = Grant::read(&full, release).ok_or("incomplete credential")?;
        shape.check(&of_job)?;
        shape.full_step().check(&of_step)?;
        let (mut running, unanswered) = (Vec::<(StepId, Grant)>::new(), client.session.unanswered);
        for _ in 0..self.steps.draw(&mut client.ctx.rng) {
            let step = shape.draw_step(&mut client.ctx.rng);
            let Some(created) = create(client, job, step, false).await? else {
                // A request whose reply was lost may have created a step.
                let held: Vec<&Grant> = running.iter().map(|(_, grant)| grant).collect();
                let may_be_busy =
                    !step.fits(&of_job, &held) || client.session.unanswered > unanswered;
                require(may_be_busy, || format!("{step:?} waits in {of_job:?} beside {held:?}"))?;
                continue;
            };
            let [now, grant] = Grant::read(&created, release).ok_or("incomplete credential")?;
            now.check_within(&of_job).and(of_job.check_within(&now))?;
            step.check(&grant)?;
            grant.check_within(&of_job)?;
            running.iter().try_for_each(|(_, other)| grant.check_disjoint(other))?;
            let id = StepId::step(job, created.step_id.step_id);
            control::refuses_strangers(client, id, step).await?;
            control::is_listed(client, id, &grant).await?;
            running.push((id, grant));
            if client.ctx.rng.chance(0.4) {
                let (id, grant) = running.remove(client.ctx.rng.index(0..running.len()));
                client.session.change(&control::completion(id, grant.nodes.len())).await?;
            }
            client.pause().await;
        }
        Ok(of_job)
    }
}

/// Creates a step; `None` if its resources are busy.
async fn create(
    client: &mut Client,
    job: u32,
    shape: Shape,
    overlaps: bool,
) -> Result<Option<Box<StepCreated>>, String> {
    let request = Message::RequestJobStepCreate(shape.step(job, overlaps).into());
    match client.session.request(&request).await {
        Message::ResponseJobStepCreate(created) => Ok(Some(created)),
        reply if error_of(&reply) == Some(Errno::ESLURM_NODES_BUSY.0) => Ok(None),
        reply => Err(format!("the step {shape:?} got {reply:?}")),
    }
}
