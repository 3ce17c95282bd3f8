//! Tests of job listings and of changes to jobs.

use flurm_base::Rng;
use flurm_store::{Scan, StoreError, Tx, Value};
use flurm_wire::dbd::{DbdMessage as M, JobStart, Modify, TransactionCond};
use flurm_wire::{BATCH_STEP, Errno, NO_VAL};

use super::workload::*;
use super::*;
use crate::history::codes::state;
use crate::history::rows::Job;

fn ids(jobs: &[JobRecord]) -> Vec<u32> {
    jobs.iter().map(|job| job.jobid).collect()
}

fn errno<T: std::fmt::Debug>(result: Result<T, Refusal>) -> Errno {
    let Err(Refusal::Request { errno, .. }) = result else { panic!("{result:?}") };
    errno
}

#[test]
fn every_plan_lists_the_latest_eligible_records_of_a_window() {
    let (mut store, mut rng) = (Store::generated(1, 80, 30), Rng::from_seed(1));
    let all = store.all::<Job>();
    for round in 0..60 {
        let start = T0 - DAY + rng.below(30 * DAY as u64).cast_signed();
        let end = start + 1 + rng.below([HOUR, 3 * DAY, 60 * DAY][round % 3] as u64).cast_signed();
        let user = (round % 2 == 0).then_some(2);
        let matches = all.iter().filter(|job| {
            (1..end).contains(&job.time_eligible)
                && (job.time_end == 0 || job.time_end >= start)
                && user.is_none_or(|uid| job.uid == uid)
        });
        let is_shown = |job: &&Job| {
            let is_later =
                |other: &Job| other.job_id == job.job_id && other.time_submit > job.time_submit;
            job.state == state::RESIZING || !matches.clone().any(is_later)
        };
        let expected: Vec<u64> = matches.clone().filter(is_shown).map(|job| job.db_index).collect();
        let userid_list = user.map(|uid| vec![uid.to_string()]);
        let found = store.jobs(&JobCond { userid_list, ..window(start, end) });
        assert_eq!(Vec::from_iter(found.iter().map(|job| job.db_index)), expected, "round {round}");
    }
}

/// Counts the whole rows that are read.
struct Counting<'a>(&'a mut Memory, usize);

impl Tx for Counting<'_> {
    fn get_many(&mut self, table: &'static Table, keys: &[Row]) -> Result<Vec<Row>, StoreError> {
        self.0.get_many(table, keys).inspect(|rows| self.1 += rows.len())
    }

    fn scan(&mut self, table: &'static Table, scan: &Scan<'_>) -> Result<Vec<Row>, StoreError> {
        self.0.scan(table, scan).inspect(|rows| self.1 += rows.len())
    }

    fn scan_keys(
        &mut self,
        table: &'static Table,
        scan: &Scan<'_>,
    ) -> Result<Vec<Row>, StoreError> {
        self.0.scan_keys(table, scan)
    }

    fn put(&mut self, table: &'static Table, row: Row) -> Result<(), StoreError> {
        self.0.put(table, row)
    }

    fn delete(&mut self, table: &'static Table, prefix: &[Value]) -> Result<(), StoreError> {
        self.0.delete(table, prefix)
    }
}

#[test]
fn small_queries_read_few_rows_and_large_ones_come_in_pages() {
    let mut store = Store::new();
    let reports = (1..=1500).flat_map(|id| {
        let time = T0 + i64::from(id) * 2 * HOUR;
        let job = started(&submitted(id, time, store.owners[id as usize % 3]), time, 1);
        let requeued = JobStart { submit_time: UnixTime(time - 9), db_index: 1, ..job.clone() };
        [
            start(&requeued),
            end(&requeued, time, state::REQUEUE),
            start(&job),
            end(&job, time + 60, 3),
        ]
    });
    let reports: Vec<M> = reports.collect();
    store.now = T0 + 200 * DAY;
    store.record(&reports);
    let mut read = |cond: JobCond| {
        store.with(|cx, catalog, tx| {
            let (mut query, mut tx) = (JobQuery::new(cx, catalog, &cond).unwrap(), Counting(tx, 0));
            let pages = std::iter::from_fn(|| query.next_page(catalog, &mut tx).unwrap());
            let sizes: Vec<usize> = pages.map(|page| page.len()).collect();
            assert!(sizes.iter().all(|size| *size <= 512));
            (sizes.iter().sum::<usize>(), tx.1)
        })
    };
    assert_eq!(read(by_id(700)), (1, 2));
    let old_day = JobCond { userid_list: Some(vec!["2".into()]), ..window(T0 + DAY, T0 + 2 * DAY) };
    assert_eq!(read(old_day), (4, 8));
    // Two records for each job. Only the first ten are read while the IDs are collected.
    assert_eq!(read(window(T0 + DAY - HOUR, T0 + 68 * HOUR + 60)), (23, 10 + 2 * 23));
    assert_eq!(read(window(1, 0)), (1500, 3000));
}

