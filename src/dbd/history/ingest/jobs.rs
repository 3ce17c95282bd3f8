//! Reports of jobs: start, suspension and end.

use flurm_store::StoreError;
use flurm_wire::dbd::{ClusterTres, IdRc, JobComplete, JobStart, JobSuspend};
use flurm_wire::{Errno, NO_VAL, NO_VAL64};

use super::{Batch, invalid, update};
use crate::history::codes::{OUT_OF_MEMORY_EXIT, START_RECEIVED, state};
use crate::history::period::{TIME_MAX, or_open, seconds};
use crate::history::rows::{self, Job, Record, Suspension};
use crate::{Catalog, Refusal};

const NO_NAME: &str = "allocation";
const NO_NODES: &str = "None assigned";
/// The first job ID that names a cluster of a federation.
const FEDERATED_ID_FIRST: u32 = 1 << 26;

/// Returns the record of a job whose start has not been reported.
pub(super) fn blank(cluster: &str, job_id: u32, submit: i64) -> Job {
    Job {
        cluster: cluster.to_owned(),
        job_id,
        time_submit: submit,
        // Controllers before 24.11 get their index from the store.
        db_index: u64::from(job_id) << 32 | submit.cast_unsigned(),
        array_task_id: NO_VAL,
        het_job_offset: NO_VAL,
        name: NO_NAME.into(),
        nodes: NO_NODES.into(),
        ..Job::default()
    }
}

/// Returns the user who ended a job or a step; Slurm sends -1 for none.
pub(super) fn kill_uid(uid: u32) -> Option<u32> {
    (uid != u32::MAX).then_some(uid)
}

/// Adds the exit code of a step to the job's derived exit code.
pub(super) fn derive_exit_code(job: &mut Job, code: u32) {
    let highest = code.max(job.derived_exit_code);
    job.derived_exit_code = if code == OUT_OF_MEMORY_EXIT { code } else { highest };
}

const fn is_index(db_index: u64) -> bool {
    db_index != 0 && db_index != NO_VAL64
}

/// Returns whether a report with `db_index` is of a later record than `job`, even if their submit
/// times are equal. A cluster can lose its copy of a federated job and get another within a second.
const fn precedes(job: &Job, db_index: u64) -> bool {
    (job.job_id >= FEDERATED_ID_FIRST || job.state == state::REVOKED)
        && job.time_end != 0
        && job.state != state::RESIZING
        && is_index(db_index)
        && job.db_index != db_index
}

