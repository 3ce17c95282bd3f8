//! Tests of the node lifecycle and of reconfiguration with active jobs.

use crate::test_support::{ALICE, Fixture, ROOT, config, facts, name, refused, spec};
use crate::{
    AllocClient, Config, DownCause, Errno, Event, FORMAT_VERSION, Hold, InitialState, JobChanges,
    NodeBase, NodeChanges, NodeFacts, NodeFlags, NodeStateChange, Operation, PartitionConf,
    PartitionName, PartitionState, Reason, Reply, Reservation, ReturnToService, Size, job_spec,
    reservation_flags,
};
use flurm_base::{AttemptId, JobId, Span, Time};

fn state(fixture: &Fixture, node: &str) -> u32 {
    fixture.cluster.node_state_number(fixture.cluster.node(node).expect("exists"))
}

fn returning(mut config: Config, returns: ReturnToService) -> Config {
    config.settings.return_to_service = returns;
    config
}

#[test]
fn a_node_is_unknown_until_it_registers() {
    let mut fixture = Fixture::unconfigured(FORMAT_VERSION, Time::from_secs(1));
    fixture.configure(config(1));
    assert_eq!(state(&fixture, "n1"), 0);
    fixture.registers("n1", &[]);
    assert_eq!(state(&fixture, "n1"), 2);
    assert_eq!(refused(fixture.registers("n9", &[])), Errno::ESLURM_INVALID_NODE_NAME);
}

#[test]
fn node_state_reflects_its_jobs() {
    let mut fixture = Fixture::new(1);
    let jobs: Vec<_> = (0..4).map(|_| fixture.runs("n1")).collect();
    assert_eq!(state(&fixture, "n1"), 3, "ALLOCATED");
    fixture.ends(jobs[0], "n1", 0);
    assert_eq!(state(&fixture, "n1"), 3 | NodeFlags::COMPLETING);
    fixture.epilog(jobs[0], "n1");
    assert_eq!(state(&fixture, "n1"), 5, "MIXED");
    for job in &jobs[1..] {
        fixture.ends(*job, "n1", 0);
    }
    assert_eq!(state(&fixture, "n1"), 2 | NodeFlags::COMPLETING);
}

#[test]
fn a_lost_nodes_job_waits_until_the_node_has_confirmed() {
    let mut fixture = Fixture::new(2);
    let job = fixture.runs("n1");
    let first = fixture.attempt(job);
    fixture.times_out("n1");
    assert_eq!(fixture.state(job), "Pending+COMPLETING");
    assert_eq!(fixture.job(job).reason, Reason::NodeDown);
    assert_eq!(fixture.orders(), ["terminate 1 n1 Killed"]);
    assert_eq!(fixture.cluster.node_use("n1").cpus, 1);
    fixture.passes(86_400);
    fixture.registers("n1", &[(job, first)]);
    assert_eq!(fixture.state(job), "Pending+COMPLETING", "it still runs there");
    fixture.registers("n1", &[]);
    assert_eq!(fixture.state(job), "Pending+COMPLETING", "a registration does not confirm");
    fixture.epilog(job, "n1");
    assert_eq!(fixture.state(job), "Pending");
    assert!(fixture.attempt(job) > first);
}

#[test]
fn a_job_that_may_not_be_requeued_fails_with_its_node() {
    let mut fixture = Fixture::new(1);
    let job = fixture.try_submit(job_spec! { requeue: Some(false), ..spec() }).expect("accepted");
    fixture.starts(job, &["n1"]);
    fixture.times_out("n1");
    assert_eq!(fixture.state(job), "NodeFail+COMPLETING");
    assert_eq!(fixture.job(job).failed_node, Some(name("n1")));
    fixture.epilog(job, "n1");
    assert_eq!(fixture.state(job), "NodeFail");
}

#[test]
fn operator_down_frees_an_unresponsive_node() {
    let mut fixture = Fixture::new(2);
    let job = fixture.runs("n1");
    fixture.times_out("n1");
    assert_eq!(fixture.operator("n1", NodeStateChange::Down), Reply::Done);
    assert_eq!(fixture.state(job), "Pending");
    assert_eq!(fixture.cluster.node_use("n1").cpus, 0);
    assert_eq!(fixture.orders(), [""; 0]);
}

