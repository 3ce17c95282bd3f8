//! Decisions of one pass over the waiting jobs.
//!
//! Jobs are looked at by partition tier, then priority, then age. A job that waits for something
//! else than room (a hold, its begin time, a limit, nodes out of service) keeps nobody back.
//!
//! With backfill, a job that finds no room is given the earliest interval that has room for it,
//! and whatever comes later may start now if it leaves all such intervals alone: nothing delays
//! the top job. Without (`sched/builtin`), a job that finds no room blocks its partition, and no
//! later job may take a node that it could use.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::Arc;

use flurm_base::{JobId, Span, Time};
use flurm_model::{
    Amounts, Command, Hold, Limit, LimitUsage, NodeBounds, NodeName, PartitionState, Reason,
    Sharing, Start, Tenants,
};

use crate::backfill::plan::{Ahead, Wish};
use crate::backfill::timeline::{Placed, length};
use crate::pass::queue::queue;
use crate::pass::quota::Quotas;
use crate::preempt::requests::{Answer, Asking, Wanting};
use crate::preempt::victims::Preempt;
use crate::select::demand::Demand;
use crate::select::place::place;
use crate::select::reservations::Gate;
use crate::{JobView, NodeView, PartitionView, Snapshot};

/// Why a job waits, in Slurm's word and in a sentence.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Explanation {
    /// The job.
    pub job: JobId,
    /// Slurm's reason.
    pub reason: Reason,
    /// A sentence that names what is missing; empty where the reason says all.
    pub text: String,
    /// Whether the reason differs from what the job was last said to wait for.
    pub is_news: bool,
}

/// When and where a waiting job is expected to start if every job runs as long as it may.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Planned {
    /// The start.
    pub start: Time,
    /// The nodes, in their order.
    pub nodes: Vec<NodeName>,
}

/// What one pass decided.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// Jobs to start, in order.
    pub starts: Vec<Start>,
    /// Why each of the others waits.
    pub waiting: Vec<Explanation>,
    /// When those are expected to start for whom a start was planned ahead.
    pub planned: BTreeMap<JobId, Planned>,
    /// Who makes room for whom; the rest of the queue is looked at again once they were told.
    pub preempt: Option<Preempt>,
    /// When to plan again at the latest, for jobs that may have to make room then.
    pub again_at: Option<Time>,
    /// Jobs for which room is being made.
    pub awaited: BTreeSet<JobId>,
}

impl Plan {
    /// The plan as a command; `None` when there is nothing to start and nothing new to say.
    pub fn command(&self, at: Time) -> Option<Command> {
        let news = self.waiting.iter().filter(|why| why.is_news);
        let reasons: Vec<_> = news.map(|why| (why.job, why.reason)).take(REASONS_MAX).collect();
        if self.starts.is_empty() && reasons.is_empty() {
            return None;
        }
        Some(Command::Schedule { at, starts: self.starts.clone(), reasons })
    }

    /// That jobs are to make room, as a command.
    pub fn preempt_command(&self, at: Time) -> Option<Command> {
        let Preempt { job, attempt, partition, victims } = self.preempt.clone()?;
        Some(Command::Preempt { at, job, attempt, partition, victims })
    }
}

/// Jobs that one pass starts at most: a command has to fit an entry of the log. The next pass goes
/// on from there.
pub const STARTS_MAX: usize = 1_000;
/// Reasons that one command carries at most; the others are news again in the next pass.
pub const REASONS_MAX: usize = 10_000;

/// Plans one pass without limits of accounts.
pub fn plan(snapshot: &Snapshot) -> Plan {
    plan_within(snapshot, None)
}

