//! Erases the entities that are removed within a day of their creation and have no jobs.
//!
//! slurmdbd deletes their rows, and slurmrestd can add a user again only then. Here they are hidden
//! instead, so that a job record that arrives late still finds its names.

use std::collections::BTreeSet;

use flurm_base::ArcMap;

use super::Edit;
use crate::Refusal;
use crate::catalog::Catalog;
use crate::catalog::entities::{Account, Association, Lifetime, Qos, User};
use crate::catalog::tree::Tree;
use crate::history::references::may_have_jobs;

/// slurmdbd's `DELETE_SEC_BACK`.
const ERASABLE_S: i64 = 86_400;

/// An entity with a [`Lifetime`].
trait Erasable: Clone {
    fn is_deleted(&self) -> bool;
    fn lifetime(&self) -> &Lifetime;
    fn lifetime_mut(&mut self) -> &mut Lifetime;
}

macro_rules! erasable {
    ($($entity:ty),*) => {$(
        impl Erasable for $entity {
            fn is_deleted(&self) -> bool {
                self.deleted
            }

            fn lifetime(&self) -> &Lifetime {
                &self.lifetime
            }

            fn lifetime_mut(&mut self) -> &mut Lifetime {
                &mut self.lifetime
            }
        }
    )*};
}

erasable!(Account, Association, Qos, User);

/// Computes the lifetimes after one request.
struct Lifetimes {
    now: i64,
    /// The earliest creation of an erased entity.
    erased_since: Option<i64>,
}

impl Lifetimes {
    /// Returns the entities that are new or can be erased, with their next lifetime.
    fn changes<K: Ord + Clone, V: Erasable>(
        &mut self,
        after: &ArcMap<K, V>,
        before: &ArcMap<K, V>,
    ) -> Vec<(K, V)> {
        let written = after.written_since(before);
        let changes = written.filter_map(|(key, old, new)| {
            let lifetime = match (old.filter(|it| !it.lifetime().erased), new?.is_deleted()) {
                (None, false) => Lifetime { created: self.now, erased: false },
                (Some(old), true) if !old.is_deleted() => self.erase(old.lifetime().created)?,
                _ => return None,
            };
            let mut new = new?.clone();
            *new.lifetime_mut() = lifetime;
            Some((key.clone(), new))
        });
        changes.collect()
    }

    fn erase(&mut self, created: i64) -> Option<Lifetime> {
        if created == 0
            || self.now.saturating_sub(created) >= ERASABLE_S
            || flurm_base::planted::is("dbd_keeps_unused_entities")
        {
            return None;
        }
        self.erased_since = Some(self.erased_since.map_or(created, |since| since.min(created)));
        Some(Lifetime { created: 0, erased: true })
    }

    fn update<K: Ord + Clone, V: Erasable>(
        &mut self,
        after: &mut ArcMap<K, V>,
        before: &ArcMap<K, V>,
    ) {
        for (key, entity) in self.changes(after, before) {
            after.insert(key, entity);
        }
    }
}

/// Returns the keys of the entities that were removed between two versions of a map.
fn removed<K: Ord + Clone, V: Erasable>(
    after: &ArcMap<K, V>,
    before: &ArcMap<K, V>,
) -> BTreeSet<K> {
    let written = after.written_since(before);
    let removed = written.filter(|(_, old, new)| {
        old.is_some_and(|it| !it.is_deleted()) && new.is_some_and(V::is_deleted)
    });
    removed.map(|(key, ..)| key.clone()).collect()
}

impl Edit<'_> {
    /// Dates the entities that the request has added, or erases those that it has removed. As in
    /// slurmdbd, one job keeps all the entities of a request.
    pub(super) fn update_lifetimes(&mut self, before: &Catalog) -> Result<(), Refusal> {
        let mut lifetimes = Lifetimes { now: self.cx.now.secs(), erased_since: None };
        let (mut next, empty) = (self.catalog.clone(), Tree::default());
        lifetimes.update(&mut next.accounts, &before.accounts);
        lifetimes.update(&mut next.users, &before.users);
        lifetimes.update(&mut next.qos, &before.qos);
        for (cluster, old, new) in self.catalog.trees.written_since(&before.trees) {
            let [old, new] = [old, new].map(|tree| tree.unwrap_or(&empty).associations());
            for (id, association) in lifetimes.changes(new, old) {
                next.tree_mut(cluster).put(id, association);
            }
        }
        match lifetimes.erased_since {
            Some(since) if self.removed_have_jobs(before, since)? => {}
            _ => self.catalog = next,
        }
        Ok(())
    }

    fn removed_have_jobs(&mut self, before: &Catalog, since: i64) -> Result<bool, Refusal> {
        let qos = removed(&self.catalog.qos, &before.qos);
        let users = removed(&self.catalog.users, &before.users);
        let accounts = removed(&self.catalog.accounts, &before.accounts);
        for (cluster, tree) in self.catalog.trees.iter() {
            let old = before.trees.get(cluster).unwrap_or(tree);
            let ids = removed(tree.associations(), old.associations());
            let is_removed = |(id, it): (u32, &Association)| {
                ids.contains(&id) || users.contains(&it.user) || accounts.contains(&it.account)
            };
            let has_jobs = may_have_jobs(self.tx, cluster, since, |job| {
                qos.contains(&job.qos) || tree.ancestry(job.association).any(is_removed)
            })?;
            if has_jobs {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