#[test]
fn orphans_are_terminated_before_new_jobs_start() {
    let mut fixture = Fixture::new(2);
    let job = fixture.runs("n1");
    let attempt = fixture.attempt(job);
    fixture.times_out("n1");
    fixture.operator("n1", NodeStateChange::Down);
    assert_eq!(fixture.state(job), "Pending", "the operator was wrong: it runs");
    fixture.registers("n1", &[(job, attempt)]);
    fixture.operator("n1", NodeStateChange::Resume);
    assert_eq!(fixture.orders(), ["end orphan 1 n1"]);
    assert_eq!(state(&fixture, "n1"), 2 | NodeFlags::COMPLETING);
    assert!(!fixture.cluster.node("n1").is_some_and(|node| node.is_usable()));
    fixture.registers("n1", &[]);
    assert_eq!(fixture.orders(), ["end orphan 1 n1"], "a registration does not confirm");
    assert_eq!(fixture.epilog_of(job, attempt, "n1").reply, Reply::Done);
    assert_eq!(fixture.epilog_of(job, attempt, "n1").reply, Reply::Stale);
    assert!(fixture.cluster.node("n1").is_some_and(|node| node.is_usable()));
    assert_eq!(fixture.orders(), [""; 0]);
}

#[test]
fn a_node_that_answers_confirms_even_when_an_operator_sets_it_down() {
    let mut fixture = Fixture::new(2);
    let job = fixture.runs("n1");
    fixture.operator("n1", NodeStateChange::Down);
    assert_eq!(fixture.state(job), "Pending+COMPLETING");
    let (at, node) = (fixture.now, name("n1"));
    fixture.apply(&Operation::NodeNotResponding { node }.at(at));
    assert_eq!(fixture.state(job), "Pending+COMPLETING", "it was set DOWN while still responding");
    fixture.operator("n1", NodeStateChange::Down);
    assert_eq!(fixture.state(job), "Pending", "DOWN frees a node that is not responding");
}

#[test]
fn operator_down_is_cleared_when_the_node_responds() {
    let mut fixture = Fixture::new(2);
    fixture.times_out("n1");
    fixture.operator("n1", NodeStateChange::Down);
    assert!(fixture.cluster.node("n1").is_some_and(|node| node.is_answered_for()));
    fixture.registers("n1", &[]);
    let (at, node) = (fixture.now, name("n1"));
    fixture.apply(&Operation::NodeNotResponding { node }.at(at));
    assert!(!fixture.cluster.node("n1").is_some_and(|node| node.is_answered_for()));
}

#[test]
fn a_job_may_go_on_without_a_failed_node() {
    let mut fixture = Fixture::new(3);
    let size = Size { nodes_min: 2, cpus_min: 2, ..spec().size };
    let spec = job_spec! { size, kill_on_node_fail: false, ..spec() };
    let job = fixture.try_submit(spec).expect("accepted");
    fixture.starts(job, &["n1", "n2"]);
    fixture.launches(job, "n1");
    fixture.times_out("n2");
    assert_eq!(fixture.state(job), "Running");
    assert_eq!(fixture.orders(), ["terminate 1 n2 Killed"]);
    fixture.epilog(job, "n2");
    assert_eq!(fixture.state(job), "Running");
    fixture.times_out("n1");
    assert_eq!(fixture.state(job), "Pending+COMPLETING", "the batch host cannot be spared");
}

#[test]
fn a_no_kill_allocation_survives_its_first_node_except_in_older_logs() {
    for (is_revised, state) in [(true, "Running"), (false, "NodeFail+COMPLETING")] {
        let mut fixture = Fixture::new(3);
        let mut config = crate::test_support::config(3);
        config.settings.revised_job_control = is_revised;
        fixture.configure(config);
        let size = Size { nodes_min: 2, cpus_min: 2, ..spec().size };
        let spec = Box::new(job_spec! { size, batch: None, kill_on_node_fail: false, ..spec() });
        let (at, host) = (fixture.now, String::from("login"));
        let client = AllocClient { host, allocation_port: 1, message_port: 2, release: 0 };
        let client = Box::new(client);
        let reply = fixture
            .apply(
                &Operation::Allocate { key: None, by: ALICE, spec, client, clusters: None }.at(at),
            )
            .reply;
        let Reply::Submitted { job, .. } = reply else { panic!("{reply:?}") };
        fixture.starts(job, &["n1", "n2"]);
        fixture.times_out("n1");
        assert_eq!(fixture.state(job), state);
    }
}