#[test]
fn states_are_those_within_the_window() {
    let mut store = Store::new();
    let job = started(&submitted(1, T0, store.owners[0]), T0 + 100, 1);
    store.record(&[start(&job), step_start(&job, 0, T0 + 150), suspend(&job, T0 + 200, true)]);
    store.now = T0 + 230;
    let shown = store.jobs(&by_id(1)).remove(0);
    assert_eq!((shown.state, shown.elapsed, shown.suspended), (state::SUSPENDED, 100, 30));
    assert_eq!((shown.steps[0].state, shown.steps[0].elapsed), (2, 50));

    store.record(&[suspend(&job, T0 + 250, false), end(&job, T0 + 400, state::FAILED)]);
    store.now = T0 + 1000;
    for (from, until, expected) in [
        (10, 90, &[0][..]),
        (110, 190, &[1]),
        (90, 210, &[0, 1, 2]),
        (300, 400, &[1, 5]),
        (401, 500, &[]),
    ] {
        let mut had = |state: &u32| {
            let state_list = Some(vec![state.to_string()]);
            !store.jobs(&JobCond { state_list, ..window(T0 + from, T0 + until) }).is_empty()
        };
        assert_eq!(Vec::from_iter((0..12).filter(&mut had)), expected, "{from}..{until}");
    }
    let cut = store.jobs(&JobCond { flags: 0, ..window(T0 + 220, T0 + 300) }).remove(0);
    assert_eq!((cut.start.0, cut.end.0, cut.elapsed, cut.suspended), (T0 + 220, T0 + 300, 50, 30));
}

#[test]
fn ids_select_tasks_components_and_steps() {
    let mut store = Store::new();
    let job = |id| started(&submitted(id, T0, store.owners[0]), T0, id % 4 + 1);
    let task = |id, array_task_id| JobStart { array_job_id: 1, array_task_id, ..job(id) };
    let part = |id, het_job_offset| JobStart { het_job_id: 4, het_job_offset, ..job(id) };
    let jobs = [task(1, 9), task(2, 7), task(3, 8), part(4, 0), part(5, 1), job(6)];
    store.record(&jobs.each_ref().map(start));
    store.record(&[step_start(&jobs[5], 0, T0), step_start(&jobs[5], BATCH_STEP, T0)]);
    let mut select = |id, array_task_id, het_job_offset, step, flags| {
        let step_id = StepId::step(id, step);
        let one = SelectedStep { step_id, array_task_id, het_job_offset, array_bitmap: None };
        store.jobs(&JobCond { step_list: Some(vec![one]), flags, ..window(0, 0) })
    };
    assert_eq!(ids(&select(1, NO_VAL, NO_VAL, NO_VAL, 0)), [1, 2, 3]);
    assert_eq!(ids(&select(1, 8, NO_VAL, NO_VAL, 0)), [3]);
    assert_eq!(ids(&select(2, NO_VAL, NO_VAL, NO_VAL, 0)), [2]);
    assert_eq!(ids(&select(4, NO_VAL, NO_VAL, NO_VAL, 0)), [4, 5]);
    assert_eq!(ids(&select(4, NO_VAL, 1, NO_VAL, 0)), [5]);
    assert_eq!(ids(&select(4, NO_VAL, NO_VAL, NO_VAL, cond::NO_WHOLE_HETJOB)), [4]);
    assert_eq!(ids(&select(5, NO_VAL, NO_VAL, NO_VAL, cond::WHOLE_HETJOB)), [4, 5]);
    let whole = select(6, NO_VAL, NO_VAL, NO_VAL, 0).remove(0);
    assert_eq!(Vec::from_iter(whole.steps.iter().map(|one| one.step_id.step_id)), [BATCH_STEP, 0]);
    let step = select(6, NO_VAL, NO_VAL, 0, 0).remove(0);
    assert_eq!((whole.show_full, step.show_full, step.steps.len()), (1, 0, 1));

    let mut by_sluid = by_id(NO_VAL);
    by_sluid.step_list.as_mut().unwrap()[0].step_id.sluid = jobs[2].db_index;
    assert_eq!(ids(&store.jobs(&by_sluid)), [3]);
    assert_eq!(
        ids(&store.jobs(&JobCond { used_nodes: Some("n[1,4]".into()), ..window(T0, 0) })),
        [3, 4]
    );
}

