//! Recognizes slurmctld's orders and supplies what flurmctld would have sent with them.

use std::time::Duration;

use flurm_base::{JobId, Time};
use flurm_ctld::SuspendOrder;
use flurm_node::trial::{adapt_spank_env, killed_attempt, launched_attempt};
use flurm_rt::{AsyncRuntime, Env};
use flurm_wire::launch_fields::{attempt_of, term_of};
use flurm_wire::records::{CredentialBody, KillJob};
use flurm_wire::{Release, StepId};

use crate::node::register;
use crate::node::state::NodeDaemon;
use crate::node::trial::slurmctld;

/// How long an order waits for this node's registration; below `MessageTimeout`'s default.
const REGISTRATION_MAX: Duration = Duration::from_secs(5);

/// Returns whether slurmctld sent the order with this SPANK environment, and if so adapts it.
///
/// The Raft term only suggests the sender, because slurmctld passes on what a user submits. If it
/// contradicts the known controller, this node registers again and so identifies it. It also does
/// that if it is not registered: slurmctld does not repeat a launch that is refused.
pub(crate) async fn adapt<E: Env>(daemon: &NodeDaemon<E>, spank_job_env: &mut Vec<String>) -> bool {
    let has_term = term_of(spank_job_env) != 0;
    let is_expected = has_term == slurmctld(daemon).is_none();
    if !is_expected || !has_term && !daemon.registrar().is_registered() {
        register_soon(daemon).await;
    }
    let release = slurmctld(daemon);
    release.inspect(|release| adapt_spank_env(spank_job_env, *release)).is_some()
}

/// Registers, and waits a bounded time for the result.
pub(crate) async fn register_soon<E: Env>(daemon: &NodeDaemon<E>) {
    let daemon = daemon.clone();
    let registration = E::Rt::spawn(async move { register::register(&daemon).await });
    if E::Rt::timeout(REGISTRATION_MAX, registration).await.is_err() {
        tracing::warn!("handling a request before this node's registration is answered");
    }
}

/// Completes a verified credential of slurmctld with the attempt and the user's groups.
pub(crate) async fn complete_credential<E: Env>(daemon: &NodeDaemon<E>, body: &mut CredentialBody) {
    if slurmctld(daemon).is_none() && attempt_of(body) != 0 {
        return;
    }
    // `LaunchParameters=disable_send_gids` leaves the lookup to the node.
    if body.id.pw_name.is_none()
        && let Ok(Some(user)) = daemon.setup().users().user_by_id(body.id.uid).await
    {
        (body.id.pw_name, body.id.gids) = (Some(user.name), user.groups);
    }
    let mut ledger = daemon.ledger();
    ledger.forget_ended_before(JobId(body.step_id.job_id), Time::from_secs(body.ctime.0));
    body.step_id.sluid = launched_attempt(&ledger, body).0;
}

/// Names the attempt in a termination order of slurmctld.
pub(crate) fn complete_kill<E: Env>(daemon: &NodeDaemon<E>, release: Release, kill: &mut KillJob) {
    let body = kill.cred.as_ref().and_then(|credential| credential.body(release));
    let restart_count = body.map(|body| body.job_restart_cnt);
    kill.step_id.sluid = killed_attempt(&daemon.ledger(), kill, restart_count).0;
}

/// Makes an order of slurmctld, which has no sequence number, supersede earlier ones. Returns
/// `None` if the job has nothing on this node.
pub(crate) fn complete_suspend<E: Env>(
    daemon: &NodeDaemon<E>,
    order: SuspendOrder,
) -> Option<SuspendOrder> {
    let mut ledger = daemon.ledger();
    let (job, attempt) = ledger.live_attempt(StepId::job(order.job.0))?;
    ledger.forget_pause(job);
    Some(SuspendOrder { attempt, sequence: 0, ..order })
}
