//! `plan::node_set` under jobs, drains, cordons, failures and changes of the spec.

mod operator;
mod world;

use std::collections::BTreeSet;

use flurm_operator::plan::node_set::{Drain, Phase, Plan, REGISTRATION_SECONDS, RETRY_SECONDS};
use proptest::prelude::*;
use proptest::sample::select;

use self::operator::{Operator, Spec};
use self::world::{BROKEN, Cluster, Link, MACHINES, Step, World};
use crate::schedule::{Event, Model, PASSES_MAX, Reached, check, events};

const CASES: u32 = 800;
const WORKERS_MAX: u32 = 4;

#[derive(Clone, Copy, Debug)]
enum Fault {
    Replicas(u32),
    MaxUnavailable(u32),
    Template(u8),
    Valid(bool),
    DeleteNodeSet,
    StartJobs,
    EndJob(u32),
    AdminDrain(u32),
    AdminResume(u32),
    DeletePod(u32),
    KillContainer(u32),
    /// Removes the pod and its finalizer, and leaves its container running.
    ForceRemove(u32),
    StopOrphans,
    Cordon(usize, bool),
    Machine(usize, Link),
    Cluster(Cluster),
    Elapse(i64),
}

struct NodeSet {
    spec: Spec,
    world: World,
    operator: Operator,
    /// The nodes that an administrator has drained and not resumed.
    held: BTreeSet<u32>,
}

impl Model for NodeSet {
    type Fault = Fault;
    type Step = Step;

    fn steps(&self) -> Vec<Step> {
        self.world.steps()
    }

    fn take(&mut self, step: Step) {
        self.world.take(step);
    }

    fn inject(&mut self, fault: Fault) {
        let Self { spec, world, held, .. } = self;
        match fault {
            Fault::Replicas(count) => spec.replicas = count,
            Fault::MaxUnavailable(count) => spec.max_unavailable = count,
            Fault::Template(template) => spec.template = template,
            Fault::Valid(is_valid) => spec.is_valid = is_valid,
            Fault::DeleteNodeSet => spec.is_deleted = true,
            Fault::StartJobs => world.start_jobs(),
            Fault::EndJob(ordinal) => world.end_job(ordinal),
            Fault::AdminDrain(ordinal) => {
                if let Some(node) = world.nodes.get_mut(&ordinal) {
                    node.drain = Some(Drain::Administrator);
                    held.insert(ordinal);
                }
            }
            Fault::AdminResume(ordinal) => {
                if let Some(node) = world.nodes.get_mut(&ordinal) {
                    node.is_overridden |= node.drain.take().is_some();
                    held.remove(&ordinal);
                }
            }
            Fault::DeletePod(at) => {
                _ = world.pods.entry(at).and_modify(|it| it.is_terminating = true)
            }
            Fault::KillContainer(ordinal) => world.containers.retain(|_, it| it.ordinal != ordinal),
            Fault::ForceRemove(ordinal) => _ = world.pods.remove(&ordinal),
            Fault::StopOrphans => world.stop_orphans(),
            Fault::Cordon(machine, is_set) => world.machines[machine].is_cordoned = is_set,
            Fault::Machine(machine, Link::Off) => world.switch_off(machine),
            Fault::Machine(machine, link) => world.machines[machine].link = link,
            Fault::Cluster(state) => world.cluster = state,
            Fault::Elapse(seconds) => world.pods.values_mut().for_each(|pod| pod.age += seconds),
        }
    }

    fn operate(&mut self) -> bool {
        let continues = !self.operator.is_gone && self.operator.operate(self.spec, &mut self.world);
        for ordinal in &self.held {
            let drain = self.world.nodes.get(ordinal).and_then(|node| node.drain);
            assert_eq!(drain, Some(Drain::Administrator), "the drain of {ordinal} is undone");
        }
        continues
    }

    fn kill(&mut self) {
        self.operator.kill();
    }
}

impl NodeSet {
    /// Ends all faults and jobs, and runs until the plan is empty.
    fn converge(&mut self) {
        self.finish_pass();
        self.world.machines = Default::default();
        self.world.cluster = Cluster::Serving;
        self.world.stop_orphans();
        self.spec.is_valid = true;
        self.spec.template = self.spec.template.max(BROKEN + 1);
        for _ in 0..PASSES_MAX {
            self.settle();
            self.inject(Fault::Elapse(RETRY_SECONDS));
            (0..WORKERS_MAX).for_each(|ordinal| self.world.end_job(ordinal));
            self.finish_pass();
            let plan = &self.operator.last_plan;
            if self.operator.is_gone || *plan == Plan::default() {
                return;
            }
            // The administrator fences where the condition says so, and after overriding a drain.
            let overridden =
                self.world.nodes.iter().filter(|(_, it)| it.is_overridden && it.has_job);
            let mut lost: Vec<u32> = overridden.map(|(ordinal, _)| *ordinal).collect();
            if plan.progress("set").is_some_and(|it| it.reason == "WaitingForFence") {
                let gone = plan.waiting.keys().filter(|it| !self.world.pods.contains_key(it));
                lost.extend(gone);
            }
            lost.into_iter().for_each(|ordinal| _ = self.world.fence(ordinal));
        }
        panic!("no convergence: {:?}", self.operator.last_plan);
    }

