//! Property tests: the invariants hold for random command sequences.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::{AttemptId, JobId, RequestKey, Time};
use proptest::prelude::*;

use crate::test_support::{
    ALICE, Fixture, NODE_CPUS, NODE_MEMORY_MB, ROOT, SHAPE_VERSIONS, config, facts, name,
    names_job, spec,
};
use crate::{
    Actor, AllocClient, AllocationNotice, Applied, BatchEnd, BurstAct, CLUSTER_VERSION_FIRST,
    CLUSTER_VERSION_SHAPES, Chosen, Cluster, ClusterAct, Command, DownCause, Event, FORMAT_VERSION,
    GresGrant, Job, JobChanges, JobFlags, JobProgram, JobSpec, Limit, Mail, Memory,
    NodeAllocationState, NodeChanges, NodeFacts, NodeName, NodeStateChange, Operation, Order,
    OverSubscribe, PartitionName, Placement, PowerStep, PreemptMode, PreemptType, Preemption,
    PriorityChange, ProgramRules, Reason, Reply, Requests, RequeueFlags, ReturnToService, Size,
    Start, StepSpec, Trigger, TriggerAct, Warning, Watched, job_spec,
};

const NODES: u32 = 3;

/// One random step: a command kind and the numbers that select its arguments.
#[derive(Clone, Copy, Debug)]
struct Step {
    kind: u8,
    job: u8,
    node: u8,
    x: u8,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = (0u8..51, any::<u8>(), any::<u8>(), any::<u8>());
    let step = step.prop_map(|(kind, job, node, x)| Step { kind, job, node, x });
    prop::collection::vec(step, 1..120)
}

/// The version at which a sequence begins. It may upgrade to the newest.
fn version() -> impl Strategy<Value = u8> {
    let earlier = CLUSTER_VERSION_FIRST..FORMAT_VERSION;
    prop_oneof![4 => Just(FORMAT_VERSION), 1 => Just(SHAPE_VERSIONS[0]), 1 => earlier]
}

impl Step {
    fn node(self) -> NodeName {
        // One more than exist, to cover unknown nodes.
        name(&format!("n{}", 1 + u32::from(self.node) % (NODES + 1)))
    }

    fn by(self) -> Actor {
        if self.x.is_multiple_of(2) { ALICE } else { ROOT }
    }

    /// Usually an existing job and its current attempt; sometimes an unknown job or a stale
    /// attempt.
    fn job(self, cluster: &Cluster) -> (JobId, AttemptId) {
        let jobs: Vec<&Job> = cluster.jobs().collect();
        if jobs.is_empty() || self.job == 255 {
            return (JobId(u32::from(self.job) + 1_000), AttemptId(1));
        }
        let job = jobs[self.job as usize % jobs.len()];
        let stale = self.x == 255;
        let attempt = if stale { AttemptId(job.attempt.0 - 1) } else { job.attempt };
        (job.id, attempt)
    }

    fn submission(self) -> JobSpec {
        let nodes = 1 + u32::from(self.x) % 2;
        let memory = Memory::PerNode(u64::from(self.node) * 20);
        let size =
            Size { nodes_min: nodes, cpus_min: nodes, memory: Some(memory), ..Size::default() };
        let partitions = match self.x % 3 {
            0 => Vec::new(),
            1 => vec![PartitionName::from("short")],
            _ => ["short", "main"].map(PartitionName::from).to_vec(),
        };
        let batch = if self.job.is_multiple_of(5) { None } else { spec().batch };
        let warning = self.x.is_multiple_of(5).then_some(Warning {
            signal: 10,
            before_s: 3_000,
            flags: u16::from(self.node % 2),
        });
        job_spec! {
            size,
            partitions,
            batch,
            warning,
            requeue: Some(!self.job.is_multiple_of(3)),
            mail: Mail { types: u16::from(self.job % 4) * 0x155, user: None }.into(),
            kill_on_node_fail: !self.job.is_multiple_of(4),
            priority: self.job.is_multiple_of(7).then_some(0),
            requests: Requests {
                burst_buffer: self.job.is_multiple_of(3).then(|| String::from("#BB")),
                licenses: (self.node > 128).then(|| String::from("a:2|b")),
                ..Requests::default()
            }
            .into(),
            ..spec()
        }
    }

