//! A node's GRES, and the devices and environment variables that a credential grants.

use flurm_base::{AttemptId, BitSet};
use flurm_conf::{Detect, GresLine, NodeConf};
use flurm_model::{GresFound, GresPart, is_shared_gres};
use flurm_wire::launch_fields::{
    GRES_CONF_HAS_FILE, GRES_CONF_ONE_SHARING, GRES_CONF_SHARED, gres_plugin_id,
};
use flurm_wire::records::{CredentialBody, GresNodeConfig, GresNodeRecord, LaunchTasks};
use flurm_wire::{Bits, Mem, Release, Wire};

use super::LocalNode;
use crate::access::index_in;
use crate::binding::{Binding, Topology};
use crate::devices::{DeviceBinding, TaskDevices, said};
use crate::gpus::{self, Gpu};
use crate::programs::JobFacts;

/// GRES name of GPUs.
const GPU: &str = "gpu";
/// Each vendor's device selection variable, and the gres.conf(5) flag that enables it.
const GPU_VARIABLES: [(&str, &str); 4] = [
    ("CUDA_VISIBLE_DEVICES", "nvidia_gpu_env"),
    ("GPU_DEVICE_ORDINAL", "opencl_env"),
    ("ROCR_VISIBLE_DEVICES", "amd_gpu_env"),
    ("ZE_AFFINITY_MASK", "intel_gpu_env"),
];

/// A device file of a generic resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DeviceFile {
    /// Slurm's hash of the GRES name.
    pub(super) plugin_id: u32,
    /// Device index within that GRES name.
    pub(super) number: u32,
    pub(super) path: String,
}

/// The GRES of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeGres {
    /// Records sent at registration.
    records: Vec<GresNodeRecord>,
    /// Devices, indexed as the controllers index them.
    parts: Vec<GresPart>,
    pub(super) files: Vec<DeviceFile>,
    /// Enabled entries of [`GPU_VARIABLES`].
    variables: Vec<&'static str>,
    /// The driver's number of each GPU, by device index; empty if they are the same.
    driver_numbers: Vec<usize>,
}

/// A shared GRES (`mps`, `shard`) is configured on a node without GPU device files.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("gres.conf: {name} shares GPUs, but no gpu line has a File")]
pub struct SharedGresError {
    name: String,
}

/// The GRES has a type (`gres.h`).
const GRES_CONF_HAS_TYPE: u32 = 1 << 2;

/// Completes a node's gres.conf `lines` with the GPUs that `AutoDetect` found.
pub fn add_detected_gpus(
    lines: &mut Vec<GresLine>,
    node: &NodeConf,
    topology: &Topology,
    detect: Detect,
    found: &[Gpu],
) {
    let configured = configured(node).into_iter().filter(|part| part.name == GPU);
    let configured: Vec<_> = configured.map(|part| (part.kind, part.count)).collect();
    let written = lines.len();
    gpus::merge(lines, &configured, found, topology);
    let flag = if detect == Detect::Rsmi { "amd_gpu_env" } else { "nvidia_gpu_env" };
    lines[written..].iter_mut().for_each(|line| line.flags.push(flag.to_owned()));
}

/// Reads a record as the controller does (`flurm_ctld::gres_found_in`), so that both sides assign
/// the same device indices.
fn as_registered(record: &GresNodeRecord) -> Option<GresFound> {
    let is_valid = |name: &String| !name.is_empty() && !name.contains([',', ':', '(', ')', '=']);
    Some(GresFound {
        name: record.name.clone().filter(is_valid)?,
        kind: record.type_name.clone().filter(is_valid),
        count: record.count,
        has_devices: record.config_flags & GRES_CONF_HAS_FILE != 0,
        cores: record.cpus.clone(),
        links: record.links.clone(),
        one_at_once: record.config_flags & GRES_CONF_ONE_SHARING != 0,
    })
}

fn configured(node: &NodeConf) -> Vec<GresPart> {
    GresPart::of_node(node.gres.as_deref(), None)
}

fn record(line: &GresLine, node: &NodeConf, count: u64, flags: u32) -> GresNodeRecord {
    GresNodeRecord {
        magic: (),
        count,
        cpu_cnt: u32::from(node.cpus),
        config_flags: flags | if line.files.is_empty() { 0 } else { GRES_CONF_HAS_FILE },
        plugin_id: gres_plugin_id(&line.name),
        cpus: line.cores.clone(),
        links: line.links.clone(),
        name: Some(line.name.clone()),
        type_name: line.kind.clone(),
        unique_id: None,
    }
}

