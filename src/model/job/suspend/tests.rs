//! Tests of suspend and resume.

use flurm_base::{JobId, Time};

use crate::test_support::{ALICE, Fixture, NODE_CPUS, name, spec};
use crate::{Errno, Limit, Operation, Order, Reply, Size, job_spec};

fn whole(fixture: &mut Fixture) -> JobId {
    let size = Size { cpus_min: NODE_CPUS, ..spec().size };
    fixture
        .try_submit(job_spec! { size, time_limit: Some(Limit::Max(10)), ..spec() })
        .expect("accepted")
}

fn starts(fixture: &mut Fixture, id: JobId) {
    let mut start = fixture.start_of(id, &["n1"]);
    start.placements[0].cpus = NODE_CPUS;
    let Reply::Scheduled { started, .. } = fixture.schedule(vec![start]) else { panic!("no plan") };
    assert_eq!(started, [id]);
    fixture.launches(id, "n1");
}

/// A job with all CPUs of n1.
fn starts_whole(fixture: &mut Fixture) -> JobId {
    let id = whole(fixture);
    starts(fixture, id);
    id
}

fn confirm(fixture: &mut Fixture, id: JobId, sequence: u32) -> Reply {
    let (at, attempt, node) = (fixture.now, fixture.attempt(id), name("n1"));
    fixture.apply(&Operation::SuspendConfirmed { job: id, attempt, node, sequence }.at(at)).reply
}

fn refused(errno: Errno) -> Reply {
    Reply::Refused(errno.into())
}

#[test]
fn suspend_and_resume_check_the_job_state() {
    let mut fixture = Fixture::new(2);
    let id = fixture.submits();
    assert_eq!(fixture.suspends(id), refused(Errno::ESLURM_JOB_PENDING));
    assert_eq!(fixture.resumes(id), refused(Errno::ESLURM_JOB_PENDING));
    fixture.starts(id, &["n1"]);
    assert_eq!(fixture.resumes(id), refused(Errno::ESLURM_JOB_NOT_SUSPENDED));
    assert_eq!(fixture.suspends(id), Reply::Done);
    assert_eq!(fixture.suspends(id), Reply::Done);
    assert_eq!(fixture.state(id), "Suspended");
    assert_eq!(fixture.resumes(id), Reply::Done);
    assert_eq!(fixture.state(id), "Running");
    fixture.cancels(id, ALICE);
    assert_eq!(fixture.suspends(id), refused(Errno::ESLURM_ALREADY_DONE));
    assert_eq!(fixture.suspends(JobId(99)), refused(Errno::ESLURM_INVALID_JOB_ID));
}

#[test]
fn the_latest_order_is_outstanding_until_confirmed() {
    let mut fixture = Fixture::new(2);
    let id = fixture.submits();
    fixture.starts(id, &["n1", "n2"]);
    fixture.suspends(id);
    assert_eq!(fixture.orders(), ["launch 1 n1", "suspend 1 n2"]);
    fixture.launches(id, "n1");
    assert_eq!(fixture.orders(), ["suspend 1 n1", "suspend 1 n2"]);
    assert_eq!(confirm(&mut fixture, id, 1), Reply::Done);
    assert_eq!(confirm(&mut fixture, id, 1), Reply::Stale);
    fixture.resumes(id);
    assert_eq!(fixture.orders(), ["resume 1 n1", "resume 1 n2"]);
    assert_eq!(confirm(&mut fixture, id, 1), Reply::Stale, "an answer to the order before");
    assert_eq!(confirm(&mut fixture, id, 2), Reply::Done);
    assert_eq!(fixture.orders(), ["resume 1 n2"]);
    fixture.cancels(id, ALICE);
    assert_eq!(fixture.orders(), ["terminate 1 n1 Killed", "terminate 1 n2 Killed"]);
}

