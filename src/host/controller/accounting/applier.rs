//! Applies the outbox to this controller's store, and rolls its usage up.

use std::collections::BTreeSet;
use std::sync::{Arc, Weak};
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_base::{Span, Time};
use flurm_ctld::accounting::{Ids, Tables, Target, entry_messages, tres_to_add};
use flurm_dbd::journal::{self, Batch, Outcomes};
use flurm_dbd::replication::{self, Cursor, Next};
use flurm_dbd::write::{self, Messages, Operation, Write};
use flurm_dbd::{Caller, Catalog, Context, Settings};
use flurm_model::{Cluster, Queue, Record, Storage};
use flurm_rt::{AsyncRuntime, Clock, Env};
use flurm_store::{StoreError, Tx};
use flurm_wire::Release;

use super::files::{DRAFT, Files};
use super::repair::Repair;
use super::{
    Outage, cluster_name, health, recovery, reserve, storage, store_path, target_flags, window,
};
use crate::controller::replica::finality::StateRead;
use crate::controller::state::Controller;
use crate::dbd::Store;
use crate::task::detach;

/// Pause between transactions when nobody waits, so that they are few and large.
const LINGER: Duration = Duration::from_millis(200);
/// Limits of the pause after a failure, which is as long as the failed step took.
const RETRY_DELAY: Duration = Duration::from_millis(500);
const RETRY_DELAY_MAX: Duration = Duration::from_secs(5);
/// Interval between checks of the disk space and the stored cursor, which an idle store needs too.
const PROBE_INTERVAL: Span = Span::secs(5);
/// Interval between checks whether a rollup is due.
const ROLLUP_INTERVAL: Span = Span::secs(60);
/// Pause between the pieces of a rollup. Without it they would chase a backlog batch by batch.
const ROLLUP_PAUSE: Span = Span::millis(200);
/// An hour with more jobs is rolled up in the background, so that records are stored meanwhile.
static ROLLUP_JOBS_MAX: Knob<usize> =
    Knob::new("host.accounting.rollup_jobs_max", 20_000, 1, 20_000);
/// Limits of one batch.
const BATCH_ENTRIES_MAX: usize = 2_000;
const BATCH_BYTES_MAX: u64 = 8 << 20;
/// Size limit of a write after decompression.
const WRITE_BYTES_MAX: usize = 512 << 20;

/// Outbox entries with their numbers and [killers](flurm_model::Outbox::killer).
pub(super) type Entries = Vec<(u64, Arc<Record>, Option<u32>)>;

/// Returns the next entries after number `done`. One that `is_alone` selects forms a batch of its
/// own.
pub(super) fn next_entries(
    cluster: &Cluster,
    done: u64,
    is_alone: impl Fn(&Record) -> bool,
) -> Entries {
    let (mut entries, mut bytes) = (Entries::new(), 0);
    let outbox = cluster.outbox(Queue::Accounting);
    for (number, record) in outbox.after(done).take(BATCH_ENTRIES_MAX) {
        if is_alone(record) && !entries.is_empty() {
            break;
        }
        entries.push((number, record.clone(), outbox.killer(number)));
        bytes += record.bytes();
        if is_alone(record) || bytes > BATCH_BYTES_MAX {
            break;
        }
    }
    entries
}

/// The form of a write in the outbox. A large transaction of sacctmgr fits one Raft entry only when
/// compressed.
pub(super) fn pack(write: &Write) -> Vec<u8> {
    lz4_flex::block::compress_prepend_size(&write::encode(write))
}

fn unpack(bytes: &[u8]) -> Result<Write, StoreError> {
    let unreadable =
        |error: lz4_flex::block::DecompressError| StoreError::Unreadable(error.to_string());
    let (length, block) = lz4_flex::block::uncompressed_size(bytes).map_err(unreadable)?;
    write::decode(
        &lz4_flex::block::decompress(block, length.min(WRITE_BYTES_MAX)).map_err(unreadable)?,
    )
}

/// Reads a cluster's tables as its controller would over the network.
pub(super) fn tables(
    catalog: &Catalog,
    tx: &mut dyn Tx,
    cluster: &str,
    with_deleted: bool,
) -> Result<Tables, StoreError> {
    let cx = Context {
        caller: &Caller::daemon(cluster),
        settings: &Settings::default(),
        now: Time::EPOCH,
    };
    let mut tables = Tables::default();
    for query in Tables::queries(cluster, with_deleted) {
        let reply =
            catalog.query(&cx, tx, &BTreeSet::new(), &query).expect("a query of the catalog");
        let reply = reply.map_err(|refusal| StoreError::Unavailable(refusal.to_string()))?;
        tables.absorb(reply).map_err(|error| StoreError::Unavailable(error.to_string()))?;
    }
    Ok(tables)
}

