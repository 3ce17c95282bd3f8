//! Launches asynchronous steps, and tells swait when a job's steps have ended.
//!
//! Both follow from the replicated state, so a new leader repeats what was not confirmed. A node starts
//! a step at most once.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use flurm_base::slurm::signal::SIGKILL;
use flurm_base::sync::Mutex;
use flurm_base::{AttemptId, JobId, Span};
use flurm_model::{AsyncChange, Cluster, NodeName, Operation, StepLaunch, Subscriber};
use flurm_rt::{AsyncRuntime, Clock, Env, ExitStatus};
use flurm_wire::{Errno, Message, Release};
use futures_util::future::join_all;

use super::agent::sign_credential;
use crate::controller::fan_out::fan_out;
use crate::controller::orders::{OrderError, commit, current, send_launch};
use crate::controller::rpc::allocations::send;
use crate::controller::scan::scan;
use crate::controller::state::Controller;
use crate::log_target::AGENT;
use crate::net::rpc::{RpcError, return_code};
use crate::task::{contain_future, detach};

/// The jobs that are served at once, the steps of a job that are launched at once, and the nodes of a
/// step that are called at once.
const JOBS_MAX: usize = 64;
const STEPS_MAX: usize = 16;
const NODES_MAX: usize = 32;
const RETRY_PAUSE: Duration = Duration::from_millis(500);
/// Tries before an swait counts as unreachable.
const NOTICE_TRIES_MAX: u32 = 8;
/// Interval between looks at the queued steps. The end of a step starts them without it.
const QUEUE_INTERVAL: Span = Span::secs(5);

/// Runs at most one task for a job, and takes the jobs in turn.
#[derive(Default)]
struct RoundRobin {
    active: Arc<Mutex<BTreeSet<JobId>>>,
    next: u32,
}

impl RoundRobin {
    /// `first_from` finds the first job with work, from a job ID on.
    fn poll<E: Env, F: Future<Output = Result<(), OrderError>> + Send + 'static>(
        &mut self,
        controller: &Controller<E>,
        first_from: fn(&Cluster, JobId) -> Option<JobId>,
        work: impl Fn(Controller<E>, JobId) -> F,
    ) {
        let mut seen = BTreeSet::new();
        while self.active.lock().len() < JOBS_MAX {
            let find = |first| first_from(controller.locked().cluster(), JobId(first));
            let job = find(self.next).or_else(|| find(0));
            let Some(job) = job.filter(|job| seen.insert(*job)) else { return };
            self.next = job.0.wrapping_add(1);
            if !self.active.lock().insert(job) {
                continue;
            }
            let (active, task) = (Arc::clone(&self.active), work(controller.clone(), job));
            detach::<E>(async move {
                let outcome = contain_future(task).await;
                if !matches!(outcome, Ok(Ok(()))) {
                    tracing::debug!(target: AGENT, job = job.0, "asynchronous steps: {outcome:?}");
                    E::Rt::sleep(RETRY_PAUSE).await;
                }
                active.lock().remove(&job);
            });
        }
    }
}

/// The work for asynchronous steps during one term.
#[derive(Default)]
pub(super) struct AsyncSteps {
    launches: RoundRobin,
    notices: RoundRobin,
    /// The monotonic time of the next look at the queued steps.
    queues_due: Span,
}

impl AsyncSteps {
    pub(super) fn poll<E: Env>(&mut self, controller: &Controller<E>, term: u64) {
        let launch = |controller, job| launch_all(controller, term, job);
        self.launches.poll(controller, Cluster::next_job_with_launches, launch);
        self.notices.poll(controller, Cluster::next_job_with_notices, notify_all);
        if controller.locked().cluster().queued_steps_count() == 0 {
            return;
        }
        let now = controller.env().clock().monotonic();
        if now >= self.queues_due {
            self.queues_due = now + QUEUE_INTERVAL;
            detach::<E>(start_queued(controller.clone()));
        }
    }
}

async fn propose<E: Env>(
    controller: &Controller<E>,
    change: AsyncChange,
) -> Result<(), OrderError> {
    commit(controller, &Operation::OfAsyncSteps { change }.at(controller.env().clock().wall()))
        .await
}

async fn start_queued<E: Env>(controller: Controller<E>) {
    let jobs = scan(&controller, Cluster::queued_steps_count, Cluster::jobs_with_startable_steps);
    for (job, attempt) in jobs.await.unwrap_or_default() {
        if propose(&controller, AsyncChange::Launched(job, attempt, Vec::new())).await.is_err() {
            return;
        }
    }
}

