//! The host lists on the command line of `flurm init`.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv6Addr};

use flurm_base::Hostlist;

use super::error::InitError;

/// Distinct hosts in the given order; at least one.
#[derive(Debug)]
pub(super) struct Hosts {
    /// Short host names, which is what the daemons compare.
    names: Vec<String>,
    /// As many addresses or host names to connect to.
    addrs: Vec<String>,
}

impl Hosts {
    /// Parses the values of `--KINDs` and `--KIND-addrs`. A qualified name is also the address.
    pub(super) fn parse(kind: &str, names: &str, addrs: Option<&str>) -> Result<Self, InitError> {
        let (names_option, addrs_option) = (format!("--{kind}s"), format!("--{kind}-addrs"));
        let given = expand(&names_option, names)?;
        if let Some(address) = given.iter().find(|name| name.parse::<IpAddr>().is_ok()) {
            return Err(InitError::AddressAsName {
                names_option: names_option.clone(),
                address: address.clone(),
                addrs_option: addrs_option.clone(),
            });
        }
        let short = |name: &String| name.split('.').next().unwrap_or(name).to_owned();
        let names: Vec<String> = given.iter().map(short).collect();
        let addrs = addrs.map_or(Ok(given), |addrs| expand(&addrs_option, addrs))?;
        if addrs.len() != names.len() {
            let (addrs, names) = (addrs.len(), names.len());
            return Err(InitError::CountMismatch {
                addrs_option: addrs_option.clone(),
                addrs,
                names_option: names_option.clone(),
                names,
            });
        }
        for (option, list) in [(&names_option, &names), (&addrs_option, &addrs)] {
            let mut seen = BTreeSet::new();
            if let Some(twice) = list.iter().find(|one| !seen.insert(*one)) {
                return Err(InitError::Duplicate { option: option.clone(), host: twice.clone() });
            }
        }
        Ok(Self { names, addrs })
    }

    pub(super) fn len(&self) -> usize {
        self.names.len()
    }

    /// Each name with its address.
    pub(super) fn iter(&self) -> impl Iterator<Item = (&String, &String)> {
        self.names.iter().zip(&self.addrs)
    }

    /// The names as a hostlist expression.
    pub(super) fn names(&self) -> String {
        expression(&self.names)
    }

    /// The addresses as a hostlist expression; `None` if they are the names.
    pub(super) fn addrs(&self) -> Option<String> {
        (self.addrs != self.names).then(|| expression(&self.addrs))
    }

    pub(super) fn has_ipv6(&self) -> bool {
        self.addrs.iter().any(|addr| addr.parse::<Ipv6Addr>().is_ok())
    }
}

/// Compresses without sorting, because `NodeAddr` pairs up with `NodeName` by position.
fn expression(hosts: &[String]) -> String {
    let mut list = Hostlist::new();
    let fits = hosts.iter().all(|host| !host.contains(':') && list.push_host(host).is_ok());
    if fits { list.to_string() } else { hosts.join(",") }
}

fn expand(option: &str, expression: &str) -> Result<Vec<String>, InitError> {
    let list = Hostlist::parse(expression)
        .map_err(|source| InitError::Hostlist { option: option.to_owned(), source })?;
    let hosts: Vec<String> = list.iter().collect();
    let is_valid = |host: &String| {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        let is_keyword = ["ALL", "DEFAULT"].iter().any(|word| host.eq_ignore_ascii_case(word));
        let is_name = host.starts_with(|c: char| c.is_ascii_alphanumeric()) && !is_keyword;
        is_name && host.chars().all(is_plain) || host.parse::<IpAddr>().is_ok()
    };
    match hosts.iter().find(|host| !is_valid(host)) {
        Some(host) => Err(InitError::HostName { option: option.to_owned(), host: host.clone() }),
        None if hosts.is_empty() => Err(InitError::NoHosts(option.to_owned())),
        None => Ok(hosts),
    }
}
