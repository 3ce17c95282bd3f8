//! Sends requests that are drawn from the product's tables ([`crate::inputs`]).
//!
//! Each seed uses a subset of the requests and of their fields, so that these meet often. Many jobs can
//! never run, and all that remain some time after the healing are cancelled.

mod declarations;
mod listings;

use flurm_access::{Endpoint, Senders};
use flurm_base::Rng;
use flurm_wire::messages::CrontabUpdate;
use flurm_wire::records::{JobDesc, JobDescList};
use flurm_wire::{Message, Release};
use serde::Deserialize;

use self::listings::Listings;
use super::daily::USERS;
use super::{Client, Script, is_finished, is_healed, require};
use crate::inputs::fields::{Editor, Input};
use crate::inputs::requests::{Context, Kind};
use crate::site::user_name;
use crate::spec::{CountRange, SpanRange};
use crate::system::{Session, error_of};
use crate::workload::{Prepared, pause};
use crate::world::history::Answer;
use crate::world::script::Plan;
use crate::world::{self, SECOND};

/// Time that the jobs get after the healing.
const PATIENCE: SpanRange = SpanRange::secs(5, 10);
/// A user who has no jobs and no role.
const STRANGER: u32 = 1005;
/// The requests that a node serves to anyone, and one to which it answers as if nothing were found.
const OPEN_AT_NODES: [&str; 3] =
    ["REQUEST_JOB_ID", "REQUEST_DAEMON_STATUS", "REQUEST_NETWORK_CALLERID"];

fn run_time() -> SpanRange {
    SpanRange::micros(100_000, 4_000_000)
}

#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(in crate::workload) struct DrawRequests {
    /// Number of batch jobs.
    jobs: CountRange,
    /// Number of drawn fields in each request.
    options: CountRange,
    /// Number of other requests after each job.
    updates: CountRange,
    /// Also submit arrays.
    #[serde(default)]
    arrays: bool,
    /// No other workload submits jobs, so every request and field is drawn. Otherwise the requests
    /// concern only this workload's jobs.
    #[serde(default)]
    alone: bool,
    /// Pause before each job.
    #[serde(default = "pause")]
    pause: SpanRange,
    /// Run time of a script.
    #[serde(default = "run_time")]
    run: SpanRange,
}

/// An accepted submission.
#[derive(Clone, Copy)]
struct Job {
    id: u32,
    owner: u32,
    is_array: bool,
}

/// The state of the workload.
struct Sender<'c> {
    spec: &'c DrawRequests,
    client: &'c mut Client,
    /// Decides which requests and fields the seed uses.
    subset: Rng,
    jobs: Vec<Job>,
    submissions: u64,
    listings: Listings,
}

