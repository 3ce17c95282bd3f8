//! Tests of the job lifecycle, from submission to purge.

use flurm_base::{JobId, RequestKey, Time};

use crate::test_support::{ALICE, Fixture, NODE_CPUS, ROOT, config, name, refused, spec};
use crate::{
    EnforcePartLimits, Errno, Event, Hold, JobBase, JobChanges, JobSpec, Launch, Limit, NodeFlags,
    Operation, PartitionName, Placement, PriorityChange, Reason, Refusal, Reply, RequeueFlags,
    Size, StartRefusal, job_spec,
};

fn errno(result: Result<JobId, Refusal>) -> Errno {
    result.expect_err("the submission is refused").errno
}

#[test]
fn a_job_runs_from_submission_to_its_end() {
    let mut fixture = Fixture::new(1);
    let job = fixture.submits();
    assert_eq!(fixture.state(job), "Pending");
    fixture.starts(job, &["n1"]);
    assert_eq!(fixture.orders(), ["launch 1 n1"]);
    assert_eq!(fixture.launches(job, "n1"), Reply::Done);
    assert_eq!(fixture.orders(), [""; 0]);
    fixture.passes(30);
    assert_eq!(fixture.ends(job, "n1", 0), Reply::Done);
    assert_eq!(fixture.state(job), "Completed+COMPLETING");
    assert_eq!(fixture.orders(), ["terminate 1 n1 Finished"]);
    assert_eq!(fixture.cluster.node_use("n1").cpus, 1, "the node has not confirmed yet");
    let attempt = fixture.attempt(job);
    let applied = fixture.epilog(job, "n1");
    assert!(applied.events.contains(&Event::JobEnded(job, attempt)));
    assert_eq!(fixture.state(job), "Completed");
    assert_eq!(fixture.cluster.node_use("n1").cpus, 0);
    assert_eq!(fixture.orders(), [""; 0]);
}

#[test]
fn job_ids_increase_and_priorities_decrease() {
    let mut fixture = Fixture::new(1);
    let jobs: Vec<JobId> = (0..3).map(|_| fixture.submits()).collect();
    assert_eq!(jobs, [JobId(1), JobId(2), JobId(3)]);
    let priorities: Vec<u32> = jobs.iter().map(|job| fixture.job(*job).priority).collect();
    assert_eq!(priorities, [4_294_901_759, 4_294_901_758, 4_294_901_757]);
    let pending: Vec<JobId> = fixture.cluster.pending().map(|job| job.id).collect();
    assert_eq!(pending, jobs);
}

#[test]
fn nice_moves_one_job_and_not_those_that_follow() {
    let mut fixture = Fixture::new(1);
    let nice = fixture.try_submit(job_spec! { nice: i32::MAX, ..spec() }).expect("accepted");
    let next = fixture.submits();
    assert_eq!(fixture.job(nice).priority, 4_294_901_759 - i32::MAX as u32);
    assert_eq!(fixture.job(next).priority, 4_294_901_758);
}

#[test]
fn a_repeated_submission_is_the_same_job() {
    let mut fixture = Fixture::new(1);
    let key = Some(RequestKey([7; 16]));
    let first = fixture.submit_with(key, ALICE, spec()).expect("accepted");
    fixture.passes(60);
    let (at, by) = (fixture.now, ALICE);
    let again = Operation::submit(key, by, Box::new(spec())).at(at);
    let attempt = fixture.attempt(first);
    let reply = fixture.apply(&again).reply;
    assert_eq!(reply, Reply::Submitted { job: first, attempt, repeated: true });
    assert_eq!(fixture.cluster.jobs_count(), 1);
    let other = fixture.submit_with(Some(RequestKey([8; 16])), ALICE, spec()).expect("accepted");
    assert_eq!(other, JobId(2));
}

#[test]
fn a_request_key_expires_after_an_hour() {
    let mut fixture = Fixture::new(1);
    let key = RequestKey([7; 16]);
    fixture.submit_with(Some(key), ALICE, spec()).expect("accepted");
    fixture.passes(3_599);
    fixture.apply(&Operation::Purge.at(fixture.now));
    assert_eq!(fixture.cluster.submitted(&key), Some(JobId(1)));
    fixture.passes(1);
    fixture.apply(&Operation::Purge.at(fixture.now));
    assert_eq!(fixture.cluster.submitted(&key), None);
}

#[test]
fn invalid_submissions_get_slurms_errno() {
    let mut fixture = Fixture::new(2);
    let with = |change: fn(&mut JobSpec)| {
        let mut spec = spec();
        change(&mut spec);
        spec
    };
    type Case = (fn(&mut JobSpec), Errno);
    let cases: [Case; 7] = [
        (
            |s| s.partitions = vec![PartitionName::from("none")],
            Errno::ESLURM_INVALID_PARTITION_NAME,
        ),
        (|s| s.nodes_required = vec![name("n9")], Errno::ESLURM_INVALID_NODE_NAME),
        (|s| s.time_limit = Some(Limit::Max(0)), Errno::ESLURM_INVALID_TIME_LIMIT),
        (|s| s.time_min = Some(61), Errno::ESLURM_INVALID_TIME_MIN_LIMIT),
        (|s| (s.size.nodes_min, s.size.nodes_max) = (3, Some(2)), Errno::ESLURM_INVALID_NODE_COUNT),
        (|s| (s.size.cpus_min, s.size.cpus_max) = (3, Some(2)), Errno::ESLURM_INVALID_CPU_COUNT),
        (|s| s.deadline = Some(Time::from_secs(1_000_100)), Errno::ESLURM_INVALID_TIME_LIMIT),
    ];
    for (change, expected) in cases {
        assert_eq!(errno(fixture.try_submit(with(change))), expected);
    }
    assert_eq!(fixture.cluster.jobs_count(), 0);
}

