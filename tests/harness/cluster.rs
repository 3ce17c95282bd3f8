//! A complete cluster in one directory: munged, controllers and node daemons.

use std::fs;
use std::io::Write as _;
use std::net::IpAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use crate::accounting::{self, Accounting, DATABASE};
use crate::client::{self, Client, Release};
use crate::conf::{self, ClusterSpec};
use crate::database::Server;
use crate::process::{self, Daemon};
use crate::selection::stable_hash;
use crate::wait::{PATIENCE, eventually, eventually_within};
use crate::{mixed, munge, ports};

/// The implementation whose daemons run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Daemons {
    /// FLURM's, from `FLURM_BIN_DIR` or `target/release`.
    Flurm,
    /// Debian's slurmctld and slurmd of a release.
    Slurm(Release),
}

impl Daemons {
    /// The Slurm release; `None` for FLURM.
    pub fn release(self) -> Option<Release> {
        match self {
            Self::Flurm => None,
            Self::Slurm(release) => Some(release),
        }
    }
}

/// A shell command after which a configless node does not replace the machine's `/run/slurm/conf`.
pub const OWN_RUN_SLURM: &str = "mkdir -p /run/slurm && mount -t tmpfs -o mode=755 none /run/slurm";
/// The key of clusters with auth/slurm.
pub const SLURM_KEY: &[u8] = b"the key of a test cluster, which keeps no secret";
/// Number of lines of each log that a failed test prints.
const LOG_TAIL: usize = 60;
/// Ports reserved from `SlurmctldPort` upwards; the Raft port is at offset 13.
const CONTROLLER_PORTS: u16 = 14;
/// Marker written to a daemon's log at each start.
const STARTED: &str = "=== started";
/// Grace period between SIGTERM and SIGKILL at teardown.
const STOP_MAX: Duration = Duration::from_secs(10);

/// A running cluster. Dropping it kills all its processes and removes its directory. The directory
/// is kept if the test failed or `FLURM_KEEP` is set.
#[derive(Debug)]
pub struct Cluster {
    /// Directory with the cluster's configuration, state and logs.
    pub folder: PathBuf,
    /// Number of controllers.
    pub controllers: u16,
    /// Number of nodes.
    pub nodes: u16,
    first_node: u16,
    daemons: Daemons,
    accounting: Accounting,
    auth_slurm: bool,
    keep_running: bool,
    _ports: Vec<ports::Held>,
}

impl Cluster {
    /// Starts a cluster in a new temporary directory and waits until its nodes are idle.
    pub fn start(shape: &ClusterSpec) -> Self {
        Self::prepared(shape, |_| {})
    }

    /// Like [`Cluster::start`], but first lets `prepare` add files to the cluster's directory.
    pub fn prepared(shape: &ClusterSpec, prepare: impl FnOnce(&Path)) -> Self {
        let cluster = Self::lay_out(shape, &temporary_dir());
        prepare(&cluster.folder);
        cluster.start_all();
        cluster.wait_idle();
        cluster
    }

    /// Writes the configuration and starts munged, but no other daemon.
    pub fn lay_out(shape: &ClusterSpec, dir: &Path) -> Self {
        let cluster = Self::write_files(shape, dir);
        if shape.auth_slurm {
            cluster.lay_out_auth_slurm();
        } else {
            cluster.write_pid_file("munged", &munge::start(&dir.join("munge")));
        }
        cluster
    }