    fn start(self, cluster: &Cluster) -> Start {
        let (job, attempt) = self.job(cluster);
        let known = cluster.job(job);
        let count = known.map_or(1, |job| job.spec.size.nodes_min as usize);
        let mut names: Vec<NodeName> = cluster.nodes().map(|n| n.conf.name.clone()).collect();
        if !names.is_empty() {
            let shift = self.node as usize % names.len();
            names.rotate_left(shift);
        }
        let placement = |node: NodeName| Placement {
            node,
            cpus: 1 + u32::from(self.x) % NODE_CPUS,
            memory_mb: NODE_MEMORY_MB / (1 + u64::from(self.x % 4)),
            tasks: 1,
            whole_node: self.x.is_multiple_of(16),
            shared: self.x.is_multiple_of(5),
            gres: self.takes(),
        };
        let placements = names.into_iter().take(count).map(placement).collect();
        let partition =
            known.map_or_else(|| PartitionName::from("main"), |job| job.partition.clone());
        Start { job, attempt, partition, placements, time_limit: None }
    }

    /// A start, in some cases with cores that may be in use.
    fn schedule_command(self, at: Time, cluster: &Cluster) -> Command {
        let start = self.start(cluster);
        let reasons = vec![(start.job, Reason::Resources)];
        if self.kind < 7 || cluster.version() < CLUSTER_VERSION_SHAPES {
            return Operation::schedule(vec![start], reasons).at(at);
        }
        let core = |nth: u32| ((u32::from(self.job) + nth) % NODE_CPUS) as usize;
        let chosen = |part: &Placement| Chosen {
            cores: (0..part.cpus).map(core).collect(),
            gres: Vec::new(),
        };
        let selected = vec![start.placements.iter().map(chosen).collect()];
        Operation::Schedule { starts: vec![start], selected, reasons, submission: None }.at(at)
    }

    /// Generic resources of a placement: mostly none, sometimes of both types, sometimes too many.
    fn takes(self) -> Vec<GresGrant> {
        let take = |kind: &str, count: u64| GresGrant {
            name: String::from("gpu"),
            kind: Some(kind.into()),
            count,
        };
        match self.x % 8 {
            0 | 1 => vec![take("a", u64::from(self.x % 3))],
            2 => vec![take("a", 1), take("b", 1)],
            3 => vec![take("a", 1), take("a", 1)],
            4 => vec![take("c", 1)],
            _ => Vec::new(),
        }
    }

    fn command(self, fixture: &Fixture) -> Command {
        let at = fixture.now;
        let (job, attempt) = self.job(&fixture.cluster);
        let node = self.node();
        match self.kind {
            0..=3 => {
                let key = self.x.is_multiple_of(4).then_some(RequestKey([self.job; 16]));
                let spec = Box::new(self.submission());
                Operation::submit(key, self.by(), spec).at(at)
            }
            4..=8 => self.schedule_command(at, &fixture.cluster),
            9..=10 => Operation::LaunchConfirmed { job, attempt, node }.at(at),
            11 => {
                let errno = [4022, 4008, 4010][self.x as usize % 3];
                Operation::LaunchFailed { job, attempt, node, errno }.at(at)
            }
            12..=13 => {
                let end = BatchEnd {
                    job,
                    attempt,
                    node,
                    status: u32::from(self.x),
                    errno: u32::from(self.x % 5 == 4) * 4010,
                    out_of_memory: self.x == 77,
                    node_restarted: self.x % 8 == 3,
                };
                Operation::batch_complete(end).at(at)
            }
            14..=17 => {
                let rc = u32::from(self.x == 9);
                Operation::EpilogComplete { job, attempt, node, rc }.at(at)
            }
            18 => {
                let signal = if self.x < 200 { 9 } else { 10 };
                Operation::Kill { job, by: self.by(), signal, flags: 0 }.at(at)
            }
            19 => {
                let hold = self.x.is_multiple_of(3);
                let flags = RequeueFlags { hold, ..RequeueFlags::default() };
                Operation::Requeue { job, by: self.by(), flags }.at(at)
            }
            20 => self.node_command(at, node, &fixture.cluster),
            21 => Operation::NodeDown { node, cause: DownCause::Silence }.at(at),
            22 => self.operator_command(at, node),
            23 => self.update_command(at, job),
            24 => self.configuration(at),
            26..=33 => self.step_command(at, job, attempt),
            38..=45 => self.power_command(at, node, fixture),
            50 => Operation::OfCluster { act: ClusterAct::Finalize(FORMAT_VERSION) }.at(at),
            46..=49 => self.preemption_command(at, (job, attempt), fixture),
            37 => Operation::Top { by: self.by(), jobs: vec![job, JobId(7)] }.at(at),
            34 | 35 => Operation::Suspend { job, by: ROOT, resume: self.kind == 35 }.at(at),
            36 => {
                let last = fixture.cluster.job(job).and_then(|job| job.suspension.as_ref());
                let sequence = last.map_or(1, |last| last.sequence) - u32::from(self.x > 200);
                Operation::SuspendConfirmed { job, attempt, node, sequence }.at(at)
            }
            _ => match self.x % 7 {
                5 | 6 => self.trigger_command(at, job, node, &fixture.cluster),
                0 => Operation::Purge.at(at),
                1 => Operation::TimeLimitReached { job, attempt }.at(at),
                4 => Operation::Warn { job, attempt }.at(at),
                2 => {
                    Operation::SignalDelivered { job, attempt, sequence: u32::from(self.node % 2) }
                        .at(Time::EPOCH)
                }
                _ => Operation::NodeNotResponding { node }.at(at),
            },
        }
    }

