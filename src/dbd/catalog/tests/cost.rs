//! Allowances, and the rules that only metered commits have.

use super::*;
use crate::cost::OpenTransactions;
use crate::write::{Messages, Operation, Write};
use crate::{Draft, history};

const OK: Errno = Errno::SLURM_SUCCESS;
const TOO_LARGE: Errno = Errno::ESLURM_RESULT_TOO_LARGE;

fn errno<T>(result: Result<T, Refusal>) -> Errno {
    match result {
        Ok(_) => OK,
        Err(Refusal::Request { errno, .. }) => errno,
        Err(error) => panic!("{error}"),
    }
}

fn numbered(prefix: &str, count: usize) -> String {
    Vec::from_iter((0..count).map(|number| format!("{prefix}{number}"))).join(",")
}

/// Subaccounts of `sci` that cost nearly this many MiB: a description has three copies.
fn costing(mib: usize, prefix: &str) -> M {
    let M::DbdAddAccountsCond(mut add) = add_accounts(&numbered(prefix, 16 * mib), "sci") else {
        panic!()
    };
    add.rec.description = Some("x".repeat(21_000));
    M::DbdAddAccountsCond(add)
}

impl Site {
    /// The caller is `ann`, who coordinates `sci`.
    fn coordinated() -> Self {
        let mut site = Self::with_rules(Rules::Original);
        site.ok(&add_coordinator("ann", "sci"));
        site.become_user("ann");
        site
    }

    fn commit_at(&mut self, hour: i64, request: M) -> Errno {
        let operation =
            Operation::MeteredCommit(Messages { release: Release::V26_05, list: vec![request] });
        let at = Time::from_secs(hour * 3_600);
        let write =
            Write { caller: self.caller.clone(), ..Write::of_daemon(CLUSTER, at, operation) };
        errno(self.write(|catalog, cx, store| write.apply(cx.settings, catalog, store)).unwrap())
    }

    fn draft(&mut self, draft: &mut Draft, request: &M) -> Errno {
        errno(self.write(|catalog, cx, store| draft.change(cx, catalog, store, request)).unwrap())
    }
}

#[test]
fn commits_use_up_an_allowance_and_time_renews_it() {
    let mut site = Site::coordinated();
    assert_eq!(site.commit_at(0, costing(10, "a")), OK);
    assert_eq!(site.draft(&mut Draft::default(), &costing(9, "b")), TOO_LARGE);
    assert_eq!([0, 1].map(|hour| site.commit_at(hour, costing(9, "b"))), [TOO_LARGE, OK]);
    assert_eq!(site.commit_at(1_000, costing(17, "c")), TOO_LARGE);
}

#[test]
fn open_transactions_count_until_they_end() {
    let (mut site, open) = (Site::coordinated(), OpenTransactions::default());
    let [mut first, mut second] = [(); 2].map(|()| Draft::default().among(&open));
    assert_eq!(site.draft(&mut first, &costing(9, "a")), OK);
    assert_eq!(site.draft(&mut second, &costing(9, "b")), TOO_LARGE);
    drop(first);
    assert_eq!(site.draft(&mut second, &costing(9, "b")), OK);
}

#[test]
fn a_spent_shared_allowance_leaves_small_changes_and_root() {
    let mut site = Site::coordinated();
    history::set_counter(&mut site.store, "allowance/shared", 63 << 20).unwrap();
    assert_eq!(["a", "b"].map(|name| site.commit_at(0, costing(1, name))), [TOO_LARGE; 2]);
    history::set_counter(&mut site.store, "allowance/shared", 64 << 20).unwrap();
    assert_eq!(site.commit_at(0, add_accounts("small", "sci")), OK);
    site.caller = Caller::daemon(CLUSTER);
    assert_eq!(site.commit_at(0, costing(1, "a")), OK);
}

#[test]
fn lineages_and_inherited_coordinators_are_charged() {
    let mut site = Site::coordinated();
    let users = |account: &str| add_users(&numbered("u", 600), account, Default::default(), 0);
    let deepest = (0..60).fold("sci".to_owned(), |above, level| {
        let name = format!("{level:x>250}");
        site.ok(&add_accounts(&name, &above));
        name
    });
    assert_eq!([&*deepest, "phys"].map(|it| site.commit_at(0, users(it))), [TOO_LARGE, OK]);
    assert_eq!(site.commit_at(0, modify("phys", "", parent(&deepest))), TOO_LARGE);
    assert_eq!(site.commit_at(0, add_accounts(&numbered("a", 600), "phys")), OK);
    assert_eq!(site.commit_at(0, add_coordinator(&numbered("u", 600), "phys")), TOO_LARGE);
}

#[test]
fn a_coordinator_can_add_again_only_accounts_that_were_theirs() {
    let mut site = Site::coordinated();
    site.caller = Caller::daemon(CLUSTER);
    for (account, above) in [("theirs", "art"), ("below", "theirs"), ("own", "phys")] {
        site.ok(&add_accounts(account, above));
    }
    let doomed =
        wire::AccountCond { assoc_cond: Some(cond("theirs,own", "")), ..Default::default() };
    site.ok(&M::DbdRemoveAccounts(Box::new(doomed)));
    site.become_user("ann");
    let denied = Errno::ESLURM_ACCESS_DENIED;
    let results =
        ["THEIRS", "below", "own"].map(|name| site.commit_at(0, add_accounts(name, "sci")));
    assert_eq!(results, [denied, denied, OK]);
    // A commit that an earlier release has accepted keeps its effect.
    site.ok(&add_accounts("theirs", "sci"));
}

/// Stores of different releases must agree on this number.
#[test]
fn prices_do_not_change() {
    let mut site = Site::coordinated();
    for request in [
        costing(1, "a"),
        add_users("dan", "a1", max_jobs(3), 0),
        modify("a1", "", parent("a2")),
        remove_user("dan"),
    ] {
        assert_eq!(site.commit_at(0, request), OK);
    }
    assert_eq!(history::counter(&mut site.store, "allowance/1000"), Ok(1_112_255));
}
