//! The context that all views share, and common wire encodings.

use std::borrow::Cow;
use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};

use flurm_base::{Span, Time, hostlist};
use flurm_model::{
    Cluster, Limit, Memory, Node, NodeBase, NodeFlags, NodeName, PartitionConf, PartitionName,
    PriorityCalculator, Reservation, next_states, reservation_flags,
};
use flurm_wire::{Bits, INFINITE, NO_VAL, Release, UnixTime};

use crate::view::estimates::StartEstimates;

/// The cluster at one instant, with caches for building replies.
pub struct ViewContext<'a> {
    /// The replicated state.
    pub cluster: &'a Cluster,
    /// The current time.
    pub now: Time,
    /// The scheduler's start estimates, if available.
    pub(crate) estimates: Option<&'a StartEstimates>,
    /// The release of the peer that receives the reply.
    pub(crate) release: Release,
    /// Nodes on which a start is planned.
    planned: OnceCell<BTreeSet<&'a str>>,
    /// The state flags and the reservation of the nodes in active reservations.
    reserved: OnceCell<BTreeMap<&'a str, (u32, &'a str)>>,
    calculator: OnceCell<PriorityCalculator<'a>>,
    /// Whether a reservation has all nodes of a partition, by their names.
    covered: RefCell<BTreeMap<(String, PartitionName), bool>>,
    /// The DOWN nodes of each partition.
    down: RefCell<BTreeMap<&'a str, Option<String>>>,
    /// Whether a node of each partition reboots with `nextstate=RESUME`.
    rebooting: RefCell<BTreeMap<&'a str, bool>>,
}

impl<'a> ViewContext<'a> {
    /// Creates a context. Its caches are filled on first use.
    pub fn new(cluster: &'a Cluster, now: Time) -> Self {
        Self {
            cluster,
            now,
            estimates: None,
            release: Release::NEWEST,
            planned: OnceCell::new(),
            reserved: OnceCell::new(),
            calculator: OnceCell::new(),
            covered: RefCell::default(),
            down: RefCell::default(),
            rebooting: RefCell::default(),
        }
    }

    /// Sets the peer's protocol version. An unknown one counts as the newest.
    pub fn read_by(mut self, version: u16) -> Self {
        self.release = Release::from_version(version).unwrap_or(Release::NEWEST);
        self
    }

    /// Attaches the scheduler's start estimates.
    pub fn with_estimates(mut self, estimates: &'a StartEstimates) -> Self {
        self.estimates = Some(estimates);
        self
    }

    /// Whether a pending job is planned to start on the node.
    pub(crate) fn is_planned(&self, node: &NodeName) -> bool {
        let planned = || {
            let jobs = self.estimates.into_iter().flat_map(|estimates| estimates.jobs.values());
            jobs.flat_map(|expected| &expected.nodes).map(NodeName::as_str).collect()
        };
        self.planned.get_or_init(planned).contains(node.as_str())
    }

    /// Like [`Cluster::reserved_state`], without searching each reservation for each node.
    pub(crate) fn reserved_state(&self, node: &NodeName) -> u32 {
        self.reservation_of(node).map_or(0, |(state, _)| state)
    }

    /// Returns a reserved node's state flags, and the name of its last active reservation.
    pub(crate) fn reservation_of(&self, node: &NodeName) -> Option<(u32, &'a str)> {
        let reserved = || {
            let mut states = BTreeMap::new();
            for one in self.cluster.reservations().filter(|one| one.is_active(self.now)) {
                let is_maintenance = one.flags & reservation_flags::MAINT != 0;
                let state = NodeFlags::RESERVED | if is_maintenance { NodeFlags::MAINT } else { 0 };
                for node in &one.nodes {
                    let entry: &mut (u32, &str) = states.entry(node.as_str()).or_default();
                    *entry = (entry.0 | state, one.name.as_str());
                }
            }
            states
        };
        self.reserved.get_or_init(reserved).get(node.as_str()).copied()
    }

