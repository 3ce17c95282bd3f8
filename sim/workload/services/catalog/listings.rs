//! Compares `sacctmgr show` and `sshare` with the model. The entities of `root` are left out.

use std::fmt::Debug;

use flurm_base::Rng;
use flurm_wire::dbd::{AssocCond, Association, QosCond, User, UserCond};
use flurm_wire::{DbdMessage, INFINITE, Message};

use super::model::{Catalog, Key, Setting};
use super::requests::admin_level;
use super::{USERS, require};
use crate::site::user_name;

/// The conditions of `sacctmgr show association`.
#[derive(Debug)]
pub(super) struct Filter {
    account: Option<String>,
    user: Option<&'static str>,
}

fn text(field: &Option<String>) -> &str {
    field.as_deref().unwrap_or_default()
}

fn same<T: Ord + Debug>(
    found: impl Iterator<Item = T>,
    expected: impl Iterator<Item = T>,
) -> Result<(), String> {
    let (mut found, mut expected): (Vec<T>, Vec<T>) = (found.collect(), expected.collect());
    found.sort();
    expected.sort();
    let equal = found.iter().zip(&expected).take_while(|(a, b)| a == b).count();
    require(found == expected, || {
        format!("{:?} is listed instead of {:?}", found.get(equal), expected.get(equal))
    })
}

/// In the order of [`Setting::ALL`].
fn settings(it: &Association) -> [Option<u32>; 10] {
    let cpus = |list| {
        text(list).split(',').find_map(|it| it.strip_prefix("1=")?.parse().ok()).unwrap_or(INFINITE)
    };
    [
        it.shares_raw,
        it.grp_jobs,
        it.grp_submit_jobs,
        it.grp_wall,
        cpus(&it.grp_tres),
        it.max_jobs,
        it.max_submit_jobs,
        it.max_wall_pj,
        cpus(&it.max_tres_pj),
        it.priority,
    ]
    .map(|value| (value != INFINITE).then_some(value))
}

fn user(it: &User) -> (&str, u16, &str, Vec<&str>) {
    let mut accounts: Vec<&str> =
        it.coord_accts.iter().flatten().map(|it| text(&it.name)).collect();
    accounts.sort_unstable();
    (text(&it.name), it.admin_level, text(&it.default_acct), accounts)
}

impl Filter {
    pub(super) fn draw(rng: &mut Rng, catalog: &Catalog) -> Self {
        Self {
            account: catalog.parents.keys().nth(rng.index(0..4 * catalog.parents.len())).cloned(),
            user: USERS.get(rng.index(0..4 * USERS.len())).copied().map(user_name),
        }
    }

    pub(super) fn queries(&self) -> [DbdMessage; 4] {
        let cond = AssocCond {
            acct_list: self.account.clone().map(|it| vec![it]),
            user_list: self.user.map(|it| vec![it.into()]),
            ..Default::default()
        };
        let users = UserCond {
            with_coords: 1,
            with_assocs: 1,
            assoc_cond: Some(AssocCond::default()),
            ..Default::default()
        };
        [
            DbdMessage::DbdGetAssocs(Box::new(Some(cond))),
            DbdMessage::DbdGetUsers(Box::new(users)),
            DbdMessage::DbdGetAccounts(Box::default()),
            DbdMessage::DbdGetQos(Box::new(Some(QosCond::default()))),
        ]
    }

    fn selects(&self, (account, user): &Key) -> bool {
        self.account.as_ref().is_none_or(|it| it == account)
            && self.user.is_none_or(|it| it == *user)
    }

    pub(super) fn check(&self, catalog: &Catalog, reply: &DbdMessage) -> Result<(), String> {
        let accounts = || catalog.parents.keys();
        match reply {
            DbdMessage::DbdGotAssocs(all) => {
                let found = all.records.iter().flatten().map(|it| {
                    (text(&it.acct), text(&it.user), text(&it.parent_acct), settings(it))
                });
                let expected =
                    catalog.associations.keys().filter(|key| self.selects(key)).map(|key| {
                        let parent = if key.1.is_empty() { &catalog.parents[&key.0] } else { "" };
                        (&*key.0, key.1, parent, Setting::ALL.map(|it| catalog.value(key, it)))
                    });
                same(found.filter(|it| it.0 != "root"), expected)
            }
            DbdMessage::DbdGotUsers(all) => {
                let expected = catalog.roles.iter().map(|(name, role)| {
                    let coordinated = accounts().filter(|it| catalog.coordinates(name, it));
                    (
                        *name,
                        admin_level(*role),
                        super::HOME,
                        coordinated.map(String::as_str).collect(),
                    )
                });
                same(all.records.iter().flatten().map(user).filter(|it| it.0 != "root"), expected)
            }
            DbdMessage::DbdGotAccounts(all) => {
                let found = all.records.iter().flatten().map(|it| text(&it.name));
                same(found, accounts().map(String::as_str).chain(["root"]))
            }
            DbdMessage::DbdGotQos(all) => {
                let found = all.records.iter().flatten().map(|it| (text(&it.name), it.priority));
                same(
                    found,
                    catalog
                        .qos
                        .iter()
                        .map(|(name, priority)| (&**name, *priority))
                        .chain([("normal", 0)]),
                )
            }
            _ => Ok(()),
        }
    }
}

pub(super) fn shares_match(catalog: &Catalog, reply: &Message) -> bool {
    let Message::ResponseShareInfo(all) = reply else { return false };
    let rows = || all.associations.iter().flatten();
    let found = rows().map(|it| (text(&it.name), text(&it.parent), Some(it.shares_raw)));
    let expected = catalog.associations.keys().map(|key| {
        let (name, parent) =
            if key.1.is_empty() { (&*key.0, &catalog.parents[&key.0]) } else { (key.1, &key.0) };
        (name, &**parent, catalog.value(key, Setting::Fairshare))
    });
    rows().next().is_some() && same(found.filter(|it| it.0 != "root"), expected).is_ok()
}
