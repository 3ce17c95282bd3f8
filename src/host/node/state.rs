//! State that the node daemon's request handlers and background tasks share.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering};
use std::sync::{Arc, MutexGuard, OnceLock};

use flurm_base::sync::Mutex;
use flurm_base::{AttemptId, JobId, RequestKey, Span, Time};
use flurm_conf::{Conf, NodeConf};
use flurm_model::{Tune, Tuning};
use flurm_node::batch::NodeAddress;
use flurm_node::binding::Topology;
use flurm_node::energy::Meter;
use flurm_node::launch::{CgroupRules, LocalNode};
use flurm_node::ledger::Ledger;
use flurm_node::pattern::short;
use flurm_node::replay::ReplayCache;
use flurm_node::trial::Controller;
use flurm_rt::{AsyncRuntime, Clock, Env, Fs, Mutex as AsyncMutex};

use super::error::NodeError;
use crate::admin::Executable;
use crate::admin::admission::Admission;
use crate::auth::keyring::KeyFiles;
use crate::auth::settings::{Kind, ProcessIdentity, Role};
use crate::conf_files::read_topologies;
use crate::drain::Drain;
use crate::log_control::{LogControl, LogLevels};
use crate::node::boot::{self, Boot};
use crate::node::job::attempts::Attempt;
use crate::node::job::bcast_state::Broadcasts;
use crate::node::job::cgroup_paths::CgroupPaths;
use crate::node::job::signal_history::SignalHistory;
use crate::node::job::steps::Interrupts;
use crate::node::lease::Leases;
use crate::node::metrics::NodeMetrics;
use crate::node::resources::device_monitor::DeviceMonitor;
use crate::node::resources::usage_sampler::UsageSampler;
use crate::node::resources::{binding, cgroup, gres};
use crate::node::spank::SlurmdContext;
use crate::notify::Notify;
use crate::setup::Setup;
use crate::spool::slots::Slots;
use crate::spool::{RECORD_MAX, Spool};

/// Startup options of a node daemon.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// slurm.conf.
    pub conf: PathBuf,
    /// `-N`: the node name; `None` looks it up by host name.
    pub node_name: Option<String>,
    /// The step daemon's executable.
    pub stepd: PathBuf,
    /// The daemon's own identity and keys.
    pub own: ProcessIdentity,
    /// Notified to reload the configuration.
    pub bell: Notify,
    /// Sets the log levels.
    pub dial: LogControl,
    /// `-b`: report the daemon's start time as the boot time. For tests.
    pub boots: bool,
    /// `-Z`: the node definition for dynamic registration.
    pub dynamic: Option<String>,
}

/// A daemon that starts within this time of boot counts as started at boot.
const BOOT_RECENT: Span = Span::secs(300);

type SaveLock<E> = <<E as Env>::Rt as AsyncRuntime>::Mutex<Saved<E>>;
type Lock<E> = <<E as Env>::Rt as AsyncRuntime>::Mutex<()>;
/// Serializes the prolog of one attempt.
pub(crate) type PrologLock<E> = Arc<Lock<E>>;

/// Shared handle to a running node daemon.
pub struct NodeDaemon<E: Env> {
    inner: Arc<Inner<E>>,
}

impl<E: Env> Clone for NodeDaemon<E> {
    fn clone(&self) -> Self {
        Self { inner: self.inner.clone() }
    }
}

/// Registration state of this run.
#[derive(Default)]
pub(crate) struct Registrar {
    pub(super) registered: AtomicBool,
    pub(super) busy: AtomicBool,
    /// Unix time of the last controller request.
    pub(super) last_contact: AtomicI64,
    /// Whether a delayed registration is scheduled.
    pub(super) is_due: AtomicBool,
    recorded: Mutex<Controller>,
}

impl Registrar {
    /// The contents of the controller record in the spool.
    pub(super) fn recorded(&self) -> MutexGuard<'_, Controller> {
        self.recorded.lock()
    }

    /// Returns whether the controllers have accepted this run's first registration. Launches are
    /// refused until then, so that its list of attempts is complete.
    pub(crate) fn is_registered(&self) -> bool {
        self.registered.load(Ordering::Acquire)
    }
}