    /// A preemption or gang scheduling command.
    fn preemption_command(self, at: Time, one: (JobId, AttemptId), fixture: &Fixture) -> Command {
        let holding = fixture.cluster.holding().map(|job| (job.id, job.attempt));
        let (odd, even): (Vec<_>, Vec<_>) =
            holding.partition(|(job, _)| (job.0 + u32::from(self.node)) % 2 == 1);
        match self.kind {
            46 => {
                let waiting = fixture.cluster.pending().nth(usize::from(self.node % 3));
                let (job, attempt) = waiting.map_or(one, |job| (job.id, job.attempt));
                let partition = if self.x > 128 { "main" } else { "short" };
                Operation::Preempt { job, attempt, partition: partition.into(), victims: odd }
                    .at(at)
            }
            47 => Operation::RotateTimeSlices { stop: odd, go: even }.at(at),
            48 => Operation::RotateTimeSlices { stop: vec![one], go: Vec::new() }.at(at),
            _ => Operation::RotateTimeSlices { stop: Vec::new(), go: vec![one] }.at(at),
        }
    }

    /// A reboot or power saving command, usually one that is due.
    fn power_command(self, at: Time, node: NodeName, fixture: &Fixture) -> Command {
        let due = fixture.cluster.power_due(at);
        let reported = fixture.cluster.power_orders();
        match (self.kind, due.into_iter().next(), reported.into_iter().next()) {
            (38..=41, Some((step, nodes)), _) => Operation::Power { step, nodes }.at(at),
            (42, _, Some(Order::Power { program, since, nodes })) => {
                Operation::PowerProgramRan { program, since, nodes }.at(at)
            }
            (43, ..) => {
                let next_state = [None, Some(1), Some(1 << 8)][usize::from(self.x % 3)];
                let asap = self.x > 128;
                Operation::Reboot { node, by: ROOT, asap, next_state, reason: None }.at(at)
            }
            (44, ..) => {
                let steps = [PowerStep::Suspend, PowerStep::Resume, PowerStep::Late];
                Operation::Power { step: steps[usize::from(self.x % 3)], nodes: vec![node] }.at(at)
            }
            _ => {
                let states = [
                    NodeStateChange::PowerUp,
                    NodeStateChange::PowerDown,
                    NodeStateChange::PowerDownAsap,
                    NodeStateChange::PowerDownForce,
                    NodeStateChange::RebootCancel,
                ];
                let state = Some(states[usize::from(self.x) % states.len()]);
                let changes = NodeChanges { state, ..NodeChanges::default() };
                Operation::UpdateNode { node, by: ROOT, changes: Box::new(changes) }.at(at)
            }
        }
    }

