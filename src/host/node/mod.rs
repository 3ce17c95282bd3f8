//! The node daemon: takes orders from controllers, runs each attempt under a step daemon of its own,
//! and reports.
//!
//! What it must not forget is in its spool before it acts. It may die at any time: the step daemons
//! live on, and the next node daemon finds them again.

pub(crate) mod callerid;
pub(crate) mod dispatch;
pub(crate) mod forward;
pub(crate) mod job;
pub(crate) mod pmi;
pub(crate) mod power;
pub(crate) mod reconfigure;
pub(crate) mod register;
pub(crate) mod resources;
pub(crate) mod stat;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use flurm_base::{AttemptId, JobId, RequestKey, Span, Time};
use flurm_conf::{Conf, NodeConf};
use flurm_model::{Tune, Tuning};
use flurm_node::batch::NodeAddress;
use flurm_node::binding::Topology;
use flurm_node::ledger::Ledger;
use flurm_node::pattern::short;
use flurm_node::seen::Seen;
use flurm_rt::{Addr, AsyncRuntime, Clock, Env, Fs, Listener, Mutex as AsyncMutex, Net, Proc};

use crate::auth::keyring::KeyFiles;
use crate::auth::sack;
use crate::auth::settings::{Kind, Own, Role};
use crate::conf_files::read_topology;
use crate::log_control::{LogControl, LogLevels};
use crate::node::job::attempts;
use crate::node::job::bcast::Copies;
use crate::node::register::Registrar;
use crate::node::resources::binding;
use crate::node::resources::cgroup::{self, Rules};
use crate::node::resources::energy::{self, Gauge};
use crate::node::resources::gres::{self, NodeGres};
use crate::notify::Notify;
use crate::setup::Setup;
use crate::spool::slots::Slots;
use crate::spool::{RECORD_MAX, Spool};
use crate::task::detach;

/// What a node daemon is started with.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// slurm.conf.
    pub conf: PathBuf,
    /// `-N`: which node this is; `None` goes by the machine's host name.
    pub node_name: Option<String>,
    /// The step daemon's executable.
    pub stepd: PathBuf,
    /// Who this daemon runs as.
    pub own: Own,
    /// Rung when the daemon is to read its files again.
    pub bell: Notify,
    /// Says how much to log.
    pub dial: LogControl,
    /// `-b`: the machine counts as booted when the daemon starts. For tests.
    pub boots: bool,
    /// `-Z`: the line by which controllers make this node if they do not know it.
    pub dynamic: Option<String>,
}

/// A daemon that starts so soon after its machine is the first one there.
const BOOT_RECENT: Span = Span::secs(300);

type ChildOf<E> = <<E as Env>::Proc as Proc>::Child;
type CopiesLock<E> = <<E as Env>::Rt as AsyncRuntime>::Mutex<Copies<ChildOf<E>>>;
type SaveLock<E> = <<E as Env>::Rt as AsyncRuntime>::Mutex<Saved<E>>;
type TurnLock<E> = <<E as Env>::Rt as AsyncRuntime>::Mutex<()>;
/// Held by whoever runs something that must run once at a time.
pub(crate) type Turn<E> = Arc<TurnLock<E>>;

/// A running node daemon. Clones are the same one.
pub struct NodeDaemon<E: Env> {
    inner: Arc<Inner<E>>,
}

/// The ledger's files.
struct Saved<E: Env> {
    /// Up to which number of those asked for it was saved.
    upto: u64,
    /// What is known to be durable.
    bytes: Option<Vec<u8>>,
    slots: Slots<E>,
}

