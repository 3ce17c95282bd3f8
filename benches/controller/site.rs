//! A cluster whose only CPU is taken, so that every job stays pending, and the costs of its daemons.

use std::fs;

use flurm_benches::{MULTIFACTOR, process_cpu_s};
use flurm_tests::accounting::DATABASE;
use flurm_tests::process::Daemon;
use flurm_tests::{Accounting, Client, Cluster, ClusterSpec, Release, eventually};

use crate::command::{is_interrupted, succeed};
use crate::load;
use crate::options::{System, Variant};

/// The user who submits the queue.
const USER: &str = "nobody";
/// Room in `MaxJobCount` for the jobs that are submitted beside listings.
const SPARE_JOBS: u32 = 50_000;
const HANDOVERS_MAX: usize = 20;

pub(crate) struct Site {
    pub(crate) cluster: Cluster,
    /// The step daemon of the running job. slurmstepd would outlive its cluster.
    step_daemon: Option<Daemon>,
}

/// CPU seconds of a cluster's daemons.
#[derive(Clone, Default)]
pub(crate) struct Cpu {
    controllers: Vec<f64>,
    /// slurmdbd and its database server.
    pub(crate) storage: f64,
    pub(crate) munged: f64,
}

impl Cpu {
    pub(crate) fn busiest(&self) -> f64 {
        self.controllers.iter().copied().fold(0.0, f64::max)
    }

    pub(crate) fn all_controllers(&self) -> f64 {
        self.controllers.iter().sum()
    }

    /// Adds `factor` times `other`.
    pub(crate) fn add(&mut self, other: &Self, factor: f64) {
        self.controllers.resize(other.controllers.len(), 0.0);
        for (own, other) in self.controllers.iter_mut().zip(&other.controllers) {
            *own += factor * other;
        }
        self.storage += factor * other.storage;
        self.munged += factor * other.munged;
    }
}

impl Site {
    /// Starts a cluster for clients of `releases`. slurmctld is of the first.
    pub(crate) fn start(
        system: System,
        variant: Variant,
        releases: &[Release],
        jobs: u32,
    ) -> Result<Self, String> {
        let mut shape = match system {
            System::Slurm => ClusterSpec::small().real_of(releases[0]),
            System::FlurmThree => ClusterSpec::replicated(),
            System::FlurmOne => ClusterSpec::small(),
        };
        shape = shape
            .default_timeout()
            .nodes(1)
            .cpus(1)
            .line(format!("MaxJobCount={}", jobs + SPARE_JOBS));
        if variant == Variant::Workflow {
            shape = MULTIFACTOR.into_iter().fold(shape, ClusterSpec::line);
        }
        if variant.has_accounting() {
            shape = shape.accounting(Accounting::Embedded);
        }
        let mut site = Self { cluster: Cluster::start(&shape), step_daemon: None };
        if system == System::Slurm {
            site.configure_for_production()?;
        } else {
            site.elect_first_controller()?;
        }
        releases.iter().try_for_each(|release| load::build(&site.cluster.work(), *release))?;
        site.occupy_node(releases[0])?;
        Ok(site)
    }

    /// The harness starts slurmctld with debug logging, and MariaDB with a small cache.
    fn configure_for_production(&self) -> Result<(), String> {
        succeed(&self.cluster.client(), "scontrol", &["setdebug", "info"])?;
        if self.cluster.accounting() != Accounting::None {
            let socket = format!("--socket={}/{DATABASE}/socket", self.cluster.folder.display());
            let statement = "set global innodb_buffer_pool_size = 1 << 30";
            let host = self.cluster.client().release(Release::V22_05);
            succeed(&host, "mariadb", &["--no-defaults", &socket, "-e", statement])?;
        }
        Ok(())
    }

