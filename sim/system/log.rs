//! The log-only system: `flurm-raft` replicas that store a list of keys, and clients that add keys.
//! It tests the engines and the log in isolation.
//!
//! The protocol is one line each way:
//! - `A <key>` adds a key and returns `I <number>`.
//! - `L` returns all keys in order.
//! - `M <ids>` changes the membership and returns `I 0` when done, `W` while in progress, or `R` if
//!   refused.
//!
//! The reply `N` means that the client should try another controller.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::{Arc, PoisonError, RwLock};
use std::time::Duration;

use flurm_base::BoxError;
use flurm_raft::{
    Config, Consensus, Handshake, Member, OrderedLog, Replicated, StateMachine, Steered,
};
use flurm_rt::{Addr, AsyncRuntime, Env, Listener, Net};
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

use super::client::{ClientApi, ClientFuture, JobRequest, Prepared, Response};
use crate::cluster::{CONTROLLER, Cluster};
use crate::light::Light;
use crate::spec::ConsensusMode;
use crate::steps::Tap;
use crate::world::env::{ProcessRef, SimEnv};
use crate::world::history::{Order, SeenJob, SeenNode};
use crate::world::{self, Nanos, TaskFuture};

/// Interval at which a spare controller checks whether it has been configured.
const UNNAMED_PAUSE: Duration = Duration::from_secs(1);
/// Client request timeout.
const ANSWER_MAX: Duration = Duration::from_secs(5);
/// Entries between two snapshots: few, so that snapshots are exercised.
const SNAPSHOT_EVERY: u64 = 40;
/// Entries kept behind a snapshot.
const KEEP_BEHIND: u64 = 10;
/// State in which keys are listed: finished, without implying that a process ran.
const CANCELLED: u32 = 4;

/// The replicated list of keys.
#[derive(Debug, Default)]
struct Keys {
    order: Vec<String>,
    number: BTreeMap<String, u32>,
}

impl Keys {
    fn add(&mut self, key: &str) -> u32 {
        let next = self.order.len() as u32 + 1;
        let number = *self.number.entry(key.to_owned()).or_insert(next);
        if number == next {
            self.order.push(key.to_owned());
        }
        assert!(self.order[number as usize - 1] == key, "the list and its index agree");
        number
    }
}

impl StateMachine for Keys {
    fn apply(&mut self, _index: u64, _term: u64, command: &[u8]) -> Vec<u8> {
        let key = String::from_utf8_lossy(command).into_owned();
        self.add(&key).to_be_bytes().to_vec()
    }

    fn snapshot(&self) -> Vec<u8> {
        self.order.join("\n").into_bytes()
    }

    fn restore(&mut self, bytes: &[u8]) -> Result<(), BoxError> {
        let text = std::str::from_utf8(bytes)?;
        *self = Self::default();
        for key in text.lines() {
            self.add(key);
        }
        Ok(())
    }
}

/// Members of one simulated cluster trust each other.
struct Trust;

impl Handshake for Trust {
    async fn prove(&self, challenge: &[u8; 32]) -> Result<Vec<u8>, BoxError> {
        Ok(challenge.to_vec())
    }

    async fn verify(&self, _peer: u64, challenge: &[u8; 32], proof: &[u8]) -> Result<(), BoxError> {
        if proof == challenge { Ok(()) } else { Err("the proof is for another challenge".into()) }
    }
}

/// Converts controller IDs to Raft members.
fn members(ids: &[u64]) -> Vec<Member> {
    let cluster = crate::cluster::current().expect("replicas live within a cluster");
    let member = |id: &u64| {
        let place = usize::try_from(id - 1).expect("controllers are few");
        let (name, ip) = world::with(|w| {
            let machine = w.machine(cluster.controllers[place]);
            (machine.name.clone(), machine.ip)
        });
        Member { id: *id, name, addr: SocketAddr::new(ip, cluster.peer_port) }
    };
    ids.iter().map(member).collect()
}

/// The members in the configuration, once this controller is one of them.
async fn configured<E: Env>(own: u64) -> Vec<Member> {
    loop {
        let ids = crate::cluster::current().map_or_else(Vec::new, |cluster| cluster.members());
        if ids.contains(&own) {
            return members(&ids);
        }
        E::Rt::sleep(UNNAMED_PAUSE).await;
    }
}

