//! Parsers for the CPU, memory and load information in `/proc`.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::BitSet;
use flurm_conf::{Conf, NodeConf, Parameters};

use crate::binding::Topology;

/// Upper bound on accepted CPU IDs.
const CPUS_MAX: usize = 1 << 13;
/// Upper bound on the IDs of NUMA nodes with CPUs.
const NUMA_NODES_MAX: usize = 64;

/// Processors, as `/proc/cpuinfo` lists them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Processors {
    /// Logical processors.
    pub cpus: u16,
    /// Sockets.
    pub sockets: u16,
    /// Cores of each socket.
    pub cores_per_socket: u16,
    /// Threads of each core.
    pub threads_per_core: u16,
}

/// Memory according to `/proc/meminfo`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryState {
    /// `MemTotal` in MiB.
    pub total_mib: u64,
    /// `MemFree` in MiB, the figure that slurmd reports.
    pub free_mib: u64,
}

/// Reads `/proc/cpuinfo`; `None` when it lists no processor.
pub fn processors(cpuinfo: &str) -> Option<Processors> {
    let mut cpus = 0u32;
    let mut sockets = BTreeSet::new();
    let mut cores = BTreeSet::new();
    let mut socket = 0u32;
    for line in cpuinfo.lines() {
        let Some((key, value)) = line.split_once(':') else { continue };
        let number = value.trim().parse::<u32>().ok();
        match (key.trim(), number) {
            ("processor", Some(_)) => {
                cpus += 1;
                socket = 0;
            }
            ("physical id", Some(number)) => {
                socket = number;
                sockets.insert(number);
            }
            ("core id", Some(number)) => {
                cores.insert((socket, number));
            }
            _ => {}
        }
    }
    if cpus == 0 {
        return None;
    }
    let sockets = u32::try_from(sockets.len()).unwrap_or(1).max(1);
    let cores = u32::try_from(cores.len()).unwrap_or(1);
    let cores = if cores == 0 { cpus } else { cores };
    let narrow = |value: u32| u16::try_from(value).unwrap_or(u16::MAX).max(1);
    Some(Processors {
        cpus: narrow(cpus),
        sockets: narrow(sockets),
        cores_per_socket: narrow(cores / sockets),
        threads_per_core: narrow(cpus / cores.max(1)),
    })
}

/// Returns the CPU IDs in `/proc/cpuinfo`, sorted by socket and core.
pub fn cpu_order(cpuinfo: &str) -> Vec<u32> {
    cpu_places(cpuinfo).into_iter().map(|(_, _, cpu)| cpu).collect()
}

/// Returns the socket, core and ID of each CPU, sorted.
fn cpu_places(cpuinfo: &str) -> Vec<(u32, u32, u32)> {
    let mut cpus: Vec<(u32, u32, u32)> = Vec::new();
    for line in cpuinfo.lines() {
        let Some((key, value)) = line.split_once(':') else { continue };
        let Ok(number) = value.trim().parse::<u32>() else { continue };
        match (key.trim(), cpus.last_mut()) {
            // A processor without a core ID is its own core.
            ("processor", _) => cpus.push((0, number, number)),
            ("physical id", Some(last)) => last.0 = number,
            ("core id", Some(last)) => last.1 = number,
            _ => {}
        }
    }
    cpus.sort_unstable();
    cpus
}

/// Returns the topology that the tasks of `node` are bound to, from `/proc/cpuinfo` and the CPUs of
/// each NUMA domain.
///
/// slurm.conf supplies the counts where the machine's do not apply: its cores differ from each
/// other, each of its CPUs is configured as a socket, or caches or NUMA domains count as sockets.
pub fn topology(conf: &Conf, node: &NodeConf, cpuinfo: &str, domains: Vec<BitSet>) -> Topology {
    let mut order = cpu_order(cpuinfo);
    if order.is_empty() {
        order = (0..u32::from(node.cpus.max(1))).collect();
    }
    let total = |counts: &[u16; 3]| counts.iter().map(|it| usize::from(*it)).product::<usize>();
    let configured = [node.sockets, node.cores_per_socket, node.threads_per_core];
    let regroups = conf.text("SlurmdParameters").to_ascii_lowercase().contains("_as_socket");
    let overrides = total(&configured) == order.len() && (regroups || configured[1..] == [1, 1]);
    let found =
        processors(cpuinfo).map(|it| [it.sockets, it.cores_per_socket, it.threads_per_core]);
    let counts = found.filter(|found| total(found) == order.len() && !overrides);
    let [sockets, cores_per_socket, threads_per_core] =
        counts.unwrap_or(configured).map(|count| u32::from(count.max(1)));
    let one_thread = u32::from(node.cpus) == node.cores();
    Topology { sockets, cores_per_socket, threads_per_core, one_thread, order, domains }
}

