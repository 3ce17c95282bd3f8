//! Authentication settings and key file locations from slurm.conf or slurmdbd.conf.

use std::path::{Path, PathBuf};

use flurm_conf::{Conf, DbdConf, Parameters};
use flurm_ctld::Identity;
use flurm_rt::Env;
use flurm_wire::AuthBlock;
use flurm_wire::hash::HashKind;

use super::error::KeyError;
use super::error::SettingsError;
use crate::auth::jwt::{self, JwtKeys, PublicKeys};
use crate::auth::keyring::{KeyFiles, Keyring, OTHERS_WRITE, read_key_file};
use crate::auth::munge;

/// Longest `AuthInfo=ttl=`, seconds: what munged allows.
pub(super) const TTL_MAX_S: u64 = 3_600;
/// Name of the HS256 key of auth/jwt below StateSaveLocation.
const JWT_KEY_NAME: &str = "jwt_hs256.key";

/// A kind of credential.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    /// auth/none.
    None,
    /// auth/munge.
    Munge,
    /// auth/jwt.
    Jwt,
    /// auth/slurm.
    Slurm,
}

impl Kind {
    /// The kind of a block.
    pub const fn of(block: &AuthBlock) -> Self {
        match block {
            AuthBlock::None { .. } => Self::None,
            AuthBlock::Munge { .. } => Self::Munge,
            AuthBlock::Jwt { .. } => Self::Jwt,
            AuthBlock::Slurm { .. } => Self::Slurm,
        }
    }

    /// As slurm.conf spells it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "auth/none",
            Self::Munge => "auth/munge",
            Self::Jwt => "auth/jwt",
            Self::Slurm => "auth/slurm",
        }
    }

    /// From slurm.conf, where `auth/` may be left out.
    fn named(name: &str) -> Option<Self> {
        let short = name.strip_prefix("auth/").unwrap_or(name);
        let all = [Self::None, Self::Munge, Self::Jwt, Self::Slurm];
        all.into_iter().find(|kind| kind.name().strip_prefix("auth/") == Some(short))
    }
}

/// How job credentials are signed (`CredType`).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CredentialKind {
    /// cred/none: not at all.
    None,
    /// cred/munge.
    Munge,
    /// auth/slurm.
    Slurm,
}

impl CredentialKind {
    /// As slurm.conf spells it.
    pub const fn name(self) -> &'static str {
        match self {
            Self::None => "cred/none",
            Self::Munge => "cred/munge",
            Self::Slurm => "auth/slurm",
        }
    }

    fn named(name: &str) -> Option<Self> {
        let short = name.strip_prefix("cred/").or_else(|| name.strip_prefix("auth/"));
        match short.unwrap_or(name) {
            "none" => Some(Self::None),
            "munge" => Some(Self::Munge),
            "slurm" => Some(Self::Slurm),
            _ => None,
        }
    }
}

/// The daemon's role; only controllers accept `AuthAltTypes`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    /// Serves clients.
    Controller,
    /// Serves controllers.
    Node,
}

/// The process's own identity and key file overrides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ProcessIdentity {
    /// The process's uid and gid.
    pub identity: Identity,
    /// Explicit auth/slurm key paths.
    pub keys: KeyFiles,
}

impl From<Identity> for ProcessIdentity {
    fn from(identity: Identity) -> Self {
        Self { identity, keys: KeyFiles::default() }
    }
}

/// Where the keys of auth/jwt are (`AuthAltParameters`).
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct JwtFiles {
    /// `jwt_key=`.
    pub key: Option<PathBuf>,
    /// `jwks=`.
    pub jwks: Option<PathBuf>,
    /// The claims that a token must have.
    pub rules: jwt::ClaimRules,
}

impl JwtFiles {
    /// `state` is the directory of the default key, if there is one.
    pub(crate) fn of(parameters: &Parameters, state: Option<&Path>) -> Self {
        let parameter = |name: &str| parameters.value(name);
        let jwks = parameter("jwks").map(PathBuf::from);
        let usual = || state.filter(|_| jwks.is_none()).map(|state| state.join(JWT_KEY_NAME));
        Self {
            key: parameter("jwt_key").map(PathBuf::from).or_else(usual),
            rules: jwt::ClaimRules {
                user_claim: parameter("userclaimfield").map(str::to_owned),
                issuer: parameter("issuer").map(str::to_owned),
                audience: parameter("audience").map(str::to_owned),
            },
            jwks,
        }
    }

