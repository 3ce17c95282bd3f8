//! Reconfiguration: adding, changing and removing nodes and partitions while jobs exist.
//!
//! Applying a configuration is idempotent. Runtime changes survive unless the entry changed in the
//! configuration or an operator requested the reconfiguration. A pending job that loses its
//! partition or a required node is held. A removed node stays in the table, DOWN, until its
//! attempts are confirmed terminated.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flurm_base::{JobId, Time, fnv1a};

use crate::cluster::apply::{Context, Events, Outcome, PRIORITY_FIRST};
use crate::job::lifecycle::hold_for;
use crate::{
    CLUSTER_VERSION_LIMITS, Cluster, Config, Errno, Event, InitialState, KeepPartitions, Node,
    NodeBase, NodeConf, NodeFlags, NodeName, Partition, PartitionConf, PartitionName, Reason,
    Refusal, Reply,
};

/// Maximum number of jobs removed by one purge.
pub(crate) const PURGE_MAX: usize = 10_000;

impl Cluster {
    pub(crate) fn configure(
        &mut self,
        cx: &mut Context<'_>,
        config: &Config,
        new_details: Option<&crate::SettingDetails>,
    ) -> Outcome {
        let at = cx.at;
        check_config(config)?;
        let details = self.setting_details.clone();
        if let Some(new) = new_details {
            self.check_external_nodes(new)?;
            self.setting_details = new.clone().into();
        }
        if self.cluster_id == 0 {
            self.cluster_id = cluster_id_of(&config.settings.cluster_name);
            self.job_id_next = config.settings.job_id_first.max(self.job_id_next).max(1);
            self.priority_next = PRIORITY_FIRST;
        }
        self.record_config(at, config);
        let before = (self.settings.clone(), self.nodes.clone(), self.partitions.clone());
        let max_times = self.max_times();
        self.settings = config.settings.clone().into();
        self.settings.keep_stored_associations(&before.0);
        if config.by_order {
            self.undo_changes();
        }
        self.apply_tuning();
        self.apply_suspend_exceptions();
        self.configure_nodes(cx, &config.nodes, config.by_order);
        self.place_nodes();
        self.configure_partitions(&config.partitions, cx.events);
        self.join_partitions();
        self.prune_overrides();
        self.reindex_tables();
        if self.settings.accounting.is_current() {
            self.follow_associations(at, &before.0.accounting.associations);
        }
        self.reset_usage_now(at, &before.0, config.by_order);
        self.follow_max_times(at, &max_times);
        self.end_on_removed_nodes(cx);
        self.end_on_nodes_configured_down(cx);
        self.hold_unrunnable(cx);
        if before.0.licenses != self.settings.licenses && self.version() >= CLUSTER_VERSION_LIMITS {
            self.hold_all_for_invalid_licenses(cx);
        }
        self.follow_setting_details(cx, &details);
        if before != (self.settings.clone(), self.nodes.clone(), self.partitions.clone())
            || details != self.setting_details
        {
            self.updated.config = self.updated.config.max(at);
            self.updated.nodes = self.updated.nodes.max(at);
            self.updated.partitions = self.updated.partitions.max(at);
            cx.events.push(Event::Configured);
            self.note_reconfiguration(at);
        }
        Ok(Reply::Done)
    }

    /// Reverts runtime overrides, node updates, and the partition updates that
    /// `ReconfigFlags` does not keep (scontrol(1), slurm.conf(5)).
    fn undo_changes(&mut self) {
        self.tuning = crate::Tuning::default();
        self.undo_overrides();
        self.undo_node_updates();
        let keep = self.settings.keep_partitions;
        if keep == KeepPartitions::All {
            return;
        }
        for partition in self.partitions.values_mut() {
            let state = partition.conf.state;
            partition.by_hand = false;
            partition.conf = Arc::new(partition.configured.clone());
            if keep == KeepPartitions::State {
                Arc::make_mut(&mut partition.conf).state = state;
            }
        }
    }