    fn assert_matches_spec(&self) {
        let Self { spec, world, operator, held } = self;
        assert_eq!(operator.is_gone, spec.is_deleted);
        let replicas = if spec.is_deleted { 0 } else { spec.replicas };
        assert!(world.pods.keys().copied().eq(0..replicas), "pods {:?}", world.pods.keys());
        for (ordinal, pod) in &world.pods {
            assert_eq!((pod.template, pod.phase), (spec.template, Phase::Ready));
            let node = world.nodes[ordinal];
            assert!(node.daemon == pod.uid && !node.is_fenced && !pod.is_terminating);
            assert_eq!(node.drain.is_some(), held.contains(ordinal), "drain of {ordinal}");
        }
        let surplus = world.nodes.range(replicas..).any(|(ordinal, _)| !held.contains(ordinal));
        assert!(!surplus || operator.is_gone, "nodes {:?}", world.nodes.keys());
    }

    /// Neither time nor new jobs give the operator anything to do.
    fn assert_fixed_point(&mut self) {
        let before = self.operator.last_plan.clone();
        assert_eq!(before.actions, []);
        self.settle();
        self.inject(Fault::Elapse(REGISTRATION_SECONDS));
        self.inject(Fault::StartJobs);
        self.finish_pass();
        assert_eq!(self.operator.last_plan, before);
    }
}

fn run(replicas: u32, tolerates_cordon: bool, events: &[Event<Fault>]) -> Reached {
    let mut set = NodeSet {
        spec: Spec { replicas, max_unavailable: 1, template: 1, is_valid: true, is_deleted: false },
        world: World { tolerates_cordon, ..World::default() },
        operator: Operator::default(),
        held: BTreeSet::new(),
    };
    set.play(events);
    set.converge();
    set.assert_matches_spec();
    set.assert_fixed_point();
    set.operator.reached
}

fn changes() -> impl Strategy<Value = Fault> {
    let worker = || 0..WORKERS_MAX;
    prop_oneof![
        3 => (0..=WORKERS_MAX).prop_map(Fault::Replicas),
        1 => (1..=3u32).prop_map(Fault::MaxUnavailable),
        3 => (0..4u8).prop_map(Fault::Template),
        2 => worker().prop_map(Fault::AdminDrain),
        2 => worker().prop_map(Fault::AdminResume),
        2 => (0..MACHINES, any::<bool>()).prop_map(|(at, is_set)| Fault::Cordon(at, is_set)),
        2 => select(&[RETRY_SECONDS, REGISTRATION_SECONDS][..]).prop_map(Fault::Elapse),
        1 => prop::bool::weighted(0.7).prop_map(Fault::Valid),
    ]
}

fn failures() -> impl Strategy<Value = Fault> {
    let links = select(&[Link::Up, Link::Up, Link::Lost, Link::Off][..]);
    prop_oneof![
        2 => (0..WORKERS_MAX).prop_map(Fault::DeletePod),
        2 => (0..WORKERS_MAX).prop_map(Fault::KillContainer),
        2 => (0..WORKERS_MAX).prop_map(Fault::ForceRemove),
        1 => Just(Fault::StopOrphans),
        3 => (0..MACHINES, links).prop_map(|(at, link)| Fault::Machine(at, link)),
        1 => select(&[Cluster::NoQuorum, Cluster::Deleted][..]).prop_map(Fault::Cluster),
        3 => Just(Fault::Cluster(Cluster::Serving)),
    ]
}

fn check_with(faults: impl Strategy<Value = Fault> + 'static, expected: &[&str]) {
    let jobs = prop_oneof![Just(Fault::StartJobs), (0..WORKERS_MAX).prop_map(Fault::EndJob)];
    let events = events(prop_oneof![2 => faults, 1 => jobs]);
    let inputs = (1..=WORKERS_MAX, prop::bool::weighted(0.2), events);
    check(CASES, inputs, expected, |(replicas, tolerates, events)| {
        run(replicas, tolerates, &events)
    });
}

#[test]
fn scaling_rollouts_and_cordons_are_safe_and_converge() {
    let drains = ["drained for scale-in", "drained for a cordon", "drained for an update"];
    check_with(changes(), &[&drains[..], &["Draining", "stopped", "resumed", "removed"]].concat());
}

#[test]
fn failures_are_safe_and_converge() {
    let expected = ["WaitingForFence", "created beside an orphan", "fenced with an invalid spec"];
    check_with(prop_oneof![changes(), failures()], &expected);
}

#[test]
fn deletion_is_safe_and_converges() {
    let faults = prop_oneof![4 => changes(), 4 => failures(), 1 => Just(Fault::DeleteNodeSet)];
    check_with(faults, &["node set deleted", "Draining", "WaitingForFence"]);
}

#[test]
fn scale_in_spares_a_pod_that_registers_after_the_listing() {
    let listed =
        [Event::Rounds(1), Event::Step(0), Event::Fault(Fault::Replicas(0)), Event::Requests(2)];
    let registered = [Event::Step(0), Event::Fault(Fault::StartJobs), Event::Requests(8)];
    let reached = run(1, false, &[&listed[..], &registered].concat());
    assert!(reached.contains("drained for scale-in"));
}
