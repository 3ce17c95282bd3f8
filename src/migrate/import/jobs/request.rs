//! Rebuilds a job's request as a submission, which the controller's own translation then reads.

use flurm_base::slurm::{MEM_PER_CPU, NICE_OFFSET, job_flags};
use flurm_ctld::{Identity, Submitter};
use flurm_model::{Import, JobSpec, Memory, Size};
use flurm_wire::records::JobDesc;
use flurm_wire::{NO_VAL, NO_VAL16, NO_VAL64, Release, Text};

use super::state::{has_started, is_finished};
use super::{Context, Saved, admission, subject};
use crate::import::Findings;
use crate::import::findings::Loss;
use crate::import::site::time;
use crate::slurm_state::{self, JobStateRecord};

/// The `bit_flags` that slurmctld sets for its own bookkeeping.
const INTERNAL_FLAGS: [u32; 20] =
    [2, 3, 7, 10, 11, 12, 13, 16, 17, 18, 20, 21, 29, 31, 32, 33, 41, 46, 47, 51];
/// slurm.h, `WARN_SENT`.
pub(super) const WARN_SENT: u16 = 1 << 15;
/// Stands in for the purged script of a job that cannot run again.
const NO_SCRIPT: &str = "#!/bin/sh\nexit 1\n";

pub(super) fn spec(
    import: &Import,
    context: &Context<'_>,
    saved: Saved<'_>,
    findings: &mut Findings,
) -> Result<JobSpec, Loss> {
    let (job, cluster) = (saved.job, import.cluster());
    if job.bit_flags & job_flags::STEP_MANAGER != 0 && has_started(job) && !is_finished(job) {
        return Err(Loss::Unsupported("it runs with a step manager (--stepmgr); let it finish"));
    }
    let mut desc = description(context.release, saved);
    let is_batch = job.batch_flag != 0 && (job.het_job_id == 0 || job.het_job_offset == 0);
    if is_batch {
        add_batch_files(context, saved, &mut desc, findings)?;
    }
    let known = || Some((job.user_name.clone()?, job.id.iter().flat_map(|id| &id.gids).copied()));
    let user = context.source.user(job.user_id);
    let user = user.or_else(|| known().map(|(name, gids)| (name, gids.collect())));
    let (user_name, groups) = user.ok_or(Loss::UnknownUser(job.user_id))?;
    let identity = Identity { uid: 0, gid: 0 };
    let client = Release::from_version(job.start_protocol_ver).unwrap_or(context.release);
    let submitter = Submitter {
        identity: &identity,
        user_name: Some(user_name),
        groups,
        level: identity.level(cluster.settings()),
        client_release: client.version(),
        array_size_max: cluster.settings().array_size_max(),
        gres_types: &cluster.settings().gres_types,
    };
    let translate = if is_batch { flurm_ctld::batch_job } else { flurm_ctld::allocation_job };
    let mut spec =
        translate(&desc, &submitter).map_err(|refused| match refused.text.is_empty() {
            true => Loss::Refused(format!("FLURM refuses its request: {}", refused.errno)),
            false => Loss::Refused(refused.text),
        })?;
    complete(import, context, saved, &mut spec);
    admission::restore(cluster, context, saved, &mut spec, findings);
    spec.requests.bitflags &= job.bit_flags | !job_flags::NTASKS_SET;
    let defaults = job_flags::PARTITION_ASSIGNED | job_flags::IMPLICIT_MAX_NODES;
    spec.requests.bitflags |= job.bit_flags & defaults;
    let attracted = job.resv_name.as_ref().filter(|_| job.bit_flags & job_flags::MAGNETIC != 0);
    if let Some(name) = attracted {
        spec.requests.attract(name);
    }
    if has_started(job) {
        adjust(saved, &mut spec.size);
    }
    Ok(spec)
}

