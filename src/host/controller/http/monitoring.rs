//! The controller's probes and `/metrics/flurm`.

use std::time::Duration;

use flurm_rt::{AsyncRuntime, Env};
use futures_util::future::{BoxFuture, join};
use http::StatusCode;

use super::slurm_metrics;
use crate::controller::state::Controller;
use crate::controller::{metrics, quorum};
use crate::http::{Request, Response};
use crate::metrics::probe::{self, Checks, require};

/// How long the Raft task or the state machine may make no progress in a live controller.
const STUCK_AFTER: Duration = Duration::from_secs(5);

/// Answers `/livez`. It needs no quorum, because a restart would not bring one back.
pub(super) async fn live<E: Env>(controller: &Controller<E>) -> Response {
    let raft = controller.raft();
    let before = raft.apply_progress();
    let has_answered = E::Rt::timeout(STUCK_AFTER, raft.check_liveness()).await.is_ok();
    let after = raft.apply_progress();
    let is_working = has_answered || after != before || after.is_restoring;
    probe::verdict(is_working && raft.status().stopped.is_none())
}

/// Answers `/readyz`. As in slurmctld, only root and SlurmUser may ask for the details.
pub(super) async fn ready<E: Env>(controller: &Controller<E>, request: &Request) -> Response {
    let is_verbose = probe::is_verbose(request);
    if is_verbose {
        match slurm_metrics::monitoring_uid(controller, request).await {
            Ok(uid) if controller.setup().auth().is_slurm_user(uid) => {}
            Ok(_) => {
                let text = "only root and SlurmUser may use ?verbose\n";
                return Response::text(StatusCode::FORBIDDEN, text);
            }
            Err(response) => return response,
        }
    }
    let readiness = &controller.metrics().readiness;
    let checks = readiness.check(controller.env(), checks(controller.clone())).await;
    checks.response_with(is_verbose, store_fault(controller).filter(|_| checks.holds("accounting")))
}

fn store_fault<E: Env>(controller: &Controller<E>) -> Option<String> {
    let fault = controller.accounting().fault()?;
    Some(format!("the accounting store {fault}").replace(char::is_control, "?"))
}

/// Answers `/metrics/flurm`.
pub(super) async fn scrape<E: Env>(controller: &Controller<E>, request: &Request) -> Response {
    if let Err(response) = slurm_metrics::authorize(controller, request).await {
        return response;
    }
    let readiness = &controller.metrics().readiness;
    let checks = readiness.sample(controller.env(), checks(controller.clone())).await;
    metrics::page(controller, &checks).await.into_response()
}

/// A follower is ready too: it forwards requests to the leader.
fn checks<E: Env>(controller: Controller<E>) -> BoxFuture<'static, Checks> {
    Box::pin(async move {
        let (index, auth) =
            join(quorum::confirm(&controller), probe::check_auth(controller.setup())).await;
        let is_configured = controller.locked().cluster().is_configured();
        let is_stalled = controller.locked().stall().is_some();
        let state = require(is_configured, "the cluster's state has not been received yet")
            .and(require(!is_stalled, "apply has panicked on a log entry; run `flurm status`"));
        let mut checks = vec![
            ("quorum", require(index.is_some(), "no leader has a quorum; run `flurm status`")),
            ("state", state),
            ("auth", auth),
            ("running", require(!controller.is_stopping(), "the controller is stopping")),
        ];
        if controller.accounting().embedded_store().is_some() {
            // If every store has a fault, failing would take all controllers from their clients.
            let fault = store_fault(&controller).filter(|_| controller.accounting().stands_aside());
            checks.push(("accounting", fault.map(probe::NotReady::Failed).map_or(Ok(()), Err)));
        }
        Checks(checks)
    })
}
