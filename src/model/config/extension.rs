//! Settings that have no field of their own.
//!
//! Callers build [`Settings`] with struct literals, so it cannot gain fields. An extension is an
//! entry of [`Settings::node_set_lists`] whose name starts with `=`, which no `NodeSet` does.
//! Older replicas store it unread, so `apply` heeds one only from [`CLUSTER_VERSION_FABRIC`].

use flurm_base::Time;
use serde::{Deserialize, Serialize};

use crate::cluster::apply::Outcome;
use crate::{CLUSTER_VERSION_FABRIC, Cluster, KeepPartitions, Reply, Settings};

/// The kind of an extension. Stored: append new variants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Extension {
    /// By name: a topology of topology.yaml, encoded; empty for the default one.
    Topology,
    /// By partition: the name of its topology.
    PartitionTopology,
    /// By partition: present with `Exclusive=TOPO`.
    ExclusiveTopology,
    /// Present with `CR_NO_DIST_TOPO_BLOCK`.
    RanksIgnoreTopology,
    /// By `RestrictedCoresPerGPU`: the hostlist of the nodes that have this value.
    RestrictedCores,
    /// The number of channels of `switch/nvidia_imex`.
    ImexChannels,
    /// `node_reg_mem_percent`.
    MemoryPercent,
    /// Present with `ReconfigFlags=KeepPowerSaveSettings`.
    KeepPowerSave,
    /// `SuspendExcNodes`.
    SuspendExcNodes,
    /// `SuspendExcParts`.
    SuspendExcParts,
    /// `SuspendExcStates`.
    SuspendExcStates,
    /// Present with `enable_expedited_requeue`.
    ExpeditedRequeue,
    /// `job_lease`.
    JobLease,
    /// `replacement_wait`.
    ReplacementWait,
    /// `max_expedited_requeue`.
    ExpeditedRequeueMax,
}

impl Extension {
    /// Its name in the configuration.
    pub const fn key(self) -> &'static str {
        match self {
            Self::Topology => "topology",
            Self::PartitionTopology => "Topology",
            Self::ExclusiveTopology => "ExclusiveTopo",
            Self::RanksIgnoreTopology => "CR_NO_DIST_TOPO_BLOCK",
            Self::RestrictedCores => "RestrictedCoresPerGPU",
            Self::ImexChannels => "imex_channel_count",
            Self::MemoryPercent => "node_reg_mem_percent",
            Self::KeepPowerSave => "KeepPowerSaveSettings",
            Self::SuspendExcNodes => "SuspendExcNodes",
            Self::SuspendExcParts => "SuspendExcParts",
            Self::SuspendExcStates => "SuspendExcStates",
            Self::ExpeditedRequeue => "enable_expedited_requeue",
            Self::JobLease => "job_lease",
            Self::ReplacementWait => "replacement_wait",
            Self::ExpeditedRequeueMax => "max_expedited_requeue",
        }
    }

    const fn is_of_partition(self) -> bool {
        matches!(self, Self::PartitionTopology | Self::ExclusiveTopology)
    }
}

/// The values that `scontrol update` has given to extensions, by kind and subject. `None` hides the
/// configured one.
pub(crate) type Overrides = std::collections::BTreeMap<(Extension, String), Option<String>>;

impl Settings {
    /// The `NodeSet`s that list their nodes, each with its hostlist.
    pub fn listed_node_sets(&self) -> impl Iterator<Item = &(String, String)> {
        self.node_set_lists.iter().filter(|(name, _)| !name.starts_with('='))
    }

    /// The subject and value of each extension of a kind.
    pub fn extensions(&self, kind: Extension) -> impl Iterator<Item = (&str, &str)> {
        self.node_set_lists.iter().filter_map(move |(name, value)| {
            let subject = name.strip_prefix('=')?.strip_prefix(kind.key())?.strip_prefix('=')?;
            Some((subject, value.as_str()))
        })
    }

    /// Adds an extension. `subject` is empty for one of the whole cluster.
    pub fn extend(&mut self, kind: Extension, subject: &str, value: impl Into<String>) {
        self.node_set_lists.push((format!("={}={subject}", kind.key()), value.into()));
    }
}

impl Cluster {
    /// The value of an extension that is in force.
    pub fn extension(&self, kind: Extension, subject: &str) -> Option<&str> {
        match self.overrides.iter().find(|((own, of), _)| *own == kind && of == subject) {
            Some((_, value)) => value.as_deref(),
            None => self.settings.extensions(kind).find(|it| it.0 == subject).map(|it| it.1),
        }
    }

    /// The override of a cluster-wide extension by `scontrol update`, if there is one.
    pub fn overridden(&self, kind: Extension) -> Option<Option<String>> {
        self.overrides.get(&(kind, String::new())).cloned()
    }

    /// The value of a cluster-wide extension that changes a rule of `apply`.
    pub(crate) fn applied_extension(&self, kind: Extension) -> Option<&str> {
        self.extension(kind, "").filter(|_| self.version() >= CLUSTER_VERSION_FABRIC)
    }

    pub(crate) fn override_extension(
        &mut self,
        at: Time,
        (kind, subject): (Extension, &str),
        value: Option<String>,
    ) -> Outcome {
        if kind.is_of_partition() && !self.partitions.contains_key(subject) {
            return Err(crate::Errno::InvalidPartitionName.into());
        }
        self.overrides.insert((kind, subject.to_owned()), value);
        self.apply_suspend_exceptions();
        self.reindex_tables();
        self.updated.config = self.updated.config.max(at);
        self.updated.partitions = self.updated.partitions.max(at);
        Ok(Reply::Done)
    }

    /// Drops the overrides that `ReconfigFlags` does not keep at `scontrol reconfigure`.
    pub(crate) fn undo_overrides(&mut self) {
        let keeps_partitions = self.settings.keep_partitions == KeepPartitions::All;
        let keeps_power = self.extension(Extension::KeepPowerSave, "").is_some();
        self.overrides.retain(
            |(kind, _), _| if kind.is_of_partition() { keeps_partitions } else { keeps_power },
        );
    }

    /// Drops the overrides of partitions that no longer exist.
    pub(crate) fn prune_overrides(&mut self) {
        let partitions = &self.partitions;
        self.overrides.retain(|(kind, of), _| {
            !kind.is_of_partition() || partitions.contains_key(of.as_str())
        });
    }
}
