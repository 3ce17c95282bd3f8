//! A leader without I/O whose nodes confirm every order. Each operation has a budget of work.

use std::hint::black_box;

use flurm_base::{JobId, Span, Time, work};
use flurm_conf::Conf;
use flurm_ctld::{
    Action, Diagnostics, Expected, Identity, ReplyKind, Request, StartEstimates, ViewContext,
};
use flurm_model::{
    BatchEnd, BurstAct, Cluster, ClusterAct, Command, Job, Operation, Order, Reply, TriggerAct,
};
use flurm_query::inspect;
use flurm_query::metrics::JobCounters;
use flurm_sched::{Backlog, FullPass, SampleSizes};
use flurm_wire::{Message, Release};

use super::draw::START_S;
use super::{Mode, Totals, sites};

pub(super) const ROOT: u32 = 0;
pub(super) const USER: u32 = 1_000;

// Budgets of one operation: deciding, applying or answering a request, or a scheduling pass.
const WORK_MAX: u64 = 5_000_000;
const ALLOCATIONS_MAX: u64 = 5_000_000;
const BYTES_MAX: u64 = 1 << 30;

/// Rounds of the leader's loop per call of [`Leader::run_duties`].
const ROUNDS_MAX: usize = 3;
const SAMPLE: SampleSizes = SampleSizes { full: 100, head: 50 };
const TERM: u64 = 1;

pub(super) struct Leader<'t> {
    /// The release and user of the next request.
    pub(super) release: Release,
    pub(super) caller: u32,
    cluster: Cluster,
    conf: Conf,
    now: Time,
    mode: Mode,
    estimates: StartEstimates,
    diagnostics: Diagnostics,
    counters: JobCounters,
    totals: &'t mut Totals,
}

/// Runs one operation within the budgets.
fn metered<T>(totals: &mut Totals, operation: impl FnOnce() -> T) -> T {
    let mut result = None;
    let heap = allocation_counter::measure(|| result = Some(work::limit(WORK_MAX, operation)));
    let (value, work) = result.expect("the operation ran");
    assert!(heap.count_total <= ALLOCATIONS_MAX && heap.bytes_total <= BYTES_MAX, "{heap:?}");
    totals.work_max = totals.work_max.max(work);
    totals.allocations_max = totals.allocations_max.max(heap.count_total);
    totals.bytes_max = totals.bytes_max.max(heap.bytes_total);
    value
}

impl<'t> Leader<'t> {
    /// `site` selects the configuration and the cluster version.
    pub(super) fn new(site: u8, mode: Mode, totals: &'t mut Totals) -> Self {
        let at = Time::from_secs(START_S);
        let mut leader = Self {
            release: Release::NEWEST,
            caller: USER,
            cluster: Cluster::default(),
            conf: sites::conf(site),
            now: at,
            mode,
            estimates: StartEstimates::default(),
            diagnostics: Diagnostics::default(),
            counters: JobCounters::of(&Cluster::default()),
            totals,
        };
        leader.commit(
            &Operation::OfCluster { act: ClusterAct::Finalize(sites::version(site)) }.at(at),
        );
        let config = sites::config(site);
        let nodes = config.nodes.clone();
        leader.commit(&Operation::configure(Box::new(config)).at(at));
        for conf in nodes {
            let facts = Box::new(sites::facts(conf.gres.is_some()));
            leader.commit(
                &Operation::NodeRegistered {
                    node: conf.name,
                    facts,
                    running: vec![],
                    features: None,
                }
                .at(at),
            );
        }
        assert!(leader.cluster.nodes().all(flurm_model::Node::is_usable), "a node is drained");
        leader
    }

    pub(super) fn jobs(&self, wanted: impl Fn(&Job) -> bool) -> Vec<u32> {
        self.cluster.jobs().filter(|job| wanted(job)).map(|job| job.id.0).collect()
    }

    pub(super) fn job_id_next(&self) -> u32 {
        self.cluster.job_id_next()
    }

