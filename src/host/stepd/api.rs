//! The socket on which a step daemon answers Slurm's own programs of its machine: `scontrol listpids`
//! and `getent`, pam_slurm_adopt, nss_slurm.
//!
//! It lies in `SlurmdSpoolDir` under the names of node, job and step, and everybody may ask there.
//! Numbers are in the machine's own order of bytes. Source: `stepd_api.c`, `slurmstepd/req.c`.

use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;

use flurm_base::{AttemptId, JobId};
use flurm_node::attach::RunningTask;
use flurm_node::batch::BatchOrder;
use flurm_node::step::StepOrder;
use flurm_rt::{
    Addr, AsyncRuntime, Container, Env, Fs, Ident, Mutex as AsyncMutex, Net, Peer, PeerCredential,
    Proc, User,
};
use flurm_wire::{BATCH_STEP, EXTERN_STEP, Release};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::setup::Setup;
use crate::spool::{AttemptFolder, batch_container, container_name, step_container};
use crate::stepd::io::hub::Hub;
use crate::stepd::io::x11::Forwarded;
use crate::task::{detach, serve_each};

/// Connections served at once.
const SESSIONS_MAX: usize = 64;
/// Longest name in a question, bytes.
const NAME_MAX: u32 = 1_024;
const SOCKET_MODE: u32 = 0o777;
/// The step runs (`SLURMSTEPD_STEP_RUNNING`).
const RUNNING: i32 = 2;
/// Slurm's own "no" (`SLURM_ERROR`).
const FAILED: i32 = -1;
/// Families of addresses (socket.h).
const AF_INET: i32 = 2;
const AF_INET6: i32 = 10;

/// Questions (stepd_api.h, `step_msg_t`).
mod ask {
    pub(super) const SLUID: i32 = 1;
    pub(super) const STATE: i32 = 5;
    pub(super) const PID_IN_CONTAINER: i32 = 8;
    pub(super) const DAEMON_PID: i32 = 9;
    pub(super) const TASK_INFO: i32 = 14;
    pub(super) const LIST_PIDS: i32 = 15;
    pub(super) const MEM_LIMITS: i32 = 19;
    pub(super) const UID: i32 = 20;
    pub(super) const NODEID: i32 = 21;
    pub(super) const ADD_EXTERN_PID: i32 = 22;
    pub(super) const X11_DISPLAY: i32 = 23;
    pub(super) const GETPW: i32 = 24;
    pub(super) const GETGR: i32 = 25;
    pub(super) const GET_NS_FD: i32 = 26;
    pub(super) const GETHOST: i32 = 27;
    pub(super) const GET_NS_FDS: i32 = 28;
}

/// Who is told of users and groups (stepd_api.h, `stepd_getpw_mode_t`).
mod told {
    pub(super) const ALWAYS: i32 = 1;
    pub(super) const PROCESSES: i32 = 2;
}

/// In a question for an address: everybody is told, and which kind is asked for.
mod host_mode {
    pub(super) const EVERYBODY: i32 = 1;
    pub(super) const IPV4: i32 = 2;
    pub(super) const IPV6: i32 = 4;
}

/// What a step daemon runs, as others are told.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Facts {
    job: JobId,
    attempt: AttemptId,
    step: u32,
    node_name: String,
    node_id: u32,
    uid: u32,
    gid: u32,
    groups: Vec<u32>,
    memory_mb: u64,
}

impl Facts {
    /// Of a step.
    pub(crate) fn of_step(order: &StepOrder) -> Self {
        Self {
            job: order.job,
            attempt: order.attempt,
            step: order.step,
            node_name: order.node_name.clone(),
            node_id: order.node_id,
            uid: order.uid,
            gid: order.gid,
            groups: order.groups.clone(),
            memory_mb: order.memory_mb,
        }
    }

    /// Of a batch script.
    pub(crate) fn of_batch(order: &BatchOrder) -> Self {
        Self {
            job: order.job,
            attempt: order.attempt,
            step: BATCH_STEP,
            node_name: order.node_name.clone(),
            node_id: 0,
            uid: order.uid,
            gid: order.gid,
            groups: order.groups.clone(),
            memory_mb: order.memory_mb,
        }
    }
}

/// Answers for one step daemon. Clones are the same one.
pub(crate) struct StepdApi<E: Env> {
    inner: Arc<Inner<E>>,
}

impl<E: Env> Clone for StepdApi<E> {
    fn clone(&self) -> Self {
        Self { inner: self.inner.clone() }
    }
}

struct Inner<E: Env> {
    setup: Setup<E>,
    facts: Facts,
    container: String,
    hub: Option<Hub<E>>,
    windows: Option<Forwarded>,
    path: PathBuf,
    /// Held while the socket is made, and when it goes.
    making: <E::Rt as AsyncRuntime>::Mutex<()>,
}

