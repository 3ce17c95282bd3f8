//! Drives the model through the actions of `Federation.tla`: one `Cluster` per member, and the
//! batches between them.
//!
//! The environment admits every offer, and stands for the schedulers, the nodes and the links.

use std::rc::Rc;

use flurm_base::{JobId, Span, Time};
use flurm_model::{
    BatchEnd, Cluster, Command, FederationAct, Job, JobBase, JobBatch, JobFlags, JobSpec, Member,
    Memory, NodeName, Notice, Offered, Operation, Position, Reply, RequeueFlags, Size, Stage,
    job_spec, member_states,
};
use tla_eval::{State, Value};

use crate::site::{NOW, Site, USER, record, start_of};
use crate::walk::World;

const ORIGIN: u8 = 1;
const NODE: &str = "n1";
const SIGKILL: u16 = 9;
/// Time between two commands; longer than the delay of a requeued job.
const TICK: Span = Span::secs(86_400);

/// The constants of the specification.
#[derive(Clone, Debug, serde::Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub(crate) struct Bounds {
    siblings: Vec<u8>,
    origin_runs: bool,
    max_generation: u32,
    cancelling: Vec<u8>,
    delays: bool,
    bugs: Vec<String>,
}

impl Bounds {
    fn members(&self) -> impl Iterator<Item = u8> {
        std::iter::once(ORIGIN).chain(self.siblings.iter().copied())
    }

    fn links(&self) -> impl Iterator<Item = Link> {
        self.siblings.iter().flat_map(|sibling| [(ORIGIN, *sibling), (*sibling, ORIGIN)])
    }
}

/// A sender and a receiver.
type Link = (u8, u8);
type Steps = Vec<(&'static str, Federation)>;

/// Implementation state for `Federation.tla`.
#[derive(Clone)]
pub(crate) struct Federation {
    bounds: Rc<Bounds>,
    /// In the order of their IDs, from 1.
    clusters: Vec<Rc<Cluster>>,
    job: JobId,
    now: Time,
    delayed: Option<(Link, JobBatch)>,
    /// The first generation after the last requeue of the ended job.
    first: u32,
    is_cancelled: bool,
}

fn name_of(member: u8) -> String {
    format!("c{member}")
}

fn job_state(job: Option<&Job>) -> &'static str {
    let Some(job) = job else { return "none" };
    match job.base {
        JobBase::Pending if job.flags.has(JobFlags::COMPLETING) => "requeuing",
        JobBase::Pending if job.has_started_elsewhere() => "remote",
        JobBase::Pending => "pending",
        JobBase::Running => "running",
        _ if job.is_finished() => "ended",
        _ => "ending",
    }
}

const fn stage_name(stage: &Stage) -> &'static str {
    match stage {
        Stage::Offered => "offered",
        Stage::Requested => "requested",
        Stage::Granted(_) => "granted",
        Stage::Started(_) => "started",
        Stage::Ended(_) => "ended",
        Stage::Returned(None) => "returned",
        Stage::Returned(Some(_)) => "requeued",
        Stage::Declined(_) => "declined",
        Stage::Cancelled(_) => "cancelled",
    }
}

fn notice_name(batch: &JobBatch) -> &'static str {
    match batch.entries.first().map(|entry| &entry.notice) {
        None => "none",
        Some(Notice::Offer(_)) => "offer",
        Some(Notice::Grant { cancel: None, .. }) => "grant",
        Some(Notice::Grant { cancel: Some(_), .. }) => "cancel",
        Some(Notice::Withdraw) => "withdraw",
        Some(Notice::Report(stage)) => stage_name(stage),
    }
}

fn link_view((from, to): Link) -> Value {
    Value::Seq(vec![Value::Int(from.into()), Value::Int(to.into())])
}

impl Federation {
    /// Builds the initial state: the members know each other, and the job is submitted.
    ///
    /// # Errors
    /// The configuration is rejected.
    pub(crate) fn new(bounds: Bounds) -> Result<Self, String> {
        if !bounds.bugs.is_empty() {
            return Err("a configuration with `walk` must have an empty `Bugs` set".into());
        }
        if bounds.members().zip(ORIGIN..).any(|(member, wanted)| member != wanted) {
            return Err("`Siblings` must be numbered from 2, without gaps".into());
        }
        let cluster = Rc::new(Site::new(&[NODE.to_owned()], 1, |_| {})?.cluster);
        let bounds = Rc::new(bounds);
        let mut world = Self {
            bounds: Rc::clone(&bounds),
            clusters: bounds.members().map(|_| Rc::clone(&cluster)).collect(),
            job: JobId(0),
            now: NOW,
            delayed: None,
            first: 0,
            is_cancelled: false,
        };
        bounds.members().for_each(|member| world.join(member));
        for link in bounds.links() {
            world = world.receiving(link, world.batch(link));
        }
        world.job = world.submit()?;
        Ok(world)
    }

