//! Admission: the checks that a new job passes before it is proposed.

use flurm_base::{AttemptId, RequestKey, Time};
use flurm_model::shape::request::flags;
use flurm_model::{
    Annotation, CLUSTER_VERSION_SHAPES, Cluster, Command, EnforcePartLimits, Errno, JobSpec, Limit,
    NodeConf, Refusal, Reply,
};
use flurm_wire::records::JobDesc;
use flurm_wire::{Errno as WireErrno, Message};

use crate::access::identity::Level;
use crate::access::{self, Applicant};
use crate::job::submit::{Submitter, owner_uid};
use crate::refused::Refused;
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
) -> Result<(), Refused> {
    crate::job::constraint::check(cluster, spec.features.as_deref(), Errno::InvalidFeature)?;
    crate::job::constraint::check(cluster, spec.requests.prefer.as_deref(), Errno::InvalidPrefer)?;
    crate::options::values::refuse_on_cluster(spec, cluster)?;
    // A leading `*` marks a default.
    if desc.wckey.as_deref().is_some_and(|name| name.starts_with('*')) {
        return Err(Errno::InvalidWcKey.into());
    }
    mark_defaults(spec, cluster);
    super::choices::resolve(spec, cluster)?;
    check_access(request, spec, cluster)?;
    // `--hint=multithread` sends an infinite count, which overrides `CR_ONE_TASK_PER_CORE`.
    if cluster.settings().one_task_per_core && desc.ntasks_per_core != u16::MAX {
        spec.size.tasks_per_core.get_or_insert(1);
    }
    Ok(cluster.complete_request(spec)?)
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
) -> Result<(), Refused> {
    let host = spec.submit_host.clone();
    let applicant =
        Applicant { caller: request.identity, groups: &request.group_names, host: host.as_deref() };
    cluster.check_nodes_exist(spec.nodes_required.iter().chain(&spec.nodes_excluded))?;
    access::admit(cluster, spec, &applicant)?;
    cluster.check_licenses(spec)?;
    crate::launch::prepare::check_x11(spec, cluster.settings())?;
    check_frequency(spec, cluster, request.gather_s)?;
    crate::job::constraint::check_batch(spec)
}

/// A job with a memory limit may not be sampled less often than `JobAcctGatherFrequency`
/// (`acct_gather_check_acct_freq_task`).
pub(crate) fn check_frequency(
    spec: &JobSpec,
    cluster: &Cluster,
    gather_s: u64,
) -> Result<(), Refused> {
    let asked = spec.requests.acctg_freq.as_deref().and_then(flurm_conf::task_frequency_s);
    let has_limit = spec.size.memory.or(cluster.settings().memory_default).is_some();
    if gather_s != 0 && has_limit && asked.is_some_and(|asked| asked == 0 || asked > gather_s) {
        return Err(Refused::plain(WireErrno::ESLURMD_INVALID_ACCT_FREQ.0));
    }
    Ok(())
}

/// Returns whether `key` belongs to a submission that was already accepted.
pub fn is_accepted(key: Option<RequestKey>, cluster: &Cluster) -> bool {
    key.is_some_and(|key| cluster.submitted(&key).is_some())
}