/// The node's energy meter, and whether it is active.
pub(crate) struct Gauge<E: Env> {
    pub(super) meter: <E::Rt as AsyncRuntime>::Mutex<Meter>,
    pub(super) works: AtomicBool,
}

impl<E: Env> Default for Gauge<E> {
    fn default() -> Self {
        let meter = <E::Rt as AsyncRuntime>::Mutex::new(Meter::default());
        Self { meter, works: AtomicBool::new(false) }
    }
}

/// Persistence state of the ledger.
struct Saved<E: Env> {
    /// Sequence number of the last save request covered.
    upto: u64,
    /// The encoded ledger that is known to be durable.
    bytes: Option<Vec<u8>>,
    slots: Slots<E>,
}

struct Inner<E: Env> {
    setup: Setup<E>,
    node: NodeConf,
    spool: Spool,
    stepd: PathBuf,
    /// Key files given at startup.
    keys: KeyFiles,
    started: Time,
    boot: Boot,
    ledger: Mutex<Ledger>,
    leases: Leases<E>,
    /// Held while the ledger is written, so that an older state never follows a newer one.
    saving: SaveLock<E>,
    saves_requested: AtomicU64,
    /// Number of configuration reloads.
    generation: AtomicU64,
    registrar: Registrar,
    reload: Notify,
    log_control: LogControl,
    /// Log settings changed with scontrol since the last reload.
    tuning: Mutex<Tuning>,
    /// Notified to shut the daemon down.
    ending: Notify,
    /// The error that the daemon exits with.
    failure: OnceLock<String>,
    /// Serializes registrations.
    registering: Lock<E>,
    boots: bool,
    dynamic: Option<String>,
    /// Prolog lock of each attempt.
    prologs: Mutex<BTreeMap<(JobId, AttemptId), PrologLock<E>>>,
    cgroup_paths: CgroupPaths<E>,
    /// Attempts with a prolog launch in progress.
    preparing: Mutex<BTreeSet<(JobId, AttemptId)>>,
    /// Serializes `Prolog` and `Epilog` under `PrologFlags=Serial`.
    serial_lock: Lock<E>,
    /// Replay cache for user requests.
    seen: Mutex<ReplayCache>,
    /// sbcast state.
    broadcasts: Mutex<Broadcasts<E>>,
    signals: SignalHistory,
    interrupts: Interrupts,
    inventory: Mutex<Arc<gres::Inventory>>,
    rules: Mutex<Arc<CgroupRules>>,
    /// This node's topology address.
    address: Mutex<NodeAddress>,
    topology: Topology,
    gauge: Gauge<E>,
    usage: UsageSampler,
    devices: DeviceMonitor,
    output_readers: Admission,
    spank: SlurmdContext<E>,
    executable: Arc<dyn Executable>,
    /// Closed until the daemon has started. Only requests about leases do not wait for it.
    startup: Drain,
    /// Open connections. While it is closed, new ones wait in the backlog.
    sessions: Drain,
    /// Tasks that a restart would interrupt and repeat, such as prologs and epilogs.
    background: Drain,
    metrics: NodeMetrics,
}

async fn address_of<E: Env>(
    env: &E,
    conf_path: &Path,
    conf: &Arc<Conf>,
    node: &NodeConf,
) -> Result<NodeAddress, NodeError> {
    let all = read_topologies(env, conf_path, conf).await?;
    let default = all.cluster_default();
    let in_unit = default.geometry.as_ref().and_then(|it| flurm_ctld::address_in(it, &node.name));
    let (names, pattern) = in_unit.unwrap_or_else(|| {
        flurm_ctld::address_of(&flurm_ctld::topology(conf, &default.conf), &node.name)
    });
    Ok(NodeAddress { names, pattern })
}

/// Returns the directory for volatile state: under `RunDir`, or the spool if that is unusable.
async fn node_run_dir<E: Env>(setup: &Setup<E>, node: &NodeConf, root: &Path) -> PathBuf {
    let dir = Spool::node_run_dir(&setup.run_dir(), &node.name, root);
    match setup.env().fs().create_folder(&dir, 0o755).await {
        Ok(()) => dir,
        Err(error) => {
            tracing::warn!("RunDir is not used: could not create {}: {error}", dir.display());
            root.to_path_buf()
        }
    }
}

