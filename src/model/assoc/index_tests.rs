//! The indexes for submit and accrue limits against scans of all jobs, and their cost.

use std::collections::BTreeMap;

use flurm_base::{JobId, Rng, Span, Time, work};

use super::accrual::Change;
use crate::test_support::{Fixture, ROOT, config, spec};
use crate::{
    Accounting, Actor, ArrayRequest, AssociationSource, Cluster, Command, Config, Errno, Job,
    JobBase, JobChanges, JobSpec, Limit, Operation, Reason, Reply, TaskSet, enforce, job_spec,
};

const ALICE: u32 = 1000;
const BOB: u32 = 1001;

/// Limits of the QOS `q`, the account `top`, its child `a`, and Alice's association with `a`.
type SiteLimits = [String; 4];

/// Both users are in `a` below `top`, and in `b` beside it. The partition `short` has the QOS `q`.
fn site_config([of_q, of_top, of_a, of_alice]: &SiteLimits) -> Config {
    let text = format!(
        "QOS - q:{of_q}\nQOS - r\nAccount - top:QOS=q,r:{of_top}\nAccount - b:QOS=q,r\n\
         Parent - top\nAccount - a:{of_a}\nParent - a\nUser - alice:{of_alice}\nUser - bob\n\
         Parent - b\nUser - alice\nUser - bob"
    );
    let parsed = flurm_conf::associations::parse(&|_: &str| Ok(text.clone()), "f");
    let mut config = config(2);
    config.partitions[1].qos = Some("q".into());
    config.settings.accounting = Accounting {
        enforce: enforce::ASSOCIATIONS | enforce::LIMITS,
        source: AssociationSource::File,
        associations: parsed.expect("the file is valid").associations,
        uids: BTreeMap::from([("alice".into(), ALICE), ("bob".into(), BOB)]),
        ..Accounting::default()
    };
    config
}

fn site(limits: &SiteLimits) -> Fixture {
    let mut fixture = Fixture::new(2);
    fixture.configure(site_config(limits));
    fixture
}

fn only(owner: usize, limit: &str) -> SiteLimits {
    std::array::from_fn(|at| if at == owner { limit.to_owned() } else { String::new() })
}

fn job(uid: u32, account: &str, qos: &str) -> JobSpec {
    let (account, qos) = (Some(account.to_owned()), Some(qos.to_owned()));
    job_spec! { uid, account, qos, time_limit: Some(Limit::Max(5)), ..spec() }
}

fn submission(fixture: &Fixture, spec: JobSpec) -> Command {
    let by = Actor { uid: spec.uid, privileged: false };
    Operation::submit(None, by, Box::new(spec)).at(fixture.now)
}

fn pick<T: Clone>(rng: &mut Rng, items: &[T]) -> T {
    rng.pick(items).expect("the list is not empty").clone()
}

/// A job and its number of tasks.
fn draw_job(rng: &mut Rng, now: Time) -> (JobSpec, u64) {
    let mut spec = job(pick(rng, &[ALICE, BOB]), pick(rng, &["a", "b"]), pick(rng, &["q", "r"]));
    let partitions: &[&str] = pick(rng, &[&["main"][..], &["short"], &["main", "short"]]);
    spec.partitions = partitions.iter().map(|name| (*name).into()).collect();
    spec.begin = rng.chance(0.15).then(|| now + Span::secs(30));
    spec.requests.dependency = rng.chance(0.15).then(|| format!("after:{}+1", rng.range(1..=4)));
    let count = pick(rng, &[1, 1, 1, 2, 4]);
    let tasks = TaskSet::parse(&format!("1-{count}"), 10).expect("it is a range");
    spec.array = (count > 1).then(|| Box::new(ArrayRequest { tasks, running_max: None, step: 1 }));
    (spec, count)
}

