//! Reports of steps.

use flurm_store::StoreError;
use flurm_wire::dbd::{StepCompleted, StepStarted};
use flurm_wire::messages::JobAcct;
use flurm_wire::{BATCH_STEP, EXTERN_STEP};

use super::batch::{Batch, Tracked};
use super::jobs::{derive_exit_code, kill_uid};
use super::update;
use crate::Refusal;
use crate::history::codes::{OUT_OF_MEMORY_EXIT, state};
use crate::history::period::seconds;
use crate::history::rows::{Record, Step, Suspension, suspended_within};
use crate::history::tres;

impl Batch<'_> {
    pub(super) fn start_step(&mut self, report: &StepStarted) -> Result<(), Refusal> {
        let (job_id, component) = (report.step_id.job_id, report.step_id.step_het_comp);
        let step_id = report.step_id.step_id.cast_signed();
        let submit = seconds(report.job_submit_time);
        let submit = self.find_or_add(job_id, report.db_index, submit, report.assoc_id)?;
        self.load_steps([(job_id, step_id)])?;
        let steps = self.steps.entry((job_id, step_id)).or_default();
        let found = steps.iter().position(|Tracked { row, .. }| {
            row.het_component == component && row.job_time_submit == submit
        });
        let at = found.unwrap_or(steps.len());
        if found.is_none() {
            steps.push(Tracked::new(Step {
                cluster: self.cluster.clone(),
                job_id,
                step_id,
                het_component: component,
                job_time_submit: submit,
                ..Step::default()
            }));
        }
        set_start(&mut steps[at].row, report);
        let job = self.job(job_id, submit);
        job.step_count = job.step_count.saturating_add(found.is_none().into());
        Ok(())
    }

    pub(super) fn complete_step(&mut self, report: &StepCompleted) -> Result<(), StoreError> {
        let id = report.step_id;
        let submit = seconds(report.job_submit_time);
        let Some(submit) = self.find(id.job_id, report.db_index, submit)? else { return Ok(()) };
        let job = self.job(id.job_id, submit);
        update(&mut job.tres_allocated, report.job_tres_alloc_str.as_ref());
        // A script that was lost with its node leaves the derived exit code unknown, unless a step has failed.
        let is_lost = id.step_id == BATCH_STEP && report.exit_code == flurm_wire::NO_VAL;
        let has_status = is_lost && job.derived_exit_code != 0;
        let counts = is_lost
            || report.job_tres_alloc_str.is_some()
            || id.step_id != BATCH_STEP && id.step_id != EXTERN_STEP;
        if counts && !has_status {
            derive_exit_code(job, report.exit_code);
        }
        // The step may have started before a resize.
        let earlier = self.attempts(id.job_id).rev().filter(|job| job.time_submit <= submit);
        let parts =
            earlier.take_while(|job| job.time_submit == submit || job.state == state::RESIZING);
        let parts: Vec<_> = parts.collect();
        let first = parts.last().map_or(submit, |job| job.time_submit);
        let suspended = parts.iter().filter(|job| job.suspension_count != 0).map(|job| job.key());
        let suspended: Vec<_> = suspended.collect();
        let suspensions = Suspension::get_many(self.tx, &suspended)?;

        let key = (id.job_id, id.step_id.cast_signed());
        self.load_steps([key])?;
        let steps = self.steps.entry(key).or_default().iter_mut().map(|step| &mut step.row);
        let steps = steps.filter(|step| {
            step.het_component == id.step_het_comp
                && (first..=submit).contains(&step.job_time_submit)
        });
        if let Some(step) = steps.max_by_key(|step| step.job_time_submit) {
            set_end(step, report);
            step.suspended_seconds =
                suspended_within(&suspensions, (step.time_start, step.time_end));
            if let Some(usage) = &report.jobacct {
                set_usage(step, usage, report.total_tasks);
            }
        }
        Ok(())
    }
}

