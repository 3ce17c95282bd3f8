//! The errors of `admin`.

/// Why a daemon refuses an administrative request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RequestError {
    #[error("the installed executable is {installed}, not {running}")]
    OtherProgram { installed: String, running: String },
    #[error(
        "the installed {program} {version} supports cluster versions {min} to {max}, and the \
         cluster has version {cluster_version}"
    )]
    UnsupportedVersion { program: String, version: String, min: u8, max: u8, cluster_version: u8 },
    #[error("replayed credential")]
    Replayed,
    #[error("request: {length} bytes exceed the limit of {max}")]
    TooLarge { length: usize, max: usize },
    #[error("permission denied: only SlurmUser and root may do this")]
    PermissionDenied,
    #[error("a prolog, epilog, launch or broadcast is still running; try again later")]
    NodeBusy,
    #[error("{}", super::RefusalCode::UnknownToDaemon.encode())]
    Unknown(#[source] serde_json::Error),
    /// Reported by the daemon's `Executable`.
    #[error("{0}")]
    Executable(String),
    #[error("uid {0} has too many requests in progress; try again later")]
    TooManyRequests(u32),
    /// The credential was refused.
    #[error("{0}")]
    Unauthenticated(String),
}

flurm_base::into_string!(RequestError);
