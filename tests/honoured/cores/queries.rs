//! The commands of a case that observe the cluster.

use flurm_base::Span;
use flurm_ctld::accounting::{self, Ids, Target};
use flurm_model::{Job, NodeFlags, Queue};
use flurm_node::batch::Facts;
use flurm_wire::Message;

use super::commands::shown;
use super::leader::Leader;
use super::site::uid;

const NODE_FLAGS: [(u32, &str); 6] = [
    (NodeFlags::DRAIN, "DRAIN"),
    (NodeFlags::FAIL, "FAIL"),
    (NodeFlags::INVALID_REG, "INVALID_REG"),
    (NodeFlags::POWERING_DOWN, "POWERING_DOWN"),
    (NodeFlags::POWERED_DOWN, "POWERED_DOWN"),
    (NodeFlags::POWERING_UP, "POWERING_UP"),
];

impl Leader {
    pub(super) fn query(&mut self, user: &str, words: &[&str]) -> String {
        let request = match words {
            ["squeue"] => Message::RequestJobInfo(Default::default()),
            ["sinfo"] => Message::RequestPartitionInfo(Default::default()),
            ["sinfo", "-N"] => Message::RequestNodeInfo(Default::default()),
            ["sinfo", "-T"] => Message::RequestReservationInfo(Default::default()),
            ["sprio"] => Message::RequestPriorityFactors(Default::default()),
            ["sshare"] => Message::RequestShareInfo(Default::default()),
            ["orders"] => return std::mem::take(&mut self.orders),
            ["rpc"] => return self.rate_limit(uid(user)),
            _ => return self.state(words),
        };
        shown(&self.request(user, &request).0)
    }

    fn state(&self, words: &[&str]) -> String {
        let cluster = &self.cluster;
        match words {
            ["queue"] => {
                let jobs = cluster.jobs().map(|job| format!("{}={:?}", job.id.0, job.base));
                jobs.collect::<Vec<_>>().join(" ")
            }
            ["job", id] => {
                let job = self.job(id);
                format!("{:?} reason={:?} {:?}", job.base, job.reason, self.view().job(job))
            }
            ["nodes"] => {
                let nodes = cluster.nodes().map(|node| {
                    let flags = NODE_FLAGS.iter().filter(|(flag, _)| node.flags.has(*flag));
                    let flags: String = flags.flat_map(|(_, name)| ["+", *name]).collect();
                    format!("{}={:?}{flags}", node.conf.name, node.base)
                });
                nodes.collect::<Vec<_>>().join(" ")
            }
            ["launch", id] => self.launch(self.job(id)),
            ["records"] => self.records(),
            ["backlog"] => cluster.outbox(Queue::Accounting).backlog().to_string(),
            ["deferred"] => cluster.has_deferred_dependencies().to_string(),
            ["health-check"] => {
                let states = self.site.conf.number("HealthCheckNodeState").unwrap_or(0);
                let nodes = self.view().host_list(&flurm_ctld::nodes_to_check(cluster, states));
                let at_start = flurm_ctld::checks_at_start(states, false);
                format!(
                    "nodes={nodes} in_turn={} at_start={at_start}",
                    flurm_ctld::is_cycled(states)
                )
            }
            _ => panic!("unknown command {words:?}"),
        }
    }

    /// Returns the CPUs, the cgroup limits and the environment of a batch script.
    fn launch(&self, job: &Job) -> String {
        let of = self.view().launch(job, 1).expect("a running batch job");
        let hostname = job.allocation.as_ref().expect("its nodes").batch_host().as_str();
        let order = self.site.on_node(hostname, |node| {
            flurm_node::launch::batch_order(node, &of.launch, &of.credential).expect("an order")
        });
        let facts = Facts { hostname, cluster_name: "c", slurm_conf: "/", script_path: "/" };
        let (limits, environment) = (&order.holds.part, order.start(&facts).environment.join(" "));
        format!(
            "affinity={} cpuset={} oom_kills_step={} {limits:?} {environment}",
            order.cpus, limits.cpus, order.ends_together
        )
    }

    /// Returns the messages for the accounting storage.
    fn records(&self) -> String {
        let flags = self.cluster.settings().recording.flags;
        let target = Target {
            cluster: "c",
            ids: &Ids::default(),
            flags,
            has_usage: true,
            takes_indexes: true,
        };
        let records = self.cluster.outbox(Queue::Accounting).after(0);
        let messages = records.flat_map(|(_, record)| accounting::messages(record, &target));
        format!("{:?}", messages.collect::<Vec<_>>())
    }

    fn rate_limit(&mut self, uid: u32) -> String {
        let now = Span::secs(self.now.secs().unsigned_abs());
        let Some(limiter) = &mut self.limiter else { return "Allowed".to_owned() };
        let verdict = limiter.take(uid, now);
        format!("{verdict:?} may_log={}", limiter.should_log(uid, now))
    }
}
