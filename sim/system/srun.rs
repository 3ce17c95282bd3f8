//! A simulated `srun`: creates a step in an allocation, launches its tasks on every node, and
//! collects their output and exit statuses.

use std::collections::{BTreeMap, BTreeSet};
use std::marker::PhantomData;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use flurm_base::hostlist::Hostlist;
use flurm_rt::{Addr, AsyncRuntime, Env, Listener, Net};
use flurm_wire::io_channel::{
    self, ALL_TASKS, HEADER_BYTES, Header, INIT_LENGTH_BYTES, Introduction, Stream,
};
use flurm_wire::messages::{JobAllocInfo, JobStepKill, StepComplete, StepsDrainedSubscribe};
use flurm_wire::records::{LaunchTasks, NodeTasks, StepCreate, StepCreated, StepLayout};
use flurm_wire::{Errno, JobRef, Message, NO_VAL, NO_VAL16, StepId};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::client::{Response, StepRequest, StepResult};
use super::slurm_client::{SlurmClient, error_of, read_message};
use crate::world::{self, MILLI, Nanos, SECOND};

/// Port of node daemons.
pub(super) const SLURMD_PORT: u16 = 6818;
/// Interval for polling task exits and listener shutdown.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Maximum number of step creation requests.
const CREATE_TRIES: u32 = 20;
/// Maximum number of launch requests per node.
const LAUNCH_TRIES: u32 = 3;
/// Maximum number of kill requests.
const KILL_TRIES: u32 = 3;
const SIGKILL: u16 = 9;
/// The plugin mpi/none.
const MPI_NONE: u32 = 101;
/// Wait status that srun reports for a node that did not start its tasks: exit code 1.
const NOT_STARTED: u32 = 1 << 8;
/// `--distribution=block`.
const DIST_BLOCK: u32 = 2;

/// Messages and output received for a step.
#[derive(Default)]
struct Received {
    launched: BTreeSet<String>,
    exits: BTreeMap<u32, u32>,
    bytes: BTreeMap<u32, u64>,
    whole: BTreeSet<u32>,
    is_drained: bool,
    over: bool,
}

type Shared = Arc<Mutex<Received>>;
type ListenerOf<E> = <<E as Env>::Net as Net>::Listener;
type StreamOf<E> = <<E as Env>::Net as Net>::Stream;

fn with<R>(received: &Shared, look: impl FnOnce(&mut Received) -> R) -> R {
    look(&mut received.lock().unwrap_or_else(PoisonError::into_inner))
}

/// A step's listening ports for messages and output.
struct Listeners<E: Env> {
    received: Shared,
    messages: u16,
    output: u16,
    of: PhantomData<E>,
}

impl<E: Env> Drop for Listeners<E> {
    fn drop(&mut self) {
        with(&self.received, |received| received.over = true);
    }
}

async fn listen<E: Env>(env: &E) -> Option<(ListenerOf<E>, u16)> {
    let own = env.hostname();
    let ip = world::with(|w| w.machine_named(&own).map(|id| w.machine(id).ip))?;
    let listener = env.net().listen(&Addr::Ip(SocketAddr::new(ip, 0))).await.ok()?;
    match listener.local_addr().ok()? {
        Addr::Ip(addr) => Some((listener, addr.port())),
        Addr::Local(_) => None,
    }
}

impl<E: Env> Listeners<E> {
    async fn open(env: &E) -> Option<Self> {
        let received = Shared::default();
        let (listener, messages) = listen(env).await?;
        drop(E::Rt::spawn(receive_messages::<E>(listener, received.clone())));
        let (listener, output) = listen(env).await?;
        drop(E::Rt::spawn(take_output::<E>(listener, received.clone())));
        Some(Self { received, messages, output, of: PhantomData })
    }

    /// Waits for all tasks to exit. Returns false if `patience` expires first.
    async fn wait(&self, tasks: u32, patience: Nanos) -> bool {
        let all = async {
            while with(&self.received, |received| received.exits.len()) < tasks as usize {
                E::Rt::sleep(POLL_INTERVAL).await;
            }
            // The last output may still be in flight.
            E::Rt::sleep(POLL_INTERVAL).await;
        };
        E::Rt::timeout(Duration::from_nanos(patience), all).await.is_ok()
    }
}

