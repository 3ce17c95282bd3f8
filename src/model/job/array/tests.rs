//! Tests of job arrays: IDs, records, limits and actions on subsets.

use flurm_base::JobId;

use crate::test_support::{ALICE, Fixture, spec};
use crate::{
    ArrayRequest, Errno, JobBase, JobChanges, JobSpec, Operation, PriorityChange, Reason, Reply,
    StartRefusal, TaskAct, TaskSet, job_spec,
};

fn tasks(text: &str) -> TaskSet {
    TaskSet::parse(text, 1001).expect("a good list")
}

fn array(text: &str, running_max: Option<u32>) -> JobSpec {
    let array = Some(ArrayRequest { tasks: tasks(text), running_max, step: 1 });
    job_spec! { array: array.map(Box::new), ..spec() }
}

impl Fixture {
    fn submits_array(&mut self, text: &str, running_max: Option<u32>) -> JobId {
        self.try_submit(array(text, running_max)).expect("the array is accepted")
    }

    fn act_on_tasks(&mut self, array: JobId, which: Option<&str>, act: TaskAct) -> Vec<String> {
        let (at, which) = (self.now, which.map(tasks));
        let command = Operation::OfTasks { by: ALICE, array, tasks: which, act }.at(at);
        let Reply::Tasks { outcomes, .. } = self.apply(&command).reply else { panic!("no tasks") };
        let text = |outcome: &crate::TaskOutcome| match &outcome.refusal {
            None => outcome.tasks.to_string(),
            Some(refusal) => format!("{}: {}", outcome.tasks, refusal.errno),
        };
        outcomes.iter().map(text).collect()
    }

    fn names(&self) -> Vec<String> {
        let text = |job: &crate::Job| format!("{} {} {:?}", job.id, job.name_in_words(), job.base);
        self.cluster.jobs().map(text).collect()
    }

    /// Starts the next task of an array on a node.
    fn starts_one(&mut self, array: JobId, node: &str) -> Result<JobId, StartRefusal> {
        let start = self.start_of(array, &[node]);
        match self.schedule(vec![start]) {
            Reply::Scheduled { started, refused } => match started.first() {
                Some(_) => {
                    let of = |job: &&crate::Job| job.start.is_some();
                    Ok(self.cluster.jobs().filter(of).map(|job| job.id).max().expect("one"))
                }
                None => Err(refused[0].1),
            },
            other => panic!("{other:?}"),
        }
    }
}

fn kill() -> TaskAct {
    TaskAct::Kill { signal: 9, flags: 0 }
}

fn hold() -> TaskAct {
    let priority = Some(PriorityChange::Hold { as_user: false });
    TaskAct::Update(Box::new(JobChanges { priority, ..JobChanges::default() }))
}

#[test]
fn tasks_get_job_ids_at_start_and_the_last_keeps_the_array_id() {
    let mut fixture = Fixture::new(2);
    let id = fixture.submits_array("1-5:2", None);
    let after = fixture.submits();
    assert_eq!(fixture.names(), ["1 1_[1-5:2] Pending", "2 2 Pending"]);
    fixture.starts(id, &["n1"]);
    fixture.starts(id, &["n1"]);
    let between = fixture.submits();
    fixture.starts(id, &["n2"]);
    assert_eq!((after, between), (JobId(2), JobId(5)));
    let names = ["1 1_5 Running", "2 2 Pending", "3 1_1 Running", "4 1_3 Running", "5 5 Pending"];
    assert_eq!(fixture.names(), names);
    let attempts: std::collections::BTreeSet<_> =
        fixture.cluster.jobs().map(|job| job.attempt).collect();
    assert_eq!(attempts.len(), 5, "every task has an attempt of its own");
    let start = fixture.start_of(id, &["n1"]);
    let refused = vec![(id, StartRefusal::NotPending)];
    assert_eq!(fixture.schedule(vec![start]), Reply::Scheduled { started: Vec::new(), refused });
}

