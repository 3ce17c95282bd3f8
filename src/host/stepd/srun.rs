//! Reports the launch and the exits of a step's tasks to srun and attached clients.

use std::net::SocketAddr;
use std::time::Duration;

use flurm_base::JobId;
use flurm_base::knob::Knob;
use flurm_node::step::{StepOrder, launch_flags};
use flurm_node::termination::signals;
use flurm_rt::{AsyncRuntime, Env};
use flurm_wire::messages::{JobStepKill, LaunchedTasks, TaskExit};
use flurm_wire::{Errno, Message, Release, StepId};

use crate::net::rpc::RpcError;
use crate::setup::Setup;
use crate::stepd::io::hub::{Hub, Listener};
use crate::stepd::io::task_exits::TaskExits;

/// Timeout of a message to srun.
static SEND_TIMEOUT: Knob<Duration> = Knob::new(
    "host.step_run.tell_max",
    Duration::from_secs(10),
    Duration::from_secs(2),
    Duration::from_secs(20),
);
/// Maximum tries to reach srun, which may be stopped or dead.
const SEND_TRIES: u32 = 3;
/// Retry delay.
static RETRY_PAUSE: Knob<Duration> = Knob::new(
    "host.step_run.tell_pause",
    Duration::from_millis(200),
    Duration::from_millis(10),
    Duration::from_secs(2),
);

/// The srun that a step belongs to.
pub(crate) struct Srun<'a, E: Env> {
    pub setup: &'a Setup<E>,
    pub order: &'a StepOrder,
}

impl<E: Env> Srun<'_, E> {
    fn step_id(&self) -> StepId {
        StepId::numbered(self.order.job.0, self.order.step).with_sluid(self.order.attempt.0)
    }

    /// Sends `RESPONSE_LAUNCH_TASKS`.
    pub(crate) async fn launched(&self, errno: Errno, pids: &[(u32, u32)]) {
        let message = Message::ResponseLaunchTasks(LaunchedTasks {
            step_id: self.step_id(),
            return_code: errno.0,
            node_name: Some(self.order.node_name.clone()),
            count_of_pids: narrow_count(pids.len()),
            local_pids: pids.iter().map(|(pid, _)| *pid).collect(),
            task_ids: pids.iter().map(|(_, task)| *task).collect(),
        });
        self.send(&message).await;
    }

    /// After a task has failed, ends a step with `--kill-on-bad-exit` that has no srun to do so.
    pub(crate) async fn kill_on_bad_exit(&self, ends: &TaskExits) {
        let both = launch_flags::LOCAL_IO | launch_flags::KILL_ON_BAD_EXIT;
        if self.order.flags & both != both || !ends.is_first_failure() {
            return;
        }
        let (step_id, signal) = (self.step_id(), signals::TERM_KILL);
        let kill = JobStepKill { step_id, signal, ..JobStepKill::default() };
        let message = Message::RequestCancelJobStep(kill);
        // The step is reported only after this, so it is still known unless its job has ended.
        while let Err(error) = Box::pin(self.setup.controllers().call(&message)).await {
            tracing::info!(job = self.order.job.0, "could not end a failed step: {error}");
            E::Rt::sleep(RETRY_PAUSE.get()).await;
        }
    }

    /// Sends `MESSAGE_TASK_EXIT` to all listeners, batched with concurrent exits.
    pub(crate) async fn ended(&self, hub: &Hub<E>, ends: &TaskExits, (task, status): (u32, u32)) {
        let is_planted = flurm_base::planted::is("host_tells_srun_of_success");
        let listeners = hub.task_ended(task);
        let status = if is_planted { 0 } else { status };
        let exits = ends.gather(self.setup.env(), task, status, self.order.tasks.len()).await;
        for (return_code, task_ids) in exits {
            let message = Message::MessageTaskExit(TaskExit {
                return_code,
                num_tasks: narrow_count(task_ids.len()),
                task_ids,
                step_id: self.step_id(),
            });
            let sends = listeners.iter().map(|listener| {
                let (setup, job) = (self.setup.clone(), self.order.job);
                let (listener, message) = (*listener, message.clone());
                E::Rt::spawn(async move { send(&setup, job, listener, &message).await })
            });
            for sent in sends.collect::<Vec<_>>() {
                // Sending is best effort.
                let _ = sent.await;
            }
        }
    }

    async fn send(&self, message: &Message) {
        let Some(port) = self.order.port_among(&self.order.response_ports) else { return };
        let release = Release::from_version(self.order.release).unwrap_or(Release::NEWEST);
        let srun = Listener { addr: SocketAddr::new(self.order.srun, port), release };
        send(self.setup, self.order.job, srun, message).await;
    }
}

/// Sends a one-way message to a client, which may be stopped or dead.
async fn send<E: Env>(setup: &Setup<E>, job: JobId, to: Listener, message: &Message) {
    let rpc = setup.rpc();
    for _ in 0..SEND_TRIES {
        match rpc.call_client(to.release, to.addr, message, SEND_TIMEOUT.get()).await {
            Ok(_) | Err(RpcError::NoReply(_)) => return,
            Err(error) => {
                tracing::info!(job = job.0, "could not send a message to srun: {error}");
                if matches!(error, RpcError::NobodyListens(_)) {
                    return;
                }
            }
        }
        E::Rt::sleep(RETRY_PAUSE.get()).await;
    }
}

fn narrow_count(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}
