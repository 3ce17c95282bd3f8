//! Adds accounts as sacctmgr does, submits jobs to them, and looks for the jobs as sacct does.

use flurm_wire::dbd::{
    Account, AccountCond, AssocCond, Association, Fini, JobCond, Listing, Modify,
};
use flurm_wire::{DbdMessage, Errno};
use serde::Deserialize;

use super::audit::{all_jobs, stores};
use super::{ClientContext, JobRequest, Workload, one_client, pause, percent};
use crate::spec::{CountRange, SpanRange};
use crate::system::CLUSTER;
use crate::world::history::{Answer, Effect, History, Order};
use crate::world::script::Plan;
use crate::world::{MachineId, TaskFuture};

/// Observation that an account's commit was acknowledged (1) or that none was sent (0).
const COMMITTED: &str = "committed";
/// Observation that a store lists (1) or lacks (0) the accepted job of an account.
const LISTED: &str = "listed by sacct";
/// Observation that a job that was submitted held is recorded with priority 0 (1) or another (0).
const FIRST_PRIORITY: &str = "recorded with its first priority";
/// Observation that a store omits (1) or lists (0) an account that was removed unused.
const ERASED: &str = "erased";
/// Job run time.
const RUN: SpanRange = SpanRange::micros(100_000, 3_000_000);

/// Operators who add an account for root, commit or roll back, and at once submit a job to it. The
/// cluster must have `AccountingStorageEnforce=associations`. A used account is modified once.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct ManageAccounts {
    /// Number of operators.
    #[serde(default = "one_client")]
    clients: u8,
    /// Total number of accounts.
    accounts: CountRange,
    /// Percent of accounts that are rolled back.
    #[serde(default)]
    rollback_percent: u8,
    /// Also submit each job held and release it, and add and remove an unused account.
    #[serde(default)]
    revises: bool,
    /// Pause between accounts.
    #[serde(default = "pause")]
    pause: SpanRange,
}

fn listing<T>(record: T) -> Listing<T> {
    Listing { records: vec![record].into(), return_code: 0 }
}

/// The requests of `sacctmgr add account` and `add user`, ending in a commit or a rollback.
fn additions(name: &str, commit: bool) -> [DbdMessage; 4] {
    let text = |text: &str| Some(text.to_owned());
    let (description, organization) = (text(name), text(name));
    let account = Account { name: text(name), description, organization, ..Account::default() };
    let base = Association { acct: text(name), cluster: text(CLUSTER), ..Association::default() };
    [
        DbdMessage::DbdAddAccounts(listing(account)),
        DbdMessage::DbdAddAssocs(listing(Association {
            parent_acct: text("root"),
            ..base.clone()
        })),
        DbdMessage::DbdAddAssocs(listing(Association { user: text("root"), ..base })),
        DbdMessage::DbdFini(Fini { close_conn: 0, commit: u16::from(commit) }),
    ]
}

fn named(name: &str) -> AccountCond {
    let named = AssocCond { acct_list: Some(vec![name.to_owned()]), ..AssocCond::default() };
    AccountCond { assoc_cond: Some(named), ..AccountCond::default() }
}

fn is_done(reply: &DbdMessage) -> bool {
    matches!(reply, DbdMessage::PersistRc(answer) if answer.rc == 0)
}

/// The requests of `sacctmgr modify account`, which is logged each time that it takes effect.
fn modification(name: &str) -> [DbdMessage; 2] {
    let cond = named(name);
    let rec = Account { description: Some("used".into()), ..Account::default() };
    [
        DbdMessage::DbdModifyAccounts(Box::new(Modify { cond, rec })),
        DbdMessage::DbdFini(Fini { close_conn: 0, commit: 1 }),
    ]
}

impl ClientContext {
    fn any_store(&mut self) -> MachineId {
        *self.rng.pick(&stores()).expect("the scenario has accounting")
    }

    fn observe(&self, account: &str, what: &str, value: bool) {
        self.tell(Effect::Observed { who: account.into(), what: what.into(), value: value.into() });
    }

    async fn add_account(&mut self, name: &str, commit: bool) {
        let (store, requests) = (self.any_store(), additions(name, commit));
        let replies = self.api.accounting(store, &requests).await;
        if !commit || replies.len() < requests.len() - 1 {
            self.observe(name, COMMITTED, false);
        } else if replies.get(requests.len() - 1).is_some_and(is_done) {
            flurm_base::sometimes!("an account was committed");
            self.observe(name, COMMITTED, true);
        }
    }

