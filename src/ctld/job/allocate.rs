//! Allocation requests from salloc and srun: create, query and release.

use flurm_base::slurm::signal::SIGKILL;
use flurm_model::{
    AllocClient, Cluster, Errno, Job, JobBase, JobFlags, MEMORY_SET, Operation, Reason, Refusal,
};
use flurm_wire::messages::{CompleteJobAllocation, ReturnCode, SrunTimeout};
use flurm_wire::records::{Allocation, JobDesc};
use flurm_wire::{Message, NO_VAL, Release, StepId};

use crate::access::job::{job_to_report, visible_job};
use crate::access::visibility::Visibility;
use crate::action::Action;
use crate::job::admission::{admit, submitter_of};
use crate::job::remote;
use crate::job::submit::{allocation_job, text};
use crate::request::{ReplyKind, Request, Rpc};
use crate::view::context::{ViewContext, memory, ordered_hosts, unix};
use crate::view::job_shape::ANY;

/// All readiness bits: nodes, job and prolog (slurm.h, `READY_*`).
const READY: u32 = 1 | 2 | 4;
/// The job runs, but its nodes are not ready (`READY_JOB_STATE`).
const READY_JOB: u32 = 2;
/// No prolog runs (`READY_PROLOG_STATE`). Alone, it means that the job has ended.
const READY_PROLOG: u32 = 4;

/// Validates an allocation request and proposes the job.
pub(crate) fn allocate(rpc: Rpc<'_>, desc: &JobDesc) -> Result<Action, Refusal> {
    let Rpc { request, caller, cluster, now } = rpc;
    let settings = cluster.settings();
    let mut spec = Box::new(allocation_job(desc, &submitter_of(request, desc, cluster))?);
    remote::note_origin(&mut spec, desc, cluster);
    admit(request, desc, &mut spec, cluster)?;
    let by = caller.actor(settings);
    let immediate = spec.immediate;
    let client = Box::new(client_of(request, desc));
    let command =
        Operation::Allocate { key: request.key, by, spec, client, clusters: None }.at(now);
    Ok(Action::Propose(Box::new(command), ReplyKind::Allocated { immediate }))
}

/// Returns the host and ports on which the client listens.
pub(crate) fn client_of(request: &Request<'_>, desc: &JobDesc) -> AllocClient {
    AllocClient {
        // Default to the address that the client connected from.
        host: text(&desc.resp_host).unwrap_or_else(|| request.peer.clone()),
        allocation_port: desc.alloc_resp_port,
        message_port: desc.other_port,
        release: request.release,
    }
}

/// Returns a job's allocation to those who may see the job.
pub(crate) fn info(
    visibility: Visibility<'_>,
    step: StepId,
    view: &ViewContext<'_>,
) -> Result<Message, Refusal> {
    let job = visible_job(visibility, view.cluster, step.job_id)?;
    match job.base {
        JobBase::Running | JobBase::Suspended => {}
        JobBase::Pending => return Err(Errno::ESLURM_JOB_PENDING.into()),
        _ => return Err(Errno::ESLURM_ALREADY_DONE.into()),
    }
    Ok(Message::ResponseJobAllocationInfo(Box::new(view.allocation_info(job))))
}

/// Whether a job's nodes are ready for its steps.
pub(crate) fn ready(cluster: &Cluster, job_id: u32) -> Result<Message, Refusal> {
    let job = cluster.job(flurm_base::JobId(job_id)).ok_or(Errno::ESLURM_INVALID_JOB_ID);
    let job = job.map_err(Refusal::from)?;
    if cluster.awaits_prolog(job) {
        let return_code = READY_JOB;
        return Ok(Message::ResponsePrologExecuting(ReturnCode { return_code }));
    }
    let leader = job.het.as_ref().map_or(job.id, |het| het.leader);
    let return_code = match job.base {
        _ if job.flags.has(JobFlags::CONFIGURING) => READY_JOB,
        JobBase::Running | JobBase::Suspended => READY,
        JobBase::Pending => 0,
        // The client exits once it sees the end, so it must have got the cause.
        _ if cluster.steps_of(leader).is_some_and(|steps| !steps.news.is_empty()) => READY_JOB,
        _ => READY_PROLOG,
    };
    Ok(Message::ResponseJobReady(ReturnCode { return_code }))
}

