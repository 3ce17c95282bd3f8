//! Verifies a server's certificate as libpq does.
//!
//! webpki builds and checks the chain. It refuses the server certificates that PostgreSQL's manual
//! creates, which have version 1 or are their own authority. So it is given the same content in
//! the form that it expects ([`Certificate::as_end_entity`]), and the issuer's signature is checked
//! over the original bytes ([`OverOriginal`]).

use std::sync::Arc;
use std::time::Duration;

use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{self, WebPkiSupportedAlgorithms};
use rustls::pki_types::{
    AlgorithmIdentifier, CertificateDer, InvalidSignature, ServerName,
    SignatureVerificationAlgorithm, UnixTime,
};
use rustls::{DigitallySignedStruct, Error, SignatureScheme};
use webpki::{EndEntityCert, KeyUsage};

use super::certificate::{Certificate, Name};
use super::error::Rejection;

#[derive(Debug)]
pub(super) struct Verifier {
    pub(super) algorithms: WebPkiSupportedAlgorithms,
    /// The content of `sslrootcert`. Without it, every certificate is accepted.
    pub(super) roots: Option<Arc<[CertificateDer<'static>]>>,
    /// The host that the certificate must name.
    pub(super) host: Option<String>,
}

impl Verifier {
    fn verify(
        &self,
        server: &CertificateDer<'_>,
        sent: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<(), Rejection> {
        let Some(roots) = &self.roots else { return Ok(()) };
        let original = Certificate::parse(server)?;
        let host = self.host.as_deref().map(|host| check_name(&original, host)).transpose()?;
        // As in OpenSSL, a chain ends only at a self-signed certificate, which must be valid too.
        let (mut anchors, mut intermediates) = (Vec::new(), sent.to_vec());
        for der in roots.iter() {
            let Ok(root) = Certificate::parse(der) else { continue };
            if !root.is_self_issued() {
                intermediates.push(der.clone());
            } else if root.is_valid_at(Duration::from_secs(now.as_secs())) == Ok(true)
                && (der == server || root.is_end_entity() == Ok(false))
            {
                anchors.extend(webpki::anchor_from_trusted_cert(der));
            }
        }
        let restated = CertificateDer::from(original.as_end_entity(host.as_ref())?);
        let (shown, signed) = (Certificate::parse(&restated)?.signed()?, original.signed()?);
        let wrap = |&inner| OverOriginal { inner, shown: &shown, signed: &signed };
        let wrapped: Vec<_> = self.algorithms.all.iter().map(wrap).collect();
        let algorithms: Vec<&dyn SignatureVerificationAlgorithm> =
            wrapped.iter().map(|algorithm| algorithm as _).collect();
        let (leaf, usage) = (EndEntityCert::try_from(&restated)?, KeyUsage::server_auth());
        leaf.verify_for_usage(&algorithms, &anchors, &intermediates, now, usage, None, None)?;
        Ok(())
    }
}

/// Returns `host` as a name if the certificate is for it. The common name counts only if no
/// alternative name is of the host's kind.
fn check_name(certificate: &Certificate<'_>, host: &str) -> Result<Name, Rejection> {
    let wanted = host.parse().map_or_else(|_| Name::Dns(host.to_owned()), Name::Ip);
    let mut names = certificate.alternative_names()?;
    if !names.iter().any(|name| matches!(name, Name::Ip(_)) == matches!(wanted, Name::Ip(_))) {
        names.extend(certificate.common_name()?.map(Name::Dns));
    }
    let is_match = |name: &Name| match name {
        Name::Dns(pattern) => matches(pattern, host),
        Name::Ip(_) => *name == wanted,
    };
    if names.iter().any(is_match) {
        return Ok(wanted);
    }
    let text = |name| match name {
        Name::Dns(name) => name,
        Name::Ip(address) => address.to_string(),
    };
    Err(Rejection::Name { names: names.into_iter().map(text).collect(), host: host.to_owned() })
}

/// A leading `*.` stands for exactly one label.
fn matches(pattern: &str, host: &str) -> bool {
    match (pattern.strip_prefix("*."), host.split_once('.')) {
        (Some(domain), Some((_, rest))) => !domain.is_empty() && domain.eq_ignore_ascii_case(rest),
        _ => pattern.eq_ignore_ascii_case(host),
    }
}

/// The certificate in a form from which rustls can take the public key.
fn readable(der: &CertificateDer<'_>) -> Result<CertificateDer<'static>, Rejection> {
    Ok(Certificate::parse(der)?.as_end_entity(None)?.into())
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        server: &CertificateDer<'_>,
        sent: &[CertificateDer<'_>],
        _name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify(server, sent, now)?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        server: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls12_signature(message, &readable(server)?, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        server: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        crypto::verify_tls13_signature(message, &readable(server)?, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

/// An algorithm that checks a signature over `signed` when it is asked about `shown`. That content
/// has no basic constraints, so it cannot pass as an issuer.
#[derive(Debug)]
struct OverOriginal<'a> {
    inner: &'a dyn SignatureVerificationAlgorithm,
    shown: &'a [u8],
    signed: &'a [u8],
}

impl SignatureVerificationAlgorithm for OverOriginal<'_> {
    fn verify_signature(
        &self,
        public_key: &[u8],
        message: &[u8],
        signature: &[u8],
    ) -> Result<(), InvalidSignature> {
        let message = if message == self.shown { self.signed } else { message };
        self.inner.verify_signature(public_key, message, signature)
    }

    fn public_key_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.public_key_alg_id()
    }

    fn signature_alg_id(&self) -> AlgorithmIdentifier {
        self.inner.signature_alg_id()
    }
}
