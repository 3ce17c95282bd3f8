//! The changes of [extensions](Extension) by `scontrol update`.

use flurm_base::Time;

use crate::cluster::apply::Outcome;
use crate::{Cluster, Extension, KeepPartitions, Reply, extension};

impl Extension {
    const fn is_of_partition(self) -> bool {
        matches!(self, Self::PartitionTopology | Self::ExclusiveTopology)
    }
}

/// The values that `scontrol update` has given to extensions, by kind and subject. `None` hides the
/// configured one.
pub(crate) type Overrides = std::collections::BTreeMap<(Extension, String), Option<String>>;

impl Cluster {
    /// The override of a cluster-wide extension by `scontrol update`, if there is one.
    pub fn overridden(&self, kind: Extension) -> Option<Option<String>> {
        self.overrides.get(&(kind, String::new())).cloned()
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
        let keeps_power = self.setting::<extension::KeepPowerSave>("").is_some();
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