#[test]
fn a_running_job_gives_nodes_back_for_good() {
    let mut fixture = Fixture::new(3);
    let size = Size { nodes_min: 3, cpus_min: 3, ..spec().size };
    let job = fixture.try_submit(job_spec! { size, ..spec() }).expect("accepted");
    fixture.starts(job, &["n1", "n2", "n3"]);
    fixture.launches(job, "n1");
    let keep = |nodes: Option<u32>, names: Option<&[&str]>| {
        let nodes_required = names.map(|names| names.iter().map(|node| name(node)).collect());
        let nodes = nodes.map(|count| (count, None));
        Box::new(JobChanges { nodes, nodes_required, ..JobChanges::default() })
    };
    let update = |fixture: &mut Fixture, changes| {
        let at = fixture.now;
        fixture.apply(&Operation::update(job, ALICE, changes).at(at)).reply
    };
    assert_eq!(
        refused(update(&mut fixture, keep(Some(4), None))),
        Errno::ESLURM_NOT_SUPPORTED,
        "it cannot grow"
    );
    let without_host = keep(None, Some(&["n2"]));
    assert_eq!(refused(update(&mut fixture, without_host)), Errno::ESLURM_INVALID_NODE_NAME);
    assert_eq!(update(&mut fixture, keep(None, Some(&["n1", "n3"]))), Reply::Done);
    assert_eq!(fixture.state(job), "Running");
    assert_eq!(fixture.orders(), ["terminate 1 n2 Killed"]);
    fixture.times_out("n2");
    assert_eq!(fixture.state(job), "Running", "it has nothing to do with that node any more");
    assert_eq!(update(&mut fixture, keep(Some(1), None)), Reply::Done);
    fixture.epilog(job, "n3");
    let shares =
        |fixture: &Fixture| fixture.job(job).allocation.as_ref().map(|all| all.shares.len());
    assert_eq!((fixture.state(job).as_str(), shares(&fixture)), ("Running", Some(1)));
    fixture.times_out("n1");
    assert_eq!(fixture.state(job), "Pending+COMPLETING");
}

#[test]
fn a_registration_shows_an_attempt_that_was_lost() {
    let mut fixture = Fixture::new(1);
    let job = fixture.runs("n1");
    let attempt = fixture.attempt(job);
    fixture.registers("n1", &[]);
    assert_eq!(fixture.state(job), "Running", "it may have been written before the launch");
    fixture.passes(61);
    fixture.registers("n1", &[(job, attempt)]);
    assert_eq!(fixture.state(job), "Running");
    fixture.registers("n1", &[]);
    assert_eq!(fixture.state(job), "Pending+COMPLETING");
}

#[test]
fn a_registration_confirms_a_launch_whose_answer_was_lost() {
    let mut fixture = Fixture::new(1);
    let job = fixture.submits();
    fixture.starts(job, &["n1"]);
    let attempt = fixture.attempt(job);
    assert_eq!(fixture.orders(), ["launch 1 n1"]);
    fixture.registers("n1", &[(job, attempt)]);
    assert_eq!(fixture.orders(), [""; 0]);
}

#[test]
fn registration_reports_orphans() {
    let mut fixture = Fixture::new(2);
    let job = fixture.runs("n1");
    let old = fixture.attempt(job);
    fixture.requeues(job);
    fixture.epilog(job, "n1");
    fixture.starts(job, &["n2"]);
    let current = fixture.attempt(job);
    let unknown = (JobId(99), AttemptId(5));
    let reply = fixture.registers("n1", &[(job, old), (job, current), unknown]);
    let orphans = vec![(job, old), (job, current), unknown];
    assert_eq!(reply, Reply::Registered { orphans });
    assert_eq!(
        fixture.registers("n2", &[(job, current)]),
        Reply::Registered { orphans: Vec::new() }
    );
}