impl Sender<'_> {
    fn rng(&mut self) -> &mut Rng {
        &mut self.client.ctx.rng
    }

    /// Whether a request or a field is among the seed's, of which `share` is the most.
    fn uses(&self, name: &str, share: f64) -> bool {
        self.subset.child(name).chance(share * (0.2 + 0.8 * self.subset.clone().unit()))
    }

    /// Continues as `uid`, with the client of a random release.
    fn log_in(&mut self, uid: u32) -> Release {
        self.client.session = Session::new(self.rng().below(1 << 16) as u32, uid);
        self.client.session.release()
    }

    fn recent_job(&mut self) -> Job {
        let recent = &self.jobs[self.jobs.len().saturating_sub(4)..];
        self.client.ctx.rng.pick(recent).copied().unwrap_or(Job {
            id: 1 << 20,
            owner: USERS[0],
            is_array: false,
        })
    }

    fn context(&mut self, job: Job, uid: u32) -> Context {
        let tasks = if job.is_array { ["", "_1", "_[0-2]"][self.rng().index(0..3)] } else { "" };
        let words = vec![
            ("{job}", job.id.to_string()),
            ("{other}", self.recent_job().id.to_string()),
            ("{target}", format!("{}{tasks}", job.id)),
            ("{uid}", uid.to_string()),
            ("{user}", user_name(uid).to_owned()),
        ];
        Context { now_s: world::with(|w| w.history.wall_s(w.now())), words }
    }

    /// A job with a name of its own.
    fn plain_job(&mut self) -> JobDesc {
        self.submissions += 1;
        let desc = self.client.job(&format!("drawn{}", self.submissions), 0);
        let plan = Plan {
            run: self.spec.run.draw(&mut self.client.ctx.rng),
            exit: [0, 0, 0, 1, 42][self.rng().index(0..5)],
            ignore_term: self.rng().chance(0.2),
            key: desc.name.as_deref().map(str::to_owned),
            ..Plan::default()
        };
        JobDesc { script: Some(plan.script().into()), ..desc }
    }

    /// The message before any field is drawn.
    fn base(&mut self, kind: &Kind, release: Release) -> Option<Message> {
        let mut message = kind.unset(release)?;
        let interactive = |desc| JobDesc { script: None, ..desc };
        match &mut message {
            Message::RequestSubmitBatchJob(desc) | Message::RequestJobWillRun(desc) => {
                **desc = self.plain_job()
            }
            Message::RequestResourceAllocation(desc) => **desc = interactive(self.plain_job()),
            Message::RequestSubmitBatchHetJob(JobDescList { components }) => {
                *components = vec![self.plain_job(), interactive(self.plain_job())];
            }
            Message::RequestHetJobAllocation(JobDescList { components }) => {
                *components = vec![interactive(self.plain_job()), interactive(self.plain_job())];
            }
            _ => {}
        }
        Some(message)
    }

    async fn send(&mut self, kind: &Kind) -> Result<(), String> {
        let (job, anyone) = (self.recent_job(), USERS[self.rng().index(0..USERS.len())]);
        let senders = match kind.rule.senders {
            _ if kind.is_unprivileged() => [STRANGER; 5],
            _ if kind.rule.name.contains("SUBMIT") => [anyone; 5],
            Senders::AtLeast(..) => [0, 0, 0, 0, anyone],
            _ => [0, 0, job.owner, job.owner, anyone],
        };
        let uid = senders[self.rng().index(0..senders.len())];
        let (release, context) = (self.log_in(uid), self.context(job, uid));
        let Some(mut editor) = self.base(kind, release).and_then(|it| Editor::new(&it, release))
        else {
            return Ok(());
        };
        let base = editor.clone();
        kind.address(&mut editor, &context, self.rng());
        let share = (20.0 / editor.fields.len() as f64).clamp(0.3, 2.0);
        let mut names: Vec<&str> = editor.fields.iter().map(|it| it.name).collect();
        names.retain(|name| kind.draws(name, self.spec.alone) && self.uses(name, share));
        for _ in 0..self.spec.options.draw(&mut self.client.ctx.rng) {
            let Some(name) = self.rng().pick(&names).copied() else { break };
            kind.set(&mut editor, name, &context, self.rng());
        }
        if self.spec.arrays
            && matches!(editor.message, Message::RequestSubmitBatchJob(_))
            && self.rng().chance(0.3)
        {
            let tasks = ["0-2", "0-3%2", "1-5:2"][self.rng().index(0..3)];
            editor.set("array_inx", &Input::Text(tasks.into()));
        }
        if kind.endpoint == Endpoint::Node {
            return self.send_to_node(&editor.message).await;
        }
        let answer = self.send_to_controller(&editor.message, &base.message).await;
        self.listings.note(kind, (&base, &editor), &answer);
        match self.rng().chance(0.5) {
            true => self.listings.check(self.client).await,
            false => Ok(()),
        }
    }

    async fn send_to_node(&mut self, message: &Message) -> Result<(), String> {
        let nodes = &crate::cluster::current().expect("clients run within a cluster").nodes;
        let node = nodes[self.rng().index(0..nodes.len())];
        let reply = self.client.session.ask_node(node, message).await;
        let is_refused = reply.is_none_or(|reply| match reply {
            Message::ResponseReattachTasks(it) => it.return_code != 0,
            _ => matches!(error_of(&reply), Some(1..)),
        });
        require(is_refused || OPEN_AT_NODES.contains(&message.name()), || {
            format!("a node has accepted {} from a stranger", message.name())
        })
    }

    /// The oracles read the reply from the history.
    async fn send_to_controller(&mut self, message: &Message, base: &Message) -> Answer {
        declarations::declare(self.client, message, base);
        let Some(desc) = declarations::submitted(message).first() else {
            let reply = self.client.session.command(message).await;
            return declarations::answer(reply.as_ref());
        };
        let prepared = Prepared(self.client.session.frame(message).await);
        let key = declarations::submitted(base)[0].name.as_deref().unwrap_or_default();
        let answer = self.client.ctx.submit_until_answered(key, &prepared, 0).await;
        if let Answer::Accepted(id) = answer {
            self.jobs.push(Job { id, owner: desc.user_id, is_array: desc.array_inx.is_some() });
            let components = (id..).zip(declarations::submitted(message));
            for (id, _) in components.filter(|(_, it)| it.script.is_none()) {
                declarations::needs_no_process(self.client, id);
            }
        }
        answer
    }

    /// Cancels the workload's jobs until a listing shows them all finished.
    async fn cancel_remaining(&mut self) {
        if self.spec.alone {
            for uid in USERS.into_iter().chain([0]) {
                let empty = CrontabUpdate { crontab: None, jobs: Vec::new(), uid, gid: uid };
                self.log_in(0);
                self.client.session.command(&Message::RequestUpdateCrontab(empty)).await;
            }
        }
        self.log_in(0);
        let prefix = format!("s{}-drawn", self.client.ctx.client);
        loop {
            let mut jobs = self.client.queue().await;
            jobs.retain(|job| {
                (self.spec.alone || job.name.starts_with(&prefix)) && !is_finished(job)
            });
            if jobs.is_empty() {
                return;
            }
            for job in jobs {
                self.client.ctx.cancel(job.job).await;
            }
            self.client.ctx.api.nap(SECOND).await;
        }
    }
}