#[test]
fn partition_limits_follow_enforce_part_limits() {
    let mut fixture = Fixture::new(2);
    let long = job_spec! {
        partitions: vec![PartitionName::from("short")],
        time_limit: Some(Limit::Max(11)),
        ..spec()
    };
    assert!(fixture.try_submit(long.clone()).is_ok(), "it waits");
    let mut strict = config(2);
    strict.settings.enforce_part_limits = EnforcePartLimits::All;
    fixture.configure(strict);
    assert_eq!(errno(fixture.try_submit(long.clone())), Errno::ESLURM_INVALID_TIME_LIMIT);
    let both = ["short", "main"].map(PartitionName::from).to_vec();
    assert_eq!(
        errno(fixture.try_submit(job_spec! { partitions: both.clone(), ..long.clone() })),
        Errno::ESLURM_INVALID_TIME_LIMIT
    );
    let mut any = config(2);
    any.settings.enforce_part_limits = EnforcePartLimits::Any;
    fixture.configure(any);
    assert!(fixture.try_submit(job_spec! { partitions: both, ..long }).is_ok());
}

#[test]
fn the_cluster_takes_no_more_jobs_than_configured() {
    let mut fixture = Fixture::new(1);
    let mut small = config(1);
    small.settings.job_count_max = 1;
    fixture.configure(small);
    fixture.submits();
    assert_eq!(errno(fixture.try_submit(spec())), Errno::ESLURM_MAX_JOB_COUNT);
}

#[test]
fn job_ids_wrap_and_skip_those_in_use() {
    let mut fixture = Fixture::new(1);
    let mut small = config(1);
    small.settings.job_id_max = 3;
    fixture.configure(small);
    let jobs: Vec<JobId> = (0..3).map(|_| fixture.submits()).collect();
    fixture.cancels(jobs[1], ALICE);
    fixture.passes(300);
    fixture.apply(&Operation::Purge.at(fixture.now));
    assert_eq!(fixture.try_submit(spec()), Ok(JobId(2)));
    assert_eq!(errno(fixture.try_submit(spec())), Errno::ESLURM_MAX_JOB_COUNT);
}

#[test]
fn a_start_is_refused_when_the_state_has_moved_on() {
    let mut fixture = Fixture::new(2);
    let job = fixture.submits();
    let good = fixture.start_of(job, &["n1"]);
    let refusal = |fixture: &mut Fixture, start| match fixture.schedule(vec![start]) {
        Reply::Scheduled { started, refused } if started.is_empty() => refused[0].1,
        other => panic!("started after all: {other:?}"),
    };
    let mut twice = fixture.start_of(job, &["n1", "n1"]);
    twice.job = job;
    assert_eq!(refusal(&mut fixture, twice), StartRefusal::Shape);
    let nothing = fixture.start_of(job, &[]);
    assert_eq!(refusal(&mut fixture, nothing), StartRefusal::Shape);
    let mut unknown = good.clone();
    unknown.placements[0].node = name("n9");
    assert_eq!(refusal(&mut fixture, unknown), StartRefusal::Node);
    let mut elsewhere = good.clone();
    elsewhere.partition = PartitionName::from("short");
    assert_eq!(refusal(&mut fixture, elsewhere), StartRefusal::Partition);
    let mut large = good.clone();
    large.placements[0].cpus = NODE_CPUS + 1;
    assert_eq!(refusal(&mut fixture, large), StartRefusal::Resources);
    let mut forgetful = good.clone();
    forgetful.placements[0].memory_mb = 999;
    assert_eq!(refusal(&mut fixture, forgetful), StartRefusal::Shape);
    fixture.operator("n1", crate::NodeStateChange::Drain);
    assert_eq!(refusal(&mut fixture, good.clone()), StartRefusal::Node);
    fixture.operator("n1", crate::NodeStateChange::Resume);
    fixture.holds(job, ALICE);
    assert_eq!(refusal(&mut fixture, good.clone()), StartRefusal::NotPending);
    fixture.releases(job, ALICE);
    fixture.starts(job, &["n1"]);
    assert_eq!(refusal(&mut fixture, good), StartRefusal::NotPending);
    assert_eq!(fixture.cluster.starts_refused(), 9);
}

