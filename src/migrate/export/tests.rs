//! Changes the import of the recorded jobs, exports it, and imports the result.

use flurm_base::JobId;
use flurm_model::{
    Actor, Cluster, Hold, JobChanges, Operation, PriorityChange, Reason, TaskAct, TaskSet,
};
use flurm_wire::Release;

use super::{Exported, convert};
use crate::fixtures::state_file;
use crate::import::Severity;
use crate::import::jobs::tests::imported;
use crate::slurm_state::{file, read_jobs, read_triggers};

const ROOT: Actor = Actor { uid: 0, privileged: true };
const CANCEL: TaskAct = TaskAct::Kill { signal: 9, flags: 0 };

fn act(cluster: &mut Cluster, id: u32, tasks: Option<&str>, act: TaskAct) {
    let (at, job) = (cluster.updated().jobs, JobId(id));
    let command = match (tasks.map(|text| TaskSet::parse(text, 100).unwrap()), act) {
        (None, TaskAct::Update(changes)) => Operation::update(job, ROOT, changes).at(at),
        (None, TaskAct::Kill { signal, flags }) => {
            Operation::Kill { job, by: ROOT, signal, flags }.at(at)
        }
        (tasks, act) => Operation::OfTasks { by: ROOT, array: job, tasks, act }.at(at),
    };
    let reply = cluster.apply(&command).reply;
    assert!(!matches!(reply, flurm_model::Reply::Refused(_)), "{reply:?}");
}

fn there_and_back(release: Release, change: impl Fn(&mut Cluster)) -> (Exported, Cluster) {
    let saved = read_jobs(&state_file(release, file::JOBS).unwrap()).unwrap();
    let before = imported(release, &[]);
    let mut cluster = before.clone();
    change(&mut cluster);
    let exported = convert(&saved, &before, &cluster, cluster.updated().jobs);
    let triggers = read_triggers(&state_file(release, file::TRIGGERS).unwrap()).unwrap();
    let triggers = exported.trigger_state(&triggers);
    let again =
        imported(release, &[(file::JOBS, exported.job_state.clone()), (file::TRIGGERS, triggers)]);
    assert_eq!(again.job_id_next(), cluster.job_id_next());
    (exported, again)
}

fn losses(exported: &Exported, cause: &str) -> Vec<String> {
    let lost = exported.findings.iter().filter(|it| it.0 == Severity::Lost && it.1.contains(cause));
    lost.flat_map(|it| it.2).map(|subject| subject.split(' ').nth(1).unwrap().to_owned()).collect()
}

#[test]
fn pending_jobs_are_kept_and_those_with_nodes_are_reported() {
    for release in Release::ALL {
        let (exported, again) = there_and_back(release, |_| {});
        assert!(again.jobs().map(|job| job.id.0).eq([8].into_iter().chain(12..=20)));
        assert_eq!((exported.pending, exported.findings.lost_count()), (16, 9));
        assert_eq!(losses(&exported, "holds nodes").len(), 9);
        assert_eq!(again.job(JobId(12)).unwrap().hold, Hold::User);
        assert_eq!(again.job(JobId(15)).unwrap().hold, Hold::Admin);
        // Job 2 is lost.
        assert_eq!(again.job(JobId(13)).unwrap().hold, Hold::User);
    }
}

#[test]
fn cancelled_jobs_and_tasks_are_left_out_and_their_dependents_do_not_start() {
    for release in Release::ALL {
        let (_, again) = there_and_back(release, |cluster| {
            act(cluster, 2, None, CANCEL);
            act(cluster, 16, None, CANCEL);
            act(cluster, 8, Some("3,9"), CANCEL);
        });
        assert!(again.job(JobId(16)).is_none());
        assert_eq!(again.job(JobId(8)).unwrap().name_in_words(), "8_[4-8]");
        let dependent = again.job(JobId(13)).unwrap();
        assert!(
            dependent.hold != Hold::None || dependent.reason == Reason::DependencyNeverSatisfied
        );
    }
}

#[test]
fn split_tasks_keep_their_ids_and_holds_and_updates_are_reported() {
    for release in Release::ALL {
        let update = |changes| TaskAct::Update(Box::new(changes));
        let (exported, again) = there_and_back(release, |cluster| {
            let priority = Some(PriorityChange::Hold { as_user: false });
            act(cluster, 8, Some("4"), update(JobChanges { priority, ..Default::default() }));
            act(cluster, 14, None, update(JobChanges { nice: Some(9), ..Default::default() }));
        });
        let task = again.job(JobId(22)).unwrap();
        assert_eq!((task.name_in_words().as_str(), task.hold), ("8_4", Hold::Admin));
        assert_eq!(again.job(JobId(8)).unwrap().name_in_words(), "8_[3,5-9]");
        assert_eq!(losses(&exported, "the update of"), ["14"]);
    }
}

#[test]
fn a_new_record_has_no_index_if_slurmdbd_assigns_them() {
    for release in Release::ALL {
        let (exported, _) = there_and_back(release, |cluster| {
            let priority = Some(PriorityChange::Hold { as_user: false });
            let changes = Box::new(JobChanges { priority, ..Default::default() });
            act(cluster, 8, Some("4"), TaskAct::Update(changes));
        });
        let saved = read_jobs(&exported.job_state).unwrap();
        let task = saved.jobs.iter().find(|record| record.job_id == 22).unwrap();
        assert_eq!(task.db_index == 0, release < Release::V24_11, "{release}");
    }
}

#[test]
fn an_array_keeps_the_failure_of_a_task_that_is_left_out() {
    for release in Release::ALL {
        for (cancelled, has_failed) in [(None, false), (Some("5"), true)] {
            let (exported, _) = there_and_back(release, |cluster| {
                cancelled.into_iter().for_each(|task| act(cluster, 8, Some(task), CANCEL));
            });
            let saved = read_jobs(&exported.job_state).unwrap();
            let array = saved.jobs.iter().find(|record| record.job_id == 8).unwrap();
            assert_eq!(array.array_recs.as_ref().unwrap().max_exit_code != 0, has_failed);
        }
    }
}
