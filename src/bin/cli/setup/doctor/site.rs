//! The configuration, the daemons that it names, and which of them belong on this host.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};
use std::path::{Path, PathBuf};
use std::time::Duration;

use flurm_base::hostlist::compress;
use flurm_conf::{Conf, FlurmConf, InvalidConf, NodeState};
use flurm_host::admin::Endpoint;
use flurm_node::pattern::short;
use flurm_rt::{Env, Ident, Net, User};
use flurm_rt_tokio::{Tokio, Users};

use super::report::Section;
use super::survey::concurrently;
use crate::conf_files;

/// Timeout for one lookup of a host or user.
const LOOKUP_MAX: Duration = Duration::from_secs(5);

/// Why the configuration or a host's address is not known.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SiteError {
    #[error("{path}: {source}")]
    Missing { path: PathBuf, source: io::Error },
    #[error("no answer within {LOOKUP_MAX:?}")]
    LookupTimeout,
    #[error("no address")]
    NoAddress,
    #[error(transparent)]
    InvalidConf(#[from] InvalidConf),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The kinds of daemon.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Controller,
    Node,
}

/// A configured daemon.
#[derive(Clone, Debug)]
pub(super) struct Daemon {
    pub(super) kind: Kind,
    pub(super) endpoint: Endpoint,
    /// Whether it belongs on this host.
    pub(super) is_local: bool,
}

/// The configuration and host facts that need no running daemon.
pub(super) struct Site {
    pub(super) path: PathBuf,
    pub(super) conf: Conf,
    pub(super) flurm: FlurmConf,
    pub(super) hostname: String,
    /// The controllers, then the nodes that are expected to exist.
    pub(super) daemons: Vec<Daemon>,
    /// The address of each configured host. Hosts for which there was no time are missing.
    pub(super) addresses: BTreeMap<String, Result<IpAddr, SiteError>>,
    /// The account of SlurmUser, if this host knows it.
    pub(super) slurm_user: Option<User>,
    /// The account of SlurmdUser.
    pub(super) slurmd_user: Option<User>,
}

impl Kind {
    pub(super) fn program(self) -> &'static str {
        match self {
            Self::Controller => "flurmctld",
            Self::Node => "flurmd",
        }
    }
}

/// Formats the names of daemons as a hostlist.
pub(super) fn names<'a>(daemons: impl IntoIterator<Item = &'a Daemon>) -> String {
    compress(daemons.into_iter().map(|daemon| daemon.endpoint.name.as_str()))
}

/// Whether an interface of this host has the address, so that it is the source of the route to
/// itself. Binding would not tell with `ip_nonlocal_bind`. Connecting a UDP socket sends nothing.
pub(super) fn is_own_address(ip: IpAddr) -> bool {
    let any =
        if ip.is_ipv4() { Ipv4Addr::UNSPECIFIED.into() } else { Ipv6Addr::UNSPECIFIED.into() };
    let source = UdpSocket::bind(SocketAddr::new(any, 0)).and_then(|socket| {
        socket.connect((ip, 1))?;
        socket.local_addr()
    });
    ip.is_loopback() || source.is_ok_and(|source| source.ip() == ip)
}

impl Site {
    /// Reads the configuration and resolves its names.
    pub(super) async fn load(path: &Path) -> Result<Self, SiteError> {
        path.metadata()
            .map_err(|source| SiteError::Missing { path: path.to_path_buf(), source })?;
        let conf = conf_files::slurm_conf(path).map_err(InvalidConf::from)?;
        let flurm = conf_files::flurm_conf(path, &conf).map_err(InvalidConf::from)?;
        let user = async |name: &str| {
            tokio::time::timeout(LOOKUP_MAX, Users.user_by_name(name)).await.ok()?.ok()?
        };
        let (slurm_user, slurmd_user) =
            tokio::join!(user(&conf.slurm_user), user(&conf.slurmd_user));
        let mut site = Self {
            path: path.to_owned(),
            conf,
            flurm,
            hostname: Tokio::new().hostname(),
            daemons: Vec::new(),
            addresses: BTreeMap::new(),
            slurm_user,
            slurmd_user,
        };
        let configured = site.configured();
        let hosts = configured.iter().map(|(_, endpoint, _)| endpoint.host.clone());
        let hosts = hosts.chain(site.flurm.peers.iter().map(|peer| peer.addr.clone()));
        let hosts: BTreeSet<String> = hosts.chain(site.storage_hosts()).collect();
        let has_ipv6 = site.conf.communication_parameters.has("EnableIPv6");
        let lookups = hosts.into_iter().map(|host| async move {
            let found = resolve(&host, has_ipv6).await;
            (host, found)
        });
        site.addresses = concurrently(lookups).await.into_iter().collect();
        let daemons = configured.into_iter().map(|(kind, endpoint, hostname)| {
            let is_local = short(&hostname) == site.hostname || site.is_here(&endpoint.host);
            Daemon { kind, endpoint, is_local }
        });
        site.daemons = daemons.collect();
        Ok(site)
    }

