//! The configuration, identities, keys and addresses that every daemon loads at startup.

mod files;

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use flurm_base::{Span, Time, Zone, codec, fnv1a};
use flurm_conf::{Conf, FlurmConf, NodeState};
use flurm_ctld::BuildFacts;
use flurm_model::{AssociationSource, Config, Storage, Tuning};
use flurm_raft::Member;
use flurm_rt::{Clock, Env, Ident};
use flurm_wire::messages::ReturnCode;
use flurm_wire::{Errno, Message, Release};
use sha2::{Digest, Sha256};

pub(crate) use self::files::Files;
use crate::admin::drift::ReportCache;
use crate::auth::Auth;
use crate::auth::current::AuthCell;
use crate::auth::error::KeyError;
use crate::auth::error::SettingsError;
use crate::auth::settings::{AuthSettings, Kind, ProcessIdentity, Role};
use crate::conf_files::ConfError;
use crate::conf_files::read_associations;
use crate::configless;
use crate::lookup::{Resolver, Users};
use crate::net::rpc::{Controllers, Rpc};

/// Minimum interval between reads of the key files by [`Setup::other_keys`].
const KEY_CHECK_INTERVAL: Span = Span::secs(1);

/// Why a daemon's configuration, users or keys cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    #[error("{key}: {source}")]
    MetricsKeys { key: String, source: KeyError },
    #[error("{wanted} is not listed in SlurmctldHost: {listed}")]
    NotAController { wanted: String, listed: String },
    #[error("{key}={name}: no such user")]
    UnknownUser { key: String, name: String },
    #[error("{key}={name}: user lookup failed: {source}")]
    UserLookup { key: String, name: String, source: io::Error },
    #[error(transparent)]
    Conf(#[from] ConfError),
    #[error(transparent)]
    Key(#[from] KeyError),
    #[error(transparent)]
    Settings(#[from] SettingsError),
}

/// The configuration as one daemon sees it. Clones share it.
#[derive(Clone)]
pub struct Setup<E: Env> {
    env: E,
    conf_path: PathBuf,
    read: Arc<RwLock<Arc<Files>>>,
    auth: AuthCell<E>,
    resolver: Resolver<E>,
    /// Earliest next read by [`Setup::other_keys`], in monotonic microseconds.
    next_key_check: Arc<AtomicU64>,
    own: ProcessIdentity,
    role: Role,
    slurm_uid: u32,
    slurmd_uid: u32,
    started: Time,
    controllers: Controllers<E>,
    report_cache: ReportCache,
}

impl<E: Env> Setup<E> {
    /// Loads slurm.conf, flurm.conf and the keys. A controller also validates associations.conf,
    /// which it needs if it becomes leader.
    pub async fn load(
        env: E,
        conf_path: &Path,
        own: &ProcessIdentity,
        role: Role,
    ) -> Result<Self, SetupError> {
        let resolver = Resolver::new(env.clone());
        let read = Files::read(&env, conf_path, role, &resolver).await?;
        let conf = &read.conf;
        if role == Role::Controller {
            read_associations(&env, conf_path).await?;
        }
        let slurm_uid = uid_of(&env, &conf.slurm_user, "SlurmUser").await?;
        let slurmd_uid = uid_of(&env, &conf.slurmd_user, "SlurmdUser").await?;
        let settings = AuthSettings::of(&env, conf, conf_path, slurm_uid, own, role).await?;
        let auth = AuthCell::new(Auth::load(env.clone(), settings).await?);
        let rpc = Rpc::new(env.clone(), auth.clone());
        let wait = conf.times.message_timeout.duration();
        let controllers =
            Controllers::new(rpc, resolver.clone(), read.endpoints.clone(), slurm_uid, wait);
        let started = env.clock().wall();
        Ok(Self {
            env,
            conf_path: conf_path.to_path_buf(),
            read: Arc::new(RwLock::new(Arc::new(read))),
            auth,
            resolver,
            next_key_check: Arc::default(),
            own: own.clone(),
            role,
            slurm_uid,
            slurmd_uid,
            started,
            controllers,
            report_cache: ReportCache::default(),
        })
    }

    /// The runtime environment.
    pub fn env(&self) -> &E {
        &self.env
    }

    pub(crate) fn files(&self) -> Arc<Files> {
        self.read.read().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// slurm.conf as last read.
    pub fn conf(&self) -> Arc<Conf> {
        self.files().conf.clone()
    }

    /// flurm.conf as last read.
    pub(crate) fn flurm(&self) -> Arc<FlurmConf> {
        self.files().flurm.clone()
    }

    /// Path of slurm.conf.
    pub fn conf_path(&self) -> &Path {
        &self.conf_path
    }

    /// The current authenticator.
    pub fn auth(&self) -> Arc<Auth<E>> {
        self.auth.now()
    }

    /// The authenticator for the accounting storage (`AccountingStoragePass`).
    pub(crate) fn storage_auth(&self) -> Arc<Auth<E>> {
        self.auth().for_storage(&self.conf())
    }

    /// A handle to the authenticator that follows key reloads.
    pub(crate) fn auth_cell(&self) -> &AuthCell<E> {
        &self.auth
    }

    /// Cached user and group lookups.
    pub(crate) fn users(&self) -> Users<E> {
        self.auth().users().clone()
    }

    /// Cached host name lookups.
    pub(crate) fn resolver(&self) -> &Resolver<E> {
        &self.resolver
    }

    /// Makes the next use of every host, user and group look it up again.
    pub(crate) fn expire_lookups(&self) {
        self.resolver.expire_all();
        self.users().expire_all();
    }

    /// Returns an RPC client for other daemons.
    pub fn rpc(&self) -> Rpc<E> {
        Rpc::new(self.env.clone(), self.auth.clone())
    }

    /// Returns the RPC client that nodes use to reach the controllers.
    pub fn controllers(&self) -> Controllers<E> {
        self.controllers.clone()
    }

    /// The uid that this daemon runs as.
    pub(crate) fn own_uid(&self) -> u32 {
        self.own.identity.uid
    }

    /// uid of SlurmUser.
    pub fn slurm_uid(&self) -> u32 {
        self.slurm_uid
    }

    /// uid of SlurmdUser, the user allowed to decode credentials sent to nodes.
    pub fn slurmd_uid(&self) -> u32 {
        self.slurmd_uid
    }

    /// Builds the `scontrol show config` reply for a client of `release`.
    pub fn build_info(&self, job_id_next: u32, tuning: Tuning, release: Release) -> Message {
        let facts = BuildFacts {
            conf_path: self.conf_path.to_string_lossy().into_owned(),
            started: self.started,
            now: self.env.clock().wall(),
            slurm_uid: self.slurm_uid,
            slurmd_uid: self.slurmd_uid,
            job_id_next,
            release,
            cgroup: self.files().cgroup.clone(),
            tuning,
        };
        Message::ResponseBuildInfo(Box::new(flurm_ctld::build_info(&self.conf(), &facts)))
    }

    /// The time at which this daemon first loaded its configuration.
    pub fn started(&self) -> Time {
        self.started
    }

    /// `ClusterName`.
    pub fn cluster_name(&self) -> String {
        self.conf().cluster_name.clone()
    }

    /// Returns a namespace for this cluster's resources on a machine: `ClusterName` plus a hash of
    /// the state and spool directories, since clusters with the same name may share a machine.
    pub(crate) fn cluster_realm(&self) -> String {
        let conf = self.conf();
        let dirs = [&conf.paths.state_save_location, &conf.paths.slurmd_spool_pattern];
        format!("{}-{:08x}", conf.cluster_name, fnv1a(dirs.into_iter().flat_map(|it| it.bytes())))
    }

    /// `MessageTimeout`.
    pub fn message_timeout(&self) -> Span {
        self.conf().times.message_timeout
    }

    /// Path of the SACK socket, if flurm.conf sets `SackSocket`.
    pub fn sack_socket(&self) -> Option<PathBuf> {
        self.flurm().sack_socket.as_ref().map(PathBuf::from)
    }

    /// Whether nodes measure energy (`AcctGatherEnergyType`).
    pub(crate) fn gathers_energy(&self) -> bool {
        self.has_energy_plugin("rapl") || self.gathers_gpu_energy()
    }

    /// Returns the address and port of another node, if slurm.conf can tell them. That of a cloud
    /// node is known only to the controllers, unless `cloud_dns` is set.
    pub(crate) fn listed_address(&self, node: &str) -> Option<(String, u16)> {
        let conf = self.conf();
        let has_dns =
            flurm_conf::Parameters(conf.text("SlurmctldParameters").to_owned()).has("cloud_dns");
        let node = conf.node(node).filter(|it| has_dns || it.state != NodeState::Cloud)?;
        Some((node.addr.clone(), node.port))
    }

    /// Whether that energy is the GPUs'.
    pub(crate) fn gathers_gpu_energy(&self) -> bool {
        self.has_energy_plugin("gpu")
    }

    fn has_energy_plugin(&self, plugin: &str) -> bool {
        let name = self.conf().text("AcctGatherEnergyType").to_ascii_lowercase();
        name.trim_start_matches("acct_gather_energy/") == plugin
    }

    /// Directory of the kernel's CPU energy counters (`EnergyCounters`).
    pub(crate) fn energy_counters(&self) -> PathBuf {
        PathBuf::from(&self.flurm().energy_counters)
    }

    /// Directory for node state that need not survive a reboot (`RunDir`).
    pub(crate) fn run_dir(&self) -> String {
        self.flurm().run_dir.clone()
    }

    /// Whether squeue shows detailed pending reasons (`ExplainInQueue`).
    pub(crate) fn explains_in_queue(&self) -> bool {
        self.flurm().explain_in_queue
    }

    /// How long a request waits for a leader (`HoldTime`).
    pub fn hold_time(&self) -> Span {
        self.flurm().hold_time
    }

    /// `SlurmdTimeout`; zero means never.
    pub fn slurmd_timeout(&self) -> Span {
        self.conf().times.slurmd_timeout.unwrap_or(Span(0))
    }

    /// Reloads slurm.conf, flurm.conf and the keys, for `scontrol reconfigure` and SIGHUP. On error
    /// nothing changes.
    pub async fn reload(&self) -> Result<(), SetupError> {
        self.expire_lookups();
        let read = self.read_again().await?;
        if self.role == Role::Controller {
            read_associations(&self.env, &self.conf_path).await?;
        }
        self.adopt(read).await
    }

    /// Calls [`Setup::reload`], logs any error, and returns whether it succeeded.
    pub(crate) async fn reload_or_log(&self) -> bool {
        let read = self.reload().await;
        if let Err(text) = &read {
            tracing::error!("could not reload the configuration; keeping the previous one: {text}");
        }
        read.is_ok()
    }

    /// Reads slurm.conf and flurm.conf again, for [`Setup::adopt`].
    pub(crate) async fn read_again(&self) -> Result<Files, SetupError> {
        Files::read(&self.env, &self.conf_path, self.role, &self.resolver).await
    }

    /// Like [`Setup::read_again`], but leaves the resolver's address families as they are.
    pub(crate) async fn read_without_effects(&self) -> Result<Files, SetupError> {
        Files::read(&self.env, &self.conf_path, self.role, &Resolver::new(self.env.clone())).await
    }

    pub(crate) fn role(&self) -> Role {
        self.role
    }

    pub(crate) fn report_cache(&self) -> &ReportCache {
        &self.report_cache
    }

    /// Makes `read` the current configuration and loads its keys.
    pub(crate) async fn adopt(&self, read: Files) -> Result<(), SetupError> {
        self.reload_keys(&read.conf).await?;
        self.controllers.move_to(read.endpoints.clone());
        *self.read.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(read);
        Ok(())
    }

    /// Reloads only the controller addresses.
    pub(crate) async fn find_controllers(&self) -> Result<(), SetupError> {
        self.controllers.move_to(self.read_again().await?.endpoints);
        Ok(())
    }

    /// Builds the replicated part of the configuration from the files alone, with their digest. The
    /// leader adds what depends on its machine: uids, gids, the time zone and the controller list.
    pub(crate) async fn cluster_config(&self, read: &Files) -> Result<Config, SetupError> {
        let mut config = flurm_ctld::cluster_config(&read.conf, self.slurm_uid);
        flurm_ctld::add_flurm_settings(&mut config.settings, &read.flurm);
        flurm_ctld::topology_names::configure(&mut config, &read.conf, &read.topologies);
        read.topologies.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        config.misplaced().iter().for_each(|wrong| tracing::error!("{wrong}"));
        if let Some(rules) = &mut config.settings.burst {
            *rules = flurm_ctld::burst_rules(&read.burst);
            read.burst.warnings.iter().for_each(|warning| tracing::warn!("{warning}"));
        }
        let file = read_associations(&self.env, &self.conf_path).await?;
        config.settings.recording = flurm_ctld::accounting::recording(&read.conf, &read.flurm);
        let accounting = &mut config.settings.accounting;
        accounting.source = match (&file, config.settings.recording.storage) {
            (Some(_), _) => AssociationSource::File,
            (None, Storage::None) => AssociationSource::None,
            (None, Storage::Embedded | Storage::External) => AssociationSource::Storage,
        };
        let mut associations = file.unwrap_or_default();
        let unenforced = flurm_ctld::accounting::policy::unenforced(&associations);
        unenforced.iter().for_each(|text| tracing::warn!("associations.conf: {text}"));
        config.settings.licenses.extend(associations.resources.iter().cloned());
        accounting.rights = std::mem::take(&mut associations.rights);
        accounting.associations = associations;
        let mut hash = Sha256::new_with_prefix(codec::encode(&config));
        if flurm_ctld::legacy::chooses_unweighted_multifactor(&read.conf) {
            hash.update("PriorityType");
        }
        let digest = hash.finalize();
        config.settings.files.digest =
            digest.iter().take(8).fold(0, |sum, byte| sum << 8 | u64::from(*byte));
        Ok(config)
    }

    /// Returns this daemon's time zone.
    pub(crate) async fn zone(&self) -> Zone {
        crate::time_zone::load(&self.env).await
    }

    /// Reloads only the keys.
    pub(crate) async fn reread_keys(&self) -> Result<(), SetupError> {
        self.reload_keys(&self.conf()).await
    }

    /// Returns the auth/slurm keys on disk if they differ from the loaded ones.
    ///
    /// A daemon that cannot verify a controller may have missed a key rotation. Anyone can send an
    /// unverifiable message, so this is rate-limited and does not install the keys.
    pub(crate) async fn other_keys(&self) -> Option<Auth<E>> {
        let in_force = self.auth();
        if in_force.settings().primary != Kind::Slurm {
            return None;
        }
        let now = self.env.clock().monotonic();
        let due = |next: u64| (next <= now.0).then(|| (now + KEY_CHECK_INTERVAL).0);
        self.next_key_check.try_update(Ordering::Relaxed, Ordering::Relaxed, due).ok()?;
        let mut settings = self.auth_settings(&self.conf()).await.ok()?;
        settings.keep_kinds_of(in_force.settings());
        let found = Auth::load(self.env.clone(), settings).await.ok()?;
        (!found.has_keys_of(&in_force)).then_some(found)
    }

    async fn auth_settings(&self, conf: &Conf) -> Result<AuthSettings, SetupError> {
        Ok(AuthSettings::of(&self.env, conf, &self.conf_path, self.slurm_uid, &self.own, self.role)
            .await?)
    }

    async fn reload_keys(&self, conf: &Conf) -> Result<(), SetupError> {
        Ok(self.auth.reload(&self.env, self.auth_settings(conf).await?).await?)
    }

    /// Returns the `SlurmctldHost` index of controller `name` (default: the hostname). The voters
    /// that only flurm.conf names follow that list.
    pub(crate) fn controller_position(&self, name: Option<&str>) -> Result<usize, SetupError> {
        let conf = self.conf();
        let hostname = self.env.hostname();
        let wanted = name.unwrap_or(&hostname);
        let short = |name: &str| name.split('.').next().unwrap_or(name).to_owned();
        let found = conf.controller(wanted).or_else(|| {
            self.flurm().peers.iter().position(|peer| short(&peer.name) == short(wanted))
        });
        found.ok_or_else(|| {
            let names: Vec<&str> = conf.controllers.iter().map(|host| host.name.as_str()).collect();
            SetupError::NotAController { wanted: wanted.to_owned(), listed: names.join(", ") }
        })
    }

    /// Returns the data directory of controller `name`.
    pub(crate) fn controller_data_dir(&self, name: &str) -> PathBuf {
        PathBuf::from(self.flurm().data_dir(name))
    }

    /// Returns the Raft member at a `SlurmctldHost` index.
    pub(crate) fn member(&self, position: usize) -> Member {
        self.files().members[position].clone()
    }

    /// Returns the `SlurmctldHost` index of a Raft member.
    pub fn position_of(&self, member: u64) -> Option<usize> {
        self.flurm().peers.iter().position(|peer| peer.id == member)
    }

    /// Resolves a host to an address of a family that `CommunicationParameters` enables.
    pub async fn resolve(&self, host: &str, port: u16) -> io::Result<SocketAddr> {
        self.resolver.resolve(host, port).await
    }

    /// The configuration files for a configless client or node.
    pub async fn config_files(&self, flags: u32) -> Message {
        match configless::serve::files(self, flags).await {
            Ok(files) => Message::ResponseConfig(files),
            Err(text) => {
                tracing::error!("cannot send the configuration to a node: {text}");
                Message::ResponseSlurmRc(ReturnCode { return_code: Errno::SLURM_ERROR.0 })
            }
        }
    }
}

pub(crate) async fn uid_of<E: Env>(env: &E, name: &str, key: &str) -> Result<u32, SetupError> {
    if let Ok(uid) = name.parse::<u32>() {
        return Ok(uid);
    }
    if name == "root" {
        // root is always uid 0; this saves every step daemon a lookup.
        return Ok(0);
    }
    match env.ident().user_ids(name).await {
        Ok(Some((uid, _))) => Ok(uid),
        Ok(None) => Err(SetupError::UnknownUser { key: key.to_owned(), name: name.to_owned() }),
        Err(error) => Err(SetupError::UserLookup {
            key: key.to_owned(),
            name: name.to_owned(),
            source: error,
        }),
    }
}
