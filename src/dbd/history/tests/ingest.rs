//! Tests of the storage of reports.

use flurm_base::Rng;
use flurm_wire::dbd::{
    ClusterTres, DbdMessage as M, IdRc, JobHeavy, JobStart, Packed, ReservationRecord,
};
use flurm_wire::{BATCH_STEP, Errno, Gen, NO_VAL64, Release, Wire};

use super::workload::*;
use super::*;
use crate::history::codes::state;
use crate::history::rows::Job;

fn id_rc(reply: &M) -> &IdRc {
    let M::DbdIdRc(reply) = reply else { panic!("{reply:?}") };
    reply
}

fn code(reply: &M) -> u32 {
    let M::PersistRc(reply) = reply else { panic!("{reply:?}") };
    reply.rc
}

#[test]
fn batching_and_resending_a_suffix_leave_the_same_rows() {
    for seed in 0..24 {
        let (mut once, mut rng) = (Store::generated(seed, 12, 1), Rng::from_seed(seed));
        let mut store = Store::new();
        let reports = generate(seed, &store.owners, 12, T0, T0 + DAY);
        let reports: Vec<M> = reports.into_iter().map(|(_, report)| report).collect();
        store.now = once.now;
        let mut sent = 0;
        while sent < reports.len() {
            let from = sent - rng.below(sent.min(60) as u64 + 1) as usize;
            sent = reports.len().min(sent + 1 + rng.below(20) as usize);
            for batch in reports[from..sent].chunks(1 + rng.below(30) as usize) {
                store.record(batch);
            }
        }
        store.assert_same_rows(&mut once, &format!("seed {seed}"));
        store.record(&reports);
        store.assert_same_rows(&mut once, &format!("seed {seed}, all again"));
    }
}

#[test]
fn a_controller_without_indexes_gets_one_and_is_asked_for_new_scripts() {
    let mut store = Store::new();
    let mut job = JobStart { db_index: 0, ..submitted(7, T0, store.owners[0]) };
    (job.script_hash, job.env_hash) = (Some("s".into()), Some("e".into()));
    // 22.05 reports a step before the job's start if the index has not come back yet.
    let running = JobStart { db_index: NO_VAL64, ..started(&job, T0 + 1, 1) };
    let replies = store.record(&[step_start(&running, BATCH_STEP, T0 + 1), start(&running)]);
    let given = id_rc(&replies[1]).clone();
    assert_eq!((given.job_id, given.flags, given.return_code), (7, 1 << 35 | 1 << 6, 0));

    let heavy = JobHeavy {
        script: Some("true".into()),
        script_hash: Some("s".into()),
        ..JobHeavy::default()
    };
    let ended = end(&JobStart { db_index: given.db_index, ..running }, T0 + 9, 3);
    let other = start(&JobStart { job_id: 8, ..job });
    let packed = [M::DbdJobHeavy(heavy), ended, other].map(|one| Packed::Message(Box::new(one)));
    let M::DbdGotMultMsg(replies) = store.record(&[M::DbdSendMultMsg(list(packed))]).remove(0)
    else {
        panic!()
    };
    let Some([_, _, Packed::Message(last)]) = replies.records.as_deref() else { panic!() };
    assert_eq!(id_rc(last).flags, 1 << 6, "only the environment is missing");
    assert_ne!(id_rc(last).db_index, given.db_index);

    store.now = T0 + 100;
    let found = store.jobs(&JobCond { flags: cond::NO_TRUNCATION | cond::SCRIPT, ..by_id(7) });
    let [job] = &found[..] else { panic!("{found:?}") };
    assert_eq!(
        (job.elapsed, job.script.as_deref(), job.user.as_deref()),
        (8, Some("true"), Some("alice"))
    );
    assert_eq!((job.steps[0].end.0, job.steps[0].state), (T0 + 9, 3), "a step ends with its job");
}