/// Plans one pass. `ledger` knows what accounts and qualities of service allow.
pub fn plan_within(snapshot: &Snapshot, ledger: Option<LimitUsage<'_>>) -> Plan {
    let mut pass = Pass::new(snapshot, ledger);
    for (job, partition) in queue(snapshot) {
        if pass.starts.len() >= STARTS_MAX {
            pass.is_cut = true;
            break;
        }
        if job.het.is_some() && !flurm_base::planted::is("model_starts_components_apart") {
            pass.consider_together(job);
        } else {
            pass.consider(job, partition);
        }
        if pass.preempt.is_some() || pass.stands_over {
            // Nobody may take what the victims leave: the next pass knows who is going. Nor does this one
            // know how much is left where some stand aside.
            pass.is_cut = true;
            break;
        }
    }
    pass.finish()
}

/// Those of some nodes that reservations leave to a job.
fn within<'n>(nodes: &[NodeView], bounds: &NodeBounds, some: &'n [usize]) -> Cow<'n, [usize]> {
    if bounds.is_open() {
        return Cow::Borrowed(some);
    }
    let allowed = |at: &&usize| bounds.allow(&nodes[**at].name);
    Cow::Owned(some.iter().filter(allowed).copied().collect())
}

/// A partition's candidates are looked up again when one in so many of them may be full.
const CANDIDATES_REFRESH: usize = 16;

/// Nodes that are worth a look, and for how long that list is good.
pub(crate) struct Candidates {
    nodes: Vec<usize>,
    made_at: usize,
    lasts: usize,
}

/// Whether a job shares its nodes with jobs of its own user only: it or its partition says so.
pub(crate) fn keeps_others_off(job: &JobView, partition: &PartitionView) -> bool {
    job.spec.sharing.is_some_and(Sharing::keeps_others_off) || partition.conf.exclusive_user
}

/// Whether any job keeps other users off its nodes, or would.
fn is_closed(snapshot: &Snapshot) -> bool {
    let closed = |node: &NodeView| matches!(node.tenants, Tenants::One { closed: true, .. });
    snapshot.nodes.iter().any(closed)
        || snapshot.partitions.iter().any(|partition| partition.conf.exclusive_user)
        || snapshot
            .pending
            .iter()
            .any(|job| job.spec.sharing.is_some_and(Sharing::keeps_others_off))
}

/// A job without a time limit is shortened to so many minutes at most: a year.
const MINUTES_MAX: u32 = 365 * 24 * 60;

/// Whoever runs now is gone by then.
const VACANT: Time = Time(i64::MAX);

/// What a pass knows so far.
pub(crate) struct Pass<'a> {
    pub(crate) snapshot: &'a Snapshot,
    pub(crate) nodes: Vec<NodeView>,
    pub(crate) licenses: crate::Licenses,
    pub(crate) ledger: Option<LimitUsage<'a>>,
    /// What partitions may have of each node.
    quotas: Quotas<'a>,
    /// Users decide about nodes.
    is_closed: bool,
    /// The same nodes with nothing on them.
    vacant: Vec<NodeView>,
    /// How many tasks of each job start; a job is one.
    pub(crate) started: BTreeMap<JobId, u32>,
    /// Partitions in which somebody waits for room, and who was first.
    pub(crate) blocked: BTreeMap<&'a str, JobId>,
    reserved: BTreeSet<usize>,
    pub(crate) candidates: BTreeMap<&'a str, Candidates>,
    /// How many times a node became full in this pass.
    pub(crate) filled: usize,
    pub(crate) starts: Vec<Start>,
    /// The rest of the queue was not looked at.
    pub(crate) is_cut: bool,
    pub(crate) reasons: BTreeMap<JobId, (Reason, String)>,
    usable: BTreeMap<&'a str, Rc<Vec<usize>>>,
    /// What is planned ahead; `None` without backfill.
    pub(crate) ahead: Option<Ahead<'a>>,
    /// Starts are planned for then or later.
    pub(crate) planned_from: Time,
    /// Heterogeneous jobs that were looked at, by their leaders.
    pub(crate) together: BTreeSet<JobId>,
    /// Nodes of the other components of the one that is looked at: each has its own.
    pub(crate) apart: BTreeSet<usize>,
    /// Who may have to make room.
    asking: Asking<'a>,
    preempt: Option<Preempt>,
    /// Jobs for which room is being made.
    awaited: BTreeSet<JobId>,
    /// A job starts where others stand aside.
    stands_over: bool,
}

