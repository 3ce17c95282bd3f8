//! A database that reports its errors and pending writes, whichever task uses it.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use flurm_dbd::SCHEMA;
use flurm_rt::{Database, Env, Location, Snapshot, Stored, Work};
use flurm_store::StoreError;

use super::Symptoms;
use crate::dbd::Store;

struct Observed<T> {
    inner: T,
    symptoms: Symptoms,
}

/// Opens the store at `path`, which then reports to `symptoms`.
pub(crate) async fn open<E: Env>(
    env: &E,
    path: PathBuf,
    symptoms: &Symptoms,
) -> Result<Store, StoreError> {
    let _pending = symptoms.begin_write();
    let opened = env.open_database(&Location::Sqlite(path), &SCHEMA).await;
    let inner = opened.inspect_err(|error| symptoms.note_error(error))?;
    Ok(Store::new(Arc::new(Observed { inner, symptoms: symptoms.clone() })))
}

impl Database for Observed<Arc<dyn Database>> {
    fn write_with(&self, work: Work) -> Stored<'_, ()> {
        Box::pin(async {
            let _pending = self.symptoms.begin_write();
            self.inner.write_with(work).await.inspect_err(|error| self.symptoms.note_error(error))
        })
    }

    fn snapshot(&self) -> Stored<'_, Box<dyn Snapshot>> {
        Box::pin(async {
            let symptoms = self.symptoms.clone();
            let inner =
                self.inner.snapshot().await.inspect_err(|error| symptoms.note_error(error))?;
            Ok(Box::new(Observed { inner, symptoms }) as Box<dyn Snapshot>)
        })
    }

    fn reserve_space(&self, directory: &Path, bytes: u64) {
        self.inner.reserve_space(directory, bytes);
    }

    fn close(&self) -> Stored<'_, ()> {
        self.inner.close()
    }
}

impl Snapshot for Observed<Box<dyn Snapshot>> {
    fn read_with(&self, work: Work) -> Stored<'_, ()> {
        Box::pin(async {
            self.inner.read_with(work).await.inspect_err(|error| {
                self.symptoms.note_error(error);
                // The scrub tells a bad sector from a query that was cancelled.
                self.symptoms.suspicion.notify();
            })
        })
    }
}
