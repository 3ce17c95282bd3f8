//! Authenticates incoming messages and signs outgoing ones.
//!
//! Identity comes only from a verified credential of a configured type (`AuthType`,
//! `AuthAltTypes`). MUNGE and auth/slurm credentials carry a hash of the body, which must match.
//!
//! Like slurmctld 24.11, an invalid or unconfigured credential yields an authentication error. On a
//! hash mismatch slurmctld logs an incomplete packet and disconnects; FLURM returns that error to
//! the peer. Details go only to the log.

pub(crate) mod addresses;
pub(crate) mod current;
pub(crate) mod error;
pub mod jose;
pub mod jwt;
pub mod keyring;
pub mod munge;
pub(crate) mod sack;
pub(crate) mod settings;
pub mod slurm_token;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use flurm_base::{RequestKey, Span};
use flurm_conf::{Conf, Parameters};
use flurm_ctld::Identity;
use flurm_rt::{Clock, Env, PeerCredential};
use flurm_wire::hash::{Coverage, HashKind, check_hash, hash_block};
use flurm_wire::records::{
    Credential, CredentialBody, FAKE_SIGNATURE, SbcastBody, SbcastCredential, Signature,
    SignedCredential,
};
use flurm_wire::{AuthBlock, Errno, Reader, Release, StepId, UnixTime, Wire, records};
use serde_json::Value;
use sha2::{Digest, Sha256};

use self::error::CredentialError;
use self::error::KeyError;
use crate::auth::jose::TokenError;
use crate::auth::jwt::JwtKeys;
use crate::auth::munge::{Munge, MungeError, UID_ANY};
use crate::auth::settings::{AuthSettings, CredentialKind, Kind};
use crate::auth::slurm_token::{
    ClientUser, Context, Grant, LIFESPAN_DEFAULT, SlurmTokens, user_claim,
};
use crate::lookup::Users;

/// Contexts of tokens that may come with messages.
const MESSAGES: [Context; 2] = [Context::Auth, Context::Sack];

/// Size limit of a message's MUNGE credential, which holds only a hash: about 200 bytes.
const MUNGE_CREDENTIAL_MAX: usize = 16 << 10;

/// A verified message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verified {
    /// The sender.
    pub identity: Identity,
    /// Deduplication key, equal only for retransmissions; `None` if the credential is not unique.
    pub key: Option<RequestKey>,
    /// munged has decoded this credential before: a retransmission or a replay attack.
    pub replayed: bool,
    /// The sender's name and groups, if present and `use_client_ids` is set.
    pub user: Option<ClientUser>,
    /// Credential type.
    pub kind: Kind,
}

/// A valid credential that has not been compared with its message yet.
pub(crate) struct Claim {
    sender: Verified,
    /// The hash of the message, if this type of credential has one.
    payload: Option<Vec<u8>>,
}

impl Claim {
    pub(crate) const fn uid(&self) -> u32 {
        self.sender.identity.uid
    }

    pub(crate) const fn is_replayed(&self) -> bool {
        self.sender.replayed
    }

    /// Checks that the credential was made for this message.
    pub(crate) fn verify(self, msg_type: u16, body: &[u8]) -> Result<Verified, Unverified> {
        if let Some(payload) = &self.payload {
            check_coverage(payload, msg_type, body)?;
        }
        Ok(self.sender)
    }
}

/// An authentication failure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unverified {
    /// Error returned to the peer.
    pub errno: Errno,
    /// Details for the log.
    pub text: String,
}

impl Unverified {
    /// The credential is invalid.
    fn refused(text: impl Into<String>) -> Self {
        Self { errno: Errno::SLURM_PROTOCOL_AUTHENTICATION_ERROR, text: text.into() }
    }

    /// A service on this machine failed, so the credential may well be valid.
    fn unavailable(text: impl Into<String>) -> Self {
        Self { errno: Errno::EAGAIN, text: text.into() }
    }

    /// The credential does not cover this message.
    fn unfit(text: impl Into<String>) -> Self {
        Self { errno: Errno::ESLURM_PROTOCOL_INCOMPLETE_PACKET, text: text.into() }
    }
}

impl std::fmt::Display for Unverified {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} ({})", self.text, self.errno)
    }
}

impl From<TokenError> for Unverified {
    fn from(error: TokenError) -> Self {
        Self::refused(error.to_string())
    }
}

