//! Which nodes a job may use by `State=EXTERNAL`, `--extra` and changeable features.

use std::sync::OnceLock;

use flurm_base::{BitSet, work};

use crate::{Cluster, Constraint, ExtraConstraint, JobSpec, Node, NodeExtra, NodeName};

/// Some nodes of one version of a cluster. Sets of them are by [`Node::index`].
#[derive(Clone, Debug, PartialEq)]
pub struct NodeFilters {
    cluster: Cluster,
    names: Vec<NodeName>,
    all: BitSet,
    external: BitSet,
    /// For admission, which disregards what may change: `Extra`, and the nodes' states.
    is_for_admission: bool,
    /// Parsed when the first job needs them.
    extras: OnceLock<Vec<(usize, NodeExtra)>>,
}

impl Eq for NodeFilters {}

impl Node {
    /// `Extra`: what an administrator has set, or else what the daemon has reported.
    pub fn extra_text(&self) -> Option<&str> {
        self.extra.as_deref().or_else(|| self.facts.as_ref()?.extra.as_deref())
    }
}

impl NodeFilters {
    /// `None` if these rules let every job use all of `nodes`.
    pub fn of(cluster: &Cluster, nodes: &[&Node], is_for_admission: bool) -> Option<Self> {
        let details = cluster.setting_details();
        let external = nodes.iter().filter(|node| node.is_external());
        let external: BitSet = external.map(|node| node.index as usize).collect();
        let applies =
            details.has_extra_constraints || details.helpers.is_some() || !external.is_empty();
        applies.then(|| Self {
            cluster: cluster.clone(),
            names: nodes.iter().map(|node| node.conf.name.clone()).collect(),
            all: nodes.iter().map(|node| node.index as usize).collect(),
            external,
            is_for_admission,
            extras: OnceLock::new(),
        })
    }

    fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.names.iter().filter_map(|name| self.cluster.node(name))
    }

    /// The nodes that a job may use; `None` for all.
    pub fn allowed(&self, spec: &JobSpec) -> Option<BitSet> {
        let constraint = self.cluster.extra_constraint(spec).filter(|_| !self.is_for_admission);
        let avoids_external = !spec.is_external() && !self.external.is_empty();
        let mut allowed = match constraint {
            Some(constraint) => {
                let extra =
                    |it: &Node| Some((it.index as usize, NodeExtra::parse(it.extra_text()?)?));
                let extras = self.extras.get_or_init(|| self.nodes().filter_map(extra).collect());
                extras.iter().filter(|(_, extra)| constraint.met_by(extra)).map(|it| it.0).collect()
            }
            None => avoids_external.then(|| self.all.clone())?,
        };
        if avoids_external {
            allowed.subtract(&self.external);
        }
        Some(allowed)
    }

    /// The nodes that would meet a job's constraint after a change of their features.
    pub fn changeable(&self, spec: &JobSpec, constraint: &Constraint) -> BitSet {
        let rules = self.cluster.feature_rules_for(spec);
        let Some((each, rules)) = constraint.each.as_ref().zip(rules) else { return BitSet::new() };
        let names = constraint.names();
        if !names.iter().any(|name| rules.changeable.contains_key(*name))
            || !self.cluster.allows_features(constraint)
        {
            return BitSet::new();
        }
        work::count(self.names.len() * names.len());
        let changes = |node: &&Node| {
            !each.met_by(node.features_active())
                && (self.is_for_admission || node.accepts_feature_change())
                && self.cluster.feature_change((each, rules), node).is_some()
        };
        self.nodes().filter(changes).map(|node| node.index as usize).collect()
    }
}

impl Cluster {
    /// A job's `--extra` if it restricts the nodes. Text from before `extra_constraints` was set
    /// does not, unless it is an expression.
    fn extra_constraint(&self, spec: &JobSpec) -> Option<ExtraConstraint> {
        let text = spec.requests.extra.as_deref();
        ExtraConstraint::parse(text.filter(|_| self.setting_details.has_extra_constraints)?)
    }

    /// Whether [`NodeFilters::allowed`] has all of `nodes`.
    pub(crate) fn allows_nodes<'n>(
        &self,
        spec: &JobSpec,
        mut nodes: impl Iterator<Item = &'n Node>,
    ) -> bool {
        let constraint = self.extra_constraint(spec);
        nodes.all(|node| {
            let extra = || node.extra_text().and_then(NodeExtra::parse).unwrap_or_default();
            (!node.is_external() || spec.is_external())
                && constraint.as_ref().is_none_or(|constraint| constraint.met_by(&extra()))
        })
    }
}
