//! flurm.conf: the few settings that slurm.conf has no key for. The file may be absent.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::Span;
use serde::{Deserialize, Serialize};

use super::idle_gpu_policy::{self, IdleGpuPolicy};
use crate::Conf;
use crate::diagnostic::{Diagnostic, Place, Report};
use crate::keys::table;
use crate::syntax::fields::Fields;
use crate::syntax::source::{self, Loader, Source};

/// Default offset of the Raft port from the first `SlurmctldPort`. Avoids Slurm's ports 6817 to
/// 6819 and slurmrestd's 6820.
const RAFT_PORT_OFFSET: u16 = 13;

/// The default of `AccountingStoragePort`.
const STORAGE_PORT: u64 = 6819;

/// Keys that may not be zero.
const POSITIVE: [&str; 5] =
    ["HeartbeatInterval", "SnapshotEvery", "FenceTimeout", "MaxJobDataMB", "MaxUserJobDataMB"];

/// Default `RunDir`. On most systems a tmpfs, which lasts until reboot.
pub(crate) const RUN_DIR: &str = "/run/flurm";
/// Default of `EnergyCounters`.
pub(crate) const ENERGY_COUNTERS: &str = "/sys/class/powercap";

/// The value of `FenceProgram` by which a site states that `SuspendProgram` switches machines off.
const BY_SUSPEND: &str = "SuspendProgram";

/// FLURM's own settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FlurmConf {
    /// One for each `SlurmctldHost`, in their order, then the voters that only `Peer=` names.
    pub peers: Vec<Peer>,
    /// `DataDir`, where `%h` expands to the controller's name.
    pub data_dir_pattern: String,
    /// `ListenAddr`: addresses to listen on; empty for all.
    pub listen_addrs: Vec<String>,
    /// `SackSocket`: the socket that issues auth/slurm tokens; `None` for Slurm's default paths.
    pub sack_socket: Option<String>,
    /// `EnergyCounters`: the sysfs directory of the RAPL counters.
    pub energy_counters: String,
    /// `RunDir`: directory for node state that need not survive a reboot.
    pub run_dir: String,
    /// `HeartbeatInterval`: time between Raft heartbeats.
    pub heartbeat_interval: Span,
    /// `ElectionTimeoutMin`: minimum delay before a follower starts an election, after
    /// `ElectionTimeoutMax` has passed without a heartbeat.
    pub election_timeout_min: Span,
    /// `ElectionTimeoutMax`: the maximum of that delay, and the duration of the leader lease.
    pub election_timeout_max: Span,
    /// `GroupCommitDelay`: how long a commit may wait for others to share its disk sync.
    pub group_commit_delay: Span,
    /// `HoldTime`: how long a request waits for a leader before it is rejected.
    pub hold_time: Span,
    /// `SnapshotEvery`: log entries between two snapshots.
    pub snapshot_every: u64,
    /// `ExplainInQueue`: squeue shows a detailed explanation after Slurm's pending reason.
    pub explain_in_queue: bool,
    /// `Dashboard`: the controllers serve the web dashboard.
    pub dashboard: bool,
    /// `DashboardURL`: the dashboard's address in sign-in links.
    pub dashboard_url: Option<String>,
    /// `DashboardProxySecretFile`: proves that a request comes from the site's proxy.
    pub proxy_secret_file: Option<String>,
    /// The `IdleGpuPolicy` lines, in order.
    pub idle_gpu_policies: Vec<IdleGpuPolicy>,
    /// `LogFormat=json`: the daemons log JSON lines.
    pub log_json: bool,
    /// `Metrics`: like `MetricsType`, which Slurm's commands before 25.11 reject.
    pub metrics: bool,
    /// `FenceProgram`: makes sure that an unresponsive node runs nothing. See
    /// [`Self::fence_command`] and [`Self::power_down_fences`].
    pub fence_program: Option<String>,
    /// `FenceTimeout`: how long `FenceProgram` may run.
    pub fence_timeout: Span,
    /// `RequeueOnTimeout`: `SlurmdTimeout` alone counts as a fence, as in Slurm.
    pub requeue_on_timeout: bool,
    /// `TrustAccountingKey`: clients may sign with the key of `AccountingStoragePass`, as in Slurm.
    pub trust_accounting_key: bool,
    /// `MaxDependencyWork`: dependency conditions that one log entry evaluates.
    pub dependency_work_max: u64,
    /// `MaxJobDataMB`: budget for the scripts, environments and other data of all job records.
    pub job_data_max_mb: u64,
    /// `MaxUserJobDataMB`: the same budget for one user's job records.
    pub user_job_data_max_mb: u64,
    /// `AccountingStorage=embedded`: the controllers serve the slurmdbd protocol themselves.
    pub embedded_accounting: bool,
    /// `AccountingDir`, where `%h` expands to the controller's name; `None` for the data directory.
    pub accounting_dir_pattern: Option<String>,
    /// Warnings from parsing.
    pub warnings: Vec<Diagnostic>,
}

