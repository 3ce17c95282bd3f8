//! The layout of a job and its steps from 22.05 to 23.11, which predate the step manager's records.

use flurm_base::slurm::{WAIT_PROLOG, job_state};
use flurm_wire::codec::{Count16, Flag8};
use flurm_wire::records::{SELECT_CONS_TRES, SWITCH_NONE, SelectJobInfo};
use flurm_wire::{Codec, DecodeError, NO_VAL, Reader, Release, Wire, Writer};

use super::fields::{is_marked, read_fields, unless_no_val, write_fields};
use super::{JobStateDetails, JobStateRecord, StepStateRecord};

const DETAILS_MARKER: u16 = 0xdddd;
const STEP_MARKER: u16 = 0xbbbb;
const MULTI_CORE_MARKER: u8 = 0xff;
const SELECT_CONS_RES: u32 = 101;
const SELECT_LINEAR: u32 = 102;

// Runs of consecutive fields, for `read_fields!` and `write_fields!`.
macro_rules! job_numbers {
    ($each:ident, $io:expr => $record:ident) => {
        $each!($io => $record:
            assoc_id, batch_features, container, container_id @ V23_02, delay_boot,
            failed_node @ V23_02, job_id, user_id, group_id, time_limit, time_min, priority,
            alloc_sid, total_cpus, total_nodes, cpu_cnt, exit_code, derived_ec, db_index, resv_id,
            next_step_id, het_job_id, het_job_id_set, het_job_offset, qos_id, req_switch,
            wait4switch, profile, db_flags, last_sched_eval, preempt_time,
            prolog_launch_time @ V23_11, start_time, end_time, end_time_exp, suspend_time,
            pre_sus_time, resize_time, tot_sus_time, deadline, site_factor, direct_set_prio,
            job_state, kill_on_node_fail, batch_flag, mail_type, state_reason, state_reason_prev_db,
            reboot, restart_cnt, wait_all_nodes, warn_flags, warn_signal, warn_time, limit_set,
            state_desc, resp_host, alloc_resp_port, other_port,
        );
    };
}
macro_rules! job_names {
    ($each:ident, $io:expr => $record:ident) => {
        $each!($io => $record:
            nodes, partition, name, user_name, wckey, alloc_node, account, admin_comment, comment,
            extra @ V23_02, gres_used, network, licenses, lic_req @ V23_02, mail_user, mcs_label,
            resv_name, batch_host, burst_buffer, burst_buffer_state, system_comment,
        );
    };
}
macro_rules! job_tres_strings {
    ($each:ident, $io:expr => $record:ident) => {
        $each!($io => $record:
            bit_flags, tres_alloc_str, tres_fmt_alloc_str, tres_req_str, tres_fmt_req_str, clusters,
        );
    };
}
macro_rules! job_tres_options {
    ($each:ident, $io:expr => $record:ident) => {
        $each!($io => $record:
            origin_cluster, cpus_per_tres, mem_per_tres, tres_bind, tres_freq, tres_per_job,
            tres_per_node, tres_per_socket, tres_per_task, selinux_context,
        );
    };
}
macro_rules! details_counts {
    ($each:ident, $io:expr => $record:ident) => {
        $each!($io => $record:
            orig_min_cpus, orig_max_cpus, min_nodes, max_nodes, num_tasks, acctg_freq, contiguous,
            core_spec, orig_cpus_per_task, nice, ntasks_per_node, requeue, task_dist, share_res,
            whole_node, cpu_bind, cpu_bind_type, mem_bind, mem_bind_type,
        );
    };
}
macro_rules! details_options {
    ($each:ident, $io:expr => $record:ident) => {
        $each!($io => $record:
            open_mode, overcommit, prolog_running, orig_pn_min_cpus, orig_pn_min_memory,
            pn_min_tmp_disk, cpu_freq_min, cpu_freq_max, cpu_freq_gov, begin_time, accrue_time,
            submit_time, req_nodes, exc_nodes, features, cluster_features, prefer, features_use,
            job_size_bitmap @ V23_02, depend_list, dependency, orig_dependency, std_err, std_in,
            std_out, submit_line, work_dir,
        );
    };
}

pub(super) fn fill(job: &mut JobStateRecord, r: &mut Reader<'_>) -> Result<(), DecodeError> {
    read_fields!(r => job: array_job_id, array_task_id);
    job.array_recs = unless_no_val(r)?;
    job_numbers!(read_fields, r => job);
    let _power_flags = r.u8()?;
    read_fields!(r => job: start_protocol_ver, billable_tres);
    if job.job_state & job_state::COMPLETING != 0 {
        read_fields!(r => job: nodes_completing);
    }
    if job.state_reason == WAIT_PROLOG {
        read_fields!(r => job: nodes_pr);
    }
    job_names!(read_fields, r => job);
    job.select_jobinfo = select_info(r)?;
    job.job_resrcs = unless_no_val(r)?;
    read_fields!(r => job: spank_job_env);
    job.gres_list_req = Count16::decode(r)?;
    job.gres_list_alloc = Count16::decode(r)?;
    if is_marked(r, DETAILS_MARKER)? {
        job.details = Some(Box::new(details(r)?));
    }
    let steps = job.steps.insert(Vec::new());
    while is_marked(r, STEP_MARKER)? {
        steps.push(step(r)?);
    }
    job_tres_strings!(read_fields, r => job);
    if is_marked(r, 1)? {
        job.fed_details = Some(Wire::decode(r)?);
    }
    job_tres_options!(read_fields, r => job);
    if r.release() >= Release::V23_11 {
        job.id = Flag8::decode(r)?;
    }
    Ok(())
}

