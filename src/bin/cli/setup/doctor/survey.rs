//! Contacts the daemons, concurrently and within fixed times.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr};
use std::rc::Rc;
use std::time::Duration;

use flurm_base::hostlist::compress;
use flurm_ctld::accounting::storage_port;
use flurm_host::admin::drift::{self, Reference};
use flurm_host::admin::health::{self, Health};
use flurm_host::admin::{CallError, Client, DaemonInfo, DaemonList, Endpoint, Request};
use flurm_rt::{Addr, Clock, Env, Net};
use flurm_rt_tokio::{SystemClock, Tokio};
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout, timeout_at};

use super::report::Section;
use super::site::{Daemon, Kind, Site};

/// Lookups or connections in progress at once; well below the usual limit of open files.
const WINDOW: usize = 200;
/// Timeout for a round of lookups or probes, however many hosts there are.
const ROUND_MAX: Duration = Duration::from_secs(20);
const CONNECT_MAX: Duration = Duration::from_secs(3);
/// Timeout for a reply. A controller without a quorum looks for one first.
const REPLY_MAX: Duration = Duration::from_secs(5);

/// The result of probing a TCP port.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    /// The host refused the connection.
    Closed,
    /// The host did not answer, or there is no route.
    Unreachable(String),
    /// Something listens, and was asked nothing.
    Open,
    /// Something listens, and did not reply.
    Silent,
    /// Another program replied, or closed the connection.
    Foreign,
    /// The node is registered as a slurmd.
    Slurmd,
    /// The daemon refused the credential.
    Refused(String),
    /// The daemon replied.
    Daemon {
        info: DaemonInfo,
        /// The least by which its clock is ahead of this host's, in microseconds.
        skew_us: Option<i64>,
    },
}

/// The other ports of a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Service {
    Raft,
    Accounting,
}

/// The answers of the cluster. Hosts without an address are missing.
#[derive(Default)]
pub(super) struct Survey {
    pub(super) daemons: Vec<(Daemon, Answer)>,
    pub(super) services: Vec<(Service, Endpoint, Answer)>,
    /// The number of daemons for which there was no time.
    pub(super) unasked: usize,
    health: Option<Health>,
    /// The nodes that do not respond to the controllers.
    absent_nodes: Vec<String>,
    files: drift::Survey,
}

/// Runs `jobs`, [`WINDOW`] at a time, and returns the results of those that end within
/// [`ROUND_MAX`], in the jobs' order.
pub(super) async fn concurrently<T: 'static>(
    jobs: impl Iterator<Item = impl Future<Output = T> + 'static>,
) -> Vec<T> {
    let deadline = Instant::now() + ROUND_MAX;
    let (mut jobs, mut running, mut done) = (jobs.enumerate(), JoinSet::new(), Vec::new());
    loop {
        for (at, job) in jobs.by_ref().take(WINDOW - running.len()) {
            running.spawn_local(async move { (at, job.await) });
        }
        let Ok(Some(result)) = timeout_at(deadline, running.join_next()).await else { break };
        done.extend(result.ok());
    }
    done.sort_by_key(|(at, _)| *at);
    done.into_iter().map(|(_, result)| result).collect()
}

impl Survey {
    /// Probes every port. Daemons are asked only if this host `can_sign` requests.
    pub(super) async fn take(site: &Site, can_sign: bool) -> Self {
        let client = Client::new(Tokio::new(), &site.path, crate::cli::explain::caller());
        let client = timeout(REPLY_MAX, client).await.ok().and_then(Result::ok);
        let client = client.filter(|_| can_sign).map(Rc::new);
        let located = site.daemons.iter();
        let located: Vec<(Daemon, IpAddr)> =
            located.filter_map(|it| Some((it.clone(), site.address(&it.endpoint.host)?))).collect();
        let expected = located.len();
        let daemons = concurrently(located.into_iter().map(|(daemon, ip)| {
            let client = client.clone();
            async move {
                let answer = probe(client.as_deref(), &daemon.endpoint, ip).await;
                (daemon, answer)
            }
        }));
        let services =
            concurrently(services(site).into_iter().map(|(service, at, ip)| async move {
                let answer = connect(SocketAddr::new(ip, at.port)).await;
                (service, at, answer)
            }));
        let (daemons, services) = tokio::join!(daemons, services);
        let unasked = expected - daemons.len();
        let mut survey = Self { daemons, services, unasked, ..Self::default() };
        if let Some(client) = client {
            survey.ask_controllers(&client).await;
        }
        survey
    }

    async fn ask_controllers(&mut self, client: &Client<Tokio>) {
        if !self.replies().any(|(daemon, _)| daemon.kind == Kind::Controller) {
            return;
        }
        let ready = self.replies().find(|(it, info)| it.kind == Kind::Controller && info.is_ready);
        if let Some((controller, _)) = ready {
            let known =
                client.call::<DaemonList>(&controller.endpoint, &Request::Daemons, REPLY_MAX);
            // `PrivateData` may hide the nodes.
            let known = known.await.unwrap_or_default();
            self.absent_nodes = known.daemons.absent_nodes;
            let slurmd: BTreeSet<String> = known.slurmd_nodes.into_iter().collect();
            for (daemon, answer) in &mut self.daemons {
                let listens =
                    matches!(answer, Answer::Foreign | Answer::Silent | Answer::Refused(_));
                if listens && daemon.kind == Kind::Node && slurmd.contains(&daemon.endpoint.name) {
                    *answer = Answer::Slurmd;
                }
            }
        }
        self.health = timeout(ROUND_MAX, health::survey(client)).await.ok();
        if let Some(health) = &self.health {
            self.files = drift::Survey::take(client, health, drift::ROUND_MAX).await;
        }
    }

