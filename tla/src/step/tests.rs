//! Tests of the step checker with real commands and mutated specifications.

use std::collections::BTreeSet;

use flurm_base::{AttemptId, JobId, Time};
use flurm_model::{
    Actor, Cluster, Command, Config, JobSpec, Limit, Memory, NodeConf, NodeFacts, NodeName,
    Operation, PartitionConf, PartitionName, Placement, Size, Start, job_spec,
};

use super::{ACTIONS, CommandView, STEP, Step, StepSpec};
use crate::steps::{ScanScope, Steps};

const NOW: Time = Time::from_secs(1_000_000);
const JOB: JobId = JobId(1);

/// A configured cluster of two nodes, followed command by command.
struct Followed {
    cluster: Cluster,
    steps: Steps,
}

impl Followed {
    fn new() -> Self {
        let node = |name: &str| NodeConf {
            name: NodeName::from(name),
            cpus: 8,
            cores_per_socket: 8,
            real_memory_mb: 1_000,
            ..NodeConf::default()
        };
        let nodes = vec![node("a"), node("b")];
        let partition = PartitionConf {
            name: PartitionName::from("main"),
            nodes: nodes.iter().map(|node| node.name.clone()).collect(),
            is_default: true,
            time_default: Some(Limit::Max(1)),
            ..PartitionConf::default()
        };
        let partitions = vec![partition];
        let config = Box::new(Config { nodes, partitions, ..Config::default() });
        let mut followed = Self {
            cluster: crate::site::cluster_at(flurm_model::FORMAT_VERSION),
            steps: Steps::default(),
        };
        let facts = NodeFacts {
            cpus: 8,
            boards: 1,
            sockets: 1,
            cores_per_socket: 8,
            threads_per_core: 1,
            real_memory_mb: 1_000,
            ..NodeFacts::default()
        };
        followed.applies(&Operation::configure(config).at(NOW));
        for node in ["a", "b"] {
            let (node, facts) = (NodeName::from(node), Box::new(facts.clone()));
            followed.applies(
                &Operation::NodeRegistered { node, facts, running: vec![], features: None }.at(NOW),
            );
        }
        let size = Size { memory: Some(Memory::PerNode(1)), ..Size::default() };
        let batch = Some(std::sync::Arc::default());
        let spec = Box::new(job_spec! { batch, size, requeue: Some(true), ..JobSpec::default() });
        let by = Actor { uid: 1_000, privileged: false };
        followed.applies(&Operation::submit(None, by, spec).at(NOW));
        followed
    }

    fn attempt(&self) -> AttemptId {
        self.cluster.job(JOB).unwrap().attempt
    }

    fn start(&self) -> Command {
        let node = NodeName::from("a");
        let placement = Placement {
            node,
            cpus: 1,
            memory_mb: 1,
            tasks: 1,
            whole_node: false,
            shared: false,
            gres: Vec::new(),
        };
        let start = Start {
            job: JOB,
            attempt: self.attempt(),
            partition: PartitionName::from("main"),
            placements: vec![placement],
            time_limit: None,
        };
        Operation::schedule(vec![start], vec![]).at(NOW)
    }

    fn confirmation(&self, attempt: AttemptId) -> Command {
        Operation::LaunchConfirmed { job: JOB, attempt, node: NodeName::from("a") }.at(NOW)
    }

    fn epilog(&self) -> Command {
        let (attempt, node) = (self.attempt(), NodeName::from("a"));
        Operation::EpilogComplete { job: JOB, attempt, node, rc: 0 }.at(NOW)
    }

    /// Applies a command and checks its steps.
    fn apply_and_check(&mut self, command: &Command, spec: &StepSpec) -> Result<usize, String> {
        self.cluster.apply(command);
        self.check(command, spec)
    }

    fn check(&mut self, command: &Command, spec: &StepSpec) -> Result<usize, String> {
        let steps = self.steps.after(command, &self.cluster, ScanScope::Touched);
        let mut checker = spec.judge().unwrap();
        for (_, step) in &steps {
            checker.judge(step)?;
        }
        Ok(steps.len())
    }

