//! Serves PMI to the tasks of a step (`--mpi=pmi2`): carries bytes between them, srun and
//! [`flurm_node::pmi`], which knows what they mean.

use std::collections::VecDeque;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use flurm_node::pmi::{Act, Space};
use flurm_node::step::{Mpi, StepOrder};
use flurm_rt::{Addr, AsyncRuntime, Child, Env, Mutex as AsyncMutex, Net, Proc};
use flurm_wire::messages::JobStepKill;
use flurm_wire::pmi_launcher::ANSWER_BYTES_MAX;
use flurm_wire::{Message, StepId};
use tokio::io::{AsyncReadExt, AsyncWriteExt, ReadHalf, WriteHalf, split};

use crate::setup::Setup;
use crate::spool::report::tell_until_answered;
use crate::task::detach;

/// srun must take a message, and answer a question, within this time.
const SRUN_MAX: Duration = Duration::from_secs(10);
/// Tries to reach srun: it may be stopped, or gone.
const SRUN_TRIES: u32 = 5;
/// Pause after the first try; doubled with each (as `temp_kvs_send` does).
const SRUN_PAUSE: Duration = Duration::from_secs(1);
/// A task must take an answer within this time.
const TAKE_MAX: Duration = Duration::from_secs(30);
/// Bytes read from a task at once.
const READ_BYTES: usize = 4 * 1024;
/// Ends a step: SIGCONT and SIGTERM, then SIGKILL (slurm.h, `SIG_TERM_KILL`).
const SIGNAL_END: u16 = 991;

type Lock<E, T> = <<E as Env>::Rt as AsyncRuntime>::Mutex<T>;
type ChannelOf<E> = <<<E as Env>::Proc as Proc>::Child as Child>::Pipe;

/// The variable by which a task finds its channel.
pub(crate) const CHANNEL: &str = "PMI_FD";

/// The PMI of one node's part of a step. Clones are the same one.
pub(crate) struct Pmi<E: Env> {
    inner: Arc<Inner<E>>,
}

impl<E: Env> Clone for Pmi<E> {
    fn clone(&self) -> Self {
        Self { inner: self.inner.clone() }
    }
}

struct Inner<E: Env> {
    setup: Setup<E>,
    step: StepId,
    /// srun's plugin, where it listens.
    srun: Option<SocketAddr>,
    space: Mutex<Space>,
    /// The way to each task, while it is there.
    tasks: Vec<Lock<E, Option<WriteHalf<ChannelOf<E>>>>>,
}

impl<E: Env> Pmi<E> {
    /// The PMI of a step, where its tasks are to find one.
    pub(crate) fn of(setup: &Setup<E>, order: &StepOrder) -> Option<Self> {
        if order.mpi != Mpi::Pmi2 {
            return None;
        }
        let inner = Inner {
            setup: setup.clone(),
            step: StepId::numbered(order.job.0, order.step).with_sluid(order.attempt.0),
            srun: order.pmi_port().map(|port| SocketAddr::new(order.srun, port)),
            space: Mutex::new(Space::new(order)),
            tasks: order.tasks.iter().map(|_| AsyncMutex::new(None)).collect(),
        };
        Some(Self { inner: Arc::new(inner) })
    }

