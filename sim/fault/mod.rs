//! Fault kinds, and their expansion into a seeded plan.
//!
//! A plan is a list of (time, act, duration). Targets are chosen at planning time, except the
//! leader, which is looked up at injection time. To add a kind, implement [`Fault`] for a type that
//! holds its scenario keys and register it in [`KINDS`].

mod act;
mod anything;
mod clocks;
mod core;
mod crash_point;
mod daemons;
mod disks;
mod dump;
pub(crate) mod environment;
mod links;
mod node_death;
mod plan;
mod processes;
mod services;
mod store;

use std::fmt::Debug;
use std::sync::Arc;

use serde::{Deserialize, Deserializer};

pub use self::core::leave_broken;
pub(crate) use daemons::note_node_exit;
pub use dump::{from_tables, to_tables};
pub use plan::{Planner, plan, schedule};

use crate::spec::kinds::{self, Kind};
use crate::spec::{CountRange, SpanRange};
pub use crate::world::act::{Act, AtPoint, DaemonFault, Planned, Sickness, StoreFault, When, Who};

/// A kind of fault that a scenario can inject.
pub trait Fault: Debug + Send + Sync {
    /// Adds this fault's acts to the plan.
    fn plan(&self, planner: &mut Planner<'_>);
}

macro_rules! kinds {
    ($($name:literal => $kind:ty),* $(,)?) => {
        /// Every fault that a scenario file can name.
        pub const KINDS: &[Kind<dyn Fault>] = &[
            $(Kind { name: $name, read: |table| Ok(Arc::new(kinds::read::<$kind>(table)?)) }),*
        ];
    };
}

kinds! {
    "anything" => anything::Anything,
    "kill_controller" => services::KillController,
    "power_loss_controller" => services::PowerLossController,
    "crash_point" => crash_point::CrashPoint,
    "crash_loop" => services::CrashLoop,
    "kill_node_daemon" => services::KillNodeDaemon,
    "power_loss_node" => services::PowerLossNode,
    "node_dies" => node_death::NodeDies,
    "swizzle" => services::Swizzle,
    "upgrade" => services::Upgrade,
    "munge_down" => services::MungeDown,
    "kill_flurmdbd" => services::KillFlurmdbd,
    "partition" => links::Partition,
    "delay" => links::Delay,
    "loss" => links::Loss,
    "reset" => links::Reset,
    "half_open" => links::HalfOpen,
    "full_buffers" => links::FullBuffers,
    "names_fail" => links::NamesFail,
    "black_hole" => environment::BlackHole,
    "sick_service" => environment::SickService,
    "stale_files" => environment::StaleFiles,
    "edited_files" => environment::EditedFiles,
    "clock_jump" => clocks::ClockJump,
    "clock_drift" => clocks::ClockDrift,
    "disk_errors" => disks::DiskErrors,
    "disk_full" => disks::DiskFull,
    "disk_slow" => disks::DiskSlow,
    "leader_store_outage" => store::LeaderStoreOutage,
    "store_damage" => store::StoreDamage,
    "store_outage" => disks::StoreOutage,
    "writes_hang" => disks::WritesHang,
    "disk_loss" => disks::DiskLoss,
    "spool_loss" => disks::SpoolLoss,
    "bit_rot" => disks::BitRot,
    "ledger_damage" => daemons::LedgerDamage,
    "freeze" => daemons::Freeze,
    "fork_failure" => processes::ForkFailure,
    "fork_slow" => processes::ForkSlow,
    "kill_step_daemon" => processes::KillStepDaemon,
    "oom_kill" => processes::OomKill,
}

/// A fault of a scenario file.
#[derive(Clone, Debug)]
pub struct FaultSpec(Arc<dyn Fault>);

impl FaultSpec {
    /// Adds this fault's acts to the plan.
    pub fn plan(&self, planner: &mut Planner<'_>) {
        self.0.plan(planner);
    }
}

impl<'de> Deserialize<'de> for FaultSpec {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let table = toml::Table::deserialize(deserializer)?;
        kinds::by_name(KINDS, "fault", table).map(Self).map_err(serde::de::Error::custom)
    }
}

/// The machines that a fault may target.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Group {
    /// Controllers.
    #[default]
    Controllers,
    /// Nodes.
    Nodes,
    /// Controllers and nodes.
    All,
}

fn once_to_thrice() -> CountRange {
    CountRange::new(1, 3)
}

fn seconds() -> SpanRange {
    SpanRange::secs(1, 10)
}