async fn receive_messages<E: Env>(mut listener: ListenerOf<E>, received: Shared) {
    while !with(&received, |received| received.over) {
        let Ok(Ok((mut stream, _))) = E::Rt::timeout(POLL_INTERVAL, listener.accept()).await else {
            continue;
        };
        // srun closes the connection if a message needs no reply.
        let message = E::Rt::timeout(Duration::from_secs(2), read_message(&mut stream)).await;
        match message.ok().flatten() {
            Some(Message::ResponseLaunchTasks(answer)) => {
                with(&received, |received| received.launched.extend(answer.node_name));
            }
            Some(Message::SrunStepsDrained) => with(&received, |it| it.is_drained = true),
            Some(Message::MessageTaskExit(exit)) => with(&received, |received| {
                received.exits.extend(exit.task_ids.iter().map(|task| (*task, exit.return_code)));
            }),
            _ => {}
        }
    }
}

async fn take_output<E: Env>(mut listener: ListenerOf<E>, received: Shared) {
    while !with(&received, |received| received.over) {
        if let Ok(Ok((stream, _))) = E::Rt::timeout(POLL_INTERVAL, listener.accept()).await {
            let received = received.clone();
            drop(E::Rt::spawn(async move {
                let _whatever_broke = channel::<E>(stream, &received).await;
            }));
        }
    }
}

/// Reads one node's I/O stream until it closes.
async fn channel<E: Env>(mut stream: StreamOf<E>, received: &Shared) -> Option<()> {
    let mut prefix = [0; INIT_LENGTH_BYTES];
    stream.read_exact(&mut prefix).await.ok()?;
    let mut introduction = vec![0; Introduction::length(prefix).ok()?];
    stream.read_exact(&mut introduction).await.ok()?;
    Introduction::from_bytes(&introduction).ok()?;
    let nothing = io_channel::end(Stream::AllStdin, ALL_TASKS, ALL_TASKS);
    stream.write_all(&nothing).await.ok()?;
    loop {
        let mut start = [0; HEADER_BYTES];
        stream.read_exact(&mut start).await.ok()?;
        let header = Header::from_bytes(start).ok()?;
        let mut payload = vec![0; usize::from(header.length)];
        stream.read_exact(&mut payload).await.ok()?;
        if header.stream != Stream::Stdout {
            continue;
        }
        let task = u32::from(header.gtaskid);
        with(received, |received| {
            *received.bytes.entry(task).or_default() += u64::from(header.length);
            if header.ends() {
                received.whole.insert(task);
            }
        });
    }
}

/// A node of a step: its index and address.
struct Part {
    range: u32,
    addr: SocketAddr,
}

fn parts(layout: &StepLayout) -> Option<Vec<Part>> {
    let hosts = Hostlist::parse(layout.node_list.as_deref()?).ok()?;
    let part = |(range, host): (usize, &str)| {
        let ip = world::with(|w| w.machine_named(host).map(|id| w.machine(id).ip))?;
        Some(Part { range: u32::try_from(range).ok()?, addr: SocketAddr::new(ip, SLURMD_PORT) })
    };
    let names: Vec<String> = hosts.iter().map(|host| host.to_string()).collect();
    names.iter().map(String::as_str).enumerate().map(part).collect()
}

/// Returns how often each node of a step has booted.
fn boots(created: &StepCreated) -> Option<Vec<u32>> {
    let hosts = Hostlist::parse(created.step_layout.as_ref()?.node_list.as_deref()?).ok()?;
    let of = |host: &str| world::with(|w| w.machine_named(host).map(|id| w.machine(id).boots));
    hosts.iter().map(|host| of(&host.to_string())).collect()
}

