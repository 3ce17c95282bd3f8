//! A node's GRES: its registration records, device files and GPU variables.

use std::collections::BTreeSet;

use flurm_conf::{Detect, GresLine, NodeConf};
use flurm_model::shape::task::{Device, DeviceKind, DeviceShare, NodeCpus};
use flurm_model::{GresFound, GresPart, is_shared_gres};
use flurm_wire::launch_fields::{
    GRES_CONF_EXPLICIT, GRES_CONF_HAS_FILE, GRES_CONF_ONE_SHARING, GRES_CONF_SHARED, gres_plugin_id,
};
use flurm_wire::records::{GresNodeConfig, GresNodeRecord};
use flurm_wire::{Mem, Release, Wire};

use crate::binding::Topology;
use crate::gpus::{self, GpuDevice};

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
    /// Index of the record that counts its device.
    record: usize,
}

/// The GRES of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeGres {
    /// Records sent at registration.
    records: Vec<GresNodeRecord>,
    /// Devices, indexed as the controllers index them.
    parts: Vec<GresPart>,
    pub(super) files: Vec<DeviceFile>,
    /// Enabled entries of [`GPU_VARIABLES`]; none on a node without GPUs.
    variables: Vec<&'static str>,
    /// The driver's number of each GPU, by device index; empty if they are the same.
    driver_numbers: Vec<usize>,
    /// The UUID of each GPU, by device index; empty if the variables hold numbers.
    uuids: Vec<Option<String>>,
    /// `Flags=env_uuid`.
    prefers_uuids: bool,
    /// The plugin ID and index of each device without its files.
    missing: BTreeSet<(u32, u32)>,
    /// `AutoDetect` has found none of the configured GPUs.
    has_no_gpus: bool,
}

/// A shared GRES (`mps`, `shard`) is configured on a node without GPU device files.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("gres.conf: {name} shares GPUs, but no gpu line has a File")]
pub struct SharedGresError {
    name: String,
}

/// The GRES has a type (`gres.h`).
const GRES_CONF_HAS_TYPE: u32 = 1 << 2;

