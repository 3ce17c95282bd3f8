//! License validation, usage and allocation.
//!
//! A job keeps its licenses until all its nodes are freed, even while suspended or after the
//! configured count is reduced.

pub(crate) mod hierarchical;
mod names;
#[cfg(test)]
mod tests;

use flurm_base::Time;
use flurm_base::license::LicenseList;

use flurm_conf::associations::Resource;

use crate::{Actor, Cluster, Errno, Job, JobSpec, Refusal};

/// The names and counts of the licenses that a job holds.
type Held = Vec<(String, u32)>;

/// The counts of one license.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct License<'a> {
    /// Its name.
    pub name: &'a str,
    /// Configured count.
    pub total: u32,
    /// Allocated count; can exceed `total` after a reconfiguration.
    pub used: u32,
}

impl Cluster {
    /// The count of a license that jobs can take: neither allocated nor in use elsewhere.
    pub fn free_licenses(&self, license: License<'_>) -> u32 {
        let deficit = self.settings.accounting.license_deficits.get(license.name);
        license.total.saturating_sub(license.used).saturating_sub(deficit.copied().unwrap_or(0))
    }

    /// Computes, for each resource that is not in `earlier`, how much of `LastConsumed` is neither
    /// allocated here nor the share of other clusters (licenses.html, "Dynamic licenses").
    pub(crate) fn measure_license_deficits(&mut self, earlier: &[Resource]) {
        let accounting = &mut self.settings.accounting;
        let known = std::mem::take(&mut accounting.license_deficits);
        for resource in &accounting.associations.remote {
            let (name, total) = resource.license();
            let used = self.index.licenses.get(&name).copied().unwrap_or(0);
            let expected = resource.count.saturating_sub(total).saturating_add(used);
            let deficit = match earlier.contains(resource) {
                true => known.get(&name).copied().unwrap_or(0),
                false => resource.last_consumed.saturating_sub(expected),
            };
            if deficit > 0 {
                accounting.license_deficits.insert(name, deficit);
            }
        }
    }

    /// All licenses, in configuration order.
    pub fn licenses(&self) -> impl Iterator<Item = License<'_>> {
        let used = |name: &str| self.index.licenses.get(name).copied().unwrap_or(0);
        let license = move |(name, total): &'_ (String, u32)| (*total, used(name));
        self.settings.licenses.iter().map(move |entry| {
            let (total, used) = license(entry);
            License { name: &entry.0, total, used }
        })
    }

    /// Validates a job's `--licenses`.
    ///
    /// # Errors
    /// If the list is malformed, names an unknown license or exceeds a configured count.
    pub fn check_licenses(&self, spec: &JobSpec) -> Result<(), Refusal> {
        let Some(text) = &spec.requests.licenses else { return Ok(()) };
        if self.version() < crate::CLUSTER_VERSION_LIMITS {
            crate::legacy::rules::check_license_names(text)?;
        }
        let refuse = |text: String| Err(Refusal::new(Errno::ESLURM_INVALID_LICENSES, text));
        let Some(list) = LicenseList::parse(text) else {
            return refuse(format!("{text} is not a list of licenses"));
        };
        for (name, count) in &list.items {
            if let Some(resource) = self.hierarchical_resource(name) {
                if list.any {
                    return refuse(format!(
                        "the hierarchical resource {name} cannot be an alternative"
                    ));
                }
                if resource.layers.iter().all(|layer| layer.count < *count) {
                    return refuse(format!("no layer of {name} has {count}"));
                }
                continue;
            }
            match self.settings.licenses.iter().find(|(known, _)| known == name) {
                None => return refuse(format!("unknown license {name}")),
                Some((_, total)) if count > total => {
                    return refuse(format!("only {total} {name} licenses are configured"));
                }
                Some(_) => {}
            }
        }
        Ok(())
    }

    /// Validates `Licenses=` of a running job, and returns its new request and holding. The owner may
    /// only give all licenses back; an operator may oversubscribe them (scontrol(1)).
    pub(crate) fn running_licenses(
        &self,
        job: &Job,
        by: Actor,
        text: String,
    ) -> Result<(Option<String>, Held), Refusal> {
        let mut spec = (*job.spec).clone();
        let is_same = spec.requests.licenses.as_deref().unwrap_or("") == text;
        spec.requests.licenses = Some(text).filter(|text| !text.is_empty());
        if is_same {
            return Ok((job.spec.requests.licenses.clone(), job.licenses.clone()));
        }
        self.check_licenses(&spec)?;
        if !by.privileged && spec.requests.licenses.is_some() {
            return Err(Refusal::from(Errno::ESLURM_ACCESS_DENIED));
        }
        let free = |name: &str| self.licenses().find(|one| one.name == name);
        let held = choose(&spec, |name| free(name).map(|one| self.free_licenses(one)));
        let held = held.or_else(|| choose(&spec, |_| Some(u32::MAX))).unwrap_or_default();
        Ok((spec.requests.licenses.clone(), held))
    }

    /// The licenses that a job would get if it started; `None` if they are unavailable.
    pub(crate) fn licenses_for(&self, at: Time, job: &Job) -> Option<Vec<(String, u32)>> {
        let kept = self.kept_licenses();
        let kept = |name: &str| crate::licenses_kept_from(&kept, &job.spec, at, name);
        let free = |one: License<'_>| self.free_licenses(one);
        let free = self.licenses().map(|one| (one.name, free(one).saturating_sub(kept(one.name))));
        let layered = self.setting_details.resources.iter().map(|it| (&*it.name, u32::MAX));
        let free: std::collections::BTreeMap<&str, u32> = free.chain(layered).collect();
        choose(&job.spec, |name| free.get(name).copied())
    }
}

/// Selects a job's licenses: all requested ones, or the first available of a `|` list. `None` if
/// they are unavailable.
pub fn choose(spec: &JobSpec, free: impl Fn(&str) -> Option<u32>) -> Option<Vec<(String, u32)>> {
    let Some(text) = &spec.requests.licenses else { return Some(Vec::new()) };
    let list = LicenseList::parse(text)?;
    let forgets = flurm_base::planted::is("model_forgets_licenses");
    let has =
        |(name, count): &&(String, u32)| forgets || free(name).is_some_and(|free| free >= *count);
    if list.any {
        return list.items.iter().find(has).map(|one| vec![one.clone()]);
    }
    list.items.iter().all(|one| has(&one)).then_some(list.items)
}
