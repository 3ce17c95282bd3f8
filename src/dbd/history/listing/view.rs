//! Stored jobs and steps as the records that sacct receives.

use std::collections::{BTreeMap, BTreeSet};

use flurm_store::{Row, StoreError, Tx};
use flurm_wire::dbd::{JobRecord, StepRecord, StepStats};
use flurm_wire::{INFINITE, NO_VAL, StepId, UnixTime};

use super::filter::Filter;
use crate::Catalog;
use crate::history::codes::{START_RECEIVED, cond, state};
use crate::history::period::or_open;
use crate::history::rows::{
    Job, Record, Reservation, Step, Suspension, Text, TextKind, suspended_within,
};

/// Converts jobs of one cluster, with their steps and texts.
pub(super) fn records(
    filter: &Filter,
    catalog: &Catalog,
    tx: &mut dyn Tx,
    jobs: Vec<Job>,
) -> Result<Vec<JobRecord>, StoreError> {
    let suspensions = Suspension::of(tx, &jobs)?;
    let mut steps = steps(filter, tx, &jobs)?;
    let reservations = reservation_names(tx, &jobs)?;
    let mut records = Vec::with_capacity(jobs.len());
    for (job, resv_name) in jobs.into_iter().zip(reservations) {
        let key = (job.job_id, job.time_submit);
        let suspensions = suspensions.get(&key).map_or(&[][..], Vec::as_slice);
        let wanted = wanted_steps(filter, &job);
        let steps = steps.remove(&key).unwrap_or_default().into_iter().filter(|step| {
            wanted.as_ref().is_none_or(|ids| ids.contains(&step.step_id.cast_unsigned()))
                && step.time_start <= or_open(filter.end)
                && or_open(step.time_end) >= filter.start
                && filter.nodes.accepts(&step.nodes)
        });
        let mut record = JobRecord {
            steps: steps.map(|step| step_record(filter, &job, suspensions, step)).collect(),
            show_full: wanted.is_none().into(),
            script: text(filter.has(cond::SCRIPT), tx, &job, TextKind::Script)?,
            env: text(filter.has(cond::ENVIRONMENT), tx, &job, TextKind::Environment)?,
            resv_name,
            ..numbers(&job)
        };
        set_times(&mut record, filter, &job, suspensions);
        set_texts(&mut record, catalog, job);
        records.push(record);
    }
    Ok(records)
}

/// Returns the steps of `jobs` by job ID and submit time.
fn steps(
    filter: &Filter,
    tx: &mut dyn Tx,
    jobs: &[Job],
) -> Result<BTreeMap<(u32, i64), Vec<Step>>, StoreError> {
    let mut found = BTreeMap::<_, Vec<Step>>::new();
    let is_pending_only =
        filter.states.0.as_ref().is_some_and(|all| all.iter().eq(&[state::PENDING]));
    let is_wanted = !is_pending_only && !filter.has(cond::NO_STEPS | cond::RUNAWAY);
    let Some(first) = jobs.first().filter(|_| is_wanted) else { return Ok(found) };
    let ids: BTreeSet<u32> =
        jobs.iter().filter(|job| job.step_count != 0).map(|job| job.job_id).collect();
    for step in Step::get_many(tx, &Job::prefixes(&first.cluster, ids))? {
        found.entry((step.job_id, step.job_time_submit)).or_default().push(step);
    }
    Ok(found)
}

/// Returns the steps that `--jobs` names, or `None` for the whole job.
fn wanted_steps(filter: &Filter, job: &Job) -> Option<BTreeSet<u32>> {
    let ids: BTreeSet<u32> = filter.selections(job).map(|one| one.step_id.step_id).collect();
    (!ids.is_empty() && !ids.contains(&NO_VAL)).then_some(ids)
}

/// Returns the name that each job's reservation had when the job started.
pub(super) fn reservation_names(
    tx: &mut dyn Tx,
    jobs: &[Job],
) -> Result<Vec<Option<String>>, StoreError> {
    let reserved = jobs.iter().filter(|job| job.reservation_id != 0);
    let keys: BTreeSet<Row> =
        reserved.map(|job| vec![job.cluster.as_str().into(), job.reservation_id.into()]).collect();
    let rows = Reservation::get_many(tx, &Vec::from_iter(keys))?;
    let name = |job: &Job| {
        let (id, time) = (job.reservation_id, job.time_start.max(job.time_submit));
        let own = &rows[rows.partition_point(|row| row.reservation_id < id)..];
        let own = &own[..own.partition_point(|row| row.reservation_id == id)];
        let begun = own.partition_point(|row| row.time_start <= time);
        own.get(begun.saturating_sub(1)).map(|row| row.name.clone())
    };
    Ok(jobs.iter().map(name).collect())
}

