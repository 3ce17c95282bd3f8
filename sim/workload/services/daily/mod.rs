//! Everyday use of a cluster by all its users, with every option that the reference model knows.

mod accounts;
mod commands;
mod jobs;
mod records;

use flurm_base::Rng;
use serde::Deserialize;

use super::{Client, Script, is_healed};
use crate::site::Site;
use crate::spec::{CountRange, SpanRange};
use crate::system::Session;
use crate::world;
use crate::world::job_state::is_finished;

/// With accounts, 1003 coordinates `science`, and 1004 may be an operator or an administrator.
pub(super) const USERS: [u32; 4] = [1001, 1002, 1003, 1004];
/// The start of each job's name.
const PREFIX: &str = "daily";

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct UseCluster {
    /// Number of submissions.
    jobs: CountRange,
    /// Number of other commands after each.
    commands: CountRange,
    /// Pause before each submission or command.
    pause: SpanRange,
    /// Run time of a script, unless it overruns its time limit.
    run: SpanRange,
    /// Time after the last command and the healing at which unfinished jobs are cancelled.
    patience: SpanRange,
    /// The job options and commands to use. By default, each seed draws a subset.
    #[serde(default)]
    options: Vec<jobs::JobOption>,
    #[serde(default)]
    does: Vec<commands::Command>,
}

/// An accepted submission.
#[derive(Clone, Copy)]
struct Job {
    id: u32,
    owner: u32,
    is_array: bool,
}

/// The state of the workload.
struct Day<'c> {
    client: &'c mut Client,
    site: Site,
    jobs: Vec<Job>,
    /// Name and user.
    reservations: Vec<(String, u32)>,
    suspended: Vec<u32>,
    violation: Option<String>,
}

fn subset<T: Copy>(rng: &mut Rng, given: &[T], all: &[T]) -> Vec<T> {
    let share = 0.15 + rng.unit() / 2.0;
    if given.is_empty() {
        all.iter().copied().filter(|_| rng.chance(share)).collect()
    } else {
        given.to_vec()
    }
}

fn has_accounts(site: &Site) -> bool {
    !site.options.text("AccountingStorageEnforce").is_empty()
}

/// Installs drawn associations, if the site enforces them.
pub(super) fn install_accounts(rng: &mut Rng) {
    if world::with(|w| has_accounts(&w.history.evidence.site)) {
        let tracks_gpus = world::with(|w| w.history.evidence.site.tracks_gpus());
        crate::workload::policy::install_associations(&accounts::draw(rng, tracks_gpus));
    }
}

fn now_s() -> i64 {
    world::with(|w| w.history.wall_s(w.now()))
}

impl Day<'_> {
    fn rng(&mut self) -> &mut Rng {
        &mut self.client.ctx.rng
    }

    fn one_of<T: Clone>(&mut self, values: &[T]) -> T {
        self.rng().pick(values).expect("there are values").clone()
    }

    fn node(&mut self) -> String {
        self.site.nodes[self.client.ctx.rng.index(0..self.site.nodes.len())].name.clone()
    }

    fn partition(&mut self) -> String {
        let all = &self.site.partitions;
        all[self.client.ctx.rng.index(0..all.len())].name.clone()
    }

    fn recent_job(&mut self) -> Option<Job> {
        self.client.ctx.rng.pick(&self.jobs[self.jobs.len().saturating_sub(6)..]).copied()
    }

    /// Continues as `uid`, with the client of a random release.
    fn log_in(&mut self, uid: u32) {
        self.client.session = Session::new(self.rng().below(1 << 16) as u32, uid);
    }

    async fn unfinished(&mut self) -> Vec<u32> {
        let mut jobs = self.client.queue().await;
        jobs.retain(|job| job.name.starts_with(PREFIX) && !is_finished(job.state));
        jobs.iter().map(|job| job.job).collect()
    }

    /// Waits for the jobs. Some can never start, which is for the reference model to judge.
    async fn finish(&mut self, patience: SpanRange) {
        self.log_in(0);
        while !is_healed() {
            self.client.pause().await;
        }
        self.resume_jobs().await;
        let deadline = world::with(|w| w.now()) + patience.draw(self.rng());
        loop {
            let jobs = self.unfinished().await;
            if jobs.is_empty() {
                return;
            } else if world::with(|w| w.now()) < deadline {
                self.client.ctx.pause(SpanRange::secs(2, 8)).await;
                continue;
            }
            for job in jobs {
                self.client.ctx.cancel(job).await;
            }
        }
    }
}

impl Script for UseCluster {
    const UID: u32 = 0;

    fn install(&self, rng: &mut Rng) {
        install_accounts(rng);
    }

    async fn run(&self, client: &mut Client) -> Result<(), String> {
        let site = world::with(|w| w.history.evidence.site.clone());
        let mut day = Day {
            client,
            site,
            jobs: Vec::new(),
            reservations: Vec::new(),
            suspended: Vec::new(),
            violation: None,
        };
        let options = subset(day.rng(), &self.options, jobs::OPTIONS);
        let commands = subset(day.rng(), &self.does, commands::COMMANDS);
        for nth in 0..self.jobs.draw(day.rng()) {
            day.client.ctx.pause(self.pause).await;
            day.submit(nth, self.run, &options).await;
            for _ in 0..self.commands.draw(day.rng()) {
                let Some(command) = day.rng().pick(&commands).copied() else { break };
                day.client.ctx.pause(self.pause).await;
                day.issue(command).await;
            }
        }
        day.finish(self.patience).await;
        day.filter_records().await;
        day.violation.map_or(Ok(()), Err)
    }
}