impl<'a> Pass<'a> {
    fn new(snapshot: &'a Snapshot, ledger: Option<LimitUsage<'a>>) -> Self {
        let mut vacant = snapshot.nodes.clone();
        vacant.iter_mut().for_each(NodeView::vacate);
        Self {
            snapshot,
            nodes: snapshot.nodes.clone(),
            licenses: snapshot.licenses.clone(),
            asking: Asking::new(snapshot, &ledger),
            ledger,
            quotas: Quotas::new(snapshot),
            is_closed: is_closed(snapshot),
            vacant,
            started: BTreeMap::new(),
            blocked: BTreeMap::new(),
            reserved: BTreeSet::new(),
            candidates: BTreeMap::new(),
            filled: 0,
            starts: Vec::new(),
            is_cut: false,
            reasons: BTreeMap::new(),
            usable: BTreeMap::new(),
            ahead: (snapshot.planned_max > 0).then(|| Ahead::new(snapshot)),
            preempt: None,
            awaited: BTreeSet::new(),
            stands_over: false,
            planned_from: snapshot.now,
            together: BTreeSet::new(),
            apart: BTreeSet::new(),
        }
    }

    fn consider(&mut self, job: &'a JobView, partition: &'a PartitionView) {
        let started = self.started.get(&job.id).copied().unwrap_or(0);
        if started >= job.tasks {
            return;
        }
        if started >= job.tasks_startable {
            return self.explain(job, Reason::ArrayTaskLimit, String::new());
        }
        if let Some(reason) = self.waits_for(job, partition) {
            return self.explain(job, reason, String::new());
        }
        let first = self.blocked.get(partition.conf.name.as_str());
        if self.ahead.is_none() && first.is_some_and(|first| *first != job.id) {
            return self.explain(job, Reason::Priority, String::new());
        }
        if self.quotas.is_spent(partition) {
            return self.explain(job, Reason::Priority, String::new());
        }
        let bounds = match self.bounds(job, partition) {
            Ok(bounds) => bounds,
            Err(reason) => return self.explain(job, reason, String::new()),
        };
        let demands = self.demands(job, partition);
        if demands.is_empty() {
            let text = String::from("its constraint cannot be read");
            return self.explain(job, Reason::BadConstraints, text);
        }
        let length = length(job.time_limit, self.over(partition));
        for nth in started..job.tasks_startable {
            if self.starts.len() >= STARTS_MAX {
                self.is_cut = true;
                return;
            }
            let Some(licenses) = self.licenses.choose(&job.spec) else {
                self.explain(job, Reason::Licenses, String::new());
                return;
            };
            match self.place_now(partition, &demands, length, &bounds) {
                Some(placed) => {
                    let amounts = Amounts::placed(&job.spec, placed.iter().map(|(_, part)| part));
                    if let Some(reason) = self.limited(job, partition, amounts) {
                        return self.explain(job, reason, String::new());
                    }
                    self.licenses.take(&licenses);
                    self.start(job, partition, placed, length);
                }
                None if self.waits_for_quota(partition, &demands, length, &bounds) => {
                    let text = String::from("its partition has its CPUs of each node");
                    return self.explain(job, Reason::Resources, text);
                }
                None => {
                    if self.start_shortened(job, partition, &demands, &licenses) {
                        continue;
                    }
                    let asked = (nth, &licenses[..]);
                    if self.waits_for_switches(partition, &demands, length, &bounds) {
                        let text = String::from("it waits for nodes on fewer switches");
                        return self.explain(job, Reason::Resources, text);
                    }
                    let demands = crate::select::switches::anywhere(&demands);
                    return self.wait_for_room(job, partition, &demands, &bounds, asked);
                }
            }
        }
        if job.tasks_startable < job.tasks {
            self.explain(job, Reason::ArrayTaskLimit, String::new());
        }
    }

