//! Commands, arguments and settings that are newer than [`Command`] and [`crate::Settings`], which are
//! released and cannot grow.

use std::collections::{BTreeMap, BTreeSet};

use flurm_base::RequestKey;
use flurm_conf::{FeatureRules, Geometry, HierarchicalResource};
use serde::{Deserialize, Serialize};

use crate::cluster::apply::Context;
use crate::{Cluster, Command, CommandTexts, Event, Limit, NodeName};

/// An extra argument of a command, from cluster version 27. The handler finds it in its context. Stored:
/// append variants.
///
/// ```
/// use flurm_base::Time;
/// use flurm_model::{Addition, Cluster, ClusterAct, Command, Reply, SettingDetails};
///
/// let mut details = SettingDetails::default();
/// details.has_epilog = true;
/// let at = Time::from_secs(1_000);
/// let command = Command::OfCluster { at, act: ClusterAct::PurgeExpired };
/// let command = command.with(Addition::Settings(details));
///
/// // No leader can propose it while a replica may be too old to read it.
/// let mut cluster = Cluster::default();
/// assert!(command.encode_for(&cluster).is_err());
/// cluster.apply(&Command::OfCluster { at, act: ClusterAct::Finalize(27) });
/// let entry = command.encode_for(&cluster).unwrap();
/// assert_eq!(Command::decode(&entry).unwrap(), command);
/// assert_eq!(cluster.apply(&command).reply, Reply::Done);
/// assert!(cluster.setting_details().has_epilog);
/// ```
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Addition {
    /// For [`Command::Configure`], or for [`crate::ClusterAct::PurgeExpired`], which it replaces.
    Settings(SettingDetails),
    /// For [`Command::SignalStep`] with SIGKILL: the UID of the sender, for accounting.
    StepKiller(u32),
    /// For [`Command::Schedule`] and [`Command::ScheduleSelected`] that were planned before a
    /// submission was committed: its key. The command is stale unless it starts that job.
    Submission(RequestKey),
    /// For the submission of a batch job or a hetjob: its user's key.
    SubmitKey(crate::SubmitKey),
    /// A decision of the idle GPU policy.
    IdleGpus(crate::IdleGpuChange),
    /// For [`Command::CreateNodes`].
    NodeSettings(crate::NodeSettings),
    /// For [`Command::NodeRegistered`].
    Features(crate::ReportedFeatures),
    /// For [`Command::Kill`]: a pending component of a hetjob is cancelled without the others.
    Component,
    /// For `srun --async` and swait.
    AsyncSteps(crate::AsyncChange),
}

/// The settings from cluster version 27. Stored: append fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct SettingDetails {
    /// Whether slurm.conf has an `Epilog`.
    pub has_epilog: bool,
    /// `SchedulerParameters=extra_constraints`.
    pub has_extra_constraints: bool,
    /// The nodes of slurm.conf with `State=EXTERNAL`.
    pub external_nodes: BTreeSet<NodeName>,
    /// The seconds of `SuspendTime`, for each node of slurm.conf that has its own.
    pub suspend_times: BTreeMap<NodeName, Limit>,
    /// helpers.conf, with `NodeFeaturesPlugins=node_features/helpers`.
    pub helpers: Option<FeatureRules>,
    /// resources.yaml.
    pub resources: Vec<HierarchicalResource>,
    /// The topologies of rings or tori, by name. The default one also has the empty name.
    pub geometries: BTreeMap<String, Geometry>,
    /// `SlurmctldParameters=enable_stepmgr`.
    pub enables_step_managers: bool,
    /// The flat topologies with `alpha_step_rank`, named as in [`Self::geometries`].
    pub name_ordered_topologies: BTreeSet<String>,
}

impl Addition {
    /// The cluster version from which it can be proposed.
    pub const fn version_needed(&self) -> u8 {
        match self {
            Self::Settings(_)
            | Self::StepKiller(_)
            | Self::Submission(_)
            | Self::SubmitKey(_)
            | Self::NodeSettings(_)
            | Self::Features(_)
            | Self::Component
            | Self::AsyncSteps(_)
            | Self::IdleGpus(_) => crate::cluster::version::CLUSTER_VERSION_DETAILS,
        }
    }
}

impl Command {
    /// Attaches an addition. Only a receipt may be added afterwards: the result is a
    /// [`Command::Packed`], the one variant whose contents are private.
    pub fn with(self, addition: Addition) -> Self {
        let (mut texts, command) = match self {
            Self::Packed { texts, command } => (texts, command),
            plain => (CommandTexts::default(), Box::new(plain)),
        };
        texts.addition = Some(Box::new(addition));
        Self::Packed { texts, command }
    }

    /// The launch that the command submits, if it is for `srun --async`.
    pub(crate) fn async_launch(&self) -> Option<&crate::StepLaunch> {
        let Self::Packed { texts, .. } = self else { return None };
        match texts.addition.as_deref()? {
            Addition::AsyncSteps(crate::AsyncChange::Submit(launch)) => Some(launch),
            _ => None,
        }
    }

    /// Like [`Self::with`], for an addition that is omitted while `cluster` cannot store it.
    pub fn with_optional(self, addition: Addition, cluster: &Cluster) -> Self {
        if cluster.version() < addition.version_needed() { self } else { self.with(addition) }
    }
}

impl Cluster {
    /// The settings that [`Self::settings`] does not have.
    pub fn setting_details(&self) -> &SettingDetails {
        &self.setting_details
    }

    /// Replaces them without a reconfiguration.
    pub(crate) fn replace_setting_details(&mut self, cx: &mut Context<'_>, new: &SettingDetails) {
        let before = std::mem::replace(&mut self.setting_details, new.clone().into());
        if *before != (SettingDetails { has_epilog: before.has_epilog, ..new.clone() }) {
            self.reindex_tables();
            self.follow_setting_details(cx, &before);
            cx.events.push(Event::Configured);
        }
    }

    /// Applies them to the nodes and jobs, once the tables are indexed.
    pub(crate) fn follow_setting_details(&mut self, cx: &mut Context<'_>, before: &SettingDetails) {
        self.apply_node_settings(cx);
        if before.resources != self.setting_details.resources {
            self.charge_all_layers();
            self.hold_all_for_invalid_licenses(cx);
        }
    }

    /// Whether the node takes no job because it is COMPLETING. An `Epilog` may rely on that, for example
    /// to clean up after a user's last job. Without one, the node's other resources stay available.
    pub fn awaits_epilog(&self, node: &NodeName) -> bool {
        self.setting_details.has_epilog
            && self.node_use(node).ending > 0
            && !flurm_base::planted::is("model_starts_during_epilogs")
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Reply;
    use crate::test_support::{ALICE, Fixture, spec};

    #[test]
    fn an_early_start_is_only_for_its_own_submission() {
        let (own, other) = (RequestKey([1; 16]), RequestKey([2; 16]));
        for (keys, starts) in [(&[own, other][..], true), (&[other, own], false), (&[other], false)]
        {
            let mut fixture = Fixture::new(1);
            let submit = |key: &RequestKey| fixture.submit_with(Some(*key), ALICE, spec()).unwrap();
            let first = Vec::from_iter(keys.iter().map(submit))[0];
            let planned = vec![fixture.start_of(first, &["n1"])];
            let start = Command::Schedule { at: fixture.now, starts: planned, reasons: Vec::new() };
            let reply = fixture.apply(&start.with(Addition::Submission(own))).reply;
            assert_eq!(reply != Reply::Stale, starts, "{keys:?}");
            assert_eq!(fixture.job(first).allocation.is_some(), starts, "{keys:?}");
        }
    }
}
