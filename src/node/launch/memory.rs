//! `--mem-bind`: the NUMA nodes that a task allocates memory from (task/affinity).
//!
//! The binding reaches the step daemon as `SLURM_MEM_BIND` in the step's environment.

use std::collections::BTreeMap;

use flurm_base::BitSet;
use flurm_conf::Conf;
use flurm_model::shape::task::{Variables, mask_of, short_mask};
use flurm_wire::INTERACTIVE_STEP;
use flurm_wire::records::LaunchTasks;

use crate::step::StepOrder;

// slurm.h, `MEM_BIND_*`.
const VERBOSE: u16 = 0x01;
const NONE: u16 = 0x02;
const SORT: u16 = 0x40;
const PREFER: u16 = 0x80;
/// Each kind's bit, its keyword, and its name in the verbose report.
const KINDS: [(Kind, u16, &str, &str); 5] = [
    (Kind::None, NONE, "none", "NONE"),
    (Kind::Rank, 0x04, "rank", "RANK"),
    (Kind::Map, 0x08, "map_mem:", "MAP"),
    (Kind::Mask, 0x10, "mask_mem:", "MASK"),
    (Kind::Local, 0x20, "local", "LOC"),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Kind {
    None,
    Rank,
    Map,
    Mask,
    Local,
}

/// Sets the `SLURM_MEM_BIND*` variables of a step.
pub(super) fn export(launch: &LaunchTasks, variables: &mut Variables) {
    let (bits, list) = match super::step::uses_whole_job(launch) {
        true => (NONE, ""),
        false => (launch.mem_bind_type, launch.mem_bind.as_deref().unwrap_or_default()),
    };
    if bits == 0 || launch.step_id.step_id == INTERACTIVE_STEP {
        return;
    }
    let verbose = if bits & VERBOSE != 0 { "verbose" } else { "quiet" };
    let kind = KINDS.iter().find(|(_, bit, ..)| bits & bit != 0).map_or("", |(_, _, word, _)| word);
    let prefer = if bits & PREFER != 0 { ",prefer" } else { "" };
    let rest = if kind.is_empty() { String::new() } else { format!(",{kind}{list}") };
    variables.set("SLURM_MEM_BIND", format!("{verbose}{prefer}{rest}"));
    variables.set("SLURM_MEM_BIND_LIST", list);
    variables.set("SLURM_MEM_BIND_TYPE", kind);
    variables.set("SLURM_MEM_BIND_VERBOSE", verbose);
    variables.unset("SLURM_MEM_BIND_PREFER");
    variables.set_some("SLURM_MEM_BIND_PREFER", (bits & PREFER != 0).then_some("prefer"));
    variables.set_some("SLURM_MEM_BIND_SORT", (bits & SORT != 0).then_some("sort"));
}

/// Why `--mem-bind` does not fit a task, whose local ID comes first.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum MemoryBindError {
    /// Its entry of the list is malformed.
    #[error("--mem-bind: invalid entry \"{1}\" for local task {0}")]
    Entry(usize, String),
    /// The machine lacks this NUMA node.
    #[error("--mem-bind: local task {0} needs NUMA node {1}, which does not exist")]
    NoSuchNode(usize, usize),
}

/// The memory binding of a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemoryBinding {
    verbose: bool,
    prefers: bool,
    /// `None` if only flags were given.
    kind: Option<Kind>,
    list: String,
}

impl MemoryBinding {
    /// Returns the step's binding, if it has one and task/affinity is enabled.
    pub fn of(conf: &Conf, order: &StepOrder) -> Option<Self> {
        let applies = order.step != INTERACTIVE_STEP && super::cpus::binds(conf);
        order.variable("SLURM_MEM_BIND").filter(|_| applies).map(Self::parse)
    }

    fn parse(text: &str) -> Self {
        let (head, list) = text.split_once(':').unwrap_or((text, ""));
        let has = |word: &str| head.split(',').any(|given| given == word.trim_end_matches(':'));
        let kind = KINDS.iter().find(|(_, _, word, _)| has(word)).map(|(kind, ..)| *kind);
        Self { verbose: has("verbose"), prefers: has("prefer"), kind, list: list.to_owned() }
    }

    /// Returns whether a task may use other nodes once its first one is full.
    pub const fn prefers(&self) -> bool {
        self.prefers
    }

    /// Returns the NUMA nodes of a task that runs on `cpus` (empty if unbound); `None` leaves its
    /// memory unbound. `machine` has the CPUs of each NUMA node.
    ///
    /// # Errors
    /// A message for the user if the task's entry is invalid or names a missing node.
    pub fn nodes(
        &self,
        machine: &BTreeMap<usize, BitSet>,
        local_id: usize,
        cpus: &BitSet,
    ) -> Result<Option<BitSet>, MemoryBindError> {
        let entries: Vec<&str> = self.list.split(',').collect();
        let entry = entries[local_id % entries.len()];
        let invalid = || MemoryBindError::Entry(local_id, entry.to_owned());
        let nodes: Vec<usize> = match self.kind {
            None | Some(Kind::None) => return Ok(None),
            Some(Kind::Rank) => vec![local_id],
            Some(Kind::Local) => {
                let is_near = |own: &BitSet| own.intersects(cpus) || cpus.is_empty();
                let near = machine.iter().filter(|(_, own)| !own.is_empty() && is_near(own));
                let near: BitSet = near.map(|(node, _)| *node).collect();
                return Ok(Some(near).filter(|near| !near.is_empty()));
            }
            Some(Kind::Map) => {
                let (digits, radix) = entry.strip_prefix("0x").map_or((entry, 10), |hex| (hex, 16));
                vec![usize::from_str_radix(digits, radix).map_err(|_| invalid())?]
            }
            Some(Kind::Mask) => {
                let mask = mask_of(entry).filter(|mask| !mask.is_empty());
                mask.ok_or_else(invalid)?.iter().collect()
            }
        };
        match nodes.iter().find(|node| !machine.contains_key(node)) {
            Some(node) => Err(MemoryBindError::NoSuchNode(local_id, *node)),
            None => Ok(Some(nodes.into_iter().collect())),
        }
    }

    /// Returns the line of `--mem-bind=verbose` for a task that may use `nodes`.
    pub fn report(
        &self,
        node: &str,
        (task, local, pid): (u32, usize, u32),
        nodes: &BitSet,
    ) -> Option<String> {
        let found = KINDS.iter().find(|(kind, ..)| Some(*kind) == self.kind);
        let name = found.map_or("NULL", |(.., name)| name);
        let is_set = !matches!(self.kind, None | Some(Kind::None));
        let mode = if is_set && self.prefers { " PREFER " } else { "=" };
        let (mask, action) = (short_mask(nodes), if is_set { " set" } else { "" });
        self.verbose.then(|| {
            format!(
                "mem-bind{mode}{name} - {node}, task {task:>2} {local:>2} [{pid}]: \
                 mask 0x{mask}{action}"
            )
        })
    }
}
