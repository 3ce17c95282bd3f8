//! Dynamic nodes, created by an operator or by self-registration (`slurmd -Z`).
//!
//! They join partitions with `Nodes=ALL` or with a `NodeSet` that matches one of their features.
//! They survive reconfiguration, and become static once slurm.conf lists them.

use std::collections::BTreeSet;
use std::sync::Arc;

use flurm_base::Hostlist;

use crate::cluster::apply::{Context, Outcome};
use crate::config::configure::new_node;
use crate::{
    CLUSTER_VERSION_DETAILS, Cluster, Errno, Event, Node, NodeConf, NodeFlags, NodeName,
    PartitionConf, Refusal, Reply,
};

impl Cluster {
    pub(crate) fn create_nodes(
        &mut self,
        cx: &mut Context<'_>,
        confs: &[NodeConf],
        settings: crate::NodeSettings,
    ) -> Outcome {
        let names: BTreeSet<&NodeName> = confs.iter().map(|conf| &conf.name).collect();
        if let Some(known) = names.iter().find(|name| self.nodes.contains_key(**name)) {
            let text = format!("node {known} already exists");
            return Err(Refusal::new(Errno::ESLURM_INVALID_NODE_NAME, text));
        }
        if confs.is_empty() || names.len() < confs.len() {
            return Err(Refusal::new(
                Errno::ESLURM_INVALID_NODE_NAME,
                "each node needs a unique name",
            ));
        }
        let most = self.settings.nodes_max;
        if most > 0 && self.nodes.len() + confs.len() > usize::try_from(most).unwrap_or(usize::MAX)
        {
            let text = format!("node count would exceed MaxNodeCount ({most})");
            return Err(Refusal::new(Errno::ESLURM_INVALID_NODE_COUNT, text));
        }
        let last = self.nodes.values().map(|node| node.index).max();
        for (index, conf) in (last.map_or(0, |last| last.saturating_add(1))..).zip(confs) {
            let mut node = new_node(cx.at, conf, index);
            node.flags.set(NodeFlags::DYNAMIC_NORM, true);
            if node.flags.has(NodeFlags::CLOUD) && self.version() >= CLUSTER_VERSION_DETAILS {
                node.last_busy = Some(cx.at);
            }
            if settings.is_external {
                node.set_external(true);
            }
            self.nodes.insert(conf.name.clone(), node);
            self.change_node_details(&conf.name, |own| {
                own.suspend_time_s = settings.suspend_time_s
            });
            cx.events.push(Event::NodeChanged(conf.name.clone()));
        }
        self.updated.nodes = self.updated.nodes.max(cx.at);
        self.updated.partitions = self.updated.partitions.max(cx.at);
        self.place_nodes();
        self.join_partitions();
        self.reindex_tables();
        confs.iter().for_each(|conf| self.show_changeable_features(cx, &conf.name));
        Ok(Reply::Done)
    }

    pub(crate) fn delete_node(&mut self, cx: &mut Context<'_>, name: &NodeName) -> Outcome {
        let node = self.find_node(name)?;
        if !node.flags.has(NodeFlags::DYNAMIC_NORM) {
            let text = format!("{name} is in slurm.conf: remove it there and reconfigure");
            return Err(Refusal::new(Errno::ESLURM_INVALID_NODE_STATE, text));
        }
        let reserved = self.reservations.values().any(|all| all.nodes.contains(name));
        let terminates = !node.orphans.is_empty() && node.loss.is_none();
        if !self.is_vacant(name) || terminates || reserved {
            return Err(Refusal::from(Errno::ESLURM_NODES_BUSY));
        }
        self.nodes.remove(name);
        self.node_details.remove(name);
        for switch in &mut self.settings.topology.switches {
            switch.nodes.retain(|node| node != name);
        }
        for partition in self.partitions.values_mut() {
            Arc::make_mut(&mut partition.conf).nodes.retain(|member| member != name);
        }
        self.updated.nodes = self.updated.nodes.max(cx.at);
        self.updated.partitions = self.updated.partitions.max(cx.at);
        self.reindex_tables();
        cx.events.push(Event::NodeRemoved(name.clone()));
        self.hold_unrunnable(cx);
        Ok(Reply::Done)
    }