impl NodeGres {
    /// Combines a node's gres.conf lines with its `Gres` in slurm.conf.
    ///
    /// # Errors
    /// A shared GRES has no GPU device files.
    pub fn new(mut lines: Vec<GresLine>, node: &NodeConf) -> Result<Self, SharedGresError> {
        let configured = configured(node);
        let index = |line: &GresLine| {
            let like = |part: &GresPart| {
                part.name == line.name && (part.kind.is_none() || part.kind == line.kind)
            };
            configured.iter().position(like).unwrap_or(usize::MAX)
        };
        // Controllers number devices in the order of slurm.conf.
        lines.sort_by_key(index);
        let mut all = Self { variables: variables_of(&lines), ..Self::default() };
        for line in lines.iter().filter(|line| !is_shared_gres(&line.name)) {
            all.records.push(record(line, node, line.count, 0));
            all.add_files(line);
        }
        for part in &configured {
            let is_known = lines.iter().any(|line| line.name == part.name);
            if is_shared_gres(&part.name) {
                all.add_shared(&lines, part, node)?;
            } else if !is_known {
                let line = GresLine { kind: part.kind.clone(), ..named(&part.name) };
                all.records.push(record(&line, node, part.count, 0));
            }
        }
        let found: Vec<_> = all.records.iter().filter_map(as_registered).collect();
        let found = flurm_model::list_found(&found);
        all.parts = GresPart::of_node(node.gres.as_deref(), found.as_deref());
        Ok(all)
    }

    /// Makes the GPU variables count in the order of `detected`. Device indices follow slurm.conf,
    /// which groups GPUs by type.
    #[must_use]
    pub fn numbered_as(mut self, detected: &[Gpu]) -> Self {
        let mut gpus: Vec<_> =
            self.files.iter().filter(|file| file.plugin_id == gres_plugin_id(GPU)).collect();
        gpus.dedup_by_key(|file| file.number);
        let numbers = gpus.iter().map(|file| detected.iter().position(|gpu| gpu.file == file.path));
        self.driver_numbers = numbers.collect::<Option<_>>().unwrap_or_default();
        self
    }

    /// Encodes the GRES for the node's registration. Never empty: slurmctld dereferences the buffer
    /// without a check.
    pub fn registration(&self) -> Mem {
        let mut records = self.records.clone();
        for record in records.iter_mut().filter(|record| record.type_name.is_some()) {
            record.config_flags |= GRES_CONF_HAS_TYPE;
        }
        let config = GresNodeConfig { version: Release::NEWEST.version(), records };
        let mut writer = flurm_wire::Writer::new(Release::NEWEST);
        config.encode(&mut writer);
        Mem(writer.into_bytes())
    }

    fn add_files(&mut self, line: &GresLine) {
        let plugin_id = gres_plugin_id(&line.name);
        let known = self.files.iter().filter(|file| file.plugin_id == plugin_id);
        let mut number = known.map(|file| file.number + 1).max().unwrap_or(0);
        // Several files may belong to one device (`MultipleFiles`).
        let step = u32::from(line.count == line.files.len() as u64);
        for path in &line.files {
            self.files.push(DeviceFile { plugin_id, number, path: path.clone() });
            number += step;
        }
    }

    /// Adds a shared GRES (`mps`, `shard`), dividing its count among the GPUs.
    fn add_shared(
        &mut self,
        lines: &[GresLine],
        part: &GresPart,
        node: &NodeConf,
    ) -> Result<(), SharedGresError> {
        if self.records.iter().any(|record| record.name.as_ref() == Some(&part.name)) {
            return Ok(());
        }
        let gpus = lines.iter().filter(|line| line.name == GPU).flat_map(|line| {
            let each =
                if line.count == line.files.len() as u64 { 1 } else { line.files.len().max(1) };
            line.files.chunks(each).map(move |files| (line, files))
        });
        let gpus: Vec<(&GresLine, &[String])> = gpus.collect();
        if gpus.is_empty() {
            return Err(SharedGresError { name: part.name.clone() });
        }
        let own: Vec<&GresLine> = lines.iter().filter(|line| line.name == part.name).collect();
        let has = |flag: &str| own.iter().any(|line| line.has(flag));
        let one = has("one_sharing") || part.name == "mps" && !has("all_sharing");
        let flags = GRES_CONF_SHARED | if one { GRES_CONF_ONE_SHARING } else { 0 };
        let with_files: Vec<&&GresLine> =
            own.iter().filter(|line| !line.files.is_empty()).collect();
        let mut left = own.first().map_or(part.count, |line| line.count);
        for (nth, (gpu, files)) in gpus.iter().enumerate() {
            let count = if with_files.is_empty() {
                let count = left / (gpus.len() - nth) as u64;
                left -= count;
                count
            } else {
                let about =
                    with_files.iter().filter(|line| files.iter().any(|f| line.files.contains(f)));
                about.map(|line| line.count / line.files.len() as u64).sum()
            };
            let line = GresLine { name: part.name.clone(), ..(*gpu).clone() };
            self.records.push(record(&line, node, count, flags));
        }
        Ok(())
    }

