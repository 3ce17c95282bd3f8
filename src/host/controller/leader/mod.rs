//! The leader's loop: starts the scheduler and the agent, enforces limits and purges old records.
//!
//! All work derives from the replicated state, so a new leader needs no handover. Messages still in
//! flight from a deposed leader are fenced by their term.

pub(crate) mod agent;
mod async_steps;
pub(crate) mod burst_buffer;
mod deliveries;
pub(crate) mod energy;
pub(crate) mod error;
pub(crate) mod fencing;
pub(crate) mod fitness;
pub(crate) mod health_check;
mod idle_gpus;
pub(crate) mod job_programs;
pub(crate) mod leases;
pub(crate) mod mail;
pub(crate) mod node_ping;
pub(crate) mod owners;
pub(crate) mod peer_liveness;
pub(crate) mod power;
mod priorities;
pub(crate) mod scheduler;
mod setting_details;
mod signals;
pub(crate) mod site_factor;
pub(crate) mod srun_ping;
mod timers;
pub(crate) mod trigger;
pub(crate) mod uids;

use std::time::Duration;

use flurm_base::Span;
use flurm_base::knob::Knob;
use flurm_ctld::StartEstimates;
use flurm_rt::{AsyncRuntime, Clock, Env, Select2};
use flurm_sched::Backlog;

use crate::controller::federation::FederationTasks;
use crate::controller::leader::energy::EnergyPoller;
use crate::controller::leader::timers::Timers;
use crate::controller::members::{MembershipReconciler, ReloadCause};
use crate::controller::once::Attempt;
use crate::controller::state::Controller;
use crate::controller::{
    accounting, admin, digest, handover, job_counters, legacy, reconfigure, restart,
};
use crate::site_program::{self, SiteProgram};
use crate::task::detach;

/// Maximum interval between iterations of the loop.
static ROUND_MAX: Knob<Span> =
    Knob::new("host.leader.round_max", Span::secs(1), Span::millis(100), Span::secs(5));
/// Pause after a command could not be committed.
static RETRY_DELAY: Knob<Duration> = Knob::new(
    "host.leader.trouble_pause",
    Duration::from_millis(100),
    Duration::from_millis(1),
    Duration::from_secs(1),
);
/// How long `SlurmctldPrimaryOnProg` and `SlurmctldPrimaryOffProg` may run.
const PRIMARY_PROGRAM_MAX: Duration = Duration::from_secs(60);

/// Runs the leader's loop whenever this replica is elected. Returns when Raft stops.
pub(crate) async fn run<E: Env>(controller: Controller<E>) {
    let mut watch = controller.raft().watch();
    let mut configured = controller.locked().configured();
    let mut standby = scheduler::Standby::default();
    loop {
        let status = watch.current();
        controller.update_log_levels();
        job_counters::poll(&controller);
        let Some(term) = status.leading() else {
            reconfigure::follow(&controller, &mut configured).await;
            accounting::poll(&controller);
            standby.poll(&controller);
            if !watch.changed().await {
                return;
            }
            continue;
        };
        // The test harness finds the leader by this message and its counterpart below.
        tracing::info!(term, "this controller leads");
        run_primary_program(&controller, "SlurmctldPrimaryOnProg", term);
        // The reload for a configuration that was applied just before the election.
        let follower = controller.clone();
        detach::<E>(async move { reconfigure::follow(&follower, &mut configured).await });
        lead(&controller, term, standby.take()).await;
        configured = controller.locked().configured();
        tracing::info!(term, "this controller no longer leads");
        run_primary_program(&controller, "SlurmctldPrimaryOffProg", term);
        controller.set_estimates(StartEstimates::default());
        // The end of a term is a status change, so this does not block. It fails if Raft has
        // stopped.
        if !watch.changed().await {
            return;
        }
    }
}

