//! The commands of a case that change the cluster.

use flurm_base::Span;
use flurm_model::{Actor, BatchEnd, DownCause, NodeChanges, NodeStateChange, Operation, Reply};
use flurm_node::access::Caller;
use flurm_node::launch::{self, StepRequest};
use flurm_wire::records::{LaunchTasks, NodeTasks, StepCreate, UpdateReservation};
use flurm_wire::{Errno, Message, NO_VAL, NO_VAL16, Release, StepId, UnixTime};

use super::leader::Leader;
use super::site::uid;
use super::submission::{job_desc, number};

/// `srun --distribution=block` (slurm.h).
const BLOCK: u32 = 2;
/// `srun --whole` (slurm.h, `SSF_WHOLE`).
const WHOLE: u32 = 1 << 3;

/// Formats a reply; an error as `refused` and its name.
pub(super) fn shown(reply: &Message) -> String {
    let code = match reply {
        Message::ResponseSlurmRc(reply) => reply.return_code,
        Message::ResponseSlurmRcMsg(reply) => reply.return_code,
        _ => 0,
    };
    match code {
        0 => format!("{reply:?}"),
        _ => format!("refused {} {reply:?}", Errno(code).name().unwrap_or_default()),
    }
}

impl Leader {
    /// Runs a command, and returns its output.
    pub(super) fn command(&mut self, user: &str, words: &[&str]) -> String {
        match words {
            ["sbatch", options @ ..] => return self.submit(user, options),
            ["srun", job, tasks] => return self.step(user, job, number(tasks)),
            ["reserve", nodes, flags @ ..] => return self.reserve(nodes, flags == ["maint"]),
            ["wait", seconds] => {
                self.now = self.now + Span::secs(number(seconds));
                self.settle();
            }
            ["stall", kinds @ ..] => {
                self.stalled = kinds.iter().map(|it| (*it).to_owned()).collect()
            }
            ["repeat", count, commands @ ..] => {
                let commands = commands.split(|word| *word == ";").cycle().take(number(count));
                commands.for_each(|words| _ = self.command(user, words));
            }
            ["schedule"] => _ = self.schedule(),
            ["register", node, options @ ..] => self.register(node, options),
            ["set", node, state] => self.set_state(node, state),
            ["exit", job, code] => self.end(job, number::<u32>(code) << 8, 0),
            ["epilog", job, node, rc] => self.epilog(job, node, number(rc)),
            ["fail-prolog", job] => self.end(job, 0, Errno::ESLURMD_PROLOG_FAILED.0),
            _ => return self.query(user, words),
        }
        self.query(user, &["queue"])
    }

    fn submit(&mut self, user: &str, options: &[&str]) -> String {
        let desc = job_desc(options, self.now.secs());
        match self.request(user, &Message::RequestSubmitBatchJob(desc.into())) {
            (_, Some(Reply::Submitted { job, .. })) => {
                self.settle();
                self.query(user, &["job", &job.0.to_string()])
            }
            (reply, _) => shown(&reply),
        }
    }

    /// Creates a step on one node, and returns the CPUs of its first task.
    fn step(&mut self, user: &str, job: &str, tasks: u16) -> String {
        let create = StepCreate {
            step_id: StepId::step(number(job), NO_VAL),
            min_nodes: 1,
            num_tasks: tasks.into(),
            cpu_count: tasks.into(),
            task_dist: BLOCK,
            relative: NO_VAL16,
            resv_port_cnt: NO_VAL16,
            flags: WHOLE,
            ..StepCreate::default()
        };
        let (reply, result) = self.request(user, &Message::RequestJobStepCreate(create.into()));
        let Some(Reply::StepCreated { step, .. }) = result else { return shown(&reply) };
        let (view, job, release) = (self.view(), self.job(job), Release::NEWEST);
        let step = self.cluster.step(job.id, step).expect("the new step");
        let created = view.step_created(job, step, Default::default());
        let launch = LaunchTasks {
            step_id: created.step_id,
            ntasks: tasks.into(),
            tasks: vec![NodeTasks {
                tasks_to_launch: tasks,
                global_task_ids: (0..u32::from(tasks)).collect(),
            }],
            task_dist: BLOCK,
            cpu_bind_type: created.def_cpu_bind_type as u16,
            mpi_plugin_id: NO_VAL,
            ..LaunchTasks::default()
        };
        let credential = &view.step_credential(job, step, release);
        let (caller, srun) =
            (Caller { uid: uid(user), is_slurm_user: false }, [127, 0, 0, 1].into());
        let request = StepRequest { launch: &launch, credential, release, caller, srun };
        let order = self.site.on_node("n1", |node| launch::step_order(node, request, self.now));
        let cpus = order.expect("a valid launch").cpus.first().map(ToString::to_string);
        format!("cpus={}", cpus.unwrap_or_default())
    }

    /// Creates the reservation `r` for alice, for the next ten minutes.
    fn reserve(&mut self, nodes: &str, is_maintenance: bool) -> String {
        let reservation = UpdateReservation {
            name: Some("r".into()),
            start_time: UnixTime(self.now.secs()),
            duration: 10,
            flags: if is_maintenance { flurm_model::reservation_flags::MAINT } else { 0 },
            node_list: Some(nodes.into()),
            users: Some("alice".into()),
            ..UpdateReservation::default()
        };
        shown(&self.request("root", &Message::RequestCreateReservation(reservation.into())).0)
    }

    fn epilog(&mut self, job: &str, node: &str, rc: u32) {
        let (at, node) = (self.now, node.into());
        let (job, attempt) = (self.job(job).id, self.job(job).attempt);
        self.commit(&Operation::EpilogComplete { job, attempt, node, rc }.at(at));
        self.settle();
    }

    fn set_state(&mut self, node: &str, state: &str) {
        let at = self.now;
        let update = |state| {
            let (state, reason) = (Some(state), Some("test".into()));
            let changes = Box::new(NodeChanges { state, reason, ..NodeChanges::default() });
            Operation::UpdateNode {
                node: node.into(),
                by: Actor { uid: 0, privileged: true },
                changes,
            }
            .at(at)
        };
        self.commit(&match state {
            "down" => update(NodeStateChange::Down),
            "drain" => update(NodeStateChange::Drain),
            "fail" => update(NodeStateChange::Fail),
            "resume" => update(NodeStateChange::Resume),
            "power_up" => update(NodeStateChange::PowerUp),
            "not_responding" => Operation::NodeNotResponding { node: node.into() }.at(at),
            "timed_out" => {
                Operation::NodeDown { node: node.into(), cause: DownCause::Silence }.at(at)
            }
            other => panic!("unknown node state {other}"),
        });
        self.settle();
    }

    fn end(&mut self, job: &str, status: u32, errno: u32) {
        let job = self.job(job);
        let end = BatchEnd {
            job: job.id,
            attempt: job.attempt,
            node: job.allocation.as_ref().expect("a running job").batch_host().clone(),
            status,
            errno,
            out_of_memory: false,
            node_restarted: false,
        };
        self.commit(&Operation::batch_complete(end).at(self.now));
        self.settle();
    }
}
