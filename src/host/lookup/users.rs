//! Looks up users and groups. The last answer stays in use while the name service fails.

use std::io;

use flurm_base::Span;
use flurm_rt::{Env, Ident, User};

use crate::lookup::cache::Cache;

/// Age from which an entry is looked up again on use.
const TTL: Span = Span::secs(60);

/// A daemon's cached view of [`Ident`]. Clones share the cache.
///
/// Every method returns `Ok(None)` if there is no such entry, and an error if the name service
/// failed or timed out and has never answered for it.
#[derive(Clone)]
pub(crate) struct Users<E: Env> {
    env: E,
    by_id: Cache<u32, User>,
    ids: Cache<String, (u32, u32)>,
    group_names: Cache<u32, String>,
    group_ids: Cache<String, u32>,
}

impl<E: Env> Users<E> {
    pub(crate) fn new(env: E) -> Self {
        Self {
            env,
            by_id: Cache::new(TTL),
            ids: Cache::new(TTL),
            group_names: Cache::new(TTL),
            group_ids: Cache::new(TTL),
        }
    }

    /// Looks up a user with all groups.
    pub(crate) async fn user_by_id(&self, uid: u32) -> io::Result<Option<User>> {
        let look_up = |env: E, uid| async move { env.ident().user_by_id(uid).await };
        self.by_id.get(&self.env, uid, look_up).await
    }

    /// Looks up a user's uid and primary gid.
    pub(crate) async fn user_ids(&self, name: &str) -> io::Result<Option<(u32, u32)>> {
        let look_up = |env: E, name: String| async move { env.ident().user_ids(&name).await };
        self.ids.get(&self.env, name.to_owned(), look_up).await
    }

    /// Looks up a group's name.
    pub(crate) async fn group_name(&self, gid: u32) -> io::Result<Option<String>> {
        let look_up = |env: E, gid| async move { env.ident().group_name(gid).await };
        self.group_names.get(&self.env, gid, look_up).await
    }

    /// Looks up a group's gid.
    pub(crate) async fn group_id(&self, name: &str) -> io::Result<Option<u32>> {
        let look_up = |env: E, name: String| async move { env.ident().group_id(&name).await };
        self.group_ids.get(&self.env, name.to_owned(), look_up).await
    }

    /// Makes the next use of every entry look it up again.
    pub(crate) fn expire_all(&self) {
        self.by_id.expire_all();
        self.ids.expire_all();
        self.group_names.expire_all();
        self.group_ids.expire_all();
    }
}
