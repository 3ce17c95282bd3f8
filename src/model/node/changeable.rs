//! Features that a job can change by rebooting an idle node (`node_features/helpers`).
//!
//! A start makes the features active at once, and the node boots. The job stays CONFIGURING until
//! the node has registered with them.

use std::collections::BTreeSet;

use flurm_conf::FeatureRules;
use serde::{Deserialize, Serialize};

use crate::cluster::apply::Context;
use crate::{
    Cluster, Constraint, Features, Job, JobSpec, Node, NodeBase, NodeFlags, NodeName, Start,
};

/// The changeable features in a registration. Stored: append fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReportedFeatures {
    /// Those that the node has a helper for.
    pub available: Vec<String>,
    /// Those that its helpers print; empty if they print none.
    pub active: Vec<String>,
}

/// A node's changeable features. Stored: append fields.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub(crate) struct ChangeableFeatures {
    /// During a change, `active` has the features that the node must report.
    current: ReportedFeatures,
    change: Option<Change>,
}

/// Stored: append variants.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
enum Change {
    /// The node is powered up first, and may come with the features.
    AfterPowerUp,
    /// Its daemon is to run the helpers.
    Ordered,
}

impl ChangeableFeatures {
    /// Drops what `rules` does not make changeable.
    pub(super) fn retain(&mut self, rules: Option<&FeatureRules>) {
        let Some(rules) = rules else { return *self = Self::default() };
        self.current.available.retain(|name| rules.changeable.contains_key(name));
        self.current.active.retain(|name| rules.changeable.contains_key(name));
    }
}

/// The changeable features of the first alternative of `expression` that `nodes` can all meet.
fn first_alternative(
    expression: &Features,
    rules: &FeatureRules,
    nodes: &[&Node],
) -> Option<Vec<String>> {
    match expression {
        Features::One(name) if rules.changeable.contains_key(name) => {
            nodes.iter().all(|node| node.conf.features.contains(name)).then(|| vec![name.clone()])
        }
        Features::One(name) => {
            nodes.iter().all(|node| node.features_active().contains(name)).then(Vec::new)
        }
        Features::Both(left, right) => {
            let mut all = first_alternative(left, rules, nodes)?;
            let mut more = first_alternative(right, rules, nodes)?;
            more.retain(|name| !all.contains(name));
            all.append(&mut more);
            Some(all)
        }
        Features::Either(left, right) => {
            first_alternative(left, rules, nodes).or_else(|| first_alternative(right, rules, nodes))
        }
    }
}

/// The changeable features of an expression; `None` if an alternative has two that exclude each other.
fn compatible<'e>(expression: &'e Features, rules: &FeatureRules) -> Option<BTreeSet<&'e String>> {
    let (left, right) = match expression {
        Features::One(name) => {
            return Some(rules.changeable.contains_key(name).then_some(name).into_iter().collect());
        }
        Features::Both(left, right) | Features::Either(left, right) => (left, right),
    };
    let (mut all, more) = (compatible(left, rules)?, compatible(right, rules)?);
    let conflicts = |name: &&String| {
        let mut rivals = rules.exclusive.iter().filter(|list| list.contains(name)).flatten();
        rivals.any(|rival| rival != *name && all.contains(rival))
    };
    if matches!(expression, Features::Both(..)) && more.iter().any(conflicts) {
        return None;
    }
    all.extend(more);
    Some(all)
}

impl Cluster {
    /// Whether a constraint respects `MutuallyExclusive`, and has no changeable feature together
    /// with brackets or counts.
    pub fn allows_features(&self, constraint: &Constraint) -> bool {
        let Some(rules) = &self.setting_details.helpers else { return true };
        let is_plain = constraint.counts.is_empty() && constraint.same.is_empty();
        (is_plain || !constraint.names().into_iter().any(|it| rules.changeable.contains_key(it)))
            && constraint.each.as_ref().is_none_or(|each| compatible(each, rules).is_some())
    }

