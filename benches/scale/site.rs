//! The three controllers: their configuration, processes and metrics.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;

use flurm_benches::MULTIFACTOR;
use flurm_tests::{Accounting, Client, Cluster, ClusterSpec, Release, http};

use crate::nodes::{self, CPUS, MEMORY_MB, PER_SUBNET};
use crate::options::{Load, Options};

pub(crate) const CONTROLLERS: [&str; 3] = ["c1", "c2", "c3"];
/// Has all nodes, and precedes the default partition.
pub(crate) const ARRAY_PARTITION: &str = "urgent";
/// `USER_HZ`, the unit of times in `/proc`.
const TICKS_PER_SECOND: f64 = 100.0;

/// One scrape of `/metrics/flurm`.
pub(crate) struct Metrics(String);

impl Metrics {
    /// Returns the value of a series, which is named with its labels.
    pub(crate) fn get(&self, series: &str) -> Result<u64, String> {
        let value = |line: &str| line.strip_prefix(series)?.strip_prefix(' ')?.parse().ok();
        self.0.lines().find_map(value).ok_or_else(|| format!("the metrics lack {series}"))
    }
}

/// Dropping it stops the controllers. They are numbered from 0.
pub(crate) struct Site {
    cluster: Cluster,
    pub(crate) addresses: Vec<SocketAddr>,
    /// The port of every node.
    pub(crate) node_port: u16,
}

impl Site {
    /// Writes the configuration, and starts nothing.
    pub(crate) fn lay_out(options: &Options, jobs: u32) -> Self {
        // Records of finished jobs count until `MinJobAge` has passed.
        let records = 2 * (jobs + options.tasks) + options.completions.min(jobs);
        let mut shape =
            ClusterSpec { daemons: flurm_tests::Daemons::Flurm, ..ClusterSpec::small() }
                .default_timeout()
                .controllers(3)
                .nodes(1)
                .auth_slurm()
                .line(format!("MaxJobCount={records}"))
                .line(format!("MaxArraySize={}", options.tasks + 1))
                .line("SlurmdTimeout=120")
                // A node that is marked DOWN stays so, and the next check finds it.
                .line("ReturnToService=0")
                .partition(format!("PartitionName={ARRAY_PARTITION} Nodes=ALL PriorityTier=2"));
        if options.load != Load::Plain {
            shape = MULTIFACTOR.into_iter().fold(shape, ClusterSpec::line);
            shape = shape.accounting(Accounting::Embedded);
        }
        let name = format!("flurm-scale-{}-{jobs}", std::process::id());
        let mut cluster = Cluster::lay_out(&shape, &std::env::temp_dir().join(name));
        cluster.nodes = 0;
        let conf = fs::read_to_string(cluster.slurm_conf()).expect("read slurm.conf");
        let line = conf.lines().find(|line| line.starts_with("NodeName=")).expect("a node");
        let port = line.split(' ').find_map(|word| word.strip_prefix("Port=")?.parse().ok());
        let node_port = port.expect("the node has a port");
        let conf = conf.replace(line, &node_lines(options.nodes as usize, node_port));
        fs::write(cluster.slurm_conf(), conf).expect("write slurm.conf");
        let path = cluster.folder.join("flurm.conf");
        let flurm = fs::read_to_string(&path).expect("read flurm.conf");
        fs::write(path, flurm + "Metrics=yes\n").expect("write flurm.conf");
        let addresses = CONTROLLERS.map(|name| http::controller(&cluster, name)).to_vec();
        Self { cluster, addresses, node_port }
    }

    pub(crate) fn start(&self, controller: usize) {
        self.cluster.start_daemon(CONTROLLERS[controller]);
    }

    /// Sends SIGKILL, and returns a function that waits for the exit.
    pub(crate) fn kill(&self, controller: usize) -> impl FnOnce() + use<> {
        let name = CONTROLLERS[controller];
        let daemon = self.cluster.daemon(name);
        if let Some(daemon) = &daemon {
            daemon.signal("KILL");
            fs::remove_file(self.cluster.folder.join("pid").join(name)).expect("remove a pid file");
        }
        move || daemon.iter().for_each(|daemon| daemon.wait_gone())
    }

    /// Kills all controllers and waits for their exit.
    pub(crate) fn kill_all(&self) {
        [0, 1, 2].map(|controller| self.kill(controller)).into_iter().for_each(|wait| wait());
    }

    pub(crate) fn wipe(&self, controller: usize) {
        self.cluster.wipe(CONTROLLERS[controller]);
    }

    pub(crate) fn data_directory(&self, controller: usize) -> PathBuf {
        self.cluster.folder.join(format!("state/flurm-{}", CONTROLLERS[controller]))
    }