    async fn look_for(&mut self, account: &str, job: u32, was_held: bool) {
        let cond = JobCond { acct_list: vec![account.to_owned()].into(), ..all_jobs() };
        let (store, query) = (self.any_store(), [DbdMessage::DbdGetJobsCond(Box::new(cond))]);
        if let [DbdMessage::DbdGotJobs(jobs)] = &self.api.accounting(store, &query).await[..] {
            let own = jobs.records.iter().flatten().filter(|record| record.jobid == job);
            let first = own.min_by_key(|record| record.submit.0);
            self.observe(account, LISTED, first.is_some());
            if let Some(first) = first.filter(|_| was_held) {
                self.observe(account, FIRST_PRIORITY, first.priority == 0);
            }
        }
    }

    /// Adds and removes an account in two transactions, and looks for it among the deleted ones.
    async fn add_and_remove(&mut self, name: &str) {
        let mut requests = additions(name, true).to_vec();
        requests.push(DbdMessage::DbdRemoveAccounts(Box::new(named(name))));
        requests.push(DbdMessage::DbdFini(Fini { close_conn: 0, commit: 1 }));
        let store = self.any_store();
        let replies = self.api.accounting(store, &requests).await;
        if !replies.get(requests.len() - 1).is_some_and(is_done) {
            return;
        }
        // Older releases have a field for it, and newer ones bit 0 of the flags.
        let cond = AccountCond { with_deleted: 1, flags: 1, ..named(name) };
        let (store, query) = (self.any_store(), [DbdMessage::DbdGetAccounts(Box::new(cond))]);
        if let [DbdMessage::DbdGotAccounts(found)] = &self.api.accounting(store, &query).await[..] {
            flurm_base::sometimes!("an unused account was removed");
            self.observe(name, ERASED, found.records.as_ref().is_none_or(Vec::is_empty));
        }
    }
}

impl Workload for ManageAccounts {
    fn clients(&self) -> u8 {
        self.clients
    }

    fn operates(&self) -> bool {
        true
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        let what = self.clone();
        Box::pin(async move {
            for number in 0..ctx.share(what.accounts) {
                ctx.pause(what.pause).await;
                let key = format!("a{}-{number}", ctx.client);
                let commit = !percent(&mut ctx.rng, what.rollback_percent);
                ctx.add_account(&key, commit).await;
                let (run, account) = (RUN.draw(&mut ctx.rng), Some(key.clone()));
                let plan = Plan { run, cpus: 1, key: Some(key.clone()), ..Plan::default() };
                let held = what.revises;
                let wanted = JobRequest { key, plan, account, held, ..JobRequest::default() };
                if let Some(job) = ctx.submit(&wanted).await {
                    while held && matches!(ctx.order(Order::Release(job)).await, Answer::None) {
                        ctx.pause(what.pause).await;
                    }
                    ctx.look_for(&wanted.key, job, held).await;
                    let store = ctx.any_store();
                    ctx.api.accounting(store, &modification(&wanted.key)).await;
                }
                if what.revises {
                    ctx.add_and_remove(&format!("{}-unused", wanted.key)).await;
                }
            }
        })
    }

    fn check(&self, history: &History) -> Result<(), String> {
        let effects = || history.effects().iter().map(|(_, effect)| effect);
        for effect in effects() {
            let Effect::Observed { who, what, value } = effect else { continue };
            let answer = effects().find_map(|effect| match effect {
                Effect::Submitted { key, answer } if key == who => Some(answer),
                _ => None,
            });
            match (what.as_str(), value, answer) {
                (COMMITTED, 1, Some(Answer::Refused(error))) => {
                    let error = Errno(*error);
                    return Err(format!(
                        "a job of the committed account {who} was refused: {error}"
                    ));
                }
                (COMMITTED, 0, Some(Answer::Accepted(job))) => {
                    return Err(format!(
                        "job {job} was accepted for the uncommitted account {who}"
                    ));
                }
                (LISTED, 0, Some(Answer::Accepted(job))) => {
                    return Err(format!("sacct does not list job {job} after its submission"));
                }
                (FIRST_PRIORITY, 0, _) => {
                    return Err(format!("the job of {who} lost the priority of its submission"));
                }
                (ERASED, 0, _) => return Err(format!("the unused account {who} was not erased")),
                _ => {}
            }
        }
        Ok(())
    }
}
