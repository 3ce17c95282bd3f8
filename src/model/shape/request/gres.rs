//! A job's GRES requests: one for each name and type in its options.

use crate::resources::gres::{NOT_GRES, items};
use crate::{GresFault, GresRequest, JobSpec, Requests, Size};

/// The GRES that `--ntasks-per-gpu`, `--cpus-per-gpu` and `--mem-per-gpu` refer to.
pub(super) const GPU: &str = "gpu";

/// The GRES requests of an admitted job, in the order of their first mention.
///
/// A count per task implies the count per job. A count per socket implies none per node, because
/// `--sockets-per-node` is only a minimum.
pub fn gres_requests(spec: &JobSpec) -> Vec<GresRequest> {
    let mut list = parse(&spec.requests, &spec.size).unwrap_or_default();
    for request in list.iter_mut().filter(|request| request.per_task > 0) {
        request.per_job = request.per_task.saturating_mul(spec.size.tasks_or_default().into());
    }
    // `--cpus-per-gpu` and `--mem-per-gpu` name no type, and apply to every type.
    let generic: Vec<GresRequest> = list.extract_if(.., |request| !has_count(request)).collect();
    for generic in generic.iter().filter(|generic| generic.kind.is_none()) {
        for typed in list.iter_mut().filter(|typed| typed.name == generic.name) {
            if typed.cpus_each == 0 {
                typed.cpus_each = generic.cpus_each;
            }
            if typed.memory_each_mb == 0 {
                typed.memory_each_mb = generic.memory_each_mb;
            }
        }
    }
    list
}

/// The units that a request amounts to on the job's minimum node count.
pub fn total_gres(request: &GresRequest, size: &Size) -> u64 {
    let on_sockets = request.per_socket.saturating_mul(size.sockets_per_node.unwrap_or(1).into());
    let on_nodes = request.per_node.max(on_sockets).saturating_mul(size.nodes_min.into());
    let of_tasks = request.per_task.saturating_mul(size.tasks.unwrap_or(1).into());
    request.per_job.max(on_nodes).max(of_tasks)
}

/// Whether a request asks for units, and not only for CPUs or memory per unit.
pub(super) fn has_count(request: &GresRequest) -> bool {
    request.per_job | request.per_node | request.per_socket | request.per_task != 0
}

pub(super) fn asks_for_gpus(request: &GresRequest) -> bool {
    request.name == GPU && has_count(request)
}

/// Parses the options. The last count of a repeated name and type wins, and a zero is skipped.
pub(super) fn parse(requests: &Requests, size: &Size) -> Result<Vec<GresRequest>, GresFault> {
    type Setter = fn(&mut GresRequest, u64);
    let options: [(&Option<String>, Setter); 6] = [
        (&requests.cpus_per_tres, |request, n| request.cpus_each = super::counts::narrow32(n)),
        (&requests.tres_per_job, |request, n| request.per_job = n),
        (&requests.tres_per_node, |request, n| request.per_node = n),
        (&requests.tres_per_socket, |request, n| request.per_socket = n),
        (&requests.tres_per_task, |request, n| request.per_task = n),
        (&requests.mem_per_tres, |request, n| request.memory_each_mb = n),
    ];
    let mut list = Vec::new();
    for (text, set) in options {
        let is_per_task = std::ptr::eq(text, &raw const requests.tres_per_task);
        let Some(text) = text else { continue };
        for (name, kind, count) in items(text)? {
            let is_license = is_per_task && name.starts_with(super::licenses::PREFIX);
            if count > 0 && !is_license && !NOT_GRES.contains(&name.as_str()) {
                set(entry(&mut list, name, kind), count);
            }
        }
    }
    if let Some(each) = size.tasks_per_tres.filter(|each| *each > 0).map(u32::from) {
        if !list.iter().any(asks_for_gpus) {
            let tasks = size.tasks.unwrap_or_else(|| size.nodes_min.saturating_mul(each));
            if tasks >= each {
                entry(&mut list, GPU.to_owned(), None).per_job = (tasks / each).into();
            }
        }
        list.iter_mut().for_each(|request| request.tasks_each = each);
    }
    Ok(list)
}

fn entry(list: &mut Vec<GresRequest>, name: String, kind: Option<String>) -> &mut GresRequest {
    let known = list.iter().position(|request| request.name == name && request.kind == kind);
    let index = known.unwrap_or_else(|| {
        list.push(GresRequest { name, kind, ..GresRequest::default() });
        list.len() - 1
    });
    &mut list[index]
}
