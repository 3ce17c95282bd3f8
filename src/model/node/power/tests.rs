//! Tests of power saving and reboots.

use crate::test_support::{ALICE, Kit, ROOT, config, facts, name, spec};
use crate::{
    Command, Errno, JobSpec, Limit, NodeFacts, NodeStateChange, PowerProgram, PowerStep, Reply,
    Size,
};

/// A cluster that powers nodes down after five minutes.
fn with_power_saving(nodes: u32) -> Kit {
    let mut kit = Kit::new(nodes);
    let mut config = config(nodes);
    config.settings.power.saves = true;
    config.settings.power.tells_failures = true;
    config.settings.power.suspend_time_s = Limit::Max(300);
    kit.configure(config);
    kit
}

/// Applies the due transitions and describes them.
fn apply_due(kit: &mut Kit) -> Vec<String> {
    let at = kit.now;
    let due = kit.cluster.power_due(at);
    let act = |(step, nodes): (PowerStep, Vec<crate::NodeName>)| {
        let text = format!("{step:?} {}", nodes.join(" "));
        assert_eq!(kit.apply(&Command::Power { at, step, nodes }).reply, Reply::Done);
        text
    };
    due.into_iter().map(act).collect()
}

/// Registers a node as freshly booted.
fn boots(kit: &mut Kit, node: &str) {
    let facts = NodeFacts { boot: Some(kit.now), daemon_start: Some(kit.now), ..facts() };
    kit.registers_with(node, facts, &[]);
}

fn reboots(kit: &mut Kit, node: &str, asap: bool, next_state: Option<u32>) -> Reply {
    let at = kit.now;
    let node = name(node);
    kit.apply(&Command::Reboot { at, node, by: ROOT, asap, next_state, reason: None }).reply
}

/// The base state and the flags, with Slurm's values.
fn state(kit: &Kit, node: &str) -> (u32, u32) {
    let number = kit.cluster.node_state_number(kit.cluster.node(node).expect("it exists"));
    (number & 0xf, number >> 4)
}

fn reason(kit: &Kit, node: &str) -> String {
    kit.cluster.node(node).expect("it exists").reason.clone()
}

#[test]
fn a_node_restarts_when_its_jobs_have_ended_and_returns_with_a_new_boot() {
    let mut kit = Kit::new(1);
    let job = kit.runs("n1");
    assert_eq!(reboots(&mut kit, "n1", false, None), Reply::Done);
    assert_eq!(reason(&kit, "n1"), "reboot requested");
    assert_eq!(state(&kit, "n1"), (5, 1 << 12));
    assert_eq!(
        reboots(&mut kit, "n1", false, None),
        Reply::Refused(Errno::InvalidNodeState.into())
    );
    assert_eq!(apply_due(&mut kit), [""; 0]);
    kit.ends(job, "n1", 0);
    assert_eq!(apply_due(&mut kit), [""; 0], "it cleans up");
    kit.epilog(job, "n1");
    assert_eq!(apply_due(&mut kit), ["Reboot n1"]);
    assert_eq!(kit.orders(), ["Reboot n1"]);
    assert_eq!(state(&kit, "n1"), (1, 1 << 16));
    assert_eq!(reason(&kit, "n1"), "reboot requested : reboot issued");
    // A late registration from before the reboot.
    kit.passes(5);
    kit.registers("n1", &[]);
    assert_eq!(state(&kit, "n1"), (1, 1 << 16));
    boots(&mut kit, "n1");
    assert_eq!((state(&kit, "n1"), reason(&kit, "n1")), ((2, 0), String::new()));
    assert_eq!(kit.orders(), [""; 0]);
}

#[test]
fn a_reboot_as_soon_as_possible_keeps_new_jobs_off_and_can_be_cancelled() {
    let mut kit = Kit::new(1);
    kit.runs("n1");
    reboots(&mut kit, "n1", true, None);
    assert_eq!(state(&kit, "n1"), (5, 1 << 12 | 1 << 5));
    assert_eq!(kit.operator("n1", NodeStateChange::RebootCancel), Reply::Done);
    assert_eq!(state(&kit, "n1"), (5, 0));
    let refused = Reply::Refused(Errno::InvalidNodeState.into());
    assert_eq!(kit.operator("n1", NodeStateChange::RebootCancel), refused);
}

#[test]
fn resuming_a_node_withdraws_an_undelivered_reboot() {
    let mut kit = Kit::new(1);
    reboots(&mut kit, "n1", false, None);
    apply_due(&mut kit);
    assert_eq!(kit.cluster.power_orders().len(), 1);
    assert_eq!(kit.operator("n1", NodeStateChange::Resume), Reply::Done);
    assert!(kit.cluster.power_orders().is_empty());
}

