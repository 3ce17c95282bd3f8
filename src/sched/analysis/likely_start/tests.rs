//! Forecasts against worked examples, and against the starts of drawn workloads.

use std::sync::Arc;

use flurm_base::{JobId, Rng, Span, Time};
use flurm_model::reservation_flags::{DAILY, IGNORE_JOBS, MAINT};
use flurm_model::{
    Actor, AssociationSource, Batch, Cluster, JobSpec, Limit, Operation, Reply, Reservation,
    enforce,
};

use super::likely_start;
use crate::analysis::replay::tests::{config, job};
use crate::{ForecastAudit, Replay, Snapshot, plan};

#[test]
fn steady_history_gives_the_true_start_and_no_history_stays_within_the_limits() {
    for (history, likely, latest) in [(30, 200..=200, 220..=600), (0, 300..=900, 700..=1_500)] {
        let mut jobs = Vec::from_iter((0..history).map(|nth| job(nth * 200, 4, 100)));
        jobs.extend([0; 3].map(|_| job(10_000, 4, 100)));
        let mut found = None;
        let replayed = Replay::new(&config(1, true), &jobs).run(&mut |step| {
            if let [(_, running), _, (_, last)] = step.arrived {
                assert_eq!(likely_start(step.cluster, step.now, *running, None), None);
                assert_eq!(likely_start(step.cluster, step.now, JobId(u32::MAX), None), None);
                let forecast = likely_start(step.cluster, step.now, *last, None).unwrap();
                found =
                    Some([forecast.likely, forecast.latest].map(|at| at.since(step.now).as_secs()));
            }
        });
        replayed.unwrap();
        let [median, bound] = found.unwrap();
        assert!(likely.contains(&median) && latest.contains(&bound), "{found:?}");
    }
}

#[test]
fn about_nine_bounds_in_ten_hold() {
    let (mut rng, mut arrived) = (Rng::from_seed(1), 0);
    let mut draw = |_| {
        arrived += rng.below(1_500) as i64;
        let uid = rng.range(1..=4);
        let mut one = job(arrived, 1 << rng.below(5), rng.range(1..=1_000 * uid));
        (one.spec.uid, one.spec.time_limit) = (uid as u32, Some(Limit::Max(120)));
        one
    };
    let jobs = Vec::from_iter((0..600).map(&mut draw));
    let (mut audit, mut counts) = (ForecastAudit::default(), [0; 2]);
    let replayed = Replay::new(&config(4, true), &jobs).run(&mut |step| {
        let plan = plan(&Snapshot::of(step.cluster, step.now));
        let [held, missed] = audit.update(step.cluster, step.now, &plan);
        counts = [counts[0] + held, counts[1] + missed];
    });
    replayed.unwrap();
    let all = counts[0] + counts[1];
    assert!(all > 200 && (80..=97).contains(&(100 * counts[0] / all)), "{counts:?}");
}

/// Two nodes on which a job of Alice's has just started. Her jobs run for 100 s of their ten minutes.
struct Site {
    cluster: Cluster,
    now: Time,
    running: JobId,
}

const ROOT: Actor = Actor { uid: 0, privileged: true };

impl Site {
    /// The running job has `cpus` and a license, and Alice has `limits`.
    fn new(cpus: u32, limits: &str) -> Self {
        let mut config = config(2, true);
        let load = |_: &str| {
            Ok(format!("Parent - root\nAccount - lab\nParent - lab\nUser - alice:{limits}\n"))
        };
        let accounting = &mut config.settings.accounting;
        accounting.associations = flurm_conf::associations::parse(&load, "f").unwrap().associations;
        (accounting.enforce, accounting.source) =
            (enforce::ASSOCIATIONS | enforce::LIMITS, AssociationSource::File);
        accounting.uids.insert("alice".into(), 1_000);
        config.settings.licenses.push(("tool".into(), 1));
        let mut jobs = Vec::from_iter((0..33).map(|nth| job(nth * 200, cpus, 100)));
        jobs.iter_mut().for_each(|job| job.spec.requests.licenses = Some("tool".into()));
        let mut last = None;
        let replayed = Replay::new(&config, &jobs).run(&mut |step| {
            if let [(_, running)] = *step.started {
                last = Some(Self { cluster: step.cluster.clone(), now: step.now, running });
            }
        });
        replayed.unwrap();
        last.unwrap()
    }

    fn submit(&mut self, cpus: u32, change: impl FnOnce(&mut JobSpec, Time)) -> JobId {
        let mut spec = Box::new(job(0, cpus, 0).spec);
        spec.batch = Some(Arc::new(Batch { script: "#!/bin/sh\n".into(), ..Batch::default() }));
        spec.user_name = Some("alice".into());
        change(&mut spec, self.now);
        let by = Actor { uid: 1_000, privileged: false };
        match self.cluster.apply(&Operation::submit(None, by, spec).at(self.now)).reply {
            Reply::Submitted { job, .. } => job,
            other => panic!("{other:?}"),
        }
    }

