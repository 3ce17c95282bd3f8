//! The topologies of a cluster in the form that node selection reads. They are derived from the
//! settings, and never stored.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use flurm_base::Hostlist;
use flurm_conf::Geometry;

use crate::{Cluster, JobSpec, NodeGroups, NodeName, PartitionName, Sharing, Switch, Topology};

/// A switch, or a base block.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Unit {
    pub(crate) level: u16,
    /// The first of its parents.
    pub(crate) parent: Option<usize>,
    /// The leaves that it reaches; itself for a leaf.
    pub(crate) leaves: BTreeSet<usize>,
    /// Its parents and children.
    links: Vec<usize>,
    /// The indexes of a leaf's nodes.
    nodes: Vec<u32>,
}

/// One topology that is not flat.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fabric {
    /// Switches or blocks, in the order of the configuration. Base blocks come first.
    pub(crate) units: Vec<Unit>,
    /// The leaf of each node, by the node's index.
    leaves: BTreeMap<u32, usize>,
    /// Nodes of a base block; 0 for a tree.
    pub(crate) block_size: usize,
    /// Bit `n` is set if `2^n` base blocks form a block.
    pub(crate) block_levels: u32,
    /// For rings or tori, each of which is a leaf.
    groups: Option<NodeGroups>,
}

impl Fabric {
    /// Prepares `topology`. `index_of` returns a node's index, if the node exists.
    pub fn new(topology: &Topology, index_of: impl Fn(&str) -> Option<u32>) -> Self {
        let switches = &topology.switches;
        let named: BTreeMap<&str, usize> = switches.iter().map(|it| &*it.name).zip(0..).collect();
        let mut fabric = Self { block_size: topology.block_size as usize, ..Self::default() };
        fabric.units.resize(switches.len(), Unit::default());
        let mut upwards: Vec<usize> = (0..switches.len()).collect();
        upwards.sort_by_key(|at| switches[*at].level);
        for at in upwards {
            let switch = &switches[at];
            // A switch of a fat tree has several parents, which only their children name.
            let listed = Hostlist::parse(&switch.children).unwrap_or_default();
            let mut children: BTreeSet<usize> =
                listed.iter().filter_map(|name| named.get(name.as_str()).copied()).collect();
            let is_below = |other: &usize| switches[*other].parent.map(usize::from) == Some(at);
            children
                .extend((0..if switch.level > 0 { switches.len() } else { 0 }).filter(is_below));
            let mut leaves = BTreeSet::from_iter((switch.level == 0).then_some(at));
            for child in &children {
                leaves.extend(&fabric.units[*child].leaves);
                fabric.units[*child].links.push(at);
            }
            fabric.block_levels |= 1 << leaves.len().next_power_of_two().ilog2().min(31);
            let mut nodes: Vec<u32> = switch.nodes.iter().filter_map(|it| index_of(it)).collect();
            nodes.retain(|node| *fabric.leaves.entry(*node).or_insert(at) == at);
            let unit = &mut fabric.units[at];
            unit.links.extend(children);
            unit.parent = switch.parent.map(usize::from).filter(|it| *it < switches.len());
            (unit.level, unit.leaves, unit.nodes) = (switch.level, leaves, nodes);
        }
        fabric
    }

    fn of_geometry(geometry: &Geometry, index_of: impl Fn(&str) -> Option<u32>) -> Self {
        let leaf = |(name, nodes): (&str, Vec<&str>)| Switch {
            name: name.to_owned(),
            nodes: nodes.into_iter().map(NodeName::from).collect(),
            ..Switch::default()
        };
        let switches = geometry.units().into_iter().map(leaf).collect();
        let fabric = Self::new(&Topology { switches, ..Topology::default() }, &index_of);
        Self { groups: Some(NodeGroups::new(geometry, index_of)), ..fabric }
    }

    /// The groups of nodes that jobs may get, if it consists of rings or tori.
    pub const fn groups(&self) -> Option<&NodeGroups> {
        self.groups.as_ref()
    }

    /// Whether it consists of blocks.
    pub fn has_blocks(&self) -> bool {
        self.block_size > 0
    }

