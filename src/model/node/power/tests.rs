//! Tests of power saving and reboots.

use flurm_base::JobId;

use crate::test_support::{ALICE, Fixture, ROOT, config, facts, name, spec};
use crate::{
    Errno, InitialState, Limit, NodeChanges, NodeFacts, NodeFlags, NodeStateChange, Operation,
    PowerProgram, PowerStep, Reply, ReturnToService, Size, job_spec, next_states,
};

/// A cluster that powers nodes down after five minutes.
fn with_power_saving(nodes: u32) -> Fixture {
    let mut fixture = Fixture::new(nodes);
    let mut config = config(nodes);
    config.settings.power.saves = true;
    config.settings.power.tells_failures = true;
    config.settings.power.suspend_time_s = Limit::Max(300);
    fixture.configure(config);
    fixture
}

/// Applies the due transitions and describes them.
fn apply_due(fixture: &mut Fixture) -> Vec<String> {
    let at = fixture.now;
    let due = fixture.cluster.power_due(at);
    let act = |(step, nodes): (PowerStep, Vec<crate::NodeName>)| {
        let text = format!("{step:?} {}", nodes.join(" "));
        assert_eq!(fixture.apply(&Operation::Power { step, nodes }.at(at)).reply, Reply::Done);
        text
    };
    due.into_iter().map(act).collect()
}

/// Registers a node as freshly booted.
fn boots(fixture: &mut Fixture, node: &str) {
    let facts = NodeFacts { boot: Some(fixture.now), daemon_start: Some(fixture.now), ..facts() };
    fixture.registers_with(node, facts, &[]);
}

fn reboots(fixture: &mut Fixture, node: &str, asap: bool, next_state: Option<u32>) -> Reply {
    let at = fixture.now;
    let node = name(node);
    fixture
        .apply(&Operation::Reboot { node, by: ROOT, asap, next_state, reason: None }.at(at))
        .reply
}

/// The base state and the flags, with Slurm's values.
fn state(fixture: &Fixture, node: &str) -> (u32, u32) {
    let number = fixture.cluster.node_state_number(fixture.cluster.node(node).expect("it exists"));
    (number & 0xf, number >> 4)
}

fn reason(fixture: &Fixture, node: &str) -> String {
    fixture.cluster.node(node).expect("it exists").reason.clone()
}

#[test]
fn a_node_restarts_when_its_jobs_have_ended_and_returns_with_a_new_boot() {
    let mut fixture = Fixture::new(1);
    let job = fixture.runs("n1");
    assert_eq!(reboots(&mut fixture, "n1", false, None), Reply::Done);
    assert_eq!(reason(&fixture, "n1"), "reboot requested");
    assert_eq!(state(&fixture, "n1"), (5, 1 << 12));
    assert_eq!(
        reboots(&mut fixture, "n1", false, None),
        Reply::Refused(Errno::ESLURM_INVALID_NODE_STATE.into())
    );
    assert_eq!(apply_due(&mut fixture), [""; 0]);
    fixture.ends(job, "n1", 0);
    assert_eq!(apply_due(&mut fixture), [""; 0], "it cleans up");
    fixture.epilog(job, "n1");
    assert_eq!(apply_due(&mut fixture), ["Reboot n1"]);
    assert_eq!(fixture.orders(), ["Reboot n1"]);
    assert_eq!(state(&fixture, "n1"), (1, 1 << 16));
    assert_eq!(reason(&fixture, "n1"), "reboot requested : reboot issued");
    // A late registration from before the reboot.
    fixture.passes(5);
    fixture.registers("n1", &[]);
    assert_eq!(state(&fixture, "n1"), (1, 1 << 16));
    boots(&mut fixture, "n1");
    assert_eq!((state(&fixture, "n1"), reason(&fixture, "n1")), ((2, 0), String::new()));
    assert_eq!(fixture.orders(), [""; 0]);
}

#[test]
fn a_reboot_as_soon_as_possible_keeps_new_jobs_off_and_can_be_cancelled() {
    let mut fixture = Fixture::new(1);
    fixture.runs("n1");
    reboots(&mut fixture, "n1", true, None);
    assert_eq!(state(&fixture, "n1"), (5, 1 << 12 | 1 << 5));
    assert_eq!(fixture.operator("n1", NodeStateChange::RebootCancel), Reply::Done);
    assert_eq!(state(&fixture, "n1"), (5, 0));
    let refused = Reply::Refused(Errno::ESLURM_INVALID_NODE_STATE.into());
    assert_eq!(fixture.operator("n1", NodeStateChange::RebootCancel), refused);
}

