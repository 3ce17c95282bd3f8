//! The requests that `sacctmgr` sends for an edit.

use flurm_wire::DbdMessage as M;
use flurm_wire::dbd::{
    Account, AccountCond, AccountCoordinators, AddAssocCond, AssocCond, Association, Fini, Listing,
    Modify, Qos, QosCond, User, UserCond,
};
use flurm_wire::{INFINITE, Release};

use super::model::{Catalog, Edit, Key, Setting};
use crate::site::Role;
use crate::system::CLUSTER;

fn list(name: &str) -> Option<Vec<String>> {
    Some(vec![name.to_owned()])
}

fn listing<T>(record: T) -> Listing<T> {
    Listing { records: Some(vec![record]), return_code: 0 }
}

/// slurmdb.h, `slurmdb_admin_level_t`.
pub(super) fn admin_level(role: Role) -> u16 {
    role as u16 + 1
}

fn association((account, user): &Key) -> Option<AssocCond> {
    Some(AssocCond {
        acct_list: list(account),
        user_list: list(user),
        cluster_list: list(CLUSTER),
        ..Default::default()
    })
}

fn user(name: &str) -> UserCond {
    UserCond {
        assoc_cond: Some(AssocCond { user_list: list(name), ..Default::default() }),
        ..Default::default()
    }
}

fn qos(name: &str) -> Option<QosCond> {
    Some(QosCond { name_list: list(name), ..Default::default() })
}

fn with_setting(setting: Setting, value: Option<u32>) -> Association {
    let (mut record, number) = (Association::default(), value.unwrap_or(INFINITE));
    let cpus = Some(format!("1={}", value.map_or(u64::MAX, u64::from)));
    match setting {
        Setting::Fairshare => record.shares_raw = number,
        Setting::GrpJobs => record.grp_jobs = number,
        Setting::GrpSubmitJobs => record.grp_submit_jobs = number,
        Setting::GrpWall => record.grp_wall = number,
        Setting::GrpCpus => record.grp_tres = cpus,
        Setting::MaxJobs => record.max_jobs = number,
        Setting::MaxSubmitJobs => record.max_submit_jobs = number,
        Setting::MaxWall => record.max_wall_pj = number,
        Setting::MaxCpus => record.max_tres_pj = cpus,
        Setting::Priority => record.priority = number,
    }
    record
}

fn add_account(name: &str, parent: &str, release: Release) -> Vec<M> {
    let text = || Some(name.to_owned());
    let rec = Account { description: text(), organization: text(), ..Default::default() };
    let assoc = Association { parent_acct: Some(parent.into()), ..Default::default() };
    if release >= Release::V23_11 {
        let cond = AddAssocCond { acct_list: list(name), assoc, ..Default::default() };
        return vec![M::DbdAddAccountsCond(Box::new(Modify { cond, rec }))];
    }
    vec![
        M::DbdAddAccounts(listing(Account { name: text(), ..rec })),
        M::DbdAddAssocs(listing(Association {
            acct: text(),
            cluster: Some(CLUSTER.into()),
            ..assoc
        })),
    ]
}

fn add_member((account, user): &Key, is_new: bool, release: Release) -> Vec<M> {
    if release >= Release::V23_11 {
        let cond =
            AddAssocCond { acct_list: list(account), user_list: list(user), ..Default::default() };
        return vec![M::DbdAddUsersCond(Box::new(Modify { cond, rec: User::default() }))];
    }
    let (acct, name) = (Some(account.clone()), Some((*user).to_owned()));
    let assoc = Association {
        acct: acct.clone(),
        user: name.clone(),
        cluster: Some(CLUSTER.into()),
        ..Default::default()
    };
    if is_new {
        let assoc_list = Some(vec![assoc]);
        vec![M::DbdAddUsers(listing(User {
            name,
            default_acct: acct,
            assoc_list,
            ..Default::default()
        }))]
    } else {
        vec![M::DbdAddAssocs(listing(assoc))]
    }
}

/// One transaction, with its commit.
pub(super) fn of(edit: &Edit, catalog: &Catalog, release: Release) -> Vec<M> {
    let modify =
        |key: &Key, rec| M::DbdModifyAssocs(Box::new(Modify { cond: association(key), rec }));
    let coordinator = |(account, name): &Key| {
        Box::new(AccountCoordinators { acct_list: vec![account.clone()], cond: user(name) })
    };
    let with_priority = |priority: &u32| Qos { priority: *priority, ..Default::default() };
    let mut requests = match edit {
        Edit::AddAccount { name, parent } => add_account(name, parent, release),
        Edit::Move { name, parent } => vec![modify(
            &(name.clone(), ""),
            Association { parent_acct: Some(parent.clone()), ..Default::default() },
        )],
        Edit::RemoveAccount(name) => {
            let assoc_cond = Some(AssocCond { acct_list: list(name), ..Default::default() });
            vec![M::DbdRemoveAccounts(Box::new(AccountCond { assoc_cond, ..Default::default() }))]
        }
        Edit::AddMember(key) => add_member(key, !catalog.roles.contains_key(key.1), release),
        Edit::RemoveMember(key) => vec![M::DbdRemoveAssocs(Box::new(association(key)))],
        Edit::Set(key, setting, value) => vec![modify(key, with_setting(*setting, *value))],
        Edit::SetRole(name, role) => {
            let rec = User { admin_level: admin_level(*role), ..Default::default() };
            vec![M::DbdModifyUsers(Box::new(Modify { cond: user(name), rec }))]
        }
        Edit::AddCoordinator(key) => vec![M::DbdAddAccountCoords(coordinator(key))],
        Edit::RemoveCoordinator(key) => vec![M::DbdRemoveAccountCoords(coordinator(key))],
        Edit::AddQos(name, priority) => {
            let name = Some(name.clone());
            vec![M::DbdAddQos(listing(Qos {
                description: name.clone(),
                name,
                ..with_priority(priority)
            }))]
        }
        Edit::SetQos(name, priority) => vec![M::DbdModifyQos(Box::new(Modify {
            cond: qos(name),
            rec: with_priority(priority),
        }))],
        Edit::RemoveQos(name) => vec![M::DbdRemoveQos(Box::new(qos(name)))],
    };
    requests.push(M::DbdFini(Fini { close_conn: 0, commit: 1 }));
    requests
}
