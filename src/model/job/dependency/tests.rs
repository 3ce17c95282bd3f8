//! Tests of dependency parsing and evaluation.

use flurm_base::{JobId, Span};

use super::Dependencies;
use crate::test_support::{ALICE, Fixture, ROOT, spec};
use crate::{
    ArrayRequest, Cluster, Errno, JobBase, JobChanges, JobSpec, Reason, Refusal, Reply, TaskSet,
    job_spec,
};

fn after(text: &str) -> JobSpec {
    let mut spec = spec();
    spec.requests.dependency = Some(text.to_owned());
    spec
}

fn array(mut spec: JobSpec, text: &str) -> JobSpec {
    let tasks = TaskSet::parse(text, 1001).expect("a good list");
    spec.array = Some(Box::new(ArrayRequest { tasks, running_max: None, step: 1 }));
    spec
}

impl Fixture {
    fn submit_dependent(&mut self, text: &str) -> JobId {
        self.try_submit(after(text)).expect("the dependency is accepted")
    }

    fn finishes(&mut self, id: JobId, node: &str, status: u32) {
        self.launches(id, node);
        assert_eq!(self.ends(id, node, status), Reply::Done);
        self.epilog(id, node);
    }

    fn begins(&mut self, id: JobId) {
        self.starts(id, &["n1"]);
    }

    fn depends(&self, id: JobId, text: &str) -> Result<Reply, Refusal> {
        let mut copy = Fixture { cluster: self.cluster.clone(), now: self.now };
        let dependency = Some(text.to_owned());
        match copy.updates(id, ALICE, JobChanges { dependency, ..JobChanges::default() }) {
            Reply::Refused(refusal) => Err(refusal),
            done => Ok(done),
        }
    }

    fn dependency_status(&self, id: JobId) -> (Reason, String) {
        let job = self.job(id);
        (job.reason, job.depends.as_ref().map(ToString::to_string).unwrap_or_default())
    }
}

fn free() -> (Reason, String) {
    (Reason::None, String::new())
}

fn waiting(text: &str) -> (Reason, String) {
    (Reason::Dependency, text.to_owned())
}

fn never(text: &str) -> (Reason, String) {
    (Reason::DependencyNeverSatisfied, text.to_owned())
}

#[test]
fn a_job_waits_for_success_and_for_the_clean_up() {
    let mut fixture = Fixture::new(2);
    let first = fixture.submits();
    let second = fixture.submit_dependent("afterok:1");
    assert_eq!(fixture.dependency_status(second), waiting("afterok:1(unfulfilled)"));
    assert_eq!(fixture.job(second).eligible, None);
    let start = fixture.start_of(second, &["n1"]);
    let Reply::Scheduled { refused, .. } = fixture.schedule(vec![start]) else { panic!("no plan") };
    assert_eq!(refused.len(), 1, "a start is refused while it waits");
    fixture.begins(first);
    fixture.launches(first, "n1");
    fixture.ends(first, "n1", 0);
    assert_eq!(fixture.dependency_status(second), waiting("afterok:1(unfulfilled)"));
    fixture.epilog(first, "n1");
    assert_eq!(fixture.dependency_status(second), free());
    assert_eq!(fixture.job(second).eligible, Some(fixture.now));
    fixture.begins(second);
}

#[test]
fn failure_satisfies_some_and_leaves_others_waiting_for_ever() {
    let mut fixture = Fixture::new(2);
    let first = fixture.submits();
    let texts = ["afterok:1", "afternotok:1", "afterany:1", "afterok:1?afternotok:1"];
    let jobs = texts.map(|text| fixture.submit_dependent(text));
    fixture.begins(first);
    fixture.finishes(first, "n1", 256);
    assert_eq!(fixture.dependency_status(jobs[0]), never("afterok:1(failed)"));
    assert!(jobs[1..].iter().all(|job| fixture.dependency_status(*job) == free()));
}

#[test]
fn kill_on_invalid_dependency_cascades() {
    let mut fixture = Fixture::new(2);
    let first = fixture.submits();
    let kills = job_spec! { kill_on_invalid_dependency: Some(true), ..after("afterok:1") };
    let second = fixture.try_submit(kills.clone()).expect("accepted");
    let mut third = kills;
    third.requests.dependency = Some("afterok:2".to_owned());
    let third = fixture.try_submit(third).expect("accepted");
    fixture.cancels(first, ALICE);
    assert_eq!(fixture.job(second).base, JobBase::Cancelled);
    assert_eq!(fixture.job(third).base, JobBase::Cancelled);
    let mut config = crate::test_support::config(2);
    config.settings.kill_invalid_dependency = true;
    fixture.configure(config);
    assert_eq!(fixture.submit_dependent("afterok:1").0, 4);
    assert_eq!(fixture.job(JobId(4)).base, JobBase::Cancelled);
}

