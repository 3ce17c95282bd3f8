//! Why TLS cannot be set up, and why a server's certificate is refused.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::pki_types::pem;
use rustls::{CertificateError, OtherError};

/// Why the files that the settings name cannot be used.
#[derive(Debug, thiserror::Error)]
pub(in crate::postgresql) enum LoadError {
    #[error("sslmode=verify-ca and verify-full need sslrootcert")]
    NoRoots,
    #[error("sslrootcert=system: the system has no CA certificates; install ca-certificates")]
    NoSystemRoots,
    #[error("cannot read {option} {path}: {source}")]
    Read { option: &'static str, path: PathBuf, source: pem::Error },
    #[error("{option} {path} holds no PEM certificate")]
    NoCertificate { option: &'static str, path: PathBuf },
    #[error("sslkey {0} holds no unencrypted PEM key")]
    NoKey(PathBuf),
    #[error("sslkey {path} has mode {mode:o}; it needs 600, or 640 if root owns it")]
    Exposed { path: PathBuf, mode: u32 },
    #[error("cannot use sslkey {path}: {source}")]
    Key { path: PathBuf, source: rustls::Error },
    #[error("sslkey {0} is not the key of the first certificate in sslcert")]
    Mismatch(PathBuf),
}

/// Each message continues "the server's certificate".
#[derive(Debug, thiserror::Error)]
pub(super) enum Rejection {
    #[error("is malformed: {0}")]
    Malformed(#[from] der::Error),
    #[error("is for {names:?}, which does not match the host {host}")]
    Name { names: Vec<String>, host: String },
    #[error("{}", explain(.0))]
    Chain(#[from] webpki::Error),
}

fn explain(error: &webpki::Error) -> String {
    match error {
        webpki::Error::UnknownIssuer => "does not lead to a valid root in sslrootcert".into(),
        webpki::Error::CertExpired { .. } => "or its issuer's has expired".into(),
        webpki::Error::CertNotValidYet { .. } => "or its issuer's is not valid yet".into(),
        other => format!("fails verification: {other}"),
    }
}

impl From<Rejection> for rustls::Error {
    fn from(rejection: Rejection) -> Self {
        CertificateError::Other(OtherError(Arc::new(rejection))).into()
    }
}
