//! Builds requests: ordinary ones in which a few fields take extreme values.

use flurm_wire::messages::{
    AssocMgrInfoRequest, CompleteJobAllocation, CrontabUpdate, InfoRequest, JobAllocInfo,
    JobInfoRequest, JobQuery, JobStateRequest, JobStepKill, KillJobs, Requeue, SelectedStep,
    StepComplete, StepInfoRequest, Suspend, TopJob, Trigger, Triggers, UpdateStep,
};
use flurm_wire::records::{
    CronEntry, JobDesc, JobDescList, LaunchParams, ReservationName, StatsRequest, StepCreate,
    UpdateReservation,
};
use flurm_wire::{Bits, JobRef, Message, NO_VAL, StepId, Text};

use super::draw::Draw;

const SHOW_ALL_DETAILS: u16 = 3;
const SPREAD_JOB: u64 = 1 << 8;
const MEM_PER_CPU: u64 = 1 << 63;
/// SIGKILL, SIGTERM and SIGSTOP.
const SIGNALS: [u16; 3] = [9, 15, 19];

fn text(text: impl Into<Text>) -> Option<Text> {
    Some(text.into())
}

pub(super) fn job(draw: &mut Draw<'_>, jobs: &[u32]) -> JobDesc {
    let mut desc = JobDesc { time_limit: 30, ..JobDesc::default() };
    desc.min_nodes = draw.pick(&[1, 1, 2, 3]);
    desc.overcommit = draw.one_in(4).into();
    desc.bitflags =
        if draw.one_in(3) { SPREAD_JOB } else { flurm_base::slurm::job_flags::STEP_MANAGER };
    if draw.one_in(2) {
        desc.num_tasks = draw.u32();
    }
    if draw.one_in(4) {
        desc.pn_min_memory = draw.u64();
    }
    change(&mut desc, draw, jobs);
    desc
}

pub(super) fn batch_job(draw: &mut Draw<'_>, jobs: &[u32]) -> JobDesc {
    let mut desc = with_script(job(draw, jobs));
    if draw.one_in(5) {
        desc.array_inx = text(format!("{}%{}", draw.tasks(), draw.u32()));
    }
    if draw.one_in(8) {
        desc.script = text(format!("#!/bin/sh\n#BB capacity={}P\n", draw.u64()));
        desc.argv = vec![draw.text().into(); draw.pick(&[1, 40])];
    }
    desc
}

fn with_script(desc: JobDesc) -> JobDesc {
    JobDesc { script: text("#!/bin/sh\n"), environment: vec!["A=1".into()], ..desc }
}

pub(super) fn held_job(dependency: &str) -> Message {
    let desc = JobDesc { priority: 0, dependency: text(dependency), ..JobDesc::default() };
    Message::RequestSubmitBatchJob(with_script(desc).into())
}

pub(super) fn set_dependency(job: u32, dependency: &str) -> Message {
    let (job_id_str, dependency) = (text(job.to_string()), text(dependency));
    Message::RequestUpdateJob(JobDesc { job_id_str, dependency, ..JobDesc::default() }.into())
}

pub(super) fn update(draw: &mut Draw<'_>, jobs: &[u32]) -> Message {
    let mut desc = JobDesc { job_id_str: text(draw.target(jobs)), ..JobDesc::default() };
    change(&mut desc, draw, jobs);
    Message::RequestUpdateJob(desc.into())
}

/// Changes up to four fields.
fn change(desc: &mut JobDesc, draw: &mut Draw<'_>, jobs: &[u32]) {
    for _ in 0..=draw.byte() % 4 {
        match draw.one_in(2) {
            true => change_text(desc, draw, jobs),
            false => change_number(desc, draw),
        }
    }
}

