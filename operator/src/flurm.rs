//! Runs the `flurm` command of the operator's image against a cluster.

use std::collections::BTreeMap;
use std::io::Write as _;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::process::{Output, Stdio};
use std::time::Duration;

use serde::Deserialize;
use serde::de::DeserializeOwned;
use tempfile::TempDir;

use crate::names::{self, KEY_FILE, Names};
use crate::plan::cluster::Health;
use crate::plan::node_set::{Drain, Node};
use crate::render::config::{self, Config};
use crate::validate::Invalid;

/// Longer than any request of the command, which gives up by itself.
const RUN_MAX: Duration = Duration::from_secs(120);
/// The number of log entries by which a controller that has caught up may be behind.
const LAG_MAX: u64 = 1000;

/// A failed command.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// It could not be started, or its files could not be written.
    #[error("could not run flurm: {0}")]
    Io(#[from] std::io::Error),
    /// It did not succeed.
    #[error("flurm {command}: {message}")]
    Failed {
        /// Its arguments.
        command: String,
        /// Its standard error.
        message: String,
    },
}

/// `flurm status --json`.
#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub struct Status {
    /// The leader, if it has a quorum.
    pub leader: Option<String>,
    /// The cluster version.
    pub cluster_version: u32,
    /// The problems, each with its remedy.
    pub problems: Vec<String>,
    voters: Option<Vec<String>>,
    changing_members: bool,
    controllers: Vec<Controller>,
}

#[derive(Clone, Debug, Deserialize)]
struct Controller {
    name: String,
    lag: Option<u64>,
    conf_sha256: Option<String>,
    daemon: Option<Daemon>,
}

#[derive(Clone, Debug, Deserialize)]
struct Daemon {
    is_ready: bool,
    build: Build,
}

#[derive(Clone, Debug, Deserialize)]
struct Build {
    cluster_version_max: u32,
}

impl Status {
    /// The report with ordinals for names.
    pub fn health(&self, names: &Names) -> Health {
        let prefix = names.of("controller");
        let ordinal = |name: &String| names::ordinal(&prefix, name);
        let mut health = Health {
            leader: self.leader.as_ref().and_then(ordinal),
            voters: self.voters.iter().flatten().filter_map(ordinal).collect(),
            is_changing: self.changing_members,
            can_finalize: !self.controllers.is_empty(),
            ..Health::default()
        };
        for controller in &self.controllers {
            let Some((at, daemon)) = ordinal(&controller.name).zip(controller.daemon.as_ref())
            else {
                health.can_finalize = false;
                continue;
            };
            health.responding.insert(at, controller.conf_sha256.clone().unwrap_or_default());
            if daemon.is_ready && controller.lag.is_some_and(|lag| lag <= LAG_MAX) {
                health.caught_up.insert(at);
            }
            health.can_finalize &= daemon.build.cluster_version_max > self.cluster_version;
        }
        health
    }
}

/// `flurm node list --json`.
#[derive(Clone, Debug, Deserialize)]
pub struct Inventory {
    nodes: Vec<NodeRecord>,
    /// The pending work.
    pub partitions: Vec<Partition>,
}

#[derive(Clone, Debug, Deserialize)]
struct NodeRecord {
    name: String,
    dynamic: bool,
    drain: bool,
    reason: Option<String>,
    jobs: u64,
    unfenced: bool,
}

/// The pending work of a partition that more nodes could start.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
pub struct Partition {
    /// Its name.
    pub name: String,
    /// The number of jobs.
    pub pending_jobs: i64,
    /// The CPUs that they request.
    pub pending_cpus: i64,
    /// The nodes that they request.
    pub pending_nodes: i64,
}

impl Inventory {
    /// The nodes of a node set, by ordinal.
    pub fn nodes_of(&self, node_set: &str) -> BTreeMap<u32, Node> {
        let node = |record: &NodeRecord| {
            let is_own =
                record.reason.as_ref().is_some_and(|it| it.starts_with(names::REASON_PREFIX));
            let drain =
                record.drain.then_some(if is_own { Drain::Own } else { Drain::Administrator });
            let node = Node { drain, is_busy: record.jobs > 0 || record.unfenced };
            Some((names::ordinal(node_set, &record.name)?, node))
        };
        self.nodes.iter().filter(|record| record.dynamic).filter_map(node).collect()
    }
}