impl Script for DrawRequests {
    const UID: u32 = 0;

    fn install(&self, rng: &mut Rng) {
        if self.alone {
            super::daily::install_accounts(rng);
        }
    }

    async fn run(&self, client: &mut Client) -> Result<(), String> {
        let subset = client.ctx.rng.child("subset");
        let (jobs, listings) = (Vec::new(), Listings::default());
        let mut sender = Sender { spec: self, client, subset, jobs, submissions: 0, listings };
        let is_used = |kind: &&Kind| match self.alone {
            true => sender.uses(kind.rule.name, if kind.weight() > 1 { 1.0 } else { 0.3 }),
            false => kind.is_shared(),
        };
        let used = Kind::all().iter().filter(is_used);
        let kinds: Vec<&Kind> =
            used.flat_map(|it| std::iter::repeat_n(it, it.weight() as usize)).collect();
        let mut verdict = Ok(());
        for _ in 0..self.jobs.draw(sender.rng()) {
            sender.client.ctx.pause(self.pause).await;
            verdict = verdict.and(sender.send(Kind::submission()).await);
            for _ in 0..self.updates.draw(sender.rng()) {
                let Some(kind) = sender.rng().pick(&kinds).copied() else { break };
                verdict = verdict.and(sender.send(kind).await);
            }
        }
        while !is_healed() {
            sender.client.pause().await;
        }
        sender.client.ctx.pause(PATIENCE).await;
        verdict = verdict.and(sender.listings.check(sender.client).await);
        sender.cancel_remaining().await;
        if self.alone { verdict.and(listings::check_idle(sender.client).await) } else { verdict }
    }
}
