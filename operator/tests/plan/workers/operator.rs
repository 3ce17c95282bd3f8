//! A pass of the operator over a `NodeSet`, one request at a time, and its safety properties.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use flurm_operator::plan::node_set::{
    self as plan, Action, Cause, Drain, Goal, Nodes, Phase, Plan, REGISTRATION_SECONDS,
    RETRY_SECONDS,
};

use super::world::{Cluster, Pod, World};
use crate::schedule::Reached;

#[derive(Clone, Copy, Debug)]
pub(super) struct Spec {
    pub(super) replicas: u32,
    pub(super) max_unavailable: u32,
    pub(super) template: u8,
    pub(super) is_valid: bool,
    pub(super) is_deleted: bool,
}

struct Pass {
    spec: Spec,
    pods: BTreeMap<u32, plan::Pod>,
    /// `None` until they have been listed, after the pods.
    nodes: Option<Nodes>,
    actions: VecDeque<(u32, Action)>,
}

#[derive(Default)]
pub(super) struct Operator {
    /// Whether it has removed the node set's finalizer.
    pub(super) is_gone: bool,
    pub(super) last_plan: Plan,
    pub(super) reached: Reached,
    pass: Option<Pass>,
}

impl Spec {
    fn goal(self) -> Goal {
        match self {
            Self { is_deleted: true, .. } => Goal::Delete,
            Self { is_valid: false, .. } => Goal::Freeze,
            Self { replicas, max_unavailable, .. } => Goal::Run { replicas, max_unavailable },
        }
    }
}

impl Operator {
    pub(super) fn kill(&mut self) {
        self.pass = None;
    }

    /// Makes the next request, and returns whether the pass continues.
    pub(super) fn operate(&mut self, spec: Spec, world: &mut World) -> bool {
        let Some(mut pass) = self.pass.take() else {
            let pods = list_pods(world, spec.template);
            self.pass = Some(Pass { spec, pods, nodes: None, actions: VecDeque::new() });
            return true;
        };
        if pass.nodes.is_none() {
            self.plan(&mut pass, world);
        } else if let Some((ordinal, action)) = pass.actions.pop_front() {
            self.reached.insert(pass.check_action(ordinal, action, world));
            if !execute(ordinal, action, pass.spec.template, world) {
                pass.actions.retain(|(other, _)| *other != ordinal);
            }
        }
        self.pass = Some(pass).filter(|pass| !pass.actions.is_empty());
        self.pass.is_some()
    }

    fn plan(&mut self, pass: &mut Pass, world: &mut World) {
        let nodes = list_nodes(world);
        let plan = plan::plan(pass.spec.goal(), &pass.pods, &nodes);
        pass.nodes = Some(nodes);
        pass.actions.extend(&plan.actions);
        pass.check_budget();
        // From here on, the operator relies on the drain of a node that it may hand over.
        for (ordinal, node) in &mut world.nodes {
            let is_own = world.pods.get(ordinal).is_none_or(|pod| pod.uid == node.daemon);
            node.is_overridden &= !is_own;
        }
        if plan.is_gone {
            assert!(pass.spec.is_deleted && world.pods.is_empty(), "pods outlive the node set");
            let is_idle = world.nodes.values().all(|node| !node.has_job);
            assert!(is_idle || world.cluster == Cluster::Deleted, "jobs outlive the node set");
            self.is_gone = true;
            self.reached.insert("node set deleted");
        }
        self.reached.extend(plan.progress("set").map(|progress| progress.reason));
        self.last_plan = plan;
    }
}

impl Pass {
    fn node(&self, ordinal: u32) -> Option<plan::Node> {
        match &self.nodes {
            Some(Nodes::Listed(nodes)) => nodes.get(&ordinal).copied(),
            _ => None,
        }
    }

    /// A pass that takes a serving worker out for an update leaves at most `maxUnavailable` out of
    /// service, not counting those that an administrator has drained.
    fn check_budget(&self) {
        let drain = |ordinal: u32| self.node(ordinal).and_then(|node| node.drain);
        let is_serving = |ordinal: &u32| {
            let is_up = |it: &plan::Pod| it.phase == Phase::Ready && !it.is_terminating;
            self.pods.get(ordinal).is_some_and(|pod| is_up(pod) && !pod.is_cordoned)
                && drain(*ordinal).is_none()
        };
        let (serving, out): (BTreeSet<u32>, BTreeSet<u32>) =
            (0..self.spec.replicas).partition(is_serving);
        let leaving = self.actions.iter().filter(|(ordinal, action)| {
            serving.contains(ordinal) && matches!(action, Action::Drain(_) | Action::Stop)
        });
        let leaving = leaving.count();
        let out = out.into_iter().filter(|it| drain(*it) != Some(Drain::Administrator)).count();
        let is_within = leaving == 0 || leaving + out <= self.spec.max_unavailable as usize;
        assert!(is_within || self.spec.is_deleted, "{leaving} workers leave while {out} are out");
    }