/// Returns the refusal for a command that submits a job which even an idle cluster could not run.
/// A retry of an accepted submission is not checked again. A job that passes keeps the node count
/// of the test, which is its `NumNodes` while it is pending. A job whose refusal leaves a record is
/// [marked](JobSpec::reject) instead, and `apply` refuses it.
pub(crate) fn refuse_infeasible(command: &mut Command, cluster: &Cluster) -> Option<Message> {
    let leaves_record = !matches!(command, Command::SubmitHet { .. })
        && cluster.federation().is_none()
        && cluster.version() >= flurm_model::CLUSTER_VERSION_LIMITS;
    let (at, key, specs): (_, _, &mut [JobSpec]) = match command {
        Command::Submit { at, key, spec, .. } | Command::Allocate { at, key, spec, .. } => {
            (at, key, std::slice::from_mut(&mut **spec))
        }
        Command::SubmitHet { at, key, specs, .. } => (at, key, specs),
        Command::SetCrontab { at, specs, .. } => {
            return specs.iter().find_map(|spec| {
                let lines = spec.cron.as_ref().map_or((0, 0), |cron| cron.lines);
                Some(crate::job::cron::refused(lines, &infeasible(cluster, spec, *at)?.into()))
            });
        }
        _ => return None,
    };
    if is_accepted(*key, cluster) {
        return None;
    }
    for spec in specs.iter_mut().filter(|spec| !waits_for_larger_partition(cluster, spec)) {
        let count =
            idle_node_count(cluster, &crate::job::constraint::as_validated(cluster, spec), *at);
        match count {
            Ok(Some(_)) if skips_selection(cluster, spec, *at) => {
                spec.requests.annotate(Annotation::NodeEstimate, Some("0"));
            }
            Ok(Some(nodes)) => note_node_count(cluster, spec, nodes),
            Ok(None) => {}
            Err(refusal) => match cluster.would_accept(*at, spec) {
                Ok(resolved) if waits_before_selection(cluster, &resolved, *at) => {
                    if leaves_record {
                        note_node_count(cluster, spec, 0);
                    }
                }
                Ok(resolved) => {
                    let refusal = with_missing_resource(cluster, &resolved, refusal);
                    if !(leaves_record && spec.reject(&refusal)) {
                        return Some(Refused::from(refusal).message());
                    }
                }
                Err(earlier) => return Some(Refused::from(earlier).message()),
            },
        }
    }
    None
}

/// Returns whether a hold, an access rule or a limit on jobs or wall time keeps the job pending, in
/// which case slurmctld tests no nodes for it.
fn waits_before_selection(cluster: &Cluster, spec: &JobSpec, at: Time) -> bool {
    let usage = flurm_model::LimitUsage::new(cluster, at);
    let mut partitions = spec.partitions.iter().filter_map(|name| cluster.partition(name));
    let under = |qos: &str| JobSpec { qos: Some(qos.to_owned()), ..spec.clone() };
    let others: Vec<JobSpec> = spec.qos_choices().skip(1).map(under).collect();
    let is_limited = |name| {
        let mut choices = std::iter::once(spec).chain(&others);
        choices.any(|it| usage.of_job(it, name, it.time_limit).before_selection(false).is_some())
    };
    !spec.immediate
        && (spec.priority == Some(0)
            || spec.partitions.iter().any(is_limited)
            || partitions.all(|one| cluster.access_error(spec, &one.conf, spec.uid).is_some()))
}

/// Returns whether a limit keeps slurmctld from counting a feasible job's nodes, so that it shows a
/// range as `NumNodes`. This sums the usage of all running jobs, so a large cluster skips it.
fn skips_selection(cluster: &Cluster, spec: &JobSpec, at: Time) -> bool {
    const RECORDS_MAX: usize = 64;
    cluster.settings().accounting.enforce & flurm_model::enforce::LIMITS != 0
        && spec.size.nodes_max.is_none()
        && cluster.associations().len() <= RECORDS_MAX
        && cluster.holding().nth(RECORDS_MAX).is_none()
        && cluster.version() >= flurm_model::CLUSTER_VERSION_LIMITS
        && cluster.would_accept(at, spec).is_ok_and(|spec| {
            waits_before_selection(cluster, &JobSpec { immediate: false, ..spec }, at)
        })
}

/// Adds Slurm's line for a count per node that no node of the job's partitions has.
fn with_missing_resource(cluster: &Cluster, spec: &JobSpec, mut refusal: Refusal) -> Refusal {
    let partitions = spec.partitions.iter().filter_map(|name| cluster.partition(name));
    let nodes = partitions.flat_map(|it| &it.conf.nodes).filter_map(|name| cluster.node(name));
    let lacks = |has: &dyn Fn(&NodeConf) -> bool| !nodes.clone().any(|node| has(&node.conf));
    let size = &spec.size;
    let memory = size.memory.map_or(0, |memory| memory.on_node(1, 0));
    let resource = if refusal.errno != Errno::RequestedNodeConfigUnavailable || lacks(&|_| true) {
        return refusal;
    } else if lacks(&|node| node.cpus >= size.cpus_on_each_node()) {
        "CPU count per node"
    } else if lacks(&|node| node.real_memory_mb >= memory) {
        "Memory specification"
    } else if lacks(&|node| node.tmp_disk_mb >= size.tmp_disk_mb) {
        "Temporary disk specification"
    } else {
        return refusal;
    };
    refusal.text = format!("{}\n{resource} can not be satisfied", refusal.text);
    refusal
}

