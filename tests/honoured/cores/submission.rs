//! Builds the request that sbatch sends for its options. Sizes are in MB, limits in minutes, and
//! times in seconds from now.

use std::str::FromStr;

use flurm_model::MEMORY_SET;
use flurm_model::shape::request::flags;
use flurm_wire::records::JobDesc;
use flurm_wire::{NO_VAL, NO_VAL16, UnixTime};

// From slurm.h.
const KILL_INV_DEP: u64 = 1;
const MAIL_JOB_BEGIN: u16 = 1;
const NICE_OFFSET: u32 = 1 << 31;
const CORE_SPEC_THREAD: u16 = 1 << 15;
const DIST_BLOCK_BLOCK: u32 = 0x22;

pub(super) fn number<T: FromStr>(text: &str) -> T {
    text.parse().unwrap_or_else(|_| panic!("{text} is not a number in range"))
}

pub(super) fn job_desc(options: &[&str], now_s: i64) -> JobDesc {
    let mut desc = JobDesc {
        name: Some("job".into()),
        script: Some("#!/bin/sh\nthe-script\n".into()),
        environment: vec!["THE=environment".into()],
        submit_line: Some(options.join(" ").into()),
        oom_kill_step: NO_VAL16,
        ..JobDesc::default()
    };
    for option in options {
        let (name, value) = option.split_once('=').unwrap_or((*option, ""));
        if !set_text(&mut desc, name, value) && !set_size(&mut desc, name, value) {
            set_other(&mut desc, (name, value), now_s);
        }
    }
    desc
}

fn set_text(desc: &mut JobDesc, name: &str, value: &str) -> bool {
    let (field, prefix) = match name {
        "--account" => (&mut desc.account, ""),
        "--array" => (&mut desc.array_inx, ""),
        "--batch" => (&mut desc.batch_features, ""),
        "--comment" => (&mut desc.comment, ""),
        "--constraint" => (&mut desc.features, ""),
        "--cpus-per-gpu" => (&mut desc.cpus_per_tres, "gres/gpu:"),
        "--dependency" => (&mut desc.dependency, ""),
        "--exclude" => (&mut desc.exc_nodes, ""),
        "--extra" => (&mut desc.extra, ""),
        "--gpus" => (&mut desc.tres_per_job, "gres/gpu:"),
        "--gpus-per-node" => (&mut desc.tres_per_node, "gres/gpu:"),
        "--gpus-per-socket" => (&mut desc.tres_per_socket, "gres/gpu:"),
        "--gpus-per-task" => (&mut desc.tres_per_task, "gres/gpu="),
        "--gres" => (&mut desc.tres_per_node, "gres/"),
        "--job-name" => (&mut desc.name, ""),
        "--licenses" => (&mut desc.licenses, ""),
        "--mail-user" => (&mut desc.mail_user, ""),
        "--mcs-label" => (&mut desc.mcs_label, ""),
        "--mem-per-gpu" => (&mut desc.mem_per_tres, "gres/gpu:"),
        "--network" => (&mut desc.network, ""),
        "--nodelist" => (&mut desc.req_nodes, ""),
        "--output" => (&mut desc.std_out, ""),
        "--partition" => (&mut desc.partition, ""),
        "--prefer" => (&mut desc.prefer, ""),
        "--qos" => (&mut desc.qos, ""),
        "--reservation" => (&mut desc.reservation, ""),
        "--tres-per-task" => (&mut desc.tres_per_task, ""),
        "--wckey" => (&mut desc.wckey, ""),
        _ => return false,
    };
    *field = Some(format!("{prefix}{value}").into());
    true
}

