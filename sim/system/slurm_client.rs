//! A Slurm protocol client that sends the requests of `sbatch`, `squeue`, `scancel` and `scontrol`.
//! A retried submission is byte-identical.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use flurm_host::munge::{Munge, SOCKET_DEFAULT, UID_ANY};
use flurm_rt::{Addr, AsyncRuntime, Env, Net};
use flurm_wire::hash::{HashKind, hash_block};
use flurm_wire::messages::{
    CompleteJobAllocation, InfoRequest, JobAllocInfo, JobInfoRequest, JobStepKill, Requeue, Suspend,
};
use flurm_wire::records::{
    DeletePartition, JobDesc, JobDescList, ReservationName, UpdateNode, UpdatePartition,
    UpdateReservation,
};
use flurm_wire::{
    AuthBlock, DbdMessage, Errno, Header, JobRef, List, Message, Release, StepId, UnixTime, frame,
};
use futures_util::stream::{BoxStream, FuturesUnordered};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt};

use super::client::{
    ClientApi, ClientFuture, JobRequest, Prepared, Response, StepRequest, StepResult,
    component_name,
};
use crate::world::history::{Order, SeenJob, SeenNode};
use crate::world::{self, MachineId, Nanos};

/// Slurm's `MessageTimeout`.
const ANSWER_MAX: Duration = Duration::from_secs(10);
/// Slurm's `TCPTimeout`.
const CONNECT_MAX: Duration = Duration::from_secs(2);
/// Slurm's clients follow reroutes without a limit or a pause, so this many count as a spin.
const REROUTES_MAX: u32 = 1_000;
/// Node states that `scontrol update` sends (slurm.h, `NODE_STATE_*`).
const NODE_STATE_DOWN: u32 = 1;
const NODE_STATE_RESUME: u32 = 1 << 8;
const NODE_STATE_DRAIN: u32 = 1 << 9;
/// Operations of `scontrol suspend` and `scontrol resume` (slurm.h, `suspend_opts`).
const SUSPEND_JOB: u16 = 0;
const RESUME_JOB: u16 = 1;
/// Reserve nodes even if jobs run on them (slurm.h, `RESERVE_FLAG_IGN_JOBS`).
const IGNORE_JOBS: u64 = 1 << 6;
/// Delete the reservation once it is idle (slurm.h, `RESERVE_FLAG_PURGE_COMP`).
const PURGE_COMP: u64 = 1 << 20;
/// Attract jobs that name no reservation (slurm.h, `RESERVE_FLAG_MAGNETIC`).
const MAGNETIC: u64 = 1 << 32;
/// `--kill-on-invalid-dep` (slurm.h).
const KILL_INV_DEP: u64 = 1 << 0;
/// A port that no client listens on.
const CLOSED_PORT: u16 = 7;
/// Signal of `scancel`.
const SIGKILL: u16 = 9;

/// A client.
#[derive(Clone)]
pub(crate) struct SlurmClient<E: Env> {
    pub(super) env: E,
    addrs: Vec<SocketAddr>,
    pub(super) next: usize,
    pub(super) release: Release,
    pub(super) uid: u32,
    /// The last listings with their times, which `squeue --iterate` and `sinfo --iterate` keep.
    jobs: (UnixTime, Vec<SeenJob>),
    nodes: (UnixTime, Vec<SeenNode>),
}

/// The addresses of a site's controllers.
fn controllers_of(site: usize) -> Vec<SocketAddr> {
    let cluster = crate::cluster::current().expect("clients are started within a cluster");
    let addr = |machine: &MachineId| {
        SocketAddr::new(world::with(|w| w.machine(*machine).ip), cluster.client_port)
    };
    cluster.controllers_of(site).iter().map(addr).collect()
}

/// The controller to which a reply reroutes its request.
fn rerouted_to(reply: &Message) -> Option<SocketAddr> {
    let Message::ResponseSlurmRerouteMsg(reroute) = reply else { return None };
    let cluster = reroute.working_cluster_rec.as_ref()?;
    let host = cluster.control_host.as_deref()?;
    let named = || world::with(|w| Some(w.machine(w.machine_named(host)?).ip));
    Some(SocketAddr::new(host.parse().ok().or_else(named)?, cluster.control_port.try_into().ok()?))
}