fn launch(
    wanted: &StepRequest,
    listeners: (u16, u16),
    uid: u32,
    created: &StepCreated,
) -> LaunchTasks {
    let step = created.step_id.step_id;
    let layout = created.step_layout.clone().unwrap_or_default();
    let tasks = |ids: &Vec<u32>| NodeTasks {
        tasks_to_launch: u16::try_from(ids.len()).unwrap_or(u16::MAX),
        global_task_ids: ids.clone(),
    };
    let credential = created.cred.as_ref().map(|credential| (**credential).clone());
    LaunchTasks {
        step_id: StepId::step(wanted.job, step).with_sluid(created.step_id.sluid),
        uid,
        gid: uid,
        mpi_plugin_id: MPI_NONE,
        ntasks: layout.task_cnt,
        nnodes: layout.node_cnt,
        tasks: layout.tids.iter().map(tasks).collect(),
        cred: credential.unwrap_or_default().into(),
        cpus_per_task: 1,
        task_dist: layout.task_dist,
        env: vec![
            "PATH=/usr/bin:/bin".into(),
            format!("SLURM_JOB_ID={}", wanted.job),
            format!("SLURM_STEP_ID={step}"),
        ],
        cwd: Some("/home".into()),
        argv: wanted.plan.argv(),
        resp_port: vec![listeners.0],
        io_port: vec![listeners.1],
        complete_nodelist: layout.node_list,
        ..LaunchTasks::default()
    }
}

impl<E: Env> SlurmClient<E> {
    /// Requests a step, retrying transient errors.
    async fn create(&mut self, wanted: &StepRequest, port: u16) -> Response<Box<StepCreated>> {
        let host = self.env.hostname();
        let ask = Message::RequestJobStepCreate(Box::new(StepCreate {
            step_id: StepId::step(wanted.job, NO_VAL),
            user_id: self.uid,
            min_nodes: wanted.nodes,
            max_nodes: wanted.nodes,
            cpu_count: wanted.tasks,
            num_tasks: wanted.tasks,
            task_dist: DIST_BLOCK,
            plane_size: NO_VAL16,
            relative: NO_VAL16,
            time_limit: wanted.time_limit_min.unwrap_or(NO_VAL),
            name: Some(wanted.name.clone()),
            host: Some(host),
            port,
            ..StepCreate::default()
        }));
        let mut bytes = self.frame(&ask).await;
        for _ in 0..CREATE_TRIES {
            let Some(frame) = &bytes else { return Response::Nothing };
            match self.exchange(frame).await {
                Some(Message::ResponseJobStepCreate(created)) => return Response::Answer(created),
                Some(reply) => match error_of(&reply) {
                    Some(error) if error == Errno::SLURM_PROTOCOL_AUTHENTICATION_ERROR.0 => {
                        // The credential was replayed and its request created no lasting step, so
                        // retry with a new one.
                        bytes = self.frame(&ask).await;
                    }
                    Some(error)
                        if is_retryable(error)
                            || super::slurm_client::is_standby_or_backoff(error) => {}
                    other => return Response::Refused(other.unwrap_or(0)),
                },
                None => {}
            }
            E::Rt::sleep(Duration::from_millis(700)).await;
        }
        Response::Nothing
    }

    /// Runs a step until its tasks exit or the client times out.
    pub(super) async fn srun(&mut self, wanted: &StepRequest) -> Response<StepResult> {
        let env = self.env.clone();
        let Some(listeners) = Listeners::open(&env).await else { return Response::Nothing };
        let created = match self.create(wanted, listeners.messages).await {
            Response::Answer(created) => created,
            Response::Refused(error) => return Response::Refused(error),
            Response::Nothing => return Response::Nothing,
        };
        let step = StepId::step(wanted.job, created.step_id.step_id);
        let step = step.with_sluid(created.step_id.sluid);
        if wanted.launches {
            let boots_before = boots(&created);
            let cancelling = self.cancel_after(wanted);
            let launching = self.launch_all(wanted, &listeners, &created);
            futures_util::future::join(launching, cancelling).await;
            if !listeners.wait(wanted.tasks, wanted.patience).await {
                // As if the reply had been lost with the power. Faults rarely achieve that, because
                // the reply leaves before the tasks start.
                if boots(&created) != boots_before {
                    self.launch_all(wanted, &listeners, &created).await;
                }
                self.kill_step(step).await;
                listeners.wait(wanted.tasks, 10 * SECOND).await;
            }
        } else {
            self.kill_step(step).await;
        }
        Response::Answer(with(&listeners.received, |received| StepResult {
            step: step.step_id,
            exits: received.exits.clone(),
            bytes: received.bytes.clone(),
            whole: received.whole.clone(),
        }))
    }