    /// An allocation or step command.
    fn step_command(self, at: Time, job: JobId, attempt: AttemptId) -> Command {
        let step = u32::from(self.node % 4);
        match self.kind {
            26 => {
                let spec = Box::new(JobSpec { batch: None, ..self.submission() });
                let client = Box::new(AllocClient {
                    host: String::from("login"),
                    allocation_port: u16::from(self.x % 2),
                    message_port: u16::from(self.x % 3),
                    release: 0x2d00,
                });
                Operation::Allocate { key: None, by: self.by(), spec, client, clusters: None }
                    .at(at)
            }
            27..=29 => {
                let tasks = u32::from(self.x % 5);
                let flags = [0, 8, 64, 4, 16, 8 | 64][usize::from(self.node % 6)];
                let key = self.x.is_multiple_of(9).then_some(RequestKey([self.node; 16]));
                let spec = Box::new(StepSpec {
                    nodes_min: (!self.x.is_multiple_of(3)).then(|| u32::from(self.x % 3)),
                    cpus: tasks * u32::from(self.x % 2 + 1),
                    tasks,
                    memory: (self.x > 128).then(|| Memory::PerNode(u64::from(self.x) * 4)),
                    flags,
                    distribution: u32::from(self.node % 5),
                    time_limit: (self.x > 200).then_some(Limit::Max(1)),
                    ..StepSpec::default()
                });
                let options = Box::new(crate::shape::step::StepOptions {
                    cpus_per_task: u16::from(self.x % 2 + 1),
                    ..Default::default()
                });
                // Steps of both kinds share a job across the finalization of version 20.
                match self.x % 7 {
                    0..=2 => {
                        Operation::PlaceStep { job, key, spec, options: None, launch: None }.at(at)
                    }
                    _ => Operation::PlaceStep {
                        job,
                        key,
                        spec,
                        options: Some(options),
                        launch: None,
                    }
                    .at(at),
                }
            }
            30 => {
                let (first, last) = (u32::from(self.x % 2), u32::from(self.x % 3));
                let (range, status) = ((first, last), u32::from(self.x));
                Operation::StepPartEnded { job, attempt, step, range, status, usage: None }.at(at)
            }
            31 => match self.x % 3 {
                0 => Operation::SignalStep { job, step, signal: 9, flags: 0, killer: None }.at(at),
                1 => Operation::StepSignalDelivered { job, attempt, step, sequence: 0 }
                    .at(Time::EPOCH),
                _ => Operation::StepTimeLimitReached { job, attempt, step }.at(at),
            },
            32 => {
                let news =
                    if self.x > 100 { AllocationNotice::Allocated } else { AllocationNotice::Over };
                Operation::NoticeDelivered { job, attempt, news }.at(at)
            }
            _ => Operation::AllocationOver { job, by: self.by(), status: u32::from(self.x) }.at(at),
        }
    }

    /// A trigger, burst buffer, prolog or epilog command.
    fn trigger_command(self, at: Time, job: JobId, node: NodeName, cluster: &Cluster) -> Command {
        if self.job.is_multiple_of(5) {
            let done = BurstAct::Done {
                turn: u32::from(self.node % 4),
                error: self.node.is_multiple_of(9).then(|| String::from("bad")),
                environment: Vec::new(),
            };
            let act = if self.x % 7 == 6 { BurstAct::Begin } else { done };
            return Operation::OfBurst { job, act: Box::new(act) }.at(at);
        }
        if self.job % 5 == 1 {
            let attempt = self.job(cluster).1;
            let program = match self.node % 3 {
                0 => JobProgram::Epilog,
                _ => JobProgram::Prolog,
            };
            if self.x.is_multiple_of(2) {
                let errno = if self.x.is_multiple_of(6) { 4022 } else { 0 };
                return Operation::NodePrepared { job, attempt, node, errno }.at(at);
            }
            let failed = self.x.is_multiple_of(5);
            return Operation::ProgramRan { job, attempt, program, failed }.at(at);
        }
        if self.x % 7 == 6 {
            let silent = (1..4).filter(|id| self.job >> id & 1 == 1).collect();
            let act = match self.job % 4 {
                0 => TriggerAct::Silent(silent),
                1 => TriggerAct::Leads(u32::from(self.node % 3)),
                _ => TriggerAct::Judge,
            };
            return Operation::OfTriggers { act: Box::new(act) }.at(at);
        }
        let of = match self.node % 4 {
            0 => Watched::Job(job),
            1 => Watched::Nodes(vec![node]),
            2 => Watched::Controllers,
            _ => Watched::Nodes(Vec::new()),
        };
        let trigger = Trigger {
            of,
            events: u32::from(self.job) << 1 | u32::from(self.node & 1),
            offset_s: i32::from(self.node % 8) - 4,
            permanent: self.job.is_multiple_of(3),
            uid: 0,
            gid: 0,
            program: String::from("/bin/true"),
            is_by_sluid: false,
        };
        Operation::OfTriggers { act: Box::new(TriggerAct::Set(trigger)) }.at(at)
    }

