//! The HTTP endpoints of a test cluster's daemons.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;

use flurm_tests::accounting::DBD;
use flurm_tests::http::{self, Response};
use flurm_tests::{Cluster, eventually};

/// A daemon's port.
#[derive(Clone, Copy, Debug)]
pub(super) struct Target(pub(super) SocketAddr);

impl Target {
    /// `name` is that of a controller or a node, or [`DBD`].
    pub(super) fn of(cluster: &Cluster, name: &str) -> Self {
        let port = match name.strip_prefix('n') {
            Some(number) => first_node_port(cluster) + number.parse::<u16>().expect("a node") - 1,
            None if name == DBD => cluster.accounting_port(),
            None => return Self(http::controller(cluster, name)),
        };
        Self((Ipv4Addr::LOCALHOST, port).into())
    }

    pub(super) fn get(self, path: &str, token: Option<&str>) -> Response {
        let headers = Vec::from_iter(token.map(|token| ("X-SLURM-USER-TOKEN", token)));
        eventually("the daemon answers HTTP", || http::get_at(self.0, path, &headers))
    }

    pub(super) fn status(self, path: &str) -> u16 {
        self.get(path, None).head.status
    }

    #[track_caller]
    pub(super) fn wait_status(self, path: &str, expected: u16) {
        eventually(&format!("{path} at {} answers {expected}", self.0), || {
            let status = self.status(path);
            (status == expected).then_some(()).ok_or(status)
        });
    }

    pub(super) fn scrape(self) -> Scrape {
        Scrape(self.get("/metrics/flurm", None).ok())
    }

    /// Waits until the value of `series` satisfies `condition`.
    #[track_caller]
    pub(super) fn wait_for(self, series: &str, condition: impl Fn(f64) -> bool) {
        eventually(&format!("{series} at {} has the expected value", self.0), || {
            let value = self.scrape().find(series);
            value.filter(|value| condition(*value)).ok_or(value)
        });
    }
}

fn first_node_port(cluster: &Cluster) -> u16 {
    let conf = fs::read_to_string(cluster.slurm_conf()).expect("read slurm.conf");
    let ports = conf.split_whitespace().find_map(|word| word.strip_prefix("Port="));
    let mut numbers = ports.expect("the nodes have ports").split(['[', '-']);
    numbers.find_map(|number| number.parse().ok()).expect("a port")
}

/// The text of one scrape.
pub(super) struct Scrape(pub(super) String);

impl Scrape {
    /// The value of a series, which is written with its labels.
    pub(super) fn find(&self, series: &str) -> Option<f64> {
        self.0.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok())
    }

    #[track_caller]
    pub(super) fn value(&self, series: &str) -> f64 {
        self.find(series).unwrap_or_else(|| panic!("no {series} in\n{}", self.0))
    }

    /// The type of each metric, by name.
    pub(super) fn types(&self) -> BTreeMap<String, String> {
        let types = self.0.lines().filter_map(|line| line.strip_prefix("# TYPE ")?.split_once(' '));
        types.map(|(name, kind)| (name.to_owned(), kind.to_owned())).collect()
    }

    pub(super) fn label_names(&self) -> BTreeSet<&str> {
        let sets = self.0.lines().filter_map(|line| Some(line.split_once('{')?.1));
        let labels = sets.flat_map(|set| set.split(','));
        labels.filter_map(|label| Some(label.split_once('=')?.0)).collect()
    }
}

/// Adds a line to a configuration file.
pub(super) fn append(path: &Path, line: &str) {
    let text = fs::read_to_string(path).expect("read a configuration file");
    fs::write(path, format!("{text}{line}\n")).expect("write a configuration file");
}