/// Returns the job's actual or scheduled end time.
pub(crate) fn end_time(cluster: &Cluster, job_id: u32) -> Result<Message, Refusal> {
    let job = cluster.job(flurm_base::JobId(job_id)).ok_or(Errno::ESLURM_INVALID_JOB_ID);
    let job = job.map_err(Refusal::from)?;
    let end = job.end.or_else(|| job.time_limit_end());
    Ok(Message::SrunTimeout(SrunTimeout { step_id: StepId::job(job_id), timeout: unix(end) }))
}

/// Releases an allocation.
pub(crate) fn complete(rpc: Rpc<'_>, end: &CompleteJobAllocation) -> Result<Action, Refusal> {
    let Rpc { caller, cluster, now, .. } = rpc;
    let job = job_to_report(caller, cluster, end.job.0.job_id)?;
    let is_cancellable = job.base != JobBase::Pending && job.preempt_grace.is_none();
    let has_ended = job.base.is_terminal();
    let (job, by) = (job.id, caller.actor(cluster.settings()));
    // A client that was interrupted, or the child that outlives a killed srun, sends no status.
    let command = match end.job_rc {
        status if has_ended => Operation::AllocationOver { job, by, status }.at(now),
        NO_VAL if is_cancellable => Operation::Kill { job, by, signal: SIGKILL, flags: 0 }.at(now),
        NO_VAL => Operation::AllocationOver { job, by, status: 0 }.at(now),
        status => Operation::AllocationOver { job, by, status }.at(now),
    };
    Ok(Action::Propose(Box::new(command), ReplyKind::Code))
}

impl ViewContext<'_> {
    /// The record for srun inside a job, which takes the omitted options from its environment.
    pub(crate) fn allocation_info(&self, job: &Job) -> Allocation {
        Allocation {
            environment: Vec::new(),
            ntasks_per_tres: 0,
            segment_size: 0,
            tres_per_node: None,
            tres_per_task: None,
            ..self.allocation(job)
        }
    }

    /// The error that the client of a pending job prints.
    fn waiting_errno(&self, job: &Job) -> Errno {
        let lacks_nodes = match job.reason {
            Reason::Dependency | Reason::DependencyNeverSatisfied | Reason::BeginTime => {
                self.lacks_usable_nodes(job)
            }
            _ => self.estimates.is_some_and(|it| it.is_short_of_nodes(job.id)),
        };
        match lacks_nodes && !self.needs_busy_node(job) {
            true => Errno::ESLURM_NODE_NOT_AVAIL,
            // The test of a new job does not look at `MaxTime`.
            false if job.reason == Reason::PartitionTimeLimit => Errno::SLURM_SUCCESS,
            false => pending_errno(job.reason),
        }
    }

    /// Builds a job's allocation record. A pending job has no nodes.
    pub fn allocation(&self, job: &Job) -> Allocation {
        let spec = &job.spec;
        let size = &spec.size;
        let shares = match job.base {
            JobBase::Pending => &[][..],
            _ => job.allocation.as_ref().map_or(&[][..], |all| &all.shares),
        };
        let nodes =
            (!shares.is_empty()).then(|| ordered_hosts(shares.iter().map(|share| &share.node)));
        // Clients before 26.05 compute this themselves.
        let tasks = (spec.client_release >= Release::V26_05.version() && !shares.is_empty())
            .then(|| self.tasks_per_node(job))
            .flatten();
        let mut allocation = Allocation {
            account: spec.account.clone(),
            environment: tasks.map(|n| format!("SLURM_TASKS_PER_NODE={n}")).into_iter().collect(),
            error_code: if job.base == JobBase::Pending { self.waiting_errno(job).0 } else { 0 },
            batch_host: shares.first().map(|share| share.node.to_string()),
            gid: spec.gid,
            job_id: job.id.0,
            step_id: StepId::job(job.id.0).with_sluid(job.attempt.0),
            node_cnt: u32::try_from(shares.len()).unwrap_or(u32::MAX),
            node_list: nodes,
            ntasks_per_board: size.tasks_per_board.unwrap_or(0),
            ntasks_per_core: size.tasks_per_core.unwrap_or(ANY),
            ntasks_per_tres: size.tasks_per_tres.unwrap_or(0),
            ntasks_per_socket: size.tasks_per_socket.unwrap_or(ANY),
            cpus_per_node: self.cpu_runs(job, shares),
            partition: Some(job.partition.to_string()),
            // Omit default memory, so that each step may use all of it (`build_alloc_msg`).
            pn_min_memory: match spec.requests.bitflags & MEMORY_SET {
                0 => 0,
                _ => memory(size.memory),
            },
            qos: spec.qos.clone(),
            resv_name: spec.requests.reservation_text(),
            segment_size: spec.requests.segment,
            start_protocol_ver: spec.client_release,
            tres_per_node: spec.requests.tres_per_node.clone(),
            tres_per_task: spec.requests.tres_per_task.clone(),
            uid: spec.uid,
            user_name: spec.user_name.clone(),
            ..Allocation::default()
        };
        remote::mark(&mut allocation, spec.requests.has_remote_client, self.cluster);
        allocation
    }
}