/// The writes of one record.
fn writes(
    record: &Record,
    killer: Option<u32>,
    target: &Target<'_>,
    now: Time,
) -> Result<Vec<Write>, StoreError> {
    let own = |at, operation| Write::of_daemon(target.cluster, at, operation);
    let newest = |list| Messages { release: Release::NEWEST, list };
    Ok(match record {
        Record::Write(bytes) => vec![unpack(bytes)?],
        Record::Import(at, file) => vec![own(*at, Operation::Import(file.clone()))],
        Record::Registered { at, tres } => {
            let register = Operation::Register {
                host: String::new(),
                port: 0,
                flags: 0,
                cluster_id: 0,
                can_federate: false,
            };
            let add = tres_to_add(tres, target.ids).map(|add| Operation::Commit(newest(vec![add])));
            [register].into_iter().chain(add).map(|operation| own(*at, operation)).collect()
        }
        report => {
            vec![own(now, Operation::Records(newest(entry_messages(report, killer, target))))]
        }
    })
}

/// The IDs of a catalog version.
type KnownIds = Option<(u64, Arc<Ids>)>;

/// The inputs of one transaction.
struct Transaction {
    cluster: String,
    flags: (u32, bool),
    settings: Settings,
    now: Time,
    batch: Batch,
    entries: Entries,
    ids: KnownIds,
}

impl Transaction {
    fn run(
        mut self,
        catalog: &mut Catalog,
        tx: &mut dyn Tx,
    ) -> Result<(Outcomes, KnownIds), StoreError> {
        if journal::cursor(tx, &self.cluster)? < self.batch.after {
            return Err(StoreError::Unreadable("it has lost committed transactions".into()));
        }
        // A series of sacctmgr commands would otherwise list the catalog after each.
        let needs_ids =
            !matches!(&self.entries[..], [(_, only, _)] if matches!(**only, Record::Write(_)));
        let mut known = self.ids.filter(|(version, _)| *version == catalog.version());
        if known.is_none() && needs_ids {
            let mut ids = Ids::default();
            ids.update(&tables(catalog, tx, &self.cluster, true)?);
            known = Some((catalog.version(), Arc::new(ids)));
        }
        let ids = known.as_ref().map_or_else(Arc::default, |(_, ids)| ids.clone());
        let (cluster, (flags, has_usage)) = (&self.cluster, self.flags);
        let target = Target { cluster, ids: &ids, flags, has_usage, takes_indexes: true };
        for (number, record, killer) in &self.entries {
            let writes = writes(record, *killer, &target, self.now)?;
            self.batch.writes.extend(writes.into_iter().map(|write| (*number, write)));
        }
        journal::keep(tx, &self.batch)?;
        Ok((journal::apply(self.batch, &self.cluster, &self.settings, catalog, tx)?, known))
    }
}

struct Applier<'a, E: Env> {
    controller: &'a Controller<E>,
    /// `None` until it has been read, and after a failure, whose transaction may have committed.
    cursor: Option<Cursor>,
    ids: KnownIds,
    rollup_due: Span,
    /// Alive while a rollup runs in the background.
    rollup_task: Weak<()>,
    probe_due: Span,
}

/// Runs until the storage is no longer embedded or Raft has stopped.
pub(super) async fn run<E: Env>(controller: &Controller<E>) {
    const SUBJECT: &str = "the accounting store";
    let mut applier = Applier {
        controller,
        cursor: None,
        ids: None,
        rollup_due: Span(0),
        rollup_task: Weak::new(),
        probe_due: Span(0),
    };
    let (mut outage, mut repair) = (Outage::default(), Repair::default());
    let clock = controller.env().clock();
    // An interrupted copy only takes space. The next one reports a failure to remove it.
    let _ = Files::of(controller).remove(DRAFT).await;
    while storage(controller) == Storage::Embedded && controller.raft().status().stopped.is_none() {
        recovery::expire_copies(controller);
        let began = clock.monotonic();
        let step = applier.step().await;
        controller.accounting().symptoms.note_step(step.as_ref().err());
        controller.accounting().publish(|progress| progress.is_failing = step.is_err());
        if repair.poll(controller).await {
            (applier.cursor, applier.ids) = (None, None);
        }
        match step {
            Ok(true) => outage.end(SUBJECT),
            Ok(false) => {
                outage.end(SUBJECT);
                let urgent = controller.accounting().urgent.notified();
                E::Rt::select2(Box::pin(urgent), Box::pin(E::Rt::sleep(LINGER))).await;
            }
            Err(error) => {
                flurm_base::sometimes!("an accounting store failed");
                outage.fail(SUBJECT, error.to_string());
                (applier.cursor, applier.ids) = (None, None);
                applier.publish(None);
                let took = (clock.monotonic() - began).duration();
                E::Rt::sleep(took.clamp(RETRY_DELAY, RETRY_DELAY_MAX)).await;
            }
        }
    }
    applier.publish(None);
}

