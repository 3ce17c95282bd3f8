//! Copies of jobs, with their steps, suspensions, scripts and environments.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::{hex, kangaroo_twelve};
use flurm_store::{StoreError, Tx};
use flurm_wire::dbd::{DbdMessage, JobRecord, StepRecord};
use flurm_wire::{INFINITE, NO_VAL, Registry as _};

use super::{Checkpoint, text};
use crate::history::codes::state;
use crate::history::period::seconds;
use crate::history::rows::{
    self, Job, PAGE_ROWS, Range, Record, Step, Suspension, Text, TextKind, TextUse, Transaction,
};

/// The job ID and the submit time, which identify a record within a cluster.
pub type JobKey = (u32, i64);

/// A job as slurmdbd lists it without truncation, with its steps, script and environment.
#[derive(Clone, Debug)]
pub struct CopiedJob {
    /// The record.
    pub record: JobRecord,
    /// Its suspensions. One that has not ended has an end of 0.
    pub suspensions: Vec<(i64, i64)>,
}

fn stored_jobs(
    tx: &mut dyn Tx,
    cluster: &str,
    ids: impl Iterator<Item = u32>,
) -> Result<BTreeMap<JobKey, Job>, StoreError> {
    let jobs = Job::get_many(tx, &Job::prefixes(cluster, ids.collect::<BTreeSet<_>>()))?;
    Ok(jobs.into_iter().map(|job| ((job.job_id, job.time_submit), job)).collect())
}

/// Returns the listed jobs, except those that an earlier run has copied in their final form.
pub fn outdated(
    tx: &mut dyn Tx,
    cluster: &str,
    earlier: Option<Checkpoint>,
    mut listed: Vec<JobRecord>,
) -> Result<Vec<JobRecord>, StoreError> {
    let has_settled = |job: &JobRecord| earlier.is_some_and(|it| it.has_settled(job.end.0));
    let mut current = BTreeSet::new();
    for page in listed.chunks(PAGE_ROWS) {
        let ids = page.iter().filter(|job| has_settled(job)).map(|job| job.jobid);
        let stored = stored_jobs(tx, cluster, ids)?;
        current.extend(stored.into_iter().map(|(key, job)| (key, job.state, job.time_end)));
    }
    listed.retain(|job| {
        !has_settled(job) || !current.contains(&((job.jobid, job.submit.0), job.state, job.end.0))
    });
    Ok(listed)
}

/// Returns the stored jobs that have not ended.
pub fn unfinished_jobs(tx: &mut dyn Tx, cluster: &str) -> Result<BTreeSet<JobKey>, StoreError> {
    let mut keys = BTreeSet::new();
    rows::each(tx, [Job::unfinished(cluster)], |job: Job| {
        keys.insert((job.job_id, job.time_submit));
    })?;
    Ok(keys)
}

/// Returns the stored jobs that `sacctmgr modify job` has changed since about `earlier`.
pub fn modified_jobs(
    tx: &mut dyn Tx,
    cluster: &str,
    earlier: Checkpoint,
) -> Result<BTreeSet<JobKey>, StoreError> {
    let (action, mut indexes) = (DbdMessage::DbdModifyJob(Box::default()).msg_type(), Vec::new());
    let recent = Range::indexed(Transaction::TABLE, "by_time", Vec::new());
    let recent = recent.between(earlier.until - super::walk::OVERLAP_S, super::TIME_MAX);
    rows::each(tx, [recent], |row: Transaction| {
        let index = row.target.strip_prefix("job_db_inx=").filter(|_| row.action == action);
        indexes.extend(index.and_then(|index| index.parse::<u64>().ok()));
    })?;
    let range =
        |index: u64| Range::indexed(Job::TABLE, "by_db_index", vec![cluster.into(), index.into()]);
    let mut keys = BTreeSet::new();
    rows::each(tx, indexes.into_iter().map(range), |job: Job| {
        keys.insert((job.job_id, job.time_submit));
    })?;
    Ok(keys)
}

/// Removes jobs with their steps and suspensions.
pub fn remove_jobs(
    tx: &mut dyn Tx,
    cluster: &str,
    keys: &BTreeSet<JobKey>,
) -> Result<(), StoreError> {
    let mut stored = stored_jobs(tx, cluster, keys.iter().map(|key| key.0))?;
    stored.retain(|key, _| keys.contains(key));
    let with_steps = stored.values().filter(|job| job.step_count != 0).map(|job| job.job_id);
    for step in Step::get_many(tx, &Job::prefixes(cluster, with_steps.collect::<BTreeSet<_>>()))? {
        if keys.contains(&(step.job_id, step.job_time_submit)) {
            step.delete(tx)?;
        }
    }
    for job in stored.values() {
        if job.suspension_count != 0 {
            tx.delete(Suspension::TABLE, &job.key())?;
        }
        job.delete(tx)?;
    }
    Ok(())
}