impl From<MungeError> for Unverified {
    fn from(error: MungeError) -> Self {
        match error {
            MungeError::Daemon(_) => Self::unavailable(error.to_string()),
            _ => Self::refused(error.to_string()),
        }
    }
}

/// Verifies and makes credentials.
#[derive(Clone)]
pub struct Auth<E: Env> {
    env: E,
    settings: AuthSettings,
    munge: Munge<E>,
    users: Users<E>,
    jwt: Option<JwtKeys>,
    slurm: Option<SlurmTokens>,
}

impl<E: Env> std::fmt::Debug for Auth<E> {
    /// Omits key material, which must never be logged.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let slurm = self.slurm.as_ref().map(|tokens| &tokens.keyring);
        f.debug_struct("Auth").field("slurm", &slurm).field("jwt", &self.jwt).finish()
    }
}

impl<E: Env> Auth<E> {
    /// Reads the keys that the settings name. The error says which file, and why.
    pub(crate) async fn load(env: E, settings: AuthSettings) -> Result<Self, KeyError> {
        let munge = Munge::new(env.clone(), &settings.munge_socket);
        let jwt = match settings.accepts(Kind::Jwt) {
            true => Some(settings.jwt.load(&env, settings.slurm_uid).await?),
            false => None,
        };
        let slurm = match settings.wants_slurm_keys() {
            true => Some(SlurmTokens {
                keyring: settings.load_keyring(&env).await?,
                cluster: settings.cluster.clone(),
                hostname: env.hostname(),
                lifespan: match settings.ttl_s {
                    0 => LIFESPAN_DEFAULT,
                    ttl_s => Span::secs(u64::from(ttl_s)),
                },
            }),
            false => None,
        };
        Ok(Self { users: Users::new(env.clone()), env, settings, munge, jwt, slurm })
    }

    /// Returns the authenticator for the accounting storage, whose munged may be another.
    pub(crate) fn for_storage(self: Arc<Self>, conf: &Conf) -> Arc<Self> {
        let options = Parameters(conf.text("AccountingStoragePass").to_owned());
        let Some(socket) = settings::named_socket(&options) else { return self };
        Arc::new(Self { munge: Munge::new(self.env.clone(), socket), ..Self::clone(&self) })
    }

    /// The daemon's user and group lookups.
    pub(crate) fn users(&self) -> &Users<E> {
        &self.users
    }

    /// Verifies the sender of a message.
    pub async fn verify(
        &self,
        block: Option<&AuthBlock>,
        msg_type: u16,
        body: &[u8],
    ) -> Result<Verified, Unverified> {
        self.claim(block).await?.verify(msg_type, body)
    }

    /// Verifies a credential before its message has arrived.
    pub(crate) async fn claim(&self, block: Option<&AuthBlock>) -> Result<Claim, Unverified> {
        let block = block.ok_or_else(|| Unverified::refused("message without a credential"))?;
        let kind = Kind::of(block);
        if !self.settings.accepts(kind) {
            return Err(Unverified::refused(format!("{} is not configured", kind.name())));
        }
        match block {
            AuthBlock::None { uid, gid, .. } => {
                let sender = verified(kind, Identity { uid: *uid, gid: *gid });
                Ok(Claim { sender, payload: None })
            }
            AuthBlock::Munge { credential } => self.verify_munge(credential.as_deref()).await,
            AuthBlock::Jwt { token, username } => {
                let keys =
                    self.jwt.as_ref().expect("keys were loaded for the kinds that need them");
                let token = token.as_deref().ok_or_else(|| Unverified::refused("empty token"))?;
                let sender = self.verify_jwt_with(keys, token, username.as_deref()).await?;
                Ok(Claim { sender, payload: None })
            }
            AuthBlock::Slurm { token } => self.verify_slurm(token.as_deref()),
        }
    }

    /// Signs a request; only `reader` (or anyone, with [`UID_ANY`]) may decode the credential.
    pub async fn sign(
        &self,
        release: Release,
        msg_type: u16,
        body: &[u8],
        reader: u32,
    ) -> Result<AuthBlock, MungeError> {
        self.sign_as(self.settings.primary, release, msg_type, body, reader).await
    }

