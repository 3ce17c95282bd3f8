//! `flurm upgrade`.

use std::io::Write as _;
use std::path::Path;
use std::process::ExitCode;

use clap::Subcommand;
use flurm_base::Span;
use flurm_host::admin::Client;
use flurm_host::admin::upgrade::{self, Daemon, Rollout, Versions};
use flurm_rt_tokio::Tokio;

use super::error::OperateError;
use super::{table, with_client};

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum Command {
    /// List the cluster version and the version of every daemon.
    Status {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Have every daemon execute the binary that is installed on its host
    ///
    /// Reloads flurmdbd, the followers, the leader and the nodes, in that order. Jobs
    /// and connections carry on. Stops at the first daemon that is not healthy.
    /// Until `finalize`, install the previous binaries and run it again to roll back.
    #[command(verbatim_doc_comment)]
    Apply {
        /// Nodes to reload at a time, after the first.
        #[arg(long, value_name = "N", default_value_t = 32, value_parser = clap::value_parser!(u16).range(1..=512))]
        batch: u16,
        /// Seconds that a daemon may take to be healthy again.
        #[arg(long, value_name = "SECONDS", default_value_t = 120, value_parser = clap::value_parser!(u32).range(1..))]
        timeout: u32,
        /// Has no effect; `apply` of 0.4.0 needs it for a cluster of 0.2.0.
        #[arg(long, value_name = "CHANGE", value_delimiter = ',')]
        accept: Vec<String>,
    },
    /// Raise the cluster version to that of the running binaries. This cannot be undone.
    Finalize,
}

impl Command {
    pub(in crate::cli) fn run(self, conf: &Path) -> Result<ExitCode, OperateError> {
        if matches!(self, Self::Apply { .. })
            && let errors = crate::cli::conf_check::errors(conf)
            && !errors.is_empty()
        {
            let text = "no daemon was reloaded, because this release refuses these lines";
            return Err(OperateError::UpgradeStopped(
                format!("{text}:\n{}", errors.trim_end()).into(),
            ));
        }
        with_client(conf, async |client| match self {
            Self::Status { json } => status(client, json).await,
            Self::Apply { batch, timeout, accept: _ } => apply(client, batch, timeout).await,
            Self::Finalize => finalize(client).await,
        })?;
        Ok(ExitCode::SUCCESS)
    }
}

async fn status(client: &Client<Tokio>, json: bool) -> Result<(), OperateError> {
    let versions = upgrade::versions(client).await.map_err(OperateError::request)?;
    if json {
        println!("{:#}", serde_json::to_value(&versions)?);
        return Ok(());
    }
    let row = |daemon: &Daemon| {
        let (version, supports) = match &daemon.build {
            Some(it) => (
                it.version.clone(),
                format!("{} to {}", it.cluster_version_min, it.cluster_version_max),
            ),
            None => ("-".to_owned(), daemon.error.clone().unwrap_or_default()),
        };
        [daemon.name.clone(), daemon.kind.to_owned(), version, supports]
    };
    let rows: Vec<_> = versions.daemons.iter().map(row).collect();
    println!("Cluster version: {}\n", versions.cluster_version);
    println!("{}", table(["NAME", "DAEMON", "VERSION", "CLUSTER VERSIONS"], &rows));
    println!("{}", next_step(&versions));
    Ok(())
}

fn next_step(versions: &Versions) -> String {
    let (current, target) = (versions.cluster_version, versions.target());
    match versions.outdated().count() {
        0 if target <= current => format!("Cluster version {current} is final."),
        0 => format!(
            "`flurm upgrade finalize` raises the cluster version from {current} to {target}."
        ),
        count => format!(
            "{count} daemons do not support cluster version {target}; install the new binaries and \
             run `flurm upgrade apply`."
        ),
    }
}

async fn apply(client: &Client<Tokio>, batch: u16, timeout: u32) -> Result<(), OperateError> {
    // A closed pipe must not end the rollout halfway.
    let progress = |line: String| drop(writeln!(std::io::stdout(), "{line}"));
    let wait = Span::secs(timeout.into());
    let done = Rollout { client, batch: batch.into(), wait, progress: &progress }.run().await;
    done.map_err(|error| OperateError::UpgradeStopped(error.into()))?;
    let versions = upgrade::versions(client).await.map_err(OperateError::request)?;
    progress(next_step(&versions));
    Ok(())
}

async fn finalize(client: &Client<Tokio>) -> Result<(), OperateError> {
    let versions = upgrade::versions(client).await.map_err(OperateError::request)?;
    match upgrade::finalize(client, &versions).await.map_err(OperateError::request)? {
        same if same == versions.cluster_version => {
            println!("The cluster version is already {same}.")
        }
        raised => {
            println!("The cluster version is now {raised}.");
        }
    }
    Ok(())
}
