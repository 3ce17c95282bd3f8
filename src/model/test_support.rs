//! Test fixture: a small cluster whose invariants are checked after every command.

use std::sync::Arc;

use flurm_base::{AttemptId, JobId, RequestKey, Span, Time};

use crate::shape::step::StepOptions;
use crate::{
    Actor, Applied, Batch, BatchEnd, CLUSTER_VERSION_SHAPES, Cluster, ClusterAct, Command, Config,
    Event, FORMAT_VERSION, Job, JobChanges, JobSpec, Limit, Memory, NodeChanges, NodeConf,
    NodeFacts, NodeName, NodeStateChange, Operation, PartitionConf, PartitionName, Placement,
    PriorityChange, Refusal, Reply, RequeueFlags, Settings, Size, Start, StepSpec, job_spec,
};

pub(crate) const ROOT: Actor = Actor { uid: 0, privileged: true };
pub(crate) const ALICE: Actor = Actor { uid: 1000, privileged: false };
/// The last version that places jobs and steps by the rules of release 0.2.0, and the newest.
pub(crate) const SHAPE_VERSIONS: [u8; 2] = [CLUSTER_VERSION_SHAPES - 1, FORMAT_VERSION];
pub(crate) const NODE_CPUS: u32 = 4;
pub(crate) const NODE_MEMORY_MB: u64 = 4_000;

/// A cluster and a manual clock.
#[derive(Clone)]
pub(crate) struct Fixture {
    pub(crate) cluster: Cluster,
    pub(crate) now: Time,
}

/// `n1` to `n<count>`, with partition `main` (default, at most two hours) over all of them and
/// `short` (at most ten minutes, two nodes) over the first two.
pub(crate) fn config(count: u32) -> Config {
    let mut config = golden_config(count);
    config.settings.revised_job_control = true;
    config.settings.accounting.source = crate::AssociationSource::None;
    config
}

/// Like [`config`], with the defaults that keep the rules of release 0.1.0. Its bytes are recorded.
pub(crate) fn golden_config(count: u32) -> Config {
    let node = |number: u32| NodeConf {
        name: NodeName::from(format!("n{number}")),
        cpus: NODE_CPUS,
        cores_per_socket: 4,
        real_memory_mb: NODE_MEMORY_MB,
        ..NodeConf::default()
    };
    let nodes: Vec<NodeConf> = (1..=count).map(node).collect();
    let names: Vec<NodeName> = nodes.iter().map(|node| node.name.clone()).collect();
    let main = PartitionConf {
        name: PartitionName::from("main"),
        nodes: names.clone(),
        is_default: true,
        time_max: Limit::Max(120),
        time_default: Some(Limit::Max(60)),
        ..PartitionConf::default()
    };
    let short = PartitionConf {
        name: PartitionName::from("short"),
        nodes: names.into_iter().take(2).collect(),
        time_max: Limit::Max(10),
        nodes_max: Limit::Max(2),
        ..PartitionConf::default()
    };
    let settings = Settings { slurm_uid: 64030, ..Settings::default() };
    Config { settings, nodes, partitions: vec![main, short], by_order: false }
}

/// A batch job of one CPU.
pub(crate) fn spec() -> JobSpec {
    let batch = Batch { script: String::from("#!/bin/sh\ntrue\n"), ..Batch::default() };
    job_spec! {
        name: String::from("test"),
        uid: ALICE.uid,
        gid: 1000,
        batch: Some(Arc::new(batch)),
        size: Size { memory: Some(Memory::PerNode(1_000)), ..Size::default() },
        ..JobSpec::default()
    }
}

pub(crate) fn facts() -> NodeFacts {
    NodeFacts {
        cpus: NODE_CPUS,
        boards: 1,
        sockets: 1,
        cores_per_socket: 4,
        threads_per_core: 1,
        real_memory_mb: NODE_MEMORY_MB,
        boot: Some(Time::from_secs(1_000)),
        daemon_start: Some(Time::from_secs(2_000)),
        ..NodeFacts::default()
    }
}

pub(crate) fn name(text: &str) -> NodeName {
    NodeName::from(text)
}