    /// Reserves both nodes between two numbers of seconds from now.
    fn reserve(&mut self, name: &str, user: &str, [from, until]: [u64; 2], flags: u64) {
        let reservation = Box::new(Reservation {
            name: name.into(),
            start: self.now + Span::secs(from),
            end: self.now + Span::secs(until),
            flags: flags | IGNORE_JOBS,
            nodes: vec!["n1".into(), "n2".into()],
            users: vec![user.into()],
            ..Reservation::default()
        });
        let command =
            Operation::PutReservation { by: ROOT, create: true, reservation }.at(self.now);
        let reply = self.cluster.apply(&command).reply;
        assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
    }

    /// The likely start and the bound, in seconds from now.
    fn forecast(&self, job: JobId) -> Option<[u64; 2]> {
        let found = likely_start(&self.cluster, self.now, job, None)?;
        Some([found.likely, found.latest].map(|at| at.since(self.now).as_secs()))
    }

    fn likely(&self, job: JobId) -> Option<u64> {
        self.forecast(job).map(|[likely, _]| likely)
    }
}

fn begins_in(seconds: u64) -> impl Fn(&mut JobSpec, Time) {
    move |spec, now| spec.begin = Some(now + Span::secs(seconds))
}

fn depends_on(text: String) -> impl FnOnce(&mut JobSpec, Time) {
    |spec, _| spec.requests.dependency = Some(text)
}

#[test]
fn a_job_starts_before_a_reservation_only_if_its_time_limit_fits() {
    for (from, expected) in [(700, 100), (699, 7_200)] {
        let mut site = Site::new(8, "");
        site.reserve("repairs", "root", [from, 7_200], MAINT);
        let job = site.submit(8, |_, _| {});
        assert_eq!(site.likely(job), Some(expected));
    }
    let mut site = Site::new(8, "");
    site.reserve("course", "alice", [3_000, 7_200], 0);
    let job = site.submit(8, |spec, _| spec.requests.reserve(Some("course")));
    assert_eq!(site.forecast(job), Some([3_000; 2]));
}

#[test]
fn begin_times_and_dependencies_delay_a_job_and_those_behind_it() {
    let mut site = Site::new(4, "");
    let late = site.submit(8, begins_in(1_000));
    let second = site.submit(4, depends_on(format!("afterok:{}", site.running)));
    let third = site.submit(4, depends_on(format!("afterany:{second}")));
    let either = site.submit(4, depends_on(format!("afterok:{late}?afterok:{third}")));
    let delayed = site.submit(1, depends_on(format!("after:{late}+5")));
    let held = site.submit(1, |spec, _| spec.priority = Some(0));
    let unknown = site.submit(1, depends_on(format!("afterok:{held}")));
    let found = [late, second, third, either, delayed, held, unknown].map(|job| site.likely(job));
    assert_eq!(found, [Some(1_000), Some(100), Some(200), Some(300), Some(1_300), None, None]);
    for (begin, expected) in [(50, 200), (150, 100)] {
        let mut site = Site::new(8, "");
        site.submit(8, begins_in(begin));
        let job = site.submit(8, |_, _| {});
        assert_eq!(site.likely(job), Some(expected), "behind a job that begins at {begin}");
    }
}

#[test]
fn limits_and_licenses_make_jobs_take_turns() {
    let cases = [
        ("MaxJobs=1", false, Some(300)),
        ("MaxJobs=2", false, Some(100)),
        ("GrpTRES=cpu=3", false, Some(300)),
        ("", true, Some(300)),
    ];
    for (limits, has_license, expected) in cases {
        let mut site = Site::new(2, limits);
        let licenses = has_license.then(|| String::from("tool"));
        let [.., last] = [(); 3]
            .map(|()| site.submit(2, |spec, _| spec.requests.licenses.clone_from(&licenses)));
        assert_eq!(site.likely(last), expected, "{limits}");
    }
    let mut site = Site::new(2, "GrpTRES=cpu=3");
    let job = site.submit(4, |_, _| {});
    assert_eq!(site.likely(job), None);
}

#[test]
fn no_forecast_lies_before_a_begin_time_or_in_reach_of_a_reservation() {
    let base = Site::new(8, "");
    for seed in 0..200 {
        let mut rng = Rng::from_seed(seed);
        let mut site = Site { cluster: base.cluster.clone(), ..base };
        let (from, is_daily) = (rng.range(1..=20_000), rng.chance(0.5));
        let until = from + rng.range(60..=30_000);
        site.reserve("repairs", "root", [from, until], MAINT | if is_daily { DAILY } else { 0 });
        for _ in 0..rng.range(1..=12) {
            let (minutes, begin) = (rng.range(1..=600), rng.below(200_000) * rng.below(2));
            let job = site.submit(1 << rng.below(4), |spec, now| {
                begins_in(begin)(spec, now);
                spec.time_limit = Some(Limit::Max(minutes as u32));
            });
            let times = site.forecast(job).unwrap();
            let mut days = (0..if is_daily { 30 } else { 1 }).map(|day| day * 86_400);
            let overlaps =
                |day| times.iter().any(|at| *at < until + day && from + day < at + minutes * 60);
            assert!(
                begin <= times[0] && times.is_sorted() && !days.any(overlaps),
                "seed {seed}: {times:?}"
            );
        }
    }
}