impl Batch<'_> {
    /// Returns the first second from `submit` on that no earlier record of the job has as its key.
    fn key_time(&self, job_id: u32, db_index: u64, submit: i64) -> i64 {
        let earlier = self.attempts(job_id).filter(|job| precedes(job, db_index));
        earlier.fold(submit, |time, job| time + i64::from(job.time_submit == time))
    }

    /// Returns the submit time of the record that a report means: by index, or else by time.
    pub(super) fn find(
        &mut self,
        job_id: u32,
        db_index: u64,
        submit: i64,
    ) -> Result<Option<i64>, StoreError> {
        self.load_jobs([job_id])?;
        let submit = self.key_time(job_id, db_index, submit);
        let indexed = self.attempts(job_id).rfind(|job| job.db_index == db_index);
        let found =
            indexed.or_else(|| self.attempts(job_id).rfind(|job| job.time_submit == submit));
        Ok(found.map(|job| job.time_submit))
    }

    /// Like [`Batch::find`], but creates the record if the report precedes the job's start.
    pub(super) fn find_or_add(
        &mut self,
        job_id: u32,
        db_index: u64,
        submit: i64,
        assoc_id: u32,
    ) -> Result<i64, Refusal> {
        if let Some(found) = self.find(job_id, db_index, submit)? {
            return Ok(found);
        }
        if submit == 0 {
            return Err(invalid(&format!("job {job_id} has no submit time")));
        }
        let submit = self.key_time(job_id, db_index, submit);
        let job = self.job(job_id, submit);
        job.assoc_id = assoc_id;
        if is_index(db_index) {
            job.db_index = db_index;
        }
        Ok(submit)
    }

    pub(super) fn start_job(
        &mut self,
        catalog: &mut Catalog,
        start: &JobStart,
    ) -> Result<IdRc, StoreError> {
        let job_id = start.job_id;
        let is_resized = start.job_state & state::RESIZING != 0;
        // The record after a resize begins at the time of the resize.
        let submit = seconds(if is_resized { start.eligible_time } else { start.submit_time });
        let submit = match self.find_or_add(job_id, start.db_index, submit, start.assoc_id) {
            Ok(found) if is_resized && self.job(job_id, found).time_submit < submit => submit,
            Ok(found) => found,
            Err(Refusal::Store(error)) => return Err(error),
            Err(Refusal::Request { .. }) => {
                return Ok(IdRc {
                    job_id,
                    db_index: 0,
                    flags: 0,
                    return_code: Errno::SLURM_ERROR.0,
                });
            }
        };
        let flags = self.request_texts(start)?;
        let wckey = self.wckey(catalog, start, submit);
        let sluid = self.original_sluid(start, submit);
        let follows_resize =
            self.key_time(job_id, start.db_index, seconds(start.submit_time)) < submit;
        let job = self.job(job_id, submit);
        job.sluid = sluid;
        if is_resized && job.state == state::RESIZING && job.time_end <= submit {
            // The previous record began in the same second, so this one replaces it.
            (job.state, job.time_end) = (state::RUNNING, 0);
        }
        set_numbers(job, start);
        set_texts(job, start);
        if is_resized || follows_resize && job.time_start != 0 {
            (job.time_eligible, job.time_start) = (submit, submit);
        }
        if let Some(wckey) = wckey {
            (job.wckey, job.wckey_id) = wckey;
        }
        Ok(IdRc { job_id, db_index: job.db_index, flags, return_code: 0 })
    }

    /// Returns the SLUID of the attempt that a record belongs to. FLURM's controller reports the
    /// record's own index, which differs after a resize.
    fn original_sluid(&self, start: &JobStart, submit: i64) -> u64 {
        if start.sluid == 0 || start.sluid != start.db_index {
            return start.sluid;
        }
        let shares_attempt = |job: &&Job| {
            job.db_index == start.db_index
                || job.state == state::RESIZING && job.time_submit < submit
        };
        let mut reported = self.attempts(start.job_id).filter(|job| job.sluid != 0);
        let latest = reported.rfind(|job| job.time_submit <= submit);
        latest.filter(shares_attempt).map_or(start.sluid, |job| job.sluid)
    }

    /// Returns the name and ID of a job's wckey, unless they stay as they are.
    fn wckey(
        &mut self,
        catalog: &mut Catalog,
        start: &JobStart,
        submit: i64,
    ) -> Option<(String, u32)> {
        let job = self.job(start.job_id, submit);
        if job.wckey_id != 0
            && job.assoc_id == start.assoc_id
            && start.wckey.as_ref().is_none_or(|name| *name == job.wckey)
        {
            return None;
        }
        let tracked = self.cx.settings.track_wckey;
        let association = tracked.then(|| catalog.association(&self.cluster, start.assoc_id));
        let Some(user) = association.flatten().and_then(|association| association.user) else {
            return start.wckey.clone().map(|name| (name, 0));
        };
        // An asterisk marks a wckey that the user did not ask for.
        let default =
            || format!("*{}", catalog.default_wckey(&self.cluster, &user).unwrap_or_default());
        let name = start.wckey.clone().unwrap_or_else(default);
        if let Some(plain) = name.strip_prefix('*') {
            catalog.wckey_id(&self.cx, &self.cluster, &user, plain);
        }
        let id = catalog.wckey_id(&self.cx, &self.cluster, &user, &name);
        Some((name, id))
    }

    pub(super) fn complete_job(&mut self, report: &JobComplete) -> Result<(), Refusal> {
        let (start, end) = (seconds(report.start_time), seconds(report.end_time));
        let end = if end == 0 { start } else { end };
        if end == 0 {
            return Ok(());
        }
        let (job_id, submit) = (report.job_id, seconds(report.submit_time));
        let submit = self.find_or_add(job_id, report.db_index, submit, report.assoc_id)?;
        let job = self.job(job_id, submit);
        if job.flags & START_RECEIVED == 0 {
            job.time_start = start;
            update(&mut job.nodes, report.nodes.as_ref().filter(|nodes| !nodes.is_empty()));
        }
        if report.derived_ec != NO_VAL {
            derive_exit_code(job, report.derived_ec);
        }
        // 1 is set by the controller and does not stand for SIGHUP.
        job.exit_code = if report.exit_code == 1 { 1 << 8 } else { report.exit_code };
        job.kill_uid = kill_uid(report.req_uid);
        update(&mut job.tres_allocated, report.tres_alloc_str.as_ref());
        update(&mut job.comment, report.comment.as_ref());
        update(&mut job.admin_comment, report.admin_comment.as_ref());
        update(&mut job.system_comment, report.system_comment.as_ref());
        update(&mut job.extra, report.extra.as_ref());
        update(&mut job.failed_node, report.failed_node.as_ref());
        let flags = [state::RESIZING, state::REQUEUE, state::REVOKED];
        let flag = flags.into_iter().find(|flag| report.job_state & flag != 0);
        Ok(self.end_job(job_id, submit, flag.unwrap_or(report.job_state & state::BASE), end)?)
    }

    /// Ends a record that was loaded, and its suspension.
    pub(in crate::history) fn end_job(
        &mut self,
        job_id: u32,
        submit: i64,
        state: u32,
        end: i64,
    ) -> Result<(), StoreError> {
        let job = self.job(job_id, submit);
        (job.state, job.time_end) = (state, end);
        if job.suspension_count == 0 {
            return Ok(());
        }
        self.set_suspended(job_id, submit, false, end)
    }

    pub(super) fn suspend_job(&mut self, report: &JobSuspend) -> Result<(), Refusal> {
        let (job_id, submit) = (report.job_id, seconds(report.submit_time));
        let submit = self.find_or_add(job_id, report.db_index, submit, report.assoc_id)?;
        let reported = report.job_state & state::BASE;
        let job = self.job(job_id, submit);
        if job.time_end != 0 {
            return Ok(());
        }
        job.state = reported;
        let time = seconds(report.suspend_time).max(1);
        Ok(self.set_suspended(job_id, submit, reported == state::SUSPENDED, time)?)
    }

    /// Ends the open suspension at `time`, and begins another if `is_suspended`.
    fn set_suspended(
        &mut self,
        job_id: u32,
        submit: i64,
        is_suspended: bool,
        time: i64,
    ) -> Result<(), StoreError> {
        let job = self.job(job_id, submit);
        let (key, has_ended) = (job.key(), job.time_end != 0);
        let stored = Suspension::get_many(self.tx, &[key])?;
        let mut all = stored.clone();
        for open in all.iter_mut().filter(|row| row.time_end == 0) {
            if open.time_start <= time || has_ended {
                open.time_end = time.max(open.time_start);
            }
        }
        if is_suspended {
            match all.iter_mut().find(|row| row.time_start == time) {
                Some(same) => same.time_end = 0,
                None => all.push(Suspension {
                    cluster: self.cluster.clone(),
                    job_id,
                    job_time_submit: submit,
                    time_start: time,
                    time_end: 0,
                }),
            }
        }
        // The totals change by differences, because older suspensions may have been purged.
        let length = |row: &Suspension| (row.time_end - row.time_start).max(0);
        for (at, row) in all.iter().enumerate().filter(|(at, row)| stored.get(*at) != Some(row)) {
            row.put(self.tx)?;
            let old = stored.get(at);
            let interval = |row: &Suspension| (row.time_start, or_open(row.time_end));
            self.changes.interval(old.map(interval), Some(interval(row)));
            let job = self.job(job_id, submit);
            let total = job.suspended_seconds + length(row) - old.map_or(0, length);
            job.suspended_seconds = total.clamp(0, TIME_MAX);
            job.suspension_count = job.suspension_count.saturating_add(old.is_none().into());
        }
        Ok(())
    }

    /// Cancels the jobs that a controller forgot when it started without state.
    pub(super) fn flush_jobs(&mut self, report: &ClusterTres) -> Result<(), StoreError> {
        self.save()?;
        let time = seconds(report.event_time);
        let mut lost = Vec::new();
        rows::each(self.tx, [Job::unfinished(&self.cluster)], |job: Job| {
            lost.extend((job.time_submit < time).then_some((job.job_id, job.time_submit)));
        })?;
        for page in lost.chunks(rows::PAGE_ROWS) {
            self.load_jobs(page.iter().map(|(job_id, _)| *job_id))?;
            for (job_id, submit) in page {
                self.end_job(*job_id, *submit, state::CANCELLED, time)?;
            }
            self.save()?;
        }
        Ok(())
    }
}

