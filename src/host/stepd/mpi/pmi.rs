//! I/O for `--mpi=pmi2`: connects the tasks and srun to the protocol logic in [`flurm_node::pmi`].

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::{Arc, MutexGuard};
use std::time::Duration;

use flurm_base::slurm::signal::SIG_TERM_KILL;
use flurm_base::sync::Mutex;
use flurm_node::pmi::{Action, KeyValueSpace};
use flurm_node::step::{Mpi, StepOrder};
use flurm_rt::{Addr, AsyncRuntime, Child, Env, Mutex as AsyncMutex, Net, Proc};
use flurm_wire::messages::JobStepKill;
use flurm_wire::pmi_launcher::ANSWER_BYTES_MAX;
use flurm_wire::{Message, StepId};
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf, split};

use super::error::MpiError;
use crate::setup::Setup;
use crate::spool::report::send_until_acknowledged;
use crate::task::detach;

/// Timeout for sending to srun, and for its reply.
const SRUN_TIMEOUT: Duration = Duration::from_secs(10);
/// Maximum tries to reach srun, which may be stopped or dead.
const SRUN_TRIES: u32 = 5;
/// Initial retry delay; doubles each time, as in `temp_kvs_send`.
const SRUN_PAUSE: Duration = Duration::from_secs(1);
/// Timeout for writing a reply to a task.
const WRITE_TIMEOUT: Duration = Duration::from_secs(30);
/// Bytes read from a task at once.
const READ_BYTES: usize = 4 * 1024;

type Lock<E, T> = <<E as Env>::Rt as AsyncRuntime>::Mutex<T>;
type ChannelOf<E> = <<<E as Env>::Proc as Proc>::Child as Child>::Pipe;

/// Variable that holds a task's PMI descriptor.
pub(crate) const CHANNEL: &str = "PMI_FD";

/// Shared handle to a step's PMI server on this node.
#[derive(Clone)]
pub(crate) struct Pmi<E: Env> {
    inner: Arc<Inner<E>>,
}

struct Inner<E: Env> {
    setup: Setup<E>,
    step: StepId,
    /// Address of srun's mpi/pmi2 plugin.
    srun: Option<SocketAddr>,
    space: Mutex<KeyValueSpace>,
    /// Write half of each connected task's channel.
    tasks: Vec<Lock<E, Option<WriteHalf<ChannelOf<E>>>>>,
}

impl<E: Env> Pmi<E> {
    /// Creates the server if the step uses PMI2.
    pub(crate) fn of(setup: &Setup<E>, order: &StepOrder) -> Option<Self> {
        if order.mpi != Mpi::Pmi2 {
            return None;
        }
        let inner = Inner {
            setup: setup.clone(),
            step: StepId::numbered(order.job.0, order.step).with_sluid(order.attempt.0),
            srun: order.pmi_port().map(|port| SocketAddr::new(order.srun, port)),
            space: Mutex::new(KeyValueSpace::new(order)),
            tasks: order.tasks.iter().map(|_| AsyncMutex::new(None)).collect(),
        };
        Some(Self { inner: Arc::new(inner) })
    }