    /// Sends a request over the wire and encodes its reply, if the release has such a request.
    pub(super) fn request(&mut self, message: &Message) {
        let (kind, release) = (message.msg_type(), self.release);
        if Message::registered(kind, release).is_none() {
            return;
        }
        if let Message::RequestJobInfoSingle(query) = message {
            self.explain(query.job.0.job_id);
        }
        let bytes = message.to_bytes(release);
        let message = metered(self.totals, || Message::decode(kind, release, &bytes));
        let reply = match self.decide(&message.expect("a request that was just encoded")) {
            Action::Reply(reply) => reply,
            Action::Propose(command, kind) => {
                let reply = self.commit(&command);
                self.answer(&kind, &reply)
            }
            Action::ProposeMany(commands, gather) => {
                let replies: Vec<Reply> = commands.iter().map(|one| self.commit(one)).collect();
                metered(self.totals, || flurm_ctld::committed_many(&gather, &replies))
            }
            Action::Statistics { .. } => {
                let stats = || self.diagnostics.answer(&self.cluster, self.now);
                Message::ResponseStatsInfo(metered(self.totals, stats).into())
            }
            _ => return,
        };
        metered(self.totals, || black_box(reply.to_bytes(release)));
    }

    /// Answers `flurm explain`.
    fn explain(&mut self, job: u32) {
        let (cluster, estimates, caller) =
            (&self.cluster, &self.estimates, &inspect::Caller::root());
        let context = inspect::Context { cluster, now: self.now, estimates, caller };
        let query = inspect::Query::Explain { id: job.to_string() };
        metered(self.totals, || black_box(inspect::answer(&query, &context).is_ok()));
    }

    pub(super) fn cluster(&self) -> &Cluster {
        &self.cluster
    }

    pub(super) fn now(&self) -> Time {
        self.now
    }

    /// Returns `message` as a request of the current caller.
    pub(super) fn envelope<'a>(&'a self, message: &'a Message) -> Request<'a> {
        Self::sent_by(self.caller, self.release, message, &self.estimates)
    }

