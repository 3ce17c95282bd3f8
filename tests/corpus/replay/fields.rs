//! The compared fields of each reply. The same functions read Slurm's and FLURM's.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::hostlist::{Hostlist, compress};
use flurm_wire::launch_fields::gres_plugin_id;
use flurm_wire::records::{
    Allocation, CredentialBody, JobInfo, JobResources, Runs, StepCreated, StepInfo,
};
use flurm_wire::{Bits, Errno, Message, Value, Wire};

use crate::corpus::RELEASE;

pub(crate) type Fields = BTreeMap<&'static str, String>;

/// The job flags that scontrol prints: `GRES_ENFORCE_BIND`, `SPREAD_JOB`, `GRES_DISABLE_BIND` and
/// those for shared GRES (slurm.h).
const SHOWN_FLAGS: u64 = 1 << 4 | 1 << 8 | 1 << 19 | 1 << 38 | 1 << 39 | 1 << 40;

/// Reads the named fields of a record, and prefixes their names.
macro_rules! fields {
    ($prefix:literal, $record:expr; $($name:ident)*) => {
        Fields::from([$((concat!($prefix, stringify!($name)), text(&$record.$name))),*])
    };
}

fn text(value: &impl Wire) -> String {
    match Value::of(|visitor| value.view(visitor)) {
        Value::Text(text) => text,
        other => other.to_json(),
    }
}

/// Formats numbers like `0-3,8`.
pub(crate) fn ranges<T: ToString>(numbers: impl IntoIterator<Item = T>) -> String {
    let numbers: Vec<String> = numbers.into_iter().map(|number| number.to_string()).collect();
    compress(numbers.iter().map(String::as_str)).replace(['[', ']'], "")
}

pub(crate) fn hosts(list: Option<&str>) -> Vec<String> {
    let list = Hostlist::parse(list.unwrap_or_default()).expect("a valid hostlist");
    list.iter().map(|host| host.to_string()).collect()
}

fn per_node<T: Wire + Copy + ToString>(runs: &Runs<T>) -> String {
    let runs = runs.values.iter().zip(&runs.repeats);
    let each = runs.flat_map(|(value, count)| (0..*count).map(|_| value.to_string()));
    each.collect::<Vec<_>>().join(" | ")
}

/// Splits a job's core bitmap by node.
fn split(bits: Option<&Bits>, sockets: &[u16], cores: &[u16], repeats: &[u32]) -> Vec<Vec<u32>> {
    let (mut nodes, mut first) = (Vec::new(), 0);
    for ((sockets, cores), repeats) in sockets.iter().zip(cores).zip(repeats) {
        let count = u32::from(*sockets) * u32::from(*cores);
        for _ in 0..*repeats {
            let is_set = |core: &u32| bits.is_some_and(|bits| bits.get(first + core));
            nodes.push((0..count).filter(is_set).collect());
            first += count;
        }
    }
    nodes
}

/// Returns the job's cores on each of its nodes.
pub(crate) fn cores(of: &JobResources) -> Vec<Vec<u32>> {
    let bits = of.core_bitmap.as_ref();
    split(bits, &of.sockets_per_node, &of.cores_per_socket, &of.sock_core_rep_count)
}

fn cores_text(nodes: Vec<Vec<u32>>) -> String {
    nodes.into_iter().map(ranges).collect::<Vec<_>>().join(" | ")
}

/// Returns the error of a refusal, and success for any other reply.
pub(crate) fn errno(reply: &Message) -> Errno {
    match reply {
        Message::ResponseSlurmRc(reply) => Errno(reply.return_code),
        Message::ResponseSlurmRcMsg(reply) => Errno(reply.return_code),
        _ => Errno::SLURM_SUCCESS,
    }
}

/// The resolved request.
pub(crate) fn request(job: &JobInfo) -> Fields {
    let mut all = fields!("", job;
        partition cpus_per_task pn_min_cpus pn_min_memory pn_min_tmp_disk ntasks_per_node
        ntasks_per_tres contiguous core_spec req_nodes exc_nodes features prefer tres_req_str
        cpus_per_tres mem_per_tres tres_bind tres_freq tres_per_job tres_per_node tres_per_socket
        tres_per_task);
    all.extend(fields!("", job.mc.clone().unwrap_or_default();
        boards_per_node sockets_per_board sockets_per_node cores_per_socket threads_per_core
        ntasks_per_board ntasks_per_socket ntasks_per_core));
    all.insert("bitflags", format!("{:#x}", job.bitflags & SHOWN_FLAGS));
    all
}

/// The selected nodes, cores and memory.
pub(crate) fn resources(job: &JobInfo) -> Fields {
    let Some(resources) = &job.job_resrcs else { return Fields::new() };
    let mut all = fields!("", resources; nodes cpus memory_allocated);
    all.insert("cores", cores_text(cores(resources)));
    all
}

/// The rest of the job record.
pub(crate) fn job(job: &JobInfo) -> Fields {
    let mut all = fields!("", job;
        state_reason nodes batch_host num_cpus max_cpus num_nodes max_nodes num_tasks exclusive shared
        oversubscribe tres_alloc_str gres_total gres_detail_str het_job_id);
    if let Some(resources) = &job.job_resrcs {
        all.extend(fields!("resources.", resources; ncpus cpu_array_value cpu_array_reps));
    }
    all
}

