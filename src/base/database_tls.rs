//! The TLS settings of a connection to PostgreSQL, with the meanings that libpq gives them.

use std::path::PathBuf;

/// libpq's `sslmode`, from the weakest to the strongest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum SslMode {
    /// No TLS.
    Disable,
    /// TLS only if the server refuses a connection without it.
    Allow,
    /// TLS, unless the server does not offer it or the attempt fails.
    Prefer,
    /// Always TLS. The server's certificate is verified only if there are [`Roots`].
    Require,
    /// The server's certificate must lead to one of the [`Roots`].
    VerifyCa,
    /// It must also name the host.
    VerifyFull,
}

impl SslMode {
    /// Every mode, with its name.
    pub const NAMES: &[(&str, Self)] = &[
        ("disable", Self::Disable),
        ("allow", Self::Allow),
        ("prefer", Self::Prefer),
        ("require", Self::Require),
        ("verify-ca", Self::VerifyCa),
        ("verify-full", Self::VerifyFull),
    ];
}

/// libpq's `sslrootcert`: the trusted certificate authorities.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Roots {
    /// Those of a PEM file.
    File(PathBuf),
    /// Those of the operating system.
    System,
}

/// How connections over TCP are protected. Unix sockets never use TLS.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DatabaseTls {
    /// `sslmode`.
    pub mode: SslMode,
    /// `sslrootcert`.
    pub roots: Option<Roots>,
    /// `sslcert` and `sslkey`: the PEM files of the client's certificate chain and private key.
    pub client: Option<(PathBuf, PathBuf)>,
}

impl DatabaseTls {
    /// libpq's default: encrypt if the server can, and verify nothing.
    pub const DEFAULT: Self = Self { mode: SslMode::Prefer, roots: None, client: None };
}
