//! Seeded reports of a controller, with every kind of job.

use flurm_base::Rng;
use flurm_wire::dbd::{
    ClusterTres, DbdMessage as M, JobComplete, JobHeavy, JobStart, JobSuspend, NodeState,
    ReservationRecord, StepCompleted, StepStarted,
};
use flurm_wire::messages::JobAcct;
use flurm_wire::{BATCH_STEP, StepId, UnixTime};

pub(super) const CLUSTER: &str = "try";
/// Association ID, uid and account of the users who submit.
pub(super) type Owner = (u32, u32, &'static str);

pub(super) fn resources(time: i64, cpus: u32) -> M {
    M::DbdClusterTres(ClusterTres {
        cluster_nodes: Some(format!("n[1-{}]", cpus / 8)),
        event_time: UnixTime(time),
        tres_str: Some(format!("1={cpus},2={},3=0,4={},5={cpus}", cpus * 1000, cpus / 8)),
    })
}

/// A node goes down with a state, or comes back without one.
pub(super) fn node(time: i64, name: &str, state: Option<u32>) -> M {
    M::DbdNodeState(Box::new(NodeState {
        hostlist: Some(name.into()),
        reason: state.map(|state| format!("reason {state}")),
        reason_uid: 0,
        new_state: if state.is_some() { 1 } else { 2 },
        event_time: UnixTime(time),
        state: state.unwrap_or(2),
        tres_str: state.map(|_| "1=8,2=8000,5=8".into()),
        ..NodeState::default()
    }))
}

/// A reservation of node n2.
pub(super) fn reservation(
    id: u32,
    flags: u64,
    assocs: &str,
    start: i64,
    end: i64,
) -> ReservationRecord {
    ReservationRecord {
        assocs: Some(assocs.into()),
        cluster: Some(CLUSTER.into()),
        flags,
        id,
        name: Some(format!("r{id}")),
        nodes: Some("n2".into()),
        node_inx: Some("1".into()),
        time_start: UnixTime(start),
        time_end: UnixTime(end),
        tres_str: Some("1=8".into()),
        ..ReservationRecord::default()
    }
}

pub(super) fn submitted(job_id: u32, time: i64, (assoc_id, uid, account): Owner) -> JobStart {
    JobStart {
        job_id,
        db_index: 1 << 63 | u64::from(job_id) << 32 | time.cast_unsigned(),
        assoc_id,
        uid,
        gid: uid,
        account: Some(account.into()),
        name: Some(format!("name{}", job_id % 3)),
        partition: Some("main".into()),
        qos_id: 1,
        req_cpus: 2,
        req_mem: 100,
        timelimit: 60 + job_id % 2,
        priority: job_id,
        tres_req_str: Some("1=2,2=100,4=1,5=2".into()),
        work_dir: Some("/work".into()),
        submit_time: UnixTime(time),
        eligible_time: UnixTime(time),
        ..JobStart::default()
    }
}

/// The job starts on one node.
pub(super) fn started(job: &JobStart, time: i64, node: u32) -> JobStart {
    let cpus = job.req_cpus;
    JobStart {
        start_time: UnixTime(time),
        job_state: 1,
        db_flags: 4,
        alloc_nodes: 1,
        nodes: Some(format!("n{node}")),
        node_inx: Some((node - 1).to_string()),
        tres_alloc_str: Some(format!("1={cpus},2=100,4=1,5={cpus}")),
        ..job.clone()
    }
}

pub(super) fn start(job: &JobStart) -> M {
    M::DbdJobStart(Box::new(job.clone()))
}

pub(super) fn end(job: &JobStart, time: i64, job_state: u32) -> M {
    M::DbdJobComplete(Box::new(JobComplete {
        assoc_id: job.assoc_id,
        db_index: job.db_index,
        end_time: UnixTime(time),
        exit_code: if job_state == 5 { 3 << 8 } else { 0 },
        job_id: job.job_id,
        job_state,
        nodes: job.nodes.clone(),
        req_uid: if job_state == 4 { job.uid } else { u32::MAX },
        start_time: job.start_time,
        submit_time: job.submit_time,
        ..JobComplete::default()
    }))
}

pub(super) fn suspend(job: &JobStart, time: i64, is_suspended: bool) -> M {
    let JobStart { assoc_id, db_index, job_id, submit_time, .. } = *job;
    let (job_state, suspend_time) = (1 + u32::from(is_suspended), UnixTime(time));
    M::DbdJobSuspend(JobSuspend {
        assoc_id,
        db_index,
        job_id,
        job_state,
        submit_time,
        suspend_time,
    })
}

pub(super) fn step_start(job: &JobStart, step: u32, time: i64) -> M {
    M::DbdStepStart(Box::new(StepStarted {
        assoc_id: job.assoc_id,
        db_index: job.db_index,
        name: Some(if step == BATCH_STEP { "batch" } else { "task" }.into()),
        nodes: job.nodes.clone(),
        node_inx: job.node_inx.clone(),
        node_cnt: 1,
        start_time: UnixTime(time),
        job_submit_time: job.submit_time,
        step_id: StepId::step(job.job_id, step),
        state: 1,
        total_tasks: 2,
        tres_alloc_str: Some("1=2,2=100,4=1".into()),
        ..StepStarted::default()
    }))
}

pub(super) fn step_end(job: &JobStart, step: u32, time: i64, exit_code: u32) -> M {
    let counts = |scale: u64| vec![1000 * scale, (1 << 20) * scale, u64::MAX];
    let jobacct = JobAcct {
        user_cpu_sec: 7,
        user_cpu_usec: 900_000,
        sys_cpu_usec: 300_000,
        tres_ids: vec![1, 2, 3],
        tres_usage_in_max: counts(3),
        tres_usage_in_max_nodeid: counts(0),
        tres_usage_in_max_taskid: vec![1, 1, u64::MAX],
        tres_usage_in_min: counts(1),
        tres_usage_in_min_nodeid: counts(0),
        tres_usage_in_min_taskid: counts(0),
        tres_usage_in_tot: counts(4),
        tres_usage_out_max: counts(5),
        tres_usage_out_max_nodeid: counts(0),
        tres_usage_out_max_taskid: counts(0),
        tres_usage_out_min: counts(1),
        tres_usage_out_min_nodeid: counts(0),
        tres_usage_out_min_taskid: counts(0),
        tres_usage_out_tot: counts(6),
        ..JobAcct::default()
    };
    M::DbdStepComplete(Box::new(StepCompleted {
        assoc_id: job.assoc_id,
        db_index: job.db_index,
        end_time: UnixTime(time),
        exit_code,
        jobacct: Some(jobacct),
        job_submit_time: job.submit_time,
        req_uid: u32::MAX,
        step_id: StepId::step(job.job_id, step),
        total_tasks: 2,
        ..StepCompleted::default()
    }))
}

struct Generator {
    rng: Rng,
    reports: Vec<(i64, M)>,
    last_id: u32,
}

/// Returns reports from `from` on with their times, in order and cut off at `until`.
pub(super) fn generate(
    seed: u64,
    owners: &[Owner],
    jobs: u32,
    from: i64,
    until: i64,
) -> Vec<(i64, M)> {
    let mut all = Generator { rng: Rng::from_seed(seed), reports: Vec::new(), last_id: 0 };
    let span = until - from;
    all.reports.extend(
        [from, from + span / 2 + 77]
            .into_iter()
            .zip([32, 40])
            .map(|(time, cpus)| (time, resources(time, cpus))),
    );
    for (name, states) in [("n1", [1, 0x202, 0x1002]), ("n2", [0x202, 1, 1])] {
        let mut time = from;
        for state in states.into_iter().flat_map(|state| [Some(state), Some(1), None]) {
            time += all.length(span / 4);
            all.reports.push((time, node(time, name, state)));
        }
    }
    let assocs = format!(",{},{},", owners[0].0, owners[1].0);
    for (id, flags) in [(1, 0), (2, 1), (3, 1 << 6)] {
        let begin = from + i64::from(id) * span / 5;
        let first = reservation(id, flags, &assocs, begin, begin + span / 6);
        let time = begin + 1 + all.length(span / 8);
        let (time_start, time_start_prev) = (UnixTime(time), first.time_start);
        let second = ReservationRecord {
            time_start,
            time_start_prev,
            tres_str: Some("1=4".into()),
            ..first.clone()
        };
        let removed =
            ReservationRecord { time_start_prev: UnixTime(time + span / 50), ..second.clone() };
        all.reports.push((from, M::DbdAddResv(Box::new(first))));
        all.reports.push((time, M::DbdModifyResv(Box::new(second))));
        all.reports
            .extend((id == 1).then(|| (time + span / 50, M::DbdRemoveResv(Box::new(removed)))));
    }
    for number in 0..jobs {
        let owner = owners[all.rng.below(owners.len() as u64) as usize];
        all.submit(owner, from + 1 + i64::from(number) * span / i64::from(jobs), span / 8);
    }
    all.reports.retain(|(time, _)| *time < until);
    all.reports.sort_by_key(|(time, _)| *time);
    all.reports
}

impl Generator {
    /// Returns a duration: often 0 or short, so that reports share a second.
    fn length(&mut self, max: i64) -> i64 {
        let max = [1, 600, max, max][self.rng.below(4) as usize];
        self.rng.below(max.cast_unsigned()).cast_signed()
    }

    fn next(&mut self, owner: Owner, time: i64) -> JobStart {
        self.last_id += 1;
        let mut job = submitted(self.last_id, time, owner);
        job.req_cpus = 1 + self.rng.below(8) as u32;
        job.wckey = [None, Some("red".to_owned())][self.rng.below(2) as usize].clone();
        job.script_hash = Some(format!("hash{}", self.last_id % 4));
        job
    }

    fn report(&mut self, time: i64, job: &JobStart) {
        self.reports.push((time, start(job)));
        let (script_hash, script) = (job.script_hash.clone(), job.script_hash.clone());
        self.reports
            .push((time, M::DbdJobHeavy(JobHeavy { script, script_hash, ..JobHeavy::default() })));
    }

    fn submit(&mut self, owner: Owner, time: i64, max: i64) {
        let mut job = self.next(owner, time);
        let begin = time + self.length(max);
        match self.rng.below(10) {
            0 => {
                job.eligible_time = UnixTime(time * self.rng.below(2).cast_signed());
                self.report(time, &job);
                self.reports
                    .extend(job.job_id.is_multiple_of(2).then(|| (begin, end(&job, begin, 4))));
            }
            1 => self.array(owner, job, max),
            2 => {
                for (offset, mut part) in (0..).zip([job.clone(), self.next(owner, time)]) {
                    (part.het_job_id, part.het_job_offset) = (job.job_id, offset);
                    self.report(time, &part);
                    self.run(&part, begin, max, 3);
                }
            }
            3 => {
                self.report(time, &job);
                let again = self.run(&job, begin, max, 1 << 10) + 1;
                let job = JobStart { restart_cnt: 1, ..submitted(job.job_id, again, owner) };
                self.report(again, &job);
                self.run(&job, again + 10, max, 3);
            }
            4 => self.resize(job, begin, max),
            kind => {
                job.resv_id = if kind == 5 { 1 + self.rng.below(3) as u32 } else { 0 };
                self.report(time, &job);
                self.run(&job, begin, max, 3 + job.job_id % 4);
            }
        }
    }

    /// Runs a job with steps and suspensions, and returns its end.
    fn run(&mut self, job: &JobStart, begin: i64, max: i64, state: u32) -> i64 {
        let job = started(job, begin, 1 + self.rng.below(4) as u32);
        let mut time = begin;
        self.reports.extend([(time, start(&job)), (time, step_start(&job, BATCH_STEP, time))]);
        for step in 0..self.rng.below(3) as u32 {
            self.reports.push((time, step_start(&job, step, time)));
            for is_suspended in [true, false].into_iter().take(2 * self.rng.below(2) as usize) {
                time += self.length(max / 4);
                self.reports.push((time, suspend(&job, time, is_suspended)));
            }
            time += self.length(max / 4);
            let code = [0, 0, 9, 253, 1 << 8][self.rng.below(5) as usize];
            self.reports.push((time, step_end(&job, step, time, code)));
        }
        time += self.length(max);
        self.reports.push((time, step_end(&job, BATCH_STEP, time, 0)));
        self.reports.push((time, end(&job, time, state)));
        time
    }

    fn array(&mut self, owner: Owner, mut job: JobStart, max: i64) {
        let mut time = job.submit_time.0;
        job.array_job_id = job.job_id;
        for task in 0..3 {
            job.array_task_str = Some(format!("{:#X}", 7 >> task << task));
            job.array_task_pending = 3 - task;
            self.report(time, &job);
            time += self.length(max / 2);
            let JobStart { job_id, db_index, .. } =
                if task == 2 { job.clone() } else { self.next(owner, job.submit_time.0) };
            let own = JobStart {
                job_id,
                db_index,
                array_task_id: task,
                array_task_str: None,
                ..job.clone()
            };
            self.run(&own, time, max, 3);
        }
    }

    fn resize(&mut self, job: JobStart, begin: i64, max: i64) {
        self.report(job.submit_time.0, &job);
        let first = started(&job, begin, 3);
        let time = begin + 1 + self.length(max);
        let mut second = started(&JobStart { req_cpus: 1, ..job }, time, 3);
        (second.job_state, second.eligible_time) = (1 | 1 << 13, UnixTime(time));
        second.db_index += 1;
        self.reports.push((begin, start(&first)));
        self.reports.extend([(time, end(&first, time, 1 << 13)), (time, start(&second))]);
        second.submit_time = UnixTime(time);
        let time = time + self.length(max);
        self.reports.push((time, end(&second, time, 3)));
    }
}
