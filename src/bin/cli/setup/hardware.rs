//! The size of generated node definitions.

use flurm_node::machine;

/// The share of this machine's memory that jobs get by default. The rest is for the system, and
/// allows for the differences between kernels that would otherwise drain a node.
const MEMORY_PERCENT: u64 = 90;

/// The options that size a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::Args)]
pub(super) struct NodeSize {
    /// CPUs of each node (default: as on this machine).
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..65_534))]
    pub(super) cpus: Option<u16>,
    /// Memory of each node in MiB (default: 90% of this machine's).
    #[arg(long, value_name = "MIB", value_parser = clap::value_parser!(u32).range(1..))]
    pub(super) memory: Option<u32>,
}

/// A node's resources, as slurm.conf spells them.
pub(super) struct Hardware {
    /// The parameters of the `NodeName` line.
    pub(super) parameters: String,
    /// `DefMemPerCPU`. Without it, every job would get all the memory of a node.
    pub(super) memory_per_cpu: u64,
}

impl NodeSize {
    /// Takes what was not given from this machine.
    pub(super) fn resolve(self) -> Hardware {
        let read = |path: &str| std::fs::read_to_string(path).unwrap_or_default();
        let cpuinfo = read("/proc/cpuinfo");
        let files = machine::topology_files(&cpuinfo).into_iter().map(|it| (it.clone(), read(&it)));
        let found = machine::processors(&machine::with_topology(cpuinfo, &files.collect()));
        let (cpus, layout) = match (self.cpus, found) {
            (None, Some(found)) => (
                found.cpus,
                format!(
                    " Sockets={} CoresPerSocket={} ThreadsPerCore={}",
                    found.sockets, found.cores_per_socket, found.threads_per_core
                ),
            ),
            (given, _) => (given.unwrap_or(1), String::new()),
        };
        let detected = || machine::memory(&read("/proc/meminfo")).total_mib * MEMORY_PERCENT / 100;
        let memory = self.memory.map_or_else(detected, u64::from).max(1);
        Hardware {
            parameters: format!("CPUs={cpus}{layout} RealMemory={memory}"),
            memory_per_cpu: (memory / u64::from(cpus.max(1))).max(1),
        }
    }
}
