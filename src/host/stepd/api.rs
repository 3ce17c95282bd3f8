//! Slurm's stepd API socket, used by `scontrol listpids` and `getent`, pam_slurm_adopt and
//! nss_slurm.
//!
//! The socket is `SlurmdSpoolDir/<node>_<job>.<step>` and is open to all users. Integers are in
//! native byte order. Source: `stepd_api.c`, `slurmstepd/req.c`.

use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use flurm_access::Endpoint;
use flurm_access::stepd::api as request_type;
use flurm_base::{AttemptId, JobId};
use flurm_node::access::may_ask_stepd;
use flurm_node::attach::RunningTask;
use flurm_node::batch::BatchOrder;
use flurm_node::step::StepOrder;
use flurm_rt::{
    Addr, AsyncRuntime, Container, Env, Fs, Mutex as AsyncMutex, Net, Peer, PeerCredential, Proc,
};
use flurm_wire::{BATCH_STEP, EXTERN_STEP, Release};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::net::local_server::{self, Limits};
use crate::setup::Setup;
use crate::spool::passwd::{self, JobUser};
use crate::spool::plugins::required_namespace;
use crate::spool::{AttemptDir, batch_container, container_name, step_container};
use crate::stepd::io::hub::Hub;
use crate::stepd::io::x11::Forwarded;
use crate::stepd::socket;
use crate::task::detach;

/// Maximum concurrent connections of one user. nss_slurm opens one for each lookup and does not retry,
/// so all processes of a large node must fit.
const USER_SESSIONS_MAX: usize = 4_096;
/// Maximum length of a name in a request, bytes.
const NAME_MAX: u32 = 1_024;
const SOCKET_MODE: u32 = 0o777;
/// The step runs (`SLURMSTEPD_STEP_RUNNING`).
const RUNNING: i32 = 2;
/// `SLURM_ERROR`.
const FAILED: i32 = -1;
/// The type of a mount namespace (sched.h).
const CLONE_NEWNS: i32 = 0x2_0000;
/// Address families (socket.h).
const AF_INET: i32 = 2;
const AF_INET6: i32 = 10;

/// Match modes of user and group lookups (stepd_api.h, `stepd_getpw_mode_t`).
mod getpw_mode {
    pub(super) const ALWAYS: i32 = 1;
    pub(super) const PROCESSES: i32 = 2;
}

/// Flags of a host lookup: allow callers outside the step, and the address families wanted.
mod host_mode {
    pub(super) const ALL_USERS: i32 = 1;
    pub(super) const IPV4: i32 = 2;
    pub(super) const IPV6: i32 = 4;
}

/// Step attributes that the API exposes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Facts {
    job: JobId,
    attempt: AttemptId,
    step: u32,
    node_name: String,
    node_id: u32,
    uid: u32,
    gid: u32,
    memory_mb: u64,
}

impl Facts {
    /// Extracts the attributes of a step.
    pub(crate) fn of_step(order: &StepOrder) -> Self {
        Self {
            job: order.job,
            attempt: order.attempt,
            step: order.step,
            node_name: order.node_name.clone(),
            node_id: order.node_id,
            uid: order.uid,
            gid: order.gid,
            memory_mb: order.memory_mb,
        }
    }

    /// Extracts the attributes of a batch script.
    pub(crate) fn of_batch(order: &BatchOrder) -> Self {
        Self {
            job: order.job,
            attempt: order.attempt,
            step: BATCH_STEP,
            node_name: order.node_name.clone(),
            node_id: 0,
            uid: order.uid,
            gid: order.gid,
            memory_mb: order.memory_mb,
        }
    }
}

/// Shared handle to a step daemon's API server.
#[derive(Clone)]
pub(crate) struct StepdApi<E: Env> {
    inner: Arc<Inner<E>>,
}

struct Inner<E: Env> {
    setup: Setup<E>,
    facts: Facts,
    container: String,
    hub: Option<Hub<E>>,
    x11: Option<Forwarded>,
    path: PathBuf,

    /// The directory of the step's attempt.
    attempt: AttemptDir,
    /// Serializes reads, so that many requests do not take as many threads and descriptors.
    read_lock: <E::Rt as AsyncRuntime>::Mutex<()>,
    /// Serializes creation and removal of the socket.
    socket_lock: <E::Rt as AsyncRuntime>::Mutex<()>,
}

