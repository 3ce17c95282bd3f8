//! Databases on a machine's disk. A commit is atomic and durable at once, and is acknowledged a sync
//! later, so a crash in between leaves a commit that its process never learned of.

use std::path::PathBuf;
use std::sync::Arc;

use flurm_rt::{Database, Location, Snapshot, Stored, Work};
use flurm_store::{Column, Memory, StoreError, Table, Tx, Value};

use super::crash_point::Point;
use super::fs::sync_time;
use super::trace::Kind;
use super::{MachineId, trouble, wait, with};

/// A row here marks a database as damaged. No schema has the table, so it is never copied.
static DAMAGE: Table =
    Table { name: "damage", columns: &[Column::int("id")], key: 1, indexes: &[] };

/// Makes the reads of all later snapshots fail.
pub(super) fn damage(tables: &mut Memory) {
    tables.put(&DAMAGE, vec![Value::Int(0)]).expect("tables in memory do not fail");
}

/// A database file.
struct SimDatabase {
    machine: MachineId,
    path: PathBuf,
}

struct SimSnapshot {
    machine: MachineId,
    tables: Memory,
}

/// Opens a database on `machine`. PostgreSQL is not simulated.
pub(super) async fn open(
    machine: MachineId,
    location: Location,
) -> Result<Arc<dyn Database>, StoreError> {
    let Location::Sqlite(path) = location else {
        return Err(StoreError::Unavailable("PostgreSQL is not simulated".into()));
    };
    access(machine).await?;
    Ok(Arc::new(SimDatabase { machine, path }))
}

/// Waits for the disk, and fails during an outage.
async fn access(machine: MachineId) -> Result<(), StoreError> {
    wait(with(|w| sync_time(w, machine))).await;
    let fails = with(|w| trouble::strikes(w, w.machine(machine).troubles.sum().store_percent));
    if fails { Err(StoreError::Unavailable("the database is down".into())) } else { Ok(()) }
}

impl SimDatabase {
    fn tables(&self) -> Memory {
        with(|w| w.machine_mut(self.machine).disk.database(&self.path).clone())
    }
}

impl Database for SimDatabase {
    fn write_with(&self, work: Work) -> Stored<'_, ()> {
        Box::pin(async move {
            let machine = self.machine;
            access(machine).await?;
            let mut tables = self.tables();
            work(&mut tables)?;
            for table in with(|w| w.emptied_tables.clone()) {
                tables.delete(table, &[])?;
            }
            with(|w| {
                trouble::writing(w, machine, true)?;
                crate::preconditions::outbox::note_commit(w, machine, &mut tables);
                *w.machine_mut(machine).disk.database(&self.path) = tables;
                let (now, lane) = (w.now(), w.machine(machine).name.clone());
                let words = || (lane, format!("commit {}", self.path.display()));
                w.trace.note(now, Kind::Disk, [u64::from(machine.0), 0], words);
                w.reach(Point::StoreCommit, machine);
                Ok(())
            })
            .map_err(|error: std::io::Error| StoreError::Unavailable(error.to_string()))?;
            let acknowledged = access(machine).await;
            flurm_base::sometimes!(acknowledged.is_err(), "a commit was reported as failed");
            acknowledged
        })
    }

    fn snapshot(&self) -> Stored<'_, Box<dyn Snapshot>> {
        Box::pin(async move {
            access(self.machine).await?;
            let snapshot = SimSnapshot { machine: self.machine, tables: self.tables() };
            Ok(Box::new(snapshot) as Box<dyn Snapshot>)
        })
    }
}

impl Snapshot for SimSnapshot {
    fn read_with(&self, work: Work) -> Stored<'_, ()> {
        Box::pin(async move {
            access(self.machine).await?;
            let mut tables = self.tables.clone();
            if tables.get(&DAMAGE, &[Value::Int(0)])?.is_some() {
                return Err(StoreError::Unreadable("a page is damaged".into()));
            }
            work(&mut tables)
        })
    }
}