/// Maps a pending reason to the error that clients print while they wait (`job_allocate`).
pub(super) fn pending_errno(reason: Reason) -> Errno {
    match reason {
        Reason::Reservation => Errno::ESLURM_RESERVATION_NOT_USABLE,
        Reason::HeldUser | Reason::HeldAdmin => Errno::ESLURM_JOB_HELD,
        Reason::RequiredNodeNotAvailable => Errno::ESLURM_NODE_NOT_AVAIL,
        Reason::PartitionDown | Reason::PartitionInactive => Errno::ESLURM_PARTITION_DOWN,
        Reason::QosNotAllowed
        | Reason::AccountNotAllowed
        | Reason::PartitionNodeLimit
        | Reason::PartitionTimeLimit
        | Reason::PartitionConfig => Errno::ESLURM_REQUESTED_PART_CONFIG_UNAVAILABLE,
        _ => Errno::SLURM_SUCCESS,
    }
}

/// The reply to an `--immediate` allocation that is pending for `reason`.
pub fn immediate_refusal(reason: Reason) -> Message {
    let errno = match reason {
        Reason::Priority => Errno::ESLURM_NOT_TOP_PRIORITY,
        Reason::HeldUser
        | Reason::HeldAdmin
        | Reason::BeginTime
        | Reason::Dependency
        | Reason::DependencyNeverSatisfied
        | Reason::Reservation => Errno::ESLURM_DEPENDENCY,
        Reason::PartitionConfig
        | Reason::PartitionNodeLimit
        | Reason::QosNotAllowed
        | Reason::AccountNotAllowed => Errno::ESLURM_REQUESTED_PART_CONFIG_UNAVAILABLE,
        Reason::PartitionDown => Errno::ESLURM_PARTITION_DOWN,
        Reason::RequiredNodeNotAvailable => Errno::ESLURM_NODE_NOT_AVAIL,
        Reason::Licenses => Errno::ESLURM_LICENSES_UNAVAILABLE,
        _ if reason.is_limit() => Errno::ESLURM_ACCOUNTING_POLICY,
        _ => return not_now(),
    };
    errno.into()
}

/// The reply to an `--immediate` allocation that cannot start.
pub fn not_now() -> Message {
    Errno::ESLURM_NODES_BUSY.into()
}
