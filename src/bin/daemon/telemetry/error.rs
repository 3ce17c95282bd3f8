//! The errors of `daemon::telemetry`.

use std::path::PathBuf;

use opentelemetry_otlp::ExporterBuildError;

/// Why traces cannot be exported.
#[derive(Debug, thiserror::Error)]
pub(crate) enum TelemetryError {
    #[error(
        "this system has no CA bundle; install ca-certificates or set \
         OTEL_EXPORTER_OTLP_CERTIFICATE"
    )]
    NoCaBundle,
    #[error(
        "set both OTEL_EXPORTER_OTLP_CLIENT_CERTIFICATE and OTEL_EXPORTER_OTLP_CLIENT_KEY, or \
         neither"
    )]
    IncompleteClientCertificate,
    #[error("could not use {key} as the key of {chain}: {source}")]
    ClientKey { key: PathBuf, chain: PathBuf, source: Box<dyn std::error::Error + Send + Sync> },
    #[error("{0} has no PEM certificate")]
    NoCertificate(PathBuf),
    #[error("could not read certificates from {path}: {source}")]
    Certificates { path: PathBuf, source: rustls::pki_types::pem::Error },
    #[error("{0} must be a URL such as http://collector:4318")]
    Url(String),
    #[error("{0} must be a list such as name=value,name=value")]
    Headers(String),
    #[error("{name}={value} is not supported; {remedy}")]
    Unsupported { name: String, value: String, remedy: String },
    #[error(transparent)]
    ExporterBuild(#[from] ExporterBuildError),
}
