//! The state that all tasks of a controller share.

pub(crate) mod clients;
pub(crate) mod script;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError, RwLock, RwLockReadGuard, Weak};
use std::time::Duration;

use flurm_base::Span;
use flurm_base::knob::Knob;
use flurm_ctld::{NodeLiveness, StartEstimates, ViewContext};
use flurm_model::{Command, Reply};
use flurm_raft::{OrderedLog, ProposeError, Status};
use flurm_rt::{AsyncRuntime, Clock, Env};

use crate::controller::replica::Replica;
use crate::controller::state::clients::{Answers, Waiters};
use crate::controller::state::script::Script;
use crate::log_control::{LogControl, LogLevels};
use crate::notify::Notify;
use crate::setup::Setup;

/// Pause between two looks whether somebody still puts a configuration into the log.
static TURN_PAUSE: Knob<Duration> = Knob::new(
    "host.controller.turn_pause",
    Duration::from_millis(10),
    Duration::from_millis(5),
    Duration::from_millis(50),
);

/// Looks at it: two seconds.
const TURN_LOOKS_MAX: u32 = 200;

/// A running controller. Clones are the same one.
pub struct Controller<E: Env> {
    inner: Arc<Inner<E>>,
}

struct Inner<E: Env> {
    setup: Setup<E>,
    raft: Arc<dyn OrderedLog<E>>,
    replica: Arc<RwLock<Replica>>,
    /// Where this controller keeps what it must not forget.
    folder: PathBuf,
    health: Mutex<NodeLiveness>,
    waiters: Waiters,
    answers: Answers,
    lua: PathBuf,
    script: Script<E>,
    /// What this replica planned ahead while it leads.
    outlook: Mutex<Arc<StartEstimates>>,
    /// Somebody puts a configuration into the log.
    configuring: AtomicBool,
    association_updates: futures_util::lock::Mutex<()>,
    dial: LogControl,
    /// This controller was told to end: `ending` rings once the answer is on its way.
    to_end: AtomicBool,
    ending: Notify,
}

impl<E: Env> Clone for Controller<E> {
    fn clone(&self) -> Self {
        Self { inner: self.inner.clone() }
    }
}

/// A controller that may be gone.
pub(crate) struct WeakController<E: Env> {
    inner: Weak<Inner<E>>,
}

impl<E: Env> WeakController<E> {
    /// The controller, if it is still there.
    pub(crate) fn upgrade(&self) -> Option<Controller<E>> {
        self.inner.upgrade().map(|inner| Controller { inner })
    }
}

/// The right to put a configuration into the log: what is read of the cluster for one holds until it is there.
pub(crate) struct ConfigLock<E: Env> {
    controller: Controller<E>,
    /// It was free, and not taken from somebody who has it for too long.
    is_own: bool,
}

impl<E: Env> ConfigLock<E> {
    /// Waits until nobody else has it, but no longer than a leader may be without duties.
    pub(crate) async fn take(controller: &Controller<E>) -> Self {
        let is_free = || !controller.inner.configuring.swap(true, Ordering::AcqRel);
        let mut is_own = is_free();
        for _ in 0..TURN_LOOKS_MAX {
            if is_own {
                break;
            }
            E::Rt::sleep(TURN_PAUSE.get()).await;
            is_own = is_free();
        }
        Self { controller: controller.clone(), is_own }
    }
}

impl<E: Env> Drop for ConfigLock<E> {
    fn drop(&mut self) {
        if self.is_own {
            self.controller.inner.configuring.store(false, Ordering::Release);
        }
    }
}

/// Why a command was not taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ProposeFailure {
    /// This replica does not lead: nothing was proposed.
    #[error("not the leader")]
    NotLeader,
    /// It may or may not be committed one day.
    #[error("leadership was lost; the command may still commit")]
    Unknown,
    /// Too many commands are waiting: nothing was proposed.
    #[error("too many proposals are pending")]
    Busy,
    /// The command is larger than the log takes: nothing was proposed.
    #[error("the command exceeds the Raft entry size limit")]
    TooLarge,
}

impl<E: Env> Controller<E> {
    pub(super) fn new(
        setup: Setup<E>,
        raft: Arc<dyn OrderedLog<E>>,
        replica: Arc<RwLock<Replica>>,
        folder: PathBuf,
        lua: PathBuf,
        dial: LogControl,
    ) -> Self {
        Self {
            inner: Arc::new(Inner {
                setup,
                raft,
                replica,
                folder,
                health: Mutex::default(),
                waiters: Waiters::default(),
                answers: Answers::default(),
                lua,
                script: Script::default(),
                outlook: Mutex::default(),
                configuring: AtomicBool::new(false),
                association_updates: futures_util::lock::Mutex::new(()),
                dial,
                to_end: AtomicBool::new(false),
                ending: Notify::default(),
            }),
        }
    }

    /// Notified once `scontrol shutdown` has been answered.
    pub(super) fn ending(&self) -> &Notify {
        &self.inner.ending
    }

    /// Held from decision to commit of a request that [`flurm_ctld::changes_association`].
    pub(crate) fn association_updates(&self) -> &futures_util::lock::Mutex<()> {
        &self.inner.association_updates
    }

