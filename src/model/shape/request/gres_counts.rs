//! Derives node, task and CPU counts from GRES counts (sbatch(1), `--gpus*`).
//!
//! Two counts of one GRES fix a third count of the job, which is their quotient: `--gpus=4
//! --gpus-per-node=2` means two nodes.

use super::counts::{narrow, narrow32, set_cpus};
use super::gres::{GPU, asks_for_gpus, has_count, parse, total_gres};
use crate::{Errno, GresFault, GresRequest, Refusal, Requests, Size, is_shared_gres};

/// Checks the GRES options against each other and `size`, and fills in the counts that they fix.
pub(super) fn reconcile(requests: &Requests, size: &mut Size) -> Result<(), Refusal> {
    let is_per_task = requests.tres_per_task.is_some() && size.cpus_per_task.is_none();
    if is_per_task && size.nodes_max == Some(size.nodes_min) {
        size.tasks.get_or_insert(size.nodes_min);
    }
    let malformed = |fault: GresFault| invalid(fault.0);
    if let Some(each) = size.tasks_per_tres {
        let named = parse(requests, &Size { tasks_per_tres: None, ..size.clone() });
        match gpus(&named.map_err(malformed)?, size) {
            // Too few tasks for one GPU get none.
            0 if size.tasks < Some(each.into()) => {}
            0 => _ = quotient(size.tasks.unwrap_or(0).into(), each.into(), "tasks per GPU")?,
            gpus => size.tasks = Some(narrow32(gpus.saturating_mul(each.into()))),
        }
    }
    let mut list = parse(requests, size).map_err(malformed)?;
    if list.is_empty() {
        return Ok(());
    }
    check_combination(requests, &list)?;
    for request in &mut list {
        fix_nodes_and_sockets(request, size)?;
        fix_tasks(request, size)?;
        limit_nodes(request, size)?;
    }
    let cpus_each = list.iter().map(|request| request.cpus_each).max().unwrap_or(0);
    let of_gpus = gpus(&list, size).saturating_mul(cpus_each.into());
    let of_tasks = u64::from(size.tasks.unwrap_or(0)) * u64::from(size.cpus_per_task.unwrap_or(0));
    set_cpus(size, size.cpus_min.max(narrow32(of_gpus.max(of_tasks))));
    Ok(())
}

fn gpus(list: &[GresRequest], size: &Size) -> u64 {
    let gpus = list.iter().filter(|request| request.name == GPU);
    gpus.map(|request| total_gres(request, size)).fold(0, u64::saturating_add)
}

fn invalid(text: impl Into<String>) -> Refusal {
    Refusal::new(Errno::ESLURM_INVALID_GRES, text.into())
}

fn check_combination(requests: &Requests, list: &[GresRequest]) -> Result<(), Refusal> {
    let has_gpus = list.iter().any(asks_for_gpus);
    if !has_gpus && (requests.cpus_per_tres.is_some() || requests.mem_per_tres.is_some()) {
        return Err(invalid("--cpus-per-gpu and --mem-per-gpu require a GPU count"));
    }
    let sets_frequency = requests.tres_freq.as_ref().is_some_and(|text| text.contains(GPU));
    for request in list {
        let name = &request.name;
        if is_shared_gres(name) && has_gpus {
            return Err(invalid(format!("{name} and {GPU} cannot be requested together")));
        }
        if is_shared_gres(name) && sets_frequency {
            return Err(invalid(format!("--gpu-freq cannot be combined with {name}")));
        }
        let is_typed = |other: &GresRequest| other.name == *name && other.kind.is_some();
        if request.kind.is_none() && has_count(request) && list.iter().any(is_typed) {
            let text = format!("{name} is requested with and without a type");
            return Err(Refusal::new(Errno::ESLURM_INVALID_GRES_TYPE, text));
        }
    }
    Ok(())
}

/// Divides two counts exactly; `None` if either is unset.
fn quotient(whole: u64, part: u64, unit: &str) -> Result<Option<u64>, Refusal> {
    if whole == 0 || part == 0 {
        return Ok(None);
    }
    match whole.is_multiple_of(part) {
        true => Ok(Some(whole / part)),
        false => Err(invalid(format!("{whole} is not a multiple of {part} {unit}"))),
    }
}

/// Sets an option to the value that the GRES counts imply, unless the user gave another.
fn imply(value: &mut Option<u16>, implied: Option<u64>, option: &str) -> Result<(), Refusal> {
    match implied {
        Some(implied) if u64::from(*value.get_or_insert(narrow(implied))) != implied => {
            Err(invalid(format!("the GRES counts require --{option}={implied}")))
        }
        _ => Ok(()),
    }
}

fn fix_nodes_and_sockets(request: &GresRequest, size: &mut Size) -> Result<(), Refusal> {
    if request.per_socket > 0 && size.sockets_per_node.is_none() {
        return Err(invalid("a GRES count per socket requires --sockets-per-node"));
    }
    if (1..request.per_socket).contains(&request.per_job) {
        return Err(invalid("the GRES count per socket exceeds the count per job"));
    }
    if let Some(nodes) = quotient(request.per_job, request.per_node, "GRES per node")? {
        let nodes = narrow32(nodes);
        if !(size.nodes_min..=size.nodes_max.unwrap_or(nodes)).contains(&nodes) {
            return Err(invalid(format!("the GRES counts require --nodes={nodes}")));
        }
        (size.nodes_min, size.nodes_max) = (nodes, Some(nodes));
    }
    let sockets = quotient(request.per_node, request.per_socket, "GRES per socket")?;
    imply(&mut size.sockets_per_node, sockets, "sockets-per-node")
}

fn fix_tasks(request: &mut GresRequest, size: &mut Size) -> Result<(), Refusal> {
    let per_task = request.per_task;
    if per_task == 0 {
        return Ok(());
    }
    let tasks_for = |count| quotient(count, per_task, "GRES per task");
    let tasks = size.tasks.or(tasks_for(request.per_job)?.map(narrow32));
    let tasks = tasks.ok_or_else(|| invalid("a GRES count per task requires a task count"))?;
    size.tasks = Some(tasks);
    request.per_job = per_task.saturating_mul(tasks.into());
    imply(&mut size.tasks_per_node, tasks_for(request.per_node)?, "ntasks-per-node")?;
    imply(&mut size.tasks_per_socket, tasks_for(request.per_socket)?, "ntasks-per-socket")?;
    let cpus = per_task.saturating_mul(request.cpus_each.into());
    imply(&mut size.cpus_per_task, (cpus > 0).then_some(cpus), "cpus-per-task")
}

/// Every node gets at least one unit of a count per job.
fn limit_nodes(request: &GresRequest, size: &mut Size) -> Result<(), Refusal> {
    let (name, units, nodes) = (&request.name, narrow32(request.per_job), size.nodes_min);
    if units == 0 {
        return Ok(());
    }
    if units < nodes {
        return Err(invalid(format!("{name} count {units} is below the node count {nodes}")));
    }
    size.nodes_max = size.nodes_max.map(|max| max.min(units));
    Ok(())
}
