//! The TLS options in slurmdbd.conf's `StorageParameters`, which have libpq's names.

use std::collections::BTreeMap;
use std::path::PathBuf;

use flurm_base::database_tls::{DatabaseTls, Roots, SslMode};

/// The options that are enforced.
pub(super) const OPTIONS: &[&str] = &["sslcert", "sslkey", "sslmode", "sslrootcert"];

/// Why the options are invalid.
#[derive(Debug, thiserror::Error)]
pub(super) enum OptionError {
    #[error("`{0}` is not supported; the TLS options are {all}", all = OPTIONS.join(", "))]
    Unsupported(String),
    #[error("{0} is set twice")]
    Repeated(&'static str),
    #[error("sslmode `{0}` is not disable, allow, prefer, require, verify-ca or verify-full")]
    Mode(String),
    #[error("{0} must be an absolute path")]
    Relative(&'static str),
    #[error("sslmode=verify-ca and verify-full need sslrootcert")]
    NoRoots,
    #[error("sslrootcert=system needs sslmode=verify-full: anyone can get a public certificate")]
    WeakMode,
    #[error("sslcert and sslkey must be set together")]
    IncompleteClient,
}

/// Returns whether an option is about TLS. That includes MySQL's, such as `SSL_CA`.
fn is_tls(option: &str) -> bool {
    option.get(..3).is_some_and(|start| start.eq_ignore_ascii_case("ssl"))
}

pub(super) fn parse(options: &[String]) -> Result<DatabaseTls, OptionError> {
    let mut values = BTreeMap::new();
    for option in options.iter().filter(|option| is_tls(option)) {
        let (name, value) = option.split_once('=').unwrap_or((option, ""));
        let known = OPTIONS.iter().find(|known| known.eq_ignore_ascii_case(name));
        let name = *known.ok_or_else(|| OptionError::Unsupported(name.to_owned()))?;
        if values.insert(name, value).is_some() {
            return Err(OptionError::Repeated(name));
        }
    }
    let path = |name| match values.get(name) {
        Some(path) if !path.starts_with('/') => Err(OptionError::Relative(name)),
        path => Ok(path.map(PathBuf::from)),
    };
    let mut tls = DatabaseTls::DEFAULT;
    if values.get("sslrootcert") == Some(&"system") {
        (tls.mode, tls.roots) = (SslMode::VerifyFull, Some(Roots::System));
    } else {
        tls.roots = path("sslrootcert")?.map(Roots::File);
    }
    if let Some(&text) = values.get("sslmode") {
        let named = SslMode::NAMES.iter().find(|(name, _)| name.eq_ignore_ascii_case(text));
        tls.mode = named.ok_or_else(|| OptionError::Mode(text.to_owned()))?.1;
    }
    tls.client = match (path("sslcert")?, path("sslkey")?) {
        (Some(_), None) | (None, Some(_)) => return Err(OptionError::IncompleteClient),
        (chain, key) => chain.zip(key),
    };
    match tls.roots {
        None if tls.mode >= SslMode::VerifyCa => Err(OptionError::NoRoots),
        Some(Roots::System) if tls.mode != SslMode::VerifyFull => Err(OptionError::WeakMode),
        _ => Ok(tls),
    }
}

/// Returns a warning if valid options protect less than they seem to.
pub(super) fn weakness(tls: &DatabaseTls, hosts: &[String]) -> Option<&'static str> {
    let has_files = tls.roots.is_some() || tls.client.is_some();
    let is_required = tls.mode >= SslMode::Require;
    if (has_files || is_required) && hosts.iter().all(|host| host.starts_with('/')) {
        Some("the TLS options have no effect on a Unix socket")
    } else if has_files && tls.mode == SslMode::Disable {
        Some("certificates have no effect with sslmode=disable")
    } else if tls.roots.is_some() && !is_required {
        Some("a server that fails the check of sslrootcert is used without TLS; set sslmode")
    } else {
        None
    }
}
