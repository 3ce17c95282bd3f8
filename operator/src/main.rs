//! `flurm-operator`.

use std::error::Error;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::ExitCode;

use clap::{Args, Parser};
use flurm_operator::controller::{self, Settings};
use flurm_operator::lease::Elector;
use flurm_operator::metrics::Metrics;
use tokio::signal::unix::{SignalKind, signal};
use tracing_subscriber::EnvFilter;

/// Manages the FlurmClusters and NodeSets of one Kubernetes namespace.
#[derive(Debug, Parser)]
#[command(version)]
enum Command {
    /// Reconcile until SIGTERM. RUST_LOG sets the log level.
    Run(Options),
    /// Print the CustomResourceDefinitions.
    Crds,
}

#[derive(Debug, Args)]
struct Options {
    /// The namespace; by default the operator's own.
    #[arg(long)]
    namespace: Option<String>,
    /// The DNS domain of the Kubernetes cluster.
    #[arg(long, default_value = "cluster.local")]
    cluster_domain: String,
    /// The address for /metrics and /livez.
    #[arg(long, default_value = "0.0.0.0:8080")]
    listen: SocketAddr,
    /// The flurm command.
    #[arg(long, default_value = "/usr/bin/flurm")]
    flurm: PathBuf,
    /// This instance's name in the lease and in events.
    #[arg(long, env = "HOSTNAME")]
    identity: String,
}

async fn run(options: Options) -> Result<(), Box<dyn Error>> {
    let Options { namespace, cluster_domain: domain, listen, flurm, identity } = options;
    let mut terminate = signal(SignalKind::terminate())?;
    let client = kube::Client::try_default().await?;
    let namespace = namespace.unwrap_or_else(|| client.default_namespace().to_owned());
    let listener = tokio::net::TcpListener::bind(listen).await;
    let metrics = Metrics::default();
    tokio::spawn(metrics.clone().serve(listener.map_err(|error| format!("{listen}: {error}"))?));

    let leases = kube::Api::namespaced(client.clone(), &namespace);
    let mut elector = Elector::new(leases, identity.clone());
    tokio::select! {
        () = elector.acquire() => tracing::info!(namespace, "acquired the lease"),
        _ = terminate.recv() => return Ok(()),
    }
    let settings = Settings { namespace, domain, flurm, identity };
    tokio::select! {
        biased;
        () = elector.hold() => Err("lost the lease".into()),
        _ = terminate.recv() => Ok::<(), Box<dyn Error>>(()),
        () = controller::run(client, settings, metrics) => Err("a watch has ended".into()),
    }?;
    Ok(elector.release().await?)
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let options = match Command::parse() {
        Command::Run(options) => options,
        Command::Crds => {
            print!("{}", flurm_operator::api::definitions());
            return ExitCode::SUCCESS;
        }
    };
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("info"));
    tracing_subscriber::fmt().with_env_filter(filter).with_writer(std::io::stderr).init();
    if let Err(error) = run(options).await {
        tracing::error!("{error}");
        return ExitCode::FAILURE;
    }
    ExitCode::SUCCESS
}