impl<E: Env> SlurmClient<E> {
    /// Creates a client. `number` selects its Slurm release and its first controller.
    pub(crate) fn new(env: E, number: u32, uid: u32) -> Self {
        let release = super::release_of_client(number);
        let (jobs, nodes) = Default::default();
        Self { env, addrs: controllers_of(0), next: number as usize, release, uid, jobs, nodes }
    }

    pub(super) async fn frame(&self, message: &Message) -> Option<Vec<u8>> {
        self.frame_with(message, 0).await
    }

    /// Like [`Self::frame`], with header flags.
    pub(super) async fn frame_with(&self, message: &Message, flags: u16) -> Option<Vec<u8>> {
        let body = message.to_bytes(self.release);
        let payload = hash_block(HashKind::K12, &body, message.msg_type());
        let munge = Munge::new(self.env.clone(), Path::new(SOCKET_DEFAULT));
        let credential = munge.make(&payload, UID_ANY, 0).await.ok()?;
        let auth = AuthBlock::Munge { credential: Some(credential) };
        let mut header = Header::new(self.release, message.msg_type());
        header.flags |= flags;
        Some(frame::build(header, Some(&auth), &body))
    }

    /// Sends a frame to a controller and waits for its reply.
    pub(super) async fn call(&self, at: usize, bytes: &[u8]) -> Option<Message> {
        let exchange = super::exchanges::begin(bytes);
        let reply = self.call_addr(self.addrs[at % self.addrs.len()], bytes).await?;
        if let Some(exchange) = exchange {
            super::exchanges::end(exchange, &reply);
        }
        Some(reply)
    }

    /// Sends a frame to a daemon and waits for its reply.
    pub(super) async fn call_addr(&self, addr: SocketAddr, bytes: &[u8]) -> Option<Message> {
        let addr = Addr::Ip(addr);
        let call = async {
            let connect = self.env.net().connect(&addr);
            let mut stream = E::Rt::timeout(CONNECT_MAX, connect).await.ok()?.ok()?;
            stream.write_all(bytes).await.ok()?;
            // "The request may have taken effect" says no more than a timeout.
            let unknown = Some(Errno::SLURMCTLD_COMMUNICATIONS_RECEIVE_ERROR.0);
            read_message(&mut stream).await.filter(|reply| error_of(reply) != unknown)
        };
        E::Rt::timeout(ANSWER_MAX, Box::pin(call)).await.ok().flatten()
    }

    /// Sends a frame to the next controller and waits for its reply.
    pub(super) async fn exchange(&mut self, bytes: &[u8]) -> Option<Message> {
        let reply = self.call(self.next, bytes).await;
        let retries = |reply| error_of(reply).is_some_and(|error| self.may_retry(error));
        if reply.as_ref().is_none_or(retries) {
            self.next += 1;
        }
        reply
    }

    /// Sends a request, and follows reroutes to other clusters as Slurm's clients do.
    pub(super) async fn ask(&mut self, message: &Message) -> Option<Message> {
        let bytes = self.frame(message).await?;
        let mut reply = self.exchange(&bytes).await?;
        let mut hops = 0;
        while let Some(addr) = rerouted_to(&reply) {
            hops += 1;
            assert!(hops < REROUTES_MAX, "a request is rerouted in a loop");
            flurm_base::sometimes!("a client was rerouted to another cluster");
            let bytes = self.frame(message).await?;
            reply = self.call_addr(addr, &bytes).await?;
        }
        Some(reply)
    }
}

/// Reads one message from a connection.
pub(super) async fn read_message(stream: &mut (impl AsyncRead + Unpin)) -> Option<Message> {
    let mut prefix = [0; frame::LENGTH_BYTES];
    stream.read_exact(&mut prefix).await.ok()?;
    let length = frame::length(prefix, frame::REPLY_BYTES_MAX).ok()?;
    let mut bytes = vec![0; length];
    stream.read_exact(&mut bytes).await.ok()?;
    let frame = frame::split(&bytes).ok()?;
    world::evidence::fingerprint(frame.body);
    frame.message().ok()
}

pub(crate) fn error_of(reply: &Message) -> Option<u32> {
    match reply {
        Message::ResponseSlurmRc(answer) => Some(answer.return_code),
        Message::ResponseSlurmRcMsg(answer) => Some(answer.return_code),
        _ => None,
    }
}