fn text(
    is_wanted: bool,
    tx: &mut dyn Tx,
    job: &Job,
    kind: TextKind,
) -> Result<Option<String>, StoreError> {
    if !is_wanted {
        return Ok(Some(String::new()));
    }
    let Some(hash) = job.hash(kind) else { return Ok(None) };
    Ok(Text::get(tx, &kind.key(&job.cluster, hash))?.map(|text| text.content))
}

fn duration(seconds: i64) -> u32 {
    u32::try_from(seconds.max(0)).unwrap_or(u32::MAX)
}

fn numbers(job: &Job) -> JobRecord {
    JobRecord {
        alloc_nodes: job.node_count,
        array_job_id: job.array_job_id,
        array_max_tasks: job.array_max_tasks,
        array_task_id: job.array_task_id,
        associd: job.assoc_id,
        db_index: job.db_index,
        derived_ec: job.derived_exit_code,
        eligible: UnixTime(job.time_eligible),
        exitcode: job.exit_code,
        flags: job.flags,
        gid: job.gid,
        jobid: job.job_id,
        het_job_id: job.het_job_id,
        het_job_offset: job.het_job_offset,
        priority: job.priority,
        qosid: job.qos_id,
        req_cpus: job.cpus_requested,
        req_mem: job.memory_requested,
        requid: job.kill_uid.unwrap_or(INFINITE),
        restart_cnt: job.restarts,
        resvid: job.reservation_id,
        sluid: job.sluid,
        state: job.state,
        state_reason_prev: job.reason,
        segment_size: job.segment_size,
        submit: UnixTime(job.time_submit),
        timelimit: job.time_limit,
        uid: job.uid,
        wckeyid: job.wckey_id,
        ..JobRecord::default()
    }
}

fn set_times(record: &mut JobRecord, filter: &Filter, job: &Job, suspensions: &[Suspension]) {
    let (mut start, mut end) = (job.time_start.min(or_open(job.time_end)), job.time_end);
    let suspended = if filter.has(cond::NO_TRUNCATION) {
        let open = suspensions.iter().rfind(|row| row.time_end == 0);
        job.suspended_seconds + open.map_or(0, |row| (filter.now - row.time_start).max(0))
    } else {
        end = or_open(end).min(or_open(filter.end)).min(filter.now);
        start = if start == 0 { end } else { start.max(filter.start) };
        suspended_within(suspensions, (start, end))
    };
    let until = if end == 0 { filter.now } else { end };
    record.elapsed = if start == 0 { 0 } else { duration(until - start - suspended) };
    record.suspended = duration(suspended);
    let never_ran = start == 0 && end != 0 && job.flags & START_RECEIVED != 0;
    record.start = UnixTime(if never_ran { NO_VAL.into() } else { start });
    record.end = UnixTime(end);
}

fn set_texts(record: &mut JobRecord, catalog: &Catalog, job: Job) {
    let name =
        |names: &[&str], code: u8| Some((*names.get(usize::from(code)).unwrap_or(&"NO")).into());
    record.account = job.account.filter(|account| !account.is_empty());
    if let Some(association) = catalog.association(&job.cluster, job.assoc_id) {
        record.account.get_or_insert(association.account);
        record.user = association.user;
        record.lft = association.lft;
        record.lineage = Some(association.lineage);
    }
    record.exclusive = name(&["NO", "NODE", "USER", "MCS", "TOPO"], job.exclusive);
    record.oversubscribe = name(&["NO", "YES", "OK"], job.oversubscribe);
    record.admin_comment = job.admin_comment;
    record.array_task_str = job.array_tasks.filter(|tasks| !tasks.is_empty());
    record.cluster = Some(job.cluster);
    record.constraints = Some(job.features);
    record.container = job.container;
    record.derived_es = job.comment;
    record.extra = job.extra;
    record.failed_node = job.failed_node;
    record.jobname = Some(job.name);
    record.licenses = job.licenses;
    record.mcs_label = Some(job.mcs_label);
    record.nodes = Some(job.nodes);
    record.partition = Some(job.partition_name);
    record.qos_req = job.qos_requested;
    record.resv_req = job.reservation_requested.filter(|name| !name.is_empty());
    record.std_err = Some(job.std_err);
    record.std_in = Some(job.std_in);
    record.std_out = Some(job.std_out);
    record.submit_line = job.submit_line;
    record.system_comment = job.system_comment;
    record.tres_alloc_str = Some(job.tres_allocated);
    record.tres_req_str = Some(job.tres_requested);
    record.wckey = Some(job.wckey);
    record.work_dir = Some(job.work_dir);
}

