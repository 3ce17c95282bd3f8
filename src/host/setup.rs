//! What every daemon reads when it starts: configuration, identities, credentials, addresses.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, PoisonError, RwLock};

use flurm_base::{Span, Time, fnv1a};
use flurm_conf::associations::Associations;
use flurm_conf::{CgroupConf, Conf, FILE_BYTES_MAX, FlurmConf};
use flurm_ctld::BuildFacts;
use flurm_model::Tuning;
use flurm_raft::Member;
use flurm_rt::{Clock, Env, Fs, Ident};
use flurm_wire::messages::{ConfigFile, ConfigResponse};
use flurm_wire::{Message, Release};

use crate::auth::Auth;
use crate::auth::current::AuthCell;
use crate::auth::settings::{AuthSettings, Kind, Own, Role};
use crate::conf_files::{
    read_associations, read_burst_conf, read_cgroup_conf, read_conf, read_flurm_conf, read_topology,
};
use crate::net::addresses::{Places, resolve};
use crate::net::rpc::{Controllers, Rpc};

/// Files that configless clients and nodes get, beside slurm.conf and what it includes.
const CONFIG_FILES: [&str; 5] =
    ["plugstack.conf", "topology.conf", "topology.yaml", "oci.conf", "cli_filter.lua"];
/// Files that only nodes get.
const NODE_CONFIG_FILES: [&str; 6] = [
    "cgroup.conf",
    "gres.conf",
    "acct_gather.conf",
    "job_container.conf",
    "mpi.conf",
    "helpers.conf",
];
/// Who asks for configuration files: a node daemon (slurm_protocol_defs.h, `CONFIG_REQUEST_*`).
const ASKER_SLURMD: u32 = 1;
/// Between two looks at the keys that nobody has ordered.
const KEYS_LOOK_PAUSE: Span = Span::secs(1);
/// Largest file of the time zone database that is read.
const ZONE_BYTES_MAX: usize = 64 << 10;

/// What a daemon has read, which it replaces whole when it reads again.
pub(crate) struct Files {
    pub(crate) conf: Arc<Conf>,
    pub(crate) flurm: Arc<FlurmConf>,
    places: Places,
    /// For whoever asks a controller for the configuration.
    cgroup: Arc<CgroupConf>,
}

impl Files {
    /// Reads slurm.conf, and what stands beside it. Controllers that `before` names alike stay where they
    /// were found.
    async fn read<E: Env>(
        env: &E,
        conf_path: &Path,
        role: Role,
        before: Option<&Self>,
    ) -> Result<Self, String> {
        let conf = read_conf(env, conf_path).await?;
        let flurm = read_flurm_conf(env, conf_path, &conf).await?;
        let alike = |before: &&Self| {
            before.conf.controllers == conf.controllers
                && before.conf.slurmctld_ports == conf.slurmctld_ports
                && before.flurm.peers == flurm.peers
        };
        let places = match before.filter(alike) {
            Some(before) => before.places.clone(),
            None => Places::find(env, &conf, &flurm, role).await?,
        };
        let cgroup = match role {
            Role::Controller => read_cgroup_conf(env, conf_path).await?,
            Role::Node => Arc::default(),
        };
        Ok(Self { conf, flurm, places, cgroup })
    }

    /// The controllers, as they replicate.
    pub(crate) fn members(&self) -> &[Member] {
        &self.places.members
    }
}

/// The configuration as one daemon sees it. Clones share it.
#[derive(Clone)]
pub struct Setup<E: Env> {
    env: E,
    conf_path: PathBuf,
    read: Arc<RwLock<Arc<Files>>>,
    auth: AuthCell<E>,
    /// When [`Setup::other_keys`] may look again: monotonic time, microseconds.
    keys_look_next: Arc<AtomicU64>,
    own: Own,
    role: Role,
    slurm_uid: u32,
    slurmd_uid: u32,
    started: Time,
    controllers: Controllers<E>,
}