/// Whether the error asks the client to retry later or at another controller.
pub(super) fn is_standby_or_backoff(error: u32) -> bool {
    [
        Errno::ESLURM_IN_STANDBY_MODE.0,
        Errno::ESLURM_IN_STANDBY_USE_BACKUP.0,
        Errno::SLURMCTLD_COMMUNICATIONS_BACKOFF.0,
    ]
    .contains(&error)
}

fn job_desc(wanted: &JobRequest, uid: u32) -> JobDesc {
    let plan = &wanted.plan;
    let memory = (plan.memory_mib > 0).then_some(plan.memory_mib);
    JobDesc {
        name: Some(wanted.key.clone().into()),
        script: Some(plan.script().into()),
        environment: vec!["PATH=/usr/bin:/bin".into()],
        work_dir: Some("/home".into()),
        user_id: uid,
        group_id: uid,
        partition: wanted.partition.clone().map(Into::into),
        account: wanted.account.clone().map(Into::into),
        time_limit: wanted.time_limit_min.unwrap_or(flurm_wire::NO_VAL),
        priority: if wanted.held { 0 } else { flurm_wire::NO_VAL },
        pn_min_memory: memory.unwrap_or(flurm_wire::NO_VAL64),
        min_cpus: plan.cpus.max(wanted.nodes),
        num_tasks: plan.cpus.max(wanted.nodes),
        min_nodes: wanted.nodes.max(1),
        max_nodes: wanted.nodes.max(1),
        array_inx: wanted.array.clone().map(Into::into),
        dependency: wanted.dependency.clone().map(Into::into),
        features: wanted.features.clone().map(Into::into),
        reservation: wanted.reservation.clone().map(Into::into),
        req_nodes: wanted.node_list.clone().map(Into::into),
        licenses: wanted.licenses.clone().map(Into::into),
        tres_per_node: wanted.gres.clone().map(Into::into),
        bitflags: if wanted.dependency.is_some() { KILL_INV_DEP } else { 0 },
        ..JobDesc::default()
    }
}

/// Builds a heterogeneous job as `sbatch` does: only the first component has the script.
fn components(wanted: &JobRequest, first: JobDesc) -> Vec<JobDesc> {
    let mut all = vec![first];
    for (cpus, offset) in wanted.components.iter().zip(1..) {
        all.push(JobDesc {
            name: Some(component_name(&wanted.key, offset).into()),
            script: None,
            min_cpus: *cpus,
            num_tasks: *cpus,
            ..all[0].clone()
        });
    }
    all
}

fn reserved_for_nobody(node: &str, cores: u32) -> Message {
    Message::RequestCreateReservation(Box::new(UpdateReservation {
        name: Some(format!("of-{node}")),
        node_list: Some(node.to_owned()),
        core_cnt: if cores > 0 { vec![cores] } else { Vec::new() },
        accounts: Some("nobody".into()),
        flags: IGNORE_JOBS,
        ..UpdateReservation::default()
    }))
}

fn booked(name: &str, nodes: u32, lasts_min: u32, idle_max_s: u32) -> Message {
    Message::RequestCreateReservation(Box::new(UpdateReservation {
        name: Some(name.to_owned()),
        node_cnt: vec![nodes],
        duration: lasts_min,
        purge_comp_time: idle_max_s,
        users: Some("root".into()),
        flags: IGNORE_JOBS | PURGE_COMP,
        ..UpdateReservation::default()
    }))
}

fn magnetic() -> Message {
    Message::RequestCreateReservation(Box::new(UpdateReservation {
        name: Some("magnetic".into()),
        node_list: Some("ALL".into()),
        duration: 4,
        users: Some("root".into()),
        flags: IGNORE_JOBS | MAGNETIC,
        ..UpdateReservation::default()
    }))
}

fn shortened() -> Message {
    let name = Some("magnetic".into());
    let change = UpdateReservation { name, duration: 1, ..UpdateReservation::default() };
    Message::RequestUpdateReservation(Box::new(change))
}

