//! `scontrol show resources`: what a running job has on each node.

use flurm_base::Hostlist;
use flurm_model::{CoreMap, Errno, GresHeld, JobBase, NodeAllocation, Refusal};
use flurm_wire::messages::{NodeGres, NodeResources, ResourceLayout};
use flurm_wire::{Bits, Message, NO_VAL};

use crate::access::identity::Identity;
use crate::access::job::owned_job;
use crate::view::context::ViewContext;

impl ViewContext<'_> {
    pub(crate) fn resource_layout(&self, caller: Identity, id: u32) -> Result<Message, Refusal> {
        let job = owned_job(caller, self.cluster, id)?;
        let allocation = job.allocation.as_ref().filter(|_| job.base == JobBase::Running);
        let allocation = allocation.ok_or(Errno::ESLURM_JOB_NOT_RUNNING)?;
        let channels = job
            .imex_channels()
            .map(|(id, nodes)| (id, nodes.and_then(|it| Hostlist::parse(it).ok())));
        let channels = Vec::from_iter(channels);
        let node = |share: &NodeAllocation| {
            let map = CoreMap::of(&self.cluster.node(&share.node)?.conf);
            let is_here = |nodes: &Hostlist| nodes.iter().any(|name| name == *share.node);
            let channel = channels.iter().find(|(_, nodes)| nodes.as_ref().is_none_or(is_here));
            let digit = |at: usize| {
                (0..4)
                    .filter(|bit| share.cores.contains(at * 4 + bit))
                    .map(|bit| 1 << bit)
                    .sum::<u8>()
            };
            let digits =
                (0..(map.count() as usize).div_ceil(4)).rev().map(|at| format!("{:X}", digit(at)));
            Some(NodeResources {
                node: Some(share.node.to_string()),
                mem_alloc: share.memory_mb,
                sockets_per_node: map.sockets,
                cores_per_socket: map.per_socket,
                channel: channel.map_or(NO_VAL, |(id, _)| *id),
                core_bitmap: Some(format!("0x{}", String::from_iter(digits))),
                gres: (!share.gres.is_empty())
                    .then(|| share.gres.iter().map(|it| self.node_gres(share, it)).collect()),
            })
        };
        let nodes = Some(allocation.shares.iter().filter_map(node).collect());
        Ok(Message::ResponseResourceLayout(ResourceLayout { nodes }))
    }

    fn node_gres(&self, share: &NodeAllocation, held: &GresHeld) -> NodeGres {
        let parts = self.cluster.gres_of(&share.node).iter().filter(|part| part.name == held.name);
        let numbers = parts.flat_map(|part| &part.devices).map(|device| device.number);
        let size = numbers.chain(held.devices.iter().copied()).max().map_or(0, |last| last + 1);
        let has_index = !held.devices.is_empty();
        NodeGres {
            name: Some(held.name.clone()),
            r#type: held.kind.clone(),
            count: held.count,
            has_index,
            index: has_index.then(|| Bits::from_indices(size, held.devices.iter().copied())),
        }
    }
}