fn set_size(desc: &mut JobDesc, name: &str, value: &str) -> bool {
    match name {
        "--core-spec" => desc.core_spec = number(value),
        "--cores-per-socket" => desc.cores_per_socket = number(value),
        "--cpus-per-task" => {
            (desc.cpus_per_task, desc.pn_min_cpus) = (number(value), number(value));
            desc.bitflags |= flags::CPUS_SET;
        }
        "--mem" | "--mem-per-cpu" => {
            let unit = if name == "--mem" { 0 } else { flurm_conf::MEM_PER_CPU };
            desc.pn_min_memory = number::<u64>(value) | unit;
            desc.bitflags |= MEMORY_SET;
        }
        "--mincpus" => desc.pn_min_cpus = number(value),
        "--nodes" => {
            let (least, most) = value.split_once('-').unwrap_or((value, value));
            (desc.min_nodes, desc.max_nodes) = (number(least), number(most));
        }
        "--ntasks" => desc.num_tasks = number(value),
        "--ntasks-per-core" => desc.ntasks_per_core = number(value),
        "--ntasks-per-node" => desc.ntasks_per_node = number(value),
        "--ntasks-per-socket" => desc.ntasks_per_socket = number(value),
        "--segment" => desc.segment_size = number(value),
        "--sockets-per-node" => desc.sockets_per_node = number(value),
        "--switches" => {
            let (count, wait) =
                value.split_once('@').map_or((value, NO_VAL), |it| (it.0, number(it.1)));
            (desc.req_switch, desc.wait4switch) = (number(count), wait);
        }
        "--thread-spec" => desc.core_spec = number::<u16>(value) | CORE_SPEC_THREAD,
        "--threads-per-core" => desc.threads_per_core = number(value),
        "--tmp" => desc.pn_min_tmp_disk = number(value),
        _ => return false,
    }
    true
}

fn set_other(desc: &mut JobDesc, option: (&str, &str), now_s: i64) {
    match option {
        ("--begin", seconds) => desc.begin_time = UnixTime(now_s + number::<i64>(seconds)),
        ("--contiguous", "") => desc.contiguous = 1,
        ("--deadline", seconds) => desc.deadline = UnixTime(now_s + number::<i64>(seconds)),
        ("--distribution", "block:block") => desc.task_dist = DIST_BLOCK_BLOCK,
        ("--exclusive", "") => desc.shared = 0,
        ("--exclusive", "user") => desc.shared = 2,
        ("--exclusive", "mcs") => desc.shared = 3,
        ("--exclusive", "topo") => desc.shared = 4,
        ("--gres-flags", "disable-binding") => desc.bitflags |= flags::GRES_DISABLE_BIND,
        ("--gres-flags", "enforce-binding") => desc.bitflags |= flags::GRES_ENFORCE_BIND,
        ("--hold", "") => desc.priority = 0,
        ("--kill-on-invalid-dep", "yes") => desc.bitflags |= KILL_INV_DEP,
        ("--mail-type", "BEGIN") => desc.mail_type = MAIL_JOB_BEGIN,
        ("--nice", value) => desc.nice = NICE_OFFSET + number::<u32>(value),
        ("--no-kill", "") => desc.kill_on_node_fail = 0,
        ("--no-requeue", "") => desc.requeue = 0,
        ("--oom-kill-step", "") => desc.oom_kill_step = 1,
        ("--overcommit", "") => desc.overcommit = 1,
        ("--oversubscribe", "") => desc.shared = 1,
        ("--priority", value) => desc.priority = number(value),
        ("--reboot", "") => desc.reboot = 1,
        ("--requeue", "") => desc.requeue = 1,
        ("--requeue", "expedite") => desc.bitflags |= flurm_model::JobSpec::EXPEDITED_REQUEUE,
        ("--signal", signal) => (desc.warn_signal, desc.warn_time) = (number(signal), 60),
        ("--spread-segments", "") => desc.bitflags |= flags::SPREAD_SEGMENTS,
        ("--consolidate-segments", "") => desc.bitflags |= flags::CONSOLIDATE_SEGMENTS,
        ("--spread-job", "") => desc.bitflags |= flags::SPREAD_JOB,
        ("--time", minutes) => desc.time_limit = number(minutes),
        ("--time-min", minutes) => desc.time_min = number(minutes),
        ("--use-min-nodes", "") => desc.bitflags |= flags::USE_MIN_NODES,
        _ => panic!("unknown option {option:?}"),
    }
}