    /// Reserves the ports and writes the configuration, except for the keys.
    pub(crate) fn write_files(shape: &ClusterSpec, dir: &Path) -> Self {
        let controller_port = ports::hold(ports::CONTROLLERS, CONTROLLER_PORTS);
        let node_port = ports::hold(ports::NODES, shape.nodes);
        let accounting = shape.storage();
        let storage_port = (accounting != Accounting::None).then(|| ports::hold(ports::STORAGE, 2));
        let dbd_port = storage_port.as_ref().map(|held| held.first);
        let shape = &dbd_port
            .map_or_else(|| shape.clone(), |port| accounting::configured(shape, dir, port));
        for part in ["", "state", "spool", "log", "pid", "work"] {
            fs::create_dir_all(dir.join(part)).expect("make the cluster's directory");
        }
        open(dir, 0o755);
        open(&dir.join("work"), 0o1777);
        let mut text = conf::slurm_conf(shape, dir, controller_port.first, node_port.first);
        let (srun_slot, srun_ports) =
            shape.reserves_srun_ports.then(ports::hold_srun_range).unzip();
        text.extend(srun_ports.map(|it| format!("SrunPortRange={}-{}\n", it.start(), it.end())));
        let first_node = conf::first_node(text.lines());
        fs::write(dir.join("slurm.conf"), text).expect("write slurm.conf");
        mixed::write_cgroup_conf(dir, shape.daemons);
        for node in first_node..first_node + shape.nodes {
            fs::create_dir_all(dir.join(format!("spool/n{node}"))).expect("make a spool");
        }
        let cluster = Self {
            folder: dir.to_owned(),
            controllers: shape.controllers,
            nodes: shape.nodes,
            first_node,
            daemons: shape.daemons,
            accounting,
            auth_slurm: shape.auth_slurm,
            keep_running: false,
            _ports: [controller_port, node_port]
                .into_iter()
                .chain(storage_port)
                .chain(srun_slot)
                .collect(),
        };
        if let Some(port) = dbd_port {
            cluster.lay_out_storage(port + 1);
        }
        fs::write(dir.join("flurm.conf"), cluster.flurm_conf()).expect("write flurm.conf");
        cluster
    }

    /// Attaches to a cluster that another process started in `dir`. Dropping it leaves it
    /// running.
    pub fn adopt(dir: &Path) -> Result<Self, String> {
        let text = fs::read_to_string(dir.join("slurm.conf"))
            .map_err(|e| format!("no cluster in {}: {e}", dir.display()))?;
        let count = |prefix: &str| {
            let names = fs::read_dir(dir.join("pid")).into_iter().flatten().flatten();
            names.filter(|entry| numbered(&entry.file_name().to_string_lossy(), prefix)).count()
        };
        let flurm = text.contains("SlurmctldHost=c1(");
        let daemons = if flurm { Daemons::Flurm } else { Daemons::Slurm(conf::slurm_release()) };
        Ok(Self {
            folder: dir.to_owned(),
            controllers: u16::try_from(count("c")).unwrap_or(u16::MAX),
            nodes: u16::try_from(count("n")).unwrap_or(u16::MAX),
            first_node: conf::first_node(text.lines()),
            daemons,
            accounting: Accounting::recorded(text.lines(), daemons),
            auth_slurm: text.contains("AuthType=auth/slurm"),
            keep_running: true,
            _ports: Vec::new(),
        })
    }

    /// Leaves the cluster running when this value is dropped.
    pub fn leave_running(&mut self) {
        self.keep_running = true;
    }

    /// Its accounting storage.
    pub fn accounting(&self) -> Accounting {
        self.accounting
    }

    /// Path of its `slurm.conf`.
    pub fn slurm_conf(&self) -> PathBuf {
        self.folder.join("slurm.conf")
    }

    /// The world-writable working directory of clients and jobs.
    pub fn work(&self) -> PathBuf {
        self.folder.join("work")
    }

    /// A root client: 24.11 with auth/slurm, the release of Slurm's daemons if any runs, 26.05
    /// with `MetricsType`, and otherwise 22.05.
    pub fn client(&self) -> Client {
        let client = Client::new(&self.slurm_conf(), &self.work());
        let text = fs::read_to_string(self.slurm_conf()).unwrap_or_default();
        // Older clients refuse a file with that key.
        let has_metrics = text.lines().any(|line| conf::key(line) == "MetricsType");
        let client = if has_metrics { client.release(Release::V26_05) } else { client };
        match (self.auth_slurm, self.oldest_selected().map_or(self.daemons, Daemons::Slurm)) {
            (true, daemons) => {
                let release = daemons.release().unwrap_or(client.of_release()).max(Release::V24_11);
                client.release(release).sack_at_default(&self.sack_folder())
            }
            (false, Daemons::Slurm(release)) => client.release(release),
            (false, Daemons::Flurm) => match self.accounting {
                Accounting::Slurmdbd(release) => client.release(release),
                _ => client,
            },
        }
    }

    /// Directory of the SACK socket, which issues auth/slurm tokens.
    pub fn sack_folder(&self) -> PathBuf {
        self.folder.join("sack")
    }

    /// `RunDir` of the node daemons: on tmpfs, like `/run`, and unique to the cluster's full path.
    pub fn run_dir(&self) -> PathBuf {
        let path = fs::canonicalize(&self.folder).unwrap_or_else(|_| self.folder.clone());
        let hash = stable_hash(path.as_os_str().as_encoded_bytes());
        Path::new("/dev/shm").join(format!("flurm-of-{hash:016x}"))
    }

