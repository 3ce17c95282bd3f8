//! Tests of the size of job data and of its estimated growth.

use std::sync::Arc;

use flurm_base::{JobId, RequestKey};

use crate::test_support::{ALICE, Fixture, spec};
use crate::{
    ArrayRequest, Batch, Command, JobChanges, JobSpec, Operation, Reply, StepSpec, TaskAct,
    TaskSet, job_spec,
};

const LARGE: u64 = 100_000;

fn text() -> String {
    "x".repeat(LARGE as usize)
}

fn tasks(text: &str) -> TaskSet {
    TaskSet::parse(text, 1001).unwrap()
}

fn array(spec: JobSpec) -> JobSpec {
    let array = ArrayRequest { tasks: tasks("0-20"), running_max: None, step: 1 };
    job_spec! { array: Some(Box::new(array)), ..spec }
}

impl Fixture {
    /// Applies a command; returns the estimated and the actual growth, in units of `LARGE`.
    fn grows(&mut self, command: &Command) -> (u64, u64) {
        let growth = self.cluster.data_growth(command, |_| 0).map_or(0, |growth| growth.bytes);
        let before = self.cluster.data_bytes();
        let reply = self.apply(command).reply;
        assert!(!matches!(reply, Reply::Refused(_)), "{reply:?}");
        (growth / LARGE, self.cluster.data_bytes().saturating_sub(before) / LARGE)
    }

    fn update_of(&self, array: JobId, which: Option<&str>, changes: JobChanges) -> Command {
        let act = TaskAct::Update(Box::new(changes));
        Operation::OfTasks { by: ALICE, array, tasks: which.map(tasks), act }.at(self.now)
    }
}

#[test]
fn data_counts_once_and_is_freed_with_its_last_job() {
    let mut fixture = Fixture::new(1);
    let batch = Batch { script: text(), environment: vec![text()].into(), ..Batch::default() };
    let large = Box::new(JobSpec { batch: Some(Arc::new(batch)), ..spec() });
    let submit = Operation::submit(None, ALICE, large).at(fixture.now);
    assert_eq!([fixture.grows(&submit), fixture.grows(&submit)], [(2, 2), (0, 0)]);
    fixture.starts(JobId(1), &["n1"]);
    fixture.requeues(JobId(1));
    assert_eq!(fixture.cluster.user_data_bytes(ALICE.uid) / LARGE, 2);
    assert_eq!(fixture.cluster.user_data_bytes(ALICE.uid + 1), 0);
    for (id, left) in [(2, 2), (1, 0)] {
        fixture.cluster.remove_job(fixture.now, JobId(id));
        assert_eq!(fixture.cluster.data_bytes() / LARGE, left);
    }
    assert_eq!(fixture.cluster.data_bytes(), 0);
}

#[test]
fn copies_of_a_shared_spec_are_estimated() {
    let mut fixture = Fixture::new(1);
    let id =
        fixture.try_submit(array(JobSpec { submit_line: Some(text().into()), ..spec() })).unwrap();
    let nice = |nice| JobChanges { nice: Some(nice), ..JobChanges::default() };
    assert_eq!(fixture.grows(&fixture.update_of(id, None, nice(1))), (0, 0));
    assert_eq!(fixture.grows(&fixture.update_of(id, Some("1-10"), nice(2))), (1, 1));
    assert_eq!(fixture.grows(&fixture.update_of(id, Some("1"), nice(3))), (1, 1));
    let comment = JobChanges { comment: Some(text()), ..JobChanges::default() };
    assert_eq!(fixture.grows(&fixture.update_of(id, Some("2-10"), comment)), (1, 1));
    let top = Operation::Top { by: ALICE, jobs: vec![JobId(2)] }.at(fixture.now);
    let (estimated, actual) = fixture.grows(&top);
    assert!(estimated == 18 && actual <= estimated, "{estimated}, {actual}");
}

#[test]
fn dividing_an_array_is_charged_for_its_dependencies() {
    let mut fixture = Fixture::new(1);
    let earlier: String = (0..200).map(|_| format!(":{}", fixture.submits())).collect();
    let mut waiting = array(spec());
    waiting.requests.dependency = Some(format!("afterok{earlier}"));
    let id = fixture.try_submit(waiting).unwrap();
    assert_eq!(fixture.grows(&fixture.update_of(id, Some("1-20"), JobChanges::default())), (1, 1));
}

#[test]
fn a_step_counts_while_it_runs_and_its_retry_is_free() {
    let mut fixture = Fixture::new(1);
    let job = fixture.runs("n1");
    let spec = StepSpec {
        tasks: 1,
        cpus: 1,
        distribution: 2,
        submit_line: Some(text()),
        ..StepSpec::default()
    };
    let create = fixture.step_command(job, Some(RequestKey([1; 16])), spec).unwrap();
    assert_eq!([fixture.grows(&create), fixture.grows(&create)], [(1, 1), (0, 0)]);
    let (at, attempt) = (fixture.now, fixture.attempt(job));
    fixture.apply(
        &Operation::StepPartEnded { job, attempt, step: 0, range: (0, 0), status: 0, usage: None }
            .at(at),
    );
    assert_eq!(fixture.cluster.data_bytes() / LARGE, 0);
}
