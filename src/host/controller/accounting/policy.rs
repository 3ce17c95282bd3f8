//! Puts the storage's associations, QOS and privileges in force.

use std::sync::Arc;
use std::time::Duration;

use flurm_base::Span;
use flurm_ctld::accounting::{Tables, policy};
use flurm_model::{AssociationAct, AssociationSource, Operation, Reply, Storage};
use flurm_rt::{AsyncRuntime, Clock, Env};
use flurm_wire::Release;

use super::error::AccountingError;
use super::{applier, cluster_name, embedded, window};
use crate::controller::leader::uids;
use crate::controller::state::Controller;

/// Most log entries for one difference; enough for millions of associations.
pub(super) const PARTS_MAX: usize = 100;

/// How long requests wait for the storage's first associations, and how often they look.
const FIRST_WAIT_MAX: Span = Span::secs(5);
const FIRST_WAIT_PAUSE: Duration = Duration::from_millis(10);

/// Holds a request while the associations of a new storage are loaded, as slurmctld does by loading them
/// before it listens. Does not wait for storage that is down.
pub(crate) async fn await_first_associations<E: Env>(controller: &Controller<E>) {
    let is_loading = || {
        let are_missing = {
            let replica = controller.locked();
            let (cluster, accounting) =
                (replica.cluster(), &replica.cluster().settings().accounting);
            // The agent reads the tables of a new storage before it delivers anything there.
            let is_new = cluster.settings().recording.storage == Storage::External
                && window(cluster).trimmed == 0;
            accounting.source == AssociationSource::Storage
                && (is_new || accounting.associations.list.is_empty())
        };
        are_missing && !controller.accounting().lock().stopped_waiting
    };
    if !is_loading() {
        return;
    }
    let deadline = controller.env().clock().monotonic() + FIRST_WAIT_MAX;
    while is_loading() {
        E::Rt::sleep(FIRST_WAIT_PAUSE).await;
        if controller.env().clock().monotonic() > deadline {
            controller.accounting().lock().stopped_waiting = true;
        }
    }
}

/// Enforces the leader's own store once it has every entry. Cheap if the catalog is unchanged.
pub(super) async fn enforce_embedded<E: Env>(
    controller: &Controller<E>,
) -> Result<(), AccountingError> {
    let accounting = controller.accounting();
    let _serialized = accounting.policy.lock().await;
    let term = controller.leading().ok_or(AccountingError::NotLeader)?;
    let end = window(controller.locked().cluster()).end();
    let cluster = cluster_name(controller);
    let configured = controller.locked().configured();
    let enforced = accounting.lock().enforced;
    let store = embedded::caught_up(controller, end).await?;
    let view = store.view().await?;
    let read = view.read(move |catalog, tx| {
        let wanted = (catalog.version(), configured, term);
        let tables =
            (enforced != Some(wanted)).then(|| applier::tables(catalog, tx, &cluster, false));
        Ok((wanted, tables.transpose()?))
    });
    let (wanted, tables) = read.await?;
    drop(view);
    if let Some(tables) = tables {
        enforce(controller, term, tables, Release::NEWEST).await?;
        accounting.lock().enforced = Some(wanted);
    }
    Ok(())
}

/// Commits the difference between `tables`, which were read in `term`, and the replicated state.
pub(super) async fn enforce<E: Env>(
    controller: &Controller<E>,
    term: u64,
    tables: Tables,
    release: Release,
) -> Result<(), AccountingError> {
    let wanted = policy::associations(&tables, release);
    controller.accounting().lock().tables = Arc::new(tables);
    let mut users = policy::user_names(&wanted);
    {
        let replica = controller.locked();
        let accounting = &replica.cluster().settings().accounting;
        // The background lookups take care of users who were not found before.
        let known = policy::user_names(&accounting.associations);
        users.retain(|name| !accounting.uids.contains_key(name) && !known.contains(name));
    }
    let uids = uids::find(controller, users).await;
    // A large difference comes in parts, each of which fits a Raft entry.
    for part in 0..PARTS_MAX {
        if controller.leading() != Some(term) {
            return Err(AccountingError::LeadershipLost);
        }
        let act = policy::changes(controller.locked().cluster(), &wanted, &uids);
        let Some(act) = act else { return Ok(()) };
        if part == 0 {
            policy::unenforced(&wanted).iter().for_each(|text| tracing::warn!("{text}"));
        }
        commit(controller, act).await?;
    }
    Err(AccountingError::NotConverged)
}

pub(super) async fn commit<E: Env>(
    controller: &Controller<E>,
    act: AssociationAct,
) -> Result<(), AccountingError> {
    let command =
        Operation::OfAssociations { act: Box::new(act) }.at(controller.env().clock().wall());
    match controller.propose(&command).await {
        Ok(Reply::Refused(refusal)) => Err(AccountingError::PolicyRefused(refusal.text)),
        Ok(_) => Ok(()),
        Err(failure) => Err(failure.into()),
    }
}
