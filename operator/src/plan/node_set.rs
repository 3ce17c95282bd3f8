//! Scaling, rollouts, cordons and fences of workers.

use std::collections::{BTreeMap, BTreeSet};

use super::Progress;

/// The minimum lifetime of a pod that fails, so that failures do not spin.
pub const RETRY_SECONDS: i64 = 10;
/// The minimum lifetime of an unregistered pod, which may register and get a job at any moment.
pub const REGISTRATION_SECONDS: i64 = 60;

/// The stage of a pod's life cycle.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Phase {
    /// It has no Kubernetes node: it has never run, or its node has been deleted.
    Unscheduled,
    /// It may be running, but is not ready.
    Starting,
    /// Its daemon has registered.
    Ready,
    /// It is certain that none of its processes runs.
    Terminated,
}

/// A worker's pod.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pod {
    /// Its phase.
    pub phase: Phase,
    /// Whether it has the template of the spec.
    pub is_current: bool,
    /// Whether it is being deleted.
    pub is_terminating: bool,
    /// Whether its Kubernetes node is cordoned.
    pub is_cordoned: bool,
    /// Whether a replacement could be scheduled on that node again.
    pub tolerates_cordon: bool,
    /// Seconds since its creation.
    pub age: i64,
}

/// The owner of a node's drain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Drain {
    /// The operator.
    Own,
    /// Anyone else.
    Administrator,
}

/// A worker's record in the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Node {
    /// Its drain flag.
    pub drain: Option<Drain>,
    /// Whether a job holds it, or waits for its fence.
    pub is_busy: bool,
}

/// The cluster's records of the workers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Nodes {
    /// By ordinal.
    Listed(BTreeMap<u32, Node>),
    /// The cluster exists, but has not answered.
    Unknown,
    /// There is no such `FlurmCluster`.
    NoCluster,
}

/// The desired state of a node set.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    /// This many current workers.
    Run {
        /// Their number.
        replicas: u32,
        /// The budget of a rollout.
        max_unavailable: u32,
    },
    /// The node set is being deleted.
    Delete,
    /// The spec is invalid. Only fences continue, because jobs wait for them.
    Freeze,
}

/// The cause of a worker's drain.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cause {
    /// Its ordinal is beyond the replicas.
    ScaleIn,
    /// Its Kubernetes node is cordoned.
    Cordon,
    /// Its template is outdated.
    Update,
    /// Someone else has deleted its pod, or its pod is gone.
    Deleted,
}

/// An operation on one worker. After a failure, that worker's later actions must be skipped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Creates its pod.
    Create,
    /// Drains its node, and keeps an administrator's reason.
    Drain(Cause),
    /// Undoes the operator's own drain.
    Resume,
    /// Deletes its pod, which the finalizer keeps.
    Stop,
    /// Tells the cluster that nothing runs on its node.
    Fence,
    /// Deletes its pod and removes the finalizer.
    Release,
    /// Deletes its node, unless an administrator has drained it.
    Remove,
}

/// The next step towards the spec.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// Actions by ordinal, in order.
    pub actions: Vec<(u32, Action)>,
    /// The workers that do not match the spec, with the reason.
    pub waiting: BTreeMap<u32, Wait>,
    /// Whether nothing is left of a node set that is being deleted.
    pub is_gone: bool,
}

/// The reason why a worker does not match the spec, with the most urgent first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Wait {
    /// Its pod is gone without evidence that it has stopped, and jobs depend on that.
    Fence,
    /// Its pod has been deleted, and the kubelet has not confirmed that it has stopped.
    Termination,
    /// It is draining.
    Jobs,
    /// It has not registered.
    Start,
    /// It is outdated, and the rollout's budget is used up.
    Turn,
}