    fn space(&self) -> MutexGuard<'_, Space> {
        self.inner.space.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Serves a task that was started, by its number on the node, until it has gone.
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
            let acts = self.space().on_bytes(task, &bytes[..count]);
            self.carry_out(acts).await;
            if self.space().is_over(task) {
                return;
            }
        }
    }

    /// Takes what srun has sent through the node daemon.
    pub(crate) fn take(&self, bytes: &[u8]) {
        let acts = self.space().on_srun(bytes);
        let pmi = self.clone();
        detach::<E>(async move { pmi.carry_out(acts).await });
    }

    async fn carry_out(&self, acts: Vec<Act>) {
        let mut due = VecDeque::from(acts);
        while let Some(act) = due.pop_front() {
            match act {
                Act::Answer { task, bytes } => self.answer(task, &bytes).await,
                Act::Tell(bytes) => {
                    if let Err(text) = self.tell(&bytes).await {
                        due.extend(self.space().on_srun_lost(&text));
                    }
                }
                Act::Ask { question, bytes } => {
                    let answer = self.ask(&bytes).await;
                    if let Err(text) = &answer {
                        tracing::info!(job = self.inner.step.job_id, "a question of PMI: {text}");
                    }
                    due.push_back(self.space().on_answer(question, answer.ok().as_deref()));
                }
                Act::EndStep(reason) => end_step(&self.inner.setup, self.inner.step, &reason),
            }
        }
    }

    async fn answer(&self, task: usize, bytes: &[u8]) {
        let mut way = self.inner.tasks[task].lock().await;
        let Some(half) = way.as_mut() else { return };
        if !matches!(E::Rt::timeout(TAKE_MAX, half.write_all(bytes)).await, Ok(Ok(()))) {
            // It has gone, or does not read.
            *way = None;
        }
    }

    /// Sends srun a message that it does not answer.
    async fn tell(&self, bytes: &[u8]) -> Result<(), String> {
        let mut pause = SRUN_PAUSE;
        for _ in 1..SRUN_TRIES {
            match self.reach(bytes).await {
                Ok(_) => return Ok(()),
                Err(text) => tracing::info!(job = self.inner.step.job_id, "{text}"),
            }
            E::Rt::sleep(pause).await;
            pause *= 2;
        }
        self.reach(bytes).await.map(drop)
    }

    async fn ask(&self, bytes: &[u8]) -> Result<Vec<u8>, String> {
        let mut stream = self.reach(bytes).await?;
        let reading = async {
            let length = stream.read_u32().await.map_err(|error| error.to_string())?;
            let length = usize::try_from(length).unwrap_or(usize::MAX);
            if length > ANSWER_BYTES_MAX {
                return Err(format!("srun announces an answer of {length} bytes"));
            }
            let mut answer = vec![0; length];
            stream.read_exact(&mut answer).await.map_err(|error| error.to_string())?;
            Ok(answer)
        };
        let answer = E::Rt::timeout(SRUN_MAX, reading).await;
        answer.unwrap_or_else(|_| Err("srun does not answer".to_owned()))
    }

    async fn reach(&self, bytes: &[u8]) -> Result<<E::Net as Net>::Stream, String> {
        let srun = self.inner.srun.ok_or("srun has not said where its PMI listens")?;
        reach(self.inner.setup.env(), srun, bytes).await
    }
}

/// Sends bytes to a plugin of srun.
///
/// # Errors
/// When it takes nothing, in words.
pub(crate) async fn reach<E: Env>(
    env: &E,
    srun: SocketAddr,
    bytes: &[u8],
) -> Result<<E::Net as Net>::Stream, String> {
    let sending = async {
        let mut stream = env.net().connect(&Addr::Ip(srun)).await?;
        stream.write_all(bytes).await?;
        stream.flush().await?;
        Ok::<_, std::io::Error>(stream)
    };
    match E::Rt::timeout(SRUN_MAX, sending).await {
        Ok(Ok(stream)) => Ok(stream),
        Ok(Err(error)) => Err(format!("srun at {srun}: {error}")),
        Err(_) => Err(format!("srun at {srun} takes nothing")),
    }
}

/// Ends a step on all of its nodes.
pub(crate) fn end_step<E: Env>(setup: &Setup<E>, step: StepId, reason: &str) {
    tracing::warn!(job = step.job_id, "ending the step: {reason}");
    let kill = Message::RequestCancelJobStep(JobStepKill {
        step_id: step,
        sjob_id: None,
        sibling: None,
        signal: SIGNAL_END,
        flags: 0,
    });
    let setup = setup.clone();
    detach::<E>(async move {
        // What the controllers say changes nothing: the step ends, or has ended.
        tell_until_answered(&setup, &kill).await;
    });
}
