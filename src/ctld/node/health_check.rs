//! Which nodes run `HealthCheckProgram`, by their state (`run_health_check` in `ping_nodes.c`).

use flurm_model::{Cluster, Node, NodeBase, NodeFlags, NodeName};

/// Every node, whatever it does.
const ANY: u64 = 0xff;
/// Nodes with nothing to do.
const IDLE: u64 = 1;
/// Nodes without a free CPU.
const ALLOC: u64 = 2;
/// Nodes with some.
const MIXED: u64 = 4;
/// Idle nodes that take new jobs.
const NONDRAINED_IDLE: u64 = 8;
/// One after the other, over the whole interval.
const CYCLE: u64 = 1 << 8;
/// When the daemon starts, and not by and by.
const START_ONLY: u64 = 1 << 9;
/// The same, only after a reboot.
const REBOOT_ONLY: u64 = 1 << 10;

/// Whether the nodes take turns.
pub fn takes_turns(states: u64) -> bool {
    states & CYCLE != 0
}

/// Whether a node daemon that starts checks its node: always, or only where its machine has just booted.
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
