//! Emulated node daemons. Each listens on a loopback address of its own, and starts no process.

use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use flurm_base::Hostlist;
use flurm_model::JobBase;
use flurm_wire::messages::{CompleteBatchScript, EpilogComplete, JobAcct, PingSlurmd, ReturnCode};
use flurm_wire::records::{BatchJobLaunch, KillJob, NodeRegistration};
use flurm_wire::{
    BATCH_STEP, Errno, Header, JobRef, Message, NO_VAL, Returned, StepId, UnixTime, frame,
};
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};

use crate::ledger::{Attempt, Launched, Ledger};
use crate::rpc::{self, Controllers};
use crate::token::{self, ROOT, unix_time};

pub(crate) const CPUS: u16 = 32;
pub(crate) const MEMORY_MB: u64 = 128_000;
/// Nodes whose addresses differ only in the last byte.
pub(crate) const PER_SUBNET: usize = 250;
/// One in this many jobs has a slow epilog, whose end is a message of its own.
const SLOW_EPILOG_EVERY: u32 = 16;
/// Asks for the list of TRES (slurm_protocol_defs.h, `SLURMD_REG_FLAG_RESP`).
const FLAG_WANTS_ANSWER: u16 = 2;
/// Mask of the base job state (slurm.h).
const JOB_STATE_BASE: u32 = 0xff;
const UPTIME_AT_START_S: i64 = 3_600;
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

pub(crate) fn address(node: usize) -> Ipv4Addr {
    let byte = |value: usize| u8::try_from(value).expect("--nodes fits in 127.1.0.0/16");
    Ipv4Addr::new(127, 1, byte(node / PER_SUBNET), byte(node % PER_SUBNET + 1))
}

fn name(node: usize) -> String {
    format!("n{}", node + 1)
}

/// A report that follows a node's reply to an order.
enum Report {
    Registration(usize),
    Completion(Attempt),
    Epilog(usize, StepId),
}

pub(crate) struct Nodes {
    controllers: Arc<Controllers>,
    ledger: Mutex<Ledger>,
    /// Whether each node has yet to register, or is doing so.
    is_registering: Vec<AtomicBool>,
    pings: AtomicU32,
    started: i64,
}

impl Nodes {
    /// Starts to serve `count` nodes, which do not register yet.
    pub(crate) async fn listen(
        count: usize,
        port: u16,
        controllers: Arc<Controllers>,
    ) -> Result<Arc<Self>, String> {
        let nodes = Arc::new(Self {
            controllers,
            ledger: Mutex::new(Ledger::new(count)),
            is_registering: (0..count).map(|_| AtomicBool::new(true)).collect(),
            pings: AtomicU32::new(0),
            started: unix_time(),
        });
        for node in 0..count {
            let address = SocketAddr::from((address(node), port));
            let listener = TcpListener::bind(address).await;
            let listener = listener.map_err(|error| format!("listen on {address}: {error}"))?;
            tokio::spawn(nodes.clone().accept(node, listener));
        }
        Ok(nodes)
    }

    pub(crate) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes all nodes register at once.
    pub(crate) fn register_all(self: &Arc<Self>) {
        for node in 0..self.is_registering.len() {
            let nodes = self.clone();
            tokio::spawn(async move {
                nodes.register(node).await;
                nodes.ledger().counts.registered += 1;
            });
        }
    }

    /// See [`Ledger::release`].
    pub(crate) fn release(self: &Arc<Self>, count: u32) {
        let exited = self.ledger().release(count);
        for attempt in exited {
            tokio::spawn(self.clone().report(Report::Completion(attempt)));
        }
    }

    async fn accept(self: Arc<Self>, node: usize, listener: TcpListener) {
        loop {
            match listener.accept().await {
                // The controller retries an order whose connection fails.
                Ok((stream, _)) => drop(tokio::spawn(self.clone().serve(node, stream))),
                Err(_) => tokio::time::sleep(ACCEPT_PAUSE).await,
            }
        }
    }

    /// Answers one request, also for the nodes that it is to be forwarded to.
    async fn serve(self: Arc<Self>, node: usize, mut stream: TcpStream) -> io::Result<()> {
        let bytes = rpc::read_frame(&mut stream).await?;
        let request =
            frame::split(&bytes).ok().and_then(|it| Some((it.message().ok()?, it.header)));
        let Some((message, header)) = request else {
            self.ledger().violation(format!("{} received a malformed request", name(node)));
            return Ok(());
        };
        let mut reports = Vec::new();
        let reply = self.answer(node, &message, &mut reports);
        let returned = self.subtree(&header).into_iter().map(|other| Returned {
            error: 0,
            node_name: Some(name(other)),
            message: self.answer(other, &message, &mut reports),
        });
        let header = Header {
            returned: returned.collect(),
            ..Header::new(header.release, reply.msg_type())
        };
        let body = reply.to_bytes(header.release);
        let sent = stream.write_all(&frame::build(header, None, &body)).await;
        for report in reports {
            tokio::spawn(self.clone().report(report));
        }
        sent
    }

    fn subtree(&self, header: &Header) -> Vec<usize> {
        let list = header.forward.as_ref().and_then(|forward| forward.nodelist.as_deref());
        let Some(Ok(names)) = list.map(Hostlist::parse) else { return Vec::new() };
        let index = |name: String| name.strip_prefix('n')?.parse::<usize>().ok()?.checked_sub(1);
        names.iter().filter_map(index).filter(|node| *node < self.is_registering.len()).collect()
    }

