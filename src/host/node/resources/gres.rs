//! Generic resources of a node: what gres.conf says it has, and what tasks are told of theirs.

use std::path::{Path, PathBuf};

use flurm_base::{AttemptId, BitSet, Hostlist};
use flurm_conf::{Detect, GresLine, NodeConf};
use flurm_ctld::gres_found_in;
use flurm_model::{GresPart, is_shared_gres};
use flurm_node::binding::{Binding, Topology};
use flurm_node::devices::{DeviceBinding, TaskDevices, said};
use flurm_node::gpus;
use flurm_node::programs::JobFacts;
use flurm_rt::Env;
use flurm_wire::launch_fields::{
    GRES_CONF_HAS_FILE, GRES_CONF_ONE_SHARING, GRES_CONF_SHARED, gres_plugin_id,
};
use flurm_wire::records::{CredentialBody, GresNodeConfig, GresNodeRecord, LaunchTasks};
use flurm_wire::{Bits, Mem, Release, Wire};

use crate::conf_files::read_gres_conf;
use crate::node::NodeDaemon;
use crate::node::resources::detect;

/// The name whose devices tasks are told by variables.
const GPU: &str = "gpu";
/// What libraries of different makers look at, and the flags of gres.conf(5) that choose among them.
const GPU_VARIABLES: [(&str, &str); 4] = [
    ("CUDA_VISIBLE_DEVICES", "nvidia_gpu_env"),
    ("GPU_DEVICE_ORDINAL", "opencl_env"),
    ("ROCR_VISIBLE_DEVICES", "amd_gpu_env"),
    ("ZE_AFFINITY_MASK", "intel_gpu_env"),
];

/// A device file of a generic resource.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DeviceFile {
    /// What Slurm has for the resource's name.
    pub(crate) plugin_id: u32,
    /// The device's number among those of that name.
    pub(crate) number: u32,
    pub(crate) path: String,
}

/// What a node has of generic resources.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NodeGres {
    /// As it registers them.
    pub(crate) records: Vec<GresNodeRecord>,
    /// As controllers number them.
    parts: Vec<GresPart>,
    pub(crate) files: Vec<DeviceFile>,
    /// Those that tell tasks of their GPUs.
    variables: Vec<&'static str>,
}

/// What a node has: lines of gres.conf, GPUs that its drivers tell of, or what slurm.conf promises where
/// those do not speak of it. `programs` is the folder of this daemon's own programs.
pub(crate) async fn load<E: Env>(
    env: &E,
    conf_path: &Path,
    node: &NodeConf,
    topology: &Topology,
    programs: &Path,
) -> Result<NodeGres, String> {
    if node.gres.is_none() {
        return Ok(NodeGres::default());
    }
    let conf = read_gres_conf(env, conf_path).await?;
    for warning in &conf.warnings {
        tracing::warn!("{warning}");
    }
    let mut lines: Vec<GresLine> = conf.of_node(&node.name).cloned().collect();
    let detect = conf.detect_on(&node.name);
    if detect != Detect::Off {
        let root = PathBuf::from("/");
        let found = detect::gpus(env, detect, &root, &programs.join("flurmgpu")).await;
        tracing::info!("{} GPUs were found by AutoDetect", found.len());
        let promised = promised(node).into_iter().filter(|part| part.name == GPU);
        let promised: Vec<_> = promised.map(|part| (part.kind, part.count)).collect();
        let written = lines.len();
        gpus::merge(&mut lines, &promised, &found, topology);
        let flag = if detect == Detect::Rsmi { "amd_gpu_env" } else { "nvidia_gpu_env" };
        lines[written..].iter_mut().for_each(|line| line.flags.push(flag.to_owned()));
    }
    NodeGres::of(lines, node)
}