/// A controller's Raft identity and address.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Peer {
    /// Raft node ID, from 1. It is permanently tied to the controller's data, so set `Id`
    /// explicitly before reordering the `SlurmctldHost` lines.
    pub id: u64,
    /// Its name in `SlurmctldHost`.
    pub name: String,
    /// Hostname or address for Raft traffic.
    pub addr: String,
    /// Its Raft port.
    pub port: u16,
}

impl FlurmConf {
    /// The settings when there is no flurm.conf.
    pub fn without_file(conf: &Conf) -> Result<Self, Vec<Diagnostic>> {
        resolve(&Source::default(), "flurm.conf", conf, Report::default())
    }

    /// Reads flurm.conf at `path`, for the cluster that `conf` describes.
    pub fn parse(load: Loader<'_>, path: &str, conf: &Conf) -> Result<Self, Vec<Diagnostic>> {
        let mut report = Report::default();
        let source = source::read(table::FLURM, load, path, &mut report);
        resolve(&source, path, conf, report)
    }

    /// Returns the command to run for a lost node, if there is one.
    pub fn fence_command(&self) -> Option<&str> {
        self.fence_program.as_deref().filter(|value| !value.eq_ignore_ascii_case(BY_SUSPEND))
    }

    /// Whether the success of `SuspendProgram` counts as a fence. slurm.conf(5) lets that program
    /// leave the machine running, so the site must say so, or have waived fences altogether.
    pub fn power_down_fences(&self) -> bool {
        self.requeue_on_timeout || self.fence_program.is_some() && self.fence_command().is_none()
    }

    /// Returns the data directory of a controller.
    pub fn data_dir(&self, controller: &str) -> String {
        self.data_dir_pattern.replace("%h", controller)
    }
}