fn set_start(step: &mut Step, report: &StepStarted) {
    step.time_start = seconds(report.start_time);
    step.time_end = 0;
    // Only 26.05 and later send a state.
    let is_running = report.state == state::PENDING && step.time_start != 0;
    step.state = if is_running { state::RUNNING } else { report.state & state::BASE };
    step.time_limit = report.time_limit;
    step.node_count = report.node_cnt;
    step.task_count = report.total_tasks;
    step.task_distribution = report.task_dist;
    step.cpu_freq_min = report.req_cpufreq_min;
    step.cpu_freq_max = report.req_cpufreq_max;
    step.cpu_freq_governor = report.req_cpufreq_gov;
    update(&mut step.name, report.name.as_ref());
    update(&mut step.nodes, report.nodes.as_ref());
    update(&mut step.tres_allocated, report.tres_alloc_str.as_ref());
    update(&mut step.container, report.container.as_ref());
    update(&mut step.work_dir, report.cwd.as_ref());
    update(&mut step.std_in, report.std_in.as_ref());
    update(&mut step.std_out, report.std_out.as_ref());
    update(&mut step.std_err, report.std_err.as_ref());
    update(&mut step.submit_line, report.submit_line.as_ref());
}

fn set_end(step: &mut Step, report: &StepCompleted) {
    step.time_end = seconds(report.end_time);
    step.exit_code = report.exit_code;
    step.kill_uid = kill_uid(report.req_uid);
    step.state = u32::from(report.state) & state::BASE;
    if step.state < state::COMPLETED {
        let is_signalled = (1..0x7f).contains(&(report.exit_code & 0x7f));
        step.state = match report.exit_code {
            0 => state::COMPLETED,
            OUT_OF_MEMORY_EXIT => state::OUT_OF_MEMORY,
            _ if is_signalled => state::CANCELLED,
            _ => state::FAILED,
        };
        step.kill_uid = step.kill_uid.filter(|_| report.exit_code != 0);
    }
}

fn set_usage(step: &mut Step, usage: &JobAcct, tasks: u32) {
    let divided = |counts: &[u64], divisor: u32| {
        let counts = usage.tres_ids.iter().zip(counts).filter(|(_, count)| **count != u64::MAX);
        tres::format(
            counts.filter_map(|(id, count)| Some((*id, count.checked_div(divisor.into())?))),
        )
    };
    let text = |counts: &[u64]| divided(counts, 1);
    (step.user_seconds, step.user_microseconds) = (usage.user_cpu_sec, usage.user_cpu_usec);
    (step.system_seconds, step.system_microseconds) = (usage.sys_cpu_sec, usage.sys_cpu_usec);
    step.cpu_freq_actual = usage.act_cpufreq;
    step.energy = usage.consumed_energy;
    step.tres_in_average = divided(&usage.tres_usage_in_tot, tasks);
    step.tres_in_max = text(&usage.tres_usage_in_max);
    step.tres_in_max_node = text(&usage.tres_usage_in_max_nodeid);
    step.tres_in_max_task = text(&usage.tres_usage_in_max_taskid);
    step.tres_in_min = text(&usage.tres_usage_in_min);
    step.tres_in_min_node = text(&usage.tres_usage_in_min_nodeid);
    step.tres_in_min_task = text(&usage.tres_usage_in_min_taskid);
    step.tres_in_total = text(&usage.tres_usage_in_tot);
    step.tres_out_average = divided(&usage.tres_usage_out_tot, tasks);
    step.tres_out_max = text(&usage.tres_usage_out_max);
    step.tres_out_max_node = text(&usage.tres_usage_out_max_nodeid);
    step.tres_out_max_task = text(&usage.tres_usage_out_max_taskid);
    step.tres_out_min = text(&usage.tres_usage_out_min);
    step.tres_out_min_node = text(&usage.tres_usage_out_min_nodeid);
    step.tres_out_min_task = text(&usage.tres_usage_out_min_taskid);
    step.tres_out_total = text(&usage.tres_usage_out_tot);
}
