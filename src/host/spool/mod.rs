//! Files, containers and protocols that the node daemon shares with its step daemons.
//!
//! `SlurmdSpoolDir` holds the ledger, batch scripts, and unreported exit records, which must
//! survive a power loss. `RunDir` holds state that is meaningless once all processes are gone:
//! launch records, sockets, and the progress of attempts and steps.

pub(crate) mod cpu_frequency;
pub(crate) mod energy;
pub(crate) mod error;
pub(crate) mod gpus;
pub(crate) mod limits;
pub(crate) mod passwd;
pub(crate) mod plugins;
pub(crate) mod procfs;
pub(crate) mod report;
pub(crate) mod slots;
pub(crate) mod stepd_client;
pub(crate) mod tree;
pub(crate) mod user_message;

use std::path::{Path, PathBuf};

use flurm_base::{AttemptId, JobId, fnv1a};

/// Largest launch record read back, bytes.
pub(crate) const RECORD_MAX: usize = 128 * 1024 * 1024;

/// Name prefix of a step's directory.
const STEP_PREFIX: &str = "step";
/// Name of the energy meter's file in `SlurmdSpoolDir`.
const GPU_SAMPLE: &str = "gpus";
const METER: &str = "energy";
/// Name of the controller record in `SlurmdSpoolDir`.
const CONTROLLER: &str = "controller";
/// Precedes the name of an attempt's directory in that of its lease record.
pub(crate) const LEASE_PREFIX: &str = "lease.";
const LAST_CONTROLLER: &str = "last_controller";
/// Name of the directory in `SlurmdSpoolDir` whose output records are named by job ID.
const OUTPUTS: &str = "outputs";

/// The spool of one node daemon.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Spool {
    root: PathBuf,
    /// This node's directory in `RunDir`, or `root` if that is unusable.
    run: PathBuf,
}

/// Directories of one attempt or step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AttemptDir {
    path: PathBuf,
    /// The attempt's directory in `SlurmdSpoolDir`.
    durable: PathBuf,
}

impl Spool {
    /// Creates a spool with durable state in `root` and volatile state in `run`.
    pub(crate) fn new(root: &Path, run: &Path) -> Self {
        Self { root: root.to_path_buf(), run: run.to_path_buf() }
    }

    /// Returns the node's directory in `RunDir`. It includes a hash of `root`, because two clusters
    /// on a machine may use the same node name.
    pub(crate) fn node_run_dir(run_dir: &str, node: &str, root: &Path) -> PathBuf {
        let digest = fnv1a(root.as_os_str().as_encoded_bytes().iter().copied());
        Path::new(run_dir).join(format!("{node}-{digest:08x}"))
    }

    /// `SlurmdSpoolDir`.
    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// The directory for volatile state.
    pub(crate) fn run(&self) -> &Path {
        &self.run
    }

    /// Path of the ledger's two files, without extension.
    pub(crate) fn ledger(&self) -> PathBuf {
        self.root.join("ledger")
    }

    /// The boot record.
    pub(crate) fn boot(&self) -> PathBuf {
        self.root.join("boot")
    }

    /// State of the energy meter.
    pub(crate) fn energy(&self) -> PathBuf {
        self.root.join(METER)
    }

    /// The latest sample of the node's GPUs.
    pub(crate) fn gpu_sample(&self) -> PathBuf {
        self.run.join(GPU_SAMPLE)
    }

    /// The directory of the jobs' usage series.
    pub(crate) fn usage_series(&self) -> PathBuf {
        self.root.join("series")
    }

    /// The record of a job's output files.
    pub(crate) fn output(&self, job: JobId) -> PathBuf {
        self.root.join(OUTPUTS).join(job.to_string())
    }

    /// The controller record; absent for flurmctld with only the static TRES.
    pub(crate) fn controller(&self) -> PathBuf {
        self.root.join(CONTROLLER)
    }

    /// The address of the controller that last answered; absent while that is the first one.
    pub(crate) fn last_controller(&self) -> PathBuf {
        self.root.join(LAST_CONTROLLER)
    }

    /// The directories of an attempt.
    pub(crate) fn attempt(&self, job: JobId, attempt: AttemptId) -> AttemptDir {
        let name = format!("job{:05}.{:x}", job.0, attempt.0);
        AttemptDir { path: self.run.join(&name), durable: self.root.join(name) }
    }