fn promised(node: &NodeConf) -> Vec<GresPart> {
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
    /// # Errors
    /// What of gres.conf cannot be, in words.
    fn of(mut lines: Vec<GresLine>, node: &NodeConf) -> Result<Self, String> {
        let promised = promised(node);
        let place = |line: &GresLine| {
            let like = |part: &GresPart| {
                part.name == line.name && (part.kind.is_none() || part.kind == line.kind)
            };
            promised.iter().position(like).unwrap_or(usize::MAX)
        };
        // Controllers number devices in the order of slurm.conf.
        lines.sort_by_key(place);
        let mut all = Self { variables: variables_of(&lines), ..Self::default() };
        for line in lines.iter().filter(|line| !is_shared_gres(&line.name)) {
            all.records.push(record(line, node, line.count, 0));
            all.add_files(line);
        }
        for part in &promised {
            let is_known = lines.iter().any(|line| line.name == part.name);
            if is_shared_gres(&part.name) {
                all.share(&lines, part, node)?;
            } else if !is_known {
                let line = GresLine { kind: part.kind.clone(), ..named(&part.name) };
                all.records.push(record(&line, node, part.count, 0));
            }
        }
        let found: Vec<_> = all.records.iter().filter_map(gres_found_in).collect();
        let found = flurm_model::list_found(&found);
        all.parts = GresPart::of_node(node.gres.as_deref(), found.as_deref());
        Ok(all)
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

    /// Something that GPUs are shared by: so many of it belong to each of them.
    fn share(
        &mut self,
        lines: &[GresLine],
        part: &GresPart,
        node: &NodeConf,
    ) -> Result<(), String> {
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
            return Err(format!(
                "gres.conf: {} shares GPUs, and no line names their files",
                part.name
            ));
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

    /// How many of something belong to a device.
    fn amount(&self, name: &str, number: u32) -> u64 {
        let devices = self.parts.iter().filter(|part| part.name == name).flat_map(|p| &p.devices);
        devices.filter(|device| device.number == number).map(|device| device.amount).sum()
    }

    /// What tells a job or a step of these GPUs.
    fn variables(&self, own: &str, count: u64, devices: &[u32], alone: bool) -> Vec<String> {
        let mut all = vec![format!("SLURM_GPUS_ON_NODE={count}")];
        if !devices.is_empty() {
            let places: Vec<usize> = (0..devices.len()).collect();
            all.extend(self.visible(own, devices, &places, alone));
        }
        all
    }

    /// What makes some of the GPUs of a step seen, by their places among them.
    fn visible(&self, own: &str, devices: &[u32], places: &[usize], alone: bool) -> Vec<String> {
        let known = list(places.iter().map(|at| devices[*at].to_string()));
        let seen = if alone { list(places.iter().map(usize::to_string)) } else { known.clone() };
        let seen = self.variables.iter().map(|name| format!("{name}={seen}"));
        std::iter::once(format!("{own}={known}")).chain(seen).collect()
    }

    /// The variables of whoever has what a credential says.
    fn words<'a>(
        &self,
        own: &str,
        states: impl Iterator<Item = State<'a>> + Clone,
        node: usize,
        alone: bool,
    ) -> Vec<String> {
        let mut all = Vec::new();
        for name in [GPU, "mps", "shard"] {
            let share = share(states.clone(), node, gres_plugin_id(name));
            if share.count == 0 {
                continue;
            }
            let gpus = if name == GPU { share.count } else { share.devices.len() as u64 };
            all.extend(self.variables(own, gpus, &share.devices, alone));
            if name == "shard" {
                all.push(format!("SLURM_SHARDS_ON_NODE={}", share.count));
            }
            if name == "mps" {
                let whole = share.devices.first().map_or(0, |device| self.amount(name, *device));
                let percent = (share.count * 100).checked_div(whole).unwrap_or(0).max(1);
                all.push(format!("CUDA_MPS_ACTIVE_THREAD_PERCENTAGE={percent}"));
            }
        }
        all
    }
}

fn list(words: impl Iterator<Item = String>) -> String {
    words.collect::<Vec<_>>().join(",")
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

/// The variables that lines choose; all where none does.
fn variables_of(lines: &[GresLine]) -> Vec<&'static str> {
    let gpus = || lines.iter().filter(|line| line.name == GPU);
    if gpus().any(|line| line.has("no_gpu_env")) {
        return Vec::new();
    }
    let chosen = GPU_VARIABLES.iter().filter(|(_, flag)| gpus().any(|line| line.has(flag)));
    let chosen: Vec<&str> = chosen.map(|(name, _)| *name).collect();
    if chosen.is_empty() { GPU_VARIABLES.map(|(name, _)| name).to_vec() } else { chosen }
}

/// What a node registers of its generic resources.
pub(crate) fn registered<E: Env>(daemon: &NodeDaemon<E>) -> Mem {
    let gres = daemon.gres();
    if gres.records.is_empty() {
        return Mem::default();
    }
    let version = Release::NEWEST.version();
    let config = GresNodeConfig { version, records: gres.records.clone() };
    let mut writer = flurm_wire::Writer::new(Release::NEWEST);
    config.encode(&mut writer);
    Mem(writer.into_bytes())
}

/// Devices and their number on one node of a job.
struct Share {
    count: u64,
    devices: Vec<u32>,
}

/// What a credential says of one name: Slurm's number for it, counts and devices of each node.
type State<'a> = (u32, Option<&'a Vec<u64>>, Option<&'a Vec<Option<Bits>>>);

/// All that a credential gives of one name on a node of the job, by its place.
fn share<'a>(states: impl Iterator<Item = State<'a>>, node: usize, plugin_id: u32) -> Share {
    let mut share = Share { count: 0, devices: Vec::new() };
    for (_, counts, bits) in states.filter(|(id, ..)| *id == plugin_id) {
        let count = counts.and_then(|counts| counts.get(node)).copied().unwrap_or(0);
        share.count = share.count.saturating_add(count);
        let bits = bits.and_then(|bits| bits.get(node)).and_then(Option::as_ref);
        share.devices.extend(bits.into_iter().flat_map(Bits::iter));
    }
    share.devices.sort_unstable();
    if flurm_base::planted::is("host_numbers_devices_anew") {
        share.devices = (0..).take(share.devices.len()).collect();
    }
    share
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

/// The devices of one name that somebody has on a node: who has a part of a GPU has its file too.
fn devices<'a>(
    states: impl Iterator<Item = State<'a>> + Clone,
    node: usize,
    plugin_id: u32,
) -> Vec<u32> {
    let of = |id: u32| share(states.clone(), node, id).devices;
    let mut all = of(plugin_id);
    if plugin_id == gres_plugin_id(GPU) {
        all.extend(["mps", "shard"].into_iter().flat_map(|name| of(gres_plugin_id(name))));
    }
    all
}

