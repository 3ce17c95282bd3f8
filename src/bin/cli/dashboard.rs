//! `flurm dashboard`.

use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;

use flurm_host::admin::Client;
use flurm_host::admin::user::{SignInLink, UserRequest};
use flurm_query::inspect::QueryError;
use flurm_rt_tokio::Tokio;

use super::operate::error::OperateError;
use super::operate::with_client;

const WAIT: Duration = Duration::from_secs(3);

pub(super) fn run(conf: &Path) -> Result<ExitCode, OperateError> {
    let (link, lifespan_s) = with_client(conf, link)?;
    eprintln!("This link signs you in once, within {lifespan_s} seconds:");
    println!("{link}");
    Ok(ExitCode::SUCCESS)
}

/// Returns a link of the first controller that answers, and its lifespan. That needs no quorum.
pub(super) async fn link(client: &Client<Tokio>) -> Result<(String, u64), OperateError> {
    let mut failures = Vec::new();
    for to in client.controllers() {
        match client
            .call_user::<Result<SignInLink, QueryError>>(to, &UserRequest::SignInLink, WAIT)
            .await
        {
            Ok(Ok(link)) => {
                let host =
                    if to.host.contains(':') { format!("[{}]", to.host) } else { to.host.clone() };
                let url =
                    link.url.unwrap_or_else(|| format!("http://{host}:{}/dashboard", to.port));
                return Ok((
                    format!("{}/{}", url.trim_end_matches('/'), link.fragment),
                    link.lifespan_s,
                ));
            }
            Ok(Err(refusal)) => return Err(OperateError::request(refusal.message)),
            Err(error) => failures.push(format!("{}: {error}", to.name)),
        }
    }
    Err(OperateError::request(format!("no controller gives a link: {}", failures.join("; "))))
}
