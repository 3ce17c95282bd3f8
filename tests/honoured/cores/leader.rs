//! A leader without I/O, whose nodes confirm every order at once.

use flurm_base::{JobId, Time};
use flurm_conf::{NodeState, RateLimit};
use flurm_ctld::overload::RateLimiter;
use flurm_ctld::{Action, Identity, Request, StartEstimates, ViewContext};
use flurm_model::{Cluster, Command, Import, Job, Operation, Order, Reply};
use flurm_sched::{Backlog, SampleSizes};
use flurm_wire::records::NodeRegistration;
use flurm_wire::{Message, Release, UnixTime};

use super::site::{Site, uid};
use super::submission::number;

/// Friday, 15 January 2027, 08:00 UTC.
const START_S: i64 = 1_800_000_000;
/// Larger than the queue of any case.
const SAMPLE: SampleSizes = SampleSizes { full: 100, head: 100 };
/// Enough for a preemption, the end of its victim and the launch of its job.
const ROUNDS_MAX: usize = 10;

pub(super) struct Leader {
    pub(super) site: Site,
    pub(super) cluster: Cluster,
    pub(super) now: Time,
    pub(super) limiter: Option<RateLimiter>,
    /// The kinds of order that the nodes leave unconfirmed; `Schedule` stops the scheduler.
    pub(super) stalled: Vec<String>,
    /// The orders that were confirmed since a case last asked.
    pub(super) orders: String,
}

impl Leader {
    pub(super) fn new(site: Site) -> Self {
        let now = Time::from_secs(START_S);
        let import = Import::new(now, site.config.clone(), None).expect("a valid configuration");
        let mut cluster = import.finish(site.conf.jobs.first_id).expect("a first state");
        let details = Box::new(site.details.clone());
        cluster.apply(&Operation::ReplaceSettingDetails { details }.at(now));
        let limit = RateLimit::parse(&site.conf.slurmctld_parameters).expect("a valid rate limit");
        let (limiter, nodes) = (limit.map(RateLimiter::new), site.conf.nodes.clone());
        let mut leader =
            Self { site, cluster, now, limiter, stalled: Vec::new(), orders: String::new() };
        for node in nodes {
            if !matches!(node.state, NodeState::Cloud | NodeState::Future | NodeState::External) {
                leader.register(&node.name, &[]);
            }
        }
        leader
    }

    /// Registers a node with its configured hardware. The options are `slurmd`, or its memory.
    pub(super) fn register(&mut self, name: &str, options: &[&str]) {
        let (conf, gres) = self.site.node(name);
        let mut registration = NodeRegistration {
            timestamp: UnixTime(self.now.secs()),
            node_name: Some(conf.name.clone()),
            cpus: conf.sockets * conf.cores_per_socket * conf.threads_per_core,
            boards: conf.boards,
            sockets: conf.sockets,
            cores: conf.cores_per_socket,
            threads: conf.threads_per_core,
            real_memory: conf.real_memory_mib,
            tmp_disk: conf.tmp_disk_mib,
            up_time: 0,
            version: Some(env!("CARGO_PKG_VERSION").into()),
            gres_info: gres.registration(),
            ..NodeRegistration::default()
        };
        match options {
            [] => {}
            ["memory", mib] => registration.real_memory = mib.parse().expect("a number"),
            ["slurmd"] => {
                registration.version = Some("26.05.0".into());
                registration.up_time = (self.now.secs() - START_S) as u32;
            }
            [memory_mb, ..] => registration.real_memory = number(memory_mb),
        }
        let message = Message::MessageNodeRegistrationStatus(registration.into());
        let (release, timeout) =
            (Release::NEWEST.version(), self.site.conf.times.batch_start_timeout);
        let completed =
            flurm_ctld::slurmd::with_attempts(&message, release, &self.cluster, self.now, timeout);
        let message = completed.unwrap_or(message);
        let address = |cluster: &Cluster| cluster.node(name).map(|node| node.conf.address.clone());
        let before = address(&self.cluster);
        self.request("root", &message);
        // A daemon is told to register again once its cloud node has its address.
        if address(&self.cluster) != before {
            self.request("root", &message);
        }
    }

