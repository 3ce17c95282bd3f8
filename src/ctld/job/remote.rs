//! Allocations for an salloc or srun of another cluster.
//!
//! Its slurm.conf names neither this cluster's controllers nor its nodes, so the allocation carries
//! them (`set_remote_working_response`). This module marks such an allocation with the cluster's
//! name, and the controller that sends it adds the addresses.

use flurm_model::{Cluster, JobSpec, NodeName};
use flurm_wire::records::{Allocation, JobDesc};
use flurm_wire::{Message, dbd};

use crate::job::submit::nodes;

fn is_other(name: Option<&str>, cluster: &Cluster) -> bool {
    let own = &cluster.settings().cluster_name;
    name.is_some_and(|name| !name.is_empty() && !name.eq_ignore_ascii_case(own))
}

/// Notes in `spec` whether the allocation request `desc` comes from another cluster.
pub(crate) fn note_origin(spec: &mut JobSpec, desc: &JobDesc, cluster: &Cluster) {
    if is_other(desc.origin_cluster.as_deref(), cluster) {
        spec.requests.has_remote_client = true;
    }
}

/// Sets or clears the mark. A client accepts it only together with nodes.
pub(crate) fn mark(allocation: &mut Allocation, is_remote: bool, cluster: &Cluster) {
    allocation.working_cluster_rec = (is_remote && allocation.node_cnt != 0).then(|| {
        let name = Some(cluster.settings().cluster_name.clone());
        Box::new(dbd::Cluster { name, dimensions: 1, flags: 0, ..dbd::Cluster::default() })
    });
}

/// Adapts the reply to a query for an allocation to the cluster of the client that asks, which may
/// differ from that of the client that submitted the job.
pub(crate) fn for_client_of(
    requester: Option<&str>,
    mut reply: Message,
    cluster: &Cluster,
) -> Message {
    for allocation in allocations_in(&mut reply) {
        mark(allocation, is_other(requester, cluster), cluster);
    }
    reply
}

/// Returns the allocations that a message carries.
pub fn allocations_in(message: &mut Message) -> &mut [Allocation] {
    match message {
        Message::ResponseResourceAllocation(one) | Message::ResponseJobAllocationInfo(one) => {
            std::slice::from_mut(&mut **one)
        }
        Message::ResponseHetJobAllocation(list) => &mut list.components[..],
        _ => &mut [],
    }
}

/// Returns the host and port of each node of an allocation, in the order of its node list.
pub fn node_endpoints(allocation: &Allocation, cluster: &Cluster) -> Vec<Option<(String, u16)>> {
    let endpoint = |name: &NodeName| {
        cluster.node(name).map(|node| (node.conf.address.clone(), node.conf.port))
    };
    nodes(&allocation.node_list, "nodes").unwrap_or_default().iter().map(endpoint).collect()
}

#[cfg(test)]
mod tests {
    use flurm_base::Time;
    use flurm_model::Operation;

    use super::*;

    fn cluster() -> Cluster {
        let text = "ClusterName=here\nSlurmctldHost=c\nNodeName=n[1-2] NodeAddr=h[1-2] Port=7000\n\
                    PartitionName=main Nodes=ALL Default=YES\n";
        let conf = flurm_conf::parse(&|_: &str| Ok(text.to_owned()), "slurm.conf").unwrap();
        let (mut cluster, config) =
            (crate::test_support::new_cluster(), crate::cluster_config(&conf, 0));
        cluster.apply(&Operation::configure(Box::new(config)).at(Time::from_micros(1)));
        cluster
    }

    #[test]
    fn only_a_request_from_another_cluster_is_remote() {
        let cluster = cluster();
        for (origin, is_remote) in [(None, false), (Some("Here"), false), (Some("far"), true)] {
            let desc = JobDesc { origin_cluster: origin.map(Into::into), ..JobDesc::default() };
            let mut spec = JobSpec::default();
            note_origin(&mut spec, &desc, &cluster);
            assert_eq!(spec.requests.has_remote_client, is_remote, "{origin:?}");
        }
    }

    #[test]
    fn a_query_names_the_cluster_only_to_a_remote_client_and_with_nodes() {
        let cluster = cluster();
        let named = |requester, node_cnt| {
            let mut allocation = Allocation { node_cnt, ..Allocation::default() };
            mark(&mut allocation, true, &cluster);
            let reply = Message::ResponseJobAllocationInfo(allocation.into());
            let mut reply = for_client_of(Some(requester), reply, &cluster);
            allocations_in(&mut reply)[0].working_cluster_rec.take()?.name
        };
        assert_eq!(named("far", 1).as_deref(), Some("here"));
        assert_eq!([named("far", 0), named("here", 1)], [None, None]);
    }

    #[test]
    fn endpoints_follow_the_node_list() {
        let allocation = Allocation { node_list: Some("n2,n9,n1".into()), ..Allocation::default() };
        let expected = [Some(("h2".to_owned(), 7000)), None, Some(("h1".to_owned(), 7000))];
        assert_eq!(node_endpoints(&allocation, &cluster()), expected);
    }
}