/// Stores jobs in place of their earlier copies.
pub fn put_jobs(tx: &mut dyn Tx, cluster: &str, jobs: Vec<CopiedJob>) -> Result<(), StoreError> {
    let keys = jobs.iter().map(|job| (job.record.jobid, seconds(job.record.submit)));
    remove_jobs(tx, cluster, &keys.collect())?;
    let mut texts = BTreeMap::new();
    for CopiedJob { mut record, suspensions } in jobs {
        let (steps, contents) =
            (std::mem::take(&mut record.steps), [record.script.take(), record.env.take()]);
        let mut job = Job { cluster: cluster.into(), ..numbers(&record) };
        set_texts(&mut job, record);
        job.step_count = u32::try_from(steps.len()).unwrap_or(u32::MAX);
        job.suspension_count = u32::try_from(suspensions.len()).unwrap_or(u32::MAX);
        if suspensions.last().is_some_and(|last| last.1 == 0) {
            job.suspended_seconds = suspensions.iter().map(|it| (it.1 - it.0).max(0)).sum();
        }
        for (kind, content) in TextKind::ALL.into_iter().zip(contents) {
            let Some(content) = content.filter(|content| !content.is_empty()) else { continue };
            let hash = hash(kind, &content);
            let (_, used) = texts.entry((kind, hash.clone())).or_insert((content, 0));
            *used = job.time_submit.max(job.time_end).max(*used);
            match kind {
                TextKind::Script => job.script_hash = Some(hash),
                TextKind::Environment => job.environment_hash = Some(hash),
            }
        }
        job.derive();
        job.put(tx)?;
        steps.into_iter().try_for_each(|record| step(&job, record).put(tx))?;
        for (time_start, time_end) in suspensions {
            let (cluster, job_id, job_time_submit) = (cluster.into(), job.job_id, job.time_submit);
            Suspension { cluster, job_id, job_time_submit, time_start, time_end }.put(tx)?;
        }
    }
    put_texts(tx, cluster, texts)
}

/// Returns the hash by which flurmctld refers to a text. It sends a text only at the submission,
/// so the later records of a pending job must find the copy.
fn hash(kind: TextKind, content: &str) -> String {
    let hashed = match kind {
        TextKind::Script => content,
        TextKind::Environment => content.strip_suffix('\n').unwrap_or(content),
    };
    format!("2:{}", hex::encode(&kangaroo_twelve(hashed.as_bytes(), b"")))
}

fn put_texts(
    tx: &mut dyn Tx,
    cluster: &str,
    texts: BTreeMap<(TextKind, String), (String, i64)>,
) -> Result<(), StoreError> {
    let keys: Vec<_> = texts.keys().map(|(kind, hash)| kind.key(cluster, hash)).collect();
    let stored = TextUse::get_many(tx, &keys)?.into_iter();
    let stored: BTreeMap<_, _> = stored.map(|it| ((it.kind, it.hash), it.time_used)).collect();
    for ((kind, hash), (content, used)) in texts {
        let (cluster, kind) = (cluster.to_owned(), kind.name().to_owned());
        let before = stored.get(&(kind.clone(), hash.clone())).copied();
        let time_used = used.max(before.unwrap_or(0));
        let row = TextUse { cluster, kind, hash, time_used, is_stored: 1 };
        row.put(tx)?;
        if before.is_none() {
            Text { cluster: row.cluster, kind: row.kind, hash: row.hash, content }.put(tx)?;
        }
    }
    Ok(())
}

fn numbers(it: &JobRecord) -> Job {
    let code = |names: &[&str], name: &Option<String>| {
        names.iter().position(|known| Some(*known) == name.as_deref()).unwrap_or(0) as u8
    };
    // The pending tasks of an array are a hexadecimal mask.
    let mask = it.array_task_str.as_deref().and_then(|tasks| tasks.strip_prefix("0x"));
    let digits = mask.unwrap_or_default().chars().filter_map(|digit| digit.to_digit(16));
    Job {
        job_id: it.jobid,
        time_submit: seconds(it.submit),
        db_index: it.db_index,
        sluid: it.sluid,
        time_eligible: seconds(it.eligible),
        time_start: if it.start.0 == i64::from(NO_VAL) { 0 } else { seconds(it.start) },
        time_end: seconds(it.end),
        state: it.state,
        uid: it.uid,
        gid: it.gid,
        assoc_id: it.associd,
        qos_id: it.qosid,
        wckey_id: it.wckeyid,
        reservation_id: it.resvid,
        array_job_id: it.array_job_id,
        array_task_id: it.array_task_id,
        array_max_tasks: it.array_max_tasks,
        array_tasks_pending: digits.map(u32::count_ones).fold(0, u32::saturating_add),
        het_job_id: it.het_job_id,
        het_job_offset: it.het_job_offset,
        flags: it.flags,
        priority: it.priority,
        reason: it.state_reason_prev,
        restarts: it.restart_cnt,
        time_limit: it.timelimit,
        cpus_requested: it.req_cpus,
        memory_requested: it.req_mem,
        node_count: it.alloc_nodes,
        segment_size: it.segment_size,
        exclusive: code(&["NO", "NODE", "USER", "MCS", "TOPO"], &it.exclusive),
        oversubscribe: code(&["NO", "YES", "OK"], &it.oversubscribe),
        exit_code: it.exitcode,
        derived_exit_code: it.derived_ec,
        kill_uid: Some(it.requid).filter(|uid| *uid != INFINITE),
        suspended_seconds: it.suspended.into(),
        ..Job::default()
    }
}

