//! Tests of rollups and of the queries of usage.

use std::collections::BTreeMap;

use flurm_base::{Rng, Zone};
use flurm_wire::Registry as _;
use flurm_wire::dbd::{DbdMessage as M, JobStart, ReservationCond, RollUsage};

use super::workload::*;
use super::*;
use crate::history::rollup::{HourUsage, finalize, roll_up_or_defer};
use crate::history::rows::{AssociationUsage, ClusterUsage, Job};
use crate::history::{association_usage, cluster_usage, tres};

/// Returns the zone of a POSIX rule.
fn zone(rule: &str) -> Zone {
    let head = |names: u8| {
        [&b"TZif2"[..], &[0; 31], &[0, 0, 0, 1, 0, 0, 0, names], &vec![0; 6 + usize::from(names)]]
            .concat()
    };
    Zone::parse(&[head(1), head(4), format!("\n{rule}\n").into_bytes()].concat()).unwrap()
}

/// Returns allocated, down, planned down, idle, planned and overcommitted CPU-seconds.
fn utilization(store: &mut Store, start: i64, end: i64) -> [u64; 6] {
    let rows = store.with(|cx, catalog, tx| cluster_usage(cx, catalog, tx, CLUSTER, start, end));
    rows.unwrap().iter().filter(|row| row.tres_rec.id == tres::CPU).fold([0; 6], |sums, row| {
        let own = [
            row.alloc_secs,
            row.down_secs,
            row.pdown_secs,
            row.idle_secs,
            row.plan_secs,
            row.over_secs,
        ];
        std::array::from_fn(|at| sums[at] + own[at])
    })
}

fn charged(store: &mut Store, id: u32, tres: u32, start: i64, end: i64) -> u64 {
    let found = store
        .with(|cx, catalog, tx| association_usage(cx, catalog, tx, CLUSTER, &[id], start, end));
    found.unwrap()[&id].iter().filter(|row| row.tres_rec.id == tres).map(|row| row.alloc_secs).sum()
}

#[test]
fn usage_does_not_depend_on_when_records_arrive_or_rollups_run() {
    let rules = ["UTC0", "CET-1CEST,M3.5.0,M10.5.0/3", "<+0530>-5:30"];
    for seed in 0..9 {
        let (mut store, mut rng) = (Store::new(), Rng::from_seed(seed));
        store.settings.zone = zone(rules[seed as usize % 3]);
        let mut once = store.clone();
        let reports = generate(
            seed,
            &store.owners,
            14,
            T0 + 2 * DAY - seed as i64 % 2 * 2 * DAY,
            T0 + 5 * DAY,
        );
        for (time, report) in reports {
            let delay = if rng.below(30) == 0 { rng.below(DAY as u64).cast_signed() } else { 0 };
            store.now = store.now.max(time + delay).min(T0 + 5 * DAY);
            if rng.below(6) == 0 {
                store.roll_up();
            }
            once.now = store.now;
            store.record(std::slice::from_ref(&report));
            once.record(&[report]);
        }
        for store in [&mut store, &mut once] {
            store.now = T0 + 5 * DAY + HOUR;
            store.roll_up();
        }
        store.assert_same_rows(&mut once, &format!("seed {seed}"));
    }
}

/// Runs a piece in which every hour with more than two jobs is deferred. Returns whether more is
/// due, and the usage of a deferred hour.
fn defer(store: &mut Store) -> (bool, Option<HourUsage>) {
    let piece = store.with(|cx, _, tx| roll_up_or_defer(cx, tx, 2)).unwrap();
    (piece.has_more, piece.deferred.map(|hour| hour.read(&mut store.tx).unwrap()))
}

#[test]
fn deferred_hours_get_the_usage_of_one_rollup_despite_late_records_and_crashes() {
    let mut saved_late = 0;
    for seed in 0..6 {
        let (mut store, mut rng) = (Store::new(), Rng::from_seed(seed));
        let (mut once, mut unsaved) = (store.clone(), None::<HourUsage>);
        let (start, end) = (T0 + DAY / 2, T0 + 2 * DAY);
        for (time, report) in generate(seed, &store.owners, 14, start, end) {
            let delay = if rng.below(12) == 0 { rng.below(6).cast_signed() * HOUR } else { 0 };
            store.now = store.now.max(time + delay).min(end);
            once.now = store.now;
            store.record(std::slice::from_ref(&report));
            once.record(&[report]);
            for _ in 0..rng.below(5) {
                match unsaved.take() {
                    Some(_) if rng.below(5) == 0 => {}
                    Some(usage) => usage.save(&mut store.tx).map(|()| saved_late += 1).unwrap(),
                    None => unsaved = defer(&mut store).1,
                }
            }
        }
        (store.now, once.now) = (end + HOUR, end + HOUR);
        let mut has_more = true;
        while has_more {
            unsaved.into_iter().for_each(|usage| usage.save(&mut store.tx).unwrap());
            (has_more, unsaved) = defer(&mut store);
        }
        once.roll_up();
        store.assert_same_rows(&mut once, &format!("seed {seed}"));
    }
    assert!(saved_late > 20, "{saved_late}");
}

