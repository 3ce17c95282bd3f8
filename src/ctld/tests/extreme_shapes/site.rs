//! Draws a cluster of unequal nodes whose jobs share no resources.

use std::collections::BTreeMap;

use flurm_base::Rng;
use flurm_model::{NodeFacts, NodeName};

use super::pick;

pub(crate) const SHARDS_PER_GPU: u64 = 4;

const UNITS: [&str; 4] = ["CR_CPU", "CR_Core", "CR_Core", "CR_Socket"];
const SELECT_OPTIONS: [&str; 4] =
    [",CR_ONE_TASK_PER_CORE", ",CR_CORE_DEFAULT_DIST_BLOCK", ",CR_LLN", ",CR_Pack_Nodes"];
const PARTITION_OPTIONS: [&str; 4] =
    [" MaxMemPerCPU=500", " DefCpuPerGPU=2", " DefMemPerGPU=300", " MaxCPUsPerNode=5"];

pub(crate) struct Site {
    pub(crate) slurm_conf: String,
    pub(crate) counts_memory: bool,
    pub(crate) nodes: BTreeMap<NodeName, Hardware>,
}

pub(crate) struct Hardware {
    pub(crate) cores: usize,
    pub(crate) gpus: u32,
    pub(crate) facts: NodeFacts,
}

pub(crate) fn draw(rng: &mut Rng) -> Site {
    let (unit, counts_memory) = (pick(rng, &UNITS), rng.chance(0.7));
    let memory = if counts_memory { "_Memory" } else { "" };
    // `CR_CPU` excludes the first option.
    let select = &SELECT_OPTIONS[usize::from(unit == "CR_CPU")..];
    let [select, partition] = [select, &PARTITION_OPTIONS]
        .map(|options| options.iter().copied().filter(|_| rng.chance(0.15)).collect::<String>());
    let mut slurm_conf = format!(
        "ClusterName=c\nSlurmctldHost=c\nGresTypes=gpu,shard\nDefMemPerCPU=100\n\
         SelectType=select/cons_tres\nSelectTypeParameters={unit}{memory}{select}\n"
    );
    let mut nodes = BTreeMap::new();
    for number in 1..=rng.range(2..=5) {
        let (line, hardware) = node(rng);
        slurm_conf += &format!("NodeName=n{number} {line}\n");
        nodes.insert(format!("n{number}").into(), hardware);
    }
    slurm_conf += &format!("PartitionName=main Nodes=ALL Default=YES{partition}\n");
    Site { slurm_conf, counts_memory, nodes }
}

pub(crate) fn with_two_gpus_on_two_nodes() -> Site {
    let slurm_conf = "ClusterName=c\nSlurmctldHost=c\nGresTypes=gpu\nDefMemPerCPU=100\n\
        NodeName=n[1-2] CoresPerSocket=4 RealMemory=1000 Gres=gpu:2\n\
        PartitionName=main Nodes=ALL Default=YES\n";
    let facts = NodeFacts {
        cpus: 4,
        boards: 1,
        sockets: 1,
        cores_per_socket: 4,
        threads_per_core: 1,
        real_memory_mb: 1_000,
        gres: Some("gpu:1(IDX),gpu:1(IDX)".into()),
        ..NodeFacts::default()
    };
    let node = |name: &str| (name.into(), Hardware { cores: 4, gpus: 2, facts: facts.clone() });
    Site {
        slurm_conf: slurm_conf.into(),
        counts_memory: true,
        nodes: ["n1", "n2"].map(node).into(),
    }
}

fn node(rng: &mut Rng) -> (String, Hardware) {
    let (sockets, cores): (u16, u16) = (pick(rng, &[1, 2, 2, 4]), pick(rng, &[1, 3, 4, 8]));
    let (threads, memory) = (pick(rng, &[1, 2, 2, 4]), pick(rng, &[1_000, 16_000, 16_000]));
    let cpus = sockets * cores * if rng.chance(0.15) { 1 } else { threads };
    let mut line = format!(
        "CPUs={cpus} Sockets={sockets} CoresPerSocket={cores} ThreadsPerCore={threads} \
         RealMemory={memory} Weight={}",
        pick(rng, &[1, 1, 2])
    );
    let (gpus, kind): (u16, _) = (pick(rng, &[0, 1, 4, 8]), pick(rng, &["big", "small"]));
    let has_affinity = rng.chance(0.5);
    let gpu = |number: u16| {
        let first = number * sockets / gpus * cores;
        match has_affinity {
            true => format!("gpu:{kind}:1(IDX;C={first}-{})", first + cores - 1),
            false => format!("gpu:{kind}:1(IDX)"),
        }
    };
    let shards = (0..gpus).map(|_| format!("shard:{SHARDS_PER_GPU}(IDX)"));
    let devices: Vec<String> = (0..gpus).map(gpu).chain(shards).collect();
    if gpus > 0 {
        line += &format!(" Gres=gpu:{kind}:{gpus},shard:{}", u64::from(gpus) * SHARDS_PER_GPU);
    }
    let facts = NodeFacts {
        cpus: (sockets * cores * threads).into(),
        boards: 1,
        sockets,
        cores_per_socket: cores,
        threads_per_core: threads,
        real_memory_mb: memory,
        gres: (gpus > 0).then(|| devices.join(",")),
        ..NodeFacts::default()
    };
    (line, Hardware { cores: (sockets * cores).into(), gpus: gpus.into(), facts })
}