/// Starts a replica on every controller.
pub(crate) fn start_replicas(consensus: ConsensusMode, cluster: &Rc<Cluster>) {
    for (index, machine) in cluster.controllers.iter().enumerate() {
        let dir = PathBuf::from("/var/lib/flurm");
        world::with(|w| w.machine_mut(*machine).disk.install_folder(&dir))
            .expect("a new disk has room for a directory");
        let (id, port) = (index as u64 + 1, cluster.client_port);
        let make = move |place: ProcessRef| -> TaskFuture {
            let (env, dir) = (SimEnv::new(place), dir.clone());
            Box::pin(async move {
                let members = configured::<SimEnv>(id).await;
                let mut config = Config::new("sim", id, members, dir);
                config.snapshot_every = SNAPSHOT_EVERY;
                config.keep_behind_snapshot = KEEP_BEHIND;
                config.limits.segment_bytes = 8 * 1024;
                let ended = match consensus {
                    ConsensusMode::Full => replica(env, config, port, Tap(Replicated)).await,
                    ConsensusMode::Light => replica(env, config, port, Tap(Light)).await,
                };
                if let Err(reason) = ended {
                    tracing::error!("the replica stopped: {reason}");
                }
            })
        };
        cluster.add(*machine, CONTROLLER, (0, 0), Rc::new(make));
    }
}

async fn replica<E: Env>(
    env: E,
    config: Config,
    port: u16,
    consensus: impl Consensus<E>,
) -> Result<(), String> {
    let keys = Arc::new(RwLock::new(Keys::default()));
    let node = consensus.start(env.clone(), config, Arc::clone(&keys), Trust).await;
    let node = node.map_err(|error| error.to_string())?;
    let addr = Addr::Ip(SocketAddr::from(([0, 0, 0, 0], port)));
    let mut listener = env.net().listen(&addr).await.map_err(|error| error.to_string())?;
    let mut watch = node.watch();
    let accepting = async {
        loop {
            let Ok((stream, _)) = listener.accept().await else { continue };
            let serving = serve::<E>(Arc::clone(&node), Arc::clone(&keys), stream);
            // Dropping the handle detaches the session.
            drop(E::Rt::spawn(serving));
        }
    };
    let stopping = watch.until(|status| status.stopped.is_some());
    match E::Rt::select2(accepting, stopping).await {
        flurm_rt::Select2::First(()) => Ok(()),
        flurm_rt::Select2::Second(status) => {
            Err(status.and_then(|status| status.stopped).unwrap_or_default())
        }
    }
}

async fn serve<E: Env>(
    node: Arc<dyn OrderedLog<E>>,
    keys: Arc<RwLock<Keys>>,
    stream: <E::Net as Net>::Stream,
) {
    let mut stream = BufReader::new(stream);
    let mut line = String::new();
    if stream.read_line(&mut line).await.is_err() {
        return;
    }
    let answer = match line.trim_end().split_once(' ') {
        Some(("A", key)) => match node.propose(key.as_bytes().to_vec()).await {
            Ok(reply) => {
                let number = reply.bytes.try_into().map_or(0, u32::from_be_bytes);
                format!("I {number}\n")
            }
            Err(flurm_raft::ProposeError::NotLeader { .. }) => "N\n".to_owned(),
            Err(_) => return,
        },
        Some(("M", ids)) => steer(&*node, ids).await,
        _ => match node.read_barrier().await {
            Ok(_) => {
                let keys = keys.read().unwrap_or_else(PoisonError::into_inner);
                format!("L {}\n", keys.order.join(" "))
            }
            Err(_) => "N\n".to_owned(),
        },
    };
    // A client that has disconnected retries.
    let mut stream = stream.into_inner();
    if stream.write_all(answer.as_bytes()).await.is_ok() {
        let _the_client_may_be_gone = stream.shutdown().await;
    }
}

/// Advances the membership toward `ids` as far as possible without waiting, and returns the reply.
async fn steer<E: Env>(node: &dyn OrderedLog<E>, ids: &str) -> String {
    let ids: Vec<u64> = ids.split(',').filter_map(|id| id.parse().ok()).collect();
    let wanted = members(&ids);
    if node.leading().is_none() {
        return "N\n".to_owned();
    }
    if node.may_become(&wanted).is_err() {
        return "R\n".to_owned();
    }
    loop {
        match node.steer(wanted.clone()).await {
            Steered::Settled => return "I 0\n".to_owned(),
            Steered::Moved(_) if node.leading().is_some() => {}
            Steered::Moved(_) | Steered::Waits(_) => return "W\n".to_owned(),
        }
    }
}

/// A client of the log.
#[derive(Clone)]
pub struct Client<E: Env> {
    env: E,
    addrs: Vec<SocketAddr>,
    next: usize,
}