    fn configure_nodes(&mut self, cx: &mut Context<'_>, confs: &[NodeConf], by_order: bool) {
        let at = cx.at;
        let named: BTreeSet<&NodeName> = confs.iter().map(|conf| &conf.name).collect();
        let gone: Vec<NodeName> = self.unconfigured(&named);
        for name in gone {
            if self.is_vacant(&name) {
                self.nodes.remove(&name);
                cx.events.push(Event::NodeRemoved(name));
                continue;
            }
            flurm_base::sometimes!("a node was removed from the configuration under a live job");
            let uid = self.settings.slurm_uid;
            let last = u32::try_from(confs.len() + self.nodes.len()).unwrap_or(u32::MAX);
            self.change_node(cx, &name, |node| {
                if !node.removed {
                    node.removed = true;
                    node.base = NodeBase::Down;
                    node.set_reason(at, uid, "removed from the configuration");
                    node.index = node.index.saturating_add(last);
                }
            });
        }
        for (index, conf) in confs.iter().enumerate() {
            let index = u32::try_from(index).expect("the node count fits in u32");
            if self.nodes.contains_key(&conf.name) {
                self.redefine_node(cx, conf, index, by_order);
            } else {
                self.nodes.insert(conf.name.clone(), new_node(at, conf, index));
                self.touch_node(cx, &conf.name);
            }
        }
    }

    /// Returns the static nodes missing from `named`, and renumbers dynamic nodes to follow the
    /// configured ones.
    fn unconfigured(&mut self, named: &BTreeSet<&NodeName>) -> Vec<NodeName> {
        let unconfigured = self.nodes.keys().filter(|name| !named.contains(name)).cloned();
        let (dynamic, gone): (Vec<NodeName>, Vec<NodeName>) =
            unconfigured.partition(|name| self.nodes[name].flags.has(NodeFlags::DYNAMIC_NORM));
        let first = u32::try_from(named.len()).unwrap_or(u32::MAX);
        for (index, name) in (first..).zip(dynamic) {
            self.nodes.get_mut(&name).expect("the node was just listed").index = index;
        }
        gone
    }

    fn configure_partitions(&mut self, confs: &[PartitionConf], events: &mut Events) {
        let mut kept: BTreeMap<PartitionName, Partition> = BTreeMap::new();
        for (index, conf) in confs.iter().enumerate() {
            let index = u32::try_from(index).expect("the partition count fits in u32");
            let earlier = self.partitions.remove(&conf.name);
            let changed = earlier.filter(|old| !old.by_hand && old.configured == *conf);
            let now = changed.map_or_else(|| Arc::new(conf.clone()), |old| old.conf);
            let configured = conf.clone();
            let partition = Partition { conf: now, configured, index, by_hand: false };
            kept.insert(conf.name.clone(), partition);
        }
        let by_hand = std::mem::take(&mut *self.partitions);
        let mut next = u32::try_from(kept.len()).unwrap_or(u32::MAX);
        for (name, mut partition) in by_hand {
            if partition.by_hand {
                partition.index = next;
                next = next.saturating_add(1);
                kept.insert(name, partition);
            } else {
                events.push(Event::PartitionRemoved(name));
            }
        }
        *self.partitions = kept;
    }

    /// Attempts on nodes that are no longer configured end as on a failed node.
    fn end_on_removed_nodes(&mut self, cx: &mut Context<'_>) {
        let removed: Vec<NodeName> =
            self.nodes.values().filter(|node| node.removed).map(|n| n.conf.name.clone()).collect();
        for name in removed {
            self.fail_jobs_on(cx, &name);
        }
    }

