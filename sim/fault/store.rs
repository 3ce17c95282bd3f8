//! Lasting faults of one controller's embedded accounting store.

use std::rc::Rc;

use serde::Deserialize;

use super::Act;
use super::plan::Planner;
use super::{Fault, once_to_thrice, seconds};
use crate::cluster::Cluster;
use crate::spec::{CountRange, SpanRange};
use crate::world::act::StoreFault;
use crate::world::trouble::Trouble;
use crate::world::{self, MachineId, Nanos};

impl StoreFault {
    pub(super) fn happen(self, cluster: &Rc<Cluster>, lasts: Nanos) {
        match self {
            Self::LeaderOutage => {
                let Some(leader) = cluster.leader() else { return };
                let trouble = Trouble { store_percent: 100, ..Trouble::default() };
                Act::Trouble(leader, trouble).happen(cluster, lasts);
            }
            Self::Damage(machine) => {
                world::with(|w| w.machine_mut(machine).disk.damage_databases())
            }
        }
    }

    pub(super) fn words(self, name: impl Fn(MachineId) -> String) -> String {
        match self {
            Self::LeaderOutage => "outage of the leader's store".to_owned(),
            Self::Damage(machine) => format!("damage to the store of {}", name(machine)),
        }
    }
}

/// Plans [`StoreFault::LeaderOutage`].
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct LeaderStoreOutage {
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
    /// Duration.
    #[serde(default = "seconds")]
    lasts: SpanRange,
}

impl Fault for LeaderStoreOutage {
    fn plan(&self, planner: &mut Planner<'_>) {
        planner.repeat(self.times, self.lasts, |_| Some(Act::Store(StoreFault::LeaderOutage)));
    }
}

/// Plans [`StoreFault::Damage`], always for the controller that may lose its disk: a trimmed
/// record may be in only two stores.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct StoreDamage {
    /// Number of occurrences.
    #[serde(default = "once_to_thrice")]
    times: CountRange,
}

impl Fault for StoreDamage {
    fn plan(&self, planner: &mut Planner<'_>) {
        let damage = StoreFault::Damage(planner.victim());
        planner.repeat(self.times, seconds(), |_| Some(Act::Store(damage)));
    }
}
