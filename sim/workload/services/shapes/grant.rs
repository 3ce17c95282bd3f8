//! The ranks, cores and GPUs that a step's layout and credential name.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::Hostlist;
use flurm_wire::records::StepCreated;
use flurm_wire::{Bits, Release};

use crate::workload::services::require;

/// The resources of a job or step, by node name.
#[derive(Debug)]
pub(super) struct Grant {
    pub(super) nodes: BTreeMap<String, NodeGrant>,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct NodeGrant {
    pub(super) ranks: Vec<u32>,
    pub(super) cores: BTreeSet<u32>,
    pub(super) gpus: BTreeSet<u32>,
}

fn names(list: Option<&str>) -> Option<Vec<String>> {
    Some(Hostlist::parse(list?).ok()?.iter().map(|host| host.to_string()).collect())
}

impl Grant {
    /// Returns the grants of the job and the step, both with the step's ranks. The nodes are equal,
    /// and have no other GRES than GPUs of one type.
    pub(super) fn read(created: &StepCreated, release: Release) -> Option<[Self; 2]> {
        let (layout, body) = (created.step_layout.as_ref()?, created.cred.as_ref()?.body(release)?);
        let hosts = names(body.job_hostlist.as_deref())?;
        let ranks: BTreeMap<String, Vec<u32>> =
            names(layout.node_list.as_deref())?.into_iter().zip(layout.tids.clone()).collect();
        let grant = |cores: &Bits, gpus: Option<&Vec<Option<Bits>>>| {
            let width = cores.size() / body.job_nhosts;
            let node = |(at, name): (usize, &String)| {
                let gpus = gpus.and_then(|all| all.get(at)?.as_ref());
                let node = NodeGrant {
                    ranks: ranks.get(name).cloned().unwrap_or_default(),
                    cores: (0..width).filter(|core| cores.get(at as u32 * width + core)).collect(),
                    gpus: gpus.into_iter().flat_map(Bits::iter).collect(),
                };
                (node != NodeGrant::default()).then(|| (name.clone(), node))
            };
            Self { nodes: hosts.iter().enumerate().filter_map(node).collect() }
        };
        let of_job = body.job_gres_list.first().and_then(|it| it.nodes.gres_bit_alloc.as_ref());
        let of_step = body.step_gres_list.first().and_then(|it| it.nodes.gres_bit_alloc.as_ref());
        Some([
            grant(body.job_core_bitmap.as_ref()?, of_job),
            grant(body.step_core_bitmap.as_ref()?, of_step),
        ])
    }

    pub(super) fn is_on(&self, hostlist: Option<&str>) -> bool {
        names(hostlist).is_some_and(|names| names.iter().eq(self.nodes.keys()))
    }

    pub(super) fn check_within(&self, outer: &Self) -> Result<(), String> {
        let holds = self.nodes.iter().all(|(name, own)| {
            let outer = outer.nodes.get(name);
            outer.is_some_and(|it| own.cores.is_subset(&it.cores) && own.gpus.is_subset(&it.gpus))
        });
        require(holds, || format!("{self:?} is not within {outer:?}"))
    }

    pub(super) fn check_disjoint(&self, other: &Self) -> Result<(), String> {
        let holds = self.nodes.iter().all(|(name, own)| {
            let other = other.nodes.get(name);
            other
                .is_none_or(|it| own.cores.is_disjoint(&it.cores) && own.gpus.is_disjoint(&it.gpus))
        });
        require(holds, || format!("{self:?} shares a core or GPU with {other:?}"))
    }
}
