//! Heterogeneous jobs: submitted, started, lost, requeued and ended as one.

use flurm_base::{JobId, RequestKey, Span};

use crate::test_support::{ALICE, Fixture, ROOT, facts, name, spec};
use crate::{
    Errno, JobChanges, JobSpec, Limit, NodeFacts, NodeStateChange, Operation, PowerStep,
    PriorityChange, Reason, Reply, RequeueFlags, StartRefusal, TaskAct, Warning, job_spec,
};

fn submit(fixture: &mut Fixture, specs: Vec<JobSpec>) -> Reply {
    let (at, key) = (fixture.now, Some(RequestKey([7; 16])));
    fixture
        .apply(
            &Operation::SubmitHet { key, by: ALICE, specs, client: None, submit_key: None }.at(at),
        )
        .reply
}

/// A leader with a script and two components without.
fn three() -> Vec<JobSpec> {
    let led = JobSpec { batch: None, ..spec() };
    vec![job_spec! { requeue: Some(true), ..spec() }, led.clone(), led]
}

fn submitted() -> (Fixture, Vec<JobId>) {
    let mut fixture = Fixture::new(3);
    let reply = submit(&mut fixture, three());
    let Reply::Submitted { job, .. } = reply else { panic!("{reply:?}") };
    (fixture, vec![job, JobId(job.0 + 1), JobId(job.0 + 2)])
}

fn running() -> (Fixture, Vec<JobId>) {
    let (mut fixture, ids) = submitted();
    let starts = [("n1", ids[0]), ("n2", ids[1]), ("n3", ids[2])];
    let starts = starts.map(|(node, id)| fixture.start_of(id, &[node])).to_vec();
    let reply = fixture.schedule(starts);
    assert_eq!(reply, Reply::Scheduled { started: ids.clone(), refused: Vec::new() });
    fixture.launches(ids[0], "n1");
    (fixture, ids)
}

fn states(fixture: &Fixture, ids: &[JobId]) -> Vec<String> {
    ids.iter().map(|id| fixture.state(*id)).collect()
}

fn acts(fixture: &mut Fixture, leader: JobId, act: TaskAct) -> Reply {
    let at = fixture.now;
    fixture.apply(&Operation::OfHet { by: ALICE, leader, act }.at(at)).reply
}

fn clean_up(fixture: &mut Fixture, ids: &[JobId]) {
    for (id, node) in ids.iter().zip(["n1", "n2", "n3"]) {
        fixture.epilog(*id, node);
    }
}

#[test]
fn a_repeated_submission_is_the_same_job() {
    let (mut fixture, ids) = submitted();
    let Reply::Submitted { job, repeated, .. } = submit(&mut fixture, three()) else { panic!() };
    assert_eq!((job, repeated), (ids[0], true));
    assert_eq!(fixture.cluster.jobs().count(), 3);
    assert_eq!(fixture.cluster.component(ids[0], 2).map(|job| job.id), Some(ids[2]));
}

#[test]
fn the_script_waits_until_no_component_is_configuring() {
    let mut fixture = Fixture::new(3);
    let mut config = crate::test_support::config(3);
    config.settings.programs.prolog = true;
    fixture.configure(config);
    submit(&mut fixture, three());
    let ids = [1, 2, 3].map(JobId);
    let starts =
        ids.iter().zip(["n1", "n2", "n3"]).map(|(id, node)| fixture.start_of(*id, &[node]));
    fixture.schedule(starts.collect());
    for job in ids {
        assert!(fixture.orders().iter().all(|order| order.starts_with("Prolog")));
        let (at, attempt, program) = (fixture.now, fixture.attempt(job), crate::JobProgram::Prolog);
        fixture.apply(&Operation::ProgramRan { job, attempt, program, failed: false }.at(at));
    }
    assert_eq!(fixture.orders(), ["launch 1 n1"]);
}

#[test]
fn one_invalid_component_refuses_the_hetjob() {
    let mut fixture = Fixture::new(3);
    let mut specs = three();
    specs[2].partitions = vec!["nowhere".into()];
    let Reply::Refused(refusal) = submit(&mut fixture, specs) else { panic!() };
    assert_eq!(refusal.errno, Errno::ESLURM_INVALID_PARTITION_NAME);
    assert_eq!(refusal.text, "component 2: invalid partition specified: nowhere");
    assert_eq!(fixture.cluster.jobs().count(), 0);
}

#[test]
fn components_do_not_start_apart() {
    let (mut fixture, ids) = submitted();
    let start = fixture.start_of(ids[1], &["n2"]);
    let Reply::Scheduled { started, refused } = fixture.schedule(vec![start]) else { panic!() };
    assert_eq!((started, refused), (Vec::new(), vec![(ids[1], StartRefusal::NotPending)]));
    assert_eq!(states(&fixture, &ids), ["Pending", "Pending", "Pending"]);
}