#[test]
fn a_whole_node_job_is_alone_on_its_node() {
    let mut fixture = Fixture::new(1);
    let (first, second) = (fixture.submits(), fixture.submits());
    fixture.starts(first, &["n1"]);
    let mut alone = fixture.start_of(second, &["n1"]);
    alone.placements[0] = Placement { whole_node: true, ..alone.placements[0].clone() };
    let reply = fixture.schedule(vec![alone.clone()]);
    let refused = vec![(second, StartRefusal::Resources)];
    assert_eq!(reply, Reply::Scheduled { started: Vec::new(), refused });
    fixture.ends(first, "n1", 0);
    fixture.epilog(first, "n1");
    fixture.schedule(vec![alone]);
    let third = fixture.submits();
    let start = fixture.start_of(third, &["n1"]);
    let refused = vec![(third, StartRefusal::Resources)];
    let reply = fixture.schedule(vec![start]);
    assert_eq!(reply, Reply::Scheduled { started: Vec::new(), refused });
}

#[test]
fn exclusive_user_excludes_other_users() {
    let mut fixture = Fixture::new(1);
    let apart = |uid| job_spec! { uid, sharing: Some(crate::Sharing::User), ..spec() };
    let first = fixture.try_submit(apart(1000)).expect("accepted");
    fixture.starts(first, &["n1"]);
    let (own, other) =
        (fixture.try_submit(apart(1000)), fixture.try_submit(JobSpec { uid: 2, ..spec() }));
    let (own, other) = (own.expect("accepted"), other.expect("accepted"));
    let starts = vec![fixture.start_of(other, &["n1"]), fixture.start_of(own, &["n1"])];
    let refused = vec![(other, StartRefusal::Resources)];
    assert_eq!(fixture.schedule(starts), Reply::Scheduled { started: vec![own], refused });
    assert_eq!(fixture.cluster.check(), Ok(()));
}

#[test]
fn a_job_may_be_given_less_time_but_not_too_little() {
    let mut fixture = Fixture::new(1);
    let spec = job_spec! { time_limit: Some(Limit::Max(60)), time_min: Some(10), ..spec() };
    let job = fixture.try_submit(spec).expect("accepted");
    for (minutes, starts) in [(9, false), (61, false), (10, true)] {
        let start = crate::Start { time_limit: Some(minutes), ..fixture.start_of(job, &["n1"]) };
        let reply = fixture.schedule(vec![start]);
        assert_eq!(matches!(reply, Reply::Scheduled { started, .. } if started == [job]), starts);
    }
    assert_eq!(fixture.cluster.job(job).map(|job| job.time_limit), Some(Limit::Max(10)));
    let attempt = fixture.attempt(job);
    fixture.requeues(job);
    fixture.epilog_of(job, attempt, "n1");
    assert_eq!(fixture.cluster.job(job).map(|job| job.time_limit), Some(Limit::Max(60)));
}

#[test]
fn a_status_decides_how_a_job_ended() {
    let mut fixture = Fixture::new(1);
    let cases = [
        (0, "Completed", Reason::None, ""),
        (3 << 8, "Failed", Reason::ExitCode, ""),
        (9, "Failed", Reason::Signal, "RaisedSignal:9(Killed)"),
        (253, "OutOfMemory", Reason::OutOfMemory, ""),
    ];
    for (status, state, reason, text) in cases {
        let job = fixture.runs("n1");
        fixture.ends(job, "n1", status);
        fixture.epilog(job, "n1");
        assert_eq!(fixture.state(job), state);
        let job = fixture.job(job);
        assert_eq!((job.reason, &*job.reason_text), (reason, text));
        assert_eq!(job.exit_status, status);
    }
}

#[test]
fn a_repeated_or_late_report_changes_nothing() {
    let mut fixture = Fixture::new(2);
    let job = fixture.runs("n1");
    let first = fixture.attempt(job);
    let late = fixture.end_of(job, "n1", 1 << 8);
    assert_eq!(fixture.ends(job, "n1", 0), Reply::Done);
    assert_eq!(fixture.ends(job, "n1", 1 << 8), Reply::Stale);
    fixture.epilog(job, "n1");
    assert_eq!(fixture.epilog(job, "n1").reply, Reply::Stale);
    assert_eq!(fixture.requeues(job), Reply::Done);
    fixture.starts(job, &["n2"]);
    fixture.launches(job, "n2");
    assert!(fixture.attempt(job) > first);
    let reply = fixture.apply(&Operation::batch_complete(late).at(fixture.now)).reply;
    assert_eq!(reply, Reply::Stale);
    assert_eq!(fixture.epilog_of(job, first, "n1").reply, Reply::Stale);
    assert_eq!(fixture.epilog_of(job, first, "n2").reply, Reply::Stale);
    assert_eq!(fixture.state(job), "Running");
}

#[test]
fn a_report_for_a_purged_job_is_stale() {
    let mut fixture = Fixture::new(1);
    let job = fixture.runs("n1");
    let (attempt, end) = (fixture.attempt(job), fixture.end_of(job, "n1", 0));
    fixture.ends(job, "n1", 0);
    fixture.epilog(job, "n1");
    fixture.passes(299);
    assert!(fixture.apply(&Operation::Purge.at(fixture.now)).events.is_empty());
    fixture.passes(1);
    let events = fixture.apply(&Operation::Purge.at(fixture.now)).events;
    assert_eq!(events, [Event::JobPurged(job)]);
    assert_eq!(fixture.apply(&Operation::batch_complete(end).at(fixture.now)).reply, Reply::Stale);
    assert_eq!(fixture.epilog_of(job, attempt, "n1").reply, Reply::Stale);
}

