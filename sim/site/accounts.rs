//! Associations, QOS and roles, from a file in the format of `sacctmgr dump`.

use std::collections::BTreeMap;

use super::Options;
use crate::world::ident::SLURM;

/// The options that the model follows.
const FOLLOWED: &str = "QOS DefaultQOS DefaultAccount Fairshare Priority Preempt Coordinator \
    AdminLevel UsageFactor GrpJobs GrpTRES MaxJobs MaxSubmitJobs MaxTRESPerJob MaxTRESPerUser \
    MaxTRESPerAccount MaxJobsPerUser MaxJobsPerAccount MaxWallDurationPerJob Flags=DenyOnLimit";

/// Each role includes the lower ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Role {
    User,
    Operator,
    Administrator,
    SlurmUser,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Association {
    /// The user or the account.
    pub(crate) name: String,
    pub(crate) parent: String,
    pub(crate) is_user: bool,
    pub(crate) options: Options,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Accounts {
    pub(crate) associations: Vec<Association>,
    pub(crate) qos: BTreeMap<String, Options>,
    pub(crate) has_unknown_options: bool,
}

/// The only user with a supplementary group, and that group. `revoke_access` judges the time without it.
pub(crate) const MEMBER: (u32, &str) = (1900, "lab");

pub(crate) fn user_name(uid: u32) -> &'static str {
    match uid {
        0 => "root",
        1001 => "ada",
        1002 => "bob",
        1003 => "cleo",
        1004 => "dan",
        _ if uid == SLURM.0 => "slurm",
        _ => "",
    }
}

impl Accounts {
    pub(crate) fn parse(text: &str) -> Self {
        let (mut accounts, mut parent) = (Self::default(), String::new());
        for (kind, rest) in text.lines().filter_map(|line| line.split_once(" - ")) {
            let mut words = rest.split(':');
            let name = words.next().unwrap_or_default().trim_matches('\'').to_owned();
            let is_known = |word: &str| {
                FOLLOWED.split(' ').any(|it| it == word || Some(it) == word.split('=').next())
            };
            accounts.has_unknown_options |= !words.clone().all(is_known);
            let mut options = Options::default();
            options.extend(words);
            match kind {
                "QOS" => drop(accounts.qos.insert(name, options)),
                "Parent" => parent = name,
                _ => accounts.associations.push(Association {
                    name: if kind == "Cluster" { "root".into() } else { name },
                    parent: parent.clone(),
                    is_user: kind == "User",
                    options,
                }),
            }
        }
        accounts
    }

    fn of_user(&self, uid: u32) -> impl Iterator<Item = &Association> {
        self.associations.iter().filter(move |it| it.is_user && it.name == user_name(uid))
    }

    pub(crate) fn default_account(&self, uid: u32) -> &str {
        self.of_user(uid).next().map_or("", |it| it.options.text("DefaultAccount"))
    }

    /// The user's association in `account`, and its ancestors up to the root.
    pub(crate) fn chain(&self, uid: u32, account: &str) -> impl Iterator<Item = &Association> {
        let own = self.of_user(uid).find(|it| it.parent == account);
        std::iter::successors(own, |child| {
            self.associations.iter().find(|it| !it.is_user && it.name == child.parent)
        })
    }

    pub(crate) fn role(&self, uid: u32) -> Role {
        let is = |level| self.of_user(uid).any(|it| it.options.has("AdminLevel", level));
        if uid == 0 || uid == SLURM.0 {
            Role::SlurmUser
        } else if is("Administrator") {
            Role::Administrator
        } else if is("Operator") {
            Role::Operator
        } else {
            Role::User
        }
    }

    pub(crate) fn is_coordinator(&self, uid: u32) -> bool {
        self.of_user(uid).any(|it| !it.options.text("Coordinator").is_empty())
    }

    /// Whether `uid` is the owner, or supervises the job.
    pub(crate) fn manages(&self, uid: u32, owner: u32, account: &str) -> bool {
        uid == owner || self.supervises(uid, owner, account)
    }

    /// Whether `uid` is an operator, or a coordinator of the account or an ancestor.
    pub(crate) fn supervises(&self, uid: u32, owner: u32, account: &str) -> bool {
        let coordinates = |account: &Association| {
            self.of_user(uid).any(|it| it.options.has("Coordinator", &account.name))
        };
        self.role(uid) >= Role::Operator || self.chain(owner, account).any(coordinates)
    }
}