/// Creates a directory and syncs its ancestors, so that a power loss cannot take the ledger with
/// it.
async fn create_durably<E: Env>(env: &E, dir: &Path) -> Result<(), NodeError> {
    let failed = |source| NodeError::Create { dir: dir.to_path_buf(), source };
    env.fs().create_folder(dir, 0o755).await.map_err(failed)?;
    for parent in dir.ancestors().skip(1) {
        match env.fs().sync_dir(parent).await {
            Ok(()) => {}
            // A directory that we cannot open was not created by us.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => break,
            Err(error) => return Err(failed(error)),
        }
    }
    Ok(())
}

fn own_node<E: Env>(setup: &Setup<E>, name: Option<&str>) -> Result<NodeConf, NodeError> {
    let conf = setup.conf();
    if let Some(name) = name {
        let found = conf.node(name).cloned();
        return found.ok_or_else(|| NodeError::UnknownName(name.to_owned()));
    }
    let hostname = setup.env().hostname();
    let by_hostname = conf.nodes.iter().find(|node| short(&node.hostname) == short(&hostname));
    by_hostname.cloned().ok_or_else(|| NodeError::UnknownHost(hostname.clone()))
}

/// Opens the ledger. It starts empty only if the spool never had one.
async fn read_ledger<E: Env>(env: &E, spool: &Spool) -> Result<(Ledger, Slots<E>), NodeError> {
    let path = spool.ledger();
    let (slots, newest) = Slots::open(env, &path).await?;
    if flurm_base::planted::is("node_forgets_its_ledger") {
        return Ok((Ledger::default(), slots));
    }
    let bytes = match newest {
        Some(bytes) => bytes,
        // Fall back to the single-file format.
        None => match env.fs().read(&path, RECORD_MAX).await {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                return Ok((Ledger::default(), slots));
            }
            Err(error) => return Err(NodeError::Read { path: path.to_path_buf(), source: error }),
        },
    };
    let ledger = Ledger::decode(&bytes)
        .map_err(|source| NodeError::Record { path: path.to_path_buf(), source })?;
    Ok((ledger, slots))
}

impl<E: Env> NodeDaemon<E> {
    /// Reads the configuration, hardware and ledger. Starts no task. [`Self::load_gres`] must follow.
    pub(super) async fn load(
        env: E,
        options: Options,
        executable: Arc<dyn Executable>,
    ) -> Result<Self, NodeError> {
        let setup = Setup::load(env.clone(), &options.conf, &options.own, Role::Node).await?;
        let node = own_node(&setup, options.node_name.as_deref())?;
        let topology = binding::load(&env, &setup.conf(), &node).await;
        let startup = Drain::default();
        startup.set_closed(true);
        let root = PathBuf::from(setup.conf().paths.slurmd_spool_dir(&node));
        create_durably(&env, &root).await?;
        let spool = Spool::new(&root, &node_run_dir(&setup, &node, &root).await);
        let (mut ledger, slots) = read_ledger(&env, &spool).await?;
        let (started, boot) = boot::load(&env, &spool, &mut ledger, slots.may_be_stale).await?;
        Ok(Self {
            inner: Arc::new(Inner {
                setup,
                node,
                spool,
                stepd: options.stepd,
                keys: options.own.keys,
                started,
                boot,
                ledger: Mutex::new(ledger),
                leases: Leases::new(env.clock().monotonic()),
                saving: AsyncMutex::new(Saved { upto: 0, bytes: None, slots }),
                saves_requested: AtomicU64::new(0),
                generation: AtomicU64::new(0),
                registrar: Registrar::default(),
                reload: options.bell,
                log_control: options.dial,
                tuning: Mutex::default(),
                ending: Notify::default(),
                failure: OnceLock::new(),
                registering: AsyncMutex::new(()),
                boots: options.boots,
                dynamic: options.dynamic,
                prologs: Mutex::new(BTreeMap::new()),
                preparing: Mutex::new(BTreeSet::new()),
                cgroup_paths: CgroupPaths::default(),
                serial_lock: AsyncMutex::new(()),
                seen: Mutex::new(ReplayCache::default()),
                broadcasts: Mutex::default(),
                signals: SignalHistory::default(),
                interrupts: Interrupts::default(),
                inventory: Mutex::default(),
                rules: Mutex::default(),
                address: Mutex::default(),
                topology,
                gauge: Gauge::default(),
                usage: UsageSampler::default(),
                devices: DeviceMonitor::default(),
                output_readers: Admission::default(),
                spank: SlurmdContext::default(),
                executable,
                startup,
                sessions: Drain::default(),
                background: Drain::default(),
                metrics: NodeMetrics::default(),
            }),
        })
    }