#[test]
fn resuming_a_node_withdraws_an_undelivered_reboot() {
    let mut fixture = Fixture::new(1);
    reboots(&mut fixture, "n1", false, None);
    apply_due(&mut fixture);
    assert_eq!(fixture.cluster.power_orders().len(), 1);
    assert_eq!(fixture.operator("n1", NodeStateChange::Resume), Reply::Done);
    assert!(fixture.cluster.power_orders().is_empty());
}

#[test]
fn a_node_that_does_not_return_is_down() {
    let mut fixture = Fixture::new(1);
    reboots(&mut fixture, "n1", true, Some(next_states::DOWN));
    apply_due(&mut fixture);
    fixture.passes(60);
    assert_eq!(apply_due(&mut fixture), [""; 0]);
    let refused = Reply::Refused(Errno::ESLURM_INVALID_NODE_STATE.into());
    assert_eq!(fixture.operator("n1", NodeStateChange::RebootCancel), refused);
    fixture.passes(1);
    assert_eq!(apply_due(&mut fixture), ["Late n1"]);
    assert_eq!(state(&fixture, "n1").0, 1);
    assert_eq!(reason(&fixture, "n1"), "Reboot ASAP : reboot issued : reboot timed out");
}

#[test]
fn an_idle_node_powers_down_and_a_job_powers_it_up() {
    let mut fixture = with_power_saving(2);
    let busy = fixture.runs("n2");
    fixture.passes(301);
    assert_eq!(apply_due(&mut fixture), ["Suspend n1"]);
    assert_eq!(
        (fixture.orders(), state(&fixture, "n1")),
        (vec!["Suspend n1".into()], (2, 1 << 14))
    );
    fixture.passes(31);
    assert_eq!(apply_due(&mut fixture), ["Asleep n1"]);
    assert_eq!(state(&fixture, "n1"), (2, 1 << 8));
    let job = fixture.submits();
    fixture.starts(job, &["n1"]);
    assert_eq!(fixture.job(job).state_number(), 1 | 1 << 14);
    assert_eq!(apply_due(&mut fixture), ["Resume n1"]);
    let reported = fixture.cluster.power_orders();
    assert_eq!(reported.len(), 1, "nothing is launched yet");
    fixture.passes(10);
    boots(&mut fixture, "n1");
    assert_eq!((fixture.job(job).state_number(), fixture.job(job).start), (1, Some(fixture.now)));
    assert_eq!(fixture.orders(), [format!("launch {job} n1")]);
    assert_eq!(fixture.state(busy), "Running");
}

#[test]
fn a_job_whose_node_fails_to_boot_runs_the_epilog_on_the_others() {
    let mut fixture = with_power_saving(2);
    let details = crate::SettingDetails { has_epilog: true, ..Default::default() };
    fixture.apply(&Operation::ReplaceSettingDetails { details: details.into() }.at(fixture.now));
    fixture.operator("n2", NodeStateChange::PowerDown);
    apply_due(&mut fixture);
    fixture.passes(31);
    apply_due(&mut fixture);
    let size = Size { nodes_min: 2, cpus_min: 2, ..spec().size };
    let job = fixture.try_submit(job_spec! { size, requeue: Some(false), ..spec() }).unwrap();
    fixture.starts(job, &["n1", "n2"]);
    apply_due(&mut fixture);
    fixture.passes(61);
    assert_eq!(apply_due(&mut fixture), ["Late n2"]);
    let mut orders = fixture.orders();
    orders.retain(|order| order.starts_with("terminate"));
    assert_eq!(orders, ["terminate 1 n1 Killed"]);
}

#[test]
fn a_boot_within_suspend_timeout_does_not_end_a_power_down() {
    let mut fixture = with_power_saving(1);
    fixture.passes(301);
    assert_eq!(apply_due(&mut fixture), ["Suspend n1"]);
    fixture.passes(16);
    boots(&mut fixture, "n1");
    assert_eq!((state(&fixture, "n1"), reason(&fixture, "n1")), ((2, 1 << 14), String::new()));
    assert_eq!(fixture.orders(), ["Suspend n1"]);
    fixture.passes(15);
    assert_eq!(apply_due(&mut fixture), ["Asleep n1"]);
}