    /// Returns the count of a shared GRES on one device.
    fn amount(&self, name: &str, number: u32) -> u64 {
        let devices = self.parts.iter().filter(|part| part.name == name).flat_map(|p| &p.devices);
        devices.filter(|device| device.number == number).map(|device| device.amount).sum()
    }

    /// Returns the GPU variables of a job or step.
    fn variables(&self, own: &str, count: u64, devices: &[u32], constrained: bool) -> Vec<String> {
        let mut all = vec![format!("SLURM_GPUS_ON_NODE={count}")];
        if !devices.is_empty() {
            let indices: Vec<usize> = (0..devices.len()).collect();
            all.extend(self.visible(own, devices, &indices, constrained));
        }
        all
    }

    /// Returns the variables that expose the given indices of `devices`.
    fn visible(
        &self,
        own: &str,
        devices: &[u32],
        indices: &[usize],
        constrained: bool,
    ) -> Vec<String> {
        let number = |device: &u32| {
            let index = *device as usize;
            self.driver_numbers.get(index).copied().unwrap_or(index)
        };
        let numbers = indices.iter().map(|at| number(&devices[*at]));
        // In a device cgroup, the driver counts only the accessible GPUs.
        let rank = |own: usize| devices.iter().filter(|other| number(other) < own).count();
        let known = list(numbers.clone().map(|number| number.to_string()));
        let seen = if constrained {
            list(numbers.map(|own| rank(own).to_string()))
        } else {
            known.clone()
        };
        let seen = self.variables.iter().map(|name| format!("{name}={seen}"));
        std::iter::once(format!("{own}={known}")).chain(seen).collect()
    }

    /// Returns the GRES variables for a credential's allocation on one node. `own` is
    /// `SLURM_JOB_GPUS` or `SLURM_STEP_GPUS`; `constrained` renumbers devices from 0.
    fn entries<'a>(
        &self,
        own: &str,
        states: impl Iterator<Item = State<'a>> + Clone,
        node: usize,
        constrained: bool,
    ) -> Vec<String> {
        let mut all = Vec::new();
        for name in [GPU, "mps", "shard"] {
            let allocation = allocation(states.clone(), node, gres_plugin_id(name));
            if allocation.count == 0 {
                continue;
            }
            let gpus = if name == GPU { allocation.count } else { allocation.devices.len() as u64 };
            all.extend(self.variables(own, gpus, &allocation.devices, constrained));
            if name == "shard" {
                all.push(format!("SLURM_SHARDS_ON_NODE={}", allocation.count));
            }
            if name == "mps" {
                let whole =
                    allocation.devices.first().map_or(0, |device| self.amount(name, *device));
                let percent = (allocation.count * 100).checked_div(whole).unwrap_or(0).max(1);
                all.push(format!("CUDA_MPS_ACTIVE_THREAD_PERCENTAGE={percent}"));
            }
        }
        all
    }
}

fn list(entries: impl Iterator<Item = String>) -> String {
    entries.collect::<Vec<_>>().join(",")
}

fn named(name: &str) -> GresLine {
    GresLine {
        nodes: None,
        name: name.to_owned(),
        kind: None,
        files: Vec::new(),
        count: 1,
        cores: None,
        links: None,
        flags: Vec::new(),
    }
}