impl<E: Env> Client<E> {
    /// The `number`th client.
    pub fn new(env: E, number: u32) -> Self {
        let cluster = crate::cluster::current().expect("clients are started within a cluster");
        let addr = |machine: &world::MachineId| {
            SocketAddr::new(world::with(|w| w.machine(*machine).ip), cluster.client_port)
        };
        let addrs = cluster.controllers.iter().map(addr).collect();
        Self { env, addrs, next: number as usize }
    }

    async fn exchange(&mut self, line: &str) -> Option<String> {
        let addr = Addr::Ip(self.addrs[self.next % self.addrs.len()]);
        let call = async {
            let mut stream = self.env.net().connect(&addr).await.ok()?;
            stream.write_all(line.as_bytes()).await.ok()?;
            let mut answer = String::new();
            stream.read_to_string(&mut answer).await.ok()?;
            answer.ends_with('\n').then(|| answer.trim_end().to_owned())
        };
        let answer = E::Rt::timeout(ANSWER_MAX, call).await.ok().flatten();
        if answer.as_deref().is_none_or(|answer| answer == "N") {
            self.next += 1;
        }
        answer.filter(|answer| answer != "N")
    }
}

impl<E: Env> Client<E> {
    async fn add(&mut self, prepared: &Prepared) -> Response<u32> {
        let line = String::from_utf8_lossy(&prepared.0).into_owned();
        let answer = self.exchange(&line).await;
        let number = answer.and_then(|answer| answer.strip_prefix("I ")?.parse().ok());
        number.map_or(Response::Nothing, Response::Answer)
    }

    async fn read(&mut self) -> Response<Vec<SeenJob>> {
        let Some(answer) = self.exchange("L\n").await else { return Response::Nothing };
        let Some(keys) = answer.strip_prefix('L') else { return Response::Nothing };
        let seen = |(index, key): (usize, &str)| SeenJob {
            job: index as u32 + 1,
            name: key.to_owned(),
            state: CANCELLED,
            restarts: 0,
            reason: String::new(),
            nodes: String::new(),
            exit: 0,
            lasts_s: 0,
            notice_s: None,
            unconfirmed: Vec::new(),
        };
        Response::Answer(keys.split_whitespace().enumerate().map(seen).collect())
    }
}

impl<E: Env> ClientApi for Client<E> {
    fn prepare<'a>(&'a mut self, wanted: &'a JobRequest) -> ClientFuture<'a, Option<Prepared>> {
        Box::pin(async move { Some(Prepared(format!("A {}\n", wanted.key).into_bytes())) })
    }

    fn submit<'a>(&'a mut self, prepared: &'a Prepared) -> ClientFuture<'a, Response<u32>> {
        Box::pin(self.add(prepared))
    }

    fn hang_up<'a>(&'a mut self, prepared: &'a Prepared, after: Nanos) -> ClientFuture<'a, ()> {
        Box::pin(async move {
            let adding = Box::pin(self.add(prepared));
            let _whatever_came = E::Rt::timeout(Duration::from_nanos(after), adding).await;
        })
    }

    fn submit_twice<'a>(
        &'a mut self,
        prepared: &'a Prepared,
    ) -> ClientFuture<'a, [Response<u32>; 2]> {
        Box::pin(async move {
            let mut other = Self::clone(self);
            other.next += 1;
            let both = futures_util::future::join(self.add(prepared), other.add(prepared)).await;
            both.into()
        })
    }

    fn may_retry(&self, _refusal: u32) -> bool {
        true
    }

    fn cancel(&mut self, _job: u32) -> ClientFuture<'_, Response<()>> {
        Box::pin(async { Response::Refused(0) })
    }

    fn list(&mut self) -> ClientFuture<'_, Response<Vec<SeenJob>>> {
        Box::pin(self.read())
    }

    fn nodes(&mut self) -> ClientFuture<'_, Response<Vec<SeenNode>>> {
        Box::pin(async { Response::Refused(0) })
    }

    fn order<'a>(&'a mut self, order: &'a Order) -> ClientFuture<'a, Response<()>> {
        Box::pin(async move {
            let Order::Controllers(ids) = order else { return Response::Refused(0) };
            let ids: Vec<String> = ids.iter().map(u64::to_string).collect();
            match self.exchange(&format!("M {}\n", ids.join(","))).await.as_deref() {
                Some("I 0") => Response::Answer(()),
                Some("R") => Response::Refused(0),
                Some(_) | None => Response::Nothing,
            }
        })
    }

    fn nap(&self, span: Nanos) -> ClientFuture<'static, ()> {
        Box::pin(E::Rt::sleep(Duration::from_nanos(span)))
    }
}
