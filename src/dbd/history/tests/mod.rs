//! Tests of history on a store in memory.

mod archive;
mod ingest;
mod listing;
mod rollup;
mod workload;

use flurm_base::Time;
use flurm_store::{Memory, Row, Table};
use flurm_wire::dbd::{
    Account, Association, JobCond, JobRecord, Listing, RegisterController, User,
};
use flurm_wire::messages::SelectedStep;
use flurm_wire::{DbdMessage, StepId, UnixTime};

use super::codes::cond;
use super::rows::{self, Progress, Range, Record};
use super::{JobQuery, TABLES};
use crate::{Caller, Catalog, Context, Refusal, Settings};
use workload::{CLUSTER, Owner};

const HOUR: i64 = 3600;
const DAY: i64 = 24 * HOUR;
/// 2026-03-28T00:00:00Z. Europe changes its clocks on the next day, and the month ends in four.
const T0: i64 = 1_774_656_000;

/// A store with the users alice and bob in account physics, and carol in account biology.
#[derive(Clone)]
struct Store {
    tx: Memory,
    catalog: Catalog,
    settings: Settings,
    caller: Caller,
    now: i64,
    owners: Vec<Owner>,
}

impl Store {
    fn new() -> Self {
        let mut tx = Memory::default();
        let catalog = Catalog::load(&mut tx).unwrap();
        let settings = Settings { track_wckey: true, ..Settings::default() };
        let caller = Caller::daemon(CLUSTER);
        let mut store = Self { tx, catalog, settings, caller, now: T0, owners: Vec::new() };
        store.with(|cx, catalog, _| {
            catalog.register(cx, "host", &RegisterController::default(), false)
        });
        let association = |account: &str, user: Option<&str>| Association {
            acct: Some(account.into()),
            cluster: Some(CLUSTER.into()),
            user: user.map(Into::into),
            parent_acct: user.is_none().then(|| "root".into()),
            ..Association::default()
        };
        let accounts = ["physics", "biology"].map(|name| Account {
            name: Some(name.into()),
            description: Some(name.into()),
            organization: Some(name.into()),
            assoc_list: Some(vec![association(name, None)]),
            ..Account::default()
        });
        store.manage(DbdMessage::DbdAddAccounts(list(accounts)));
        for (uid, name, account) in
            [(1, "alice", "physics"), (2, "bob", "physics"), (3, "carol", "biology")]
        {
            store.manage(DbdMessage::DbdAddUsers(list([User {
                name: Some(name.into()),
                default_acct: Some(account.into()),
                assoc_list: Some(vec![association(account, Some(name))]),
                ..User::default()
            }])));
            let id = store.catalog.association_id(CLUSTER, account, name, "").unwrap();
            store.owners.push((id, uid, account));
        }
        store
    }

    /// Returns a store that received a generated workload of `days` at its end.
    fn generated(seed: u64, jobs: u32, days: i64) -> Self {
        let mut store = Self::new();
        let reports = workload::generate(seed, &store.owners, jobs, T0, T0 + days * DAY);
        store.now = T0 + days * DAY;
        store.record(&Vec::from_iter(reports.into_iter().map(|(_, report)| report)));
        store
    }

    fn with<T>(&mut self, work: impl FnOnce(&Context, &mut Catalog, &mut Memory) -> T) -> T {
        let now = Time::from_secs(self.now);
        let cx = Context { caller: &self.caller, settings: &self.settings, now };
        work(&cx, &mut self.catalog, &mut self.tx)
    }

    fn manage(&mut self, request: DbdMessage) {
        self.with(|cx, catalog, tx| catalog.change(cx, tx, &request)).unwrap().unwrap();
    }

    fn log_in(&mut self, uid: u32, name: &str) {
        self.caller = Caller { uid, name: name.into(), is_daemon: false, ..self.caller.clone() };
    }

    fn record(&mut self, messages: &[DbdMessage]) -> Vec<DbdMessage> {
        self.with(|cx, catalog, tx| super::record(cx, catalog, tx, messages)).unwrap()
    }