#[test]
fn a_time_limit_ends_a_job_when_it_is_reached_and_not_before() {
    let mut fixture = Fixture::new(1);
    let job = fixture.runs("n1");
    let attempt = fixture.attempt(job);
    fixture.passes(3_599);
    let limit = |fixture: &mut Fixture| {
        let at = fixture.now;
        fixture.apply(&Operation::TimeLimitReached { job, attempt }.at(at)).reply
    };
    assert_eq!(limit(&mut fixture), Reply::Stale);
    fixture.passes(1);
    assert_eq!(fixture.cluster.time_limit_next(), Some(fixture.now));
    assert_eq!(limit(&mut fixture), Reply::Done);
    assert_eq!(fixture.state(job), "Timeout+COMPLETING");
    assert_eq!(fixture.job(job).reason, Reason::TimeLimit);
    assert_eq!(fixture.orders(), ["terminate 1 n1 TimeLimit"]);
    assert_eq!(limit(&mut fixture), Reply::Stale);
    assert_eq!(fixture.ends(job, "n1", 9), Reply::Done, "the late exit status is recorded");
    assert_eq!(fixture.job(job).exit_status, 9);
    assert_eq!(fixture.state(job), "Timeout+COMPLETING");
    assert_eq!(fixture.ends(job, "n1", 15), Reply::Stale, "and only the first one");
    assert_eq!(fixture.cluster.time_limit_next(), None);
}

#[test]
fn a_site_may_let_jobs_run_over_their_limit() {
    let mut fixture = Fixture::new(1);
    let job = fixture.runs("n1");
    let mut patient = config(1);
    patient.settings.over_time_limit = Limit::Max(5);
    fixture.configure(patient);
    let start = fixture.job(job).start.expect("it runs");
    let limit = start + flurm_base::Span::secs(65 * 60);
    assert_eq!(fixture.cluster.time_limit_next(), Some(limit));
}

#[test]
fn cancelling_a_pending_job_ends_it_at_once() {
    let mut fixture = Fixture::new(1);
    let job = fixture.submits();
    assert_eq!(fixture.cancels(job, ALICE), Reply::Done);
    assert_eq!(fixture.state(job), "Cancelled");
    assert_eq!(refused(fixture.cancels(job, ALICE)), Errno::ESLURM_ALREADY_DONE);
    assert_eq!(refused(fixture.cancels(JobId(9), ALICE)), Errno::ESLURM_INVALID_JOB_ID);
}

#[test]
fn cancelling_before_the_launch_is_confirmed_still_asks_the_node() {
    let mut fixture = Fixture::new(1);
    let job = fixture.submits();
    fixture.starts(job, &["n1"]);
    fixture.cancels(job, ALICE);
    assert_eq!(fixture.orders(), ["terminate 1 n1 Killed"]);
    assert_eq!(fixture.launches(job, "n1"), Reply::Stale);
    fixture.epilog(job, "n1");
    assert_eq!(fixture.state(job), "Cancelled");
}

#[test]
fn a_signal_is_an_order_until_it_is_delivered() {
    let mut fixture = Fixture::new(1);
    let job = fixture.runs("n1");
    let kill = |signal| Operation::Kill { job, by: ALICE, signal, flags: 0 }.at(Time::EPOCH);
    assert_eq!(fixture.apply(&kill(10)).reply, Reply::Done);
    assert_eq!(fixture.orders(), ["signal 1 10"]);
    let attempt = fixture.attempt(job);
    let delivered = Operation::SignalDelivered { job, attempt, sequence: 0 }.at(Time::EPOCH);
    assert_eq!(fixture.apply(&delivered).reply, Reply::Done);
    assert_eq!(fixture.apply(&delivered).reply, Reply::Stale);
    assert_eq!(fixture.orders(), [""; 0]);
    for _ in 0..crate::job::control::SIGNALS_MAX {
        assert_eq!(fixture.apply(&kill(10)).reply, Reply::Done);
    }
    assert_eq!(refused(fixture.apply(&kill(10)).reply), Errno::ESLURM_TRANSITION_STATE_NO_UPDATE);
    fixture.cancels(job, ALICE);
    assert_eq!(fixture.orders(), ["terminate 1 n1 Killed"], "signals give way to the end");
}

#[test]
fn a_requeued_job_gets_a_new_attempt_only_after_its_node_confirmed() {
    let mut fixture = Fixture::new(2);
    let job = fixture.runs("n1");
    let first = fixture.attempt(job);
    assert_eq!(fixture.requeues(job), Reply::Done);
    assert_eq!(fixture.state(job), "Pending+COMPLETING");
    assert_eq!(fixture.attempt(job), first);
    let start = fixture.start_of(job, &["n2"]);
    let refused = vec![(job, StartRefusal::NotPending)];
    assert_eq!(fixture.schedule(vec![start]), Reply::Scheduled { started: Vec::new(), refused });
    fixture.epilog(job, "n1");
    assert_eq!(fixture.state(job), "Pending");
    assert!(fixture.attempt(job) > first);
    assert_eq!(fixture.job(job).restarts, 1);
    fixture.starts(job, &["n2"]);
}

