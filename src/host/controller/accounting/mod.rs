//! Accounting on a controller: moves the outboxes to their destinations, and brings the storage's
//! associations to the scheduler.
//!
//! With embedded storage every replica runs `applier`, `embedded` and `health`, and the leader
//! `trimming`. With external storage the leader runs `agent`. A cluster without accounting runs no
//! task here.

pub(crate) mod agent;
mod applier;
mod completions;
pub(crate) mod copy;
mod delivery;
mod embedded;
pub(crate) mod error;
mod files;
mod health;
mod peer;
mod policy;
mod recovery;
mod registration;
mod repair;
mod replacement;
pub(crate) mod reserve;
mod trimming;
pub(crate) mod updates;

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, MutexGuard};

use flurm_base::Span;
use flurm_base::sync::Mutex;
use flurm_ctld::accounting::Tables;
use flurm_dbd::replication::{Cursor, Window};
use flurm_dbd::write::Outcome;
use flurm_model::{Cluster, Operation, OutboxAct, Queue, Reply, Storage};
use flurm_rt::{AsyncRuntime, Clock, Env, Watch, WatchReceiver, WatchSender};

pub(crate) use self::health::Fault;
use crate::controller::state::{Controller, ProposeFailure};
use crate::dbd::Store;
use crate::notify::Notify;
use crate::setup::Setup;
use crate::spool::report::gathers;
use crate::task::detach;

pub(crate) use peer::{RELEASE as PEER_RELEASE, serve as serve_peer};
pub(crate) use policy::await_first_associations;

type Sender<E, T> = <<<E as Env>::Rt as AsyncRuntime>::Watch as Watch>::Sender<T>;
type Receiver<E, T> = <<<E as Env>::Rt as AsyncRuntime>::Watch as Watch>::Receiver<T>;

/// slurm.h, `SELECT_PLUGIN_CONS_TRES`. Clients before 24.05 reach a cluster by name only if they know
/// its select plugin.
pub(crate) const SELECT_PLUGIN: u32 = flurm_base::slurm::SELECT_CONS_TRES;
/// The name of the embedded store, and the prefix of all related files.
pub(super) const STORE_FILE: &str = "accounting.db";

/// The progress of the tasks, for those who wait for it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Progress {
    /// The embedded store's cursor; `None` while the store is failing or being rebuilt.
    cursor: Option<Cursor>,
    /// Whether its last transaction or recovery failed.
    is_failing: bool,
    /// The last of [`Shared::refreshes_wanted`] that the agent has served.
    refreshed: u64,
}

/// The mutable part of [`Accounting`].
#[derive(Default)]
struct Shared {
    /// The addresses that the controller listens on.
    addrs: Vec<IpAddr>,
    /// The directory of the embedded store.
    directory: PathBuf,
    is_embedded: bool,
    store: Option<Store>,
    /// Whether a peer has a healthy store; known only while this one has a fault.
    has_healthy_peer: bool,
    /// The writes that sessions of this controller wait for.
    outcomes: BTreeMap<[u8; 16], Option<Outcome>>,
    /// Since when queries have found no leader, on the monotonic clock.
    leaderless_since: Option<Span>,
    /// The snapshots that peers are copying, by peer.
    copies: BTreeMap<u64, recovery::Source>,
    /// The storage's tables as the leader last read them.
    tables: Arc<Tables>,
    /// The embedded catalog that is in force: its version, the configuration count and the term.
    enforced: Option<(u64, u64, u64)>,
    /// Counts the requests to read them again.
    refreshes_wanted: u64,
    /// Whether the agent is free to serve such a request.
    agent_is_ready: bool,
    /// Whether a request has waited in vain for the first associations, or the agent has failed.
    stopped_waiting: bool,
}

/// The accounting state of one controller.
pub(crate) struct Accounting<E: Env> {
    shared: Mutex<Shared>,
    publisher: Mutex<Sender<E, Progress>>,
    progress: Receiver<E, Progress>,
    symptoms: health::Symptoms,
    /// Wakes the applier or the agent when someone waits for it.
    urgent: Notify,
    /// Held from reading the storage's tables until their changes have committed.
    policy: futures_util::lock::Mutex<()>,
}

impl<E: Env> Default for Accounting<E> {
    fn default() -> Self {
        let (publisher, progress) = <E::Rt as AsyncRuntime>::Watch::channel(Progress::default());
        Self {
            shared: Mutex::default(),
            publisher: Mutex::new(publisher),
            progress,
            symptoms: health::Symptoms::default(),
            urgent: Notify::default(),
            policy: futures_util::lock::Mutex::new(()),
        }
    }
}

impl<E: Env> Accounting<E> {
    fn lock(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock()
    }

    fn publish(&self, change: impl FnOnce(&mut Progress)) {
        let publisher = self.publisher.lock();
        publisher.send_if_modified(|progress| {
            let before = *progress;
            change(progress);
            *progress != before
        });
    }

    /// The directory of the embedded store and whether the store works; `None` without one.
    pub(crate) fn embedded_store(&self) -> Option<(PathBuf, bool)> {
        let Progress { cursor, is_failing, .. } = *self.progress.borrow_watched();
        let is_up = cursor.is_some() && !is_failing && self.fault().is_none();
        let shared = self.lock();
        shared.is_embedded.then(|| (shared.directory.clone(), is_up))
    }

