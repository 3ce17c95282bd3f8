//! Drives the implementation through the actions of `Allocation.tla`: scarce resources,
//! reservations and preemption.

use std::collections::BTreeSet;

use flurm_base::{RequestKey, Span, Time};
use flurm_model::{
    Actor, Command, Config, Job, JobChanges, JobSpec, Limit, Memory, NodeName, Operation,
    PartitionName, PreemptMode, PreemptType, Preemption, PriorityChange, Requests, Reservation,
    Sharing, Size, Start, job_spec,
};
use flurm_sched::{Snapshot, plan};
use tla_eval::{State, Value};

use crate::job_view::view_of_job;
use crate::site::{Kind, NOW, Site, USER, start_of};
use crate::walk::World;

/// The constants of the specification.
#[derive(Clone, Debug, serde::Deserialize)]
#[serde(deny_unknown_fields, rename_all = "PascalCase")]
pub(crate) struct Bounds {
    job_count: u32,
    machines: Vec<String>,
    cpus: u32,
    memory: u64,
    wide: BTreeSet<i64>,
    big: BTreeSet<i64>,
    greedy: BTreeSet<i64>,
    whole: BTreeSet<i64>,
    licensed: BTreeSet<i64>,
    long: BTreeSet<i64>,
    reserved: Vec<String>,
    invited: BTreeSet<i64>,
    urgent: BTreeSet<i64>,
    exempt: u64,
    grace: u32,
    planner: bool,
    cancels: bool,
    steps: bool,
    bugs: Vec<String>,
}

/// Implementation state for `Allocation.tla`.
#[derive(Clone)]
pub(crate) struct Allocation {
    bounds: Bounds,
    site: Site,
}

const ROOT: Actor = Actor { uid: 0, privileged: true };
const SIGKILL: u16 = 9;
/// One time unit of the specification is a minute, the granularity of time limits.
const UNIT: Span = Span::secs(60);
/// When the reservation begins and ends.
const BEGIN: Time = Time::from_secs(1_000_060);
const END: Time = Time::from_secs(1_000_120);
const RESERVATION: &str = "r";
/// The reservation's user.
const GUEST: &str = "guest";
const LICENSE: &str = "license";
/// The preempting partition.
const URGENT: &str = "urgent";
/// Actions left out here because JobLife covers them.
const LAUNCHES_OF_JOB_LIFE: [&str; 2] = ["LaunchFails", "LaunchIsStale"];

impl Allocation {
    /// Builds the initial state, with all jobs pending.
    ///
    /// # Errors
    /// The configuration or a job is rejected.
    pub(crate) fn new(bounds: Bounds) -> Result<Self, String> {
        if !bounds.bugs.is_empty() {
            return Err("a configuration with `walk` must have an empty `Bugs` set".into());
        }
        let mut site = Site::new(&bounds.machines, bounds.cpus, |config| bounds.set(config))?;
        if !bounds.invited.is_empty() {
            site = site.after(&bounds.reserve(NOW)).ok_or("a reservation was refused")?;
        }
        for number in 1..=bounds.job_count {
            let spec = Box::new(bounds.spec(i64::from(number)));
            let key = Some(RequestKey([u8::try_from(number).unwrap_or(u8::MAX); 16]));
            let submit = Operation::submit(key, USER, spec).at(NOW);
            site = site.after(&submit).ok_or("a submission was refused")?;
        }
        Ok(Self { bounds, site })
    }

    /// The scheduler's first decision; later ones are made from the next state.
    fn planned(&self) -> Option<(&'static str, Command)> {
        let at = self.site.now;
        let mut plan = plan(&Snapshot::of(&self.site.cluster, at));
        let preempt = plan.preempt_command(at).map(|command| ("Preempt", command));
        plan.starts.truncate(1);
        let schedule = Operation::schedule(plan.starts, Vec::new()).at(at);
        match &schedule.operation {
            Operation::Schedule { starts, .. } if starts.is_empty() => preempt,
            _ => Some(("Start", schedule)),
        }
    }

    /// Candidate starts, both valid and invalid.
    fn possible_starts(&self) -> Vec<Start> {
        let nodes: Vec<&NodeName> = self.site.ledgers.keys().collect();
        let mut starts = Vec::new();
        for job in self.site.jobs() {
            let number = self.site.id_of(job.id);
            let wanted = (self.bounds.cpus_of(number), self.bounds.memory_of(number));
            // Too few nodes, with all CPUs of the job on one of them.
            let width = job.spec.size.nodes_min;
            for host in nodes.iter().filter(|_| width > 1) {
                starts.push(self.start(&job, &[*host], width * wanted.0, wanted.1));
            }
            // Also propose too few CPUs and too little memory.
            for (cpus, memory) in BTreeSet::from([wanted, (1, wanted.1), (wanted.0, 1)]) {
                for host in &nodes {
                    let others = nodes.iter().filter(|other| *other != host);
                    let pairs = others.map(|other| vec![*host, *other]);
                    let places = pairs.chain([vec![*host]]);
                    starts.extend(places.map(|nodes| self.start(&job, &nodes, cpus, memory)));
                }
            }
        }
        starts
    }

