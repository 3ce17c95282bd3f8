//! A leader without I/O that schedules as `flurmctld` does. Each operation has a budget of work.

use std::hint::black_box;

use flurm_base::{JobId, Time, work};
use flurm_conf::Conf;
use flurm_ctld::{Action, Identity, Request, StartEstimates, ViewContext};
use flurm_model::{Cluster, ClusterAct, Command, FORMAT_VERSION, Node, Operation, Order, Reply};
use flurm_sched::{Backlog, FullPass, SampleSizes};
use flurm_wire::{Message, Release};

use super::site::Site;

const NOW: Time = Time::from_secs(1_800_000_000);
const SAMPLE: SampleSizes = SampleSizes { full: 100, head: 100 };
const WORK_MAX: u64 = 100_000;
const BYTES_MAX: u64 = 16 << 20;

#[derive(Debug, Default)]
pub(crate) struct Totals {
    /// Jobs that `ScheduleSelected` started.
    pub(crate) selected: u64,
    /// Steps that `PlaceStep` created.
    pub(crate) placed: u64,
}

pub(crate) struct Leader<'t> {
    pub(crate) cluster: Cluster,
    conf: Conf,
    totals: &'t mut Totals,
}

fn metered<T>(operation: impl FnOnce() -> T) -> T {
    let mut result = None;
    // The allocation counter does not survive unwinding, and later cases need it.
    let limited = std::panic::AssertUnwindSafe(|| work::limit(WORK_MAX, operation).0);
    let heap = allocation_counter::measure(|| result = Some(std::panic::catch_unwind(limited)));
    let result = result.expect("the operation ran");
    let value = result.unwrap_or_else(|panic| std::panic::resume_unwind(panic));
    assert!(heap.bytes_total <= BYTES_MAX, "{heap:?}");
    black_box(value)
}

impl<'t> Leader<'t> {
    pub(crate) fn new(site: &Site, totals: &'t mut Totals) -> Self {
        let conf = flurm_conf::parse(&|_| Ok(site.slurm_conf.clone()), "slurm.conf");
        let conf = conf.expect("a valid slurm.conf");
        let (at, config) = (NOW, Box::new(flurm_ctld::cluster_config(&conf, 0)));
        let mut leader = Self { cluster: Cluster::default(), conf, totals };
        leader.commit(&Operation::OfCluster { act: ClusterAct::Finalize(FORMAT_VERSION) }.at(at));
        leader.commit(&Operation::configure(config).at(at));
        for (name, hardware) in &site.nodes {
            let (node, facts) = (name.clone(), Box::new(hardware.facts.clone()));
            leader.commit(
                &Operation::NodeRegistered { node, facts, running: vec![], features: None }.at(at),
            );
        }
        assert!(leader.cluster.nodes().all(Node::is_usable), "a node is drained");
        leader
    }

    /// Applies a command from its encoding in the log.
    fn commit(&mut self, command: &Command) -> Reply {
        let decoded = Command::decode(&command.encode()).expect("a command");
        let reply = metered(|| self.cluster.apply(&decoded).reply);
        match (&command.operation, &reply) {
            (Operation::Schedule { selected, .. }, Reply::Scheduled { started, .. })
                if !selected.is_empty() =>
            {
                self.totals.selected += started.len() as u64;
            }
            (Operation::PlaceStep { .. }, Reply::StepCreated { .. }) => self.totals.placed += 1,
            _ => {}
        }
        reply
    }

    /// Returns the result of a request, or `None` if it is refused.
    pub(crate) fn request(&mut self, release: Release, message: &Message) -> Option<Reply> {
        let decoded = Message::decode(message.msg_type(), release, &message.to_bytes(release));
        let request = Request {
            identity: Identity { uid: 1_000, gid: 1_000 },
            message: &decoded.expect("a request that was just encoded"),
            key: None,
            release: release.version(),
            user: Some(("alice".into(), vec![1_000])),
            group_names: Vec::new(),
            named_groups: Vec::new(),
            peer: String::new(),
            private_data: 0,
            gather_s: 0,
            has_scheduler_log: false,
            command_inputs: flurm_ctld::CommandInputs::of(&self.conf),
            restrictions: Default::default(),
            estimates: &StartEstimates::default(),
        };
        let action = metered(|| flurm_ctld::decide(&request, &self.cluster, NOW));
        let reply = match action {
            Action::Reply(_) => return None,
            Action::Propose(command, _) => self.commit(&command),
            Action::ProposeMany(all, _) => all.iter().fold(Reply::Done, |_, it| self.commit(it)),
            other => panic!("{} needs the daemon: {other:?}", message.name()),
        };
        if let Reply::StepCreated { job, step } = reply {
            let view = ViewContext::new(&self.cluster, NOW).read_by(release.version());
            let step = self.cluster.step(job, step).expect("the new step exists");
            let job = self.cluster.job(job).expect("its job exists");
            metered(|| view.step_credential(job, step, release));
            metered(|| view.step_created(job, step, Default::default()));
        }
        Some(reply).filter(|reply| !matches!(reply, Reply::Refused(_) | Reply::StepFailed(_)))
    }

    /// Runs a pass, and returns the jobs that it starts.
    pub(crate) fn schedule(&mut self) -> Vec<JobId> {
        self.confirm_orders();
        let policy = flurm_ctld::scheduling_policy(&self.conf, &self.cluster, NOW);
        let backlog = Backlog::of(self.cluster.clone().into());
        let (pass, culprits) = metered(|| backlog.plan(NOW, &policy, SAMPLE));
        assert!(culprits.is_empty(), "the scheduler panicked: {culprits:?}");
        let FullPass { plan, selected, reasons, .. } = pass.expect("a scheduling pass");
        let jobs: Vec<JobId> = plan.starts.iter().map(|start| start.job).collect();
        let command = flurm_sched::schedule_command(NOW, plan.starts, selected, reasons);
        let reply = self.commit(&command);
        let is_applied = matches!(&reply, Reply::Scheduled { refused, .. } if refused.is_empty());
        assert!(is_applied, "apply refused a start: {reply:?} for {command:?}");
        self.confirm_orders();
        let view = ViewContext::new(&self.cluster, NOW);
        for job in jobs.iter().filter_map(|job| self.cluster.job(*job)) {
            metered(|| (view.allocation(job), view.launch(job, 1)));
        }
        jobs
    }

    fn confirm_orders(&mut self) {
        for order in self.cluster.outstanding().collect::<Vec<_>>() {
            self.commit(&match order {
                Order::Prepare { job, attempt, node } => {
                    Operation::NodePrepared { job, attempt, node, errno: 0 }.at(NOW)
                }
                Order::Terminate { job, attempt, node, .. } => {
                    Operation::EpilogComplete { job, attempt, node, rc: 0 }.at(NOW)
                }
                _ => continue,
            });
        }
    }
}