fn change_number(desc: &mut JobDesc, draw: &mut Draw<'_>) {
    match draw.byte() % 28 {
        0 => desc.min_nodes = draw.u32(),
        1 => desc.max_nodes = draw.u32(),
        2 => desc.num_tasks = draw.u32(),
        3 => (desc.min_cpus, desc.max_cpus) = (draw.u32(), draw.u32()),
        4 => desc.cpus_per_task = draw.u16(),
        5 => desc.pn_min_cpus = draw.u16(),
        6 => desc.ntasks_per_node = draw.u16(),
        7 => desc.ntasks_per_socket = draw.u16(),
        8 => desc.ntasks_per_core = draw.u16(),
        9 => desc.ntasks_per_tres = draw.u16(),
        10 => desc.sockets_per_node = draw.u16(),
        11 => (desc.cores_per_socket, desc.threads_per_core) = (draw.u16(), draw.u16()),
        12 => desc.pn_min_memory = draw.u64(),
        13 => desc.pn_min_memory = draw.u64() | MEM_PER_CPU,
        14 => desc.time_limit = draw.u32(),
        15 => desc.time_min = draw.u32(),
        16 => desc.begin_time = draw.time(),
        17 => desc.deadline = draw.time(),
        18 => desc.end_time = draw.time(),
        19 => (desc.nice, desc.site_factor) = (draw.u32(), draw.u32()),
        20 => desc.priority = draw.u32(),
        21 => desc.core_spec = draw.u16(),
        22 => (desc.req_switch, desc.wait4switch) = (draw.u32(), draw.u32()),
        23 => (desc.warn_signal, desc.warn_time, desc.mail_type) = (10, draw.u16(), draw.u16()),
        24 => (desc.shared, desc.contiguous) = (draw.pick(&[0, 1, 2]), draw.pick(&[0, 1])),
        25 => (desc.task_dist, desc.plane_size) = (draw.u32(), draw.u16()),
        26 => (desc.pn_min_tmp_disk, desc.segment_size) = (draw.u32(), draw.u16()),
        _ => desc.bitflags |= draw.bit(26),
    }
}

fn change_text(desc: &mut JobDesc, draw: &mut Draw<'_>, jobs: &[u32]) {
    match draw.byte() % 19 {
        18 => desc.job_size_str = text(format!("1,{}", draw.list("3-16383", ","))),
        0 => (desc.name, desc.std_out) = (text(draw.text()), text(draw.text())),
        1 => (desc.comment, desc.work_dir) = (text(draw.text()), text(draw.text())),
        2 => desc.req_nodes = text(draw.hosts()),
        3 => desc.exc_nodes = text(draw.hosts()),
        4 => desc.features = text(draw.constraint()),
        5 => desc.prefer = text(draw.constraint()),
        6 | 7 => desc.dependency = text(draw.dependency(jobs)),
        8 => desc.partition = text("other"),
        9 => desc.partition = text(draw.list("main,other", ",")),
        10 => desc.licenses = text(format!("lic:{},few", draw.u32())),
        11 => desc.reservation = text(draw.list("r0", ",") + draw.pick(&["", ",r1"])),
        12 => desc.tres_per_job = text(draw.gres()),
        13 => desc.tres_per_node = text(draw.gres()),
        14 => desc.tres_per_task = text(draw.gres()),
        15 => (desc.tres_per_socket, desc.sockets_per_node) = (text(draw.gres()), draw.u16()),
        16 => (desc.tres_per_node, desc.cpus_per_tres) = (text("gres:gpu:1"), text(draw.gres())),
        _ => (desc.tres_per_job, desc.mem_per_tres) = (text("gres:gpu:2"), text(draw.gres())),
    }
}

pub(super) fn hetjob(draw: &mut Draw<'_>, jobs: &[u32]) -> Message {
    let mut components = vec![with_script(job(draw, jobs))];
    components.resize(draw.pick(&[2, 2, 2, 2, 2, 3, 3, 129]), job(draw, jobs));
    match draw.one_in(2) {
        true => Message::RequestHetJobAllocation(JobDescList { components }),
        false => Message::RequestSubmitBatchHetJob(JobDescList { components }),
    }
}

pub(super) fn crontab(draw: &mut Draw<'_>, jobs: &[u32], uid: u32) -> Message {
    let mut one_of = |size: u32| Some(Bits::from_indices(size, [u32::from(draw.byte()) % size]));
    let entry = CronEntry {
        minute: one_of(61),
        hour: one_of(25),
        day_of_month: one_of(32),
        month: one_of(13),
        day_of_week: one_of(8),
        flags: draw.byte().into(),
        line_start: draw.u32(),
        ..CronEntry::default()
    };
    let desc = JobDesc { crontab_entry: Some(entry), ..with_script(job(draw, jobs)) };
    let (crontab, jobs) = (Some(draw.text()), vec![desc; draw.pick(&[1, 3])]);
    Message::RequestUpdateCrontab(CrontabUpdate { crontab, jobs, uid, gid: uid })
}

