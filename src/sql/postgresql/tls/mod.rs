//! TLS with libpq's rules for certificates.

mod certificate;
mod error;
mod stream;
mod verifier;

use std::fs;
use std::net::IpAddr;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

use flurm_base::database_tls::{DatabaseTls, Roots, SslMode};
use rustls::ClientConfig;
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::{self, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName};
use rustls::sign::{CertifiedKey, SingleCertAndKey};

use self::certificate::Certificate;
use self::error::LoadError;
use self::stream::Connector;
use self::verifier::Verifier;

/// The content of the files that the settings name. Each connection reads them, so renewed
/// certificates need no restart.
pub(super) struct Credentials {
    pub(super) mode: SslMode,
    provider: Arc<CryptoProvider>,
    roots: Option<Arc<[CertificateDer<'static>]>>,
    client: Option<Arc<CertifiedKey>>,
}

impl Credentials {
    pub(super) fn load(tls: &DatabaseTls) -> Result<Self, LoadError> {
        #[expect(deprecated, reason = "the post-quantum provider is a large C build")]
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let roots = match &tls.roots {
            Some(Roots::File(path)) => Some(certificates("sslrootcert", path)?),
            Some(Roots::System) => Some(system_roots()?),
            None if tls.mode < SslMode::VerifyCa => None,
            _ => return Err(LoadError::NoRoots),
        };
        let client = tls.client.as_ref().map(|(chain, key)| identity(chain, key, &provider));
        let client = client.transpose()?.map(Arc::new);
        Ok(Self { mode: tls.mode, provider, roots: roots.map(Arc::from), client })
    }

    pub(super) fn connector(
        &self,
        host: &str,
        address: IpAddr,
    ) -> Result<Connector, rustls::Error> {
        let verifier = Verifier {
            algorithms: self.provider.signature_verification_algorithms,
            roots: self.roots.clone(),
            host: (self.mode == SslMode::VerifyFull).then(|| host.to_owned()),
        };
        let builder = ClientConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(verifier));
        let config = match self.client.clone().map(SingleCertAndKey::from) {
            Some(client) => builder.with_client_cert_resolver(Arc::new(client)),
            None => builder.with_no_client_auth(),
        };
        // The name is only for SNI, which is not sent for an address.
        let name = ServerName::try_from(host.to_owned()).unwrap_or(address.into());
        Ok(Connector { config: Arc::new(config), name, has_begun: Arc::default() })
    }
}

fn system_roots() -> Result<Vec<CertificateDer<'static>>, LoadError> {
    let found = rustls_native_certs::load_native_certs().certs;
    if found.is_empty() { Err(LoadError::NoSystemRoots) } else { Ok(found) }
}

fn certificates(
    option: &'static str,
    path: &Path,
) -> Result<Vec<CertificateDer<'static>>, LoadError> {
    let read = CertificateDer::pem_file_iter(path).and_then(Iterator::collect::<Result<Vec<_>, _>>);
    match read.map_err(|source| LoadError::Read { option, path: path.into(), source })? {
        found if found.iter().any(|der| Certificate::parse(der).is_ok()) => Ok(found),
        _ => Err(LoadError::NoCertificate { option, path: path.into() }),
    }
}

fn identity(
    chain: &Path,
    key: &Path,
    provider: &CryptoProvider,
) -> Result<CertifiedKey, LoadError> {
    let chain = certificates("sslcert", chain)?;
    let unreadable = |source| match source {
        pem::Error::NoItemsFound => LoadError::NoKey(key.into()),
        source => LoadError::Read { option: "sslkey", path: key.into(), source },
    };
    let file = fs::metadata(key).map_err(|error| unreadable(pem::Error::Io(error)))?;
    let forbidden = if file.uid() == 0 { 0o037 } else { 0o077 };
    if file.mode() & forbidden != 0 {
        return Err(LoadError::Exposed { path: key.into(), mode: file.mode() & 0o777 });
    }
    let der = PrivateKeyDer::from_pem_file(key).map_err(unreadable)?;
    let signer = provider.key_provider.load_private_key(der);
    let signer = signer.map_err(|source| LoadError::Key { path: key.into(), source })?;
    // rustls' own comparison refuses a certificate of version 1.
    let certified = Certificate::parse(&chain[0]).and_then(|leaf| leaf.public_key());
    if signer.public_key().is_some_and(|public| certified.as_deref() != Ok(public.as_ref())) {
        return Err(LoadError::Mismatch(key.into()));
    }
    Ok(CertifiedKey::new(chain, signer))
}