impl<E: Env> Setup<E> {
    /// Reads slurm.conf, flurm.conf beside it, and the keys they name. A controller does not start
    /// with an associations.conf that it could not read as leader either.
    pub async fn load(env: E, conf_path: &Path, own: &Own, role: Role) -> Result<Self, String> {
        let read = Files::read(&env, conf_path, role, None).await?;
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
        let controllers = Controllers::new(rpc, read.places.clients.clone(), slurm_uid, wait);
        let started = env.clock().wall();
        Ok(Self {
            env,
            conf_path: conf_path.to_path_buf(),
            read: Arc::new(RwLock::new(Arc::new(read))),
            auth,
            keys_look_next: Arc::default(),
            own: own.clone(),
            role,
            slurm_uid,
            slurmd_uid,
            started,
            controllers,
        })
    }

    /// The world.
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

    /// Where slurm.conf is.
    pub fn conf_path(&self) -> &Path {
        &self.conf_path
    }

    /// Authentication as it is in force.
    pub fn auth(&self) -> Arc<Auth<E>> {
        self.auth.now()
    }

    /// The authentication in force, now and later.
    pub(crate) fn auth_cell(&self) -> &AuthCell<E> {
        &self.auth
    }

    /// Asks other daemons.
    pub fn rpc(&self) -> Rpc<E> {
        Rpc::new(self.env.clone(), self.auth.clone())
    }

    /// The controllers, as nodes ask them.
    pub fn controllers(&self) -> Controllers<E> {
        self.controllers.clone()
    }

    /// Who this daemon runs as.
    pub(crate) fn own_uid(&self) -> u32 {
        self.own.identity.uid
    }

    /// uid of SlurmUser.
    pub fn slurm_uid(&self) -> u32 {
        self.slurm_uid
    }

    /// uid of SlurmdUser: who may open what is sent to nodes.
    pub fn slurmd_uid(&self) -> u32 {
        self.slurmd_uid
    }

    /// The configuration as `scontrol show config` of a release reads it.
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

    /// When this daemon read its configuration first.
    pub fn started(&self) -> Time {
        self.started
    }

    /// `ClusterName`.
    pub fn cluster_name(&self) -> String {
        self.conf().cluster_name.clone()
    }

    /// A name for what a machine holds of this cluster: `ClusterName`, and a digest of the folders that
    /// no other cluster has. Clusters of one name may share a machine.
    pub(crate) fn cluster_realm(&self) -> String {
        let conf = self.conf();
        let folders = [&conf.paths.state_save_location, &conf.paths.slurmd_spool_pattern];
        format!(
            "{}-{:08x}",
            conf.cluster_name,
            fnv1a(folders.into_iter().flat_map(|it| it.bytes()))
        )
    }

    /// Address and port of the first controller.
    pub fn first_controller(&self) -> (String, u16) {
        let conf = self.conf();
        let addr = conf.controllers.first().map_or(String::new(), |host| host.addr.clone());
        (addr, conf.slurmctld_ports.first)
    }

    /// `MessageTimeout`.
    pub fn message_timeout(&self) -> Span {
        self.conf().times.message_timeout
    }

    /// Where tokens of auth/slurm are served, if flurm.conf says (`SackSocket`).
    pub fn sack_socket(&self) -> Option<PathBuf> {
        self.flurm().sack_socket.as_ref().map(PathBuf::from)
    }

    /// Whether nodes measure energy (`AcctGatherEnergyType`).
    pub(crate) fn gathers_energy(&self) -> bool {
        self.conf().text("AcctGatherEnergyType").eq_ignore_ascii_case("acct_gather_energy/rapl")
    }

    /// Where the kernel counts the energy of processors (`EnergyCounters`).
    pub(crate) fn energy_counters(&self) -> PathBuf {
        PathBuf::from(&self.flurm().energy_counters)
    }

    /// Where nodes keep what may go with the machine's power (`RunDir`).
    pub(crate) fn run_dir(&self) -> String {
        self.flurm().run_dir.clone()
    }

    /// Whether squeue is told what exactly jobs wait for (`ExplainInQueue`).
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