#[test]
fn suspension_releases_cpus_but_not_memory() {
    let mut fixture = Fixture::new(1);
    let first = starts_whole(&mut fixture);
    fixture.suspends(first);
    let used = fixture.cluster.node_use("n1");
    assert_eq!((used.cpus, used.jobs, used.memory_mb), (0, 0, 1_000));
    assert_eq!(fixture.cluster.node_state_number(fixture.cluster.node("n1").unwrap()), 2, "IDLE");
    let second = starts_whole(&mut fixture);
    assert_eq!(fixture.resumes(first), Reply::Done);
    assert_eq!(fixture.cluster.node_use("n1").cpus, 2 * NODE_CPUS, "both have them");
    let third = fixture.submits();
    let start = fixture.start_of(third, &["n1"]);
    let Reply::Scheduled { refused, .. } = fixture.schedule(vec![start]) else { panic!("no plan") };
    assert_eq!(refused.len(), 1, "no third one gets any");
    fixture.ends(second, "n1", 0);
    fixture.epilog(second, "n1");
    assert_eq!(fixture.cluster.node_use("n1").cpus, NODE_CPUS);
}

#[test]
fn its_time_limit_does_not_run() {
    let mut fixture = Fixture::new(1);
    let (id, start) = (starts_whole(&mut fixture), fixture.now);
    let after = |seconds: i64| Some(Time::from_micros(start.micros() + seconds * 1_000_000));
    assert_eq!(fixture.cluster.time_limit_next(), after(600));
    fixture.passes(100);
    fixture.suspends(id);
    assert_eq!(fixture.cluster.time_limit_next(), None);
    fixture.passes(5_000);
    let (at, attempt) = (fixture.now, fixture.attempt(id));
    let late = Operation::TimeLimitReached { job: id, attempt }.at(at);
    assert_eq!(fixture.apply(&late).reply, Reply::Stale);
    fixture.resumes(id);
    assert_eq!(fixture.cluster.time_limit_next(), after(5_600));
    fixture.passes(10);
    fixture.suspends(id);
    assert_eq!(fixture.job(id).ran_before().as_secs(), 110);
    fixture.passes(1);
    fixture.resumes(id);
    assert_eq!(fixture.cluster.time_limit_next(), after(5_601));
    fixture.passes(490);
    let (at, attempt) = (fixture.now, fixture.attempt(id));
    let reached = Operation::TimeLimitReached { job: id, attempt }.at(at);
    assert_eq!(fixture.apply(&reached).reply, Reply::Done);
    assert_eq!(fixture.state(id), "Timeout+COMPLETING");
}

#[test]
fn end_time_of_a_suspended_job_is_its_suspend_time() {
    let mut fixture = Fixture::new(1);
    let id = starts_whole(&mut fixture);
    fixture.passes(30);
    fixture.suspends(id);
    let stopped = fixture.now;
    fixture.passes(300);
    fixture.cancels(id, ALICE);
    assert_eq!(fixture.state(id), "Cancelled+COMPLETING");
    assert_eq!(fixture.job(id).end, Some(stopped));
    fixture.epilog(id, "n1");
    assert_eq!(fixture.state(id), "Cancelled");
}

#[test]
fn a_requeued_job_starts_anew_and_is_not_suspended() {
    let mut fixture = Fixture::new(1);
    let id = starts_whole(&mut fixture);
    fixture.suspends(id);
    assert_eq!(fixture.requeues(id), Reply::Done);
    fixture.epilog(id, "n1");
    assert_eq!((fixture.job(id).suspend, fixture.job(id).ran_before().0), (None, 0));
    starts(&mut fixture, id);
    assert_eq!((fixture.state(id).as_str(), fixture.orders()), ("Running", Vec::new()));
    fixture.suspends(id);
    let orders: Vec<Order> = fixture.cluster.outstanding().collect();
    let [Order::Suspend { sequence: 1, attempt, .. }] = &orders[..] else { panic!("{orders:?}") };
    assert_eq!(*attempt, fixture.attempt(id));
}

#[test]
fn a_node_that_is_removed_is_kept_while_a_suspended_job_is_there() {
    let mut fixture = Fixture::new(2);
    let id = fixture.runs("n2");
    fixture.suspends(id);
    fixture.configure(crate::test_support::config(1));
    assert_eq!(fixture.state(id), "Pending+COMPLETING");
    fixture.epilog(id, "n2");
    assert!(fixture.cluster.node("n2").is_none());
}
