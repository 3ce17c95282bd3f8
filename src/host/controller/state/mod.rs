//! The state that all tasks of a controller share.

pub(crate) mod clients;
mod guard;
pub(crate) mod node_lock;
pub(crate) mod script;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard, PoisonError, RwLock, RwLockReadGuard, Weak};
use std::time::Duration;

use flurm_base::Span;
use flurm_base::knob::Knob;
use flurm_base::sync::Mutex;
use flurm_ctld::overload::RecordAllowances;
use flurm_ctld::{NodeLiveness, StartEstimates, ViewContext};
use flurm_model::{Cluster, ClusterAct, Command, Operation, Packing, Reply};
use flurm_raft::{OrderedLog, ProposeError, Status};
use flurm_rt::{AsyncRuntime, Clock, Env, Net};

use crate::admin::Executable;
use crate::controller::Options;
use crate::controller::accounting::Accounting;
use crate::controller::digest::Digests;
use crate::controller::federation::Contacts;
use crate::controller::inspect::Gate;
use crate::controller::leader::leases::LeaseChecks;
use crate::controller::metrics::ControllerMetrics;
use crate::controller::once::InFlight;
use crate::controller::replica::backoff::Backoff;
use crate::controller::replica::peer::Copies;
use crate::controller::replica::{Replica, isolate};
use crate::controller::restart::StartFiles;
use crate::controller::rpc::admission::Admission;
use crate::controller::rpc::many::Cancellations;
use crate::controller::rpc::read::Reads;
use crate::controller::state::clients::{AllocationReplies, Waiters};
use crate::controller::state::guard::ReplicaGuard;
use crate::controller::state::node_lock::NodeLock;
use crate::controller::state::script::Script;
use crate::drain::Drain;
use crate::log_control::{LogControl, LogLevels};
use crate::notify::Notify;
use crate::setup::Setup;

/// Interval between tries to take the [`ConfigLock`].
static LOCK_RETRY_DELAY: Knob<Duration> = Knob::new(
    "host.controller.turn_pause",
    Duration::from_millis(10),
    Duration::from_millis(5),
    Duration::from_millis(50),
);

/// Maximum number of tries: two seconds at the default interval.
const LOCK_TRIES_MAX: u32 = 200;

/// A shared handle to a running controller.
pub struct Controller<E: Env> {
    inner: Arc<Inner<E>>,
}

impl<E: Env> Clone for Controller<E> {
    fn clone(&self) -> Self {
        Self { inner: self.inner.clone() }
    }
}

struct Inner<E: Env> {
    setup: Setup<E>,
    raft: Arc<dyn OrderedLog<E>>,
    replica: Arc<RwLock<Replica>>,
    /// Data directory.
    data_dir: PathBuf,
    start_files: StartFiles,
    local: Local,
    lua: PathBuf,
    script: Script<E>,
    log_control: LogControl,
    accounting: Accounting<E>,
    executable: Arc<dyn Executable>,
    queries: Gate<E>,
    admission: Admission,
    reads: Reads<E>,
}

/// The unreplicated state that every controller starts empty.
#[derive(Default)]
pub(crate) struct Local {
    health: Mutex<NodeLiveness>,
    /// The leases into which the leader is looking.
    pub(crate) lease_checks: LeaseChecks,
    /// The sruns whose steps this replica refused for lack of free resources.
    pub(crate) waiters: Waiters,
    /// The cancellations that continue in the background.
    pub(crate) cancellations: Cancellations,
    pub(crate) in_flight: InFlight,
    /// Progress of this replica's replies to allocation requests.
    pub(crate) answers: AllocationReplies,
    /// Start estimates from the last scheduling pass.
    estimates: Mutex<Arc<StartEstimates>>,
    /// Set while the [`ConfigLock`] is held.
    configuring: AtomicBool,
    /// The [`Replica::configured`] count for which a follower has reloaded its files.
    pub(crate) reloaded: AtomicU64,
    /// Held from decision to commit of a request that [`flurm_ctld::changes_association`].
    pub(crate) association_updates: futures_util::lock::Mutex<()>,
    /// Held from the beginning of a scheduling pass until its starts are committed.
    pub(crate) scheduling: futures_util::lock::Mutex<()>,
    record_allowances: Mutex<RecordAllowances>,
    /// Held from decision to commit of a request that changes nodes.
    pub(crate) node_lock: NodeLock,
    /// Shutdown was requested; `ending` is notified once the reply is sent.
    shutdown_requested: AtomicBool,
    /// Notified once `scontrol shutdown` has been answered.
    pub(crate) ending: Notify,
    /// Notified to hand over and stop, for a reload.
    pub(crate) retirement: Notify,
    is_stopping: AtomicBool,
    /// Client connections. Closing it closes the ports.
    pub(crate) sessions: Drain,
    /// Requests that this replica answers as the leader. It is closed during a handover.
    pub(crate) leader_requests: Drain,
    /// Held during a transfer of leadership.
    pub(crate) handover_lock: futures_util::lock::Mutex<()>,
    /// The bytes of job data for which the disks have room, if that is known.
    pub(crate) disk_space: Mutex<Option<u64>>,
    pub(crate) digests: Digests,
    pub(crate) panic_backoff: Backoff,
    pub(crate) state_copies: Copies,
    pub(crate) contacts: Contacts,
    /// The queries in progress for jobs' output and usage.
    pub(crate) node_queries: crate::admin::admission::Admission,
    pub(crate) links: super::dashboard::sign_in::Links,
    metrics: ControllerMetrics,
}