    /// Whether a job could start if its partition had no limit of CPUs.
    fn waits_for_quota(
        &mut self,
        partition: &'a PartitionView,
        demands: &[Demand],
        length: Span,
        bounds: &NodeBounds,
    ) -> bool {
        if !self.quotas.may_be_why(partition) {
            return false;
        }
        let quotas = std::mem::take(&mut self.quotas);
        let waits = self.place_now(partition, demands, length, bounds).is_some();
        self.quotas = quotas;
        if waits {
            self.quotas.spend(partition);
        }
        waits
    }

    /// Whether a job could start, but on more switches than it wants. It keeps nobody back.
    fn waits_for_switches(
        &mut self,
        partition: &'a PartitionView,
        demands: &[Demand],
        length: Span,
        bounds: &NodeBounds,
    ) -> bool {
        let limited = demands.iter().any(|demand| demand.switches_max.is_some());
        let anywhere = crate::select::switches::anywhere(demands);
        limited && self.place_now(partition, &anywhere, length, bounds).is_some()
    }

    /// A job, or a task of an array, that finds no room: jobs that run may have to make it.
    /// `nth` tasks of it have started.
    fn wait_for_room(
        &mut self,
        job: &'a JobView,
        partition: &'a PartitionView,
        demands: &[Demand],
        bounds: &NodeBounds,
        (nth, licenses): (u32, &[(String, u32)]),
    ) {
        match self.ask_for_room(job, partition, demands, bounds, nth) {
            Answer::Told(preempt) => {
                self.preempt = Some(preempt);
                let text = String::from("jobs that come after it make room");
                return self.explain(job, Reason::Resources, text);
            }
            Answer::Starts(start) => {
                self.starts.push(start);
                self.stands_over = true;
                return;
            }
            // Nobody else may have what it needs beside the room.
            Answer::Promised => {
                self.awaited.insert(job.id);
                self.licenses.take(licenses);
            }
            Answer::Nobody => {}
        }
        let demand = demands.last().expect("the caller looked");
        match self.ahead.is_some() {
            true => self.plan_ahead(job, partition, demand, bounds, job.tasks_startable - nth),
            false => self.find_blocked(job, partition, demand, bounds),
        }
    }

    /// Whether jobs make room for one that finds none.
    fn ask_for_room(
        &mut self,
        job: &'a JobView,
        partition: &'a PartitionView,
        demands: &[Demand],
        bounds: &NodeBounds,
        started: u32,
    ) -> Answer {
        if self.asking.is_idle() {
            return Answer::Nobody;
        }
        let usable = self.usable(partition);
        let open = |at: &usize| !self.reserved.contains(at);
        let allowed = within(&self.nodes, bounds, &usable);
        let allowed: Vec<usize> = allowed.iter().copied().filter(open).collect();
        let fenced = self.fenced(demands, partition, bounds, Some(self.snapshot.now));
        let demands = &self.quotas.beside(partition, fenced);
        let booked = |at: &usize| self.ahead.as_ref().is_some_and(|ahead| ahead.is_booked(*at));
        let unbooked: Vec<usize> = allowed.iter().copied().filter(|at| !booked(at)).collect();
        let wanting = Wanting {
            job,
            partition,
            demands,
            allowed: &allowed,
            unbooked: &unbooked,
            bounded: !bounds.is_open(),
            started,
        };
        self.asking.ask(&wanting, &self.nodes)
    }

    /// What a job needs, wish by wish.
    pub(crate) fn demands(&self, job: &JobView, partition: &PartitionView) -> Vec<Demand> {
        let demands = self.snapshot.demands(&job.spec, &partition.conf, Some(job.submit));
        match self.is_closed {
            true => demands.into_iter().map(|demand| demand.of_user(job.spec.tenant())).collect(),
            false => demands,
        }
    }

