//! Tests of archive and purge.

use flurm_base::hex;
use flurm_wire::dbd::{ArchiveCond, DbdMessage as M, JobHeavy, JobStart, RollUsage};

use super::workload::*;
use super::*;
use crate::history::archive::{self, Edit};
use crate::history::rows::{AssociationUsage, Job, Step, Text};

const DAYS: u32 = 1 << 17;
const ARCHIVE: u32 = 1 << 19;

fn records(age: u32) -> ArchiveCond {
    let [purge_event, purge_job, purge_resv, purge_step, purge_suspend] = [age; 5];
    ArchiveCond {
        purge_event,
        purge_job,
        purge_resv,
        purge_step,
        purge_suspend,
        ..Default::default()
    }
}

/// Purges, and returns the edits and the files.
fn purge(store: &mut Store, cond: &ArchiveCond) -> (Vec<Edit>, Vec<Vec<u8>>) {
    let (mut edits, mut files) = (Vec::new(), Vec::new());
    while let Some(batch) =
        store.with(|cx, catalog, tx| archive::next_batch(cx, catalog, tx, cond)).unwrap()
    {
        archive::apply(&mut store.tx, &batch.edit).unwrap();
        edits.push(batch.edit);
        files.extend(batch.file.map(|(_, bytes)| bytes));
    }
    (edits, files)
}

fn load(store: &mut Store, file: &[u8]) {
    for edit in archive::load(file).unwrap() {
        archive::apply(&mut store.tx, &edit).unwrap();
    }
}

#[test]
fn a_purge_keeps_usage_on_every_replica_and_its_files_restore_the_rest() {
    let mut store = Store::generated(5, 30, 4);
    let mut behind = store.clone();
    assert_eq!(purge(&mut store, &records(DAYS | 1)).0, [], "nothing has been rolled up");
    store.roll_up();
    let mut whole = store.clone();

    let (edits, files) = purge(&mut store, &records(ARCHIVE | DAYS | 1));
    let is_old = |end: i64| (1..T0 + 3 * DAY).contains(&end);
    assert!(whole.all::<Job>().iter().any(|job| is_old(job.time_end)));
    assert!(!store.all::<Job>().iter().any(|job| is_old(job.time_end)));
    assert!(!store.all::<Step>().iter().any(|step| is_old(step.time_end)));
    edits.iter().for_each(|edit| archive::apply(&mut behind.tx, edit).unwrap());
    behind.roll_up();
    behind.assert_same_rows(&mut store, "a replica that had not rolled up");

    let again = RollUsage { start: UnixTime(T0), ..RollUsage::default() };
    store.change(&M::DbdRollUsage(again)).unwrap();
    store.roll_up();
    assert_eq!(store.all::<AssociationUsage>(), whole.all());

    let usage = ArchiveCond { purge_usage: ARCHIVE | DAYS | 1, ..ArchiveCond::default() };
    let more = purge(&mut store, &usage).1;
    assert!(!more.is_empty());
    files.iter().chain(&more).chain(&files).for_each(|file| load(&mut store, file));
    store.assert_same_rows(&mut whole, "after loading");
}

/// Returns a store with an ended and a pending job of two days ago, each with its own script.
fn two_old_jobs() -> Store {
    let mut store = Store::new();
    for id in [1, 2] {
        let (script, script_hash) = (Some(format!("job {id}")), Some(id.to_string()));
        let job =
            JobStart { script_hash: script_hash.clone(), ..submitted(id, T0, store.owners[0]) };
        store.record(&[
            start(&job),
            M::DbdJobHeavy(JobHeavy { script, script_hash, ..Default::default() }),
        ]);
        store.record(&[end(&job, T0 + 5, 4)][..usize::from(id == 1)]);
    }
    store.now = T0 + 2 * DAY;
    store.roll_up();
    store
}

#[test]
fn scripts_stay_while_a_job_needs_them() {
    let mut store = two_old_jobs();
    assert_eq!(purge(&mut store, &records(DAYS | 1)).1.len(), 0);
    assert_eq!(Vec::from_iter(store.all::<Text>().into_iter().map(|text| text.content)), ["job 2"]);
    store.log_in(1, "alice");
    assert!(
        store.with(|cx, catalog, tx| archive::next_batch(cx, catalog, tx, &records(DAYS))).is_err()
    );
}

#[test]
fn a_released_file_loads_and_other_files_are_refused() {
    let mut old = two_old_jobs();
    let job = old.all::<Job>().remove(0);
    let written = purge(&mut old, &records(ARCHIVE | DAYS | 1)).1.remove(0);
    let golden: String = include_str!("archive-1.golden").split_whitespace().collect();
    assert!(!golden.is_empty(), "{}", hex::encode(&written));
    let (file, mut store) = (hex::decode(&golden).unwrap(), Store::new());
    load(&mut store, &file);
    assert_eq!(store.all::<Job>(), [job]);

    let cause = |bytes: &[u8]| archive::load(bytes).unwrap_err().to_string();
    assert!(cause(b"insert into job_table values (1);").contains("FLURM did not write it"));
    assert!(cause(b"FLURM archive 2\n").contains("newer release"));
    for at in 16..written.len() {
        let mut corrupt = written.clone();
        corrupt[at] ^= 1;
        assert!(cause(&corrupt).contains("corrupt") && cause(&written[..at]).contains("truncated"));
    }
}