/// Builds the message that `scontrol` sends for an order.
fn order_message(order: &Order) -> Message {
    let job = |job: u32| JobDesc { job_id_str: Some(job.to_string().into()), ..JobDesc::default() };
    let node = |name: &String, node_state: u32| {
        let node_names = Some(name.clone());
        let reason = Some("simulated work".to_owned());
        Message::RequestUpdateNode(Box::new(UpdateNode {
            node_names,
            node_state,
            reason,
            ..UpdateNode::default()
        }))
    };
    let suspend = |id: u32, op: u16| {
        Message::RequestSuspend(Suspend {
            job: JobRef(StepId::job(flurm_wire::NO_VAL)),
            op,
            job_id_str: Some(id.to_string()),
        })
    };
    let update = |desc: JobDesc| Message::RequestUpdateJob(Box::new(desc));
    match order {
        Order::Hold(id) => update(JobDesc { priority: 0, ..job(*id) }),
        Order::Release(id) => update(JobDesc { priority: flurm_wire::INFINITE, ..job(*id) }),
        Order::Priority(id, priority) => update(JobDesc { priority: *priority, ..job(*id) }),
        Order::TimeLimit(id, minutes) => update(JobDesc { time_limit: *minutes, ..job(*id) }),
        Order::Requeue(id) => Message::RequestJobRequeue(Requeue {
            job: JobRef(StepId::job(*id)),
            job_id_str: Some(id.to_string()),
            flags: 0,
        }),
        Order::SuspendJob(id) => suspend(*id, SUSPEND_JOB),
        Order::ResumeJob(id) => suspend(*id, RESUME_JOB),
        Order::Drain(name) => node(name, NODE_STATE_DRAIN),
        Order::Resume(name) => node(name, NODE_STATE_RESUME),
        Order::Shrink(id, nodes) => update(JobDesc { min_nodes: *nodes, ..job(*id) }),
        Order::Reserve(name, cores) => reserved_for_nobody(name, *cores),
        Order::Book { name, nodes, lasts_min, idle_max_s } => {
            booked(name, *nodes, *lasts_min, *idle_max_s)
        }
        Order::Attract => magnetic(),
        Order::Shorten => shortened(),
        Order::Unreserve(name) => {
            let name = Some(format!("of-{name}"));
            Message::RequestDeleteReservation(ReservationName { name })
        }
        Order::Down(name) => node(name, NODE_STATE_DOWN),
        Order::Reconfigure | Order::Controllers(_) => Message::RequestReconfigure,
        Order::Takeover => Message::RequestTakeover,
        Order::CreatePartition(name) => {
            Message::RequestCreatePartition(Box::new(UpdatePartition {
                name: Some(name.clone()),
                nodes: Some("ALL".into()),
                ..UpdatePartition::default()
            }))
        }
        Order::DeletePartition(name) => {
            Message::RequestDeletePartition(DeletePartition { name: Some(name.clone()) })
        }
    }
}

impl<E: Env> SlurmClient<E> {
    async fn make(
        &mut self,
        wanted: &JobRequest,
        edit: &(dyn Fn(&mut JobDesc) + Sync),
    ) -> Option<Prepared> {
        let mut desc = Box::new(job_desc(wanted, self.uid));
        edit(&mut desc);
        let message = if !wanted.components.is_empty() {
            let components = components(wanted, *desc);
            Message::RequestSubmitBatchHetJob(JobDescList { components })
        } else if wanted.interactive {
            Message::RequestResourceAllocation(Box::new(JobDesc {
                script: None,
                // This client polls instead of listening.
                alloc_resp_port: CLOSED_PORT,
                ..*desc
            }))
        } else {
            Message::RequestSubmitBatchJob(desc)
        };
        self.frame(&message).await.map(Prepared)
    }

    async fn submit_once(&mut self, prepared: &Prepared) -> Response<u32> {
        submitted(self.exchange(&prepared.0).await)
    }

    async fn done(&mut self, message: &Message) -> Response<()> {
        let reply = self.ask(message).await;
        if let Some(Message::ResponseCreateReservation(_)) = reply {
            return Response::Answer(());
        }
        match reply.as_ref().and_then(error_of) {
            Some(0) => Response::Answer(()),
            Some(error) => Response::Refused(error),
            None => Response::Nothing,
        }
    }

    async fn read_jobs(&mut self) -> Response<Vec<SeenJob>> {
        let request =
            JobInfoRequest { last_update: self.jobs.0, show_flags: 1, job_ids: List::default() };
        match self.ask(&Message::RequestJobInfo(request)).await {
            Some(Message::ResponseJobInfo(listing)) => {
                self.jobs = (listing.last_update, listing.jobs.iter().map(seen).collect());
                Response::Answer(self.jobs.1.clone())
            }
            Some(reply) if is_unchanged(&reply) => Response::Answer(self.jobs.1.clone()),
            Some(reply) => error_of(&reply).map_or(Response::Nothing, Response::Refused),
            None => Response::Nothing,
        }
    }