/// Completes a node's gres.conf `lines` with the GPUs that `AutoDetect` found. Returns why
/// configured GPUs are left out.
pub fn add_detected_devices(
    lines: &mut Vec<GresLine>,
    node: &NodeConf,
    topology: &Topology,
    detect: Detect,
    found: &[GpuDevice],
) -> Vec<String> {
    let configured = configured(node).into_iter().filter(|part| part.name == GPU);
    let configured: Vec<_> = configured.map(|part| (part.kind, part.count)).collect();
    let flag = if detect == Detect::Rsmi { "amd_gpu_env" } else { "nvidia_gpu_env" };
    let flag = (detect != Detect::Off).then_some(flag);
    let faults = gpus::merge_devices(lines, &configured, found, topology, flag);
    if lines.iter().all(|line| line.name != GPU) {
        // Without a line, slurm.conf's count would be registered.
        let none = |(kind, _)| GresLine { kind, count: 0, ..named(GPU) };
        lines.extend(configured.into_iter().map(none));
    }
    faults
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
        let mut all = Self::default();
        if configured.iter().any(|part| part.name == GPU) {
            all.variables = variables_of(&lines);
            let gpus = || lines.iter().filter(|line| line.name == GPU);
            all.has_no_gpus = gpus().next().is_some() && gpus().all(|line| line.count == 0);
            all.prefers_uuids = lines.iter().any(|line| line.has("env_uuid"));
        }
        for line in lines.iter().filter(|line| !is_shared_gres(&line.name)) {
            let flags = if line.has("explicit") { GRES_CONF_EXPLICIT } else { 0 };
            all.records.push(record(line, node, line.count, flags));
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
    /// which groups GPUs by type. With MIG instances or `Flags=env_uuid`, the variables of the
    /// runtimes hold UUIDs.
    #[must_use]
    pub fn named_as(mut self, detected: &[GpuDevice]) -> Self {
        let gpus: Vec<_> =
            self.files.iter().filter(|file| file.plugin_id == gres_plugin_id(GPU)).collect();
        let position = |files: &[&DeviceFile]| {
            let paths = || files.iter().map(|file| &file.path);
            detected.iter().position(|device| device.files().iter().eq(paths()))
        };
        let numbers: Vec<_> = gpus.chunk_by(|a, b| a.number == b.number).map(position).collect();
        let has_instances = detected.iter().any(|device| !device.instance_files.is_empty());
        if self.prefers_uuids || has_instances {
            self.uuids = numbers.iter().map(|at| detected[(*at)?].uuid.clone()).collect();
        }
        self.driver_numbers = numbers.into_iter().collect::<Option<_>>().unwrap_or_default();
        self
    }

    /// The files of all devices.
    pub fn device_files(&self) -> BTreeSet<&str> {
        self.files.iter().map(|file| file.path.as_str()).collect()
    }

    /// The index and path of each device file of a GPU. A MIG instance has several.
    pub fn gpu_files(&self) -> impl Iterator<Item = (u32, &str)> {
        let gpus = self.files.iter().filter(|file| file.plugin_id == gres_plugin_id("gpu"));
        gpus.map(|file| (file.number, file.path.as_str()))
    }

    /// Leaves the devices that have one of the `missing` files out of the registration. The others
    /// keep their indices, which running jobs hold.
    #[must_use]
    pub fn without(mut self, missing: &BTreeSet<String>) -> Self {
        let lost = self.files.iter().filter(|file| missing.contains(&file.path));
        self.missing = lost.clone().map(|file| (file.plugin_id, file.number)).collect();
        let lost: BTreeSet<(usize, u32)> = lost.map(|file| (file.record, file.number)).collect();
        for (record, _) in lost {
            self.records[record].count = self.records[record].count.saturating_sub(1);
        }
        self
    }

    /// Returns whether the node lacks one of the `devices` of a GRES, which the controllers may have
    /// allocated before they learnt of it.
    pub(super) fn lacks(&self, name: &str, devices: &[u32]) -> bool {
        let id = gres_plugin_id(name);
        let last = self.files.iter().filter(|it| it.plugin_id == id).map(|it| it.number).max();
        let is_absent = |number: &u32| {
            self.missing.contains(&(id, *number)) || last.is_some_and(|last| last < *number)
        };
        devices.iter().any(is_absent) || name == GPU && self.has_no_gpus && !devices.is_empty()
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
            let record = self.records.len() - 1;
            self.files.push(DeviceFile { plugin_id, number, path: path.clone(), record });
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

    /// Returns the driver's number of the device with this index.
    pub(super) fn driver_number(&self, kind: DeviceKind, index: u32) -> usize {
        let number = self.driver_numbers.get(index as usize).filter(|_| kind != DeviceKind::Nic);
        number.copied().unwrap_or(index as usize)
    }

    /// Returns the node's devices of the GRES `name`, with nothing allocated.
    pub(super) fn share(&self, kind: DeviceKind, name: &str, cpus: &NodeCpus<'_>) -> DeviceShare {
        let mut share = DeviceShare::new(kind);
        share.gpu_variables.clone_from(&self.variables);
        let files = self.files.iter().filter(|file| file.plugin_id == gres_plugin_id(name));
        for found in self.parts.iter().filter(|part| part.name == name).flat_map(|it| &it.devices) {
            let file = files.clone().find(|file| file.number == found.number);
            let digits = file.and_then(|it| it.path.rsplit(|c: char| !c.is_ascii_digit()).next());
            let uuid = self.uuids.get(found.number as usize).filter(|_| kind != DeviceKind::Nic);
            let device = Device {
                cpus: cpus.cpus_of(&found.near),
                capacity: found.amount,
                uuid: uuid.cloned().flatten(),
                file_number: digits.and_then(|digits| digits.parse().ok()).unwrap_or(0),
            };
            share.installed.insert(self.driver_number(kind, found.number), device);
        }
        share
    }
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

    fn shards_on(gres: &NodeGres, gpu: u32) -> u64 {
        let devices = gres.parts.iter().filter(|it| it.name == "shard").flat_map(|it| &it.devices);
        devices.filter(|device| device.number == gpu).map(|device| device.amount).sum()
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
        assert_eq!(shards_on(&even, 1), 3);
        let named = format!("{gpus}Name=shard Count=5 File=/dev/x1\n");
        assert_eq!(shards_on(&of_text(&named, slurm, 0).unwrap(), 0), 0);
        assert!(of_text("", slurm, 0).unwrap_err().to_string().contains("shard"));
        let body = slurm.replace("shard:5", "mps:200");
        let mps = of_text(gpus, &body, 0).unwrap();
        assert_eq!(mps.records[1].config_flags, shared | GRES_CONF_ONE_SHARING);
    }

    #[test]
    fn variables_count_detected_gpus_in_the_drivers_order() {
        let lines = "Name=gpu Type=a File=/dev/nvidia[0,2]\nName=gpu Type=b File=/dev/nvidia1\n";
        let gres = of_text(lines, "GresTypes=gpu\nNodeName=n1 Gres=gpu:b:1,gpu:a:2", 0).unwrap();
        let found = gpus::of_lines("a|/dev/nvidia0\nb|/dev/nvidia1\na|/dev/nvidia2");
        let gres = gres.named_as(&Vec::from_iter(found.into_iter().map(GpuDevice::from)));
        // Device 0 is the GPU of type b.
        assert_eq!([0, 1, 2].map(|index| gres.driver_number(DeviceKind::Gpu, index)), [1, 0, 2]);
    }

    #[test]
    fn flags_select_the_vendor_variables() {
        assert_eq!(variables_of(&[named(GPU)]).len(), GPU_VARIABLES.len());
        let amd = GresLine { flags: vec!["amd_gpu_env".into()], ..named(GPU) };
        assert_eq!(variables_of(&[amd]), ["ROCR_VISIBLE_DEVICES"]);
    }

    #[test]
    fn a_device_without_its_file_is_not_registered() {
        let lines = "Name=gpu File=/dev/x[0-1]\nName=gpu MultipleFiles=/dev/y[0-1]\n";
        let gres = of_text(lines, "GresTypes=gpu\nNodeName=n1 Gres=gpu:3", 0).unwrap();
        let gres = gres.without(&["/dev/x0", "/dev/y0", "/dev/y1"].map(String::from).into());
        assert_eq!(short(&gres), [("gpu", 1, GRES_CONF_HAS_FILE), ("gpu", 0, GRES_CONF_HAS_FILE)]);
        assert_eq!([0, 1, 2, 3].map(|index| gres.lacks(GPU, &[index])), [true, false, true, true]);
    }

    #[test]
    fn mig_instances_and_env_uuid_name_gpus_by_uuid() {
        let uuids = |line: &str, detected: &str| {
            let gres = of_text(line, "GresTypes=gpu\nNodeName=n1 Gres=gpu:1", 0).unwrap();
            gres.named_as(&GpuDevice::of_lines(detected)).uuids.into_iter().flatten().next()
        };
        let (whole, instances) = ("a|/g|||GPU-1", "a|/g|||MIG-1|/c1\na|/g|||MIG-2|/c2");
        assert_eq!(uuids("Name=gpu File=/g", whole), None);
        assert_eq!(uuids("Name=gpu File=/g Flags=env_uuid", whole).unwrap(), "GPU-1");
        assert_eq!(uuids("Name=gpu MultipleFiles=/g,/c2", instances).unwrap(), "MIG-2");
    }
}