/// Takes over the counts that `MaxMemPerCPU` or `DefCpuPerGPU` changed for a started job.
fn adjust(Saved { details, .. }: Saved<'_>, size: &mut Size) {
    if (2..NO_VAL16).contains(&details.cpus_per_task) {
        size.cpus_per_task = Some(details.cpus_per_task);
    }
    if details.pn_min_cpus > details.orig_pn_min_cpus {
        size.cpus_per_node_min = u16::try_from(details.pn_min_cpus).ok();
    }
    if details.pn_min_memory != details.orig_pn_min_memory {
        size.memory = match details.pn_min_memory {
            0 => None,
            mb if mb & MEM_PER_CPU != 0 => Some(Memory::PerCpu(mb & !MEM_PER_CPU)),
            mb => Some(Memory::PerNode(mb)),
        };
    }
}

/// Sets the fields that a submission cannot carry.
fn complete(
    import: &Import,
    context: &Context<'_>,
    Saved { job, details }: Saved<'_>,
    spec: &mut JobSpec,
) {
    let cluster = import.cluster();
    // A running job's own partition is the first.
    let is_known = |name: &flurm_model::PartitionName| cluster.partition(name).is_some();
    if !has_started(job) && spec.partitions.iter().any(is_known) {
        spec.partitions.retain(is_known);
    }
    if job.site_factor != NO_VAL {
        let factor = i64::from(job.site_factor) - i64::from(NICE_OFFSET);
        spec.requests.site_factor = i32::try_from(factor).unwrap_or(0);
    }
    spec.user_name = job.user_name.clone().or(spec.user_name.take());
    spec.cron = details.crontab_entry.as_ref().map(|entry| Box::new(flurm_ctld::cron_of(entry)));
    spec.array = context.arrays.get(&job.array_job_id).cloned().map(Box::new);
    // slurmctld sets a past begin time when a job becomes eligible, and a hold clears that one.
    let is_held = job.priority == 0 && !has_started(job);
    spec.begin = time(details.begin_time).filter(|begin| is_held || *begin > import.at());
    spec.deadline = time(job.deadline);
}

fn add_batch_files(
    context: &Context<'_>,
    Saved { job, details }: Saved<'_>,
    desc: &mut JobDesc,
    findings: &mut Findings,
) -> Result<(), Loss> {
    let paths = slurm_state::batch_files(job).unwrap_or_default();
    let read = |path: &str| {
        context.source.file(path).ok_or(Loss::Damaged("its script or environment is missing"))
    };
    let files = || {
        let script = slurm_state::read_script(&paths.script, &read(&paths.script)?);
        let environment = read(&paths.environment)?;
        let environment = slurm_state::read_environment(&paths.environment, &environment);
        Ok::<_, Loss>((script?, environment?))
    };
    let (script, mut environment) = match files() {
        Ok(files) => files,
        Err(cause) if !has_started(job) && !is_finished(job) => return Err(cause),
        Err(cause) => {
            if !is_finished(job) {
                findings.changed(subject(job), format!("it cannot be requeued: {cause}"));
            }
            desc.requeue = 0;
            (NO_SCRIPT.to_owned(), Vec::new())
        }
    };
    // `env_sup` of a hetjob describes its components. The controller sets those variables itself,
    // like those of arrays and the restart count.
    let derived = ["SLURM_ARRAY_", "SLURM_HET_", "SLURM_PACK_", "SLURM_RESTART_COUNT="];
    let is_own = |entry: &&String| !derived.iter().any(|prefix| entry.starts_with(prefix));
    for entry in details.env_sup.iter().filter(is_own).filter(|_| job.het_job_id == 0) {
        let name = entry.split_inclusive('=').next().unwrap_or_default();
        environment.retain(|other| !other.starts_with(name));
        environment.push(entry.clone());
    }
    if environment.is_empty() {
        environment.push(format!("SLURM_JOB_ID={}", job.job_id));
    }
    desc.script = Some(script.into());
    desc.environment = environment.into_iter().map(Text::from).collect();
    Ok(())
}

fn text(value: &Option<String>) -> Option<Text> {
    value.as_ref().map(Text::from)
}

