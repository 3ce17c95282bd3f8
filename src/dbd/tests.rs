//! Tests of writes, drafts and the journal.

use flurm_base::{Time, hex};
use flurm_store::Memory;
use flurm_wire::dbd::{Account, Listing, TransactionCond};
use flurm_wire::{DbdMessage, Release};

use crate::journal::{self, Batch, Outcomes};
use crate::replication::Cursor;
use crate::write::{self, Messages, Operation, Write};
use crate::{Caller, Catalog, Context, Draft, Settings, history};

const NOW: Time = Time::from_secs(1_700_000_000);

fn add_account(name: &str) -> DbdMessage {
    let text = || Some(name.to_owned());
    let account =
        Account { name: text(), description: text(), organization: text(), ..Account::default() };
    DbdMessage::DbdAddAccounts(Listing { records: Some(vec![account]), return_code: 0 })
}

fn commit(key: u8, list: Vec<DbdMessage>) -> Write {
    let operation = Operation::Commit(Messages { release: Release::V22_05, list });
    Write {
        key: Some([key; 16]),
        settings: Some(Box::default()),
        ..Write::of_daemon("c", NOW, operation)
    }
}

fn at(sequence: u64) -> Cursor {
    Cursor { epoch: 1, sequence }
}

/// Entries `first..=last`, each of which adds an account.
fn batch(first: u8, last: u8) -> Batch {
    let write = |number: u8| {
        (number.into(), Write { key: None, ..commit(0, vec![add_account(&format!("a{number}"))]) })
    };
    Batch {
        after: at(u64::from(first) - 1),
        through: at(last.into()),
        writes: (first..=last).map(write).collect(),
    }
}

fn apply(store: &mut Memory, batch: Batch) -> Outcomes {
    let before = Catalog::load(store).unwrap();
    let mut catalog = before.clone();
    journal::keep(store, &batch).unwrap();
    let outcomes = journal::apply(batch, "c", &Settings::default(), &mut catalog, store).unwrap();
    catalog.save(&before, store).unwrap();
    outcomes
}

fn with_context<T>(work: impl FnOnce(&Context<'_>) -> T) -> T {
    work(&Context { caller: &Caller::daemon("c"), settings: &Settings::default(), now: NOW })
}

/// The number of changes in the transaction log.
fn logged(store: &mut Memory) -> usize {
    let (catalog, query) =
        (Catalog::load(store).unwrap(), DbdMessage::DbdGetTxn(Box::<TransactionCond>::default()));
    match with_context(|cx| history::query(cx, &catalog, store, &query)) {
        Some(Ok(DbdMessage::DbdGotTxn(listing))) => listing.records.unwrap_or_default().len(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn overlapping_batches_take_effect_once() {
    let mut store = Memory::default();
    for (first, last) in [(1, 3), (2, 5), (1, 2)] {
        apply(&mut store, batch(first, last));
    }
    assert_eq!((journal::cursor(&mut store, "c").unwrap(), logged(&mut store)), (at(5), 5));
}

#[test]
fn a_write_that_was_proposed_twice_takes_effect_once() {
    let mut store = Memory::default();
    let writes = [1, 2].map(|number| (number, commit(7, vec![add_account("a")]))).into();
    let outcomes = apply(&mut store, Batch { after: at(0), through: at(2), writes });
    assert_eq!(outcomes, [([7; 16], Ok(Vec::new()))]);
}

#[test]
fn the_store_records_whether_a_commit_took_effect() {
    let mut store = Memory::default();
    let write = |(key, request): (u8, DbdMessage)| {
        let operation =
            Operation::MeteredCommit(Messages { release: Release::V22_05, list: vec![request] });
        (key.into(), Write { operation, ..commit(key, Vec::new()) })
    };
    let writes = [(1, add_account("a")), (2, DbdMessage::DbdReconfig)].map(write).into();
    apply(&mut store, Batch { after: at(0), through: at(2), writes });
    let found = [1, 2, 3].map(|key| journal::took_effect(&mut store, [key; 16]).unwrap());
    assert_eq!(found, [Some(true), Some(false), None]);
}

#[test]
fn a_commit_with_a_refused_request_changes_nothing() {
    let mut store = Memory::default();
    let writes = vec![(1, commit(7, vec![add_account("a"), DbdMessage::DbdReconfig]))];
    let outcomes = apply(&mut store, Batch { after: at(0), through: at(1), writes });
    assert!(outcomes[0].1.is_err());
    assert_eq!((Catalog::stored_version(&mut store).unwrap(), logged(&mut store)), (0, 0));
    assert_eq!(journal::cursor(&mut store, "c").unwrap(), at(1));
}

#[test]
fn the_journal_serves_a_cursor_within_a_batch_but_none_before_its_start() {
    let mut store = Memory::default();
    [batch(3, 5), batch(6, 6)].into_iter().for_each(|batch| drop(apply(&mut store, batch)));
    let counts = [1, 2, 4, 5, 6]
        .map(|cursor| journal::batches_after(&mut store, at(cursor), 1 << 20).unwrap().len());
    assert_eq!(counts, [0, 2, 2, 1, 0]);
}

#[test]
fn a_draft_is_private_and_cannot_commit_after_it_was_lost() {
    let mut store = Memory::default();
    let (committed, mut draft) = (Catalog::load(&mut store).unwrap(), Draft::default());
    let mut add = |draft: &mut Draft| {
        with_context(|cx| draft.change(cx, &committed, &mut store, &add_account("a")))
    };
    assert!(matches!(add(&mut draft), Some(Ok(_))) && draft.is_open());
    let mut lost = Draft::lost(true);
    assert!(matches!(add(&mut lost), Some(Ok(_))) && lost.take().is_err());
    assert_eq!(draft.take(), Ok(vec![add_account("a")]));
    assert_eq!((draft.is_open(), Catalog::stored_version(&mut store)), (false, Ok(0)));
}

/// Writes are stored in Raft logs and journals. A change needs a new format version.
#[test]
fn a_batch_keeps_its_bytes() {
    let register = Operation::Register {
        host: "h".into(),
        port: 6817,
        flags: 1,
        cluster_id: 2,
        can_federate: false,
    };
    let others = [register, Operation::Import(None)]
        .map(|operation| (2, Write::of_daemon("c", NOW, operation)));
    let writes = [(1, commit(7, vec![add_account("a")]))].into_iter().chain(others).collect();
    let bytes = write::encode(&Batch { after: at(0), through: at(2), writes });
    assert_eq!(hex::encode(&bytes), include_str!("golden_batch.txt").trim());
    assert_eq!(write::encode(&write::decode::<Batch>(&bytes).unwrap()), bytes);
}
