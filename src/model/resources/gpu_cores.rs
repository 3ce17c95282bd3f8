//! `RestrictedCoresPerGPU`: cores that only the jobs with their GPU may use (slurm.conf(5)).

use flurm_base::BitSet;

use crate::{
    CLUSTER_VERSION_FABRIC, Cluster, GresDevice, GresPart, Node, NodeConf, NodeFacts, NodeRoom,
};

/// A GPU, and its restricted cores.
type Restricted<'p> = (&'p GresPart, &'p GresDevice, BitSet);

/// Gives each GPU the first `count` of the `usable` cores beside it that no other has.
fn restrict<'p>(parts: &'p [GresPart], usable: &BitSet, count: u16) -> Vec<Restricted<'p>> {
    let gpus = parts.iter().filter(|part| part.name == "gpu");
    let mut open = usable.clone();
    let mut own = |device: &GresDevice| {
        let near = open.iter().filter(|core| device.near.is_empty() || device.near.contains(*core));
        let cores: BitSet = near.take(count.into()).collect();
        open.subtract(&cores);
        cores
    };
    let devices = gpus.flat_map(|part| part.devices.iter().map(move |device| (part, device)));
    devices.map(|(part, device)| (part, device, own(device))).collect()
}

impl NodeRoom {
    /// The free cores that a job with `gpus` GPUs on this node may not use: the restricted ones,
    /// except those of as many free GPUs. A job with shares of GPUs passes `u64::MAX`.
    pub fn cores_of_other_gpus(&self, gpus: u64) -> BitSet {
        let (mut closed, mut left) = (BitSet::new(), gpus);
        if self.cores_per_gpu == 0 || gpus == u64::MAX {
            return closed;
        }
        for (part, device, cores) in restrict(&self.parts, &self.usable, self.cores_per_gpu) {
            match left > 0 && self.free_of(part, device) > 0 {
                true => left -= 1,
                false => closed.union_with(&cores),
            }
        }
        closed.intersect_with(&self.free);
        closed
    }
}

impl Cluster {
    /// A node's `RestrictedCoresPerGPU`, and those cores.
    pub fn restricted_cores(&self, node: &Node) -> (u16, BitSet) {
        let Some(count) = self.index.cores_per_gpu.get(&node.conf.name) else {
            return (0, BitSet::new());
        };
        let each = restrict(self.gres_of(&node.conf.name), &node.conf.cores_beside(0), *count);
        (*count, each.iter().flat_map(|(.., cores)| cores.iter()).collect())
    }

    /// Why the GPUs that a node registers cannot have their restricted cores.
    pub(crate) fn gpu_core_shortage(&self, conf: &NodeConf, facts: &NodeFacts) -> Option<String> {
        let count = *self.index.cores_per_gpu.get(&conf.name)?;
        let parts = GresPart::of_node(conf.gres.as_deref(), facts.gres.as_deref());
        let each = restrict(&parts, &conf.cores_beside(0), count);
        let is_short = each.is_empty() || each.iter().any(|(.., cores)| cores.len() < count.into());
        (is_short && self.version() >= CLUSTER_VERSION_FABRIC).then(|| {
            format!("RestrictedCoresPerGPU={count}, but the node has no GPU with that many cores of its own")
        })
    }
}