    /// Commands to propose: the scheduler's, or arbitrary ones.
    fn decisions(&self) -> Vec<(&'static str, Command)> {
        if self.bounds.planner {
            return self.planned().into_iter().collect();
        }
        let at = self.site.now;
        let schedule = |start| Operation::schedule(vec![start], Vec::new()).at(at);
        let starts = self.possible_starts().into_iter().map(|start| ("Start", schedule(start)));
        starts
            .chain(self.possible_preemptions().into_iter().map(|room| ("Preempt", room)))
            .collect()
    }

    /// Every combination of preemptor and victim set.
    fn possible_preemptions(&self) -> Vec<Command> {
        let (at, jobs) = (self.site.now, self.site.jobs());
        let mut commands = Vec::new();
        if self.bounds.urgent.is_empty() {
            return commands;
        }
        for waiting in &jobs {
            for some in 1..1_u32 << jobs.len() {
                let chosen = jobs.iter().enumerate().filter(|(nth, _)| some & (1 << nth) != 0);
                let victims = chosen.map(|(_, job)| (job.id, job.attempt)).collect();
                let (job, attempt) = (waiting.id, waiting.attempt);
                let partition = waiting.partition.clone();
                commands.push(Operation::Preempt { job, attempt, partition, victims }.at(at));
            }
        }
        commands
    }

    fn start(&self, job: &Job, nodes: &[&NodeName], cpus: u32, memory_mb: u64) -> Start {
        let whole = self.bounds.whole.contains(&self.site.id_of(job.id));
        let mut start = start_of(job, nodes, cpus, whole);
        start.placements.iter_mut().for_each(|part| part.memory_mb = memory_mb);
        start
    }

    /// Clock ticks and reservation changes.
    fn clock_steps(&self) -> Vec<(&'static str, Site)> {
        let (site, at) = (&self.site, self.site.now);
        let mut steps = Vec::new();
        let passes =
            !self.bounds.reserved.is_empty() || self.bounds.exempt > 0 || self.bounds.grace > 0;
        if passes && at < END {
            steps.push(("Tick", Site { now: at + UNIT, ..site.clone() }));
        }
        if self.bounds.reserved.is_empty() {
            return steps;
        }
        if at < END {
            steps.extend(site.after(&self.bounds.reserve(at)).map(|next| ("Reserve", next)));
        }
        let name = String::from(RESERVATION);
        let over = Operation::ReservationOver { name: name.clone() }.at(at);
        steps.extend(site.after(&over).map(|next| ("ReservationOver", next)));
        let delete = Operation::DeleteReservation { by: ROOT, name }.at(at);
        steps.extend(site.after(&delete).map(|next| ("GiveUp", next)));
        steps
    }

    /// Time limit expiry and release of holds.
    fn limit_steps(&self, job: &Job) -> Vec<(&'static str, Site)> {
        let (at, id) = (self.site.now, job.id);
        let limit = Operation::TimeLimitReached { job: id, attempt: job.attempt }.at(at);
        let mut steps: Vec<_> =
            self.site.after(&limit).map(|next| ("TimeLimit", next)).into_iter().collect();
        let comes = self.bounds.urgent.contains(&self.site.id_of(id));
        if job.base == flurm_model::JobBase::Pending && (comes || !self.bounds.planner) {
            let priority = Some(PriorityChange::Release);
            let changes = Box::new(JobChanges { priority, ..JobChanges::default() });
            let release = Operation::update(id, ROOT, changes).at(at);
            steps.extend(self.site.after(&release).map(|next| ("Release", next)));
        }
        steps
    }

    fn job_steps(&self) -> Vec<(&'static str, Site)> {
        let site = &self.site;
        let mut steps = site.order_steps(false);
        for (action, decision) in self.decisions() {
            steps.extend(site.after(&decision).map(|next| (action, next)));
        }
        steps.extend(self.clock_steps());
        for job in site.jobs() {
            steps.extend(self.limit_steps(&job));
            if self.bounds.cancels {
                let (job, signal) = (job.id, SIGKILL);
                let kill = Operation::Kill { job, by: USER, signal, flags: 0 }.at(site.now);
                steps.extend(site.after(&kill).map(|next| ("Cancel", next)));
            }
            if self.bounds.steps {
                steps.extend(site.srun_steps(&job).into_iter().map(|next| ("SendStep", next)));
            }
        }
        steps
    }
}

impl Bounds {
    fn cpus_of(&self, number: i64) -> u32 {
        match (self.planner && self.whole.contains(&number), self.big.contains(&number)) {
            (true, _) => self.cpus,
            (false, true) => 2,
            (false, false) => 1,
        }
    }

    fn memory_of(&self, number: i64) -> u64 {
        if self.greedy.contains(&number) { 2 } else { 1 }
    }

