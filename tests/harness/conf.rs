//! The `slurm.conf` of a test cluster, shared by FLURM and Debian's Slurm.

use std::path::Path;

use crate::accounting::{self, Accounting};
use crate::client::Release;
use crate::cluster::Daemons;
use crate::munge;

/// Size and configuration of a cluster.
#[derive(Clone, Debug)]
pub struct ClusterSpec {
    /// The implementation whose daemons run.
    pub daemons: Daemons,
    /// Number of controllers, 1 to 5. Real Slurm gets one.
    pub controllers: u16,
    /// Number of nodes, named `n1`, `n2`, …
    pub nodes: u16,
    /// CPUs of each node.
    pub cpus: u16,
    /// Memory of each node, MiB.
    pub memory_mib: u32,
    /// Additional slurm.conf lines, placed before the node definitions.
    pub lines: Vec<String>,
    /// Additional `PartitionName=` lines.
    pub partitions: Vec<String>,
    /// Whether to use auth/slurm instead of MUNGE.
    pub auth_slurm: bool,
    /// Whether to reserve a `SrunPortRange` while this process runs.
    pub reserves_srun_ports: bool,
    /// Whether clients wait a minute for a reply. A loaded machine slows a debug build 30-fold.
    pub has_long_timeout: bool,
    /// Additional parameters of the `NodeName=` line.
    pub node_words: String,
}

impl ClusterSpec {
    /// One controller and two nodes of four CPUs, for tests that do not involve failover.
    ///
    /// `FLURM_AGAINST=slurm` selects Debian's Slurm 26.05 instead, to verify that a test describes
    /// Slurm's behaviour; `slurm-22.05` and `slurm-24.11` select those releases.
    pub fn small() -> Self {
        let flurm = Self {
            daemons: Daemons::Flurm,
            controllers: 1,
            nodes: 2,
            cpus: 4,
            memory_mib: 4000,
            lines: Vec::new(),
            partitions: Vec::new(),
            auth_slurm: false,
            reserves_srun_ports: true,
            has_long_timeout: true,
            node_words: String::new(),
        };
        if against_slurm() { flurm.real() } else { flurm }
    }

    /// Like [`ClusterSpec::small`], with three controllers.
    pub fn replicated() -> Self {
        Self::small().controllers(3)
    }

    /// Keeps Slurm's default `MessageTimeout`, as a site does.
    pub fn default_timeout(self) -> Self {
        Self { has_long_timeout: false, ..self }
    }

    /// Sets the number of controllers.
    pub fn controllers(mut self, count: u16) -> Self {
        self.controllers = if self.daemons.release().is_some() { 1 } else { count };
        self
    }

    /// Sets the number of nodes.
    pub fn nodes(mut self, count: u16) -> Self {
        self.nodes = count;
        self
    }

    /// Sets the CPUs per node.
    pub fn cpus(mut self, count: u16) -> Self {
        self.cpus = count;
        self
    }

    /// Sets the memory per node, in MiB.
    pub fn memory(mut self, mib: u32) -> Self {
        self.memory_mib = mib;
        self
    }

    /// Adds a slurm.conf line, replacing the default line with the same key. `FOLDER` expands to
    /// the cluster's directory.
    pub fn line(mut self, line: impl Into<String>) -> Self {
        self.lines.push(line.into());
        self
    }

    /// Sets additional node parameters, such as `Gres=gpu:2`.
    pub fn node_words(mut self, words: &str) -> Self {
        self.node_words = format!(" {words}");
        self
    }

    /// Adds a `PartitionName=` line.
    pub fn partition(mut self, line: impl Into<String>) -> Self {
        self.partitions.push(line.into());
        self
    }

    /// Uses auth/slurm instead of MUNGE. Clients are then at least 24.11: 22.05 lacks the plugin.
    pub fn auth_slurm(mut self) -> Self {
        self.auth_slurm = true;
        self.line("AuthType=auth/slurm").line("CredType=auth/slurm").line("AuthInfo=ttl=60")
    }

    /// Selects the accounting storage. The default is [`Accounting::None`].
    pub fn accounting(mut self, kind: Accounting) -> Self {
        self.lines.retain(|line| !line.starts_with(accounting::MARKER));
        self.line(format!("{}{}", accounting::MARKER, kind.name()))
    }

    /// The accounting storage that the cluster will run.
    pub fn storage(&self) -> Accounting {
        Accounting::recorded(self.lines.iter().map(String::as_str), self.daemons)
    }

    /// Uses Debian's slurmctld and slurmd, of the release [`slurm_release`].
    pub fn real(self) -> Self {
        self.real_of(slurm_release())
    }

    /// Uses slurmctld and slurmd of the given release.
    pub fn real_of(mut self, release: Release) -> Self {
        self.daemons = Daemons::Slurm(release);
        self.controllers = 1;
        self
    }
}

/// Whether the tests run against Slurm instead of FLURM (`FLURM_AGAINST`).
pub fn against_slurm() -> bool {
    std::env::var("FLURM_AGAINST").is_ok_and(|value| value.starts_with("slurm"))
}