    pub(crate) fn executable(&self) -> &dyn Executable {
        &*self.inner.executable
    }

    pub(super) fn metrics(&self) -> &NodeMetrics {
        &self.inner.metrics
    }

    /// The gate at which requests wait while the daemon starts.
    pub(super) fn startup(&self) -> &Drain {
        &self.inner.startup
    }

    /// The open connections.
    pub(crate) fn sessions(&self) -> &Drain {
        &self.inner.sessions
    }

    /// The tasks that a reload waits for.
    pub(crate) fn background(&self) -> &Drain {
        &self.inner.background
    }

    /// Makes a reload wait for `task`, from now until it ends.
    pub(crate) fn counted<F: Future + Send>(
        &self,
        task: F,
    ) -> impl Future<Output = F::Output> + Send + use<E, F> {
        let active = self.inner.background.enter();
        async move {
            let _active = active;
            task.await
        }
    }

    /// Configuration and credentials.
    pub(crate) fn setup(&self) -> &Setup<E> {
        &self.inner.setup
    }

    /// The runtime environment.
    pub(crate) fn env(&self) -> &E {
        self.inner.setup.env()
    }

    /// This node's line in slurm.conf.
    pub(crate) fn conf(&self) -> &NodeConf {
        &self.inner.node
    }

    /// The spool directories.
    pub(crate) fn spool(&self) -> &Spool {
        &self.inner.spool
    }

    /// The leases of attempts.
    pub(crate) fn leases(&self) -> &Leases<E> {
        &self.inner.leases
    }

    /// The energy meter.
    pub(crate) fn gauge(&self) -> &Gauge<E> {
        &self.inner.gauge
    }

    pub(crate) fn usage(&self) -> &UsageSampler {
        &self.inner.usage
    }

    pub(crate) fn devices(&self) -> &DeviceMonitor {
        &self.inner.devices
    }

    pub(crate) fn output_readers(&self) -> &Admission {
        &self.inner.output_readers
    }

    /// The SPANK plugins of the slurmd context.
    pub(crate) fn spank(&self) -> &SlurmdContext<E> {
        &self.inner.spank
    }

    /// The step daemon's executable.
    pub(crate) fn stepd(&self) -> &PathBuf {
        &self.inner.stepd
    }

    /// Generation of the configuration and keys. A change restarts the fork server.
    pub(crate) fn generation(&self) -> u64 {
        self.inner.generation.load(Ordering::Relaxed)
    }

    /// Makes future step daemons load the current files.
    pub(crate) fn advance_generation(&self) {
        self.inner.generation.fetch_add(1, Ordering::Relaxed);
    }

    /// Key files for step daemons. They are copies of the active keys, so that a broken key file
    /// cannot block launches.
    pub(crate) fn keys(&self) -> KeyFiles {
        match self.keys_in_force() {
            Some(files) => files.copied_to(self.spool().root()),
            None => self.inner.keys.clone(),
        }
    }

    /// Copies the active keys into the spool for step daemons.
    pub(crate) async fn copy_keys(&self) -> Result<(), NodeError> {
        match self.keys_in_force() {
            Some(files) => Ok(files.copy(self.env(), self.spool().root()).await?),
            None => Ok(()),
        }
    }

    fn keys_in_force(&self) -> Option<KeyFiles> {
        let auth = self.setup().auth();
        let settings = auth.settings();
        (settings.primary == Kind::Slurm).then(|| settings.slurm_keys.clone()).flatten()
    }

    /// Start stamp of this run, greater than that of any earlier run.
    pub(crate) fn started(&self) -> Time {
        self.inner.started
    }

    /// The current boot.
    pub(crate) fn boot(&self) -> &Boot {
        &self.inner.boot
    }

