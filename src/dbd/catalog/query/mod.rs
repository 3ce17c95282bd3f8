//! Queries of the catalog, restricted by `PrivateData`.

mod associations;
mod problems;

use std::collections::BTreeSet;

use flurm_base::slurm::SELECT_CONS_TRES;
use flurm_store::Tx;
use flurm_wire::dbd::{
    self as wire, AssocCond, ClusterCond, FederationCond, ResourceCond, TresCond, WcKeyCond,
    assoc_flags,
};
use flurm_wire::{DbdMessage, Release};

use super::entities::ROOT;
use super::filter::{AssocFilter, Wanted, select_wckeys};
use super::records::{self, flag};
use super::{Catalog, TRES_ID_FIRST, present};
use crate::context::{denied, listing};
use crate::{Context, Refusal, history, private};

/// The flag of a deleted cluster.
const CLUSTER_DELETED: u32 = 1 << 1;

/// One query.
struct Query<'a> {
    catalog: &'a Catalog,
    cx: &'a Context<'a>,
    tx: &'a mut dyn Tx,
}

impl Catalog {
    /// Answers a request for entities or their problems; `None` for other requests.
    ///
    /// `tx` is only read, for usage. `unknown_users` are the names without a uid, which only
    /// `DBD_GET_PROBS` needs.
    pub fn query(
        &self,
        cx: &Context<'_>,
        tx: &mut dyn Tx,
        unknown_users: &BTreeSet<String>,
        request: &DbdMessage,
    ) -> Option<Result<DbdMessage, Refusal>> {
        use DbdMessage as M;
        let mut query = Query { catalog: self, cx, tx };
        let filter = |cond: &Option<AssocCond>| AssocFilter::new(cx, cond.as_ref());
        Some(match request {
            M::DbdGetAccounts(cond) => query.accounts(cond).map(listing).map(M::DbdGotAccounts),
            M::DbdGetAssocs(cond) => {
                query.associations(&filter(cond)).map(listing).map(M::DbdGotAssocs)
            }
            M::DbdGetClusters(cond) => query.clusters(cond).map(listing).map(M::DbdGotClusters),
            M::DbdGetUsers(cond) => query.users(cond).map(listing).map(M::DbdGotUsers),
            // Others see wckeys only as part of a user.
            M::DbdGetWckeys(_) if !self.is_operator(cx.caller) => Err(denied()),
            M::DbdGetWckeys(cond) => query.wckeys(cond).map(listing).map(M::DbdGotWckeys),
            M::DbdGetProbs(cond) => {
                query.problems(&filter(cond), unknown_users).map(listing).map(M::DbdGotProbs)
            }
            M::DbdGetQos(cond) => {
                let selected = self.list_qos((**cond).as_ref()).into_iter();
                let records =
                    selected.map(|(id, qos)| self.qos_record(id, qos, cx.caller.release()));
                Ok(M::DbdGotQos(listing(records.collect())))
            }
            M::DbdGetRes(cond) => Ok(M::DbdGotRes(listing(query.resources(cond)))),
            M::DbdGetTres(cond) => Ok(M::DbdGotTres(listing(query.tres(cond)))),
            M::DbdGetFederations(cond) => {
                query.federations(cond).map(listing).map(M::DbdGotFederations)
            }
            _ => return None,
        })
    }
}