#[test]
fn down_node_follows_return_to_service() {
    let cases = [
        (ReturnToService::ByHand, NodeBase::Down),
        (ReturnToService::AfterSilence, NodeBase::Up),
        (ReturnToService::Always, NodeBase::Up),
    ];
    for (returns, base) in cases {
        let mut fixture = Fixture::new(1);
        fixture.configure(returning(config(1), returns));
        fixture.times_out("n1");
        let node = fixture.cluster.node("n1").expect("exists");
        assert_eq!((node.base, node.reason.as_str()), (NodeBase::Down, "Not responding"));
        fixture.registers("n1", &[]);
        assert_eq!(fixture.cluster.node("n1").expect("exists").base, base, "{returns:?}");
    }
}

#[test]
fn an_operators_down_outlasts_registrations_unless_all_nodes_return() {
    let mut fixture = Fixture::new(1);
    fixture.configure(returning(config(1), ReturnToService::AfterSilence));
    fixture.operator("n1", NodeStateChange::Down);
    fixture.registers("n1", &[]);
    assert_eq!(state(&fixture, "n1"), 1);
    assert_eq!(fixture.operator("n1", NodeStateChange::Resume), Reply::Done);
    assert_eq!(state(&fixture, "n1"), 2);
    let resumed = fixture.cluster.node("n1").expect("exists");
    assert!(resumed.reason.is_empty());
    assert_eq!(
        refused(fixture.operator("n1", NodeStateChange::Resume)),
        Errno::ESLURM_INVALID_NODE_STATE
    );
}

#[test]
fn a_rebooted_node_is_down_and_its_jobs_are_ended() {
    let mut fixture = Fixture::new(1);
    let job = fixture.runs("n1");
    let later = |seconds| Some(Time::from_secs(seconds));
    let stepped = NodeFacts { boot: later(9_000), ..facts() };
    fixture.registers_with("n1", stepped, &[(job, fixture.attempt(job))]);
    assert_eq!(fixture.state(job), "Running", "only its clock was set: the daemon is the same");
    let rebooted = NodeFacts { boot: later(19_000), daemon_start: later(19_010), ..facts() };
    fixture.registers_with("n1", rebooted, &[]);
    let node = fixture.cluster.node("n1").expect("exists");
    assert_eq!(node.reason, "Node unexpectedly rebooted");
    assert_eq!(node.base, NodeBase::Down);
    assert_eq!(fixture.state(job), "Pending+COMPLETING");
}

#[test]
fn a_node_with_low_resources_is_drained() {
    let mut fixture = Fixture::new(1);
    let poor = NodeFacts { real_memory_mb: 3_999, ..facts() };
    fixture.registers_with("n1", poor, &[]);
    let node = fixture.cluster.node("n1").expect("exists");
    assert!(node.flags.has(NodeFlags::DRAIN | NodeFlags::INVALID_REG));
    let reason = "Low RealMemory (reported:3999 < 100.00% of configured:4000)";
    assert_eq!(node.reason, reason);
    assert_eq!(
        refused(fixture.operator("n1", NodeStateChange::Resume)),
        Errno::ESLURM_INVALID_NODE_STATE
    );
    fixture.registers("n1", &[]);
    assert_eq!(fixture.operator("n1", NodeStateChange::Resume), Reply::Done);
    assert!(fixture.cluster.node("n1").expect("exists").is_usable());
}

#[test]
fn a_drained_node_finishes_its_jobs() {
    let mut fixture = Fixture::new(1);
    let job = fixture.runs("n1");
    fixture.operator("n1", NodeStateChange::Drain);
    assert_eq!(state(&fixture, "n1"), 5 | NodeFlags::DRAIN);
    assert_eq!(fixture.state(job), "Running");
    fixture.registers("n1", &[(job, fixture.attempt(job))]);
    let node = fixture.cluster.node("n1").expect("exists");
    assert_eq!((node.reason.as_str(), node.reason_uid), ("by hand", ROOT.uid));
    assert!(node.flags.has(NodeFlags::DRAIN));
    fixture.operator("n1", NodeStateChange::Undrain);
    assert!(fixture.cluster.node("n1").expect("exists").is_usable());
}