#[test]
fn resume_timeout_requeues_jobs_at_once() {
    let mut fixture = with_power_saving(1);
    assert_eq!(fixture.operator("n1", NodeStateChange::PowerDown), Reply::Done);
    apply_due(&mut fixture);
    fixture.passes(31);
    apply_due(&mut fixture);
    let job = fixture.submits();
    fixture.starts(job, &["n1"]);
    apply_due(&mut fixture);
    fixture.passes(61);
    assert_eq!(apply_due(&mut fixture), ["Late n1"]);
    assert_eq!((fixture.state(job).as_str(), fixture.job(job).restarts), ("Pending", 1));
    assert_eq!(
        (state(&fixture, "n1"), reason(&fixture, "n1").as_str()),
        ((1, 1 << 8), "ResumeTimeout reached")
    );
    assert_eq!(fixture.orders(), ["ResumeFail n1"]);
    let (at, since) = (fixture.now, fixture.now);
    let nodes = vec![name("n1")];
    let reported =
        Operation::PowerProgramRan { program: PowerProgram::ResumeFail, since, nodes }.at(at);
    assert_eq!(fixture.apply(&reported).reply, Reply::Done);
    assert_eq!(fixture.apply(&reported).reply, Reply::Stale);
}

#[test]
fn a_node_that_is_set_down_while_it_boots_powers_down() {
    let mut fixture = with_power_saving(1);
    fixture.operator("n1", NodeStateChange::PowerDown);
    apply_due(&mut fixture);
    fixture.passes(31);
    apply_due(&mut fixture);
    let job = fixture.submits();
    fixture.starts(job, &["n1"]);
    apply_due(&mut fixture);
    fixture.operator("n1", NodeStateChange::Down);
    fixture.operator("n1", NodeStateChange::PowerDownForce);
    assert_eq!(apply_due(&mut fixture), ["Suspend n1"]);
}

#[test]
fn a_node_that_an_operator_has_fenced_powers_down_before_the_timeout() {
    let mut fixture = with_power_saving(1);
    fixture.runs("n1");
    let at = fixture.now;
    fixture.apply(&Operation::NodeNotResponding { node: name("n1") }.at(at));
    fixture.operator("n1", NodeStateChange::Down);
    fixture.operator("n1", NodeStateChange::PowerDownForce);
    let cluster = &fixture.cluster;
    assert!(cluster.nodes_unconfirmed().any(|node| cluster.is_loss_due(node, false)));
    fixture.apply(&Operation::NodeLost { node: name("n1") }.at(at));
    assert_eq!(apply_due(&mut fixture), ["Suspend n1"]);
}

#[test]
fn a_job_that_is_cancelled_while_its_nodes_boot_leaves_nothing_behind() {
    let mut fixture = with_power_saving(2);
    fixture.operator("n1", NodeStateChange::PowerDown);
    apply_due(&mut fixture);
    fixture.passes(31);
    apply_due(&mut fixture);
    let size = Size { nodes_min: 2, cpus_min: 2, ..spec().size };
    let job = fixture.try_submit(job_spec! { size, ..spec() }).expect("accepted");
    fixture.starts(job, &["n1", "n2"]);
    fixture.cancels(job, ALICE);
    assert_eq!(
        (fixture.state(job).as_str(), fixture.orders()),
        ("Cancelled", vec!["Suspend n1".into()])
    );
}

#[test]
fn suspend_exc_nodes_and_suspend_rate_keep_nodes_up() {
    let mut fixture = with_power_saving(4);
    let mut rules = config(4);
    rules.settings.power = fixture.cluster.settings().power.clone();
    let group: Vec<_> = ["n1", "n2", "n3"].map(name).to_vec();
    rules.settings.power.spared = vec![(group, 2)];
    fixture.configure(rules.clone());
    fixture.passes(400);
    assert_eq!(apply_due(&mut fixture), ["Suspend n3 n4"]);
    fixture.operator("n3", NodeStateChange::PowerUp);
    rules.settings.power.suspend_rate = 2;
    rules.settings.power.spared.clear();
    fixture.configure(rules);
    assert_eq!(apply_due(&mut fixture), [""; 0], "two a minute");
    fixture.passes(60);
    assert_eq!(apply_due(&mut fixture), ["Suspend n1 n2", "Asleep n3 n4"]);
    assert_eq!(apply_due(&mut fixture), [""; 0], "POWER_UP came while it was powering down");
    fixture.operator("n3", NodeStateChange::PowerUp);
    assert_eq!(apply_due(&mut fixture), ["Resume n3"]);
}

