//! The leader's loop: schedules jobs, enforces limits, purges old records and executes orders.
//!
//! All work derives from the replicated state, so a new leader needs no handover. Messages still in
//! flight from a deposed leader are fenced by their term.

pub(crate) mod agent;
pub(crate) mod burst_buffer;
pub(crate) mod energy;
pub(crate) mod fencing;
pub(crate) mod fitness;
pub(crate) mod health_check;
pub(crate) mod job_programs;
pub(crate) mod mail;
pub(crate) mod node_ping;
pub(crate) mod peer_liveness;
pub(crate) mod power;
pub(crate) mod scheduler;
pub(crate) mod site_factor;
pub(crate) mod srun_ping;
pub(crate) mod trigger;
pub(crate) mod uids;

use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_base::{Span, Time};
use flurm_ctld::StartEstimates;
use flurm_model::{Actor, BurstAct, Command, NodeChanges, NodeStateChange, TriggerAct};
use flurm_rt::{AsyncRuntime, Clock, Env, Select2};

use crate::controller::leader::energy::EnergyPoller;
use crate::controller::leader::peer_liveness::PeerLiveness;
use crate::controller::leader::scheduler::Scheduler;
use crate::controller::members::{MembershipReconciler, ReloadCause};
use crate::controller::state::{Controller, ProposeFailure};
use crate::controller::{accounting, admin, digest, handover, job_counters, reconfigure, restart};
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

/// Interval between checks of usage limits, which take time in proportion to the jobs.
const REVIEW_INTERVAL: Span = Span::secs(10);

