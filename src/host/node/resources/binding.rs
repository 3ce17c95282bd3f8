//! Reads the CPU topology that tasks are bound to.

use std::path::PathBuf;

use flurm_base::BitSet;
use flurm_conf::{Conf, NodeConf};
use flurm_node::binding::Topology;
use flurm_node::machine;
use flurm_rt::{Env, Fs};

/// Maximum size of a CPU list in bytes.
const TEXT_MAX: usize = 64 << 10;
/// Maximum number of NUMA domains.
const DOMAINS_MAX: usize = 64;

/// Reads the machine's CPUs and NUMA domains.
pub(crate) async fn load<E: Env>(env: &E, conf: &Conf, node: &NodeConf) -> Topology {
    let mut domains = Vec::new();
    while domains.len() < DOMAINS_MAX {
        let path = format!("/sys/devices/system/node/node{}/cpulist", domains.len());
        let Ok(text) = env.fs().read(&PathBuf::from(path), TEXT_MAX).await else { break };
        domains.push(machine::cpu_list(String::from_utf8_lossy(&text).trim()));
    }
    domains.retain(|cpus: &BitSet| !cpus.is_empty());
    machine::topology(conf, node, &super::detect::cpuinfo(env, conf).await, domains)
}