    /// Sets the directory of the embedded store, and the addresses at which it will listen.
    pub(crate) fn locate(&self, directory: PathBuf, mut addrs: Vec<IpAddr>) {
        addrs.sort();
        addrs.dedup();
        let mut shared = self.lock();
        (shared.directory, shared.addrs) = (directory, addrs);
    }
}

/// The directory of the embedded store of the controller `name`.
pub(crate) fn directory<E: Env>(setup: &Setup<E>, name: &str) -> PathBuf {
    match &setup.flurm().accounting_dir_pattern {
        Some(pattern) => pattern.replace("%h", name).into(),
        None => setup.controller_data_dir(name),
    }
}

/// The file of the embedded store in `directory`.
pub(crate) fn store_path(directory: &Path) -> PathBuf {
    directory.join(STORE_FILE)
}

fn storage<E: Env>(controller: &Controller<E>) -> Storage {
    controller.locked().cluster().settings().recording.storage
}

fn cluster_name<E: Env>(controller: &Controller<E>) -> String {
    controller.locked().cluster().settings().cluster_name.to_lowercase()
}

/// `AccountingStoreFlags`, and whether usage is gathered.
fn target_flags<E: Env>(controller: &Controller<E>) -> (u32, bool) {
    let has_usage = gathers(&controller.setup().conf());
    (controller.locked().cluster().settings().recording.flags, has_usage)
}

fn window(cluster: &Cluster) -> Window {
    let outbox = cluster.outbox(Queue::Accounting);
    Window { epoch: outbox.epoch(), trimmed: outbox.trimmed(), last: outbox.last() }
}

async fn propose<E: Env>(
    controller: &Controller<E>,
    act: OutboxAct,
) -> Result<Reply, ProposeFailure> {
    controller
        .propose(&Operation::OfOutbox { act: Box::new(act) }.at(controller.env().clock().wall()))
        .await
}

/// Starts the embedded store once the replicated configuration asks for it. Every replica calls
/// this when its state changes.
pub(crate) fn poll<E: Env>(controller: &Controller<E>) {
    if storage(controller) != Storage::Embedded
        || std::mem::replace(&mut controller.accounting().lock().is_embedded, true)
    {
        return;
    }
    let controller = controller.clone();
    detach::<E>(async move {
        let (apply, serve) = (applier::run(&controller), embedded::serve(&controller));
        let serve = futures_util::future::join(serve, health::run(&controller));
        E::Rt::select2(Box::pin(apply), Box::pin(serve)).await;
        controller.accounting().symptoms.reset(false);
        let mut shared = controller.accounting().lock();
        (shared.is_embedded, shared.store) = (false, None);
    });
}

/// The leader's tasks, which end with its term or with their setting.
#[derive(Default)]
pub(crate) struct LeaderTasks {
    /// A task holds a clone of its token while it runs.
    storage: Arc<()>,
    completions: Arc<()>,
    discarded: Option<[u64; 2]>,
    is_crowded: bool,
}

impl LeaderTasks {
    pub(crate) fn poll<E: Env>(&mut self, controller: &Controller<E>, term: u64) {
        let recording = controller.locked().cluster().settings().recording.clone();
        poll(controller);
        if recording.storage != Storage::None && Arc::strong_count(&self.storage) == 1 {
            let (controller, token) = (controller.clone(), self.storage.clone());
            detach::<E>(async move {
                match recording.storage {
                    Storage::Embedded => trimming::run(&controller, term).await,
                    Storage::External | Storage::None => agent::run(&controller, term).await,
                }
                drop(token);
            });
        }
        if recording.completions && Arc::strong_count(&self.completions) == 1 {
            let (controller, token) = (controller.clone(), self.completions.clone());
            detach::<E>(async move {
                completions::run(&controller, term).await;
                drop(token);
            });
        }
        self.report_backlog(controller.locked().cluster(), recording.backlog_max);
    }

    /// Logs when an outbox is half full, and as it discards records.
    fn report_backlog(&mut self, cluster: &Cluster, backlog_max: u32) {
        let outboxes = [Queue::Accounting, Queue::Completions].map(|queue| cluster.outbox(queue));
        let backlog = outboxes.iter().map(|outbox| outbox.backlog()).max().unwrap_or(0);
        let is_crowded = backlog > backlog_max as usize / 2;
        if is_crowded && !self.is_crowded {
            tracing::warn!(
                "{backlog} accounting records are not stored yet; MaxDBDMsgs is {backlog_max}"
            );
        }
        self.is_crowded = is_crowded;
        let discarded = outboxes.map(|outbox| outbox.discarded());
        let logged = self.discarded.get_or_insert(discarded);
        for (logged, count) in logged.iter_mut().zip(discarded) {
            // The first loss, and then whenever the count has grown by a tenth.
            if count > *logged + *logged / 10 {
                tracing::error!(
                    "the backlog has reached MaxDBDMsgs; {count} records were discarded so far"
                );
                *logged = count;
            }
        }
    }
}

/// Logs a recurring failure once, and its end.
#[derive(Default)]
struct Outage(Option<String>);

impl Outage {
    fn fail(&mut self, subject: &str, cause: String) {
        if self.0.as_ref() != Some(&cause) {
            tracing::error!("{subject}: {cause}; retrying");
        }
        self.0 = Some(cause);
    }

    fn end(&mut self, subject: &str) {
        if self.0.take().is_some() {
            tracing::info!("{subject} works again");
        }
    }
}