    /// Each daemon with the host name by which it recognizes its own entry.
    fn configured(&self) -> Vec<(Kind, Endpoint, String)> {
        let endpoint = |name: &String, host: &String, port| Endpoint {
            name: name.clone(),
            host: host.clone(),
            port,
        };
        let controllers = self.flurm.peers.iter().enumerate().map(|(at, peer)| {
            let host = self.conf.controllers.get(at).map_or(&peer.addr, |host| &host.addr);
            let port = self.conf.slurmctld_ports.first;
            (Kind::Controller, endpoint(&peer.name, host, port), peer.name.clone())
        });
        let absent = [NodeState::Future, NodeState::Cloud, NodeState::External];
        let nodes = self.conf.nodes.iter();
        let nodes = nodes.filter(|it| !absent.contains(&it.state) || it.hostname == self.hostname);
        let nodes = nodes.map(|node| {
            (Kind::Node, endpoint(&node.name, &node.addr, node.port), node.hostname.clone())
        });
        controllers.chain(nodes).collect()
    }

    /// Whether `host` is this host. A name that resolves to loopback may be a mistake, and is not.
    fn is_here(&self, host: &str) -> bool {
        let is_meant = host == "localhost" || host.parse::<IpAddr>().is_ok();
        self.address(host).is_some_and(|ip| (is_meant || !ip.is_loopback()) && is_own_address(ip))
    }

    pub(super) fn address(&self, host: &str) -> Option<IpAddr> {
        host.parse().ok().or_else(|| self.addresses.get(host)?.as_ref().ok().copied())
    }

    /// The hosts at which clients look for the accounting storage.
    pub(super) fn storage_hosts(&self) -> Vec<String> {
        let is_used = self.conf.accounting_storage_type.ends_with("slurmdbd");
        let hosts = ["AccountingStorageHost", "AccountingStorageBackupHost"];
        let hosts = hosts.map(|key| self.conf.text(key).to_owned());
        hosts.into_iter().filter(|host| is_used && !host.is_empty()).collect()
    }

    /// The daemons of a kind that belong on this host.
    pub(super) fn local(&self, kind: Kind) -> impl Iterator<Item = &Daemon> {
        self.daemons.iter().filter(move |daemon| daemon.is_local && daemon.kind == kind)
    }

    pub(super) fn runs(&self, kind: Kind) -> bool {
        self.local(kind).next().is_some()
    }

    /// Reports this host's roles, and missing accounts.
    pub(super) fn check(&self, out: &mut Section<'_>) {
        let roles = [(Kind::Controller, "controller"), (Kind::Node, "node")].into_iter();
        let roles = roles.filter(|(kind, _)| self.runs(*kind));
        let roles: Vec<String> =
            roles.map(|(kind, role)| format!("{role} {}", names(self.local(kind)))).collect();
        let roles = if roles.is_empty() { "a client only".to_owned() } else { roles.join(" and ") };
        out.ok(format!("in {}, host {} is {roles}", self.path.display(), self.hostname));
        for (key, name, found) in [
            ("SlurmUser", &self.conf.slurm_user, &self.slurm_user),
            ("SlurmdUser", &self.conf.slurmd_user, &self.slurmd_user),
        ] {
            if found.is_none() {
                let remedy =
                    format!("useradd --system --uid UID {name}, with one UID on all hosts");
                out.fail(format!("{key}={name} is not a user on this host"), remedy);
            }
        }
    }
}

/// Chooses among a name's addresses as the daemons do.
async fn resolve(host: &str, has_ipv6: bool) -> Result<IpAddr, SiteError> {
    let env = Tokio::new();
    let found = tokio::time::timeout(LOOKUP_MAX, env.net().resolve(host, 0)).await;
    let found = found.map_err(|_| SiteError::LookupTimeout)??;
    let chosen = found.iter().find(|addr| has_ipv6 || addr.is_ipv4()).or(found.first());
    chosen.map(|addr| addr.ip()).ok_or(SiteError::NoAddress)
}