    /// Minutes that jobs may run over their limit there.
    pub(crate) fn over(&self, partition: &PartitionView) -> Limit {
        partition.conf.over_time_limit.unwrap_or(self.snapshot.over_time_limit)
    }

    /// Starts a job with less time than its limit, if that helps and it takes that.
    fn start_shortened(
        &mut self,
        job: &'a JobView,
        partition: &'a PartitionView,
        demands: &[Demand],
        licenses: &[(String, u32)],
    ) -> bool {
        if self.ahead.is_none() {
            return false;
        }
        let over = self.over(partition);
        let Some((placed, minutes)) = self.shorten(job, partition, demands, over) else {
            return false;
        };
        self.licenses.take(licenses);
        self.start(job, partition, placed, length(Limit::Max(minutes), over));
        let start = self.starts.last_mut().expect("it was just put there");
        start.time_limit = Some(minutes);
        true
    }

    /// A place for a job that would start now if it had less time than its limit, and the most
    /// minutes, not less than `--time-min`, that it can have there.
    fn shorten(
        &mut self,
        job: &'a JobView,
        partition: &'a PartitionView,
        demands: &[Demand],
        over: Limit,
    ) -> Option<(Placed, u32)> {
        let least = job.spec.time_min?;
        let most = job.time_limit.min(partition.conf.time_max).or(MINUTES_MAX);
        if least >= most {
            return None;
        }
        let mut attempt = |minutes: u32| {
            let limit = Limit::Max(minutes);
            let gate = Gate::new(self.snapshot, &job.spec, limit);
            let bounds = gate.bounds(self.snapshot.now).ok()?;
            self.place_now(partition, demands, length(limit, over), &bounds)
        };
        let mut found = (attempt(least)?, least);
        let (mut low, mut high) = (least + 1, most - 1);
        while low <= high {
            let middle = low + (high - low) / 2;
            match attempt(middle) {
                Some(placed) => (found, low) = ((placed, middle), middle + 1),
                None => high = middle - 1,
            }
        }
        Some(found)
    }

    /// What reservations leave to a job that starts now.
    pub(crate) fn bounds(
        &self,
        job: &'a JobView,
        partition: &PartitionView,
    ) -> Result<NodeBounds, Reason> {
        self.gate(job, partition).bounds(self.snapshot.now)
    }