    /// Returns a controller that has exited without [`Self::kill`].
    pub(crate) fn crashed(&self) -> Option<&'static str> {
        let has_exited = |name: &&str| self.cluster.daemon(name).is_some_and(|it| !it.alive());
        CONTROLLERS.into_iter().find(has_exited)
    }

    pub(crate) fn print_logs(&self) {
        for name in CONTROLLERS {
            eprintln!("--- {name}\n{}", self.cluster.tail(name));
        }
    }

    pub(crate) fn metrics(&self, controller: usize) -> Result<Metrics, String> {
        let name = CONTROLLERS[controller];
        match http::get_at(self.addresses[controller], "/metrics/flurm", &[]) {
            Ok(response) if response.head.status == 200 => Ok(Metrics(response.body)),
            Ok(response) => Err(format!("metrics of {name}: {}", response.body.trim())),
            Err(error) => Err(format!("metrics of {name}: {error}")),
        }
    }

    /// Whether a controller has a quorum and a configured state.
    pub(crate) fn is_ready(&self, controller: usize) -> bool {
        let response = http::get_at(self.addresses[controller], "/readyz", &[]);
        response.is_ok_and(|response| response.head.status == 204)
    }

    fn pids(&self) -> impl Iterator<Item = u32> {
        CONTROLLERS.into_iter().filter_map(|name| Some(self.cluster.daemon(name)?.pid))
    }

    /// CPU time of the running controllers together, in seconds.
    pub(crate) fn cpu_seconds(&self) -> f64 {
        self.pids().filter_map(cpu_seconds).sum()
    }

    /// CPU time of one controller, in seconds; zero if it does not run.
    pub(crate) fn cpu_seconds_of(&self, controller: usize) -> f64 {
        let daemon = self.cluster.daemon(CONTROLLERS[controller]);
        daemon.and_then(|daemon| cpu_seconds(daemon.pid)).unwrap_or(0.0)
    }

    /// The part of [`Self::cpu_seconds`] that was spent in the kernel.
    pub(crate) fn system_seconds(&self) -> f64 {
        self.pids().filter_map(cpu_times).map(|(_, system)| system).sum()
    }

    /// The largest value among the controllers of a size in `/proc/PID/status`, in MB.
    pub(crate) fn memory_mb(&self, field: &str) -> f64 {
        let kib = |pid: u32| {
            let status = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
            let line = status.lines().find_map(|line| line.strip_prefix(field))?;
            line.split_whitespace().nth(1)?.parse::<f64>().ok()
        };
        self.pids().filter_map(kib).fold(0.0, f64::max) * 1_024.0 / 1e6
    }

    /// Returns Slurm's 26.05 commands for a user, configured to ask only one controller and to
    /// wait long for its reply.
    pub(crate) fn client(&self, controller: usize, user: &str) -> Client {
        let own = format!("SlurmctldHost={}(", CONTROLLERS[controller]);
        let conf = fs::read_to_string(self.cluster.slurm_conf()).expect("read slurm.conf");
        let is_kept = |line: &&str| !line.starts_with("SlurmctldHost=") || line.starts_with(&own);
        let lines: Vec<&str> = conf.lines().filter(is_kept).collect();
        let path = self.cluster.folder.join("client.conf");
        fs::write(&path, lines.join("\n") + "\nMessageTimeout=100\n").expect("write client.conf");
        let client = Client::new(&path, &self.cluster.work()).release(Release::V26_05);
        client.sack_at_default(&self.cluster.sack_folder()).user(user)
    }
}

/// Returns the CPU time of a process.
pub(crate) fn cpu_seconds(pid: u32) -> Option<f64> {
    cpu_times(pid).map(|(user, system)| user + system)
}

/// Returns `utime` and `stime` of proc_pid_stat(5), in seconds.
fn cpu_times(pid: u32) -> Option<(f64, f64)> {
    let stat = fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    let mut ticks = stat.rsplit_once(')')?.1.split_whitespace().skip(11).map(str::parse::<f64>);
    Some((ticks.next()?.ok()? / TICKS_PER_SECOND, ticks.next()?.ok()? / TICKS_PER_SECOND))
}

fn node_lines(count: usize, port: u16) -> String {
    let line = |first: usize| {
        let size = PER_SUBNET.min(count - first);
        let [a, b, c, _] = nodes::address(first).octets();
        format!(
            "NodeName=n[{}-{}] NodeAddr={a}.{b}.{c}.[1-{size}] Port={port} Sockets=1 \
             CoresPerSocket={CPUS} RealMemory={MEMORY_MB}",
            first + 1,
            first + size,
        )
    };
    (0..count).step_by(PER_SUBNET).map(line).collect::<Vec<_>>().join("\n")
}