/// Applies a command other than a submission. It may be refused.
fn draw_change(rng: &mut Rng, fixture: &mut Fixture) {
    let ids: Vec<JobId> = fixture.cluster.jobs().map(|job| job.id).collect();
    let Some(id) = rng.pick(&ids).copied() else { return };
    let node = pick(rng, &["n1", "n2"]);
    match rng.below(12) {
        0 | 1 => _ = fixture.schedule(vec![fixture.start_of(id, &[node])]),
        2 => _ = fixture.cancels(id, ROOT),
        3 => _ = fixture.requeues(id),
        4 => _ = fixture.epilog(id, node),
        5 => _ = fixture.holds(id, ROOT),
        6 => _ = fixture.releases(id, ROOT),
        7 => {
            let changes = JobChanges {
                account: rng.chance(0.5).then(|| pick(rng, &["a", "b"]).into()),
                qos: rng.chance(0.5).then(|| pick(rng, &["q", "r"]).into()),
                partitions: rng.chance(0.5).then(|| vec![pick(rng, &["main", "short"]).into()]),
                ..JobChanges::default()
            };
            fixture.updates(id, ROOT, changes);
        }
        8 => fixture.cluster = Cluster::restore(&fixture.cluster.snapshot()).expect("readable"),
        _ => {
            let reason = pick(rng, &[Reason::Priority, Reason::Resources]);
            let reasons = ids.iter().filter(|_| rng.chance(0.7)).map(|id| (*id, reason)).collect();
            fixture.apply(&Operation::schedule(Vec::new(), reasons).at(fixture.now));
        }
    }
}

/// The user of a job or submission, and whether it counts in account `a` and QOS `q`.
struct Member {
    uid: u32,
    in_a: bool,
    in_q: bool,
}

impl Member {
    fn of(spec: &JobSpec, partitions: &[crate::PartitionName]) -> Self {
        let in_short = partitions.iter().any(|name| name.as_str() == "short");
        let in_q = in_short || spec.qos.as_deref() == Some("q");
        Self { uid: spec.uid, in_a: spec.account.as_deref() == Some("a"), in_q }
    }

    fn of_job(job: &Job) -> Self {
        match job.base {
            JobBase::Pending => Self::of(&job.spec, &job.partitions),
            _ => Self::of(&job.spec, std::slice::from_ref(&job.partition)),
        }
    }
}

/// Whether a job counts against the limit that applies to a submission (sacctmgr(1)).
type Counts = fn(&Member, &Member) -> bool;

const SUBMIT_LIMITS: [(usize, &str, Counts); 7] = [
    (0, "GrpSubmitJobs", |new, job| new.in_q && job.in_q),
    (0, "MaxSubmitJobsPerAccount", |new, job| new.in_q && job.in_q && new.in_a == job.in_a),
    (0, "MaxSubmitJobsPerUser", |new, job| new.in_q && job.in_q && new.uid == job.uid),
    (1, "GrpSubmitJobs", |new, job| new.in_a && job.in_a),
    (1, "MaxSubmitJobs", |new, job| new.in_a && job.in_a && new.uid == job.uid),
    (2, "GrpSubmitJobs", |new, job| new.in_a && job.in_a),
    (3, "GrpSubmitJobs", |new, job| [new, job].iter().all(|it| it.in_a && it.uid == ALICE)),
];

#[test]
fn a_submission_is_refused_exactly_when_a_count_of_all_jobs_exceeds_the_limit() {
    for (nth, (owner, name, counts)) in SUBMIT_LIMITS.into_iter().enumerate() {
        let mut refusals = 0;
        for seed in 0..3 {
            let mut rng = Rng::from_seed(seed).child_at("limit", nth as u64);
            let (mut fixture, mut limit) = (site(&SiteLimits::default()), None);
            for step in 0..80 {
                if step % 16 == 4 {
                    limit = rng.chance(0.8).then(|| rng.range(2..=14));
                    let text = limit.map_or(String::new(), |most| format!("{name}={most}"));
                    fixture.configure(site_config(&only(owner, &text)));
                }
                draw_change(&mut rng, &mut fixture);
                let (spec, tasks) = draw_job(&mut rng, fixture.now);
                let new = Member::of(&spec, &spec.partitions);
                let jobs = fixture.cluster.jobs().filter(|job| !job.base.is_terminal());
                let counted = jobs.filter(|job| counts(&new, &Member::of_job(job)));
                let queued: u64 = counted.map(|job| u64::from(job.tasks_waiting().max(1))).sum();
                let exceeds = counts(&new, &new) && limit.is_some_and(|most| queued + tasks > most);
                let errno = match fixture.apply(&submission(&fixture, spec)).reply {
                    Reply::Refused(refusal) => Some(refusal.errno),
                    _ => None,
                };
                let expected = exceeds.then_some(Errno::ESLURM_ACCOUNTING_POLICY);
                assert_eq!(errno, expected, "{name} of {owner}, seed {seed}, step {step}");
                refusals += u32::from(exceeds);
            }
        }
        assert!(refusals > 10, "{name} of {owner} refused only {refusals} submissions");
    }
}