    /// Clients try the first controller first, so the figures depend on whether it leads.
    fn elect_first_controller(&self) -> Result<(), String> {
        for _ in 0..HANDOVERS_MAX {
            let leader = self.cluster.wait_leader();
            if leader == "c1" {
                return Ok(());
            }
            // `scontrol takeover` cannot name the first controller.
            self.cluster.stop(&leader);
            self.cluster.start_daemon(&leader);
            self.cluster.wait_idle();
        }
        Err(format!("c1 does not lead after {HANDOVERS_MAX} handovers"))
    }

    fn occupy_node(&mut self, release: Release) -> Result<(), String> {
        let script = "--wrap=echo $PPID; exec sleep infinity";
        // Not `succeed`: after a signal too, the step daemon must be known.
        self.user(release).run("sbatch", &["--output=step-daemon", script]).ok();
        let pid = eventually("the first job runs", || {
            let text = fs::read_to_string(self.cluster.work().join("step-daemon"));
            text.unwrap_or_default().trim().parse()
        });
        self.step_daemon = Daemon::found(pid);
        if is_interrupted() { Err("interrupted".into()) } else { Ok(()) }
    }

    /// Returns a client of the user who submits the queue.
    pub(crate) fn user(&self, release: Release) -> Client {
        self.cluster.client().release(release).user(USER)
    }

    /// Runs `work`, and returns its result with the CPU time that the daemons used meanwhile.
    pub(crate) fn cost<T>(
        &self,
        work: impl FnOnce() -> Result<T, String>,
    ) -> Result<(T, Cpu), String> {
        let before = self.cpu()?;
        let result = work()?;
        let mut used = self.cpu()?;
        used.add(&before, -1.0);
        Ok((result, used))
    }

    fn pid(&self, name: &str) -> Result<u32, String> {
        let daemon = self.cluster.daemon(name).filter(Daemon::alive);
        daemon.map(|it| it.pid).ok_or_else(|| format!("{name} exited: {}", self.cluster.tail(name)))
    }

    fn cpu(&self) -> Result<Cpu, String> {
        let of = |name: &str| process_cpu_s(self.pid(name)?).ok_or(format!("{name} exited"));
        let of_all = |names: Vec<String>| -> Result<Vec<f64>, String> {
            names.iter().map(|name| of(name)).collect()
        };
        Ok(Cpu {
            controllers: of_all(self.cluster.controller_names())?,
            storage: of_all(self.cluster.storage_names())?.iter().sum(),
            munged: of("munged")?,
        })
    }

    /// Returns the largest value among the controllers of a field of /proc/PID/status, in MiB.
    pub(crate) fn memory_mib(&self, field: &str) -> Result<f64, String> {
        self.cluster.controller_names().iter().try_fold(0.0, |largest: f64, name| {
            let status = fs::read_to_string(format!("/proc/{}/status", self.pid(name)?));
            let kib = number_after(&status.unwrap_or_default(), field);
            Ok(largest.max(kib.ok_or(format!("{name} has no {field}"))? / 1024.0))
        })
    }

    /// Returns the number of accounting records that wait in the controller.
    pub(crate) fn accounting_backlog(&self) -> Result<f64, String> {
        let report = succeed(&self.cluster.client(), "sdiag", &[])?.out;
        number_after(&report, "DBD Agent queue size:").ok_or(format!("sdiag printed {report}"))
    }

    /// Returns how often a controller of FLURM has become leader.
    pub(crate) fn elections(&self) -> usize {
        let of = |name: &String| {
            let log = fs::read(self.cluster.log(name)).expect("read a controller's log");
            String::from_utf8_lossy(&log).matches("this controller leads").count()
        };
        self.cluster.controller_names().iter().map(of).sum()
    }
}

impl Drop for Site {
    fn drop(&mut self) {
        // A controller that is stopped in order would first save the queue.
        let controllers = self.cluster.controller_names();
        let controllers = controllers.iter().filter_map(|name| self.cluster.daemon(name));
        controllers.chain(self.step_daemon.take()).for_each(|daemon| daemon.kill());
    }
}

fn number_after(text: &str, label: &str) -> Option<f64> {
    text.split_once(label)?.1.split_whitespace().next()?.parse().ok()
}