    /// The node definition for dynamic registration.
    pub(crate) fn dynamic(&self) -> Option<&str> {
        self.inner.dynamic.as_deref()
    }

    /// The boot time reported to the controllers.
    pub(crate) fn booted(&self) -> Time {
        if self.inner.boots { self.started() } else { self.env().clock().boot() }
    }

    /// Returns whether this run started shortly after boot.
    pub(crate) fn has_booted(&self) -> bool {
        self.started().since(self.booted()) < BOOT_RECENT
    }

    /// Triggers a configuration reload when notified.
    pub(crate) fn reload(&self) -> &Notify {
        &self.inner.reload
    }

    /// Applies `scontrol setdebug` or `setdebugflags`.
    pub(crate) fn tune(&self, tune: Tune) {
        let tuning = {
            let mut tuning = self.inner.tuning.lock();
            *tuning = tuning.with(tune);
            *tuning
        };
        self.inner.log_control.turn(LogLevels::of(&self.setup().conf(), "SlurmdDebug", &tuning));
    }

    /// Resets the log settings to the configured ones.
    pub(crate) fn reset_log_levels(&self) {
        let tuning = Tuning::default();
        *self.inner.tuning.lock() = tuning;
        self.inner.log_control.set_syslog_level(self.setup().conf().number("SlurmdSyslogDebug"));
        self.inner.log_control.turn(LogLevels::of(&self.setup().conf(), "SlurmdDebug", &tuning));
    }

    /// Notified by [`Self::end`].
    pub(super) fn shutdown_signal(&self) -> &Notify {
        &self.inner.ending
    }

    /// Shuts this daemon down. Steps keep running.
    pub(crate) fn end(&self) {
        self.inner.ending.notify();
    }

    /// Like [`Self::end`], with an error.
    pub(crate) fn fail(&self, text: String) {
        self.inner.failure.get_or_init(|| text);
        self.end();
    }

    /// The error given to [`Self::fail`].
    pub(super) fn failure(&self) -> Option<String> {
        self.inner.failure.get().cloned()
    }

    /// Held during a registration.
    pub(super) fn registration_lock(&self) -> &Lock<E> {
        &self.inner.registering
    }

    /// This node's CPU topology.
    pub(crate) fn topology(&self) -> &Topology {
        &self.inner.topology
    }

    /// This node's GRES.
    pub(crate) fn inventory(&self) -> Arc<gres::Inventory> {
        self.inner.inventory.lock().clone()
    }

