//! Node state changes for power saving and reboots.

use flurm_base::Time;

use super::{PowerProgram, next_states};
use crate::{NOT_RESPONDING, Node, NodeBase, NodeFlags, NodeStateChange};

impl Node {
    pub(super) fn begin_reboot(&mut self, at: Time, uid: u32) {
        self.base = NodeBase::Down;
        self.flags.set(NodeFlags::REBOOT_REQUESTED, false);
        self.flags.set(NodeFlags::REBOOT_ISSUED, true);
        self.power.boot_asked = Some(at);
        self.power.untold = Some((PowerProgram::Reboot, at));
        self.append_reason(at, uid, "reboot issued");
    }

    /// `idles` is `idle_on_node_suspend`. The reason stays until the node is powered up.
    pub(super) fn begin_power_down(&mut self, at: Time, idles: bool) {
        if self.flags.has(NodeFlags::POWER_DOWN) {
            self.flags.set(NodeFlags::DRAIN, false);
        }
        let over = NodeFlags::POWER_DOWN | NodeFlags::POWERED_DOWN | NodeFlags::NO_RESPOND;
        self.flags.set(over, false);
        self.flags.set(NodeFlags::POWERING_DOWN, true);
        self.power.down_asked = Some(at);
        self.power.untold = Some((PowerProgram::Suspend, at));
        if idles {
            self.base = NodeBase::Up;
            self.flags.set(NodeFlags::DRAIN | NodeFlags::FAIL, false);
        }
    }

    pub(crate) fn finish_power_down(&mut self) {
        self.flags.set(NodeFlags::POWERING_DOWN | NodeFlags::INVALID_REG, false);
        self.mark_powered_down();
        // The cloud may give the address to another machine.
        if self.flags.has(NodeFlags::CLOUD) {
            self.conf.address.clone_from(&self.configured.address);
            self.conf.hostname.clone_from(&self.configured.hostname);
        }
    }

    /// Forgets what described the machine: the next power-up may bring another.
    fn mark_powered_down(&mut self) {
        self.flags.set(NodeFlags::POWERED_DOWN, true);
        self.last_busy = None;
        self.features_active = None;
        self.instance = Default::default();
        self.energy = None;
        if let Some(facts) = &mut self.facts {
            facts.cpu_load = Some(0);
        }
    }

    pub(super) fn begin_power_up(&mut self, at: Time) {
        self.flags.set(NodeFlags::POWER_UP | NodeFlags::POWERED_DOWN, false);
        self.flags.set(NodeFlags::POWERING_UP | NodeFlags::NO_RESPOND, true);
        self.power.boot_asked = Some(at);
        self.power.untold = Some((PowerProgram::Resume, at));
        self.clear_reason_if_in_service();
    }

    /// `ResumeTimeout` has passed. `NextState` stays, for a node that returns later.
    pub(super) fn fail_boot(&mut self, at: Time, uid: u32, has_fail_program: bool) {
        let was_powering_up = self.flags.has(NodeFlags::POWERING_UP);
        self.base = NodeBase::Down;
        self.flags.set(NodeFlags::REBOOT_ISSUED | NodeFlags::POWERING_UP, false);
        if was_powering_up {
            self.flags.set(NodeFlags::DRAIN | NodeFlags::POWER_DOWN | NodeFlags::NO_RESPOND, false);
            self.mark_powered_down();
            self.power.untold = has_fail_program.then_some((PowerProgram::ResumeFail, at));
            self.append_reason(at, uid, "ResumeTimeout reached");
        } else {
            self.power.untold = None;
            self.append_reason(at, uid, "reboot timed out");
        }
    }

    /// Ends the power state of a node that has registered.
    pub(crate) fn finish_boot(&mut self, at: Time) {
        if !self.is_away() {
            return;
        }
        // `ReturnToService=1` looks for that reason, and `flurm node resume` for that of a drain.
        let keeps_reason = self.is_drained() || self.reason == NOT_RESPONDING;
        if !self.is_barred() || self.flags.has(NodeFlags::POWERED_DOWN) && !keeps_reason {
            self.clear_reason();
        }
        let down = NodeFlags::POWERED_DOWN | NodeFlags::POWERING_DOWN;
        let up = NodeFlags::POWERING_UP | NodeFlags::POWER_UP | NodeFlags::REBOOT_ISSUED;
        // After a reboot, only the return to service sets the time.
        if !self.flags.has(NodeFlags::REBOOT_ISSUED) || self.flags.has(NodeFlags::POWERED_DOWN) {
            self.last_busy = Some(at);
        }
        self.flags.set(down | up, false);
        self.power.untold = None;
    }

    /// Withdraws a requested reboot, and the DRAIN that `ASAP` has set for it.
    pub(crate) fn cancel_reboot(&mut self) {
        self.flags.set(NodeFlags::REBOOT_REQUESTED, false);
        if self.power.next_state.take().is_some_and(|next| next & next_states::UNDRAIN != 0) {
            self.flags.set(NodeFlags::DRAIN, false);
            self.clear_reason();
        }
    }

    /// `State=POWER_UP`. It runs `ResumeProgram` again for a node that is powering up, and does
    /// nothing for one that is up or still powering down.
    pub(crate) fn request_power_up(&mut self, at: Time) {
        if self.flags.has(NodeFlags::POWERING_UP) {
            self.begin_power_up(at);
        } else if self.flags.has(NodeFlags::POWERED_DOWN) {
            self.flags.set(NodeFlags::POWER_DOWN, false);
            self.flags.set(NodeFlags::POWER_UP, true);
            self.power.next_state = None;
        }
    }

    /// `State=POWER_DOWN`, or its `ASAP` or `FORCE` form. It replaces a reboot.
    pub(crate) fn request_power_down(&mut self, at: Time, uid: u32, form: NodeStateChange) {
        let reboots = NodeFlags::REBOOT_REQUESTED | NodeFlags::REBOOT_ISSUED;
        if self.flags.has(NodeFlags::REBOOT_ISSUED) {
            self.base = NodeBase::Up;
        }
        if self.flags.0 & reboots != 0 {
            self.flags.set(reboots, false);
            self.clear_reason();
        }
        self.power.next_state = None;
        if self.flags.has(NodeFlags::POWERING_DOWN) {
            return;
        }
        if form == NodeStateChange::PowerDownAsap && !self.flags.has(NodeFlags::DRAIN) {
            self.flags.set(NodeFlags::DRAIN, true);
            if self.reason.is_empty() || self.reason.starts_with(NOT_RESPONDING) {
                self.set_reason(at, uid, "POWER_DOWN_ASAP");
            }
        }
        let aborts_boot = form == NodeStateChange::PowerDownForce || self.base == NodeBase::Down;
        if aborts_boot && self.flags.has(NodeFlags::POWERING_UP) {
            self.flags.set(NodeFlags::POWERING_UP | NodeFlags::NO_RESPOND, false);
        }
        self.flags.set(NodeFlags::POWER_UP, false);
        self.flags.set(NodeFlags::POWER_DOWN, true);
    }
}

impl crate::Cluster {
    /// Whether a node counts against `max_powered_nodes`: it is up, or about to be powered up.
    pub fn is_powered(&self, node: &Node) -> bool {
        let is_off = node.flags.has(NodeFlags::POWERED_DOWN)
            || node.flags.has(NodeFlags::POWERING_DOWN)
            || node.base == NodeBase::Future;
        !is_off
            || node.flags.has(NodeFlags::POWER_UP)
            || self.jobs_on(&node.conf.name).next().is_some()
    }
}