impl Plan {
    /// Describes the most urgent reason to wait.
    pub fn progress(&self, node_set: &str) -> Option<Progress> {
        let wait = *self.waiting.values().min()?;
        let ordinals = || self.waiting.iter().filter(|(_, each)| **each == wait);
        let names = ordinals().take(8).map(|(ordinal, _)| format!("{node_set}-{ordinal}"));
        let mut names = names.collect::<Vec<_>>().join(", ");
        if let more @ 1.. = ordinals().skip(8).count() {
            names += &format!(" and {more} more");
        }
        let (reason, text) = match wait {
            Wait::Fence => (
                "WaitingForFence",
                "the pod is gone, but may still run jobs; check its machine, then run \
                 `flurm node fence`",
            ),
            Wait::Termination => {
                ("WaitingForTermination", "waiting for the kubelet to confirm the pod's end")
            }
            Wait::Jobs => ("Draining", "waiting for jobs to end"),
            Wait::Start => ("Starting", "waiting for the worker to register"),
            Wait::Turn => ("RollingUpdate", "outdated"),
        };
        Some(Progress::new(reason, format!("{names}: {text}")))
    }

    fn add(&mut self, ordinal: u32, actions: &[Action], wait: Option<Wait>) {
        self.actions.extend(actions.iter().map(|action| (ordinal, *action)));
        self.waiting.extend(wait.map(|wait| (ordinal, wait)));
    }
}

/// Plans the next step of a node set.
pub fn plan(goal: Goal, pods: &BTreeMap<u32, Pod>, nodes: &Nodes) -> Plan {
    let mut plan = Plan::default();
    let (replicas, budget, nodes) = match (goal, nodes) {
        (Goal::Run { replicas, max_unavailable }, Nodes::Listed(nodes)) => {
            (replicas, max_unavailable, nodes)
        }
        (Goal::Delete, Nodes::Listed(nodes)) => (0, 0, nodes),
        (Goal::Freeze, Nodes::Listed(_)) => {
            let ended = pods.iter().filter(|(_, pod)| pod.phase == Phase::Terminated);
            plan.actions.extend(ended.map(|(ordinal, _)| (*ordinal, Action::Fence)));
            return plan;
        }
        (Goal::Delete, Nodes::NoCluster) => {
            for (ordinal, pod) in pods {
                let has_ended = matches!(pod.phase, Phase::Terminated);
                let action =
                    if has_ended || never_runs(pod) { Action::Release } else { Action::Stop };
                plan.add(*ordinal, &[action], Some(Wait::Termination));
            }
            plan.is_gone = pods.is_empty();
            return plan;
        }
        (_, Nodes::Unknown | Nodes::NoCluster) => return plan,
    };
    let updating = select_updates(replicas, budget, pods, nodes);
    let ordinals: BTreeSet<u32> =
        (0..replicas).chain(pods.keys().copied()).chain(nodes.keys().copied()).collect();
    for ordinal in ordinals {
        let (node, is_wanted) = (nodes.get(&ordinal), ordinal < replicas);
        let (actions, wait) = match pods.get(&ordinal) {
            None => without_pod(node, is_wanted),
            Some(pod) => {
                let causes = [
                    (pod.is_terminating, Cause::Deleted),
                    (!is_wanted, Cause::ScaleIn),
                    (updating.contains(&ordinal), Cause::Update),
                    (pod.is_cordoned, Cause::Cordon),
                ];
                with_pod(pod, node, causes.into_iter().find_map(|(is, cause)| is.then_some(cause)))
            }
        };
        plan.add(ordinal, &actions, wait);
    }
    plan.is_gone = goal == Goal::Delete && plan.actions.is_empty() && plan.waiting.is_empty();
    plan
}

/// The scheduler cannot bind a pod that is being deleted.
fn never_runs(pod: &Pod) -> bool {
    pod.phase == Phase::Unscheduled && pod.is_terminating
}

