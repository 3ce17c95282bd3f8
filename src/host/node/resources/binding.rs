//! Reads the CPU topology that tasks are bound to.

use std::path::PathBuf;

use flurm_base::BitSet;
use flurm_conf::NodeConf;
use flurm_node::binding::Topology;
use flurm_node::machine;
use flurm_rt::{Env, Fs};

/// Maximum size of a CPU list in bytes.
const TEXT_MAX: usize = 64 << 10;
/// Maximum number of NUMA domains.
const DOMAINS_MAX: usize = 64;
/// Combines the core counts in slurm.conf with the machine's CPU IDs and NUMA domains.
pub(crate) async fn load<E: Env>(env: &E, node: &NodeConf) -> Topology {
    let mut order = machine::cpu_order(&super::detect::cpuinfo(env).await);
    if order.is_empty() {
        order = (0..u32::from(node.cpus.max(1))).collect();
    }
    let mut domains = Vec::new();
    while domains.len() < DOMAINS_MAX {
        let path = format!("/sys/devices/system/node/node{}/cpulist", domains.len());
        let Ok(text) = env.fs().read(&PathBuf::from(path), TEXT_MAX).await else { break };
        domains.push(machine::cpu_list(String::from_utf8_lossy(&text).trim()));
    }
    domains.retain(|cpus: &BitSet| !cpus.is_empty());
    Topology {
        sockets: u32::from(node.sockets.max(1)),
        cores_per_socket: u32::from(node.cores_per_socket.max(1)),
        threads_per_core: u32::from(node.threads_per_core.max(1)),
        one_thread: u32::from(node.cpus) == node.cores(),
        order,
        domains,
    }
}
