//! Archive files, and the purging of old records.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use flurm_conf::DbdConf;
use flurm_dbd::history::archive;
use flurm_dbd::write::Operation;
use flurm_dbd::{Caller, Refusal};
use flurm_rt::{Clock, Env, Fs};
use flurm_wire::dbd::{ArchiveCond, ArchiveRecord};
use flurm_wire::{Errno, NO_VAL};

use super::session::Request;
use super::{Backend, daemon};

/// slurmdbd.conf(5), `ArchiveDir`.
const DIRECTORY_DEFAULT: &str = "/tmp";
/// Size limit of a file for `sacctmgr archive load`; far above what one purge batch writes.
const FILE_BYTES_MAX: usize = 1 << 30;
/// slurmdb.h, `SLURMDB_PURGE_ARCHIVE`.
const ARCHIVE: u32 = 1 << 19;

fn failed(text: String) -> Refusal {
    Refusal::new(Errno::SLURM_ERROR, text)
}

/// Archives and purges what slurmdbd.conf asks for.
pub(crate) async fn enforce_retention<E: Env>(backend: &impl Backend<E>) -> Result<(), Refusal> {
    let (conf, now) = (backend.conf(), backend.env().clock().wall());
    let Some(cond) = daemon::retention(&conf.file) else { return Ok(()) };
    dump(backend, &Request { caller: Arc::new(Caller::daemon("")), conf, now }, &cond).await
}

/// Fills in the settings that `sacctmgr archive dump` leaves to slurmdbd.conf. A keyword without an
/// age, such as `Jobs`, archives at the configured age.
fn with_defaults(mut cond: ArchiveCond, conf: &DbdConf) -> ArchiveCond {
    let Some(own) = daemon::retention(conf) else { return cond };
    let ages = [
        (&mut cond.purge_event, own.purge_event),
        (&mut cond.purge_job, own.purge_job),
        (&mut cond.purge_resv, own.purge_resv),
        (&mut cond.purge_step, own.purge_step),
        (&mut cond.purge_suspend, own.purge_suspend),
        (&mut cond.purge_txn, own.purge_txn),
        (&mut cond.purge_usage, own.purge_usage),
        (&mut cond.purge_jobscript, own.purge_jobscript),
        (&mut cond.purge_jobenv, own.purge_jobenv),
    ];
    for (age, default) in ages {
        *age = match *age {
            NO_VAL => default,
            ARCHIVE => ARCHIVE | default,
            given => given,
        };
    }
    cond.archive_dir = cond.archive_dir.or(own.archive_dir);
    cond
}

/// Purges in batches. A batch is deleted only once its archive file is durable.
pub(super) async fn dump<E: Env>(
    backend: &impl Backend<E>,
    request: &Request,
    cond: &ArchiveCond,
) -> Result<(), Refusal> {
    if cond.archive_script.is_some() {
        return Err(failed("an archive script is not supported; nothing was purged".into()));
    }
    let cond = with_defaults(cond.clone(), &request.conf.file);
    let directory = PathBuf::from(cond.archive_dir.as_deref().unwrap_or(DIRECTORY_DEFAULT));
    let store = backend.store().await?;
    while store.roll_up(backend.env(), &request.conf.settings).await? {}
    loop {
        let (own, cond) = (request.clone(), cond.clone());
        let view = backend.store().await?.view().await?;
        let next = view
            .read(move |catalog, tx| Ok(archive::next_batch(&own.context(), catalog, tx, &cond)));
        let Some(batch) = next.await?? else { return Ok(()) };
        drop(view);
        if let Some((name, bytes)) = &batch.file {
            write_new(backend.env(), &directory, name, bytes).await?;
        }
        backend.write(request.write(backend.env(), Operation::Archive(batch.edit))).await?;
    }
}

/// Writes a file without replacing another, by appending a number to its name.
async fn write_new<E: Env>(
    env: &E,
    directory: &Path,
    name: &str,
    bytes: &[u8],
) -> Result<(), Refusal> {
    let name = name.replace('/', "_");
    let mut path = directory.join(&name);
    for number in 2_u32.. {
        if env.fs().access(&path).await.is_err() {
            break;
        }
        path = directory.join(format!("{name}.{number}"));
    }
    let written = env.fs().replace(&path, bytes, 0o600).await;
    written.map_err(|error| failed(format!("could not write {}: {error}", path.display())))
}

pub(super) async fn load<E: Env>(
    backend: &impl Backend<E>,
    request: &Request,
    record: &ArchiveRecord,
) -> Result<(), Refusal> {
    let Some(path) = record.archive_file.as_deref().filter(|_| record.insert.is_none()) else {
        return Err(failed("only archive files can be loaded, not SQL statements".into()));
    };
    let bytes = backend.env().fs().read(Path::new(path), FILE_BYTES_MAX).await;
    let bytes = bytes.map_err(|error| failed(format!("could not read {path}: {error}")))?;
    for edit in archive::load(&bytes)? {
        backend.write(request.write(backend.env(), Operation::Archive(edit))).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_keyword_without_an_age_archives_at_the_configured_age() {
        let text = "PurgeJobAfter=2days\nPurgeEventAfter=2days\nPurgeStepAfter=2days";
        let conf = DbdConf::parse(&|_| Ok(text.to_owned()), "slurmdbd.conf").unwrap();
        let (two_days, one_hour) = (0x2_0002, 0x1_0001);
        let given = ArchiveCond {
            purge_job: ARCHIVE,
            purge_event: NO_VAL,
            purge_step: one_hour,
            purge_txn: ARCHIVE,
            ..ArchiveCond::default()
        };
        let cond = with_defaults(given, &conf);
        assert_eq!(
            [cond.purge_job, cond.purge_event, cond.purge_step, cond.purge_txn],
            [ARCHIVE | two_days, two_days, one_hour, NO_VAL]
        );
    }
}