impl Fixture {
    /// At the newest cluster version, configured, all nodes registered.
    pub(crate) fn new(nodes: u32) -> Self {
        Self::at(FORMAT_VERSION, nodes)
    }

    /// Like [`Self::new`], for a test of an earlier version's rules or bytes, or of an upgrade.
    pub(crate) fn at(version: u8, nodes: u32) -> Self {
        Self::configured(version, config(nodes))
    }

    /// The cluster from which the golden snapshots were made.
    pub(crate) fn golden() -> Self {
        Self::configured(crate::CLUSTER_VERSION_FIRST, golden_config(2))
    }

    fn configured(version: u8, config: Config) -> Self {
        let mut fixture = Self::unconfigured(version, Time::from_secs(1_000_000));
        let nodes = config.nodes.len();
        fixture.configure(config);
        for number in 1..=nodes {
            fixture.registers(&format!("n{number}"), &[]);
        }
        fixture
    }

    pub(crate) fn unconfigured(version: u8, now: Time) -> Self {
        let mut fixture = Self { cluster: Cluster::default(), now };
        if version != fixture.cluster.version() {
            fixture.finalize(version);
        }
        fixture
    }

    /// Raises the cluster version.
    pub(crate) fn finalize(&mut self, version: u8) {
        let command = Operation::OfCluster { act: ClusterAct::Finalize(version) }.at(self.now);
        assert_eq!(self.apply(&command).reply, Reply::Done);
    }

    /// Creates a step with the command that the controller proposes at this cluster version.
    pub(crate) fn create_step(&mut self, job: JobId, spec: StepSpec) -> Reply {
        match self.step_command(job, None, spec) {
            Ok(command) => self.apply(&command).reply,
            Err(refusal) => Reply::Refused(refusal),
        }
    }

    pub(crate) fn step_command(
        &self,
        job: JobId,
        key: Option<RequestKey>,
        spec: StepSpec,
    ) -> Result<Command, Refusal> {
        let (at, mut spec) = (self.now, Box::new(spec));
        if self.cluster.version() < CLUSTER_VERSION_SHAPES {
            return Ok(Operation::PlaceStep { job, key, spec, options: None, launch: None }.at(at));
        }
        let plane_size = Some(spec.plane_size).filter(|size| *size > 0);
        let mut options = Box::new(StepOptions { plane_size, ..StepOptions::default() });
        self.cluster.resolve_step(self.job(job), &mut spec, &mut options)?;
        Ok(Operation::PlaceStep { job, key, spec, options: Some(options), launch: None }.at(at))
    }

    /// Applies a command and checks the invariants.
    pub(crate) fn apply(&mut self, command: &Command) -> Applied {
        let applied = self.cluster.apply(command);
        let verdict = self.cluster.check();
        assert_eq!(verdict, Ok(()), "after {command:?}");
        applied
    }

    pub(crate) fn passes(&mut self, seconds: u64) {
        self.now = self.now + Span::secs(seconds);
    }

    pub(crate) fn configure(&mut self, config: Config) -> Reply {
        let at = self.now;
        self.apply(&Operation::configure(Box::new(config)).at(at)).reply
    }

    pub(crate) fn try_submit(&mut self, spec: JobSpec) -> Result<JobId, Refusal> {
        self.submit_with(None, ALICE, spec)
    }

    pub(crate) fn submit_with(
        &mut self,
        key: Option<RequestKey>,
        by: Actor,
        spec: JobSpec,
    ) -> Result<JobId, Refusal> {
        let at = self.now;
        match self.apply(&Operation::submit(key, by, Box::new(spec)).at(at)).reply {
            Reply::Submitted { job, .. } => Ok(job),
            Reply::Refused(refusal) => Err(refusal),
            other => panic!("a submission was answered with {other:?}"),
        }
    }

    pub(crate) fn submits(&mut self) -> JobId {
        self.try_submit(spec()).expect("a plain job is accepted")
    }

    pub(crate) fn job(&self, id: JobId) -> &Job {
        self.cluster.job(id).expect("the job exists")
    }

    pub(crate) fn attempt(&self, id: JobId) -> AttemptId {
        self.job(id).attempt
    }