/// Runs the leader's loop whenever this replica is elected. Returns when Raft stops.
pub(crate) async fn run<E: Env>(controller: Controller<E>) {
    let mut watch = controller.raft().watch();
    let mut configured = controller.replica().configured();
    loop {
        let status = watch.current();
        controller.update_log_levels();
        job_counters::poll(&controller);
        let Some(term) = status.leading() else {
            reconfigure::follow(&controller, &mut configured).await;
            accounting::poll(&controller);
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
        lead(&controller, term).await;
        configured = controller.replica().configured();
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

async fn lead<E: Env>(controller: &Controller<E>, term: u64) {
    if !configure_first(controller, term).await {
        return;
    }
    restart::begin(controller, term);
    uids::begin(controller, term);
    fitness::begin(controller, term);
    node_ping::begin(controller, term);
    fencing::begin(controller, term);
    health_check::begin(controller, term);
    srun_ping::begin(controller, term);
    site_factor::begin(controller, term);
    digest::begin(controller, term);
    handover::hand_back(controller, term);
    let mut orders = agent::Orders::new(controller, term);
    let mut scheduler = Scheduler::default();
    let mut membership = MembershipReconciler::default();
    let mut peers = PeerLiveness::default();
    let mut energy = EnergyPoller::default();
    let mut accounting = accounting::LeaderTasks::default();
    let mut review_due = Span(0);
    let began = controller.env().clock().wall();
    let mut watch = controller.raft().watch();
    while controller.leading() == Some(term) {
        let _ = watch.current();
        let duties = async {
            enforce(controller, began).await?;
            evaluate_triggers(controller, &mut peers).await?;
            power::poll(controller).await?;
            review_limits(controller, &mut review_due).await?;
            // A pending job may have started in the history that a recovery has lost.
            let is_waiting = controller.replica().cluster().awaited_nodes().len() > 0;
            if is_waiting && !flurm_base::planted::is("host_starts_jobs_before_nodes_register") {
                return Ok(());
            }
            scheduler.poll(controller).await
        };
        if duties.await.is_err() {
            E::Rt::sleep(RETRY_DELAY.get()).await;
        }
        orders.execute(controller);
        controller.update_log_levels();
        job_counters::poll(controller);
        membership.poll(controller, term);
        energy.poll(controller, term);
        accounting.poll(controller, term);
        let pause = E::Rt::sleep(next_round(controller, &orders, &scheduler).duration());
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
    while std::mem::take(&mut is_due) || !controller.replica().cluster().is_configured() {
        if controller.leading() != Some(term) {
            return false;
        }
        let configured = async {
            admin::begin_new_cluster(controller).await.map_err(|error| error.to_string())?;
            reconfigure::configure(controller, ReloadCause::FirstStart).await
        };
        if let Err(text) = configured.await {
            tracing::error!("could not commit the configuration: {text}");
            E::Rt::sleep(RETRY_DELAY.get()).await;
        }
    }
    true
}

/// Proposes the timed transitions that are due: time limits and their warnings, node resumes,
/// reservation changes, burst buffer stage-in, deferred dependencies and job purging.
async fn enforce<E: Env>(controller: &Controller<E>, began: Time) -> Result<(), ProposeFailure> {
    let now = controller.env().clock().wall();
    let mut due: Vec<_> = controller.replica().cluster().time_limits_reached(now).collect();
    if flurm_base::planted::is("host_forgets_time_limits_of_others") {
        let replica = controller.replica();
        let own = |id| replica.cluster().job(id).is_some_and(|job| job.start >= Some(began));
        due.retain(|(id, _)| own(*id));
    }
    for (job, attempt) in due {
        controller.propose(&Command::TimeLimitReached { at: now, job, attempt }).await?;
    }
    let due: Vec<_> = controller.replica().cluster().warnings_due(now).collect();
    for (job, attempt) in due {
        controller.propose(&Command::Warn { at: now, job, attempt }).await?;
    }
    let due: Vec<_> = controller.replica().cluster().marks_passed(now).collect();
    for (job, attempt) in due {
        controller.propose(&Command::MarkPassed { at: now, job, attempt }).await?;
    }
    let due = controller.replica().cluster().step_limits_reached(now);
    for (job, attempt, step) in due {
        let reached = Command::StepTimeLimitReached { at: now, job, attempt, step };
        controller.propose(&reached).await?;
    }
    let due = controller.replica().cluster().nodes_to_resume(now);
    for node in due {
        let by = Actor { uid: 0, privileged: true };
        let state = Some(NodeStateChange::ResumeDue);
        let changes = Box::new(NodeChanges { state, ..NodeChanges::default() });
        controller.propose(&Command::UpdateNode { at: now, node, by, changes }).await?;
    }
    let over = controller.replica().cluster().reservations_over(now);
    for name in over {
        controller.propose(&Command::ReservationOver { at: now, name }).await?;
    }
    let due = controller.replica().cluster().reservations_to_judge(now);
    for name in due {
        controller.propose(&Command::JudgeReservation { at: now, name }).await?;
    }
    let due = controller.replica().cluster().bursts_to_begin(now);
    for job in due {
        let act = Box::new(BurstAct::Begin);
        controller.propose(&Command::OfBurst { at: now, job, act }).await?;
    }
    if controller.replica().cluster().has_deferred_dependencies() {
        controller.propose(&Command::EvaluateDependencies { at: now }).await?;
    }
    let purge = controller.replica().cluster().purge_next();
    if purge.is_some_and(|at| at <= now) {
        controller.propose(&Command::Purge { at: now }).await?;
    }
    Ok(())
}

/// Ends the jobs that have used up a limit of their association or QOS, if the time `due` has come.
async fn review_limits<E: Env>(
    controller: &Controller<E>,
    due: &mut Span,
) -> Result<(), ProposeFailure> {
    let clock = controller.env().clock();
    if clock.monotonic() < *due {
        return Ok(());
    }
    *due = clock.monotonic() + REVIEW_INTERVAL;
    let at = clock.wall();
    let act = controller.replica().cluster().review_limits(at);
    if let Some(act) = act {
        controller.propose(&Command::OfAssociations { at, act: Box::new(act) }).await?;
    }
    Ok(())
}

/// Updates event triggers with leader changes, unreachable controllers and expired timers.
async fn evaluate_triggers<E: Env>(
    controller: &Controller<E>,
    peers: &mut PeerLiveness,
) -> Result<(), ProposeFailure> {
    if !controller.replica().cluster().is_watched_by_triggers() {
        return Ok(());
    }
    let now = controller.env().clock().wall();
    let leader = u32::try_from(controller.position()).unwrap_or(u32::MAX);
    let silent = peers.unreachable(controller);
    let (new_leader, peers_changed, due) = {
        let replica = controller.replica();
        let cluster = replica.cluster();
        let peers_changed = cluster.triggers_miss_silence(&silent);
        (cluster.triggers_miss_leader(leader), peers_changed, cluster.trigger_next())
    };
    let acts = [
        new_leader.then_some(TriggerAct::Leads(leader)),
        peers_changed.then_some(TriggerAct::Silent(silent)),
        due.filter(|due| *due <= now).map(|_| TriggerAct::Judge),
    ];
    for act in acts.into_iter().flatten() {
        controller.propose(&Command::OfTriggers { at: now, act: Box::new(act) }).await?;
    }
    Ok(())
}

/// Returns how long the loop may sleep if the state does not change.
fn next_round<E: Env>(
    controller: &Controller<E>,
    orders: &agent::Orders,
    scheduler: &Scheduler,
) -> Span {
    let rested = scheduler.cooldown_left(controller);
    let clock = controller.env().clock();
    let now = clock.wall();
    let replica = controller.replica();
    let cluster = replica.cluster();
    let ends = [
        cluster.time_limit_next(),
        cluster.warning_next(),
        cluster.mark_next(),
        cluster.purge_next(),
        cluster.step_limit_next(),
        cluster.trigger_next(),
        cluster.node_resume_next(),
    ];
    let until = ends.into_iter().chain([cluster.begin_next(now)]).flatten().map(|at| at.since(now));
    let retry = orders.next_retry(clock.monotonic());
    until
        .chain(retry)
        .chain(rested)
        .chain([ROUND_MAX.get()])
        .min()
        .unwrap_or(ROUND_MAX.get())
        .max(Span::millis(1))
}