#[test]
fn an_epilog_that_fails_drains_its_node() {
    let mut fixture = Fixture::new(1);
    let job = fixture.runs("n1");
    fixture.ends(job, "n1", 0);
    let (at, attempt, node) = (fixture.now, fixture.attempt(job), name("n1"));
    fixture.apply(&Operation::EpilogComplete { job, attempt, node, rc: 1 }.at(at));
    assert_eq!(fixture.cluster.node("n1").expect("exists").reason, "Epilog error");
    assert_eq!(fixture.state(job), "Completed");
}

#[test]
fn a_node_is_not_responding_before_it_is_down() {
    let mut fixture = Fixture::new(1);
    let (at, node) = (fixture.now, name("n1"));
    fixture.apply(&Operation::NodeNotResponding { node: node.clone() }.at(at));
    assert_eq!(state(&fixture, "n1"), 2 | NodeFlags::NO_RESPOND);
    assert!(!fixture.cluster.node("n1").expect("exists").is_usable());
    let load = Some(7);
    let answers = Operation::NodeResponding { node, cpu_load: load, free_memory_mb: None }.at(at);
    fixture.apply(&answers);
    let node = fixture.cluster.node("n1").expect("exists");
    assert!(node.is_usable());
    assert_eq!(node.facts.as_ref().and_then(|facts| facts.cpu_load), load);
}

#[test]
fn the_same_configuration_again_changes_nothing() {
    let mut fixture = Fixture::new(2);
    fixture.runs("n1");
    let changes = NodeChanges { weight: Some(7), ..NodeChanges::default() };
    let (at, node, by) = (fixture.now, name("n1"), ROOT);
    fixture.apply(&Operation::UpdateNode { node, by, changes: Box::new(changes) }.at(at));
    let before = fixture.cluster.clone();
    fixture.passes(5);
    let again = Operation::configure(Box::new(config(2))).at(fixture.now);
    assert_eq!(fixture.apply(&again).events, []);
    assert!(fixture.cluster == before, "runtime updates are kept");
}

#[test]
fn a_removed_node_stays_until_its_jobs_are_known_to_have_ended() {
    let mut fixture = Fixture::new(2);
    let job = fixture.runs("n2");
    fixture.configure(config(1));
    assert_eq!(fixture.state(job), "Pending+COMPLETING");
    let node = fixture.cluster.node("n2").expect("it is still there");
    assert!(node.removed);
    assert_eq!(fixture.orders(), ["terminate 1 n2 Killed"]);
    fixture.registers("n2", &[]);
    assert!(!fixture.cluster.node("n2").expect("still").is_usable());
    let events = fixture.epilog(job, "n2").events;
    assert!(events.contains(&Event::NodeRemoved(name("n2"))));
    assert!(fixture.cluster.node("n2").is_none());
    assert_eq!(fixture.state(job), "Pending");
}

#[test]
fn a_node_that_comes_back_into_the_configuration_is_used_again() {
    let mut fixture = Fixture::new(2);
    fixture.runs("n2");
    fixture.configure(config(1));
    fixture.configure(config(2));
    assert!(fixture.cluster.node("n2").expect("exists").is_usable());
}

#[test]
fn a_smaller_node_keeps_its_jobs_until_they_end() {
    let mut fixture = Fixture::new(1);
    let jobs: Vec<_> = (0..4).map(|_| fixture.runs("n1")).collect();
    let mut smaller = config(1);
    smaller.nodes[0].cpus = 2;
    fixture.configure(smaller);
    assert_eq!(fixture.cluster.node_use("n1").cpus, 4);
    for job in &jobs[..3] {
        fixture.ends(*job, "n1", 0);
        fixture.epilog(*job, "n1");
    }
    let next = fixture.submits();
    fixture.starts(next, &["n1"]);
    let over = fixture.submits();
    let start = fixture.start_of(over, &["n1"]);
    let reply = fixture.schedule(vec![start]);
    assert!(matches!(reply, Reply::Scheduled { refused, .. } if refused.len() == 1));
}