/// The outdated workers whose turn it is: those that serve no jobs anyway, and then others within
/// the budget, idle ones first.
fn select_updates(
    replicas: u32,
    max_unavailable: u32,
    pods: &BTreeMap<u32, Pod>,
    nodes: &BTreeMap<u32, Node>,
) -> BTreeSet<u32> {
    let drain = |ordinal: &u32| nodes.get(ordinal).and_then(|node| node.drain);
    // An administrator's drain may last for ever, so it must not use up the budget.
    let is_available = |ordinal: &u32| {
        let is_up = |pod: &Pod| pod.phase == Phase::Ready && !pod.is_terminating;
        pods.get(ordinal).is_some_and(|pod| is_up(pod) && !pod.is_cordoned)
            && drain(ordinal) != Some(Drain::Own)
    };
    let unavailable = (0..replicas).filter(|ordinal| !is_available(ordinal)).count();
    let outdated = pods.range(..replicas).filter(|(_, pod)| !pod.is_current).map(|(at, _)| *at);
    let (mut serving, mut selected): (Vec<u32>, Vec<u32>) =
        outdated.partition(|ordinal| is_available(ordinal) && drain(ordinal).is_none());
    serving.sort_by_key(|ordinal| nodes.get(ordinal).is_some_and(|node| node.is_busy));
    selected.extend(serving.iter().take((max_unavailable as usize).saturating_sub(unavailable)));
    selected.into_iter().collect()
}

fn without_pod(node: Option<&Node>, is_wanted: bool) -> (Vec<Action>, Option<Wait>) {
    match node {
        // A pod that was removed by force may still accept jobs, so only a drained node stays idle.
        Some(Node { drain: None, is_busy }) => {
            let cause = if is_wanted { Cause::Deleted } else { Cause::ScaleIn };
            let idle = if is_wanted { Wait::Start } else { Wait::Jobs };
            (vec![Action::Drain(cause)], Some(if *is_busy { Wait::Fence } else { idle }))
        }
        // A new daemon would report these jobs as gone, and they could run twice.
        Some(node) if node.is_busy => (vec![], Some(Wait::Fence)),
        _ if is_wanted => (vec![Action::Create], Some(Wait::Start)),
        // The record keeps an administrator's drain for a later scale-out.
        Some(node) if node.drain != Some(Drain::Administrator) => (vec![Action::Remove], None),
        _ => (vec![], None),
    }
}

fn with_pod(pod: &Pod, node: Option<&Node>, cause: Option<Cause>) -> (Vec<Action>, Option<Wait>) {
    if never_runs(pod) {
        // This is no fence: a node that still has jobs then waits for one, without a successor.
        return (vec![Action::Release], Some(Wait::Termination));
    }
    if pod.phase == Phase::Terminated {
        // The successor is created only after the release, so a fence never meets its jobs.
        let is_due = pod.is_terminating || pod.age >= RETRY_SECONDS;
        let release = is_due.then_some(Action::Release);
        return ([Action::Fence].into_iter().chain(release).collect(), Some(Wait::Start));
    }
    let Some(cause) = cause else {
        let is_ready = pod.phase == Phase::Ready;
        let resumes = is_ready && node.is_some_and(|node| node.drain == Some(Drain::Own));
        let wait = match (is_ready, pod.is_current) {
            (false, _) => Some(Wait::Start),
            (true, false) => Some(Wait::Turn),
            (true, true) => None,
        };
        return (resumes.then_some(Action::Resume).into_iter().collect(), wait);
    };
    let wait = Some(if pod.is_terminating { Wait::Termination } else { Wait::Jobs });
    let may_register = pod.phase != Phase::Unscheduled && pod.age < REGISTRATION_SECONDS;
    match node {
        Some(Node { drain: None, .. }) => (vec![Action::Drain(cause)], wait),
        Some(Node { is_busy: true, .. }) => (vec![], wait),
        _ if pod.is_terminating => (vec![], wait),
        _ if cause == Cause::Cordon && pod.tolerates_cordon => (vec![], None),
        None if may_register => (vec![], Some(Wait::Start)),
        _ => (vec![Action::Stop], Some(Wait::Termination)),
    }
}