    /// Holds pending jobs whose partitions or required nodes no longer exist.
    pub(crate) fn hold_unrunnable(&mut self, cx: &mut Context<'_>) {
        let mut unrunnable: Vec<(JobId, Reason, String)> = Vec::new();
        for job in self.pending() {
            let gone = |name: &&PartitionName| !self.partitions.contains_key(*name);
            if job.partitions.iter().all(|name| gone(&name)) {
                let text = format!("partition {} was removed", job.partition);
                unrunnable.push((job.id, Reason::FailDownPartition, text));
                continue;
            }
            let lost = |name: &&NodeName| self.nodes.get(*name).is_none_or(|node| node.removed);
            let mut required =
                job.spec.nodes_required.iter().filter(|_| !job.spec.chooses_among_nodes());
            if let Some(name) = required.find(lost) {
                let text = format!("node {name} was removed");
                unrunnable.push((job.id, Reason::BadConstraints, text));
            }
        }
        for (id, reason, text) in unrunnable {
            if self.jobs[&id].reason == reason && *self.jobs[&id].reason_text == text {
                continue;
            }
            flurm_base::sometimes!("a job lost its partition or node and was held");
            self.change_job(cx.at, id, |job, _| hold_for(job, reason, &text));
            cx.events.push(Event::JobChanged(id));
        }
    }

    /// Deletes a node that was removed from the configuration, once it has no jobs.
    pub(crate) fn purge_removed_node(&mut self, cx: &mut Context<'_>, name: &NodeName) {
        let removed = self.nodes.get(name).is_some_and(|node| node.removed);
        if removed && self.is_vacant(name) {
            self.nodes.remove(name);
            let mut index = std::mem::take(&mut self.index);
            index.order_tables(self);
            self.index = index;
            self.index.gres_parts.remove(name);
            self.index.orphaned.remove(name);
            self.index.resuming.remove(name);
            self.index.powered.remove(name);
            self.updated.nodes = self.updated.nodes.max(cx.at);
            cx.events.push(Event::NodeRemoved(name.clone()));
        }
    }

    pub(crate) fn update_partition(
        &mut self,
        cx: &mut Context<'_>,
        create: bool,
        conf: &PartitionConf,
    ) -> Outcome {
        let known = self.partitions.contains_key(&conf.name);
        if conf.name.is_empty() || known == create {
            let text = if known { "partition already exists" } else { "no such partition" };
            return Err(Refusal::new(Errno::ESLURM_INVALID_PARTITION_NAME, text));
        }
        if let Some(name) = conf.nodes.iter().find(|name| !self.nodes.contains_key(*name)) {
            return Err(Refusal::new(
                Errno::ESLURM_INVALID_NODE_NAME,
                format!("unknown node {name}"),
            ));
        }
        if conf.is_default {
            for partition in self.partitions.values_mut() {
                Arc::make_mut(&mut partition.conf).is_default = false;
            }
        }
        let last = self.partitions.values().map(|partition| partition.index).max();
        let max_times = self.max_times();
        match self.partitions.get_mut(&conf.name) {
            Some(partition) => partition.conf = Arc::new(conf.clone()),
            None => {
                let index = last.map_or(0, |last| last.saturating_add(1));
                let configured = conf.clone();
                let partition =
                    Partition { conf: Arc::new(conf.clone()), configured, index, by_hand: true };
                self.partitions.insert(conf.name.clone(), partition);
            }
        }
        self.reindex_tables();
        self.updated.partitions = self.updated.partitions.max(cx.at);
        self.follow_max_times(cx.at, &max_times);
        cx.events.push(Event::PartitionChanged(conf.name.clone()));
        Ok(Reply::Done)
    }

    pub(crate) fn delete_partition(
        &mut self,
        cx: &mut Context<'_>,
        name: &PartitionName,
    ) -> Outcome {
        if !self.partitions.contains_key(name) {
            return Err(Refusal::from(Errno::ESLURM_INVALID_PARTITION_NAME));
        }
        // A completing job does not block deletion (`partition_in_use`).
        let uses = |job: &crate::Job| {
            let live = !job.base.is_terminal();
            live && (job.partition == *name || job.partitions.contains(name))
        };
        if self.jobs.values().any(uses) {
            return Err(Refusal::from(Errno::ESLURM_PARTITION_IN_USE));
        }
        self.partitions.remove(name);
        self.prune_overrides();
        self.reindex_tables();
        self.updated.partitions = self.updated.partitions.max(cx.at);
        cx.events.push(Event::PartitionRemoved(name.clone()));
        Ok(Reply::Done)
    }

