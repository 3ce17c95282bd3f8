//! A blocking HTTP and HTTPS client for the exporter thread.

use std::path::Path;
use std::sync::Arc;

use flurm_base::sync::Mutex;
use opentelemetry_http::{Bytes, HttpClient, HttpError, Request, Response};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use ureq::tls::{Certificate, ClientCert, PrivateKey, RootCerts, TlsConfig};

use super::error::TelemetryError;
use super::settings::Settings;

/// The CA bundles of Debian, Red Hat and SUSE.
const SYSTEM_BUNDLES: [&str; 3] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
];
/// Size limit of a collector's reply.
const REPLY_BYTES_MAX: u64 = 64 << 10;

/// Sends requests to the collector.
#[derive(Debug)]
pub(super) struct Client {
    agent: ureq::Agent,
    /// Why the last request got no reply. The exporter reports only "network error".
    last_error: Mutex<Option<String>>,
}

impl Client {
    pub(super) fn new(settings: &Settings) -> Result<Self, TelemetryError> {
        // A redirect or a proxy would take the headers to another host.
        let mut config = ureq::Agent::config_builder()
            .max_redirects(0)
            .proxy(None)
            .http_status_as_error(false)
            .timeout_global(Some(settings.timeout));
        if settings.endpoint.scheme_str() == Some("https") {
            config = config.tls_config(tls_config(settings)?);
        }
        Ok(Self { agent: config.build().new_agent(), last_error: Mutex::default() })
    }

    pub(super) fn take_error(&self) -> Option<String> {
        self.last_error.lock().take()
    }

    fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, ureq::Error> {
        let (head, body) = request.into_parts();
        let (head, body) = self.agent.run(Request::from_parts(head, &body[..]))?.into_parts();
        let body = body.into_with_config().limit(REPLY_BYTES_MAX).read_to_vec()?;
        Ok(Response::from_parts(head, body.into()))
    }
}

#[async_trait::async_trait]
impl HttpClient for Client {
    async fn send_bytes(&self, request: Request<Bytes>) -> Result<Response<Bytes>, HttpError> {
        let reply = self.send(request);
        *self.last_error.lock() = reply.as_ref().err().map(ToString::to_string);
        Ok(reply?)
    }
}

fn tls_config(settings: &Settings) -> Result<TlsConfig, TelemetryError> {
    #[expect(deprecated, reason = "the provider with post-quantum key exchange is a large C build")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let system = || SYSTEM_BUNDLES.iter().map(Path::new).find(|path| path.exists());
    let bundle =
        settings.certificate.as_deref().or_else(system).ok_or(TelemetryError::NoCaBundle)?;
    let client = match (&settings.client_certificate, &settings.client_key) {
        (Some(chain), Some(key)) => Some(client_certificate(chain, key, &provider)?),
        (None, None) => None,
        _ => {
            return Err(TelemetryError::IncompleteClientCertificate);
        }
    };
    Ok(TlsConfig::builder()
        .unversioned_rustls_crypto_provider(provider)
        .root_certs(RootCerts::new_with_certs(&for_ureq(&certificates(bundle)?)))
        .client_cert(client)
        .build())
}

fn client_certificate(
    chain: &Path,
    key: &Path,
    provider: &CryptoProvider,
) -> Result<ClientCert, TelemetryError> {
    let invalid = |source| TelemetryError::ClientKey {
        key: key.to_path_buf(),
        chain: chain.to_path_buf(),
        source,
    };
    let certificates = certificates(chain)?;
    let pem = std::fs::read(key).map_err(|error| invalid(error.into()))?;
    // ureq panics at its first connection if rustls refuses the pair.
    let der = PrivateKeyDer::from_pem_slice(&pem).map_err(|error| invalid(error.into()))?;
    CertifiedKey::from_der(certificates.clone(), der, provider)
        .map_err(|error| invalid(error.into()))?;
    let private = PrivateKey::from_pem(&pem).map_err(|error| invalid(error.into()))?;
    Ok(ClientCert::new_with_certs(&for_ureq(&certificates), private))
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, TelemetryError> {
    let read = CertificateDer::pem_file_iter(path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    match read {
        Ok(found) if found.is_empty() => Err(TelemetryError::NoCertificate(path.to_path_buf())),
        Ok(found) => Ok(found),
        Err(error) => Err(TelemetryError::Certificates { path: path.to_path_buf(), source: error }),
    }
}

fn for_ureq(certificates: &[CertificateDer<'_>]) -> Vec<Certificate<'static>> {
    certificates.iter().map(|der| Certificate::from_der(der).to_owned()).collect()
}
