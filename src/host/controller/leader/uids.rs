//! Keeps the replicated uids of users with associations up to date.
//!
//! A reconfiguration waits only briefly for the name service, and keeps the previous uid of a user
//! whose lookup does not succeed in time. The leader repeats lookups in the background.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use flurm_base::Span;
use flurm_model::{Accounting, Operation};
use flurm_rt::{AsyncRuntime, Clock, Env};

use crate::controller::fan_out::fan_out;
use crate::controller::state::Controller;

/// Number of concurrent lookups; leaves room for those of requests.
const FANOUT_MAX: usize = 8;
/// How long a reconfiguration waits for all lookups.
const CONFIGURE_MAX: Duration = Duration::from_secs(2);
/// First and maximum interval between background lookups of the same user.
const RETRY: (Span, Span) = (Span::secs(1), Span::secs(60));

fn names(accounting: &Accounting) -> BTreeSet<String> {
    flurm_ctld::accounting::policy::user_names(&accounting.associations)
}

/// The users without a uid.
fn missing(accounting: &Accounting) -> BTreeSet<String> {
    let mut names = names(accounting);
    names.retain(|name| !accounting.uids.contains_key(name));
    names
}

/// Returns the uids of those new users whose lookup succeeds soon.
pub(crate) async fn find<E: Env>(
    controller: &Controller<E>,
    names: BTreeSet<String>,
) -> BTreeMap<String, u32> {
    let found = look_up(controller, names, Some(CONFIGURE_MAX)).await;
    found.into_iter().filter_map(|(name, uid)| Some((name, uid?))).collect()
}

/// Looks up users. A name is absent from the result if its lookup failed or `limit` ran out, and
/// maps to `None` if there is no such user.
async fn look_up<E: Env>(
    controller: &Controller<E>,
    names: BTreeSet<String>,
    limit: Option<Duration>,
) -> BTreeMap<String, Option<u32>> {
    let deadline = limit.map(|limit| (controller.env().clock().monotonic(), limit));
    let one = |name: String| {
        let controller = controller.clone();
        async move {
            let found = match deadline {
                None => uid_of(&controller, &name).await,
                Some((began, limit)) => {
                    let spent = controller.env().clock().monotonic() - began;
                    let left = limit.checked_sub(spent.duration())?;
                    E::Rt::timeout(left, uid_of(&controller, &name)).await.ok()?
                }
            };
            Some((name, found?))
        }
    };
    let found = fan_out::<E, _, _>(FANOUT_MAX, names.into_iter().collect(), one).await;
    found.into_iter().flatten().collect()
}

/// Looks up one user; `None` if the lookup is inconclusive. A stopped sssd denies that its users
/// exist, so one with a replicated uid loses it only to another user.
async fn uid_of<E: Env>(controller: &Controller<E>, name: &str) -> Option<Option<u32>> {
    let users = controller.setup().users();
    if let Some((uid, _)) = users.user_ids(name).await.ok()? {
        return Some(Some(uid));
    }
    let known = controller.locked().cluster().settings().accounting.uids.get(name).copied();
    let Some(uid) = known else { return Some(None) };
    let owner = users.user_by_id(uid).await.ok()??;
    (owner.name != name).then_some(None)
}

/// Fills in the uids of a new configuration. Users unknown on this host cannot submit.
pub(crate) async fn resolve<E: Env>(controller: &Controller<E>, accounting: &mut Accounting) {
    let names = names(accounting);
    let found = look_up(controller, names.clone(), Some(CONFIGURE_MAX)).await;
    if found.len() < names.len() {
        let count = names.len() - found.len();
        tracing::warn!("could not look up {count} users; keeping their uids and retrying");
    }
    let cluster = controller.cluster();
    let before = &cluster.settings().accounting.uids;
    for name in names {
        let uid = found.get(&name).copied().unwrap_or_else(|| before.get(&name).copied());
        if found.get(&name) == Some(&None) {
            tracing::warn!("associations.conf: unknown user {name}");
        }
        accounting.uids.extend(uid.map(|uid| (name, uid)));
    }
}

/// Looks up users in the background until `term` ends: those without a uid, and after a
/// reconfiguration all, because it may have kept old uids.
pub(crate) async fn run<E: Env>(controller: Controller<E>, term: u64) {
    let (mut seen, mut changes_seen) = {
        let replica = controller.locked();
        (replica.configured(), replica.associations_changed())
    };
    let mut pending = missing(&controller.cluster().settings().accounting);
    let (mut pause, mut due) = (RETRY.0, Span(0));
    while controller.leading() == Some(term) {
        let configured = controller.locked().configured();
        if std::mem::replace(&mut seen, configured) != configured {
            pending = names(&controller.cluster().settings().accounting);
            (pause, due) = (RETRY.0, Span(0));
        }
        let changes = controller.locked().associations_changed();
        if std::mem::replace(&mut changes_seen, changes) != changes {
            pending.extend(missing(&controller.cluster().settings().accounting));
            (pause, due) = (RETRY.0, Span(0));
        }
        if !pending.is_empty() && due <= controller.env().clock().monotonic() {
            retry(&controller, &mut pending).await;
            due = controller.env().clock().monotonic() + pause;
            pause = (pause + pause).min(RETRY.1);
        }
        E::Rt::sleep(RETRY.0.duration()).await;
    }
}

/// Commits the uids that can be found now, and removes their users from `pending`.
async fn retry<E: Env>(controller: &Controller<E>, pending: &mut BTreeSet<String>) {
    let found = look_up(controller, pending.clone(), None).await;
    let found: BTreeMap<String, u32> =
        found.into_iter().filter_map(|(name, uid)| Some((name, uid?))).collect();
    let mut uids = found.clone();
    {
        let replica = controller.locked();
        let known = &replica.cluster().settings().accounting.uids;
        uids.retain(|name, uid| known.get(name) != Some(&*uid));
    }
    if !uids.is_empty() {
        flurm_base::sometimes!("a user was found by a later lookup");
        let at = controller.env().clock().wall();
        if controller.propose(&Operation::UsersFound { uids }.at(at)).await.is_err() {
            return;
        }
    }
    pending.retain(|name| !found.contains_key(name));
}
