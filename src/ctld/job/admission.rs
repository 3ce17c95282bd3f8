//! Admission: the checks that a new job passes before it is proposed.

use flurm_base::{AttemptId, RequestKey};
use flurm_model::shape::request::flags;
use flurm_model::{Cluster, Errno, JobSpec, Refusal, Reply};
use flurm_wire::Message;
use flurm_wire::records::JobDesc;

use crate::access::identity::Level;
use crate::access::{self, AccessSubject};
use crate::job::submit::{Submitter, owner_uid};
use crate::request::{ReplyKind, Request};

/// Describes the submitter. The owner's name and groups are included only if the caller may submit
/// as that user.
pub(crate) fn submitter_of<'a>(
    request: &'a Request<'_>,
    desc: &JobDesc,
    cluster: &'a Cluster,
) -> Submitter<'a> {
    let caller = &request.identity;
    let settings = cluster.settings();
    let level = caller.level(settings);
    let for_self = owner_uid(desc, caller.uid) == caller.uid;
    let user = request.user.as_ref().filter(|_| for_self || level == Level::SlurmUser);
    Submitter {
        identity: caller,
        user_name: user.map(|(name, _)| name.clone()),
        groups: user.map(|(_, groups)| groups.clone()).unwrap_or_default(),
        level,
        client_release: request.release,
        array_size_max: settings.array_size_max(),
        gres_types: &settings.gres_types,
    }
}

/// Checks a new job, and completes its request for this cluster.
pub(crate) fn admit(
    request: &Request<'_>,
    desc: &JobDesc,
    spec: &mut JobSpec,
    cluster: &Cluster,
) -> Result<(), Refusal> {
    crate::job::constraint::check(
        cluster,
        spec,
        spec.features.as_deref(),
        Errno::ESLURM_INVALID_FEATURE,
    )?;
    crate::job::constraint::check(
        cluster,
        spec,
        spec.requests.prefer.as_deref(),
        Errno::ESLURM_INVALID_PREFER,
    )?;
    crate::options::values::refuse_on_cluster(spec, cluster)?;
    // A leading `*` marks a default.
    if desc.wckey.as_deref().is_some_and(|name| name.starts_with('*')) {
        return Err(Errno::ESLURM_INVALID_WCKEY.into());
    }
    mark_defaults(spec, cluster);
    super::choices::resolve(spec, cluster)?;
    cluster.complete_license_names(&mut spec.requests.licenses);
    cluster.add_task_licenses(spec, None)?;
    check_access(request, spec, cluster)?;
    // `--hint=multithread` sends an infinite count, which overrides `CR_ONE_TASK_PER_CORE`.
    if cluster.settings().one_task_per_core && desc.ntasks_per_core != u16::MAX {
        spec.size.tasks_per_core.get_or_insert(1);
    }
    cluster.complete_request(spec)
}

/// Sets the flags by which clients tell a default from a request.
fn mark_defaults(spec: &mut JobSpec, cluster: &Cluster) {
    let reservation =
        spec.requests.reservation.as_deref().and_then(|name| cluster.reservation(name));
    if spec.partitions.is_empty() && reservation.is_none_or(|own| own.partition.is_none()) {
        spec.requests.bitflags |= flags::PARTITION_ASSIGNED;
    }
    let spreads = spec.requests.bitflags & flags::SPREAD_JOB != 0;
    if spec.size.tasks.is_some() && spec.size.nodes_max.is_none() && !spreads {
        spec.requests.bitflags |= flags::IMPLICIT_MAX_NODES;
    }
}

/// Checks partition access, and that the nodes, licenses and features exist. The order of the
/// checks matches Slurm's, so a job with several faults gets the same error.
fn check_access(
    request: &Request<'_>,
    spec: &mut JobSpec,
    cluster: &Cluster,
) -> Result<(), Refusal> {
    let host = spec.submit_host.clone();
    let submitter = AccessSubject {
        caller: request.identity,
        groups: &request.group_names,
        host: host.as_deref(),
    };
    cluster.check_nodes_exist(spec.nodes_required.iter().chain(&spec.nodes_excluded))?;
    access::admit(cluster, spec, &submitter)?;
    cluster.check_licenses(spec)?;
    crate::launch::prepare::check_x11(spec, cluster.settings())?;
    check_frequency(spec, cluster, request.gather_s)?;
    crate::job::constraint::check_extra(cluster, spec.requests.extra.as_deref())?;
    crate::job::constraint::check_batch(spec)
}

/// A job with a memory limit may not be sampled less often than `JobAcctGatherFrequency`
/// (`acct_gather_check_acct_freq_task`).
pub(crate) fn check_frequency(
    spec: &JobSpec,
    cluster: &Cluster,
    gather_s: u64,
) -> Result<(), Refusal> {
    let requested = spec.requests.acctg_freq.as_deref().and_then(flurm_conf::task_frequency_s);
    let has_limit = spec.size.memory.or(cluster.settings().memory_default).is_some();
    if gather_s != 0
        && has_limit
        && requested.is_some_and(|requested| requested == 0 || requested > gather_s)
    {
        return Err(Refusal::from(Errno::ESLURMD_INVALID_ACCT_FREQ));
    }
    Ok(())
}

/// Returns whether `key` belongs to a submission that was already accepted.
pub fn is_accepted(key: Option<RequestKey>, cluster: &Cluster) -> bool {
    key.is_some_and(|key| cluster.submitted(&key).is_some())
}

/// Returns the original result of a retried submission. It overrides a refusal, e.g. for a node or
/// partition deleted since, because a refused client would assume that no job exists.
pub fn accepted_before(
    message: &Message,
    key: Option<RequestKey>,
    cluster: &Cluster,
) -> Option<(ReplyKind, Reply)> {
    let kind = match message {
        Message::RequestSubmitBatchJob(_) | Message::RequestSubmitBatchHetJob(_) => {
            ReplyKind::Submitted
        }
        Message::RequestResourceAllocation(desc) => {
            ReplyKind::Allocated { immediate: desc.immediate != 0 }
        }
        Message::RequestHetJobAllocation(_) => ReplyKind::HetAllocated { immediate: false },
        _ => return None,
    };
    let job = cluster.submitted(&key?)?;
    let attempt = cluster.job(job).map_or(AttemptId(0), |job| job.attempt);
    flurm_base::sometimes!("a submission was repeated that would be refused by now");
    Some((kind, Reply::Submitted { job, attempt, repeated: true }))
}

/// Returns the reply that replaces the failure of a retry whose first attempt left a FAILED record,
/// so that the client's error agrees with that record. `reply` is the retry's own, if it has one.
/// It is kept if it has the same error, because it may include a plugin's message.
pub fn rejected_before(
    reply: Option<&Message>,
    key: Option<RequestKey>,
    cluster: &Cluster,
) -> Option<Message> {
    let errno = match reply {
        Some(Message::ResponseSlurmRc(reply)) => Some(reply.return_code),
        Some(Message::ResponseSlurmRcMsg(reply)) => Some(reply.return_code),
        Some(_) => return None,
        None => None,
    };
    let first = cluster.recorded_rejection(&key?)?;
    (errno != Some(first.errno.0)).then(|| first.into())
}
