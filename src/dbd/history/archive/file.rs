//! The archive file: a line that names the format, sections of rows, and their SHA-256.

use flurm_base::codec;
use flurm_store::{Row, Table, Value};
use flurm_wire::Errno;
use serde::{Deserialize, Serialize};
use sha2::{Digest as _, Sha256};

use super::Edit;
use crate::Refusal;
use crate::history::rows::{
    AssociationUsage, ClusterUsage, Event, Job, Record, Reservation, ReservationUsage, Step,
    Suspension, Text, TextUse, Transaction, WcKeyUsage,
};

const MAGIC: &[u8] = b"FLURM archive ";
const VERSION: &[u8] = b"1\n";
const CHECKSUM_BYTES: usize = 32;
/// An edit ends with the row that brings it to this size.
const EDIT_BYTES: usize = 2 << 20;

/// Rows of one table.
#[derive(Debug, Serialize, Deserialize)]
struct Section {
    table: String,
    columns: Vec<String>,
    rows: Vec<Row>,
}

/// A table that is archived, and the check of its rows.
type Archived = (&'static Table, fn(Row) -> bool);

const fn archived<R: Record>() -> Archived {
    (R::TABLE, |row| R::from_row(row).is_ok())
}

const ARCHIVED: [Archived; 12] = [
    archived::<Job>(),
    archived::<Step>(),
    archived::<Suspension>(),
    archived::<Text>(),
    archived::<TextUse>(),
    archived::<Event>(),
    archived::<Reservation>(),
    archived::<Transaction>(),
    archived::<AssociationUsage>(),
    archived::<WcKeyUsage>(),
    archived::<ClusterUsage>(),
    archived::<ReservationUsage>(),
];

/// Returns the file with these rows.
pub(super) fn encode(tables: Vec<(&'static Table, Vec<Row>)>) -> Vec<u8> {
    let section = |(table, rows): (&Table, Vec<Row>)| Section {
        table: table.name.into(),
        columns: table.columns.iter().map(|column| column.name.into()).collect(),
        rows,
    };
    let mut bytes = [MAGIC, VERSION].concat();
    codec::encode_into(&tables.into_iter().map(section).collect::<Vec<_>>(), &mut bytes);
    let checksum = Sha256::digest(&bytes);
    bytes.extend_from_slice(&checksum);
    bytes
}

fn refusal(cause: impl std::fmt::Display) -> Refusal {
    Refusal::new(Errno::SLURM_ERROR, format!("cannot load the archive: {cause}"))
}

/// Parses a file for `sacctmgr archive load`.
pub fn load(bytes: &[u8]) -> Result<Vec<Edit>, Refusal> {
    let rest = bytes.strip_prefix(MAGIC).ok_or_else(|| {
        refusal("FLURM did not write it; slurmdbd's archives and SQL text are not supported")
    })?;
    let rest = rest.strip_prefix(VERSION).ok_or_else(|| refusal("a newer release wrote it"))?;
    let (body, _) = rest
        .split_last_chunk::<CHECKSUM_BYTES>()
        .filter(|(_, sum)| Sha256::digest(&bytes[..bytes.len() - CHECKSUM_BYTES])[..] == sum[..])
        .ok_or_else(|| refusal("it is truncated or corrupt"))?;
    let mut edits = Vec::new();
    for section in codec::decode::<Vec<Section>>(body).map_err(refusal)? {
        check(&section)?;
        let mut rows = section.rows.into_iter().peekable();
        while rows.peek().is_some() {
            let (mut part, mut size) = (Vec::new(), 0);
            while let Some(row) = rows.next_if(|_| size < EDIT_BYTES) {
                size += codec::encoded_len(&row);
                part.push(row);
            }
            edits.push(Edit { insertions: vec![(section.table.clone(), part)], ..Edit::default() });
        }
    }
    Ok(edits)
}

/// Checks that the rows fit their table. An older release may have had fewer columns.
fn check(section: &Section) -> Result<(), Refusal> {
    let (name, width) = (&section.table, section.columns.len());
    let fits = |(table, _): &&Archived| {
        let names = table.columns.iter().map(|column| column.name).take(width);
        table.name == name && names.eq(&section.columns)
    };
    let found = ARCHIVED.iter().find(fits);
    let (table, is_valid) =
        found.ok_or_else(|| refusal(format!("table {name} is unknown or newer")))?;
    let indexes = table.indexes.iter().map(|index| Some(index.name));
    let required: Vec<usize> = indexes.chain([None]).flat_map(|index| table.order(index)).collect();
    let is_complete = |row: &Row| {
        row.len() == width
            && required.iter().all(|at| row.get(*at).is_some_and(|value| *value != Value::Null))
    };
    if section.rows.iter().all(|row| is_complete(row) && is_valid(row.clone())) {
        return Ok(());
    }
    Err(refusal(format!("table {name} has an invalid row")))
}
