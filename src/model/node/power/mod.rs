//! Power saving and node reboots.
//!
//! The leader commits a due transition, runs the site's program as an order, then commits that it
//! ran. A program runs twice only if the leader fails between running it and that second commit.
//!
//! Invariant: a node that is off, booting or powering down runs nothing. It powers down only after
//! all its jobs are confirmed terminated, and jobs are not launched while it boots.

pub(crate) mod exceptions;
mod states;
#[cfg(test)]
mod tests;
pub(crate) mod transitions;

use flurm_base::{Span, Time};
use serde::{Deserialize, Serialize};

use crate::node::BOOT_TIME_JITTER;
use crate::{Limit, Node, NodeFacts, NodeFlags, NodeName, PartitionName};

/// Power saving and reboot settings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PowerRules {
    /// Power saving is enabled: `SuspendProgram` and `ResumeProgram` are set.
    pub saves: bool,
    /// `RebootProgram` is set.
    pub reboots: bool,
    /// `ResumeFailProgram` is set.
    pub tells_failures: bool,
    /// `SuspendTime`, seconds.
    pub suspend_time_s: Limit,
    /// `SuspendTimeout`.
    pub suspend_timeout: Span,
    /// `ResumeTimeout`: also for nodes that reboot.
    pub resume_timeout: Span,
    /// `SuspendRate`, nodes per minute; 0 means unlimited.
    pub suspend_rate: u32,
    /// `ResumeRate`, nodes per minute; 0 means unlimited.
    pub resume_rate: u32,
    /// `SuspendExcNodes`: node groups, each with the number to keep powered up.
    pub spared: Vec<(Vec<NodeName>, u32)>,
    /// `SuspendExcParts`.
    pub spared_partitions: Vec<PartitionName>,
    /// `SuspendExcStates`: flags that keep a node up.
    pub spared_flags: u32,
    /// `SuspendExcStates=DOWN`.
    pub spares_down: bool,
    /// `SlurmctldParameters=idle_on_node_suspend`: powering down clears DOWN, DRAIN and FAIL.
    pub heals: bool,
}

impl Default for PowerRules {
    fn default() -> Self {
        Self {
            saves: false,
            reboots: false,
            tells_failures: false,
            suspend_time_s: Limit::Unlimited,
            suspend_timeout: Span::secs(30),
            resume_timeout: Span::secs(60),
            suspend_rate: 60,
            resume_rate: 300,
            spared: Vec::new(),
            spared_partitions: Vec::new(),
            spared_flags: 0,
            spares_down: false,
            heals: false,
        }
    }
}

/// A power saving or reboot program.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PowerProgram {
    /// `RebootProgram`, on the node itself.
    Reboot,
    /// `SuspendProgram`.
    Suspend,
    /// `ResumeProgram`.
    Resume,
    /// `ResumeFailProgram`.
    ResumeFail,
}

/// A power state transition.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum PowerStep {
    /// Issue a reboot.
    Reboot,
    /// Start powering down.
    Suspend,
    /// `SuspendTimeout` expired: the node counts as off.
    Asleep,
    /// Start powering up.
    Resume,
    /// `ResumeTimeout` expired before the node registered.
    Late,
}

/// A node's power saving and reboot state.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodePower {
    /// When it was last ordered to boot.
    pub boot_asked: Option<Time>,
    /// When it was last ordered to power down.
    pub down_asked: Option<Time>,
    /// The outstanding program, and when it became due.
    pub untold: Option<(PowerProgram, Time)>,
    /// State after a reboot, from [`next_states`]; `None` keeps the state.
    pub next_state: Option<u32>,
}

/// Slurm's values for the `NextState` of a reboot: a base state and flags.
pub mod next_states {
    /// Out of service.
    pub const DOWN: u32 = flurm_base::slurm::node_state::DOWN;
    /// Clear the DRAIN that was set for the reboot.
    pub const UNDRAIN: u32 = flurm_base::slurm::node_state::UNDRAIN;
    /// In service, whatever it was before.
    pub const RESUME: u32 = flurm_base::slurm::node_state::RESUME;
}

impl Node {
    /// Whether it is off, powering up or down, or rebooting, and so not expected to respond.
    pub fn is_away(&self) -> bool {
        let away = NodeFlags::POWERED_DOWN
            | NodeFlags::POWERING_DOWN
            | NodeFlags::POWERING_UP
            | NodeFlags::REBOOT_ISSUED;
        self.flags.0 & away != 0
    }

    /// Whether it can be allocated but must boot first.
    pub fn boots_for_jobs(&self) -> bool {
        self.flags.0 & (NodeFlags::POWERED_DOWN | NodeFlags::POWERING_UP) != 0
    }

    /// Whether a power transition or program may become due.
    pub(crate) fn has_power_due(&self) -> bool {
        let requested = NodeFlags::POWER_UP | NodeFlags::POWER_DOWN | NodeFlags::REBOOT_REQUESTED;
        self.is_away() || self.flags.0 & requested != 0 || self.power.untold.is_some()
    }

    /// The program that has yet to run for this node, and when it became due.
    pub fn power_program_due(&self) -> Option<(PowerProgram, Time)> {
        // A node that an operator has resumed accepts jobs, which a late reboot would kill.
        let boots = self.flags.0 & (NodeFlags::REBOOT_ISSUED | NodeFlags::POWERING_UP) != 0;
        self.power.untold.filter(|(program, _)| boots || *program != PowerProgram::Reboot)
    }

    /// Whether a registration is from before the ordered reboot or power-down. Boot times have a
    /// resolution of one second (`waiting_for_node_boot`).
    pub(crate) fn is_stale_registration(&self, facts: &NodeFacts) -> bool {
        let before = self.facts.as_ref().and_then(|before| before.boot);
        // Comparing the node's own boot times avoids clock skew, but misses two boots in quick
        // succession.
        let is_new = |boot| before.is_some_and(|before| before + BOOT_TIME_JITTER < boot);
        let booted_before = |requested: Option<Time>| match (facts.boot, requested) {
            (Some(boot), Some(requested)) => boot.secs() < requested.secs() && !is_new(boot),
            (None, _) | (_, None) => false,
        };
        let boots = self.flags.0 & (NodeFlags::POWERING_UP | NodeFlags::REBOOT_ISSUED) != 0;
        let goes = self.flags.has(NodeFlags::POWERING_DOWN);
        // The same daemon instance implies no reboot, whatever the clocks say.
        let run = self.facts.as_ref().and_then(|before| before.daemon_start);
        let same_run = run.is_some() && run == facts.daemon_start;
        // Any boot before the power-down order is about to end.
        let down_asked = facts.boot.zip(self.power.down_asked);
        let doomed = down_asked.is_some_and(|(boot, requested)| boot.secs() <= requested.secs());
        boots && (same_run || booted_before(self.power.boot_asked)) || goes && (same_run || doomed)
    }

    /// Reboots the node for a job with `--reboot`.
    pub(crate) fn restart_for_job(&mut self, at: Time) {
        self.flags.set(NodeFlags::POWERING_UP | NodeFlags::NO_RESPOND, true);
        self.power.boot_asked = Some(at);
        self.power.untold = Some((PowerProgram::Reboot, at));
    }
}