impl<E: Env> Applier<'_, E> {
    fn publish(&self, cursor: Option<Cursor>) {
        self.controller.accounting().publish(|progress| progress.cursor = cursor);
    }

    async fn store(&self) -> Result<Store, StoreError> {
        if let Some(store) = self.controller.accounting().lock().store.clone() {
            return Ok(store);
        }
        let accounting = self.controller.accounting();
        let path = store_path(&accounting.lock().directory);
        let store = health::open(self.controller.env(), path, &accounting.symptoms).await?;
        self.controller.accounting().lock().store = Some(store.clone());
        Ok(store)
    }

    /// Does one transaction, and returns whether more work is waiting.
    async fn step(&mut self) -> Result<bool, StoreError> {
        let (controller, store) = (self.controller, self.store().await?);
        let now = controller.env().clock().monotonic();
        let cursor = match self.cursor {
            Some(cursor) if now < self.probe_due => cursor,
            _ => {
                self.probe_due = now + PROBE_INTERVAL;
                reserve::impose(controller, store.database()).await;
                recovery::own_cursor(&store, cluster_name(controller)).await?
            }
        };
        self.cursor = Some(cursor);
        let read = StateRead::begin(controller);
        let (window, entries) = {
            let replica = controller.locked();
            let window = window(replica.cluster());
            let changes_ids = |record: &Record| {
                matches!(record, Record::Registered { .. } | Record::Import(..) | Record::Write(_))
            };
            match replication::next(cursor, window) {
                Next::Idle => (window, Some(Entries::new())),
                Next::Apply(done) => {
                    (window, Some(next_entries(replica.cluster(), done, changes_ids)))
                }
                Next::Recover => (window, None),
            }
        };
        let Some(entries) = entries else {
            self.publish(None);
            (self.cursor, self.ids) = (None, None);
            recovery::run(controller, &store, cursor, window).await?;
            return Ok(true);
        };
        if cursor >= window.end() || window.last == 0 {
            self.publish(Some(cursor));
            return self.roll_up(&store).await.map(|()| false);
        }
        if !read.is_final(controller).await {
            return Ok(false);
        }
        // Without entries, the rest was discarded from a full outbox.
        let sequence = entries.last().map_or(window.last, |(number, ..)| *number);
        let through = Cursor { sequence, ..window.end() };
        self.apply(&store, Batch { after: cursor, through, writes: Vec::new() }, entries).await?;
        self.roll_up(&store).await?;
        Ok(sequence < window.last)
    }

    async fn apply(
        &mut self,
        store: &Store,
        batch: Batch,
        entries: Entries,
    ) -> Result<(), StoreError> {
        let (controller, through) = (self.controller, batch.through);
        let transaction = Transaction {
            cluster: cluster_name(controller),
            flags: target_flags(controller),
            settings: super::embedded::server_conf(controller).settings,
            now: controller.env().clock().wall(),
            batch,
            entries,
            ids: self.ids.take(),
        };
        let (outcomes, ids) =
            store.write(move |catalog, tx| transaction.run(catalog, tx)).await?.result;
        (self.cursor, self.ids) = (Some(through), ids);
        super::embedded::hand_over(controller, outcomes);
        self.publish(self.cursor);
        Ok(())
    }

    /// Runs a piece of the rollups if one is due. One that fails is not retried at once, so that
    /// records are still stored.
    async fn roll_up(&mut self, store: &Store) -> Result<(), StoreError> {
        let (env, clock) = (self.controller.env(), self.controller.env().clock());
        if clock.monotonic() < self.rollup_due || self.rollup_task.strong_count() > 0 {
            return Ok(());
        }
        self.rollup_due = clock.monotonic() + ROLLUP_INTERVAL;
        let conf = super::embedded::server_conf(self.controller);
        if conf.file.flag("DisableRollups") {
            return Ok(());
        }
        let (has_more, deferred) =
            store.roll_up_or_defer(env, &conf.settings, ROLLUP_JOBS_MAX.get()).await?;
        if has_more {
            self.rollup_due = clock.monotonic() + ROLLUP_PAUSE;
        }
        if let Some(deferred) = deferred {
            let (store, task) = (store.clone(), Arc::new(()));
            self.rollup_task = Arc::downgrade(&task);
            detach::<E>(async move {
                let _task = task;
                match store.finish_rollup(deferred).await {
                    Ok(()) => flurm_base::sometimes!("an hour was rolled up in the background"),
                    Err(error) => {
                        tracing::warn!("could not roll up usage: {error}; retrying");
                        E::Rt::sleep(ROLLUP_INTERVAL.duration()).await;
                    }
                }
            });
        }
        Ok(())
    }
}