/// Listens until this daemon ends. The step does not wait for it, nor does anything of it depend on it:
/// what is wrong is only said.
pub(crate) fn hold<E: Env>(
    setup: &Setup<E>,
    folder: &AttemptFolder,
    facts: Facts,
    hub: Option<Hub<E>>,
    windows: Option<Forwarded>,
) -> StepdApi<E> {
    let path = folder.slurm_socket(&facts.node_name, facts.job, facts.step);
    let scope = container_name(&setup.cluster_realm(), &facts.node_name, facts.job, facts.attempt);
    let container = match facts.step {
        BATCH_STEP => batch_container(&scope),
        step => step_container(&scope, step),
    };
    let (setup, making) = (setup.clone(), AsyncMutex::new(()));
    let inner = Inner { setup, facts, container, hub, windows, path, making };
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
            Err(error) => tracing::warn!("{} is not served: {error}", self.inner.path.display()),
        }
    }

    async fn listen(&self) -> io::Result<<E::Net as Net>::Listener> {
        let _turn = self.inner.making.lock().await;
        let path = &self.inner.path;
        let listener = self.env().net().listen(&Addr::Local(path.clone())).await?;
        self.env().fs().set_mode(path, SOCKET_MODE).await?;
        Ok(listener)
    }

    /// The step is over.
    pub(crate) async fn close(self) {
        let _turn = self.inner.making.lock().await;
        if let Err(error) = self.env().fs().remove(&self.inner.path).await {
            tracing::debug!("could not remove {}: {error}", self.inner.path.display());
        }
    }

    async fn accept(self, listener: <E::Net as Net>::Listener) {
        let answer = |stream, Peer { credential, .. }| {
            let api = self.clone();
            async move {
                let Some(who) = credential else { return };
                if let Err(error) = (Session { api, stream, who }).serve().await {
                    tracing::debug!(uid = who.uid, "a question to a step ended: {error}");
                }
            }
        };
        serve_each::<E, _>(SESSIONS_MAX, listener, answer).await;
    }

    async fn pids(&self) -> Vec<u32> {
        match self.env().proc().container(&self.inner.container).await {
            Ok(container) => container.pids().await.unwrap_or_default(),
            Err(_) => Vec::new(),
        }
    }

    /// Takes a process into the step that holds what is started outside of steps.
    async fn adopt(&self, pid: u32) -> io::Result<()> {
        if self.inner.facts.step != EXTERN_STEP {
            return Err(io::Error::other("only the extern step takes processes in"));
        }
        let container = self.env().proc().container(&self.inner.container).await?;
        container.adopt(pid).await
    }

    async fn user(&self) -> Option<User> {
        self.env().ident().user_by_id(self.inner.facts.uid).await.ok().flatten()
    }

    /// Name and number of the groups of the job's user.
    async fn groups(&self) -> Vec<(String, u32)> {
        let facts = &self.inner.facts;
        let mut numbers = facts.groups.clone();
        if numbers.is_empty() {
            numbers = self.user().await.map(|user| user.groups).unwrap_or_default();
        }
        if !numbers.contains(&facts.gid) {
            numbers.insert(0, facts.gid);
        }
        let mut named = Vec::new();
        for gid in numbers {
            let name = self.env().ident().group_name(gid).await.ok().flatten();
            named.extend(name.map(|name| (name, gid)));
        }
        named
    }

    async fn tasks(&self) -> Vec<RunningTask> {
        if let Some(hub) = &self.inner.hub {
            return hub.tasks();
        }
        let facts = &self.inner.facts;
        let first = match facts.step {
            BATCH_STEP => self.pids().await.into_iter().min(),
            // It has one task on each node, which is no process.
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
    who: PeerCredential,
}

impl<E: Env> Session<E> {
    async fn serve(mut self) -> io::Result<()> {
        let release = self.int().await?;
        let known = u16::try_from(release).ok().and_then(Release::from_version);
        let spoken = known.unwrap_or(Release::NEWEST).version();
        self.put(&[i32::from(spoken)]).await?;
        loop {
            let question = match self.int().await {
                Ok(question) => question,
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Ok(()),
                Err(error) => return Err(error),
            };
            self.answer(question).await?;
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

    async fn answer(&mut self, question: i32) -> io::Result<()> {
        let facts = self.api.inner.facts.clone();
        match question {
            ask::SLUID => self.stream.write_all(&facts.attempt.0.to_ne_bytes()).await,
            ask::STATE => self.put(&[RUNNING]).await,
            ask::DAEMON_PID => {
                let own = self.api.env().proc().own_pid();
                self.put(&[own.cast_signed()]).await
            }
            ask::PID_IN_CONTAINER => {
                let pid = self.unsigned().await?;
                let has = self.api.pids().await.contains(&pid);
                self.stream.write_all(&[u8::from(has)]).await
            }
            ask::TASK_INFO => self.tell_tasks().await,
            ask::LIST_PIDS => {
                let pids = self.api.pids().await;
                let pids: Vec<i32> = pids.into_iter().map(u32::cast_signed).collect();
                self.put(&[signed(pids.len())]).await?;
                self.put(&pids).await
            }
            ask::MEM_LIMITS => {
                let memory = facts.memory_mb.to_ne_bytes();
                self.stream.write_all(&[memory, memory].concat()).await
            }
            ask::UID => self.put(&[facts.uid.cast_signed()]).await,
            ask::NODEID => self.put(&[facts.node_id.cast_signed()]).await,
            ask::ADD_EXTERN_PID => self.adopt().await,
            ask::X11_DISPLAY => {
                let windows = self.api.inner.windows.clone();
                self.put(&[windows.as_ref().map_or(0, |windows| windows.display)]).await?;
                match windows {
                    None => self.put(&[0]).await,
                    // With the zero that ends it.
                    Some(windows) => self.put_text(&format!("{}\0", windows.authority)).await,
                }
            }
            ask::GETPW => self.tell_user().await,
            ask::GETGR => self.tell_groups().await,
            // Jobs have no namespaces of their own.
            ask::GET_NS_FD | ask::GET_NS_FDS => self.put(&[0]).await,
            ask::GETHOST => self.tell_host().await,
            other => {
                let text = format!("question {other} is not served");
                Err(io::Error::new(io::ErrorKind::Unsupported, text))
            }
        }
    }

    async fn adopt(&mut self) -> io::Result<()> {
        let pid = self.unsigned().await?;
        let job = self.api.inner.facts.job.0;
        if !self.api.inner.setup.auth().is_slurm_user(self.who.uid) {
            tracing::warn!(job, uid = self.who.uid, "process {pid} is not taken in: access denied");
            return self.put(&[FAILED]).await;
        }
        let errno = match self.api.adopt(pid).await {
            Ok(()) => 0,
            Err(error) => {
                tracing::warn!(job, "process {pid} is not taken in: {error}");
                FAILED
            }
        };
        self.put(&[errno]).await
    }

    async fn tell_tasks(&mut self) -> io::Result<()> {
        let tasks = self.api.tasks().await;
        self.put(&[signed(tasks.len())]).await?;
        for (local, task) in tasks.iter().enumerate() {
            self.put(&[signed(local), task.task.cast_signed(), task.pid.cast_signed()]).await?;
            // It has not ended, with no status.
            self.stream.write_all(&[0]).await?;
            self.put(&[0]).await?;
        }
        Ok(())
    }

    /// Whether the asker is told of users and groups.
    async fn is_told(&self, mode: i32, is_named: bool) -> bool {
        let is_inside = self.api.pids().await.contains(&self.who.pid);
        match mode {
            told::ALWAYS => true,
            told::PROCESSES => is_inside,
            _ => is_inside && is_named,
        }
    }

    async fn tell_user(&mut self) -> io::Result<()> {
        let (mode, uid) = (self.int().await?, self.unsigned().await?);
        let name = self.text().await?;
        let user = self.api.user().await;
        let is_named = user.as_ref().is_some_and(|user| user.uid == uid || user.name == name);
        let Some(user) = user else { return self.put(&[0]).await };
        if !self.is_told(mode, is_named).await {
            return self.put(&[0]).await;
        }
        self.put(&[1]).await?;
        self.put_text(&user.name).await?;
        self.put_text("x").await?;
        self.put(&[user.uid.cast_signed(), self.api.inner.facts.gid.cast_signed()]).await?;
        self.put_text(&user.gecos).await?;
        self.put_text(&user.home.to_string_lossy()).await?;
        self.put_text(&user.shell.to_string_lossy()).await
    }

    async fn tell_groups(&mut self) -> io::Result<()> {
        let (mode, gid) = (self.int().await?, self.unsigned().await?);
        let name = self.text().await?;
        let mut groups = self.api.groups().await;
        let is_asked = |group: &(String, u32)| group.1 == gid || group.0 == name;
        if !matches!(mode, told::ALWAYS | told::PROCESSES) {
            groups.retain(is_asked);
        }
        let Some(user) = self.api.user().await.filter(|_| !groups.is_empty()) else {
            return self.put(&[0]).await;
        };
        if !self.is_told(mode, true).await {
            return self.put(&[0]).await;
        }
        self.put(&[signed(groups.len())]).await?;
        for (name, gid) in groups {
            self.put_text(&name).await?;
            self.put_text("x").await?;
            self.put(&[gid.cast_signed()]).await?;
            self.put_text(&user.name).await?;
        }
        Ok(())
    }

    async fn tell_host(&mut self) -> io::Result<()> {
        let mode = self.int().await?;
        let name = self.text().await?;
        let conf = self.api.inner.setup.conf();
        let node = conf.nodes.iter().find(|node| node.name == name || node.hostname == name);
        let found = node.and_then(|node| Some((node, node.addr.parse::<IpAddr>().ok()?)));
        let found = found.filter(|(_, addr)| match addr {
            IpAddr::V4(_) => mode & host_mode::IPV4 != 0,
            IpAddr::V6(_) => mode & host_mode::IPV6 != 0,
        });
        let everybody = mode & host_mode::EVERYBODY != 0;
        let Some((node, addr)) = found else { return self.put(&[0]).await };
        if !everybody && !self.is_told(told::PROCESSES, true).await {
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
