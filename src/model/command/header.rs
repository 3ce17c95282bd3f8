//! The timestamp of each command, and the cluster version that introduced it.

use flurm_base::Time;

use super::Command;
use crate::{
    CLUSTER_VERSION_FAULTS, CLUSTER_VERSION_FEDERATION, CLUSTER_VERSION_OLDEST,
    CLUSTER_VERSION_POLICY, CLUSTER_VERSION_SHAPES,
};

impl Command {
    /// The time at which the leader proposed the command, if it records one.
    pub fn at(&self) -> Option<Time> {
        self.header().0
    }

    /// The least cluster version at which this command may be proposed.
    pub fn version_needed(&self) -> u8 {
        self.header().1
    }

    #[deny(clippy::wildcard_enum_match_arm)]
    fn header(&self) -> (Option<Time>, u8) {
        match self {
            Self::Once { at, command, .. } => {
                let inner = command.as_deref().map_or(0, Self::version_needed);
                (Some(*at), inner.max(CLUSTER_VERSION_FAULTS))
            }
            Self::OfCluster { at, act } => (Some(*at), act.version_needed()),
            Self::PlaceStep { at, .. } | Self::ScheduleSelected { at, .. } => {
                (Some(*at), CLUSTER_VERSION_SHAPES)
            }
            Self::OfFederation { at, .. } => (Some(*at), CLUSTER_VERSION_FEDERATION),
            Self::OfSiteFactor { at, .. } => (Some(*at), CLUSTER_VERSION_POLICY),
            // Every supported release knows the rest. A new command does not belong below.
            Self::WithUsage { report, .. } => (report.at(), CLUSTER_VERSION_OLDEST),
            Self::SignalDelivered { .. } | Self::StepSignalDelivered { .. } => {
                (None, CLUSTER_VERSION_OLDEST)
            }
            Self::Configure { at, .. }
            | Self::Submit { at, .. }
            | Self::Update { at, .. }
            | Self::Requeue { at, .. }
            | Self::Kill { at, .. }
            | Self::Schedule { at, .. }
            | Self::LaunchConfirmed { at, .. }
            | Self::LaunchFailed { at, .. }
            | Self::BatchComplete { at, .. }
            | Self::EpilogComplete { at, .. }
            | Self::TimeLimitReached { at, .. }
            | Self::NodeRegistered { at, .. }
            | Self::NodeNotResponding { at, .. }
            | Self::NodeResponding { at, .. }
            | Self::NodeDown { at, .. }
            | Self::UpdateNode { at, .. }
            | Self::UpdatePartition { at, .. }
            | Self::DeletePartition { at, .. }
            | Self::Purge { at, .. }
            | Self::Warn { at, .. }
            | Self::OfTasks { at, .. }
            | Self::Allocate { at, .. }
            | Self::AllocationOver { at, .. }
            | Self::NewsTold { at, .. }
            | Self::CreateStep { at, .. }
            | Self::StepPartEnded { at, .. }
            | Self::SignalStep { at, .. }
            | Self::StepTimeLimitReached { at, .. }
            | Self::Suspend { at, .. }
            | Self::SuspensionTold { at, .. }
            | Self::Top { at, .. }
            | Self::PutReservation { at, .. }
            | Self::DeleteReservation { at, .. }
            | Self::ReservationOver { at, .. }
            | Self::Preempt { at, .. }
            | Self::SubmitHet { at, .. }
            | Self::OfHet { at, .. }
            | Self::UpdateStep { at, .. }
            | Self::MarkPassed { at, .. }
            | Self::MailSent { at, .. }
            | Self::OfTriggers { at, .. }
            | Self::SetCrontab { at, .. }
            | Self::OfBurst { at, .. }
            | Self::JudgeReservation { at, .. }
            | Self::Reboot { at, .. }
            | Self::Power { at, .. }
            | Self::PowerTold { at, .. }
            | Self::CreateNodes { at, .. }
            | Self::DeleteNode { at, .. }
            | Self::TakeTurns { at, .. }
            | Self::ProgramRan { at, .. }
            | Self::NodePrepared { at, .. }
            | Self::ClientSilent { at, .. }
            | Self::Tune { at, .. }
            | Self::EnergyUsed { at, .. }
            | Self::Quarantine { at, .. }
            | Self::UsersFound { at, .. }
            | Self::NodeLost { at, .. }
            | Self::NodeFenced { at, .. }
            | Self::EvaluateDependencies { at, .. }
            | Self::OfAssociations { at, .. }
            | Self::OfOutbox { at, .. } => (Some(*at), CLUSTER_VERSION_OLDEST),
        }
    }
}
