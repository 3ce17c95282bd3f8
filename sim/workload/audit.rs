//! Reads the accounting stores for the oracles, as sacct, sacctmgr and sreport would.

use std::fmt::Debug;

use flurm_wire::dbd::{AssocCond, Cluster, JobCond, JobRecord, Usage};
use flurm_wire::names::DBD_MODIFY_ACCOUNTS;
use flurm_wire::{BATCH_STEP, DbdMessage, NO_VAL, UnixTime};

use super::{ClientContext, Workload};
use crate::system::CLUSTER;
use crate::world::history::{Audit, Effect, SeenAttempt};
use crate::world::trace::digest_bytes;
use crate::world::{self, EPOCH, MachineId, TaskFuture};

/// `sacct --duplicates`, without `--truncate` (slurmdb.h, `JOBCOND_FLAG_*`).
const DUPLICATES_UNTRUNCATED: u32 = 1 << 0 | 1 << 2;
/// Includes the jobs that were never eligible.
pub(super) const NO_DEFAULT_WINDOW: u32 = 1 << 7;
/// The period that is read, from midnight. It is not a whole day, so usage is listed by hour.
const PERIOD_S: i64 = 23 * 3_600;
/// ID of the TRES `cpu`.
const CPU: u32 = 1;

/// Reads every store once.
#[derive(Clone, Copy, Debug)]
pub(super) struct Auditor;

impl Workload for Auditor {
    fn clients(&self) -> u8 {
        1
    }

    fn start(&self, mut ctx: ClientContext) -> TaskFuture {
        Box::pin(async move {
            let (requests, mut audits) = (requests(), Vec::new());
            let is_healed = |it: &MachineId| {
                world::with(|w| !w.history.left_broken.contains(&w.machine(*it).name))
            };
            for store in stores().into_iter().filter(is_healed) {
                let replies = ctx.api.accounting(store, &requests).await;
                if let Some(DbdMessage::DbdGotJobs(jobs)) = replies.first() {
                    let records = jobs.records.iter().flatten().cloned().collect();
                    world::with(|w| w.history.evidence.job_records.insert(store, records));
                }
                audits.push((world::with(|w| w.machine(store).name.clone()), audit(&replies)));
            }
            ctx.tell(Effect::Audited(audits));
        })
    }
}

/// The machines that serve the slurmdbd protocol.
pub(super) fn stores() -> Vec<MachineId> {
    crate::cluster::current().map(|cluster| cluster.stores()).unwrap_or_default()
}

/// The query of `sacct --allusers --duplicates`.
pub(super) fn all_jobs() -> JobCond {
    JobCond {
        flags: DUPLICATES_UNTRUNCATED,
        cluster_list: vec![CLUSTER.to_owned()].into(),
        ..JobCond::default()
    }
}

fn requests() -> [DbdMessage; 5] {
    let (start, end) = (UnixTime(EPOCH.secs()), UnixTime(EPOCH.secs() + PERIOD_S));
    let rec = Cluster { name: Some(CLUSTER.into()), ..Cluster::default() };
    [
        DbdMessage::DbdGetJobsCond(Box::new(JobCond {
            flags: DUPLICATES_UNTRUNCATED | NO_DEFAULT_WINDOW,
            ..all_jobs()
        })),
        DbdMessage::DbdGetClusterUsage(Box::new(Usage { rec, start, end })),
        DbdMessage::DbdGetTxn(Box::default()),
        DbdMessage::DbdGetAssocs(Box::new(Some(AssocCond::default()))),
        DbdMessage::DbdGetEvents(Box::default()),
    ]
}

fn audit(replies: &[DbdMessage]) -> Option<Audit> {
    let [
        DbdMessage::DbdGotJobs(jobs),
        DbdMessage::DbdGotClusterUsage(usage),
        DbdMessage::DbdGotTxn(transactions),
        DbdMessage::DbdGotAssocs(associations),
        DbdMessage::DbdGotEvents(events),
    ] = replies
    else {
        return None;
    };
    let mut records: Vec<&JobRecord> = jobs.records.iter().flatten().collect();
    records.sort_by_key(|record| (record.jobid, record.submit.0));
    let digest = |listing: &dyn Debug| digest_bytes(format!("{listing:?}").as_bytes());
    let hours = usage.rec.accounting_list.iter().flatten().filter(|hour| hour.tres_rec.id == CPU);
    let modified =
        transactions.records.iter().flatten().filter(|one| one.action == DBD_MODIFY_ACCOUNTS);
    Some(Audit {
        attempts: records.into_iter().map(attempt).collect(),
        modified_accounts: modified.filter_map(|one| one.where_query.clone()).collect(),
        cpu_seconds: hours.map(|hour| (hour.period_start.0, hour.alloc_secs)).collect(),
        digests: vec![
            ("jobs", digest(jobs)),
            ("transactions", digest(transactions)),
            ("associations", digest(associations)),
            ("events", digest(events)),
        ],
    })
}

fn attempt(record: &JobRecord) -> SeenAttempt {
    let mut counts = record.tres_alloc_str.as_deref().unwrap_or_default().split(',');
    let cpus = counts.find_map(|count| count.strip_prefix(&format!("{CPU}="))?.parse().ok());
    let batch = record.steps.iter().filter(|step| step.step_id.step_id == BATCH_STEP);
    SeenAttempt {
        job: record.jobid,
        state: record.state,
        exit: record.exitcode,
        nodes: record.nodes.clone().unwrap_or_default(),
        cpus: cpus.unwrap_or(0),
        start: if record.start.0 == i64::from(NO_VAL) { 0 } else { record.start.0 },
        end: record.end.0,
        batch_steps: batch.map(|step| (u32::from(step.state), step.end.0)).collect(),
    }
}
