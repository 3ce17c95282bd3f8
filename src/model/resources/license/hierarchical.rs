//! Hierarchical resources (resources.yaml): licenses whose pools belong to sets of nodes.
//!
//! As a license, such a resource is unlimited. Its layers restrict the nodes that a job may get.

use std::collections::BTreeMap;
use std::sync::Arc;

use flurm_base::license::LicenseList;
use flurm_base::{BitSet, JobId};
use flurm_conf::{HierarchicalResource, INFINITE, ResourceMode};
use serde::{Deserialize, Serialize};

use crate::{Cluster, JobSpec};

/// The positions of a resource and of one of its layers.
type LayerId = (usize, usize);

/// What a job holds of one layer. Stored: append fields.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Charge {
    layer: LayerId,
    amount: u64,
}

/// A resource with the node indexes and the count of each layer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Hierarchy {
    name: String,
    mode: ResourceMode,
    layers: Vec<(BitSet, u32)>,
}

impl Hierarchy {
    pub(crate) fn all_of(cluster: &Cluster) -> Arc<[Self]> {
        let hierarchy = |resource: &HierarchicalResource| {
            let layers = resource.layers.iter().map(|layer| {
                let nodes = layer.nodes.iter().filter_map(|name| cluster.node(name));
                (nodes.map(|node| node.index as usize).collect(), layer.count)
            });
            Self { name: resource.name.clone(), mode: resource.mode, layers: layers.collect() }
        };
        cluster.setting_details.resources.iter().map(hierarchy).collect()
    }
}

/// The nodes that the layers leave to a job, by index.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LayerLimits {
    /// The nodes that it may have.
    pub allowed: BitSet,
    /// Sets of nodes, each with the number of them that it may have.
    pub caps: Vec<(BitSet, u64)>,
}

/// The layers of all hierarchical resources, and their use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Layers {
    resources: Arc<[Hierarchy]>,
    used: BTreeMap<LayerId, u64>,
}

impl Layers {
    /// The names of the resources.
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.resources.iter().map(|resource| resource.name.as_str())
    }

    /// The same layers without any use.
    #[must_use]
    pub fn idle(&self) -> Self {
        Self { resources: Arc::clone(&self.resources), used: BTreeMap::new() }
    }

    /// The amount that jobs hold of a layer, by its position in [`crate::SettingDetails::resources`].
    pub fn used(&self, resource: usize, layer: usize) -> u64 {
        self.used.get(&(resource, layer)).copied().unwrap_or(0)
    }

    fn free(&self, (resource, layer): LayerId) -> u64 {
        match self.resources[resource].layers[layer].1 {
            INFINITE => u64::MAX,
            count => u64::from(count).saturating_sub(self.used(resource, layer)),
        }
    }

    /// The positions of the resources in a request, with their counts.
    fn requested(&self, spec: &JobSpec) -> Vec<(usize, u64)> {
        let text = spec.requests.licenses.as_deref().filter(|_| !self.resources.is_empty());
        let items = text.and_then(LicenseList::parse).unwrap_or_default().items;
        let position = |name: &str| self.names().position(|own| own == name);
        items.iter().filter_map(|(name, count)| Some((position(name)?, (*count).into()))).collect()
    }

    /// `None` if the job requests no hierarchical resource.
    pub fn limits(&self, spec: &JobSpec) -> Option<LayerLimits> {
        let (mut allowed, mut caps) = (None::<BitSet>, Vec::new());
        for (at, count) in self.requested(spec) {
            let (mut open, mut closed) = (BitSet::new(), BitSet::new());
            let Hierarchy { mode, layers, .. } = &self.resources[at];
            for (layer, (nodes, _)) in layers.iter().enumerate() {
                flurm_base::work::tick();
                let times = self.free((at, layer)).checked_div(count).unwrap_or(u64::MAX);
                if times > 0 {
                    open.union_with(nodes)
                } else {
                    closed.union_with(nodes)
                }
                if *mode == ResourceMode::PerNode && (1..nodes.len() as u64).contains(&times) {
                    caps.push((nodes.clone(), times));
                }
            }
            if *mode != ResourceMode::OneLayer {
                open.subtract(&closed);
            }
            allowed.iter().for_each(|earlier| open.intersect_with(earlier));
            allowed = Some(open);
        }
        Some(LayerLimits { allowed: allowed?, caps })
    }

    fn charges(&self, spec: &JobSpec, nodes: &BitSet) -> Vec<Charge> {
        let mut all = Vec::new();
        for (at, count) in self.requested(spec) {
            let Hierarchy { mode, layers, .. } = &self.resources[at];
            let touched = layers.iter().enumerate().filter(|(_, (own, _))| own.intersects(nodes));
            let mut charges = touched.map(|(layer, (own, _))| {
                let per_node = *mode == ResourceMode::PerNode;
                let times =
                    if per_node { nodes.iter().filter(|it| own.contains(*it)).count() } else { 1 };
                Charge { layer: (at, layer), amount: count * times as u64 }
            });
            if *mode == ResourceMode::OneLayer {
                let fitting = charges.clone().find(|it| it.amount <= self.free(it.layer));
                all.extend(fitting.or_else(|| charges.next()));
            } else {
                all.extend(charges);
            }
        }
        all
    }

    /// Charges a job that starts on `nodes`.
    pub fn take(&mut self, spec: &JobSpec, nodes: impl Iterator<Item = u32>) {
        if !self.resources.is_empty() {
            self.add(&self.charges(spec, &nodes.map(|index| index as usize).collect()));
        }
    }

    fn add(&mut self, charges: &[Charge]) {
        charges.iter().for_each(|it| *self.used.entry(it.layer).or_default() += it.amount);
    }
}