    pub(crate) async fn load<E: Env>(&self, env: &E, slurm_uid: u32) -> Result<JwtKeys, KeyError> {
        let mut keys = JwtKeys { shared: None, public: None, rules: self.rules.clone() };
        if let Some(path) = &self.jwks {
            let bytes = read_key_file(env, path, slurm_uid, OTHERS_WRITE).await?;
            let public = PublicKeys::from_jwks(&bytes);
            keys.public = Some(public.map_err(|error| error.in_file(path))?);
        }
        if let Some(path) = &self.key {
            let bytes = read_key_file(env, path, slurm_uid, 0o007).await?;
            let (have, need) = (bytes.len(), jwt::KEY_BYTES_MIN);
            if have < need {
                return Err(KeyError::JwtKeyTooShort { path: path.to_path_buf(), have, need });
            }
            keys.shared = Some(bytes);
        }
        Ok(keys)
    }
}

/// How messages between daemons and clients are authenticated.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthSettings {
    /// `AuthType`, used for signing.
    pub primary: Kind,
    /// `AuthAltTypes`, also accepted.
    pub also: Vec<Kind>,
    /// `CredType`.
    pub credential: CredentialKind,
    /// munged's socket (`AuthInfo=socket=`).
    pub munge_socket: PathBuf,
    /// Lifetime of issued credentials, seconds (`AuthInfo=ttl=`); 0 for the default.
    pub ttl_s: u32,
    /// `AuthInfo=use_client_ids`: auth/slurm tokens carry the user's name and groups.
    pub use_client_ids: bool,
    /// `AuthInfo=disable_sack`: disables the SACK server.
    pub sack_disabled: bool,
    /// `HashPlugin`.
    pub hash: HashKind,
    /// Keys of auth/jwt.
    pub jwt: JwtFiles,
    /// Keys of auth/slurm that were named or found; `None` where there are none.
    pub slurm_keys: Option<KeyFiles>,
    /// `ClusterName`, which tokens of auth/slurm must name; `None` to take those of any cluster.
    pub cluster: Option<String>,
    /// uid of SlurmUser.
    pub slurm_uid: u32,
    /// The daemon's identity: matched against token restrictions and sent with auth/none.
    pub own: Identity,
}

impl AuthSettings {
    /// Derives the settings from the slurm.conf read from `path`, rejecting unsupported options.
    pub(crate) async fn of<E: Env>(
        env: &E,
        conf: &Conf,
        path: &Path,
        slurm_uid: u32,
        own: &ProcessIdentity,
        role: Role,
    ) -> Result<Self, SettingsError> {
        let primary = primary(&conf.auth_type, &own.keys)?;
        let mut also = Vec::new();
        if role == Role::Controller {
            for name in &conf.auth_alt_types {
                also.push(alternative(name)?);
            }
        }
        let info = &conf.auth_info;
        let state = Path::new(&conf.paths.state_save_location);
        let mut settings = Self {
            primary,
            also,
            credential: credential(conf, primary)?,
            munge_socket: PathBuf::from(conf.munge_socket().unwrap_or(munge::SOCKET_DEFAULT)),
            ttl_s: ttl(info)?,
            use_client_ids: info.has("use_client_ids"),
            sack_disabled: info.has("disable_sack"),
            hash: hash(conf.text("HashPlugin"))?,
            jwt: JwtFiles::of(&conf.auth_alt_parameters, Some(state)),
            slurm_keys: None,
            cluster: Some(conf.cluster_name.clone()),
            slurm_uid,
            own: own.identity,
        };
        if settings.wants_slurm_keys() {
            settings.slurm_keys = own.keys.find(env, path).await;
        }
        Ok(settings)
    }

    /// Derives flurmdbd's settings from the slurmdbd.conf read from `path`. It accepts the tokens of
    /// every cluster.
    pub(crate) async fn of_dbd<E: Env>(
        env: &E,
        conf: &DbdConf,
        path: &Path,
        slurm_uid: u32,
        own: &ProcessIdentity,
    ) -> Result<Self, SettingsError> {
        let text = |key| conf.text(key).unwrap_or_default();
        let info = conf.parameters("AuthInfo");
        let alternatives = conf.list("AuthAltTypes");
        let mut settings = Self {
            primary: primary(&text("AuthType"), &own.keys)?,
            also: alternatives.iter().map(|name| alternative(name)).collect::<Result<_, _>>()?,
            credential: CredentialKind::None,
            munge_socket: named_socket(&info).unwrap_or(Path::new(munge::SOCKET_DEFAULT)).into(),
            ttl_s: ttl(&info)?,
            use_client_ids: info.has("use_client_ids"),
            sack_disabled: true,
            hash: hash(&text("HashPlugin"))?,
            jwt: JwtFiles::of(&conf.parameters("AuthAltParameters"), None),
            slurm_keys: None,
            cluster: None,
            slurm_uid,
            own: own.identity,
        };
        if settings.accepts(Kind::Jwt) && settings.jwt.key.is_none() && settings.jwt.jwks.is_none()
        {
            return Err(SettingsError::NoJwtKey);
        }
        if settings.wants_slurm_keys() {
            settings.slurm_keys = own.keys.find(env, path).await;
        }
        Ok(settings)
    }