    fn node_command(self, at: Time, node: NodeName, cluster: &Cluster) -> Command {
        let attempts = cluster.jobs_on(&node).map(|job| (job.id, job.attempt));
        let running = attempts.filter(|_| self.x % 4 != 1).collect();
        let reported = cluster.node(&node).and_then(|node| node.power.boot_asked);
        let reported = reported.filter(|_| self.x.is_multiple_of(2));
        let boot = reported.or(Some(Time::from_secs(1_000 + i64::from(self.x / 64) * 1_000)));
        let gres = (!self.x.is_multiple_of(3)).then(|| String::from("gpu:a:3(IDX),gpu:b:1"));
        let facts = NodeFacts { boot, daemon_start: boot, gres, ..facts() };
        Operation::NodeRegistered { node, facts: Box::new(facts), running, features: None }.at(at)
    }

    fn operator_command(self, at: Time, node: NodeName) -> Command {
        let states = [
            NodeStateChange::Down,
            NodeStateChange::Drain,
            NodeStateChange::Resume,
            NodeStateChange::Resume,
            NodeStateChange::Idle,
            NodeStateChange::Undrain,
            NodeStateChange::Fail,
            NodeStateChange::Future,
        ];
        let state = Some(states[self.x as usize % states.len()]);
        let changes = NodeChanges { state, ..NodeChanges::default() };
        Operation::UpdateNode { node, by: ROOT, changes: Box::new(changes) }.at(at)
    }

    fn update_command(self, at: Time, job: JobId) -> Command {
        let priority = match self.x % 5 {
            0 | 1 => Some(PriorityChange::Hold { as_user: self.x > 128 }),
            2 | 3 => Some(PriorityChange::Release),
            _ => Some(PriorityChange::Set(u32::from(self.node))),
        };
        let time_limit = (self.node > 200).then_some(Limit::Max(u32::from(self.x)));
        let changes = JobChanges { priority, time_limit, ..JobChanges::default() };
        Operation::update(job, self.by(), Box::new(changes)).at(at)
    }

    fn configuration(self, at: Time) -> Command {
        let mut config = config(NODES - u32::from(self.x % 4 == 1));
        if self.x % 4 == 2 {
            config.partitions.pop();
        }
        if self.x % 4 == 3 {
            config.nodes[0].cpus = 1 + u32::from(self.node % 4);
        }
        let gres =
            (!self.node.is_multiple_of(4)).then(|| format!("gpu:a:{},gpu:b:1", self.node % 4));
        config.nodes.iter_mut().for_each(|node| node.gres = gres.clone());
        config.settings.licenses = vec![("a".into(), u32::from(self.node % 5)), ("b".into(), 1)];
        config.settings.power.saves = self.x > 64;
        config.settings.power.suspend_time_s = Limit::Max(u32::from(self.node));
        config.settings.programs = ProgramRules {
            prolog: self.x.is_multiple_of(3),
            epilog: self.node.is_multiple_of(2),
            node_flags: u16::from(self.x & 0x7f),
            ..Default::default()
        };
        config.settings.return_to_service = match self.node % 3 {
            0 => ReturnToService::ByHand,
            1 => ReturnToService::AfterSilence,
            _ => ReturnToService::Always,
        };
        let modes = [PreemptMode::Suspend, PreemptMode::Cancel, PreemptMode::Requeue];
        config.settings.preemption = Preemption {
            kind: if self.x > 40 { PreemptType::Partition } else { PreemptType::None },
            mode: modes.get(usize::from(self.job % 4)).copied(),
            gang: !self.job.is_multiple_of(3),
            ..Preemption::default()
        };
        for (nth, partition) in (0..).zip(&mut config.partitions) {
            partition.priority_tier = 1 + nth;
            if self.node.is_multiple_of(2) {
                partition.over_subscribe = OverSubscribe::Force(u16::from(self.node % 3) + 1);
            }
        }
        Operation::configure(Box::new(config)).at(at)
    }
}