#[test]
fn the_scheduler_wakes_at_the_delay_that_decides_a_list() {
    for (list, secs) in [("after:1+1,after:2+5", 300), ("after:1+1?after:2+5", 60)] {
        let mut fixture = Fixture::new(2);
        for job in [fixture.submits(), fixture.submits()] {
            fixture.begins(job);
        }
        fixture.submit_dependent(list);
        let due = fixture.now + Span::secs(secs);
        fixture.passes(secs - 1);
        assert_eq!(fixture.cluster.begin_next(fixture.now), Some(due), "{list}");
    }
}

#[test]
fn after_waits_for_the_start_and_so_many_minutes() {
    let mut fixture = Fixture::new(2);
    let first = fixture.submits();
    let (at_once, later) =
        (fixture.submit_dependent("after:1"), fixture.submit_dependent("after:1+5"));
    fixture.begins(first);
    assert_eq!(fixture.dependency_status(at_once), free());
    assert_eq!(fixture.dependency_status(later), waiting("after:1+5(unfulfilled)"));
    let due = fixture.now + Span::secs(300);
    assert_eq!(fixture.cluster.begin_next(fixture.now), Some(due));
    fixture.passes(299);
    assert!(fixture.job(later).dependency_reason(fixture.now).is_some());
    fixture.passes(1);
    assert_eq!(fixture.job(later).dependency_reason(fixture.now), None);
    fixture.begins(later);
}

#[test]
fn a_singleton_waits_for_earlier_jobs_of_its_name_and_user() {
    let mut fixture = Fixture::new(2);
    let first = fixture.submits();
    let second = fixture.submit_dependent("singleton");
    let third = fixture.submit_dependent("singleton");
    let other = fixture.submit_with(None, ROOT, JobSpec { uid: 0, ..after("singleton") }).unwrap();
    assert_eq!(fixture.dependency_status(other), free(), "another user's jobs do not count");
    fixture.begins(first);
    assert_eq!(fixture.dependency_status(second), waiting("singleton(unfulfilled)"));
    fixture.finishes(first, "n1", 256);
    assert_eq!(
        (fixture.dependency_status(second), fixture.dependency_status(third).0),
        (free(), Reason::Dependency)
    );
    fixture.cancels(second, ALICE);
    assert_eq!(fixture.dependency_status(third), free());
}

#[test]
fn array_dependency_remembers_purged_failures() {
    let mut fixture = Fixture::new(2);
    let id = fixture.try_submit(array(spec(), "1-2")).expect("accepted");
    let (all, one) =
        (fixture.submit_dependent("afterok:1"), fixture.submit_dependent("afterok:1_2"));
    assert_eq!(fixture.dependency_status(all), waiting("afterok:1_*(unfulfilled)"));
    fixture.begins(id);
    fixture.finishes(JobId(4), "n1", 256);
    fixture.passes(301);
    fixture.apply(&crate::Operation::Purge.at(fixture.now));
    assert!(fixture.cluster.job(JobId(4)).is_none(), "the failed task is purged");
    let (later, on_failure) =
        (fixture.submit_dependent("afterok:1"), fixture.submit_dependent("afternotok:1"));
    fixture.begins(id);
    fixture.finishes(id, "n1", 0);
    assert_eq!(fixture.dependency_status(later), never("afterok:1_*(failed)"));
    assert_eq!(fixture.dependency_status(on_failure), free());
    assert_eq!(fixture.dependency_status(all), never("afterok:1_*(failed)"));
    assert_eq!(fixture.dependency_status(one), free());
}

