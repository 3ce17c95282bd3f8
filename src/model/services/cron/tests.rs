//! Tests of cron schedules and crontab replacement.

use flurm_base::{Time, Zone, calendar};

use super::Cron;
use crate::test_support::{ALICE, Fixture, spec};
use crate::{Errno, Hold, JobSpec, Operation, Reason, Refusal, Reply, job_spec};

fn at(text: &str) -> Time {
    calendar::parse(text).unwrap()
}

fn next(cron: &Cron, after: &str) -> String {
    let next = cron.next(at(after), &Zone::default()).map(calendar::text);
    next.map_or(String::from("never"), |text| text[..16].to_owned())
}

#[test]
fn the_next_time_is_the_first_that_fits() {
    let every = Cron::default();
    assert_eq!(next(&every, "2026-02-28T23:59:30"), "2026-03-01T00:00");
    let nights = Cron { minutes: Some(1 << 30), hours: Some(1 << 2), ..Cron::default() };
    assert_eq!(next(&nights, "2026-01-31T02:30:00"), "2026-02-01T02:30");
    let leap = Cron { days: Some(1 << 29), months: Some(1 << 2), ..nights.clone() };
    assert_eq!(next(&leap, "2026-01-31T02:30:00"), "2028-02-29T02:30");
    let never = Cron { days: Some(1 << 30), ..leap };
    assert_eq!(next(&never, "2026-01-31T02:30:00"), "never");
    // The 15th, and every Monday.
    let either = Cron { days: Some(1 << 15), weekdays: Some(1 << 1), ..nights };
    assert_eq!(next(&either, "2026-01-06T00:00:00"), "2026-01-12T02:30");
    assert_eq!(next(&either, "2026-01-12T12:00:00"), "2026-01-15T02:30");
}

fn sets(fixture: &mut Fixture, text: Option<&str>, specs: Vec<JobSpec>) -> Reply {
    let text = text.map(str::to_owned);
    let (at, by) = (fixture.now, ALICE);
    fixture.apply(&Operation::SetCrontab { by, uid: ALICE.uid, text, specs }.at(at)).reply
}

fn each_minute() -> JobSpec {
    let cron = Cron { text: String::from("* * * * *"), lines: (3, 4), ..Cron::default() };
    job_spec! { cron: Some(Box::new(cron)), ..spec() }
}

#[test]
fn a_job_of_a_crontab_runs_again_until_its_line_is_gone() {
    let mut fixture = Fixture::new(1);
    let Reply::Crontab { jobs } = sets(&mut fixture, Some("a"), vec![each_minute()]) else {
        panic!("refused");
    };
    let id = jobs[0];
    let begin = fixture.job(id).spec.begin.unwrap();
    assert!(fixture.now < begin && begin <= fixture.now + flurm_base::Span::secs(60));
    assert_eq!(fixture.job(id).reason, Reason::BeginTime);
    fixture.now = begin;
    fixture.starts(id, &["n1"]);
    fixture.launches(id, "n1");
    fixture.passes(5);
    fixture.ends(id, "n1", 1 << 8);
    fixture.epilog(id, "n1");
    assert_eq!(fixture.state(id), "Pending");
    let again = fixture.job(id);
    assert_eq!(again.spec.begin, Some(begin + flurm_base::Span::secs(60)));
    assert_eq!((again.reason, again.hold), (Reason::BeginTime, Hold::None));
    let changes = crate::JobChanges { nice: Some(3), ..crate::JobChanges::default() };
    let refused = fixture.updates(id, ALICE, changes);
    assert_eq!(refused, Reply::Refused(Refusal::from(Errno::ESLURM_CANNOT_MODIFY_CRON_JOB)));
    let reply = sets(&mut fixture, Some("b"), vec![each_minute()]);
    assert!(matches!(reply, Reply::Crontab { .. }), "{reply:?}");
    assert_eq!(fixture.state(id), "Cancelled");
    assert_eq!(fixture.cluster.crontab(ALICE.uid).unwrap().text, "b");
}

#[test]
fn a_cancelled_job_disables_its_lines_and_a_bad_one_leaves_all_as_it_was() {
    let mut fixture = Fixture::new(1);
    let Reply::Crontab { jobs } = sets(&mut fixture, Some("a"), vec![each_minute()]) else {
        panic!("refused");
    };
    let bad = job_spec! { partitions: vec!["none".into()], ..each_minute() };
    let reply = sets(&mut fixture, Some("b"), vec![each_minute(), bad]);
    let Reply::CrontabRefused { lines, refusal } = reply else { panic!("{reply:?}") };
    assert_eq!((lines, refusal.errno), ((3, 4), Errno::ESLURM_INVALID_PARTITION_NAME));
    assert_eq!(fixture.cluster.crontab(ALICE.uid).unwrap().text, "a");
    fixture.cancels(jobs[0], ALICE);
    assert_eq!(fixture.state(jobs[0]), "Cancelled");
    assert_eq!(fixture.cluster.crontab(ALICE.uid).unwrap().disabled, [(3, 4)]);
    sets(&mut fixture, None, Vec::new());
    assert_eq!(fixture.cluster.crontab(ALICE.uid), None);
}