    /// Compares this host's `ClusterName`, and the daemons' files, with the running cluster.
    pub(super) fn check_files(&self, site: &Site, out: &mut Section<'_>) {
        let own = &site.conf.cluster_name;
        let running = self.files.of_leader().map(|leader| &leader.cluster_name);
        if let Some(running) = running.filter(|running| !running.eq_ignore_ascii_case(own)) {
            out.fail(
                format!("ClusterName={own}, but the controllers serve the cluster {running}"),
                format!("set ClusterName={running}, or correct SlurmctldHost and SlurmctldPort"),
            );
        }
        for warning in self.files.warnings(Reference::InForce) {
            let (message, remedy) = warning.split_once("; ").unwrap_or((&warning, "flurm status"));
            out.warn(message, remedy);
        }
    }

    /// The daemons that replied.
    pub(super) fn replies(&self) -> impl Iterator<Item = (&Daemon, &DaemonInfo)> {
        self.daemons.iter().filter_map(|(daemon, answer)| match answer {
            Answer::Daemon { info, .. } => Some((daemon, info)),
            _ => None,
        })
    }

    /// Whether any daemon of the cluster runs.
    pub(super) fn is_running(&self) -> bool {
        let runs = |answer: &Answer| {
            matches!(answer, Answer::Daemon { .. } | Answer::Refused(_) | Answer::Open)
        };
        self.daemons.iter().any(|(_, answer)| runs(answer))
    }

    /// Reports what the daemons know of each other, which shows partitions between other hosts.
    pub(super) fn check_cluster(&self, out: &mut Section<'_>) {
        let Some(health) = &self.health else {
            return out.skip("no controller replies");
        };
        for problem in &health.problems {
            let (message, remedy) = problem.rsplit_once(": ").unwrap_or((problem, "flurm status"));
            out.fail(message, remedy);
        }
        for warning in &health.warnings {
            let (message, remedy) = warning.split_once("; ").unwrap_or((warning, "flurm status"));
            out.warn(message, remedy);
        }
        let is_cut_off = |(daemon, info): &(&Daemon, &DaemonInfo)| {
            let is_absent = self.absent_nodes.contains(&daemon.endpoint.name);
            daemon.kind == Kind::Node && health.quorum && (is_absent || !info.is_ready)
        };
        let cut_off = self.replies().filter(is_cut_off).map(|(it, _)| it.endpoint.name.as_str());
        let cut_off = compress(cut_off);
        if !cut_off.is_empty() {
            out.fail(
                format!("flurmd runs on {cut_off}, but has no contact with the controllers"),
                "run `flurm doctor` there and on the leader, and read flurmd's log",
            );
        }
        let leader = health.leader.as_deref().unwrap_or("unknown");
        out.otherwise_ok(format!("the controllers have a quorum, and the leader is {leader}"));
    }
}

/// The Raft ports, which only controllers need to reach, and the accounting ports.
fn services(site: &Site) -> Vec<(Service, Endpoint, IpAddr)> {
    let peers = site.flurm.peers.iter().filter(|_| site.runs(Kind::Controller));
    let peers = peers.map(|it| (Service::Raft, it.name.clone(), it.addr.clone(), it.port));
    let storage = site.storage_hosts().into_iter();
    let storage = storage.map(|it| (Service::Accounting, it.clone(), it, storage_port(&site.conf)));
    let located = peers.chain(storage).filter_map(|(service, name, host, port)| {
        let ip = site.address(&host)?;
        Some((service, Endpoint { name, host, port }, ip))
    });
    located.collect()
}

async fn connect(addr: SocketAddr) -> Answer {
    match timeout(CONNECT_MAX, Tokio::new().net().connect(&Addr::Ip(addr))).await {
        Ok(Ok(_)) => Answer::Open,
        Ok(Err(error)) if error.kind() == ErrorKind::ConnectionRefused => Answer::Closed,
        Ok(Err(error)) => Answer::Unreachable(error.kind().to_string()),
        Err(_) => Answer::Unreachable("timed out".to_owned()),
    }
}

async fn probe(client: Option<&Client<Tokio>>, daemon: &Endpoint, ip: IpAddr) -> Answer {
    let answer = connect(SocketAddr::new(ip, daemon.port)).await;
    let (Answer::Open, Some(client)) = (&answer, client) else { return answer };
    let daemon = Endpoint { host: ip.to_string(), ..daemon.clone() };
    let sent = Instant::now();
    match client.call::<DaemonInfo>(&daemon, &Request::Daemon, REPLY_MAX).await {
        Ok(info) => Answer::Daemon { info, skew_us: skew_us(client, &daemon).await },
        Err(CallError::Refused(text)) => Answer::Refused(text),
        Err(CallError::Foreign) => Answer::Foreign,
        // Slurm's daemons close the connection if they do not know its protocol version.
        Err(CallError::NoReply(_)) if sent.elapsed() < REPLY_MAX => Answer::Foreign,
        Err(CallError::NoReply(_)) => Answer::Silent,
        Err(CallError::Unreachable(_)) => Answer::Open,
    }
}

/// The daemon reads its clock between the request and the reply, so latency never counts as skew.
async fn skew_us(client: &Client<Tokio>, daemon: &Endpoint) -> Option<i64> {
    let sent = SystemClock.wall().micros();
    let theirs: i64 = client.call(daemon, &Request::Clock, REPLY_MAX).await.ok()?;
    let received = SystemClock.wall().micros().max(sent);
    Some(theirs.saturating_sub(theirs.clamp(sent, received)))
}
