//! Reads the configuration files of a daemon.

use std::path::Path;
use std::sync::Arc;

use flurm_conf::{BurstConf, CgroupConf, Conf, DbdConf, FlurmConf, Parameters, Topologies};
use flurm_ctld::conf_diff;
use flurm_query::metrics::MetricsAccess;
use flurm_raft::Member;
use flurm_rt::Env;
use sha2::{Digest, Sha256};

use super::{SetupError, uid_of};
use crate::auth::error::KeyError;
use crate::auth::jwt::{self, JwtKeys};
use crate::auth::keyring::read_key_file;
use crate::auth::settings::{JwtFiles, Role};
use crate::conf_files::{
    self, read_burst_conf, read_cgroup_conf, read_dbd_conf, read_flurm_conf, read_topologies,
};
use crate::configless;
use crate::lookup::Resolver;
use crate::lookup::hosts::Families;
use crate::net::addresses;

/// The parsed configuration files. A reload replaces them atomically.
pub(crate) struct Files {
    pub(crate) conf: Arc<Conf>,
    pub(crate) flurm: Arc<FlurmConf>,
    /// The SHA-256 of the secret in `DashboardProxySecretFile`; read on controllers only.
    pub(crate) proxy_secret: Option<[u8; 32]>,
    /// Host and port of each controller.
    pub(super) endpoints: Vec<(String, u16)>,
    /// Resolved on controllers only.
    pub(super) members: Vec<Member>,
    /// Read on controllers only, for `scontrol show config`.
    pub(super) cgroup: Arc<CgroupConf>,
    /// Read on controllers with embedded accounting only.
    pub(crate) dbd: Arc<DbdConf>,
    /// Read on controllers only.
    pub(crate) topologies: Arc<Topologies>,
    /// With `NodeFeaturesPlugins=node_features/helpers`.
    pub(crate) helpers: Option<Arc<flurm_conf::HelpersConf>>,
    /// Built on controllers only.
    pub(crate) setting_details: Arc<flurm_model::SettingDetails>,
    /// Read on controllers with burst buffers only.
    pub(super) burst: Arc<BurstConf>,
    /// The keys of `SlurmctldHttpAuthParameters`; read on controllers whose metrics need a token.
    pub(crate) metrics_keys: Option<JwtKeys>,
}

impl Files {
    /// Reads slurm.conf and its companion files.
    pub(super) async fn read<E: Env>(
        env: &E,
        conf_path: &Path,
        role: Role,
        resolver: &Resolver<E>,
    ) -> Result<Self, SetupError> {
        let mut conf = conf_files::read_conf(env, conf_path).await?;
        if role == Role::Node {
            configless::locate_scripts(&mut conf, conf_path);
        }
        resolver.enable(Families::of(&conf));
        let flurm = read_flurm_conf(env, conf_path, &conf).await?;
        let cgroup = match role {
            Role::Controller => read_cgroup_conf(env, conf_path).await?,
            Role::Node => Arc::default(),
        };
        let endpoints = addresses::client_endpoints(resolver, &conf).await;
        let members = match role {
            Role::Controller => addresses::members(resolver, &flurm).await,
            Role::Node => Vec::new(),
        };
        let dbd = match role == Role::Controller && flurm.embedded_accounting {
            true => read_dbd_conf(env, conf_path).await?,
            false => Arc::default(),
        };
        let topologies = match role {
            Role::Controller => read_topologies(env, conf_path, &conf).await?,
            Role::Node => Arc::default(),
        };
        let burst = match role == Role::Controller && conf.text("BurstBufferType").ends_with("lua")
        {
            true => read_burst_conf(env, conf_path).await?,
            false => Arc::default(),
        };
        let helpers = conf_files::read_helpers_conf(env, conf_path, &conf).await?;
        let mut setting_details = flurm_model::SettingDetails::default();
        if role == Role::Controller {
            let resources = conf_files::read_resources(env, conf_path, &conf).await?;
            setting_details = flurm_ctld::setting_details(&conf, &topologies);
            setting_details.helpers = helpers.as_ref().map(|it| it.rules.clone());
            setting_details.resources.clone_from(&resources.resources);
        }
        let metrics_keys = match role {
            Role::Controller => read_metrics_keys(env, &conf, &flurm).await?,
            Role::Node => None,
        };
        let proxy_secret =
            match flurm.proxy_secret_file.as_ref().filter(|_| role == Role::Controller) {
                Some(path) => Some(read_proxy_secret(env, &conf, Path::new(path)).await?),
                None => None,
            };
        Ok(Self {
            conf,
            flurm,
            proxy_secret,
            endpoints,
            members,
            cgroup,
            dbd,
            topologies,
            helpers,
            setting_details: Arc::new(setting_details),
            burst,
            metrics_keys,
        })
    }

    /// The keys of slurm.conf and flurm.conf that differ in `new`.
    pub(crate) fn changes_in(&self, new: &Self) -> Vec<conf_diff::Field> {
        conf_diff::file_changes((&self.conf, &self.flurm), (&new.conf, &new.flurm))
    }

    /// The controllers as Raft members.
    pub(crate) fn members(&self) -> &[Member] {
        &self.members
    }
}

async fn read_proxy_secret<E: Env>(
    env: &E,
    conf: &Conf,
    path: &Path,
) -> Result<[u8; 32], SetupError> {
    let slurm_uid = uid_of(env, &conf.slurm_user, "SlurmUser").await?;
    let bytes = read_key_file(env, path, slurm_uid, 0o007).await?;
    let secret = bytes.trim_ascii();
    // It must fit into a header.
    if secret.len() < jwt::KEY_BYTES_MIN || !secret.iter().all(u8::is_ascii_graphic) {
        return Err(KeyError::Secret(path.to_owned()).into());
    }
    Ok(Sha256::digest(secret).into())
}

async fn read_metrics_keys<E: Env>(
    env: &E,
    conf: &Conf,
    flurm: &FlurmConf,
) -> Result<Option<JwtKeys>, SetupError> {
    const KEY: &str = "SlurmctldHttpAuthParameters";
    let (access, parameters) = (MetricsAccess::of(conf), Parameters(conf.text(KEY).to_owned()));
    if parameters.text().is_empty() || !access.is_enabled(flurm) || !access.needs_token() {
        return Ok(None);
    }
    let files = JwtFiles::of(&parameters, Some(Path::new(&conf.paths.state_save_location)));
    let slurm_uid = uid_of(env, &conf.slurm_user, "SlurmUser").await?;
    files
        .load(env, slurm_uid)
        .await
        .map(Some)
        .map_err(|source| SetupError::MetricsKeys { key: KEY.to_owned(), source })
}
