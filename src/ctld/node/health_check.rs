//! Selects nodes for `HealthCheckProgram` by `HealthCheckNodeState` (`run_health_check` in
//! `ping_nodes.c`).

use flurm_base::slurm::health_check;
use flurm_model::{Cluster, Node, NodeBase, NodeFlags, NodeName};

/// Returns whether `CYCLE` is set.
pub fn is_cycled(states: u64) -> bool {
    states & health_check::CYCLE != 0
}

/// Returns whether a starting node daemon runs the health check.
pub fn checks_at_start(states: u64, rebooted: bool) -> bool {
    states & health_check::REBOOT_ONLY == 0 || rebooted
}

/// Nodes to check now, for `HealthCheckNodeState` as bits.
pub fn nodes_to_check(cluster: &Cluster, states: u64) -> Vec<NodeName> {
    if states & (health_check::START_ONLY | health_check::REBOOT_ONLY) != 0 {
        return Vec::new();
    }
    let wanted = |node: &&Node| {
        let used = cluster.node_use(&node.conf.name);
        let idle = used.jobs == 0;
        let full = used.cpus_of(&node.conf) >= node.conf.usable_cpus();
        let drained = node.flags.has(NodeFlags::DRAIN);
        let kinds = [
            (health_check::IDLE, idle && node.base == NodeBase::Up),
            (health_check::NONDRAINED_IDLE, idle && node.base == NodeBase::Up && !drained),
            (health_check::ALLOC, !idle && full),
            (health_check::MIXED, !idle && !full),
        ];
        let any = states & health_check::ANY == health_check::ANY;
        any || kinds.iter().any(|(state, holds)| states & state != 0 && *holds)
    };
    let there =
        |node: &&Node| node.base != NodeBase::Future && node.is_responding() && !node.is_away();
    cluster.nodes().filter(there).filter(wanted).map(|node| node.conf.name.clone()).collect()
}
