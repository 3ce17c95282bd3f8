//! Tests of sharing, determinism and streaming in snapshots.

use std::sync::Arc;

use flurm_base::JobId;

use super::{LENGTH_BYTES, Record, SnapshotDecoder, SnapshotEncoder, Spec};
use crate::codec::{self, HEADER_BYTES, KIND_SNAPSHOT};
use crate::test_support::{ALICE, Fixture, spec};
use crate::{
    ArrayRequest, Batch, Cluster, JobChanges, JobSpec, Operation, TaskAct, TaskSet, job_spec,
};

const LARGE: usize = 100_000;

/// A job with four large parts: script, environment, command line and `--extra`.
fn large(argument: &str) -> JobSpec {
    let batch = Batch {
        script: "s".repeat(LARGE),
        argv: vec![argument.to_owned()],
        environment: vec!["e".repeat(LARGE)].into(),
        ..Batch::default()
    };
    let submit_line = Some("l".repeat(LARGE).into());
    let mut spec = JobSpec { batch: Some(Arc::new(batch)), submit_line, ..spec() };
    spec.requests.extra = Some("x".repeat(LARGE));
    spec
}

/// An array of large jobs in which 50 tasks have been updated individually.
fn divided_array() -> Fixture {
    let mut fixture = Fixture::new(1);
    let tasks = |text| TaskSet::parse(text, 1001).unwrap();
    let array = ArrayRequest { tasks: tasks("0-50"), running_max: None, step: 1 };
    let array =
        fixture.try_submit(job_spec! { array: Some(Box::new(array)), ..large("") }).unwrap();
    let act = TaskAct::Update(Box::new(JobChanges { nice: Some(1), ..JobChanges::default() }));
    fixture.apply(
        &Operation::OfTasks { by: ALICE, array, tasks: Some(tasks("1-50")), act }.at(fixture.now),
    );
    assert_eq!(fixture.cluster.jobs_count(), 51);
    fixture
}

fn batch_of(cluster: &Cluster, id: u32) -> &Arc<Batch> {
    cluster.job(JobId(id)).unwrap().spec.batch.as_ref().unwrap()
}

fn assert_tasks_share(cluster: &Cluster) {
    let spec = |id| &cluster.job(JobId(id)).unwrap().spec;
    assert!((2..=51).all(|id| Arc::ptr_eq(spec(id), spec(2))));
    assert!(Arc::ptr_eq(batch_of(cluster, 1), batch_of(cluster, 2)));
    assert!(std::ptr::eq(&*spec(1).requests, &*spec(2).requests));
    assert_eq!(cluster.check(), Ok(()));
}

#[test]
fn divided_tasks_share_their_spec_in_memory_and_in_a_snapshot() {
    let fixture = divided_array();
    let bytes = fixture.cluster.snapshot();
    // Four parts, and the command line again in the updated spec.
    assert_eq!(bytes.len() / LARGE, 5);
    let restored = Cluster::restore(&bytes).unwrap();
    assert!(restored == fixture.cluster);
    assert_eq!(restored.data_bytes(), fixture.cluster.data_bytes());
    assert_tasks_share(&fixture.cluster);
    assert_tasks_share(&restored);
}

#[test]
fn a_snapshot_that_repeats_specs_is_shared_when_read() {
    let fixture = divided_array();
    // The layout before format 13.
    let bytes = codec::encode(KIND_SNAPSHOT, &fixture.cluster);
    assert!(bytes.len() > 200 * LARGE);
    let mut restored: Cluster = codec::decode(KIND_SNAPSHOT, &bytes).unwrap();
    restored.reindex();
    assert_tasks_share(&restored);
    assert!(restored.snapshot() == fixture.cluster.snapshot());
}

#[test]
fn submissions_after_a_restore_share_the_restored_parts() {
    let mut fixture = Fixture::new(1);
    let first = fixture.try_submit(large("a")).unwrap().0;
    fixture.submits();
    fixture.cluster = Cluster::restore(&fixture.cluster.snapshot()).unwrap();
    let again = fixture.try_submit(large("a")).unwrap().0;
    let spec = |id| &fixture.cluster.job(JobId(id)).unwrap().spec;
    assert!(Arc::ptr_eq(spec(first), spec(again)));
    assert_eq!(fixture.cluster.check(), Ok(()));
}

