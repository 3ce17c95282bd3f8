//! Failures of PostgreSQL, and whether waiting can fix them.

use std::error::Error;
use std::fmt::Display;
use std::io;

use flurm_store::StoreError;
use postgres::error::SqlState;

use super::connect::VERSION_MIN;

/// Errors that waiting does not fix.
const LASTING_ERRORS: [SqlState; 12] = [
    SqlState::INVALID_AUTHORIZATION_SPECIFICATION,
    SqlState::INVALID_PASSWORD,
    SqlState::INVALID_CATALOG_NAME,
    SqlState::INVALID_SCHEMA_NAME,
    SqlState::INSUFFICIENT_PRIVILEGE,
    SqlState::DATA_CORRUPTED,
    SqlState::INDEX_CORRUPTED,
    // The server lacks something that a statement uses.
    SqlState::FEATURE_NOT_SUPPORTED,
    SqlState::INVALID_PARAMETER_VALUE,
    SqlState::SYNTAX_ERROR,
    SqlState::UNDEFINED_FUNCTION,
    SqlState::UNDEFINED_OBJECT,
];

/// Why one address cannot be used.
#[derive(Debug, thiserror::Error)]
pub(super) enum ConnectError {
    #[error("{0}")]
    Resolve(io::Error),
    #[error("cannot set up TLS: {0}")]
    Tls(#[from] rustls::Error),
    #[error("{}", describe(.0))]
    Attempt(#[from] postgres::Error),
    #[error("with TLS: {}; without TLS: {}", describe(.tls), describe(.plain))]
    Both { tls: postgres::Error, plain: postgres::Error },
    #[error("the server has version {0}; FLURM needs PostgreSQL {VERSION_MIN} or later")]
    Old(String),
    #[error("database does not allow writes")]
    ReadOnly,
}

impl ConnectError {
    pub(super) fn is_lasting(&self) -> bool {
        match self {
            Self::Resolve(_) | Self::ReadOnly => false,
            Self::Tls(_) | Self::Old(_) => true,
            Self::Attempt(error) => is_refusal(error),
            Self::Both { tls, plain } => is_refusal(tls) && is_refusal(plain),
        }
    }
}

/// Returns whether the server or this client refuses the connection, as opposed to losing it.
fn is_refusal(error: &postgres::Error) -> bool {
    let Some(cause) = error.source().filter(|_| error.code().is_none()) else {
        return has_lasting_code(error);
    };
    // The causes that are not I/O are a missing password, an unsupported method of authentication
    // and a server without TLS. A failed handshake is an I/O error around that of rustls.
    let io = cause.downcast_ref::<io::Error>();
    io.is_none_or(|io| io.get_ref().is_some_and(|inner| inner.is::<rustls::Error>()))
}

fn has_lasting_code(error: &postgres::Error) -> bool {
    error.code().is_some_and(|code| LASTING_ERRORS.contains(code))
}

/// Returns whether `pg_hba.conf` or authentication refused the client: class 28 of SQLSTATE.
pub(super) fn is_login_refusal(error: &postgres::Error) -> bool {
    error.code().is_some_and(|code| code.code().starts_with("28"))
}

pub(super) fn describe(error: &postgres::Error) -> String {
    let io = error.source().and_then(|cause| cause.downcast_ref::<io::Error>());
    let tls = io.and_then(|io| io.get_ref()?.downcast_ref::<rustls::Error>());
    match (error.as_db_error(), tls, error.source()) {
        (Some(reported), ..) => reported.message().to_owned(),
        (
            None,
            Some(rustls::Error::InvalidCertificate(rustls::CertificateError::Other(why))),
            _,
        ) => {
            format!("the server's certificate {why}")
        }
        (None, _, Some(cause)) => format!("{error}: {cause}"),
        (None, _, None) => error.to_string(),
    }
}

/// The error of a statement.
pub(super) fn fault(label: &str, error: &postgres::Error) -> StoreError {
    store_error(label, describe(error), has_lasting_code(error))
}

pub(super) fn store_error(label: &str, cause: impl Display, is_lasting: bool) -> StoreError {
    let text = format!("{label}: {cause}");
    if is_lasting { StoreError::Unreadable(text) } else { StoreError::Unavailable(text) }
}