    /// Checks an action against the true state at its execution, and names the situation.
    fn check_action(&self, ordinal: u32, action: Action, world: &World) -> &'static str {
        let is_frozen = !self.spec.is_valid && !self.spec.is_deleted;
        assert!(!is_frozen || action == Action::Fence, "{action:?} with an invalid spec");
        assert_ne!(self.nodes, Some(Nodes::Unknown), "{action:?} without a listing");
        let pod = world.pods.get(&ordinal);
        let is_running = pod.is_some_and(|pod| world.containers.contains_key(&pod.uid));
        match action {
            Action::Create => {
                world.assert_vacant(ordinal, "a successor is created");
                let has_orphan = world.containers.values().any(|it| it.ordinal == ordinal);
                if has_orphan { "created beside an orphan" } else { "created" }
            }
            Action::Stop => {
                if !self.is_exposed(ordinal) {
                    world.assert_vacant(ordinal, "a pod is stopped");
                }
                "stopped"
            }
            Action::Fence => {
                assert!(!is_running, "{ordinal} is fenced while its pod runs");
                world.assert_vacant(ordinal, "a node is fenced");
                if is_frozen { "fenced with an invalid spec" } else { "fenced" }
            }
            Action::Release => {
                assert!(!is_running, "{ordinal} is released while its pod runs");
                let is_due = |pod: &Pod| pod.is_terminating || pod.age >= RETRY_SECONDS;
                assert!(pod.is_none_or(is_due) || self.spec.is_deleted, "a failing pod spins");
                let node = world.nodes.get(&ordinal).filter(|it| it.has_job);
                let is_needed = node.zip(pod).is_some_and(|(node, pod)| node.daemon == pod.uid);
                let has_cluster = self.nodes != Some(Nodes::NoCluster);
                assert!(!(is_needed && has_cluster), "{ordinal} is released before its fence");
                "released"
            }
            Action::Resume | Action::Remove => {
                let drain = self.node(ordinal).and_then(|node| node.drain);
                assert_ne!(drain, Some(Drain::Administrator), "{action:?} of {ordinal}");
                if action == Action::Resume { "resumed" } else { "removed" }
            }
            Action::Drain(Cause::ScaleIn) => "drained for scale-in",
            Action::Drain(Cause::Cordon) => "drained for a cordon",
            Action::Drain(Cause::Update) => "drained for an update",
            Action::Drain(Cause::Deleted) => "drained after a deletion",
        }
    }

    /// Whether no drain can protect the worker's jobs: there is no cluster, or the pod had no node,
    /// and was not expected to register and get a job before the end of this pass.
    fn is_exposed(&self, ordinal: u32) -> bool {
        let pod = &self.pods[&ordinal];
        let is_unexpected = pod.phase == Phase::Unscheduled || pod.age >= REGISTRATION_SECONDS;
        self.nodes == Some(Nodes::NoCluster) || self.node(ordinal).is_none() && is_unexpected
    }
}

fn list_pods(world: &World, template: u8) -> BTreeMap<u32, plan::Pod> {
    let describe = |pod: &Pod| plan::Pod {
        phase: pod.phase,
        is_current: pod.template == template,
        is_terminating: pod.is_terminating,
        is_cordoned: pod.machine.is_some_and(|it| world.machines[it].is_cordoned),
        tolerates_cordon: world.tolerates_cordon,
        age: pod.age,
    };
    world.pods.iter().map(|(ordinal, pod)| (*ordinal, describe(pod))).collect()
}

fn list_nodes(world: &World) -> Nodes {
    let nodes = world.nodes.iter();
    let nodes =
        nodes.map(|(at, node)| (*at, plan::Node { drain: node.drain, is_busy: node.has_job }));
    match world.cluster {
        Cluster::Serving => Nodes::Listed(nodes.collect()),
        Cluster::NoQuorum => Nodes::Unknown,
        Cluster::Deleted => Nodes::NoCluster,
    }
}

/// Returns whether the request succeeds.
fn execute(ordinal: u32, action: Action, template: u8, world: &mut World) -> bool {
    match action {
        Action::Create => world.create_pod(ordinal, template),
        Action::Stop => _ = world.pods.entry(ordinal).and_modify(|it| it.is_terminating = true),
        Action::Release => _ = world.pods.remove(&ordinal),
        _ if world.cluster != Cluster::Serving => return false,
        Action::Drain(_) => return world.drain(ordinal),
        Action::Resume => return world.resume(ordinal),
        Action::Fence => return world.fence(ordinal),
        Action::Remove => return world.delete_node(ordinal),
    }
    true
}