    fn applies(&mut self, command: &Command) {
        self.apply_and_check(command, &StepSpec::read().unwrap()).unwrap();
    }
}

#[test]
fn the_steps_of_the_product_are_those_of_the_specification() {
    let spec = StepSpec::read().unwrap();
    let mut world = Followed::new();
    assert_eq!(world.apply_and_check(&world.start(), &spec), Ok(1));
    assert_eq!(world.apply_and_check(&world.confirmation(world.attempt()), &spec), Ok(1));
    let node = NodeName::from("a");
    let down = Operation::NodeDown { node, cause: flurm_model::DownCause::Silence }.at(NOW);
    assert_eq!(world.apply_and_check(&down, &spec), Ok(1));
    assert_eq!(world.apply_and_check(&world.epilog(), &spec), Ok(1));
    assert!(world.cluster.job(JOB).unwrap().is_startable());
    assert_eq!(world.apply_and_check(&world.confirmation(AttemptId(7)), &spec), Ok(0));
}

/// Reports a different command to the checker than the one applied.
#[test]
fn a_step_that_no_command_allows_is_refused_with_the_conjunct() {
    let spec = StepSpec::read().unwrap();
    let mut world = Followed::new();
    world.cluster.apply(&world.start());
    let refused = world.check(&world.confirmation(world.attempt()), &spec).unwrap_err();
    assert!(refused.starts_with("Confirmed: \"job.launch = \"needed\" "), "{refused}");

    let mut world = Followed::new();
    let start = world.start();
    world.cluster.apply(&start);
    let none = Operation::schedule(vec![], vec![]).at(NOW);
    let refused = world.check(&none, &spec).unwrap_err();
    assert!(refused.starts_with("Start: \"c.named\" does not hold"), "{refused}");

    let mut world = Followed::new();
    world.applies(&start);
    world.applies(&world.confirmation(world.attempt()));
    let late = world.epilog();
    let Operation::EpilogComplete { job, node, rc, .. } = late.operation.clone() else {
        unreachable!()
    };
    world.cluster.apply(&late);
    let other = Operation::EpilogComplete { job, attempt: AttemptId(7), node, rc }.at(late.at);
    let refused = world.check(&other, &spec).unwrap_err();
    assert!(refused.starts_with("EpilogDone: \"c.current\" does not hold"), "{refused}");
}

/// Every command kind has an action, and a rejection names it.
#[test]
fn every_refusal_names_an_action() {
    let spec = StepSpec::read().unwrap();
    let mut checker = spec.judge().unwrap();
    let job = Followed::new();
    let before = crate::JobView::of(job.cluster.job(JOB).unwrap());
    let mut world = Followed::new();
    world.applies(&world.start());
    let after = Some(crate::JobView::of(world.cluster.job(JOB).unwrap()));
    for (kind, action) in ACTIONS {
        let about = CommandView {
            kind,
            named: false,
            current: false,
            node: None,
            places: Vec::new(),
            answered: Vec::new(),
            marks: BTreeSet::new(),
        };
        let (before, after) = (Some(before.clone()), after.clone());
        let refused = checker.judge(&Step { before, about, after, again: false }).unwrap_err();
        assert!(refused.starts_with(&format!("{action}: \"")), "{refused}");
        assert!(STEP.contains(&format!("\n{action}(c) ==")), "{action}");
    }
}

/// A specification with a changed effect or guard rejects the implementation.
#[test]
fn mutated_specification_rejects_the_implementation() {
    for (from, to) in [
        ("next == Started(job, c.where, c.node)", "next == Started(job, {}, c.node)"),
        ("    /\\ IsStartable(job)\n", "    /\\ job.held\n"),
        ("    /\\ c.kind = \"schedule\"\n", "    /\\ c.kind = \"never\"\n"),
    ] {
        assert!(STEP.contains(from), "the specification has no `{from}`");
        let spec = StepSpec::of(&STEP.replace(from, to)).unwrap();
        let mut world = Followed::new();
        let start = world.start();
        assert!(world.apply_and_check(&start, &spec).is_err(), "{to}");
    }
}