    /// Adds dynamic nodes to the partitions that match them.
    pub(crate) fn join_partitions(&mut self) {
        let dynamic = self.nodes.values().filter(|node| node.flags.has(NodeFlags::DYNAMIC_NORM));
        let dynamic: Vec<&Node> = dynamic.filter(|node| !node.removed).collect();
        let sets = &self.settings.node_sets;
        for partition in self.partitions.values_mut() {
            let members: BTreeSet<&NodeName> = partition.conf.nodes.iter().collect();
            let joins = dynamic.iter().filter(|node| {
                !members.contains(&node.conf.name) && belongs(node, &partition.conf, sets)
            });
            let names: Vec<NodeName> = joins.map(|node| node.conf.name.clone()).collect();
            if !names.is_empty() {
                Arc::make_mut(&mut partition.conf).nodes.extend(names);
            }
        }
    }
}

/// Whether a partition's `Nodes` has `ALL` or a `NodeSet` that matches a feature of the node.
fn belongs(node: &Node, partition: &PartitionConf, sets: &[(String, String)]) -> bool {
    let Ok(words) = Hostlist::parse(&partition.nodes_text) else { return false };
    words.iter().any(|word| {
        let in_set = |(set, feature): &(String, String)| {
            *set == word && node.conf.features.contains(feature)
        };
        word.eq_ignore_ascii_case("ALL") || sets.iter().any(in_set)
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_support::{Fixture, config, facts, name};
    use crate::{InitialState, Operation};

    fn creates(fixture: &mut Fixture, node: &str, features: &[&str]) -> Reply {
        let features = features.iter().map(|text| (*text).to_owned()).collect();
        let conf = NodeConf {
            name: name(node),
            cpus: 4,
            cores_per_socket: 4,
            real_memory_mb: 4_000,
            features,
            initial: InitialState::Unknown,
            ..NodeConf::default()
        };
        let (at, nodes) = (fixture.now, vec![conf]);
        fixture.apply(&Operation::CreateNodes { nodes, settings: None }.at(at)).reply
    }

    fn sets(count: u32) -> crate::Config {
        let mut config = config(count);
        config.partitions[0].nodes_text = "ALL".into();
        config.partitions[1].nodes_text = "big,n[1-2]".into();
        config.settings.node_sets = vec![("big".into(), "bigmem".into())];
        config
    }

    #[test]
    fn a_dynamic_node_joins_partitions_and_survives_reconfiguration() {
        let mut fixture = Fixture::new(2);
        fixture.configure(sets(2));
        assert_eq!(creates(&mut fixture, "d1", &[]), Reply::Done);
        assert_eq!(creates(&mut fixture, "d2", &["bigmem"]), Reply::Done);
        assert!(matches!(creates(&mut fixture, "d1", &[]), Reply::Refused(_)));
        fixture.registers_with("d2", facts(), &[]);
        let members = |fixture: &Fixture, name: &str| {
            fixture.cluster.partition(name).unwrap().conf.nodes.join(",")
        };
        for _ in 0..2 {
            assert_eq!(members(&fixture, "main"), "n1,n2,d1,d2");
            assert_eq!(members(&fixture, "short"), "n1,n2,d2");
            let mut changed = sets(2);
            changed.partitions[0].priority_tier = 9;
            fixture.configure(changed);
        }
        let job = fixture.runs("d2");
        let delete = |fixture: &mut Fixture, node: &str| {
            let (at, node) = (fixture.now, name(node));
            fixture.apply(&Operation::DeleteNode { node }.at(at)).reply
        };
        assert_eq!(delete(&mut fixture, "d2"), Reply::Refused(Errno::ESLURM_NODES_BUSY.into()));
        fixture.ends(job, "d2", 0);
        fixture.epilog(job, "d2");
        assert_eq!(delete(&mut fixture, "d2"), Reply::Done);
        assert_eq!(members(&fixture, "short"), "n1,n2");
        assert!(matches!(delete(&mut fixture, "n1"), Reply::Refused(_)));
    }
}