    fn space(&self) -> MutexGuard<'_, KeyValueSpace> {
        self.inner.space.lock()
    }

    /// Serves the task with this local ID until it disconnects.
    pub(crate) async fn serve(&self, task: usize, channel: ChannelOf<E>) {
        let (requests, answers) = split(channel);
        *self.inner.tasks[task].lock().await = Some(answers);
        let pmi = self.clone();
        detach::<E>(async move {
            pmi.listen(task, requests).await;
            *pmi.inner.tasks[task].lock().await = None;
        });
    }

    async fn listen(&self, task: usize, mut requests: ReadHalf<ChannelOf<E>>) {
        let mut bytes = vec![0; READ_BYTES];
        while let Ok(count @ 1..) = requests.read(&mut bytes).await {
            let actions = self.space().on_bytes(task, &bytes[..count]);
            self.execute(actions).await;
            if self.space().is_over(task) {
                return;
            }
        }
    }

    /// Handles data from srun, forwarded by the node daemon.
    pub(crate) fn take(&self, bytes: &[u8]) {
        let actions = self.space().on_srun(bytes);
        let pmi = self.clone();
        detach::<E>(async move { pmi.execute(actions).await });
    }

    async fn execute(&self, actions: Vec<Action>) {
        let mut due = VecDeque::from(actions);
        while let Some(action) = due.pop_front() {
            match action {
                Action::Answer { task, bytes } => self.answer(task, &bytes).await,
                Action::Tell(bytes) => {
                    if let Err(error) = self.send_with_retries(&bytes).await {
                        due.extend(self.space().on_srun_lost(&error.to_string()));
                    }
                }
                Action::Ask { question, bytes } => {
                    let answer = self.call_srun(&bytes).await;
                    if let Err(text) = &answer {
                        tracing::info!(
                            job = self.inner.step.job_id,
                            "PMI name service request failed: {text}"
                        );
                    }
                    due.push_back(self.space().on_answer(question, answer.ok().as_deref()));
                }
                Action::EndStep(reason) => end_step(&self.inner.setup, self.inner.step, &reason),
            }
        }
    }

    async fn answer(&self, task: usize, bytes: &[u8]) {
        let mut writer = self.inner.tasks[task].lock().await;
        let Some(half) = writer.as_mut() else { return };
        if !matches!(E::Rt::timeout(WRITE_TIMEOUT, half.write_all(bytes)).await, Ok(Ok(()))) {
            // The task has exited or is not reading.
            *writer = None;
        }
    }

    /// Sends srun a one-way message, with retries.
    async fn send_with_retries(&self, bytes: &[u8]) -> Result<(), MpiError> {
        let mut pause = SRUN_PAUSE;
        for _ in 1..SRUN_TRIES {
            match self.send_to_srun(bytes).await {
                Ok(_) => return Ok(()),
                Err(text) => tracing::info!(job = self.inner.step.job_id, "{text}"),
            }
            E::Rt::sleep(pause).await;
            pause *= 2;
        }
        self.send_to_srun(bytes).await.map(drop)
    }

    async fn call_srun(&self, bytes: &[u8]) -> Result<Vec<u8>, MpiError> {
        let mut stream = self.send_to_srun(bytes).await?;
        let reading = async {
            let length = stream.read_u32().await?;
            let length = usize::try_from(length).unwrap_or(usize::MAX);
            if length > ANSWER_BYTES_MAX {
                return Err(MpiError::ReplyTooLarge(length));
            }
            let mut answer = vec![0; length];
            stream.read_exact(&mut answer).await?;
            Ok(answer)
        };
        let answer = E::Rt::timeout(SRUN_TIMEOUT, reading).await;
        answer.unwrap_or(Err(MpiError::ReplyTimeout))
    }

    async fn send_to_srun(&self, bytes: &[u8]) -> Result<<E::Net as Net>::Stream, MpiError> {
        let srun = self.inner.srun.ok_or(MpiError::NoSrunPort)?;
        send_to_srun(self.inner.setup.env(), srun, bytes).await
    }
}

/// Connects to an MPI plugin of srun and sends `bytes`.
///
/// # Errors
/// Connecting or writing failed or timed out.
pub(crate) async fn send_to_srun<E: Env>(
    env: &E,
    srun: SocketAddr,
    bytes: &[u8],
) -> Result<<E::Net as Net>::Stream, MpiError> {
    let sending = async {
        let mut stream = env.net().connect(&Addr::Ip(srun)).await?;
        stream.write_all(bytes).await?;
        stream.flush().await?;
        Ok::<_, std::io::Error>(stream)
    };
    match E::Rt::timeout(SRUN_TIMEOUT, sending).await {
        Ok(Ok(stream)) => Ok(stream),
        Ok(Err(error)) => Err(MpiError::Send { srun, source: error }),
        Err(_) => Err(MpiError::SendTimeout(srun)),
    }
}

/// Asks the controllers to terminate the step on all nodes.
pub(crate) fn end_step<E: Env>(setup: &Setup<E>, step: StepId, reason: &str) {
    tracing::warn!(job = step.job_id, "terminating the step: {reason}");
    let kill = Message::RequestCancelJobStep(JobStepKill {
        step_id: step,
        sjob_id: None,
        sibling: None,
        signal: SIG_TERM_KILL,
        flags: 0,
    });
    let setup = setup.clone();
    detach::<E>(async move {
        // Any final reply means that the step is ending or has ended.
        send_until_acknowledged(&setup, &kill).await;
    });
}