#[test]
fn a_job_whose_partition_vanished_is_held_with_a_reason() {
    let mut fixture = Fixture::new(2);
    let partitions = vec![PartitionName::from("short")];
    let waiting = fixture.try_submit(job_spec! { partitions, ..spec() }).expect("accepted");
    let both = ["short", "main"].map(PartitionName::from).to_vec();
    let other = fixture.try_submit(job_spec! { partitions: both, ..spec() }).expect("accepted");
    let mut fewer = config(2);
    fewer.partitions.pop();
    fixture.configure(fewer);
    let job = fixture.job(waiting);
    assert_eq!((job.hold, job.reason), (Hold::Admin, Reason::FailDownPartition));
    assert_eq!(&*job.reason_text, "partition short was removed");
    assert_eq!(fixture.job(other).hold, Hold::None, "another partition is left to it");
    assert_eq!(refused(fixture.releases(waiting, ROOT)), Errno::ESLURM_INVALID_PARTITION_NAME);
    fixture.configure(config(2));
    assert_eq!(fixture.releases(waiting, ROOT), Reply::Done);
}

#[test]
fn a_running_job_survives_the_loss_of_its_partition() {
    let mut fixture = Fixture::new(2);
    let partitions = vec![PartitionName::from("short")];
    let job = fixture.try_submit(job_spec! { partitions, ..spec() }).expect("accepted");
    fixture.starts(job, &["n1"]);
    fixture.launches(job, "n1");
    let mut fewer = config(2);
    fewer.partitions.pop();
    fixture.configure(fewer);
    assert_eq!(fixture.state(job), "Running");
    assert_eq!(refused(fixture.requeues(job)), Errno::ESLURM_DISABLED);
    fixture.times_out("n1");
    fixture.epilog(job, "n1");
    assert_eq!(fixture.state(job), "Pending");
    assert_eq!(fixture.job(job).reason, Reason::FailDownPartition);
}

#[test]
fn a_job_that_requires_a_vanished_node_is_held() {
    let mut fixture = Fixture::new(2);
    let nodes_required = vec![name("n2")];
    let job = fixture.try_submit(job_spec! { nodes_required, ..spec() }).expect("accepted");
    fixture.configure(config(1));
    assert_eq!(fixture.job(job).reason, Reason::BadConstraints);
    assert_eq!(&*fixture.job(job).reason_text, "node n2 was removed");
}

#[test]
fn a_configuration_that_contradicts_itself_is_refused_as_a_whole() {
    let mut fixture = Fixture::new(1);
    let before = fixture.cluster.clone();
    let mut twice = config(1);
    twice.nodes.push(twice.nodes[0].clone());
    assert_eq!(refused(fixture.configure(twice)), Errno::ESLURM_INVALID_NODE_NAME);
    let mut unknown = config(1);
    unknown.partitions[0].nodes.push(name("n9"));
    assert_eq!(refused(fixture.configure(unknown)), Errno::ESLURM_INVALID_NODE_NAME);
    assert!(fixture.cluster == before);
}

#[test]
fn partitions_can_be_made_changed_and_deleted_by_hand() {
    let mut fixture = Fixture::new(2);
    let conf = PartitionConf {
        name: PartitionName::from("new"),
        nodes: vec![name("n2")],
        ..PartitionConf::default()
    };
    let update = |fixture: &mut Fixture, create, conf: &PartitionConf| {
        let (at, by, partition) = (fixture.now, ROOT, Box::new(conf.clone()));
        fixture.apply(&Operation::UpdatePartition { by, create, partition }.at(at)).reply
    };
    assert_eq!(refused(update(&mut fixture, false, &conf)), Errno::ESLURM_INVALID_PARTITION_NAME);
    assert_eq!(update(&mut fixture, true, &conf), Reply::Done);
    assert_eq!(refused(update(&mut fixture, true, &conf)), Errno::ESLURM_INVALID_PARTITION_NAME);
    fixture.configure(config(2));
    assert!(fixture.cluster.partition("new").is_some(), "a reconfiguration keeps it");
    let job = fixture.try_submit(job_spec! { partitions: vec![conf.name.clone()], ..spec() });
    let delete = |fixture: &mut Fixture| {
        let (at, by, partition) = (fixture.now, ROOT, PartitionName::from("new"));
        fixture.apply(&Operation::DeletePartition { by, partition }.at(at)).reply
    };
    assert_eq!(refused(delete(&mut fixture)), Errno::ESLURM_PARTITION_IN_USE);
    let job = job.expect("accepted");
    fixture.starts(job, &["n2"]);
    fixture.launches(job, "n2");
    assert_eq!(refused(delete(&mut fixture)), Errno::ESLURM_PARTITION_IN_USE);
    fixture.cancels(job, ALICE);
    assert_eq!(fixture.state(job), "Cancelled+COMPLETING");
    assert_eq!(delete(&mut fixture), Reply::Done);
    fixture.epilog(job, "n2");
    assert_eq!(fixture.state(job), "Cancelled");
    let drained = PartitionConf { state: PartitionState::Drain, ..config(2).partitions[0].clone() };
    assert_eq!(update(&mut fixture, false, &drained), Reply::Done);
    let refusal = fixture.try_submit(spec()).expect_err("it takes no jobs");
    assert_eq!(refusal.errno, Errno::ESLURM_PARTITION_NOT_AVAIL);
    fixture.configure(config(2));
    let state = fixture.cluster.partition("main").expect("exists").conf.state;
    assert_eq!(state, PartitionState::Drain, "runtime updates are kept");
}