    /// Signs with the given credential type. A reply must use the type of its request.
    pub async fn sign_as(
        &self,
        kind: Kind,
        release: Release,
        msg_type: u16,
        body: &[u8],
        reader: u32,
    ) -> Result<AuthBlock, MungeError> {
        // Older releases support only K12.
        let hash = if release >= Release::V24_05 { self.settings.hash } else { HashKind::K12 };
        self.sign_payload(kind, || hash_block(hash, body, msg_type), reader).await
    }

    /// Like [`Self::sign_as`], with the result of `payload` in place of the body's hash.
    pub(crate) async fn sign_payload(
        &self,
        kind: Kind,
        payload: impl FnOnce() -> Vec<u8>,
        reader: u32,
    ) -> Result<AuthBlock, MungeError> {
        let own = self.settings.own;
        match kind {
            Kind::None => {
                let hostname = Some(self.env.hostname());
                Ok(AuthBlock::None { uid: own.uid, gid: own.gid, hostname })
            }
            // Servers send neither part.
            Kind::Jwt => Ok(AuthBlock::Jwt { token: None, username: None }),
            Kind::Munge => {
                let payload = payload();
                let credential = self.munge.make(&payload, reader, self.settings.ttl_s).await?;
                Ok(AuthBlock::Munge { credential: Some(credential) })
            }
            Kind::Slurm => {
                let payload = payload();
                let token = self.token(Context::Auth, own, reader, &payload, None);
                Ok(AuthBlock::Slurm { token: Some(token) })
            }
        }
    }

    /// Signs a challenge to authenticate to another controller.
    pub async fn prove(&self, challenge: &[u8]) -> Result<String, MungeError> {
        match self.settings.primary {
            Kind::None | Kind::Jwt => Ok(FAKE_SIGNATURE.into()),
            Kind::Munge => self.munge.make(challenge, UID_ANY, self.settings.ttl_s).await,
            Kind::Slurm => {
                Ok(self.token(Context::Peer, self.settings.own, UID_ANY, challenge, None))
            }
        }
    }

    /// Verifies a proof from [`Auth::prove`]: SlurmUser or root must have signed this challenge.
    pub async fn check_proof(&self, challenge: &[u8], proof: &str) -> Result<(), CredentialError> {
        match self.settings.primary {
            Kind::None | Kind::Jwt => Ok(()),
            Kind::Munge => self.check_munge_seal(challenge, proof).await,
            Kind::Slurm => {
                let reader = self.settings.own.uid;
                let now = self.env.clock().wall();
                let token = self.tokens().verify(proof, &[Context::Peer], reader, now)?;
                self.check_sealed(token.uid, &token.payload, challenge)
            }
        }
    }

    /// Signs a job credential for a node daemon that runs as `reader` (`CredType`).
    pub async fn sign_credential(
        &self,
        body: CredentialBody,
        release: Release,
        reader: u32,
    ) -> Result<Credential, MungeError> {
        let bytes = body.signed_bytes(release);
        let signature = match self.settings.credential {
            CredentialKind::None => FAKE_SIGNATURE.to_owned(),
            CredentialKind::Munge => self.munge.make(&bytes, UID_ANY, self.settings.ttl_s).await?,
            CredentialKind::Slurm => {
                let owner = Identity { uid: body.id.uid, gid: body.id.gid };
                let user = credential_user(&body.id);
                let token = self.token(Context::Launch, owner, reader, &bytes, user);
                return Ok(Credential::Token(token));
            }
        };
        Ok(SignedCredential { body, signature: Signature(Some(signature)) }.into())
    }

    /// Verifies a job credential packed for `release` and returns its body.
    pub async fn open_credential(
        &self,
        credential: &Credential,
        release: Release,
    ) -> Result<CredentialBody, CredentialError> {
        match (self.settings.credential, credential) {
            (CredentialKind::None, Credential::Signed(signed)) => Ok(signed.body.clone()),
            (CredentialKind::Munge, Credential::Signed(signed)) => {
                let seal = signed.signature.0.as_deref().unwrap_or("");
                self.check_munge_seal(&signed.body.signed_bytes(release), seal).await?;
                Ok(signed.body.clone())
            }
            (CredentialKind::Slurm, Credential::Token(token)) => {
                self.open_token_credential(token, release)
            }
            (kind, _) => Err(CredentialError::OtherType(kind.name())),
        }
    }

