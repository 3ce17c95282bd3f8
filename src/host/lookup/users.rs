//! Looks up users and groups. The last answer stays in use while the name service fails.

use std::io;

use flurm_rt::{Env, Ident, User};
use futures_util::future::join_all;

use crate::lookup::cache::Cache;
use crate::lookup::retained::{Reading, Retained, TTL};

/// A daemon's cached view of [`Ident`]. Clones share the cache.
///
/// Every method returns `Ok(None)` if there is no such entry, and an error if the name service
/// failed or timed out and has never answered for it.
#[derive(Clone)]
pub(crate) struct Users<E: Env> {
    env: E,
    current: Cache<u32, User>,
    current_ids: Cache<String, (u32, u32)>,
    by_id: Retained<u32, User>,
    ids: Retained<String, (u32, u32)>,
    group_names: Retained<u32, String>,
    group_ids: Retained<String, u32>,
}

impl<E: Env> Users<E> {
    pub(crate) fn new(env: E) -> Self {
        Self {
            env,
            current: Cache::new(TTL),
            current_ids: Cache::new(TTL),
            by_id: Retained::new("uid"),
            ids: Retained::new("user"),
            group_names: Retained::new("gid"),
            group_ids: Retained::new("group"),
        }
    }

    /// Looks up a user with all groups, to decide on access. A user or a membership that the name
    /// service denies is gone at once.
    pub(crate) async fn current_user(&self, uid: u32) -> io::Result<Option<User>> {
        let look_up = |env: E, uid| async move { env.ident().user_by_id(uid).await };
        self.current.get(&self.env, uid, look_up).await
    }

    /// Like [`Self::current_user`], for running jobs: what may be missing through an outage is kept.
    pub(crate) async fn user_by_id(&self, uid: u32) -> io::Result<Option<User>> {
        self.by_id.get(&self.env, uid, read_user).await
    }

    /// Like [`Self::current_user`], for the uid and primary gid of a name.
    pub(crate) async fn current_ids(&self, name: &str) -> io::Result<Option<(u32, u32)>> {
        let look_up = |env: E, name: String| async move { env.ident().user_ids(&name).await };
        self.current_ids.get(&self.env, name.to_owned(), look_up).await
    }

    /// Returns those of the groups `names` whose gid is among `gids`. Looking up each gid instead
    /// would make a directory fetch the members of all of a user's groups.
    pub(crate) async fn groups_among(
        &self,
        names: Vec<String>,
        gids: &[u32],
    ) -> io::Result<Vec<String>> {
        let names = if gids.is_empty() { Vec::new() } else { names };
        let found = join_all(Vec::from_iter(names.iter().map(|name| self.group_id(name)))).await;
        let mut own = Vec::new();
        for (name, gid) in names.into_iter().zip(found) {
            let gid = gid.map_err(|it| io::Error::new(it.kind(), format!("group {name}: {it}")))?;
            own.extend(gid.is_some_and(|gid| gids.contains(&gid)).then_some(name));
        }
        Ok(own)
    }

    /// Looks up a user's uid and primary gid.
    pub(crate) async fn user_ids(&self, name: &str) -> io::Result<Option<(u32, u32)>> {
        self.ids.get(&self.env, name.to_owned(), read_user_ids).await
    }

    /// Looks up a group's name.
    pub(crate) async fn group_name(&self, gid: u32) -> io::Result<Option<String>> {
        self.group_names.get(&self.env, gid, read_group_name).await
    }

    /// Looks up a group's gid.
    pub(crate) async fn group_id(&self, name: &str) -> io::Result<Option<u32>> {
        self.group_ids.get(&self.env, name.to_owned(), read_group_id).await
    }

    /// Makes the next use of every entry look it up again.
    pub(crate) fn expire_all(&self) {
        self.current.expire_all();
        self.current_ids.expire_all();
        self.by_id.expire_all();
        self.ids.expire_all();
        self.group_names.expire_all();
        self.group_ids.expire_all();
    }
}

async fn read_user<E: Env>(env: E, uid: u32, last: Option<User>) -> io::Result<Reading<User>> {
    let found = env.ident().user_by_id(uid).await?;
    let in_outage = match (&found, last) {
        (None, Some(last)) => {
            let now = env.ident().user_ids(&last.name).await?;
            now.is_none_or(|(other, _)| other == uid).then_some(last)
        }
        (Some(user), Some(last)) if user.name == last.name => {
            with_vanished_groups(&env, user, last.groups).await?
        }
        _ => None,
    };
    Ok(Reading { found, in_outage })
}

/// Returns `user` with those of the `earlier` groups that no longer exist, if there are any.
/// getgrouplist(3) silently omits the groups of a service that is down.
async fn with_vanished_groups<E: Env>(
    env: &E,
    user: &User,
    earlier: Vec<u32>,
) -> io::Result<Option<User>> {
    let mut kept = user.clone();
    for gid in earlier {
        if !user.groups.contains(&gid) && env.ident().group_name(gid).await?.is_none() {
            kept.groups.push(gid);
        }
    }
    Ok((kept.groups.len() > user.groups.len()).then_some(kept))
}

async fn read_user_ids<E: Env>(
    env: E,
    name: String,
    last: Option<(u32, u32)>,
) -> io::Result<Reading<(u32, u32)>> {
    let found = env.ident().user_ids(&name).await?;
    let mut in_outage = last.filter(|_| found.is_none());
    if let Some((uid, _)) = in_outage
        && env.ident().user_alone(uid).await?.is_some_and(|other| other.name != name)
    {
        in_outage = None;
    }
    Ok(Reading { found, in_outage })
}

async fn read_group_name<E: Env>(
    env: E,
    gid: u32,
    last: Option<String>,
) -> io::Result<Reading<String>> {
    let found = env.ident().group_name(gid).await?;
    let mut in_outage = last.filter(|_| found.is_none());
    if let Some(name) = &in_outage
        && env.ident().group_id(name).await?.is_some_and(|other| other != gid)
    {
        in_outage = None;
    }
    Ok(Reading { found, in_outage })
}

async fn read_group_id<E: Env>(
    env: E,
    name: String,
    last: Option<u32>,
) -> io::Result<Reading<u32>> {
    let found = env.ident().group_id(&name).await?;
    let mut in_outage = last.filter(|_| found.is_none());
    if let Some(gid) = in_outage
        && env.ident().group_name(gid).await?.is_some_and(|other| other != name)
    {
        in_outage = None;
    }
    Ok(Reading { found, in_outage })
}