pub(super) fn step(draw: &mut Draw<'_>, running: &[u32]) -> Message {
    let mut step = StepCreate {
        step_id: StepId::job(draw.job(running)),
        min_nodes: draw.pick(&[1, 2, u32::MAX]),
        max_nodes: 0,
        num_tasks: draw.pick(&[1, 2, 3, 512]),
        cpu_count: 0,
        flags: u32::from(draw.byte() % 128),
        task_dist: draw.pick(&[1, 2, 2, 4, 0x2000, 0x80_0002]),
        pn_min_memory: if draw.one_in(2) { draw.u64() } else { 0 },
        ..StepCreate::default()
    };
    for _ in 0..draw.byte() % 3 {
        match draw.byte() % 17 {
            0 => (step.min_nodes, step.max_nodes) = (draw.u32(), draw.u32()),
            1 => step.num_tasks = draw.u32(),
            2 => step.cpu_count = draw.u32(),
            3 => step.time_limit = draw.u32(),
            4 => (step.relative, step.plane_size) = (draw.u16(), draw.u16()),
            5 => step.resv_port_cnt = draw.u16(),
            6 => (step.node_list, step.task_dist) = (Some(draw.hosts()), draw.pick(&[2, 3])),
            7 => step.exc_nodes = Some(draw.hosts()),
            8 => (step.tres_per_step, step.ntasks_per_tres) = (Some(draw.gres()), draw.u16()),
            9 => step.tres_per_task = Some(draw.gres()),
            10 => {
                (step.num_tasks, step.tres_per_task) = (NO_VAL, Some(format!("cpu:{}", draw.u32())))
            }
            11 => (step.step_id.step_id, step.step_id.step_het_comp) = (draw.u32(), draw.u32()),
            12 => (step.threads_per_core, step.ntasks_per_core) = (draw.u16(), draw.u16()),
            13 => (step.cpus_per_tres, step.mem_per_tres) = (Some(draw.gres()), Some(draw.gres())),
            14 => step.tres_per_node = Some(draw.gres()),
            15 => step.flags = draw.u16().into(),
            _ => (step.name, step.submit_line) = (Some(draw.text()), Some(draw.text())),
        }
    }
    if draw.one_in(4) {
        let (argv, env) = (vec![draw.text()], vec![draw.text(), draw.text()]);
        step.launch_params = Some(LaunchParams { argv, env, ..LaunchParams::default() }.into());
        step.flags |= flurm_model::step_flags::ASYNC;
    }
    Message::RequestJobStepCreate(step.into())
}

/// Signals, requeues, suspends, reorders or ends a job or step.
pub(super) fn control(draw: &mut Draw<'_>, jobs: &[u32]) -> Message {
    let (id, job_id_str) = (draw.job(jobs), Some(draw.target(jobs)));
    let (job, step_id) = (JobRef::job(id), StepId::step(id, draw.u32()));
    let (signal, flags) = (draw.pick(&SIGNALS), draw.u16());
    let kill = JobStepKill { step_id, sjob_id: job_id_str.clone(), sibling: None, signal, flags };
    match draw.byte() % 9 {
        0 => Message::RequestKillJob(kill),
        1 => Message::RequestCancelJobStep(kill),
        2 => {
            let jobs = vec![draw.target(jobs); draw.pick(&[0, 1, 3])];
            let (user_id, state) = (NO_VAL, NO_VAL);
            Message::RequestKillJobs(
                KillJobs { jobs, signal, user_id, state, ..KillJobs::default() }.into(),
            )
        }
        3 => Message::RequestJobRequeue(Requeue { job, job_id_str, flags: draw.u32() }),
        4 => Message::RequestSuspend(Suspend { job, op: draw.pick(&[0, 1]), job_id_str }),
        5 => Message::RequestTopJob(TopJob { op: 0, job_id: id, job_id_str }),
        6 => Message::RequestUpdateJobStep(UpdateStep { step_id, time_limit: draw.u32() }),
        7 => {
            let (range_first, range_last, step_rc) = (0, draw.u32(), draw.u32());
            let end =
                StepComplete { step_id, range_first, range_last, step_rc, ..Default::default() };
            Message::RequestStepComplete(end.into())
        }
        _ => {
            Message::RequestCompleteJobAllocation(CompleteJobAllocation { job, job_rc: draw.u32() })
        }
    }
}