    fn join(&mut self, own: u8) {
        let member =
            |id| Member { name: name_of(id), state: member_states::ACTIVE, ..Member::default() };
        let members = self.bounds.members().map(|id| (id, member(id))).collect();
        let name = "grid".to_owned();
        let federation = flurm_model::Federation { name, own, members, remote_singleton: true };
        self.apply(own, &self.command(FederationAct::Membership(Some(federation))));
    }

    fn submit(&mut self) -> Result<JobId, String> {
        let spec = Box::new(job_spec! {
            uid: USER.uid,
            batch: Some(std::sync::Arc::default()),
            size: Size { memory: Some(Memory::PerNode(1)), ..Size::default() },
            requeue: Some(true),
            ..JobSpec::default()
        });
        let viable = self.bounds.members().filter(|id| self.bounds.origin_runs || *id != ORIGIN);
        let clusters = viable.map(name_of).collect::<Vec<_>>().join(",");
        let mut submit = Operation::submit(None, USER, spec);
        submit.set_clusters(clusters);
        match self.apply(ORIGIN, &submit.at(self.now)) {
            Reply::Submitted { job, .. } => Ok(job),
            other => Err(format!("the submission was answered with {other:?}")),
        }
    }

    fn cluster(&self, member: u8) -> &Cluster {
        &self.clusters[usize::from(member - ORIGIN)]
    }

    fn command(&self, act: FederationAct) -> Command {
        Operation::OfFederation { act: Box::new(act) }.at(self.now)
    }

    fn apply(&mut self, member: u8, command: &Command) -> Reply {
        self.now = self.now + TICK;
        let cluster = Rc::make_mut(&mut self.clusters[usize::from(member - ORIGIN)]);
        let reply = cluster.apply(command).reply;
        self.is_cancelled &= !self.has_ended();
        reply
    }

    /// `None` if the command is refused.
    fn after(&self, member: u8, command: &Command) -> Option<Self> {
        let mut next = self.clone();
        let reply = next.apply(member, command);
        (!matches!(reply, Reply::Refused(_))).then_some(next)
    }

    fn has_ended(&self) -> bool {
        self.cluster(ORIGIN).job(self.job).is_some_and(|job| job.base.is_terminal())
    }

    fn generation(&self, member: u8) -> u32 {
        self.cluster(member).federated(self.job).map_or(0, |record| record.generation)
    }

    /// How far the receiver has applied the sender's records.
    fn position(&self, (from, to): Link) -> Position {
        self.cluster(to).peer(from).map(|peer| peer.position).unwrap_or_default()
    }

    /// The next batch of a link, with its offer admitted.
    fn batch(&self, (from, to): Link) -> JobBatch {
        let mut batch = self.cluster(from).batch_for(to, Some(self.position((from, to))));
        for entry in &mut batch.entries {
            if let Notice::Offer(offer) = &mut entry.notice
                && let Offered::Submitted(spec) = &offer.job
            {
                offer.job = Offered::Admitted(spec.clone());
            }
        }
        batch
    }

    fn receiving(&self, (peer, to): Link, batch: JobBatch) -> Self {
        let mut next = self.clone();
        next.apply(to, &self.command(FederationAct::Receive { peer, batch }));
        next
    }

    fn network_steps(&self, steps: &mut Steps) {
        for link in self.bounds.links() {
            let batch = self.batch(link);
            if self.bounds.delays && self.delayed.is_none() && !batch.entries.is_empty() {
                let delayed = Some((link, batch.clone()));
                steps.push(("Delay", Self { delayed, ..self.clone() }));
            }
            steps.push(("Exchange", self.receiving(link, batch)));
        }
        if let Some((link, batch)) = &self.delayed {
            steps.push(("Deliver", self.receiving(*link, batch.clone())));
            steps.push(("Lose", Self { delayed: None, ..self.clone() }));
        }
    }

    /// Commands of a member's scheduler and node.
    fn daemon_steps(&self, member: u8, record: &Job, steps: &mut Steps) {
        let mut add = |action, command: Command| {
            steps.extend(self.after(member, &command).map(|next| (action, next)));
        };
        let (at, job, attempt, node) = (self.now, self.job, record.attempt, NodeName::from(NODE));
        let starts = vec![start_of(record, &[&node], 1, false)];
        add("Schedule", Operation::schedule(starts, Vec::new()).at(at));
        if self.generation(member) < self.bounds.max_generation {
            let grants = self.cluster(member).unused_grants().collect();
            add("ReturnGrant", self.command(FederationAct::ReturnGrants(grants)));
        }
        if record.base == JobBase::Running {
            let (status, errno, out_of_memory, node_restarted) = (0, 0, false, false);
            let end = BatchEnd { job, attempt, node, status, errno, out_of_memory, node_restarted };
            add("Exit", Operation::batch_complete(end).at(at));
        } else if record.flags.has(JobFlags::COMPLETING) {
            add("CleanUp", Operation::EpilogComplete { job, attempt, node, rc: 0 }.at(at));
        }
    }

