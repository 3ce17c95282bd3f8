//! The log of changes made with sacctmgr.

use flurm_store::{StoreError, Tx};
use flurm_wire::dbd::{self as wire, TransactionCond};
use flurm_wire::{Errno, List, UnixTime, names};

use super::{Found, Scope, is_hidden, non_empty};
use crate::history::period::{or_open, seconds};
use crate::history::rows::{Counter, Range, Record, Transaction};
use crate::history::terms::{Names, Numbers, items};
use crate::{Catalog, Context, Refusal, private};

/// Size limit of a listing, which is built in memory. Users add to the log by modifying their jobs.
const LISTING_BYTES_MAX: usize = if cfg!(test) { 1 << 20 } else { 256 << 20 };
/// The same for a user who is no operator.
const USER_LISTING_BYTES_MAX: usize = 32 << 20;
/// Rows per read. One can have hundreds of KiB.
const PAGE_ROWS: usize = 128;

impl From<wire::Transaction> for Transaction {
    fn from(one: wire::Transaction) -> Self {
        Self {
            id: one.id,
            time_made: seconds(one.timestamp),
            action: one.action,
            actor: one.actor_name.unwrap_or_default(),
            target: one.where_query.unwrap_or_default(),
            info: one.set_info.unwrap_or_default(),
            clusters: one.clusters.unwrap_or_default(),
            accounts: one.accts.unwrap_or_default(),
            users: one.users.unwrap_or_default(),
        }
    }
}

/// Appends to the log, with consecutive IDs.
pub fn log_transactions(
    tx: &mut dyn Tx,
    transactions: Vec<wire::Transaction>,
) -> Result<(), StoreError> {
    if transactions.is_empty() {
        return Ok(());
    }
    let name = Transaction::TABLE.name;
    let counted = Counter::get(tx, &[name.into()])?.map_or(0, |counter| counter.last_id);
    // An archive from another store may have brought higher IDs.
    let last = Range::of(Transaction::TABLE, Vec::new()).last::<Transaction>(tx)?;
    let mut id = counted.max(last.map_or(0, |last| last.id));
    for one in transactions {
        id = id.wrapping_add(1);
        Transaction { id, ..Transaction::from(one) }.put(tx)?;
    }
    Counter { name: name.into(), last_id: id }.put(tx)
}

/// Returns whether `PrivateData` lets the caller see an entry. Its texts name users and accounts and
/// quote the comments of jobs, so it is shown whole or not at all.
fn visibility(cx: &Context, catalog: &Catalog) -> impl Fn(&Transaction) -> bool {
    let hides_jobs = is_hidden(cx, catalog, private::JOBS);
    let hides_names = is_hidden(cx, catalog, private::USERS | private::ACCOUNTS);
    let coordinates = hides_names && !cx.settings.disable_coordinators;
    let coordinated = coordinates.then(|| catalog.coordinated_accounts(cx.caller));
    move |row| {
        let is_coordinated = |name| coordinated.as_ref().is_some_and(|all| all.contains(name));
        let is_private = hides_names || hides_jobs && row.action == names::DBD_MODIFY_JOB;
        !is_private || row.actor == cx.caller.name || row.accounts.split(',').all(is_coordinated)
    }
}

pub(super) fn transactions(scope: Scope, cond: &TransactionCond) -> Found<wire::Transaction> {
    let Scope { cx, catalog, tx } = scope;
    let (ids, actions) = (Numbers::new(&cond.id_list), Numbers::new(&cond.action_list));
    let (actors, clusters) = (Names::new(&cond.actor_list), Names::new(&cond.cluster_list));
    let (accounts, users) = (Names::new(&cond.acct_list), Names::new(&cond.user_list));
    let lists = |names: &Names, list: &str| list.split(',').any(|name| names.accepts(name));
    let has_part = |parts: &List<String>, text: &str| {
        items(parts).is_empty() || {
            let text = text.to_lowercase();
            items(parts).iter().any(|part| text.contains(&part.to_lowercase()))
        }
    };
    let is_visible = visibility(cx, catalog);
    let bytes_max =
        if catalog.is_operator(cx.caller) { usize::MAX } else { USER_LISTING_BYTES_MAX };
    let accepts = |row: &Transaction| {
        is_visible(row)
            && ids.accepts(row.id)
            && actions.accepts(row.action.into())
            && actors.accepts(&row.actor)
            && lists(&clusters, &row.clusters)
            && lists(&accounts, &row.accounts)
            && lists(&users, &row.users)
            && has_part(&cond.info_list, &row.info)
            && has_part(&cond.name_list, &row.target)
    };
    let range = Range::indexed(Transaction::TABLE, "by_time", Vec::new());
    let mut range = range.between(seconds(cond.time_start), or_open(seconds(cond.time_end)));
    let detail = |names: String| non_empty(names).filter(|_| cond.with_assoc_info != 0);
    let record = |row: Transaction| wire::Transaction {
        accts: detail(row.accounts),
        action: row.action,
        actor_name: Some(row.actor),
        clusters: Some(row.clusters),
        id: row.id,
        set_info: non_empty(row.info),
        timestamp: UnixTime(row.time_made),
        users: detail(row.users),
        where_query: Some(row.target),
    };
    let (mut found, mut bytes) = (Vec::new(), 0);
    while !range.is_done() {
        for row in range.rows(tx, PAGE_ROWS)? {
            let Some(row) = Some(Transaction::from_row(row)?).filter(accepts) else { continue };
            let texts = [&row.info, &row.target, &row.accounts, &row.users];
            bytes += size_of::<Transaction>() + texts.map(String::len).iter().sum::<usize>();
            found.push(record(row));
        }
        if bytes > bytes_max.min(LISTING_BYTES_MAX) {
            let text = "too many transactions match; narrow the query with Start and End";
            return Err(Refusal::new(Errno::ESLURM_RESULT_TOO_LARGE, text));
        }
    }
    Ok(found)
}