#[test]
fn a_deferred_hour_does_not_replace_usage_that_has_become_final() {
    let mut store = Store::new();
    let job = |id, store: &Store| start(&started(&submitted(id, T0, store.owners[0]), T0, 1));
    store.now = T0;
    store.record(&[1, 2, 3].map(|id| job(id, &store)));
    store.now = T0 + HOUR;
    let usage = (0..2).find_map(|_| defer(&mut store).1).unwrap();
    store.record(&[job(4, &store)]);
    let cluster = store.all::<Progress>().remove(0).cluster;
    store.with(|cx, _, tx| finalize(&cx.settings.zone, tx, &cluster, T0 + HOUR)).unwrap();
    let mut expected = store.clone();
    usage.save(&mut store.tx).unwrap();
    store.assert_same_rows(&mut expected, "after the purge");
}

#[test]
fn hours_days_and_months_sum_to_the_records() {
    let mut store = Store::new();
    store.settings.zone = zone("CET-1CEST,M3.5.0,M10.5.0/3");
    let reports = generate(3, &store.owners, 40, T0, T0 + 3 * DAY).into_iter();
    let reports = reports.map(|(_, report)| report).filter(|one| !one.name().ends_with("RESV"));
    store.record(&Vec::from_iter(reports));
    // Midnight at the end of March in that zone.
    store.now = T0 + 4 * DAY - 2 * HOUR;
    store.roll_up();
    let mut expected = BTreeMap::<u32, u64>::new();
    for job in
        store.jobs(&JobCond { flags: cond::NO_TRUNCATION | cond::DUPLICATES, ..window(1, 0) })
    {
        let cpus = tres::count(job.tres_alloc_str.as_deref().unwrap(), tres::CPU);
        *expected.entry(job.associd).or_default() += cpus * u64::from(job.elapsed);
    }
    for period in ["hour", "day", "month"] {
        let mut sums = BTreeMap::new();
        for row in store.all::<AssociationUsage>() {
            if row.period == period && row.tres_id == tres::CPU {
                *sums.entry(row.assoc_id).or_default() += row.allocated;
            }
        }
        assert_eq!(sums, expected, "{period}");
    }
    let short_day = store.all::<ClusterUsage>().into_iter().find(|row| {
        (row.period.as_str(), row.time_start, row.tres_id) == ("day", T0 + DAY - HOUR, tres::CPU)
    });
    let ClusterUsage { allocated, down, planned_down, idle, planned, .. } = short_day.unwrap();
    let total = (allocated + down + planned_down + idle + planned).cast_signed();
    assert_eq!(
        total,
        32 * 23 * HOUR + 8 * (10 * HOUR - 77),
        "23 hours, and 8 more CPUs after noon"
    );
}