    /// The leaf switch or base block of the node with this index.
    pub fn leaf_of(&self, node: u32) -> Option<usize> {
        self.leaves.get(&node).copied()
    }

    /// The indexes of the nodes of a leaf switch or base block.
    pub fn nodes_of(&self, leaf: usize) -> &[u32] {
        self.units.get(leaf).map_or(&[], |unit| &unit.nodes)
    }

    /// The indexes of all nodes that share a leaf with one of `nodes`.
    pub fn whole_leaves(&self, nodes: impl IntoIterator<Item = u32>) -> Vec<u32> {
        let leaves: BTreeSet<usize> = nodes.into_iter().filter_map(|it| self.leaf_of(it)).collect();
        leaves.into_iter().flat_map(|leaf| self.nodes_of(leaf)).copied().collect()
    }

    /// The number of links from a switch to each other; `None` where no path leads.
    pub(crate) fn distances(&self, from: usize) -> Vec<Option<u32>> {
        let mut distances = vec![None; self.units.len()];
        distances[from] = Some(0);
        let mut reached = VecDeque::from([(from, 0)]);
        while let Some((at, distance)) = reached.pop_front() {
            for next in &self.units[at].links {
                if distances[*next].is_none() {
                    distances[*next] = Some(distance + 1);
                    reached.push_back((*next, distance + 1));
                }
            }
        }
        distances
    }
}

/// The topology of each partition.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Fabrics {
    /// `None` if it is flat.
    default: Option<Arc<Fabric>>,
    /// The partitions that have another one.
    others: BTreeMap<PartitionName, Option<Arc<Fabric>>>,
    /// The partitions with `Exclusive=TOPO`.
    exclusive: BTreeSet<PartitionName>,
}

impl Fabrics {
    /// One topology for all partitions.
    pub fn single(fabric: Fabric) -> Self {
        Self { default: Some(Arc::new(fabric)), ..Self::default() }
    }

    pub(crate) fn of(cluster: &Cluster) -> Self {
        let prepared = |name: &str, topology: &Topology| {
            let index_of = |name: &str| cluster.nodes.get(name).map(|node| node.index);
            match cluster.setting_details.geometries.get(name) {
                Some(geometry) => Some(Arc::new(Fabric::of_geometry(geometry, index_of))),
                None => (!topology.is_flat()).then(|| Arc::new(Fabric::new(topology, index_of))),
            }
        };
        let mut all = Self { default: prepared("", &cluster.settings.topology), ..Self::default() };
        let mut named = BTreeMap::new();
        for partition in cluster.partitions.keys() {
            if cluster.has_exclusive_topology(partition) {
                all.exclusive.insert(partition.clone());
            }
            let name = cluster.partition_topology(partition);
            let fabric = || Some(prepared(name?, cluster.settings.fabric.topology(name?)??));
            if let Some(fabric) = named.entry(name).or_insert_with(fabric) {
                all.others.insert(partition.clone(), fabric.clone());
            }
        }
        all
    }

    /// The topology of a partition; `None` if it is flat.
    pub fn of_partition(&self, partition: &str) -> Option<&Arc<Fabric>> {
        self.others.get(partition).unwrap_or(&self.default).as_ref()
    }

    /// The topologies in use that are not flat. One may come several times.
    pub fn all(&self) -> impl Iterator<Item = &Arc<Fabric>> {
        self.others.values().chain([&self.default]).flatten()
    }

    /// The topology in which a job takes whole base blocks, if it does.
    pub fn exclusive_for(&self, spec: &JobSpec, partition: &str) -> Option<&Arc<Fabric>> {
        let asks = spec.sharing == Some(Sharing::Topology) || self.exclusive.contains(partition);
        let asks = asks && !flurm_base::planted::is("model_shares_closed_blocks");
        self.of_partition(partition).filter(|fabric| asks && fabric.has_blocks())
    }
}

impl Cluster {
    /// The topologies of the partitions.
    pub fn fabrics(&self) -> &Arc<Fabrics> {
        &self.index.fabrics
    }
}