/// Checks properties that depend on the command history.
#[derive(Default)]
struct Oracle {
    confirmed: BTreeSet<(JobId, AttemptId, NodeName)>,
    attempts: BTreeMap<JobId, AttemptId>,
}

impl Oracle {
    /// Checks one command, given the states before and after.
    fn check(&mut self, before: &Cluster, command: &Command, applied: &Applied, after: &Cluster) {
        if matches!(applied.reply, Reply::Refused(_) | Reply::Stale) {
            assert!(before == after, "{:?} changed something: {command:?}", applied.reply);
            assert_eq!(applied.events, [], "a no-op emitted events");
        }
        self.learn(command, before, after);
        for job in after.jobs() {
            self.check_attempt(before.job(job.id), job);
            check_terminal(before.job(job.id), job, command);
        }
        check_events(before, after, &applied.events);
        check_licenses(before, after, command);
        check_devices(after);
    }

    fn learn(&mut self, command: &Command, before: &Cluster, after: &Cluster) {
        if let Operation::EpilogComplete { job, attempt, node, .. } = &command.operation {
            self.confirmed.insert((*job, *attempt, node.clone()));
        }
        // A CONFIGURING job was never launched.
        for job in before.jobs().filter(|job| job.flags.has(JobFlags::CONFIGURING)) {
            let shares = job.allocation.iter().flat_map(|all| &all.shares);
            let shares = shares.map(|share| (job.id, job.attempt, share.node.clone()));
            self.confirmed.extend(shares);
        }
        // An operator's DOWN counts as confirmation for a node that is not responding.
        for cluster in [before, after] {
            for node in cluster.nodes().filter(|node| node.is_answered_for()) {
                for job in before.jobs_on(&node.conf.name).chain(after.jobs_on(&node.conf.name)) {
                    self.confirmed.insert((job.id, job.attempt, node.conf.name.clone()));
                }
            }
        }
    }

    /// Checks that nodes are freed, and a new attempt begins, only after confirmation.
    fn check_attempt(&mut self, before: Option<&Job>, after: &Job) {
        let last = self.attempts.insert(after.id, after.attempt);
        assert!(last.is_none_or(|last| last <= after.attempt), "attempt ID decreased");
        let Some(before) = before else { return };
        let Some(allocation) = &before.allocation else { return };
        for share in &allocation.shares {
            let there = after.allocation.as_ref().and_then(|all| all.share(&share.node));
            let gone = there.is_none_or(|share| share.state == NodeAllocationState::Freed);
            if gone || before.attempt != after.attempt {
                let key = (before.id, before.attempt, share.node.clone());
                assert!(self.confirmed.contains(&key), "{key:?} was freed without confirmation");
            }
        }
    }
}

/// Checks that no device is allocated twice and that no job has more devices than its GRES count.
fn check_devices(cluster: &Cluster) {
    let mut held = BTreeSet::new();
    let shares = cluster.jobs().filter_map(|job| job.allocation.as_ref());
    for share in shares.flat_map(|all| &all.shares).filter(|share| share.is_open()) {
        for gres in &share.gres {
            assert!(gres.devices.len() as u64 <= gres.count, "{gres:?}");
            for device in &gres.devices {
                let place = (&share.node, &gres.name, &gres.kind, *device);
                assert!(held.insert(place), "{place:?} is held twice");
            }
        }
    }
}

fn check_licenses(before: &Cluster, after: &Cluster, command: &Command) {
    if matches!(&command.operation, Operation::Configure { .. }) {
        return;
    }
    for (was, is) in before.licenses().zip(after.licenses()) {
        assert!(is.used <= is.total.max(was.used), "{is:?} after {was:?}");
    }
}

/// Checks that a terminal state changes only through a requeue.
fn check_terminal(before: Option<&Job>, after: &Job, command: &Command) {
    let Some(before) = before.filter(|before| before.base.is_terminal()) else { return };
    if matches!(&command.operation, Operation::Requeue { .. }) {
        return;
    }
    assert_eq!((before.base, before.end), (after.base, after.end), "an end was changed");
}