    fn gate(&self, job: &'a JobView, partition: &PartitionView) -> Gate<'a> {
        let limit = match job.time_limit_fixed {
            true => job.time_limit,
            false => job.time_limit.min(partition.conf.time_max),
        };
        Gate::new(self.snapshot, &job.spec, limit)
    }

    /// The same demands where parts of nodes are closed to jobs of the partition, by reservations or by
    /// its own limit, now or at another time.
    fn fenced<'d>(
        &self,
        demands: &'d [Demand],
        partition: &PartitionView,
        bounds: &NodeBounds,
        at: Option<Time>,
    ) -> Cow<'d, [Demand]> {
        let closed = match at {
            Some(VACANT) => &partition.closed_when_idle,
            _ => &partition.closed,
        };
        if !bounds.has_parts() && closed.is_empty() {
            return Cow::Borrowed(demands);
        }
        let mut fences = bounds.fences(&self.snapshot.parts, at);
        flurm_model::close_too(&mut fences, closed);
        let fences = Arc::new(fences);
        Cow::Owned(demands.iter().map(|demand| demand.fenced(&fences)).collect())
    }

    /// Those of some nodes that no other component of the same job has.
    fn beside<'n>(&self, some: Cow<'n, [usize]>) -> Cow<'n, [usize]> {
        if self.apart.is_empty() {
            return some;
        }
        Cow::Owned(some.iter().filter(|at| !self.apart.contains(at)).copied().collect())
    }

    /// A place for a job that starts now, wish by wish.
    pub(crate) fn place_now(
        &mut self,
        partition: &'a PartitionView,
        demands: &[Demand],
        length: Span,
        bounds: &NodeBounds,
    ) -> Option<Placed> {
        let candidates = self.candidates(partition);
        let name = partition.conf.name.as_str();
        let demands = self.quotas.beside(partition, self.fenced(demands, partition, bounds, None));
        let allowed = self.beside(within(&self.nodes, bounds, &candidates.nodes));
        let known = bounds.is_open() && self.apart.is_empty();
        let placed = demands.iter().find_map(|demand| match &mut self.ahead {
            Some(ahead) if known => ahead.place_known(name, demand, &self.nodes, &allowed, length),
            Some(ahead) => ahead.place_now(demand, &self.nodes, &allowed, length),
            None => place(demand, &self.nodes, &allowed),
        });
        self.candidates.insert(name, candidates);
        placed
    }

    /// Gives a job without room the earliest interval that has room for it.
    pub(crate) fn plan_ahead(
        &mut self,
        job: &'a JobView,
        partition: &'a PartitionView,
        demand: &Demand,
        bounds: &NodeBounds,
        tasks: u32,
    ) {
        let name = partition.conf.name.as_str();
        let length = length(job.time_limit, self.over(partition));
        let usable = self.usable(partition);
        let open = self.beside(Cow::Borrowed(&usable));
        let from = self.planned_from;
        let alone = self.apart.is_empty();
        let within_limit = demand.fenced(&Arc::new(partition.closed.clone()));
        let wish = Wish {
            job: job.id,
            partition: name,
            demand: &within_limit,
            length,
            tasks,
            from,
            alone,
        };
        let gate = self.gate(job, partition);
        let ahead = self.ahead.as_mut().expect("this is asked with backfill only");
        let planned = ahead.plan(&wish, &gate, &open);
        let allowed = within(&self.nodes, bounds, &usable);
        let fenced = self.fenced(std::slice::from_ref(demand), partition, bounds, Some(VACANT));
        let look = || place(&fenced[0], &self.vacant, &allowed).is_some();
        let ahead = self.ahead.as_mut().expect("it was there just now");
        let waits_for_others = match bounds.is_open() {
            true => planned || ahead.remembers_possible(name, demand, look),
            false => look(),
        };
        if !waits_for_others {
            return self.explain_shortfall(job, partition, demand, bounds);
        }
        if *self.blocked.entry(name).or_insert(job.id) == job.id {
            let text = self.shortage(demand, &allowed);
            self.explain(job, Reason::Resources, text);
        } else {
            self.explain(job, Reason::Priority, String::new());
        }
    }

    /// The nodes of a partition that are in service.
    fn usable(&mut self, partition: &'a PartitionView) -> Rc<Vec<usize>> {
        let nodes = &self.nodes;
        let known = self.usable.entry(partition.conf.name.as_str()).or_insert_with(|| {
            let members = partition.nodes.iter();
            Rc::new(members.filter(|at| nodes[**at].usable).copied().collect())
        });
        Rc::clone(known)
    }

    /// The nodes of a partition where something may still be free.
    fn candidates(&mut self, partition: &'a PartitionView) -> Candidates {
        let known = self.candidates.remove(partition.conf.name.as_str());
        if let Some(known) = known.filter(|known| known.made_at + known.lasts > self.filled) {
            return known;
        }
        let rows = partition.conf.rows_max();
        let open = |at: &&usize| {
            let node = &self.nodes[**at];
            node.usable && !node.is_full(rows) && !self.reserved.contains(*at)
        };
        let nodes: Vec<usize> = partition.nodes.iter().filter(open).copied().collect();
        let lasts = nodes.len() / CANDIDATES_REFRESH + 1;
        Candidates { nodes, made_at: self.filled, lasts }
    }

    /// What keeps a job back that has nothing to do with room.
    pub(crate) fn waits_for(&self, job: &JobView, partition: &PartitionView) -> Option<Reason> {
        let conf = &partition.conf;
        match job.hold {
            Hold::None => {}
            // What the hold itself said is worth more than that there is one.
            Hold::User | Hold::Admin => return Some(job.reason),
        }
        if job.depends.is_some() {
            return job.depends;
        }
        if job.spec.begin.is_some_and(|begin| begin > self.snapshot.now) {
            return Some(Reason::BeginTime);
        }
        match conf.state {
            PartitionState::Up | PartitionState::Drain => {}
            PartitionState::Down => return Some(Reason::PartitionDown),
            PartitionState::Inactive => return Some(Reason::PartitionInactive),
        }
        let shortest = job.spec.time_min.map_or(job.time_limit, Limit::Max);
        if !job.time_limit_fixed && !conf.time_max.allows(shortest) {
            return Some(Reason::PartitionTimeLimit);
        }
        let least = Limit::Max(job.spec.size.nodes_min);
        let most = job.spec.size.nodes_max.unwrap_or(u32::MAX);
        if !conf.nodes_max.allows(least) || most < conf.nodes_min {
            return Some(Reason::PartitionNodeLimit);
        }
        self.limited(job, partition, Amounts::asked(&job.spec))
    }

    /// The limit of an account or a quality of service that keeps a job with these resources back.
    pub(crate) fn limited(
        &self,
        job: &JobView,
        partition: &PartitionView,
        amounts: Amounts,
    ) -> Option<Reason> {
        let ledger = self.ledger.as_ref()?;
        ledger.refuses(&job.spec, &partition.conf.name, amounts, job.time_limit)
    }

    pub(crate) fn start(
        &mut self,
        job: &JobView,
        partition: &PartitionView,
        placed: Placed,
        length: Span,
    ) {
        if let Some(ledger) = &mut self.ledger {
            let amounts = Amounts::placed(&job.spec, placed.iter().map(|(_, part)| part));
            ledger.start(&job.spec, &partition.conf.name, amounts, job.time_limit);
        }
        self.quotas.start(partition, &placed);
        let user = (job.spec.tenant(), keeps_others_off(job, partition));
        if let Some(ahead) = &mut self.ahead {
            ahead.start(job.id, &placed, length, user);
        }
        self.asking.start(&placed);
        for (at, part) in &placed {
            let node = &mut self.nodes[*at];
            node.start(&job.spec, part);
            node.tenants = node.tenants.with(user.0, user.1);
            self.filled += usize::from(node.is_full(1));
            let planted = flurm_base::planted::is("model_grants_more_than_a_node_has");
            let over = node.cpus_used > node.cpus + node.cpus_kept && !part.shared;
            assert!(!over || planted, "a node was given out twice");
        }
        let started = self.started.entry(job.id).or_default();
        *started += 1;
        if *started >= job.tasks {
            // It waited in another partition or reservation, and does no longer.
            self.blocked.retain(|_, first| *first != job.id);
        }
        self.reasons.remove(&job.id);
        self.starts.push(Start {
            job: job.id,
            attempt: job.attempt,
            partition: partition.conf.name.clone(),
            placements: placed.into_iter().map(|(_, part)| part).collect(),
            time_limit: None,
        });
    }

    /// A job without room: does it wait for other jobs, or for nodes to return to service?
    pub(crate) fn find_blocked(
        &mut self,
        job: &JobView,
        partition: &'a PartitionView,
        demand: &Demand,
        bounds: &NodeBounds,
    ) {
        let allowed = within(&self.nodes, bounds, &partition.nodes);
        let usable: Vec<usize> =
            allowed.iter().filter(|at| self.nodes[**at].usable).copied().collect();
        let fenced = self.fenced(std::slice::from_ref(demand), partition, bounds, Some(VACANT));
        if place(&fenced[0], &self.vacant, &usable).is_some() {
            // Kept from room that is there only by a job that comes first.
            let behind = place(&fenced[0], &self.nodes, &usable).is_some();
            let name = partition.conf.name.as_str();
            self.blocked.entry(name).or_insert(job.id);
            let suits = usable.iter().filter(|at| demand.suits(&self.nodes[**at]));
            let reserved: Vec<usize> = suits.copied().collect();
            self.reserved.extend(reserved);
            self.candidates.clear();
            let (reason, text) = match behind {
                true => (Reason::Priority, String::new()),
                false => (Reason::Resources, self.shortage(demand, &usable)),
            };
            self.explain(job, reason, text);
            return;
        }
        self.explain_shortfall(job, partition, demand, bounds);
    }

    /// Why a job has no room even among the nodes that are in service.
    fn explain_shortfall(
        &mut self,
        job: &JobView,
        partition: &PartitionView,
        demand: &Demand,
        bounds: &NodeBounds,
    ) {
        let allowed = within(&self.nodes, bounds, &partition.nodes);
        let required = demand.required.iter().any(|name| {
            let node = self.nodes.iter().find(|node| node.name == *name);
            node.is_none_or(|node| !node.usable)
        });
        let reserved = allowed.len() < partition.nodes.len() || bounds.has_parts();
        if reserved && place(demand, &self.vacant, &partition.nodes).is_some() {
            let text = String::from("nodes it needs are reserved");
            self.explain(job, Reason::RequiredNodeNotAvailable, text);
        } else if required {
            let text = String::from("a required node is out of service");
            self.explain(job, Reason::RequiredNodeNotAvailable, text);
        } else if place(demand, &self.vacant, &partition.nodes).is_some() {
            let text = String::from("nodes it needs are DOWN, drained or not responding");
            self.explain(job, Reason::Resources, text);
        } else {
            let text = String::from("no node of its partition can ever satisfy it");
            self.explain(job, Reason::BadConstraints, text);
        }
    }

    fn shortage(&self, demand: &Demand, usable: &[usize]) -> String {
        let suiting = usable.iter().filter(|at| demand.suits(&self.nodes[**at]));
        let units = suiting.map(|at| demand.units_on(&self.nodes[*at]));
        let rooms: Vec<u32> = units.filter(|units| *units > 0).collect();
        let total: u64 = rooms.iter().map(|units| u64::from(*units)).sum();
        format!(
            "it needs room for {} tasks on {} or more nodes; {} nodes have room for {total}",
            demand.units,
            demand.nodes_min,
            rooms.len()
        )
    }

    /// The first reason counts: a job in several partitions is explained by the best of them.
    pub(crate) fn explain(&mut self, job: &JobView, reason: Reason, text: String) {
        self.reasons.entry(job.id).or_insert((reason, text));
    }

    fn finish(mut self) -> Plan {
        let mut waiting = Vec::with_capacity(self.snapshot.pending.len());
        let waits = |job: &&JobView| self.started.get(&job.id).is_none_or(|one| *one < job.tasks);
        let waiting_jobs: Vec<&JobView> = self.snapshot.pending.iter().filter(waits).collect();
        for job in waiting_jobs {
            let (reason, text) = match self.reasons.remove(&job.id) {
                Some(why) => why,
                None if self.is_cut => continue,
                None => (Reason::PartitionConfig, String::from("it has no partition left")),
            };
            let is_news = reason != job.reason && job.hold == Hold::None;
            waiting.push(Explanation { job: job.id, reason, text, is_news });
        }
        let planned = self.ahead.map(|ahead| ahead.planned(&self.nodes)).unwrap_or_default();
        let room = self.snapshot.room.again_at.filter(|_| !waiting.is_empty());
        let again_at = room.into_iter().chain(self.snapshot.switch_waits()).min();
        let (starts, preempt, awaited) = (self.starts, self.preempt, self.awaited);
        Plan { starts, waiting, planned, preempt, again_at, awaited }
    }
}
