//! auth/slurm tokens, signed in this process with the key of a test cluster.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::SystemTime;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use flurm_tests::cluster::SLURM_KEY;
use flurm_wire::hash::{HashKind, hash_block};
use flurm_wire::records::{BatchJobLaunch, Credential, CredentialBody};
use flurm_wire::{AuthBlock, Header, Message, Reader, Release, StepId, Wire, frame};
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

pub(crate) const RELEASE: Release = Release::NEWEST;
/// Longer than any phase, because a submission is retried with the same token.
const LIFESPAN_S: i64 = 86_400;

/// A UID and a GID.
pub(crate) type Sender = (u32, u32);
pub(crate) const ROOT: Sender = (0, 0);

pub(crate) fn unix_time() -> i64 {
    let elapsed = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default();
    i64::try_from(elapsed.as_secs()).unwrap_or(i64::MAX)
}

/// Builds a request's frame. Its token is unique, so the controllers recognize a retransmission.
pub(crate) fn signed(message: &Message, sender: Sender) -> Vec<u8> {
    signed_by(RELEASE, message, sender)
}

/// Like [`signed`], as a client of `release` does.
pub(crate) fn signed_by(release: Release, message: &Message, (uid, gid): Sender) -> Vec<u8> {
    static NONCE: AtomicU64 = AtomicU64::new(0);
    let (msg_type, body) = (message.msg_type(), message.to_bytes(release));
    let payload = STANDARD.encode(hash_block(HashKind::K12, &body, msg_type));
    let (now, nonce) = (unix_time(), NONCE.fetch_add(1, Ordering::Relaxed));
    let (expiry, version, reader) = (now + LIFESPAN_S, release.version(), u32::MAX);
    let claims = format!(
        "{{\"iat\":{now},\"exp\":{expiry},\"ver\":{version},\"ruid\":{reader},\
         \"context\":\"auth\",\"uid\":{uid},\"gid\":{gid},\"host\":\"localhost\",\
         \"payload\":\"{payload}\",\"jti\":\"{nonce}\"}}"
    );
    let mut token = URL_SAFE_NO_PAD.encode(r#"{"alg":"HS256","typ":"JWT"}"#) + ".";
    URL_SAFE_NO_PAD.encode_string(claims, &mut token);
    let mut mac = Hmac::<Sha256>::new_from_slice(SLURM_KEY).expect("HMAC takes any key length");
    mac.update(token.as_bytes());
    token.push('.');
    URL_SAFE_NO_PAD.encode_string(mac.finalize().into_bytes(), &mut token);
    let auth = AuthBlock::Slurm { token: Some(token) };
    frame::build(Header::new(release, msg_type), Some(&auth), &body)
}

/// Reads the job and attempt IDs from a launch's credential, without verifying the signature.
pub(crate) fn step_of(launch: &BatchJobLaunch) -> Option<StepId> {
    let Credential::Token(token) = &launch.cred.credential else { return None };
    let claims = URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?).ok()?;
    let claims: serde_json::Value = serde_json::from_slice(&claims).ok()?;
    let payload = STANDARD.decode(claims.get("payload")?.as_str()?).ok()?;
    let mut reader = Reader::new(launch.cred.release.unwrap_or(RELEASE), &payload);
    Some(CredentialBody::decode(&mut reader).ok()?.step_id)
}
