//! The node daemons of a site without I/O, which call the node core as `flurmd` does.

use std::collections::BTreeMap;
use std::net::Ipv4Addr;

use flurm_base::BitSet;
use flurm_conf::{Conf, GresConf, NodeConf};
use flurm_ctld::UnsignedLaunch;
use flurm_node::access::Caller;
use flurm_node::batch::{Facts, NodeAddress};
use flurm_node::binding::Topology;
use flurm_node::launch::{self, CgroupRules, LaunchError, LocalNode, NodeGres, StepRequest};
use flurm_node::step::StepFacts;
use flurm_wire::UnixTime;
use flurm_wire::records::{CredentialBody, LaunchTasks, NodeRegistration};

use super::fields::ranges;
use crate::corpus::{NOW, RELEASE, Site};

pub(crate) struct Nodes {
    pub(crate) conf: Conf,
    cgroup: CgroupRules,
    nodes: Vec<Node>,
}

struct Node {
    conf: NodeConf,
    topology: Topology,
    gres: NodeGres,
    address: NodeAddress,
}

/// A batch script or task as the step daemon would start it.
pub(crate) struct Spawned {
    pub(crate) environment: Vec<String>,
    pub(crate) cpus: String,
}

impl Spawned {
    fn new(local: &LocalNode<'_>, mut environment: Vec<String>, cpus: Option<&BitSet>) -> Self {
        // The runtime adds this after the fork.
        environment.push("SLURM_TASK_PID=1".into());
        let unbound = BitSet::full(local.topology.order.len());
        let cpus = cpus.filter(|cpus| !cpus.is_empty()).unwrap_or(&unbound);
        Self { environment, cpus: ranges(cpus.iter()) }
    }
}

/// The hardware that `ci/differential` simulates for a node: one NUMA domain per socket.
fn topology(conf: &Conf, node: &NodeConf, cpu_ids: &[u32]) -> Topology {
    let sockets = cpu_ids.chunks(cpu_ids.len() / usize::from(node.sockets));
    let mut cpuinfo = BTreeMap::new();
    for (socket, cpus) in sockets.clone().enumerate() {
        for (index, cpu) in cpus.iter().enumerate() {
            let core = index / usize::from(node.threads_per_core);
            let text = format!("processor: {cpu}\nphysical id: {socket}\ncore id: {core}\n\n");
            cpuinfo.insert(cpu, text);
        }
    }
    let domains = sockets.map(|cpus| cpus.iter().map(|cpu| *cpu as usize).collect()).collect();
    flurm_node::machine::topology(conf, node, &cpuinfo.into_values().collect::<String>(), domains)
}

impl Nodes {
    pub(crate) fn of(site: &Site) -> Result<Self, String> {
        let conf = flurm_conf::parse(&|_| Ok(site.slurm_conf.clone()), "slurm.conf");
        let conf = conf.map_err(|errors| format!("{errors:?}"))?;
        let gres = GresConf::parse(&|_| Ok(site.gres_conf.clone()), "gres.conf");
        let gres = gres.map_err(|errors| format!("{errors:?}"))?;
        let mut nodes = Vec::new();
        for (node, cpu_ids) in conf.nodes.iter().zip(&site.cpu_ids) {
            let lines = gres.of_node(&node.name).cloned().collect();
            let (names, pattern) = flurm_ctld::address_of(&Default::default(), &node.name);
            nodes.push(Node {
                conf: node.clone(),
                topology: topology(&conf, node, cpu_ids),
                gres: NodeGres::new(lines, node).map_err(|error| error.to_string())?,
                address: NodeAddress { names, pattern },
            });
        }
        Ok(Self { conf, cgroup: CgroupRules::default(), nodes })
    }

    pub(crate) fn registrations(&self) -> impl Iterator<Item = NodeRegistration> {
        self.nodes.iter().map(|Node { conf, gres, .. }| NodeRegistration {
            timestamp: UnixTime(NOW.secs()),
            up_time: 3_600,
            node_name: Some(conf.name.clone()),
            cpus: conf.sockets * conf.cores_per_socket * conf.threads_per_core,
            boards: 1,
            sockets: conf.sockets,
            cores: conf.cores_per_socket,
            threads: conf.threads_per_core,
            real_memory: conf.real_memory_mib,
            version: Some(env!("CARGO_PKG_VERSION").into()),
            gres_info: gres.registration(),
            ..NodeRegistration::default()
        })
    }

    fn local(&self, name: &str) -> LocalNode<'_> {
        let node = self.nodes.iter().find(|node| node.conf.name == name);
        let Node { conf: node, topology, gres, address } = node.expect("a configured node");
        let Self { conf, cgroup, .. } = self;
        LocalNode { conf, node, hostname: &node.name, topology, gres, cgroup, address }
    }

    pub(crate) fn script(&self, node: &str, of: &UnsignedLaunch) -> Result<Spawned, LaunchError> {
        let (local, cluster_name) = (self.local(node), &self.conf.cluster_name);
        let order = launch::batch_order(&local, &of.launch, &of.credential)?;
        let facts = Facts { hostname: node, cluster_name, slurm_conf: "/", script_path: "/" };
        Ok(Spawned::new(&local, order.start(&facts).environment, Some(&order.cpus)))
    }

    /// Returns the tasks of a step on one node, by local ID.
    pub(crate) fn tasks(
        &self,
        node: &str,
        launch: &LaunchTasks,
        credential: &CredentialBody,
    ) -> Result<Vec<Spawned>, LaunchError> {
        let (local, srun) = (self.local(node), Ipv4Addr::LOCALHOST.into());
        let caller = Caller { uid: credential.id.uid, is_slurm_user: false };
        let request = StepRequest { launch, credential, release: RELEASE, caller, srun };
        let order = launch::step_order(&local, request, NOW)?;
        let facts = StepFacts { cluster_name: &self.conf.cluster_name, slurm_conf: "/" };
        let task = |id| Spawned::new(&local, order.environment_of(&facts, id), order.cpus.get(id));
        Ok((0..order.tasks.len()).map(task).collect())
    }
}
