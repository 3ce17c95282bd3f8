//! Settings that have no field of their own, from cluster versions 24 to 26.
//!
//! An extension is an entry of [`Settings::node_set_lists`] with the name `=KEY=SUBJECT`; no
//! `NodeSet` starts with `=`. The subject is empty for a setting of the whole cluster.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::Key;
use super::values::{Hosts, Stored};
use crate::{Cluster, ClusterAct, NodeName, Settings, Topology, compat_rules};

table! {
    /// The kind of an extension. Stored: the order of the rows must stay.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
    Extension in extension;

    /// By name: a topology of topology.yaml; `None` for the default one.
    Topology = "topology": Option<Topology>, "";
    /// By partition: the name of its topology.
    PartitionTopology = "Topology": &'a str, "racks";
    /// By partition: present with `Exclusive=TOPO`.
    ExclusiveTopology = "ExclusiveTopo": (), "";
    /// Present with `CR_NO_DIST_TOPO_BLOCK`.
    RanksIgnoreTopology = "CR_NO_DIST_TOPO_BLOCK": (), "";
    /// By `RestrictedCoresPerGPU`: the nodes that have this value.
    RestrictedCores = "RestrictedCoresPerGPU": Hosts<'a>, "g[1-8]";
    /// The number of channels of `switch/nvidia_imex`.
    ImexChannels = "imex_channel_count": u32, "2048";
    /// `node_reg_mem_percent`.
    MemoryPercent = "node_reg_mem_percent": u64, "90";
    /// Present with `ReconfigFlags=KeepPowerSaveSettings`.
    KeepPowerSave = "KeepPowerSaveSettings": (), "";
    /// `SuspendExcNodes`.
    SuspendExcNodes = "SuspendExcNodes": &'a str, "n[1-4]:2";
    /// `SuspendExcParts`.
    SuspendExcParts = "SuspendExcParts": &'a str, "main,gpu";
    /// `SuspendExcStates`.
    SuspendExcStates = "SuspendExcStates": &'a str, "down";
    /// Present with `enable_expedited_requeue`.
    ExpeditedRequeue = "enable_expedited_requeue": (), "";
    /// `job_lease`.
    JobLease = "job_lease": u16, "10";
    /// `replacement_wait`.
    ReplacementWait = "replacement_wait": u16, "300";
    /// `max_expedited_requeue`.
    ExpeditedRequeueMax = "max_expedited_requeue": u16, "5";
}

impl Extension {
    /// Its name in the configuration.
    pub const fn key(self) -> &'static str {
        let name = self.prefix().split_at(1).1;
        name.split_at(name.len() - 1).0
    }
}

impl Settings {
    /// Adds an extension.
    pub fn add<K: Key<Extension>>(&mut self, subject: &str, value: K::Value<'_>) {
        self.extend(K::KIND, subject, value.encode());
    }

    /// The `NodeSet`s that list their nodes, each with its hostlist.
    pub fn listed_node_sets(&self) -> impl Iterator<Item = &(String, String)> {
        self.node_set_lists.iter().filter(|(name, _)| !name.starts_with('='))
    }

    /// The subject and stored text of each extension of a kind.
    pub fn extensions(&self, kind: Extension) -> impl Iterator<Item = (&str, &str)> {
        let all = self.node_set_lists.iter();
        all.filter_map(move |(name, value)| Some((name.strip_prefix(kind.prefix())?, &**value)))
    }

    /// Adds the stored text of an extension. Prefer [`Self::add`].
    pub fn extend(&mut self, kind: Extension, subject: &str, value: impl Into<String>) {
        self.node_set_lists.push(([kind.prefix(), subject].concat(), value.into()));
    }

    /// The nodes that have `RestrictedCoresPerGPU`.
    pub(crate) fn cores_per_gpu(&self) -> BTreeMap<NodeName, u16> {
        let all = self.extensions(Extension::RestrictedCores);
        let all = all.filter_map(|(count, nodes)| u16::decode(count).zip(Hosts(nodes).names()));
        all.flat_map(|(count, nodes)| nodes.into_iter().map(move |name| (name, count))).collect()
    }
}

impl Cluster {
    /// The value of an extension that is in force.
    pub fn setting<K: Key<Extension>>(&self, subject: &str) -> Option<K::Value<'_>> {
        Stored::decode(self.extension(K::KIND, subject)?)
    }

    /// The value of a cluster-wide extension that changes a rule of `apply`.
    pub(crate) fn applied_setting<K: Key<Extension>>(&self) -> Option<K::Value<'_>> {
        self.setting::<K>("").filter(|_| compat_rules::applies(self, K::KIND))
    }

    /// The action that sets or removes an extension; `None` if it has that value.
    pub fn override_for<K: Key<Extension>>(
        &self,
        subject: &str,
        value: Option<K::Value<'_>>,
    ) -> Option<ClusterAct> {
        let (kind, value) = (K::KIND, value.map(|value| value.encode()));
        let differs = value.as_deref() != self.extension(kind, subject);
        differs.then(|| ClusterAct::Override { kind, subject: subject.to_owned(), value })
    }

    /// The stored text of an extension that is in force. Prefer [`Self::setting`].
    pub fn extension(&self, kind: Extension, subject: &str) -> Option<&str> {
        match self.overrides.iter().find(|((own, of), _)| *own == kind && of == subject) {
            Some((_, value)) => value.as_deref(),
            None => self.settings.extensions(kind).find(|it| it.0 == subject).map(|it| it.1),
        }
    }
}

#[cfg(test)]
fn round_trip<K: Key<Extension>>(text: &str) {
    let (mut stored, mut copy) = (Cluster::default(), Settings::default());
    stored.settings.extend(K::KIND, "main", text);
    copy.add::<K>("main", stored.setting::<K>("main").unwrap());
    assert_eq!(copy.node_set_lists, [(format!("={}=main", K::KIND.key()), text.to_owned())]);
}