#[test]
fn a_step_ends_in_the_record_before_a_resize() {
    let mut store = Store::new();
    let first = started(&submitted(1, T0, store.owners[0]), T0, 1);
    let (job_state, eligible_time) = (1 | state::RESIZING, UnixTime(T0 + 10));
    let second = JobStart { db_index: 5, job_state, eligible_time, ..first.clone() };
    store.record(&[
        start(&first),
        step_start(&first, 0, T0),
        end(&first, T0 + 10, state::RESIZING),
    ]);
    store.record(&[start(&second), start(&JobStart { db_index: 5, ..first })]);
    store.record(&[step_end(&second, 0, T0 + 25, 9), end(&second, T0 + 30, 3)]);
    store.now = T0 + 100;
    let jobs = store.jobs(&by_id(1));
    let parts: Vec<_> = jobs.iter().map(|job| (job.state, job.start.0 - T0, job.elapsed)).collect();
    assert_eq!(parts, [(state::RESIZING, 0, 10), (3, 10, 20)]);
    let step = &jobs[0].steps[0];
    assert_eq!((step.elapsed, step.state, jobs[1].derived_ec), (25, 4, 9));
    assert_eq!(step.stats.tres_usage_in_ave.as_deref(), Some("1=2000,2=2097152"));
}

#[test]
fn a_flush_cancels_only_older_jobs() {
    let mut store = Store::new();
    let old = started(&submitted(1, T0, store.owners[0]), T0, 1);
    let flush =
        M::DbdFlushJobs(ClusterTres { event_time: UnixTime(T0 + 50), ..Default::default() });
    let new = submitted(1, T0 + 50, store.owners[0]);
    store.record(&[start(&old), suspend(&old, T0 + 20, true), flush.clone(), start(&new), flush]);
    let jobs =
        store.all::<Job>().into_iter().map(|job| (job.state, job.time_end, job.suspended_seconds));
    assert_eq!(Vec::from_iter(jobs), [(state::CANCELLED, T0 + 50, 30), (state::PENDING, 0, 0)]);
    assert_eq!(crate::history::active_jobs(&mut store.tx, CLUSTER).unwrap().len(), 1);
}

#[test]
fn events_follow_nodes_and_resources() {
    let mut store = Store::new();
    let replies = store.record(&[
        resources(T0, 32),
        resources(T0 + 1, 32),
        node(T0 + 2, "n1", Some(1)),
        node(T0 + 3, "n1", Some(1)),
        node(T0 + 4, "n4", Some(0x202)),
        resources(T0 + 5, 24),
    ]);
    assert_eq!(Vec::from_iter(replies.iter().map(code)), [10_002, 0, 0, 0, 0, 10_005]);
    let M::DbdGotEvents(events) = store.query(&M::DbdGetEvents(Box::default())).unwrap() else {
        panic!()
    };
    let events = events.records.unwrap().into_iter();
    let events =
        events.map(|one| (one.node_name.unwrap_or_default(), one.period_start.0, one.period_end.0));
    let expected = [("", T0, T0 + 5), ("", T0 + 5, 0), ("n1", T0 + 2, 0), ("n4", T0 + 4, T0 + 5)];
    assert_eq!(Vec::from_iter(events), expected.map(|(name, from, to)| (name.into(), from, to)));

    store.settings.private_data = crate::private::EVENTS | crate::private::RESERVATIONS;
    store.log_in(1, "alice");
    assert!(store.query(&M::DbdGetEvents(Box::default())).is_err());
    assert!(store.query(&M::DbdGetResvs(Box::default())).is_err());
    assert_eq!(code(&store.record(&[resources(T0 + 9, 8)])[0]), Errno::ESLURM_ACCESS_DENIED.0);
}

