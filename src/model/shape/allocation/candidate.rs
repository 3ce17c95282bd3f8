//! The inputs of node selection besides the request: the nodes, and how many to take.

use std::borrow::Cow;

use crate::{CoreMap, NodeRoom};

/// Returns the free cores and devices of the candidate at a position. It is called only where the
/// counts of a [`Candidate`] do not decide.
pub type Rooms<'r> = &'r dyn Fn(usize) -> Cow<'r, NodeRoom>;

/// A node that a job may use, with the amounts that are free on it.
#[derive(Clone, Copy, Debug)]
pub struct Candidate {
    /// The caller's number for the node; ascends with `index`.
    pub position: usize,
    /// Index in the configuration; consecutive indexes are adjacent nodes.
    pub index: u32,
    /// `Weight`.
    pub weight: u32,
    /// Whether `--nodelist` names it.
    pub required: bool,
    /// Its tasks under `--distribution=arbitrary`; otherwise 0.
    pub tasks: u16,
    /// Its sockets, cores and threads.
    pub map: CoreMap,
    /// CPUs of the free cores.
    pub cpus_free: u32,
    /// CPUs that the partition's `MaxCPUsPerNode` still allows.
    pub cpus_allowed: u32,
    /// Allocatable memory, MB.
    pub memory_mb: u64,
    /// Unallocated memory, MB.
    pub memory_free_mb: u64,
    /// Whether it is known which cores and devices are free; not so for a time in the future.
    pub is_exact: bool,
}

impl Candidate {
    /// A node with `cpus_free` CPUs and all of its memory free.
    #[inline]
    pub const fn new(map: CoreMap, cpus_free: u32, memory_mb: u64) -> Self {
        Self {
            position: 0,
            index: 0,
            weight: 0,
            required: false,
            tasks: 0,
            map,
            cpus_free,
            cpus_allowed: u32::MAX,
            memory_mb,
            memory_free_mb: memory_mb,
            is_exact: false,
        }
    }

    /// CPUs of each core.
    pub(super) fn threads(&self) -> u64 {
        u64::from(self.map.cpus_per_core.max(1))
    }

    pub(super) fn cores_free(&self) -> u64 {
        u64::from(self.cpus_free).div_ceil(self.threads())
    }
}

/// How nodes of equal weight are chosen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Strategy {
    /// The tightest run of adjacent nodes; the default.
    BestFit,
    /// A single run of adjacent nodes: `--contiguous`.
    Contiguous,
    /// The largest share of free CPUs first: `LLN`.
    LeastLoaded,
    /// In configuration order, as under one switch.
    InOrder,
    /// As many nodes as allowed, evenly: `--spread-job`.
    Spread,
}

/// How many nodes to select, and how.
#[derive(Clone, Copy, Debug)]
pub struct NodeCounts {
    /// The minimum.
    pub min: u32,
    /// The count to take if that many are free: the top of a requested range.
    pub wanted: u32,
    /// The maximum.
    pub max: u32,
    /// The limit of the site, up to which [`Strategy::Spread`] can exceed `max`.
    pub limit: u32,
    /// The number of nodes that `--nodelist` requires.
    pub required: usize,
    /// The order of preference.
    pub strategy: Strategy,
}

impl NodeCounts {
    /// Between `min` and `max` nodes, none of them required.
    pub const fn new(min: u32, wanted: u32, max: u32, strategy: Strategy) -> Self {
        Self { min, wanted, max, limit: max, required: 0, strategy }
    }
}