pub(super) fn reservation(draw: &mut Draw<'_>) -> Message {
    let name = Some(draw.pick(&["r0", "r0", "r1"]).to_owned());
    let mut wanted = UpdateReservation {
        name: name.clone(),
        users: Some("alice".into()),
        duration: 120,
        node_cnt: vec![1],
        flags: flurm_model::reservation_flags::IGNORE_JOBS,
        ..UpdateReservation::default()
    };
    for _ in 0..=draw.byte() % 3 {
        match draw.byte() % 11 {
            0 => wanted.start_time = draw.time(),
            1 => wanted.end_time = draw.time(),
            2 => wanted.duration = draw.u32(),
            3 | 4 => wanted.flags |= draw.bit(43),
            5 => wanted.node_cnt = vec![draw.u32(); draw.pick(&[1, 3])],
            6 => wanted.core_cnt = vec![draw.u32(); draw.pick(&[1, 3])],
            7 => wanted.node_list = Some(draw.hosts()),
            8 => wanted.licenses = Some(format!("lic:{}", draw.u32())),
            9 => wanted.tres_str = Some(format!("gres/gpu={}", draw.u32())),
            _ => (wanted.max_start_delay, wanted.purge_comp_time) = (draw.u32(), draw.u32()),
        }
    }
    match draw.byte() % 6 {
        0..=3 => Message::RequestCreateReservation(wanted.into()),
        4 => Message::RequestUpdateReservation(wanted.into()),
        _ => Message::RequestDeleteReservation(ReservationName { name }),
    }
}

pub(super) fn trigger(draw: &mut Draw<'_>, jobs: &[u32]) -> Message {
    use flurm_model::trigger_events::{FINI, TIME};
    let trigger = Trigger {
        res_type: 1,
        res_id: Some(draw.job(jobs).to_string()),
        trig_type: draw.pick(&[FINI, TIME]),
        offset: draw.u16(),
        program: Some(draw.text()),
        ..Trigger::default()
    };
    Message::RequestTriggerSet(Triggers { triggers: vec![trigger] })
}

/// A query about one job, or a listing.
pub(super) fn query(draw: &mut Draw<'_>, jobs: &[u32]) -> Message {
    let id = draw.job(jobs);
    let (job, step_id) = (JobRef::job(id), StepId::step(id, 0));
    let about = JobAllocInfo { job, req_cluster: None };
    match draw.byte() % 12 {
        0..=2 => Message::RequestJobInfoSingle(JobQuery { job, show_flags: 0 }),
        3 => {
            let desc = JobDesc { job_id: id, step_id: StepId::job(id), ..JobDesc::default() };
            Message::RequestJobWillRun(desc.into())
        }
        4 => Message::RequestHetJobAllocInfo(about),
        5 => Message::RequestJobEndTime(about),
        6 => Message::RequestStepLayout(step_id),
        7 => Message::RequestJobSbcastCred(SelectedStep { step_id, ..SelectedStep::default() }),
        8 => Message::RequestBatchScript(JobQuery { job, show_flags: 0 }),
        _ => {
            let mut all = listings();
            all.swap_remove(usize::from(draw.byte()) % all.len())
        }
    }
}

/// A request for every table.
pub(super) fn listings() -> Vec<Message> {
    let show_flags = SHOW_ALL_DETAILS;
    let all = InfoRequest { show_flags, ..InfoRequest::default() };
    let step_id = StepId::job(NO_VAL);
    vec![
        Message::RequestJobInfo(JobInfoRequest { show_flags, ..JobInfoRequest::default() }),
        Message::RequestJobState(JobStateRequest::default()),
        Message::RequestJobStepInfo(StepInfoRequest { step_id, ..StepInfoRequest::default() }),
        Message::RequestNodeInfo(all),
        Message::RequestPartitionInfo(all),
        Message::RequestLicenseInfo(all),
        Message::RequestReservationInfo(Default::default()),
        Message::RequestPriorityFactors(Default::default()),
        Message::RequestShareInfo(Default::default()),
        Message::RequestAssocMgrInfo(AssocMgrInfoRequest { flags: 7, ..Default::default() }),
        Message::RequestTriggerGet(Triggers::default()),
        Message::RequestTopoInfo(Default::default()),
        Message::RequestBurstBufferInfo,
        Message::RequestStatsInfo(StatsRequest { command_id: 1 }),
    ]
}