    /// Reads slurm.conf, flurm.conf and the keys again, for `scontrol reconfigure` and SIGHUP. What is
    /// wrong leaves everything as it was.
    pub async fn reload(&self) -> Result<(), String> {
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
            tracing::error!(
                "could not read the configuration again, the old stays in force: {text}"
            );
        }
        read.is_ok()
    }

    /// Reads slurm.conf and flurm.conf again, for [`Setup::adopt`].
    pub(crate) async fn read_again(&self) -> Result<Files, String> {
        Files::read(&self.env, &self.conf_path, self.role, Some(&self.files())).await
    }

    /// Goes by what was read from now on, and by the keys that it names.
    pub(crate) async fn adopt(&self, read: Files) -> Result<(), String> {
        self.reload_keys(&read.conf).await?;
        self.controllers.move_to(read.places.clients.clone());
        *self.read.write().unwrap_or_else(PoisonError::into_inner) = Arc::new(read);
        Ok(())
    }

    /// Learns where controllers are now, and nothing else.
    pub(crate) async fn find_controllers(&self) -> Result<(), String> {
        self.controllers.move_to(self.read_again().await?.places.clients);
        Ok(())
    }

    /// What of a configuration belongs into the replicated state. Its controllers are for the leader to
    /// say.
    pub(crate) async fn cluster_config(&self, read: &Files) -> Result<flurm_model::Config, String> {
        let mut config = flurm_ctld::cluster_config(&read.conf, self.slurm_uid);
        config.settings.zone = self.zone().await;
        if let flurm_model::McsLabels::Group(groups) = &mut config.settings.mcs.labels {
            self.number_groups(groups).await;
        }
        config.settings.topology = read_topology(&self.env, &self.conf_path, &read.conf).await?;
        config.misplaced().iter().for_each(|wrong| tracing::error!("{wrong}"));
        if let Some(rules) = &mut config.settings.burst {
            *rules = flurm_ctld::burst_rules(&*read_burst_conf(&self.env, &self.conf_path).await?);
        }
        let mut associations = read_associations(&self.env, &self.conf_path).await?;
        let accounting = &mut config.settings.accounting;
        accounting.uids = self.uids_of(&associations).await;
        config.settings.licenses.extend(associations.resources.iter().cloned());
        accounting.rights = std::mem::take(&mut associations.rights);
        accounting.associations = associations;
        Ok(config)
    }

    /// Local time of this machine: UTC where it has no file about it.
    pub(crate) async fn zone(&self) -> flurm_base::Zone {
        let file = self.env.fs().read(Path::new("/etc/localtime"), ZONE_BYTES_MAX).await;
        let zone = file.ok().and_then(|bytes| flurm_base::Zone::parse(&bytes));
        zone.unwrap_or_default()
    }

    /// Looks groups up; whoever is in one without a number has no label of it.
    async fn number_groups(&self, groups: &mut Vec<(String, u32)>) {
        for (name, gid) in groups.iter_mut() {
            match self.env.ident().group_id(name).await {
                Ok(Some(known)) => *gid = known,
                Ok(None) => tracing::warn!("MCSParameters: there is no group {name}"),
                Err(error) => tracing::warn!("could not look up group {name}: {error}"),
            }
        }
        groups.retain(|(_, gid)| *gid != u32::MAX);
    }

    /// Numbers of the users that have associations; whoever is unknown here cannot submit here.
    async fn uids_of(&self, associations: &Associations) -> BTreeMap<String, u32> {
        let names = associations.list.iter().map(|one| &one.user).filter(|name| !name.is_empty());
        let names: BTreeSet<&String> = names.collect();
        let mut uids = BTreeMap::new();
        for name in names {
            match self.env.ident().user_by_name(name).await {
                Ok(Some(user)) => drop(uids.insert(name.clone(), user.uid)),
                Ok(None) => tracing::warn!("associations.conf: there is no user {name}"),
                Err(error) => tracing::warn!("could not look up user {name}: {error}"),
            }
        }
        uids
    }

    /// Reads the keys again, and nothing else.
    pub(crate) async fn reread_keys(&self) -> Result<(), String> {
        self.reload_keys(&self.conf()).await
    }

    /// The keys of auth/slurm as their files are now, where those are not the ones in force. For a daemon
    /// that cannot verify a controller: it may have missed the order to read them. Anybody can send what
    /// cannot be verified, so the files are looked at only now and then, and nothing is taken over here.
    pub(crate) async fn other_keys(&self) -> Option<Auth<E>> {
        let in_force = self.auth();
        if in_force.settings().primary != Kind::Slurm {
            return None;
        }
        let now = self.env.clock().monotonic();
        let due = |next: u64| (next <= now.0).then(|| (now + KEYS_LOOK_PAUSE).0);
        self.keys_look_next.fetch_update(Ordering::Relaxed, Ordering::Relaxed, due).ok()?;
        let mut settings = self.auth_settings(&self.conf()).await.ok()?;
        settings.keep_kinds_of(in_force.settings());
        let found = Auth::load(self.env.clone(), settings).await.ok()?;
        (!found.has_keys_of(&in_force)).then_some(found)
    }

    async fn auth_settings(&self, conf: &Conf) -> Result<AuthSettings, String> {
        AuthSettings::of(&self.env, conf, &self.conf_path, self.slurm_uid, &self.own, self.role)
            .await
    }

    async fn reload_keys(&self, conf: &Conf) -> Result<(), String> {
        self.auth.reload(&self.env, self.auth_settings(conf).await?).await
    }

    /// Which of the controllers this is: by name, or by the machine's host name.
    pub(crate) fn controller_position(&self, name: Option<&str>) -> Result<usize, String> {
        let conf = self.conf();
        let hostname = self.env.hostname();
        let wanted = name.unwrap_or(&hostname);
        let short = |name: &str| name.split('.').next().unwrap_or(name).to_owned();
        let found = conf.controller(wanted).or_else(|| {
            conf.controllers.iter().position(|host| short(&host.name) == short(wanted))
        });
        found.ok_or_else(|| {
            let names: Vec<&str> = conf.controllers.iter().map(|host| host.name.as_str()).collect();
            format!("{wanted} is none of the SlurmctldHost: {}", names.join(", "))
        })
    }

    /// Where the controller of a name keeps what it must not forget.
    pub(crate) fn controller_folder(&self, name: &str) -> PathBuf {
        PathBuf::from(self.flurm().data_dir(name))
    }

    /// The controller at a position, as the others know it.
    pub(crate) fn member(&self, position: usize) -> Member {
        self.files().places.members[position].clone()
    }

    /// The position among the controllers of a Raft member.
    pub fn position_of(&self, member: u64) -> Option<usize> {
        self.flurm().peers.iter().position(|peer| peer.id == member)
    }

    /// Resolves a host, preferring IPv4 as Slurm does unless IPv6 is enabled.
    pub async fn resolve(&self, host: &str, port: u16) -> Result<SocketAddr, String> {
        resolve(&self.env, host, port).await
    }

    /// The configuration files for a configless client or node.
    pub async fn config_files(&self, asker: u32) -> Message {
        let conf = self.conf();
        let folder = self.conf_path.parent().unwrap_or(Path::new("/"));
        let mut files = Vec::new();
        for (at, path) in conf.files.iter().enumerate() {
            let name = if at == 0 { "slurm.conf" } else { file_name(path) };
            files.push(self.config_file(Path::new(path), name).await);
        }
        let for_node = if asker == ASKER_SLURMD { NODE_CONFIG_FILES.as_slice() } else { &[] };
        for name in CONFIG_FILES.iter().chain(for_node) {
            files.push(self.config_file(&folder.join(name), name).await);
        }
        let spool = (asker == ASKER_SLURMD).then(|| conf.paths.slurmd_spool_pattern.clone());
        Message::ResponseConfig(ConfigResponse {
            config_files: Some(files),
            slurmd_spooldir: spool,
        })
    }

    async fn config_file(&self, path: &Path, name: &str) -> ConfigFile {
        let text = self.env.fs().read(path, FILE_BYTES_MAX).await.ok();
        let text = text.and_then(|bytes| String::from_utf8(bytes).ok());
        ConfigFile {
            exists: text.is_some(),
            execute: false,
            file_name: Some(name.to_owned()),
            file_content: text,
        }
    }
}

fn file_name(path: &str) -> &str {
    path.rsplit('/').next().unwrap_or(path)
}

pub(crate) async fn uid_of<E: Env>(env: &E, name: &str, key: &str) -> Result<u32, String> {
    if let Ok(uid) = name.parse::<u32>() {
        return Ok(uid);
    }
    if name == "root" {
        // Each step daemon asks, and his number is the same everywhere.
        return Ok(0);
    }
    match env.ident().user_by_name(name).await {
        Ok(Some(user)) => Ok(user.uid),
        Ok(None) => Err(format!("{key}={name}: there is no such user")),
        Err(error) => Err(format!("{key}={name}: could not look it up: {error}")),
    }
}