#[test]
fn an_operator_forces_a_busy_node_down() {
    let mut fixture = with_power_saving(1);
    let job = fixture.runs("n1");
    fixture.operator("n1", NodeStateChange::PowerDownForce);
    assert_eq!(fixture.state(job), "Pending+COMPLETING");
    assert_eq!(apply_due(&mut fixture), [""; 0]);
    fixture.epilog(job, "n1");
    assert_eq!(apply_due(&mut fixture), ["Suspend n1"]);
}

/// A job waits for the cloud node n1, which powers up for the first time.
fn first_cloud_boot() -> (Fixture, JobId) {
    let mut fixture = Fixture::new(0);
    let mut config = config(1);
    config.settings.power.saves = true;
    config.nodes[0].initial = InitialState::Cloud;
    fixture.configure(config);
    let job = fixture.submits();
    fixture.starts(job, &["n1"]);
    assert_eq!(apply_due(&mut fixture), ["Resume n1"]);
    (fixture, job)
}

fn returning_always() -> Fixture {
    let (mut fixture, mut config) = (Fixture::new(1), config(1));
    config.settings.return_to_service = ReturnToService::Always;
    fixture.configure(config);
    fixture
}

#[test]
fn a_cloud_node_whose_first_boot_failed_is_usable_after_resume_or_idle() {
    for change in [NodeStateChange::Resume, NodeStateChange::Idle] {
        let (mut fixture, _) = first_cloud_boot();
        fixture.passes(61);
        assert_eq!(apply_due(&mut fixture), ["Late n1"]);
        assert_eq!(fixture.operator("n1", change), Reply::Done);
        assert_eq!(state(&fixture, "n1"), (2, (NodeFlags::CLOUD | NodeFlags::POWERED_DOWN) >> 4));
        let job = fixture.submits();
        fixture.starts(job, &["n1"]);
        assert_eq!(apply_due(&mut fixture), ["Resume n1"]);
    }
}

#[test]
fn jobs_leave_a_booting_node_that_is_drained_or_registers_short() {
    let failures: [fn(&mut Fixture); 3] = [
        |fixture| _ = fixture.operator("n1", NodeStateChange::Drain),
        |fixture| _ = fixture.operator("n1", NodeStateChange::Fail),
        |fixture| {
            let short = NodeFacts { boot: Some(fixture.now), real_memory_mb: 1, ..facts() };
            fixture.registers_with("n1", short, &[]);
        },
    ];
    for fail in failures {
        let (mut fixture, job) = first_cloud_boot();
        fail(&mut fixture);
        assert_eq!((fixture.state(job).as_str(), fixture.job(job).restarts), ("Pending", 1));
    }
}

#[test]
fn a_booting_node_takes_another_power_up_and_a_reboot() {
    let (mut fixture, _) = first_cloud_boot();
    fixture.passes(5);
    fixture.operator("n1", NodeStateChange::PowerUp);
    let due = fixture.cluster.node("n1").expect("it exists").power_program_due();
    assert_eq!(due, Some((PowerProgram::Resume, fixture.now)));
    assert_eq!(reboots(&mut fixture, "n1", false, None), Reply::Done);
}

#[test]
fn a_cloud_node_keeps_its_address_and_instance_until_it_is_powered_down() {
    let (mut fixture, _) = first_cloud_boot();
    let (address, instance) = (Some("10.0.0.1".into()), [Some("i-1".into()), None]);
    let changes = Box::new(NodeChanges { address, instance, ..NodeChanges::default() });
    fixture.apply(&Operation::UpdateNode { node: name("n1"), by: ROOT, changes }.at(fixture.now));
    let mut changed = config(1);
    (changed.settings.power.saves, changed.by_order) = (true, true);
    (changed.nodes[0].initial, changed.nodes[0].weight) = (InitialState::Cloud, 5);
    fixture.configure(changed);
    let machine = |fixture: &Fixture| {
        let node = fixture.cluster.node("n1").expect("it exists");
        [node.conf.address.clone(), node.instance[0].clone()]
    };
    assert_eq!(machine(&fixture), ["10.0.0.1", "i-1"]);
    fixture.operator("n1", NodeStateChange::PowerDownForce);
    assert_eq!(apply_due(&mut fixture), ["Suspend n1"]);
    fixture.passes(31);
    assert_eq!(apply_due(&mut fixture), ["Asleep n1"]);
    assert_eq!(machine(&fixture), ["", ""]);
}