fn details(r: &mut Reader<'_>) -> Result<JobStateDetails, DecodeError> {
    let mut details = JobStateDetails::default();
    details_counts!(read_fields, r => details);
    // Repeated in `mc`.
    let _plane_size = r.u16()?;
    details_options!(read_fields, r => details);
    details.mc = Flag8::decode(r)?;
    read_fields!(r => details: argv, env_sup);
    details.crontab_entry = Flag8::decode(r)?;
    read_fields!(r => details: env_hash, script_hash);
    Ok(details)
}

/// Encodes a job that has no allocation, steps or federation.
pub(super) fn encode_idle(job: &JobStateRecord, w: &mut Writer) {
    write_fields!(w => job: array_job_id, array_task_id);
    match &job.array_recs {
        Some(array) => array.encode(w),
        None => w.u32(NO_VAL),
    }
    job_numbers!(write_fields, w => job);
    let power_flags = 0;
    w.u8(power_flags);
    write_fields!(w => job: start_protocol_ver, billable_tres);
    job_names!(write_fields, w => job);
    write_fields!(w => job: select_jobinfo);
    w.u32(NO_VAL);
    write_fields!(w => job: spank_job_env);
    Count16::encode(&job.gres_list_req, w);
    Count16::encode(&job.gres_list_alloc, w);
    w.u16(if job.details.is_some() { DETAILS_MARKER } else { 0 });
    job.details.iter().for_each(|details| encode_details(details, w));
    w.u16(0);
    job_tres_strings!(write_fields, w => job);
    w.u16(0);
    job_tres_options!(write_fields, w => job);
    if w.release() >= Release::V23_11 {
        Flag8::encode(&job.id, w);
    }
}

fn encode_details(details: &JobStateDetails, w: &mut Writer) {
    details_counts!(write_fields, w => details);
    // slurmctld keeps the plane size only in `mc`.
    w.u16(0);
    details_options!(write_fields, w => details);
    w.u8(if details.mc.is_some() { MULTI_CORE_MARKER } else { 0 });
    details.mc.iter().for_each(|cores| cores.encode(w));
    write_fields!(w => details: argv, env_sup);
    Flag8::encode(&details.crontab_entry, w);
    write_fields!(w => details: env_hash, script_hash);
}

fn step(r: &mut Reader<'_>) -> Result<StepStateRecord, DecodeError> {
    let mut step = StepStateRecord::default();
    read_fields!(r => step:
        step_id, step_het_comp, cyclic_alloc, srun_pid, port, cpus_per_task, container,
        container_id @ V23_02, resv_port_cnt, state, start_protocol_ver, flags,
        cpu_alloc_reps @ V23_11, cpu_alloc_values @ V23_11, cpu_count, pn_min_memory, exit_code,
    );
    if step.exit_code != NO_VAL {
        read_fields!(r => step: exit_node_bitmap);
    }
    read_fields!(r => step:
        core_bitmap_job, time_limit, cpu_freq_min, cpu_freq_max, cpu_freq_gov, start_time,
        pre_sus_time, tot_sus_time, host, resv_ports, name, network,
    );
    step.gres_list_req = Count16::decode(r)?;
    step.gres_list_alloc = Count16::decode(r)?;
    if is_marked(r, 1)? {
        step.step_layout = Some(Wire::decode(r)?);
    }
    // Plugin data has no length in these releases, so unknown data cannot be skipped.
    if r.u8()? != 0 && r.u32()? != SWITCH_NONE {
        return Err(r.invalid(
            "step has data of a switch plugin other than switch/none; let running steps finish",
        ));
    }
    step.select_jobinfo = select_info(r)?;
    read_fields!(r => step:
        tres_alloc_str, tres_fmt_alloc_str, cpus_per_tres, mem_per_tres, submit_line, tres_bind,
        tres_freq, tres_per_step, tres_per_node, tres_per_socket, tres_per_task,
    );
    step.jobacct = Flag8::decode(r)?;
    read_fields!(r => step: memory_allocated);
    Ok(step)
}

/// Reads the select plugin's ID. Only select/cray_aries has data after it.
fn select_info(r: &mut Reader<'_>) -> Result<SelectJobInfo, DecodeError> {
    let info = SelectJobInfo::decode(r)?;
    match info.plugin_id {
        SELECT_CONS_RES | SELECT_LINEAR | SELECT_CONS_TRES => Ok(info),
        _ => Err(r.invalid("data of a select plugin other than cons_tres, cons_res and linear")),
    }
}