#[test]
fn one_command_starts_several_tasks_of_an_array() {
    let mut fixture = Fixture::new(2);
    let id = fixture.submits_array("0-9", None);
    let start = fixture.start_of(id, &["n1"]);
    let Reply::Scheduled { started, .. } = fixture.schedule(vec![start.clone(), start]) else {
        panic!("no plan")
    };
    assert_eq!(started.len(), 2);
    assert_eq!(fixture.names(), ["1 1_[2-9] Pending", "2 1_0 Running", "3 1_1 Running"]);
}

#[test]
fn throttle_limits_running_tasks() {
    let mut fixture = Fixture::new(2);
    let id = fixture.submits_array("1-9", Some(2));
    let first = fixture.starts_one(id, "n1").expect("it starts");
    fixture.starts_one(id, "n1").expect("it starts");
    assert_eq!(fixture.starts_one(id, "n1"), Err(StartRefusal::NotPending));
    assert_eq!(fixture.cluster.startable_tasks(fixture.job(id)), 0);
    fixture.launches(first, "n1");
    fixture.ends(first, "n1", 0);
    assert_eq!(fixture.cluster.startable_tasks(fixture.job(id)), 1);
    let more = JobChanges { array_running_max: Some(0), ..JobChanges::default() };
    fixture.act_on_tasks(id, None, TaskAct::Update(Box::new(more)));
    assert_eq!(fixture.cluster.startable_tasks(fixture.job(id)), 7);
}

#[test]
fn a_task_is_held_alone_and_others_are_not() {
    let mut fixture = Fixture::new(2);
    let id = fixture.submits_array("1-7", None);
    assert_eq!(fixture.act_on_tasks(id, Some("2,5"), hold()), ["2", "5"]);
    assert_eq!(fixture.names(), ["1 1_[1,3-4,6-7] Pending", "2 1_2 Pending", "3 1_5 Pending"]);
    assert_eq!(
        (fixture.job(JobId(2)).reason, fixture.job(id).reason),
        (Reason::HeldUser, Reason::None)
    );
    assert_eq!(
        fixture.act_on_tasks(id, Some("1,3-4,6-7,9"), hold()),
        ["1,3-4,6-7", "9: ESLURM_INVALID_JOB_ID"]
    );
    assert_eq!(fixture.job(id).reason, Reason::HeldUser);
    let release = Some(PriorityChange::Release);
    let release = JobChanges { priority: release, ..JobChanges::default() };
    fixture.act_on_tasks(id, None, TaskAct::Update(Box::new(release)));
    assert!(fixture.cluster.jobs().all(|job| job.priority > 0), "the whole array is released");
}

#[test]
fn cancel_drops_pending_tasks_and_terminates_running_ones() {
    let mut fixture = Fixture::new(2);
    let id = fixture.submits_array("1-7", None);
    fixture.starts(id, &["n1"]);
    assert_eq!(fixture.act_on_tasks(id, Some("1-3"), kill()), ["2-3", "1"]);
    assert_eq!(fixture.state(JobId(2)), "Cancelled+COMPLETING");
    assert_eq!(fixture.job(id).name_in_words(), "1_[4-7]");
    let usr1 = TaskAct::Kill { signal: 10, flags: 0 };
    assert_eq!(fixture.act_on_tasks(id, Some("5"), usr1), ["5: ESLURM_TRANSITION_STATE_NO_UPDATE"]);
    assert_eq!(fixture.act_on_tasks(id, None, kill()), ["4-7", "1: ESLURM_ALREADY_DONE"]);
    assert_eq!(fixture.job(id).base, JobBase::Cancelled);
    assert_eq!(fixture.job(id).name_in_words(), "1_[4-7]");
    let (at, array) = (fixture.now, JobId(99));
    let command = Operation::OfTasks { by: ALICE, array, tasks: None, act: kill() }.at(at);
    assert_eq!(fixture.apply(&command).reply, Reply::Refused(Errno::ESLURM_INVALID_JOB_ID.into()));
}

