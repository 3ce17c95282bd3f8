//! Tests of the records that commands leave in the outboxes.

use std::sync::Arc;

use flurm_base::{JobId, Span};

use crate::test_support::{ALICE, Fixture, ROOT, config, spec};
use crate::{
    ArrayRequest, CLUSTER_VERSION_LIMITS, Cluster, JobBase, JobChanges, JobFlags, JobRecord,
    NodeStateChange, Operation, OutboxAct, Queue, Reason, Record, Recording, Reply, Reservation,
    ReservationChange, StepUsage, Storage, TaskAct, TaskSet, job_spec, store_flags,
};

fn configure(fixture: &mut Fixture, change: impl FnOnce(&mut Recording)) {
    let mut config = config(2);
    config.settings.recording =
        Recording { storage: Storage::Embedded, backlog_max: 1_000, flags: 0, completions: true };
    change(&mut config.settings.recording);
    fixture.configure(config);
}

/// A cluster whose first records have been trimmed.
fn fixture_with(change: impl FnOnce(&mut Recording)) -> Fixture {
    let mut fixture = Fixture::new(2);
    configure(&mut fixture, change);
    take(&mut fixture);
    fixture
}

fn act(fixture: &mut Fixture, act: OutboxAct) -> Reply {
    fixture.apply(&Operation::OfOutbox { act: Box::new(act) }.at(fixture.now)).reply
}

/// Returns the backlog and trims it, after checking that a snapshot keeps it.
fn take(fixture: &mut Fixture) -> Vec<Arc<Record>> {
    assert!(Cluster::restore(&fixture.cluster.snapshot()).unwrap() == fixture.cluster);
    let outbox = fixture.cluster.outbox(Queue::Accounting);
    let records = outbox.after(0).map(|(_, record)| record.clone()).collect();
    let (epoch, through) = (outbox.epoch(), outbox.last());
    act(fixture, OutboxAct::Trim { queue: Queue::Accounting, epoch, through });
    records
}

fn jobs(records: &[Arc<Record>]) -> Vec<&JobRecord> {
    records.iter().filter_map(|it| it.job()).collect()
}

fn ends(records: &[Arc<Record>]) -> Vec<u32> {
    jobs(records).iter().filter_map(|job| Some(job.end.as_ref()?.state)).collect()
}

fn kinds(records: &[Arc<Record>]) -> Vec<String> {
    let kind = |record: &Arc<Record>| match record.job() {
        Some(job) if job.end.is_some() => "ended".to_owned(),
        Some(job) if job.start.is_some() => "started".to_owned(),
        Some(_) => "pending".to_owned(),
        None => format!("{record:?}").chars().take_while(char::is_ascii_alphabetic).collect(),
    };
    records.iter().map(kind).collect()
}

#[test]
fn a_job_is_recorded_at_submission_start_and_end_only() {
    let mut fixture = fixture_with(|_| {});
    let id = fixture.runs("n1");
    fixture.passes(5);
    let mut report = Operation::batch_complete(fixture.end_of(id, "n1", 3 << 8)).at(fixture.now);
    let usage = Box::new(StepUsage { user_us: 7, ..StepUsage::default() });
    report.operation.set_usage(usage);
    fixture.apply(&report);
    fixture.apply(&report);
    fixture.epilog(id, "n1");
    fixture.passes(1_000);
    fixture.apply(&Operation::Purge.at(fixture.now));
    let records = take(&mut fixture);
    assert_eq!(kinds(&records), ["pending", "started", "StepStart", "StepEnd", "ended"]);
    let Record::StepEnd(step) = &*records[3] else { unreachable!() };
    assert_eq!((step.status, step.usage.as_ref().unwrap().user_us), (3 << 8, 7));
    assert_eq!(ends(&records), [JobBase::Failed.number()]);
    assert_eq!(fixture.cluster.outbox(Queue::Completions).backlog(), 1);
    assert_eq!(fixture.cluster.tracker.jobs.len(), 0, "a purged job leaves nothing behind");
}

/// A job with a step on n1.
fn job_with_step(fixture: &mut Fixture) -> (JobId, u32) {
    let job = fixture.runs("n1");
    let one = crate::StepSpec { nodes_min: Some(1), cpus: 1, tasks: 1, ..Default::default() };
    let spec = crate::StepSpec { distribution: 2, client_release: 0x2d00, ..one };
    let reply = fixture.create_step(job, spec);
    let Reply::StepCreated { step, .. } = reply else { panic!("{reply:?}") };
    (job, step)
}