/// Returns the sysfs files that [`with_topology`] needs: none on x86, where `/proc/cpuinfo` names
/// sockets and cores itself.
pub fn topology_files(cpuinfo: &str) -> Vec<String> {
    match cpuinfo.lines().any(|line| line.starts_with("core id")) {
        true => Vec::new(),
        false => cpu_order(cpuinfo).into_iter().flat_map(files_of).collect(),
    }
}

/// The files with a CPU's socket and with the CPUs of its core. `core_id` is not unique on arm64.
fn files_of(cpu: u32) -> [String; 2] {
    ["physical_package_id", "thread_siblings_list"]
        .map(|name| format!("/sys/devices/system/cpu/cpu{cpu}/topology/{name}"))
}

/// Rewrites `/proc/cpuinfo` with the sockets and cores in `files`, the contents of
/// [`topology_files`] by path. Leaves it unchanged if one is missing.
pub fn with_topology(cpuinfo: String, files: &BTreeMap<String, String>) -> String {
    let entry = |cpu| {
        let [socket, siblings] = files_of(cpu).map(|path| files.get(&path));
        // Firmware that describes no sockets gives -1.
        let socket = socket?.trim().parse::<u32>().unwrap_or(0);
        let core = siblings?.trim().split([',', '-']).next()?.parse::<u32>().ok()?;
        Some(format!("processor: {cpu}\nphysical id: {socket}\ncore id: {core}\n"))
    };
    cpu_order(&cpuinfo).into_iter().map(entry).collect::<Option<String>>().unwrap_or(cpuinfo)
}

/// Returns the sysfs files that list the CPUs of each socket under `SlurmdParameters`; none unless
/// caches or NUMA domains count as sockets.
pub fn socket_files(parameters: &Parameters, cpuinfo: &str) -> Vec<String> {
    if parameters.has("l3cache_as_socket") {
        let file = |cpu| format!("/sys/devices/system/cpu/cpu{cpu}/cache/index3/shared_cpu_list");
        cpu_order(cpuinfo).into_iter().map(file).collect()
    } else if parameters.has("numa_node_as_socket") {
        (0..NUMA_NODES_MAX).map(|at| format!("/sys/devices/system/node/node{at}/cpulist")).collect()
    } else {
        Vec::new()
    }
}

/// Rewrites `/proc/cpuinfo` with a socket for each distinct CPU list, the contents of
/// [`socket_files`]. Leaves it unchanged unless they hold every CPU.
pub fn with_sockets(cpuinfo: String, lists: &[String]) -> String {
    let mut sockets: Vec<BitSet> = Vec::new();
    for cpus in lists.iter().map(|list| cpu_list(list.trim())) {
        if !sockets.contains(&cpus) {
            sockets.push(cpus);
        }
    }
    // Core IDs repeat in each package, and a socket may span packages.
    let entry = |(package, core, cpu): (u32, u32, u32)| {
        let socket = sockets.iter().position(|cpus| cpus.contains(cpu as usize))?;
        let core = package.saturating_mul(CPUS_MAX as u32).saturating_add(core);
        Some(format!("processor: {cpu}\nphysical id: {socket}\ncore id: {core}\n"))
    };
    cpu_places(&cpuinfo).into_iter().map(entry).collect::<Option<String>>().unwrap_or(cpuinfo)
}

/// Parses a Linux CPU list such as `0-3,8`, skipping invalid items.
pub fn cpu_list(text: &str) -> BitSet {
    BitSet::parse_known(text, CPUS_MAX)
}

/// Reads `/proc/meminfo`.
pub fn memory(meminfo: &str) -> MemoryState {
    let kib = |key: &str| {
        let line = meminfo.lines().find(|line| line.starts_with(key))?;
        line.split_whitespace().nth(1)?.parse::<u64>().ok()
    };
    MemoryState {
        total_mib: kib("MemTotal:").unwrap_or(0) / 1024,
        free_mib: kib("MemFree:").unwrap_or(0) / 1024,
    }
}