struct Inner<E: Env> {
    setup: Setup<E>,
    node: NodeConf,
    spool: Spool,
    stepd: PathBuf,
    /// Keys that this daemon was given by hand.
    keys: KeyFiles,
    started: Time,
    ledger: Mutex<Ledger>,
    /// Held while the ledger is written, so that an older state never follows a newer one.
    saving: SaveLock<E>,
    saves_asked: AtomicU64,
    /// How often the files were read again.
    edition: AtomicU64,
    registrar: Registrar,
    bell: Notify,
    dial: LogControl,
    /// What administrators have set by hand since the configuration was read.
    tuning: Mutex<Tuning>,
    /// Rung when the daemon is to end.
    ending: Notify,
    boots: bool,
    dynamic: Option<String>,
    /// One prolog of an attempt at a time.
    prologs: Mutex<BTreeMap<(JobId, AttemptId), Turn<E>>>,
    /// Attempts for which this node is being made ready.
    preparing: Mutex<BTreeSet<(JobId, AttemptId)>>,
    /// Held while a program of the site runs, where they run one at a time.
    one_program: TurnLock<E>,
    /// Requests of users that were taken.
    seen: Mutex<Seen>,
    /// Files that are being copied here.
    copies: CopiesLock<E>,
    gres: Mutex<Arc<NodeGres>>,
    rules: Mutex<Arc<Rules>>,
    /// Where this node is among the switches.
    address: Mutex<NodeAddress>,
    topology: Topology,
    gauge: Gauge<E>,
}

impl<E: Env> Clone for NodeDaemon<E> {
    fn clone(&self) -> Self {
        Self { inner: self.inner.clone() }
    }
}

/// Runs a node daemon until `stop` is done. Step daemons stay.
pub async fn run<E: Env>(
    env: E,
    options: Options,
    stop: impl Future<Output = ()> + Send,
) -> Result<(), String> {
    let setup = Setup::load(env.clone(), &options.conf, &options.own, Role::Node).await?;
    let node = own_node(&setup, options.node_name.as_deref())?;
    let topology = binding::load(&env, &node).await;
    let programs = options.stepd.parent().unwrap_or(Path::new("/"));
    let gres = gres::load(&env, &options.conf, &node, &topology, programs).await?;
    let rules = cgroup::load(&env, &options.conf, &setup.conf(), &gres).await?;
    let address = address_of(&env, &options.conf, &setup.conf(), &node).await?;
    let root = PathBuf::from(setup.conf().paths.slurmd_spool_dir(&node));
    create_durably(&env, &root).await?;
    let spool = Spool::new(&root, &run_folder(&setup, &node, &root).await);
    let (mut ledger, slots) = read_ledger(&env, &spool).await?;
    let started = ledger.next_start_stamp(env.clock().wall());
    let daemon = NodeDaemon {
        inner: Arc::new(Inner {
            setup,
            node,
            spool,
            stepd: options.stepd,
            keys: options.own.keys,
            started,
            ledger: Mutex::new(ledger),
            saving: AsyncMutex::new(Saved { upto: 0, bytes: None, slots }),
            saves_asked: AtomicU64::new(0),
            edition: AtomicU64::new(0),
            registrar: Registrar::default(),
            bell: options.bell,
            dial: options.dial,
            tuning: Mutex::default(),
            ending: Notify::default(),
            boots: options.boots,
            dynamic: options.dynamic,
            prologs: Mutex::new(BTreeMap::new()),
            preparing: Mutex::new(BTreeSet::new()),
            one_program: AsyncMutex::new(()),
            seen: Mutex::new(Seen::default()),
            copies: AsyncMutex::new(Copies::default()),
            gres: Mutex::new(Arc::new(gres)),
            rules: Mutex::new(Arc::new(rules)),
            address: Mutex::new(address),
            topology,
            gauge: Gauge::default(),
        }),
    };
    daemon.save_ledger().await?;
    daemon.copy_keys().await?;
    attempts::recover(&daemon).await?;
    let listener = listen(&daemon).await?;
    detach::<E>(dispatch::accept(daemon.clone(), listener));
    detach::<E>(register::introduce(daemon.clone()));
    detach::<E>(reconfigure::run(daemon.clone()));
    detach::<E>(energy::run(daemon.clone()));
    if daemon.setup().auth().serves_tokens() {
        let path = daemon.setup().sack_socket().unwrap_or_else(|| sack::NODE_SOCKET.into());
        detach::<E>(sack::run(env.clone(), daemon.setup().auth_cell().clone(), path));
    }
    let ending = daemon.inner.ending.clone();
    E::Rt::select2(Box::pin(stop), Box::pin(ending.heard())).await;
    Ok(())
}