    pub(crate) fn start_of(&self, id: JobId, nodes: &[&str]) -> Start {
        let placement = |node: &&str| Placement {
            node: name(node),
            cpus: 1,
            memory_mb: 1_000,
            tasks: 1,
            whole_node: false,
            shared: false,
            gres: Vec::new(),
        };
        let placements = nodes.iter().map(placement).collect();
        let partition = self.job(id).partition.clone();
        let attempt = self.attempt(id);
        Start { job: id, attempt, partition, placements, time_limit: None }
    }

    pub(crate) fn schedule(&mut self, starts: Vec<Start>) -> Reply {
        let at = self.now;
        self.apply(&Operation::schedule(starts, Vec::new()).at(at)).reply
    }

    pub(crate) fn starts(&mut self, id: JobId, nodes: &[&str]) {
        let start = self.start_of(id, nodes);
        let reply = self.schedule(vec![start]);
        let Reply::Scheduled { started, refused } = reply else { panic!("{reply:?}") };
        assert_eq!((started.len(), refused), (1, Vec::new()));
    }

    pub(crate) fn launches(&mut self, id: JobId, node: &str) -> Reply {
        let (at, attempt, node) = (self.now, self.attempt(id), name(node));
        self.apply(&Operation::LaunchConfirmed { job: id, attempt, node }.at(at)).reply
    }

    pub(crate) fn runs(&mut self, node: &str) -> JobId {
        let id = self.submits();
        self.starts(id, &[node]);
        assert_eq!(self.launches(id, node), Reply::Done);
        id
    }

    pub(crate) fn ends(&mut self, id: JobId, node: &str, status: u32) -> Reply {
        let end = self.end_of(id, node, status);
        self.apply(&Operation::batch_complete(end).at(self.now)).reply
    }

    pub(crate) fn end_of(&self, id: JobId, node: &str, status: u32) -> BatchEnd {
        BatchEnd {
            job: id,
            attempt: self.attempt(id),
            node: name(node),
            status,
            errno: 0,
            out_of_memory: false,
            node_restarted: false,
        }
    }

    pub(crate) fn epilog(&mut self, id: JobId, node: &str) -> Applied {
        let attempt = self.attempt(id);
        self.epilog_of(id, attempt, node)
    }

    pub(crate) fn epilog_of(&mut self, job: JobId, attempt: AttemptId, node: &str) -> Applied {
        let (at, node) = (self.now, name(node));
        self.apply(&Operation::EpilogComplete { job, attempt, node, rc: 0 }.at(at))
    }

    pub(crate) fn cancels(&mut self, job: JobId, by: Actor) -> Reply {
        let at = self.now;
        self.apply(&Operation::Kill { job, by, signal: 9, flags: 0 }.at(at)).reply
    }

    pub(crate) fn suspends(&mut self, job: JobId) -> Reply {
        let at = self.now;
        self.apply(&Operation::Suspend { job, by: ROOT, resume: false }.at(at)).reply
    }

    pub(crate) fn resumes(&mut self, job: JobId) -> Reply {
        let at = self.now;
        self.apply(&Operation::Suspend { job, by: ROOT, resume: true }.at(at)).reply
    }

    pub(crate) fn tops(&mut self, by: Actor, jobs: &[JobId]) -> Reply {
        let (at, jobs) = (self.now, jobs.to_vec());
        self.apply(&Operation::Top { by, jobs }.at(at)).reply
    }

    pub(crate) fn requeues(&mut self, job: JobId) -> Reply {
        let (at, flags) = (self.now, RequeueFlags::default());
        self.apply(&Operation::Requeue { job, by: ALICE, flags }.at(at)).reply
    }

    pub(crate) fn updates(&mut self, job: JobId, by: Actor, changes: JobChanges) -> Reply {
        let (at, changes) = (self.now, Box::new(changes));
        self.apply(&Operation::update(job, by, changes).at(at)).reply
    }

    pub(crate) fn holds(&mut self, job: JobId, by: Actor) -> Reply {
        let priority = Some(PriorityChange::Hold { as_user: false });
        self.updates(job, by, JobChanges { priority, ..JobChanges::default() })
    }

    pub(crate) fn releases(&mut self, job: JobId, by: Actor) -> Reply {
        let priority = Some(PriorityChange::Release);
        self.updates(job, by, JobChanges { priority, ..JobChanges::default() })
    }

