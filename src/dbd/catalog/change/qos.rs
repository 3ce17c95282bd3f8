//! Qualities of service.

use std::collections::BTreeSet;

use flurm_wire::dbd::{self as wire, QOS_FLAG_NOTSET, QosCond};
use flurm_wire::{Errno, INFINITE, NO_VAL, NO_VAL16, names};

use super::{Edit, Outcome, Reply, no_change, require, selection, set_text, valid_name};
use crate::Refusal;
use crate::catalog::entities::Qos;
use crate::catalog::limits::{self, QosChange};
use crate::catalog::records::MILLION;
use crate::catalog::{Catalog, next_id};

/// The flags that are stored; higher bits are a controller's own.
const STORED_FLAGS: u32 = (1 << 11) - 1;
/// In the flags of a QOS or resource: `+=`.
const FLAGS_ADD: u32 = 1 << 29;
/// In the flags of a QOS or resource: `-=`.
const FLAGS_REMOVE: u32 = 1 << 30;

/// Applies the bits of `mask` in the flags of a request for a QOS or resource.
pub(super) fn set_flags(flags: &mut u32, request: u32, mask: u32, info: &mut Vec<String>) {
    if request & QOS_FLAG_NOTSET != 0 {
        return;
    }
    let bits = request & mask;
    let (new, text) = match request {
        _ if request & FLAGS_REMOVE != 0 => (*flags & !bits, format!("flags=(flags & ~{bits})")),
        _ if request & FLAGS_ADD != 0 => (*flags | bits, format!("flags=(flags | {bits})")),
        _ => (bits, format!("flags={bits}")),
    };
    *flags = new;
    info.push(text);
}

fn set_factor(
    name: &str,
    factor: &mut Option<u64>,
    request: f64,
    info: &mut Vec<String>,
) -> Result<(), Refusal> {
    if request == f64::from(NO_VAL) {
        return Ok(());
    }
    if !(0.0..=f64::from(INFINITE)).contains(&request) {
        return Err(Refusal::new(Errno::ESLURM_INVALID_QOS, format!("{name} cannot be {request}")));
    }
    *factor = (request != f64::from(INFINITE)).then(|| (request * MILLION).round() as u64);
    info.push(if factor.is_some() {
        format!("{name}={request:.6}")
    } else {
        format!("{name}=NULL")
    });
    Ok(())
}

/// Applies the values of a request, and returns them for the transaction log.
fn apply(qos: &mut Qos, record: &wire::Qos, catalog: &Catalog) -> Result<Vec<String>, Refusal> {
    let mut info = Vec::new();
    set_text("description", &mut qos.description, &record.description, &mut info)?;
    set_flags(&mut qos.flags, record.flags, STORED_FLAGS, &mut info);
    qos.limits.apply(record, catalog)?;
    info.extend(limits::describe(record));
    let preempts = QosChange::parse(record.preempt_list.as_deref(), catalog)?;
    preempts.apply_to_set(&mut qos.preempts);
    let list = record.preempt_list.as_ref().filter(|_| !preempts.is_empty());
    info.extend(list.map(|list| format!("preempt='{}'", list.join(","))));
    if record.preempt_mode != NO_VAL16 {
        qos.preempt_mode = record.preempt_mode;
        info.push(format!("preempt_mode={}", record.preempt_mode));
    }
    set_factor("usage_factor", &mut qos.usage_factor, record.usage_factor, &mut info)?;
    set_factor("usage_thres", &mut qos.usage_threshold, record.usage_thres, &mut info)?;
    if record.limit_factor != 0.0 {
        set_factor("limit_factor", &mut qos.limit_factor, record.limit_factor, &mut info)?;
    }
    Ok(info)
}

