//! Reads the jobs of an accounting store, which may be in use.

use std::io::Read;
use std::path::Path;

use flurm_base::database_tls::DatabaseTls;
use flurm_conf::{DbdConf, DbdStorage, Diagnostic, InvalidConf};
use flurm_dbd::history::{ALLOCATION_COLUMNS, EXPORT_COLUMNS, export_allocations};
use flurm_rt::Location;

use super::error::WhatifError;
use super::sacct::{Header, Reader};
use super::{Selection, Workload};

/// The first bytes of an SQLite file.
const SQLITE_MAGIC: [u8; 16] = *b"SQLite format 3\0";

/// The database that `path` is, or names if it is flurmdbd's configuration.
pub(super) fn location(path: &Path) -> Result<Option<(Location, DatabaseTls)>, WhatifError> {
    if path.file_name().is_some_and(|name| name.to_string_lossy().ends_with("dbd.conf")) {
        let conf = DbdConf::parse(&crate::load, &path.to_string_lossy());
        return configured(&conf.map_err(InvalidConf::from)?).map(Some);
    }
    // A pipe can be read only once.
    let mut start = [0; SQLITE_MAGIC.len()];
    let has_start = path.is_file() && std::fs::File::open(path)?.read_exact(&mut start).is_ok();
    let is_sqlite = has_start && start == SQLITE_MAGIC;
    Ok(is_sqlite.then(|| (Location::Sqlite(path.to_owned()), DatabaseTls::DEFAULT)))
}

fn configured(conf: &DbdConf) -> Result<(Location, DatabaseTls), WhatifError> {
    let invalid = |error: Box<Diagnostic>| WhatifError::Storage(error.to_string());
    let location = match conf.storage().map_err(invalid)? {
        DbdStorage::Sqlite(path) => Location::Sqlite(path.into()),
        DbdStorage::Postgresql { hosts, port, user, password, name } => {
            let in_file = conf.text("StoragePassFile").map(std::fs::read_to_string).transpose()?;
            let password =
                in_file.map(|text| text.trim_end_matches(['\r', '\n']).to_owned()).or(password);
            Location::Postgres { host: hosts.join(","), port, user, password, name }
        }
    };
    Ok((location, conf.storage_tls().map_err(invalid)?))
}

pub(super) fn read(
    location: Location,
    tls: DatabaseTls,
    selection: &Selection,
) -> Result<Workload, WhatifError> {
    let header = Header::of(&[&EXPORT_COLUMNS[..], &ALLOCATION_COLUMNS].concat());
    let (mut reader, mut result) = (Reader::new(selection), Ok(()));
    flurm_rt_tokio::read_database(location, tls, &flurm_dbd::SCHEMA, |tx| {
        export_allocations(tx, |cells, more| {
            if result.is_ok() {
                let row = header.row_of(cells.into_iter().chain(more).collect());
                result = reader.add(&row, || format!("job {}", row.get("JobID").unwrap_or("?")));
            }
        })
    })?;
    result.map(|()| reader.workload)
}