#[test]
fn a_node_starts_in_its_configured_state() {
    let mut fixture = Fixture::unconfigured(FORMAT_VERSION, Time::from_secs(1));
    let mut various = config(3);
    various.nodes[0].initial = InitialState::Down;
    various.nodes[1].initial = InitialState::Drain;
    various.nodes[2].initial = InitialState::Future;
    fixture.configure(various);
    let states = ["n1", "n2", "n3"].map(|node| state(&fixture, node));
    assert_eq!(states, [1, NodeFlags::DRAIN, 6]);
}

#[test]
fn a_reboot_seen_by_the_leader_takes_a_node_out_of_service() {
    let mut fixture = Fixture::new(1);
    let (at, node) = (fixture.now, name("n1"));
    fixture.apply(&Operation::NodeDown { node, cause: DownCause::Reboot }.at(at));
    assert_eq!(state(&fixture, "n1"), 1);
    assert_eq!(fixture.cluster.node("n1").expect("exists").reason, "Node unexpectedly rebooted");
}

fn reason(fixture: &Fixture) -> &str {
    &fixture.cluster.node("n1").expect("exists").reason
}

fn update_n1(fixture: &mut Fixture, changes: NodeChanges) -> Reply {
    let (at, node, changes) = (fixture.now, name("n1"), Box::new(changes));
    fixture.apply(&Operation::UpdateNode { node, by: ROOT, changes }.at(at)).reply
}

#[test]
fn a_node_that_has_never_registered_is_not_responding_after_resume() {
    let mut fixture = Fixture::unconfigured(FORMAT_VERSION, Time::from_secs(1));
    fixture.configure(config(1));
    for change in [NodeStateChange::Idle, NodeStateChange::Future, NodeStateChange::Resume] {
        assert_eq!(refused(fixture.operator("n1", change)), Errno::ESLURM_INVALID_NODE_STATE);
    }
    fixture.operator("n1", NodeStateChange::Down);
    fixture.operator("n1", NodeStateChange::Resume);
    assert_eq!(state(&fixture, "n1"), 2 | NodeFlags::NO_RESPOND);
    assert!(!fixture.cluster.node("n1").expect("exists").is_usable());
}

#[test]
fn a_timeout_extends_the_reason_of_a_drain_and_a_shortage_replaces_it() {
    let mut fixture = Fixture::new(1);
    fixture.operator("n1", NodeStateChange::Drain);
    fixture.times_out("n1");
    assert_eq!(reason(&fixture), "by hand : Not responding");
    fixture.registers_with("n1", NodeFacts { cpus: 2, cores_per_socket: 2, ..facts() }, &[]);
    assert_eq!(reason(&fixture), "Low socket*core*thread count, Low CPUs");
}

