//! Where a node daemon and its step daemons keep what they must not forget.
//!
//! `SlurmdSpoolDir` holds what must outlive a loss of power: the ledger, and for each attempt its script and
//! an end that no controller has heard of yet. `RunDir` holds what means nothing once the machine has lost its
//! power, since then all processes are gone: launch records, sockets, how each attempt and step stands.

pub(crate) mod report;
pub(crate) mod slots;

use std::path::{Path, PathBuf};

use flurm_base::{AttemptId, JobId, fnv1a};

/// Largest launch record read back, bytes.
pub(crate) const RECORD_MAX: usize = 128 * 1024 * 1024;

/// What the name of a step's folder begins with.
const STEP_PREFIX: &str = "step";

/// The spool of one node daemon.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Spool {
    root: PathBuf,
    /// This node's part of `RunDir`, or the spool where there is none.
    run: PathBuf,
}

/// The folder of one attempt.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AttemptFolder {
    path: PathBuf,
    /// The attempt's folder in the spool.
    lasting: PathBuf,
}

impl Spool {
    /// The spool in this folder, with what is brief in another.
    pub(crate) fn new(root: &Path, run: &Path) -> Self {
        Self { root: root.to_path_buf(), run: run.to_path_buf() }
    }

    /// Where in `RunDir` the node has what is brief: its name alone may be on the machine twice.
    pub(crate) fn run_folder(run_dir: &str, node: &str, root: &Path) -> PathBuf {
        let digest = fnv1a(root.as_os_str().as_encoded_bytes().iter().copied());
        Path::new(run_dir).join(format!("{node}-{digest:08x}"))
    }

    /// The folder itself.
    pub(crate) fn root(&self) -> &Path {
        &self.root
    }

    /// The folder for what is brief.
    pub(crate) fn run(&self) -> &Path {
        &self.run
    }

    /// The ledger of attempts: what its two files are called, but for their endings.
    pub(crate) fn ledger(&self) -> PathBuf {
        self.root.join("ledger")
    }

    /// Where the meter of the node's energy stands.
    pub(crate) fn energy(&self) -> PathBuf {
        self.root.join("energy")
    }

    /// The folder of an attempt.
    pub(crate) fn attempt(&self, job: JobId, attempt: AttemptId) -> AttemptFolder {
        let name = format!("job{:05}.{:x}", job.0, attempt.0);
        AttemptFolder { path: self.run.join(&name), lasting: self.root.join(name) }
    }

    /// The attempt whose folder has this name, if it is one.
    pub(crate) fn parse(name: &str) -> Option<(JobId, AttemptId)> {
        let (job, attempt) = name.strip_prefix("job")?.split_once('.')?;
        let attempt = u64::from_str_radix(attempt, 16).ok()?;
        Some((JobId(job.parse().ok()?), AttemptId(attempt)))
    }
}

impl AttemptFolder {
    /// The folder at this path, of an attempt with that one in the spool.
    pub(crate) fn at(path: &Path, lasting: &Path) -> Self {
        Self { path: path.to_path_buf(), lasting: lasting.to_path_buf() }
    }

    /// The folder itself.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// The attempt's folder in the spool, which is there where the attempt has a script.
    pub(crate) fn lasting(&self) -> &Path {
        &self.lasting
    }

    /// The order, written before anything starts.
    pub(crate) fn launch(&self) -> PathBuf {
        self.path.join("launch")
    }

    /// What programs of the site are told of the job.
    pub(crate) fn facts(&self) -> PathBuf {
        self.path.join("job")
    }

    /// How the prolog stands, where one is due.
    pub(crate) fn prolog(&self) -> PathBuf {
        self.path.join("prolog")
    }

    /// The user's script.
    pub(crate) fn script(&self) -> PathBuf {
        self.lasting.join("slurm_script")
    }

    /// How a script ended of which no controller has heard yet.
    pub(crate) fn lasting_end(&self) -> PathBuf {
        self.lasting.join("end")
    }

    /// How the attempt ended.
    pub(crate) fn end(&self) -> PathBuf {
        self.path.join("end")
    }