impl LayerLimits {
    fn admit(&self, nodes: &BitSet) -> bool {
        let within = |(own, most): &(BitSet, u64)| {
            nodes.iter().filter(|node| own.contains(*node)).count() as u64 <= *most
        };
        nodes.is_subset(&self.allowed) && self.caps.iter().all(within)
    }
}

impl Cluster {
    /// The layers of the hierarchical resources. Takes time in proportion to the jobs that hold any.
    pub fn layers(&self) -> Layers {
        let mut layers =
            Layers { resources: Arc::clone(&self.index.hierarchies), ..Layers::default() };
        self.layer_charges.values().for_each(|charges| layers.add(charges));
        layers
    }

    pub(crate) fn hierarchical_resource(&self, name: &str) -> Option<&HierarchicalResource> {
        self.setting_details.resources.iter().find(|resource| resource.name == name)
    }

    fn requests_layers(&self, spec: &JobSpec) -> bool {
        spec.requests.licenses.is_some() && !self.setting_details.resources.is_empty()
    }

    /// Whether the layers have room for a job on `nodes`.
    pub(crate) fn fits_layers(&self, spec: &JobSpec, nodes: impl Iterator<Item = u32>) -> bool {
        let limits = self.requests_layers(spec).then(|| self.layers().limits(spec)).flatten();
        limits.is_none_or(|limits| limits.admit(&nodes.map(|index| index as usize).collect()))
    }

    /// Charges a job for the nodes and the request that it has now.
    pub(crate) fn charge_layers(&mut self, id: JobId) {
        self.layer_charges.remove(&id);
        if self.requests_layers(&self.jobs[&id].spec) {
            self.charge(&mut self.layers(), id);
        }
    }

    /// Charges all jobs anew, after the layers have changed.
    pub(crate) fn charge_all_layers(&mut self) {
        self.layer_charges.clear();
        let mut layers = self.layers();
        for id in Vec::from_iter(self.holding().map(|job| job.id)) {
            self.charge(&mut layers, id);
        }
    }

    fn charge(&mut self, layers: &mut Layers, id: JobId) {
        let job = &self.jobs[&id];
        let shares = job.allocation.iter().flat_map(|all| &all.shares).filter(|it| it.is_open());
        let nodes = shares.filter_map(|share| Some(self.node(&share.node)?.index as usize));
        let charges = layers.charges(&job.spec, &nodes.collect());
        if !charges.is_empty() && !flurm_base::planted::is("model_forgets_layer_charges") {
            layers.add(&charges);
            self.layer_charges.insert(id, charges);
        }
    }

    /// Replaces the variables in a request, as in `power:full_node`, with their values.
    pub(super) fn expand_resource_variables(&self, request: &mut String) {
        let item = |item: &str| {
            let text = item.trim_end_matches([',', ';', '|']);
            let (name, variable) = text.split_once([':', '='])?;
            let value = self.hierarchical_resource(name)?.variables.get(variable)?;
            Some(format!("{name}:{value}{}", &item[text.len()..]))
        };
        if !self.setting_details.resources.is_empty() {
            let items = request.split_inclusive([',', ';', '|']);
            *request = items.map(|it| item(it).unwrap_or_else(|| it.to_owned())).collect();
        }
    }
}
