//! The last configurations, for `flurm conf history` and `flurm conf rollback`.

use std::sync::Arc;

use flurm_base::Time;
use serde::{Deserialize, Serialize};

use crate::{CLUSTER_VERSION_POLICY, Cluster, Config, NodeFlags};

/// Number of configurations that are kept, including the one in force.
pub const CONFIG_HISTORY_MAX: usize = 10;

/// A configuration that has been in force.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ConfigRecord {
    /// When it was applied.
    pub at: Time,
    /// Its content. `settings.files.serial` is its number.
    pub config: Arc<Config>,
}

impl Cluster {
    /// The last configurations that differ from their predecessors, oldest first.
    pub fn config_history(&self) -> &[ConfigRecord] {
        &self.config_history
    }

    /// The configuration in force, without the changes that `scontrol` has made to nodes and
    /// partitions.
    pub fn config_in_force(&self) -> Config {
        let is_listed = |flags: NodeFlags| !flags.has(NodeFlags::DYNAMIC_NORM);
        let nodes = self.nodes().filter(|node| !node.removed && is_listed(node.flags));
        let partitions = self.partitions().filter(|partition| !partition.by_hand);
        Config {
            settings: self.settings().clone(),
            nodes: nodes.map(|node| node.configured.clone()).collect(),
            partitions: partitions.map(|partition| partition.configured.clone()).collect(),
            by_order: false,
        }
    }

    /// Records the configuration that is in force when the cluster version first allows it.
    pub(crate) fn begin_config_history(&mut self, at: Time) {
        if self.is_configured() && self.config_history.is_empty() {
            self.record_config(self.updated.config.min(at), &self.config_in_force());
        }
    }

    pub(crate) fn record_config(&mut self, at: Time, config: &Config) {
        let digest = config.settings.files.digest;
        let last = self.config_history.last();
        let is_known = last.is_some_and(|last| last.config.settings.files.digest == digest);
        if is_known || self.version() < CLUSTER_VERSION_POLICY {
            return;
        }
        if self.config_history.len() >= CONFIG_HISTORY_MAX {
            self.config_history.remove(0);
        }
        self.config_history.push(ConfigRecord { at, config: Arc::new(config.clone()) });
    }
}