/// The Slurm release under test. Clients use it too, because Slurm rejects newer clients.
pub fn slurm_release() -> Release {
    let requested = std::env::var("FLURM_AGAINST").unwrap_or_default();
    let number = requested.trim_start_matches("slurm").trim_start_matches('-');
    let known = Release::ALL.into_iter().find(|release| release.number() == number);
    assert!(known.is_some() || number.is_empty(), "FLURM_AGAINST={requested}: no such release");
    known.unwrap_or_else(crate::selection::default_release)
}

/// Name and address of a controller, numbered from 1.
pub fn controller(daemons: Daemons, number: u16) -> (String, String) {
    assert!((1..=5).contains(&number), "controllers are numbered from 1 to 5");
    let name = match daemons {
        Daemons::Flurm => format!("c{number}"),
        // slurmctld identifies its `SlurmctldHost` entry by the host name.
        Daemons::Slurm(_) => hostname(),
    };
    (name, format!("127.0.0.{number}"))
}

/// The short host name.
pub fn hostname() -> String {
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname").expect("read the host name");
    name.trim().split('.').next().unwrap_or_default().to_owned()
}

/// The start of a slurm.conf comment with the number of the first node, if that is not 1.
pub(crate) const FIRST_NODE: &str = "# FirstNode=";

/// The number of the first node of a configuration.
pub(crate) fn first_node<'a>(mut lines: impl Iterator<Item = &'a str>) -> u16 {
    lines.find_map(|line| line.strip_prefix(FIRST_NODE)?.parse().ok()).unwrap_or(1)
}

/// `n1`, or `n[1-9]`.
fn range(prefix: &str, first: u16, count: u16) -> String {
    match count {
        1 => format!("{prefix}{first}"),
        _ => format!("{prefix}[{first}-{}]", first + count - 1),
    }
}

/// The key of a configuration line.
pub(crate) fn key(line: &str) -> &str {
    line.split('=').next().unwrap_or_default()
}

/// The text of `slurm.conf`.
pub fn slurm_conf(shape: &ClusterSpec, dir: &Path, controller_port: u16, node_port: u16) -> String {
    let own: Vec<&str> = shape.lines.iter().map(|line| key(line)).collect();
    let mut lines = default_lines(shape, dir, controller_port);
    lines.retain(|line| !own.contains(&key(line)));
    let dir_name = dir.display().to_string();
    lines.extend(shape.lines.iter().map(|line| line.replace("FOLDER", &dir_name)));
    lines.push(format!(
        "NodeName={} NodeHostname={} NodeAddr=127.0.0.1 Port={} CPUs={} RealMemory={}{}",
        range("n", first_node(shape.lines.iter().map(String::as_str)), shape.nodes),
        hostname(),
        range("", node_port, shape.nodes),
        shape.cpus,
        shape.memory_mib,
        shape.node_words,
    ));
    lines.push("PartitionName=main Nodes=ALL Default=YES MaxTime=INFINITE State=UP".to_owned());
    lines.extend(shape.partitions.iter().cloned());
    lines.join("\n") + "\n"
}

/// Default lines, which [`ClusterSpec::line`] can override.
fn default_lines(shape: &ClusterSpec, dir: &Path, controller_port: u16) -> Vec<String> {
    let controllers = (1..=shape.controllers).map(|number| controller(shape.daemons, number));
    let mut lines: Vec<String> =
        controllers.map(|(name, address)| format!("SlurmctldHost={name}({address})")).collect();
    let socket = munge::socket(&dir.join("munge"));
    let dir = dir.display();
    lines.extend([
        "ClusterName=try".to_owned(),
        format!("SlurmctldPort={controller_port}"),
        "SlurmUser=root".to_owned(),
        "AuthType=auth/munge".to_owned(),
        "CredType=cred/munge".to_owned(),
        format!("AuthInfo=socket={}", socket.display()),
        format!("StateSaveLocation={dir}/state"),
        format!("SlurmdSpoolDir={dir}/spool/%n"),
        format!("SlurmctldPidFile={dir}/slurmctld.pid"),
        format!("SlurmdPidFile={dir}/slurmd-%n.pid"),
        "ProctrackType=proctrack/linuxproc".to_owned(),
        "TaskPlugin=task/none".to_owned(),
        "JobAcctGatherType=jobacct_gather/none".to_owned(),
        "SelectType=select/cons_tres".to_owned(),
        "SelectTypeParameters=CR_CPU_Memory".to_owned(),
        "DefMemPerCPU=100".to_owned(),
        "ReturnToService=2".to_owned(),
        "SlurmdParameters=config_overrides".to_owned(),
        "CommunicationParameters=NoInAddrAny,NoCtldInAddrAny".to_owned(),
        "MpiDefault=none".to_owned(),
        "KillWait=3".to_owned(),
    ]);
    lines.extend(shape.has_long_timeout.then(|| "MessageTimeout=60".to_owned()));
    lines
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_node_has_no_brackets_and_several_have() {
        let dir = Path::new("/f");
        let one = slurm_conf(&ClusterSpec::replicated().nodes(1), dir, 21_500, 17_001);
        assert!(one.contains("NodeName=n1 ") && one.contains(" Port=17001 "), "{one}");
        let many = slurm_conf(&ClusterSpec::replicated().nodes(9), dir, 21_500, 17_001);
        assert!(many.contains("NodeName=n[1-9] ") && many.contains(" Port=[17001-17009] "));
        assert!(many.contains("SlurmctldHost=c3(127.0.0.3)\n"));
    }
}
