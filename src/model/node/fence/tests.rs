//! Tests of lost nodes and fences.

use flurm_base::{JobId, Span, Time};

use crate::test_support::{ALICE, Kit, config, name, spec};
use crate::{
    Cluster, Command, Errno, FenceKind, JobSpec, NodeStateChange, PowerStep, Refusal, Reply,
    Requests,
};

fn node(kit: &Kit) -> &crate::Node {
    kit.cluster.node("n1").expect("n1 exists")
}

fn is_due(kit: &Kit) -> bool {
    kit.cluster.nodes_unconfirmed().any(|node| kit.cluster.is_loss_due(node, true))
}

fn lose(kit: &mut Kit) -> Reply {
    kit.apply(&Command::NodeLost { at: kit.now, node: name("n1") }).reply
}

fn fence(kit: &mut Kit, since: Time, fence: FenceKind) -> Reply {
    kit.apply(&Command::NodeFenced { at: kit.now, node: name("n1"), since, fence }).reply
}

fn power(kit: &mut Kit, step: PowerStep) {
    assert_eq!(kit.cluster.power_due(kit.now).get(&step), Some(&vec![name("n1")]));
    kit.apply(&Command::Power { at: kit.now, step, nodes: vec![name("n1")] });
}

/// Starts a requeueable job on n1, which is then lost.
fn lost_with_job(mut kit: Kit) -> (Kit, JobId) {
    let job = kit.runs("n1");
    kit.times_out("n1");
    assert!(is_due(&kit));
    assert_eq!(lose(&mut kit), Reply::Done);
    assert!(!is_due(&kit));
    (kit, job)
}

fn configured(change: impl FnOnce(&mut crate::Config)) -> Kit {
    let (mut kit, mut config) = (Kit::new(2), config(2));
    change(&mut config);
    kit.configure(config);
    kit
}

#[test]
fn a_job_that_will_not_run_again_ends_and_frees_its_licenses() {
    let mut kit = configured(|config| config.settings.licenses = vec![("cad".into(), 1)]);
    let requests = Requests { licenses: Some("cad".into()), ..Requests::default() }.into();
    let job = kit.try_submit(JobSpec { requeue: Some(false), requests, ..spec() }).expect("valid");
    kit.starts(job, &["n1"]);
    kit.times_out("n1");
    lose(&mut kit);
    assert_eq!(kit.state(job), "NodeFail");
    assert_eq!(kit.cluster.licenses().map(|license| license.used).sum::<u32>(), 0);
    kit.registers("n1", &[]);
    kit.operator("n1", NodeStateChange::Resume);
    assert_eq!(kit.orders(), ["end orphan 1 n1"]);
    assert!(!node(&kit).is_usable());
}

#[test]
fn a_responding_node_is_not_lost() {
    let mut kit = Kit::new(2);
    let job = kit.runs("n1");
    kit.cancels(job, ALICE);
    kit.operator("n1", NodeStateChange::Down);
    assert!(!is_due(&kit));
    assert_eq!(lose(&mut kit), Reply::Stale);
    assert_eq!(kit.state(job), "Cancelled+COMPLETING");
}

#[test]
fn a_requeued_job_waits_for_a_fence_also_after_a_restore() {
    let (mut kit, job) = lost_with_job(Kit::new(2));
    let since = kit.now;
    kit.cluster = Cluster::restore(&kit.cluster.snapshot()).expect("readable");
    assert_eq!(kit.state(job), "Pending+COMPLETING");
    assert_eq!(kit.cluster.fences_awaited(kit.job(job)).collect::<Vec<_>>(), [&name("n1")]);
    assert_eq!(fence(&mut kit, since, FenceKind::Program), Reply::Done);
    assert_eq!(kit.state(job), "Pending");
}

#[test]
fn a_fence_from_an_earlier_outage_is_stale() {
    let (mut kit, job) = lost_with_job(Kit::new(2));
    let since = kit.now;
    kit.registers("n1", &[]);
    kit.passes(600);
    kit.times_out("n1");
    lose(&mut kit);
    assert_eq!(fence(&mut kit, since, FenceKind::Program), Reply::Stale);
    assert_eq!(kit.state(job), "Pending+COMPLETING");
}

#[test]
fn a_cancelled_job_ends_but_is_not_requeued_until_its_attempt_is_dead() {
    let confirmations: [fn(&mut Kit, JobId); 3] = [
        |kit, _| _ = kit.operator("n1", NodeStateChange::Down),
        |kit, _| _ = fence(kit, kit.now, FenceKind::Program),
        |kit, job| _ = kit.epilog(job, "n1"),
    ];
    for confirm in confirmations {
        let (mut kit, job) = lost_with_job(Kit::new(2));
        kit.cancels(job, ALICE);
        assert!(is_due(&kit));
        lose(&mut kit);
        assert_eq!(kit.state(job), "Cancelled");
        let refused = kit.requeues(job);
        assert!(matches!(
            refused,
            Reply::Refused(Refusal { errno: Errno::TransitionStateNoUpdate, .. })
        ));
        confirm(&mut kit, job);
        assert_eq!(kit.requeues(job), Reply::Done);
    }
}

#[test]
fn requeue_on_timeout_needs_no_fence() {
    let (kit, job) = lost_with_job(configured(|config| config.settings.requeue_on_timeout = true));
    assert_eq!(kit.state(job), "Pending");
}

fn powering_down() -> (Kit, JobId) {
    let (mut kit, job) = lost_with_job(configured(|config| {
        config.settings.power.saves = true;
        config.settings.power.suspend_timeout = Span::secs(30);
    }));
    kit.operator("n1", NodeStateChange::PowerDown);
    power(&mut kit, PowerStep::Suspend);
    (kit, job)
}

#[test]
fn a_power_down_fences_once_it_is_complete() {
    let (mut kit, job) = powering_down();
    let since = kit.now;
    fence(&mut kit, since, FenceKind::PowerDown);
    assert_eq!((kit.state(job).as_str(), is_due(&kit)), ("Pending+COMPLETING", false));
    kit.passes(31);
    power(&mut kit, PowerStep::Asleep);
    assert!(is_due(&kit));
    lose(&mut kit);
    assert_eq!(kit.state(job), "Pending");
    kit.operator("n1", NodeStateChange::Resume);
    assert!(node(&kit).is_usable(), "it can be powered up for new jobs");
}

#[test]
fn a_failed_power_down_is_no_fence() {
    let (mut kit, job) = powering_down();
    kit.passes(31);
    power(&mut kit, PowerStep::Asleep);
    assert_eq!((kit.state(job).as_str(), is_due(&kit)), ("Pending+COMPLETING", false));
    assert!(kit.cluster.power_due(kit.now).is_empty());
    kit.operator("n1", NodeStateChange::Down);
    lose(&mut kit);
    assert_eq!(kit.state(job), "Pending");
}

#[test]
fn a_lost_node_that_was_removed_from_the_configuration_can_be_fenced() {
    let (mut kit, job) = lost_with_job(Kit::new(2));
    let mut without = config(2);
    without.nodes.remove(0);
    without.partitions.iter_mut().for_each(|it| it.nodes.retain(|node| *node != name("n1")));
    kit.configure(without);
    assert_eq!(kit.operator("n1", NodeStateChange::Down), Reply::Done);
    assert_eq!(kit.state(job), "Pending");
    assert!(kit.cluster.node("n1").is_none());
}
