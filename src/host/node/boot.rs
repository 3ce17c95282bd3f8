//! Keeps the node's [`BootRecord`] in the spool.

use std::io::ErrorKind;
use std::path::Path;

use flurm_base::Time;
use flurm_node::boot::BootRecord;
use flurm_node::ledger::Ledger;
use flurm_rt::{Clock, Env, Fs};

use crate::spool::{RECORD_MAX, Spool};

/// Differs in every boot, whatever the clock says (random(4)).
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";

/// The boot in which this daemon runs.
pub(crate) struct Boot {
    pub record: BootRecord,
    /// Whether an earlier run is known to have run in this boot.
    pub is_restart: bool,
}

/// Updates the record for the run `started`. It must be durable before the ledger is, or a crash
/// would make a new spool look like one that predates the record.
pub(super) async fn load<E: Env>(
    env: &E,
    spool: &Spool,
    ledger: &Ledger,
    (started, is_first): (Time, bool),
) -> Result<Boot, String> {
    let id = read(env, Path::new(BOOT_ID)).await?.unwrap_or_default();
    let (id, path) = (String::from_utf8_lossy(id.trim_ascii()), spool.boot());
    let stored = read(env, &path).await?.map(|bytes| BootRecord::decode(&bytes)).transpose();
    let stored = stored.map_err(|error| format!("{}: {error}", path.display()))?;
    let record = match &stored {
        Some(stored) => stored.next(&id, started, ledger),
        None => BootRecord::first(&id, env.clock().wall(), is_first.then_some(started)),
    };
    // An earlier run may have died between its rename and its sync.
    let saved = match stored.as_ref() == Some(&record) {
        true => env.fs().sync_dir(spool.root()).await,
        false => env.fs().replace(&path, &record.encode(), 0o600).await,
    };
    saved.map_err(|error| format!("could not write {}: {error}", path.display()))?;
    Ok(Boot { record, is_restart: stored.is_some_and(|stored| stored.is_of(&id)) })
}

async fn read<E: Env>(env: &E, path: &Path) -> Result<Option<Vec<u8>>, String> {
    match env.fs().read(path, RECORD_MAX).await {
        Ok(bytes) => Ok(Some(bytes)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        Err(error) => Err(format!("could not read {}: {error}", path.display())),
    }
}