    /// Runs the rollups that are due, and returns the number of pieces.
    fn roll_up(&mut self) -> usize {
        (1..)
            .find(|_| !self.with(|cx, catalog, tx| super::roll_up(cx, catalog, tx)).unwrap())
            .unwrap()
    }

    fn change(&mut self, request: &DbdMessage) -> Result<DbdMessage, Refusal> {
        let before = self.dump();
        let preview = self.with(|cx, catalog, tx| super::change(cx, catalog, tx, request, false));
        assert_eq!(self.dump(), before, "a preview writes nothing");
        let result = self.with(|cx, catalog, tx| super::change(cx, catalog, tx, request, true));
        assert_eq!(result, preview);
        result.unwrap().map(|(reply, _)| reply)
    }

    fn query(&mut self, request: &DbdMessage) -> Result<DbdMessage, Refusal> {
        self.with(|cx, catalog, tx| super::query(cx, catalog, tx, request)).unwrap()
    }

    fn try_jobs(&mut self, cond: &JobCond) -> Result<Vec<JobRecord>, Refusal> {
        self.with(|cx, catalog, tx| {
            let (mut query, mut jobs) = (JobQuery::new(cx, catalog, cond)?, Vec::new());
            while let Some(page) = query.next_page(catalog, tx)? {
                jobs.extend(page);
            }
            Ok(jobs)
        })
    }

    fn jobs(&mut self, cond: &JobCond) -> Vec<JobRecord> {
        self.try_jobs(cond).unwrap()
    }

    fn all<R: Record>(&mut self) -> Vec<R> {
        rows::select(&mut self.tx, [Range::of(R::TABLE, Vec::new())], |_| true).unwrap()
    }

    /// Returns the rows that are equal on all replicas.
    fn dump(&mut self) -> Vec<(&'static str, Row)> {
        let shared = TABLES.iter().filter(|table| table.name != Progress::TABLE.name);
        let rows = |table: &&'static Table| {
            let rows = Range::of(table, Vec::new()).rows(&mut self.tx, usize::MAX).unwrap();
            rows.into_iter().map(|row| (table.name, row)).collect::<Vec<_>>()
        };
        shared.flat_map(rows).collect()
    }

    #[track_caller]
    fn assert_same_rows(&mut self, other: &mut Self, what: &str) {
        let (own, other) = (self.dump(), other.dump());
        assert_eq!(own.iter().zip(&other).find(|(one, other)| one != other), None, "{what}");
        assert_eq!(own.len(), other.len(), "{what}");
    }
}

fn list<T>(records: impl IntoIterator<Item = T>) -> Listing<T> {
    Listing { records: Some(records.into_iter().collect()), return_code: 0 }
}

/// The filter of `sacct -a -S start -E end`.
fn window(start: i64, end: i64) -> JobCond {
    let (usage_start, usage_end) = (UnixTime(start), UnixTime(end));
    JobCond { flags: cond::NO_TRUNCATION, usage_start, usage_end, ..JobCond::default() }
}

/// The filter of `sacct -j job_id`.
fn by_id(job_id: u32) -> JobCond {
    let selected = SelectedStep { step_id: StepId::job(job_id), ..SelectedStep::default() };
    JobCond { step_list: Some(vec![selected]), ..window(0, 0) }
}

/// The schema is released: a later version may only append, and needs a migration.
#[test]
fn the_schema_is_as_released() {
    let mut text = String::new();
    for table in TABLES {
        text += &format!("table {} key {}\n", table.name, table.key);
        for column in table.columns {
            text += &format!("  {} {:?}\n", column.name, column.kind);
        }
        for index in table.indexes {
            assert!(!table.order(Some(index.name)).is_empty());
            text += &format!("  index {} {}\n", index.name, index.columns.join(" "));
        }
    }
    assert!(text == include_str!("schema-1.golden"), "the schema is now:\n{text}");
}
