//! Tests of license validation, allocation and reconfiguration.

use flurm_base::JobId;

use crate::test_support::{ALICE, Fixture, ROOT, config, spec};
use crate::{Config, Errno, JobChanges, JobSpec, Refusal, Reply, Requests, StartRefusal};

fn with_licenses(text: &[(&str, u32)]) -> Config {
    let mut config = config(2);
    config.settings.licenses = text.iter().map(|(name, count)| ((*name).into(), *count)).collect();
    config
}

fn fixture() -> Fixture {
    let mut fixture = Fixture::new(2);
    fixture.configure(with_licenses(&[("a", 3), ("b", 1)]));
    fixture
}

fn asks(fixture: &mut Fixture, text: &str) -> Result<JobId, Refusal> {
    let requests = Requests { licenses: Some(text.into()), ..Requests::default() };
    fixture.try_submit(JobSpec { requests: requests.into(), ..spec() })
}

fn starts(fixture: &mut Fixture, id: JobId) -> Result<(), StartRefusal> {
    let start = fixture.start_of(id, &["n1"]);
    let Reply::Scheduled { refused, .. } = fixture.schedule(vec![start]) else { panic!("no plan") };
    refused.first().map_or(Ok(()), |(_, why)| Err(*why))
}

fn used(fixture: &Fixture) -> Vec<String> {
    let text = |one: crate::License<'_>| format!("{} {}/{}", one.name, one.used, one.total);
    fixture.cluster.licenses().map(text).collect()
}

#[test]
fn invalid_requests_are_refused() {
    let mut fixture = fixture();
    for bad in ["c", "a:4", "a:1 b:1", "a|b,a", "b:2"] {
        assert_eq!(
            asks(&mut fixture, bad).unwrap_err().errno,
            Errno::ESLURM_INVALID_LICENSES,
            "{bad}"
        );
    }
    for good in ["a", "a:3,b", "a:3|b", "a:0"] {
        assert!(asks(&mut fixture, good).is_ok(), "{good}");
    }
}

#[test]
fn licenses_are_limited_and_freed_after_cleanup() {
    let mut fixture = fixture();
    let first = asks(&mut fixture, "a:2").unwrap();
    let second = asks(&mut fixture, "a:2").unwrap();
    assert_eq!(starts(&mut fixture, first), Ok(()));
    assert_eq!(used(&fixture), ["a 2/3", "b 0/1"]);
    assert_eq!(starts(&mut fixture, second), Err(StartRefusal::Licenses));
    fixture.launches(first, "n1");
    fixture.suspends(first);
    assert_eq!(
        starts(&mut fixture, second),
        Err(StartRefusal::Licenses),
        "suspended jobs keep them"
    );
    fixture.cancels(first, ALICE);
    assert_eq!(starts(&mut fixture, second), Err(StartRefusal::Licenses), "its node cleans up");
    fixture.epilog(first, "n1");
    assert_eq!(starts(&mut fixture, second), Ok(()));
    assert_eq!(fixture.job(second).licenses, [("a".to_owned(), 2)]);
    let restored = crate::Cluster::restore(&fixture.cluster.snapshot()).expect("it is readable");
    assert!(restored == fixture.cluster, "license allocations survive a snapshot");
}

#[test]
fn one_of_several_is_enough() {
    let mut fixture = fixture();
    let ids: Vec<JobId> = (0..3).map(|_| asks(&mut fixture, "b|a:2").unwrap()).collect();
    assert_eq!(starts(&mut fixture, ids[0]), Ok(()));
    assert_eq!(starts(&mut fixture, ids[1]), Ok(()));
    assert_eq!(starts(&mut fixture, ids[2]), Err(StartRefusal::Licenses));
    assert_eq!(used(&fixture), ["a 2/3", "b 1/1"]);
}

#[test]
fn jobs_keep_licenses_when_the_count_is_reduced() {
    let mut fixture = fixture();
    let first = asks(&mut fixture, "a:2").unwrap();
    let waits = asks(&mut fixture, "a").unwrap();
    assert_eq!(starts(&mut fixture, first), Ok(()));
    fixture.configure(with_licenses(&[("a", 1)]));
    assert_eq!(used(&fixture), ["a 2/1"]);
    assert_eq!(starts(&mut fixture, waits), Err(StartRefusal::Licenses));
    fixture.launches(first, "n1");
    fixture.ends(first, "n1", 0);
    fixture.epilog(first, "n1");
    assert_eq!(starts(&mut fixture, waits), Ok(()));
    fixture.configure(config(2));
    assert_eq!(used(&fixture), Vec::<String>::new());
    let more = JobChanges { licenses: Some("a".into()), ..JobChanges::default() };
    let next = fixture.submits();
    assert_eq!(
        fixture.updates(next, ROOT, more),
        Reply::Refused(Refusal::new(Errno::ESLURM_INVALID_LICENSES, "unknown license a",))
    );
}

#[test]
fn reduced_count_holds_the_jobs_that_exceed_it() {
    let mut fixture = fixture();
    let jobs = ["a:2", "a:3", "b"].map(|text| asks(&mut fixture, text).unwrap());
    fixture.configure(with_licenses(&[("a", 2)]));
    let jobs = jobs.map(|id| fixture.cluster.job(id).unwrap());
    assert_eq!(jobs.map(|job| job.hold == crate::Hold::Admin), [false, true, true]);
    assert_eq!(&*jobs[1].reason_text, "License request 'a:3' is no longer valid, holding job");
}