    /// Returns the priority calculator.
    pub(crate) fn calculator(&self) -> &PriorityCalculator<'a> {
        self.calculator.get_or_init(|| PriorityCalculator::new(self.cluster, self.now))
    }

    /// Whether a reservation has all nodes of a partition.
    pub(crate) fn covers(&self, reservation: &Reservation, partition: &PartitionConf) -> bool {
        let key = (reservation.name.clone(), partition.name.clone());
        *self.covered.borrow_mut().entry(key).or_insert_with(|| {
            let reserved: std::collections::BTreeSet<_> = reservation.nodes.iter().collect();
            partition.nodes.iter().all(|name| reserved.contains(name))
        })
    }

    /// The DOWN nodes of a partition as a host list; `None` if it has none.
    pub(crate) fn down_in(&self, partition: &'a PartitionConf) -> Option<String> {
        let mut known = self.down.borrow_mut();
        let list = known.entry(partition.name.as_str());
        list.or_insert_with(|| self.down_among(partition.nodes.iter())).clone()
    }

    /// Whether a node of a partition is to return to service after a reboot.
    pub(crate) fn has_rebooting_node(&self, partition: &'a PartitionConf) -> bool {
        let returns = |node: &Node| {
            node.flags.0 & (NodeFlags::REBOOT_REQUESTED | NodeFlags::REBOOT_ISSUED) != 0
                && node.power.next_state.is_some_and(|next| next & next_states::RESUME != 0)
        };
        let mut nodes = partition.nodes.iter().filter_map(|name| self.cluster.node(name));
        *self.rebooting.borrow_mut().entry(&partition.name).or_insert_with(|| nodes.any(returns))
    }

    /// The DOWN nodes among `names` that are not rebooting, as a host list; `None` if there are none.
    pub(crate) fn down_among<'n>(
        &self,
        names: impl Iterator<Item = &'n NodeName>,
    ) -> Option<String> {
        let is_down = |name: &&NodeName| {
            self.cluster.node(name).is_some_and(|it| {
                it.base == NodeBase::Down && !it.flags.has(flurm_model::NodeFlags::REBOOT_ISSUED)
            })
        };
        let nodes: Vec<&NodeName> = names.filter(is_down).collect();
        (!nodes.is_empty()).then(|| self.host_list(nodes))
    }

    fn position(&self, name: &str) -> Option<u32> {
        u32::try_from(self.cluster.node_position(name)?).ok()
    }

    /// Nodes as a bitmap over the listing of nodes; names that are not listed are left out.
    pub fn bits<'n>(&self, names: impl IntoIterator<Item = &'n str>) -> Option<Bits> {
        let size = u32::try_from(self.cluster.nodes_listed()).unwrap_or(u32::MAX);
        let at = names.into_iter().filter_map(|name| self.position(name));
        Some(Bits::from_indices(size, at))
    }

    /// Nodes as a host list, sorted by name.
    pub fn host_list<'n>(&self, names: impl IntoIterator<Item = &'n NodeName>) -> String {
        let mut names: Vec<&str> = names.into_iter().map(NodeName::as_str).collect();
        names.sort_by_cached_key(|name| (self.position(name).unwrap_or(u32::MAX), *name));
        hostlist::compress(names)
    }
}

/// Nodes as a host list in their given order, which the per-node values of a message follow.
pub(crate) fn ordered_hosts<'n>(names: impl IntoIterator<Item = &'n NodeName>) -> String {
    hostlist::compress_in_order(names.into_iter().map(NodeName::as_str))
}

/// Longest text in a listing. The tasks of an array store their text once, but each is listed with
/// a copy.
pub(crate) const SHOWN_BYTES_MAX: usize = 16 << 10;

/// Shortens a user's text to [`SHOWN_BYTES_MAX`], marking the cut with `...`.
pub fn clipped(text: &str) -> Cow<'_, str> {
    if text.len() <= SHOWN_BYTES_MAX {
        return Cow::Borrowed(text);
    }
    Cow::Owned(format!("{}...", &text[..text.floor_char_boundary(SHOWN_BYTES_MAX)]))
}

/// A time that may be missing, as Slurm sends it.
pub(crate) fn unix(time: Option<Time>) -> UnixTime {
    UnixTime(time.map_or(0, Time::secs))
}

/// A limit as Slurm sends it.
pub(crate) fn limit(limit: Limit) -> u32 {
    limit.or(INFINITE)
}

/// Memory per node or per CPU as Slurm sends it; 0 where none is set.
pub(crate) fn memory(memory: Option<Memory>) -> u64 {
    match memory {
        None => 0,
        Some(Memory::PerNode(mb)) => mb,
        Some(Memory::PerCpu(mb)) => mb | crate::job::submit::MEM_PER_CPU,
    }
}

/// Encodes an optional count, with `NO_VAL` for none.
pub(crate) fn given(value: Option<u32>) -> u32 {
    value.unwrap_or(NO_VAL)
}

/// Converts to the wire's signed whole seconds.
pub(crate) fn seconds(span: Span) -> i64 {
    i64::try_from(span.as_secs()).unwrap_or(i64::MAX)
}