/// The nodes and CPUs in an allocation reply.
pub(crate) fn granted(allocation: &Allocation) -> Fields {
    let mut all = fields!("reply.", allocation; node_list);
    all.insert("reply.cpus_per_node", per_node(&allocation.cpus_per_node));
    all
}

/// What salloc and srun derive their variables and step requests from.
pub(crate) fn allocation(allocation: &Allocation) -> Fields {
    let mut all = fields!("reply.", allocation;
        node_cnt batch_host partition environment pn_min_memory ntasks_per_board
        ntasks_per_core ntasks_per_socket ntasks_per_tres segment_size tres_per_node tres_per_task);
    all.extend(granted(allocation));
    all
}

type GresState<'a> = (u32, &'a Option<Vec<u64>>, &'a Option<Vec<Option<Bits>>>);

/// Formats the count and devices of each GRES name on each node.
fn gres<'a>(states: impl Iterator<Item = GresState<'a>>) -> String {
    let mut held: BTreeMap<(usize, u32), (u64, BTreeSet<u32>)> = BTreeMap::new();
    for (plugin, counts, bits) in states {
        for (node, count) in counts.iter().flatten().enumerate().filter(|(_, count)| **count > 0) {
            let (total, devices) = held.entry((node, plugin)).or_default();
            *total = total.saturating_add(*count);
            let bits = bits.as_ref().and_then(|bits| bits.get(node)?.as_ref());
            devices.extend(bits.into_iter().flat_map(Bits::iter));
        }
    }
    let each = held.into_iter().map(|((node, plugin), (count, devices))| {
        let name = ["gpu", "shard", "mps"].into_iter().find(|name| gres_plugin_id(name) == plugin);
        let name = name.map_or_else(|| plugin.to_string(), str::to_owned);
        format!("#{node} {name}:{count}({})", ranges(devices))
    });
    each.collect::<Vec<_>>().join(" | ")
}

pub(crate) fn credential(step: &StepCreated) -> Option<CredentialBody> {
    Some(step.cred.as_ref()?.body(RELEASE)?.into_owned())
}

/// Formats a step's memory limit on each node. slurmd reads 0 as the job's (`slurm_cred_get_mem`).
fn step_memory(body: &CredentialBody) -> String {
    let [job, step] = [&body.job_hostlist, &body.step_hostlist].map(|list| hosts(list.as_deref()));
    let each = (0..).zip(&step).map(|(index, host)| {
        let of_job = || body.job_mem_alloc.at((0..).zip(&job).find(|(_, it)| *it == host)?.0);
        body.step_mem_alloc.at(index).filter(|mb| *mb > 0).or_else(of_job).unwrap_or(0).to_string()
    });
    each.collect::<Vec<_>>().join(" | ")
}

/// The resources that a step takes from its job, on which later steps depend.
pub(crate) fn step_share(step: &StepCreated) -> Fields {
    let mut all = fields!("", step.step_id; step_id step_het_comp);
    if let Some(layout) = &step.step_layout {
        all.extend(fields!("", layout; node_list tids));
    }
    if let Some(body) = credential(step) {
        let (bits, of) = (body.step_core_bitmap.as_ref(), &body.cores);
        let cores =
            split(bits, &of.sockets_per_node, &of.cores_per_socket, &of.sock_core_rep_count);
        let states = body.step_gres_list.iter().map(|state| {
            (state.plugin_id, &state.nodes.gres_cnt_node_alloc, &state.nodes.gres_bit_alloc)
        });
        all.insert("cores", cores_text(cores));
        all.insert("memory", step_memory(&body));
        all.insert("gres", gres(states));
    }
    all
}

/// The rest of the reply to a step request.
pub(crate) fn step_reply(step: &StepCreated) -> Fields {
    let mut all = fields!("", step; def_cpu_bind_type);
    if let Some(layout) = &step.step_layout {
        all.extend(fields!("", layout; task_cnt task_dist cpt_compact_array cpt_compact_reps));
    }
    if let Some(body) = credential(step) {
        all.extend(
            fields!("cred.", body; job_hostlist step_hostlist job_core_bitmap job_core_spec),
        );
        let states = body.job_gres_list.iter().map(|state| {
            (state.plugin_id, &state.nodes.gres_cnt_node_alloc, &state.nodes.gres_bit_alloc)
        });
        all.insert("cred.job_gres", gres(states));
        all.insert("cred.job_mem_alloc", per_node(&body.job_mem_alloc));
        all.insert("cred.cpu_array", per_node(&body.cpu_array));
    }
    all
}

/// A step's record.
pub(crate) fn step(step: &StepInfo) -> Fields {
    fields!("info.", step;
        state nodes num_cpus num_tasks task_dist tres_fmt_alloc_str cpus_per_tres mem_per_tres
        tres_bind tres_freq tres_per_step tres_per_node tres_per_socket tres_per_task)
}

/// Returns a job's state without its flags.
pub(crate) const fn base_state(job: &JobInfo) -> u32 {
    job.job_state & 0xff
}