fn resolve(
    source: &Source,
    path: &str,
    conf: &Conf,
    mut report: Report,
) -> Result<FlurmConf, Vec<Diagnostic>> {
    let whole_file = Place { file: path.to_owned(), ..Place::default() };
    let place = |key: &str| source.last(key).map_or(&whole_file, |written| &written.place);
    let number = |key: &str| source.number(table::FLURM, key);
    let span = |key: &str| Span(number(key).unwrap_or(0));
    let text = |key: &str| source.last(key).map_or("", |written| written.value.text.as_str());

    let (heartbeat, least) = (span("HeartbeatInterval"), span("ElectionTimeoutMin"));
    let most = span("ElectionTimeoutMax");
    let rules = [
        (
            least.0 < heartbeat.0.saturating_mul(2),
            "ElectionTimeoutMin",
            "must be at least twice HeartbeatInterval",
        ),
        (most <= least, "ElectionTimeoutMax", "must be above ElectionTimeoutMin"),
        (number("RaftPort") == Some(0), "RaftPort", "must be a port from 1 to 65535"),
    ];
    let positive = POSITIVE.map(|key| (number(key) == Some(0), key, "must be above 0"));
    for (_, key, message) in positive.into_iter().chain(rules).filter(|(broken, ..)| *broken) {
        report.error(place(key), Some(key), message);
    }
    if span("HoldTime") >= conf.times.message_timeout {
        let text = "is not below MessageTimeout: clients time out before they get a reply";
        report.warning(place("HoldTime"), "HoldTime", text);
    }
    let port = raft_port(number("RaftPort"), conf, &whole_file, &mut report);
    let peers = peers(source, conf, port, &mut report);
    warn_of_pair(&peers, &whole_file, &mut report);
    let given = |key| Some(text(key).to_owned()).filter(|text| !text.is_empty());
    let flurm = FlurmConf {
        peers,
        data_dir_pattern: given("DataDir").unwrap_or_else(|| default_data_dir(conf)),
        listen_addrs: crate::syntax::fields::list(text("ListenAddr")),
        sack_socket: given("SackSocket"),
        energy_counters: given("EnergyCounters").unwrap_or_else(|| ENERGY_COUNTERS.to_owned()),
        run_dir: given("RunDir").unwrap_or_else(|| RUN_DIR.to_owned()),
        heartbeat_interval: heartbeat,
        election_timeout_min: least,
        election_timeout_max: most,
        group_commit_delay: span("GroupCommitDelay"),
        hold_time: span("HoldTime"),
        snapshot_every: number("SnapshotEvery").unwrap_or(1),
        explain_in_queue: number("ExplainInQueue") == Some(1),
        metrics: number("Metrics") == Some(1),
        log_json: number("LogFormat") == Some(1),
        dashboard: has_dashboard(source, conf, &whole_file, &mut report),
        dashboard_url: dashboard_url(source, &mut report),
        proxy_secret_file: proxy_secret_file(source, &mut report),
        idle_gpu_policies: idle_gpu_policy::resolve(source, conf, &mut report),
        fence_program: fence_program(source, conf, &mut report),
        fence_timeout: span("FenceTimeout"),
        requeue_on_timeout: number("RequeueOnTimeout") == Some(1),
        trust_accounting_key: number("TrustAccountingKey") == Some(1),
        dependency_work_max: number("MaxDependencyWork").unwrap_or(0),
        job_data_max_mb: number("MaxJobDataMB").unwrap_or(0),
        user_job_data_max_mb: number("MaxUserJobDataMB").unwrap_or(0),
        accounting_dir_pattern: given("AccountingDir"),
        embedded_accounting: is_embedded(source, conf, &mut report),
        warnings: Vec::new(),
    };
    Ok(FlurmConf { warnings: report.into_result()?, ..flurm })
}

fn dashboard_url(source: &Source, report: &mut Report) -> Option<String> {
    let rule = (&["http://", "https://"][..], "must begin with http:// or https://");
    dashboard_setting(source, "DashboardURL", rule, report)
}

fn proxy_secret_file(source: &Source, report: &mut Report) -> Option<String> {
    let rule = (&["/"][..], "must be an absolute path");
    dashboard_setting(source, "DashboardProxySecretFile", rule, report)
}