    /// Waits until a job has no steps. Unlike swait, it repeats a request that fails.
    pub(super) async fn swait(&mut self, job: u32) -> Option<()> {
        let listeners = Listeners::open(&self.env.clone()).await?;
        let query = JobAllocInfo { job: JobRef::job(job), req_cluster: None };
        let subscribe = Message::RequestStepsDrainedSubscribe(StepsDrainedSubscribe {
            host: Some(self.env.hostname()),
            port: listeners.messages,
            step_id: StepId::job(job),
            tls_cert: None,
        });
        loop {
            let reply = self.ask(&Message::RequestJobAllocationInfo(query.clone())).await;
            if let Some(Message::ResponseJobAllocationInfo(job)) = reply {
                let layout = StepLayout { node_list: job.node_list, ..StepLayout::default() };
                let (node, bytes) = (parts(&layout)?.first()?.addr, self.frame(&subscribe).await?);
                match self.call_addr(node, &bytes).await.as_ref().and_then(error_of).map(Errno) {
                    Some(Errno::SLURM_SUCCESS) => break,
                    Some(Errno::ESLURM_STEPS_DRAINED) => return Some(()),
                    Some(_) | None => {}
                }
            }
            E::Rt::sleep(POLL_INTERVAL).await;
        }
        while !with(&listeners.received, |received| received.is_drained) {
            E::Rt::sleep(POLL_INTERVAL).await;
        }
        Some(())
    }

    /// Cancels the job during the launch, if `cancels_after` is set.
    async fn cancel_after(&self, wanted: &StepRequest) {
        let Some(after) = wanted.cancels_after else { return };
        let kill = JobStepKill {
            sjob_id: Some(wanted.job.to_string()),
            signal: SIGKILL,
            ..JobStepKill::default()
        };
        let Some(bytes) = self.frame(&Message::RequestKillJob(kill)).await else { return };
        E::Rt::sleep(Duration::from_nanos(after)).await;
        let _asked_again_at_the_end = self.call(self.next, &bytes).await;
    }

    async fn launch_all(
        &self,
        wanted: &StepRequest,
        listeners: &Listeners<E>,
        created: &StepCreated,
    ) {
        let Some(parts) = created.step_layout.as_ref().and_then(parts) else { return };
        let launch = launch(wanted, (listeners.messages, listeners.output), self.uid, created);
        let step = launch.step_id;
        let message = Message::RequestLaunchTasks(Box::new(launch));
        for part in parts {
            let mut started = false;
            for _ in 0..LAUNCH_TRIES {
                // Like srun, use a new credential each time: a node rejects replays.
                let Some(bytes) = self.frame(&message).await else { break };
                match self.call_addr(part.addr, &bytes).await.as_ref().and_then(error_of) {
                    Some(0) => started = true,
                    // An earlier request succeeded, but its reply was lost.
                    Some(error) if error == Errno::ESLURMD_STEP_EXISTS.0 => started = true,
                    Some(_) | None => {
                        E::Rt::sleep(Duration::from_nanos(500 * MILLI)).await;
                        continue;
                    }
                }
                break;
            }
            if !started {
                self.not_started(step, part.range).await;
            }
        }
    }

    /// Reports to the controller that a node did not launch its tasks, as srun does.
    async fn not_started(&self, step: StepId, range: u32) {
        let end = Message::RequestStepComplete(Box::new(StepComplete {
            step_id: step,
            range_first: range,
            range_last: range,
            step_rc: NOT_STARTED,
            ..StepComplete::default()
        }));
        if let Some(bytes) = self.frame(&end).await {
            let _the_job_ends_all_the_same = self.call(self.next, &bytes).await;
        }
    }

    async fn kill_step(&mut self, step: StepId) {
        let kill = JobStepKill { step_id: step, signal: SIGKILL, ..JobStepKill::default() };
        let kill = Message::RequestCancelJobStep(kill);
        for _ in 0..KILL_TRIES {
            if self.ask(&kill).await.as_ref().and_then(error_of) == Some(0) {
                return;
            }
            E::Rt::sleep(Duration::from_millis(500)).await;
        }
    }
}

/// Whether srun retries after this error.
fn is_retryable(error: u32) -> bool {
    [
        Errno::ESLURM_NODES_BUSY.0,
        Errno::ESLURM_PORTS_BUSY.0,
        Errno::ESLURM_DISABLED.0,
        Errno::ESLURM_PROLOG_RUNNING.0,
    ]
    .contains(&error)
}