#[test]
fn cancelling_a_job_that_is_being_requeued_keeps_it_from_returning() {
    let mut fixture = Fixture::new(1);
    let job = fixture.runs("n1");
    fixture.requeues(job);
    fixture.cancels(job, ALICE);
    assert_eq!(fixture.state(job), "Cancelled+COMPLETING");
    fixture.epilog(job, "n1");
    assert_eq!(fixture.state(job), "Cancelled");
}

#[test]
fn an_ended_job_can_be_run_again() {
    let mut fixture = Fixture::new(1);
    let job = fixture.runs("n1");
    fixture.ends(job, "n1", 1 << 8);
    fixture.epilog(job, "n1");
    assert_eq!(fixture.requeues(job), Reply::Done);
    assert_eq!(fixture.state(job), "Pending");
    assert_eq!(refused(fixture.requeues(job)), Errno::ESLURM_JOB_PENDING);
    let fixed = fixture.try_submit(job_spec! { requeue: Some(false), ..spec() }).expect("accepted");
    assert_eq!(refused(fixture.requeues(fixed)), Errno::ESLURM_DISABLED);
    let plain = fixture.try_submit(JobSpec { batch: None, ..spec() }).expect("accepted");
    assert_eq!(refused(fixture.requeues(plain)), Errno::ESLURM_BATCH_ONLY);
}

#[test]
fn a_job_requeued_with_a_hold_waits_for_its_release() {
    let mut fixture = Fixture::new(1);
    let job = fixture.runs("n1");
    let flags = RequeueFlags { hold: true, ..RequeueFlags::default() };
    fixture.apply(&Operation::Requeue { job, by: ALICE, flags }.at(fixture.now));
    fixture.epilog(job, "n1");
    assert_eq!(fixture.state(job), "Pending");
    let held = fixture.job(job);
    assert_eq!((held.priority, held.reason), (0, Reason::HeldUser));
    assert_eq!(&*held.reason_text, "job requeued in held state");
    assert_eq!(fixture.releases(job, ALICE), Reply::Done);
    assert_eq!(fixture.job(job).reason, Reason::None);
}

#[test]
fn a_user_cannot_release_an_administrators_hold() {
    let mut fixture = Fixture::new(1);
    let job = fixture.submits();
    fixture.holds(job, ROOT);
    assert_eq!(fixture.job(job).reason, Reason::HeldAdmin);
    assert_eq!(refused(fixture.releases(job, ALICE)), Errno::ESLURM_ACCESS_DENIED);
    assert_eq!(fixture.holds(job, ALICE), Reply::Done);
    assert_eq!(fixture.job(job).hold, Hold::Admin, "a user's hold does not weaken it");
    assert_eq!(fixture.releases(job, ROOT), Reply::Done);
    fixture.holds(job, ALICE);
    assert_eq!(fixture.job(job).reason, Reason::HeldUser);
    assert_eq!(fixture.releases(job, ALICE), Reply::Done);
    assert_eq!(fixture.job(job).hold, Hold::None);
}

#[test]
fn a_user_may_lower_a_priority_and_a_time_limit_but_not_raise_them() {
    let mut fixture = Fixture::new(1);
    let job = fixture.runs("n1");
    let priority = |p| JobChanges { priority: Some(PriorityChange::Set(p)), ..Default::default() };
    let limit = |m| JobChanges { time_limit: Some(Limit::Max(m)), ..Default::default() };
    assert_eq!(fixture.updates(job, ALICE, priority(5)), Reply::Done);
    assert_eq!(refused(fixture.updates(job, ALICE, priority(6))), Errno::ESLURM_ACCESS_DENIED);
    assert_eq!(fixture.updates(job, ALICE, limit(30)), Reply::Done);
    assert_eq!(refused(fixture.updates(job, ALICE, limit(31))), Errno::ESLURM_ACCESS_DENIED);
    assert_eq!(fixture.job(job).time_limit, Limit::Max(30));
    assert_eq!(fixture.updates(job, ROOT, limit(10_000)), Reply::Done);
    let waiting = fixture.submits();
    assert_eq!(fixture.updates(waiting, ALICE, limit(120)), Reply::Done, "the partition allows it");
    assert_eq!(refused(fixture.updates(waiting, ALICE, limit(121))), Errno::ESLURM_ACCESS_DENIED);
}

#[test]
fn a_refused_change_leaves_every_field_alone() {
    let mut fixture = Fixture::new(1);
    let job = fixture.submits();
    let before = fixture.job(job).clone();
    let changes = JobChanges {
        name: Some(String::from("other")),
        partitions: Some(vec![PartitionName::from("none")]),
        ..JobChanges::default()
    };
    assert_eq!(refused(fixture.updates(job, ALICE, changes)), Errno::ESLURM_INVALID_PARTITION_NAME);
    assert_eq!(*fixture.job(job), before);
}