    /// Parses the name of an attempt's directory.
    pub(crate) fn parse(name: &str) -> Option<(JobId, AttemptId)> {
        let (job, attempt) = name.strip_prefix("job")?.split_once('.')?;
        let attempt = u64::from_str_radix(attempt, 16).ok()?;
        Some((JobId(job.parse().ok()?), AttemptId(attempt)))
    }
}

impl AttemptDir {
    /// Wraps a volatile directory and its attempt's durable one.
    pub(crate) fn at(path: &Path, durable: &Path) -> Self {
        Self { path: path.to_path_buf(), durable: durable.to_path_buf() }
    }

    /// The volatile directory.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// The durable directory. It exists only if the attempt has a batch script here.
    pub(crate) fn durable(&self) -> &Path {
        &self.durable
    }

    /// The launch record, written before anything starts.
    pub(crate) fn launch(&self) -> PathBuf {
        self.path.join("launch")
    }

    /// Created exclusively by the step daemon that runs the batch script, before it does.
    pub(crate) fn started(&self) -> PathBuf {
        self.path.join("started")
    }

    /// Job attributes for `Prolog` and `Epilog`.
    pub(crate) fn facts(&self) -> PathBuf {
        self.path.join("job")
    }

    /// State of the prolog, if one is configured.
    pub(crate) fn prolog(&self) -> PathBuf {
        self.path.join("prolog")
    }

    /// The SPANK plugins to load, if there are any.
    pub(crate) fn plugins(&self) -> PathBuf {
        self.path.join("plugins")
    }

    /// Exists while the step daemon runs the code of a SPANK plugin.
    pub(crate) fn callback(&self) -> PathBuf {
        self.path.join("callback")
    }

    /// Left by a step daemon that exits because its lease has run out, possibly as soon as it starts.
    pub(crate) fn expired(&self) -> PathBuf {
        self.path.join("expired")
    }

    /// The attempt's private directories, if `NamespaceType` is set.
    pub(crate) fn namespace(&self) -> PathBuf {
        self.path.join("namespace")
    }

    /// The directory of a step's attempt.
    pub(crate) fn attempt_of_step(&self) -> Self {
        Self::at(self.path.parent().unwrap_or(&self.path), &self.durable)
    }

    /// The user's script.
    pub(crate) fn script(&self) -> PathBuf {
        self.durable.join("slurm_script")
    }

    /// Durable copy of an exit record that no controller has acknowledged yet.
    pub(crate) fn durable_end(&self) -> PathBuf {
        self.durable.join("end")
    }

    /// The exit record.
    pub(crate) fn end(&self) -> PathBuf {
        self.path.join("end")
    }

    /// The usage record, written before the exit record if `JobAcctGatherType` is set.
    pub(crate) fn usage(&self) -> PathBuf {
        self.path.join("usage")
    }

    /// Durable copy of the batch script's usage record, kept with [`Self::durable_end`].
    pub(crate) fn durable_usage(&self) -> PathBuf {
        self.durable.join("usage")
    }

    /// State of the node's energy meter.
    pub(crate) fn meter(&self) -> PathBuf {
        self.durable.with_file_name(METER)
    }

    /// The directory of the node's [output records](Spool::output).
    pub(crate) fn outputs(&self) -> PathBuf {
        self.durable.with_file_name(OUTPUTS)
    }

    /// See [`Spool::gpu_sample`].
    pub(crate) fn gpu_sample(&self) -> PathBuf {
        self.cpu_frequencies().with_file_name(GPU_SAMPLE)
    }

    /// The directory of a step's PMIx server, where enroot's hook expects it.
    pub(crate) fn pmix(&self, job: JobId, step: u32) -> PathBuf {
        self.durable.with_file_name(format!("pmix.{job}.{step}"))
    }

    /// The node's volatile directory for CPU frequency requests.
    pub(crate) fn cpu_frequencies(&self) -> PathBuf {
        let attempt = self.path.ancestors().find(|it| it.file_name() == self.durable.file_name());
        attempt.unwrap_or(&self.path).with_file_name("cpufreq")
    }

    /// The attempt's lease record. It is beside the volatile directory, which it outlives.
    pub(crate) fn lease(&self) -> PathBuf {
        let attempt = self.durable.file_name().unwrap_or_default().to_string_lossy();
        self.cpu_frequencies().with_file_name(format!("{LEASE_PREFIX}{attempt}"))
    }

    /// The node's [controller record](Spool::controller).
    pub(crate) fn controller(&self) -> PathBuf {
        self.durable.with_file_name(CONTROLLER)
    }