    /// Returns the body of a credential inside a message already authenticated as SlurmUser or
    /// root, skipping the redundant MUNGE check.
    pub fn enclosed_credential(
        &self,
        credential: &Credential,
        release: Release,
    ) -> Result<CredentialBody, CredentialError> {
        match credential {
            Credential::Signed(signed) => Ok(signed.body.clone()),
            Credential::Token(token) if self.settings.credential == CredentialKind::Slurm => {
                self.open_token_credential(token, release)
            }
            Credential::Token(_) => Err(CredentialError::UnexpectedToken),
        }
    }

    /// Signs an sbcast credential, packed for `release`, for node daemons that run as `reader`.
    ///
    /// # Errors
    /// Signing failed.
    pub async fn sign_sbcast(
        &self,
        body: SbcastBody,
        release: Release,
        reader: u32,
    ) -> Result<SbcastCredential, CredentialError> {
        let bytes = body.signed_bytes(release);
        let signature = match self.settings.credential {
            CredentialKind::None => FAKE_SIGNATURE.to_owned(),
            CredentialKind::Munge => self.munge.make(&bytes, UID_ANY, self.settings.ttl_s).await?,
            CredentialKind::Slurm => {
                return Ok(SbcastCredential::Token(self.sbcast_token(&body, reader)));
            }
        };
        Ok(SbcastCredential::Signed(Box::new(body), Signature(Some(signature))))
    }

    /// Verifies an sbcast credential packed for `release` and returns its body.
    ///
    /// # Errors
    /// The credential is invalid or of the wrong type.
    pub async fn open_sbcast(
        &self,
        credential: &SbcastCredential,
        release: Release,
    ) -> Result<SbcastBody, CredentialError> {
        match (self.settings.credential, credential) {
            (CredentialKind::None, SbcastCredential::Signed(body, _)) => Ok((**body).clone()),
            (CredentialKind::Munge, SbcastCredential::Signed(body, signature)) => {
                let seal = signature.0.as_deref().unwrap_or("");
                self.check_munge_seal(&body.signed_bytes(release), seal).await?;
                Ok((**body).clone())
            }
            (CredentialKind::Slurm, SbcastCredential::Token(token)) => {
                self.open_sbcast_token(token)
            }
            (kind, _) => Err(CredentialError::OtherType(kind.name())),
        }
    }

    /// Creates an sbcast token. The grant is stored in claims because sbcast reads them too.
    fn sbcast_token(&self, body: &SbcastBody, reader: u32) -> String {
        let step = body.step();
        let claim = serde_json::json!({
            "nodes": body.nodes,
            "job_id": step.job_id,
            "het_job_id": body.het_job_id,
            "step_id": step.step_id,
        });
        let owner = Identity { uid: body.id.uid, gid: body.id.gid };
        let grant = Grant {
            user: credential_user(&body.id),
            sbcast: Some(claim),
            ..self.grant(Context::Sbcast, owner, reader, &[])
        };
        self.tokens().create(&grant, self.env.clock().wall())
    }

    fn open_sbcast_token(&self, token: &str) -> Result<SbcastBody, CredentialError> {
        let (reader, now) = (self.settings.own.uid, self.env.clock().wall());
        let opened = self.tokens().verify(token, &[Context::Sbcast], reader, now)?;
        let claim = opened.sbcast.ok_or(CredentialError::NoSbcastClaim)?;
        let number = |name: &str| {
            let number = claim.get(name).and_then(Value::as_u64);
            let number = number.and_then(|number| u32::try_from(number).ok());
            number.ok_or_else(|| CredentialError::MissingClaim(name.to_owned()))
        };
        let (uid, gid) = (opened.uid, opened.gid);
        Ok(SbcastBody {
            step_id: StepId::step(number("job_id")?, number("step_id")?),
            id: records::Identity { uid, gid, ..Default::default() },
            // The token itself is still valid.
            expiration: UnixTime((now + LIFESPAN_DEFAULT).secs()),
            nodes: claim.get("nodes").and_then(Value::as_str).map(str::to_owned),
            ..SbcastBody::default()
        })
    }

    /// Whether this daemon runs a SACK server.
    pub const fn serves_tokens(&self) -> bool {
        self.slurm.is_some() && !self.settings.sack_disabled
    }

    /// Issues a token for the peer of a Unix socket.
    pub async fn token_for(&self, who: PeerCredential, reader: u32, payload: &[u8]) -> String {
        let identity = Identity { uid: who.uid, gid: who.gid };
        let user = match self.settings.use_client_ids {
            true => self.describe(who.uid).await,
            false => None,
        };
        self.token(Context::Sack, identity, reader, payload, user)
    }

