//! Kubernetes and the cluster's node records, as far as one node set is concerned.

use std::collections::BTreeMap;

use flurm_operator::plan::node_set::{Drain, Phase};

pub(super) const MACHINES: usize = 3;
/// The pod template whose daemon never registers.
pub(super) const BROKEN: u8 = 0;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Link {
    #[default]
    Up,
    /// Its processes may run on.
    Lost,
    /// It is switched off, and has the out-of-service taint.
    Off,
}

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Machine {
    pub(super) link: Link,
    pub(super) is_cordoned: bool,
}

/// The container of a bound pod, which outlives a pod that is removed by force.
#[derive(Clone, Copy, Debug)]
pub(super) struct Container {
    pub(super) ordinal: u32,
    pub(super) machine: usize,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Pod {
    pub(super) uid: usize,
    pub(super) template: u8,
    pub(super) machine: Option<usize>,
    /// According to the API server.
    pub(super) phase: Phase,
    pub(super) is_terminating: bool,
    pub(super) age: i64,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Node {
    /// The UID of the pod that registered last.
    pub(super) daemon: usize,
    pub(super) drain: Option<Drain>,
    pub(super) is_fenced: bool,
    pub(super) has_job: bool,
    /// An administrator has resumed it after the operator relied on its drain.
    pub(super) is_overridden: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Cluster {
    #[default]
    Serving,
    NoQuorum,
    Deleted,
}

#[derive(Clone, Debug, Default)]
pub(super) struct World {
    pub(super) machines: [Machine; MACHINES],
    pub(super) pods: BTreeMap<u32, Pod>,
    /// The containers that run, by the UID of their pod.
    pub(super) containers: BTreeMap<usize, Container>,
    pub(super) nodes: BTreeMap<u32, Node>,
    pub(super) cluster: Cluster,
    pub(super) tolerates_cordon: bool,
    pub(super) last_uid: usize,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Step {
    Bind(u32, usize),
    Register(u32),
    /// The kubelet stops the container of a deleted pod.
    Stop(u32),
    Report(u32, Phase),
}

impl World {
    fn is_reachable(&self, uid: usize) -> bool {
        self.containers.get(&uid).is_some_and(|it| self.machines[it.machine].link == Link::Up)
    }

    fn is_registered(&self, ordinal: u32, uid: usize) -> bool {
        self.nodes.get(&ordinal).is_some_and(|node| node.daemon == uid && !node.is_fenced)
    }

    /// The UID of the pod in which the node's job still has processes.
    pub(super) fn job_runs_in(&self, ordinal: u32) -> Option<usize> {
        let node = self.nodes.get(&ordinal).filter(|node| node.has_job)?;
        self.containers.contains_key(&node.daemon).then_some(node.daemon)
    }

    /// Asserts that requeueing the node's job would not make it run twice.
    pub(super) fn assert_vacant(&self, ordinal: u32, event: &str) {
        let is_overridden = self.nodes.get(&ordinal).is_some_and(|node| node.is_overridden);
        let is_vacant = self.job_runs_in(ordinal).is_none();
        assert!(is_vacant || is_overridden, "{event} while a job runs on {ordinal}");
    }

    pub(super) fn steps(&self) -> Vec<Step> {
        let mut steps = Vec::new();
        for (&ordinal, pod) in &self.pods {
            let Some(machine) = pod.machine else {
                let fits = |it: &usize| {
                    let Machine { link, is_cordoned } = self.machines[*it];
                    !pod.is_terminating
                        && link == Link::Up
                        && (self.tolerates_cordon || !is_cordoned)
                };
                let machine = (0..MACHINES).map(|it| (it + pod.uid) % MACHINES).find(fits);
                steps.extend(machine.map(|machine| Step::Bind(ordinal, machine)));
                continue;
            };
            let is_reachable = self.is_reachable(pod.uid);
            let is_registered = self.is_registered(ordinal, pod.uid);
            let phase = match self.machines[machine].link {
                _ if pod.phase == Phase::Terminated => Phase::Terminated,
                Link::Up if !is_reachable => Phase::Terminated,
                Link::Off if pod.is_terminating => Phase::Terminated,
                Link::Up if is_registered => Phase::Ready,
                _ => Phase::Starting,
            };
            if phase != pod.phase {
                steps.push(Step::Report(ordinal, phase));
            }
            if is_reachable && pod.is_terminating {
                steps.push(Step::Stop(ordinal));
            }
            let can_register = pod.template != BROKEN && self.cluster == Cluster::Serving;
            if is_reachable && can_register && !is_registered {
                steps.push(Step::Register(ordinal));
            }
        }
        steps
    }

    pub(super) fn take(&mut self, step: Step) {
        match step {
            Step::Bind(ordinal, machine) => {
                let pod = self.pod(ordinal);
                (pod.machine, pod.phase) = (Some(machine), Phase::Starting);
                let uid = pod.uid;
                self.containers.insert(uid, Container { ordinal, machine });
            }
            Step::Register(ordinal) => {
                self.assert_vacant(ordinal, "a successor registers");
                let drain = self.nodes.get(&ordinal).and_then(|node| node.drain);
                let daemon = self.pods[&ordinal].uid;
                let node =
                    Node { daemon, drain, is_fenced: false, has_job: false, is_overridden: false };
                self.nodes.insert(ordinal, node);
            }
            Step::Stop(ordinal) => _ = self.containers.remove(&self.pods[&ordinal].uid),
            Step::Report(ordinal, phase) => self.pod(ordinal).phase = phase,
        }
    }

    fn pod(&mut self, ordinal: u32) -> &mut Pod {
        self.pods.get_mut(&ordinal).expect("the step is for an existing pod")
    }

    pub(super) fn create_pod(&mut self, ordinal: u32, template: u8) {
        self.last_uid += 1;
        let (uid, phase) = (self.last_uid, Phase::Unscheduled);
        let pod = Pod { uid, template, machine: None, phase, is_terminating: false, age: 0 };
        assert!(self.pods.insert(ordinal, pod).is_none(), "pod {ordinal} exists");
    }

    /// Stops the machine's containers, and evicts its pods.
    pub(super) fn switch_off(&mut self, machine: usize) {
        self.machines[machine].link = Link::Off;
        self.containers.retain(|_, container| container.machine != machine);
        let pods = self.pods.values_mut().filter(|pod| pod.machine == Some(machine));
        pods.for_each(|pod| pod.is_terminating = true);
    }

    /// Stops the containers whose pods were removed by force.
    pub(super) fn stop_orphans(&mut self) {
        let pods = &self.pods;
        self.containers.retain(|uid, it| pods.get(&it.ordinal).is_some_and(|pod| pod.uid == *uid));
    }

    /// Starts a job on every node in service, whether or not its daemon is still there.
    pub(super) fn start_jobs(&mut self) {
        let nodes = self.nodes.values_mut().filter(|_| self.cluster == Cluster::Serving);
        nodes.filter(|it| it.drain.is_none() && !it.is_fenced).for_each(|it| it.has_job = true);
    }

    pub(super) fn end_job(&mut self, ordinal: u32) {
        if self.job_runs_in(ordinal).is_some_and(|uid| self.is_reachable(uid)) {
            self.nodes.entry(ordinal).and_modify(|node| node.has_job = false);
        }
    }

    /// `flurm node fence`, which refuses a node whose daemon responds.
    pub(super) fn fence(&mut self, ordinal: u32) -> bool {
        if self.nodes.get(&ordinal).is_some_and(|node| self.is_reachable(node.daemon)) {
            return false;
        }
        self.nodes.entry(ordinal).and_modify(|it| (it.is_fenced, it.has_job) = (true, false));
        true
    }

    /// `flurm node drain --keep-other`.
    pub(super) fn drain(&mut self, ordinal: u32) -> bool {
        self.nodes.get_mut(&ordinal).map(|node| node.drain.get_or_insert(Drain::Own)).is_some()
    }

    /// `flurm node resume --only-reason`.
    pub(super) fn resume(&mut self, ordinal: u32) -> bool {
        let resume = |node: &mut Node| node.drain.take_if(|it| *it == Drain::Own);
        self.nodes.get_mut(&ordinal).map(resume).is_some()
    }

    /// `flurm node delete --only-reason`.
    pub(super) fn delete_node(&mut self, ordinal: u32) -> bool {
        match self.nodes.get(&ordinal) {
            Some(node) if node.drain == Some(Drain::Administrator) => {}
            Some(node) if node.has_job => return false,
            _ => _ = self.nodes.remove(&ordinal),
        }
        true
    }
}
