//! The errors of `auth`.

use std::io;
use std::path::{Path, PathBuf};

use flurm_base::BoxError;
use flurm_wire::DecodeError;

use super::jose::{RSA_BITS_MAX, TokenError};
use super::keyring::KEY_BYTES_MIN;
use super::munge::MungeError;
use super::settings::TTL_MAX_S;

/// Why authentication keys cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub enum KeyError {
    #[error("could not copy {path}: {source}")]
    Copy { path: PathBuf, source: io::Error },
    #[error("{path}: {source}")]
    Invalid { path: PathBuf, source: Box<Self> },
    #[error("no slurm.key and no slurm.jwks")]
    NoFile,
    #[error("a key of {0} bytes, {KEY_BYTES_MIN} are needed")]
    TooShort(usize),
    #[error("line {line}, column {column}: invalid JSON: {source}")]
    Json { line: usize, column: usize, source: serde_json::Error },
    #[error("line 1: no list of keys")]
    NoKeyList,
    #[error("could not read {path}: {source}")]
    Read { path: PathBuf, source: io::Error },
    #[error("{path}: accessible to other users (mode {mode:04o})")]
    Exposed { path: PathBuf, mode: u32 },
    #[error("{path}: a key of {have} bytes, {need} are needed")]
    JwtKeyTooShort { path: PathBuf, have: usize, need: usize },
    #[error(
        "auth/slurm is configured, but there is no slurm.key and no slurm.jwks beside slurm.conf \
         or in /etc/slurm"
    )]
    NotFound,
    #[error("line {0}: a key without kid")]
    NoKeyId(usize),
    #[error("line 1: there are no keys")]
    NoKeys,
    #[error("line {line}: key {name:?}: {source}")]
    Entry { line: usize, name: String, source: Box<Self> },
    #[error("duplicate kid")]
    DuplicateId,
    #[error("{0} must be {1}")]
    Field(&'static str, &'static str),
    #[error("{0} is not base64url")]
    Base64(&'static str),
    #[error("there are two default keys")]
    TwoDefaults,
    #[error("exp is not a number")]
    Expiry,
    #[error("no modulus or exponent (n, e)")]
    NoPublicKey,
    #[error("{0} is over {RSA_BITS_MAX} bits")]
    TooLarge(&'static str),
    #[error("{0}: {1}")]
    Number(&'static str, #[source] BoxError),
    #[error(transparent)]
    Rsa(#[from] rsa::Error),
    #[error(
        "{0}: the secret must be one word of at least {min} characters",
        min = super::jwt::KEY_BYTES_MIN
    )]
    Secret(PathBuf),
}

impl KeyError {
    /// Names the file in which the error is.
    pub(super) fn in_file(self, path: &Path) -> Self {
        Self::Invalid { path: path.to_owned(), source: Box::new(self) }
    }

    /// Names the entry of a key set in which the error is.
    pub(super) fn in_entry(self, line: usize, name: &str) -> Self {
        Self::Entry { line, name: name.to_owned(), source: Box::new(self) }
    }
}

/// An invalid or unsupported authentication setting.
#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    #[error("AuthAltTypes=auth/jwt needs AuthAltParameters=jwt_key= or jwks=")]
    NoJwtKey,
    #[error("AuthType=auth/jwt: daemons cannot sign with it; use AuthAltTypes=auth/jwt")]
    JwtAsPrimary,
    #[error("AuthType={0}: unknown type")]
    UnknownAuthType(String),
    #[error("AuthAltTypes=auth/none: not allowed, it would bypass AuthType")]
    NoneAsAlternative,
    #[error("AuthAltTypes={0}: unknown type")]
    UnknownAlternative(String),
    #[error("CredType={0}: unknown type")]
    UnknownCredType(String),
    #[error("AuthInfo=ttl={0}: expected seconds up to {TTL_MAX_S}")]
    Ttl(String),
    #[error("HashPlugin={0}: expected hash/k12 or hash/sha3")]
    HashPlugin(String),
}

/// Why a credential cannot be signed or verified.
#[derive(Debug, thiserror::Error)]
pub enum CredentialError {
    #[error("CredType=cred/none cannot carry addresses")]
    Unsigned,
    #[error("the token has no sbcast claim")]
    NoSbcastClaim,
    #[error("the token has no {0}")]
    MissingClaim(String),
    #[error("signed by uid {0}, not by SlurmUser or root")]
    UntrustedSigner(u32),
    #[error("the signature does not match the signed data")]
    SignatureMismatch,
    #[error("bytes after the credential")]
    TrailingBytes,
    #[error("the credential and its token name two users")]
    UserMismatch,
    #[error(transparent)]
    Munge(#[from] MungeError),
    #[error(transparent)]
    Token(#[from] TokenError),
    #[error(transparent)]
    Decode(#[from] DecodeError),
    #[error("the credential type is not {0}")]
    OtherType(&'static str),
    #[error("the credential is a token of auth/slurm")]
    UnexpectedToken,
}