    pub(super) fn view(&self) -> ViewContext<'_> {
        ViewContext::new(&self.cluster, self.now)
    }

    pub(super) fn job(&self, id: &str) -> &Job {
        self.cluster.job(JobId(id.parse().expect("a job ID"))).expect("a known job")
    }

    /// Returns the reply to a request, and the result of its command, if it has one.
    pub(super) fn request(&mut self, user: &str, message: &Message) -> (Message, Option<Reply>) {
        let (uid, conf) = (uid(user), &self.site.conf);
        let request = Request {
            identity: Identity { uid, gid: uid },
            message,
            key: None,
            release: Release::NEWEST.version(),
            user: Some((user.into(), vec![uid])),
            group_names: vec![user.into()],
            named_groups: Vec::new(),
            peer: "127.0.0.1".into(),
            private_data: conf.private_data,
            gather_s: 0,
            has_scheduler_log: false,
            command_inputs: flurm_ctld::CommandInputs::of(conf),
            restrictions: Default::default(),
            estimates: &StartEstimates::default(),
        };
        let action = flurm_ctld::decide(&request, &self.cluster, self.now);
        match action {
            Action::Reply(reply) => (reply, None),
            Action::Propose(command, kind) => {
                let reply = self.commit(&command);
                (flurm_ctld::committed(&kind, &reply), Some(reply))
            }
            other => panic!("{} needs the daemon: {other:?}", message.name()),
        }
    }

    pub(super) fn commit(&mut self, command: &Command) -> Reply {
        self.cluster.apply(command).reply
    }

    /// Runs the timers, the nodes and the scheduler until none has anything to do.
    pub(super) fn settle(&mut self) {
        for _ in 0..ROUNDS_MAX {
            let mut commands = self.due();
            let orders: Vec<Order> = self.cluster.outstanding().collect();
            commands.extend(orders.into_iter().filter_map(|order| self.confirm(order)));
            commands.iter().for_each(|command| _ = self.commit(command));
            let is_stalled = self.stalled.iter().any(|kind| kind == "Schedule");
            if (is_stalled || !self.schedule()) && commands.is_empty() {
                break;
            }
        }
    }

    /// Runs one pass. Returns whether it starts, preempts or resumes a job.
    pub(super) fn schedule(&mut self) -> bool {
        let (cluster, now) = (&self.cluster, self.now);
        let policy = flurm_ctld::scheduling_policy(&self.site.conf, cluster, now);
        let pass =
            Backlog::of(cluster.clone().into()).plan(now, &policy, SAMPLE).0.expect("a pass");
        let (plan, mut evictions) = (&pass.plan, pass.plan.preempt_command(now));
        if plan.starts.is_empty() && evictions.is_none() {
            evictions = flurm_sched::turns(cluster, now, &plan.awaited).command(now);
        }
        let starts = plan.starts.clone();
        if starts.is_empty() && !pass.evaluations.is_empty() {
            let act = flurm_model::ClusterAct::StoreEvaluations(pass.evaluations);
            self.commit(&Operation::OfCluster { act }.at(now));
        }
        self.commit(&flurm_sched::schedule_command(now, starts, pass.selected, pass.reasons));
        evictions.iter().for_each(|command| _ = self.commit(command));
        !plan.starts.is_empty() || evictions.is_some()
    }

    fn due(&self) -> Vec<Command> {
        let (cluster, at, mut all) = (&self.cluster, self.now, Vec::new());
        let limits = cluster.time_limits_reached(at);
        all.extend(
            limits.map(|(job, attempt)| Operation::TimeLimitReached { job, attempt }.at(at)),
        );
        all.extend(
            cluster.warnings_due(at).map(|(job, attempt)| Operation::Warn { job, attempt }.at(at)),
        );
        let over = cluster.reservations_over(at).into_iter();
        all.extend(over.map(|name| Operation::ReservationOver { name }.at(at)));
        let steps = cluster.power_due(at).into_iter();
        all.extend(steps.map(|(step, nodes)| Operation::Power { step, nodes }.at(at)));
        all.extend(
            cluster.purge_next().filter(|next| *next <= at).map(|_| Operation::Purge.at(at)),
        );
        all
    }

    fn confirm(&mut self, order: Order) -> Option<Command> {
        let (at, mut text) = (self.now, format!("{order:?} "));
        if self.stalled.iter().any(|kind| text.starts_with(kind.as_str())) {
            return None;
        }
        let command = match order {
            Order::Launch { job, attempt, node } => {
                Operation::LaunchConfirmed { job, attempt, node }.at(at)
            }
            Order::Prepare { job, attempt, node } => {
                Operation::NodePrepared { job, attempt, node, errno: 0 }.at(at)
            }
            Order::Terminate { job, attempt, node, .. } => {
                Operation::EpilogComplete { job, attempt, node, rc: 0 }.at(at)
            }
            Order::Signal { job, attempt, sequence, .. } => {
                Operation::SignalDelivered { job, attempt, sequence }.at(Time::EPOCH)
            }
            Order::Suspend { job, attempt, node, sequence, .. } => {
                Operation::SuspendConfirmed { job, attempt, node, sequence }.at(at)
            }
            Order::Power { program, since, nodes } => {
                Operation::PowerProgramRan { program, since, nodes }.at(at)
            }
            Order::Mail { job, kind, written } => {
                text += &format!("{:?} ", self.view().envelope(job, kind, written));
                Operation::MailSent { job, kind, written }.at(at)
            }
            other => panic!("{other:?} needs the daemons"),
        };
        self.orders += &text;
        Some(command)
    }
}
