//! Workloads for the services around the queue. Each is one client that follows a script.
//!
//! A script checks replies as they arrive. It waits without a limit for anything that must happen
//! eventually, so that the run does not settle otherwise.

pub(super) mod async_steps;
mod burst_buffers;
mod catalog;
mod changes;
mod crontab;
mod daily;
mod drawn;
mod dynamic_nodes;
mod extremes;
mod failures;
mod forwarding;
mod job_submit;
mod node_filters;
mod queries;
mod reboot;
mod revocation;
mod shapes;
mod triggers;

use std::fmt::Debug;

use flurm_wire::Message;
use flurm_wire::messages::NodeInfoSingleRequest;
use flurm_wire::records::JobDesc;
use serde::Deserialize;

pub(super) use self::burst_buffers::UseBurstBuffers;
pub(super) use self::catalog::EditCatalog;
pub(super) use self::changes::CountChanges;
pub(super) use self::crontab::UseCrontab;
pub(super) use self::daily::UseCluster;
pub(super) use self::drawn::DrawRequests;
pub(super) use self::dynamic_nodes::AddDynamicNode;
pub(super) use self::extremes::ExtremeRequests;
pub(super) use self::failures::FailJobs;
pub(super) use self::forwarding::ForwardMessages;
pub(super) use self::job_submit::SubmitFiltered;
pub(super) use self::node_filters::FilterNodes;
pub(super) use self::queries::QueryEverything;
pub(super) use self::reboot::RebootNodes;
pub(super) use self::revocation::RevokeAccess;
pub(super) use self::shapes::RequestShapes;
pub(super) use self::triggers::UseTriggers;
use super::lifecycle::local;
use super::{ClientContext, Prepared, Response, Workload};
use crate::system::Session;
use crate::world::history::{Answer, Effect, History, SeenJob};
use crate::world::script::Plan;
use crate::world::{self, MILLI, Nanos, SECOND, TaskFuture};

/// Observation of a failed check; the subject is its text.
const VIOLATION: &str = "service violation";
/// An ordinary user.
const USER: u32 = 1001;

/// The script of a client.
pub(super) trait Script: Clone + Debug + Send + Sync + 'static {
    /// The user that runs it.
    const UID: u32;

    /// Writes files before the daemons first run.
    fn install(&self, _rng: &mut flurm_base::Rng) {}

    async fn run(&self, client: &mut Client) -> Result<(), String>;

    /// Checks the history at the end of the run.
    fn check(&self, _history: &History) -> Result<(), String> {
        Ok(())
    }
}

/// The workload of one client that runs a script.
#[derive(Debug, Deserialize)]
#[serde(transparent)]
pub(super) struct Scripted<S>(S);

impl<S: Script> Workload for Scripted<S> {
    fn clients(&self) -> u8 {
        1
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let script = self.0.clone();
        script.install(&mut ctx.rng);
        local::task(async move {
            let session = Session::new(ctx.rng.below(1 << 16) as u32, S::UID);
            let mut client = Client { ctx, session };
            if let Err(who) = script.run(&mut client).await {
                client.ctx.tell(Effect::Observed { who, what: VIOLATION.into(), value: 0 });
            }
        })
    }

    fn check(&self, history: &History) -> Result<(), String> {
        match observations(history, VIOLATION).next() {
            Some((_, text, _)) => Err(text.to_owned()),
            None => self.0.check(history),
        }
    }
}

/// The interfaces of a script.
pub(super) struct Client {
    ctx: ClientContext,
    session: Session,
}

impl Client {
    /// Describes a one-CPU batch job, named `name` with this client's prefix.
    fn job(&self, name: &str, run: Nanos) -> JobDesc {
        let key = format!("s{}-{name}", self.ctx.client);
        let plan = Plan { key: Some(key.clone()), run, ..Plan::default() };
        JobDesc {
            name: Some(key.into()),
            script: Some(plan.script().into()),
            environment: vec!["PATH=/usr/bin:/bin".into()],
            work_dir: Some("/home".into()),
            user_id: self.session.uid(),
            group_id: self.session.uid(),
            min_cpus: 1,
            num_tasks: 1,
            min_nodes: 1,
            ..JobDesc::default()
        }
    }

    async fn submit(&mut self, desc: JobDesc) -> Answer {
        let key = desc.name.as_deref().unwrap_or_default().to_owned();
        let message = Message::RequestSubmitBatchJob(Box::new(desc));
        let prepared = Prepared(self.session.frame(&message).await);
        self.ctx.submit_until_answered(&key, &prepared, 0).await
    }

    /// Lists the queue, after a pause that paces polling loops.
    async fn queue(&mut self) -> Vec<SeenJob> {
        loop {
            self.pause().await;
            if let Response::Answer(jobs) = self.ctx.api.list().await {
                return jobs;
            }
        }
    }

    /// Returns a node's state, or `None` if the node does not exist.
    async fn node_state(&mut self, name: &str) -> Option<u32> {
        let query = NodeInfoSingleRequest { node_name: Some(name.into()), show_flags: 1 };
        match self.session.request(&Message::RequestNodeInfoSingle(query)).await {
            Message::ResponseNodeInfo(listing) => listing.nodes.first().map(|node| node.node_state),
            _ => None,
        }
    }

    async fn pause(&mut self) {
        let span = self.ctx.rng.range(200 * MILLI..=2 * SECOND);
        self.ctx.api.nap(span).await;
    }
}

/// The time, subject and value of each observation with this name.
fn observations<'h>(
    history: &'h History,
    name: &'h str,
) -> impl Iterator<Item = (Nanos, &'h str, u64)> {
    history.effects().iter().filter_map(move |(at, effect)| match effect {
        Effect::Observed { who, what, value } if what == name => Some((*at, who.as_str(), *value)),
        _ => None,
    })
}

/// Whether a program has recorded `name` for a job.
fn is_observed(name: &str, job: u32) -> bool {
    world::with(|w| observations(&w.history, name).any(|(_, _, value)| value == u64::from(job)))
}

/// Whether all faults have ended.
fn is_healed() -> bool {
    world::with(|w| w.history.healed_at().is_some())
}

/// Whether a job has finished and is not COMPLETING (slurm.h, `enum job_states`).
fn is_finished(job: &SeenJob) -> bool {
    job.state & 0xff >= 3 && job.state & 0x8000 == 0
}

fn require(holds: bool, text: impl FnOnce() -> String) -> Result<(), String> {
    if holds { Ok(()) } else { Err(text()) }
}
