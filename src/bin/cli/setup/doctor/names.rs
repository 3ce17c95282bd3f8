//! Checks that the configured hosts resolve, to addresses that other hosts can use.

use std::collections::BTreeMap;
use std::net::IpAddr;

use flurm_base::hostlist::compress;

use super::report::Section;
use super::site::{Daemon, Site, is_own_address};

pub(super) fn check(site: &Site, out: &mut Section<'_>) {
    let mut unresolved: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for (host, found) in &site.addresses {
        if let Err(cause) = found {
            unresolved.entry(cause.to_string()).or_default().push(host);
        }
    }
    for (cause, hosts) in unresolved {
        out.fail(
            format!("could not resolve {}: {cause}", compress(hosts)),
            "add them to DNS or /etc/hosts, or set NodeAddr= and SlurmctldHost=name(address)",
        );
    }
    let is_late = |it: &&Daemon| !site.addresses.contains_key(&it.endpoint.host);
    match site.daemons.iter().filter(is_late).count() {
        0 => {}
        count => out.fail(
            format!("the name service was too slow to resolve {count} hosts"),
            "check the servers in /etc/resolv.conf, or list the hosts in /etc/hosts",
        ),
    }
    let address = |daemon: &Daemon| site.address(&daemon.endpoint.host);
    let is_distributed = site.daemons.iter().any(|daemon| !daemon.is_local);
    let mut owners: BTreeMap<(IpAddr, u16), &str> = BTreeMap::new();
    for (daemon, ip) in site.daemons.iter().filter_map(|it| Some((it, address(it)?))) {
        let (name, host) = (&daemon.endpoint.name, &daemon.endpoint.host);
        if ip.is_loopback() && is_distributed {
            report_loopback(daemon, ip, out);
        } else if daemon.is_local && !is_own_address(ip) {
            out.warn(
                format!("{name} is this host, but no interface has its address {ip}"),
                format!("correct the address of {host}, unless NAT translates it"),
            );
        } else if let Some(other) = owners.insert((ip, daemon.endpoint.port), name) {
            out.fail(
                format!("{other} and {name} have the same address {ip} and port"),
                "correct DNS or /etc/hosts, or give them different ports",
            );
        }
    }
    out.otherwise_ok(format!("{} host name(s) and address(es) are usable", site.addresses.len()));
}

fn report_loopback(daemon: &Daemon, ip: IpAddr, out: &mut Section<'_>) {
    let (name, host) = (&daemon.endpoint.name, &daemon.endpoint.host);
    if host == "localhost" || host.parse::<IpAddr>().is_ok() {
        let message =
            format!("{name} has the loopback address {host}, which other hosts cannot use");
        return out.fail(message, "put its network address in slurm.conf");
    }
    let message = format!("{host} resolves to the loopback address {ip}");
    let remedy = format!("in /etc/hosts, give {host} its network address instead of {ip}");
    match daemon.is_local {
        true => out.warn(format!("{message}, which srun and MPI may pass to other hosts"), remedy),
        false => out.fail(format!("{message}, but is another host"), remedy),
    }
}