fn description(release: Release, saved: Saved<'_>) -> JobDesc {
    let Saved { job, details } = saved;
    let internal = INTERNAL_FLAGS.iter().fold(0_u64, |mask, bit| mask | 1 << bit);
    // Before 25.05 that bit marks a resized job.
    let resized = if release < Release::V25_05 { job_flags::EXTERNAL } else { 0 };
    JobDesc {
        user_id: job.user_id,
        group_id: job.group_id,
        name: text(&job.name),
        account: text(&job.account),
        partition: text(&job.partition),
        admin_comment: text(&job.admin_comment),
        comment: text(&job.comment),
        extra: text(&job.extra),
        wckey: text(&job.wckey),
        mcs_label: text(&job.mcs_label),
        alloc_node: text(&job.alloc_node),
        alloc_sid: job.alloc_sid,
        submit_line: text(&details.submit_line),
        work_dir: text(&details.work_dir),
        argv: details.argv.iter().map(Text::from).collect(),
        spank_job_env: job.spank_job_env.iter().map(Text::from).collect(),
        std_in: text(&details.std_in),
        std_out: text(&details.std_out),
        std_err: text(&details.std_err),
        open_mode: details.open_mode,
        nice: details.nice,
        time_limit: job.time_limit,
        time_min: unless_zero(job.time_min),
        requeue: details.requeue,
        kill_on_node_fail: job.kill_on_node_fail,
        wait_all_nodes: job.wait_all_nodes,
        reboot: job.reboot.into(),
        dependency: text(&details.orig_dependency),
        mail_type: job.mail_type,
        mail_user: text(&job.mail_user),
        warn_signal: job.warn_signal,
        warn_time: job.warn_time,
        warn_flags: job.warn_flags & !WARN_SENT,
        bitflags: job.bit_flags & !internal & !resized,
        acctg_freq: text(&details.acctg_freq),
        container: text(&job.container),
        container_id: text(&job.container_id),
        container_type: text(&job.container_type),
        x11: details.x11,
        x11_magic_cookie: text(&details.x11_magic_cookie),
        x11_target: text(&details.x11_target),
        x11_target_port: details.x11_target_port,
        oom_kill_step: details.oom_kill_step,
        profile: unless_zero(job.profile),
        delay_boot: unless_zero(job.delay_boot),
        // `--mem-update` is left out: it would be refused, and the job can run with all its memory.
        ..placement(release, saved)
    }
}

/// The options that select nodes and bind tasks.
fn placement(release: Release, saved: Saved<'_>) -> JobDesc {
    let Saved { job, details } = saved;
    let mut desc = JobDesc {
        req_nodes: text(&details.req_nodes),
        exc_nodes: text(&details.exc_nodes),
        features: text(&details.features),
        prefer: text(&details.prefer),
        batch_features: text(&job.batch_features),
        licenses: requested_licenses(job),
        reservation: text(&job.resv_name),
        network: text(&job.network),
        contiguous: details.contiguous,
        shared: shared(release, saved),
        req_switch: job.req_switch,
        wait4switch: unless_zero(job.wait4switch),
        segment_size: details.segment_size,
        task_dist: details.task_dist,
        cpu_bind: text(&details.cpu_bind),
        cpu_bind_type: details.cpu_bind_type,
        mem_bind: text(&details.mem_bind),
        mem_bind_type: details.mem_bind_type,
        tres_bind: text(&job.tres_bind),
        tres_freq: text(&job.tres_freq),
        cpu_freq_min: unless_zero(details.cpu_freq_min),
        cpu_freq_max: unless_zero(details.cpu_freq_max),
        cpu_freq_gov: unless_zero(details.cpu_freq_gov),
        job_size_str: node_counts(saved),
        ..size(saved)
    };
    // These have had their effect on a job that has started, so they need not be supported.
    if !has_started(job) {
        // The deletion of a reservation clears only `resv_name`.
        desc.reservation = desc.reservation.map(|name| text(&details.resv_req).unwrap_or(name));
        desc.burst_buffer = text(&job.burst_buffer);
        desc.req_context = text(&job.selinux_context);
        desc.resv_port_cnt = details.resv_port_cnt;
    }
    desc
}

/// `--licenses`. The field `licenses` also has those of `--tres-per-task`.
fn requested_licenses(job: &JobStateRecord) -> Option<Text> {
    let has_own = tres_per_task(job).is_none_or(|list| !list.contains("license/"));
    text(&job.lic_req).or_else(|| text(&job.licenses).filter(|_| has_own))
}

