//! Changes that users and administrators make to history.

use std::collections::BTreeSet;

use flurm_store::Tx;
use flurm_wire::dbd::{DbdMessage, JobCond, JobRecord, Modify, RollUsage, Transaction};
use flurm_wire::{Errno, NO_VAL, Registry as _, Release};

use super::codes::{ALTERED, cond, state};
use super::ingest::Batch;
use super::period::{self, or_open, seconds};
use super::rows::{Job, PAGE_ROWS, Record as _};
use super::{JobQuery, Scope, denied, log_transactions, reply, rollup, tres};
use crate::context::{items, listing, no_change};
use crate::cost::{Meter, ROW_BYTES};
use crate::{Catalog, Context, Refusal};

/// Jobs that one request may modify.
const MODIFIED_JOBS_MAX: usize = 100_000;
/// Text that one request may set in each job.
const JOB_TEXT_BYTES_MAX: usize = 256 << 10;
/// The same for all jobs together. Each job and its transaction get their own copy.
const TOTAL_TEXT_BYTES_MAX: usize = 128 << 20;

/// Handles `DBD_MODIFY_JOB`, `DBD_FIX_RUNAWAY_JOB` and `DBD_ROLL_USAGE`; `None` for other requests.
///
/// Returns the reply and whether anything changes. Without `commit`, `tx` is only read.
pub fn change(
    cx: &Context,
    catalog: &Catalog,
    tx: &mut dyn Tx,
    request: &DbdMessage,
    commit: bool,
) -> Option<Result<(DbdMessage, bool), Refusal>> {
    change_metered(cx, catalog, tx, request, commit, &mut Meter::unlimited())
}

/// Like [`change`], but refuses a request that costs more than `meter` allows before it writes.
pub(crate) fn change_metered(
    cx: &Context,
    catalog: &Catalog,
    tx: &mut dyn Tx,
    request: &DbdMessage,
    commit: bool,
    meter: &mut Meter,
) -> Option<Result<(DbdMessage, bool), Refusal>> {
    let done = || reply(request, Errno::SLURM_SUCCESS, None);
    let scope = Scope { cx, catalog, tx };
    Some(match request {
        DbdMessage::DbdModifyJob(modify) => {
            match modify_jobs(scope, modify, commit, meter) {
                Ok(_) if modify.cond.flags & cond::NO_WAIT != 0 => Ok((done(), true)),
                Ok(jobs) => Ok((DbdMessage::DbdGotList(listing(jobs)), true)),
                // Before 23.11 sacctmgr would print this as an error.
                Err(Refusal::Request { errno: Errno::SLURM_NO_CHANGE_IN_DATA, comment })
                    if cx.caller.release() < Release::V23_11 =>
                {
                    Ok((reply(request, Errno::SLURM_SUCCESS, Some(comment)), false))
                }
                Err(refusal) => Err(refusal),
            }
        }
        DbdMessage::DbdFixRunawayJob(list) => {
            fix_runaways(scope, items(&list.records), commit).map(|any| (done(), any))
        }
        DbdMessage::DbdRollUsage(range) => {
            repeat_rollup(scope, range, commit).map(|()| (done(), true))
        }
        _ => return None,
    })
}

pub(super) fn runaways_denied() -> Refusal {
    let comment = "You must have an AdminLevel>=Operator to fix runaway jobs";
    Refusal::new(Errno::ESLURM_ACCESS_DENIED, comment)
}