    /// See [`Spool::last_controller`].
    pub(crate) fn last_controller(&self) -> PathBuf {
        self.durable.with_file_name(LAST_CONTROLLER)
    }

    /// This node's parent in the completion tree of a step, if it has one.
    pub(crate) fn parent(&self, step: u32) -> PathBuf {
        self.path.join(format!("parent{step}"))
    }

    /// The energy meter's reading at launch.
    pub(crate) fn energy(&self) -> PathBuf {
        self.path.join("energy")
    }

    /// Marks that a controller has acknowledged the completion report.
    pub(crate) fn reported(&self) -> PathBuf {
        self.path.join("reported")
    }

    /// The directory of one of the attempt's steps.
    pub(crate) fn step(&self, number: u32) -> Self {
        let path = self.path.join(format!("{STEP_PREFIX}{number}"));
        Self { path, durable: self.durable.clone() }
    }

    /// Holds an empty file for each launched or revoked step, at most `MaxStepCount`. Unlike a
    /// step's directory, it lasts as long as the attempt.
    pub(crate) fn claims(&self) -> PathBuf {
        self.path.join("claims")
    }

    /// The claim file of one step.
    pub(crate) fn claim(&self, step: u32) -> PathBuf {
        self.claims().join(step.to_string())
    }

    /// Parses the name of a step's directory.
    pub(crate) fn parse_step(name: &str) -> Option<u32> {
        name.strip_prefix(STEP_PREFIX)?.parse().ok()
    }

    /// The stepd API socket, directly in `SlurmdSpoolDir`.
    pub(crate) fn slurm_socket(&self, node: &str, job: JobId, step: u32) -> PathBuf {
        let spool = self.durable.parent().unwrap_or(&self.durable);
        spool.join(match flurm_base::steps::split(step) {
            (step, None) => format!("{node}_{}.{step}", job.0),
            (step, Some(component)) => format!("{node}_{}.{step}.{component}", job.0),
        })
    }

    /// The forwarded X11 display number and the Xauthority path, one per line.
    pub(crate) fn display(&self) -> PathBuf {
        self.path.join("display")
    }

    /// Directory of the Xauthority file. The user owns it, because xauth creates lock files there.
    pub(crate) fn x11_dir(&self) -> PathBuf {
        self.path.join("x11")
    }

    /// The step daemon's control socket.
    pub(crate) fn socket(&self) -> PathBuf {
        self.path.join("sock")
    }
}

/// Returns the name of an attempt's parent container, unique among the node daemons of a machine.
/// `cluster` is [`crate::setup::Setup::cluster_realm`].
pub(crate) fn container_name(cluster: &str, node: &str, job: JobId, attempt: AttemptId) -> String {
    let plain = |text: &str| -> String {
        text.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '-' }).collect()
    };
    format!("flurm_{}_{}_job{}_{:x}", plain(cluster), plain(node), job.0, attempt.0)
}

/// Returns the name of the batch script's container.
pub(crate) fn batch_container(of_attempt: &str) -> String {
    format!("{of_attempt}/batch")
}

/// Returns the name of a step's container.
pub(crate) fn step_container(of_attempt: &str, step: u32) -> String {
    format!("{of_attempt}/step{step}")
}

/// Returns the name of the container for the task epilogs of a batch script or step. Signals to the
/// tasks do not reach it.
pub(crate) fn epilog_container(of_tasks: &str) -> String {
    format!("{of_tasks}.epilog")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directory_names_round_trip() {
        let spool = Spool::new(Path::new("/spool"), Path::new("/run/n1"));
        let dir = spool.attempt(JobId(12), AttemptId(0xab));
        assert_eq!(dir.path(), Path::new("/run/n1/job00012.ab"));
        assert_eq!(dir.script(), Path::new("/spool/job00012.ab/slurm_script"));
        assert_eq!(Spool::parse("job00012.ab"), Some((JobId(12), AttemptId(0xab))));
        assert_eq!(Spool::parse("ledger"), None);
        assert_eq!(Spool::parse("job12"), None);
        assert_eq!(dir.step(3).path(), Path::new("/run/n1/job00012.ab/step3"));
        assert_eq!(AttemptDir::parse_step("step3"), Some(3));
        assert_eq!(AttemptDir::parse_step("slurm_script"), None);
        let socket = dir.step(3).slurm_socket("n1", JobId(12), 3);
        assert_eq!(socket, Path::new("/spool/n1_12.3"));
        assert_eq!(dir.slurm_socket("n1", JobId(12), 4), Path::new("/spool/n1_12.4"));
    }
}
