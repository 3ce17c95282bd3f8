//! Terms of filters. An empty term matches everything, and names match in any case, as in MySQL.

use std::collections::BTreeSet;

use flurm_base::Hostlist;
use flurm_wire::{Errno, List};

pub(super) use crate::context::items;
use crate::{Catalog, Refusal};

/// Returns the clusters that a filter names, or else all.
pub(super) fn clusters(catalog: &Catalog, list: &List<String>) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let named = items(list).iter().map(|name| name.to_lowercase());
    let named: Vec<String> = named.filter(|name| seen.insert(name.clone())).collect();
    if named.is_empty() { catalog.cluster_names() } else { named }
}

/// Returns whether `text` contains `part`, in any case.
pub(super) fn mentions(text: &str, part: &str) -> bool {
    text.to_lowercase().contains(&part.to_lowercase())
}

/// Returns whether `count` is `min`, or within `min..=max` if there is a maximum.
pub(super) fn is_within(count: u64, min: u32, max: u32) -> bool {
    min == 0 || (u64::from(min)..=u64::from(if max == 0 { min } else { max })).contains(&count)
}

/// A list of numbers. Other text matches nothing.
#[derive(Clone, Debug, Default)]
pub(super) struct Numbers(pub(super) Option<BTreeSet<u32>>);

impl Numbers {
    pub(super) fn new(list: &List<String>) -> Self {
        let numbers = items(list).iter().filter_map(|item| item.trim().parse().ok());
        Self((!items(list).is_empty()).then(|| numbers.collect()))
    }

    pub(super) fn accepts(&self, number: u32) -> bool {
        self.0.as_ref().is_none_or(|numbers| numbers.contains(&number))
    }
}

/// A list of names.
#[derive(Clone, Debug, Default)]
pub(super) struct Names(BTreeSet<String>);

impl Names {
    pub(super) fn new(list: &List<String>) -> Self {
        Self(items(list).iter().map(|name| name.to_lowercase()).collect())
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn accepts(&self, name: &str) -> bool {
        self.0.is_empty() || self.0.contains(&name.to_lowercase())
    }
}

/// A hostlist.
#[derive(Clone, Debug, Default)]
pub(super) struct Nodes(Option<BTreeSet<String>>);

impl Nodes {
    pub(super) fn new(expression: Option<&str>) -> Result<Self, Refusal> {
        let parsed = expression.map(Hostlist::parse).transpose().map_err(|error| {
            Refusal::new(Errno::ESLURM_INVALID_NODE_NAME, format!("invalid node list: {error}"))
        })?;
        Ok(Self(parsed.map(|hosts| hosts.iter().collect())))
    }

    pub(super) const fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Returns whether the hostlist `nodes` has one of these nodes.
    pub(super) fn accepts(&self, nodes: &str) -> bool {
        self.0.as_ref().is_none_or(|wanted| {
            Hostlist::parse(nodes)
                .is_ok_and(|hosts| hosts.iter().any(|host| wanted.contains(&host)))
        })
    }
}
