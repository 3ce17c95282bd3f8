//! Selects nodes for `HealthCheckProgram` by `HealthCheckNodeState` (`run_health_check` in
//! `ping_nodes.c`).

use flurm_model::{Cluster, Node, NodeBase, NodeFlags, NodeName};

/// Nodes in any state.
const ANY: u64 = 0xff;
/// Nodes without jobs.
const IDLE: u64 = 1;
/// Nodes without a free CPU.
const ALLOC: u64 = 2;
/// Partly allocated nodes.
const MIXED: u64 = 4;
/// Idle nodes that are not drained.
const NONDRAINED_IDLE: u64 = 8;
/// Spread the checks over the interval.
const CYCLE: u64 = 1 << 8;
/// Check only when the daemon starts.
const START_ONLY: u64 = 1 << 9;
/// Check only when the daemon starts after a reboot.
const REBOOT_ONLY: u64 = 1 << 10;

/// Returns whether `CYCLE` is set.
pub fn takes_turns(states: u64) -> bool {
    states & CYCLE != 0
}

/// Returns whether a starting node daemon runs the health check.
pub fn checks_at_start(states: u64, rebooted: bool) -> bool {
    states & REBOOT_ONLY == 0 || rebooted
}

/// Nodes to check now, for `HealthCheckNodeState` as bits.
pub fn nodes_to_check(cluster: &Cluster, states: u64) -> Vec<NodeName> {
    if states & (START_ONLY | REBOOT_ONLY) != 0 {
        return Vec::new();
    }
    let wanted = |node: &&Node| {
        let used = cluster.node_use(&node.conf.name);
        let idle = used.jobs == 0;
        let full = used.cpus_of(&node.conf) >= node.conf.usable_cpus();
        let drained = node.flags.has(NodeFlags::DRAIN);
        let kinds = [
            (IDLE, idle && node.base == NodeBase::Up),
            (NONDRAINED_IDLE, idle && node.base == NodeBase::Up && !drained),
            (ALLOC, !idle && full),
            (MIXED, !idle && !full),
        ];
        let any = states & ANY == ANY;
        any || kinds.iter().any(|(state, holds)| states & state != 0 && *holds)
    };
    let there =
        |node: &&Node| node.base != NodeBase::Future && node.is_responding() && !node.is_away();
    cluster.nodes().filter(there).filter(wanted).map(|node| node.conf.name.clone()).collect()
}
