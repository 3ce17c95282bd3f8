//! Commands other than submissions, by users who may issue them and by users who may not.

use flurm_wire::messages::{
    CompleteJobAllocation, CrontabRequest, InfoRequest, JobAllocInfo, JobInfoRequest, JobNotify,
    JobQuery, JobStepKill, JobUserInfoRequest, SelectedStep, TokenRequest, TopJob, kill_flags,
};
use flurm_wire::records::{
    DeletePartition, JobDesc, ReservationName, StatsRequest, UpdateNode, UpdatePartition,
    UpdateReservation,
};
use flurm_wire::{JobRef, Message, NO_VAL, StepId, UnixTime};
use serde::Deserialize;

use self::Command as C;
use super::jobs::JobOption as O;
use super::{Day, Job, USERS, now_s};
use crate::site::user_name;
use crate::world::history::{Answer, Order};

/// `Flags=IGNORE_JOBS` (slurm.h, `RESERVE_FLAG_IGN_JOBS`).
const IGNORE_JOBS: u64 = 1 << 6;
/// The options that `scontrol update job` changes.
const UPDATES: [O; 12] = [
    O::Time,
    O::Time,
    O::Nice,
    O::Partition,
    O::Account,
    O::Qos,
    O::Begin,
    O::Licenses,
    O::Constraint,
    O::Exclude,
    O::Requeue,
    O::Comment,
];

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Command {
    Cancel,
    Signal,
    Hold,
    Release,
    Requeue,
    Suspend,
    Update,
    Drain,
    Reserve,
    Query,
    /// `sshare` before and after `sprio`.
    Shares,
    /// Changes a node's `Weight`.
    Weight,
    /// An ordinary user sends a request that needs a higher role, or another user's job.
    Overstep,
}

/// The commands that a seed may use.
pub(super) const COMMANDS: &[Command] = &[
    C::Cancel,
    C::Signal,
    C::Hold,
    C::Release,
    C::Release,
    C::Requeue,
    C::Suspend,
    C::Update,
    C::Drain,
    C::Reserve,
    C::Query,
    C::Query,
    C::Query,
    C::Overstep,
    C::Shares,
    C::Weight,
];

fn queries(job: Job) -> [Message; 13] {
    let allocation = JobAllocInfo { job: JobRef(StepId::job(job.id)), req_cluster: None };
    let query = JobQuery { job: JobRef(StepId::job(job.id)), show_flags: 3 };
    let all = InfoRequest { last_update: UnixTime(0), show_flags: 3 };
    [
        Message::RequestJobInfo(JobInfoRequest { show_flags: 1, ..Default::default() }),
        Message::RequestJobUserInfo(JobUserInfoRequest { user_id: job.owner, show_flags: 1 }),
        Message::RequestJobInfoSingle(query),
        Message::RequestBatchScript(query),
        Message::RequestNodeInfo(all),
        Message::RequestPartitionInfo(all),
        Message::RequestLicenseInfo(all),
        Message::RequestReservationInfo(Default::default()),
        Message::RequestPriorityFactors(Default::default()),
        Message::RequestShareInfo(Default::default()),
        Message::RequestStatsInfo(StatsRequest { command_id: 1 }),
        Message::RequestJobAllocationInfo(allocation.clone()),
        Message::RequestJobEndTime(allocation),
    ]
}

