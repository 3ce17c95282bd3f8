//! Rebuilds a job's request from sacct's cells, so that it gets what it was allocated.

use std::collections::BTreeMap;

use flurm_base::hostlist::Hostlist;
use flurm_base::slurm::job_flags::{CPUS_SET, MEMORY_SET, NTASKS_SET};
use flurm_model::{JobSpec, Memory, NodeName, Sharing};

use super::command_line::CommandLine;
use super::rows::Row;
use super::value;
use super::values::{count, megabytes, memory, tres, units};
use crate::error::WhatifError;
use crate::workload::Resources;

/// TRES that measure the use of GPUs.
const USAGE: [&str; 2] = ["gres/gpumem", "gres/gpuutil"];
/// A longer `--nodelist` or `--exclude` is ignored.
const NAMED_NODES_MAX: usize = 4_096;

/// Sets the nodes, CPUs, memory and GRES. Returns them as they were recorded.
pub(super) fn add_resources(
    spec: &mut JobSpec,
    row: &Row<'_>,
    line: &CommandLine<'_>,
) -> Result<Resources, WhatifError> {
    let of = |column, name| row.get(column).and_then(|list| tres(list, name));
    let cell = |column| value(row, column, count).map(|it| it.filter(|count| *count > 0));
    let requested = cell("ReqCPUS")?.or(of("ReqTRES", "cpu").and_then(count));
    let allocated =
        of("AllocTRES", "cpu").and_then(count).or(cell("AllocCPUS")?).or(cell("NCPUS")?);
    let nodes = of("AllocTRES", "node").and_then(count).or(cell("NNodes")?).filter(|it| *it > 0);
    let requested_nodes = of("ReqTRES", "node").and_then(count).filter(|it| *it > 0);
    let least = nodes.or(requested_nodes).unwrap_or(1);
    let cpus = allocated.or(requested).ok_or(WhatifError::NoCpus)?.max(least);
    // Unless the tasks were free to spread, each node is taken to have had as many.
    let is_spread = requested_nodes.is_some_and(|it| it < least)
        || line.get("ntasks").is_some() && line.get("ntasks-per-node").is_none();
    let is_even = nodes == Some(1) || nodes.is_some() && !is_spread && cpus.is_multiple_of(least);
    let stated = line.get("cpus-per-task").and_then(|it| it.parse().ok());
    let each = if is_even {
        Some(cpus / least)
    } else {
        stated.filter(|it| *it > 0 && cpus / it >= least)
    };
    let each = each
        .filter(|it| cpus.is_multiple_of(*it))
        .and_then(|it| u16::try_from(it).ok())
        .unwrap_or(1);
    let size = &mut spec.size;
    (size.nodes_min, size.nodes_max, size.cpus_min) = (least, nodes, cpus);
    (size.tasks, size.cpus_per_task) = (Some(cpus / u32::from(each)), Some(each));
    size.cpus_per_node_min = Some(each);
    let memory_mb = of("AllocTRES", "mem").and_then(megabytes).filter(|mb| *mb > 0);
    let stated = value(row, "ReqMem", |text| memory(text, 1))?.flatten();
    let requested_mb =
        row.get("ReqMem").or(of("ReqTRES", "mem")).and_then(megabytes).filter(|mb| *mb > 0);
    let total = memory_mb.or(requested_mb);
    let per_cpu = |mb: u64, cpus: u32| mb.is_multiple_of(cpus.into()).then(|| mb / u64::from(cpus));
    let requested_each = requested_mb.zip(requested).and_then(|(mb, cpus)| per_cpu(mb, cpus));
    size.memory = match (memory_mb, requested_each) {
        (None, _) if row.get("ReqMem").is_some_and(|text| text.ends_with(['c', 'n'])) => stated,
        (Some(mb), each)
            if !is_even
                && line.get("mem").is_none()
                && per_cpu(mb, cpus).is_some()
                && (each == per_cpu(mb, cpus) || !mb.is_multiple_of(least.into())) =>
        {
            per_cpu(mb, cpus).map(Memory::PerCpu)
        }
        (None, Some(each))
            if requested_nodes.is_some_and(|it| it < least) && line.get("mem").is_none() =>
        {
            Some(Memory::PerCpu(each))
        }
        (None, _) => {
            total.map(|mb| Memory::PerNode(mb.div_ceil(requested_nodes.unwrap_or(least).into())))
        }
        (Some(mb), _) => Some(Memory::PerNode(mb.div_ceil(least.into()))),
    };
    let has_memory = size.memory.is_some();
    spec.requests.bitflags |= NTASKS_SET | CPUS_SET | if has_memory { MEMORY_SET } else { 0 };
    add_gres(spec, row, line);
    let gres = row.get("AllocTRES").map(|list| amounts(list, "gres/"));
    Ok(Resources { cpus: allocated.map(u64::from), nodes: nodes.map(u64::from), memory_mb, gres })
}