/// `--tres-per-task`, in which 23.02 writes `license:NAME` for `license/NAME`.
fn tres_per_task(job: &JobStateRecord) -> Option<String> {
    let entries = job.tres_per_task.as_ref()?.split(',').map(|entry| {
        entry.strip_prefix("license:").map_or(entry.to_owned(), |rest| format!("license/{rest}"))
    });
    Some(Vec::from_iter(entries).join(","))
}

/// The counts of `--nodes`, if they are not one range.
fn node_counts(Saved { details, .. }: Saved<'_>) -> Option<Text> {
    let sizes = details.job_size_bitmap.as_ref()?;
    let has_gap = sizes.iter().zip(sizes.iter().skip(1)).any(|(a, b)| b - a > 1);
    has_gap.then(|| Vec::from_iter(sizes.iter().map(|size| size.to_string())).join(",").into())
}

/// The submitted counts. slurmctld fills in some that the user left out, and `bit_flags` tells which.
fn size(Saved { job, details }: Saved<'_>) -> JobDesc {
    let is_set = |flag: u64| job.bit_flags & flag != 0;
    let has_tasks =
        is_set(job_flags::NTASKS_SET) || !has_started(job) || job.tres_per_task.is_some();
    let has_cpus = is_set(job_flags::CPUS_SET) || details.orig_cpus_per_task > 1;
    let has_memory = is_set(job_flags::MEMORY_SET) || details.orig_pn_min_memory != 0;
    let mut desc = JobDesc {
        min_nodes: details.min_nodes,
        max_nodes: if is_set(job_flags::IMPLICIT_MAX_NODES) {
            NO_VAL
        } else {
            unless_zero(details.max_nodes)
        },
        min_cpus: details.orig_min_cpus,
        max_cpus: details.orig_max_cpus,
        num_tasks: if has_tasks { unless_zero(details.num_tasks) } else { NO_VAL },
        cpus_per_task: if has_cpus { details.orig_cpus_per_task } else { NO_VAL16 },
        ntasks_per_node: details.ntasks_per_node,
        ntasks_per_tres: details.ntasks_per_tres,
        pn_min_cpus: u16::try_from(details.orig_pn_min_cpus).unwrap_or(NO_VAL16),
        pn_min_memory: if has_memory { details.orig_pn_min_memory } else { NO_VAL64 },
        pn_min_tmp_disk: details.pn_min_tmp_disk,
        overcommit: details.overcommit,
        core_spec: details.core_spec,
        tres_per_job: text(&job.tres_per_job),
        tres_per_node: text(&job.tres_per_node),
        tres_per_socket: text(&job.tres_per_socket),
        tres_per_task: text(&tres_per_task(job)),
        cpus_per_tres: text(&job.cpus_per_tres),
        mem_per_tres: text(&job.mem_per_tres),
        ..JobDesc::default()
    };
    if let Some(cores) = &details.mc {
        desc.boards_per_node = cores.boards_per_node;
        desc.sockets_per_board = cores.sockets_per_board;
        desc.ntasks_per_board = cores.ntasks_per_board;
        desc.sockets_per_node = cores.sockets_per_node;
        desc.cores_per_socket = cores.cores_per_socket;
        desc.threads_per_core = cores.threads_per_core;
        desc.ntasks_per_socket = cores.ntasks_per_socket;
        desc.ntasks_per_core = cores.ntasks_per_core;
        desc.plane_size = cores.plane_size;
    }
    desc
}

/// Encodes `share_res` and `whole_node` as `JOB_SHARED_*`.
fn shared(release: Release, saved: Saved<'_>) -> u16 {
    // These are an enumeration before 24.05, and flags since.
    match (saved.details.share_res, saved.details.whole_node) {
        (_, 3) if release < Release::V24_05 => 3,
        (_, flags) if flags & 8 != 0 => 4,
        (_, flags) if flags & 1 != 0 => 0,
        (_, flags) if flags & 2 != 0 => 2,
        (_, flags) if flags & 4 != 0 => 3,
        (1, _) => 1,
        _ => NO_VAL16,
    }
}

fn unless_zero(value: u32) -> u32 {
    if value == 0 { NO_VAL } else { value }
}