fn end_step(fixture: &mut Fixture, job: JobId, step: u32) {
    let (at, attempt) = (fixture.now, fixture.attempt(job));
    fixture.apply(
        &Operation::StepPartEnded { job, attempt, step, range: (0, 0), status: 9, usage: None }
            .at(at),
    );
}

#[test]
fn a_backlog_from_an_earlier_cluster_version_can_be_trimmed() {
    for version in CLUSTER_VERSION_LIMITS..crate::FORMAT_VERSION {
        let mut fixture = Fixture::at(version, 2);
        configure(&mut fixture, |_| {});
        let (job, step) = job_with_step(&mut fixture);
        end_step(&mut fixture, job, step);
        fixture.finalize(crate::FORMAT_VERSION);
        assert!(!jobs(&take(&mut fixture)).is_empty());
        let outbox = fixture.cluster.outbox(Queue::Accounting);
        assert_eq!((outbox.backlog(), outbox.bytes), (0, 0), "{version}");
    }
}

#[test]
fn the_end_of_a_killed_step_names_the_sender() {
    let mut fixture = fixture_with(|_| {});
    let (job, step) = job_with_step(&mut fixture);
    let killer = (fixture.cluster.version() >= crate::CLUSTER_VERSION_DETAILS).then_some(ALICE.uid);
    let kill = Operation::SignalStep { job, step, signal: 9, flags: 0, killer }.at(fixture.now);
    let request = crate::RequestId::new(ALICE.uid, flurm_base::RequestKey([1; 16]));
    let kill = request.opening(fixture.now, Vec::new(), Some(kill));
    assert_eq!(fixture.apply(&kill).reply, Reply::Done);
    end_step(&mut fixture, job, step);
    let outbox = fixture.cluster.outbox(Queue::Accounting);
    let (number, _) = outbox.after(0).find(|(_, it)| matches!(***it, Record::StepEnd(_))).unwrap();
    assert_eq!(outbox.killer(number), Some(ALICE.uid));
    take(&mut fixture);
    assert_eq!(fixture.cluster.outbox(Queue::Accounting).killer(number), None);
}

#[test]
fn a_step_that_has_lost_its_only_node_has_no_status() {
    let mut fixture = fixture_with(|_| {});
    let (job, step) = job_with_step(&mut fixture);
    fixture.times_out("n1");
    end_step(&mut fixture, job, step);
    let records = take(&mut fixture);
    let status = |record: &Arc<Record>| match &**record {
        Record::StepEnd(end) if end.step == step => Some(end.status),
        _ => None,
    };
    assert_eq!(records.iter().find_map(status), Some(0xffff_fffe));
}

#[test]
fn each_attempt_has_a_record_with_its_own_submit_time() {
    let mut fixture = fixture_with(|_| {});
    let id = fixture.runs("n1");
    fixture.requeues(id);
    fixture.epilog(id, "n1");
    fixture.cancels(id, ALICE);
    let records = take(&mut fixture);
    assert_eq!(ends(&records), [JobFlags::REQUEUE, JobBase::Cancelled.number()]);
    let all = jobs(&records);
    let (first, last) = (all[0], all[all.len() - 1]);
    assert!(first.key.index < last.key.index && first.key.submit_s < last.key.submit_s);
    assert_eq!((first.restarts, last.restarts, last.start), (0, 1, None));
    assert_eq!(kinds(&records).iter().filter(|kind| *kind == "StepEnd").count(), 1);
}

#[test]
fn a_job_that_is_cancelled_while_its_requeue_completes_is_recorded_as_cancelled() {
    for finishes_first in [false, true] {
        let mut fixture = fixture_with(|_| {});
        let id = fixture.runs("n1");
        if finishes_first {
            fixture.ends(id, "n1", 0);
        }
        fixture.requeues(id);
        fixture.cancels(id, ALICE);
        fixture.epilog(id, "n1");
        let records = take(&mut fixture);
        let before = if finishes_first { JobBase::Completed.number() } else { JobFlags::REQUEUE };
        assert_eq!(ends(&records), [before, JobBase::Cancelled.number()]);
        let all = jobs(&records);
        let (first, last) = (all[0], all[all.len() - 1]);
        assert!(first.key.index < last.key.index && first.key.submit_s < last.key.submit_s);
        assert_eq!((last.restarts, last.start, last.allocated.is_empty()), (1, None, true));
        let is_first = |it: &Arc<Record>| matches!(&**it, Record::StepEnd(s) if s.key == first.key);
        assert!(records.iter().any(is_first), "the batch step stays with its attempt");
    }
}