    /// Where the meter of the node's energy stood when this began.
    pub(crate) fn energy(&self) -> PathBuf {
        self.path.join("energy")
    }

    /// There once a controller has taken the report of the end.
    pub(crate) fn reported(&self) -> PathBuf {
        self.path.join("reported")
    }

    /// The folder of one of the attempt's steps.
    pub(crate) fn step(&self, number: u32) -> Self {
        let path = self.path.join(format!("{STEP_PREFIX}{number}"));
        Self { path, lasting: self.lasting.clone() }
    }

    /// Holds an empty file for each step that must not come (again), `MaxStepCount` at most. It stays as
    /// long as the attempt does; a step's own folder goes with the step.
    pub(crate) fn claims(&self) -> PathBuf {
        self.path.join("claims")
    }

    /// The file of one step there.
    pub(crate) fn claim(&self, step: u32) -> PathBuf {
        self.claims().join(step.to_string())
    }

    /// The step whose folder has this name, if it is one.
    pub(crate) fn parse_step(name: &str) -> Option<u32> {
        name.strip_prefix(STEP_PREFIX)?.parse().ok()
    }

    /// Where the step daemon listens for Slurm's own programs: in the spool itself.
    pub(crate) fn slurm_socket(&self, node: &str, job: JobId, step: u32) -> PathBuf {
        let spool = self.lasting.parent().unwrap_or(&self.lasting);
        spool.join(match flurm_base::steps::split(step) {
            (step, None) => format!("{node}_{}.{step}", job.0),
            (step, Some(component)) => format!("{node}_{}.{step}.{component}", job.0),
        })
    }

    /// Where windows of the job's programs are shown, once that is known.
    pub(crate) fn display(&self) -> PathBuf {
        self.path.join("display")
    }

    /// The user's own folder in it: with what proves to a display that somebody may show windows there,
    /// which xauth locks by another file beside it.
    pub(crate) fn of_display(&self) -> PathBuf {
        self.path.join("x11")
    }

    /// Where the step daemon listens while it lives.
    pub(crate) fn socket(&self) -> PathBuf {
        self.path.join("sock")
    }
}

/// The name of the container that holds those of an attempt's script and steps, unique among all node
/// daemons of a machine; `cluster` is [`crate::setup::Setup::cluster_realm`].
pub(crate) fn container_name(cluster: &str, node: &str, job: JobId, attempt: AttemptId) -> String {
    let plain = |text: &str| -> String {
        text.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '-' }).collect()
    };
    format!("flurm_{}_{}_job{}_{:x}", plain(cluster), plain(node), job.0, attempt.0)
}

/// The name of the container of a batch script, by that of its attempt.
pub(crate) fn batch_container(of_attempt: &str) -> String {
    format!("{of_attempt}/batch")
}

/// The name of the container of a step, by that of its attempt.
pub(crate) fn step_container(of_attempt: &str, step: u32) -> String {
    format!("{of_attempt}/step{step}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_folder_name_tells_its_attempt() {
        let spool = Spool::new(Path::new("/spool"), Path::new("/run/n1"));
        let folder = spool.attempt(JobId(12), AttemptId(0xab));
        assert_eq!(folder.path(), Path::new("/run/n1/job00012.ab"));
        assert_eq!(folder.script(), Path::new("/spool/job00012.ab/slurm_script"));
        assert_eq!(Spool::parse("job00012.ab"), Some((JobId(12), AttemptId(0xab))));
        assert_eq!(Spool::parse("ledger"), None);
        assert_eq!(Spool::parse("job12"), None);
        assert_eq!(folder.step(3).path(), Path::new("/run/n1/job00012.ab/step3"));
        assert_eq!(AttemptFolder::parse_step("step3"), Some(3));
        assert_eq!(AttemptFolder::parse_step("slurm_script"), None);
        let socket = folder.step(3).slurm_socket("n1", JobId(12), 3);
        assert_eq!(socket, Path::new("/spool/n1_12.3"));
        assert_eq!(folder.slurm_socket("n1", JobId(12), 4), Path::new("/spool/n1_12.4"));
    }
}