    /// The flurm.conf lines that every cluster needs.
    pub fn flurm_conf(&self) -> String {
        let embedded = self.accounting == Accounting::Embedded;
        let storage =
            || format!("AccountingStorage=embedded\nAccountingPort={}\n", self.accounting_port());
        let storage = if embedded { storage() } else { String::new() };
        format!("RunDir={}\n{storage}", self.run_dir().display())
    }

    /// Writes the auth/slurm key and configures a private SACK socket, as clusters share the host.
    fn lay_out_auth_slurm(&self) {
        let sack = self.sack_folder();
        fs::create_dir_all(&sack).expect("create the SACK directory");
        open(&sack, 0o755);
        let key = self.folder.join("slurm.key");
        fs::write(&key, SLURM_KEY).expect("write a key");
        open(&key, 0o600);
        let line = format!("SackSocket={}\n", sack.join("sack.socket").display());
        let text = self.flurm_conf() + &line;
        fs::write(self.folder.join("flurm.conf"), text).expect("write flurm.conf");
    }

    /// Names of its controllers: `c1`, `c2`, …
    pub fn controller_names(&self) -> Vec<String> {
        (1..=self.controllers).map(|number| format!("c{number}")).collect()
    }

    /// Addresses of its controllers, in the same order.
    pub fn controller_addresses(&self) -> Vec<IpAddr> {
        (1..=self.controllers)
            .map(|number| conf::controller(self.daemons, number).1)
            .map(|address| address.parse().expect("controllers have literal addresses"))
            .collect()
    }

    /// Names of its nodes: `n1`, `n2`, …, except in the later clusters of a [`Site`](crate::Site).
    pub fn node_names(&self) -> Vec<String> {
        (0..self.nodes).map(|at| format!("n{}", self.first_node + at)).collect()
    }

    /// Names of all its daemons but munged, in the order in which they start.
    fn daemon_names(&self) -> Vec<String> {
        [self.storage_names(), self.controller_names(), self.node_names()].concat()
    }

    /// The implementation that a controller or node runs; see [`Cluster::set_kind`].
    pub fn kind(&self, name: &str) -> Daemons {
        self.selected(name).unwrap_or(self.daemons)
    }

    /// Starts every daemon.
    pub fn start_all(&self) {
        for name in self.daemon_names() {
            self.start_daemon(&name);
        }
    }

    /// Starts one daemon by name: `c2`, `n1`, `dbd` or `db`.
    pub fn start_daemon(&self, name: &str) {
        if self.storage_names().iter().any(|other| other == name) {
            self.write_pid_file(name, &self.start_storage(name));
        } else {
            self.start_with(name, &[]);
        }
    }

    /// Starts a node daemon with `-b`, which reports a reboot to the controllers.
    pub fn boot(&self, name: &str) {
        self.start_with(name, &["-b"]);
    }

    /// Starts a dynamic node (`-Z`) with the node parameters in `line`.
    pub fn join(&self, name: &str, line: &str) -> ports::Held {
        let port = ports::hold(ports::NODES, 1);
        let line = format!("{line} NodeAddr=127.0.0.1 Port={}", port.first);
        fs::create_dir_all(self.folder.join("spool").join(name)).expect("make a spool");
        self.start_with(name, &["-Z", "--conf", &line]);
        port
    }

    /// Starts one of FLURM's daemons with a soft and a hard limit of open files.
    pub fn start_with_open_files(&self, name: &str, soft: u32, hard: u32) {
        self.start_under(name, &[], Some(format!("--nofile={soft}:{hard}")));
    }

    /// Starts a daemon with further options.
    pub fn start_with(&self, name: &str, options: &[&str]) {
        self.start_under(name, options, None);
    }