/// Returns the variables that the lines' flags enable; all if there are no such flags.
fn variables_of(lines: &[GresLine]) -> Vec<&'static str> {
    let gpus = || lines.iter().filter(|line| line.name == GPU);
    if gpus().any(|line| line.has("no_gpu_env")) {
        return Vec::new();
    }
    let chosen = GPU_VARIABLES.iter().filter(|(_, flag)| gpus().any(|line| line.has(flag)));
    let chosen: Vec<&str> = chosen.map(|(name, _)| *name).collect();
    if chosen.is_empty() { GPU_VARIABLES.map(|(name, _)| name).to_vec() } else { chosen }
}

/// Allocation of one GRES on one node.
struct Allocation {
    count: u64,
    devices: Vec<u32>,
}

/// One GRES in a credential: plugin ID, counts by node, device bitmaps by node.
type State<'a> = (u32, Option<&'a Vec<u64>>, Option<&'a Vec<Option<Bits>>>);

/// Sums the allocation of one GRES on the job's node with index `node`.
fn allocation<'a>(
    states: impl Iterator<Item = State<'a>>,
    node: usize,
    plugin_id: u32,
) -> Allocation {
    let mut allocation = Allocation { count: 0, devices: Vec::new() };
    for (_, counts, bits) in states.filter(|(id, ..)| *id == plugin_id) {
        let count = counts.and_then(|counts| counts.get(node)).copied().unwrap_or(0);
        allocation.count = allocation.count.saturating_add(count);
        let bits = bits.and_then(|bits| bits.get(node)).and_then(Option::as_ref);
        allocation.devices.extend(bits.into_iter().flat_map(Bits::iter));
    }
    allocation.devices.sort_unstable();
    if flurm_base::planted::is("host_numbers_devices_anew") {
        allocation.devices = (0..).take(allocation.devices.len()).collect();
    }
    allocation
}

fn states_of_job(body: &CredentialBody) -> impl Iterator<Item = State<'_>> + Clone {
    body.job_gres_list.iter().map(|state| {
        let nodes = &state.nodes;
        (state.plugin_id, nodes.gres_cnt_node_alloc.as_ref(), nodes.gres_bit_alloc.as_ref())
    })
}

fn states_of_step(body: &CredentialBody) -> impl Iterator<Item = State<'_>> + Clone {
    body.step_gres_list.iter().map(|state| {
        let nodes = &state.nodes;
        (state.plugin_id, nodes.gres_cnt_node_alloc.as_ref(), nodes.gres_bit_alloc.as_ref())
    })
}

/// Returns the allocated devices of one GRES. A share of a GPU gives access to that GPU.
fn devices<'a>(
    states: impl Iterator<Item = State<'a>> + Clone,
    node: usize,
    plugin_id: u32,
) -> Vec<u32> {
    let of = |id: u32| allocation(states.clone(), node, id).devices;
    let mut all = of(plugin_id);
    if plugin_id == gres_plugin_id(GPU) {
        all.extend(["mps", "shard"].into_iter().flat_map(|name| of(gres_plugin_id(name))));
    }
    all
}

/// Returns a job's devices of one GRES on one of its nodes.
pub(super) fn devices_of_job(body: &CredentialBody, node: usize, plugin_id: u32) -> Vec<u32> {
    devices(states_of_job(body), node, plugin_id)
}

/// Returns a step's devices of one GRES on one of its job's nodes.
pub(super) fn devices_of_step(body: &CredentialBody, node: usize, plugin_id: u32) -> Vec<u32> {
    devices(states_of_step(body), node, plugin_id)
}

/// Returns the GRES variables of a batch script.
pub(super) fn of_job(local: &LocalNode<'_>, body: &CredentialBody, node: usize) -> Vec<String> {
    let constrained = local.cgroup.constrains_devices();
    local.gres.entries("SLURM_JOB_GPUS", states_of_job(body), node, constrained)
}

/// Returns the job attributes for `Prolog` and `Epilog`. GPUs keep their node-wide indices, because
/// these programs see all devices.
pub fn job_facts(
    local: &LocalNode<'_>,
    body: &CredentialBody,
    attempt: AttemptId,
    work_dir: &str,
) -> JobFacts {
    let mut facts = JobFacts::of(body, attempt, work_dir);
    let index = index_in(body.job_hostlist.as_deref(), &local.node.name);
    let entries =
        local.gres.entries("SLURM_JOB_GPUS", states_of_job(body), index.unwrap_or(0), false);
    let entries = entries.iter().filter_map(|entry| entry.split_once('='));
    let entries = entries.filter(|(key, _)| *key != "SLURM_GPUS_ON_NODE");
    facts.named.extend(entries.map(|(key, value)| (key.to_owned(), value.to_owned())));
    facts
}

