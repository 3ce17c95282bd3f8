//! Queries of sacctmgr and sreport: events, instances, reservations, transactions and usage.

mod events;
mod reservations;
mod transactions;
mod usage;

use flurm_store::Tx;
use flurm_wire::dbd::DbdMessage;

pub use transactions::log_transactions;
pub use usage::{association_usage, cluster_usage, qos_usage, wckey_usage};

use super::Scope;
use crate::context::listing;
use crate::{Catalog, Context, Refusal};

type Found<T> = Result<Vec<T>, Refusal>;

/// Answers a query of history other than a listing of jobs; `None` for other requests.
pub fn query(
    cx: &Context,
    catalog: &Catalog,
    tx: &mut dyn Tx,
    request: &DbdMessage,
) -> Option<Result<DbdMessage, Refusal>> {
    use DbdMessage as M;
    let scope = Scope { cx, catalog, tx };
    Some(match request {
        M::DbdGetEvents(cond) => events::events(scope, cond).map(listing).map(M::DbdGotEvents),
        M::DbdGetInstances(cond) => {
            events::instances(scope, cond).map(listing).map(M::DbdGotInstances)
        }
        M::DbdGetResvs(cond) => {
            reservations::reservations(scope, cond).map(listing).map(M::DbdGotResvs)
        }
        M::DbdGetTxn(cond) => {
            transactions::transactions(scope, cond).map(listing).map(M::DbdGotTxn)
        }
        M::DbdGetAssocUsage(one) => usage::of_association(scope, one),
        M::DbdGetWckeyUsage(one) => usage::of_wckey(scope, one),
        M::DbdGetClusterUsage(one) => usage::of_cluster(scope, one),
        _ => return None,
    })
}

/// Returns whether `PrivateData` hides a kind of data from the caller.
fn is_hidden(cx: &Context, catalog: &Catalog, kind: u16) -> bool {
    cx.settings.private_data & kind != 0 && !catalog.is_operator(cx.caller)
}

fn non_empty(text: String) -> Option<String> {
    Some(text).filter(|text| !text.is_empty())
}
