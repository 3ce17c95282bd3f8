//! Runs `RebootProgram` and `HealthCheckProgram`.

use std::time::Duration;

use flurm_ctld::{checks_at_start, is_for_run};
use flurm_rt::Env;
use flurm_wire::Errno;
use flurm_wire::messages::RebootNodes;

use crate::net::rpc::TRY_AGAIN;
use crate::node::state::NodeDaemon;
use crate::site_program::{self, SiteProgram};
use crate::task::detach;

/// Timeout of `RebootProgram`.
const REBOOT_MAX: Duration = Duration::from_secs(600);

/// Reboots this machine. An order addressed to an earlier run has already been carried out.
pub(crate) fn reboot<E: Env>(daemon: &NodeDaemon<E>, order: &RebootNodes) -> Errno {
    if !daemon.registrar().is_registered() {
        return TRY_AGAIN;
    }
    if !is_for_run(order, daemon.started()) {
        return Errno::SLURM_SUCCESS;
    }
    let (daemon, features) = (daemon.clone(), order.features.clone());
    detach::<E>(async move {
        if let Some(names) = features
            && !Box::pin(super::features::activate(&daemon, &names)).await
        {
            return;
        }
        let command = daemon.setup().conf().text("RebootProgram").to_owned();
        tracing::info!("rebooting this node: {command}");
        run(daemon, "reboot", command, REBOOT_MAX).await;
    });
    Errno::SLURM_SUCCESS
}

/// Runs the startup health check before registration, so that it can drain the node first.
pub(crate) async fn check_at_start<E: Env>(daemon: &NodeDaemon<E>) {
    let states = daemon.setup().conf().number("HealthCheckNodeState").unwrap_or(0);
    if checks_at_start(states, daemon.has_booted()) {
        check(daemon.clone()).await;
    }
}

/// Runs `HealthCheckProgram` if it and `HealthCheckInterval` are set.
pub(crate) async fn check<E: Env>(daemon: NodeDaemon<E>) {
    let conf = daemon.setup().conf();
    let command = conf.paths.health_check_program.clone();
    if command.is_empty() || conf.times.health_check_interval.is_none() {
        return;
    }
    let limit = Duration::from_secs(conf.number("HealthCheckTimeout").unwrap_or(60).max(1));
    run(daemon, "health", command, limit).await;
}

async fn run<E: Env>(daemon: NodeDaemon<E>, kind: &str, command: String, limit: Duration) {
    let node = daemon.conf().name.clone();
    let program = SiteProgram {
        container: format!("{}_{node}_{kind}", daemon.setup().cluster_realm()),
        command,
        arguments: Vec::new(),
        environment: vec![format!("SLURMD_NODENAME={node}"), format!("SLURM_NODE_NAME={node}")],
        limit,
    };
    let result = match kind {
        "reboot" => site_program::run_detached(daemon.env(), program).await,
        _ => site_program::run_logged(daemon.env(), program).await,
    };
    if let Err(text) = result {
        tracing::error!("{kind}: {text}");
    }
}