    fn set(&self, config: &mut Config) {
        if !self.urgent.is_empty() {
            let (kind, mode) = (PreemptType::Partition, Some(PreemptMode::Cancel));
            let exempt = Span::secs(self.exempt * 60);
            config.settings.preemption = Preemption { kind, mode, exempt, ..Preemption::default() };
            let mut urgent = config.partitions[0].clone();
            (urgent.name, urgent.priority_tier) = (PartitionName::from(URGENT), 9);
            urgent.is_default = false;
            config.partitions[0].grace_time_s = self.grace * 60;
            config.partitions.push(urgent);
        }
        config.settings.licenses = vec![(String::from(LICENSE), 1)];
        config.nodes.iter_mut().for_each(|node| node.real_memory_mb = self.memory);
    }

    fn reserve(&self, at: Time) -> Command {
        let reservation = Box::new(Reservation {
            name: String::from(RESERVATION),
            start: BEGIN,
            end: END,
            is_revised: true,
            nodes: self.reserved.iter().map(|name| NodeName::from(name.as_str())).collect(),
            users: vec![String::from(GUEST)],
            ..Reservation::default()
        });
        Operation::PutReservation { by: ROOT, create: true, reservation }.at(at)
    }

    fn spec(&self, number: i64) -> JobSpec {
        let width = if self.wide.contains(&number) { 2 } else { 1 };
        let each = if self.big.contains(&number) { 2 } else { 1 };
        let size = Size {
            cpus_min: each,
            nodes_min: width,
            nodes_max: Some(width),
            tasks: Some(width),
            cpus_per_task: u16::try_from(each).ok(),
            memory: Some(Memory::PerNode(self.memory_of(number))),
            ..Size::default()
        };
        let (invited, urgent) = (self.invited.contains(&number), self.urgent.contains(&number));
        let requests = Requests {
            licenses: self.licensed.contains(&number).then(|| LICENSE.into()),
            reservation: invited.then(|| RESERVATION.into()),
            ..Requests::default()
        };
        job_spec! {
            user_name: invited.then(|| GUEST.into()),
            time_limit: Some(Limit::Max(if self.long.contains(&number) { 2 } else { 1 })),
            requests: requests.into(),
            partitions: urgent.then(|| PartitionName::from(URGENT)).into_iter().collect(),
            // Urgent jobs are submitted held.
            priority: urgent.then_some(0),
            uid: USER.uid,
            batch: Some(std::sync::Arc::default()),
            size,
            sharing: self.whole.contains(&number).then_some(Sharing::Exclusive),
            requeue: Some(false),
            ..JobSpec::default()
        }
    }
}

impl World for Allocation {
    fn view(&self) -> State {
        let site = &self.site;
        let count = i64::from(self.bounds.job_count);
        let job = |number: i64| view_of_job(site.job(number), &site.attempts);
        let since = |number: i64| {
            let start = site.job(number).and_then(|job| job.start);
            Value::Int(start.map_or(0, units))
        };
        let leave = |number: i64| {
            let room = site.job(number).and_then(|job| job.preempt_grace);
            Value::Int(room.map_or(0, |room| units(room.until)))
        };
        let kept = site.cluster.reservations().flat_map(|one| &one.nodes);
        let variable = |name: &str, value: Value| (String::from(name), value);
        State::from([
            variable("jobs", Value::Seq((1..=count).map(job).collect())),
            variable("ledger", site.ledgers_view(count, 1)),
            variable("alive", site.alive_view()),
            variable("msgs", site.msgs_view(false)),
            variable("now", Value::Int(units(site.now))),
            variable("since", Value::Seq((1..=count).map(since).collect())),
            variable("leave", Value::Seq((1..=count).map(leave).collect())),
            variable("kept", Value::set(kept.map(|node| Value::string(node.as_str())))),
        ])
    }

    /// CPUs and memory of each node allocation.
    fn hidden(&self) -> Vec<u16> {
        let shares =
            self.site.cluster.jobs().flat_map(|job| &job.allocation).flat_map(|all| &all.shares);
        let taken = shares.flat_map(|share| [u64::from(share.cpus), share.memory_mb]);
        taken.map(|taken| u16::try_from(taken).unwrap_or(u16::MAX)).collect()
    }

    fn steps(&self) -> Vec<(&'static str, Self)> {
        let site = &self.site;
        let mut steps = self.job_steps();
        for msg in &site.msgs {
            steps.extend(site.report_step(msg));
            let reported = site.node_steps(msg).into_iter();
            let step = |(action, next)| match msg.kind {
                Kind::Step => ("LaunchStep", next),
                _ => (action, next),
            };
            let here = |(action, _): &(&str, Site)| !LAUNCHES_OF_JOB_LIFE.contains(action);
            steps.extend(reported.filter(here).map(step));
        }
        steps.extend(site.exit_steps());
        steps.extend(site.ledgers.keys().flat_map(|node| site.cleanup_steps(node)));
        let world = |site| Self { site, ..self.clone() };
        steps.into_iter().map(|(action, site)| (action, world(site))).collect()
    }
}

/// The specification's time.
fn units(at: Time) -> i64 {
    (at.secs() - NOW.secs()) / 60
}