/// Returns the snapshot of `cluster` after `edit` has changed the spec of its second job.
fn edited_snapshot(cluster: &Cluster, edit: fn(&mut JobSpec)) -> Vec<u8> {
    let bytes = cluster.snapshot();
    let (header, mut rest) = bytes.split_at(HEADER_BYTES);
    let mut edited = header.to_vec();
    while let Some((length, after)) = rest.split_first_chunk::<LENGTH_BYTES>() {
        let encoded;
        (encoded, rest) = after.split_at(u64::from_le_bytes(*length) as usize);
        let mut record = codec::decode_value(cluster.version(), encoded).unwrap();
        if let Record::Job(job, Spec::Parts { .. }) = &mut record
            && job.id == JobId(2)
        {
            edit(job.spec_mut());
        }
        let encode = || flurm_base::codec::encode(&record);
        let encoded = flurm_base::codec::in_version(cluster.version(), encode);
        edited.extend((encoded.len() as u64).to_le_bytes().into_iter().chain(encoded));
    }
    edited
}

#[test]
fn equal_specs_and_a_part_of_two_users_are_pooled_again() {
    let mut fixture = Fixture::new(1);
    for name in ["one", "two"] {
        fixture.try_submit(JobSpec { name: name.to_owned(), ..large("") }).unwrap();
    }
    let restore = |edit| Cluster::restore(&edited_snapshot(&fixture.cluster, edit)).unwrap();
    let equal = restore(|spec| spec.name = "one".to_owned());
    let spec = |id| &equal.job(JobId(id)).unwrap().spec;
    assert!(Arc::ptr_eq(spec(1), spec(2)));
    assert_eq!(equal.check(), Ok(()));
    let two_users = restore(|spec| spec.uid += 1);
    assert!(two_users.jobs.pool().matches(two_users.jobs().map(|job| &job.spec)));
    // The second user is charged for the script, the environment and `--extra` too.
    assert_eq!((two_users.data_bytes() - fixture.cluster.data_bytes()) as usize / LARGE, 3);
}

#[test]
fn separate_submissions_share_however_far_apart() {
    let mut fixture = Fixture::new(1);
    let mut submit = |spec| fixture.try_submit(spec).unwrap().0;
    let first = submit(large("a"));
    for other in 0..40 {
        let batch = Batch { script: format!("#!/bin/sh\n#{other}"), ..Batch::default() };
        submit(JobSpec { batch: Some(Arc::new(batch)), ..spec() });
    }
    let again = submit(large("a"));
    let other_argument = submit(JobSpec { submit_line: None, ..large("b") });
    let bytes = fixture.cluster.snapshot();
    assert_eq!(bytes.len() / LARGE, 4);
    for cluster in [&fixture.cluster, &Cluster::restore(&bytes).unwrap()] {
        assert!(Arc::ptr_eq(batch_of(cluster, first), batch_of(cluster, again)));
        let environment = |id| std::ptr::from_ref(&*batch_of(cluster, id).environment);
        assert_eq!(environment(first), environment(other_argument));
        assert!(cluster.snapshot() == bytes);
    }
}

#[test]
fn chunks_are_bounded_and_unaffected_by_later_commands() {
    let mut fixture = Fixture::new(1);
    for number in 0..20 {
        fixture.try_submit(JobSpec { name: number.to_string(), ..large("") }).unwrap();
    }
    let (before, mut encoder) =
        (fixture.cluster.snapshot(), SnapshotEncoder::new(&fixture.cluster));
    let mut chunks = vec![encoder.next().unwrap()];
    fixture.updates(JobId(19), ALICE, JobChanges { nice: Some(5), ..JobChanges::default() });
    fixture.cancels(JobId(20), ALICE);
    fixture.submits();
    chunks.extend(encoder);
    assert!(chunks.iter().all(|chunk| chunk.len() < 5 * LARGE) && chunks.len() > 5);
    assert!(chunks.concat() == before);
}

#[test]
fn a_snapshot_decodes_from_any_split_and_only_when_whole() {
    let mut fixture = Fixture::new(1);
    fixture.runs("n1");
    fixture.submits();
    let text = Some(String::from("# nothing"));
    fixture.apply(
        &Operation::SetCrontab { by: ALICE, uid: 7, text, specs: Vec::new() }.at(fixture.now),
    );
    let bytes = fixture.cluster.snapshot();
    for size in [1, 7, 100] {
        let mut decoder = SnapshotDecoder::default();
        bytes.chunks(size).for_each(|chunk| decoder.push(chunk).unwrap());
        assert!(decoder.finish().unwrap() == fixture.cluster);
    }
    assert!((0..bytes.len()).all(|length| Cluster::restore(&bytes[..length]).is_err()));
    assert!(Cluster::restore(&[&bytes[..], &[0]].concat()).is_err());
    assert!(Cluster::restore(&[&bytes[..], &bytes[2..]].concat()).is_err());
}