/// Launches the steps of a job until none is outstanding, or one has to be tried again.
async fn launch_all<E: Env>(
    controller: Controller<E>,
    term: u64,
    job: JobId,
) -> Result<(), OrderError> {
    loop {
        let (attempt, steps) = {
            let replica = controller.locked();
            let steps = replica.cluster().step_launches(job).take(STEPS_MAX);
            let steps = Vec::from_iter(steps.map(|(step, launch)| (step, Arc::clone(launch))));
            (replica.cluster().job(job).map(|job| job.attempt), steps)
        };
        let Some(attempt) = attempt.filter(|_| !steps.is_empty()) else { return Ok(()) };
        let tries =
            steps.iter().map(|(step, it)| launch(&controller, term, (job, attempt, *step), it));
        let outcomes = join_all(tries).await;
        let done = steps.iter().zip(&outcomes).filter(|(_, outcome)| outcome.is_ok());
        let launched = Vec::from_iter(done.map(|((step, _), _)| *step));
        if !launched.is_empty() {
            propose(&controller, AsyncChange::Launched(job, attempt, launched)).await?;
        }
        outcomes.into_iter().collect::<Result<(), _>>()?;
    }
}

/// Sends a step to the nodes where it has not ended. If one refuses it, the step fails there and is
/// killed on the others, as srun would do.
async fn launch<E: Env>(
    controller: &Controller<E>,
    term: u64,
    (job, attempt, number): (JobId, AttemptId, u32),
    launch: &StepLaunch,
) -> Result<(), OrderError> {
    let body = current(controller, term, job, attempt, |view, record| {
        Some(view.step_credential(record, view.cluster.step(job, number)?, Release::NEWEST))
    })?;
    let Some(body) = body.flatten() else { return Ok(()) };
    let credential = sign_credential(controller, body, Release::NEWEST).await?;
    let oom_kills_step = controller.setup().conf().oom_kills_step();
    let found = current(controller, term, job, attempt, |view, record| {
        let step = view.cluster.step(job, number).filter(|_| record.end.is_none())?;
        let open = (0..).zip(&step.parts).filter(|(_, part)| !part.ended);
        let nodes: Vec<(u32, NodeName)> = open.map(|(at, part)| (at, part.node.clone())).collect();
        Some((view.launch_tasks((record, step), launch, credential, oom_kills_step), nodes))
    })?;
    let Some((request, nodes)) = found.flatten() else { return Ok(()) };
    let request = Arc::new(request.map(|it| Message::RequestLaunchTasks(Box::new(it))));
    let call = |(index, node): (u32, NodeName)| {
        let (controller, request) = (controller.clone(), Arc::clone(&request));
        async move {
            let errno = match &*request {
                Some(request) => {
                    return_code(&send_launch(Release::NEWEST, &controller, &node, request).await?)?
                }
                None => Errno::ESLURM_PROTOCOL_INCOMPLETE_PACKET,
            };
            if [Errno::SLURM_SUCCESS, Errno::ESLURMD_STEP_EXISTS].contains(&errno) {
                return Ok(());
            }
            tracing::warn!(target: AGENT, job = job.0, "{node} refused step {number}: {errno}");
            let (at, step) = (controller.env().clock().wall(), number);
            let (range, status) = ((index, index), ExitStatus::exited(1).0);
            let kill =
                Operation::SignalStep { job, step, signal: SIGKILL, flags: 0, killer: None }.at(at);
            // The kill names no attempt. It comes first, because an ended part is not launched again.
            if current(&controller, term, job, attempt, |_, _| ())?.is_some() {
                commit(&controller, &kill).await?;
            }
            commit(
                &controller,
                &Operation::StepPartEnded { job, attempt, step, range, status, usage: None }.at(at),
            )
            .await
        }
    };
    fan_out::<E, _, _>(NODES_MAX, nodes, call).await.into_iter().collect()
}

async fn notify_all<E: Env>(controller: Controller<E>, job: JobId) -> Result<(), OrderError> {
    let clients = Vec::from_iter(controller.locked().cluster().drain_notices(job).cloned());
    join_all(clients.iter().map(|client| notify(&controller, client))).await;
    propose(&controller, AsyncChange::Notified(job, clients)).await
}

async fn notify<E: Env>(controller: &Controller<E>, (host, port): &Subscriber) {
    let release = Release::NEWEST.version();
    for tries in 1..=NOTICE_TRIES_MAX {
        match send(controller, host, *port, release, &Message::SrunStepsDrained).await {
            Ok(()) | Err(RpcError::NobodyListens(_)) => return,
            Err(error) => tracing::debug!(target: AGENT, "could not notify swait: {error}"),
        }
        E::Rt::sleep(RETRY_PAUSE * tries).await;
    }
}