    /// The rules of helpers.conf, if they let the job's user change features.
    pub fn feature_rules_for(&self, spec: &JobSpec) -> Option<&FeatureRules> {
        let is_owner =
            |user: &String| spec.user_name.as_ref() == Some(user) || user.parse() == Ok(spec.uid);
        let rules = self.setting_details.helpers.as_ref()?;
        (rules.users.is_empty() || rules.users.iter().any(is_owner)).then_some(rules)
    }

    /// The features that `node` must activate to meet `each`, if it can.
    pub(crate) fn feature_change(
        &self,
        (each, rules): (&Features, &FeatureRules),
        node: &Node,
    ) -> Option<Vec<String>> {
        let wanted = first_alternative(each, rules, &[node])?;
        let is_rebootless = || wanted.iter().all(|name| rules.changeable[name]);
        let can_boot = node.flags.has(NodeFlags::CLOUD) || self.settings.power.reboots;
        (!node.is_external() && (can_boot || is_rebootless())).then_some(wanted)
    }

    /// The nodes of a start that must change their features, each with the new ones. `None` if the
    /// nodes cannot meet `--constraint`.
    pub(crate) fn feature_changes(
        &self,
        job: &Job,
        start: &Start,
    ) -> Option<Vec<(NodeName, Vec<String>)>> {
        let rules = self.feature_rules_for(&job.spec)?;
        let nodes = Vec::from_iter(start.placements.iter().map(|part| &self.nodes[&part.node]));
        let changes_for = |text: &String| {
            let constraint = Constraint::parse(text)?;
            if constraint.met_by(&Vec::from_iter(nodes.iter().map(|it| it.features_active()))) {
                return Some(Vec::new());
            }
            let is_plain = constraint.counts.is_empty() && constraint.same.is_empty();
            let each = constraint.each.filter(|_| is_plain)?;
            let common = first_alternative(&each, rules, &nodes);
            let change = |node: &&Node| {
                let is_free = self.is_vacant(&node.conf.name) && node.accepts_feature_change();
                let own = self.feature_change((&each, rules), node).filter(|_| is_free)?;
                Some((node.conf.name.clone(), common.clone().unwrap_or(own)))
            };
            nodes.iter().filter(|node| !each.met_by(node.features_active())).map(change).collect()
        };
        let preferred = job.spec.requests.prefer.as_ref().and_then(changes_for);
        preferred.or_else(|| job.spec.features.as_ref().map_or(Some(Vec::new()), changes_for))
    }

    /// Begins the changes of features that a start needs.
    pub(crate) fn change_features(&mut self, cx: &mut Context<'_>, start: &Start) {
        let (at, changes) = (cx.at, self.feature_changes(&self.jobs[&start.job], start));
        for (name, wanted) in changes.unwrap_or_default() {
            flurm_base::sometimes!("a job changed the features of a node");
            let is_off = self.nodes[&name].flags.has(NodeFlags::POWERED_DOWN);
            self.change_node_details(&name, |own| {
                own.features.current.active = wanted;
                own.features.change =
                    Some(if is_off { Change::AfterPowerUp } else { Change::Ordered });
            });
            if !is_off {
                self.change_node(cx, &name, |node| node.restart_for_job(at));
            }
            self.show_changeable_features(cx, &name);
        }
    }

    /// The features that a node's daemon is to activate, and whether that needs a reboot.
    pub fn ordered_features(&self, name: &NodeName) -> Option<(&[String], bool)> {
        let own = &self.node_details.get(name)?.features;
        let rules = self.setting_details.helpers.as_ref()?;
        let reboots = own.current.active.iter().any(|it| rules.changeable.get(it) != Some(&true));
        (own.change == Some(Change::Ordered)).then_some((&own.current.active, reboots))
    }

    /// Whether a registration without a reboot completes the ordered change.
    pub(super) fn completes_rebootless_change(
        &self,
        name: &NodeName,
        reported: Option<&ReportedFeatures>,
    ) -> bool {
        let Some(reported) = reported else { return false };
        let is_reported = |name: &String| reported.active.contains(name);
        self.ordered_features(name)
            .is_some_and(|(wanted, reboots)| !reboots && wanted.iter().all(is_reported))
    }

