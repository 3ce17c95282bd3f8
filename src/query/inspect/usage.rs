//! Usage by account: the jobs of the moment, and the fair-share values of sshare.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use flurm_conf::associations::USE_PARENT;
use flurm_model::{Job, JobBase, Multifactor, standings};

use super::filter::Filter;
use super::jobs;
use super::query::PAGE_MAX;
use super::reply::{AccountLoad, Share, Usage};
use super::scan::{entry, walk};
use super::session::{Session, Viewer};
use super::table::Table;

pub(super) fn usage(session: &Session<'_>) -> Usage {
    let mut loads = BTreeMap::<String, AccountLoad>::new();
    let unfinished = Filter::<Job>::any(false).within(|_, job| !job.base.is_terminal());
    walk(session, &unfinished, 2, &mut |_, job| {
        let load = entry(&mut loads, job.spec.account.as_deref().unwrap_or(""));
        let cpus = u64::from(jobs::cpus(job));
        if job.base == JobBase::Pending {
            load.pending_jobs += job.count();
            load.pending_cpus = load.pending_cpus.saturating_add(cpus * job.count());
        } else {
            load.running_jobs += 1;
            load.running_cpus += cpus;
            load.running_gpus = load.running_gpus.saturating_add(jobs::gpus(job));
        }
    });
    let mut accounts: Vec<_> =
        loads.into_iter().map(|(account, load)| AccountLoad { account, ..load }).collect();
    let accounts_total = accounts.len();
    accounts.sort_by_key(|load| Reverse((load.running_cpus, load.pending_cpus)));
    accounts.truncate(PAGE_MAX);
    let caller = session.caller.user.as_ref().map_or("", |(name, _)| name);
    let (shares, shares_total) = session.read(|viewer| shares(viewer, caller));
    Usage { accounts, accounts_total, shares, shares_total }
}

/// Returns the rows that fit into a reply, and the number of all that the caller may see.
fn shares(viewer: &Viewer<'_>, caller: &str) -> (Vec<Share>, usize) {
    let (cluster, fallback) = (viewer.cluster, Multifactor::default());
    let rules = cluster.settings().priority.as_ref().unwrap_or(&fallback);
    let (list, values) = (cluster.associations(), standings(cluster, rules, viewer.view.now));
    let is_visible = |at: &usize| viewer.visibility.usage(&list[*at].user, &list[*at].account);
    let visible = viewer.view.depth_first().into_iter().filter(is_visible);
    let mut shown: Vec<(usize, usize)> = visible.enumerate().collect();
    let total = shown.len();
    shown.sort_by_key(|(_, at)| (list[*at].user != caller, !list[*at].user.is_empty()));
    shown.truncate(PAGE_MAX);
    shown.sort_unstable();
    // JSON has no infinity and no NaN.
    let finite = |number: f64| if number.is_finite() { number } else { 0.0 };
    let row = |(_, at): (usize, usize)| {
        let (one, value) = (&list[at], &values[at]);
        let set = |text: &String| (!text.is_empty()).then(|| text.clone());
        let above = |at: &usize| cluster.association_above(*at);
        Share {
            account: one.account.clone(),
            user: set(&one.user),
            partition: set(&one.partition),
            depth: std::iter::successors(above(&at), above).count(),
            shares_raw: (at > 0 && one.shares != USE_PARENT).then_some(one.shares),
            shares_norm: finite(value.shares_norm),
            usage_raw: value.usage.raw_s() as u64,
            usage_effective: finite(value.usage_effective),
            fair_share: (!one.user.is_empty()).then(|| finite(value.factor)),
        }
    };
    (shown.into_iter().map(row).collect(), total)
}