#[test]
fn a_reservation_keeps_its_past_and_forgets_its_future() {
    let mut store = Store::new();
    let first = reservation(1, 0, ",3,-4,", T0 + 100, T0 + 900);
    let moved = |from: i64, to: i64| {
        let (time_start_prev, time_start) = (UnixTime(T0 + from), UnixTime(T0 + to));
        Box::new(ReservationRecord { time_start, time_start_prev, ..first.clone() })
    };
    store.record(&[M::DbdAddResv(Box::new(first.clone())), M::DbdModifyResv(moved(100, 200))]);
    store.now = T0 + 300;
    store.record(&[M::DbdModifyResv(moved(200, 300)), M::DbdRemoveResv(moved(400, 300))]);
    store.record(&[M::DbdAddResv(moved(0, 700)), M::DbdRemoveResv(moved(400, 700))]);
    let rows = store.all::<rows::Reservation>().into_iter();
    let rows = rows.map(|row| (row.time_start - T0, row.time_end - T0, row.assoc_ids));
    assert_eq!(Vec::from_iter(rows), [(200, 300, "3".into()), (300, 400, "3".into())]);
}

#[test]
fn arbitrary_reports_and_filters_do_not_panic() {
    let mut store = Store::new();
    for seed in 0..60 {
        let g = &mut Gen::new(Release::NEWEST, seed);
        let job = JobStart { job_id: 1, ..Wire::sample(g) };
        store.record(&[
            start(&job),
            suspend(&job, UnixTime::sample(g).0, seed % 2 == 0),
            step_end(&job, 0, i64::MIN, u32::MAX),
            M::DbdJobComplete(Wire::sample(g)),
            M::DbdStepStart(Wire::sample(g)),
            M::DbdStepComplete(Wire::sample(g)),
            M::DbdNodeState(Wire::sample(g)),
            M::DbdClusterTres(Wire::sample(g)),
            M::DbdAddResv(Wire::sample(g)),
            M::DbdModifyResv(Wire::sample(g)),
            M::DbdSendMultMsg(Wire::sample(g)),
        ]);
        let _ =
            store.try_jobs(&JobCond { cluster_list: None, used_nodes: None, ..Wire::sample(g) });
        let _ = store.query(&M::DbdGetResvs(Wire::sample(g)));
        let _ = store.query(&M::DbdGetAssocUsage(Wire::sample(g)));
        store.with(|cx, catalog, tx| crate::history::roll_up(cx, catalog, tx)).unwrap();
    }
    assert!(!store.jobs(&JobCond { flags: cond::NO_DEFAULT_WINDOW, ..window(0, 0) }).is_empty());
}

#[test]
fn copies_of_a_federated_job_within_one_second_get_a_record_each() {
    let mut store = Store::new();
    let (job_id, owner) = (2 << 26 | 5, store.owners[0]);
    let copy = |db_index| JobStart { db_index, ..submitted(job_id, T0, owner) };
    let (requeued, running) = (started(&copy(2), T0, 1), started(&copy(3), T0 + 9, 2));
    let reports = [
        start(&copy(1)),
        end(&copy(1), T0, state::REVOKED),
        start(&requeued),
        end(&requeued, T0, state::REQUEUE),
        start(&copy(3)),
        start(&running),
    ];
    store.now = T0 + 10;
    store.record(&reports[..2]);
    assert_eq!(store.jobs(&by_id(job_id)).len(), 0, "a revoked record is hidden");
    for resent in [&reports[2..], &reports[1..], &reports[..]] {
        store.record(resent);
        let rows = store.all::<Job>().into_iter().map(|it| (it.db_index, it.state, it.time_start));
        let expected =
            [(1, state::REVOKED, 0), (2, state::REQUEUE, T0), (3, state::RUNNING, T0 + 9)];
        assert_eq!(Vec::from_iter(rows), expected);
    }
    let states = |jobs: Vec<JobRecord>| Vec::from_iter(jobs.iter().map(|job| job.state));
    assert_eq!(states(store.jobs(&by_id(job_id))), [state::RUNNING]);
    let duplicates = JobCond { flags: cond::DUPLICATES, ..by_id(job_id) };
    assert_eq!(states(store.jobs(&duplicates)), [state::REVOKED, state::REQUEUE, state::RUNNING]);
}