impl Edit<'_> {
    /// A QOS that exists takes the values of the record.
    pub(super) fn add_qos(&mut self, records: &[wire::Qos]) -> Outcome {
        require(self.is_administrator)?;
        for record in records {
            let name = valid_name("QOS", record.name.as_deref())?;
            self.meter.search(next_id(&self.catalog.qos) as usize)?;
            let id = self.catalog.add_qos(name, "");
            let info = self.set_qos(id, record)?;
            self.record(names::DBD_ADD_QOS, name.into(), &info)?;
        }
        Ok(Reply::Done)
    }

    fn set_qos(&mut self, id: u32, record: &wire::Qos) -> Result<Vec<String>, Refusal> {
        self.check_tres_limits(record)?;
        let mut qos = self.catalog.qos.get(&id).cloned().ok_or_else(no_change)?;
        let info = apply(&mut qos, record, &self.catalog)?;
        self.meter.entity("", &qos)?;
        self.meter.charge(info.iter().map(String::len).sum())?;
        let mut open = Vec::from_iter(qos.preempts.iter().copied());
        let mut reached = BTreeSet::new();
        while let Some(next) = open.pop() {
            self.meter.charge(1)?;
            if next == id {
                return Err(Refusal::new(
                    Errno::ESLURM_QOS_PREEMPTION_LOOP,
                    "QOS Preemption loop detected",
                ));
            }
            if reached.insert(next) {
                open.extend(self.catalog.qos.get(&next).into_iter().flat_map(|it| &it.preempts));
            }
        }
        self.catalog.qos.insert(id, qos);
        Ok(info)
    }

    fn live_qos(&self, cond: &QosCond) -> (BTreeSet<u32>, Vec<String>) {
        let select = if self.has_revised_rules() { Catalog::list_qos } else { Catalog::select_qos };
        let live = select(&self.catalog, Some(cond)).into_iter().filter(|(_, it)| !it.deleted);
        live.map(|(id, it)| (id, it.name.clone())).unzip()
    }

    pub(super) fn modify_qos(&mut self, cond: &QosCond, record: &wire::Qos) -> Outcome {
        require(self.is_administrator)?;
        let info = apply(&mut Qos::default(), record, &self.catalog)?;
        if info.is_empty() {
            return Err(no_change());
        }
        let (ids, names) = self.live_qos(cond);
        for id in &ids {
            self.set_qos(*id, record)?;
        }
        if !ids.is_empty() {
            self.record(names::DBD_MODIFY_QOS, selection("name", &names), &info)?;
        }
        Ok(Reply::List(names))
    }

    pub(super) fn remove_qos(&mut self, cond: &QosCond) -> Outcome {
        require(self.is_administrator)?;
        let (ids, names) = self.live_qos(cond);
        let mut jobs = Vec::new();
        for cluster in self.catalog.cluster_names() {
            jobs.extend(self.active_jobs(&cluster, |job| ids.contains(&job.qos))?);
        }
        if !jobs.is_empty() {
            return Ok(Reply::Blocked(Errno::ESLURM_JOBS_RUNNING_ON_ASSOC, jobs));
        }
        if !ids.is_empty() {
            self.catalog.delete_qos(&ids);
            self.record(names::DBD_REMOVE_QOS, selection("name", &names), &[])?;
        }
        Ok(Reply::List(names))
    }
}

impl Catalog {
    /// Deletes QOS and removes them from all lists. Defaults stay: sacctmgr looks for them after the
    /// removal, and rolls back if it finds any.
    pub(in crate::catalog) fn delete_qos(&mut self, ids: &BTreeSet<u32>) {
        for (id, old) in self.qos.clone().iter() {
            let mut qos = old.clone();
            qos.preempts.retain(|id| !ids.contains(id));
            if ids.contains(id) {
                qos = Qos {
                    deleted: true,
                    name: qos.name,
                    description: qos.description,
                    ..Qos::default()
                };
            }
            self.qos.insert(*id, qos);
        }
        for (cluster, before) in self.trees.clone().iter() {
            for (id, old) in before.associations().iter() {
                let sets = [&old.qos.list, &old.qos.added, &old.qos.removed];
                if sets.into_iter().flatten().any(|id| ids.contains(id)) {
                    self.tree_mut(cluster).update(*id, |it| {
                        for set in [&mut it.qos.list, &mut it.qos.added, &mut it.qos.removed] {
                            set.retain(|id| !ids.contains(id));
                        }
                    });
                }
            }
        }
    }
}
