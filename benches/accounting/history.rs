//! A synthetic job history, sent as slurmctld 22.05 sends its backlog.

use std::ops::Range;

use flurm_tests::{Client, client};
use flurm_wire::dbd::{JobComplete, JobStart, Listing, Packed, StepCompleted, StepStarted};
use flurm_wire::messages::JobAcct;
use flurm_wire::{BATCH_STEP, DbdMessage, NO_VAL, StepId, UnixTime};

use crate::connection::{Connection, assert_accepted};

/// The cluster that the history belongs to; it has no controller.
pub(crate) const CLUSTER: &str = "bench";
/// The one user with a login, whose jobs `sacct -u` can select.
pub(crate) const USER: &str = "nobody";
pub(crate) const USERS: u32 = 100;
pub(crate) const JOBS_PER_DAY: u32 = 10_000;
pub(crate) const DAY_S: i64 = 86_400;
/// Jobs per batch: their four later messages fill slurmctld's batch of 1,000.
const BATCH_JOBS: usize = 250;
/// Slurm's job states.
const RUNNING: u32 = 1;
const COMPLETE: u16 = 3;
/// `SLURMDB_JOB_FLAG_SCHED`.
const STARTED_BY_SCHEDULER: u32 = 1 << 2;
const TRES: &str = "1=4,2=8000,4=1,5=4";

pub(crate) struct History {
    /// Submission time of job 0.
    begin: i64,
    /// The uid and association ID of each user, [`USER`] first.
    users: Vec<(u32, u32)>,
}

impl History {
    /// Adds the cluster and its users, for a history that begins at `begin`.
    pub(crate) fn create(client: &Client, begin: i64) -> Self {
        let sacctmgr = |line: &str| client.run("sacctmgr", &Vec::from_iter(line.split(' '))).ok();
        let others = (1..USERS).map(|number| format!("user{number}"));
        let names: Vec<String> = [USER.to_owned()].into_iter().chain(others).collect();
        sacctmgr(&format!("-i add cluster {CLUSTER}"));
        sacctmgr(&format!("-i add account science cluster={CLUSTER}"));
        sacctmgr(&format!("-i add user {} account=science cluster={CLUSTER}", names.join(",")));
        let listed = sacctmgr(&format!("-nP show association cluster={CLUSTER} format=user,id"));
        let user = |(name, number): (&String, u32)| {
            let id = listed.lines().find_map(|line| line.strip_prefix(&format!("{name}|")));
            let uid = if name == USER { client::identity(USER).0 } else { 20_000 + number };
            (uid, id.and_then(|id| id.parse().ok()).expect("an association ID"))
        };
        Self { begin, users: names.iter().zip(0..).map(user).collect() }
    }

    pub(crate) fn submit_time(&self, job: u32) -> i64 {
        self.begin + i64::from(job) * DAY_S / i64::from(JOBS_PER_DAY)
    }

    /// Stores the jobs: five messages each, for its submission, start, batch step and end.
    pub(crate) fn send(&self, connection: &mut Connection, jobs: Range<u32>) {
        for batch in Vec::from_iter(jobs).chunks(BATCH_JOBS) {
            let pending: Vec<JobStart> = batch.iter().map(|job| self.submission(*job)).collect();
            let request = DbdMessage::DbdSendMultJobStart(listing(pending.clone()));
            let DbdMessage::DbdGotMultJobStart(ids) = connection.call(&request) else {
                panic!("the submissions were refused")
            };
            let indexes = ids.records.into_iter().flatten().map(|id| id.db_index);
            let messages =
                pending.into_iter().zip(indexes).flat_map(|(job, index)| run(job, index));
            let messages = messages.map(|message| Packed::Message(Box::new(message))).collect();
            let reply = connection.call(&DbdMessage::DbdSendMultMsg(listing(messages)));
            let DbdMessage::DbdGotMultMsg(Listing { records: Some(replies), .. }) = reply else {
                panic!("the records were refused: {reply:?}")
            };
            assert_eq!(replies.len(), 4 * batch.len(), "{:?}", replies.last());
            for reply in replies {
                let Packed::Message(reply) = reply else { panic!("an invalid reply") };
                assert_accepted(&reply);
            }
        }
    }