#[test]
fn resource_requests_change_only_while_pending() {
    // From version 22, not even the comment of a finished job changes, as in Slurm.
    let finished = Reply::Refused(Errno::ESLURM_JOB_FINISHED.into());
    for (version, commented) in [(21, Reply::Done), (crate::FORMAT_VERSION, finished)] {
        let mut fixture = Fixture::at(version, 2);
        let job = fixture.submits();
        let size = JobChanges { nodes: Some((2, Some(2))), ..JobChanges::default() };
        assert_eq!(fixture.updates(job, ALICE, size.clone()), Reply::Done);
        assert_eq!(fixture.job(job).spec.size.nodes_min, 2);
        fixture.starts(job, &["n1", "n2"]);
        let tasks = JobChanges { tasks: Some(2), ..JobChanges::default() };
        assert_eq!(refused(fixture.updates(job, ALICE, tasks)), Errno::ESLURM_JOB_NOT_PENDING);
        let comment = JobChanges { comment: Some(String::from("x")), ..JobChanges::default() };
        fixture.launches(job, "n1");
        fixture.ends(job, "n1", 0);
        fixture.epilog(job, "n1");
        fixture.epilog(job, "n2");
        assert_eq!(fixture.state(job), "Completed");
        assert_eq!(fixture.updates(job, ALICE, comment), commented);
        let renamed = JobChanges { name: Some(String::from("x")), ..JobChanges::default() };
        assert_eq!(refused(fixture.updates(job, ALICE, renamed)), Errno::ESLURM_JOB_FINISHED);
    }
}

#[test]
fn a_failed_prolog_drains_the_node_and_holds_the_job() {
    let mut fixture = Fixture::new(2);
    let job = fixture.submits();
    fixture.starts(job, &["n1"]);
    let (at, attempt) = (fixture.now, fixture.attempt(job));
    let failed = |errno| Operation::LaunchFailed { job, attempt, node: name("n1"), errno }.at(at);
    assert_eq!(fixture.apply(&failed(4022)).reply, Reply::Done);
    assert_eq!(fixture.state(job), "Pending+COMPLETING");
    assert_eq!(fixture.orders(), ["terminate 1 n1 Killed"], "a late launch must be refused there");
    let node = fixture.cluster.node("n1").expect("exists");
    assert!(node.flags.has(NodeFlags::DRAIN));
    assert_eq!(node.reason, "Prolog error");
    assert_eq!(fixture.apply(&failed(4022)).reply, Reply::Stale);
    fixture.epilog(job, "n1");
    assert_eq!(&*fixture.job(job).reason_text, "launch failed requeued held");
}

#[test]
fn a_job_whose_launches_keep_failing_is_held() {
    let mut fixture = Fixture::new(8);
    let job = fixture.submits();
    for number in 1..=5 {
        let node = format!("n{number}");
        fixture.starts(job, &[&node]);
        let (at, attempt) = (fixture.now, fixture.attempt(job));
        fixture.apply(
            &Operation::LaunchFailed { job, attempt, node: name(&node), errno: 4010 }.at(at),
        );
        fixture.epilog(job, &node);
    }
    assert_eq!(fixture.job(job).reason, Reason::MaxRequeue);
    assert_eq!(fixture.job(job).priority, 0);
    assert_eq!(fixture.job(job).restarts, 5);
}

#[test]
fn a_launch_that_came_too_late_is_not_the_nodes_fault() {
    let mut fixture = Fixture::new(1);
    let job = fixture.submits();
    fixture.starts(job, &["n1"]);
    let (at, attempt) = (fixture.now, fixture.attempt(job));
    fixture.apply(&Operation::LaunchFailed { job, attempt, node: name("n1"), errno: 4008 }.at(at));
    assert!(!fixture.cluster.node("n1").expect("exists").flags.has(NodeFlags::DRAIN));
    fixture.epilog(job, "n1");
    assert_eq!(fixture.state(job), "Pending");
    assert_eq!(fixture.job(job).hold, Hold::None);
}

#[test]
fn an_allocation_without_script_launches_nothing() {
    let mut fixture = Fixture::new(1);
    let job = fixture.try_submit(JobSpec { batch: None, ..spec() }).expect("accepted");
    fixture.starts(job, &["n1"]);
    assert_eq!(fixture.job(job).launch, Launch::None);
    assert_eq!(fixture.orders(), [""; 0]);
}

#[test]
fn a_job_of_several_nodes_frees_each_as_it_confirms() {
    let mut fixture = Fixture::new(3);
    let size = Size { nodes_min: 3, cpus_min: 3, ..spec().size };
    let job = fixture.try_submit(job_spec! { size, ..spec() }).expect("accepted");
    fixture.starts(job, &["n1", "n2", "n3"]);
    fixture.launches(job, "n1");
    fixture.ends(job, "n1", 0);
    fixture.epilog(job, "n2");
    let used: Vec<u32> = ["n1", "n2", "n3"].map(|n| fixture.cluster.node_use(n).cpus).to_vec();
    assert_eq!(used, [1, 0, 1]);
    assert_eq!(fixture.state(job), "Completed+COMPLETING");
    fixture.epilog(job, "n1");
    fixture.epilog(job, "n3");
    assert_eq!(fixture.state(job), "Completed");
}