#[test]
fn users_see_and_change_only_what_is_theirs() {
    let mut store = Store::new();
    let job = |id: u32| {
        let job = submitted(id, T0, store.owners[id as usize - 1]);
        start(&JobStart { script_hash: Some("s".into()), ..job })
    };
    let reports = [job(1), job(2)];
    store.record(&reports);
    store.log_in(1, "alice");
    assert_eq!(ids(&store.jobs(&window(T0, 0))), [1, 2]);
    assert_eq!(ids(&store.jobs(&JobCond { flags: cond::SCRIPT, ..by_id(2) })), [0; 0]);
    let runaways = JobCond { flags: cond::RUNAWAY, ..window(0, 0) };
    assert_eq!(errno(store.try_jobs(&runaways)), Errno::ESLURM_ACCESS_DENIED);

    let modify = |id, rec: &JobRecord| {
        M::DbdModifyJob(Box::new(Modify { cond: by_id(id), rec: rec.clone() }))
    };
    let comment =
        JobRecord { derived_es: Some("it's".into()), derived_ec: NO_VAL, ..JobRecord::default() };
    let lines = list(["1 submitted at 2026-03-28T00:00:00".to_owned()]);
    assert_eq!(store.change(&modify(1, &comment)), Ok(M::DbdGotList(lines)));
    assert_eq!(store.jobs(&by_id(1))[0].derived_es.as_deref(), Some("it's"));
    assert_eq!(errno(store.change(&modify(2, &comment))), Errno::ESLURM_ACCESS_DENIED);
    assert_eq!(errno(store.change(&modify(3, &comment))), Errno::SLURM_NO_CHANGE_IN_DATA);
    let restricted = JobRecord { admin_comment: Some("x".into()), ..comment };
    assert_eq!(errno(store.change(&modify(1, &restricted))), Errno::ESLURM_ACCESS_DENIED);
    let log = TransactionCond { actor_list: Some(vec!["alice".into()]), ..Default::default() };
    let Ok(M::DbdGotTxn(log)) = store.query(&M::DbdGetTxn(Box::new(log))) else { panic!() };
    assert_eq!(log.records.unwrap().len(), 1);

    store.settings.private_data = crate::private::JOBS;
    store.settings.query_range_max_s = Some(60);
    assert_eq!(ids(&store.jobs(&window(T0, T0 + 60))), [1]);
    assert_eq!(errno(store.try_jobs(&window(T0, T0 + 61))), Errno::ESLURM_DB_QUERY_TOO_WIDE);
}

#[test]
fn one_modification_stores_a_bounded_amount_of_text() {
    let mut store = Store::new();
    let reports: Vec<_> = (1..=700).map(|id| start(&submitted(id, T0, store.owners[0]))).collect();
    store.record(&reports);
    store.log_in(1, "alice");
    let modify = |cond, bytes| {
        let derived_es = Some("x".repeat(bytes));
        let rec = JobRecord { derived_es, derived_ec: NO_VAL, ..JobRecord::default() };
        M::DbdModifyJob(Box::new(Modify { cond, rec }))
    };
    for (cond, bytes) in [(by_id(1), 300_000), (window(T0, 0), 200_000)] {
        assert_eq!(errno(store.change(&modify(cond, bytes))), Errno::ESLURM_RESULT_TOO_LARGE);
    }
    assert!(store.jobs(&by_id(1))[0].derived_es.is_none());
    store.change(&modify(by_id(1), 200_000)).unwrap();
    store.change(&modify(window(T0, 0), 1_000)).unwrap();
    assert_eq!(store.jobs(&by_id(700))[0].derived_es.as_ref().unwrap().len(), 1_000);

    store.change(&modify(window(T0, 0), 1_000)).unwrap();
    let log = store.query(&M::DbdGetTxn(Box::default()));
    assert_eq!(errno(log), Errno::ESLURM_RESULT_TOO_LARGE);

    let (mut draft, request) = (crate::Draft::default(), modify(by_id(1), 1));
    let mut add = || store.with(|cx, catalog, tx| draft.change(cx, catalog, tx, &request)).unwrap();
    assert_eq!((0..20).take_while(|_| add().is_ok()).count(), 8);
}

#[test]
fn jobs_add_a_bounded_number_of_wckeys() {
    let mut store = Store::new();
    let mut id = |name: &str| store.with(|cx, all, _| all.wckey_id(cx, CLUSTER, "alice", name));
    assert_eq!(id(&"w".repeat(256)), 0);
    assert_eq!((0..5_000).take_while(|number| id(&format!("w{number}")) != 0).count(), 4_096);
    assert_eq!(id("W0"), 1);
}
