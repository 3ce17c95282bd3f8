//! Tests of lost nodes and fences.

use flurm_base::{JobId, Span, Time};

use crate::test_support::{ALICE, Fixture, config, name, spec};
use crate::{
    Cluster, Errno, FenceKind, NodeStateChange, Operation, PowerStep, Refusal, Reply, Requests,
    job_spec,
};

fn node(fixture: &Fixture) -> &crate::Node {
    fixture.cluster.node("n1").expect("n1 exists")
}

fn is_due(fixture: &Fixture) -> bool {
    fixture.cluster.nodes_unconfirmed().any(|node| fixture.cluster.is_loss_due(node, true))
}

fn lose(fixture: &mut Fixture) -> Reply {
    fixture.apply(&Operation::NodeLost { node: name("n1") }.at(fixture.now)).reply
}

fn fence(fixture: &mut Fixture, since: Time, fence: FenceKind) -> Reply {
    fixture.apply(&Operation::NodeFenced { node: name("n1"), since, fence }.at(fixture.now)).reply
}

fn power(fixture: &mut Fixture, step: PowerStep) {
    assert_eq!(fixture.cluster.power_due(fixture.now).get(&step), Some(&vec![name("n1")]));
    fixture.apply(&Operation::Power { step, nodes: vec![name("n1")] }.at(fixture.now));
}

/// Starts a requeueable job on n1, which is then lost.
fn lost_with_job(mut fixture: Fixture) -> (Fixture, JobId) {
    let job = fixture.runs("n1");
    fixture.times_out("n1");
    assert!(is_due(&fixture));
    assert_eq!(lose(&mut fixture), Reply::Done);
    assert!(!is_due(&fixture));
    (fixture, job)
}

fn configured(change: impl FnOnce(&mut crate::Config)) -> Fixture {
    let (mut fixture, mut config) = (Fixture::new(2), config(2));
    change(&mut config);
    fixture.configure(config);
    fixture
}

#[test]
fn a_job_that_will_not_run_again_ends_and_frees_its_licenses() {
    let mut fixture = configured(|config| config.settings.licenses = vec![("cad".into(), 1)]);
    let requests = Requests { licenses: Some("cad".into()), ..Requests::default() }.into();
    let job =
        fixture.try_submit(job_spec! { requeue: Some(false), requests, ..spec() }).expect("valid");
    fixture.starts(job, &["n1"]);
    fixture.times_out("n1");
    lose(&mut fixture);
    assert_eq!(fixture.state(job), "NodeFail");
    assert_eq!(fixture.cluster.licenses().map(|license| license.used).sum::<u32>(), 0);
    fixture.registers("n1", &[]);
    fixture.operator("n1", NodeStateChange::Resume);
    assert_eq!(fixture.orders(), ["end orphan 1 n1"]);
    assert!(!node(&fixture).is_usable());
}

#[test]
fn a_responding_node_is_not_lost() {
    let mut fixture = Fixture::new(2);
    let job = fixture.runs("n1");
    fixture.cancels(job, ALICE);
    fixture.operator("n1", NodeStateChange::Down);
    assert!(!is_due(&fixture));
    assert_eq!(lose(&mut fixture), Reply::Stale);
    assert_eq!(fixture.state(job), "Cancelled+COMPLETING");
}

#[test]
fn a_requeued_job_waits_for_a_fence_also_after_a_restore() {
    let (mut fixture, job) = lost_with_job(Fixture::new(2));
    let since = fixture.now;
    fixture.cluster = Cluster::restore(&fixture.cluster.snapshot()).expect("readable");
    assert_eq!(fixture.state(job), "Pending+COMPLETING");
    assert_eq!(fixture.cluster.fences_awaited(fixture.job(job)).collect::<Vec<_>>(), [&name("n1")]);
    assert_eq!(fence(&mut fixture, since, FenceKind::Program), Reply::Done);
    assert_eq!(fixture.state(job), "Pending");
}

