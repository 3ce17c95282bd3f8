//! The user database, shared by all machines.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;

use flurm_rt::{Ident, User};

/// uid and gid of SlurmUser in [`Users`].
pub(crate) const SLURM: (u32, u32) = (64030, 64030);

/// IDs of ordinary users and their groups.
const ORDINARY: std::ops::Range<u32> = 1000..60_000;

/// Users and groups.
#[derive(Clone, Debug)]
pub struct Users {
    by_id: BTreeMap<u32, User>,
    groups: BTreeMap<u32, String>,
}

impl Default for Users {
    fn default() -> Self {
        let mut users = Self { by_id: BTreeMap::new(), groups: BTreeMap::new() };
        users.add(0, "root");
        users.add(64030, "slurm");
        for (uid, name) in [(1001, "ada"), (1002, "bob"), (1003, "cleo"), (1004, "dan")] {
            users.add(uid, name);
        }
        users
    }
}

impl Users {
    /// Adds a user with a group of the same name and number.
    pub fn add(&mut self, uid: u32, name: &str) {
        let home = if uid == 0 { "/root".into() } else { PathBuf::from(format!("/home/{name}")) };
        let shell = PathBuf::from("/bin/sh");
        self.groups.insert(uid, name.to_owned());
        let (name, gecos) = (name.to_owned(), String::new());
        let user = User { uid, gid: uid, name, gecos, home, shell, groups: vec![uid] };
        self.by_id.insert(uid, user);
    }

    /// Deletes a user.
    pub fn remove(&mut self, uid: u32) {
        self.by_id.remove(&uid);
    }

    /// Adds a user to a group, which need not exist yet.
    pub fn join(&mut self, uid: u32, (gid, name): (u32, &str)) {
        self.groups.insert(gid, name.to_owned());
        self.by_id.entry(uid).and_modify(|user| user.groups.push(gid));
    }

    /// Ids of ordinary users.
    pub fn ordinary(&self) -> Vec<u32> {
        self.by_id.keys().copied().filter(|uid| ORDINARY.contains(uid)).collect()
    }

    /// One user.
    pub fn get(&self, uid: u32) -> Option<&User> {
        self.by_id.get(&uid)
    }
}

/// The user database as a component sees it.
#[derive(Clone, Debug)]
pub struct SimIdent;

/// Returns an entry with this ID. Ordinary users come from a directory, which may be slow or down;
/// root and SlurmUser are in the machine's own files.
async fn answer<T>(id: Option<u32>, entry: Option<T>) -> io::Result<Option<T>> {
    let is_local = id.is_some_and(|id| !ORDINARY.contains(&id));
    let Some(place) = super::current().filter(|_| !is_local) else { return Ok(entry) };
    let trouble = super::with(|w| w.machine(place.machine).troubles.sum());
    if trouble.users_slower > 0 {
        super::wait(trouble.users_slower).await;
    }
    if trouble.users_fail {
        return Err(io::Error::other("the directory does not answer"));
    }
    Ok(entry)
}

impl Ident for SimIdent {
    async fn user_by_id(&self, uid: u32) -> io::Result<Option<User>> {
        answer(Some(uid), super::with(|w| w.users.by_id.get(&uid).cloned())).await
    }

    async fn user_by_name(&self, name: &str) -> io::Result<Option<User>> {
        let user = super::with(|w| w.users.by_id.values().find(|user| user.name == name).cloned());
        answer(user.as_ref().map(|user| user.uid), user).await
    }

    async fn group_name(&self, gid: u32) -> io::Result<Option<String>> {
        answer(Some(gid), super::with(|w| w.users.groups.get(&gid).cloned())).await
    }

    async fn group_id(&self, name: &str) -> io::Result<Option<u32>> {
        let gid = super::with(|w| {
            let found = w.users.groups.iter().find(|(_, known)| *known == name);
            found.map(|(gid, _)| *gid)
        });
        answer(gid, gid).await
    }
}