    /// A handle that does not keep the controller alive.
    pub(crate) fn downgrade(&self) -> WeakController<E> {
        WeakController { inner: Arc::downgrade(&self.inner) }
    }

    /// Configuration and credentials.
    pub fn setup(&self) -> &Setup<E> {
        &self.inner.setup
    }

    /// The world.
    pub fn env(&self) -> &E {
        self.inner.setup.env()
    }

    /// Clients of allocations that this replica answers.
    pub(crate) fn answers(&self) -> &Answers {
        &self.inner.answers
    }

    /// Sruns that wait for CPUs of their job, as far as this replica was asked.
    pub(crate) fn waiters(&self) -> &Waiters {
        &self.inner.waiters
    }

    /// What this replica planned ahead; nothing unless it leads.
    pub(crate) fn outlook(&self) -> Arc<StartEstimates> {
        self.inner.outlook.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Keeps what was planned ahead, for views.
    pub(crate) fn expect(&self, outlook: StartEstimates) {
        let mut kept = self.inner.outlook.lock().unwrap_or_else(PoisonError::into_inner);
        *kept = Arc::new(outlook);
    }

    /// Where this controller keeps what it must not forget.
    pub(crate) fn folder(&self) -> &Path {
        &self.inner.folder
    }

    /// Replication.
    pub fn raft(&self) -> &dyn OrderedLog<E> {
        &*self.inner.raft
    }

    /// Position in the list of `SlurmctldHost`; the end of it when this controller is to leave.
    pub fn position(&self) -> usize {
        let setup = self.setup();
        let own = setup.position_of(self.inner.raft.status().id);
        own.unwrap_or(setup.conf().controllers.len())
    }

    /// The name of a container that no other controller of this machine has.
    pub(crate) fn container_name(&self, what: impl std::fmt::Display) -> String {
        format!("flurm_{}_c{}_{what}", self.setup().cluster_realm(), self.position() + 1)
    }

    /// Has the log hold what the configuration and the administrators say now.
    pub(crate) fn turn_dial(&self) {
        let tuning = *self.replica().cluster().tuning();
        let conf = self.setup().conf();
        self.inner.dial.turn(LogLevels::of(&conf, "SlurmctldDebug", &tuning));
    }

    /// Ends this controller as soon as the answer that is being made was sent.
    pub(crate) fn end_after_answer(&self) {
        self.inner.to_end.store(true, Ordering::Release);
    }

    /// An answer was sent.
    pub(crate) fn answered(&self) {
        if self.inner.to_end.load(Ordering::Acquire) {
            self.inner.ending.ring();
        }
    }

    /// What this leader knows of the nodes' health.
    pub(crate) fn health(&self) -> &Mutex<NodeLiveness> {
        &self.inner.health
    }

    /// The replicated state. Must not be held across an await.
    pub fn replica(&self) -> RwLockReadGuard<'_, Replica> {
        // A poisoned lock means that applying panicked, which stops this replica anyway.
        self.inner.replica.read().unwrap_or_else(PoisonError::into_inner)
    }

    /// Looks at the state as tables for views.
    pub fn with_tables<T>(&self, look: impl FnOnce(&ViewContext<'_>) -> T) -> T {
        let replica = self.replica();
        let tables = ViewContext::new(replica.cluster(), self.env().clock().wall());
        look(&tables)
    }

    /// The term this replica leads, once it has caught up with everything earlier leaders
    /// acknowledged.
    pub fn leading(&self) -> Option<u64> {
        self.inner.raft.leading()
    }

    /// Proposes a command and waits for what it did.
    pub async fn propose(&self, command: &Command) -> Result<Reply, ProposeFailure> {
        match self.inner.raft.propose(command.encode()).await {
            Ok(reply) => {
                let reply = Replica::reply(&reply.bytes);
                Ok(reply.expect("a reply was encoded by this same program"))
            }
            Err(ProposeError::NotLeader { .. }) => Err(ProposeFailure::NotLeader),
            Err(ProposeError::Busy) => Err(ProposeFailure::Busy),
            Err(ProposeError::TooLarge { bytes, max }) => {
                tracing::warn!("a command of {bytes} bytes is over the log's limit of {max}");
                Err(ProposeFailure::TooLarge)
            }
            Err(ProposeError::Unknown | ProposeError::Stopped) => Err(ProposeFailure::Unknown),
        }
    }

    pub(super) async fn stopped(&self) -> Option<Status> {
        let mut watch = self.inner.raft.watch();
        watch.until(|status| status.stopped.is_some()).await
    }

    /// The program that calls functions of Lua files.
    pub(crate) fn lua(&self) -> &std::path::Path {
        &self.inner.lua
    }

    /// The site's rules for submissions, where they are a script.
    pub(crate) fn script(&self) -> &Script<E> {
        &self.inner.script
    }

    /// How long a request may wait for a leader: within `MessageTimeout`, with room for the reply.
    pub fn hold_max(&self) -> Span {
        self.setup().hold_time()
    }
}