    fn answer(&self, node: usize, request: &Message, reports: &mut Vec<Report>) -> Message {
        let errno = match request {
            Message::RequestPing => {
                let (cpu_load, free_mem) = self.load();
                let node_name = Some(name(node));
                return Message::ResponsePingSlurmd(PingSlurmd { cpu_load, free_mem, node_name });
            }
            Message::RequestNodeRegistrationStatus => {
                let is_busy = self.is_registering[node].swap(true, Ordering::AcqRel);
                reports.extend((!is_busy).then_some(Report::Registration(node)));
                Errno::SLURM_SUCCESS
            }
            Message::RequestBatchJobLaunch(launch) => self.launch(node, launch, reports),
            Message::RequestTerminateJob(kill)
            | Message::RequestAbortJob(kill)
            | Message::RequestKillTimelimit(kill)
            | Message::RequestKillPreempted(kill) => self.terminate(node, kill, reports),
            Message::RequestReconfigure | Message::RequestSignalTasks(_) => Errno::SLURM_SUCCESS,
            other => {
                self.ledger().violation(format!("{} is not emulated", other.name()));
                Errno::ESLURM_NOT_SUPPORTED
            }
        };
        Message::ResponseSlurmRc(ReturnCode { return_code: errno.0 })
    }

    /// Returns a CPU load and free memory that differ between pings, as those of a busy node do.
    fn load(&self) -> (u32, u64) {
        let variation = self.pings.fetch_add(1, Ordering::Relaxed) % 997;
        (u32::from(CPUS) * 100 + variation, MEMORY_MB / 2 + u64::from(variation))
    }

    fn launch(&self, node: usize, launch: &BatchJobLaunch, reports: &mut Vec<Report>) -> Errno {
        let task = launch.array_task_id;
        let Some(StepId { job_id: job, sluid: id, .. }) = token::step_of(launch) else {
            self.ledger().violation(format!("{} could not read a credential", name(node)));
            return Errno::ESLURMD_INVALID_JOB_CREDENTIAL;
        };
        let attempt = Attempt { job, id, node, is_task: task != NO_VAL };
        match self.ledger().launch(attempt, task) {
            Launched::Accepted => {}
            Launched::Exits => reports.push(Report::Completion(attempt)),
            Launched::Revoked => return Errno::ESLURMD_CREDENTIAL_REVOKED,
        }
        Errno::SLURM_SUCCESS
    }

    fn terminate(&self, node: usize, kill: &KillJob, reports: &mut Vec<Report>) -> Errno {
        let step = kill.step_id;
        let is_completed = kill.job_state & JOB_STATE_BASE == JobBase::Completed.number();
        let was_live = self.ledger().terminate(node, step.job_id, step.sluid, is_completed);
        if was_live && step.job_id.is_multiple_of(SLOW_EPILOG_EVERY) {
            reports.push(Report::Epilog(node, step));
            return Errno::SLURM_SUCCESS;
        }
        Errno::ESLURMD_KILL_JOB_ALREADY_COMPLETE
    }

    async fn report(self: Arc<Self>, report: Report) {
        match report {
            Report::Registration(node) => self.register(node).await,
            Report::Completion(attempt) => {
                let completion = CompleteBatchScript {
                    jobacct: Some(JobAcct::default()),
                    job_rc: 0,
                    slurm_rc: 0,
                    step_id: JobRef(batch_step(&attempt)),
                    user_id: 0,
                    node_name: Some(name(attempt.node)),
                };
                self.deliver(Message::RequestCompleteBatchScript(Box::new(completion))).await;
                match attempt.is_task {
                    true => self.ledger().counts.tasks_completed += 1,
                    false => self.ledger().counts.jobs_completed += 1,
                }
            }
            Report::Epilog(node, step) => {
                let (job, node_name) = (JobRef(step), Some(name(node)));
                let end = EpilogComplete { job, return_code: 0, node_name };
                self.deliver(Message::MessageEpilogComplete(end)).await;
            }
        }
    }

    async fn deliver(&self, report: Message) {
        let reply = self.controllers.ask(|| token::signed(&report, ROOT)).await;
        let errno = rpc::return_code(&reply);
        if errno != Some(Errno::SLURM_SUCCESS) && errno != Some(Errno::ESLURM_ALREADY_DONE) {
            self.ledger().violation(format!("{}: {}", report.name(), rpc::describe(&reply)));
        }
    }

    async fn register(&self, node: usize) {
        let reply = self.controllers.ask(|| token::signed(&self.registration(node), ROOT)).await;
        if !matches!(reply, Message::ResponseNodeRegistration(_)) {
            let text = format!("registration of {}: {}", name(node), rpc::describe(&reply));
            self.ledger().violation(text);
        }
        self.is_registering[node].store(false, Ordering::Release);
    }

    fn registration(&self, node: usize) -> Message {
        let (now, (cpu_load, free_mem)) = (unix_time(), self.load());
        Message::MessageNodeRegistrationStatus(Box::new(NodeRegistration {
            timestamp: UnixTime(now),
            slurmd_start_time: UnixTime(self.started),
            up_time: u32::try_from(now - self.started + UPTIME_AT_START_S).unwrap_or(0),
            hostname: Some(name(node)),
            node_name: Some(name(node)),
            arch: Some(std::env::consts::ARCH.to_owned()),
            os: Some("Linux".to_owned()),
            cpus: CPUS,
            boards: 1,
            sockets: 1,
            cores: CPUS,
            threads: 1,
            real_memory: MEMORY_MB,
            cpu_load,
            free_mem,
            step_id: self.ledger().live(node).map(batch_step).collect(),
            flags: FLAG_WANTS_ANSWER,
            version: Some(env!("CARGO_PKG_VERSION").to_owned()),
            ..NodeRegistration::default()
        }))
    }
}

fn batch_step(attempt: &Attempt) -> StepId {
    StepId::step(attempt.job, BATCH_STEP).with_sluid(attempt.id)
}