/// Starts `SlurmctldPrimaryOnProg` or `SlurmctldPrimaryOffProg` in the background.
fn run_primary_program<E: Env>(controller: &Controller<E>, key: &'static str, term: u64) {
    let program = SiteProgram {
        container: controller.container_name(format_args!("{key}_{term}")),
        command: controller.setup().conf().text(key).to_owned(),
        arguments: Vec::new(),
        environment: Vec::new(),
        limit: PRIMARY_PROGRAM_MAX,
    };
    if program.command.is_empty() {
        return;
    }
    let controller = controller.clone();
    detach::<E>(async move {
        if let Err(text) = site_program::run(controller.env(), program).await {
            tracing::error!("{key}: {text}");
        }
    });
}

async fn lead<E: Env>(controller: &Controller<E>, term: u64, backlog: Option<Backlog>) {
    if !configure_first(controller, term).await || !legacy::finalize(controller, term).await {
        return;
    }
    agent::begin(controller, term).await;
    detach::<E>(restart::run(controller.clone(), term));
    detach::<E>(uids::run(controller.clone(), term));
    detach::<E>(owners::run(controller.clone(), term));
    detach::<E>(fitness::run(controller.clone(), term));
    node_ping::begin(controller, term);
    detach::<E>(fencing::run(controller.clone(), term));
    detach::<E>(health_check::run(controller.clone(), term));
    detach::<E>(srun_ping::run(controller.clone(), term));
    site_factor::begin(controller, term);
    detach::<E>(priorities::run(controller.clone(), term));
    detach::<E>(digest::commit_checkpoints(controller.clone(), term));
    handover::hand_back(controller, term);
    scheduler::begin(controller, term, backlog);
    let mut membership = MembershipReconciler::default();
    let mut energy = EnergyPoller::default();
    let mut idle_gpus = idle_gpus::IdleGpuTask::default();
    let mut async_steps = async_steps::AsyncSteps::default();
    let mut accounting = accounting::LeaderTasks::default();
    let mut federation = FederationTasks::default();
    let mut details = setting_details::SettingDetailsTask::default();
    let mut timers = Timers::new(term, controller.env().clock().wall());
    let mut watch = controller.raft().watch();
    while controller.leading() == Some(term) {
        let _ = watch.current();
        details.poll(controller).await;
        if timers.poll(controller).await.is_err() {
            E::Rt::sleep(RETRY_DELAY.get()).await;
        }
        controller.update_log_levels();
        job_counters::poll(controller);
        membership.poll(controller, term);
        energy.poll(controller, term);
        idle_gpus.poll(controller, term);
        async_steps.poll(controller, term);
        accounting.poll(controller, term);
        federation.poll(controller, term);
        let wait = timers.wait(controller).unwrap_or(ROUND_MAX.get());
        let pause = E::Rt::sleep(wait.clamp(Span::millis(1), ROUND_MAX.get()).duration());
        match E::Rt::select2(Box::pin(watch.changed()), Box::pin(pause)).await {
            Select2::First(false) => return,
            Select2::First(true) | Select2::Second(()) => {}
        }
    }
}

/// Commits the configuration of a new cluster, retrying while the files are unusable. An election
/// in an existing cluster changes nothing. Returns false if `term` ended first.
async fn configure_first<E: Env>(controller: &Controller<E>, term: u64) -> bool {
    let mut is_due = flurm_base::planted::is("host_reconfigures_at_elections");
    while std::mem::take(&mut is_due) || !controller.locked().cluster().is_configured() {
        if controller.leading() != Some(term) {
            return false;
        }
        let configured = async {
            admin::begin_new_cluster(controller).await?;
            reconfigure::configure(&Attempt::unkeyed(controller), ReloadCause::FirstStart).await
        };
        if let Err(text) = configured.await {
            tracing::error!("could not commit the configuration: {text}");
            E::Rt::sleep(RETRY_DELAY.get()).await;
        }
    }
    true
}