#[test]
fn a_rollback_forgets_the_wait_and_the_adjusted_request_from_version_27() {
    for (version, is_left) in [(26, true), (crate::FORMAT_VERSION, false)] {
        let (mut fixture, mut config) = (Fixture::at(version, 3), crate::test_support::config(3));
        // The start raises the CPUs of each component to suit its memory.
        config.partitions[0].memory_max = Some(crate::Memory::PerCpu(500));
        fixture.configure(config);
        submit(&mut fixture, three());
        fixture.operator("n3", NodeStateChange::Drain);
        fixture.passes(60);
        let before = fixture.cluster.clone();
        let starts = [(1, "n1"), (2, "n2"), (3, "n3")].map(|(id, node)| {
            let mut start = fixture.start_of(JobId(id), &[node]);
            start.placements[0].cpus = 2;
            start
        });
        let refused = vec![(JobId(3), StartRefusal::Node)];
        assert_eq!(
            fixture.schedule(starts.to_vec()),
            Reply::Scheduled { started: vec![], refused }
        );
        let after = &fixture.cluster;
        assert_eq!(after.longest_wait("main", fixture.now).as_secs() == 60, is_left);
        assert_eq!(after.run_times != before.run_times, is_left);
        assert_eq!(after.submitted_requests != before.submitted_requests, is_left);
    }
}

#[test]
fn start_is_rolled_back_if_a_component_fails() {
    let (mut fixture, ids) = submitted();
    fixture.operator("n3", NodeStateChange::Drain);
    let before = fixture.cluster.snapshot();
    let starts = [("n1", ids[0]), ("n2", ids[1]), ("n3", ids[2])];
    let starts = starts.map(|(node, id)| fixture.start_of(id, &[node])).to_vec();
    let Reply::Scheduled { started, refused } = fixture.schedule(starts) else { panic!() };
    assert_eq!((started, refused), (Vec::new(), vec![(ids[2], StartRefusal::Node)]));
    assert_eq!(states(&fixture, &ids), ["Pending", "Pending", "Pending"]);
    assert!(fixture.orders().is_empty());
    let after = fixture.cluster.snapshot();
    assert_eq!(before.len(), after.len());
}

#[test]
fn all_end_with_their_leader() {
    let (mut fixture, ids) = running();
    fixture.ends(ids[0], "n1", 0);
    assert_eq!(states(&fixture, &ids), ["Completed+COMPLETING"; 3]);
    clean_up(&mut fixture, &ids);
    assert_eq!(states(&fixture, &ids), ["Completed"; 3]);
}

#[test]
fn only_a_running_component_can_be_cancelled_alone() {
    let (mut fixture, ids) = submitted();
    let Reply::Refused(refusal) = fixture.cancels(ids[1], ALICE) else { panic!() };
    assert_eq!(refusal.errno, Errno::ESLURM_NOT_WHOLE_HET_JOB);
    let kill = TaskAct::Kill { signal: 9, flags: 0 };
    assert_eq!(acts(&mut fixture, ids[0], kill), Reply::Done);
    assert_eq!(states(&fixture, &ids), ["Cancelled"; 3]);
    let (mut fixture, ids) = running();
    assert_eq!(fixture.cancels(ids[1], ALICE), Reply::Done);
    assert_eq!(states(&fixture, &ids), ["Running", "Cancelled+COMPLETING", "Running"]);
}

#[test]
fn a_signal_for_the_script_reaches_only_the_leader_and_succeeds() {
    let (mut fixture, ids) = running();
    assert_eq!(acts(&mut fixture, ids[0], TaskAct::Kill { signal: 10, flags: 1 }), Reply::Done);
    assert_eq!(fixture.orders(), [format!("signal {} 10", ids[0])]);
}

#[test]
fn node_failure_requeues_all_components() {
    let (mut fixture, ids) = running();
    fixture.operator("n2", NodeStateChange::Down);
    assert_eq!(states(&fixture, &ids), ["Pending+COMPLETING"; 3]);
    clean_up(&mut fixture, &ids);
    assert_eq!(states(&fixture, &ids), ["Pending"; 3]);
    fixture.operator("n2", NodeStateChange::Resume);
    let on = |fixture: &Fixture, nodes: [&str; 3]| {
        ids.iter().zip(nodes).map(|(id, node)| fixture.start_of(*id, &[node])).collect()
    };
    let starts = on(&fixture, ["n1", "n3", "n3"]);
    let refused = vec![(ids[0], StartRefusal::Node)];
    assert_eq!(fixture.schedule(starts), Reply::Scheduled { started: Vec::new(), refused });
    let starts = on(&fixture, ["n1", "n2", "n3"]);
    let all = Reply::Scheduled { started: ids.clone(), refused: Vec::new() };
    assert_eq!(fixture.schedule(starts), all, "each has its own node");
}

