//! Remote licenses and their division among clusters.

use crate::catalog::next_id;
use flurm_wire::dbd::{self as wire, ResourceCond};
use flurm_wire::{Errno, NO_VAL, NO_VAL16, Release, names};

use super::qos::set_flags;
use super::{Edit, Outcome, Reply, items, no_change, require, set_text, valid_name};
use crate::Refusal;
use crate::catalog::entities::{ABSOLUTE, LICENSE, Resource};

/// The flag `SharedPool`: each cluster has all licenses or none.
const SHARED_POOL: u32 = 1 << 1;

/// Applies the values of a request, and returns them for the transaction log.
fn apply(resource: &mut Resource, record: &wire::Resource) -> Result<Vec<String>, Refusal> {
    let mut info = Vec::new();
    let numbers = [
        ("count", &mut resource.count, record.count),
        ("last_consumed", &mut resource.last_consumed, record.last_consumed),
        ("type", &mut resource.kind, if record.r#type == 0 { NO_VAL } else { record.r#type }),
    ];
    for (name, field, new) in numbers.into_iter().filter(|it| it.2 != NO_VAL) {
        *field = new;
        info.push(format!("{name}={new}"));
    }
    set_text("description", &mut resource.description, &record.description, &mut info)?;
    set_text("manager", &mut resource.manager, &record.manager, &mut info)?;
    set_flags(&mut resource.flags, record.flags, ABSOLUTE | SHARED_POOL, &mut info);
    Ok(info)
}

fn check_division(resource: &Resource) -> Result<(), Refusal> {
    let whole = if resource.flags & ABSOLUTE == 0 { 100 } else { resource.count };
    let mut parts = resource.allowed.values();
    if resource.flags & SHARED_POOL != 0 {
        if parts.any(|part| ![0, whole].contains(part)) {
            let text = "Invalid value for Allowed field when SharedPool enabled, must be 0 or 100% \
                        (without Absolute) or Count (with Absolute).";
            return Err(Refusal::new(Errno::ESLURM_INVALID_SHARED_POOL_ALLOWED, text));
        }
    } else if parts.map(|part| u64::from(*part)).sum::<u64>() > whole.into() {
        let text = "You can not allocate more than 100% of a resource";
        return Err(Refusal::new(Errno::ESLURM_OVER_ALLOCATE, text));
    }
    Ok(())
}

/// Lists a resource if `is_whole`, and then its clusters.
fn list(resource: &Resource, is_whole: bool, clusters: &[String], lines: &mut Vec<String>) {
    let name = format!("{}@{}", resource.name, resource.server);
    lines.extend(is_whole.then(|| name.clone()));
    lines.extend(clusters.iter().map(|cluster| format!("Cluster - {cluster}\t- {name}")));
}

impl Edit<'_> {
    /// A record with an ID only adds clusters to that resource.
    pub(super) fn add_resources(&mut self, records: &[wire::Resource]) -> Outcome {
        require(self.is_administrator)?;
        for record in records {
            let (id, mut resource, mut info) = match self.catalog.resources.get(&record.id) {
                Some(it) if !it.deleted => (record.id, it.clone(), Vec::new()),
                _ => {
                    let name = valid_name("resource", record.name.as_deref())?;
                    let server = valid_name("server", record.server.as_deref())?;
                    self.meter.search(next_id(&self.catalog.resources) as usize)?;
                    let (id, mut resource) = self.catalog.resource_named(name, server);
                    resource.kind = LICENSE;
                    let info = apply(&mut resource, record)?;
                    (id, resource, info)
                }
            };
            for part in items(&record.clus_res_list) {
                let cluster = self.cluster(part.cluster.as_deref())?;
                info.push(format!("cluster='{cluster}', allowed={}", part.allowed));
                resource.allowed.insert(cluster, part.allowed);
            }
            check_division(&resource)?;
            self.put_resource(names::DBD_ADD_RES, id, resource, &info)?;
        }
        Ok(Reply::Done)
    }

    fn live_resources(&self, cond: &ResourceCond) -> Vec<(u32, Resource, Vec<String>)> {
        let live = self.catalog.select_resources(cond).into_iter().filter(|(_, it, _)| !it.deleted);
        let owned = |names: Vec<&str>| names.into_iter().map(str::to_owned).collect();
        live.map(|(id, it, clusters)| (id, it.clone(), owned(clusters))).collect()
    }

    /// `allocated` carries the new part of each selected cluster.
    pub(super) fn modify_resources(
        &mut self,
        cond: &ResourceCond,
        record: &wire::Resource,
    ) -> Outcome {
        require(self.is_operator)?;
        let unset = if self.release() == Release::V22_05 { NO_VAL16.into() } else { NO_VAL };
        let part = Some(record.allocated).filter(|part| ![unset, NO_VAL].contains(part));
        let names_clusters = part.is_some() || names_clusters(cond);
        let has_flags = record.flags & wire::RES_FLAG_NOTSET == 0;
        let concerns_clusters =
            has_flags || record.r#type != 0 || [record.count, record.last_consumed] != [NO_VAL; 2];
        let mut lines = Vec::new();
        for (id, mut resource, clusters) in self.live_resources(cond) {
            let mut info = apply(&mut resource, record)?;
            if let Some(part) = part.filter(|_| !clusters.is_empty()) {
                resource.allowed.extend(clusters.iter().map(|cluster| (cluster.clone(), part)));
                info.push(format!("cluster='{}', allowed={part}", clusters.join(",")));
            }
            if info.is_empty() {
                continue;
            }
            if part.is_some() || has_flags {
                check_division(&resource)?;
            }
            let listed = if names_clusters || concerns_clusters { &clusters[..] } else { &[] };
            list(&resource, !names_clusters || clusters.is_empty(), listed, &mut lines);
            self.put_resource(names::DBD_MODIFY_RES, id, resource, &info)?;
        }
        if lines.is_empty() && part.is_some() { Err(no_change()) } else { Ok(Reply::List(lines)) }
    }

    /// A condition with clusters removes only their parts.
    pub(super) fn remove_resources(&mut self, cond: &ResourceCond) -> Outcome {
        require(self.is_administrator)?;
        let (is_whole, mut lines) = (!names_clusters(cond), Vec::new());
        for (id, mut resource, clusters) in self.live_resources(cond) {
            if is_whole || !clusters.is_empty() {
                list(&resource, is_whole, &clusters, &mut lines);
                resource.allowed.retain(|cluster, _| !clusters.contains(cluster));
                resource.deleted = is_whole;
                let info = [format!("cluster='{}'", clusters.join(","))];
                self.put_resource(names::DBD_REMOVE_RES, id, resource, &info)?;
            }
        }
        Ok(Reply::List(lines))
    }

    fn put_resource(
        &mut self,
        action: u16,
        id: u32,
        resource: Resource,
        info: &[String],
    ) -> Result<(), Refusal> {
        self.record(action, format!("{}@{}", resource.name, resource.server), info)?;
        self.meter.entity("", &resource)?;
        self.catalog.resources.insert(id, Resource { modified: self.cx.now.secs(), ..resource });
        Ok(())
    }
}

fn names_clusters(cond: &ResourceCond) -> bool {
    !items(&cond.cluster_list).is_empty() || !items(&cond.allowed_list).is_empty()
}