async fn address_of<E: Env>(
    env: &E,
    conf_path: &Path,
    conf: &Conf,
    node: &NodeConf,
) -> Result<NodeAddress, String> {
    let topology = read_topology(env, conf_path, conf).await?;
    let (names, pattern) = flurm_ctld::address_of(&topology, &node.name);
    Ok(NodeAddress { names, pattern })
}

/// Where the node has what is brief: in `RunDir`, or where that cannot be used, in the spool.
async fn run_folder<E: Env>(setup: &Setup<E>, node: &NodeConf, root: &Path) -> PathBuf {
    let folder = Spool::run_folder(&setup.run_dir(), &node.name, root);
    match setup.env().fs().create_folder(&folder, 0o755).await {
        Ok(()) => folder,
        Err(error) => {
            tracing::warn!("RunDir is not used: could not create {}: {error}", folder.display());
            root.to_path_buf()
        }
    }
}

/// Creates a folder that outlives a power loss: a spool that vanished with the power would take what
/// must not be forgotten with it.
async fn create_durably<E: Env>(env: &E, folder: &Path) -> Result<(), String> {
    let failed = |error: io::Error| format!("could not create {}: {error}", folder.display());
    env.fs().create_folder(folder, 0o755).await.map_err(failed)?;
    for parent in folder.ancestors().skip(1) {
        match env.fs().sync_dir(parent).await {
            Ok(()) => {}
            // Not ours to open, so not made by us either.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => break,
            Err(error) => return Err(failed(error)),
        }
    }
    Ok(())
}

async fn listen<E: Env>(daemon: &NodeDaemon<E>) -> Result<<E::Net as Net>::Listener, String> {
    let conf = daemon.setup().conf();
    let any = !conf.communication_parameters.has("NoInAddrAny");
    let host = if any { "0.0.0.0" } else { daemon.conf().addr.as_str() };
    let addr = daemon.setup().resolve(host, daemon.conf().port).await?;
    let listener = daemon.env().net().listen(&Addr::Ip(addr)).await;
    let listener = listener.map_err(|error| format!("could not listen on {addr}: {error}"))?;
    let at = listener.local_addr().map(|at| format!("{at:?}")).unwrap_or_default();
    tracing::info!("node {} serves controllers on {at}", daemon.conf().name);
    Ok(listener)
}

fn own_node<E: Env>(setup: &Setup<E>, name: Option<&str>) -> Result<NodeConf, String> {
    let conf = setup.conf();
    if let Some(name) = name {
        let found = conf.node(name).cloned();
        return found.ok_or_else(|| format!("slurm.conf has no NodeName={name}"));
    }
    let hostname = setup.env().hostname();
    let mine = conf.nodes.iter().find(|node| short(&node.hostname) == short(&hostname));
    mine.cloned().ok_or_else(|| format!("slurm.conf has no node with NodeHostname={hostname}"))
}

/// The ledger of earlier runs, and where it is kept. Only a spool that never had one begins with an empty
/// one.
async fn read_ledger<E: Env>(env: &E, spool: &Spool) -> Result<(Ledger, Slots<E>), String> {
    let path = spool.ledger();
    let (slots, newest) = Slots::open(env, &path).await?;
    if flurm_base::planted::is("node_forgets_its_ledger") {
        return Ok((Ledger::default(), slots));
    }
    let bytes = match newest {
        Some(bytes) => bytes,
        // Earlier versions kept one file.
        None => match env.fs().read(&path, RECORD_MAX).await {
            Ok(bytes) => bytes,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                return Ok((Ledger::default(), slots));
            }
            Err(error) => return Err(format!("could not read {}: {error}", path.display())),
        },
    };
    let ledger = Ledger::decode(&bytes).map_err(|error| format!("{}: {error}", path.display()))?;
    Ok((ledger, slots))
}

impl<E: Env> NodeDaemon<E> {
    /// Configuration and credentials.
    pub(crate) fn setup(&self) -> &Setup<E> {
        &self.inner.setup
    }

