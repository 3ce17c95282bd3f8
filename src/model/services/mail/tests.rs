//! Tests of job mail.

use flurm_base::{JobId, Span};

use super::mail_types;
use crate::test_support::{ALICE, Fixture, spec};
use crate::{JobBase, Limit, Mail, Operation, Reply, job_spec};

fn submits(fixture: &mut Fixture, types: u16) -> JobId {
    let time_limit = Some(Limit::Max(10));
    let mail = Mail { types, user: None };
    fixture.try_submit(job_spec! { mail: mail.into(), time_limit, ..spec() }).expect("accepted")
}

fn sent(fixture: &mut Fixture, job: JobId, kind: u16) -> Reply {
    let at = fixture.now;
    let event = fixture.job(job).pending_mail.first().cloned();
    let written = event.map_or(at, |event| event.at);
    fixture.apply(&Operation::MailSent { job, kind, written }.at(at)).reply
}

#[test]
fn mail_is_sent_in_order_and_delays_the_purge() {
    let mut fixture = Fixture::new(1);
    let job = submits(&mut fixture, mail_types::BEGIN | mail_types::END);
    fixture.starts(job, &["n1"]);
    fixture.launches(job, "n1");
    fixture.passes(5);
    fixture.ends(job, "n1", 0);
    fixture.epilog(job, "n1");
    assert_eq!(fixture.orders(), ["mail 1 1"]);
    assert_eq!(sent(&mut fixture, job, mail_types::END), Reply::Stale);
    assert_eq!(fixture.cluster.purge_next(), None);
    assert_eq!(sent(&mut fixture, job, mail_types::BEGIN), Reply::Done);
    let event = fixture.job(job).pending_mail[0].clone();
    assert_eq!((event.kind, event.base), (mail_types::END, JobBase::Completed));
    assert_eq!(event.took, Span::secs(5));
    assert_eq!(sent(&mut fixture, job, mail_types::END), Reply::Done);
    assert!(fixture.cluster.purge_next().is_some());
}

#[test]
fn each_time_limit_threshold_is_reported_once() {
    let mut fixture = Fixture::new(1);
    let job = submits(&mut fixture, mail_types::TIME_50 | mail_types::TIME_90);
    fixture.starts(job, &["n1"]);
    let attempt = fixture.attempt(job);
    let begins = fixture.now;
    for (mark, seconds) in [(mail_types::TIME_50, 300), (mail_types::TIME_90, 540)] {
        assert_eq!(fixture.cluster.mark_next(), Some(begins + Span::secs(seconds)));
        let at = begins + Span::secs(seconds);
        let passed = Operation::MarkPassed { job, attempt }.at(at);
        assert_eq!(fixture.apply(&passed).reply, Reply::Done);
        assert_eq!(fixture.apply(&passed).reply, Reply::Stale);
        assert_eq!(fixture.job(job).pending_mail.last().map(|event| event.kind), Some(mark));
    }
    assert_eq!(fixture.cluster.mark_next(), None);
    fixture.cancels(job, ALICE);
    assert_eq!(fixture.job(job).pending_mail.len(), 2, "its end was not asked for");
}
