//! The commands that set a cluster up: `flurm dev`, `flurm init` and `flurm doctor`.

use self::error::SetupError;

pub(super) mod dev;
pub(super) mod doctor;
pub(crate) mod error;
mod files;
mod hardware;
pub(super) mod init;
mod processes;

/// Runs `work` on a single-threaded runtime. Name lookups that are still blocked are abandoned.
fn block_on<T, E: From<SetupError>>(work: impl Future<Output = Result<T, E>>) -> Result<T, E> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(SetupError::Runtime)?;
    let result = tokio::task::LocalSet::new().block_on(&runtime, work);
    runtime.shutdown_background();
    result
}