#[test]
fn a_job_is_requeued_held_and_released_as_a_whole() {
    let (mut fixture, ids) = running();
    assert_eq!(fixture.cancels(ids[2], ALICE), Reply::Done);
    let Reply::Refused(refusal) = fixture.requeues(ids[1]) else { panic!() };
    assert_eq!(refusal.errno, Errno::ESLURM_NOT_HET_JOB_LEADER);
    let flags = RequeueFlags { hold: true, ..RequeueFlags::default() };
    assert_eq!(acts(&mut fixture, ids[0], TaskAct::Requeue(flags)), Reply::Done);
    clean_up(&mut fixture, &ids);
    assert_eq!(states(&fixture, &ids), ["Pending"; 3]);
    assert!(ids.iter().all(|id| fixture.job(*id).priority == 0));
    let priority = Some(PriorityChange::Release);
    let release = Box::new(JobChanges { priority, ..JobChanges::default() });
    assert_eq!(acts(&mut fixture, ids[0], TaskAct::Update(release)), Reply::Done);
    assert!(ids.iter().all(|id| fixture.job(*id).priority > 0));
}

#[test]
fn a_job_is_suspended_as_a_whole() {
    let (mut fixture, ids) = running();
    let Reply::Refused(refusal) = fixture.suspends(ids[1]) else { panic!() };
    assert_eq!(refusal.errno, Errno::ESLURM_NOT_WHOLE_HET_JOB);
    assert_eq!(acts(&mut fixture, ids[0], TaskAct::Suspend { resume: false }), Reply::Done);
    assert_eq!(states(&fixture, &ids), ["Suspended"; 3]);
}

#[test]
fn components_are_purged_once_all_have_finished() {
    let (mut fixture, ids) = running();
    fixture.cancels(ids[1], ROOT);
    fixture.epilog(ids[1], "n2");
    fixture.passes(10_000);
    assert_eq!(fixture.cluster.purge_next(), None);
    let at = fixture.now;
    fixture.apply(&Operation::Purge.at(at));
    assert_eq!(fixture.cluster.jobs().count(), 3);
    fixture.ends(ids[0], "n1", 0);
    clean_up(&mut fixture, &ids);
    fixture.passes(10_000);
    let at = fixture.now;
    fixture.apply(&Operation::Purge.at(at));
    assert_eq!(fixture.cluster.jobs().count(), 0);
}

/// A hetjob with a limit of one minute and a warning, whose last component waits for n3 to boot.
fn waiting_for_boot() -> (Fixture, Vec<JobId>) {
    let mut fixture = Fixture::new(3);
    let mut config = crate::test_support::config(3);
    config.settings.power.saves = true;
    fixture.configure(config);
    fixture.operator("n3", NodeStateChange::PowerDown);
    for step in [PowerStep::Suspend, PowerStep::Asleep] {
        fixture.passes(100);
        fixture.apply(&Operation::Power { step, nodes: vec![name("n3")] }.at(fixture.now));
    }
    let mut specs = three();
    for spec in &mut specs {
        spec.time_limit = Some(Limit::Max(1));
        spec.warning = Some(Warning { signal: 10, before_s: 20, flags: 0 });
    }
    let Reply::Submitted { job, .. } = submit(&mut fixture, specs) else { panic!("refused") };
    let ids = vec![job, JobId(job.0 + 1), JobId(job.0 + 2)];
    let starts =
        ids.iter().zip(["n1", "n2", "n3"]).map(|(id, node)| fixture.start_of(*id, &[node]));
    fixture.schedule(starts.collect());
    let (at, step) = (fixture.now, PowerStep::Resume);
    fixture.apply(&Operation::Power { step, nodes: vec![name("n3")] }.at(at));
    assert!(fixture.cluster.is_configuring(fixture.job(job)));
    (fixture, ids)
}

#[test]
fn time_limit_counts_from_the_boot_of_the_last_component() {
    let (mut fixture, ids) = waiting_for_boot();
    fixture.passes(70);
    let at = fixture.now;
    for &job in &ids {
        let attempt = fixture.attempt(job);
        fixture.apply(&Operation::Warn { job, attempt }.at(at));
        fixture.apply(&Operation::TimeLimitReached { job, attempt }.at(at));
        assert_eq!((fixture.state(job).as_str(), fixture.job(job).signals.len()), ("Running", 0));
    }
    assert_eq!(fixture.cluster.time_limits_reached(at).count(), 0);
    fixture.passes(30);
    let now = fixture.now;
    let facts = NodeFacts { boot: Some(now), daemon_start: Some(now), ..facts() };
    fixture.registers_with("n3", facts, &[]);
    let end = fixture.now + Span::secs(60);
    for job in ids.iter().map(|id| fixture.job(*id)) {
        assert_eq!(
            (job.time_limit_end(), job.warning_due()),
            (Some(end), Some(end - Span::secs(20)))
        );
    }
}

#[test]
fn failed_boot_of_a_component_is_a_node_failure_of_all() {
    let (mut fixture, ids) = waiting_for_boot();
    fixture.passes(70);
    let (at, step) = (fixture.now, PowerStep::Late);
    fixture.apply(&Operation::Power { step, nodes: vec![name("n3")] }.at(at));
    for job in ids[..2].iter().map(|id| fixture.job(*id)) {
        assert_eq!((job.reason, &job.failed_node), (Reason::NodeDown, &Some(name("n3"))));
    }
}
