//! The settings that `scontrol update` can override until `scontrol reconfigure`.

use flurm_base::Time;
use serde::{Deserialize, Serialize};

use crate::cluster::apply::Outcome;
use crate::{Cluster, ClusterAct, KeepPartitions, Reply};

/// A setting that can be overridden with a text. Stored by its number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(into = "u32", try_from = "u32")]
pub enum Overridable {
    /// The `Topology` of a partition.
    PartitionTopology = 1,
    /// `Exclusive=TOPO` of a partition; the text is empty.
    ExclusiveTopology = 2,
    /// `SuspendExcNodes`.
    SuspendExcNodes = 8,
    /// `SuspendExcParts`.
    SuspendExcParts = 9,
    /// `SuspendExcStates`.
    SuspendExcStates = 10,
}

impl From<Overridable> for u32 {
    fn from(kind: Overridable) -> Self {
        kind as Self
    }
}

impl TryFrom<u32> for Overridable {
    type Error = &'static str;

    fn try_from(number: u32) -> Result<Self, Self::Error> {
        use Overridable::*;
        [PartitionTopology, ExclusiveTopology, SuspendExcNodes, SuspendExcParts, SuspendExcStates]
            .into_iter()
            .find(|kind| u32::from(*kind) == number)
            .ok_or("an override of an unknown setting")
    }
}

impl Overridable {
    /// Its name in slurm.conf.
    pub const fn key(self) -> &'static str {
        match self {
            Self::PartitionTopology => "Topology",
            Self::ExclusiveTopology => "Exclusive",
            Self::SuspendExcNodes => "SuspendExcNodes",
            Self::SuspendExcParts => "SuspendExcParts",
            Self::SuspendExcStates => "SuspendExcStates",
        }
    }

    const fn is_of_partition(self) -> bool {
        matches!(self, Self::PartitionTopology | Self::ExclusiveTopology)
    }
}

/// The values that `scontrol update` has given to settings, by kind and partition. `None` hides the
/// configured one.
pub(crate) type Overrides = std::collections::BTreeMap<(Overridable, String), Option<String>>;

impl Cluster {
    /// The text that is in force. `partition` is empty for a setting of the whole cluster.
    pub(crate) fn setting(&self, kind: Overridable, partition: &str) -> Option<&str> {
        let mut overrides = self.overrides.iter();
        if let Some((_, value)) = overrides.find(|((own, of), _)| *own == kind && of == partition) {
            return value.as_deref();
        }
        let own = || self.settings.fabric.partitions.iter().filter(|it| it.partition == partition);
        let [nodes, partitions, states] = &self.settings.suspend_exceptions;
        match kind {
            Overridable::PartitionTopology => own().find_map(|it| it.name.as_deref()),
            Overridable::ExclusiveTopology => own().any(|it| it.is_exclusive).then_some(""),
            Overridable::SuspendExcNodes => Some(nodes),
            Overridable::SuspendExcParts => Some(partitions),
            Overridable::SuspendExcStates => Some(states),
        }
    }

    /// The name of a partition's topology, if it has its own.
    pub fn partition_topology(&self, partition: &str) -> Option<&str> {
        self.setting(Overridable::PartitionTopology, partition)
    }

    /// Whether a partition has `Exclusive=TOPO`.
    pub fn has_exclusive_topology(&self, partition: &str) -> bool {
        self.setting(Overridable::ExclusiveTopology, partition).is_some()
    }

    /// The action that sets or removes a setting of a partition; `None` if it has that value.
    pub fn override_for(
        &self,
        kind: Overridable,
        partition: &str,
        value: Option<&str>,
    ) -> Option<ClusterAct> {
        let differs = value != self.setting(kind, partition);
        let (subject, value) = (partition.to_owned(), value.map(str::to_owned));
        differs.then_some(ClusterAct::Override { kind, subject, value })
    }

    /// The override of a cluster-wide setting, if there is one.
    pub fn overridden(&self, kind: Overridable) -> Option<Option<String>> {
        self.overrides.get(&(kind, String::new())).cloned()
    }

    pub(crate) fn override_setting(
        &mut self,
        at: Time,
        (kind, subject): (Overridable, &str),
        value: Option<String>,
    ) -> Outcome {
        if kind.is_of_partition() && !self.partitions.contains_key(subject) {
            return Err(crate::Errno::ESLURM_INVALID_PARTITION_NAME.into());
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
        let keeps_power = self.settings.keeps_power_save;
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