/// Modifies jobs, and returns a line for each.
pub(super) fn modify_jobs(
    Scope { cx, catalog, tx }: Scope,
    Modify { cond, rec: values }: &Modify<JobCond, JobRecord>,
    commit: bool,
    meter: &mut Meter,
) -> Result<Vec<String>, Refusal> {
    let is_operator = catalog.is_operator(cx.caller);
    let restricted = [&values.admin_comment, &values.system_comment, &values.tres_alloc_str];
    if !is_operator && restricted.iter().any(|value| value.is_some()) {
        return Err(denied());
    }
    let info = describe(values).ok_or_else(no_change)?;
    if info.len() > JOB_TEXT_BYTES_MAX {
        let comment = format!("the new values are longer than {JOB_TEXT_BYTES_MAX} bytes");
        return Err(Refusal::new(Errno::ESLURM_RESULT_TOO_LARGE, comment));
    }
    let jobs_max = MODIFIED_JOBS_MAX.min(TOTAL_TEXT_BYTES_MAX / info.len());
    let cond = JobCond { flags: cond.flags | cond::NO_DEFAULT_WINDOW, ..cond.clone() };
    let mut query = JobQuery::new(cx, catalog, &cond)?;
    let mut targets = Vec::new();
    while let Some(jobs) = query.next_jobs(catalog, tx)? {
        for job in jobs {
            if !is_operator && job.uid != cx.caller.uid {
                return Err(denied());
            }
            charge(meter, &job, &info)?;
            let wckey_id = wckey_id(cx, catalog, &job, values)?;
            targets.push((job.cluster, job.job_id, job.time_submit, wckey_id));
        }
        if targets.len() > jobs_max {
            let comment = format!("more than {jobs_max} jobs match; select fewer");
            return Err(Refusal::new(Errno::ESLURM_RESULT_TOO_LARGE, comment));
        }
    }
    if targets.is_empty() {
        return Err(no_change());
    }
    let clusters = targets.chunk_by(|one, other| one.0 == other.0).filter(|_| commit);
    for page in clusters.flat_map(|jobs| jobs.chunks(PAGE_ROWS)) {
        let mut batch = Batch::new(cx, tx, &page[0].0);
        batch.load_jobs(page.iter().map(|target| target.1))?;
        let mut log = Vec::new();
        for (cluster, job_id, submit, wckey_id) in page {
            let job = batch.job(*job_id, *submit);
            set(job, values, *wckey_id);
            log.push(Transaction {
                action: DbdMessage::DbdModifyJob(Box::default()).msg_type(),
                actor_name: Some(cx.caller.name.clone()),
                clusters: Some(cluster.clone()),
                set_info: Some(info.clone()),
                timestamp: cx.now.into(),
                where_query: Some(format!("job_db_inx={}", job.db_index)),
                ..Transaction::default()
            });
        }
        batch.save()?;
        log_transactions(tx, log)?;
    }
    let text = |submit| period::text(&cx.settings.zone, submit);
    Ok(targets
        .iter()
        .map(|(_, id, submit, _)| format!("{id} submitted at {}", text(*submit)))
        .collect())
}

/// Charges for the new values in a job's record and in its entry of the transaction log.
fn charge(meter: &mut Meter, job: &Job, info: &str) -> Result<(), Refusal> {
    if flurm_base::planted::is("dbd_does_not_charge_jobs") {
        return Ok(());
    }
    meter.rewrite(job.to_row().iter().filter_map(|value| value.text()).map(str::len).sum())?;
    meter.charge(2 * (ROW_BYTES + info.len()))
}

/// Returns the text of a modification for the transaction log; `None` if it sets nothing.
fn describe(values: &JobRecord) -> Option<String> {
    let texts = [
        ("derived_es", &values.derived_es),
        ("admin_comment", &values.admin_comment),
        ("system_comment", &values.system_comment),
        ("extra", &values.extra),
        ("wckey", &values.wckey),
        ("tres_alloc", &values.tres_alloc_str),
    ];
    let code = (values.derived_ec != NO_VAL).then(|| format!("derived_ec={}", values.derived_ec));
    let texts =
        texts.iter().filter_map(|(name, text)| Some(format!("{name}='{}'", text.as_ref()?)));
    Some(code.into_iter().chain(texts).collect::<Vec<_>>().join(", ")).filter(|all| !all.is_empty())
}

