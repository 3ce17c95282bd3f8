//! A client that sends any Slurm message to controllers or nodes, and HTTP requests.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use flurm_ctld::Identity;
use flurm_host::{LogControl, Notify, node};
use flurm_rt::{Addr, AsyncRuntime, Env, Net};
use flurm_wire::header::{Forward, Returned};
use flurm_wire::{Errno, Header, Message, Release, frame};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::slurm_client::{SlurmClient, error_of, is_standby_or_backoff};
use crate::world::env::SimEnv;
use crate::world::process::ProcKey;
use crate::world::{self, MILLI, MachineId};

/// `SlurmdPort`.
pub(crate) const NODE_PORT: u16 = 6818;
/// The time for a whole exchange with a node or an HTTP server.
const EXCHANGE_MAX: Duration = Duration::from_secs(20);
const EAGAIN: u32 = 11;

/// The client of the current process.
pub(crate) struct Session {
    client: SlurmClient<SimEnv>,
    /// The number of requests that had no final reply, and may take effect at any later time.
    pub(crate) unanswered: u64,
}

impl Session {
    /// Switches the current process to `uid`. `number` selects the release and first controller.
    pub(crate) fn new(number: u32, uid: u32) -> Self {
        let place = world::current().expect("a task belongs to a process");
        world::with(|w| {
            let process = w.processes.get_mut(place.process).expect("it is running");
            (process.uid, process.gid) = (uid, uid);
        });
        Self { client: SlurmClient::new(SimEnv::new(place), number, uid), unanswered: 0 }
    }

    pub(crate) fn uid(&self) -> u32 {
        self.client.uid
    }

    pub(crate) fn release(&self) -> Release {
        self.client.release
    }

    pub(crate) fn env(&self) -> SimEnv {
        self.client.env.clone()
    }

    /// Signs and frames a message, waiting for munged if necessary.
    pub(crate) async fn frame(&self, message: &Message) -> Vec<u8> {
        loop {
            match self.client.frame(message).await {
                Some(bytes) => return bytes,
                None => world::wait(500 * MILLI).await,
            }
        }
    }

    /// Sends a request once. Returns `None`, after a pause, if it has no final reply.
    pub(crate) async fn try_request(&mut self, message: &Message) -> Option<Message> {
        let bytes = self.frame(message).await;
        let is_transient = |error| {
            is_standby_or_backoff(error)
                || [EAGAIN, Errno::SLURM_PROTOCOL_AUTHENTICATION_ERROR.0].contains(&error)
        };
        let reply = self.client.exchange(&bytes).await;
        let reply = reply.filter(|reply| !error_of(reply).is_some_and(is_transient));
        if reply.is_none() {
            self.unanswered += 1;
            world::wait(500 * MILLI).await;
        }
        reply
    }

    /// Sends a request as libslurm does: again, with a new credential, only if a controller says so.
    /// Returns `None` if the connection fails.
    pub(crate) async fn command(&mut self, message: &Message) -> Option<Message> {
        loop {
            let bytes = self.frame(message).await;
            let reply = self.client.exchange(&bytes).await?;
            if !error_of(&reply).is_some_and(is_standby_or_backoff) {
                return Some(reply);
            }
            world::wait(100 * MILLI).await;
        }
    }

    /// Repeats a request until it has a final reply.
    pub(crate) async fn request(&mut self, message: &Message) -> Message {
        loop {
            if let Some(reply) = self.try_request(message).await {
                return reply;
            }
        }
    }

    /// Like [`Self::request`] for a change, which may be refused only if it was repeated: by this
    /// client, or by a controller after a leader change, which needs a fault.
    pub(crate) async fn change(&mut self, message: &Message) -> Result<(), String> {
        let before = self.unanswered;
        let was_healed = world::with(|w| w.history.healed_at().is_some());
        let reply = self.request(message).await;
        let is_first = was_healed && self.unanswered == before;
        match error_of(&reply) {
            Some(1..) if is_first => Err(format!("{message:?} got {reply:?}")),
            _ => Ok(()),
        }
    }

    /// Sends requests to an accounting store until one fails, and returns the replies.
    pub(crate) async fn accounting(
        &self,
        store: MachineId,
        requests: &[flurm_wire::DbdMessage],
    ) -> Vec<flurm_wire::DbdMessage> {
        self.client.session(store, requests).await
    }

