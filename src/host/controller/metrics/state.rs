//! Gauges of the replicated state.

use flurm_model::{Cluster, Node, NodeBase, Outbox, Queue, Storage};

use crate::metrics::Page;

/// Whether a node is in some state.
type NodeTest = fn(&Node) -> bool;

/// A node counts for the first state that it is in.
const NODE_STATES: [(&str, NodeTest); 6] = [
    ("future", |node| node.base == NodeBase::Future),
    ("down", Node::is_down),
    ("drain", Node::is_barred),
    ("powered_down", Node::is_away),
    ("not_responding", |node| !node.is_responding() && !node.is_external()),
    ("up", |_| true),
];

pub(super) fn add_to(page: &mut Page, cluster: &Cluster) {
    page.gauge("flurm_cluster_version", "The cluster version", cluster.version().into());
    let help = "Pending job records; the pending tasks of an array share one";
    page.gauge("flurm_jobs_pending", help, cluster.pending_count() as u64);
    let help = "Jobs and array tasks that count toward MaxJobCount";
    page.gauge("flurm_job_records", help, cluster.jobs_with_tasks());
    page.gauge("flurm_job_records_limit", "MaxJobCount", cluster.settings().job_count_max.into());
    let mut nodes = NODE_STATES.map(|(name, _)| (name, 0));
    for node in cluster.nodes() {
        if let Some(at) = NODE_STATES.iter().position(|(_, is_in)| is_in(node)) {
            nodes[at].1 += 1;
        }
    }
    page.gauges("flurm_nodes", "Nodes by availability", "state", nodes);
    add_outboxes(page, cluster);
}

fn add_outboxes(page: &mut Page, cluster: &Cluster) {
    let recording = &cluster.settings().recording;
    let queues = [
        ("storage", Queue::Accounting, recording.storage != Storage::None),
        ("jobcomp", Queue::Completions, recording.completions),
    ];
    let series = |value: fn(&Outbox) -> u64| -> Vec<(&'static str, u64)> {
        let used = queues.iter().filter(|(.., is_used)| *is_used);
        used.map(|(name, queue, _)| (*name, value(cluster.outbox(*queue)))).collect()
    };
    let (help, backlog) = ("Records that are not stored yet", series(|it| it.backlog() as u64));
    page.gauges("flurm_accounting_backlog_records", help, "queue", backlog);
    let limit = series(|_| 0).into_iter().map(|(name, _)| (name, recording.backlog_max.into()));
    page.gauges("flurm_accounting_backlog_limit_records", "MaxDBDMsgs", "queue", limit);
    let help = "Records that have left the backlog";
    page.counters("flurm_accounting_stored_records", help, "queue", series(Outbox::trimmed));
    let help = "Records that were lost because the backlog was full";
    page.counters("flurm_accounting_discarded_records", help, "queue", series(Outbox::discarded));
}