#[test]
fn a_fence_from_an_earlier_outage_is_stale() {
    let (mut fixture, job) = lost_with_job(Fixture::new(2));
    let since = fixture.now;
    fixture.registers("n1", &[]);
    fixture.passes(600);
    fixture.times_out("n1");
    lose(&mut fixture);
    assert_eq!(fence(&mut fixture, since, FenceKind::Program), Reply::Stale);
    assert_eq!(fixture.state(job), "Pending+COMPLETING");
}

#[test]
fn a_cancelled_job_ends_but_is_not_requeued_until_its_attempt_is_dead() {
    let confirmations: [fn(&mut Fixture, JobId); 3] = [
        |fixture, _| _ = fixture.operator("n1", NodeStateChange::Down),
        |fixture, _| _ = fence(fixture, fixture.now, FenceKind::Program),
        |fixture, job| _ = fixture.epilog(job, "n1"),
    ];
    for confirm in confirmations {
        let (mut fixture, job) = lost_with_job(Fixture::new(2));
        fixture.cancels(job, ALICE);
        assert!(is_due(&fixture));
        lose(&mut fixture);
        assert_eq!(fixture.state(job), "Cancelled");
        let refused = fixture.requeues(job);
        assert!(matches!(
            refused,
            Reply::Refused(Refusal { errno: Errno::ESLURM_TRANSITION_STATE_NO_UPDATE, .. })
        ));
        confirm(&mut fixture, job);
        assert_eq!(fixture.requeues(job), Reply::Done);
    }
}

#[test]
fn requeue_on_timeout_needs_no_fence() {
    let (fixture, job) =
        lost_with_job(configured(|config| config.settings.requeue_on_timeout = true));
    assert_eq!(fixture.state(job), "Pending");
}

fn powering_down() -> (Fixture, JobId) {
    let (mut fixture, job) = lost_with_job(configured(|config| {
        config.settings.power.saves = true;
        config.settings.power.suspend_timeout = Span::secs(30);
    }));
    fixture.operator("n1", NodeStateChange::PowerDown);
    power(&mut fixture, PowerStep::Suspend);
    (fixture, job)
}

#[test]
fn a_power_down_fences_once_it_is_complete() {
    let (mut fixture, job) = powering_down();
    let since = fixture.now;
    fence(&mut fixture, since, FenceKind::PowerDown);
    assert_eq!((fixture.state(job).as_str(), is_due(&fixture)), ("Pending+COMPLETING", false));
    fixture.passes(31);
    power(&mut fixture, PowerStep::Asleep);
    assert!(is_due(&fixture));
    lose(&mut fixture);
    assert_eq!(fixture.state(job), "Pending");
    fixture.operator("n1", NodeStateChange::Resume);
    assert!(node(&fixture).is_usable(), "it can be powered up for new jobs");
}

#[test]
fn a_failed_power_down_is_no_fence() {
    let (mut fixture, job) = powering_down();
    fixture.passes(31);
    power(&mut fixture, PowerStep::Asleep);
    assert_eq!((fixture.state(job).as_str(), is_due(&fixture)), ("Pending+COMPLETING", false));
    assert!(fixture.cluster.power_due(fixture.now).is_empty());
    fixture.operator("n1", NodeStateChange::Down);
    lose(&mut fixture);
    assert_eq!(fixture.state(job), "Pending");
}

#[test]
fn a_lost_node_that_was_removed_from_the_configuration_can_be_fenced() {
    let (mut fixture, job) = lost_with_job(Fixture::new(2));
    let mut without = config(2);
    without.nodes.remove(0);
    without.partitions.iter_mut().for_each(|it| it.nodes.retain(|node| *node != name("n1")));
    fixture.configure(without);
    assert_eq!(fixture.operator("n1", NodeStateChange::Down), Reply::Done);
    assert_eq!(fixture.state(job), "Pending");
    assert!(fixture.cluster.node("n1").is_none());
}