#[test]
fn a_job_waits_for_its_begin_time() {
    let mut fixture = Fixture::new(1);
    let begin = fixture.now + flurm_base::Span::secs(100);
    let job = fixture.try_submit(job_spec! { begin: Some(begin), ..spec() }).expect("accepted");
    assert_eq!(fixture.job(job).reason, Reason::BeginTime);
    assert_eq!(fixture.cluster.begin_next(fixture.now), Some(begin));
    let start = fixture.start_of(job, &["n1"]);
    let refused = vec![(job, StartRefusal::NotPending)];
    let reply = fixture.schedule(vec![start]);
    assert_eq!(reply, Reply::Scheduled { started: Vec::new(), refused });
    fixture.passes(100);
    assert_eq!(fixture.cluster.begin_next(fixture.now), None);
    fixture.starts(job, &["n1"]);
    assert_eq!(fixture.job(job).base, JobBase::Running);
}

#[test]
fn the_end_of_a_batch_script_is_believed_only_from_its_own_node() {
    let mut fixture = Fixture::new(2);
    let size = Size { nodes_min: 2, cpus_min: 2, ..spec().size };
    let job = fixture.try_submit(job_spec! { size, ..spec() }).expect("accepted");
    fixture.starts(job, &["n1", "n2"]);
    assert_eq!(fixture.launches(job, "n2"), Reply::Stale);
    fixture.launches(job, "n1");
    assert_eq!(fixture.ends(job, "n2", 0), Reply::Stale);
    assert_eq!(fixture.state(job), "Running");
}

#[test]
fn a_job_that_cannot_end_before_its_deadline_is_ended() {
    let mut fixture = Fixture::new(1);
    let deadline = Some(fixture.now + flurm_base::Span::secs(3_700));
    let job =
        fixture.try_submit(job_spec! { deadline, ..spec() }).expect("there is time for an hour");
    let attempt = fixture.attempt(job);
    fixture.passes(100);
    let late = |fixture: &mut Fixture| {
        let at = fixture.now;
        fixture.apply(&Operation::TimeLimitReached { job, attempt }.at(at)).reply
    };
    assert_eq!(late(&mut fixture), Reply::Stale, "it could end just in time");
    fixture.passes(1);
    assert_eq!(late(&mut fixture), Reply::Done);
    assert_eq!(fixture.state(job), "Deadline");
    assert_eq!(fixture.job(job).reason, Reason::Deadline);
}

#[test]
fn a_later_deadline_leaves_a_job_without_a_time_limit_its_last_minute() {
    let (mut fixture, mut config) = (Fixture::new(1), config(1));
    config.partitions[0].time_default = None;
    fixture.configure(config);
    let job = fixture.try_submit(job_spec! { time_limit: None, ..spec() }).expect("accepted");
    let deadline = fixture.now + flurm_base::Span::secs(1_800);
    fixture.updates(job, ROOT, JobChanges { deadline: Some(deadline), ..Default::default() });
    let due = fixture.job(job).deadline_due().expect("the job is pending");
    assert_eq!(due.secs(), deadline.secs() - 60);
}

#[test]
fn a_running_job_ends_at_its_deadline_before_version_22() {
    for (version, ends) in [(21, true), (crate::FORMAT_VERSION, false)] {
        let mut fixture = Fixture::at(version, 1);
        let deadline = Some(fixture.now + flurm_base::Span::secs(3_700));
        let job = fixture.try_submit(job_spec! { deadline, ..spec() }).expect("accepted");
        fixture.starts(job, &["n1"]);
        let long = JobChanges { time_limit: Some(Limit::Unlimited), ..Default::default() };
        fixture.updates(job, ROOT, long);
        assert_eq!(fixture.cluster.time_limit_next(), deadline.filter(|_| ends));
        fixture.passes(3_700);
        let (at, attempt) = (fixture.now, fixture.attempt(job));
        fixture.apply(&Operation::TimeLimitReached { job, attempt }.at(at));
        assert_eq!(fixture.state(job), if ends { "Deadline+COMPLETING" } else { "Running" });
    }
}

#[test]
fn a_job_is_warned_of_its_end_once_in_each_attempt() {
    let mut fixture = Fixture::new(1);
    let warning = Some(crate::Warning { signal: 10, before_s: 60, flags: 1 });
    let job = fixture.try_submit(job_spec! { warning, ..spec() }).expect("accepted");
    for _run in 0..2 {
        fixture.starts(job, &["n1"]);
        fixture.launches(job, "n1");
        let (attempt, due) = (fixture.attempt(job), fixture.now + flurm_base::Span::secs(3_540));
        assert_eq!(fixture.cluster.warning_next(), Some(due));
        let early = Operation::Warn { job, attempt }.at(fixture.now);
        assert_eq!(fixture.apply(&early).reply, Reply::Stale);
        fixture.passes(3_540);
        let warn = Operation::Warn { job, attempt }.at(fixture.now);
        assert_eq!(fixture.apply(&warn).reply, Reply::Done);
        assert_eq!(fixture.orders(), ["signal 1 18", "signal 1 10"]);
        assert_eq!(fixture.apply(&warn).reply, Reply::Stale);
        assert_eq!(fixture.cluster.warning_next(), None);
        fixture.requeues(job);
        fixture.epilog(job, "n1");
    }
}