fn set_numbers(job: &mut Job, start: &JobStart) {
    if is_index(start.db_index) {
        job.db_index = start.db_index;
    }
    if job.time_end == 0 {
        job.state = job.state.max(start.job_state & state::BASE);
    }
    job.time_eligible = seconds(start.eligible_time);
    job.time_start = seconds(start.start_time);
    (job.uid, job.gid) = (start.uid, start.gid);
    (job.assoc_id, job.qos_id, job.reservation_id) = (start.assoc_id, start.qos_id, start.resv_id);
    job.array_job_id = start.array_job_id;
    job.array_task_id = if start.array_job_id == 0 { NO_VAL } else { start.array_task_id };
    job.array_tasks.clone_from(&start.array_task_str);
    job.array_tasks_pending = 0;
    if start.array_task_str.is_some() {
        job.array_max_tasks = start.array_max_tasks;
        job.array_tasks_pending = start.array_task_pending;
    }
    job.het_job_id = start.het_job_id;
    job.het_job_offset = if start.het_job_id == 0 { NO_VAL } else { start.het_job_offset };
    // As in slurmdbd, a controller that knows of the record does not change these.
    if job.flags & start.db_flags & START_RECEIVED == 0 {
        (job.priority, job.cpus_requested) = (start.priority, start.req_cpus);
    }
    job.flags = start.db_flags | START_RECEIVED;
    job.reason = start.state_reason_prev;
    job.restarts = job.restarts.max(start.restart_cnt);
    job.time_limit = start.timelimit;
    job.memory_requested = start.req_mem;
    job.node_count = start.alloc_nodes;
    job.segment_size = start.segment_size;
    (job.exclusive, job.oversubscribe) = (start.exclusive, start.oversubscribe);
}

