//! The last step of admission: whether a new job fits its partitions' nodes.

use std::cell::RefCell;
use std::collections::BTreeMap;

use flurm_base::Time;
use flurm_model::{
    Cluster, Command, Errno, JobSpec, LimitUsage, NodeConf, Operation, PartitionConf, Reason,
    Refusal,
};
use flurm_wire::Message;

use crate::job::admission::is_accepted;
use crate::job::constraint::as_validated;
use crate::request::ReplyKind;

/// Returns the refusal for a command that submits a job which even an idle cluster could not run.
/// A retry of an accepted submission is not checked again. A job that passes keeps the node count
/// of the test, which is its `NumNodes` while it is pending. A job whose refusal leaves a record is
/// [marked](JobSpec::reject) instead, and `apply` refuses it.
pub(crate) fn refuse_infeasible(
    command: &mut Command,
    kind: &mut ReplyKind,
    cluster: &Cluster,
) -> Option<Message> {
    let leaves_record = !matches!(&command.operation, Operation::SubmitHet { .. })
        && cluster.federation().is_none();
    let at = command.at;
    let (key, specs): (_, &mut [JobSpec]) = match &mut command.operation {
        Operation::Submit { key, spec, .. } | Operation::Allocate { key, spec, .. } => {
            (key, std::slice::from_mut(&mut **spec))
        }
        Operation::SubmitHet { key, specs, .. } => (key, specs),
        Operation::SetCrontab { specs, .. } => {
            return specs.iter().find_map(|spec| {
                let lines = spec.cron.as_ref().map_or((0, 0), |cron| cron.lines);
                Some(crate::job::cron::refused(lines, &infeasible(cluster, spec, at)?))
            });
        }
        _ => return None,
    };
    if is_accepted(*key, cluster) {
        return None;
    }
    for spec in specs {
        match test(cluster, spec, at) {
            Ok(reason) if leaves_record && *kind == ReplyKind::Submitted => {
                *kind = warning(reason)
                    .map_or(ReplyKind::Submitted, |errno| ReplyKind::Warning(errno.0));
            }
            Ok(_) => {}
            Err(refusal) if leaves_record && spec.reject(&refusal) => {}
            Err(refusal) => return Some(refusal.into()),
        }
    }
    None
}

/// The error that accompanies the ID of a batch job, which slurmrestd reports as a warning.
fn warning(reason: Reason) -> Option<Errno> {
    let errno = crate::job::allocate::pending_errno(reason);
    (errno != Errno::SLURM_SUCCESS && reason != Reason::PartitionDown).then_some(errno)
}

/// Tests a new job, notes the results in its request, and returns why it has to wait.
fn test(cluster: &Cluster, spec: &mut JobSpec, at: Time) -> Result<Reason, Refusal> {
    let count = idle_node_count(cluster, &as_validated(cluster, spec), at);
    let is_small = cluster.sums_usage_at_submission();
    let has_choices = spec.partitions.len() > 1 || spec.qos_list().is_some();
    let is_plain = !has_choices && spec.priority != Some(0) && spec.requests.reservation.is_none();
    if matches!(count, Ok(Some(1))) && is_plain && (!is_small || cluster.associations().is_empty())
    {
        // The common case on the submit path: the full test could only change `NumNodes`.
        note_node_count(spec, 1);
        return Ok(Reason::None);
    }
    let resolved = match cluster.would_accept(at, spec) {
        Ok(resolved) => resolved,
        Err(earlier) if count.is_err() => {
            return Err(earlier);
        }
        Err(earlier) if earlier.errno == Errno::ESLURM_REQUESTED_PART_CONFIG_UNAVAILABLE => {
            spec.requests.details.set_unselected(true);
            return Err(earlier);
        }
        Err(_) => return Ok(Reason::None),
    };
    let usage = if is_small || count.is_err() {
        LimitUsage::new(cluster, at)
    } else {
        LimitUsage::idle(cluster)
    };
    // The entries of a QOS list share their selections.
    let selections = RefCell::new(BTreeMap::new());
    let select = |tried: &JobSpec, conf: &PartitionConf| {
        let is_known = spec.partitions.len() < 2 && tried.size == resolved.size;
        let compute = || {
            let selected = count.clone().transpose().filter(|_| is_known).unwrap_or_else(|| {
                flurm_sched::idle_node_count(
                    cluster,
                    at,
                    &as_validated(cluster, tried),
                    std::slice::from_ref(&conf.name),
                )
            });
            selected.map_err(|refusal| with_missing_resource(cluster, tried, conf, refusal))
        };
        selections
            .borrow_mut()
            .entry((conf.name.clone(), tried.size.nodes_max))
            .or_insert_with(compute)
            .clone()
    };
    let trial = cluster.test_submission(at, &resolved, &usage, &select);
    if let Some(nodes) = trial.nodes.or(count.ok().flatten()) {
        note_node_count(spec, nodes);
    }
    let is_sorted = spec.partitions.len() > 1 && trial.verdict == Ok(Reason::None);
    spec.requests.details.set_unselected(trial.nodes.is_none());
    spec.requests.details.set_last_tried(has_choices.then(|| trial.target.to_string()));
    spec.requests.details.set_sorted_partitions(is_sorted);
    trial.verdict
}

/// Adds Slurm's line for a count per node that no node of a partition has.
fn with_missing_resource(
    cluster: &Cluster,
    spec: &JobSpec,
    conf: &PartitionConf,
    mut refusal: Refusal,
) -> Refusal {
    let spec = cluster.request_in(spec, conf).unwrap_or(std::borrow::Cow::Borrowed(spec));
    let nodes = conf.nodes.iter().filter_map(|name| cluster.node(name));
    let lacks = |has: &dyn Fn(&NodeConf) -> bool| !nodes.clone().any(|node| has(&node.conf));
    let size = &spec.size;
    let memory = size.memory.map_or(0, |memory| memory.on_node(1, 0));
    let resource =
        if refusal.errno != Errno::ESLURM_REQUESTED_NODE_CONFIG_UNAVAILABLE || lacks(&|_| true) {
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

fn note_node_count(spec: &mut JobSpec, nodes: usize) {
    let size = &spec.size;
    let is_obvious = size.nodes_max == Some(size.nodes_min)
        || nodes == 1 && size.cpus_min == 1 && spec.requests.tres_per_job.is_none();
    if !is_obvious {
        spec.requests.details.set_node_estimate(nodes.try_into().ok());
    }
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