impl Query<'_> {
    /// Whether one of the `PrivateData` bits applies to the caller.
    fn hides(&self, bits: u16) -> bool {
        self.cx.settings.private_data & bits != 0 && !self.catalog.is_operator(self.cx.caller)
    }

    fn clusters(&mut self, cond: &ClusterCond) -> Result<Vec<wire::Cluster>, Refusal> {
        let (catalog, cx) = (self.catalog, self.cx);
        let mut root = AssocFilter::new(cx, None);
        root.accounts.0.insert(ROOT.into());
        root.users.0.insert(String::new());
        root.flags = flag(cond.with_deleted != 0, assoc_flags::WITH_DELETED);
        let mut records = Vec::new();
        for (name, it) in catalog.select_clusters(cond) {
            root.clusters = Wanted([name.to_ascii_lowercase()].into());
            let (nodes, tres) = history::cluster_resources(self.tx, name)?.unwrap_or_default();
            let has_usage = cond.with_usage != 0 && !self.hides(private::USAGE);
            let (start, end) = (cond.usage_start.0, cond.usage_end.0);
            let usage =
                has_usage.then(|| history::cluster_usage(cx, catalog, self.tx, name, start, end));
            let marks_deleted = it.deleted && cx.caller.release() >= Release::V25_05;
            let lacks_plugin = it.plugin_id_select == 0 && it.control_port != 0;
            records.push(wire::Cluster {
                id: it.id,
                classification: it.classification,
                dimensions: it.dimensions,
                flags: it.flags | flag(marks_deleted, CLUSTER_DELETED),
                plugin_id_select: if lacks_plugin { SELECT_CONS_TRES } else { it.plugin_id_select },
                nodes: present(&nodes),
                tres_str: present(&tres),
                accounting_list: usage.transpose()?,
                root_assoc: self.associations(&root)?.pop().unwrap_or_default(),
                ..it.member_record(name)
            });
        }
        Ok(records)
    }

    fn federations(&mut self, cond: &FederationCond) -> Result<Vec<wire::Federation>, Refusal> {
        let mut records = Vec::new();
        for name in self.catalog.select_federations(cond) {
            let flags = self.catalog.header.federations[&name].flags;
            let members =
                ClusterCond { federation_list: Some(vec![name.clone()]), ..ClusterCond::default() };
            let cluster_list = Some(self.clusters(&members)?);
            records.push(wire::Federation { present: (), name: Some(name), flags, cluster_list });
        }
        Ok(records)
    }

    fn wckeys(&mut self, cond: &WcKeyCond) -> Result<Vec<wire::WcKey>, Refusal> {
        let (catalog, cx) = (self.catalog, self.cx);
        let with_usage = cond.with_usage != 0;
        let only_own = self.hides(private::USERS) || with_usage && self.hides(private::USAGE);
        let mut records = Vec::new();
        for (cluster, tree) in catalog.select_trees(&Wanted::of(&cond.cluster_list)) {
            let mut wckeys = select_wckeys(cx, tree, cond);
            wckeys.retain(|(_, it)| !only_own || it.user == cx.caller.name);
            let ids: Vec<u32> = wckeys.iter().map(|(id, _)| *id).collect();
            let (start, end) = (cond.usage_start.0, cond.usage_end.0);
            let mut usage = match with_usage && !ids.is_empty() {
                true => {
                    Some(history::wckey_usage(cx, catalog, self.tx, cluster, &ids, start, end)?)
                }
                false => None,
            };
            records.extend(wckeys.into_iter().map(|(id, it)| wire::WcKey {
                accounting_list: usage.as_mut().map(|all| all.remove(&id).unwrap_or_default()),
                ..records::wckey(cluster, id, it)
            }));
        }
        Ok(records)
    }

    /// With `with_clusters` 1, only resources that have a selected cluster are listed.
    fn resources(&self, cond: &ResourceCond) -> Vec<wire::Resource> {
        let mut selected = self.catalog.select_resources(cond);
        selected.retain(|(_, _, clusters)| cond.with_clusters != 1 || !clusters.is_empty());
        let records = selected.into_iter().map(|(id, it, clusters)| {
            let part = |name: &&str| wire::ClusterResource {
                cluster: present(name),
                allowed: it.allowed[*name],
            };
            let has_list = cond.with_clusters != 0 && !clusters.is_empty();
            let clus_res_list = has_list.then(|| clusters.iter().map(part).collect());
            wire::Resource { clus_res_list, ..records::resource(id, it) }
        });
        records.collect()
    }

    fn tres(&self, cond: &TresCond) -> Vec<wire::Tres> {
        let (ids, names) = (Wanted::of(&cond.id_list), Wanted::of(&cond.name_list));
        let kinds = Wanted::of(&cond.type_list);
        let mut records = self.catalog.tres();
        records.retain(|record| {
            self.catalog.tres.get(&record.id).is_some_and(|it| {
                let has_kind = kinds.has(&it.kind) || kinds.has(&it.full_name());
                has_kind && ids.has_number(record.id) && names.has(&it.name)
            })
        });
        if cond.with_deleted != 0 && [ids, names, kinds].iter().all(Wanted::is_all) {
            // slurmdbd separates the added TRES with a deleted one, which slurmrestd lists.
            let id = TRES_ID_FIRST - 1;
            if let Err(at) = records.binary_search_by_key(&id, |it| it.id) {
                let r#type = present("dynamic_offset");
                records.insert(at, wire::Tres { id, r#type, ..wire::Tres::default() });
            }
        }
        records
    }
}