#[test]
fn corresponding_tasks_follow_one_by_one() {
    // From version 22, the first ten dependent tasks have their records from the start, as in Slurm.
    for (version, expected, [one, two], [after_one, after_two]) in [
        (21, ["1_[3]", "2_[3]", "1_1", "1_2", "2_1", "2_2"], [3, 4], [5, 6]),
        (crate::FORMAT_VERSION, ["1_[3]", "2_3", "2_1", "2_2", "1_1", "1_2"], [5, 6], [3, 4]),
    ] {
        let mut fixture = Fixture::at(version, 2);
        let first = fixture.try_submit(array(spec(), "1-3")).expect("accepted");
        let second = fixture.try_submit(array(after("aftercorr:1"), "1-3")).expect("accepted");
        assert_eq!(fixture.dependency_status(second), waiting("aftercorr:1_*(unfulfilled)"));
        fixture.begins(first);
        fixture.begins(first);
        fixture.finishes(JobId(one), "n1", 0);
        fixture.finishes(JobId(two), "n1", 256);
        let names: Vec<String> = fixture.cluster.jobs().map(crate::Job::name_in_words).collect();
        assert_eq!(names, expected);
        assert_eq!(fixture.dependency_status(JobId(after_one)), free());
        assert_eq!(fixture.dependency_status(JobId(after_two)), never("aftercorr:1_*(failed)"));
        assert_eq!(fixture.dependency_status(second).0, Reason::Dependency);
    }
}

#[test]
fn aftercorr_on_a_plain_job_splits_the_array() {
    for (version, expected) in
        [(26, &["1", "2_[1-3]"][..]), (crate::FORMAT_VERSION, &["1", "2_3", "2_1", "2_2"][..])]
    {
        let mut fixture = Fixture::at(version, 2);
        fixture.submits();
        let last = fixture.try_submit(array(after("aftercorr:1"), "1-3")).expect("accepted");
        let names: Vec<String> = fixture.cluster.jobs().map(crate::Job::name_in_words).collect();
        assert_eq!(names, expected);
        assert_eq!(fixture.job(last).reason, Reason::Dependency);
    }
}

#[test]
fn a_dependency_that_fails_in_the_second_of_the_begin_time_keeps_it() {
    for (version, seconds, is_kept) in
        [(26, 180, false), (crate::FORMAT_VERSION, 180, true), (crate::FORMAT_VERSION, 181, false)]
    {
        let mut fixture = Fixture::at(version, 2);
        let (target, begin) = (fixture.submits(), fixture.now + Span::secs(180));
        let mut deferred = after("afterok:1");
        deferred.begin = Some(begin);
        let id = fixture.try_submit(deferred).expect("accepted");
        fixture.passes(seconds);
        fixture.cancels(target, ALICE);
        assert_eq!(fixture.job(id).reason, Reason::DependencyNeverSatisfied);
        assert_eq!(fixture.job(id).eligible, is_kept.then_some(begin), "{version} {seconds}");
    }
}

#[test]
fn a_held_job_keeps_its_begin_time_when_its_dependency_is_met() {
    let mut fixture = Fixture::at(crate::FORMAT_VERSION, 2);
    let (target, begin) = (fixture.submits(), fixture.now + Span::secs(180));
    let mut deferred = after("afterany:1");
    deferred.begin = Some(begin);
    let id = fixture.try_submit(deferred).expect("accepted");
    assert_eq!(fixture.holds(id, ALICE), Reply::Done);
    fixture.passes(240);
    fixture.cancels(target, ALICE);
    assert_eq!(fixture.job(id).eligible, Some(begin));
}

#[test]
fn dependencies_are_updated_and_cycles_are_refused() {
    let mut fixture = Fixture::new(2);
    fixture.submits();
    let (second, third) =
        (fixture.submit_dependent("afterany:1"), fixture.submit_dependent("afterany:2"));
    assert_eq!(
        fixture.depends(second, "afterok:3").unwrap_err().errno,
        Errno::ESLURM_CIRCULAR_DEPENDENCY
    );
    assert_eq!(fixture.depends(second, "afterok:2").unwrap_err().errno, Errno::ESLURM_DEPENDENCY);
    assert_eq!(fixture.depends(second, "nonsense").unwrap_err().errno, Errno::ESLURM_DEPENDENCY);
    let clear = JobChanges { dependency: Some(String::new()), ..JobChanges::default() };
    assert_eq!(fixture.updates(third, ALICE, clear), Reply::Done);
    assert_eq!(fixture.dependency_status(third), free());
    let again = JobChanges { dependency: Some("afterok:1".into()), ..JobChanges::default() };
    assert_eq!(fixture.updates(third, ALICE, again), Reply::Done);
    assert_eq!(fixture.dependency_status(third), waiting("afterok:1(unfulfilled)"));
    assert_eq!(fixture.job(third).eligible, None);
}

