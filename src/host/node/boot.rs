//! Keeps the node's [`BootRecord`] in the spool.

use std::io::ErrorKind;
use std::path::Path;

use flurm_base::Time;
use flurm_node::boot::BootRecord;
use flurm_node::ledger::Ledger;
use flurm_rt::{Clock, Env, Fs};

use super::error::NodeError;
use crate::spool::{RECORD_MAX, Spool};

/// Differs in every boot, whatever the clock says (random(4)).
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// The boot in which this daemon runs.
pub(crate) struct Boot {
    pub record: BootRecord,
    /// Whether an earlier run is known to have run in this boot.
    pub is_restart: bool,
}

/// Begins a run, and returns its start stamp. The record must be durable before the ledger is, or a crash
/// would make a new spool look like one that predates the record.
pub(super) async fn load<E: Env>(
    env: &E,
    spool: &Spool,
    ledger: &mut Ledger,
    may_be_stale: bool,
) -> Result<(Time, Boot), NodeError> {
    let id = read(env, Path::new(BOOT_ID)).await?.unwrap_or_default();
    let (id, path) = (String::from_utf8_lossy(id.trim_ascii()), spool.boot());
    let stored = read(env, &path).await?.map(|bytes| BootRecord::decode(&bytes)).transpose();
    let stored = stored.map_err(|source| NodeError::Record { path: path.to_path_buf(), source })?;
    let is_restart = stored.as_ref().is_some_and(|stored| stored.is_of(&id));
    let (is_first, now) = (*ledger == Ledger::default(), env.clock().wall());
    if may_be_stale && !flurm_base::planted::is("host_trusts_a_stale_ledger") {
        tracing::warn!("one copy of {} is damaged; using the other", spool.ledger().display());
        // The lost write may have been that of a start stamp.
        ledger.next_start_stamp(now);
        adopt_attempts(env, spool, ledger).await.map_err(NodeError::ListSpool)?;
    }
    let started = ledger.next_start_stamp(now);
    let record = match &stored {
        // After a boot, nothing shows what the lost write has accepted, so no launch may be repeated.
        Some(stored) if may_be_stale && !is_restart && !id.is_empty() => {
            stored.next(&id, started, ledger).renewed(now, started)
        }
        Some(stored) => stored.next(&id, started, ledger),
        None => BootRecord::first(&id, now, is_first.then_some(started)),
    };
    // An earlier run may have died between its rename and its sync.
    let saved = match stored.as_ref() == Some(&record) {
        true => env.fs().sync_dir(spool.root()).await,
        false => env.fs().replace(&path, &record.encode(), 0o600).await,
    };
    saved.map_err(|source| NodeError::Write { path: path.to_path_buf(), source })?;
    Ok((started, Boot { record, is_restart }))
}

/// Enters every attempt that has a directory into the ledger: its processes may be running.
async fn adopt_attempts<E: Env>(
    env: &E,
    spool: &Spool,
    ledger: &mut Ledger,
) -> std::io::Result<()> {
    let or_empty = |error: std::io::Error| match error.kind() {
        ErrorKind::NotFound => Ok(Vec::new()),
        _ => Err(error),
    };
    for entry in env.fs().list(spool.run()).await.or_else(or_empty)? {
        let Some((job, attempt)) = Spool::parse(&entry.name) else { continue };
        let dir = spool.attempt(job, attempt);
        let files = env.fs().list(dir.path()).await.or_else(or_empty)?;
        let has_script = files.iter().any(|it| dir.launch().ends_with(&it.name));
        ledger.adopt(job, attempt, has_script);
    }
    Ok(())
}

async fn read<E: Env>(env: &E, path: &Path) -> Result<Option<Vec<u8>>, NodeError> {
    match env.fs().read(path, RECORD_MAX).await {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(NodeError::Read { path: path.to_path_buf(), source: error }),
    }
}