    /// The world.
    pub(crate) fn env(&self) -> &E {
        self.inner.setup.env()
    }

    /// This node's line in slurm.conf.
    pub(crate) fn conf(&self) -> &NodeConf {
        &self.inner.node
    }

    /// What must not be forgotten.
    pub(crate) fn spool(&self) -> &Spool {
        &self.inner.spool
    }

    /// What measures this node's energy.
    pub(crate) fn gauge(&self) -> &Gauge<E> {
        &self.inner.gauge
    }

    /// The step daemon's executable.
    pub(crate) fn stepd(&self) -> &PathBuf {
        &self.inner.stepd
    }

    /// Counts what step daemons find: files and keys that were read again are another edition.
    pub(crate) fn edition(&self) -> u64 {
        self.inner.edition.load(Ordering::Relaxed)
    }

    /// From now on step daemons are to find what stands in the files now.
    pub(crate) fn begin_edition(&self) {
        self.inner.edition.fetch_add(1, Ordering::Relaxed);
    }

    /// Keys for step daemons: copies of those in force, so that a wrong file keeps none from
    /// starting.
    pub(crate) fn keys(&self) -> KeyFiles {
        match self.keys_in_force() {
            Some(files) => files.copied_to(self.spool().root()),
            None => self.inner.keys.clone(),
        }
    }

    /// Copies the keys in force for step daemons.
    pub(crate) async fn copy_keys(&self) -> Result<(), String> {
        match self.keys_in_force() {
            Some(files) => files.copy(self.env(), self.spool().root()).await,
            None => Ok(()),
        }
    }

    fn keys_in_force(&self) -> Option<KeyFiles> {
        let auth = self.setup().auth();
        let settings = auth.settings();
        (settings.primary == Kind::Slurm).then(|| settings.slurm_keys.clone()).flatten()
    }

    /// The stamp of this run; larger than that of any earlier one.
    pub(crate) fn started(&self) -> Time {
        self.inner.started
    }

    /// The line by which controllers make this node.
    pub(crate) fn dynamic(&self) -> Option<&str> {
        self.inner.dynamic.as_deref()
    }

    /// When the machine booted, as far as the controllers are told.
    pub(crate) fn booted(&self) -> Time {
        if self.inner.boots { self.started() } else { self.env().clock().boot() }
    }

    /// Whether the machine has booted not long before this run.
    pub(crate) fn has_booted(&self) -> bool {
        self.started().since(self.booted()) < BOOT_RECENT
    }

    /// Asks this daemon to read its files again.
    pub(crate) fn bell(&self) -> &Notify {
        &self.inner.bell
    }

    /// Sets by hand what the log is to hold.
    pub(crate) fn tune(&self, tune: Tune) {
        let tuning = {
            let mut tuning = self.inner.tuning.lock().unwrap_or_else(PoisonError::into_inner);
            *tuning = tuning.with(tune);
            *tuning
        };
        self.inner.dial.turn(LogLevels::of(&self.setup().conf(), "SlurmdDebug", &tuning));
    }

    /// Has the log hold what the configuration says, which was read again.
    pub(crate) fn untune(&self) {
        let tuning = Tuning::default();
        *self.inner.tuning.lock().unwrap_or_else(PoisonError::into_inner) = tuning;
        self.inner.dial.turn(LogLevels::of(&self.setup().conf(), "SlurmdDebug", &tuning));
    }

    /// Ends this daemon. Steps live on.
    pub(crate) fn end(&self) {
        self.inner.ending.ring();
    }

    /// How this node's machine is built.
    pub(crate) fn topology(&self) -> &Topology {
        &self.inner.topology
    }

