//! Labels by which jobs keep each other off their nodes (slurm.conf(5), `MCSPlugin`, `MCSParameters`).

use serde::{Deserialize, Serialize};

use crate::{Cluster, Errno, JobSpec, Refusal, Sharing};

/// What labels there are.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum McsLabels {
    /// `mcs/none`: they say nothing.
    #[default]
    None,
    /// `mcs/user`: the job's user.
    User,
    /// `mcs/account`: the job's account.
    Account,
    /// `mcs/group`: the first of these groups, by name and number, that the user is in.
    Group(Vec<(String, u32)>),
    /// `mcs/label`: any word.
    Any,
}

/// Which jobs keep others off their nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum McsSelect {
    /// `ondemandselect`: those with `--exclusive=mcs`.
    #[default]
    OnDemand,
    /// `noselect`: none.
    Never,
    /// `select`: all that have a label.
    Always,
}

/// The rules of labels.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct McsRules {
    /// What labels there are.
    pub labels: McsLabels,
    /// `enforced`: every job has one.
    pub enforced: bool,
    /// Who keeps others off.
    pub select: McsSelect,
    /// `privatedata`: where jobs are private, who may have a job's label sees it.
    pub shown: bool,
}

impl Cluster {
    /// Whether a user may have a label (`mcs_p_check_mcs_label`); everybody has none.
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

    /// Gives a job its label, or refuses the one that it asks for (source: `mcs_p_set_mcs_label`).
    pub(crate) fn settle_label(&self, spec: &mut JobSpec) -> Result<(), Refusal> {
        let rules = &self.settings.mcs;
        let asked = spec.requests.mcs_label.take();
        let apart = spec.sharing == Some(Sharing::Mcs);
        let group = |groups: &[(String, u32)]| {
            let is_in = |(name, gid): &&(String, u32)| {
                let fits = asked.as_ref().is_none_or(|asked| asked == name);
                fits && spec.groups.contains(gid)
            };
            groups.iter().find(is_in).map(|(name, _)| name.clone())
        };
        let own = match &rules.labels {
            McsLabels::None | McsLabels::Any => asked.clone(),
            McsLabels::User => spec.user_name.clone(),
            McsLabels::Account => spec.account.clone(),
            McsLabels::Group(groups) => group(groups),
        };
        if asked.is_some() && own != asked {
            return Err(Refusal::from(Errno::InvalidMcsLabel));
        }
        let needed = rules.enforced || apart;
        if needed && own.is_none() && matches!(rules.labels, McsLabels::Group(_)) {
            return Err(Refusal::from(Errno::InvalidMcsLabel));
        }
        spec.requests.mcs_label = own.filter(|_| asked.is_some() || needed);
        let labelled = spec.requests.mcs_label.is_some();
        match (rules.select, spec.sharing) {
            (McsSelect::Always, None) if labelled => spec.sharing = Some(Sharing::Mcs),
            // Without a label to go by there is nobody to keep off.
            (_, Some(Sharing::Mcs)) if !labelled || rules.select == McsSelect::Never => {
                spec.sharing = None;
            }
            _ => {}
        }
        Ok(())
    }
}

impl JobSpec {
    /// Who it is to jobs that share nodes with some only: its user, or its label.
    pub fn tenant(&self) -> u64 {
        /// Marks a label: users have smaller numbers.
        const LABEL: u64 = 1 << 63;
        match (self.sharing, &self.requests.mcs_label) {
            (Some(Sharing::Mcs), Some(label)) => {
                LABEL | u64::from(flurm_base::fnv1a(label.bytes()))
            }
            _ => u64::from(self.uid),
        }
    }
}