#[test]
fn a_job_that_ends_while_suspended_is_resumed_first() {
    let mut fixture = fixture_with(|_| {});
    let id = fixture.runs("n1");
    take(&mut fixture);
    fixture.suspends(id);
    fixture.cancels(id, ROOT);
    assert_eq!(kinds(&take(&mut fixture)), ["Suspension", "Suspension", "ended"]);
}

#[test]
fn an_array_stores_its_script_once() {
    let mut fixture = fixture_with(|recording| recording.flags = store_flags::SCRIPT);
    let tasks = TaskSet::parse("0-2", 100).unwrap();
    let array = Some(Box::new(ArrayRequest { tasks, running_max: None, step: 1 }));
    let id = fixture.try_submit(job_spec! { array, ..spec() }).unwrap();
    fixture.schedule(vec![fixture.start_of(id, &["n1"])]);
    let records = take(&mut fixture);
    assert_eq!(kinds(&records), ["pending", "Script", "pending", "started", "StepStart"]);
    let all = jobs(&records);
    let parts =
        all.iter().map(|job| job.array.as_ref().map(|it| (it.task, it.pending.count())).unwrap());
    assert_eq!(parts.collect::<Vec<_>>(), [(None, 3), (None, 2), (Some(0), 0)]);
    assert!(all.iter().all(|job| job.digests == all[0].digests && job.digests.script.is_some()));
}

#[test]
fn a_full_outbox_keeps_the_ends_of_jobs_and_never_stops_scheduling() {
    let mut fixture = fixture_with(|recording| recording.backlog_max = 4);
    for _ in 0..5 {
        let id = fixture.runs("n1");
        fixture.ends(id, "n1", 0);
        fixture.epilog(id, "n1");
        assert!(fixture.job(id).is_finished());
    }
    assert_eq!(fixture.cluster.outbox(Queue::Accounting).discarded(), 21);
    assert!(matches!(act(&mut fixture, OutboxAct::Write(vec![1])), Reply::Refused(_)));
    let records = take(&mut fixture);
    assert_eq!(kinds(&records), ["ended"; 4]);
    assert_eq!(jobs(&records)[0].key.job, JobId(1));
    assert_eq!(act(&mut fixture, OutboxAct::Write(vec![1])), Reply::Done);
}

#[test]
fn a_new_storage_learns_of_the_running_jobs() {
    let mut fixture = Fixture::new(2);
    fixture.runs("n1");
    assert_eq!(fixture.cluster.tracker, Default::default());
    configure(&mut fixture, |_| {});
    let (epoch, expected) =
        (fixture.cluster.outbox(Queue::Accounting).epoch(), ["started", "StepStart"]);
    assert_eq!(
        kinds(&take(&mut fixture)),
        [&["Registered", "Import", "Resources"][..], &expected].concat()
    );
    configure(&mut fixture, |_| {});
    assert_eq!(take(&mut fixture), []);
    configure(&mut fixture, |recording| recording.storage = Storage::External);
    assert_eq!(
        act(&mut fixture, OutboxAct::Trim { queue: Queue::Accounting, epoch, through: 9 }),
        Reply::Stale
    );
    assert_eq!(kinds(&take(&mut fixture)), [&["Registered", "Resources"][..], &expected].concat());
}

#[test]
fn a_draining_node_is_down_once_its_jobs_have_ended() {
    let mut fixture = fixture_with(|_| {});
    let id = fixture.runs("n1");
    fixture.operator("n1", NodeStateChange::Drain);
    fixture.ends(id, "n1", 0);
    assert!(!kinds(&take(&mut fixture)).contains(&"Node".to_owned()));
    fixture.epilog(id, "n1");
    fixture.operator("n1", NodeStateChange::Resume);
    let is_down =
        |record: &Arc<Record>| matches!(&**record, Record::Node(node) if node.down.is_some());
    assert_eq!(take(&mut fixture).iter().map(is_down).collect::<Vec<_>>(), [true, false]);
}