#[test]
fn an_hour_is_divided_as_sreport_describes() {
    let mut store = Store::new();
    let (alice, bob) = (store.owners[0], store.owners[1]);
    let mut job = started(&submitted(1, T0, alice), T0 + 600, 3);
    job.tres_alloc_str = Some("1=2,2=100,3=5000".into());
    let reserved = started(&JobStart { resv_id: 1, ..submitted(2, T0, bob) }, T0 + 1000, 2);
    let assocs = format!("{},{}", alice.0, bob.0);
    store.record(&[
        resources(T0, 32),
        node(T0, "n1", Some(1)),
        node(T0 + 100, "n1", Some(0x1002)),
        node(T0 + 300, "n1", None),
        M::DbdAddResv(Box::new(reservation(1, 0, &assocs, T0 + 1000, T0 + 2000))),
        start(&job),
        suspend(&job, T0 + 700, true),
        suspend(&job, T0 + 800, false),
        end(&job, T0 + HOUR + 10, 3),
        start(&reserved),
        end(&reserved, T0 + 1400, 3),
    ]);
    store.now = T0 + 2 * HOUR;
    store.roll_up();
    let (allocated, down, planned_down, planned) = (2 * 2900 + 8 * 1000, 800, 1600, 1200);
    let idle = 32 * 3600 - allocated - down - planned_down - planned;
    assert_eq!(
        utilization(&mut store, T0, T0 + HOUR),
        [allocated, down, planned_down, idle, planned, 0]
    );
    assert_eq!(charged(&mut store, bob.0, tres::CPU, T0, T0 + HOUR), 2 * 400 + 8 * 600 / 2);
    assert_eq!(charged(&mut store, alice.0, 2, T0, T0 + HOUR), 100 * 3000);
    assert_eq!(charged(&mut store, alice.0, tres::ENERGY, T0, T0 + DAY), 5000);
    let physics = store.catalog.association_id(CLUSTER, "physics", "", "").unwrap();
    assert_eq!(charged(&mut store, physics, tres::CPU, T0, T0 + DAY), 2 * 2910 + 800 + 4800);

    let request = M::DbdGetResvs(Box::new(ReservationCond { with_usage: 1, ..Default::default() }));
    let Ok(M::DbdGotResvs(found)) = store.query(&request) else { panic!() };
    let found = found.records.unwrap().remove(0);
    assert_eq!((found.unused_wall, found.tres_list.unwrap()[0].alloc_secs), (900.0, 800));
}

#[test]
fn fixing_a_runaway_job_removes_its_usage() {
    let mut store = Store::new();
    let alice = store.owners[0];
    store.record(&[resources(T0, 32), start(&started(&submitted(1, T0, alice), T0, 1))]);
    store.now = T0 + 5 * DAY;
    store.roll_up();
    assert_eq!(
        charged(&mut store, alice.0, tres::CPU, T0 - 27 * DAY, T0 + 4 * DAY),
        2 * 4 * DAY as u64
    );
    let runaways = store.jobs(&JobCond { flags: cond::RUNAWAY, ..window(0, 0) });
    store.change(&M::DbdFixRunawayJob(list(runaways))).unwrap();
    store.roll_up();
    assert_eq!(store.all::<AssociationUsage>(), []);
    assert_eq!(store.all::<Job>()[0].time_end, T0);
}

#[test]
fn only_changed_hours_are_repeated() {
    let mut store = Store::new();
    let owner = store.owners[0];
    let pending = |array_task_pending| JobStart {
        array_job_id: 1,
        array_task_str: Some("0x3".into()),
        array_task_pending,
        ..submitted(1, T0, owner)
    };
    let long = started(&submitted(9, T0, owner), T0, 1);
    store.record(&[resources(T0, 32), start(&pending(2)), start(&long)]);
    store.now = T0 + 3 * DAY + 60;
    assert_eq!(store.roll_up(), 3);
    let before = store.all::<Progress>();
    let task = JobStart { array_job_id: 1, array_task_id: 0, ..submitted(2, T0, owner) };
    let now = store.now;
    store.record(&[
        start(&pending(1)),
        start(&started(&task, now, 1)),
        start(&long),
        end(&long, now, 3),
    ]);
    assert_eq!(store.all::<Progress>(), before);
}

#[test]
fn a_time_in_1970_causes_bounded_work() {
    let mut store = Store::new();
    let job = started(&submitted(1, 1, store.owners[0]), 1, 1);
    store.record(&[start(&job), end(&job, 500, 3)]);
    assert_eq!(store.roll_up(), 1);
    store.record(&[start(&JobStart { job_id: 2, ..job })]);
    let progress = store.all::<Progress>().remove(0);
    assert_eq!(progress.stale_until - progress.stale_from, 3653 * DAY);
}

#[test]
fn the_current_hour_is_rolled_up_on_request_and_again_at_its_end() {
    let mut store = Store::new();
    let alice = store.owners[0];
    let job = started(&submitted(1, T0, alice), T0, 1);
    store.record(&[start(&job)]);
    let range = RollUsage { start: UnixTime(T0), end: UnixTime(T0 + HOUR), archive_data: 0 };
    store.change(&M::DbdRollUsage(range)).unwrap();
    assert_eq!(charged(&mut store, alice.0, tres::CPU, T0, T0 + HOUR), 2 * 3600);
    store.record(&[end(&job, T0 + 10, 3)]);
    store.now = T0 + HOUR;
    store.roll_up();
    assert_eq!(charged(&mut store, alice.0, tres::CPU, T0, T0 + HOUR), 2 * 10);
}
