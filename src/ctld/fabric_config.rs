//! Reads the [`FabricRules`] from slurm.conf.

use std::collections::BTreeMap;

use flurm_base::hostlist;
use flurm_conf::{Conf, Parameters};
use flurm_model::{FabricRules, PartitionTopology};

/// The default of `imex_channel_count` (slurm.conf(5)).
const IMEX_CHANNELS: u64 = 2048;
/// The bit of `SelectTypeParameters` (slurm.h).
const CR_NO_DIST_TOPO_BLOCK: u16 = 1 << 11;

/// Reads all but the topologies, which have their own file.
pub(crate) fn rules(conf: &Conf) -> FabricRules {
    let partitions = conf.partitions.iter().filter(|it| it.topology.is_some() || it.exclusive_topo);
    let partitions = partitions.map(|it| PartitionTopology {
        partition: it.name.clone(),
        name: it.topology.clone(),
        is_exclusive: it.exclusive_topo,
    });
    let mut restricted = BTreeMap::<u16, Vec<&str>>::new();
    for node in conf.nodes.iter().filter(|node| node.restricted_cores_per_gpu > 0) {
        restricted.entry(node.restricted_cores_per_gpu).or_default().push(&node.name);
    }
    let restricted =
        restricted.into_iter().map(|(count, nodes)| (count, hostlist::compress(nodes)));
    FabricRules {
        topologies: Vec::new(),
        partitions: partitions.collect(),
        ranks_ignore_topology: conf.select_type_parameters & CR_NO_DIST_TOPO_BLOCK != 0,
        restricted_cores: restricted.collect(),
        imex_channels: conf.text("SwitchType").ends_with("nvidia_imex").then(|| {
            let options = Parameters(conf.text("SwitchParameters").to_owned());
            let count = options.number("imex_channel_count").unwrap_or(IMEX_CHANNELS);
            count.try_into().unwrap_or(u32::MAX)
        }),
    }
}
