//! The settings that come from files other than slurm.conf, or concern single nodes.

use std::collections::{BTreeMap, BTreeSet};

use flurm_conf::{FeatureRules, Geometry, HierarchicalResource};
use serde::{Deserialize, Serialize};

use crate::cluster::apply::Context;
use crate::{Cluster, Event, Limit, NodeName, Reply};

/// The settings from cluster version 27. Stored: append fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingDetails {
    /// Whether slurm.conf has an `Epilog`.
    pub has_epilog: bool,
    /// `SchedulerParameters=extra_constraints`.
    pub has_extra_constraints: bool,
    /// The nodes of slurm.conf with `State=EXTERNAL`.
    pub external_nodes: BTreeSet<NodeName>,
    /// The seconds of `SuspendTime`, for each node of slurm.conf that has its own.
    pub suspend_times: BTreeMap<NodeName, Limit>,
    /// helpers.conf, with `NodeFeaturesPlugins=node_features/helpers`.
    pub helpers: Option<FeatureRules>,
    /// resources.yaml.
    pub resources: Vec<HierarchicalResource>,
    /// The topologies of rings or tori, by name. The default one also has the empty name.
    pub geometries: BTreeMap<String, Geometry>,
    /// `SlurmctldParameters=enable_stepmgr`.
    pub enables_step_managers: bool,
    /// The flat topologies with `alpha_step_rank`, named as in [`Self::geometries`].
    pub name_ordered_topologies: BTreeSet<String>,
}

impl Cluster {
    /// The settings that [`Self::settings`] does not have.
    pub fn setting_details(&self) -> &SettingDetails {
        &self.setting_details
    }

    /// A copy of `wanted` for a command, unless they are in force or the cluster cannot store them.
    pub fn new_setting_details(&self, wanted: &SettingDetails) -> Option<Box<SettingDetails>> {
        let is_new =
            self.version() >= crate::CLUSTER_VERSION_DETAILS && *self.setting_details != *wanted;
        is_new.then(|| Box::new(wanted.clone()))
    }

    /// Replaces them without a reconfiguration.
    pub(crate) fn replace_setting_details(
        &mut self,
        cx: &mut Context<'_>,
        new: &SettingDetails,
    ) -> Reply {
        let before = std::mem::replace(&mut self.setting_details, new.clone().into());
        if *before != (SettingDetails { has_epilog: before.has_epilog, ..new.clone() }) {
            self.reindex_tables();
            self.follow_setting_details(cx, &before);
            cx.events.push(Event::Configured);
        }
        Reply::Done
    }

    /// Applies them to the nodes and jobs, once the tables are indexed.
    pub(crate) fn follow_setting_details(&mut self, cx: &mut Context<'_>, before: &SettingDetails) {
        self.apply_node_settings(cx);
        if before.resources != self.setting_details.resources {
            self.charge_all_layers();
            self.hold_all_for_invalid_licenses(cx);
        }
    }

    /// Whether the node takes no job because it is COMPLETING. An `Epilog` may rely on that, for example
    /// to clean up after a user's last job. Without one, the node's other resources stay available.
    pub fn awaits_epilog(&self, node: &NodeName) -> bool {
        self.setting_details.has_epilog
            && self.node_use(node).ending > 0
            && !flurm_base::planted::is("model_starts_during_epilogs")
    }
}
