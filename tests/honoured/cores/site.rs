//! The configuration of a case, as the controller and the node daemons would load it.

use flurm_conf::{CgroupConf, Conf, FlurmConf, GresConf, NodeConf, Topologies, associations};
use flurm_model::Config;
use flurm_node::batch::NodeAddress;
use flurm_node::launch::{CgroupRules, LocalNode, NodeGres};

use crate::case::Case;

const USERS: [(&str, u32); 3] = [("root", 0), ("alice", 1_000), ("bob", 1_001)];

pub(super) fn uid(name: &str) -> u32 {
    USERS.iter().find(|(known, _)| *known == name).expect("a known user").1
}

pub(super) struct Site {
    pub(super) details: flurm_model::SettingDetails,
    pub(super) conf: Conf,
    pub(super) config: Config,
    gres: GresConf,
    cgroup: CgroupConf,
}

/// A case that defines no node gets four with four cores. `main` is the default partition.
fn slurm_conf(case: &Case) -> String {
    let (own, node, main) = (case.file("slurm.conf"), case.line("node"), case.line("main"));
    let nodes = match own.contains("NodeName=") {
        true => String::new(),
        false => format!("NodeName=n[1-4] Sockets=2 CoresPerSocket=2 RealMemory=4000 {node}"),
    };
    format!(
        "ClusterName=c\nSlurmctldHost=c\nDefMemPerCPU=100\nNodeName=DEFAULT RealMemory=4000\n\
         {nodes}\nPartitionName=main Nodes=ALL Default=YES {main}\n{own}"
    )
}

impl Site {
    pub(super) fn of(case: &Case) -> Self {
        let load = |name: &str| Ok(case.file(name).to_owned());
        let conf = flurm_conf::parse(&|_| Ok(slurm_conf(case)), "slurm.conf").expect("slurm.conf");
        let flurm = FlurmConf::parse(&load, "flurm.conf", &conf).expect("flurm.conf");
        let mut config = flurm_ctld::cluster_config(&conf, 0);
        let topologies = match case.file("topology.yaml") {
            "" if flurm_ctld::has_switches(&conf) => {
                Topologies::parse_conf(&load, "topology.conf", &conf)
            }
            "" => Topologies::without_file(&conf),
            _ => Topologies::parse_yaml(&load, "topology.yaml", &conf),
        };
        let topologies = topologies.expect("topologies");
        flurm_ctld::topology_names::configure(&mut config, &conf, &topologies);
        let mut details = flurm_ctld::setting_details(&conf, &topologies);
        let resources = flurm_conf::ResourcesConf::parse(&load, "resources.yaml", &conf);
        details.resources = resources.expect("resources.yaml").resources;
        let settings = &mut config.settings;
        flurm_ctld::add_flurm_settings(settings, &flurm);
        settings.recording = flurm_ctld::accounting::recording(&conf, &flurm);
        if !case.file("associations.conf").is_empty() {
            let parsed = associations::parse(&load, "associations.conf").expect("associations");
            settings.licenses.extend(parsed.associations.resources.iter().cloned());
            settings.accounting.associations = parsed.associations;
            settings.accounting.uids = USERS.iter().map(|it| (it.0.to_owned(), it.1)).collect();
        }
        let gres = GresConf::parse(&load, "gres.conf").expect("gres.conf");
        let cgroup = CgroupConf::parse(&load, "cgroup.conf").expect("cgroup.conf");
        Self { details, conf, config, gres, cgroup }
    }

    pub(super) fn node(&self, name: &str) -> (&NodeConf, NodeGres) {
        let node = self.conf.nodes.iter().find(|node| node.name == name).expect("a known node");
        (node, NodeGres::new(self.gres.of_node(name).cloned().collect(), node).expect("its GRES"))
    }

    /// Calls `work` on a machine with the configured CPUs, in order, and two NUMA domains a socket.
    pub(super) fn on_node<T>(&self, name: &str, work: impl FnOnce(&LocalNode<'_>) -> T) -> T {
        let (node, gres) = self.node(name);
        let per_core = usize::from(node.threads_per_core);
        let per_socket = per_core * usize::from(node.cores_per_socket);
        let cpus: Vec<usize> = (0..per_socket * usize::from(node.sockets)).collect();
        let entry = |cpu: &usize| {
            let (socket, core) = (cpu / per_socket, cpu % per_socket / per_core);
            format!("processor: {cpu}\nphysical id: {socket}\ncore id: {core}\n\n")
        };
        let cpuinfo: String = cpus.iter().map(entry).collect();
        let domains = cpus.chunks(per_socket.div_ceil(2)).map(|it| it.iter().copied().collect());
        let (names, pattern) = flurm_ctld::address_of(&self.config.settings.topology, name);
        work(&LocalNode {
            conf: &self.conf,
            node,
            hostname: name,
            topology: &flurm_node::machine::topology(&self.conf, node, &cpuinfo, domains.collect()),
            gres: &gres,
            cgroup: &CgroupRules::new(self.cgroup.clone(), &gres),
            address: &NodeAddress { names, pattern },
        })
    }
}