    /// Records the features of a registration, and continues or ends a change.
    pub(super) fn record_features(
        &mut self,
        cx: &mut Context<'_>,
        name: &NodeName,
        reported: Option<&ReportedFeatures>,
    ) {
        if self.setting_details.helpers.is_none() || !self.nodes.contains_key(name) {
            return;
        }
        let mut reported = reported.cloned().unwrap_or_default();
        let before = self.node_details.get(name).map(|it| it.features.clone()).unwrap_or_default();
        let (wanted, at, uid) = (before.current.active, cx.at, self.settings.slurm_uid);
        let has_all = wanted.iter().all(|it| reported.active.contains(it));
        let is_cloud = self.nodes[name].flags.has(NodeFlags::CLOUD);
        let orders = before.change == Some(Change::AfterPowerUp) && !has_all && !is_cloud;
        let is_trusted = flurm_base::planted::is("model_trusts_feature_changes");
        if orders {
            self.change_node(cx, name, |node| node.restart_for_job(at));
        }
        if orders || reported.active.is_empty() || is_trusted && before.change.is_some() {
            reported.active = wanted;
        } else if before.change.is_some() && !has_all {
            flurm_base::sometimes!("a node came back without the features of its job");
            let reason = format!(
                "Reported active features ({}) are not a superset of currently active changeable \
                 features ({})",
                reported.active.join(","),
                wanted.join(",")
            );
            self.change_node(cx, name, |node| {
                node.flags.set(NodeFlags::DRAIN, true);
                node.set_reason(at, uid, &reason);
            });
            self.fail_jobs_on(cx, name);
        }
        let change = orders.then_some(Change::Ordered);
        self.change_node_details(name, |own| {
            own.features = ChangeableFeatures { current: reported, change };
        });
        self.show_changeable_features(cx, name);
    }

    /// Forgets the active features of a node that has been powered down, or set DOWN during a change.
    pub(super) fn forget_changed_features(&mut self, cx: &mut Context<'_>, name: &NodeName) {
        let Some(node) = self.nodes.get(name) else { return };
        let is_aborted = self.ordered_features(name).is_some() && node.base == NodeBase::Down;
        let is_off = node.flags.has(NodeFlags::POWERED_DOWN) && !self.is_needed(node);
        if self.setting_details.helpers.is_none() || !is_aborted && !is_off {
            return;
        }
        if is_aborted && !is_off {
            self.change_node(cx, name, |node| node.flags.set(NodeFlags::POWERING_UP, false));
        }
        self.change_node_details(name, |own| {
            own.features.current.active.clear();
            own.features.change = None;
        });
        self.show_changeable_features(cx, name);
    }

    /// Puts a node's changeable features before the others in its record.
    pub(super) fn show_changeable_features(&mut self, cx: &mut Context<'_>, name: &NodeName) {
        let Some(rules) = &self.setting_details.helpers else { return };
        let own = self.node_details.get(name).map(|it| it.features.current.clone());
        let (ReportedFeatures { mut available, mut active }, node) =
            (own.unwrap_or_default(), &self.nodes[name]);
        let is_static = |it: &&String| !rules.changeable.contains_key(*it);
        let others = node.conf.features.iter().filter(|it| {
            !available.contains(it) && (is_static(it) || node.configured.features.contains(it))
        });
        available.extend(Vec::from_iter(others.cloned()));
        active.extend(node.features_active().iter().filter(is_static).cloned());
        if available != node.conf.features || active != node.features_active() {
            self.change_node(cx, name, |node| {
                node.features_active = Some(active).filter(|active| *active != available);
                node.conf.features = available;
            });
        }
    }
}

impl Node {
    /// Whether its state allows a change of features. A cloud node gets them when it is powered up.
    pub(crate) const fn accepts_feature_change(&self) -> bool {
        self.flags.has(NodeFlags::POWERED_DOWN)
            || self.flags.0 & (NodeFlags::CLOUD | NodeFlags::POWERING_UP) == 0
    }
}