#[test]
fn a_node_may_reboot_during_a_maintenance_reservation() {
    let mut fixture = Fixture::new(1);
    let reservation = Box::new(Reservation {
        name: "r".into(),
        start: fixture.now,
        end: fixture.now + Span::secs(600),
        nodes: vec![name("n1")],
        users: vec!["bob".into()],
        flags: reservation_flags::MAINT,
        is_revised: true,
        ..Reservation::default()
    });
    let at = fixture.now;
    let put = Operation::PutReservation { by: ROOT, create: true, reservation }.at(at);
    assert!(!matches!(fixture.apply(&put).reply, Reply::Refused(_)));
    let rebooted = NodeFacts { boot: Some(at), daemon_start: Some(at), ..facts() };
    fixture.registers_with("n1", rebooted, &[]);
    assert_eq!(state(&fixture, "n1"), 2);
}

#[test]
fn resume_after_expires_on_a_node_that_cannot_be_resumed() {
    let mut fixture = Fixture::new(1);
    fixture.registers_with("n1", NodeFacts { real_memory_mb: 1, ..facts() }, &[]);
    let (drain, resume_after) = (Some(NodeStateChange::Drain), Some(Some(Span::secs(5))));
    update_n1(&mut fixture, NodeChanges { state: drain, resume_after, ..NodeChanges::default() });
    fixture.passes(5);
    let due = Some(NodeStateChange::ResumeDue);
    update_n1(&mut fixture, NodeChanges { state: due, ..NodeChanges::default() });
    assert_eq!(fixture.cluster.node_resume_next(), None);
    assert_eq!(state(&fixture, "n1"), 2 | NodeFlags::DRAIN | NodeFlags::INVALID_REG);
}

#[test]
fn reconfigure_reverts_the_weight_and_address_of_a_node() {
    let mut fixture = Fixture::new(1);
    let (weight, address) = (Some(7), Some("elsewhere".into()));
    update_n1(&mut fixture, NodeChanges { weight, address, ..NodeChanges::default() });
    fixture.configure(Config { by_order: true, ..config(1) });
    assert_eq!(fixture.cluster.node("n1").expect("exists").conf, config(1).nodes[0]);
}

#[test]
fn reconfigure_applies_the_configured_state() {
    let mut fixture = Fixture::new(1);
    let job = fixture.runs("n1");
    let with = |initial, by_order| {
        let mut config = Config { by_order, ..config(1) };
        (config.nodes[0].initial, config.nodes[0].reason) = (initial, Some("fan".into()));
        config
    };
    fixture.configure(with(InitialState::Drain, false));
    assert_eq!((state(&fixture, "n1"), reason(&fixture)), (5 | NodeFlags::DRAIN, "fan"));
    fixture.operator("n1", NodeStateChange::Resume);
    fixture.configure(with(InitialState::Drain, false));
    assert_eq!(state(&fixture, "n1"), 5, "a restart keeps the operator's change");
    fixture.configure(with(InitialState::Drain, true));
    assert_eq!(state(&fixture, "n1"), 5 | NodeFlags::DRAIN);
    fixture.configure(with(InitialState::Down, true));
    assert_eq!(fixture.state(job), "Pending+COMPLETING");
}

fn last_busy(fixture: &Fixture, node: &str) -> Option<Time> {
    fixture.cluster.node(node).expect("exists").last_busy
}

#[test]
fn reconfigure_restarts_the_idle_time_of_idle_nodes() {
    let mut fixture = Fixture::new(2);
    fixture.runs("n1");
    let before = ["n1", "n2"].map(|node| last_busy(&fixture, node));
    fixture.passes(10);
    fixture.configure(config(2));
    assert_eq!(["n1", "n2"].map(|node| last_busy(&fixture, node)), before);
    fixture.configure(Config { by_order: true, ..config(2) });
    let after = ["n1", "n2"].map(|node| last_busy(&fixture, node));
    assert_eq!(after, [before[0], Some(fixture.now)]);
}

#[test]
fn a_down_node_is_idle_from_the_failure_of_its_jobs() {
    let mut fixture = Fixture::new(1);
    let job = fixture.runs("n1");
    let attempt = fixture.attempt(job);
    fixture.passes(10);
    let failed = fixture.now;
    fixture.operator("n1", NodeStateChange::Down);
    fixture.passes(10);
    fixture.epilog_of(job, attempt, "n1");
    assert_eq!(fixture.cluster.jobs_on("n1").count(), 0);
    assert_eq!(last_busy(&fixture, "n1"), Some(failed));
}