#[test]
fn the_reason_for_a_power_down_stays_until_the_power_up() {
    for change in [NodeStateChange::PowerDown, NodeStateChange::PowerDownAsap] {
        let mut fixture = with_power_saving(1);
        fixture.operator("n1", change);
        apply_due(&mut fixture);
        fixture.passes(31);
        apply_due(&mut fixture);
        assert_eq!(
            (state(&fixture, "n1"), reason(&fixture, "n1")),
            ((2, 1 << 8), "by hand".into())
        );
        fixture.operator("n1", NodeStateChange::PowerUp);
        assert_eq!(apply_due(&mut fixture), ["Resume n1"]);
        assert_eq!(reason(&fixture, "n1"), "");
    }
}

#[test]
fn idle_does_not_end_a_reboot() {
    let mut fixture = Fixture::new(1);
    reboots(&mut fixture, "n1", false, None);
    assert_eq!(fixture.operator("n1", NodeStateChange::Idle), Reply::Done);
    assert_eq!(apply_due(&mut fixture), ["Reboot n1"]);
    let refused = Reply::Refused(Errno::ESLURM_INVALID_NODE_STATE.into());
    assert_eq!(fixture.operator("n1", NodeStateChange::Idle), refused);
}

#[test]
fn next_state_applies_with_return_to_service_2_even_after_the_timeout() {
    for (next, waits_s, base) in [(next_states::DOWN, 5, 1), (next_states::RESUME, 61, 2)] {
        let mut fixture = returning_always();
        reboots(&mut fixture, "n1", true, Some(next));
        apply_due(&mut fixture);
        fixture.passes(waits_s);
        apply_due(&mut fixture);
        boots(&mut fixture, "n1");
        assert_eq!(state(&fixture, "n1"), (base, 0));
    }
}

#[test]
fn an_unexpected_reboot_cancels_a_requested_one() {
    let mut fixture = Fixture::new(1);
    reboots(&mut fixture, "n1", false, None);
    boots(&mut fixture, "n1");
    assert_eq!(state(&fixture, "n1"), (1, 0));
    assert_eq!(reason(&fixture, "n1"), "Node unexpectedly rebooted");
}

#[test]
fn a_node_that_stays_down_after_its_reboot_keeps_its_last_busy_time() {
    let mut fixture = Fixture::new(1);
    let last_busy = |fixture: &Fixture| fixture.cluster.node("n1").expect("it exists").last_busy;
    let before = last_busy(&fixture);
    reboots(&mut fixture, "n1", false, Some(next_states::DOWN));
    apply_due(&mut fixture);
    fixture.passes(5);
    boots(&mut fixture, "n1");
    assert_eq!((state(&fixture, "n1"), last_busy(&fixture)), ((1, 0), before));
}

#[test]
fn a_job_that_ends_before_its_launch_has_made_its_node_busy() {
    let (mut fixture, job) = first_cloud_boot();
    fixture.passes(5);
    fixture.cancels(job, ALICE);
    assert_eq!(fixture.cluster.node("n1").expect("it exists").last_busy, Some(fixture.now));
}

#[test]
fn reboot_requested_during_a_failed_power_up_follows_the_fail_program() {
    let mut fixture = with_power_saving(1);
    for due in ["Suspend n1", "Asleep n1"] {
        fixture.passes(400);
        assert_eq!(apply_due(&mut fixture), [due]);
    }
    fixture.operator("n1", NodeStateChange::PowerUp);
    assert_eq!(apply_due(&mut fixture), ["Resume n1"]);
    assert_eq!(reboots(&mut fixture, "n1", false, None), Reply::Done);
    fixture.passes(400);
    assert_eq!(apply_due(&mut fixture), ["Late n1"]);
    assert_eq!(apply_due(&mut fixture), [""; 0]);
    let (at, program, nodes) = (fixture.now, PowerProgram::ResumeFail, vec![name("n1")]);
    fixture.apply(&Operation::PowerProgramRan { program, since: at, nodes }.at(at));
    assert_eq!(apply_due(&mut fixture), ["Reboot n1"]);
}