    /// Purges everything that has expired, except jobs.
    pub(crate) fn purge_expired(&mut self, at: Time) {
        self.purge_requests(at);
        self.purge_decayed_usage(at);
    }

    pub(crate) fn purge(&mut self, cx: &mut Context<'_>) -> Reply {
        self.purge_expired(cx.at);
        let age = self.settings.job_age_min;
        if age.0 == 0 {
            return Reply::Done;
        }
        let due = self.index.finished.iter().take_while(|(ended, _)| *ended + age <= cx.at);
        let due = due.map(|(_, id)| *id).filter(|id| self.may_purge(*id));
        let ids: Vec<JobId> = due.take(PURGE_MAX).collect();
        for id in ids {
            self.remove_job(cx.at, id);
            cx.events.push(Event::JobPurged(id));
        }
        Reply::Done
    }
}

fn check_config(config: &Config) -> Result<(), Refusal> {
    let names: BTreeSet<&NodeName> = config.nodes.iter().map(|conf| &conf.name).collect();
    if names.len() != config.nodes.len() {
        return Err(Refusal::new(Errno::ESLURM_INVALID_NODE_NAME, "a node is configured twice"));
    }
    let partitions: BTreeSet<&PartitionName> =
        config.partitions.iter().map(|conf| &conf.name).collect();
    if partitions.len() != config.partitions.len() {
        let text = "a partition is configured twice";
        return Err(Refusal::new(Errno::ESLURM_INVALID_PARTITION_NAME, text));
    }
    let members = config.partitions.iter().flat_map(|conf| &conf.nodes);
    for name in members {
        if !names.contains(name) {
            let text = format!("a partition names node {name}, which is not configured");
            return Err(Refusal::new(Errno::ESLURM_INVALID_NODE_NAME, text));
        }
    }
    Ok(())
}

pub(crate) fn reconfigure(node: &mut Node, conf: &NodeConf, used: (u32, u64)) {
    if node.removed {
        node.removed = false;
        node.base = if node.registered.is_some() { NodeBase::Up } else { NodeBase::Unknown };
        node.clear_reason();
    }
    node.flags.set(NodeFlags::DYNAMIC_NORM, false);
    if node.configured != *conf {
        if node.configured.features != conf.features {
            node.features_active = None;
        }
        node.conf = conf.clone();
        node.configured = conf.clone();
        node.overhang = used;
    }
}

pub(crate) fn new_node(at: Time, conf: &NodeConf, index: u32) -> Node {
    let (base, flags) = match conf.initial {
        InitialState::Unknown => (NodeBase::Unknown, 0),
        InitialState::Down => (NodeBase::Down, 0),
        InitialState::Drain => (NodeBase::Unknown, NodeFlags::DRAIN),
        InitialState::Fail => (NodeBase::Unknown, NodeFlags::FAIL),
        InitialState::Future => (NodeBase::Future, 0),
        // A cloud node starts powered down.
        InitialState::Cloud => (NodeBase::Up, NodeFlags::CLOUD | NodeFlags::POWERED_DOWN),
    };
    Node {
        conf: conf.clone(),
        configured: conf.clone(),
        overhang: (0, 0),
        index,
        base,
        flags: NodeFlags(flags),
        reason: conf.reason.clone().unwrap_or_default(),
        reason_uid: 0,
        reason_at: conf.reason.as_ref().map(|_| at),
        comment: String::new(),
        operator_down: false,
        removed: false,
        facts: None,
        registered: None,
        last_busy: None,
        features_active: None,
        extra: None,
        orphans: Default::default(),
        power: crate::NodePower::default(),
        resume_at: None,
        instance: Default::default(),
        energy: None,
        loss: None,
    }
}

/// The cluster ID for attempt IDs: an FNV-1a hash of the name, in 2 to 4095 as in Slurm.
fn cluster_id_of(name: &str) -> u16 {
    u16::try_from(fnv1a(name.bytes()) % 4_094).expect("a remainder of 4094 fits") + 2
}
