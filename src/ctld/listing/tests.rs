//! Tests of the cache's invalidation and eviction. `tests/extremes` compares the bytes at random.

use flurm_base::{JobId, Span};
use flurm_model::{
    Actor, Config, JobSpec, Multifactor, Operation, PartitionConf, Settings, job_spec,
};
use flurm_wire::messages::{JobInfoRequest, JobUserInfoRequest};

use super::*;
use crate::test_support::{new_cluster, request_from};
use crate::{Action, Expected, StartEstimates};

const JOBS: u32 = 300;
const START: Time = Time::from_secs(1_000);

struct Site {
    cluster: Cluster,
    estimates: StartEstimates,
    cache: Cache,
    now: Time,
}

impl Site {
    /// Users 1 to 3 submit jobs in turn.
    fn new(priority: Option<Multifactor>) -> Self {
        let (estimates, cache) = Default::default();
        let mut site = Self { cluster: new_cluster(), estimates, cache, now: START };
        site.configure(Settings { priority, ..Settings::default() });
        (0..JOBS).for_each(|at| site.submit(JobSpec { uid: 1 + at % 3, ..JobSpec::default() }));
        site
    }

    fn configure(&mut self, settings: Settings) {
        let main = PartitionConf { name: "main".into(), is_default: true, ..Default::default() };
        let config = Box::new(Config { settings, partitions: vec![main], ..Config::default() });
        self.cluster.apply(&Operation::configure(config).at(self.now));
    }

    fn submit(&mut self, spec: JobSpec) {
        let by = Actor { uid: spec.uid, privileged: false };
        self.cluster.apply(&Operation::submit(None, by, spec.into()).at(self.now));
    }

    /// Checks a cached listing, and returns the number of records that it encoded.
    fn list(&mut self, message: &Message) -> u64 {
        let request = Request {
            release: Release::OLDEST.version(),
            estimates: &self.estimates,
            ..request_from(1, message)
        };
        let before = self.cache.encoded();
        let listing = build(&request, &self.cluster, self.now, None, Some(&mut self.cache));
        let Action::Reply(expected) = crate::answer(&request, &self.cluster, self.now) else {
            panic!("a listing is a reply");
        };
        assert!(listing.unwrap().to_bytes() == expected.to_bytes(Release::OLDEST));
        self.cache.encoded() - before
    }

    fn list_all(&mut self) -> u64 {
        self.list(&Message::RequestJobInfo(JobInfoRequest::default()))
    }
}

fn of_user(user_id: u32) -> Message {
    Message::RequestJobUserInfo(JobUserInfoRequest { user_id, show_flags: 0 })
}

#[test]
fn listings_share_records() {
    let mut site = Site::new(None);
    assert_eq!([2, 1, 2].map(|uid| site.list(&of_user(uid))), [100, 100, 0]);
    assert_eq!([site.list_all(), site.list_all(), site.list(&of_user(3))], [100, 0, 0]);
    assert!(site.cache.size() < 120 * JOBS as usize, "{} bytes", site.cache.size());
}

#[test]
fn a_record_is_encoded_again_when_an_input_changes() {
    let mut site = Site::new(None);
    site.list_all();
    site.submit(job_spec! { begin: Some(START + Span::secs(60)), ..JobSpec::default() });
    assert_eq!([site.list_all(), site.list_all()], [1, 0]);
    site.now = START + Span::secs(61);
    assert_eq!([site.list_all(), site.list_all()], [1, 0]);
    site.estimates.jobs.insert(JobId(7), Expected { start: site.now, nodes: Vec::new() });
    assert_eq!(site.list_all(), 1);
    site.estimates.jobs.clear();
    assert_eq!([site.list_all(), site.list_all()], [1, 0]);
    site.configure(Settings { mail_domain: Some("example.org".into()), ..Settings::default() });
    assert_eq!(site.list_all(), u64::from(JOBS) + 1);
}

#[test]
fn priorities_age_in_cached_records() {
    let rules = Multifactor { age: 1_000, age_max: Span::secs(1_000), ..Multifactor::default() };
    let mut site = Site::new(Some(rules));
    site.list_all();
    site.now = START + Span::secs(500);
    let view = ViewContext::new(&site.cluster, site.now);
    assert_eq!(view.job(site.cluster.job(JobId(1)).unwrap()).priority, 500);
    assert_eq!([site.list_all(), site.list(&of_user(2))], [0, 0]);
}

#[test]
fn unused_and_purged_records_are_freed() {
    let mut site = Site::new(None);
    site.list_all();
    site.cache.expire();
    assert_eq!(site.list_all(), 0);
    site.cache.expire();
    site.cache.expire();
    assert_eq!((site.cache.size(), site.list_all()), (0, JOBS.into()));
    site.cluster = new_cluster();
    site.configure(Settings::default());
    assert_eq!((site.list_all(), site.cache.size()), (0, 0));
}
