//! Tests of job mail.

use flurm_base::{JobId, Span};

use super::mail_types;
use crate::test_support::{ALICE, Kit, spec};
use crate::{Command, JobBase, JobSpec, Limit, Mail, Reply};

fn submits(kit: &mut Kit, types: u16) -> JobId {
    let time_limit = Some(Limit::Max(10));
    let mail = Mail { types, user: None };
    kit.try_submit(JobSpec { mail: mail.into(), time_limit, ..spec() }).expect("accepted")
}

fn sent(kit: &mut Kit, job: JobId, kind: u16) -> Reply {
    let at = kit.now;
    let event = kit.job(job).letters.first().cloned();
    let written = event.map_or(at, |event| event.at);
    kit.apply(&Command::MailSent { at, job, kind, written }).reply
}

#[test]
fn mail_is_sent_in_order_and_delays_the_purge() {
    let mut kit = Kit::new(1);
    let job = submits(&mut kit, mail_types::BEGIN | mail_types::END);
    kit.starts(job, &["n1"]);
    kit.launches(job, "n1");
    kit.passes(5);
    kit.ends(job, "n1", 0);
    kit.epilog(job, "n1");
    assert_eq!(kit.orders(), ["mail 1 1"]);
    assert_eq!(sent(&mut kit, job, mail_types::END), Reply::Stale);
    assert_eq!(kit.cluster.purge_next(), None);
    assert_eq!(sent(&mut kit, job, mail_types::BEGIN), Reply::Done);
    let event = kit.job(job).letters[0].clone();
    assert_eq!((event.kind, event.base), (mail_types::END, JobBase::Completed));
    assert_eq!(event.took, Span::secs(5));
    assert_eq!(sent(&mut kit, job, mail_types::END), Reply::Done);
    assert!(kit.cluster.purge_next().is_some());
}

#[test]
fn each_time_limit_threshold_is_reported_once() {
    let mut kit = Kit::new(1);
    let job = submits(&mut kit, mail_types::TIME_50 | mail_types::TIME_90);
    kit.starts(job, &["n1"]);
    let attempt = kit.attempt(job);
    let begins = kit.now;
    for (mark, seconds) in [(mail_types::TIME_50, 300), (mail_types::TIME_90, 540)] {
        assert_eq!(kit.cluster.mark_next(), Some(begins + Span::secs(seconds)));
        let at = begins + Span::secs(seconds);
        let passed = Command::MarkPassed { at, job, attempt };
        assert_eq!(kit.apply(&passed).reply, Reply::Done);
        assert_eq!(kit.apply(&passed).reply, Reply::Stale);
        assert_eq!(kit.job(job).letters.last().map(|event| event.kind), Some(mark));
    }
    assert_eq!(kit.cluster.mark_next(), None);
    kit.cancels(job, ALICE);
    assert_eq!(kit.job(job).letters.len(), 2, "its end was not asked for");
}
