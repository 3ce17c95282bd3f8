//! Orders to slurmd, where they differ from those to flurmd.

use flurm_base::slurm::signal::{SIG_TIME_LIMIT, SIGKILL};
use flurm_base::{Span, Time};
use flurm_model::{Job, NodeAllocation, NodeName, Settings, prolog_flags};
use flurm_wire::messages::{SignalTasks, kill_flags};
use flurm_wire::records::{CredentialBody, GresJobState, GresPrep, GresPrepNodes, KillJob};
use flurm_wire::{BATCH_STEP, Errno, JobRef, List, Message, NO_VAL, StepId, UnixTime};

use crate::launch::prepare::UnsignedPrepare;
use crate::launch::{UnsignedLaunch, user_spank_environment};
use crate::view::context::{ViewContext, ordered_hosts};

/// How long after a job's cleanup a repeated termination may have been sent.
const TERMINATION_DELAY_MAX: Span = Span::secs(30);

/// Whether slurmd can take the launch of a batch script or prolog now.
#[derive(Clone, Debug, PartialEq)]
pub enum LaunchGate<T> {
    /// Send this.
    Open(T),
    /// Retry later.
    Closed,
}

impl ViewContext<'_> {
    /// Builds the batch launch for a slurmd; `None` if the job has no script or no nodes.
    pub fn slurmd_launch(&self, job: &Job) -> Option<LaunchGate<UnsignedLaunch>> {
        // slurmd fails a script that waits longer than twice `MessageTimeout` for its prolog launch.
        let awaits_prolog = job.unready.contains(job.allocation.as_ref()?.batch_host());
        if awaits_prolog || self.may_be_revoked(job) {
            return Some(LaunchGate::Closed);
        }
        let mut unsigned = self.launch(job, 0)?;
        let launch = &mut unsigned.launch;
        launch.spank_job_env = user_spank_environment(&job.spec).collect();
        launch.job_mem = launch.pn_min_memory;
        Some(LaunchGate::Open(unsigned))
    }

    /// Builds the prolog launch for a slurmd; `None` if the job has no nodes.
    pub fn slurmd_prepare(
        &self,
        job: &Job,
        node: &NodeName,
    ) -> Option<LaunchGate<UnsignedPrepare>> {
        if self.may_be_revoked(job) {
            return Some(LaunchGate::Closed);
        }
        let mut unsigned = self.prepare(job, node, 0)?;
        unsigned.launch.spank_job_env = user_spank_environment(&job.spec).collect();
        unsigned.launch.job_gres_prep = gres_prep(&unsigned.credential.job_gres_list);
        Some(LaunchGate::Open(unsigned))
    }

    /// Builds the termination for a slurmd, and the credential from which it takes the environment
    /// of the epilog.
    pub fn slurmd_terminate(&self, job: &Job) -> (KillJob, CredentialBody) {
        // A node that has left the job needs the credential until it has cleaned up.
        let shares = job.allocation.iter().flat_map(|all| {
            all.shares.iter().chain(all.left.iter().filter(|share| share.is_open()))
        });
        let shares: Vec<NodeAllocation> = shares.cloned().collect();
        let nodes = ordered_hosts(shares.iter().map(|share| &share.node));
        let credential = self.credential(job, &shares, nodes);
        let kill = KillJob {
            details: None,
            het_job_id: job.het.as_ref().map_or(NO_VAL, |het| het.leader.0),
            job_gres_prep: gres_prep(&credential.job_gres_list),
            spank_job_env: user_spank_environment(&job.spec).collect(),
            ..self.terminate(job, 0)
        };
        (kill, credential)
    }

    /// A termination revokes the job's credentials up to and including that second, and the
    /// previous attempt may have been terminated in the second in which this one started. Its
    /// cleanup has ended at this one's submit time.
    fn may_be_revoked(&self, job: &Job) -> bool {
        let start = job.start.filter(|start| *start < job.submit + TERMINATION_DELAY_MAX);
        job.restarts > 0 && start.is_some_and(|start| self.now.secs() <= start.secs())
    }
}

fn gres_prep(states: &[GresJobState]) -> List<GresPrep> {
    let prep = |state: &GresJobState| GresPrep {
        magic: (),
        plugin_id: state.plugin_id,
        nodes: GresPrepNodes {
            node_cnt: state.nodes.node_cnt,
            gres_cnt_node_alloc: state.nodes.gres_cnt_node_alloc.clone(),
            gres_bit_alloc: state.nodes.gres_bit_alloc.clone(),
        },
    };
    (!states.is_empty()).then(|| states.iter().map(prep).collect())
}

/// Whether slurmd may hold an accepted batch launch for an unbounded time without listing the job:
/// while it runs the prolog, or loads the user's login environment. The job's batch must be
/// [unpacked](flurm_model::Cluster::batch_of).
pub fn may_be_starting(job: &Job, settings: &Settings, has_prolog: bool) -> bool {
    let rules = settings.programs;
    let prolog_has_ended = rules.has(prolog_flags::ALLOC) && !rules.has(prolog_flags::NO_HOLD);
    let mut environment = job.spec.batch.iter().flat_map(|batch| batch.environment.iter());
    has_prolog && !prolog_has_ended || environment.any(|it| it.starts_with("SLURM_GET_USER_ENV="))
}

/// Whether slurmd closes the connection without a reply.
pub fn is_one_way(request: &Message) -> bool {
    matches!(
        request,
        Message::RequestReconfigure
            | Message::RequestReconfigureWithConfig(_)
            | Message::RequestShutdown(_)
            | Message::RequestRebootNodes(_)
    )
}

/// Returns slurmd's form of a request that was built for flurmd; `None` if it is the same.
pub fn adapt_request(request: &Message, now: Time) -> Option<Message> {
    match request {
        // Without a flag slurmd would signal the batch script instead of the steps.
        Message::RequestSignalTasks(tasks) if tasks.step_id.step_id == BATCH_STEP => {
            let has_target = tasks.flags & (kill_flags::BATCH | kill_flags::FULL_JOB) != 0;
            let tasks = SignalTasks { flags: kill_flags::STEPS_ONLY, ..*tasks };
            (!has_target).then_some(Message::RequestSignalTasks(tasks))
        }
        // slurmd only logs this pseudo-signal.
        Message::RequestSignalTasks(tasks) if tasks.signal == SIG_TIME_LIMIT => {
            let time = UnixTime(now.secs());
            let kill = KillJob { step_id: tasks.step_id, time, ..KillJob::default() };
            Some(Message::RequestKillTimelimit(Box::new(kill)))
        }
        Message::RequestSuspendInt(suspend) => {
            let mut suspend = *suspend;
            suspend.job = JobRef(StepId { step_het_comp: NO_VAL, ..suspend.job.0 });
            Some(Message::RequestSuspendInt(suspend))
        }
        _ => None,
    }
}

/// Returns the reply that flurmd would have given in place of slurmd's.
pub fn adapt_reply(request: &Message, reply: Message) -> Message {
    let (Message::RequestSignalTasks(tasks), Message::ResponseSlurmRc(code)) = (request, &reply)
    else {
        return reply;
    };
    let errno = match Errno(code.return_code) {
        Errno::ESLURM_INVALID_JOB_ID if tasks.signal == SIGKILL => Errno::ESLURMD_STEP_NOTRUNNING,
        // The prolog is still running.
        Errno::ESLURM_TRANSITION_STATE_NO_UPDATE => Errno::EAGAIN,
        other => other,
    };
    Message::from(errno)
}