    /// `limit` is an option of prlimit(1).
    fn start_under(&self, name: &str, options: &[&str], limit: Option<String>) {
        let (kind, host) = (self.kind(name), self.controller_host(name));
        let (program, option, own_name) = match (kind, name.starts_with('c')) {
            (Daemons::Flurm, true) => (self.installed("flurmctld"), "--host", host.as_str()),
            (Daemons::Flurm, false) => (self.installed("flurmd"), "-N", name),
            (Daemons::Slurm(_), true) => (PathBuf::from("slurmctld"), "-v", "-v"),
            (Daemons::Slurm(_), false) => (PathBuf::from("slurmd"), "-N", name),
        };
        let root = kind.release().and_then(|release| release.root());
        let mut command = match (root, limit) {
            (Some(root), _) => {
                let mut command = client::in_side_root(&root);
                command.arg(program);
                command
            }
            (None, Some(limit)) => {
                let mut command = Command::new("prlimit");
                command.arg(limit).arg(program);
                command
            }
            (None, None) if options.contains(&"--conf-server") => {
                let mut command = Command::new("unshare");
                let script = format!("{OWN_RUN_SLURM} && exec \"$@\"");
                command.args(["--mount", "sh", "-c", &script, "sh"]).arg(program);
                command
            }
            (None, None) => Command::new(program),
        };
        command.args(["-D", option, own_name]).args(options).current_dir("/");
        command.env("SLURM_CONF", self.slurm_conf());
        crate::environment::apply(&self.folder, &mut command);
        let log = self.log(name);
        let mut file =
            fs::File::options().create(true).append(true).open(&log).expect("open a log");
        writeln!(file, "{STARTED} {name}").expect("write to a log");
        self.write_pid_file(name, &Daemon::start(command, &log));
    }

    /// Path of a daemon's program: the one in the cluster's `bin`, if a test has put one there.
    pub(crate) fn installed(&self, name: &str) -> PathBuf {
        Some(self.folder.join("bin").join(name))
            .filter(|own| own.exists())
            .unwrap_or_else(|| binary(name))
    }

    /// The daemon of that name.
    pub fn daemon(&self, name: &str) -> Option<Daemon> {
        let text = fs::read_to_string(self.folder.join("pid").join(name)).ok()?;
        let (pid, born) = text.trim().split_once(' ')?;
        Some(Daemon { pid: pid.parse().ok()?, born: born.parse().ok()? })
    }

    /// The database server, if `name` is its name.
    fn server(&self, name: &str) -> Option<Server> {
        self.accounting.server().filter(|_| name == DATABASE)
    }

    /// Kills one daemon with SIGKILL, or a database server with its equivalent.
    pub fn kill(&self, name: &str) {
        let daemon = self.daemon(name).unwrap_or_else(|| panic!("no daemon {name}"));
        assert!(daemon.alive(), "{name} had ended before it was killed: {}", self.tail(name));
        daemon.signal(self.server(name).map_or("KILL", Server::kill_signal));
        daemon.wait_gone();
    }

    /// Shuts one daemon down cleanly and waits for it to exit.
    pub fn stop(&self, name: &str) {
        let daemon = self.daemon(name).unwrap_or_else(|| panic!("no daemon {name}"));
        daemon.signal(self.server(name).map_or("TERM", Server::stop_signal));
        daemon.wait_gone();
    }

    /// Waits until every node is idle and no job is left.
    #[track_caller]
    pub fn wait_idle(&self) {
        self.wait_idle_within(PATIENCE);
    }

    /// Like [`Cluster::wait_idle`], with an explicit timeout.
    #[track_caller]
    pub fn wait_idle_within(&self, timeout: Duration) {
        let nodes = usize::from(self.nodes);
        let client = self.client();
        eventually_within(timeout, "every node is idle", || {
            let ran = client.run("sinfo", &["-h", "-N", "-p", "main", "-o", "%T"]);
            let idle = ran.out.lines().filter(|state| *state == "idle").count();
            if idle == nodes {
                Ok(())
            } else {
                Err(format!("{}{}{}", ran.out, ran.err, self.exited_daemons()))
            }
        });
    }

    /// Name of the current leader, if there is one.
    pub fn leader(&self) -> Option<String> {
        let alive = |name: &String| self.daemon(name).is_some_and(|daemon| daemon.alive());
        let names = self.controller_names().into_iter().filter(alive);
        let leading = names.filter_map(|name| Some((self.leads_in_term(&name)?, name)));
        leading.max().map(|(_, name)| name)
    }

    /// The term in which a controller is leader, according to its log since its last start.
    fn leads_in_term(&self, name: &str) -> Option<u64> {
        let bytes = fs::read(self.log(name)).ok()?;
        let text = String::from_utf8_lossy(&bytes);
        let text = text.rsplit(STARTED).next()?;
        let last = text.lines().rfind(|line| {
            line.contains("this controller leads")
                || line.contains("this controller no longer leads")
        })?;
        let (_, after) = last.split_once("this controller leads")?;
        let digits: String = after.chars().filter(char::is_ascii_digit).collect();
        digits.parse().ok()
    }

    /// Waits for a leader and returns its name.
    pub fn wait_leader(&self) -> String {
        eventually("some controller leads", || self.leader().ok_or("none"))
    }