    async fn read_nodes(&mut self) -> Response<Vec<SeenNode>> {
        let request = InfoRequest { last_update: self.nodes.0, show_flags: 1 };
        match self.ask(&Message::RequestNodeInfo(request)).await {
            Some(Message::ResponseNodeInfo(listing)) => {
                let seen = |node: &flurm_wire::records::NodeInfo| SeenNode {
                    name: node.name.clone().unwrap_or_default().into(),
                    state: node.node_state,
                };
                self.nodes = (listing.last_update, listing.nodes.iter().map(seen).collect());
                Response::Answer(self.nodes.1.clone())
            }
            Some(reply) if is_unchanged(&reply) => Response::Answer(self.nodes.1.clone()),
            Some(reply) => error_of(&reply).map_or(Response::Nothing, Response::Refused),
            None => Response::Nothing,
        }
    }
}

fn is_unchanged(reply: &Message) -> bool {
    error_of(reply) == Some(Errno::SLURM_NO_CHANGE_IN_DATA.0)
}

fn submitted(reply: Option<Message>) -> Response<u32> {
    match reply {
        Some(Message::ResponseSubmitBatchJob(answer)) => Response::Answer(answer.step_id.job_id),
        Some(Message::ResponseHetJobAllocation(mut all)) if !all.components.is_empty() => {
            submitted(Some(Message::ResponseResourceAllocation(Box::new(all.components.remove(0)))))
        }
        Some(Message::ResponseResourceAllocation(answer)) => {
            let id = if answer.job_id == 0 { answer.step_id.job_id } else { answer.job_id };
            Response::Answer(id)
        }
        Some(reply) => error_of(&reply).map_or(Response::Nothing, Response::Refused),
        None => Response::Nothing,
    }
}

impl<E: Env> ClientApi for SlurmClient<E> {
    fn prepare<'a>(&'a mut self, wanted: &'a JobRequest) -> ClientFuture<'a, Option<Prepared>> {
        Box::pin(self.make(wanted, &|_| ()))
    }

