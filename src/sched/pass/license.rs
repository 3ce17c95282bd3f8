//! License accounting during a pass.

use std::collections::BTreeMap;

use flurm_base::Time;
use flurm_base::license::LicenseList;
use flurm_model::{Cluster, JobSpec, KeptLicenses, Layers, License};

/// Free count of each license, and the counts held by reservations.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Licenses(BTreeMap<String, u32>, KeptLicenses, Time, Layers);

impl Licenses {
    /// Reads the cluster's current license usage.
    pub fn of(cluster: &Cluster, now: Time) -> Self {
        let free = |one: License<'_>| (one.name.to_owned(), cluster.free_licenses(one));
        let layers = cluster.layers();
        let layered = layers.names().map(|name| (name.to_owned(), u32::MAX));
        let free = cluster.licenses().map(free).chain(layered).collect();
        Self(free, cluster.kept_licenses(), now, layers)
    }

    /// The layers of the hierarchical resources, which are unlimited as licenses.
    pub(crate) const fn layers(&self) -> &Layers {
        &self.3
    }

    pub(crate) const fn layers_mut(&mut self) -> &mut Layers {
        &mut self.3
    }

    /// Selects licenses for a job; `None` if too few are free.
    pub(crate) fn choose(&self, spec: &JobSpec) -> Option<Vec<(String, u32)>> {
        flurm_model::choose_licenses(spec, |name| self.free_for(spec, name))
    }

    pub(crate) fn free_for(&self, spec: &JobSpec, name: &str) -> Option<u32> {
        let kept = flurm_model::licenses_kept_from(&self.1, spec, self.2, name);
        self.0.get(name).map(|free| free.saturating_sub(kept))
    }

    /// The requested licenses of which too few are free, with the requested and the free count.
    pub(crate) fn short_for(&self, spec: &JobSpec) -> Vec<(String, u32, u32)> {
        let list = spec.requests.licenses.as_deref().and_then(LicenseList::parse);
        let counts = list.into_iter().flat_map(|list| list.items).map(|(name, needed)| {
            let free = self.free_for(spec, &name).unwrap_or(0);
            (name, needed, free)
        });
        counts.filter(|(_, needed, free)| free < needed).collect()
    }

    /// How many of `licenses` are not free.
    pub(crate) fn missing(&self, spec: &JobSpec, licenses: &[(String, u32)]) -> Vec<(String, u32)> {
        let missing = |(name, count): &(String, u32)| {
            let missing = count.saturating_sub(self.free_for(spec, name).unwrap_or(0));
            (missing > 0).then(|| (name.clone(), missing))
        };
        licenses.iter().filter_map(missing).collect()
    }

    /// Marks licenses as used.
    pub(crate) fn take(&mut self, licenses: &[(String, u32)]) {
        for (name, count) in licenses {
            if let Some(free) = self.0.get_mut(name) {
                *free = free.saturating_sub(*count);
            }
        }
    }

    /// Takes as many of `licenses` as are free, and returns those.
    pub(crate) fn take_free(&mut self, licenses: &[(String, u32)]) -> Vec<(String, u32)> {
        let free = |name: &str| self.0.get(name).copied().unwrap_or(0);
        let taken: Vec<_> =
            licenses.iter().map(|(name, count)| (name.clone(), free(name).min(*count))).collect();
        self.take(&taken);
        taken
    }

    /// Releases licenses.
    pub(crate) fn give_back(&mut self, licenses: &[(String, u32)]) {
        for (name, count) in licenses {
            if let Some(free) = self.0.get_mut(name) {
                *free = free.saturating_add(*count);
            }
        }
    }

    #[cfg(test)]
    pub(crate) fn put(&mut self, name: &str, free: u32) {
        self.0.insert(name.to_owned(), free);
    }
}
