//! `/livez`, `/healthz` and `/readyz`, with the status codes of Slurm 26.05.

use std::sync::Arc;
use std::time::Duration;

use flurm_base::Span;
use flurm_base::sync::Mutex;
use flurm_rt::{AsyncRuntime, Clock, Env};
use flurm_wire::Message;
use futures_util::future::BoxFuture;
use http::StatusCode;

use super::Page;
use crate::http::{Request, Response};
use crate::setup::Setup;

/// Why a check fails.
#[derive(Clone, Debug, thiserror::Error)]
pub(crate) enum NotReady {
    #[error("{0}")]
    Condition(&'static str),
    #[error("{0} did not answer within {CHECK_MAX:?}")]
    Timeout(&'static str),
    #[error("{0}")]
    Failed(String),
}

impl NotReady {
    pub(crate) fn from_error(error: impl ToString) -> Self {
        Self::Failed(error.to_string())
    }
}

/// How long a result is reused. It bounds the work that anonymous probes can cause.
const FRESH: Span = Span::millis(250);
/// Timeout of one check.
const CHECK_MAX: Duration = Duration::from_secs(2);
/// How long a scrape waits for the checks before it reports their previous result.
const SCRAPE_WAIT: Duration = Duration::from_millis(500);

/// The conditions of readiness by name, each with the reason why it does not hold.
#[derive(Clone, Debug, Default)]
pub(crate) struct Checks(pub(crate) Vec<(&'static str, Result<(), NotReady>)>);

impl Checks {
    /// False too if the checks have not run yet.
    fn is_ready(&self) -> bool {
        !self.0.is_empty() && self.0.iter().all(|(_, result)| result.is_ok())
    }

    pub(crate) fn holds(&self, name: &str) -> bool {
        self.0.iter().any(|(own, result)| *own == name && result.is_ok())
    }

    /// The answer to `/readyz`; with `is_verbose`, it has a line for each check.
    pub(crate) fn response(&self, is_verbose: bool) -> Response {
        self.response_with(is_verbose, None)
    }

    /// Like [`Self::response`], with a line about a fault that leaves the daemon ready.
    pub(crate) fn response_with(&self, is_verbose: bool, warning: Option<String>) -> Response {
        if !is_verbose {
            return verdict(self.is_ready());
        }
        let line = |(name, result): &(&str, Result<(), NotReady>)| match result {
            Ok(()) => format!("{name}: ok\n"),
            Err(reason) => format!("{name}: failed: {reason}\n"),
        };
        let status =
            if self.is_ready() { StatusCode::OK } else { StatusCode::INTERNAL_SERVER_ERROR };
        let warning = warning.map(|text| format!("warning: {text}\n"));
        Response::text(status, self.0.iter().map(line).chain(warning).collect::<String>())
    }

    pub(crate) fn add_to(&self, page: &mut Page) {
        page.gauge("flurm_ready", "Whether /readyz succeeds", self.is_ready().into());
        let series = self.0.iter().map(|(name, result)| (*name, u64::from(result.is_ok())));
        page.gauges("flurm_ready_check", "Whether a check of /readyz passes", "check", series);
    }
}

/// Runs a daemon's checks, one round at a time. Clones share the result.
#[derive(Clone, Default)]
pub(crate) struct Readiness {
    /// Held during a round; the monotonic time until which its result is reused.
    fresh_until: Arc<futures_util::lock::Mutex<Span>>,
    last: Arc<Mutex<Checks>>,
}

impl Readiness {
    fn last(&self) -> Checks {
        self.last.lock().clone()
    }

    /// Returns the result of `checks`, or of a round that has just ended.
    pub(crate) async fn check<E: Env>(&self, env: &E, checks: BoxFuture<'_, Checks>) -> Checks {
        let mut fresh_until = self.fresh_until.lock().await;
        if *fresh_until <= env.clock().monotonic() {
            let result = checks.await;
            *self.last.lock() = result;
            *fresh_until = env.clock().monotonic() + FRESH;
        }
        self.last()
    }

    /// Like [`Self::check`], but a slow round finishes in the background: metrics matter most
    /// during an outage, so their scrape must not time out.
    pub(crate) async fn sample<E: Env>(
        &self,
        env: &E,
        checks: BoxFuture<'static, Checks>,
    ) -> Checks {
        let (readiness, env) = (self.clone(), env.clone());
        let round = E::Rt::spawn(async move { drop(readiness.check(&env, checks).await) });
        let _ = E::Rt::timeout(SCRAPE_WAIT, round).await;
        self.last()
    }
}

/// The answer to a probe, without details.
pub(crate) fn verdict(is_good: bool) -> Response {
    let status = if is_good { StatusCode::NO_CONTENT } else { StatusCode::INTERNAL_SERVER_ERROR };
    Response::text(status, "")
}

pub(crate) fn is_verbose(request: &Request) -> bool {
    request.query("verbose").is_some()
}

/// The result of a check that needs no I/O.
pub(crate) fn require(condition: bool, reason: &'static str) -> Result<(), NotReady> {
    if condition { Ok(()) } else { Err(NotReady::Condition(reason)) }
}

/// Runs a check that waits for `subject`, with a timeout.
pub(crate) async fn bounded<E: Env>(
    subject: &'static str,
    check: BoxFuture<'_, Result<(), NotReady>>,
) -> Result<(), NotReady> {
    let late = |_| Err(NotReady::Timeout(subject));
    E::Rt::timeout(CHECK_MAX, check).await.unwrap_or_else(late)
}

/// Checks that the daemon can sign a request, which with auth/munge needs munged.
pub(crate) async fn check_auth<E: Env>(setup: &Setup<E>) -> Result<(), NotReady> {
    let sign = async {
        let signed = setup.rpc().sign(&Message::RequestPing, setup.slurmd_uid()).await;
        signed.map(drop).map_err(NotReady::from_error)
    };
    bounded::<E>("munged", Box::pin(sign)).await
}
