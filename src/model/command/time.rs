//! The timestamp of a command.

use flurm_base::Time;

use super::Command;

impl Command {
    /// The time at which the leader proposed the command, if it records one.
    #[rustfmt::skip]
    pub fn at(&self) -> Option<Time> {
        match self {
            Self::Configure { at, .. } | Self::Submit { at, .. }
            | Self::Update { at, .. } | Self::Requeue { at, .. }
            | Self::Kill { at, .. } | Self::Schedule { at, .. }
            | Self::ScheduleSelected { at, .. }
            | Self::LaunchConfirmed { at, .. } | Self::LaunchFailed { at, .. }
            | Self::BatchComplete { at, .. } | Self::EpilogComplete { at, .. }
            | Self::TimeLimitReached { at, .. } | Self::NodeRegistered { at, .. }
            | Self::NodeNotResponding { at, .. } | Self::NodeResponding { at, .. }
            | Self::NodeDown { at, .. } | Self::UpdateNode { at, .. }
            | Self::UpdatePartition { at, .. } | Self::DeletePartition { at, .. }
            | Self::Purge { at, .. } | Self::Warn { at, .. }
            | Self::OfTasks { at, .. } | Self::Allocate { at, .. }
            | Self::AllocationOver { at, .. } | Self::NewsTold { at, .. }
            | Self::PlaceStep { at, .. }
            | Self::CreateStep { at, .. } | Self::StepPartEnded { at, .. }
            | Self::SignalStep { at, .. } | Self::StepTimeLimitReached { at, .. }
            | Self::Suspend { at, .. } | Self::SuspensionTold { at, .. }
            | Self::Top { at, .. } | Self::PutReservation { at, .. }
            | Self::DeleteReservation { at, .. } | Self::ReservationOver { at, .. }
            | Self::Preempt { at, .. } | Self::SubmitHet { at, .. }
            | Self::OfHet { at, .. } | Self::UpdateStep { at, .. }
            | Self::MarkPassed { at, .. } | Self::MailSent { at, .. }
            | Self::OfTriggers { at, .. } | Self::SetCrontab { at, .. }
            | Self::OfBurst { at, .. } | Self::JudgeReservation { at, .. }
            | Self::Reboot { at, .. } | Self::Power { at, .. }
            | Self::PowerTold { at, .. } | Self::CreateNodes { at, .. }
            | Self::DeleteNode { at, .. } | Self::TakeTurns { at, .. }
            | Self::ProgramRan { at, .. } | Self::NodePrepared { at, .. }
            | Self::ClientSilent { at, .. } | Self::Tune { at, .. }
            | Self::EnergyUsed { at, .. } | Self::Quarantine { at, .. }
            | Self::UsersFound { at, .. } | Self::NodeLost { at, .. }
            | Self::NodeFenced { at, .. } | Self::EvaluateDependencies { at, .. }
            | Self::OfAssociations { at, .. } | Self::OfOutbox { at, .. }
            | Self::OfCluster { at, .. } | Self::OfFederation { at, .. }
            | Self::OfSiteFactor { at, .. } | Self::Once { at, .. } => Some(*at),
            Self::WithUsage { report, .. } => report.at(),
            Self::SignalDelivered { .. } | Self::StepSignalDelivered { .. } => None,
        }
    }
}