/// Returns the GRES variables of a step.
pub(super) fn of_step(local: &LocalNode<'_>, body: &CredentialBody, node: usize) -> Vec<String> {
    let constrained = local.cgroup.constrains_devices();
    local.gres.entries("SLURM_STEP_GPUS", states_of_step(body), node, constrained)
}

/// Returns each task's GPU binding; empty if all see the same GPUs. `cpus` holds each task's CPU
/// affinity and is empty if they are unbound.
pub(super) fn of_tasks(
    local: &LocalNode<'_>,
    launch: &LaunchTasks,
    body: &CredentialBody,
    node: usize,
    (tasks, cpus): (usize, &[BitSet]),
) -> Vec<TaskDevices> {
    let binding = DeviceBinding::of(launch.accel_bind_type, launch.tres_bind.as_deref());
    let devices = devices_of_step(body, node, gres_plugin_id(GPU));
    let (gres, constrained) = (local.gres, local.cgroup.constrains_devices());
    let topology = local.topology;
    let count = topology.sockets * topology.cores_per_socket;
    let near = |device: u32| -> BitSet {
        let all = gres.parts.iter().filter(|part| part.name == GPU).flat_map(|p| &p.devices);
        let mut cores = BitSet::new();
        all.filter(|one| one.number == device).for_each(|one| cores.union_with(&one.near));
        Binding::of_batch(topology, &cores, count).cpus(topology, 0).unwrap_or_default()
    };
    let near: Vec<(u32, BitSet)> = devices.iter().map(|device| (*device, near(*device))).collect();
    let of_task = |task: usize| {
        let own = cpus.get(task).filter(|own| !own.is_empty());
        let is_near = |device: u32| {
            let near = near.iter().find(|(one, _)| *one == device).map(|(_, near)| near);
            let near = near.filter(|near| !near.is_empty());
            own.is_none_or(|own| near.is_none_or(|near| near.intersects(own)))
        };
        let indices = binding.pick(&devices, is_near, task, constrained)?;
        let variables = gres.visible("SLURM_STEP_GPUS", &devices, &indices, constrained);
        let usable: Vec<u32> = indices.iter().map(|at| devices[*at]).collect();
        let seen = variables.get(1).and_then(|entry| entry.split_once('=')).map_or("", |(_, s)| s);
        let said = binding.is_verbose.then(|| said(&usable, &devices, seen));
        Some(TaskDevices { variables, said })
    };
    if devices.is_empty() {
        return Vec::new();
    }
    (0..tasks).map_while(of_task).collect()
}