/// The command, with a private configuration directory.
#[derive(Debug)]
pub struct Flurm {
    program: PathBuf,
    directory: TempDir,
}

impl Flurm {
    fn with_files<'a>(
        program: &Path,
        files: impl IntoIterator<Item = (&'a str, &'a [u8])>,
    ) -> Result<Self, Error> {
        let directory = tempfile::tempdir()?;
        for (name, bytes) in files {
            let mut options = std::fs::File::options();
            let options = options.write(true).create_new(true).mode(0o600);
            options.open(directory.path().join(name))?.write_all(bytes)?;
        }
        Ok(Self { program: program.to_owned(), directory })
    }

    /// Prepares requests to a cluster. No text of its spec is involved, so they also work while
    /// the spec is invalid.
    ///
    /// # Errors
    /// The files cannot be written.
    pub fn connect(program: &Path, names: &Names, members: u32, key: &[u8]) -> Result<Self, Error> {
        let conf = config::connection(names, members);
        Self::with_files(program, [("slurm.conf", conf.as_bytes()), (KEY_FILE, key)])
    }

    /// Parses a configuration as the daemons will. It executes nothing and reads no other file.
    ///
    /// # Errors
    /// The check could not be run.
    pub async fn check(program: &Path, config: &Config) -> Result<Result<(), Invalid>, Error> {
        let files = config.files.iter().map(|(name, text)| (name.as_str(), text.as_bytes()));
        let slurmdbd_conf = ("slurmdbd.conf", config.slurmdbd_conf.as_bytes());
        let flurm = Self::with_files(program, files.chain([slurmdbd_conf]))?;
        let arguments = ["conf", "check", "--files-only"];
        let output = flurm.output(&arguments).await?;
        Ok(match output.status.code() {
            Some(0) => Ok(()),
            Some(1) => {
                Err(Invalid { reason: "InvalidConfiguration", message: flurm.stderr(&output) })
            }
            _ => return Err(flurm.failure(&arguments, &output)),
        })
    }

    async fn output(&self, arguments: &[&str]) -> Result<Output, Error> {
        let mut command = tokio::process::Command::new(&self.program);
        command.args(arguments).env_clear().stdin(Stdio::null()).kill_on_drop(true);
        command.env("SLURM_CONF", self.directory.path().join("slurm.conf"));
        Ok(tokio::time::timeout(RUN_MAX, command.output())
            .await
            .map_err(std::io::Error::from)??)
    }

    /// Without the directory's random name, which would make every message a change of status.
    fn stderr(&self, output: &Output) -> String {
        let directory = format!("{}/", self.directory.path().display());
        String::from_utf8_lossy(&output.stderr).trim().replace(&directory, "")
    }

    fn failure(&self, arguments: &[&str], output: &Output) -> Error {
        let message = match self.stderr(output) {
            text if text.is_empty() => output.status.to_string(),
            text => text,
        };
        Error::Failed { command: arguments.join(" "), message }
    }

    /// Runs a command that changes the cluster.
    ///
    /// # Errors
    /// It fails.
    pub async fn run(&self, arguments: &[&str]) -> Result<(), Error> {
        let output = self.output(arguments).await?;
        if output.status.success() { Ok(()) } else { Err(self.failure(arguments, &output)) }
    }

    /// Ignores the exit status, since that of `flurm status` also reports an unhealthy cluster.
    async fn query<T: DeserializeOwned>(&self, arguments: &[&str]) -> Result<T, Error> {
        let output = self.output(arguments).await?;
        serde_json::from_slice(&output.stdout).map_err(|error| match output.status.success() {
            true => Error::Failed { command: arguments.join(" "), message: error.to_string() },
            false => self.failure(arguments, &output),
        })
    }

    /// Asks every controller for its state. It needs no quorum.
    ///
    /// # Errors
    /// The command prints no report.
    pub async fn status(&self) -> Result<Status, Error> {
        self.query(&["status", "--json"]).await
    }

    /// Lists the nodes and the pending work.
    ///
    /// # Errors
    /// There is no quorum.
    pub async fn inventory(&self) -> Result<Inventory, Error> {
        self.query(&["node", "list", "--json"]).await
    }
}