/// Starts the server in the background. The step does not depend on it, so errors are only logged.
pub(crate) fn start<E: Env>(
    setup: &Setup<E>,
    dir: &AttemptDir,
    facts: Facts,
    hub: Option<Hub<E>>,
    x11: Option<Forwarded>,
) -> StepdApi<E> {
    let path = dir.slurm_socket(&facts.node_name, facts.job, facts.step);
    let scope = container_name(&setup.cluster_realm(), &facts.node_name, facts.job, facts.attempt);
    let container = match facts.step {
        BATCH_STEP => batch_container(&scope),
        step => step_container(&scope, step),
    };
    let attempt = if facts.step == BATCH_STEP { dir.clone() } else { dir.attempt_of_step() };
    let (setup, socket_lock, read_lock) = (setup.clone(), AsyncMutex::new(()), AsyncMutex::new(()));
    let inner = Inner { setup, facts, container, hub, x11, path, attempt, read_lock, socket_lock };
    let api = StepdApi { inner: Arc::new(inner) };
    detach::<E>(api.clone().serve());
    api
}

impl<E: Env> StepdApi<E> {
    fn env(&self) -> &E {
        self.inner.setup.env()
    }

    async fn serve(self) {
        match self.listen().await {
            Ok(listener) => self.accept(listener).await,
            Err(error) => {
                tracing::warn!("could not listen on {}: {error}", self.inner.path.display())
            }
        }
    }

    async fn listen(&self) -> io::Result<<E::Net as Net>::Listener> {
        let _guard = self.inner.socket_lock.lock().await;
        let path = &self.inner.path;
        let listener = self.env().net().listen(&Addr::Local(path.clone())).await?;
        self.env().fs().set_mode(path, SOCKET_MODE).await?;
        Ok(listener)
    }

    /// Removes the socket.
    pub(crate) async fn close(self) {
        let _guard = self.inner.socket_lock.lock().await;
        if let Err(error) = self.env().fs().remove(&self.inner.path).await {
            tracing::debug!("could not remove {}: {error}", self.inner.path.display());
        }
    }

    async fn accept(self, listener: <E::Net as Net>::Listener) {
        let answer = |stream, Peer { credential, .. }, _| {
            let api = self.clone();
            async move {
                let Some(caller) = credential else { return };
                if let Err(error) = (Session { api, stream, caller }).serve().await {
                    tracing::debug!(uid = caller.uid, "stepd API request failed: {error}");
                }
            }
        };
        // A step daemon has few other connections, so each user may take two shares.
        let per_user = USER_SESSIONS_MAX.min(self.env().net().connections_max().saturating_mul(2));
        let limits = Limits { total: per_user + per_user / 2, per_user };
        let error = local_server::serve(self.env(), limits, listener, answer).await;
        tracing::warn!("could not accept on {}: {error}", self.inner.path.display());
    }

    async fn pids(&self) -> Vec<u32> {
        let _guard = self.inner.read_lock.lock().await;
        match self.env().proc().container(&self.inner.container).await {
            Ok(container) => container.pids().await.unwrap_or_default(),
            Err(_) => Vec::new(),
        }
    }

    /// Moves a process into the extern step.
    async fn adopt(&self, pid: u32) -> io::Result<()> {
        if self.inner.facts.step != EXTERN_STEP {
            return Err(io::Error::other("only the extern step can adopt processes"));
        }
        let container = self.env().proc().container(&self.inner.container).await?;
        container.adopt(pid).await
    }

    /// The job's user, with `enable_nss_slurm`. Asking the name service instead would lead back
    /// here through nss_slurm.
    async fn user(&self) -> Option<JobUser> {
        let _guard = self.inner.read_lock.lock().await;
        passwd::read(self.env(), &passwd::path(self.inner.attempt.path())).await
    }

    async fn tasks(&self) -> Vec<RunningTask> {
        if let Some(hub) = &self.inner.hub {
            return hub.tasks();
        }
        let facts = &self.inner.facts;
        let first = match facts.step {
            BATCH_STEP => self.pids().await.into_iter().min(),
            // The extern step has one pseudo-task per node, without a process.
            _ => Some(u32::MAX),
        };
        let task = |pid| RunningTask { task: facts.node_id, pid, program: String::new() };
        first.map(task).into_iter().collect()
    }
}

/// One connection.
struct Session<E: Env> {
    api: StepdApi<E>,
    stream: <E::Net as Net>::Stream,
    caller: PeerCredential,
}