fn set_texts(job: &mut Job, start: &JobStart) {
    let or = |text: &Option<String>, default: &str| {
        text.as_deref().filter(|text| !text.is_empty()).unwrap_or(default).to_owned()
    };
    job.name = or(&start.name, NO_NAME);
    job.nodes = or(&start.nodes, NO_NODES);
    update(&mut job.account, start.account.as_ref());
    update(&mut job.partition_name, start.partition.as_ref());
    update(&mut job.tres_requested, start.tres_req_str.as_ref());
    update(&mut job.tres_allocated, start.tres_alloc_str.as_ref());
    update(&mut job.qos_requested, start.qos_req.as_ref());
    update(&mut job.reservation_requested, start.resv_req.as_ref());
    update(&mut job.features, start.constraints.as_ref());
    update(&mut job.licenses, start.licenses.as_ref());
    update(&mut job.mcs_label, start.mcs_label.as_ref());
    update(&mut job.container, start.container.as_ref());
    update(&mut job.work_dir, start.work_dir.as_ref());
    update(&mut job.std_in, start.std_in.as_ref());
    update(&mut job.std_out, start.std_out.as_ref());
    update(&mut job.std_err, start.std_err.as_ref());
    update(&mut job.submit_line, start.submit_line.as_ref());
    update(&mut job.script_hash, start.script_hash.as_ref());
    update(&mut job.environment_hash, start.env_hash.as_ref());
}