#[test]
fn arrays_over_the_configured_limits_are_refused() {
    let mut fixture = Fixture::new(2);
    let errno =
        |fixture: &mut Fixture, spec| fixture.try_submit(spec).map_err(|refusal| refusal.errno);
    let mut config = crate::test_support::config(2);
    config.settings.array_size_max = Some(10);
    config.settings.job_count_max = 8;
    fixture.configure(config.clone());
    assert_eq!(errno(&mut fixture, array("10", None)), Err(Errno::ESLURM_INVALID_ARRAY));
    assert_eq!(errno(&mut fixture, array("1-9", None)), Err(Errno::ESLURM_MAX_JOB_COUNT));
    let interactive = JobSpec { batch: None, ..array("1-2", None) };
    assert_eq!(errno(&mut fixture, interactive), Err(Errno::ESLURM_INVALID_ARRAY));
    assert_eq!(errno(&mut fixture, array("1-8", None)), Ok(JobId(1)));
    assert_eq!(errno(&mut fixture, spec()), Err(Errno::ESLURM_MAX_JOB_COUNT));
    config.settings.job_count_max = 100;
    config.settings.array_tasks_max = Some(3);
    fixture.configure(config);
    assert_eq!(errno(&mut fixture, array("1-4", None)), Err(Errno::ESLURM_INVALID_ARRAY));
}

#[test]
fn an_array_costs_its_started_tasks_only() {
    let mut fixture = Fixture::new(2);
    let before = fixture.cluster.snapshot().len();
    fixture.submits_array("0-1000", None);
    let all = fixture.cluster.snapshot().len() - before;
    let mut other = Fixture::new(2);
    other.submits_array("0-9", None);
    let few = other.cluster.snapshot().len() - before;
    assert!(all <= few + 8, "{all} bytes for a thousand tasks, {few} for ten");
    assert_eq!(fixture.cluster.jobs_count(), 1);
}

#[test]
fn an_array_survives_a_snapshot() {
    let mut fixture = Fixture::new(2);
    let id = fixture.submits_array("1-7", Some(3));
    fixture.starts(id, &["n1"]);
    fixture.act_on_tasks(id, Some("4"), hold());
    let restored = crate::Cluster::restore(&fixture.cluster.snapshot()).expect("it is readable");
    assert!(restored == fixture.cluster);
    fixture.cluster = restored;
    fixture.starts(id, &["n2"]);
    assert_eq!(fixture.cluster.array(id).map(|array| array.running), Some(2));
}

#[test]
fn the_record_with_the_array_id_is_purged_last() {
    let mut fixture = Fixture::new(1);
    let array = fixture.submits_array("1-2", None);
    let first = fixture.starts_one(array, "n1").unwrap();
    fixture.launches(first, "n1");
    fixture.ends(first, "n1", 0);
    fixture.epilog(first, "n1");
    fixture.passes(600);
    fixture.act_on_tasks(array, None, kill());
    let known = |fixture: &Fixture| fixture.cluster.jobs().map(|job| job.id).collect::<Vec<_>>();
    assert_eq!(known(&fixture).len(), 2);
    for left in [1, 0] {
        fixture.passes(600);
        fixture.apply(&Operation::Purge.at(fixture.now));
        assert_eq!(known(&fixture).len(), left, "{:?}", fixture.names());
        assert!(left == 0 || known(&fixture) == [array]);
    }
}

/// An array of `count` tasks with mail, of which all but the last have their own record.
fn divided(fixture: &mut Fixture, count: u32) -> JobId {
    let mut spec = array(&format!("1-{count}"), None);
    spec.mail.types = crate::mail_types::END;
    let id = fixture.try_submit(spec).expect("the array is accepted");
    let changes = Box::new(JobChanges { nice: Some(1), ..JobChanges::default() });
    fixture.act_on_tasks(id, Some(&format!("1-{}", count - 1)), TaskAct::Update(changes));
    id
}