/// Reads the one-minute load from `/proc/loadavg`, in hundredths.
pub fn load_hundredths(loadavg: &str) -> Option<u32> {
    let load: f64 = loadavg.split_whitespace().next()?.parse().ok()?;
    (0.0..1e7).contains(&load).then(|| (load * 100.0).round() as u32)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn arm64_sockets_and_threads_come_from_sysfs() {
        let cpuinfo: String =
            (0..8).map(|cpu| format!("processor\t: {cpu}\nCPU part\t: 0x0af\n\n")).collect();
        let contents = (0..8).flat_map(|cpu| {
            [format!("{}\n", 36 + cpu % 4 / 2), format!("{},{}\n", cpu % 4, cpu % 4 + 4)]
        });
        let files = topology_files(&cpuinfo).into_iter().zip(contents).collect();
        assert_eq!(with_topology(cpuinfo.clone(), &BTreeMap::new()), cpuinfo);
        let cpuinfo = with_topology(cpuinfo, &files);
        let expected = Processors { cpus: 8, sockets: 2, cores_per_socket: 2, threads_per_core: 2 };
        assert_eq!(processors(&cpuinfo), Some(expected));
        assert_eq!(cpu_order(&cpuinfo), [0, 4, 1, 5, 2, 6, 3, 7]);
        assert!(topology_files(&cpuinfo).is_empty());
    }

    #[test]
    fn hyperthreads_are_distinguished_from_cores() {
        let mut text = String::new();
        for cpu in 0..8 {
            let (socket, core) = (cpu / 4, cpu % 2);
            text += &format!(
                "processor\t: {cpu}\nphysical id\t: {socket}\ncore id\t\t: {core}\nflags : x\n\n"
            );
        }
        let found = processors(&text).unwrap();
        let expected = Processors { cpus: 8, sockets: 2, cores_per_socket: 2, threads_per_core: 2 };
        assert_eq!(found, expected);
    }

    #[test]
    fn cpus_are_ordered_by_socket_and_core() {
        let text = |cpu, socket, core| {
            format!("processor\t: {cpu}\nphysical id\t: {socket}\ncore id\t\t: {core}\n\n")
        };
        let all = [(0, 0, 0), (1, 1, 0), (2, 0, 1), (3, 1, 1), (4, 0, 0), (5, 1, 0)];
        let text: String = all.map(|(cpu, socket, core)| text(cpu, socket, core)).concat();
        assert_eq!(cpu_order(&text), [0, 4, 2, 1, 5, 3]);
        assert_eq!(cpu_order("processor : 0\n\nprocessor : 1\n"), [0, 1]);
        assert_eq!(cpu_list("0-2,8\n").iter().collect::<Vec<_>>(), [0, 1, 2, 8]);
        assert!(cpu_list("none").is_empty());
    }

    #[test]
    fn missing_topology_means_single_threaded_cores_on_one_socket() {
        let found = processors("processor : 0\n\nprocessor : 1\n").unwrap();
        let expected = Processors { cpus: 2, sockets: 1, cores_per_socket: 2, threads_per_core: 1 };
        assert_eq!(found, expected);
        assert_eq!(processors(""), None);
    }

    #[test]
    fn memory_and_load_are_read_in_slurms_units() {
        let text = "MemTotal:       24619244 kB\nMemFree:        1048576 kB\n";
        assert_eq!(memory(text), MemoryState { total_mib: 24_042, free_mib: 1024 });
        assert_eq!(load_hundredths("0.43 0.20 0.10 1/200 300\n"), Some(43));
        assert_eq!(load_hundredths("nonsense"), None);
    }

    #[test]
    fn caches_or_numa_nodes_count_as_sockets() {
        // One package of 4 cores with 2 threads; the even cores share a cache, as do the odd ones.
        let cpu = |cpu: u32| format!("processor: {cpu}\nphysical id: 0\ncore id: {}\n", cpu % 4);
        let cpuinfo: String = (0..8).map(cpu).collect();
        let lists = ["0,2,4,6\n", "", "1,3,5,7\n", "0,2,4,6\n"].map(String::from);
        let regrouped = with_sockets(cpuinfo.clone(), &lists);
        let found = processors(&regrouped).unwrap();
        assert_eq!((found.sockets, found.cores_per_socket, found.threads_per_core), (2, 2, 2));
        assert_eq!(cpu_order(&regrouped), [0, 4, 2, 6, 1, 5, 3, 7]);
        assert_eq!(with_sockets(cpuinfo.clone(), &lists[..1]), cpuinfo);
        let files = |text: &str| socket_files(&Parameters(text.to_owned()), &cpuinfo).len();
        assert_eq!(["", "l3cache_as_socket", "numa_node_as_socket"].map(files), [0, 8, 64]);
    }
}