/// Returns the ID of the wckey that `job` has after the modification.
fn wckey_id(
    cx: &Context,
    catalog: &Catalog,
    job: &Job,
    values: &JobRecord,
) -> Result<u32, Refusal> {
    let Some(name) = &values.wckey else { return Ok(job.wckey_id) };
    if !cx.settings.track_wckey {
        return Ok(0);
    }
    let user = catalog.association(&job.cluster, job.assoc_id).and_then(|found| found.user);
    user.and_then(|user| catalog.find_wckey(&job.cluster, &user, name)).ok_or_else(|| {
        let comment = format!("the user of job {} has no wckey {name}; add it first", job.job_id);
        Refusal::new(Errno::ESLURM_INVALID_WCKEY, comment)
    })
}

fn set(job: &mut Job, values: &JobRecord, wckey_id: u32) {
    if values.derived_ec != NO_VAL {
        job.derived_exit_code = values.derived_ec;
    }
    for (column, value) in [
        (&mut job.comment, &values.derived_es),
        (&mut job.admin_comment, &values.admin_comment),
        (&mut job.system_comment, &values.system_comment),
        (&mut job.extra, &values.extra),
    ] {
        if value.is_some() {
            column.clone_from(value);
        }
    }
    if let Some(name) = &values.wckey {
        (job.wckey, job.wckey_id) = (name.clone(), wckey_id);
    }
    if let Some(changed) = &values.tres_alloc_str {
        let counts = tres::parse(&job.tres_allocated).chain(tres::parse(changed));
        job.tres_allocated = tres::format(counts.collect::<std::collections::BTreeMap<_, _>>());
    }
}

/// Ends jobs that the controller no longer knows at their last known time, so that they use nothing.
fn fix_runaways(scope: Scope, jobs: &[JobRecord], commit: bool) -> Result<bool, Refusal> {
    let Scope { cx, catalog, tx } = scope;
    if !catalog.is_operator(cx.caller) {
        return Err(runaways_denied());
    }
    let Some(first) = jobs.first() else { return Ok(false) };
    if jobs.iter().any(|job| job.cluster != first.cluster) {
        let comment = "runaway jobs can be fixed on only one cluster at a time";
        return Err(Refusal::new(Errno::SLURM_ERROR, comment));
    }
    let end_state = if first.flags & ALTERED == 0 { state::COMPLETED } else { first.state };
    if end_state != state::COMPLETED && end_state != state::FAILED {
        let comment = "runaway jobs can end only as COMPLETED or FAILED";
        return Err(Refusal::new(Errno::SLURM_ERROR, comment));
    }
    let cluster = first.cluster.as_ref().unwrap_or(&cx.caller.cluster).to_lowercase();
    let ids = Vec::from_iter(jobs.iter().map(|job| job.jobid).collect::<BTreeSet<_>>());
    let mut is_changed = false;
    for page in ids.chunks(PAGE_ROWS) {
        let mut batch = Batch::new(cx, tx, &cluster);
        batch.load_jobs(page.iter().copied())?;
        let open = page.iter().flat_map(|id| batch.attempts(*id)).filter(|job| job.time_end == 0);
        let ends = open.map(|job| {
            // A job that is held by an array's task limit has an infinite eligible time.
            let eligible = job.time_eligible.min(seconds(cx.now));
            (job.job_id, job.time_submit, job.time_submit.max(eligible).max(job.time_start))
        });
        let ends: Vec<_> = ends.collect();
        is_changed |= !ends.is_empty();
        if commit {
            for (job_id, submit, end) in ends {
                batch.end_job(job_id, submit, end_state, end)?;
            }
            batch.save()?;
        }
    }
    Ok(is_changed)
}

fn repeat_rollup(scope: Scope, range: &RollUsage, commit: bool) -> Result<(), Refusal> {
    let Scope { cx, catalog, tx } = scope;
    if !catalog.is_operator(cx.caller) {
        return Err(denied());
    }
    // Without a start, only what is due is rolled up.
    let interval = (or_open(seconds(range.start)), or_open(seconds(range.end)));
    for cluster in catalog.cluster_names().iter().filter(|_| commit) {
        rollup::repeat(cx, tx, cluster, interval)?;
    }
    Ok(())
}
