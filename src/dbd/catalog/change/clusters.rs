//! Clusters and TRES.

use flurm_wire::dbd::{self as wire, ClusterCond};
use flurm_wire::{Errno, names};

use super::modify_associations::Settings;
use super::{Edit, Outcome, Reply, no_change, require, selection, valid_name};
use crate::Refusal;
use crate::catalog::federation::{has_membership, sets_membership};
use crate::catalog::filter::Wanted;
use crate::catalog::present;

/// The kinds of TRES that need a name, as in `gres/gpu`.
const NAMED_TRES: [&str; 5] = ["bb", "fs", "gres", "ic", "license"];
/// Maximum number of TRES in the catalog and a request together.
const TRES_MAX: usize = 10_000;

impl Edit<'_> {
    pub(super) fn add_clusters(&mut self, records: &[wire::Cluster]) -> Outcome {
        require(self.is_administrator)?;
        for record in records {
            let name = valid_name("cluster", record.name.as_deref())?.to_ascii_lowercase();
            let mut settings = Settings::new(&record.root_assoc, self)?;
            if let Some(Some(id)) = settings.default_qos {
                settings.qos.changes.insert(id, true);
            }
            self.meter.search(self.catalog.clusters.iter().count())?;
            self.catalog.add_cluster(self.cx, &name, record.id);
            if let Some(cluster) = self.catalog.clusters.get_mut(&name) {
                cluster.classification = record.classification;
            }
            let root = self.catalog.tree_mut(&name).root();
            self.modify_association(&name, root, &settings)?;
            if has_membership(record) {
                settings.info.extend(self.change_membership(&name, record)?);
            }
            self.record(names::DBD_ADD_CLUSTERS, name.clone(), &settings.info)?.clusters =
                present(&name);
        }
        Ok(Reply::Done)
    }

    fn live_clusters(&self, cond: &ClusterCond) -> Vec<String> {
        let live = self.catalog.select_clusters(cond).into_iter().filter(|(_, it)| !it.deleted);
        live.map(|(name, _)| name.to_owned()).collect()
    }

    /// The limits of a cluster are those of its root association, and its address comes from
    /// registration, which leaves the classification and its place in a federation.
    pub(super) fn modify_clusters(
        &mut self,
        cond: &ClusterCond,
        record: &wire::Cluster,
    ) -> Outcome {
        require(self.is_administrator)?;
        if record.classification == 0 && !sets_membership(record) {
            return Err(no_change());
        }
        let mut clusters = self.live_clusters(cond);
        clusters.retain(|name| !self.is_stale_drain_report(name, record));
        for name in &clusters {
            let mut info = Vec::new();
            if record.classification != 0
                && let Some(cluster) = self.catalog.clusters.get_mut(name)
            {
                cluster.classification = record.classification;
                info.push(format!("classification={}", record.classification));
            }
            info.extend(self.change_membership(name, record)?);
            self.record(names::DBD_MODIFY_CLUSTERS, selection("name", [name]), &info)?.clusters =
                present(name);
        }
        Ok(Reply::List(clusters))
    }

    pub(super) fn remove_clusters(&mut self, cond: &ClusterCond) -> Outcome {
        require(self.is_administrator)?;
        let clusters = self.live_clusters(cond);
        for name in &clusters {
            let wanted = Wanted([name.to_ascii_lowercase()].into());
            let doomed = self.with_descendants(&wanted, |tree| vec![tree.root()]);
            if let Some(blocked) = self.delete(&doomed)? {
                return Ok(blocked);
            }
            let tree = self.catalog.tree_mut(name);
            tree.wckeys().clone().iter().for_each(|(id, _)| tree.delete_wckey(*id));
            for (id, _) in self.catalog.resources.clone().iter() {
                self.catalog.resources.get_mut(id).and_then(|it| it.allowed.remove(name));
            }
            if let Some(cluster) = self.catalog.clusters.get_mut(name) {
                cluster.deleted = true;
                cluster.leave_federation();
            }
            self.record(names::DBD_REMOVE_CLUSTERS, selection("name", [name]), &[])?.clusters =
                present(name);
        }
        Ok(Reply::List(clusters))
    }

    pub(super) fn add_tres(&mut self, records: &[wire::Tres]) -> Outcome {
        require(self.is_operator)?;
        if records.len().saturating_add(self.catalog.tres.iter().count()) > TRES_MAX {
            return Err(Refusal::new(
                Errno::ESLURM_INVALID_TRES,
                format!("More than {TRES_MAX} TRES"),
            ));
        }
        for record in records {
            let kind = valid_name("TRES type", record.r#type.as_deref())?.to_ascii_lowercase();
            let name = match NAMED_TRES.contains(&&*kind) {
                true => valid_name("TRES", record.name.as_deref())?,
                false => "",
            };
            if let (id, true) = self.catalog.add_tres(&kind, name) {
                let info = [format!("type='{kind}', name='{name}'")];
                let cluster = present(&self.cx.caller.cluster);
                self.record(names::DBD_ADD_TRES, format!("id={id}"), &info)?.clusters = cluster;
            }
        }
        Ok(Reply::Done)
    }
}
