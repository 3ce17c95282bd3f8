//! Finds the server that accepts writes, with or without TLS as `sslmode` says.

use std::net::{IpAddr, ToSocketAddrs};
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use flurm_base::database_tls::{DatabaseTls, SslMode};
use flurm_store::StoreError;
use postgres::config::SslMode as Negotiation;
use postgres::{Client, Config, NoTls};

use super::error::{ConnectError, describe, is_login_refusal, store_error};
use super::first_column;
use super::tls::Credentials;
use crate::Server;
use crate::connection::Access;

/// The oldest major version of the server that is supported.
pub(super) const VERSION_MIN: u32 = 10;
/// Longest wait for a TCP connection.
const CONNECT_WAIT: Duration = Duration::from_secs(5);
/// Time after which a silent server host counts as lost.
const SILENCE_MAX: Duration = Duration::from_secs(30);
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(10);

/// Connects to the first suitable address of the first suitable host.
///
/// The client library could try them, but reports only the last failure. An address where nothing
/// listens would then hide a refusal, and the caller would wait for it to end.
pub(super) fn connect(
    server: &Server,
    tls: &DatabaseTls,
    access: Access,
    label: &str,
) -> Result<Client, StoreError> {
    let is_socket = |host: &str| host.starts_with('/');
    let uses_tls = tls.mode != SslMode::Disable && !server.hosts.split(',').all(is_socket);
    let credentials = uses_tls.then(|| Credentials::load(tls)).transpose();
    let credentials = credentials.map_err(|error| store_error(label, error, true))?;
    let mut failures = Vec::new();
    for host in server.hosts.split(',') {
        let addresses = if is_socket(host) { Ok(vec![None]) } else { resolve(host) };
        let addresses = addresses.map_err(|error| failures.push((host.to_owned(), error)));
        for address in addresses.unwrap_or_default() {
            let mut config = configure(server, host, access);
            if let Some(address) = address {
                config.hostaddr(address);
            }
            let connected = match credentials.as_ref().zip(address) {
                Some((credentials, address)) => negotiate(config, credentials, host, address),
                None => config.connect(NoTls).map_err(ConnectError::from),
            };
            match connected.and_then(check_server) {
                Ok(client) => return Ok(client),
                Err(error) => {
                    failures.push((address.map_or(host.into(), |it| it.to_string()), error));
                }
            }
        }
    }
    let is_lasting = failures.iter().any(|(_, error)| error.is_lasting());
    let text = |(place, error): &(String, ConnectError)| match failures.len() {
        1 => error.to_string(),
        _ => format!("at {place}: {error}"),
    };
    Err(store_error(label, Vec::from_iter(failures.iter().map(text)).join("; "), is_lasting))
}

fn resolve(host: &str) -> Result<Vec<Option<IpAddr>>, ConnectError> {
    let addresses = (host, 0).to_socket_addrs().map_err(ConnectError::Resolve)?;
    Ok(addresses.map(|address| Some(address.ip())).collect())
}

fn configure(server: &Server, host: &str, access: Access) -> Config {
    let mut config = Client::configure();
    if let Some(password) = &server.password {
        config.password(password);
    }
    config.host(host).port(server.port).user(&server.user).dbname(&server.name);
    config.application_name(if access == Access::Read { "flurm reader" } else { "flurm writer" });
    config.connect_timeout(CONNECT_WAIT).tcp_user_timeout(SILENCE_MAX);
    config.keepalives_idle(KEEPALIVE_INTERVAL).keepalives_interval(KEEPALIVE_INTERVAL);
    config
}

/// Connects to one address. `allow` and `prefer` make a second attempt, as in libpq.
fn negotiate(
    mut config: Config,
    credentials: &Credentials,
    host: &str,
    address: IpAddr,
) -> Result<Client, ConnectError> {
    let connector = credentials.connector(host, address)?;
    let has_begun = connector.has_begun.clone();
    match credentials.mode {
        SslMode::Allow => match config.connect(NoTls) {
            Err(plain) if is_login_refusal(&plain) => {
                let retried = config.ssl_mode(Negotiation::Require).connect(connector);
                retried.map_err(|tls| ConnectError::Both { tls, plain })
            }
            first => Ok(first?),
        },
        SslMode::Prefer => match config.ssl_mode(Negotiation::Prefer).connect(connector) {
            Err(tls)
                if has_begun.load(Relaxed) && (tls.code().is_none() || is_login_refusal(&tls)) =>
            {
                let cause = describe(&tls);
                let retried = config.connect(NoTls);
                let client = retried.map_err(|plain| ConnectError::Both { tls, plain })?;
                tracing::warn!("connected to PostgreSQL on {host} without TLS: {cause}");
                Ok(client)
            }
            first => Ok(first?),
        },
        _ => Ok(config.ssl_mode(Negotiation::Require).connect(connector)?),
    }
}

fn check_server(mut client: Client) -> Result<Client, ConnectError> {
    let values = first_column(&mut client, "SHOW server_version; SHOW transaction_read_only")?;
    let version = values.first().map_or("", String::as_str);
    let major = version.split(|c: char| !c.is_ascii_digit()).next().unwrap_or_default();
    if major.parse().is_ok_and(|major: u32| major < VERSION_MIN) {
        return Err(ConnectError::Old(version.to_owned()));
    }
    if values.last().is_some_and(|value| value == "on") {
        return Err(ConnectError::ReadOnly);
    }
    Ok(client)
}