#[test]
fn a_change_of_an_active_reservation_begins_a_new_record() {
    let mut fixture = fixture_with(|_| {});
    let (start, users) = (fixture.now, vec!["root".to_owned()]);
    let end = start + Span::secs(3_600);
    let is_revised = true;
    let one =
        Reservation { name: "r".into(), is_revised, start, end, users, ..Reservation::default() };
    for (create, node) in [(true, "n1"), (false, "n2")] {
        let reservation = Box::new(Reservation { nodes: vec![node.into()], ..one.clone() });
        fixture.apply(&Operation::PutReservation { by: ROOT, create, reservation }.at(fixture.now));
        fixture.passes(10);
    }
    fixture.apply(&Operation::DeleteReservation { by: ROOT, name: "r".into() }.at(fixture.now));
    let change = |record: &Arc<Record>| match &**record {
        Record::Reservation(one) => Some((one.change, one.id, one.start)),
        _ => None,
    };
    let changed = start + Span::secs(10);
    let expected = [
        (ReservationChange::Created, 1, start),
        (ReservationChange::Changed(start), 1, changed),
        (ReservationChange::Deleted(fixture.now), 1, changed),
    ];
    assert_eq!(take(&mut fixture).iter().filter_map(change).collect::<Vec<_>>(), expected);
}

#[test]
fn a_record_keeps_its_first_priority_and_the_reason_from_before_its_last_report() {
    let mut fixture = fixture_with(|_| {});
    let id = fixture.submits();
    let first = fixture.job(id).priority;
    fixture.passes(5);
    fixture.holds(id, ALICE);
    fixture.releases(id, ALICE);
    fixture.holds(id, ROOT);
    fixture.cancels(id, ROOT);
    let records = take(&mut fixture);
    let shown = jobs(&records).into_iter().map(|job| (job.priority, job.reason.text()));
    let reasons = ["None", "None", "JobHeldUser", "JobHeldUser", "JobHeldUser"];
    assert_eq!(Vec::from_iter(shown), reasons.map(|reason| (first, reason)));
}

#[test]
fn a_job_from_before_the_upgrade_that_starts_early_is_eligible_by_then() {
    let mut fixture = Fixture::at(CLUSTER_VERSION_LIMITS - 1, 2);
    configure(&mut fixture, |_| {});
    let begin = Some(fixture.now + Span::secs(86_400));
    let id = fixture.try_submit(job_spec! { begin, ..spec() }).unwrap();
    fixture.updates(id, ROOT, JobChanges { begin: Some(fixture.now), ..JobChanges::default() });
    fixture.finalize(crate::FORMAT_VERSION);
    fixture.starts(id, &["n1"]);
    let records = take(&mut fixture);
    let started = jobs(&records).pop().unwrap();
    assert_eq!((started.eligible, started.reason), (Some(fixture.now), Reason::BeginTime));
}

#[test]
fn a_hold_clears_the_eligible_time_of_a_running_job_unless_slurmdbd_could_lose_its_usage() {
    for (storage, is_eligible) in [(Storage::Embedded, false), (Storage::External, true)] {
        let mut fixture = fixture_with(|recording| recording.storage = storage);
        let id = fixture.runs("n1");
        fixture.passes(5);
        fixture.holds(id, ALICE);
        fixture.releases(id, ALICE);
        fixture.ends(id, "n1", 0);
        let records = take(&mut fixture);
        let last = jobs(&records).pop().unwrap();
        assert!(last.start.is_some() && last.end.is_some() && !last.allocated.is_empty());
        assert_eq!(last.eligible.is_some(), is_eligible);
    }
}

#[test]
fn a_task_that_is_split_off_has_no_record_until_a_reported_update() {
    let mut fixture = fixture_with(|_| {});
    let tasks = TaskSet::parse("0-2", 100).unwrap();
    let request = Some(Box::new(ArrayRequest { tasks, running_max: None, step: 1 }));
    let array = fixture.try_submit(job_spec! { array: request, ..spec() }).unwrap();
    take(&mut fixture);
    let comment = JobChanges { comment: Some("new".into()), ..JobChanges::default() };
    let name = JobChanges { name: Some("new".into()), ..JobChanges::default() };
    for (changes, expected) in [(comment, None), (name, Some(1))] {
        let (tasks, act) = (TaskSet::parse("1", 100).ok(), TaskAct::Update(Box::new(changes)));
        fixture.apply(&Operation::OfTasks { by: ALICE, array, tasks, act }.at(fixture.now));
        let records = take(&mut fixture);
        let tasks = jobs(&records).into_iter().map(|job| job.array.as_ref().unwrap().task);
        assert_eq!(Vec::from_iter(tasks), [expected]);
    }
}
