//! License requests that omit the server, or that the configuration no longer allows.

use flurm_base::JobId;

use super::LicenseList;
use crate::cluster::apply::Context;
use crate::job::lifecycle::hold_for;
use crate::{Cluster, Event, Hold, Reason};

impl Cluster {
    /// With `LicenseParameters=RemoteFuzzyMatch`, the remote license that `name` abbreviates, if
    /// only one server has it and no local license is called so.
    pub fn remote_license(&self, name: &str) -> Option<String> {
        if !self.settings.programs.has_fuzzy_licenses
            || self.settings.licenses.iter().any(|(known, _)| known == name)
            || self.hierarchical_resource(name).is_some()
        {
            return None;
        }
        let remote = self.settings.accounting.associations.remote.iter().map(|it| it.license().0);
        let mut matches =
            remote.filter(|full| full.split_once('@').is_some_and(|(short, _)| short == name));
        matches.next().filter(|_| matches.next().is_none())
    }

    /// Rewrites a request with the full names of [remote licenses](Self::remote_license), and the
    /// values of the variables of hierarchical resources.
    pub fn complete_license_names(&self, request: &mut Option<String>) {
        request.iter_mut().for_each(|request| self.expand_resource_variables(request));
        let is_on = self.settings.programs.has_fuzzy_licenses;
        let Some(list) = request.as_deref().filter(|_| is_on).and_then(LicenseList::parse) else {
            return;
        };
        if list.items.iter().any(|(name, _)| !name.contains('@')) {
            let item = |(name, count): &(String, u32)| {
                format!("{}:{count}", self.remote_license(name).as_deref().unwrap_or(name))
            };
            *request = Some(Vec::from_iter(list.items.iter().map(item)).join(if list.any {
                "|"
            } else {
                ";"
            }));
        }
    }

    pub(crate) fn hold_all_for_invalid_licenses(&mut self, cx: &mut Context<'_>) {
        let licensed = self.pending().filter(|job| job.spec.requests.licenses.is_some());
        for id in Vec::from_iter(licensed.map(|job| job.id)) {
            self.hold_for_invalid_licenses(cx, id);
        }
    }

    /// Holds a pending job that requests more than is configured (`restore_job_licenses`). Remote
    /// licenses are spared, because they are unknown until the accounting storage has answered.
    pub(crate) fn hold_for_invalid_licenses(&mut self, cx: &mut Context<'_>, id: JobId) {
        let job = &self.jobs[&id];
        if job.hold == Hold::None
            && let Some(request) =
                job.spec.requests.licenses.as_ref().filter(|it| !it.contains('@'))
            && self.check_licenses(&job.spec).is_err()
        {
            let text = format!("License request '{request}' is no longer valid, holding job");
            self.change_job(cx.at, id, |job, _| hold_for(job, Reason::HeldAdmin, &text));
            cx.events.push(Event::JobChanged(id));
        }
    }
}
