//! Assignment and validation of MCS labels.

use super::{McsLabels, McsSelect};
use crate::{Cluster, Errno, JobSpec, Refusal, Sharing};

impl Cluster {
    /// Whether a user is entitled to a label (`mcs_p_check_mcs_label`); always true for `None`.
    pub fn may_have_label(
        &self,
        uid: u32,
        user: Option<&(String, Vec<u32>)>,
        label: Option<&str>,
    ) -> bool {
        let Some(label) = label else { return true };
        match &self.settings.mcs.labels {
            McsLabels::None | McsLabels::Any => true,
            McsLabels::User => user.is_some_and(|(name, _)| name == label),
            McsLabels::Account => self.is_in_account(uid, label),
            McsLabels::Group(groups) => {
                let gid = groups.iter().find(|(name, _)| name == label).map(|(_, gid)| *gid);
                let own = user.map_or(&[][..], |(_, groups)| groups);
                gid.is_some_and(|gid| own.contains(&gid))
            }
        }
    }

    /// Assigns a job's label or validates the requested one (`mcs_p_set_mcs_label`).
    pub(crate) fn resolve_mcs_label(&self, spec: &mut JobSpec) -> Result<(), Refusal> {
        let rules = &self.settings.mcs;
        let requested = spec.requests.mcs_label.take();
        let apart = spec.sharing == Some(Sharing::Mcs);
        let group = |groups: &[(String, u32)]| {
            let is_in = |(name, gid): &&(String, u32)| {
                let fits = requested.as_ref().is_none_or(|requested| requested == name);
                fits && spec.groups.contains(gid)
            };
            groups.iter().find(is_in).map(|(name, _)| name.clone())
        };
        let own = match &rules.labels {
            McsLabels::None | McsLabels::Any => requested.clone(),
            McsLabels::User => spec.user_name.clone(),
            McsLabels::Account => spec.account.clone(),
            McsLabels::Group(groups) => group(groups),
        };
        if requested.is_some() && own != requested {
            return Err(Refusal::from(Errno::ESLURM_INVALID_MCS_LABEL));
        }
        let needed = rules.enforced || apart;
        if needed && own.is_none() && matches!(rules.labels, McsLabels::Group(_)) {
            return Err(Refusal::from(Errno::ESLURM_INVALID_MCS_LABEL));
        }
        spec.requests.mcs_label = own.filter(|_| requested.is_some() || needed);
        if rules.select == McsSelect::Never && spec.requests.mcs_label.is_some() {
            spec.sharing.take_if(|sharing| *sharing == Sharing::Mcs);
        }
        self.select_by_label(spec);
        Ok(())
    }

    fn select_by_label(&self, spec: &mut JobSpec) {
        if self.version() < crate::CLUSTER_VERSION_LIMITS {
            return crate::legacy::rules::select_by_label(self, spec);
        }
        if self.settings.mcs.select == McsSelect::Always {
            let has_label = spec.requests.mcs_label.is_some();
            spec.requests.details.set_label_selects(has_label);
        }
    }
}
