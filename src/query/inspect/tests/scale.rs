//! The work and memory that a query takes at 100,000 jobs, and a state that changes under it.

use std::sync::Mutex;

use flurm_base::work;
use flurm_ctld::StartEstimates;
use flurm_model::Operation;

use super::*;

const JOBS: u32 = 100_000;

/// Records the work of each read.
struct Metered<'a>(&'a Cluster, Mutex<Vec<u64>>);

impl SharedState for Metered<'_> {
    fn read(&self, reader: &mut dyn FnMut(&Cluster, Option<&EventLog>)) {
        let ((), ticks) = work::limit(u64::MAX, || reader(self.0, None));
        self.1.lock().unwrap().push(ticks);
    }
}

fn ask(state: &dyn SharedState, query: &Query) -> Result<Reply, QueryError> {
    let (estimates, caller) = (&StartEstimates::default(), &Caller::root());
    Session { state, now: NOW, estimates, caller }.answer(query)
}

fn site_with(jobs: u32) -> Site {
    let mut site = Site::empty("");
    // Equal specs in a row are much faster to submit.
    for run in 0..jobs / 1_000 {
        let spec = Box::new(spec(ALICE + run % 2, &format!("job{run}"), 1 + run % 4, 10));
        let submit = Operation::submit(None, ROOT, spec).at(START);
        (0..1_000).for_each(|_| drop(site.cluster.apply(&submit)));
    }
    assert_eq!(site.cluster.jobs_count(), jobs as usize);
    site
}

#[test]
fn a_page_of_100_000_jobs_takes_short_reads_and_little_memory() {
    let site = site_with(JOBS);
    for (query, pointer, expected) in [
        (json!({"query": "jobs", "offset": 99_990}), "/rows/9/id", json!("100000")),
        (json!({"query": "jobs", "sort": "-name"}), "/rows/0/name", json!("job99")),
        (json!({"query": "jobs", "sort": "-priority"}), "/rows/0/id", json!("1")),
        (json!({"query": "jobs", "filter": "user=bob cpus>2 state=PD"}), "/total", json!(25_000)),
        (json!({"query": "jobs", "search": "JOB7"}), "/total", json!(11_000)),
        (json!({"query": "count_jobs", "by": "user"}), "/groups/1/count", json!(50_000)),
        (json!({"query": "summary"}), "/jobs/count", json!(JOBS)),
        (json!({"query": "partitions"}), "/rows/0/pending_jobs", json!(JOBS)),
        (json!({"query": "usage"}), "/accounts/0/pending_cpus", json!(150_000)),
    ] {
        let query = serde_json::from_value(query).unwrap();
        let (state, mut reply) = (Metered(&site.cluster, Mutex::default()), None);
        let heap = allocation_counter::measure(|| reply = Some(ask(&state, &query)));
        let reply = serde_json::to_value(reply.unwrap().unwrap()).unwrap();
        assert_eq!(reply.pointer(pointer), Some(&expected), "{query:?}");
        assert!(heap.count_total < 2_000 && heap.bytes_max < 100_000, "{query:?}: {heap:?}");
        let reads = state.1.into_inner().unwrap();
        assert!(reads.iter().all(|jobs| *jobs <= 16_384), "{query:?}: {reads:?}");
        assert!(reads.iter().sum::<u64>() < u64::from(JOBS) + 1_000, "{query:?}: {reads:?}");
    }
    let by_id = Query::CountJobs(CountQuery { by: Some("id".into()), ..CountQuery::default() });
    let error = ask(&(&site.cluster, None), &by_id).unwrap_err();
    assert!(error.message.contains("more than 20000 different values"), "{error}");
}

/// Cancels one more job after each read.
struct Changing(Mutex<(Cluster, u32)>);

impl SharedState for Changing {
    fn read(&self, reader: &mut dyn FnMut(&Cluster, Option<&EventLog>)) {
        let (cluster, last) = &mut *self.0.lock().unwrap();
        reader(cluster, None);
        *last += 1;
        let job = JobId(*last);
        cluster.apply(&Operation::Kill { job, by: ROOT, signal: SIGKILL, flags: 0 }.at(NOW));
    }
}

#[test]
fn rows_still_match_the_filter_after_the_state_has_changed() {
    let state = Changing(Mutex::new((site_with(10_000).cluster, 0)));
    let selection = Selection { filter: "state=pending".into(), ..Selection::default() };
    let reply = ask(&state, &Query::Jobs(ListQuery { selection, ..ListQuery::default() }));
    let Ok(Reply::Jobs(page)) = reply else { panic!("{reply:?}") };
    assert_eq!(page.total, 9_999, "job 1 was cancelled before the walk began");
    assert!((40..50).contains(&page.rows.len()), "{}", page.rows.len());
    assert!(page.rows.iter().all(|row| row.state == "PENDING"));
}