/// Completes the state and the times of a step from those of its job, and truncates them.
fn settle(filter: &Filter, job: &Job, suspensions: &[Suspension], step: &mut Step) {
    if step.time_end == 0 {
        if job.time_end != 0 && job.state != state::RESIZING {
            (step.time_end, step.state) = (job.time_end, job.state);
        } else if job.state == state::SUSPENDED {
            step.state = state::SUSPENDED;
        }
        let end = or_open(step.time_end).min(filter.now);
        step.suspended_seconds = suspended_within(suspensions, (step.time_start, end));
    }
    if !filter.has(cond::NO_TRUNCATION) && filter.start != 0 {
        let start =
            if step.time_start == 0 { step.time_end } else { step.time_start.max(filter.start) };
        let end = or_open(step.time_end).min(or_open(filter.end)).min(filter.now);
        (step.time_start, step.time_end) = if start > end { (0, 0) } else { (start, end) };
    }
}

fn step_record(
    filter: &Filter,
    job: &Job,
    suspensions: &[Suspension],
    mut step: Step,
) -> StepRecord {
    settle(filter, job, suspensions, &mut step);
    let until = if step.time_end == 0 { filter.now } else { step.time_end };
    let elapsed = until - step.time_start - step.suspended_seconds;
    StepRecord {
        container: step.container,
        elapsed: if step.time_start == 0 { 0 } else { duration(elapsed) },
        end: UnixTime(step.time_end),
        exitcode: step.exit_code,
        nnodes: step.node_count,
        nodes: Some(step.nodes),
        ntasks: step.task_count,
        req_cpufreq_min: step.cpu_freq_min,
        req_cpufreq_max: step.cpu_freq_max,
        req_cpufreq_gov: step.cpu_freq_governor,
        requid: step.kill_uid.unwrap_or(INFINITE),
        stats: StepStats {
            act_cpufreq: step.cpu_freq_actual.into(),
            consumed_energy: step.energy,
            tres_usage_in_ave: Some(step.tres_in_average),
            tres_usage_in_max: Some(step.tres_in_max),
            tres_usage_in_max_nodeid: Some(step.tres_in_max_node),
            tres_usage_in_max_taskid: Some(step.tres_in_max_task),
            tres_usage_in_min: Some(step.tres_in_min),
            tres_usage_in_min_nodeid: Some(step.tres_in_min_node),
            tres_usage_in_min_taskid: Some(step.tres_in_min_task),
            tres_usage_in_tot: Some(step.tres_in_total),
            tres_usage_out_ave: Some(step.tres_out_average),
            tres_usage_out_max: Some(step.tres_out_max),
            tres_usage_out_max_nodeid: Some(step.tres_out_max_node),
            tres_usage_out_max_taskid: Some(step.tres_out_max_task),
            tres_usage_out_min: Some(step.tres_out_min),
            tres_usage_out_min_nodeid: Some(step.tres_out_min_node),
            tres_usage_out_min_taskid: Some(step.tres_out_min_task),
            tres_usage_out_tot: Some(step.tres_out_total),
        },
        start: UnixTime(step.time_start),
        state: u16::try_from(step.state).unwrap_or(state::CANCELLED as u16),
        step_id: StepId {
            step_het_comp: step.het_component,
            ..StepId::step(step.job_id, step.step_id.cast_unsigned())
        },
        stepname: Some(step.name),
        cwd: Some(step.work_dir),
        std_err: Some(step.std_err),
        std_in: Some(step.std_in),
        std_out: Some(step.std_out),
        submit_line: step.submit_line,
        suspended: duration(step.suspended_seconds),
        sys_cpu_sec: step.system_seconds,
        sys_cpu_usec: step.system_microseconds,
        task_dist: step.task_distribution,
        timelimit: step.time_limit,
        tot_cpu_sec: step.user_seconds.saturating_add(step.system_seconds),
        tot_cpu_usec: step.user_microseconds.saturating_add(step.system_microseconds),
        tres_alloc_str: Some(step.tres_allocated),
        user_cpu_sec: step.user_seconds,
        user_cpu_usec: step.user_microseconds,
    }
}