fn draw_accrue_limits(rng: &mut Rng) -> SiteLimits {
    let of_association = ["GrpJobsAccrue", "MaxJobsAccrue"];
    let of_qos = ["GrpJobsAccrue", "MaxJobsAccruePerUser", "MaxJobsAccruePerAccount"];
    [&of_qos[..], &of_association, &of_association, &of_association].map(|names| {
        let mut draw = |name| rng.chance(0.25).then(|| format!("{name}={}", rng.range(0..=6)));
        names.iter().filter_map(&mut draw).collect::<Vec<_>>().join(":")
    })
}

#[test]
fn the_accrual_plan_equals_that_from_a_scan_of_the_queue() {
    let (mut gains, mut losses, mut splits) = (0, 0, 0);
    for seed in 0..40 {
        let mut rng = Rng::from_seed(seed);
        let mut fixture = site(&draw_accrue_limits(&mut rng));
        for step in 0..80 {
            fixture.passes(rng.below(20));
            match rng.below(20) {
                0 => _ = fixture.configure(site_config(&draw_accrue_limits(&mut rng))),
                1..8 => _ = fixture.apply(&submission(&fixture, draw_job(&mut rng, fixture.now).0)),
                _ => draw_change(&mut rng, &mut fixture),
            }
            if !fixture.cluster.limits_accrual() {
                continue;
            }
            // The earlier time is that of a leader whose clock is behind.
            for offset_s in [0, 100, -100] {
                let now = Time::from_micros(fixture.now.micros() + offset_s * 1_000_000);
                let plan = fixture.cluster.accrual_plan(now);
                assert_eq!(plan, fixture.cluster.plan_from_queue(now), "seed {seed}, step {step}");
                for (_, change) in plan {
                    match change {
                        Change::Since(crate::sentinels::NOT_ACCRUING) => losses += 1,
                        Change::Since(_) => gains += 1,
                        Change::Split(_) => splits += 1,
                    }
                }
            }
        }
    }
    assert!(gains > 50 && losses > 50 && splits > 50, "{gains} {losses} {splits}");
}

/// Queues `count` jobs in each of four classes, and lets a pass give them a reason.
fn queue(limits: &SiteLimits, count: u32) -> Fixture {
    let mut fixture = site(limits);
    for _ in 0..count {
        for (uid, account) in [(ALICE, "a"), (ALICE, "b"), (BOB, "a"), (BOB, "b")] {
            let command = submission(&fixture, job(uid, account, "q"));
            assert!(matches!(fixture.cluster.apply(&command).reply, Reply::Submitted { .. }));
        }
    }
    fixture.passes(1);
    let reasons = fixture.cluster.jobs().map(|job| (job.id, Reason::Priority)).collect();
    fixture.apply(&Operation::schedule(Vec::new(), reasons).at(fixture.now));
    fixture
}

fn work_of(fixture: &mut Fixture, command: &Command) -> (Reply, u64) {
    work::limit(u64::MAX, || fixture.cluster.apply(command).reply)
}

#[test]
fn the_work_of_a_submission_under_a_limit_does_not_grow_with_the_queue() {
    for (owner, name, _) in SUBMIT_LIMITS {
        let work = [10, 200].map(|count| {
            let mut fixture = queue(&SiteLimits::default(), count);
            fixture.configure(site_config(&only(owner, &format!("{name}={count}"))));
            let command = submission(&fixture, job(ALICE, "a", "q"));
            let (reply, work) = work_of(&mut fixture, &command);
            assert!(matches!(reply, Reply::Refused(_)), "{name} of {owner}");
            work
        });
        assert_eq!(work[0], work[1], "{name} of {owner}");
    }
}

#[test]
fn the_work_of_a_start_under_an_accrue_limit_does_not_grow_with_the_queue() {
    for (owner, limit) in [(0, "GrpJobsAccrue=5"), (1, "MaxJobsAccrue=3"), (2, "GrpJobsAccrue=5")] {
        let work = [10, 200].map(|count| {
            let mut fixture = queue(&only(owner, limit), count);
            let accruing = |fixture: &Fixture| {
                fixture.cluster.pending().filter(|job| job.accrues_since().is_some()).count()
            };
            let (before, starts) = (accruing(&fixture), vec![fixture.start_of(JobId(1), &["n1"])]);
            let command = Operation::schedule(starts, Vec::new()).at(fixture.now);
            let (_, work) = work_of(&mut fixture, &command);
            assert_eq!(fixture.job(JobId(1)).base, JobBase::Running);
            assert_eq!(accruing(&fixture), before, "a waiting job takes the free place");
            work
        });
        assert_eq!(work[0], work[1], "{limit}");
    }
}
