//! Signs viewers in without a token that could do anything else: by a link, or through the site's proxy.
//!
//! Only the controller that has issued a link knows it, and the others ask that one. So a link works once
//! and needs no quorum, and it is lost if that controller stops.
//!
//! A session carries the number of its user's sign-outs, which is replicated. Another one ends it.

use std::collections::{BTreeMap, VecDeque};

use flurm_base::Span;
use flurm_base::sync::Mutex;
use flurm_ctld::TokenPolicy;
use flurm_model::{AccessChange, CLUSTER_VERSION_ACCESS, ClusterAct, Operation};
use flurm_query::inspect::{ErrorKind, QueryError};
use flurm_rt::{AsyncRuntime, Clock, Env};
use http::StatusCode;
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::admin::user::SignInLink;
use crate::auth::Verified;
use crate::controller::http::{refusal, unauthorized};
use crate::controller::peer_query::{self, Answer, PeerQuery};
use crate::controller::quorum;
use crate::controller::state::Controller;
use crate::http::{Request, Response};

const LINK_LIFESPAN: Span = Span::secs(120);
const SESSION_LIFESPAN_S: u32 = 8 * 3_600;
/// Most unused links of one user. Another replaces the oldest.
const USER_LINKS_MAX: usize = 8;
/// The claim of a session with its user's sign-outs.
const SIGN_OUTS: &str = "sign_outs";
/// How long a controller may take to apply the latest sign-out.
const CATCH_UP_MAX: Span = Span::secs(5);
const USER_HEADER: &str = "x-flurm-user";
const SECRET_HEADER: &str = "x-flurm-proxy-secret";

/// A secret's SHA-256, which can be compared without revealing how much of a guess was right.
pub(crate) type SecretDigest = [u8; 32];

/// The unused links by UID, with the monotonic times of their expiry.
#[derive(Default)]
pub(crate) struct Links(Mutex<BTreeMap<u32, VecDeque<(SecretDigest, Span)>>>);

impl Links {
    fn add(&self, uid: u32, secret: SecretDigest, now: Span) {
        let mut users = self.0.lock();
        users.retain(|_, links| links.back().is_some_and(|(_, expiry)| now < *expiry));
        let links = users.entry(uid).or_default();
        links.push_back((secret, now + LINK_LIFESPAN));
        links.drain(..links.len().saturating_sub(USER_LINKS_MAX));
    }

    /// Removes a link, and returns whether it was valid.
    pub(crate) fn redeem(&self, uid: u32, secret: &SecretDigest, now: Span) -> bool {
        let mut users = self.0.lock();
        let link = users
            .get_mut(&uid)
            .and_then(|links| links.remove(links.iter().position(|(known, _)| known == secret)?));
        link.is_some_and(|(_, expiry)| now < expiry)
    }
}

/// The seconds that a session of `uid` may last; `None` if the user may create no token.
fn lifespan_s<E: Env>(controller: &Controller<E>, uid: u32) -> Option<u32> {
    let setup = controller.setup();
    let policy =
        TokenPolicy::new(&setup.conf().auth_alt_parameters, true, setup.auth().is_slurm_user(uid));
    Some(policy.ok()?.cap(SESSION_LIFESPAN_S))
}

/// Answers `flurm dashboard`.
pub(crate) fn issue_link<E: Env>(
    controller: &Controller<E>,
    uid: u32,
) -> Result<SignInLink, QueryError> {
    let files = controller.setup().files();
    let refuse = |text| Err(QueryError::new(ErrorKind::Invalid, text));
    if !files.flurm.dashboard || !crate::http::is_enabled(&files.conf) {
        return refuse(
            "the dashboard is off; Dashboard=yes in flurm.conf enables it, without disable_http",
        );
    }
    if controller.setup().auth().session_keys().is_none() {
        return refuse("sign-in links need AuthAltParameters=jwt_key= in slurm.conf");
    }
    if lifespan_s(controller, uid).is_none() {
        let text = "AuthAltParameters=disable_token_creation forbids sign-in links";
        return Err(QueryError::new(ErrorKind::Denied, text));
    }
    let mut random = [0; 16];
    controller.env().random(&mut random);
    let secret = format!("{:032x}", u128::from_ne_bytes(random));
    controller.local().links.add(
        uid,
        Sha256::digest(&secret).into(),
        controller.env().clock().monotonic(),
    );
    Ok(SignInLink {
        url: files.flurm.dashboard_url.clone(),
        fragment: format!("#login={}-{uid}-{secret}", controller.raft().status().id),
        lifespan_s: LINK_LIFESPAN.as_secs(),
    })
}