fn set_texts(job: &mut Job, it: JobRecord) {
    job.name = text(it.jobname);
    job.account = it.account;
    job.partition_name = text(it.partition);
    job.nodes = text(it.nodes);
    job.tres_requested = text(it.tres_req_str);
    job.tres_allocated = text(it.tres_alloc_str);
    job.wckey = text(it.wckey);
    job.array_tasks = it.array_task_str;
    job.qos_requested = it.qos_req;
    job.reservation_requested = it.resv_req;
    job.features = text(it.constraints);
    job.licenses = it.licenses;
    job.mcs_label = text(it.mcs_label);
    job.container = it.container;
    job.work_dir = text(it.work_dir);
    job.std_in = text(it.std_in);
    job.std_out = text(it.std_out);
    job.std_err = text(it.std_err);
    job.submit_line = it.submit_line;
    job.failed_node = it.failed_node;
    job.comment = it.derived_es;
    job.admin_comment = it.admin_comment;
    job.system_comment = it.system_comment;
    job.extra = it.extra;
}

fn step(job: &Job, it: StepRecord) -> Step {
    let (stats, state) = (it.stats, u32::from(it.state));
    Step {
        cluster: job.cluster.clone(),
        job_id: job.job_id,
        step_id: it.step_id.step_id.cast_signed(),
        het_component: it.step_id.step_het_comp,
        job_time_submit: job.time_submit,
        time_start: seconds(it.start),
        time_end: seconds(it.end),
        // A listing derives the suspension of a running step from its job.
        state: if state == state::SUSPENDED && it.end.0 == 0 { state::RUNNING } else { state },
        exit_code: it.exitcode,
        kill_uid: Some(it.requid).filter(|uid| *uid != INFINITE),
        suspended_seconds: it.suspended.into(),
        time_limit: it.timelimit,
        node_count: it.nnodes,
        task_count: it.ntasks,
        task_distribution: it.task_dist,
        cpu_freq_min: it.req_cpufreq_min,
        cpu_freq_max: it.req_cpufreq_max,
        cpu_freq_governor: it.req_cpufreq_gov,
        cpu_freq_actual: stats.act_cpufreq as u32,
        user_seconds: it.user_cpu_sec,
        user_microseconds: it.user_cpu_usec,
        system_seconds: it.sys_cpu_sec,
        system_microseconds: it.sys_cpu_usec,
        energy: stats.consumed_energy,
        name: text(it.stepname),
        nodes: text(it.nodes),
        tres_allocated: text(it.tres_alloc_str),
        container: it.container,
        work_dir: text(it.cwd),
        std_in: text(it.std_in),
        std_out: text(it.std_out),
        std_err: text(it.std_err),
        submit_line: it.submit_line,
        tres_in_average: text(stats.tres_usage_in_ave),
        tres_in_max: text(stats.tres_usage_in_max),
        tres_in_max_node: text(stats.tres_usage_in_max_nodeid),
        tres_in_max_task: text(stats.tres_usage_in_max_taskid),
        tres_in_min: text(stats.tres_usage_in_min),
        tres_in_min_node: text(stats.tres_usage_in_min_nodeid),
        tres_in_min_task: text(stats.tres_usage_in_min_taskid),
        tres_in_total: text(stats.tres_usage_in_tot),
        tres_out_average: text(stats.tres_usage_out_ave),
        tres_out_max: text(stats.tres_usage_out_max),
        tres_out_max_node: text(stats.tres_usage_out_max_nodeid),
        tres_out_max_task: text(stats.tres_usage_out_max_taskid),
        tres_out_min: text(stats.tres_usage_out_min),
        tres_out_min_node: text(stats.tres_usage_out_min_nodeid),
        tres_out_min_task: text(stats.tres_usage_out_min_taskid),
        tres_out_total: text(stats.tres_usage_out_tot),
    }
}
