//! Licenses in `--tres-per-task`, from cluster version 22.
//!
//! Their totals are appended to the job's `--licenses` (`_set_tot_license_req`).

use crate::resources::gres::items;
use crate::{CLUSTER_VERSION_LIMITS, Cluster, Errno, JobSpec, Refusal};

pub(super) const PREFIX: &str = "license/";

/// The licenses of all tasks, such as `a=4,b=2`.
fn of_tasks(spec: &JobSpec) -> Option<String> {
    let text = spec.requests.tres_per_task.as_deref().filter(|text| text.contains(PREFIX))?;
    let tasks = u64::from(spec.size.tasks.unwrap_or(1));
    let total = |(name, _, count): (String, _, u64)| {
        Some(format!("{}={}", name.strip_prefix(PREFIX)?, count.saturating_mul(tasks)))
    };
    items(text).ok()?.into_iter().filter_map(total).reduce(|list, next| list + "," + &next)
}

impl Cluster {
    /// Adds the licenses of a job's tasks to its request, in place of those that `earlier` added.
    ///
    /// # Errors
    /// If the cluster version has no licenses per task, or they are not configured and tracked.
    pub fn add_task_licenses(
        &self,
        spec: &mut JobSpec,
        earlier: Option<&JobSpec>,
    ) -> Result<(), Refusal> {
        let (old, new) = (earlier.and_then(of_tasks), of_tasks(spec));
        if old == new {
            return Ok(());
        }
        self.require_version(CLUSTER_VERSION_LIMITS, "licenses per task")?;
        let all = spec.requests.licenses.as_deref().unwrap_or_default();
        let own = old.and_then(|old| all.strip_suffix(&old)).unwrap_or(all).trim_end_matches(',');
        let all = format!("{own},{}", new.unwrap_or_default());
        spec.requests.licenses =
            Some(all.trim_matches(',').to_owned()).filter(|all| !all.is_empty());
        self.check_licenses(spec)?;
        self.check_task_licenses(spec.requests.tres_per_task.as_deref())
    }

    /// Validates the `--tres-per-task` of a job or step.
    ///
    /// # Errors
    /// If it names a license that is not tracked.
    pub fn check_task_licenses(&self, list: Option<&str>) -> Result<(), Refusal> {
        let named = items(list.unwrap_or_default()).unwrap_or_default();
        let is_tracked = |name: &String| {
            self.settings.accounting.tres.iter().any(|tres| tres.eq_ignore_ascii_case(name))
        };
        match named.iter().find(|(name, ..)| name.starts_with(PREFIX) && !is_tracked(name)) {
            Some((name, ..)) => Err(Refusal::new(
                Errno::ESLURM_INVALID_TRES,
                format!("{name} is not in AccountingStorageTRES"),
            )),
            None => Ok(()),
        }
    }
}