/// The devices of one name that a job has on one of its nodes.
pub(crate) fn devices_of_job(body: &CredentialBody, node: usize, plugin_id: u32) -> Vec<u32> {
    devices(states_of_job(body), node, plugin_id)
}

/// The devices of one name that a step has on one of its job's nodes.
pub(crate) fn devices_of_step(body: &CredentialBody, node: usize, plugin_id: u32) -> Vec<u32> {
    devices(states_of_step(body), node, plugin_id)
}

/// The variables of a job's script (`own` is `SLURM_JOB_GPUS`). Where other devices are closed to it,
/// libraries find its own as the first ones.
pub(crate) fn of_job<E: Env>(
    daemon: &NodeDaemon<E>,
    body: &CredentialBody,
    node: usize,
) -> Vec<String> {
    let alone = daemon.rules().closes_devices();
    daemon.gres().words("SLURM_JOB_GPUS", states_of_job(body), node, alone)
}

/// What Prolog and Epilog are told of a job, its GPUs on this node among it: by their own numbers, since no
/// device is closed to these programs.
pub(crate) fn job_facts<E: Env>(
    daemon: &NodeDaemon<E>,
    body: &CredentialBody,
    attempt: AttemptId,
    work_dir: &str,
) -> JobFacts {
    let mut facts = JobFacts::of(body, attempt, work_dir);
    let hosts = Hostlist::parse(body.job_hostlist.as_deref().unwrap_or_default()).ok();
    let own = daemon.conf().name.as_str();
    let place = hosts.and_then(|hosts| hosts.iter().position(|host| host == own));
    let words =
        daemon.gres().words("SLURM_JOB_GPUS", states_of_job(body), place.unwrap_or(0), false);
    let words = words.iter().filter_map(|word| word.split_once('='));
    let words = words.filter(|(key, _)| *key != "SLURM_GPUS_ON_NODE");
    facts.named.extend(words.map(|(key, value)| (key.to_owned(), value.to_owned())));
    facts
}

/// The variables of a step's tasks.
pub(crate) fn of_step<E: Env>(
    daemon: &NodeDaemon<E>,
    body: &CredentialBody,
    node: usize,
) -> Vec<String> {
    let alone = daemon.rules().closes_devices();
    daemon.gres().words("SLURM_STEP_GPUS", states_of_step(body), node, alone)
}

/// What each task of a step is told of its own GPUs; nothing where all see the same. `cpus` are those of
/// each task, none where they are not bound.
pub(crate) fn of_tasks<E: Env>(
    daemon: &NodeDaemon<E>,
    launch: &LaunchTasks,
    body: &CredentialBody,
    node: usize,
    (tasks, cpus): (usize, &[BitSet]),
) -> Vec<TaskDevices> {
    let binding = DeviceBinding::of(launch.accel_bind_type, launch.tres_bind.as_deref());
    let devices = devices_of_step(body, node, gres_plugin_id(GPU));
    let (gres, alone) = (daemon.gres(), daemon.rules().closes_devices());
    let topology = daemon.topology();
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
        let places = binding.pick(&devices, is_near, task, alone)?;
        let variables = gres.visible("SLURM_STEP_GPUS", &devices, &places, alone);
        let usable: Vec<u32> = places.iter().map(|at| devices[*at]).collect();
        let seen = variables.get(1).and_then(|word| word.split_once('=')).map_or("", |(_, s)| s);
        let said = binding.is_verbose.then(|| said(&usable, &devices, seen));
        Some(TaskDevices { variables, said })
    };
    if devices.is_empty() {
        return Vec::new();
    }
    (0..tasks).map_while(of_task).collect()
}