    fn sent_by<'a>(
        uid: u32,
        release: Release,
        message: &'a Message,
        estimates: &'a StartEstimates,
    ) -> Request<'a> {
        Request {
            identity: Identity { uid, gid: uid },
            message,
            key: None,
            release: release.version(),
            user: Some((if uid == ROOT { "root" } else { "alice" }.into(), vec![uid])),
            group_names: Vec::new(),
            named_groups: Vec::new(),
            peer: String::new(),
            private_data: 0,
            gather_s: 0,
            has_scheduler_log: false,
            command_inputs: Default::default(),
            restrictions: Default::default(),
            estimates,
        }
    }

    fn decide(&mut self, message: &Message) -> Action {
        let request = Self::sent_by(self.caller, self.release, message, &self.estimates);
        let (cluster, now) = (&self.cluster, self.now);
        // The budgets do not hold for a handler that runs without the limits.
        if self.mode == Mode::Unchecked
            && let Action::Propose(mut command, kind) = flurm_ctld::answer(&request, cluster, now)
        {
            if let Operation::Submit { spec, .. } = &mut command.operation {
                // Earlier releases stored a node as often as it was listed.
                let template = &mut *spec.template;
                for names in [&mut template.nodes_required, &mut template.nodes_excluded] {
                    *names = names.iter().cycle().take(names.len() * 100).cloned().collect();
                }
            }
            return Action::Propose(command, kind);
        }
        metered(self.totals, || flurm_ctld::decide(&request, cluster, now))
    }

    /// Builds the reply for a committed command, as the host does.
    fn answer(&mut self, kind: &ReplyKind, reply: &Reply) -> Message {
        let view = ViewContext::new(&self.cluster, self.now).read_by(self.release.version());
        let record = |id: &JobId| self.cluster.job(*id).expect("the job of a reply exists");
        let release = self.release;
        metered(self.totals, || match (kind, reply) {
            (ReplyKind::Allocated { .. }, Reply::Submitted { job, .. }) => {
                Message::ResponseResourceAllocation(view.allocation(record(job)).into())
            }
            (ReplyKind::HetAllocated { .. }, Reply::Submitted { job, .. }) => {
                Message::ResponseHetJobAllocation(view.waiting_allocations(record(job)))
            }
            (_, Reply::StepCreated { job, step }) => {
                let step = view.cluster.step(*job, *step).expect("the new step exists");
                black_box(view.step_credential(record(job), step, release));
                let created = view.step_created(record(job), step, Default::default());
                Message::ResponseJobStepCreate(created.into())
            }
            _ => flurm_ctld::committed(kind, reply),
        })
    }

    /// Applies a command as a replica does: from its encoding in the log.
    pub(super) fn commit(&mut self, command: &Command) -> Reply {
        let reply = metered(self.totals, || {
            let applied =
                self.cluster.apply(&Command::decode(&command.encode()).expect("a command"));
            self.counters.applied(&self.cluster);
            for event in &applied.events {
                self.diagnostics.event(&self.cluster, event);
                black_box(flurm_ctld::job_log_line(event, &self.cluster));
            }
            applied.reply
        });
        match (&command.operation, &reply) {
            (_, Reply::Submitted { .. }) => self.totals.submitted += 1,
            (_, Reply::Scheduled { started, .. }) => self.totals.started += started.len() as u64,
            (_, Reply::StepCreated { .. }) => self.totals.steps += 1,
            (Operation::Update { .. }, Reply::Done) => self.totals.updates += 1,
            (Operation::PutReservation { .. }, Reply::Done) => self.totals.reservations += 1,
            _ => {}
        }
        reply
    }

    /// Enforces what is due, schedules and executes orders.
    pub(super) fn run_duties(&mut self) {
        for _ in 0..ROUNDS_MAX {
            let (cluster, now) = (&self.cluster, self.now);
            let mut commands = metered(self.totals, || due(cluster, now));
            let orders = || cluster.outstanding().filter_map(|order| execute(cluster, now, order));
            commands.extend(metered(self.totals, || orders().collect::<Vec<_>>()));
            commands.iter().for_each(|command| _ = self.commit(command));
            if !self.schedule() && commands.is_empty() {
                break;
            }
        }
    }

    /// Runs a pass. Returns whether it starts or preempts a job.
    fn schedule(&mut self) -> bool {
        let (cluster, now) = (&self.cluster, self.now);
        let (pass, turns) = metered(self.totals, || {
            let policy = flurm_ctld::scheduling_policy(&self.conf, cluster, now);
            let (pass, culprits) = Backlog::of(cluster.clone().into()).plan(now, &policy, SAMPLE);
            assert!(culprits.is_empty(), "the scheduler panicked: {culprits:?}");
            let pass = pass.expect("a scheduling pass");
            let turns = flurm_sched::turns(cluster, now, &pass.plan.awaited);
            (pass, turns.command(now))
        });
        let FullPass { plan, selected, reasons, evaluations, .. } = pass;
        let has_news = !(plan.starts.is_empty() && reasons.is_empty());
        let schedule = flurm_sched::schedule_command(now, plan.starts.clone(), selected, reasons);
        let commands = has_news.then_some(schedule).into_iter().chain(plan.preempt_command(now));
        let commands: Vec<Command> = commands.collect();
        let turns = turns.filter(|_| commands.is_empty());
        if !evaluations.is_empty() {
            self.commit(
                &Operation::OfCluster { act: ClusterAct::StoreEvaluations(evaluations) }.at(now),
            );
        }
        commands.into_iter().chain(turns).for_each(|command| _ = self.commit(&command));
        let planned = plan.planned.into_iter();
        let expected =
            planned.map(|(job, at)| (job, Expected { start: at.start, nodes: at.nodes }));
        self.estimates.jobs = expected.collect();
        !plan.starts.is_empty() || plan.preempt.is_some()
    }

    pub(super) fn pass_time(&mut self, span: Span) {
        self.now = self.now + span;
        self.run_duties();
    }

    /// Reports the end of a job's script.
    pub(super) fn finish(&mut self, job: u32, status: u32) {
        let Some(job) = self.cluster.job(JobId(job)) else { return };
        let Some(allocation) = &job.allocation else { return };
        let end = BatchEnd {
            job: job.id,
            attempt: job.attempt,
            node: allocation.batch_host().clone(),
            status,
            errno: 0,
            out_of_memory: false,
            node_restarted: false,
        };
        self.commit(&Operation::batch_complete(end).at(self.now));
    }

    /// Continues from a snapshot.
    pub(super) fn restart(&mut self) {
        assert_eq!(self.cluster.check(), Ok(()));
        let bytes = metered(self.totals, || self.cluster.snapshot());
        let restored = metered(self.totals, || Cluster::restore(&bytes)).expect("a snapshot");
        assert!(restored.jobs().eq(self.cluster.jobs()), "the snapshot changed a job");
        assert_eq!(self.counters, JobCounters::of(&restored), "the metrics missed a change");
        self.cluster = restored;
    }
}

