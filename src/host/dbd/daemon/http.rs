//! The probes and `/metrics/flurm` of flurmdbd.

use flurm_rt::Env;
use flurm_wire::{AuthBlock, Release, names};
use futures_util::future::{BoxFuture, join};
use http::{StatusCode, header};
use prometheus_client::metrics::counter::Counter;

use super::Process;
use super::backend::Daemon;
use crate::auth::munge::UID_ANY;
use crate::dbd::Backend;
use crate::http::{Request, Response};
use crate::metrics::probe::{self, Checks, Readiness};
use crate::metrics::{Durations, RpcMetrics, process};

const INDEX: &str = "flurmdbd endpoints:\n  /livez\n  /healthz\n  /readyz\n  /metrics/flurm\n";

/// The metrics of flurmdbd.
#[derive(Default)]
pub(super) struct DbdMetrics {
    pub(super) rpc: RpcMetrics,
    pub(super) transactions: Durations,
    pub(super) failed_transactions: Counter,
    pub(super) failed_maintenance: Counter,
    readiness: Readiness,
}

/// Answers a GET or HEAD request.
pub(super) async fn route<E: Env>(
    daemon: &Daemon<E>,
    process: &Process,
    request: Request,
) -> Response {
    match request.path() {
        "/" => Response::text(StatusCode::OK, INDEX),
        "/livez" | "/healthz" => probe::verdict(true),
        "/readyz" => {
            let is_verbose = probe::is_verbose(&request) && daemon.conf().file.private_data() == 0;
            let readiness = &daemon.metrics.readiness;
            readiness.check(daemon.env(), checks(daemon.clone())).await.response(is_verbose)
        }
        crate::metrics::PATH => match authorize(daemon, &request).await {
            Ok(()) => scrape(daemon, process).await,
            Err(response) => response,
        },
        _ => Response::not_found(),
    }
}

/// Applies slurm.conf's rule for metrics to slurmdbd.conf. The options are in `Parameters`, because
/// slurmdbd would refuse a file with new keys.
async fn authorize<E: Env>(daemon: &Daemon<E>, request: &Request) -> Result<(), Response> {
    let conf = daemon.conf();
    let parameters = conf.file.parameters("Parameters");
    if !parameters.has("metrics") {
        let text = "metrics are disabled; set Parameters=metrics in slurmdbd.conf\n";
        return Err(Response::text(StatusCode::NOT_FOUND, text));
    }
    if conf.file.private_data() == 0 || parameters.has("metrics_ignore_private_data") {
        return Ok(());
    }
    let unauthorized = |text: String| {
        Response::text(StatusCode::UNAUTHORIZED, text)
            .with_header(header::WWW_AUTHENTICATE, "Bearer")
    };
    let Some(token) = request.token() else {
        let text = "PrivateData requires a token, or Parameters=metrics_ignore_private_data\n";
        return Err(unauthorized(text.to_owned()));
    };
    let (auth, block) =
        (daemon.auth(), AuthBlock::Jwt { token: Some(token.to_owned()), username: None });
    match auth.verify(Some(&block), 0, &[]).await {
        Ok(verified) if auth.is_slurm_user(verified.identity.uid) => Ok(()),
        Ok(_) => {
            let text = "PrivateData restricts the metrics to root and SlurmUser\n";
            Err(Response::text(StatusCode::FORBIDDEN, text))
        }
        Err(failure) => Err(unauthorized(format!("invalid token: {}\n", failure.text))),
    }
}

async fn scrape<E: Env>(daemon: &Daemon<E>, own: &Process) -> Response {
    let (env, metrics) = (daemon.env(), &daemon.metrics);
    let checks = metrics.readiness.sample(env, checks(daemon.clone())).await;
    let mut page = process::page(env, own.executable.running(), own.started).await;
    checks.add_to(&mut page);
    if let Ok(flurm_rt::Location::Sqlite(path)) = super::startup::location(&daemon.conf().file) {
        process::add_disks(env, &mut page, &[("database", path.as_path())]).await;
    }
    let help = "Duration of a write transaction, including the wait for the writer";
    page.histogram("flurm_dbd_transaction_duration_seconds", help, &metrics.transactions);
    let failures = [
        ("transaction", metrics.failed_transactions.get()),
        ("maintenance", metrics.failed_maintenance.get()),
    ];
    let help = "Failed write transactions, and failed rollups and purges";
    page.counters("flurm_dbd_failures", help, "operation", failures);
    metrics.rpc.add_to(&mut page);
    page.into_response()
}

fn checks<E: Env>(daemon: Daemon<E>) -> BoxFuture<'static, Checks> {
    Box::pin(async move {
        let read = async {
            let view = daemon.store.view().await.map_err(probe::NotReady::from_error)?;
            view.read(|_, _| Ok(())).await.map_err(probe::NotReady::from_error)
        };
        let sign = async {
            let auth = daemon.auth();
            let signed = auth.sign(Release::NEWEST, names::REQUEST_PING, &[], UID_ANY).await;
            signed.map(drop).map_err(probe::NotReady::from_error)
        };
        let (database, auth) = join(
            probe::bounded::<E>("the database", Box::pin(read)),
            probe::bounded::<E>("munged", Box::pin(sign)),
        )
        .await;
        Checks(vec![("database", database), ("auth", auth)])
    })
}