    pub(crate) fn registers(&mut self, node: &str, running: &[(JobId, AttemptId)]) -> Reply {
        self.registers_with(node, facts(), running)
    }

    pub(crate) fn registers_with(
        &mut self,
        node: &str,
        facts: NodeFacts,
        running: &[(JobId, AttemptId)],
    ) -> Reply {
        let (at, node, facts) = (self.now, name(node), Box::new(facts));
        self.apply(
            &Operation::NodeRegistered { node, facts, running: running.to_vec(), features: None }
                .at(at),
        )
        .reply
    }

    pub(crate) fn times_out(&mut self, node: &str) {
        let (at, node) = (self.now, name(node));
        let cause = crate::DownCause::Silence;
        assert_eq!(self.apply(&Operation::NodeDown { node, cause }.at(at)).reply, Reply::Done);
    }

    pub(crate) fn operator(&mut self, node: &str, state: NodeStateChange) -> Reply {
        let (at, node) = (self.now, name(node));
        let reason = Some(String::from("by hand"));
        let changes = NodeChanges { state: Some(state), reason, ..NodeChanges::default() };
        self.apply(&Operation::UpdateNode { node, by: ROOT, changes: Box::new(changes) }.at(at))
            .reply
    }

    /// The job's base state, with its COMPLETING flag.
    pub(crate) fn state(&self, id: JobId) -> String {
        let job = self.job(id);
        let completing = job.flags.has(crate::JobFlags::COMPLETING);
        let flag = if completing { "+COMPLETING" } else { "" };
        format!("{:?}{flag}", job.base)
    }

    /// The outstanding orders as short strings.
    pub(crate) fn orders(&self) -> Vec<String> {
        let text = |order: crate::Order| match order {
            crate::Order::Launch { job, node, .. } => format!("launch {job} {node}"),
            crate::Order::Prepare { job, node, .. } => format!("prepare {job} {node}"),
            crate::Order::Terminate { job, node, cause, .. } => {
                format!("terminate {job} {node} {cause:?}")
            }
            crate::Order::EndOrphan { job, node, .. } => format!("end orphan {job} {node}"),
            crate::Order::Signal { job, signal, .. } => format!("signal {job} {signal}"),
            crate::Order::Tell { job, news, .. } => format!("notify {job} {news:?}"),
            crate::Order::SignalStep { job, step, signal, .. } => {
                format!("signal {job}.{step} {signal}")
            }
            crate::Order::Mail { job, kind, .. } => format!("mail {job} {kind}"),
            crate::Order::Burst { job, .. } => format!("burst {job}"),
            crate::Order::Program { job, program, .. } => format!("{program:?} {job}"),
            crate::Order::Trigger { run } => format!("trigger {run}"),
            crate::Order::Power { program, nodes, .. } => {
                format!("{program:?} {}", nodes.join(" "))
            }
            crate::Order::Suspend { job, node, resume: false, .. } => {
                format!("suspend {job} {node}")
            }
            crate::Order::Suspend { job, node, .. } => format!("resume {job} {node}"),
        };
        self.cluster.outstanding().map(text).collect()
    }
}

/// Whether an event is about a job.
pub(crate) fn names_job(event: &Event, job: JobId) -> bool {
    match event {
        Event::JobSubmitted(id) | Event::JobChanged(id) | Event::JobPurged(id) => *id == job,
        Event::JobStarted(id, _) | Event::JobEnding(id, _) => *id == job,
        Event::JobEnded(id, _) | Event::JobRequeued(id, _) => *id == job,
        Event::Configured | Event::NodeChanged(_) | Event::NodeRemoved(_) => false,
        Event::StepEnded(id, _) | Event::StepChanged(id, _) => *id == job,
        Event::JobSuspended(id, _) | Event::JobResumed(id, _) => *id == job,
        Event::BurstOver(id) => *id == job,
        Event::PartitionChanged(_) | Event::PartitionRemoved(_) => false,
    }
}

pub(crate) fn refused(reply: Reply) -> crate::Errno {
    match reply {
        Reply::Refused(refusal) => refusal.errno,
        other => panic!("not refused but {other:?}"),
    }
}
