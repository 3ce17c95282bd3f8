//! A crontab with one entry that is due every minute.

use std::collections::BTreeMap;

use flurm_wire::Message;
use flurm_wire::messages::{CrontabRequest, CrontabUpdate};
use flurm_wire::records::{CronEntry, JobDesc};
use serde::Deserialize;

use super::{Client, Script, USER, is_finished, require};
use crate::spec::{CountRange, SpanRange};
use crate::world::history::{Effect, History, JobProcess};
use crate::world::{self, Nanos, SECOND};

/// Marks the names of this workload's jobs.
const NAME: &str = "cron";
const TEXT: &str = "* * * * * job\n";
/// All five fields are `*` (cron.h, `CRON_WILD_*`).
const EVERY_MINUTE: u32 = 0b11_1110;

/// Installs the crontab, waits for its runs, and removes it.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct UseCrontab {
    /// Number of runs to wait for.
    runs: CountRange,
    /// Run time of the job.
    run: SpanRange,
}

impl Script for UseCrontab {
    const UID: u32 = USER;

    async fn run(&self, client: &mut Client) -> Result<(), String> {
        let runs = self.runs.draw(&mut client.ctx.rng) as usize;
        let run = self.run.draw(&mut client.ctx.rng);
        let mut installs = 0;
        while world::with(|w| starts(&w.history).count()) < runs {
            // An entry's job ends for good if it is cancelled or its node fails.
            if !has_open_jobs(client).await {
                // Each request creates a job, and so needs a name of its own.
                installs += 1;
                install(client, client.job(&format!("{NAME}{installs}"), run)).await?;
            }
            client.ctx.api.nap(5 * SECOND).await;
        }
        while has_open_jobs(client).await {
            client.session.request(&update(None, Vec::new())).await;
        }
        Ok(())
    }

    /// Each run is for a minute that began after the previous run did.
    fn check(&self, history: &History) -> Result<(), String> {
        let mut previous = BTreeMap::new();
        for (at, process) in starts(history) {
            let Some(before) = previous.insert(process.job, at) else { continue };
            let minute = |at: Nanos| history.wall_s(at) / 60;
            let wrong = history.clocks_wrong;
            require(minute(before.saturating_sub(wrong)) < minute(at + wrong), || {
                format!("cron job {} started twice in one minute", process.job.unwrap_or(0))
            })?;
        }
        Ok(())
    }
}

fn starts(history: &History) -> impl Iterator<Item = (Nanos, &JobProcess)> {
    history.effects().iter().filter_map(|(at, effect)| match effect {
        Effect::Started(process) if process.key.as_ref()?.contains(NAME) => Some((*at, process)),
        _ => None,
    })
}

async fn has_open_jobs(client: &mut Client) -> bool {
    client.queue().await.iter().any(|job| job.name.contains(NAME) && !is_finished(job))
}

fn update(crontab: Option<String>, jobs: Vec<JobDesc>) -> Message {
    Message::RequestUpdateCrontab(CrontabUpdate { crontab, jobs, uid: USER, gid: USER })
}

async fn install(client: &mut Client, mut desc: JobDesc) -> Result<(), String> {
    let entry = CronEntry { flags: EVERY_MINUTE, ..CronEntry::default() };
    desc.crontab_entry = Some(entry);
    let reply = client.session.try_request(&update(Some(TEXT.into()), vec![desc])).await;
    let Some(Message::ResponseUpdateCrontab(reply)) = reply else { return Ok(()) };
    if reply.return_code != 0 {
        return require(!super::is_healed(), || format!("the crontab was refused: {reply:?}"));
    }
    let query = Message::RequestCrontab(CrontabRequest { uid: USER });
    match client.session.request(&query).await {
        Message::ResponseCrontab(shown) if shown.crontab.as_deref() == Some(TEXT) => Ok(()),
        other => Err(format!("the installed crontab is shown as {other:?}")),
    }
}
