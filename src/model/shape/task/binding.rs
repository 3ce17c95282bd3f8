//! A resolved CPU binding: each task's mask, and the variables that describe it.

use flurm_base::BitSet;
use serde::{Deserialize, Serialize};

use super::mask::{mask_of, number_of, short_mask};
use super::{Topology, bind};

/// A resolved binding, in the form exported as `SLURM_CPU_BIND`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Binding {
    /// See [`bind`]; 0 binds nothing.
    pub kind: u32,
    /// CPUs, masks or domains, separated by commas.
    pub list: Option<String>,
}

impl Binding {
    /// Returns the kernel CPU IDs of the task with this local ID; `None` if unbound.
    pub fn cpus(&self, topology: &Topology, task: u32) -> Option<BitSet> {
        self.mask(topology, &self.items(), task as usize)
    }

    /// Returns the kernel CPU IDs of each task; empty for one that is unbound.
    pub fn masks(&self, topology: &Topology, tasks: usize) -> Vec<BitSet> {
        let items = self.items();
        (0..tasks).map(|task| self.mask(topology, &items, task).unwrap_or_default()).collect()
    }

    fn items(&self) -> Vec<&str> {
        self.list.iter().flat_map(|list| list.split(',')).collect()
    }

    fn mask(&self, topology: &Topology, items: &[&str], task: usize) -> Option<BitSet> {
        let item = task.checked_rem(items.len()).map(|at| items[at]);
        match self.kind & bind::BY_HAND {
            bind::RANK => Some(BitSet::from_iter([task % topology.size()])),
            bind::MAP => Some(BitSet::from_iter([number_of(item?)? as usize])),
            bind::MASK => mask_of(item?),
            bind::DOMAIN_RANK => Some(topology.domain(task)),
            bind::DOMAIN_MAP => Some(topology.domain(number_of(item?)? as usize)),
            bind::DOMAIN_MASK => {
                let mut cpus = BitSet::new();
                mask_of(item?)?.iter().for_each(|domain| cpus.union_with(&topology.domain(domain)));
                Some(cpus)
            }
            _ => None,
        }
    }

    /// Returns the task's `--cpu-bind=verbose` line, if requested.
    pub fn said(
        &self,
        node: &str,
        (task, local, pid): (u32, u32, u32),
        cpus: &BitSet,
    ) -> Option<String> {
        if self.kind & bind::VERBOSE == 0 {
            return None;
        }
        let kinds = [
            (bind::RANK, "RANK"),
            (bind::MAP, "MAP "),
            (bind::MASK, "MASK"),
            (bind::DOMAIN_RANK, "LDRANK"),
            (bind::DOMAIN_MAP, "LDMAP "),
            (bind::DOMAIN_MASK, "LDMASK"),
        ];
        let found = kinds.iter().find(|(bit, _)| self.kind & bit != 0);
        let (name, action) = match found {
            _ if self.kind & bind::NONE != 0 => ("NONE", ""),
            Some((_, name)) => (*name, " set"),
            None => ("NULL", ""),
        };
        let unit = bind::granularity(self.kind).filter(|_| self.kind & bind::NONE == 0);
        let unit = unit.map(|word| format!("-{word}")).unwrap_or_default();
        let mask = short_mask(cpus);
        Some(format!(
            "cpu-bind{unit}={name} - {node}, task {task:>2} {local:>2} [{pid}]: \
             mask 0x{mask}{action}"
        ))
    }

    /// Returns the `SLURM_CPU_BIND*` variables; empty without a binding.
    pub fn variables(&self) -> Vec<(&'static str, String)> {
        if self.kind == 0 {
            return Vec::new();
        }
        let verbose = if self.kind & bind::VERBOSE != 0 { "verbose" } else { "quiet" };
        let words = bind::granularity(self.kind).into_iter().chain(bind::explicit(self.kind));
        let kind = words.collect::<Vec<_>>().join(",");
        let list = self.list.clone().filter(|_| kind.ends_with(':')).unwrap_or_default();
        let whole = match kind.is_empty() {
            true => verbose.to_owned(),
            false => format!("{verbose},{kind}{list}"),
        };
        vec![
            ("SLURM_CPU_BIND", whole),
            ("SLURM_CPU_BIND_LIST", list),
            ("SLURM_CPU_BIND_TYPE", kind),
            ("SLURM_CPU_BIND_VERBOSE", verbose.to_owned()),
        ]
    }
}