    /// Settings for fetching the configuration: auth/slurm if a key is found, otherwise MUNGE (as
    /// in Slurm's `fetch_config`).
    pub async fn without_conf<E: Env>(
        env: &E,
        munge_socket: Option<&Path>,
        own: &ProcessIdentity,
    ) -> Self {
        let slurm_keys = own.keys.find(env, Path::new("/etc/slurm/slurm.conf")).await;
        Self {
            primary: if slurm_keys.is_some() { Kind::Slurm } else { Kind::Munge },
            also: Vec::new(),
            credential: CredentialKind::None,
            munge_socket: munge_socket.unwrap_or(Path::new(munge::SOCKET_DEFAULT)).to_path_buf(),
            ttl_s: 0,
            use_client_ids: false,
            sack_disabled: true,
            hash: HashKind::K12,
            jwt: JwtFiles::default(),
            slurm_keys,
            cluster: None,
            slurm_uid: own.identity.uid,
            own: own.identity,
        }
    }

    /// Restores the credential types used at startup. Returns whether they differed.
    pub(crate) fn keep_kinds_of(&mut self, began: &Self) -> bool {
        let kinds = |of: &Self| (of.primary, of.also.clone(), of.credential);
        let changed = kinds(self) != kinds(began);
        (self.primary, self.also, self.credential) = kinds(began);
        changed
    }

    /// Whether this credential type is accepted.
    pub fn accepts(&self, kind: Kind) -> bool {
        self.primary == kind || self.also.contains(&kind)
    }

    /// Whether anything is signed or verified with the keys of auth/slurm.
    pub(crate) fn wants_slurm_keys(&self) -> bool {
        self.accepts(Kind::Slurm) || self.credential == CredentialKind::Slurm
    }

    pub(crate) async fn load_keyring<E: Env>(&self, env: &E) -> Result<Keyring, KeyError> {
        let files = self.slurm_keys.as_ref().ok_or(KeyError::NotFound)?;
        Keyring::load(env, files, self.slurm_uid).await
    }
}

/// Returns the munged socket of `socket=PATH`, or of the older form that is the path alone.
pub(super) fn named_socket(options: &Parameters) -> Option<&Path> {
    let path = Some(options.text()).filter(|text| text.starts_with('/'));
    options.value("socket").or(path).map(Path::new)
}

fn primary(auth_type: &str, keys: &KeyFiles) -> Result<Kind, SettingsError> {
    // An explicit key path implies auth/slurm, as in Slurm (`auth_g_init`).
    if keys.any() {
        return Ok(Kind::Slurm);
    }
    let name = if auth_type.is_empty() { Kind::Munge.name() } else { auth_type };
    match Kind::named(name) {
        Some(Kind::Jwt) => Err(SettingsError::JwtAsPrimary),
        Some(kind) => Ok(kind),
        None => Err(SettingsError::UnknownAuthType(name.to_owned())),
    }
}

fn alternative(name: &str) -> Result<Kind, SettingsError> {
    match Kind::named(name) {
        Some(Kind::None) => Err(SettingsError::NoneAsAlternative),
        Some(kind) => Ok(kind),
        None => Err(SettingsError::UnknownAlternative(name.to_owned())),
    }
}

fn credential(conf: &Conf, primary: Kind) -> Result<CredentialKind, SettingsError> {
    let name = conf.cred_type.as_str();
    if primary == Kind::None && !conf.is_set("CredType") {
        return Ok(CredentialKind::None);
    }
    let kind =
        if name.is_empty() { Some(CredentialKind::Munge) } else { CredentialKind::named(name) };
    kind.ok_or_else(|| SettingsError::UnknownCredType(name.to_owned()))
}

fn ttl(info: &Parameters) -> Result<u32, SettingsError> {
    let Some(text) = info.value("ttl") else { return Ok(0) };
    let ttl = text.parse::<u64>().ok().filter(|ttl| *ttl <= TTL_MAX_S);
    let ttl = ttl.and_then(|ttl| u32::try_from(ttl).ok());
    ttl.ok_or_else(|| SettingsError::Ttl(text.to_owned()))
}

/// The hash that this daemon signs with: the first of the list. Both are understood.
fn hash(list: &str) -> Result<HashKind, SettingsError> {
    let first = list.split(',').next().unwrap_or_default().trim();
    match first.strip_prefix("hash/").unwrap_or(first) {
        "" | "k12" => Ok(HashKind::K12),
        "sha3" => Ok(HashKind::Sha3),
        _ => Err(SettingsError::HashPlugin(first.to_owned())),
    }
}