    /// Verifies a token on behalf of the peer of a Unix socket, who must be allowed to read it.
    pub fn vouches(&self, token: &str, who: PeerCredential) -> Result<(), TokenError> {
        let now = self.env.clock().wall();
        self.tokens().verify(token, &MESSAGES, who.uid, now).map(|_| ())
    }

    /// Issues an auth/jwt token; `None` without a key or for an invalid lifespan.
    pub fn issue_jwt(&self, user_name: &str, lifespan_s: u32) -> Option<String> {
        self.jwt.as_ref()?.issue(user_name, self.env.clock().wall(), lifespan_s)
    }

    /// The key of the dashboard's session tokens. It is derived from that of auth/jwt, so RPCs refuse them.
    pub(crate) fn session_keys(&self) -> Option<JwtKeys> {
        let key = self.jwt.as_ref()?.shared.as_ref()?;
        let derived =
            Sha256::new().chain_update("dashboard session\0").chain_update(key).finalize();
        Some(JwtKeys { shared: Some(derived.to_vec()), ..JwtKeys::default() })
    }

    /// Looks up a user whom the caller has authenticated.
    pub(crate) async fn named_user(&self, name: &str) -> Result<Verified, Unverified> {
        Ok(verified(Kind::Jwt, self.user(name).await?))
    }

    /// Whether `other` has the same keys.
    pub fn has_keys_of(&self, other: &Self) -> bool {
        self.jwt == other.jwt && self.slurm == other.slurm
    }

    /// The authentication settings.
    pub const fn settings(&self) -> &AuthSettings {
        &self.settings
    }

    /// Root, or SlurmUser.
    pub const fn is_slurm_user(&self, uid: u32) -> bool {
        uid == 0 || uid == self.settings.slurm_uid
    }

    fn tokens(&self) -> &SlurmTokens {
        self.slurm.as_ref().expect("keys were loaded for the kinds that need them")
    }

    fn token(
        &self,
        context: Context,
        who: Identity,
        reader: u32,
        payload: &[u8],
        user: Option<Value>,
    ) -> String {
        let grant = Grant { user, ..self.grant(context, who, reader, payload) };
        self.tokens().create(&grant, self.env.clock().wall())
    }