#[test]
fn the_end_of_a_task_costs_the_same_in_any_array() {
    let work = |count: u32| {
        let mut fixture = Fixture::new(1);
        let id = divided(&mut fixture, count);
        let mut dependent = spec();
        dependent.requests.dependency = Some(format!("afterany:{id}"));
        let any = fixture.try_submit(dependent).expect("the dependent is accepted");
        let kill = |tasks| {
            let act = TaskAct::Kill { signal: 9, flags: 0 };
            Operation::OfTasks { by: ALICE, array: id, tasks, act }.at(fixture.now)
        };
        let (first, all) = (kill(Some(tasks("1"))), kill(None));
        let (_, work) = flurm_base::work::limit(u64::MAX, || fixture.cluster.apply(&first));
        assert_eq!(fixture.job(any).reason, Reason::Dependency);
        assert!(fixture.orders().is_empty(), "no mail before the last task ends");
        fixture.apply(&all);
        assert_eq!((fixture.job(any).reason, fixture.orders().len()), (Reason::None, 1));
        work
    };
    assert_eq!(work(10), work(1_000));
}

#[test]
fn requeue_mail_of_an_array_is_sent_at_its_end() {
    let mut fixture = Fixture::new(2);
    let mail = crate::Mail { types: crate::mail_types::REQUEUE, user: None }.into();
    let last = fixture.try_submit(JobSpec { mail, ..array("1-2", None) }).unwrap();
    let first = fixture.starts_one(last, "n1").unwrap();
    fixture.launches(first, "n1");
    fixture.requeues(first);
    fixture.epilog(first, "n1");
    fixture.cancels(first, ALICE);
    assert!(fixture.job(first).pending_mail.is_empty());
    fixture.cancels(last, ALICE);
    let kinds: Vec<_> = fixture.job(last).pending_mail.iter().map(|event| event.kind).collect();
    assert_eq!(kinds, [crate::mail_types::REQUEUE]);
}

#[test]
fn requeued_tasks_keep_their_order() {
    let mut fixture = Fixture::new(2);
    let last = fixture.submits_array("1-2", None);
    let first = fixture.starts_one(last, "n1").unwrap();
    fixture.launches(first, "n1");
    fixture.cancels(last, ALICE);
    assert_eq!(fixture.requeues(first), Reply::Done);
    fixture.epilog(first, "n1");
    assert_eq!(fixture.requeues(last), Reply::Done);
    assert!(fixture.job(first).queued_at() < fixture.job(last).queued_at());
}

#[test]
fn a_new_qos_for_an_array_is_no_error_for_its_running_tasks() {
    let cases = [(26, "1: ESLURM_JOB_NOT_PENDING"), (crate::FORMAT_VERSION, "1")];
    for (version, outcome) in cases {
        let mut fixture = Fixture::at(version, 2);
        let id = fixture.submits_array("1-3", None);
        let task = fixture.starts_one(id, "n1").expect("the node is idle");
        let changes = JobChanges { qos: Some("low".into()), ..JobChanges::default() };
        let update = TaskAct::Update(Box::new(changes));
        assert_eq!(fixture.act_on_tasks(id, None, update.clone())[1], outcome);
        assert_eq!(fixture.job(id).spec.qos.as_deref(), Some("low"));
        assert_eq!(fixture.job(task).spec.qos, None);
        assert_eq!(fixture.act_on_tasks(id, Some("1"), update), ["1: ESLURM_JOB_NOT_PENDING"]);
    }
}

#[test]
fn a_partition_without_suitable_nodes_does_not_count_as_unavailable() {
    for (version, is_unavailable) in [(26, true), (crate::FORMAT_VERSION, false)] {
        let Fixture { cluster, now } = Fixture::at(version, 2);
        let partitions = vec![cluster.partition_default().expect("one").conf.name.clone()];
        let mut spec =
            job_spec! { features: Some("nowhere".into()), partitions, ..array("1-2", None) };
        spec.size.nodes_min = 1;
        let usage = cluster.usage_at_submission(now);
        let trial = cluster
            .test_submission(now, &spec, &usage, &|spec, conf| cluster.select_roughly(spec, conf));
        assert_eq!(trial.reason == Reason::RequiredNodeNotAvailable, is_unavailable);
    }
}
