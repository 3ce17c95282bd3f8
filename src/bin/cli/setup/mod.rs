//! The commands that set a cluster up: `flurm dev`, `flurm init` and `flurm doctor`.

pub(super) mod dev;
pub(super) mod doctor;
mod files;
mod hardware;
pub(super) mod init;
mod processes;

/// Runs `work` on a single-threaded runtime. Name lookups that are still blocked are abandoned.
fn block_on<T>(work: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| format!("could not start the runtime: {error}"))?;
    let result = tokio::task::LocalSet::new().block_on(&runtime, work);
    runtime.shutdown_background();
    result
}