/// The entries of a TRES list that begin with `kind`.
fn amounts(list: &str, kind: &str) -> BTreeMap<String, u64> {
    let entries = list.split(',').filter_map(|entry| entry.rsplit_once('='));
    let own = entries.filter(|(name, _)| name.starts_with(kind) && !USAGE.contains(name));
    own.filter_map(|(name, text)| Some((name.to_owned(), units(text).filter(|it| *it > 0)?)))
        .collect()
}

fn add_gres(spec: &mut JobSpec, row: &Row<'_>, line: &CommandLine<'_>) {
    let all = amounts(row.get("AllocTRES").or(row.get("ReqTRES")).unwrap_or_default(), "gres/");
    // `gres/gpu` also counts the units of `gres/gpu:a100`, but not every type need be tracked.
    let of_types = |name: &str| {
        let typed = all.iter().filter(|it| it.0.split_once(':').is_some_and(|it| it.0 == name));
        typed.fold(0, |sum, (_, amount)| amount.saturating_add(sum))
    };
    let is_listed = |(name, amount): &(&String, &u64)| match name.split_once(':') {
        Some((base, _)) => all.get(base).is_none_or(|total| of_types(base) >= *total),
        None => of_types(name) < **amount,
    };
    let nodes = u64::from(spec.size.nodes_min);
    let (mut per_node, mut per_job) = (Vec::new(), Vec::new());
    for (name, amount) in all.iter().filter(is_listed) {
        // `ReqTRES` counts the nodes that were requested.
        let requested = row.get("ReqTRES").and_then(|list| count(tres(list, "node")?));
        let is_least = row.get("AllocTRES").is_none() && requested.is_some() && *amount < nodes;
        match amount.is_multiple_of(nodes) || is_least {
            true => per_node.push(format!(
                "{name}:{}",
                amount.div_ceil(if is_least {
                    requested.unwrap_or(1).max(1).into()
                } else {
                    nodes
                })
            )),
            false => per_job.push(format!("{name}:{amount}")),
        }
    }
    // Accounting has only the GRES in `AccountingStorageTRES`.
    let untracked = |option, prefix: &str| {
        let items = line.get(option).unwrap_or_default().split(',').filter(|it| !it.is_empty());
        let named = items.map(|item| format!("gres/{prefix}{}", item.trim_start_matches("gres/")));
        let base = |name: &str| name.split(':').next().map(str::to_owned);
        Vec::from_iter(
            named.filter(|it| it != "gres/none" && all.keys().all(|own| base(own) != base(it))),
        )
    };
    per_node.extend(untracked("gres", "").into_iter().chain(untracked("gpus-per-node", "gpu:")));
    per_job.extend(untracked("gpus", "gpu:"));
    let joined = |items: Vec<String>| (!items.is_empty()).then(|| items.join(","));
    (spec.requests.tres_per_node, spec.requests.tres_per_job) = (joined(per_node), joined(per_job));
}

/// Sets the licenses, constraints, sharing, named nodes and dependencies.
pub(super) fn add_options(spec: &mut JobSpec, row: &Row<'_>, line: &CommandLine<'_>) {
    let list = row.get("AllocTRES").or(row.get("ReqTRES")).unwrap_or_default();
    let counted = amounts(list, "license/").into_iter();
    let counted = counted.map(|(name, amount)| format!("{}:{amount}", &name["license/".len()..]));
    let stated = row.get("Licenses").or(line.get("licenses")).map(str::to_owned);
    spec.requests.licenses = stated.or_else(|| counted.reduce(|all, item| all + "," + &item));
    spec.requests.dependency = line.get("dependency").map(str::to_owned);
    spec.features = row.get("Constraints").or(line.get("constraint")).map(str::to_owned);
    spec.nice = line
        .get("nice")
        .and_then(|it| if it.is_empty() { Some(100) } else { it.parse().ok() })
        .unwrap_or(0);
    let exclusive = row.get("Exclusive").or(line.get("exclusive")).map(str::to_lowercase);
    let shares = row.get("OverSubscribe") == Some("YES") || line.get("oversubscribe").is_some();
    spec.sharing = match exclusive.as_deref() {
        Some("" | "node" | "exclusive") => Some(Sharing::Exclusive),
        Some("user") => Some(Sharing::User),
        Some("mcs") => Some(Sharing::Mcs),
        Some("topo") => Some(Sharing::Topology),
        _ => shares.then_some(Sharing::Oversubscribe),
    };
    let nodes = |option| {
        let list = line.get(option).and_then(|text| Hostlist::parse(text).ok());
        let names = list.iter().filter(|it| it.len() <= NAMED_NODES_MAX).flat_map(Hostlist::iter);
        Vec::from_iter(names.map(NodeName::from))
    };
    (spec.nodes_required, spec.nodes_excluded) = (nodes("nodelist"), nodes("exclude"));
    spec.contiguous = line.get("contiguous").is_some();
}