    fn user_steps(&self, member: u8, record: &Job, steps: &mut Steps) {
        let (at, job, generation) = (self.now, self.job, self.generation(member));
        if generation < self.bounds.max_generation && !record.flags.has(JobFlags::COMPLETING) {
            let requeue =
                Operation::Requeue { job, by: USER, flags: RequeueFlags::default() }.at(at);
            steps.extend(self.after(member, &requeue).map(|next| match record.is_finished() {
                true => ("RequeueEnded", Self { first: generation + 1, ..next }),
                false => ("Requeue", next),
            }));
        }
        let kill = Operation::Kill { job, by: USER, signal: SIGKILL, flags: 0 }.at(at);
        if self.bounds.cancelling.contains(&member)
            && let Some(mut next) = self.after(member, &kill)
        {
            next.is_cancelled |= generation >= self.first && !next.has_ended();
            steps.push(("Cancel", next));
        }
    }

    fn origin_view(&self) -> Value {
        let cluster = self.cluster(ORIGIN);
        let holder = cluster.federated(self.job).and_then(|record| record.origin()?.holder);
        let order = |holder| notice_name(&cluster.batch_for(holder, Some(Position::default())));
        let cancels = cluster.remote_holder(self.job).map(order) == Some("cancel");
        record([
            ("job", Value::string(job_state(cluster.job(self.job)))),
            ("gen", Value::Int(self.generation(ORIGIN).into())),
            ("holder", Value::Int(holder.map_or(0, i64::from))),
            ("cancel", Value::Bool(cancels)),
            ("first", Value::Int(self.first.into())),
        ])
    }

    fn copy_view(&self, sibling: u8) -> Value {
        let cluster = self.cluster(sibling);
        let job = cluster.job(self.job);
        let stage = cluster.federated(self.job).and_then(flurm_model::FederatedJob::stage);
        let is_owed = job.is_none_or(Job::is_finished) && cluster.has_federated_work();
        record([
            ("job", Value::string(job_state(job))),
            ("stage", Value::string(stage.map_or("none", stage_name))),
            ("gen", Value::Int(self.generation(sibling).into())),
            ("owed", Value::Bool(is_owed)),
        ])
    }

    fn batch_view(&self, link: Link, batch: &JobBatch) -> Value {
        let clock = |member| self.cluster(member).federation_clock();
        let age = match batch.clock {
            sent if sent <= self.position(link) => "applied",
            sent if sent < clock(link.0) => "overtaken",
            _ => "latest",
        };
        let generation = batch.entries.first().map_or(0, |entry| entry.generation);
        record([
            ("link", link_view(link)),
            ("notice", Value::string(notice_name(batch))),
            ("gen", Value::Int(generation.into())),
            ("acks", Value::Bool(link.0 == ORIGIN && batch.received == clock(link.1))),
            ("age", Value::string(age)),
        ])
    }
}

impl World for Federation {
    fn view(&self) -> State {
        let copy = |sibling: &u8| (Value::Int(i64::from(*sibling)), self.copy_view(*sibling));
        let is_unread =
            |link: &Link| self.position(*link) < self.cluster(link.0).federation_clock();
        let delayed = self.delayed.iter().map(|(link, batch)| self.batch_view(*link, batch));
        let variables = [
            ("origin", self.origin_view()),
            ("copy", Value::function(self.bounds.siblings.iter().map(copy).collect())),
            ("unread", Value::set(self.bounds.links().filter(is_unread).map(link_view))),
            ("delayed", Value::set(delayed)),
            ("cancelled", Value::Bool(self.is_cancelled)),
        ];
        variables.into_iter().map(|(name, value)| (String::from(name), value)).collect()
    }

    /// Whether the delayed batch is older than the last one applied, rather than a repetition.
    fn hidden(&self) -> Vec<u16> {
        let delayed = self.delayed.iter();
        delayed.map(|(link, batch)| u16::from(batch.clock < self.position(*link))).collect()
    }

    fn steps(&self) -> Steps {
        let mut steps = Vec::new();
        self.network_steps(&mut steps);
        for member in self.bounds.members() {
            if let Some(job) = self.cluster(member).job(self.job) {
                self.daemon_steps(member, job, &mut steps);
                self.user_steps(member, job, &mut steps);
            }
        }
        steps
    }
}