/// Checks that every changed job and node is named by an event.
fn check_events(before: &Cluster, after: &Cluster, events: &[Event]) {
    let ids: BTreeSet<JobId> = before.jobs().chain(after.jobs()).map(|job| job.id).collect();
    for id in ids {
        if before.job(id) != after.job(id) {
            assert!(events.iter().any(|event| names_job(event, id)), "job {id} changed silently");
        }
    }
    let names: BTreeSet<NodeName> =
        before.nodes().chain(after.nodes()).map(|node| node.conf.name.clone()).collect();
    for name in names {
        let look = |cluster: &Cluster| {
            let node = cluster.node(&name).cloned();
            (node.map(|node| (cluster.node_state_number(&node), node)), cluster.node_use(&name))
        };
        if look(before) != look(after) {
            let named = |event: &Event| match event {
                Event::NodeChanged(node) | Event::NodeRemoved(node) => *node == name,
                Event::Configured => true,
                _ => false,
            };
            assert!(events.iter().any(named), "node {name} changed silently");
        }
    }
}

#[test]
fn many_nodes_come_in_the_order_of_the_configuration() {
    let cluster = Fixture::new(120).cluster;
    let names = cluster.nodes().map(|node| node.conf.name.to_string());
    assert!(names.eq((1..=120).map(|at| format!("n{at}"))));
    let partition = cluster.partition_default().unwrap().conf.name.as_str();
    assert_eq!(cluster.largest_node_cpus(partition), Some(NODE_CPUS));
}

proptest! {
    #![proptest_config(ProptestConfig {
        failure_persistence: None, ..ProptestConfig::default()
    })]

    /// The properties below draw the same sequences, so only this one checks after every command.
    #[test]
    fn invariants_hold_for_random_commands(version in version(), steps in steps()) {
        let mut fixture = Fixture::at(version, NODES);
        let mut oracle = Oracle::default();
        for step in steps {
            let before = fixture.cluster.clone();
            let command = step.command(&fixture);
            let applied = fixture.apply(&command);
            oracle.check(&before, &command, &applied, &fixture.cluster);
            fixture.passes(u64::from(step.x));
        }
    }

    #[test]
    fn replicas_agree_across_a_restart(
        version in version(), steps in steps(), restart in 0usize..120,
    ) {
        let mut fixture = Fixture::at(version, NODES);
        let mut other = fixture.cluster.clone();
        for (at, step) in steps.into_iter().enumerate() {
            let bytes = step.command(&fixture).encode();
            let command = Command::decode(&bytes).expect("what was encoded decodes");
            prop_assert_eq!(&command.encode(), &bytes);
            if at == restart {
                other = Cluster::restore(&other.snapshot()).expect("a snapshot restores");
            }
            prop_assert_eq!(fixture.cluster.apply(&command), other.apply(&command));
            fixture.passes(u64::from(step.x));
        }
        prop_assert_eq!(other.check(), Ok(()));
        prop_assert!(fixture.cluster == other);
        prop_assert_eq!(fixture.cluster.snapshot(), other.snapshot());
    }

    #[test]
    fn earlier_versions_stay_unchanged_and_tell_the_changes(version in version(), steps in steps()) {
        let mut fixture = Fixture::at(version, NODES);
        let mut versions = Vec::new();
        for (at, step) in steps.iter().enumerate() {
            if at % 40 == 0 {
                // More jobs than one leaf of the tree holds.
                let submit = Operation::submit(None, ALICE, spec().into()).at(fixture.now);
                (0..20).for_each(|_| _ = fixture.cluster.apply(&submit));
                versions.push((fixture.cluster.clone(), fixture.cluster.snapshot()));
            }
            let command = step.command(&fixture);
            fixture.cluster.apply(&command);
        }
        let newest = &fixture.cluster;
        for (older, bytes) in &versions {
            prop_assert_eq!(&older.snapshot(), bytes);
            prop_assert_eq!(older.check(), Ok(()));
            let ids: BTreeSet<JobId> = older.jobs().chain(newest.jobs()).map(|job| job.id).collect();
            let changed = ids.into_iter().filter(|id| older.job(*id) != newest.job(*id));
            prop_assert!(newest.jobs_changed_since(older).eq(changed));
            let owned = older.jobs().filter(|job| job.spec.uid == ALICE.uid);
            prop_assert!(older.jobs_of_user(ALICE.uid).eq(owned));
        }
    }

    #[test]
    fn confirming_all_orders_frees_all_resources(version in version(), steps in steps()) {
        let mut fixture = Fixture::at(version, NODES);
        for step in steps {
            let command = step.command(&fixture);
            fixture.cluster.apply(&command);
            fixture.passes(u64::from(step.x));
        }
        drain(&mut fixture);
        for job in fixture.cluster.jobs() {
            prop_assert!(job.is_finished() || job.is_startable(), "{:?}", job);
        }
        prop_assert_eq!(fixture.cluster.outstanding().count(), 0);
        prop_assert!(fixture.cluster.nodes().all(|node| fixture.cluster.node_use(&node.conf.name).jobs == 0));
    }

    #[test]
    fn damaged_bytes_are_an_error_and_never_a_panic(
        version in version(), steps in steps(), at in any::<prop::sample::Index>(), flip in 1u8..,
    ) {
        let fixture = Fixture::at(version, NODES);
        let mut bytes = steps[0].command(&fixture).encode();
        prop_assert!(Command::decode(&bytes[..at.index(bytes.len())]).is_err());
        let place = at.index(bytes.len());
        bytes[place] ^= flip;
        if let Ok(command) = Command::decode(&bytes) {
            let mut fixture = fixture;
            fixture.apply(&command);
        }
    }
}

