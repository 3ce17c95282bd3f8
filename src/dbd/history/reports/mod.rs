//! Queries of sacctmgr and sreport: events, instances, reservations, transactions and usage.

mod events;
mod reservations;
mod transactions;
mod usage;

use flurm_store::Tx;
use flurm_wire::dbd::{DbdMessage, Listing};

pub use transactions::log_transactions;
pub use usage::{association_usage, cluster_usage, qos_usage, wckey_usage};

use crate::{Catalog, Context, Refusal};

/// Answers a query of history other than a listing of jobs; `None` for other requests.
pub fn query(
    cx: &Context,
    catalog: &Catalog,
    tx: &mut dyn Tx,
    request: &DbdMessage,
) -> Option<Result<DbdMessage, Refusal>> {
    use DbdMessage as M;
    Some(match request {
        M::DbdGetEvents(cond) => {
            events::events(cx, catalog, tx, cond).map(list).map(M::DbdGotEvents)
        }
        M::DbdGetInstances(cond) => {
            events::instances(cx, catalog, tx, cond).map(list).map(M::DbdGotInstances)
        }
        M::DbdGetResvs(cond) => {
            reservations::reservations(cx, catalog, tx, cond).map(list).map(M::DbdGotResvs)
        }
        M::DbdGetTxn(cond) => {
            transactions::transactions(cx, catalog, tx, cond).map(list).map(M::DbdGotTxn)
        }
        M::DbdGetAssocUsage(one) => usage::of_association(cx, catalog, tx, one),
        M::DbdGetWckeyUsage(one) => usage::of_wckey(cx, catalog, tx, one),
        M::DbdGetClusterUsage(one) => usage::of_cluster(cx, catalog, tx, one),
        _ => return None,
    })
}

fn list<T>(records: Vec<T>) -> Listing<T> {
    Listing { records: Some(records), return_code: 0 }
}

/// Returns whether `PrivateData` hides a kind of data from the caller.
fn is_hidden(cx: &Context, catalog: &Catalog, kind: u16) -> bool {
    cx.settings.private_data & kind != 0 && !catalog.is_operator(cx.caller)
}

fn non_empty(text: String) -> Option<String> {
    Some(text).filter(|text| !text.is_empty())
}