/// Reads a key of the dashboard whose value must begin with one of `prefixes`.
fn dashboard_setting(
    source: &Source,
    key: &'static str,
    (prefixes, error): (&[&str], &'static str),
    report: &mut Report,
) -> Option<String> {
    let written = source.last(key).filter(|written| !written.value.text.is_empty())?;
    if !prefixes.iter().any(|prefix| written.value.text.starts_with(prefix)) {
        report.error(&written.place, Some(key), error);
    } else if source.number(table::FLURM, "Dashboard") != Some(1) {
        report.warning(&written.place, key, "has no effect without Dashboard=yes");
    }
    Some(written.value.text.clone())
}

fn fence_program(source: &Source, conf: &Conf, report: &mut Report) -> Option<String> {
    const KEY: &str = "FenceProgram";
    let written = source.last(KEY)?;
    let lacks = |key| conf.text(key).trim().is_empty();
    if written.value.text.eq_ignore_ascii_case(BY_SUSPEND)
        && (lacks("SuspendProgram") || lacks("ResumeProgram"))
    {
        let text = "needs SuspendProgram and ResumeProgram in slurm.conf";
        report.error(&written.place, Some(KEY), text);
    }
    Some(written.value.text.clone()).filter(|text| !text.is_empty())
}

fn warn_of_pair(peers: &[Peer], place: &Place, report: &mut Report) {
    if peers.len() == 2 {
        let text = "with exactly two controllers the cluster stops when either fails; add a third \
                    voter to flurm.conf with `Peer=NAME Addr=ADDRESS`, or run one controller";
        report.warning(place, "Peer", text);
    }
}

fn default_data_dir(conf: &Conf) -> String {
    format!("{}/flurm-%h", conf.paths.state_save_location.trim_end_matches('/'))
}

fn is_embedded(source: &Source, conf: &Conf, report: &mut Report) -> bool {
    const KEY: &str = "AccountingStorage";
    let Some(written) = source.last(KEY) else {
        return false;
    };
    let embedded = written.value.number == Some(1);
    if embedded && !conf.text("AccountingStorageType").ends_with("slurmdbd") {
        let text = "needs AccountingStorageType=accounting_storage/slurmdbd in slurm.conf, which clients read";
        report.error(&written.place, Some(KEY), text);
    }
    let own = source.last("AccountingPort");
    let named =
        conf.number("AccountingStoragePort").filter(|port| *port != 0).unwrap_or(STORAGE_PORT);
    if let Some(own) = own.filter(|own| embedded && own.value.number != Some(named)) {
        let text = format!(
            "slurm.conf names another server, at port {named}; it is used instead of the embedded store"
        );
        report.warning(&own.place, "AccountingPort", text);
        return false;
    }
    embedded
}

/// The configured `RaftPort`, or its default.
fn raft_port(configured: Option<u64>, conf: &Conf, place: &Place, report: &mut Report) -> u16 {
    let port = configured.and_then(|port| u16::try_from(port).ok());
    port.or(conf.slurmctld_ports.first.checked_add(RAFT_PORT_OFFSET)).unwrap_or_else(|| {
        report.error(
            place,
            Some("RaftPort"),
            "must be set, because SlurmctldPort + 13 exceeds 65535",
        );
        0
    })
}

fn has_dashboard(source: &Source, conf: &Conf, file: &Place, report: &mut Report) -> bool {
    const KEY: &str = "Dashboard";
    let written = source.last(KEY);
    let Some(written) = written.filter(|written| written.value.number == Some(1)) else {
        if conf.slurmctld_parameters.has("dashboard_actions") {
            let text = "is off, so SlurmctldParameters=dashboard_actions has no effect";
            report.warning(written.map_or(file, |written| &written.place), KEY, text);
        }
        return false;
    };
    if !conf.auth_alt_types.iter().any(|name| name.rsplit('/').next() == Some("jwt")) {
        let text = "needs AuthAltTypes=auth/jwt in slurm.conf, because viewers sign in with a \
                    token from `scontrol token`";
        report.error(&written.place, Some(KEY), text);
    }
    true
}

fn peers(source: &Source, conf: &Conf, port: u16, report: &mut Report) -> Vec<Peer> {
    let of_controller = |(host, id): (&crate::ControllerHost, u64)| Peer {
        id,
        name: host.name.clone(),
        addr: host.addr.clone(),
        port,
    };
    let mut peers: Vec<Peer> = conf.controllers.iter().zip(1..).map(of_controller).collect();
    let none = BTreeMap::new();
    for record in source.records.iter().filter(|record| record.key == "Peer") {
        let fields = Fields::new(record, &none);
        let is_known = peers.iter().any(|peer| peer.name == record.name);
        if let Some(addr) = fields.some_text("Addr").filter(|_| !is_known) {
            let id = peers.len() as u64 + 1;
            peers.push(Peer { id, name: record.name.clone(), addr, port });
        }
        let Some(peer) = peers.iter_mut().find(|peer| peer.name == record.name) else {
            let names: Vec<&str> = conf.controllers.iter().map(|host| host.name.as_str()).collect();
            let text = format!(
                "{} is not a SlurmctldHost; expected one of {}, or Addr= for an additional voter",
                record.name,
                names.join(", ")
            );
            report.error(&record.place, Some("Peer"), text);
            continue;
        };
        peer.addr = fields.some_text("Addr").unwrap_or_else(|| peer.addr.clone());
        peer.port = fields.small("Port", peer.port);
        peer.id = fields.number("Id").unwrap_or(peer.id);
        if peer.port == 0 || peer.id == 0 {
            report.error(&record.place, Some("Peer"), "Port and Id must be above 0");
        }
    }
    let ids: BTreeSet<u64> = peers.iter().map(|peer| peer.id).collect();
    if ids.len() < peers.len() {
        let place = source.records.last().map(|record| record.place.clone()).unwrap_or_default();
        report.error(&place, Some("Peer"), "two controllers have the same Id");
    }
    peers
}