/// Exchanges the code of a link for a token that only the dashboard accepts.
pub(super) async fn redeem<E: Env>(controller: &Controller<E>, request: &Request) -> Response {
    let token = async {
        let (issuer, rest) = request.token()?.split_once('-')?;
        let (uid, secret) = rest.split_once('-')?;
        let (issuer, uid) = (issuer.parse().ok()?, uid.parse().ok()?);
        let query = PeerQuery::RedeemLink(uid, Sha256::digest(secret).into());
        peer_query::query_one(controller, issuer, &query)
            .await
            .filter(|it| *it == Answer::Redeemed(true))?;
        let user = controller.setup().users().current_user(uid).await.ok()??;
        let keys = controller.setup().auth().session_keys()?;
        let claims = json!({ SIGN_OUTS: controller.locked().cluster().sign_outs(uid) });
        let now = controller.env().clock().wall();
        keys.issue_with(claims, &user.name, now, lifespan_s(controller, uid)?)
    };
    match token.await {
        Some(token) => Response::json(StatusCode::OK, &json!({ "token": token })),
        None => {
            unauthorized("the link has been used or has expired; `flurm dashboard` prints another")
        }
    }
}

/// The viewer whom the proxy names, or who has a session token; `None` if the request has neither.
pub(crate) async fn viewer<E: Env>(
    controller: &Controller<E>,
    request: &Request,
) -> Result<Option<Verified>, Response> {
    let (auth, files) = (controller.setup().auth(), controller.setup().files());
    if let Some((expected, secret)) = files.proxy_secret.zip(request.header(SECRET_HEADER)) {
        if <[u8; 32]>::from(Sha256::digest(secret)) != expected {
            return Err(unauthorized("the proxy's secret is wrong"));
        }
        let name =
            request.header(USER_HEADER).ok_or_else(|| unauthorized("the proxy names no user"))?;
        let user = auth.named_user(name).await.map_err(refusal)?;
        // An identity provider may let anybody choose these names.
        if auth.is_slurm_user(user.identity.uid) {
            return Err(unauthorized("root and SlurmUser cannot sign in through the proxy"));
        }
        return Ok(Some(user));
    }
    session(controller, request).await
}

/// The user of the request's session token, if it has one.
async fn session<E: Env>(
    controller: &Controller<E>,
    request: &Request,
) -> Result<Option<Verified>, Response> {
    let (auth, now) = (controller.setup().auth(), controller.env().clock().wall());
    let session = request.token().and_then(|token| auth.session_keys()?.verify(token, now).ok());
    let Some(session) = session else { return Ok(None) };
    let user = auth.named_user(&session.user_name).await.map_err(refusal)?;
    let uid = user.identity.uid;
    let [issued, sign_outs] = ["iat", SIGN_OUTS].map(|it| session.claims.integer(it).unwrap_or(0));
    // The limits may have been lowered since.
    let is_expired =
        lifespan_s(controller, uid).is_none_or(|it| issued + i64::from(it) < now.secs());
    if is_expired || sign_outs.unsigned_abs() < controller.locked().cluster().sign_outs(uid) {
        return Err(unauthorized("the session has ended; `flurm dashboard` prints a link"));
    }
    Ok(Some(user))
}

/// Ends all sessions of the request's user. Each request uses up a session, and so a link.
pub(super) async fn sign_out<E: Env>(controller: &Controller<E>, request: &Request) -> Response {
    let uid = match session(controller, request).await {
        Ok(Some(user)) => user.identity.uid,
        Ok(None) => return unauthorized("the request has no session"),
        Err(refusal) => return refusal,
    };
    let ended = async {
        let _admitted = controller.queries().admission.admit(uid).ok()?;
        let leader = controller.raft().status().leader?.id;
        peer_query::query_one(controller, leader, &PeerQuery::SignOut(uid)).await?;
        let (index, mut watch) = (quorum::confirm(controller).await?, controller.raft().watch());
        let applied = Box::pin(watch.until(|status| status.applied >= Some(index)));
        E::Rt::timeout(CATCH_UP_MAX.duration(), applied).await.ok()?
    };
    let text = "the session could not be ended; that needs a quorum and a finalized upgrade\n";
    match ended.await {
        Some(_) => Response::json(StatusCode::OK, &json!({})),
        None => Response::text(StatusCode::SERVICE_UNAVAILABLE, text),
    }
}

/// Commits a sign-out, on the leader.
pub(crate) async fn commit_sign_out<E: Env>(controller: &Controller<E>, uid: u32) -> Option<()> {
    controller.locked().cluster().require_version(CLUSTER_VERSION_ACCESS, "signing out").ok()?;
    let (at, act) =
        (controller.env().clock().wall(), ClusterAct::Access(AccessChange::SignOut(uid)));
    controller.propose(&Operation::OfCluster { act }.at(at)).await.ok().map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_link_works_once_for_its_user_until_it_expires() {
        let (links, now) = (Links::default(), Span::secs(5));
        (0..=8).for_each(|number| links.add(1, [number; 32], now));
        let tries = [(2, 1, 0), (1, 0, 0), (1, 1, 119), (1, 1, 119), (1, 2, 120)];
        let results =
            tries.map(|(uid, number, age)| links.redeem(uid, &[number; 32], now + Span::secs(age)));
        assert_eq!(results, [false, false, true, false, false]);
    }
}
