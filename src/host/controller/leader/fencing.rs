//! Declares unresponsive nodes lost, and runs `FenceProgram` for them.

use std::collections::BTreeMap;
use std::sync::Arc;

use flurm_base::sync::Mutex;
use flurm_base::{Span, Time};
use flurm_model::{Cluster, FenceKind, NodeName, Operation};
use flurm_rt::{AsyncRuntime, Clock, Env};

use super::error::LeaderError;
use crate::controller::bulk::propose_all;
use crate::controller::orders::{OrderError, clock_now, commit};
use crate::controller::scan::scan;
use crate::controller::state::Controller;
use crate::log_target::NODE_PING;
use crate::site_program::{self, SiteProgram};
use crate::task::detach;

/// Interval between checks for lost nodes.
const POLL_INTERVAL: Span = Span::secs(1);
/// Maximum number of concurrent runs of `FenceProgram`.
const RUNS_MAX: usize = 32;
/// Delay after the first failure of `FenceProgram`; doubles up to [`RETRY_MAX`].
const RETRY_MIN: Span = Span::secs(2);
/// Maximum delay between two runs for one node.
const RETRY_MAX: Span = Span::secs(120);

/// A lost node and the start of its outage.
pub(crate) type Outage = (NodeName, Time);

/// The progress of `FenceProgram` for one outage.
#[derive(Clone, Copy, Default)]
struct Progress {
    running: bool,
    failures: u32,
    /// Monotonic time of the next run.
    due: Span,
}

type Runs = Arc<Mutex<BTreeMap<Outage, Progress>>>;

/// Watches for lost nodes in the background until `term` ends.
pub(crate) async fn run<E: Env>(controller: Controller<E>, term: u64) {
    let runs = Runs::default();
    while controller.leading() == Some(term) {
        if let Err(error) = release_lost_nodes(&controller, term).await {
            tracing::debug!(target: NODE_PING, "could not commit the loss of a node: {error}");
        }
        start_programs(&controller, term, &runs).await;
        E::Rt::sleep(POLL_INTERVAL.duration()).await;
    }
}

async fn release_lost_nodes<E: Env>(
    controller: &Controller<E>,
    term: u64,
) -> Result<(), OrderError> {
    let (now, at) = (clock_now(controller), controller.env().clock().wall());
    let timeout = controller.setup().slurmd_timeout();
    let shared = controller.clone();
    let find = move |cluster: &Cluster| {
        let silence = |node: &NodeName| {
            let liveness = shared.health().lock();
            liveness.silence(node, now).filter(|_| liveness.term() == term).unwrap_or_default()
        };
        (flurm_ctld::losses_due(cluster, silence, timeout, at), cluster.lost_holders())
    };
    let (due, holders) = scan(controller, Cluster::order_sources, find).await.unwrap_or_default();
    holders.into_iter().for_each(|holder| super::leases::fence_lost(controller, holder));
    propose_all(controller, term, due).await?;
    Ok(())
}

/// Starts `FenceProgram` for the unfenced outages that are due, longest waiting first.
async fn start_programs<E: Env>(controller: &Controller<E>, term: u64, runs: &Runs) {
    let program = controller.setup().flurm().fence_command().map(str::to_owned);
    let Some(program) = program else { return };
    let outages = scan(controller, Cluster::order_sources, flurm_ctld::fences_needed).await;
    let Some(outages) = outages else { return };
    let now = clock_now(controller);
    let mut table = runs.lock();
    table.retain(|outage, run| run.running || outages.contains(outage));
    for outage in outages {
        table.entry(outage).or_default();
    }
    let room = RUNS_MAX.saturating_sub(table.values().filter(|run| run.running).count());
    let mut due: Vec<_> =
        table.iter_mut().filter(|(_, run)| !run.running && run.due <= now).collect();
    due.sort_by_key(|(_, run)| run.due);
    for (outage, run) in due.into_iter().take(room) {
        run.running = true;
        let (controller, runs) = (controller.clone(), runs.clone());
        let (outage, program, failures) = (outage.clone(), program.clone(), run.failures);
        detach::<E>(async move {
            if let Err(text) = fence(&controller, term, &outage, program).await {
                tracing::error!(target: NODE_PING, "could not fence {}: {text}", outage.0);
            }
            let pause = Span(RETRY_MIN.0 << failures.min(10)).min(RETRY_MAX);
            let (due, failures) = (clock_now(&controller) + pause, failures.saturating_add(1));
            runs.lock().insert(outage, Progress { running: false, failures, due });
        });
    }
}

/// Runs `FenceProgram` once and commits its success. It is killed if the node responds meanwhile.
async fn fence<E: Env>(
    controller: &Controller<E>,
    term: u64,
    outage: &Outage,
    command: String,
) -> Result<(), LeaderError> {
    let (node, since) = outage;
    let setup = controller.setup();
    let site = SiteProgram {
        container: controller
            .container_name(format_args!("Fence_{node}_{}_{term}", since.micros())),
        command,
        arguments: vec![node.to_string()],
        environment: vec![
            format!("SLURM_CLUSTER_NAME={}", setup.cluster_name()),
            format!("SLURM_CONF={}", setup.conf_path().display()),
        ],
        limit: setup.flurm().fence_timeout.duration(),
    };
    let wanted = || {
        controller.leading() == Some(term) && outage_of(controller, node).as_ref() == Some(outage)
    };
    if !wanted() {
        return Ok(());
    }
    let outcome = site_program::run_while(controller.env(), site, wanted).await;
    flurm_base::sometimes!(outcome.is_err(), "FenceProgram failed");
    if !flurm_base::planted::is("host_ignores_fence_failures") {
        outcome.map_err(LeaderError::FenceProgram)?;
    }
    tracing::info!(target: NODE_PING, "FenceProgram fenced {node}");
    Ok(record(controller, outage.clone(), FenceKind::Program).await?)
}

/// Returns the current outage of a node, if it is lost.
pub(crate) fn outage_of<E: Env>(controller: &Controller<E>, node: &NodeName) -> Option<Outage> {
    let loss = controller.locked().cluster().node(node)?.loss?;
    Some((node.clone(), loss.since))
}

/// Commits a fence. `outage` must have been read before the fencing action began.
pub(crate) async fn record<E: Env>(
    controller: &Controller<E>,
    (node, since): Outage,
    fence: FenceKind,
) -> Result<(), OrderError> {
    let at = controller.env().clock().wall();
    commit(controller, &Operation::NodeFenced { node, since, fence }.at(at)).await
}