/// A handle that does not keep the controller alive.
pub(crate) struct WeakController<E: Env> {
    inner: Weak<Inner<E>>,
}

impl<E: Env> WeakController<E> {
    /// Returns the controller unless it has been dropped.
    pub(crate) fn upgrade(&self) -> Option<Controller<E>> {
        self.inner.upgrade().map(|inner| Controller { inner })
    }
}

/// Serialises configuration proposals, so the state that one is based on holds until it commits.
pub(crate) struct ConfigLock<E: Env> {
    controller: Controller<E>,
    /// False if acquiring the lock timed out.
    acquired: bool,
}

impl<E: Env> ConfigLock<E> {
    /// Acquires the lock. After a timeout, proceeds without it so that the leader's loop cannot
    /// stall.
    pub(crate) async fn take(controller: &Controller<E>) -> Self {
        let is_free = || !controller.inner.local.configuring.swap(true, Ordering::AcqRel);
        let mut acquired = is_free();
        for _ in 0..LOCK_TRIES_MAX {
            if acquired {
                break;
            }
            E::Rt::sleep(LOCK_RETRY_DELAY.get()).await;
            acquired = is_free();
        }
        Self { controller: controller.clone(), acquired }
    }
}

impl<E: Env> Drop for ConfigLock<E> {
    fn drop(&mut self) {
        if self.acquired {
            self.controller.inner.local.configuring.store(false, Ordering::Release);
        }
    }
}

/// Whether a proposal may wait briefly for the next one, to share its round of replication.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Urgency {
    Prompt,
    Deferrable,
}

impl Urgency {
    fn of(command: &Command, cluster: &Cluster) -> Self {
        match &command.operation {
            // These only keep a delivered order from being repeated.
            Operation::LaunchConfirmed { .. } | Operation::NoticeDelivered { .. } => {
                Self::Deferrable
            }
            // No job needs the resources. One that is submitted takes this entry along.
            Operation::EpilogComplete { .. } if cluster.pending_with_tasks() == 0 => {
                Self::Deferrable
            }
            _ => Self::Prompt,
        }
    }
}

/// The reason a proposal returned no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeFailure {
    /// This replica does not lead: nothing was proposed.
    #[error("not the leader")]
    NotLeader,
    /// The outcome is unknown: the command may still commit.
    #[error("leadership was lost; the command may still commit")]
    Unknown,
    /// Too many proposals are pending: nothing was proposed.
    #[error("too many proposals are pending")]
    Busy,
    /// The command exceeds the entry size limit: nothing was proposed.
    #[error("the command exceeds the Raft entry size limit")]
    TooLarge,
}

impl<E: Env> Controller<E> {
    pub(super) fn new(
        setup: Setup<E>,
        raft: Arc<dyn OrderedLog<E>>,
        replica: Arc<RwLock<Replica>>,
        data_dir: PathBuf,
        Options { lua, dial: log_control, .. }: Options,
        executable: Arc<dyn Executable>,
        start_files: StartFiles,
    ) -> Self {
        Self {
            inner: Arc::new(Inner {
                admission: Admission::new(setup.env().net().connections_max()),
                setup,
                raft,
                replica,
                data_dir,
                start_files,
                local: Local::default(),
                lua,
                script: Script::default(),
                log_control,
                accounting: Accounting::default(),
                executable,
                queries: Gate::default(),
                reads: Reads::default(),
            }),
        }
    }

    pub(crate) fn local(&self) -> &Local {
        &self.inner.local
    }

