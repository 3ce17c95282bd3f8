//! Runs `RebootProgram` and `HealthCheckProgram`.

use std::time::Duration;

use flurm_ctld::{checks_at_start, is_for_run};
use flurm_rt::{Env, Output, Proc, Spawn};
use flurm_wire::Errno;
use flurm_wire::messages::RebootNodes;

use crate::node::state::NodeDaemon;
use crate::site_program::{self, SiteProgram};
use crate::task::detach;

/// Reboots this machine. An order addressed to an earlier run has already been carried out.
pub(crate) fn reboot<E: Env>(daemon: &NodeDaemon<E>, order: &RebootNodes) -> Errno {
    if !daemon.registrar().is_registered() {
        return Errno::EAGAIN;
    }
    if !is_for_run(order, daemon.started()) {
        return Errno::SLURM_SUCCESS;
    }
    let (daemon, features) = (daemon.clone(), order.features.clone());
    detach::<E>(async move {
        if let Some(names) = &features
            && !Box::pin(super::features::activate(&daemon, names)).await
        {
            return;
        }
        start_reboot_program(&daemon, features).await;
    });
    Errno::SLURM_SUCCESS
}

/// The program is detached, since it may stop this daemon before it reboots the machine.
async fn start_reboot_program<E: Env>(daemon: &NodeDaemon<E>, features: Option<String>) {
    let command = daemon.setup().conf().text("RebootProgram").to_owned();
    tracing::info!("rebooting this node: {command}");
    let mut argv: Vec<String> = command.split_whitespace().map(str::to_owned).collect();
    let Some(program) = argv.first().cloned() else { return };
    argv.extend(features);
    let proc = daemon.env().proc();
    let spawn = Spawn {
        environment: environment(daemon),
        work_dir: proc.work_dir(),
        stdout: Output::Inherit,
        stderr: Output::Inherit,
        detached: true,
        ..Spawn::new(program, argv)
    };
    if let Err(error) = proc.spawn(spawn).await {
        tracing::error!("reboot: {command}: {error}");
    }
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
    let program = SiteProgram {
        container: format!("{}_{}_health", daemon.setup().cluster_realm(), daemon.conf().name),
        command,
        arguments: Vec::new(),
        environment: environment(&daemon),
        limit,
    };
    if let Err(error) = site_program::run_logged(daemon.env(), program).await {
        tracing::error!("health: {error}");
    }
}

fn environment<E: Env>(daemon: &NodeDaemon<E>) -> Vec<String> {
    let node = &daemon.conf().name;
    vec![format!("SLURMD_NODENAME={node}"), format!("SLURM_NODE_NAME={node}")]
}