    fn prepare_with<'a>(
        &'a mut self,
        wanted: &'a JobRequest,
        edit: &'a (dyn Fn(&mut JobDesc) + Sync),
    ) -> ClientFuture<'a, Option<Prepared>> {
        Box::pin(self.make(wanted, edit))
    }

    fn select_site(&mut self, site: usize) {
        self.addrs = controllers_of(site);
        (self.jobs, self.nodes) = Default::default();
    }

    fn request<'a>(&'a mut self, message: &'a Message) -> ClientFuture<'a, Option<Message>> {
        Box::pin(self.ask(message))
    }

    fn submit<'a>(&'a mut self, prepared: &'a Prepared) -> ClientFuture<'a, Response<u32>> {
        Box::pin(self.submit_once(prepared))
    }

    fn hang_up<'a>(&'a mut self, prepared: &'a Prepared, after: Nanos) -> ClientFuture<'a, ()> {
        Box::pin(async move {
            let talking = Box::pin(self.exchange(&prepared.0));
            let _whatever_came = E::Rt::timeout(Duration::from_nanos(after), talking).await;
        })
    }

    fn submit_twice<'a>(
        &'a mut self,
        prepared: &'a Prepared,
    ) -> ClientFuture<'a, [Response<u32>; 2]> {
        Box::pin(async move {
            let (one, two) =
                (self.call(self.next, &prepared.0), self.call(self.next + 1, &prepared.0));
            let (one, two) = futures_util::future::join(one, two).await;
            [submitted(one), submitted(two)]
        })
    }

    fn may_retry(&self, refusal: u32) -> bool {
        // A controller rejects a replayed credential if it does not know the submission yet;
        // another controller may know it.
        is_standby_or_backoff(refusal) || refusal == Errno::SLURM_PROTOCOL_AUTHENTICATION_ERROR.0
    }

    fn cancel(&mut self, job: u32) -> ClientFuture<'_, Response<()>> {
        let kill = JobStepKill {
            sjob_id: Some(job.to_string()),
            signal: SIGKILL,
            ..JobStepKill::default()
        };
        Box::pin(async move { self.done(&Message::RequestKillJob(kill)).await })
    }

    fn list(&mut self) -> ClientFuture<'_, Response<Vec<SeenJob>>> {
        Box::pin(self.read_jobs())
    }

    fn nodes(&mut self) -> ClientFuture<'_, Response<Vec<SeenNode>>> {
        Box::pin(self.read_nodes())
    }

    fn order<'a>(&'a mut self, order: &'a Order) -> ClientFuture<'a, Response<()>> {
        Box::pin(async move { self.done(&order_message(order)).await })
    }

    fn flood<'a>(&'a mut self, order: &'a Order, count: u64) -> BoxStream<'a, Response<()>> {
        let scontrol = |_| {
            let mut own = self.clone();
            async move { own.done(&order_message(order)).await }
        };
        Box::pin((0..count).map(scontrol).collect::<FuturesUnordered<_>>())
    }

    fn is_granted(&mut self, job: u32) -> ClientFuture<'_, Response<bool>> {
        Box::pin(async move {
            let ask = JobAllocInfo { job: JobRef(StepId::job(job)), req_cluster: None };
            match self.ask(&Message::RequestJobAllocationInfo(ask)).await {
                Some(Message::ResponseJobAllocationInfo(_)) => Response::Answer(true),
                Some(reply) => match error_of(&reply) {
                    Some(error) if error == Errno::ESLURM_JOB_PENDING.0 => Response::Answer(false),
                    error => error.map_or(Response::Nothing, Response::Refused),
                },
                None => Response::Nothing,
            }
        })
    }

    fn use_newest_release(&mut self) {
        self.release = Release::NEWEST;
    }

    fn wait_for_steps(&mut self, job: u32, patience: Nanos) -> ClientFuture<'_, bool> {
        let waited = E::Rt::timeout(Duration::from_nanos(patience), self.swait(job));
        Box::pin(async { matches!(waited.await, Ok(Some(()))) })
    }

    fn run_steps<'a>(
        &'a mut self,
        wanted: &'a [StepRequest],
    ) -> ClientFuture<'a, Vec<Response<StepResult>>> {
        let srun = |step| {
            let mut own = self.clone();
            async move { own.srun(step).await }
        };
        Box::pin(futures_util::future::join_all(wanted.iter().map(srun)))
    }

    fn broadcast<'a>(&'a mut self, job: u32, path: &'a str) -> ClientFuture<'a, Response<()>> {
        Box::pin(self.sbcast(job, path))
    }

    fn give_back(&mut self, job: u32, status: u32) -> ClientFuture<'_, Response<()>> {
        let end = CompleteJobAllocation { job: JobRef(StepId::job(job)), job_rc: status };
        Box::pin(async move { self.done(&Message::RequestCompleteJobAllocation(end)).await })
    }

    fn accounting<'a>(
        &'a mut self,
        store: MachineId,
        requests: &'a [DbdMessage],
    ) -> ClientFuture<'a, Vec<DbdMessage>> {
        Box::pin(self.session(store, requests))
    }

    fn nap(&self, span: Nanos) -> ClientFuture<'static, ()> {
        Box::pin(E::Rt::sleep(Duration::from_nanos(span)))
    }
}

fn seen(job: &flurm_wire::records::JobInfo) -> SeenJob {
    let job_id = if job.step_id.job_id == flurm_wire::NO_VAL || job.step_id.job_id == 0 {
        job.job_id
    } else {
        job.step_id.job_id
    };
    let between = |from: i64, to: i64| u64::try_from(to.saturating_sub(from)).unwrap_or(0);
    let preempted = Some(job.preempt_time.0).filter(|time| *time > 0);
    SeenJob {
        job: job_id,
        name: job.name.clone().unwrap_or_default().into(),
        state: job.job_state,
        restarts: u32::from(job.restart_cnt),
        reason: job
            .state_desc
            .clone()
            .map_or_else(|| format!("reason {}", job.state_reason), String::from),
        nodes: job.nodes.clone().unwrap_or_default().into(),
        exit: job.exit_code,
        lasts_s: if job.start_time.0 == 0 { 0 } else { between(job.start_time.0, job.end_time.0) },
        notice_s: preempted.map(|preempted| between(preempted, job.end_time.0)),
        unconfirmed: unconfirmed_nodes(job).unwrap_or_default(),
    }
}

fn unconfirmed_nodes(job: &flurm_wire::records::JobInfo) -> Option<Vec<String>> {
    let list = job.system_comment.as_ref()?.as_str().strip_prefix(flurm_ctld::END_UNCONFIRMED)?;
    let hosts = flurm_base::Hostlist::parse(list).ok()?;
    Some(hosts.iter().map(|host| host.to_string()).collect())
}