#[test]
fn the_cancelling_user_is_recorded() {
    let mut fixture = Fixture::new(1);
    let (first, second) = (fixture.runs("n1"), fixture.submits());
    fixture.cancels(first, ROOT);
    fixture.cancels(second, ALICE);
    assert_eq!(fixture.job(first).ended_by, Some(ROOT.uid));
    assert_eq!(fixture.job(second).ended_by, Some(ALICE.uid));
}

#[test]
fn a_start_decided_for_an_earlier_attempt_is_refused() {
    let mut fixture = Fixture::new(1);
    let job = fixture.submits();
    let old = fixture.start_of(job, &["n1"]);
    fixture.starts(job, &["n1"]);
    fixture.requeues(job);
    fixture.epilog(job, "n1");
    let refused = vec![(job, StartRefusal::NotPending)];
    assert_eq!(fixture.schedule(vec![old]), Reply::Scheduled { started: Vec::new(), refused });
}

#[test]
fn the_oldest_request_keys_go_when_there_are_too_many() {
    let mut fixture = Fixture::at(crate::CLUSTER_VERSION_FAULTS - 1, 1);
    let key = |number: usize| {
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&number.to_be_bytes());
        RequestKey(bytes)
    };
    let most = crate::job::submit::REQUESTS_MAX;
    for number in 0..=most {
        let at = fixture.now + flurm_base::Span(number as u64);
        if (2..most).contains(&number) {
            // Only their keys matter, and a job for each would take seconds.
            let (job, attempt) = (JobId(2), fixture.attempt(JobId(2)));
            let accepted = crate::cluster::Accepted { job, attempt, at, rejection: None };
            fixture.cluster.remember(key(number), accepted);
            continue;
        }
        let key = Some(key(number));
        let spec = Box::new(JobSpec::default());
        fixture.cluster.apply(&Operation::submit(key, ALICE, spec).at(at));
    }
    assert_eq!(fixture.cluster.submitted(&key(0)), None);
    assert_eq!(fixture.cluster.submitted(&key(1)), Some(JobId(2)));
    // From cluster version 21, a key outlasts the retries of its request.
    let act = crate::ClusterAct::Finalize(crate::FORMAT_VERSION);
    fixture.cluster.apply(&Operation::OfCluster { act }.at(fixture.now));
    for (number, age, is_kept) in [(usize::MAX, 29, true), (usize::MAX - 1, 31, false)] {
        let (at, spec) = (fixture.now + flurm_base::Span::secs(age), Box::default());
        fixture.cluster.apply(&Operation::submit(Some(key(number)), ALICE, spec).at(at));
        assert_eq!(fixture.cluster.submitted(&key(1)).is_some(), is_kept);
    }
    assert_eq!(fixture.cluster.check(), Ok(()));
}

#[test]
fn cancelling_a_job_that_is_being_requeued_keeps_when_it_ran() {
    let mut fixture = Fixture::new(1);
    let job = fixture.runs("n1");
    let start = fixture.job(job).start;
    fixture.passes(10);
    fixture.requeues(job);
    let end = Some(fixture.now);
    fixture.passes(10);
    fixture.cancels(job, ALICE);
    assert_eq!((fixture.job(job).start, fixture.job(job).end), (start, end));
}

fn queue(fixture: &Fixture) -> Vec<u32> {
    fixture.cluster.pending().map(|job| job.id.0).collect()
}

#[test]
fn top_reorders_jobs_of_the_same_user() {
    // From version 22, the gain in priority becomes a negative nice value (`_set_top`).
    for (version, nice) in [(21, 0), (crate::FORMAT_VERSION, -2)] {
        let mut fixture = Fixture::at(version, 2);
        let jobs: Vec<JobId> = (0..4).map(|_| fixture.submits()).collect();
        let bobs =
            fixture.submit_with(None, ROOT, JobSpec { uid: 2_000, ..spec() }).expect("accepted");
        assert_eq!(fixture.tops(ALICE, &[jobs[2], jobs[1]]), Reply::Done);
        assert_eq!(queue(&fixture), [3, 2, 1, 4, 5]);
        assert_eq!(fixture.job(jobs[2]).spec.nice, nice);
        assert!(fixture.job(jobs[0]).spec.nice > 0);
        let denied = Reply::Refused(Errno::ESLURM_ACCESS_DENIED.into());
        assert_eq!(fixture.tops(ALICE, &[bobs]), denied);
        fixture.holds(jobs[3], ALICE);
        assert_eq!(fixture.tops(ALICE, &[jobs[3]]), Reply::Refused(Errno::ESLURM_JOB_HELD.into()));
        fixture.starts(jobs[2], &["n1"]);
        assert_eq!(
            fixture.tops(ALICE, &[jobs[2]]),
            Reply::Refused(Errno::ESLURM_JOB_NOT_PENDING.into())
        );
        assert_eq!(
            fixture.tops(ROOT, &[JobId(99)]),
            Reply::Refused(Errno::ESLURM_INVALID_JOB_ID.into())
        );
    }
}
