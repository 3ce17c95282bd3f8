//! Leases and kept nodes in the state machine.

use flurm_base::{JobId, Span};

use super::lease::witness_offsets;
use crate::test_support::{ALICE, Fixture, config, facts, name, spec};
use crate::{
    ClusterAct, JobChanges, JobSpec, LeaseHolder, NodeFacts, Operation, Reason, Reply, Size,
    job_spec,
};

const NODES: [&str; 3] = ["n1", "n2", "n3"];

fn act(fixture: &mut Fixture, act: ClusterAct) -> Reply {
    fixture.apply(&Operation::OfCluster { act }.at(fixture.now)).reply
}

/// Four nodes, of which n3 runs a daemon of `version`.
fn cluster(version: &str) -> Fixture {
    let (mut fixture, mut config) = (Fixture::new(4), config(4));
    config.settings.expedited = crate::ExpeditedRules {
        is_enabled: true,
        lease_s: Some(10),
        replacement_wait_s: Some(60),
        restarts_max: Some(1),
    };
    fixture.configure(config);
    for (node, version) in [("n1", "0.3.0"), ("n2", "1.0.0"), ("n3", version), ("n4", "0.10.1")] {
        let facts = Box::new(NodeFacts { version: Some(version.into()), ..facts() });
        let (at, node) = (fixture.now, name(node));
        fixture.apply(
            &Operation::NodeRegistered { node, facts, running: Vec::new(), features: None }.at(at),
        );
    }
    fixture
}

fn start(fixture: &mut Fixture, nodes: &[&str], change: impl FnOnce(&mut JobSpec)) -> JobId {
    let mut spec =
        job_spec! { size: Size { nodes_min: nodes.len() as u32, ..spec().size }, ..spec() };
    spec.requests.bitflags |= JobSpec::EXPEDITED_REQUEUE;
    change(&mut spec);
    let job = fixture.try_submit(spec).unwrap();
    fixture.starts(job, nodes);
    job
}

/// Fails and fences `lost`, while the job's other nodes confirm the end.
fn lose(fixture: &mut Fixture, job: JobId, nodes: [&str; 3], lost: &str) {
    let holder = LeaseHolder::new(job, fixture.attempt(job), name(lost));
    assert_eq!(act(fixture, ClusterAct::LeaseFenced(holder.clone())), Reply::Stale);
    assert_eq!(act(fixture, ClusterAct::LeaseLost(holder.clone())), Reply::Done);
    for node in nodes.into_iter().filter(|node| *node != lost) {
        fixture.epilog(job, node);
    }
    assert_eq!(fixture.attempt(job), holder.attempt);
    assert_eq!(act(fixture, ClusterAct::LeaseFenced(holder.clone())), Reply::Done);
    assert_eq!(act(fixture, ClusterAct::LeaseLost(holder)), Reply::Stale);
}

#[test]
fn a_run_of_up_to_half_the_nodes_can_be_fenced() {
    for count in 2..200 {
        let offsets = witness_offsets(count);
        assert!(offsets.is_sorted_by(|one, next| one < next) && offsets[0] > 0, "{count}");
        let needed = offsets.len() - offsets.len() / 2;
        for lost in 0..count / 2 {
            let alive = offsets.iter().filter(|offset| (lost + *offset) % count >= count / 2);
            assert!(alive.count() >= needed, "node {lost} of {count}");
        }
    }
}

#[test]
fn only_a_job_that_can_restart_on_several_current_nodes_has_leases() {
    let lease = |version, nodes: &[&str], change: fn(&mut JobSpec)| {
        let mut fixture = cluster(version);
        let job = start(&mut fixture, nodes, change);
        fixture.job(job).lease()
    };
    assert_eq!(lease("0.3.0", &NODES, |_| ()), Some(Span::secs(10)));
    assert_eq!(lease("0.2.0", &NODES, |_| ()), None);
    assert_eq!(lease("26.05.5", &NODES, |_| ()), None);
    assert_eq!(lease("0.3.0", &NODES[..1], |_| ()), None);
    assert_eq!(lease("0.3.0", &NODES, |spec| spec.kill_on_node_fail = false), None);
    assert_eq!(lease("0.3.0", &NODES, |spec| spec.requests.bitflags = 0), None);
}

#[test]
fn the_script_waits_for_every_lease_and_the_job_cannot_shrink() {
    let mut fixture = cluster("0.3.0");
    let job = start(&mut fixture, &NODES, |_| ());
    for node in NODES {
        assert!(!fixture.orders().contains(&"launch 1 n1".to_owned()));
        let (at, attempt) = (fixture.now, fixture.attempt(job));
        fixture.apply(&Operation::NodePrepared { job, attempt, node: name(node), errno: 0 }.at(at));
    }
    assert_eq!(fixture.orders(), ["launch 1 n1"]);
    let shrink = JobChanges { nodes_required: Some(vec![name("n1")]), ..JobChanges::default() };
    assert!(matches!(fixture.updates(job, ALICE, shrink), Reply::Refused(_)));
}

#[test]
fn a_job_keeps_its_healthy_nodes_for_a_time_and_its_restarts_are_bounded() {
    let mut fixture = cluster("0.3.0");
    let job = start(&mut fixture, &NODES, |_| ());
    lose(&mut fixture, job, NODES, "n2");
    assert!(fixture.job(job).is_expediting() && !fixture.cluster.node("n2").unwrap().is_usable());
    let required = |after| {
        let request = fixture.cluster.restart_request(fixture.job(job), fixture.now + after);
        let kept = fixture.cluster.restart_reservations(fixture.now + after).count();
        (request.map(|spec| spec.nodes_required.clone()), kept)
    };
    assert_eq!(required(Span::secs(59)), (Some(vec![name("n1"), name("n3")]), 1));
    assert_eq!(required(Span::secs(60)), (None, 0));
    assert_eq!(crate::Cluster::restore(&fixture.cluster.snapshot()).unwrap().check(), Ok(()));

    let nodes = ["n1", "n3", "n4"];
    fixture.starts(job, &nodes);
    assert_eq!(fixture.job(job).replaced_nodes().as_deref(), Some("n2"));
    lose(&mut fixture, job, nodes, "n1");
    assert_eq!((fixture.job(job).reason, fixture.job(job).restarts), (Reason::MaxRequeue, 2));
    assert_eq!(fixture.cluster.restart_reservations(fixture.now).count(), 0);
}

#[test]
fn a_silent_node_takes_the_blame_from_one_that_lost_its_witness() {
    let mut fixture = cluster("0.3.0");
    let job = start(&mut fixture, &NODES[..2], |_| ());
    let holder = |node| LeaseHolder::new(job, fixture.attempt(job), name(node));
    let (survivor, dead) = (holder("n1"), holder("n2"));
    act(&mut fixture, ClusterAct::LeaseLost(survivor.clone()));
    act(&mut fixture, ClusterAct::LeaseFenced(dead));
    act(&mut fixture, ClusterAct::LeaseLost(survivor));
    assert_eq!(fixture.job(job).failed_node, Some(name("n2")));
}