/// The timed transitions that are due.
fn due(cluster: &Cluster, at: Time) -> Vec<Command> {
    let mut all = Vec::new();
    let limits = cluster.time_limits_reached(at);
    all.extend(limits.map(|(job, attempt)| Operation::TimeLimitReached { job, attempt }.at(at)));
    all.extend(
        cluster.warnings_due(at).map(|(job, attempt)| Operation::Warn { job, attempt }.at(at)),
    );
    let marks = cluster.marks_passed(at);
    all.extend(marks.map(|(job, attempt)| Operation::MarkPassed { job, attempt }.at(at)));
    for (job, attempt, step) in cluster.step_limits_reached(at) {
        all.push(Operation::StepTimeLimitReached { job, attempt, step }.at(at));
    }
    let over = cluster.reservations_over(at).into_iter();
    all.extend(over.map(|name| Operation::ReservationOver { name }.at(at)));
    let due_reservations = cluster.reservations_to_judge(at).into_iter();
    all.extend(due_reservations.map(|name| Operation::EvaluateReservation { name }.at(at)));
    let bursts = cluster.bursts_to_begin(at).into_iter();
    all.extend(bursts.map(|job| Operation::OfBurst { job, act: BurstAct::Begin.into() }.at(at)));
    let is_due = |next: &Time| *next <= at;
    let evaluate = Operation::OfTriggers { act: TriggerAct::Judge.into() }.at(at);
    all.extend(cluster.trigger_next().filter(is_due).map(|_| evaluate));
    all.extend(
        cluster.has_deferred_dependencies().then_some(Operation::EvaluateDependencies.at(at)),
    );
    all.extend(cluster.purge_next().filter(is_due).map(|_| Operation::Purge.at(at)));
    all
}

/// Builds the message for an order, and returns the command that confirms it.
fn execute(cluster: &Cluster, at: Time, order: Order) -> Option<Command> {
    let view = ViewContext::new(cluster, at);
    let send = |message: Message| _ = black_box(message.to_bytes(Release::NEWEST));
    Some(match order {
        Order::Launch { job, attempt, node } => {
            send(Message::RequestBatchJobLaunch(
                view.launch(cluster.job(job)?, TERM)?.launch.into(),
            ));
            Operation::LaunchConfirmed { job, attempt, node }.at(at)
        }
        Order::Prepare { job, attempt, node } => {
            let prolog = view.prepare(cluster.job(job)?, &node, TERM)?.launch;
            send(Message::RequestLaunchProlog(prolog.into()));
            Operation::NodePrepared { job, attempt, node, errno: 0 }.at(at)
        }
        Order::Terminate { job, attempt, node, .. } => {
            send(Message::RequestTerminateJob(view.terminate(cluster.job(job)?, TERM).into()));
            Operation::EpilogComplete { job, attempt, node, rc: 0 }.at(at)
        }
        Order::Signal { job, attempt, sequence, .. } => {
            Operation::SignalDelivered { job, attempt, sequence }.at(Time::EPOCH)
        }
        Order::SignalStep { job, attempt, step, sequence, .. } => {
            Operation::StepSignalDelivered { job, attempt, step, sequence }.at(Time::EPOCH)
        }
        Order::Suspend { job, attempt, node, sequence, .. } => {
            Operation::SuspendConfirmed { job, attempt, node, sequence }.at(at)
        }
        Order::Tell { job, attempt, news } => {
            Operation::NoticeDelivered { job, attempt, news }.at(at)
        }
        Order::Mail { job, kind, written } => {
            black_box(view.envelope(job, kind, written));
            Operation::MailSent { job, kind, written }.at(at)
        }
        Order::Burst { job, turn } => {
            black_box(view.burst_work(job, turn, "script", "paths"));
            let done = BurstAct::Done { turn, error: None, environment: Vec::new() };
            Operation::OfBurst { job, act: done.into() }.at(at)
        }
        Order::Trigger { run } => {
            black_box(view.trigger_call(run));
            Operation::OfTriggers { act: TriggerAct::Ran(run).into() }.at(at)
        }
        _ => return None,
    })
}
