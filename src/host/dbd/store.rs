//! An accounting database with its catalog cached in memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use flurm_base::database_tls::DatabaseTls;
use flurm_base::sync::Mutex;
use flurm_dbd::catalog::CopyState;
use flurm_dbd::history::{DeferredHour, RollupPiece};
use flurm_dbd::{Caller, Catalog, Context, SCHEMA, Settings, history};
use flurm_rt::{Clock, Database, Env, Location, Snapshot};
use flurm_store::{StoreError, Tx};

/// A shared handle to a database.
#[derive(Clone)]
pub(crate) struct Store {
    database: Arc<dyn Database>,
    cache: Cache,
    /// The number of rollup transactions that this process has begun.
    rollups: Arc<AtomicU64>,
}

/// An hour for [`Store::finish_rollup`], with the number of the transaction that deferred it.
pub(crate) struct DeferredRollup(DeferredHour, u64);

/// The newest committed catalog that this process has seen. Every transaction validates it, because
/// another process may share the database.
#[derive(Clone, Default)]
struct Cache(Arc<Mutex<Option<Catalog>>>);

impl Cache {
    fn catalog(&self, tx: &mut dyn Tx) -> Result<Catalog, StoreError> {
        let version = Catalog::stored_version(tx)?;
        let cached = self.0.lock().clone();
        if let Some(cached) = cached.filter(|cached| cached.version() == version) {
            return Ok(cached);
        }
        let loaded = Catalog::load(tx)?;
        self.offer(&loaded);
        Ok(loaded)
    }

    fn offer(&self, catalog: &Catalog) {
        let mut cached = self.0.lock();
        if cached.as_ref().is_none_or(|cached| cached.version() < catalog.version()) {
            *cached = Some(catalog.clone());
        }
    }
}

/// The result of a write transaction.
pub(crate) struct Written<T> {
    pub(crate) result: T,
    /// The catalog before the transaction, and after it.
    pub(crate) catalogs: (Catalog, Catalog),
}

/// A consistent, read-only state of a store.
pub(crate) struct View {
    snapshot: Box<dyn Snapshot>,
    cache: Cache,
}

impl View {
    pub(crate) async fn read<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Catalog, &mut dyn Tx) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<T, StoreError> {
        let cache = self.cache.clone();
        self.snapshot.read(move |tx| work(&cache.catalog(tx)?, tx)).await
    }
}

impl Store {
    pub(crate) async fn open<E: Env>(env: &E, location: &Location) -> Result<Self, StoreError> {
        env.open_database(location, &SCHEMA).await.map(Self::new)
    }

    pub(crate) async fn open_with<E: Env>(
        env: &E,
        location: &Location,
        tls: &DatabaseTls,
    ) -> Result<Self, StoreError> {
        env.open_database_with(location, tls, &SCHEMA).await.map(Self::new)
    }

    pub(crate) fn new(database: Arc<dyn Database>) -> Self {
        Self { database, cache: Cache::default(), rollups: Arc::default() }
    }

    /// The database, for work that bypasses the catalog. Call [`Self::forget_catalog`] after
    /// changing its tables.
    pub(crate) fn database(&self) -> &dyn Database {
        &*self.database
    }

    pub(crate) fn forget_catalog(&self) {
        *self.cache.0.lock() = None;
    }

    pub(crate) async fn view(&self) -> Result<View, StoreError> {
        Ok(View { snapshot: self.database.snapshot().await?, cache: self.cache.clone() })
    }

    /// Runs `work` in a write transaction, and saves its changes to the catalog. Fails while the
    /// store is an unfinished copy of a slurmdbd.
    pub(crate) async fn write<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Catalog, &mut dyn Tx) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<Written<T>, StoreError> {
        let admitted = |catalog: &mut Catalog, tx: &mut dyn Tx| {
            catalog.admit_write()?;
            work(catalog, tx)
        };
        self.write_unchecked(admitted).await
    }

    /// Like [`Self::write`], whatever the state of a copy.
    pub(super) async fn write_unchecked<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Catalog, &mut dyn Tx) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<Written<T>, StoreError> {
        let cache = self.cache.clone();
        let transaction = move |tx: &mut dyn Tx| {
            let before = cache.catalog(tx)?;
            let mut after = before.clone();
            let result = work(&mut after, tx)?;
            after.save(&before, tx)?;
            Ok(Written { result, catalogs: (before, after) })
        };
        let written = self.database.write(transaction).await?;
        // A writer saw the current catalog, even if a restored database has lowered its version.
        *self.cache.0.lock() = Some(written.catalogs.1.clone());
        Ok(written)
    }

    /// Runs one piece of the rollups that are due, and returns whether more remains.
    pub(crate) async fn roll_up<E: Env>(
        &self,
        env: &E,
        settings: &Settings,
    ) -> Result<bool, StoreError> {
        Ok(self.run_rollup(env, settings, history::roll_up).await?.0)
    }

    /// Like [`Self::roll_up`], but leaves an hour with more than `jobs_max` jobs to
    /// [`Self::finish_rollup`]. No other process may use the database.
    pub(crate) async fn roll_up_or_defer<E: Env>(
        &self,
        env: &E,
        settings: &Settings,
        jobs_max: usize,
    ) -> Result<(bool, Option<DeferredRollup>), StoreError> {
        let piece = move |cx: &Context, _: &Catalog, tx: &mut dyn Tx| {
            history::roll_up_or_defer(cx, tx, jobs_max)
        };
        let (RollupPiece { has_more, deferred, .. }, number) =
            self.run_rollup(env, settings, piece).await?;
        Ok((has_more, deferred.map(|hour| DeferredRollup(hour, number))))
    }

    /// Reads the jobs of an hour while records are stored, and then stores its usage. Does nothing
    /// if another rollup has overtaken it.
    pub(crate) async fn finish_rollup(&self, rollup: DeferredRollup) -> Result<(), StoreError> {
        let (DeferredRollup(hour, number), rollups) = (rollup, self.rollups.clone());
        let usage = self.view().await?.read(move |_, tx| hour.read(tx)).await?;
        let save = move |_: &mut Catalog, tx: &mut dyn Tx| {
            if rollups.load(Ordering::Relaxed) == number { usage.save(tx) } else { Ok(()) }
        };
        self.write(save).await.map(drop)
    }

    /// Runs `piece` unless the store is an unfinished copy. Also returns the transaction's number.
    async fn run_rollup<E: Env, T: Default + Send + 'static>(
        &self,
        env: &E,
        settings: &Settings,
        piece: impl FnOnce(&Context, &Catalog, &mut dyn Tx) -> Result<T, StoreError> + Send + 'static,
    ) -> Result<(T, u64), StoreError> {
        let (settings, now, rollups) = (settings.clone(), env.clock().wall(), self.rollups.clone());
        let transaction = move |catalog: &mut Catalog, tx: &mut dyn Tx| {
            let cx = Context { caller: &Caller::daemon(""), settings: &settings, now };
            let number = rollups.fetch_add(1, Ordering::Relaxed) + 1;
            match catalog.copy_state() {
                CopyState::Unfinished => Ok((T::default(), number)),
                _ => Ok((piece(&cx, catalog, tx)?, number)),
            }
        };
        Ok(self.write_unchecked(transaction).await?.result)
    }
}