/// The environment with these variables instead of those of the same name.
pub(crate) fn put(environment: &[String], own: Vec<String>) -> Vec<String> {
    let name = |entry: &String| entry.split('=').next().unwrap_or_default().to_owned();
    let names: Vec<String> = own.iter().map(name).collect();
    let kept = environment.iter().filter(|entry| !names.contains(&name(entry)));
    kept.cloned().chain(own).collect()
}

/// What gres.conf says of a node, for tests of who uses it.
#[cfg(test)]
pub(crate) fn of_text(gres: &str, slurm: &str, node: usize) -> Result<NodeGres, String> {
    let conf = flurm_conf::GresConf::parse(&|_| Ok(gres.to_owned()), "gres.conf").unwrap();
    let slurm = format!("ClusterName=c\nSlurmctldHost=c1\n{slurm}\nPartitionName=p Nodes=n1\n");
    let whole = flurm_conf::parse(&|_| Ok(slurm.clone()), "slurm.conf").unwrap();
    let node = &whole.nodes[node];
    NodeGres::of(conf.of_node(&node.name).cloned().collect(), node)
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
    fn a_node_has_what_its_lines_say_and_else_what_is_promised() {
        let text = "NodeName=n1 Name=gpu Type=tesla File=/dev/nvidia[0-1]\n";
        let slurm = "GresTypes=gpu,net\nNodeName=n[1-2] Gres=gpu:tesla:2,net:3";
        let of = |at: usize| of_text(text, slurm, at).unwrap();
        assert_eq!(short(&of(0)), [("gpu", 2, GRES_CONF_HAS_FILE), ("net", 3, 0)]);
        assert_eq!(short(&of(1)), [("gpu", 2, 0), ("net", 3, 0)]);
    }

    #[test]
    fn what_is_shared_belongs_to_gpus() {
        let gpus = "Name=gpu File=/dev/x[0-1] Cores=0-1\n";
        let slurm = "GresTypes=gpu,shard,mps\nNodeName=n1 Gres=gpu:2,shard:5";
        let shared = GRES_CONF_HAS_FILE | GRES_CONF_SHARED;
        let even = of_text(gpus, slurm, 0).unwrap();
        let expected = [("gpu", 2, GRES_CONF_HAS_FILE), ("shard", 2, shared), ("shard", 3, shared)];
        assert_eq!(short(&even), expected);
        assert_eq!(even.amount("shard", 1), 3);
        let named = format!("{gpus}Name=shard Count=5 File=/dev/x1\n");
        assert_eq!(of_text(&named, slurm, 0).unwrap().amount("shard", 0), 0);
        assert!(of_text("", slurm, 0).unwrap_err().contains("shard"));
        let body = slurm.replace("shard:5", "mps:200");
        let mps = of_text(gpus, &body, 0).unwrap();
        assert_eq!(mps.records[1].config_flags, shared | GRES_CONF_ONE_SHARING);
        let (counts, bits) = (vec![25], vec![Some(Bits::from_indices(2, [1]))]);
        let state: State<'_> = (gres_plugin_id("mps"), Some(&counts), Some(&bits));
        let words = mps.words("SLURM_JOB_GPUS", std::iter::once(state), 0, false);
        assert!(words.contains(&"CUDA_MPS_ACTIVE_THREAD_PERCENTAGE=25".to_owned()), "{words:?}");
        assert!(words.contains(&"CUDA_VISIBLE_DEVICES=1".to_owned()), "{words:?}");
    }

    #[test]
    fn variables_name_the_devices() {
        let gres = NodeGres { variables: variables_of(&[]), ..NodeGres::default() };
        let said = gres.variables("SLURM_JOB_GPUS", 2, &[0, 2], false);
        assert_eq!(
            said[..3],
            ["SLURM_GPUS_ON_NODE=2", "SLURM_JOB_GPUS=0,2", "CUDA_VISIBLE_DEVICES=0,2",]
        );
        let alone = gres.variables("SLURM_JOB_GPUS", 2, &[0, 2], true);
        assert_eq!(alone[1..3], ["SLURM_JOB_GPUS=0,2", "CUDA_VISIBLE_DEVICES=0,1"]);
        assert_eq!(gres.variables("SLURM_JOB_GPUS", 2, &[], false), ["SLURM_GPUS_ON_NODE=2"]);
        let before = ["A=1".to_owned(), "CUDA_VISIBLE_DEVICES=9".to_owned()];
        let after = put(&before, vec!["CUDA_VISIBLE_DEVICES=0".to_owned()]);
        assert_eq!(after, ["A=1", "CUDA_VISIBLE_DEVICES=0"]);
        let amd = GresLine { flags: vec!["amd_gpu_env".into()], ..named(GPU) };
        assert_eq!(variables_of(&[amd]), ["ROCR_VISIBLE_DEVICES"]);
    }
}