    /// Log file of a daemon.
    pub fn log(&self, name: &str) -> PathBuf {
        self.folder.join("log").join(name)
    }

    /// The last lines of a daemon's log.
    pub fn tail(&self, name: &str) -> String {
        let bytes = fs::read(self.log(name)).unwrap_or_default();
        let text = String::from_utf8_lossy(&bytes);
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(LOG_TAIL)..].join("\n")
    }

    /// Names and log tails of the daemons that have exited.
    fn exited_daemons(&self) -> String {
        let names = self.daemon_names().into_iter();
        let ended = names.filter(|name| self.daemon(name).is_some_and(|daemon| !daemon.alive()));
        ended.map(|name| format!("\n{name} has ended: {}", self.tail(&name))).collect()
    }

    /// Panics if a daemon has exited or logged a panic.
    #[track_caller]
    pub fn assert_healthy(&self) {
        for name in self.daemon_names() {
            let daemon = self.daemon(&name).unwrap_or_else(|| panic!("no daemon {name}"));
            assert!(daemon.alive(), "{name} has ended: {}", self.tail(&name));
        }
        self.assert_no_panic();
    }

    /// Panics when any daemon has logged a panic.
    #[track_caller]
    pub fn assert_no_panic(&self) {
        for entry in fs::read_dir(self.folder.join("log")).expect("list the logs").flatten() {
            let text = fs::read(entry.path()).unwrap_or_default();
            let text = String::from_utf8_lossy(&text);
            assert!(!text.contains("panicked at"), "{}: {text}", entry.path().display());
        }
    }

    /// Kills every process of the cluster: daemons, step daemons and jobs.
    pub fn stop_all(&self) {
        let names = self.controller_names().into_iter().chain(self.node_names());
        let running: Vec<Daemon> = names.filter_map(|name| self.daemon(&name)).collect();
        for daemon in &running {
            daemon.signal("TERM");
        }
        let started = std::time::Instant::now();
        while running.iter().any(Daemon::alive) && started.elapsed() < STOP_MAX {
            std::thread::sleep(Duration::from_millis(20));
        }
        if let (Some(server), Some(daemon)) = (self.accounting.server(), self.daemon(DATABASE)) {
            daemon.signal(server.kill_signal());
            daemon.wait_gone();
        }
        // A process may fork while it is being killed, so rescan until none is left.
        eventually("every process of the cluster is gone", || {
            let left = process::of_cluster(&self.folder);
            for pid in &left {
                process::signal(*pid, "KILL");
            }
            if left.is_empty() { Ok(()) } else { Err(left) }
        });
        // The directory exists only if a node daemon used it.
        let _ = fs::remove_dir_all(self.run_dir());
    }

    fn write_pid_file(&self, name: &str, daemon: &Daemon) {
        let text = format!("{} {}\n", daemon.pid, daemon.born);
        fs::write(self.folder.join("pid").join(name), text).expect("write a pid file");
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        if self.keep_running {
            return;
        }
        if std::thread::panicking() {
            eprintln!("the cluster of the failed test is kept in {}", self.folder.display());
            for name in self.daemon_names() {
                eprintln!("--- {name}\n{}", self.tail(&name));
            }
        }
        self.stop_all();
        if !std::thread::panicking() && std::env::var_os("FLURM_KEEP").is_none() {
            fs::remove_dir_all(&self.folder).expect("remove the cluster's directory");
        }
    }
}

/// Path of one of FLURM's programs.
pub fn binary(name: &str) -> PathBuf {
    let dir = std::env::var_os("FLURM_BIN_DIR")
        .map_or_else(|| client::repository().join("target/release"), PathBuf::from);
    // Daemons start in their cluster's directory.
    std::path::absolute(dir.join(name)).expect("the working directory exists")
}

/// A path for a cluster's directory that no other test uses.
pub(crate) fn temporary_dir() -> PathBuf {
    static NUMBER: AtomicU32 = AtomicU32::new(0);
    let number = NUMBER.fetch_add(1, Ordering::Relaxed);
    std::env::temp_dir().join(format!("flurm-{}-{number:04}", std::process::id()))
}

fn numbered(name: &str, prefix: &str) -> bool {
    name.strip_prefix(prefix).is_some_and(|rest| rest.parse::<u16>().is_ok())
}

fn open(dir: &Path, mode: u32) {
    fs::set_permissions(dir, fs::Permissions::from_mode(mode)).expect("set permissions");
}
