//! `flurm node`.

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use clap::builder::NonEmptyStringValueParser;
use clap::{Args, Subcommand};
use flurm_base::terminal::escaped;
use flurm_ctld::NodeAction;
use flurm_host::admin::Request;
use flurm_query::{Inventory, NodeSummary, PartitionDemand};

use super::error::OperateError;
use super::{say, table, with_client};

/// How long a controller that has just responded may take.
const WAIT: Duration = Duration::from_secs(15);

#[derive(Debug, Args)]
pub(in crate::cli) struct Names {
    /// Node names or host lists.
    #[arg(value_name = "NAME", required = true, value_parser = NonEmptyStringValueParser::new())]
    names: Vec<String>,
}

#[derive(Debug, Subcommand)]
pub(in crate::cli) enum Command {
    /// List the nodes, and the pending work that more nodes could start.
    List {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Start no more jobs on nodes.
    Drain {
        #[command(flatten)]
        nodes: Names,
        /// The reason that sinfo shows.
        #[arg(long, value_name = "TEXT")]
        reason: String,
        /// Keep an existing reason unless it starts with PREFIX.
        #[arg(long, value_name = "PREFIX", value_parser = NonEmptyStringValueParser::new())]
        keep_other: Option<String>,
    },
    /// Return nodes to service.
    Resume {
        #[command(flatten)]
        nodes: Names,
        /// Skip nodes whose reason does not start with PREFIX.
        #[arg(long, value_name = "PREFIX", value_parser = NonEmptyStringValueParser::new())]
        only_reason: Option<String>,
    },
    /// Declare that nodes have stopped, and requeue or end their jobs now
    ///
    /// A false fence lets a job run twice at once. A node whose daemon responds is refused.
    #[command(verbatim_doc_comment)]
    Fence(Names),
    /// Delete dynamic nodes that have no jobs.
    Delete {
        #[command(flatten)]
        nodes: Names,
        /// Skip nodes that are out of service for a reason that does not start with PREFIX.
        #[arg(long, value_name = "PREFIX", value_parser = NonEmptyStringValueParser::new())]
        only_reason: Option<String>,
    },
}

impl Command {
    pub(in crate::cli) fn run(self, conf: &Path) -> Result<ExitCode, OperateError> {
        let (nodes, action) = match self {
            Self::List { json } => return list(conf, json),
            Self::Drain { nodes, reason, keep_other } => {
                (nodes, NodeAction::Drain { reason, prefix: keep_other })
            }
            Self::Resume { nodes, only_reason: prefix } => (nodes, NodeAction::Resume { prefix }),
            Self::Fence(nodes) => (nodes, NodeAction::Fence),
            Self::Delete { nodes, only_reason: prefix } => (nodes, NodeAction::Delete { prefix }),
        };
        action.validate().map_err(OperateError::request)?;
        let request = Request::ChangeNodes { nodes: nodes.names.join(","), action };
        with_client(conf, async |client| {
            client.ask_ready::<()>(&request, WAIT).await.map_err(OperateError::request)
        })?;
        Ok(ExitCode::SUCCESS)
    }
}

fn list(conf: &Path, json: bool) -> Result<ExitCode, OperateError> {
    let all: Inventory = with_client(conf, async |client| {
        client.ask_ready(&Request::Nodes, WAIT).await.map_err(OperateError::request)
    })?;
    if json {
        say(&(serde_json::to_string(&all)? + "\n"));
        return Ok(ExitCode::SUCCESS);
    }
    let nodes: Vec<_> = all.nodes.iter().map(node_row).collect();
    say(&table(["NODE", "STATE", "ADDRESS", "RESPONDING", "JOBS", "UNFENCED", "REASON"], &nodes));
    let partitions: Vec<_> = all.partitions.iter().map(partition_row).collect();
    say("\n");
    say(&table(["PARTITION", "PENDING JOBS", "CPUS", "NODES"], &partitions));
    Ok(ExitCode::SUCCESS)
}

fn node_row(node: &NodeSummary) -> [String; 7] {
    let word = |flag: bool| if flag { "yes" } else { "no" }.to_owned();
    [
        escaped(&node.name),
        node.state.clone(),
        escaped(&node.address),
        word(node.responding),
        node.jobs.to_string(),
        word(node.unfenced),
        escaped(node.reason.as_deref().unwrap_or("-")),
    ]
}

fn partition_row(partition: &PartitionDemand) -> [String; 4] {
    let PartitionDemand { name, pending_jobs: jobs, pending_cpus: cpus, pending_nodes } = partition;
    [escaped(name), jobs.to_string(), cpus.to_string(), pending_nodes.to_string()]
}