    pub(crate) fn executable(&self) -> &dyn Executable {
        &*self.inner.executable
    }

    /// Whether this controller is about to stop, and so must not be made the leader.
    pub(crate) fn is_stopping(&self) -> bool {
        self.inner.local.is_stopping.load(Ordering::Acquire)
    }

    pub(crate) fn begin_stopping(&self) {
        self.inner.local.is_stopping.store(true, Ordering::Release);
    }

    pub(crate) fn metrics(&self) -> &ControllerMetrics {
        &self.inner.local.metrics
    }

    /// The limits on the requests of clients and nodes.
    pub(crate) fn admission(&self) -> &Admission {
        &self.inner.admission
    }

    /// The limits on the queries of the console and the dashboard.
    pub(crate) fn queries(&self) -> &Gate<E> {
        &self.inner.queries
    }

    /// The state of the read path.
    pub(crate) fn reads(&self) -> &Reads<E> {
        &self.inner.reads
    }

    /// The name of a Raft member, for messages.
    pub(crate) fn name_of(&self, id: u64) -> String {
        let (files, replica) = (self.setup().files(), self.locked());
        let known = replica.cluster().settings().controllers.iter().find(|one| one.id == id);
        let listed = || Some(files.members().iter().find(|one| one.id == id)?.name.clone());
        known.map(|one| one.name.clone()).or_else(listed).unwrap_or_else(|| format!("Id {id}"))
    }

    /// The state of the accounting tasks.
    pub(crate) fn accounting(&self) -> &Accounting<E> {
        &self.inner.accounting
    }