    /// Calls `build` with this node's current configuration and hardware.
    pub(crate) fn with_local<T>(&self, build: impl FnOnce(&LocalNode<'_>) -> T) -> T {
        let cgroup = self.inner.rules.lock().clone();
        build(&LocalNode {
            conf: &self.setup().conf(),
            node: self.conf(),
            hostname: &self.env().hostname(),
            topology: self.topology(),
            gres: &self.inventory().gres,
            cgroup: &cgroup,
            address: &self.address(),
        })
    }

    /// This node's topology address.
    pub(crate) fn address(&self) -> NodeAddress {
        self.inner.address.lock().clone()
    }

    /// Like [`Self::reload_gres`], for a daemon that may have started before the driver of its devices.
    pub(super) async fn load_gres(&self) -> Result<(), NodeError> {
        self.reload_gres().await?;
        let inventory = self.inventory();
        if !self.executable().is_reloaded() && gres::await_files(self.env(), &inventory.gres).await
        {
            self.reload_gres().await?;
        }
        Ok(())
    }

    /// Reloads gres.conf, cgroup.conf and topology.conf. Changes nothing on error.
    pub(crate) async fn reload_gres(&self) -> Result<(), NodeError> {
        let (path, conf) = (self.setup().conf_path(), self.setup().conf());
        let source = gres::Source {
            conf_path: path,
            // Its `Gres` may have changed since this daemon started.
            node: conf.node(&self.conf().name).unwrap_or(self.conf()),
            is_dynamic: self.dynamic().is_some(),
            topology: self.topology(),
            stepd: self.stepd(),
        };
        let inventory = gres::load(self.env(), &source).await?;
        let rules = cgroup::load(self.env(), path, &conf, &inventory.gres).await?;
        let address = address_of(self.env(), path, &conf, self.conf()).await?;
        *self.inner.address.lock() = address;
        *self.inner.inventory.lock() = Arc::new(inventory);
        *self.inner.rules.lock() = Arc::new(rules);
        Ok(())
    }

    /// Registration with the controllers.
    pub(crate) fn registrar(&self) -> &Registrar {
        &self.inner.registrar
    }

    /// Returns the lock that is held while the attempt's prolog runs.
    pub(crate) fn prolog_lock(&self, job: JobId, attempt: AttemptId) -> PrologLock<E> {
        let mut prologs = self.inner.prologs.lock();
        prologs.entry((job, attempt)).or_insert_with(|| Arc::new(AsyncMutex::new(()))).clone()
    }

    pub(crate) fn cgroup_paths(&self) -> &CgroupPaths<E> {
        &self.inner.cgroup_paths
    }

    /// Drops the attempt's prolog lock.
    pub(crate) fn drop_prolog_lock(&self, job: JobId, attempt: AttemptId) {
        let mut prologs = self.inner.prologs.lock();
        prologs.remove(&(job, attempt));
    }

    /// Marks a prolog launch as in progress; `false` if it already is.
    pub(crate) fn begin_prepare(&self, job: JobId, attempt: AttemptId) -> bool {
        self.inner.preparing.lock().insert((job, attempt))
    }

    /// Marks a prolog launch as finished.
    pub(crate) fn end_prepare(&self, job: JobId, attempt: AttemptId) {
        self.inner.preparing.lock().remove(&(job, attempt));
    }

    /// Serializes `Prolog` and `Epilog` under `PrologFlags=Serial`.
    pub(crate) fn serial_lock(&self) -> &Lock<E> {
        &self.inner.serial_lock
    }

    /// Records a user request; `false` if it is a replay.
    pub(crate) fn is_new(&self, key: RequestKey) -> bool {
        let now = self.env().clock().wall();
        self.inner.seen.lock().note(now, key)
    }

    /// sbcast state. Must not be held across an await.
    pub(crate) fn broadcasts(&self) -> MutexGuard<'_, Broadcasts<E>> {
        self.inner.broadcasts.lock()
    }

    /// The steps whose SIGINT is being delivered.
    pub(crate) fn interrupts(&self) -> &Interrupts {
        &self.inner.interrupts
    }

    /// The signals that this run has delivered.
    pub(crate) fn signals(&self) -> &SignalHistory {
        &self.inner.signals
    }

    /// The ledger. Must not be held across an await.
    pub(crate) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.inner.ledger.lock()
    }

    pub(crate) fn attempt(&self, job: JobId, id: AttemptId) -> Attempt<E> {
        Attempt { daemon: self.clone(), job, id }
    }

    /// The attempts that have not ended.
    pub(crate) fn live_attempts(&self) -> Vec<Attempt<E>> {
        self.ledger().live().map(|(job, id, _)| self.attempt(job, id)).collect()
    }

    /// Persists the current ledger or a later state. Concurrent callers share one write, and an
    /// unchanged ledger is not written.
    pub(crate) async fn save_ledger(&self) -> Result<(), NodeError> {
        let own = self.inner.saves_requested.fetch_add(1, Ordering::Relaxed) + 1;
        let mut saved = self.inner.saving.lock().await;
        if saved.upto >= own {
            return Ok(());
        }
        let requested = self.inner.saves_requested.load(Ordering::Relaxed);
        let bytes = self.ledger().encode();
        if saved.bytes.take().is_none_or(|durable| durable != bytes) {
            let begun = self.env().clock().monotonic();
            let written = saved.slots.write(&bytes).await;
            self.inner.metrics.ledger_sync.observe(self.env().clock().monotonic() - begun);
            written.map_err(NodeError::WriteLedger)?;
        }
        saved.bytes = Some(bytes);
        saved.upto = requested;
        Ok(())
    }

    /// Durably records that no process of the attempt remains.
    pub(crate) async fn note_ended(&self, job: JobId, attempt: AttemptId) {
        let now = self.env().clock().wall();
        self.ledger().on_ended(now, job, attempt);
        if let Err(error) = self.save_ledger().await {
            tracing::error!(job = job.0, "{error}");
        }
    }
}