fn note_node_count(cluster: &Cluster, spec: &mut JobSpec, nodes: usize) {
    let size = &spec.size;
    let is_obvious = size.nodes_max == Some(size.nodes_min)
        || nodes == 1 && size.cpus_min == 1 && spec.requests.tres_per_job.is_none();
    if !is_obvious && cluster.version() >= CLUSTER_VERSION_SHAPES {
        spec.requests.annotate(Annotation::NodeEstimate, Some(&nodes.to_string()));
    }
}

/// Returns whether the job has a node or CPU count that none of its partitions allows. It stays
/// pending: with `EnforcePartLimits=NO`, slurmctld examines such a job no further.
fn waits_for_larger_partition(cluster: &Cluster, spec: &JobSpec) -> bool {
    if cluster.settings().enforce_part_limits != EnforcePartLimits::No || spec.immediate {
        return false;
    }
    let named = spec.partitions.iter().filter_map(|name| cluster.partition(name));
    let default = cluster.partition_default().filter(|_| spec.partitions.is_empty());
    let (size, exempt) = (&spec.size, cluster.exemptions(spec));
    named.chain(default).all(|partition| {
        let is_outside_limits = size.nodes_max.is_some_and(|max| {
            max < exempt.nodes_min(&partition.conf)
                || !exempt.nodes_max(&partition.conf).allows(Limit::Max(max))
        });
        let nodes = partition.conf.nodes.iter().filter_map(|name| cluster.node(name));
        // Stops at the first nodes that suffice, because this is on the submit path.
        let mut sums = nodes.scan(0u32, |sum, node| {
            *sum = sum.saturating_add(node.conf.cpus);
            Some(*sum)
        });
        is_outside_limits
            || spec.size.nodes_min as usize > partition.conf.nodes.len()
            || u64::from(spec.size.cpus_min)
                > u64::from(partition.conf.cpus_per_node_max.or(u32::MAX))
                    * partition.conf.nodes.len() as u64
            || !sums.any(|cpus| cpus >= spec.size.cpus_min)
    })
}

/// Returns the reason a job could not run even on an idle cluster, if there is one.
pub(crate) fn infeasible(cluster: &Cluster, spec: &JobSpec, at: Time) -> Option<Refusal> {
    idle_node_count(cluster, spec, at).err()
}

/// Returns how many nodes the job would get on an idle cluster, unless it names unknown ones.
fn idle_node_count(cluster: &Cluster, spec: &JobSpec, at: Time) -> Result<Option<usize>, Refusal> {
    let partitions = match spec.partitions.is_empty() {
        false => spec.partitions.clone(),
        true => cluster.partition_default().map(|it| it.conf.name.clone()).into_iter().collect(),
    };
    let known_partitions = partitions.iter().all(|name| cluster.partition(name).is_some());
    let known_nodes = spec.nodes_required.iter().all(|name| cluster.node(name).is_some());
    if partitions.is_empty() || !known_partitions || !known_nodes {
        // Applying the command refuses these with the proper error.
        return Ok(None);
    }
    let exceeded = || partitions.first().and_then(|name| cluster.exceeds_partition(spec, name));
    let tested = flurm_sched::idle_node_count(cluster, at, spec, &partitions);
    tested.map(Some).map_err(|refusal| exceeded().unwrap_or(refusal))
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
        Message::RequestHetJobAllocation(list) => ReplyKind::HetAllocated {
            immediate: list.components.iter().any(|desc| desc.immediate != 0),
        },
        _ => return None,
    };
    let job = cluster.submitted(&key?)?;
    let attempt = cluster.job(job).map_or(AttemptId(0), |job| job.attempt);
    flurm_base::sometimes!("a submission was repeated that would be refused by now");
    Some((kind, Reply::Submitted { job, attempt, repeated: true }))
}
