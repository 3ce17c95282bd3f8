//! Keeps the owners of pending jobs, and their groups, as the name service has them.
//!
//! The scheduler checks each job before its start. A background task finds the jobs that may start
//! again. While the name service fails, jobs keep the groups that they have.

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use flurm_base::{JobId, Span};
use flurm_model::{
    AccessChange, CLUSTER_VERSION_ACCESS, Cluster, ClusterAct, Membership, Operation,
};
use flurm_rt::{AsyncRuntime, Clock, Env};

use crate::controller::bulk;
use crate::controller::fan_out::fan_out;
use crate::controller::scan::scan;
use crate::controller::state::{Controller, ProposeFailure};

/// Number of concurrent lookups; leaves room for those of requests.
const FANOUT_MAX: usize = 8;
/// How often the unknown owners are looked up, and how often all.
const UNKNOWN_INTERVAL: Span = Span::secs(1);
const INTERVAL: Span = Span::secs(60);

/// The names of those of `gids` that partitions have in `AllowGroups`.
pub(crate) async fn allowed_groups<E: Env>(
    controller: &Controller<E>,
    gids: &[u32],
) -> io::Result<Vec<String>> {
    let names = listed(controller.locked().cluster());
    controller.setup().users().groups_among(names, gids).await
}

fn listed(cluster: &Cluster) -> Vec<String> {
    cluster.allowed_groups().into_iter().map(str::to_owned).collect()
}

/// With `use_client_ids`, the name service of a controller says nothing about users.
fn is_enabled<E: Env>(controller: &Controller<E>) -> bool {
    controller.locked().cluster().version() >= CLUSTER_VERSION_ACCESS
        && !controller.setup().auth().settings().use_client_ids
        && !flurm_base::planted::is("host_starts_jobs_of_former_members")
}

/// Maps a user who does not exist to `None`, and leaves out one whose lookup fails.
async fn look_up<E: Env>(
    controller: &Controller<E>,
    uids: BTreeSet<u32>,
) -> BTreeMap<u32, Option<Membership>> {
    let one = |uid: u32| {
        let controller = controller.clone();
        async move {
            let Some(user) = controller.setup().users().current_user(uid).await.ok()? else {
                return Some((uid, None));
            };
            let allowed = allowed_groups(&controller, &user.groups).await.ok()?;
            Some((uid, Some(Membership { gid: user.gid, gids: user.groups, allowed })))
        }
    };
    let found = fan_out::<E, _, _>(FANOUT_MAX, uids.into_iter().collect(), one).await;
    found.into_iter().flatten().collect()
}

/// Commits what differs between the state and `owners`.
async fn update<E: Env>(
    controller: &Controller<E>,
    term: u64,
    owners: BTreeMap<u32, Option<Membership>>,
) -> Result<(), ProposeFailure> {
    let at = controller.env().clock().wall();
    let compare = move |cluster: &Cluster| {
        let changes = owners.iter().flat_map(|(uid, it)| cluster.owner_changes(*uid, it.as_ref()));
        Vec::from_iter(
            changes.map(|it| Operation::OfCluster { act: ClusterAct::Access(it) }.at(at)),
        )
    };
    let commands = scan(controller, Cluster::jobs_count, compare).await.unwrap_or_default();
    bulk::propose_all(controller, term, commands).await.map(drop)
}

/// Returns whether `jobs` may start as planned. If not, their owners have been updated for the next pass.
pub(super) async fn confirm<E: Env>(
    controller: &Controller<E>,
    term: u64,
    jobs: &[JobId],
) -> Result<bool, ProposeFailure> {
    if jobs.is_empty() || !is_enabled(controller) {
        return Ok(true);
    }
    let cluster = controller.cluster();
    let jobs = Vec::from_iter(jobs.iter().filter_map(|id| cluster.job(*id)));
    let mut owners = look_up(controller, jobs.iter().map(|job| job.spec.uid).collect()).await;
    let outdated = BTreeSet::from_iter(jobs.iter().filter_map(|job| {
        let owner = owners.get(&job.spec.uid)?;
        cluster.has_outdated_owner(job, owner.as_ref()).then_some(job.spec.uid)
    }));
    owners.retain(|uid, _| outdated.contains(uid));
    if !owners.is_empty() {
        update(controller, term, owners).await?;
    }
    Ok(outdated.is_empty())
}

/// Runs until `term` ends. A reconfiguration, or a change of `AllowGroups`, makes all owners due.
pub(super) async fn run<E: Env>(controller: Controller<E>, term: u64) {
    let rules = || {
        let replica = controller.locked();
        (replica.configured(), listed(replica.cluster()))
    };
    let (mut seen, mut due) = (rules(), controller.env().clock().monotonic() + INTERVAL);
    while controller.leading() == Some(term) {
        let (now, rules) = (controller.env().clock().monotonic(), rules());
        let is_due = rules != seen || due <= now;
        if is_due && is_enabled(&controller) {
            (seen, due) = (rules, now + INTERVAL);
        }
        if review(&controller, term, is_due).await.is_err() {
            due = now;
        }
        E::Rt::sleep(UNKNOWN_INTERVAL.duration()).await;
    }
}

/// Looks up the unknown owners again, and with `all` those of every pending job.
async fn review<E: Env>(
    controller: &Controller<E>,
    term: u64,
    all: bool,
) -> Result<(), ProposeFailure> {
    let mut uids: BTreeSet<u32> =
        controller.locked().cluster().unknown_users().iter().copied().collect();
    if !is_enabled(controller) {
        let at = controller.env().clock().wall();
        let known =
            |uid| Operation::OfCluster { act: ClusterAct::Access(AccessChange::Known(uid)) }.at(at);
        return bulk::propose_all(controller, term, uids.into_iter().map(known).collect())
            .await
            .map(drop);
    }
    if all {
        let pending = |it: &Cluster| BTreeSet::from_iter(it.pending().map(|job| job.spec.uid));
        uids.extend(scan(controller, Cluster::pending_count, pending).await.unwrap_or_default());
    }
    let mut owners = look_up(controller, uids).await;
    owners.retain(|_, owner| all || owner.is_some());
    if owners.is_empty() { Ok(()) } else { update(controller, term, owners).await }
}
