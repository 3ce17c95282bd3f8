//! Tests of the catalog on a store in memory. `tests/real` compares it with slurmdbd.

mod cost;
mod federations;
mod hierarchy;
mod mirror;
mod revised;
mod rights;
mod storage;
mod updates;

use std::collections::BTreeSet;

use flurm_base::Time;
use flurm_store::Memory;
use flurm_wire::dbd::{self as wire, AddAssocCond, AssocCond, Modify, UserCond};
use flurm_wire::{DbdMessage as M, Errno, List, Release};

use crate::context::listing;
use crate::cost::Meter;
use crate::{Caller, Catalog, Context, Refusal, Rules, Settings};

const CLUSTER: &str = "alpha";

/// A catalog, its store, and the caller of the next request.
struct Site {
    catalog: Catalog,
    store: Memory,
    settings: Settings,
    caller: Caller,
    rules: Rules,
    now: Time,
}

fn names(list: &str) -> List<String> {
    (!list.is_empty()).then(|| list.split(',').map(str::to_owned).collect())
}

fn cond(accounts: &str, users: &str) -> AssocCond {
    AssocCond { acct_list: names(accounts), user_list: names(users), ..AssocCond::default() }
}

fn user_cond(users: &str) -> UserCond {
    UserCond { assoc_cond: Some(cond("", users)), ..UserCond::default() }
}

fn max_jobs(max_jobs: u32) -> wire::Association {
    wire::Association { max_jobs, ..wire::Association::default() }
}

fn qos_list(list: &str) -> wire::Association {
    wire::Association { qos_list: names(list), ..wire::Association::default() }
}

fn parent(name: &str) -> wire::Association {
    wire::Association { parent_acct: Some(name.into()), ..wire::Association::default() }
}

fn add_accounts(accounts: &str, above: &str) -> M {
    let cond = AddAssocCond {
        acct_list: names(accounts),
        assoc: parent(above),
        ..AddAssocCond::default()
    };
    M::DbdAddAccountsCond(Box::new(Modify { cond, rec: wire::Account::default() }))
}

fn add_users(users: &str, accounts: &str, assoc: wire::Association, admin_level: u16) -> M {
    let (user_list, acct_list) = (names(users), names(accounts));
    let cond = AddAssocCond { acct_list, user_list, assoc, ..AddAssocCond::default() };
    M::DbdAddUsersCond(Box::new(Modify {
        cond,
        rec: wire::User { admin_level, ..wire::User::default() },
    }))
}

fn add_qos(list: &str) -> M {
    let qos = |name: &str| wire::Qos { name: Some(name.into()), ..wire::Qos::default() };
    M::DbdAddQos(listing(list.split(',').map(qos).collect()))
}

fn add_coordinator(user: &str, account: &str) -> M {
    let request =
        wire::AccountCoordinators { acct_list: vec![account.into()], cond: user_cond(user) };
    M::DbdAddAccountCoords(Box::new(request))
}

fn modify(accounts: &str, users: &str, rec: wire::Association) -> M {
    M::DbdModifyAssocs(Box::new(Modify { cond: Some(cond(accounts, users)), rec }))
}

fn modify_user(user: &str, rec: wire::User) -> M {
    M::DbdModifyUsers(Box::new(Modify { cond: user_cond(user), rec }))
}

fn rename(old: &str, new: &str) -> M {
    modify_user(old, wire::User { name: Some(new.into()), ..wire::User::default() })
}

fn remove(accounts: &str, users: &str) -> M {
    M::DbdRemoveAssocs(Box::new(Some(cond(accounts, users))))
}

fn remove_user(user: &str) -> M {
    M::DbdRemoveUsers(Box::new(user_cond(user)))
}

impl Site {
    fn registered() -> Self {
        let mut store = Memory::default();
        let catalog = Catalog::load(&mut store).unwrap();
        let mut site = Self {
            catalog,
            store,
            settings: Settings::default(),
            caller: Caller::daemon(CLUSTER),
            rules: Rules::Corrected,
            now: Time::from_secs(1000),
        };
        let request = wire::RegisterController { port: 6817, dimensions: 1, ..Default::default() };
        site.write(|catalog, cx, _| catalog.register(cx, "c1", &request, false));
        site
    }

    /// The QOS `high` (2) and `low` (3), and the accounts `sci` with `phys` and `chem`, and `art`.
    /// `ann` is in `phys` and `chem`, `bob` in `phys`, and `cat` in `art`.
    fn new() -> Self {
        Self::with_rules(Rules::Corrected)
    }

    fn with_rules(rules: Rules) -> Self {
        let mut site = Self { rules, ..Self::registered() };
        site.ok(&add_qos("high,low"));
        site.ok(&add_accounts("sci,art", "root"));
        site.ok(&add_accounts("phys,chem", "sci"));
        for (user, accounts) in [("ann", "phys,chem"), ("bob", "phys"), ("cat", "art")] {
            site.ok(&add_users(user, accounts, wire::Association::default(), 0));
        }
        site
    }

    fn become_user(&mut self, name: &str) {
        self.caller =
            Caller { uid: 1000, name: name.into(), is_daemon: false, ..self.caller.clone() };
    }

    fn speak(&mut self, release: Release) {
        self.caller.version = release.version();
    }

    /// Changes the catalog and saves it.
    fn write<T>(&mut self, work: impl FnOnce(&mut Catalog, &Context<'_>, &mut Memory) -> T) -> T {
        let cx = Context { caller: &self.caller, settings: &self.settings, now: self.now };
        let before = self.catalog.clone();
        let result = work(&mut self.catalog, &cx, &mut self.store);
        self.catalog.save(&before, &mut self.store).unwrap();
        result
    }

    /// Returns the code that the client sees. A request that fails must change nothing.
    fn send(&mut self, request: &M) -> Errno {
        let (version, rules) = (self.catalog.version(), self.rules);
        let result = self.write(|catalog, cx, store| {
            catalog.change_metered(cx, store, request, &mut Meter::unlimited(), rules)
        });
        let errno = match result.unwrap() {
            Ok(changed) => match changed.reply {
                M::DbdGotList(list) => Errno(list.return_code),
                M::PersistRc(code) => Errno(code.rc),
                other => panic!("{other:?}"),
            },
            Err(Refusal::Request { errno, .. }) => errno,
            Err(error) => panic!("{error}"),
        };
        assert!(errno == Errno::SLURM_SUCCESS || self.catalog.version() == version);
        errno
    }

    #[track_caller]
    fn ok(&mut self, request: &M) {
        assert_eq!(self.send(request), Errno::SLURM_SUCCESS);
    }

    fn ask(&mut self, request: &M) -> Result<M, Refusal> {
        self.write(|catalog, cx, store| catalog.query(cx, store, &BTreeSet::new(), request))
            .unwrap()
    }

    fn associations(&mut self, cond: AssocCond) -> Vec<wire::Association> {
        let Ok(M::DbdGotAssocs(list)) = self.ask(&M::DbdGetAssocs(Box::new(Some(cond)))) else {
            panic!()
        };
        list.records.unwrap()
    }

    /// Returns the only association with these names; `user` is empty for the account's own.
    fn association(&mut self, account: &str, user: &str) -> wire::Association {
        let found = self
            .associations(AssocCond { user_list: Some(vec![user.into()]), ..cond(account, "") });
        assert_eq!(found.len(), 1, "associations of {user} in {account}");
        found[0].clone()
    }
}
