//! The settings and state that few nodes have, which are kept beside their [`Node`].

use serde::{Deserialize, Serialize};

use crate::cluster::apply::Context;
use crate::node::changeable::ChangeableFeatures;
use crate::{Cluster, Errno, Limit, Node, NodeBase, NodeFlags, NodeName, Refusal, SettingDetails};

/// What the definition of a dynamic node has beyond [`crate::NodeConf`]. Stored: append fields.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeSettings {
    /// `State=EXTERNAL`.
    pub is_external: bool,
    /// `SuspendTime`, seconds.
    pub suspend_time_s: Option<Limit>,
}

/// The state of one node from cluster version 27. Stored: append fields.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct NodeDetails {
    /// The `SuspendTime` of a dynamic node.
    pub(crate) suspend_time_s: Option<Limit>,
    pub(crate) features: ChangeableFeatures,
}

impl Node {
    /// Whether it has `State=EXTERNAL`: no daemon, and only jobs with `--external`.
    pub const fn is_external(&self) -> bool {
        self.flags.has(NodeFlags::EXTERNAL)
    }

    pub(crate) fn set_external(&mut self, is_external: bool) {
        self.flags.set(NodeFlags::EXTERNAL, is_external);
        self.flags.set(NodeFlags::NO_RESPOND, false);
        (self.facts, self.registered, self.loss) = (None, None, None);
        if !self.is_down() {
            self.base = if is_external { NodeBase::Up } else { NodeBase::Unknown };
        }
    }
}

impl Cluster {
    pub(crate) fn change_node_details(
        &mut self,
        name: &NodeName,
        change: impl FnOnce(&mut NodeDetails),
    ) {
        let mut details = self.node_details.remove(name).unwrap_or_default();
        change(&mut details);
        if details != NodeDetails::default() {
            self.node_details.insert(name.clone(), details);
        }
    }

    /// Whether orders for this node have no daemon to go to.
    pub(crate) fn is_external(&self, name: &NodeName) -> bool {
        self.nodes.get(name).is_some_and(Node::is_external)
    }

    /// The `SuspendTime` in a node's own definition.
    pub(crate) fn own_suspend_time(&self, name: &NodeName) -> Option<Limit> {
        let configured = self.setting_details.suspend_times.get(name).copied();
        configured.or_else(|| self.node_details.get(name)?.suspend_time_s)
    }

    /// Refuses to make a node external that may have processes, because nothing would end them.
    pub(crate) fn check_external_nodes(&self, details: &SettingDetails) -> Result<(), Refusal> {
        let mut nodes = details.external_nodes.iter().filter_map(|name| self.nodes.get(name));
        let Some(node) = nodes.find(|node| !self.may_become_external(node)) else { return Ok(()) };
        let text = format!("node {} must be idle to get State=EXTERNAL", node.conf.name);
        Err(Refusal::new(Errno::ESLURM_NODES_BUSY, text))
    }

    fn may_become_external(&self, node: &Node) -> bool {
        let is_idle = self.is_vacant(&node.conf.name) && node.orphans.is_empty();
        node.is_external() || is_idle && !node.is_away()
    }

    /// Brings the nodes in line with the [`SettingDetails`].
    pub(crate) fn apply_node_settings(&mut self, cx: &mut Context<'_>) {
        let details = self.setting_details.clone();
        let differs = |node: &&Node| {
            !node.flags.has(NodeFlags::DYNAMIC_NORM)
                && !node.removed
                && node.is_external() != details.external_nodes.contains(&node.conf.name)
                && self.may_become_external(node)
        };
        for name in Vec::from_iter(self.nodes().filter(differs).map(|it| it.conf.name.clone())) {
            self.change_node(cx, &name, |node| node.set_external(!node.is_external()));
        }
        for name in Vec::from_iter(self.node_details.keys().cloned()) {
            let is_dynamic = self.nodes.get(&name).map(|it| it.flags.has(NodeFlags::DYNAMIC_NORM));
            self.change_node_details(&name, |own| {
                own.suspend_time_s = own.suspend_time_s.filter(|_| is_dynamic == Some(true));
                own.features.retain(details.helpers.as_ref().filter(|_| is_dynamic.is_some()));
            });
        }
        if details.helpers.is_some() {
            for name in Vec::from_iter(self.nodes.keys().cloned()) {
                self.show_changeable_features(cx, &name);
            }
        }
    }
}