#[test]
fn a_node_that_does_not_return_is_down() {
    let mut kit = Kit::new(1);
    reboots(&mut kit, "n1", true, Some(crate::next_states::DOWN));
    apply_due(&mut kit);
    kit.passes(60);
    assert_eq!(apply_due(&mut kit), [""; 0]);
    let refused = Reply::Refused(Errno::RebootInProgress.into());
    assert_eq!(kit.operator("n1", NodeStateChange::RebootCancel), refused);
    kit.passes(1);
    assert_eq!(apply_due(&mut kit), ["Late n1"]);
    assert_eq!(state(&kit, "n1").0, 1);
    assert_eq!(reason(&kit, "n1"), "Reboot ASAP : reboot issued : reboot timed out");
}

#[test]
fn an_idle_node_powers_down_and_a_job_powers_it_up() {
    let mut kit = with_power_saving(2);
    let busy = kit.runs("n2");
    kit.passes(301);
    assert_eq!(apply_due(&mut kit), ["Suspend n1"]);
    assert_eq!((kit.orders(), state(&kit, "n1")), (vec!["Suspend n1".into()], (2, 1 << 14)));
    kit.passes(31);
    assert_eq!(apply_due(&mut kit), ["Asleep n1"]);
    assert_eq!(state(&kit, "n1"), (2, 1 << 8));
    let job = kit.submits();
    kit.starts(job, &["n1"]);
    assert_eq!(kit.job(job).state_number(), 1 | 1 << 14);
    assert_eq!(apply_due(&mut kit), ["Resume n1"]);
    let told = kit.cluster.power_orders();
    assert_eq!(told.len(), 1, "nothing is launched yet");
    kit.passes(10);
    boots(&mut kit, "n1");
    assert_eq!((kit.job(job).state_number(), kit.job(job).start), (1, Some(kit.now)));
    assert_eq!(kit.orders(), [format!("launch {job} n1")]);
    assert_eq!(kit.state(busy), "Running");
}

#[test]
fn resume_timeout_requeues_jobs_at_once() {
    let mut kit = with_power_saving(1);
    assert_eq!(kit.operator("n1", NodeStateChange::PowerDown), Reply::Done);
    apply_due(&mut kit);
    kit.passes(31);
    apply_due(&mut kit);
    let job = kit.submits();
    kit.starts(job, &["n1"]);
    apply_due(&mut kit);
    kit.passes(61);
    assert_eq!(apply_due(&mut kit), ["Late n1"]);
    assert_eq!((kit.state(job).as_str(), kit.job(job).restarts), ("Pending", 1));
    assert_eq!(
        (state(&kit, "n1"), reason(&kit, "n1").as_str()),
        ((1, 1 << 8), "ResumeTimeout reached")
    );
    assert_eq!(kit.orders(), ["ResumeFail n1"]);
    let (at, since) = (kit.now, kit.now);
    let nodes = vec![name("n1")];
    let told = Command::PowerTold { at, program: PowerProgram::ResumeFail, since, nodes };
    assert_eq!(kit.apply(&told).reply, Reply::Done);
    assert_eq!(kit.apply(&told).reply, Reply::Stale);
}

#[test]
fn a_job_that_is_cancelled_while_its_nodes_boot_leaves_nothing_behind() {
    let mut kit = with_power_saving(2);
    kit.operator("n1", NodeStateChange::PowerDown);
    apply_due(&mut kit);
    kit.passes(31);
    apply_due(&mut kit);
    let size = Size { nodes_min: 2, cpus_min: 2, ..spec().size };
    let job = kit.try_submit(JobSpec { size, ..spec() }).expect("accepted");
    kit.starts(job, &["n1", "n2"]);
    kit.cancels(job, ALICE);
    assert_eq!((kit.state(job).as_str(), kit.orders()), ("Cancelled", vec!["Suspend n1".into()]));
}

#[test]
fn suspend_exc_nodes_and_suspend_rate_keep_nodes_up() {
    let mut kit = with_power_saving(4);
    let mut rules = config(4);
    rules.settings.power = kit.cluster.settings().power.clone();
    let group: Vec<_> = ["n1", "n2", "n3"].map(name).to_vec();
    rules.settings.power.spared = vec![(group, 2)];
    kit.configure(rules.clone());
    kit.passes(400);
    assert_eq!(apply_due(&mut kit), ["Suspend n3 n4"]);
    kit.operator("n3", NodeStateChange::PowerUp);
    rules.settings.power.suspend_rate = 2;
    rules.settings.power.spared.clear();
    kit.configure(rules);
    assert_eq!(apply_due(&mut kit), [""; 0], "two a minute");
    kit.passes(60);
    assert_eq!(apply_due(&mut kit), ["Suspend n1 n2", "Asleep n3 n4"]);
    assert_eq!(apply_due(&mut kit), ["Resume n3"]);
}

#[test]
fn an_operator_forces_a_busy_node_down() {
    let mut kit = with_power_saving(1);
    let job = kit.runs("n1");
    kit.operator("n1", NodeStateChange::PowerDownForce);
    assert_eq!(kit.state(job), "Pending+COMPLETING");
    assert_eq!(apply_due(&mut kit), [""; 0]);
    kit.epilog(job, "n1");
    assert_eq!(apply_due(&mut kit), ["Suspend n1"]);
}