/// Builds a node's GRES from the text of gres.conf and slurm.conf.
#[cfg(test)]
pub(super) fn of_text(gres: &str, slurm: &str, node: usize) -> Result<NodeGres, SharedGresError> {
    let conf = flurm_conf::GresConf::parse(&|_| Ok(gres.to_owned()), "gres.conf").unwrap();
    let slurm = format!("ClusterName=c\nSlurmctldHost=c1\n{slurm}\nPartitionName=p Nodes=n1\n");
    let whole = flurm_conf::parse(&|_| Ok(slurm.clone()), "slurm.conf").unwrap();
    let node = &whole.nodes[node];
    NodeGres::new(conf.of_node(&node.name).cloned().collect(), node)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn short(gres: &NodeGres) -> Vec<(&str, u64, u32)> {
        let of = |one: &'_ GresNodeRecord| -> (String, u64, u32) {
            (one.name.clone().unwrap_or_default(), one.count, one.config_flags)
        };
        let names = ["gpu", "net", "shard", "mps"];
        let known = |name: &str| names.into_iter().find(|one| *one == name).unwrap_or("");
        gres.records
            .iter()
            .map(of)
            .map(|(name, count, flags)| (known(&name), count, flags))
            .collect()
    }

    #[test]
    fn slurm_conf_supplies_gres_missing_from_gres_conf() {
        let text = "NodeName=n1 Name=gpu Type=tesla File=/dev/nvidia[0-1]\n";
        let slurm = "GresTypes=gpu,net\nNodeName=n[1-2] Gres=gpu:tesla:2,net:3";
        let of = |at: usize| of_text(text, slurm, at).unwrap();
        assert_eq!(short(&of(0)), [("gpu", 2, GRES_CONF_HAS_FILE), ("net", 3, 0)]);
        assert_eq!(short(&of(1)), [("gpu", 2, 0), ("net", 3, 0)]);
    }

    #[test]
    fn shared_gres_is_divided_among_gpus() {
        let gpus = "Name=gpu File=/dev/x[0-1] Cores=0-1\n";
        let slurm = "GresTypes=gpu,shard,mps\nNodeName=n1 Gres=gpu:2,shard:5";
        let shared = GRES_CONF_HAS_FILE | GRES_CONF_SHARED;
        let even = of_text(gpus, slurm, 0).unwrap();
        let expected = [("gpu", 2, GRES_CONF_HAS_FILE), ("shard", 2, shared), ("shard", 3, shared)];
        assert_eq!(short(&even), expected);
        assert_eq!(even.amount("shard", 1), 3);
        let named = format!("{gpus}Name=shard Count=5 File=/dev/x1\n");
        assert_eq!(of_text(&named, slurm, 0).unwrap().amount("shard", 0), 0);
        assert!(of_text("", slurm, 0).unwrap_err().to_string().contains("shard"));
        let body = slurm.replace("shard:5", "mps:200");
        let mps = of_text(gpus, &body, 0).unwrap();
        assert_eq!(mps.records[1].config_flags, shared | GRES_CONF_ONE_SHARING);
        let (counts, bits) = (vec![25], vec![Some(Bits::from_indices(2, [1]))]);
        let state: State<'_> = (gres_plugin_id("mps"), Some(&counts), Some(&bits));
        let entries = mps.entries("SLURM_JOB_GPUS", std::iter::once(state), 0, false);
        assert!(
            entries.contains(&"CUDA_MPS_ACTIVE_THREAD_PERCENTAGE=25".to_owned()),
            "{entries:?}"
        );
        assert!(entries.contains(&"CUDA_VISIBLE_DEVICES=1".to_owned()), "{entries:?}");
    }

    #[test]
    fn variables_count_detected_gpus_in_the_drivers_order() {
        let lines = "Name=gpu Type=a File=/dev/nvidia[0,2]\nName=gpu Type=b File=/dev/nvidia1\n";
        let gres = of_text(lines, "GresTypes=gpu\nNodeName=n1 Gres=gpu:b:1,gpu:a:2", 0).unwrap();
        let gres =
            gres.numbered_as(&gpus::of_lines("a|/dev/nvidia0\nb|/dev/nvidia1\na|/dev/nvidia2"));
        // Device 0 is the GPU of type b.
        let of_b = |constrained| gres.visible("OWN", &[0, 1], &[0], constrained)[..2].join(" ");
        assert_eq!(of_b(false), "OWN=1 CUDA_VISIBLE_DEVICES=1");
        assert_eq!(of_b(true), "OWN=1 CUDA_VISIBLE_DEVICES=1");
        assert_eq!(gres.visible("OWN", &[0, 2], &[0], true)[1], "CUDA_VISIBLE_DEVICES=0");
    }

    #[test]
    fn variables_name_the_devices() {
        let gres = NodeGres { variables: variables_of(&[]), ..NodeGres::default() };
        let said = gres.variables("SLURM_JOB_GPUS", 2, &[0, 2], false);
        assert_eq!(
            said[..3],
            ["SLURM_GPUS_ON_NODE=2", "SLURM_JOB_GPUS=0,2", "CUDA_VISIBLE_DEVICES=0,2",]
        );
        let constrained = gres.variables("SLURM_JOB_GPUS", 2, &[0, 2], true);
        assert_eq!(constrained[1..3], ["SLURM_JOB_GPUS=0,2", "CUDA_VISIBLE_DEVICES=0,1"]);
        assert_eq!(gres.variables("SLURM_JOB_GPUS", 2, &[], false), ["SLURM_GPUS_ON_NODE=2"]);
        let before = ["A=1".to_owned(), "CUDA_VISIBLE_DEVICES=9".to_owned()];
        let after =
            crate::launch::with_overrides(&before, vec!["CUDA_VISIBLE_DEVICES=0".to_owned()]);
        assert_eq!(after, ["A=1", "CUDA_VISIBLE_DEVICES=0"]);
        let amd = GresLine { flags: vec!["amd_gpu_env".into()], ..named(GPU) };
        assert_eq!(variables_of(&[amd]), ["ROCR_VISIBLE_DEVICES"]);
    }
}
