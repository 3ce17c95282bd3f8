//! Removal of associations, alone or with their account, user or cluster.

use std::collections::BTreeSet;

use flurm_wire::dbd::{AssocCond, assoc_flags};
use flurm_wire::{Errno, Release, names};

use super::{Edit, Outcome, Reply, require};
use crate::Refusal;
use crate::catalog::filter::{AssocFilter, Wanted, sort_associations};
use crate::catalog::tree::Tree;
use crate::history::references::{self, References};

/// The live associations that a request removes, by cluster.
pub(super) type Doomed = Vec<(String, BTreeSet<u32>)>;

pub(super) fn root_is_permanent() -> Refusal {
    Refusal::new(
        Errno::ESLURM_INVALID_ACCOUNT,
        "The root account can only be removed with its cluster",
    )
}

impl Edit<'_> {
    pub(super) fn remove_associations(&mut self, cond: &AssocCond) -> Outcome {
        require(self.manages_any())?;
        let mut filter = AssocFilter::new(self.cx, Some(cond));
        filter.flags &= !assoc_flags::WITH_DELETED;
        let doomed = self.with_descendants(&filter.clusters, |tree| filter.select(tree));
        let mut lines = Vec::new();
        for (cluster, ids) in &doomed {
            let Some(tree) = self.catalog.trees.get(cluster) else { continue };
            for it in ids.iter().filter_map(|id| tree.get(*id)) {
                require(self.manages(&it.account))?;
                if it.parent == 0 {
                    return Err(root_is_permanent());
                }
            }
            let mut ids = Vec::from_iter(ids.iter().copied());
            sort_associations(&mut ids, tree, self.release());
            lines.extend(ids.iter().map(|id| self.place(cluster, *id, 10)));
            self.record_associations(names::DBD_REMOVE_ASSOCS, cluster, &ids, &[])?;
        }
        Ok(self.delete(&doomed)?.unwrap_or(Reply::List(lines)))
    }

    /// Returns the associations that `select` finds on the wanted clusters, with their descendants.
    pub(super) fn with_descendants(
        &self,
        clusters: &Wanted,
        select: impl Fn(&Tree) -> Vec<u32>,
    ) -> Doomed {
        let doomed = self.catalog.select_trees(clusters).into_iter().map(|(cluster, tree)| {
            let mut ids = BTreeSet::new();
            for id in select(tree) {
                if !ids.contains(&id) {
                    ids.extend(tree.subtree(id, true));
                }
            }
            ids.retain(|id| tree.get(*id).is_some_and(|it| !it.deleted));
            (cluster.to_owned(), ids)
        });
        doomed.filter(|(_, ids)| !ids.is_empty()).collect()
    }

    /// Deletes associations. Returns the reply instead if they have active jobs, or if a user would
    /// keep associations but lose the default one.
    pub(super) fn delete(&mut self, doomed: &Doomed) -> Result<Option<Reply>, Refusal> {
        let defaults: Vec<String> =
            doomed.iter().flat_map(|(cluster, ids)| self.needed_defaults(cluster, ids)).collect();
        if !defaults.is_empty() {
            return Ok(Some(Reply::Blocked(Errno::ESLURM_NO_REMOVE_DEFAULT_ACCOUNT, defaults)));
        }
        let mut jobs = Vec::new();
        for (cluster, ids) in doomed {
            jobs.extend(self.active_jobs(cluster, |job| ids.contains(&job.association))?);
            let tree = self.catalog.tree_mut(cluster);
            ids.iter().for_each(|id| tree.delete(*id));
        }
        Ok((!jobs.is_empty()).then_some(Reply::Blocked(Errno::ESLURM_JOBS_RUNNING_ON_ASSOC, jobs)))
    }

    fn needed_defaults(&self, cluster: &str, ids: &BTreeSet<u32>) -> Vec<String> {
        let Some(tree) = self.catalog.trees.get(cluster) else { return Vec::new() };
        let defaults = ids.iter().filter_map(|id| tree.get(*id)).filter(|it| it.is_default);
        let users: BTreeSet<&str> = defaults.map(|it| &*it.user).collect();
        let mut lines = Vec::new();
        for user in users {
            let kept = || tree.of_user(user).filter(|(id, it)| !it.deleted && !ids.contains(id));
            if kept().next().is_none() || kept().any(|(_, it)| it.is_default) {
                continue;
            }
            lines.extend(tree.of_user(user).filter(|(_, it)| it.is_default).map(|(_, it)| {
                let names = format!("C = {cluster:<15} A = {:<10} U = {user:<9}", it.account);
                if it.partition.is_empty() {
                    names
                } else {
                    format!("{names} P = {:<9}", it.partition)
                }
            }));
        }
        lines
    }

    /// Lists the pending, running and suspended jobs that `is_affected` accepts. slurmdbd 26.05
    /// names only the first.
    pub(super) fn active_jobs(
        &mut self,
        cluster: &str,
        is_affected: impl Fn(&References) -> bool,
    ) -> Result<Vec<String>, Refusal> {
        let jobs = references::of_active_jobs(self.tx, cluster)?;
        let tree = self.catalog.trees.get(cluster);
        let is_recent = self.release() >= Release::V25_05;
        let lines = jobs.into_iter().filter(is_affected).map(|job| {
            let it = tree.and_then(|tree| tree.get(job.association)).cloned().unwrap_or_default();
            let mut line = format!("JobID = {:<10} {}", job.job, super::line(cluster, &it, 10));
            if let Some(qos) = self.catalog.qos.get(&job.qos).filter(|_| is_recent) {
                line += &format!(" Q = {:<9}", qos.name);
            }
            if let Some(wckey) =
                tree.filter(|_| is_recent).and_then(|it| it.wckeys().get(&job.wckey))
            {
                line += &format!(" W = {:<9}", wckey.name);
            }
            line
        });
        Ok(lines.take(if is_recent { 1 } else { usize::MAX }).collect())
    }
}