    fn submission(&self, job: u32) -> JobStart {
        let (uid, assoc_id) = self.users[(job % USERS) as usize];
        let submit_time = UnixTime(self.submit_time(job));
        JobStart {
            account: Some("science".into()),
            assoc_id,
            eligible_time: submit_time,
            gid: uid,
            job_id: job + 1,
            name: Some(format!("simulation-{}", job % 977)),
            partition: Some("main".into()),
            priority: 1_000,
            qos_id: 1,
            req_cpus: 4,
            req_mem: 8_000,
            submit_line: Some(format!("sbatch --mem=8000 -c4 simulate.sh input-{job}.dat")),
            submit_time,
            timelimit: 120,
            tres_req_str: Some(TRES.into()),
            uid,
            work_dir: Some(format!("/home/{uid}/projects/simulation")),
            ..JobStart::default()
        }
    }
}

fn listing<T>(records: Vec<T>) -> Listing<T> {
    Listing { records: Some(records), return_code: 0 }
}

/// Returns the messages of a job that runs for up to an hour.
fn run(pending: JobStart, db_index: u64) -> [DbdMessage; 4] {
    let JobStart { assoc_id, job_id, submit_time, .. } = pending;
    let start_time = UnixTime(submit_time.0 + 5);
    let end_time = UnixTime(start_time.0 + 60 + i64::from(job_id % 59) * 60);
    let (nodes, node_inx) = (Some(format!("n{}", job_id % 500)), Some((job_id % 500).to_string()));
    let step_id = StepId { sluid: 0, job_id, step_id: BATCH_STEP, step_het_comp: NO_VAL };
    let step = StepStarted {
        assoc_id,
        db_index,
        name: Some("batch".into()),
        nodes: nodes.clone(),
        node_inx: node_inx.clone(),
        node_cnt: 1,
        start_time,
        job_submit_time: submit_time,
        step_id,
        total_tasks: 1,
        tres_alloc_str: Some(TRES.into()),
        ..StepStarted::default()
    };
    let step_end = StepCompleted {
        assoc_id,
        db_index,
        end_time,
        jobacct: Some(usage(job_id)),
        job_submit_time: submit_time,
        req_uid: NO_VAL,
        start_time,
        state: COMPLETE,
        step_id,
        total_tasks: 1,
        ..StepCompleted::default()
    };
    let end = JobComplete {
        assoc_id,
        db_index,
        end_time,
        job_id,
        job_state: COMPLETE.into(),
        nodes: nodes.clone(),
        req_uid: NO_VAL,
        start_time,
        submit_time,
        tres_alloc_str: Some(TRES.into()),
        ..JobComplete::default()
    };
    let start = JobStart {
        alloc_nodes: 1,
        db_flags: STARTED_BY_SCHEDULER,
        db_index,
        job_state: RUNNING,
        nodes,
        node_inx,
        start_time,
        tres_alloc_str: Some(TRES.into()),
        ..pending
    };
    [
        DbdMessage::DbdJobStart(Box::new(start)),
        DbdMessage::DbdStepStart(Box::new(step)),
        DbdMessage::DbdStepComplete(Box::new(step_end)),
        DbdMessage::DbdJobComplete(Box::new(end)),
    ]
}

/// Returns a step's usage of the eight standard TRES.
fn usage(job_id: u32) -> JobAcct {
    let used = || (1..=8).map(|tres| u64::from(job_id % 9_973) * 4_096 * tres).collect();
    let zeros = || vec![0; 8];
    JobAcct {
        user_cpu_sec: u64::from(job_id % 3_000),
        tres_ids: (1..=8).collect(),
        tres_usage_in_max: used(),
        tres_usage_in_max_nodeid: zeros(),
        tres_usage_in_max_taskid: zeros(),
        tres_usage_in_min: used(),
        tres_usage_in_min_nodeid: zeros(),
        tres_usage_in_min_taskid: zeros(),
        tres_usage_in_tot: used(),
        tres_usage_out_max: used(),
        tres_usage_out_max_nodeid: zeros(),
        tres_usage_out_max_taskid: zeros(),
        tres_usage_out_min: used(),
        tres_usage_out_min_nodeid: zeros(),
        tres_usage_out_min_taskid: zeros(),
        tres_usage_out_tot: used(),
        ..JobAcct::default()
    }
}
