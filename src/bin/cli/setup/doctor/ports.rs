//! Checks that each port is served by its daemon or free for it, and that this host reaches it.

use std::collections::BTreeMap;
use std::net::{Ipv4Addr, TcpListener};

use flurm_base::hostlist::compress;
use flurm_ctld::accounting::storage_port;
use flurm_host::admin::Endpoint;

use super::report::Section;
use super::site::{Kind, Site};
use super::survey::{Answer, Service, Survey};

/// Ports that one srun listens on for up to 48 nodes (slurm.conf(5), `SrunPortRange`).
const SRUN_PORTS: usize = 5;
/// Concurrent sruns on one host below which the range is reported.
const SRUNS_WANTED: usize = 20;

/// A port's verdict, by which ports are grouped.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum State {
    Served,
    Stopped,
    Unreachable(String),
    /// Another program listens.
    Taken,
    Slurmd,
    Silent,
}

pub(super) fn check(site: &Site, survey: &Survey, out: &mut Section<'_>) {
    let mut groups: BTreeMap<(&str, State), Vec<&Endpoint>> = BTreeMap::new();
    for (daemon, answer) in &survey.daemons {
        let program = daemon.kind.program();
        let state = match answer {
            Answer::Daemon { info, .. } if info.build.program != program => State::Taken,
            other => state(other),
        };
        groups.entry((program, state)).or_default().push(&daemon.endpoint);
    }
    for (service, endpoint, answer) in &survey.services {
        let is_owner_stopped = survey.daemons.iter().any(|(daemon, answer)| {
            let owner = &daemon.endpoint;
            let is_same = owner.name == endpoint.name || owner.host == endpoint.host;
            daemon.kind == Kind::Controller && is_same && *answer == Answer::Closed
        });
        let (label, is_ours) = match service {
            Service::Raft => ("Raft", true),
            Service::Accounting => ("accounting", site.flurm.embedded_accounting),
        };
        let is_taken = is_ours && is_owner_stopped && *answer == Answer::Open;
        let state = if is_taken { State::Taken } else { state(answer) };
        groups.entry((label, state)).or_default().push(endpoint);
    }
    for ((label, state), endpoints) in &groups {
        describe(site, survey, label, state, endpoints, out);
    }
    if survey.unasked > 0 {
        let message = format!("{} daemons were not asked: others took too long", survey.unasked);
        out.warn(message, "resolve the other findings, and run this again");
    }
    check_srun_ports(site, out);
}

fn state(answer: &Answer) -> State {
    match answer {
        Answer::Daemon { .. } | Answer::Refused(_) | Answer::Open => State::Served,
        Answer::Closed => State::Stopped,
        Answer::Unreachable(cause) => State::Unreachable(cause.clone()),
        Answer::Foreign => State::Taken,
        Answer::Slurmd => State::Slurmd,
        Answer::Silent => State::Silent,
    }
}

fn describe(
    site: &Site,
    survey: &Survey,
    label: &str,
    state: &State,
    endpoints: &[&Endpoint],
    out: &mut Section<'_>,
) {
    let hosts = compress(endpoints.iter().map(|endpoint| endpoint.name.as_str()));
    let mut numbers: Vec<String> = endpoints.iter().map(|it| it.port.to_string()).collect();
    numbers.dedup();
    let numbers = compress(numbers.iter().map(String::as_str));
    let port = format!("{label} port {numbers} on {hosts}");
    let is_node = label == Kind::Node.program();
    let find = "find the process there with `ss -ltnp`, and stop it or configure another port";
    match state {
        State::Served => out.ok(format!("{port} is reachable")),
        State::Stopped if !survey.is_running() => out.ok(format!("{port} is free")),
        State::Stopped => {
            let message = format!("{port} refuses connections");
            let remedy = "start the daemon there; if it runs, check its log and the firewall";
            if is_node { out.warn(message, remedy) } else { out.fail(message, remedy) }
        }
        State::Unreachable(cause) => {
            let message = format!("{port} is unreachable: {cause}");
            let remedy = "check that the host is up, and the network and firewalls in between";
            // Such nodes are switched off while they are idle.
            let may_be_off = is_node && !site.conf.text("SuspendProgram").is_empty();
            if may_be_off { out.warn(message, remedy) } else { out.fail(message, remedy) }
        }
        State::Slurmd => out.warn(
            format!("{port} is served by slurmd"),
            "none is needed; to convert the node, see docs/guide/mixed-clusters.md",
        ),
        State::Taken if is_node && survey.is_running() => out.warn(
            format!("{port} is served by another program"),
            format!("unless it is a slurmd that awaits conversion, {find}"),
        ),
        State::Taken => out.fail(format!("{port} is taken by another program"), find),
        State::Silent => out.fail(
            format!("{port} accepts connections, but does not reply"),
            format!("restart the daemon if it is frozen; otherwise {find}"),
        ),
    }
}

fn check_srun_ports(site: &Site, out: &mut Section<'_>) {
    let text = site.conf.text("SrunPortRange");
    let (first, last) = text.split_once('-').unwrap_or((text, text));
    let (Ok(first), Ok(last)) = (first.parse::<u16>(), last.parse::<u16>()) else {
        return out
            .ok("SrunPortRange is not set, so nodes and controllers must reach any port here");
    };
    let daemons = site.daemons.iter().map(|daemon| daemon.endpoint.port);
    let peers = site.flurm.peers.iter().map(|peer| peer.port);
    let mut ports = daemons.chain(peers).chain([storage_port(&site.conf)]);
    if let Some(port) = ports.find(|port| (first..=last).contains(port)) {
        let message = format!("SrunPortRange={text} includes port {port} of a daemon");
        return out.fail(message, "move the range, for example to 61000-64999");
    }
    // Bound to loopback and only briefly, because a port that srun holds conflicts on any address.
    let is_free = |port: &u16| TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok();
    let free = (first..=last).filter(is_free).take(SRUN_PORTS * SRUNS_WANTED).count();
    let message =
        format!("SrunPortRange={text} has {free} free ports, and an srun needs {SRUN_PORTS}");
    match free / SRUN_PORTS {
        0 => out.fail(message, "widen the range"),
        SRUNS_WANTED => out.ok(format!("SrunPortRange={text} has free ports")),
        _ => out.warn(message, "widen the range"),
    }
}