    pub(crate) fn record_allowances(&self) -> MutexGuard<'_, RecordAllowances> {
        self.inner.local.record_allowances.lock()
    }

    /// A handle that does not keep the controller alive.
    pub(crate) fn downgrade(&self) -> WeakController<E> {
        WeakController { inner: Arc::downgrade(&self.inner) }
    }

    /// Configuration and credentials.
    pub fn setup(&self) -> &Setup<E> {
        &self.inner.setup
    }

    /// The runtime environment.
    pub fn env(&self) -> &E {
        self.inner.setup.env()
    }

    /// Start estimates of pending jobs; empty on a follower.
    pub(crate) fn estimates(&self) -> Arc<StartEstimates> {
        self.inner.local.estimates.lock().clone()
    }

    /// Publishes the start estimates for job listings.
    pub(crate) fn set_estimates(&self, estimates: StartEstimates) {
        let mut kept = self.inner.local.estimates.lock();
        *kept = Arc::new(estimates);
    }

    /// This controller's data directory.
    pub(crate) fn data_dir(&self) -> &Path {
        &self.inner.data_dir
    }

    /// The files that this controller started with.
    pub(crate) fn start_files(&self) -> &StartFiles {
        &self.inner.start_files
    }

    /// The replicated log.
    pub fn raft(&self) -> &dyn OrderedLog<E> {
        &*self.inner.raft
    }

    /// Index in the `SlurmctldHost` list, or the list's length if this controller is not listed.
    pub fn position(&self) -> usize {
        let setup = self.setup();
        let own = setup.position_of(self.inner.raft.status().id);
        own.unwrap_or(setup.conf().controllers.len())
    }

    /// Returns a process container name that is unique among the controllers on this machine.
    pub(crate) fn container_name(&self, what: impl std::fmt::Display) -> String {
        format!("flurm_{}_c{}_{what}", self.setup().cluster_realm(), self.position() + 1)
    }

    /// Applies the log levels from slurm.conf and the overrides set with scontrol.
    pub(crate) fn update_log_levels(&self) {
        let tuning = *self.locked().cluster().tuning();
        let conf = self.setup().conf();
        self.inner.log_control.set_syslog_level(conf.number("SlurmctldSyslogDebug"));
        self.inner.log_control.turn(LogLevels::of(&conf, "SlurmctldDebug", &tuning));
    }

    /// Requests a shutdown once the current reply is sent.
    pub(crate) fn shut_down_after_reply(&self) {
        self.inner.local.shutdown_requested.store(true, Ordering::Release);
    }

    /// Completes a requested shutdown. Called after each reply.
    pub(crate) fn answered(&self) {
        if self.inner.local.shutdown_requested.load(Ordering::Acquire) {
            self.inner.local.ending.notify();
        }
    }

    /// The leader's record of node liveness. It is locked after the replica, never before.
    pub(crate) fn health(&self) -> &Mutex<NodeLiveness> {
        &self.inner.local.health
    }

    /// An immutable version of the replicated state. Holding it does not delay `apply`, which then
    /// copies the parts that it changes.
    pub fn cluster(&self) -> Arc<Cluster> {
        self.locked().frozen()
    }

    /// The replica's lock, for lookups that take logarithmic time. It blocks `apply`, and must not be
    /// held across an await or taken twice. Longer reads use [`Self::cluster`].
    pub fn replica(&self) -> RwLockReadGuard<'_, Replica> {
        // A poisoned lock means that applying panicked, which stops this replica anyway.
        self.inner.replica.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Like [`Self::replica`], but detects a thread that holds the lock twice.
    #[track_caller]
    pub(crate) fn locked(&self) -> ReplicaGuard<'_> {
        ReplicaGuard::new(&self.inner.replica)
    }

    /// Calls `read` with a view of the current state.
    pub fn with_tables<T>(&self, read: impl FnOnce(&ViewContext<'_>) -> T) -> T {
        let replica = self.locked();
        let view = ViewContext::new(replica.cluster(), self.env().clock().wall());
        read(&view)
    }

    /// The term this replica leads, once it has caught up with everything earlier leaders
    /// acknowledged.
    pub fn leading(&self) -> Option<u64> {
        self.inner.raft.leading()
    }

    /// Proposes a command and returns the result of applying it. One that needs a later cluster
    /// version is refused, and so is one on which `apply` panics.
    pub async fn propose(&self, command: &Command) -> Result<Reply, ProposeFailure> {
        let urgency = Urgency::of(command, self.locked().cluster());
        isolate::propose(self, command, urgency).await
    }

    /// Commits this command as one entry, with its scripts and environments packed.
    pub(super) async fn append(
        &self,
        command: &Command,
        urgency: Urgency,
    ) -> Result<Reply, ProposeFailure> {
        let mut packing = Packing::Incremental;
        loop {
            let packed = self.locked().cluster().pack(command, packing);
            let requires_texts = packed.as_ref().is_some_and(Command::requires_texts);
            let reply = self.append_entry(packed.as_ref().unwrap_or(command), urgency).await?;
            if !requires_texts || reply != Reply::Stale {
                return Ok(reply);
            }
            flurm_base::sometimes!("a base was freed before its delta was applied");
            packing = Packing::SelfContained;
        }
    }

    async fn append_entry(
        &self,
        command: &Command,
        urgency: Urgency,
    ) -> Result<Reply, ProposeFailure> {
        let encoded = {
            let replica = self.locked();
            let finalizes = matches!(
                &command.operation,
                Operation::OfCluster { act: ClusterAct::Finalize(_), .. }
            );
            if replica.cluster().is_legacy() && !finalizes {
                return Err(ProposeFailure::NotLeader);
            }
            command.encode_for(replica.cluster())
        };
        let bytes = match encoded {
            Ok(bytes) => bytes,
            Err(refusal) => return Ok(Reply::Refused(refusal)),
        };
        let traced = super::trace::propose(self, command);
        let proposal = match urgency {
            Urgency::Prompt => self.inner.raft.propose(bytes),
            Urgency::Deferrable => self.inner.raft.propose_deferrable(bytes),
        };
        match proposal.await {
            Ok(reply) => {
                let reply = Replica::reply(&reply.bytes).expect("this process encoded the reply");
                if let Some(traced) = traced {
                    traced.committed(self.locked().cluster(), &reply, self.env().clock().wall());
                }
                Ok(reply)
            }
            Err(ProposeError::NotLeader { .. }) => Err(ProposeFailure::NotLeader),
            Err(ProposeError::Busy) => Err(ProposeFailure::Busy),
            Err(ProposeError::TooLarge { bytes, max }) => {
                tracing::warn!("command of {bytes} bytes exceeds the Raft entry limit of {max}");
                Err(ProposeFailure::TooLarge)
            }
            Err(ProposeError::Unknown | ProposeError::Stopped) => Err(ProposeFailure::Unknown),
        }
    }

    pub(super) async fn stopped(&self) -> Option<Status> {
        let mut watch = self.inner.raft.watch();
        watch.until(|status| status.stopped.is_some()).await
    }

    /// Path of `flurmlua`.
    pub(crate) fn lua(&self) -> &std::path::Path {
        &self.inner.lua
    }

    /// The job_submit/lua process.
    pub(crate) fn script(&self) -> &Script<E> {
        &self.inner.script
    }

    /// How long a request may wait for a leader: within `MessageTimeout`, with room for the reply.
    pub fn hold_max(&self) -> Span {
        self.setup().hold_time()
    }
}