    fn grant<'a>(
        &self,
        context: Context,
        who: Identity,
        reader: u32,
        payload: &'a [u8],
    ) -> Grant<'a> {
        let mut nonce = [0; 16];
        self.env.random(&mut nonce);
        let (uid, gid, nonce) = (who.uid, who.gid, Some(nonce));
        Grant { context, uid, gid, reader, payload, user: None, sbcast: None, nonce }
    }

    async fn verify_munge(&self, credential: Option<&str>) -> Result<Claim, Unverified> {
        let credential = credential.ok_or_else(|| Unverified::refused("empty credential"))?;
        // munged disconnects on a long request, which would count as its failure and be retried.
        if credential.len() > MUNGE_CREDENTIAL_MAX {
            return Err(Unverified::refused("the credential is too long"));
        }
        let opened = self.munge.open(credential).await?;
        let key = Some(request_key(credential));
        let identity = Identity { uid: opened.uid, gid: opened.gid };
        let sender = Verified { key, replayed: opened.replayed, ..verified(Kind::Munge, identity) };
        Ok(Claim { sender, payload: Some(opened.payload) })
    }

    fn verify_slurm(&self, token: Option<&str>) -> Result<Claim, Unverified> {
        let text = token.ok_or_else(|| Unverified::refused("empty token"))?;
        let now = self.env.clock().wall();
        let token = self.tokens().verify(text, &MESSAGES, self.settings.own.uid, now)?;
        // Only FLURM's tokens have a nonce. Slurm's are equal for identical messages within a
        // second.
        let key = token.unique.then(|| request_key(text));
        let user = token.user.filter(|_| self.settings.use_client_ids);
        let identity = Identity { uid: token.uid, gid: token.gid };
        let sender = Verified { key, user, ..verified(Kind::Slurm, identity) };
        Ok(Claim { sender, payload: Some(token.payload) })
    }

    /// Verifies a JWT against `keys`. Only root and SlurmUser may name another user.
    pub(crate) async fn verify_jwt_with(
        &self,
        keys: &JwtKeys,
        token: &str,
        username: Option<&str>,
    ) -> Result<Verified, Unverified> {
        let bearer = keys.verify(token, self.env.clock().wall())?;
        let holder = self.user(&bearer.user_name).await?;
        let user = match username.filter(|name| *name != bearer.user_name) {
            None => holder,
            Some(other) if self.is_slurm_user(holder.uid) => self.user(other).await?,
            Some(other) => {
                let text = format!("{} may not act as {other}", bearer.user_name);
                return Err(Unverified::refused(text));
            }
        };
        Ok(verified(Kind::Jwt, user))
    }

    async fn check_munge_seal(&self, bytes: &[u8], seal: &str) -> Result<(), CredentialError> {
        let opened = self.munge.open(seal).await?;
        self.check_sealed(opened.uid, &opened.payload, bytes)
    }

    fn check_sealed(&self, uid: u32, sealed: &[u8], bytes: &[u8]) -> Result<(), CredentialError> {
        if !self.is_slurm_user(uid) {
            return Err(CredentialError::UntrustedSigner(uid));
        }
        if sealed != bytes {
            return Err(CredentialError::SignatureMismatch);
        }
        Ok(())
    }

    fn open_token_credential(
        &self,
        token: &str,
        release: Release,
    ) -> Result<CredentialBody, CredentialError> {
        let (reader, now) = (self.settings.own.uid, self.env.clock().wall());
        let opened = self.tokens().verify(token, &[Context::Launch], reader, now)?;
        let mut r = Reader::new(release, &opened.payload);
        let body = CredentialBody::decode(&mut r)?;
        if !r.rest().is_empty() {
            return Err(CredentialError::TrailingBytes);
        }
        if (body.id.uid, body.id.gid) != (opened.uid, opened.gid) {
            return Err(CredentialError::UserMismatch);
        }
        Ok(body)
    }

    async fn user(&self, name: &str) -> Result<Identity, Unverified> {
        match self.users.current_ids(name).await {
            Ok(Some((uid, gid))) => Ok(Identity { uid, gid }),
            Ok(None) => Err(Unverified::refused(format!("no user {name}"))),
            Err(error) => {
                Err(Unverified::unavailable(format!("could not look up user {name}: {error}")))
            }
        }
    }

    /// A user's name and groups as a claim; `None` for a user that this machine does not know.
    async fn describe(&self, uid: u32) -> Option<Value> {
        let user = match self.users.user_by_id(uid).await {
            Ok(user) => user?,
            Err(error) => {
                tracing::warn!("could not look up uid {uid}: {error}");
                return None;
            }
        };
        let mut names = Vec::with_capacity(user.groups.len());
        for gid in &user.groups {
            if let Ok(Some(name)) = self.users.group_name(*gid).await {
                names.push((*gid, name));
            }
        }
        Some(user_claim(&user, &names))
    }
}

fn verified(kind: Kind, identity: Identity) -> Verified {
    Verified { identity, key: None, replayed: false, user: None, kind }
}

/// Requires a body hash, which all releases since 22.05 send: `block_null_hash` and
/// `block_zero_hash` are always on.
fn check_coverage(payload: &[u8], msg_type: u16, body: &[u8]) -> Result<(), Unverified> {
    match check_hash(payload, body, msg_type) {
        Ok(Coverage::Body) => Ok(()),
        Ok(Coverage::TypeOnly | Coverage::Nothing) => {
            Err(Unverified::unfit("the credential does not cover the message"))
        }
        Err(_) => Err(Unverified::unfit("the credential covers another message")),
    }
}

/// Builds the `id` claim from a job credential's identity.
fn credential_user(id: &records::Identity) -> Option<Value> {
    let name = id.pw_name.as_deref()?;
    Some(serde_json::json!({
        "name": name,
        "gecos": id.pw_gecos.as_deref().unwrap_or(""),
        "dir": id.pw_dir.as_deref().unwrap_or(""),
        "shell": id.pw_shell.as_deref().unwrap_or(""),
        "gids": id.gids,
    }))
}

/// Derives the deduplication key from a unique credential.
fn request_key(credential: &str) -> RequestKey {
    let digest = Sha256::digest(credential.as_bytes());
    let mut key = [0; 16];
    key.copy_from_slice(&digest[..16]);
    RequestKey(key)
}
