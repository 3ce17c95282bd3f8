//! Jobs that compete for a burst buffer pool.

use std::collections::BTreeSet;

use flurm_wire::Message;
use flurm_wire::records::JobDesc;
use serde::Deserialize;

use super::{Client, Script, USER, is_finished, is_observed, require};
use crate::spec::CountRange;
use crate::system::POOL_SIZE;
use crate::world::history::{Answer, Effect, History};
use crate::world::{MILLI, SECOND};

/// Marks the names of this workload's jobs.
const NAME: &str = "burst";

/// Submits jobs with buffers, and cancels those that a failed stage leaves held.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct UseBurstBuffers {
    /// Number of jobs.
    jobs: CountRange,
}

impl Script for UseBurstBuffers {
    const UID: u32 = USER;

    async fn run(&self, client: &mut Client) -> Result<(), String> {
        let mut jobs = Vec::new();
        for number in 0..self.jobs.draw(&mut client.ctx.rng) {
            client.pause().await;
            let size = client.ctx.rng.range(1..=POOL_SIZE);
            let run = client.ctx.rng.range(10 * MILLI..=3 * SECOND);
            let burst_buffer = Some(format!("#BB_LUA pool=fast capacity={size}").into());
            let desc = JobDesc { burst_buffer, ..client.job(&format!("{NAME}{number}"), run) };
            if let Answer::Accepted(job) = client.submit(desc).await {
                jobs.push(job);
                if client.ctx.rng.below(5) == 0 {
                    client.pause().await;
                    client.ctx.cancel(job).await;
                }
            }
        }
        loop {
            let mut open = client.queue().await;
            open.retain(|job| job.name.contains(NAME) && !is_finished(job));
            for job in open.iter().filter(|job| job.reason.contains("urst_buffer/lua")) {
                client.ctx.cancel(job.job).await;
            }
            if used_space(client).await? == 0 && open.is_empty() {
                break;
            }
        }
        jobs.into_iter().try_for_each(|job| {
            let leaks =
                is_observed("slurm_bb_setup", job) && !is_observed("slurm_bb_job_teardown", job);
            require(!leaks, || format!("the buffer of job {job} was freed without a teardown"))
        })
    }

    fn check(&self, history: &History) -> Result<(), String> {
        let mut done = BTreeSet::new();
        for (_, effect) in history.effects() {
            match effect {
                Effect::Observed { what, value, .. } => _ = done.insert((what.as_str(), *value)),
                Effect::Started(process)
                    if process.key.as_ref().is_some_and(|key| key.contains(NAME)) =>
                {
                    let job = process.job.unwrap_or(0);
                    for function in ["slurm_bb_setup", "slurm_bb_data_in", "slurm_bb_pre_run"] {
                        let precedes = done.contains(&(function, job.into()));
                        require(precedes, || format!("job {job} started before {function} ended"))?;
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// Reads the allocated space, and checks that it is that of the listed buffers and fits the pool.
async fn used_space(client: &mut Client) -> Result<u64, String> {
    let reply = client.session.request(&Message::RequestBurstBufferInfo).await;
    let Message::ResponseBurstBufferInfo(info) = &reply else { return Err(format!("{reply:?}")) };
    let pool = info.plugins.first().ok_or("BurstBufferType is not set")?;
    let listed: u64 = pool.buffers.iter().map(|buffer| buffer.size).sum();
    require(listed == pool.used_space && listed <= POOL_SIZE, || format!("wrong usage: {pool:?}"))?;
    Ok(listed)
}
