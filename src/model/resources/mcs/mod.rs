//! Multi-category security (MCS): labels that restrict node sharing (slurm.conf(5), `MCSPlugin`,
//! `MCSParameters`).

mod labels;

use serde::{Deserialize, Serialize};

use crate::{JobSpec, Sharing};

/// The source of labels: `MCSPlugin`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum McsLabels {
    /// `mcs/none`: labels are not validated.
    #[default]
    None,
    /// `mcs/user`: the job's user.
    User,
    /// `mcs/account`: the job's account.
    Account,
    /// `mcs/group`: the first of these groups (name and GID) that the user is in.
    Group(Vec<(String, u32)>),
    /// `mcs/label`: any string.
    Any,
}

/// Which jobs get nodes exclusive to their label.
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

/// MCS settings.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct McsRules {
    /// The source of labels.
    pub labels: McsLabels,
    /// `enforced`: every job gets a label.
    pub enforced: bool,
    /// Which jobs get nodes exclusive to their label.
    pub select: McsSelect,
    /// `privatedata`: a private job is visible to users entitled to its label.
    pub shown: bool,
}

impl JobSpec {
    /// Whether the job's nodes are exclusive to its [tenant](Self::tenant). `--exclusive=mcs` has
    /// no effect without a label.
    pub fn is_tenant_exclusive(&self) -> bool {
        self.sharing == Some(Sharing::User) || self.exclusive_label().is_some()
    }

    /// The MCS label to which the job's nodes are exclusive, unless they are so to its user.
    pub fn exclusive_label(&self) -> Option<&str> {
        let label = self.requests.mcs_label.as_deref()?;
        match self.sharing {
            Some(Sharing::Mcs) => Some(label),
            Some(Sharing::User) => None,
            _ => self.requests.details.label_selects.then_some(label),
        }
    }

    /// The job's identity for `--exclusive=user` and `--exclusive=mcs`: its UID or a hash of its
    /// label.
    pub fn tenant(&self) -> u64 {
        /// Distinguishes label hashes from UIDs.
        const LABEL: u64 = 1 << 63;
        match self.exclusive_label() {
            Some(label) => LABEL | u64::from(flurm_base::fnv1a(label.bytes())),
            None => u64::from(self.uid),
        }
    }
}
