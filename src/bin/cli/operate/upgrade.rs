//! `flurm upgrade`.

use std::io::Write as _;
use std::path::Path;
use std::process::ExitCode;

use clap::Subcommand;
use flurm_base::Span;
use flurm_ctld::upgrade::DECISIONS;
use flurm_host::admin::Client;
use flurm_host::admin::upgrade::{self, Daemon, Rollout, Versions};
use flurm_rt_tokio::Tokio;

use super::error::OperateError;
use super::{table, upgrade_policy, with_client};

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
    /// From 0.2.0, it first stops at changes of policy, and names the lines to write.
    /// Until `finalize`, install the previous binaries and run it again to roll back.
    #[command(verbatim_doc_comment)]
    Apply {
        /// Nodes to reload at a time, after the first.
        #[arg(long, value_name = "N", default_value_t = 32, value_parser = clap::value_parser!(u16).range(1..=512))]
        batch: u16,
        /// Seconds that a daemon may take to be healthy again.
        #[arg(long, value_name = "SECONDS", default_value_t = 120, value_parser = clap::value_parser!(u32).range(1..))]
        timeout: u32,
        /// Accept the new behaviour of these policies.
        #[arg(long, value_name = "CHANGE", value_delimiter = ',', value_parser = DECISIONS)]
        accept: Vec<String>,
    },
    /// Raise the cluster version to that of the running binaries. This cannot be undone.
    Finalize,
}

impl Command {
    pub(in crate::cli) fn run(self, conf: &Path) -> Result<ExitCode, OperateError> {
        with_client(conf, async |client| match self {
            Self::Status { json } => status(client, conf, json).await,
            Self::Apply { batch, timeout, accept } => {
                upgrade_policy::check(client, conf, &accept).await?;
                apply(client, conf, batch, timeout).await
            }
            Self::Finalize => finalize(client, conf).await,
        })?;
        Ok(ExitCode::SUCCESS)
    }
}

async fn status(client: &Client<Tokio>, conf: &Path, json: bool) -> Result<(), OperateError> {
    let versions = upgrade::versions(client).await.map_err(OperateError::Request)?;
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
    upgrade_policy::print_notes(&versions, conf);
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

async fn apply(
    client: &Client<Tokio>,
    conf: &Path,
    batch: u16,
    timeout: u32,
) -> Result<(), OperateError> {
    // A closed pipe must not end the rollout halfway.
    let progress = |line: String| drop(writeln!(std::io::stdout(), "{line}"));
    let wait = Span::secs(timeout.into());
    let done = Rollout { client, batch: batch.into(), wait, progress: &progress }.run().await;
    done.map_err(OperateError::UpgradeStopped)?;
    let versions = upgrade::versions(client).await.map_err(OperateError::Request)?;
    progress(next_step(&versions));
    upgrade_policy::print_notes(&versions, conf);
    Ok(())
}

async fn finalize(client: &Client<Tokio>, conf: &Path) -> Result<(), OperateError> {
    let versions = upgrade::versions(client).await.map_err(OperateError::Request)?;
    match upgrade::finalize(client, &versions).await.map_err(OperateError::Request)? {
        same if same == versions.cluster_version => {
            println!("The cluster version is already {same}.")
        }
        raised => {
            println!("The cluster version is now {raised}.");
            upgrade_policy::print_notes(&versions, conf);
        }
    }
    Ok(())
}