#[test]
fn dependency_on_an_unknown_job_is_satisfied() {
    let mut fixture = Fixture::new(2);
    let job = fixture.submit_dependent("afterok:4711");
    assert_eq!(fixture.dependency_status(job), free());
}

#[test]
fn the_outcome_of_an_unknown_job_is_refused_from_23_02_on() {
    let mut fixture = Fixture::at(18, 2);
    let accepts = |fixture: &mut Fixture, client_release, text| {
        fixture.try_submit(job_spec! { client_release, ..after(text) }).is_ok()
    };
    assert!(accepts(&mut fixture, 39 << 8, "afterok:4711"), "the rule of cluster version 18");
    for version in [19, crate::FORMAT_VERSION] {
        fixture.finalize(version);
        let texts = ["afterok:4711", "afternotok:1:4711", "afterany:4711", "afterok:1"];
        assert_eq!(
            texts.map(|text| accepts(&mut fixture, 39 << 8, text)),
            [false, false, true, true]
        );
        assert!(accepts(&mut fixture, 38 << 8, "afterok:4711"));
    }
}

#[test]
fn dependencies_survive_a_snapshot() {
    let mut fixture = Fixture::new(2);
    let first = fixture.submits();
    let second = fixture.submit_dependent("after:1+5,afterok:1,singleton");
    fixture.begins(first);
    let restored = Cluster::restore(&fixture.cluster.snapshot()).expect("it is readable");
    assert!(restored == fixture.cluster);
    fixture.cluster = restored;
    fixture.finishes(first, "n1", 0);
    assert_eq!(fixture.dependency_status(second), waiting("after:1+5(unfulfilled)"));
}

fn shown(text: &str) -> String {
    match Dependencies::parse(text, 1001) {
        Ok(Some(parsed)) => parsed.to_string(),
        Ok(None) => String::from("nothing"),
        Err(refusal) => refusal.errno.to_string(),
    }
}

#[test]
fn every_form_is_read_and_shown_as_slurm_shows_it() {
    assert_eq!(shown("afterok:7"), "afterok:7(unfulfilled)");
    assert_eq!(shown("AfterAny:7:8"), "afterany:7(unfulfilled),afterany:8(unfulfilled)");
    assert_eq!(shown("after:7+5"), "after:7+5(unfulfilled)");
    assert_eq!(shown("7"), "afterany:7(unfulfilled)");
    assert_eq!(shown("aftercorr:7_*"), "aftercorr:7_*(unfulfilled)");
    assert_eq!(
        shown("afternotok:7_[1-2]?singleton"),
        "afternotok:7_1(unfulfilled)?afternotok:7_2(unfulfilled)?singleton(unfulfilled)"
    );
    assert_eq!(
        shown("afterok:7(failed),afterok:7_3(unfulfilled)"),
        "afterok:7(failed),afterok:7_3(unfulfilled)"
    );
    assert_eq!(shown("afterburstbuffer:7,afterburstbuffer:7"), "afterburstbuffer:7(unfulfilled)");
    assert_eq!((shown(""), shown("0")), ("nothing".into(), "nothing".into()));
}

#[test]
fn nonsense_is_refused() {
    for bad in [
        "x",
        "afterok",
        "afterok:",
        "afterok:0",
        "afterok:x",
        "after:7+0",
        "after:7+",
        "afterok:7,",
        ",afterok:7",
        "afterok:7_",
        "afterok:7_x",
        "singleton:7",
        "afterok:7(x",
        "afterwards:7",
        "afterok:4294967296",
    ] {
        assert_eq!(shown(bad), "ESLURM_DEPENDENCY", "{bad}");
    }
    assert_eq!(shown("expand:7"), "ESLURM_NOT_SUPPORTED");
}

#[test]
fn cycle_check_handles_a_wide_pipeline_up_to_the_depth_limit() {
    let mut fixture = Fixture::new(1);
    let (first, unrelated) = (fixture.submits(), fixture.submits());
    let mut stage = format!("afterok:{first}");
    // The last stage has 10^11 paths to the first job.
    for depth in 1..=11 {
        let ids: Vec<String> =
            (0..10).map(|_| fixture.submit_dependent(&stage).to_string()).collect();
        stage = format!("afterok:{}", ids.join(":"));
        assert_eq!(fixture.depends(unrelated, &stage), Ok(Reply::Done));
        let refusal = fixture.depends(first, &stage).err().map(|refusal| refusal.errno);
        assert_eq!(
            refusal,
            (depth <= 10).then_some(Errno::ESLURM_CIRCULAR_DEPENDENCY),
            "depth {depth}"
        );
    }
}