    /// Sends a request to a node once.
    pub(crate) async fn ask_node(&self, node: MachineId, message: &Message) -> Option<Message> {
        let addr = SocketAddr::new(world::with(|w| w.machine(node).ip), NODE_PORT);
        self.client.call_addr(addr, &self.frame(message).await).await
    }

    /// Sends a message to a node, which forwards it. Returns the replies of the other nodes.
    pub(crate) async fn forward(
        &self,
        root: MachineId,
        message: &Message,
        forward: Option<Forward>,
    ) -> Option<Vec<Returned>> {
        let plain = self.frame(message).await;
        let plain = frame::split(&plain[frame::LENGTH_BYTES..]).expect("the frame is valid");
        let header = Header { forward, ..plain.header.clone() };
        let bytes = frame::build_raw(&header, plain.auth_bytes, plain.body);
        let call = async {
            let mut stream = self.send(root, NODE_PORT, &bytes).await?;
            let mut reply = vec![0; stream.read_u32().await.ok()? as usize];
            stream.read_exact(&mut reply).await.ok()?;
            let reply = frame::split(&reply).ok()?;
            let is_refused = matches!(error_of(&reply.message().ok()?), Some(1..));
            (!is_refused).then_some(reply.header.returned)
        };
        <SimEnv as Env>::Rt::timeout(EXCHANGE_MAX, Box::pin(call)).await.ok().flatten()
    }

    /// Sends an HTTP request without a body. Returns the status and the whole response.
    pub(crate) async fn http(
        &self,
        method: &str,
        (machine, port): (MachineId, u16),
        path: &str,
        token: &str,
    ) -> Option<(u16, String)> {
        crate::tripwire::fix_date();
        let request = format!(
            "{method} {path} HTTP/1.1\r\nHost: sim\r\nConnection: close\r\n\
             Authorization: Bearer {token}\r\n\r\n"
        );
        let call = async {
            let mut stream = self.send(machine, port, request.as_bytes()).await?;
            let mut response = Vec::new();
            stream.read_to_end(&mut response).await.ok()?;
            world::evidence::fingerprint(&response);
            let text = String::from_utf8_lossy(&response).into_owned();
            // A server that is killed closes the connection in mid-response.
            let (head, body) = text.split_once("\r\n\r\n")?;
            let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
            let is_whole = length.is_none_or(|length| length.parse() == Ok(body.len()));
            let status = head.split(' ').nth(1)?.parse().ok()?;
            is_whole.then_some((status, text))
        };
        <SimEnv as Env>::Rt::timeout(EXCHANGE_MAX, Box::pin(call)).await.ok().flatten()
    }

    async fn send(
        &self,
        machine: MachineId,
        port: u16,
        bytes: &[u8],
    ) -> Option<<<SimEnv as Env>::Net as Net>::Stream> {
        let addr = Addr::Ip(SocketAddr::new(world::with(|w| w.machine(machine).ip), port));
        let mut stream = self.client.env.net().connect(&addr).await.ok()?;
        stream.write_all(bytes).await.ok()?;
        Some(stream)
    }
}

/// Starts `flurmd -Z` on a machine that slurm.conf does not list, and restarts it if it exits.
pub(crate) fn start_dynamic_node(machine: MachineId) -> ProcKey {
    let conf = Path::new("/etc/slurm/dynamic.conf");
    let (name, line) = world::with(|w| {
        w.history.dynamic_nodes.insert(machine, w.machine(machine).name.clone());
        let machine = w.machine_mut(machine);
        let line = format!("NodeName={} CPUs=4 RealMemory=1000 Features=dynamic", machine.name);
        let mut text = machine.disk.peek(super::CONF.as_ref()).expect("it has a slurm.conf");
        text.extend(format!("{line}\n").bytes());
        machine.disk.install(conf, &text).expect("the disk has room for the file");
        (machine.name.clone(), line)
    });
    super::start_client(machine, "flurmd", 0, move |env| async move {
        loop {
            let options = node::Options {
                boots: false,
                dynamic: Some(line.clone()),
                conf: conf.into(),
                node_name: Some(name.clone()),
                stepd: "/usr/sbin/flurmstepd".into(),
                own: Identity { uid: 0, gid: 0 }.into(),
                bell: Notify::default(),
                dial: LogControl::default(),
            };
            let executable = super::executable::SimExecutable::start(machine, crate::cluster::NODE);
            let ended = node::run_as(env.clone(), options, executable, std::future::pending());
            super::flurm::log_exit("flurmd", ended.await);
            world::wait(1_000 * MILLI).await;
        }
    })
}