impl<E: Env> Session<E> {
    async fn serve(mut self) -> io::Result<()> {
        let release = self.int().await?;
        let known = u16::try_from(release).ok().and_then(Release::from_version);
        let version = known.unwrap_or(Release::NEWEST).version();
        self.put(&[i32::from(version)]).await?;
        loop {
            let request = match self.int().await {
                Ok(request) => request,
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
                Err(error) => return Err(error),
            };
            self.answer(request).await?;
        }
    }

    async fn int(&mut self) -> io::Result<i32> {
        let mut bytes = [0; 4];
        self.stream.read_exact(&mut bytes).await?;
        Ok(i32::from_ne_bytes(bytes))
    }

    async fn unsigned(&mut self) -> io::Result<u32> {
        Ok(self.int().await?.cast_unsigned())
    }

    async fn text(&mut self) -> io::Result<String> {
        let length = self.unsigned().await?;
        if length > NAME_MAX {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let mut bytes = vec![0; length as usize];
        self.stream.read_exact(&mut bytes).await?;
        Ok(String::from_utf8_lossy(&bytes).into_owned())
    }

    async fn put(&mut self, numbers: &[i32]) -> io::Result<()> {
        let bytes: Vec<u8> = numbers.iter().flat_map(|number| number.to_ne_bytes()).collect();
        self.stream.write_all(&bytes).await
    }

    async fn put_text(&mut self, text: &str) -> io::Result<()> {
        self.put(&[signed(text.len())]).await?;
        self.stream.write_all(text.as_bytes()).await
    }

    async fn answer(&mut self, request: i32) -> io::Result<()> {
        let facts = self.api.inner.facts.clone();
        let caller = socket::caller(&self.api.inner.setup, self.caller.uid);
        if !may_ask_stepd(Endpoint::StepdApi, request, caller, facts.uid) {
            tracing::warn!(job = facts.job.0, uid = caller.uid, "refused stepd request {request}");
            return Err(io::ErrorKind::PermissionDenied.into());
        }
        match request {
            request_type::SLUID => self.stream.write_all(&facts.attempt.0.to_ne_bytes()).await,
            request_type::STATE => self.put(&[RUNNING]).await,
            request_type::DAEMON_PID => {
                let own = self.api.env().proc().own_pid();
                self.put(&[own.cast_signed()]).await
            }
            request_type::PID_IN_CONTAINER => {
                let pid = self.unsigned().await?;
                let has = self.api.pids().await.contains(&pid);
                self.stream.write_all(&[u8::from(has)]).await
            }
            request_type::TASK_INFO => self.send_tasks().await,
            request_type::LIST_PIDS => {
                let pids = self.api.pids().await;
                let pids: Vec<i32> = pids.into_iter().map(u32::cast_signed).collect();
                self.put(&[signed(pids.len())]).await?;
                self.put(&pids).await
            }
            request_type::MEM_LIMITS => {
                let memory = facts.memory_mb.to_ne_bytes();
                self.stream.write_all(&[memory, memory].concat()).await
            }
            request_type::UID => self.put(&[facts.uid.cast_signed()]).await,
            request_type::NODEID => self.put(&[facts.node_id.cast_signed()]).await,
            request_type::ADD_EXTERN_PID => self.adopt().await,
            request_type::X11_DISPLAY => {
                let x11 = self.api.inner.x11.clone();
                self.put(&[x11.as_ref().map_or(0, |x11| x11.display)]).await?;
                match x11 {
                    None => self.put(&[0]).await,
                    // NUL-terminated.
                    Some(x11) => self.put_text(&format!("{}\0", x11.authority)).await,
                }
            }
            request_type::GETPW => self.send_user().await,
            request_type::GETGR => self.send_groups().await,
            request_type::GET_NS_FD => self.send_namespace(&[1]).await,
            request_type::GET_NS_FDS => self.send_namespace(&[1, CLONE_NEWNS]).await,
            request_type::GETHOST => self.send_host().await,
            other => {
                let text = format!("unsupported request type {other}");
                Err(io::Error::new(io::ErrorKind::Unsupported, text))
            }
        }
    }

    async fn adopt(&mut self) -> io::Result<()> {
        let pid = self.unsigned().await?;
        let job = self.api.inner.facts.job.0;
        let errno = match self.api.adopt(pid).await {
            Ok(()) => 0,
            Err(error) => {
                tracing::warn!(job, "could not adopt process {pid}: {error}");
                FAILED
            }
        };
        self.put(&[errno]).await
    }

    /// Sends `head` and the job's mount namespace, or 0 if it has none.
    async fn send_namespace(&mut self, head: &[i32]) -> io::Result<()> {
        let Inner { setup, attempt, .. } = &*self.api.inner;
        let found = required_namespace(setup.env(), &setup.conf(), attempt).await;
        let Some(namespace) = found.map_err(io::Error::other)? else { return self.put(&[0]).await };
        self.put(head).await?;
        E::Net::send_descriptor(&mut self.stream, &PathBuf::from(namespace.holder())).await
    }

    async fn send_tasks(&mut self) -> io::Result<()> {
        let tasks = self.api.tasks().await;
        self.put(&[signed(tasks.len())]).await?;
        for (local, task) in tasks.iter().enumerate() {
            self.put(&[signed(local), task.task.cast_signed(), task.pid.cast_signed()]).await?;
            // Not exited, status 0.
            self.stream.write_all(&[0]).await?;
            self.put(&[0]).await?;
        }
        Ok(())
    }

    /// Returns whether `mode` lets the caller see the user or group entry.
    async fn may_see(&self, mode: i32, is_named: bool) -> bool {
        let is_inside = self.api.pids().await.contains(&self.caller.pid);
        match mode {
            getpw_mode::ALWAYS => true,
            getpw_mode::PROCESSES => is_inside,
            _ => is_inside && is_named,
        }
    }

    async fn send_user(&mut self) -> io::Result<()> {
        let (mode, uid) = (self.int().await?, self.unsigned().await?);
        let name = self.text().await?;
        let Some(user) = self.api.user().await else { return self.put(&[0]).await };
        let (own_uid, gid) = (self.api.inner.facts.uid, self.api.inner.facts.gid);
        if !self.may_see(mode, own_uid == uid || user.name == name).await {
            return self.put(&[0]).await;
        }
        self.put(&[1]).await?;
        self.put_text(&user.name).await?;
        self.put_text("*").await?;
        self.put(&[own_uid.cast_signed(), gid.cast_signed()]).await?;
        self.put_text(&user.gecos).await?;
        self.put_text(&user.home).await?;
        self.put_text(&user.shell).await
    }

    async fn send_groups(&mut self) -> io::Result<()> {
        let (mode, gid) = (self.int().await?, self.unsigned().await?);
        let name = self.text().await?;
        let Some(user) = self.api.user().await else { return self.put(&[0]).await };
        let mut groups = user.groups;
        let is_requested = |group: &(String, u32)| group.1 == gid || group.0 == name;
        if !matches!(mode, getpw_mode::ALWAYS | getpw_mode::PROCESSES) {
            groups.retain(is_requested);
        }
        if groups.is_empty() || !self.may_see(mode, true).await {
            return self.put(&[0]).await;
        }
        self.put(&[signed(groups.len())]).await?;
        for (name, gid) in groups {
            self.put_text(&name).await?;
            self.put_text("*").await?;
            self.put(&[gid.cast_signed()]).await?;
            self.put_text(&user.name).await?;
        }
        Ok(())
    }

    async fn send_host(&mut self) -> io::Result<()> {
        let mode = self.int().await?;
        let name = self.text().await?;
        let conf = self.api.inner.setup.conf();
        let node = conf.nodes.iter().find(|node| node.name == name || node.hostname == name);
        let found = node.and_then(|node| Some((node, node.addr.parse::<IpAddr>().ok()?)));
        let found = found.filter(|(_, addr)| match addr {
            IpAddr::V4(_) => mode & host_mode::IPV4 != 0,
            IpAddr::V6(_) => mode & host_mode::IPV6 != 0,
        });
        let all_users = mode & host_mode::ALL_USERS != 0;
        let Some((node, addr)) = found else { return self.put(&[0]).await };
        if !all_users && !self.may_see(getpw_mode::PROCESSES, true).await {
            return self.put(&[0]).await;
        }
        self.put(&[1]).await?;
        self.put_text(&node.hostname).await?;
        self.put(&[1]).await?;
        self.put_text(&node.name).await?;
        let (family, bytes) = match addr {
            IpAddr::V4(addr) => (AF_INET, addr.octets().to_vec()),
            IpAddr::V6(addr) => (AF_INET6, addr.octets().to_vec()),
        };
        self.put(&[family, signed(bytes.len())]).await?;
        self.stream.write_all(&bytes).await
    }
}

fn signed(count: usize) -> i32 {
    i32::try_from(count).unwrap_or(i32::MAX)
}