#[test]
fn many_task_ranges_are_refused_without_expanding_them_all() {
    let ranges: String = (1..10_000).map(|job| format!(":{job}_[0-998]")).collect();
    let parse = || Dependencies::parse(&format!("afterok{ranges}"), 1001);
    let (parsed, _) = flurm_base::work::limit(10_000, parse);
    assert_eq!(parsed.map_err(|refusal| refusal.errno), Err(Errno::ESLURM_DEPENDENCY));
}

#[test]
fn cancelling_many_tasks_does_not_evaluate_each_dependent_for_each_task() {
    let mut fixture = Fixture::new(1);
    let id = fixture.try_submit(array(spec(), "0-60")).expect("an array");
    let waiting: Vec<JobId> =
        (0..60).map(|_| fixture.submit_dependent(&format!("afterany:{id}"))).collect();
    let of_tasks = |fixture: &Fixture, tasks: &str, act| {
        let tasks = TaskSet::parse(tasks, 1001).ok();
        crate::Operation::OfTasks { by: ALICE, array: id, tasks, act }.at(fixture.now)
    };
    let kill = || crate::TaskAct::Kill { signal: 9, flags: 0 };
    fixture.apply(&of_tasks(&fixture, "0-59", crate::TaskAct::Update(Box::default())));
    let cancel = of_tasks(&fixture, "0-59", kill());
    flurm_base::work::limit(60 * 60 * 5, || fixture.cluster.apply(&cancel));
    assert!(waiting.iter().all(|job| fixture.job(*job).reason == Reason::Dependency));
    fixture.apply(&of_tasks(&fixture, "60", kill()));
    assert!(waiting.iter().all(|job| fixture.job(*job).depends.is_none()));
}

/// A chain of 60 jobs that are cancelled in turn, and 60 jobs that each wait for all of them.
fn cascade(work_max: Option<u64>) -> (Fixture, JobId, Vec<JobId>) {
    let (mut fixture, mut config) = (Fixture::new(1), crate::test_support::config(1));
    config.settings.kill_invalid_dependency = true;
    config.settings.dependency_work_max = work_max;
    fixture.configure(config);
    let mut chain = vec![fixture.submits()];
    for at in 0..60 {
        chain.push(fixture.submit_dependent(&format!("afterok:{}", chain[at])));
    }
    let all: String = chain.iter().map(|id| format!(":{id}")).collect();
    let waiting = (0..60).map(|_| fixture.submit_dependent(&format!("afterany{all}"))).collect();
    (fixture, chain[0], waiting)
}

#[test]
fn a_cascade_is_spread_over_commands_and_has_the_same_outcome() {
    let outcome = |fixture: &Fixture| -> Vec<_> {
        fixture.cluster.jobs().map(|it| (it.base, it.reason)).collect()
    };
    let (mut at_once, first, _) = cascade(None);
    let (_, work) = flurm_base::work::limit(u64::MAX, || at_once.cancels(first, ALICE));
    assert!(work > 100_000, "{work}");

    let (mut fixture, first, waiting) = cascade(Some(1_000));
    flurm_base::work::limit(3_000, || fixture.cancels(first, ALICE));
    fixture.cluster = Cluster::restore(&fixture.cluster.snapshot()).expect("readable");
    while fixture.cluster.has_deferred_dependencies() {
        let next = crate::Operation::EvaluateDependencies.at(fixture.now);
        flurm_base::work::limit(6_000, || fixture.cluster.apply(&next));
    }
    assert_eq!(outcome(&fixture), outcome(&at_once));
    assert!(waiting.iter().all(|id| fixture.job(*id).depends.is_none()));
}

#[test]
fn a_job_is_not_purged_before_its_deferred_dependents_have_seen_it() {
    let (mut fixture, first, _) = cascade(Some(0));
    fixture.cancels(first, ALICE);
    fixture.passes(86_400);
    fixture.apply(&crate::Operation::Purge.at(fixture.now));
    assert!(fixture.cluster.job(first).is_some());
    fixture.apply(&crate::Operation::EvaluateDependencies.at(fixture.now));
    assert_eq!(fixture.job(JobId(first.0 + 1)).base, JobBase::Cancelled);
}