/// Confirms all orders and cancels running jobs until none remain. A job's mail takes one round per
/// message.
fn drain(fixture: &mut Fixture) {
    for _round in 0..4 + crate::services::mail::MAIL_QUEUE_MAX {
        let orders: Vec<Order> = fixture.cluster.outstanding().collect();
        let at = fixture.now;
        for order in orders {
            let command = match order {
                Order::Launch { job, attempt, node } => {
                    Operation::LaunchConfirmed { job, attempt, node }.at(at)
                }
                Order::Terminate { job, attempt, node, .. }
                | Order::EndOrphan { job, attempt, node } => {
                    Operation::EpilogComplete { job, attempt, node, rc: 0 }.at(at)
                }
                Order::Signal { job, attempt, sequence, .. } => {
                    Operation::SignalDelivered { job, attempt, sequence }.at(Time::EPOCH)
                }
                Order::Tell { job, attempt, news } => {
                    Operation::NoticeDelivered { job, attempt, news }.at(at)
                }
                Order::SignalStep { job, attempt, step, sequence, .. } => {
                    Operation::StepSignalDelivered { job, attempt, step, sequence }.at(Time::EPOCH)
                }
                Order::Burst { job, turn } => {
                    let (error, environment) = (None, Vec::new());
                    let act = Box::new(BurstAct::Done { turn, error, environment });
                    Operation::OfBurst { job, act }.at(at)
                }
                Order::Program { job, attempt, program } => {
                    Operation::ProgramRan { job, attempt, program, failed: false }.at(at)
                }
                Order::Prepare { job, attempt, node } => {
                    Operation::NodePrepared { job, attempt, node, errno: 0 }.at(at)
                }
                Order::Trigger { run } => {
                    Operation::OfTriggers { act: Box::new(TriggerAct::Ran(run)) }.at(at)
                }
                Order::Mail { job, kind, written } => {
                    Operation::MailSent { job, kind, written }.at(at)
                }
                Order::Power { program, since, nodes } => {
                    Operation::PowerProgramRan { program, since, nodes }.at(at)
                }
                Order::Suspend { job, attempt, node, sequence, .. } => {
                    Operation::SuspendConfirmed { job, attempt, node, sequence }.at(at)
                }
            };
            fixture.apply(&command);
        }
        use crate::JobBase::{Running, Suspended};
        let runs = |job: &&Job| matches!(job.base, Running | Suspended);
        let running: Vec<JobId> =
            fixture.cluster.holding().filter(runs).map(|job| job.id).collect();
        for job in running {
            assert_eq!(fixture.cancels(job, ROOT), Reply::Done);
        }
    }
}
