//! Changes of associations, QOS and usage that come from the accounting storage.

use flurm_base::Time;
use serde::{Deserialize, Serialize};

use crate::Cluster;
use crate::cluster::apply::{Events, Outcome};

/// The difference between two sets of associations.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AssociationChanges {}

/// A change that comes from the accounting storage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AssociationAct {
    /// Adds, modifies and removes associations.
    Change(AssociationChanges),
}

impl Cluster {
    pub(crate) fn act_on_associations(
        &mut self,
        _: Time,
        _: &AssociationAct,
        _: &mut Events,
    ) -> Outcome {
        Err(crate::Errno::InvalidAccount.into())
    }
}