    /// Generic resources that this node has.
    pub(crate) fn gres(&self) -> Arc<NodeGres> {
        self.inner.gres.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// What jobs are held to here.
    pub(crate) fn rules(&self) -> Arc<Rules> {
        self.inner.rules.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Where this node is among the switches.
    pub(crate) fn address(&self) -> NodeAddress {
        self.inner.address.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Reads gres.conf, cgroup.conf and topology.conf again; what is wrong leaves everything as it was.
    pub(crate) async fn reload_gres(&self) -> Result<(), String> {
        let (path, conf) = (self.setup().conf_path(), self.setup().conf());
        let programs = self.stepd().parent().unwrap_or(Path::new("/"));
        let topology = self.topology();
        let gres = gres::load(self.env(), path, self.conf(), topology, programs).await?;
        let rules = cgroup::load(self.env(), path, &conf, &gres).await?;
        let address = address_of(self.env(), path, &conf, self.conf()).await?;
        *self.inner.address.lock().unwrap_or_else(PoisonError::into_inner) = address;
        *self.inner.gres.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(gres);
        *self.inner.rules.lock().unwrap_or_else(PoisonError::into_inner) = Arc::new(rules);
        Ok(())
    }

    /// Registration with the controllers.
    pub(crate) fn registrar(&self) -> &Registrar {
        &self.inner.registrar
    }

    /// Held while the prolog of an attempt runs.
    pub(crate) fn prolog_turn(&self, job: JobId, attempt: AttemptId) -> Turn<E> {
        let mut prologs = self.inner.prologs.lock().unwrap_or_else(PoisonError::into_inner);
        prologs.entry((job, attempt)).or_insert_with(|| Arc::new(AsyncMutex::new(()))).clone()
    }

    /// Nobody waits for the prolog of an attempt any more.
    pub(crate) fn forget_prolog(&self, job: JobId, attempt: AttemptId) {
        let mut prologs = self.inner.prologs.lock().unwrap_or_else(PoisonError::into_inner);
        prologs.remove(&(job, attempt));
    }

    /// Notes that this node is being made ready for an attempt; false where it is already.
    pub(crate) fn begins_to_prepare(&self, job: JobId, attempt: AttemptId) -> bool {
        self.preparing().insert((job, attempt))
    }

    /// Nobody makes this node ready for an attempt any more.
    pub(crate) fn ends_to_prepare(&self, job: JobId, attempt: AttemptId) {
        self.preparing().remove(&(job, attempt));
    }

    fn preparing(&self) -> MutexGuard<'_, BTreeSet<(JobId, AttemptId)>> {
        self.inner.preparing.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Held while a program of the site runs, where they run one at a time.
    pub(crate) fn one_program(&self) -> &TurnLock<E> {
        &self.inner.one_program
    }

    /// Notes a request of a user; false where this daemon has taken it before.
    pub(crate) fn is_new(&self, key: RequestKey) -> bool {
        let now = self.env().clock().wall();
        self.inner.seen.lock().unwrap_or_else(PoisonError::into_inner).note(now, key)
    }

    /// Files that are, and were, copied here.
    pub(crate) fn copies(&self) -> &CopiesLock<E> {
        &self.inner.copies
    }

    /// The ledger. Must not be held across an await.
    pub(crate) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.inner.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Makes the ledger durable as it is now, or later. Whoever waits while another save goes on shares
    /// the next one. One that has not changed is not written.
    pub(crate) async fn save_ledger(&self) -> Result<(), String> {
        let own = self.inner.saves_asked.fetch_add(1, Ordering::Relaxed) + 1;
        let mut saved = self.inner.saving.lock().await;
        if saved.upto >= own {
            return Ok(());
        }
        let asked = self.inner.saves_asked.load(Ordering::Relaxed);
        let bytes = self.ledger().encode();
        if saved.bytes.take().is_none_or(|durable| durable != bytes) {
            let written = saved.slots.write(&bytes).await;
            written.map_err(|error| format!("could not write the ledger: {error}"))?;
        }
        saved.bytes = Some(bytes);
        saved.upto = asked;
        Ok(())
    }

    /// Notes durably that nothing of an attempt is left.
    pub(crate) async fn note_ended(&self, job: JobId, attempt: AttemptId) {
        let now = self.env().clock().wall();
        self.ledger().on_ended(now, job, attempt);
        if let Err(error) = self.save_ledger().await {
            tracing::error!(job = job.0, "{error}");
        }
    }
}