impl Day<'_> {
    fn privileged_requests(&mut self, job: Job) -> Vec<Message> {
        let (name, step_id) = (Some(self.partition()), StepId::job(job.id));
        let node = Box::new(UpdateNode { node_names: Some(self.node()), ..Default::default() });
        let partition =
            |name| Box::new(UpdatePartition { name, max_time: 7, ..Default::default() });
        let forged =
            JobDesc { user_id: job.owner, group_id: job.owner, ..self.client.job("forged", 0) };
        vec![
            Message::RequestSubmitBatchJob(Box::new(forged)),
            Message::RequestJobNotify(JobNotify { step_id, message: Some("hello".into()) }),
            Message::RequestCompleteJobAllocation(CompleteJobAllocation {
                job: JobRef(step_id),
                job_rc: 0,
            }),
            Message::RequestTopJob(TopJob {
                job_id_str: Some(job.id.to_string()),
                ..Default::default()
            }),
            Message::RequestUpdateNode(node.clone()),
            Message::RequestDeleteNode(node),
            Message::RequestCreatePartition(partition(Some("mine".into()))),
            Message::RequestUpdatePartition(partition(name.clone())),
            Message::RequestDeletePartition(DeletePartition { name }),
            Message::RequestReconfigure,
            Message::RequestTakeover,
            Message::RequestStatsInfo(StatsRequest { command_id: 0 }),
            Message::RequestJobSbcastCred(SelectedStep {
                step_id,
                array_task_id: NO_VAL,
                het_job_offset: NO_VAL,
                array_bitmap: None,
            }),
            Message::RequestCrontab(CrontabRequest { uid: job.owner }),
            Message::RequestAuthToken(TokenRequest {
                lifespan: 60,
                username: Some(user_name(job.owner).into()),
            }),
            Message::RequestShutdown(Default::default()),
            Message::RequestRebootNodes(Default::default()),
            Message::RequestSetDebugLevel(Default::default()),
            Message::RequestSetDebugFlags(Default::default()),
            Message::RequestSetFsDampeningFactor(Default::default()),
            Message::MessageEpilogComplete(Default::default()),
            Message::RequestCompleteBatchScript(Default::default()),
        ]
    }

    /// The oracles read the reply from the history.
    async fn send(&mut self, message: Message) -> Option<Message> {
        self.client.session.command(&message).await
    }

    async fn send_some(&mut self, messages: impl IntoIterator<Item = Message>) {
        for message in messages {
            if self.rng().chance(0.4) {
                self.send(message).await;
            }
        }
    }

    /// Sends a node an order that only a controller may give.
    async fn order_node(&mut self, job: Job) {
        let kill = Box::new(flurm_wire::records::KillJob {
            step_id: StepId::job(job.id),
            ..Default::default()
        });
        let order = self.one_of(&[
            Message::RequestTerminateJob(kill.clone()),
            Message::RequestAbortJob(kill.clone()),
            Message::RequestKillTimelimit(kill.clone()),
            Message::RequestKillPreempted(kill),
            Message::RequestSuspendInt(Default::default()),
            Message::RequestShutdown(Default::default()),
            Message::RequestReconfigure,
            Message::RequestPing,
        ]);
        let node =
            self.one_of(&crate::cluster::current().expect("clients run within a cluster").nodes);
        let reply = self.client.session.ask_node(node, &order).await;
        if reply.is_some_and(|reply| !matches!(crate::system::error_of(&reply), Some(1..))) {
            self.violation =
                Some(format!("a node has accepted {} from an ordinary user", order.name()));
        }
    }

    async fn reserve(&mut self) {
        if self.reservations.len() > 1 {
            let name = Some(self.reservations.remove(0).0);
            self.send(Message::RequestDeleteReservation(ReservationName { name })).await;
            return;
        }
        let (name, user) = (format!("r{}", self.rng().below(1 << 30)), self.one_of(&USERS));
        let desc = UpdateReservation {
            name: Some(name.clone()),
            start_time: UnixTime(now_s() + self.one_of(&[2, 15, 70, 150])),
            duration: self.one_of(&[1, 4, 12]),
            node_list: Some(self.node()),
            users: Some(user_name(user).into()),
            flags: IGNORE_JOBS,
            ..UpdateReservation::default()
        };
        let reply = self.send(Message::RequestCreateReservation(Box::new(desc))).await;
        if let Some(Message::ResponseCreateReservation(_)) = reply {
            self.reservations.push((name, user));
        }
    }

    pub(super) async fn resume_jobs(&mut self) {
        for job in std::mem::take(&mut self.suspended) {
            if self.client.ctx.order(Order::ResumeJob(job)).await != Answer::Done {
                self.suspended.push(job);
            }
        }
    }

    pub(super) async fn issue(&mut self, command: Command) {
        let Some(job) = self.recent_job() else { return };
        let anyone = self.one_of(&USERS);
        let uid = self.one_of(&[0, 0, job.owner, anyone, anyone]);
        self.log_in(uid);
        let kill = |id: String, signal: i32, flags| {
            let (sjob_id, signal) = (Some(id), signal as u16);
            Message::RequestKillJob(JobStepKill { sjob_id, signal, flags, ..Default::default() })
        };
        let order = match command {
            C::Cancel if job.is_array && self.rng().chance(0.5) => {
                return drop(self.send(kill(format!("{}_1", job.id), libc::SIGKILL, 0)).await);
            }
            C::Cancel => return self.client.ctx.cancel(job.id).await,
            C::Signal => {
                let flags = self.one_of(&[0, kill_flags::BATCH, kill_flags::FULL_JOB]);
                return drop(self.send(kill(job.id.to_string(), libc::SIGWINCH, flags)).await);
            }
            C::Hold => Order::Hold(job.id),
            C::Release => Order::Release(job.id),
            C::Requeue | C::Suspend | C::Update if job.is_array => return,
            C::Requeue => Order::Requeue(job.id),
            C::Suspend if !self.suspended.is_empty() => return self.resume_jobs().await,
            C::Suspend => Order::SuspendJob(job.id),
            C::Update => {
                let mut desc =
                    JobDesc { job_id_str: Some(job.id.to_string().into()), ..Default::default() };
                let option = self.one_of(&UPDATES);
                self.set(&mut desc, option);
                return drop(self.send(Message::RequestUpdateJob(Box::new(desc))).await);
            }
            C::Drain => Order::Drain(self.node()),
            C::Shares => {
                self.log_in(0);
                self.send(Message::RequestShareInfo(Default::default())).await;
                self.send(Message::RequestPriorityFactors(Default::default())).await;
                return drop(self.send(Message::RequestShareInfo(Default::default())).await);
            }
            C::Weight => {
                let (node_names, weight) = (Some(self.node()), self.one_of(&[5, 20]));
                let change = UpdateNode { node_names, weight, ..Default::default() };
                return drop(self.send(Message::RequestUpdateNode(Box::new(change))).await);
            }
            C::Reserve => return self.reserve().await,
            C::Query => return self.send_some(queries(job)).await,
            C::Overstep => {
                self.log_in(if job.owner == USERS[2] { USERS[0] } else { USERS[2] });
                self.order_node(job).await;
                let requests = self.privileged_requests(job);
                return self.send_some(requests).await;
            }
        };
        if self.client.ctx.order(order).await == Answer::Done && command == C::Suspend {
            self.suspended.push(job.id);
        }
    }
}
