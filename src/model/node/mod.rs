//! The node record: configuration, reported hardware and state.

pub(crate) mod admission;
pub(crate) mod changeable;
pub(crate) mod details;
pub(crate) mod dynamic;
mod exclusive_blocks;
pub(crate) mod fabric;
pub(crate) mod fence;
pub(crate) mod filters;
pub(crate) mod groups;
mod held_gres;
mod last_busy;
pub(crate) mod lifecycle;
pub(crate) mod power;
pub(crate) mod resume;
mod step_order;
#[cfg(test)]
mod tests;
pub(crate) mod topology;
pub(crate) mod topology_position;
pub(crate) mod update;

use std::collections::BTreeSet;

use flurm_base::{AttemptId, BitSet, JobId, Span, Time};
use serde::{Deserialize, Serialize};

use crate::NodeName;

/// Boot times derive from the node's clock; smaller differences are treated as clock adjustments.
pub(crate) const BOOT_TIME_JITTER: Span = Span::secs(60);

/// A node as the configuration describes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeConf {
    /// `NodeName`.
    pub name: NodeName,
    /// `NodeHostname`.
    pub hostname: String,
    /// `NodeAddr`.
    pub address: String,
    /// `Port`.
    pub port: u16,
    /// `CPUs`: logical processors that jobs may use.
    pub cpus: u32,
    /// `Boards`.
    pub boards: u16,
    /// Sockets on all boards.
    pub sockets: u16,
    /// `CoresPerSocket`.
    pub cores_per_socket: u16,
    /// `ThreadsPerCore`.
    pub threads_per_core: u16,
    /// `RealMemory`, MB.
    pub real_memory_mb: u64,
    /// `MemSpecLimit`: MB reserved for the system.
    pub spec_memory_mb: u64,
    /// `CoreSpecCount`.
    pub spec_cores: u16,
    /// `TmpDisk`, MB.
    pub tmp_disk_mb: u32,
    /// `Weight`: nodes with lower weight are allocated first.
    pub weight: u32,
    /// `Features`.
    pub features: Vec<String>,
    /// `Gres`.
    pub gres: Option<String>,
    /// `State` of the configuration.
    pub initial: InitialState,
    /// `Reason` of the configuration.
    pub reason: Option<String>,
    /// `CpuBind`: default task binding as Slurm's bits; 0 uses the partition's.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub cpu_bind: u32,
    /// `CPUSpecList` as cores reserved for the system; empty if only a count is configured.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub spec_core_list: BitSet,
    /// `Topology`: the node's switch or block, overriding topology.conf.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub topology: String,
}

impl Default for NodeConf {
    fn default() -> Self {
        Self {
            name: NodeName::from(""),
            hostname: String::new(),
            address: String::new(),
            port: 6818,
            cpus: 1,
            boards: 1,
            sockets: 1,
            cores_per_socket: 1,
            threads_per_core: 1,
            real_memory_mb: 1,
            spec_memory_mb: 0,
            spec_cores: 0,
            tmp_disk_mb: 0,
            weight: 1,
            features: Vec::new(),
            gres: None,
            initial: InitialState::Unknown,
            reason: None,
            cpu_bind: 0,
            spec_core_list: BitSet::new(),
            topology: String::new(),
        }
    }
}

impl NodeConf {
    /// Memory available to jobs, in MB.
    pub fn usable_memory_mb(&self) -> u64 {
        self.real_memory_mb.saturating_sub(self.spec_memory_mb)
    }

    /// CPUs available to jobs.
    pub fn usable_cpus(&self) -> u32 {
        self.cpus_beside(self.spec_cores)
    }

    /// CPUs available to jobs with `kept` specialized cores.
    pub fn cpus_beside(&self, kept: u16) -> u32 {
        let each = crate::CoreMap::of(self).cpus_per_core;
        self.cpus.saturating_sub(u32::from(kept) * u32::from(each))
    }

    /// Cores available to jobs with `kept` specialized cores. `CPUSpecList` applies only if `kept`
    /// equals the configured count.
    pub(crate) fn cores_beside(&self, kept: u16) -> BitSet {
        let map = crate::CoreMap::of(self);
        if self.spec_core_list.is_empty() || kept != self.spec_cores {
            return map.usable(kept);
        }
        let mut cores = map.usable(0);
        cores.subtract(&self.spec_core_list);
        cores
    }

    /// The specialized core count for a job: `--core-spec` overrides `CoreSpecCount`
    /// (slurm.conf(5), `AllowSpecResourcesUsage`).
    pub fn kept_cores(&self, size: &crate::Size) -> u16 {
        size.cores_kept().unwrap_or(self.spec_cores)
    }
}

/// `State=` in a node's configuration.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum InitialState {
    /// Usable once it registers.
    #[default]
    Unknown,
    /// DOWN until an operator resumes it.
    Down,
    /// Drained until an operator resumes it.
    Drain,
    /// Failing until an operator resumes it.
    Fail,
    /// Defined for future use.
    Future,
    /// A cloud node, initially powered down.
    Cloud,
}

/// A node's base state. IDLE, ALLOCATED and MIXED are derived from `Up` and the node's jobs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeBase {
    /// Never registered.
    Unknown,
    /// In service.
    Up,
    /// Out of service.
    Down,
    /// Defined for future use.
    Future,
}

/// Node state flags, with Slurm's bit values. COMPLETING is derived and never stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeFlags(pub u32);

impl NodeFlags {
    /// In a reservation.
    pub const RESERVED: u32 = flurm_base::slurm::node_state::RESERVED;
    /// A cloud node.
    pub const CLOUD: u32 = flurm_base::slurm::node_state::CLOUD;
    /// Has no daemon; see [`Node::is_external`].
    pub const EXTERNAL: u32 = flurm_base::slurm::node_state::EXTERNAL;
    /// Accepts no new jobs.
    pub const DRAIN: u32 = flurm_base::slurm::node_state::DRAIN;
    /// A job is terminating on the node.
    pub const COMPLETING: u32 = flurm_base::slurm::node_state::COMPLETING;
    /// Not responding.
    pub const NO_RESPOND: u32 = flurm_base::slurm::node_state::NO_RESPOND;
    /// Expected to fail; accepts no new jobs.
    pub const FAIL: u32 = flurm_base::slurm::node_state::FAIL;
    /// Powered down.
    pub const POWERED_DOWN: u32 = flurm_base::slurm::node_state::POWERED_DOWN;
    /// In a maintenance reservation.
    pub const MAINT: u32 = flurm_base::slurm::node_state::MAINT;
    /// Is being powered up.
    pub const POWERING_UP: u32 = flurm_base::slurm::node_state::POWERING_UP;
    /// Reboots once idle.
    pub const REBOOT_REQUESTED: u32 = flurm_base::slurm::node_state::REBOOT_REQUESTED;
    /// Is being powered down.
    pub const POWERING_DOWN: u32 = flurm_base::slurm::node_state::POWERING_DOWN;
    /// Rebooting.
    pub const REBOOT_ISSUED: u32 = flurm_base::slurm::node_state::REBOOT_ISSUED;
    /// Powers down once idle.
    pub const POWER_DOWN: u32 = flurm_base::slurm::node_state::POWER_DOWN;
    /// Power-up requested.
    pub const POWER_UP: u32 = flurm_base::slurm::node_state::POWER_UP;
    /// A dynamic node, not in slurm.conf.
    pub const DYNAMIC_NORM: u32 = flurm_base::slurm::node_state::DYNAMIC_NORM;
    /// Registered with fewer resources than configured.
    pub const INVALID_REG: u32 = flurm_base::slurm::node_state::INVALID_REG;

    /// Whether all bits of `flag` are set.
    pub const fn has(self, flag: u32) -> bool {
        self.0 & flag == flag
    }

    pub(crate) fn set(&mut self, flag: u32, on: bool) {
        self.0 = if on { self.0 | flag } else { self.0 & !flag };
    }
}

/// The hardware and software that a node reports at registration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeFacts {
    /// Logical processors.
    pub cpus: u32,
    /// Boards.
    pub boards: u16,
    /// Sockets on all boards.
    pub sockets: u16,
    /// Cores of each socket.
    pub cores_per_socket: u16,
    /// Threads of each core.
    pub threads_per_core: u16,
    /// Memory, MB.
    pub real_memory_mb: u64,
    /// Scratch disk, MB.
    pub tmp_disk_mb: u32,
    /// Memory not in use, MB.
    pub free_memory_mb: Option<u64>,
    /// Load times 100.
    pub cpu_load: Option<u32>,
    /// When the machine booted, by its own clock. The microseconds identify its spool.
    pub boot: Option<Time>,
    /// When its daemon started, by its own clock.
    pub daemon_start: Option<Time>,
    /// Machine architecture.
    pub arch: Option<String>,
    /// Operating system.
    pub os: Option<String>,
    /// Release of its daemon.
    pub version: Option<String>,
    /// Detected GRES.
    pub gres: Option<String>,
    /// Text the node sets about itself (`--extra`).
    pub extra: Option<String>,
}

/// An energy reading reported by a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PowerUse {
    /// Joules since its daemon began to count.
    pub joules: u64,
    /// Watts at present.
    pub watts: u32,
    /// Watts on average.
    pub average_watts: u32,
    /// When that was measured.
    pub measured: Time,
}

/// The state of a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// Current parameters, including runtime updates.
    pub conf: NodeConf,
    /// Parameters as last configured, to detect changes on reconfiguration.
    pub configured: NodeConf,
    /// CPUs and MB that jobs held when the node's size last changed: they may exceed a smaller
    /// size until they end.
    pub overhang: (u32, u64),
    /// Slurm's node index: the position in the configuration.
    pub index: u32,
    /// Base state.
    pub base: NodeBase,
    /// State flags.
    pub flags: NodeFlags,
    /// Why it is DOWN, drained or failing; empty where there is none.
    pub reason: String,
    /// UID that set the reason.
    pub reason_uid: u32,
    /// When the reason was set.
    pub reason_at: Option<Time>,
    /// `Comment`, set with `scontrol update`.
    pub comment: String,
    /// An operator set the node DOWN while it was not responding, and it has not responded since.
    /// Its jobs count as terminated.
    pub operator_down: bool,
    /// Removed from the configuration, kept while jobs may still run there.
    pub removed: bool,
    /// The report from its last registration.
    pub facts: Option<NodeFacts>,
    /// When it last registered.
    pub registered: Option<Time>,
    /// `LastBusyTime`: when the node last became idle or entered service.
    pub last_busy: Option<Time>,
    /// `ActiveFeatures`, set with `scontrol update`; `None` if all available features are active.
    #[serde(deserialize_with = "crate::codec::since::<5, _, _>")]
    pub features_active: Option<Vec<String>>,
    /// `Extra`, set with `scontrol update`; overrides the reported value.
    #[serde(deserialize_with = "crate::codec::since::<5, _, _>")]
    pub extra: Option<String>,
    /// Attempts that may be alive here without an allocation: freed while the node was not
    /// responding, or reported at registration. Each stays until the node confirms its termination.
    #[serde(deserialize_with = "crate::codec::since::<11, _, _>")]
    pub orphans: BTreeSet<(JobId, AttemptId)>,
    /// Power saving and reboot state.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub power: crate::NodePower,
    /// When it returns to service by itself (`ResumeAfter`).
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub resume_at: Option<Time>,
    /// The cloud `InstanceId` and `InstanceType`, set with `scontrol update`.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub instance: [String; 2],
    /// The latest energy reading, if any.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub energy: Option<PowerUse>,
    /// The current outage, if the node is lost.
    #[serde(deserialize_with = "crate::codec::since::<13, _, _>")]
    pub loss: Option<crate::NodeLoss>,
}

impl Node {
    /// Whether new jobs may start here. Orphans prevent it, because they may still use resources.
    pub fn is_usable(&self) -> bool {
        let careless = flurm_base::planted::is("model_starts_beside_orphans");
        (self.orphans.is_empty() || careless) && self.is_in_service()
    }

    /// Whether the node becomes usable as soon as its orphans have been terminated.
    pub fn is_ending_orphans(&self) -> bool {
        !self.orphans.is_empty() && self.is_responding() && self.is_in_service()
    }

    fn is_in_service(&self) -> bool {
        let blind = flurm_base::planted::is("model_starts_on_drained_nodes");
        let drained = if blind { 0 } else { NodeFlags::DRAIN };
        let deaf = flurm_base::planted::is("model_starts_on_silent_nodes");
        // A booting node is not expected to respond; its jobs wait for it.
        let silent = if deaf || self.boots_for_jobs() { 0 } else { NodeFlags::NO_RESPOND };
        let leaves = NodeFlags::POWERING_DOWN | NodeFlags::REBOOT_ISSUED;
        let barred = drained | silent | leaves | NodeFlags::FAIL;
        self.base == NodeBase::Up && self.flags.0 & barred == 0 && !self.removed
    }

    /// The active features, which constraints are matched against.
    pub fn features_active(&self) -> &[String] {
        self.features_active.as_deref().unwrap_or(&self.conf.features)
    }

    /// Whether it is DOWN, FUTURE, DRAIN or FAIL: the states that keep a reason.
    pub fn is_barred(&self) -> bool {
        self.is_down() || self.is_drained()
    }

    /// Whether it has the DRAIN or FAIL flag.
    pub(crate) fn is_drained(&self) -> bool {
        self.flags.0 & (NodeFlags::DRAIN | NodeFlags::FAIL) != 0
    }

    /// Whether its reason is none, or one that the controllers give for an outage or a reboot.
    pub fn has_automatic_reason(&self) -> bool {
        ["", lifecycle::NOT_RESPONDING, lifecycle::REBOOTED].contains(&self.reason.as_str())
    }

    /// Whether it is DOWN for a boot that nobody had ordered.
    pub fn is_down_for_reboot(&self) -> bool {
        self.is_down() && self.reason == lifecycle::REBOOTED
    }

    /// Whether its jobs count as terminated without confirmation; see [`Self::operator_down`].
    pub fn is_answered_for(&self) -> bool {
        let word = self.operator_down || flurm_base::planted::is("model_needs_no_operators_word");
        let silent =
            !self.is_responding() || flurm_base::planted::is("model_frees_on_nodes_that_answer");
        word && silent
    }

    /// Whether it is DOWN or FUTURE, the states that terminate jobs.
    pub fn is_down(&self) -> bool {
        matches!(self.base, NodeBase::Down | NodeBase::Future)
    }

    pub(crate) fn set_reason(&mut self, at: Time, uid: u32, reason: &str) {
        self.reason = String::from(reason);
        self.reason_uid = uid;
        self.reason_at = Some(at);
    }

    /// Adds an event to the reason, unless it is there already.
    pub(crate) fn append_reason(&mut self, at: Time, uid: u32, event: &str) {
        let text = match self.reason.as_str() {
            "" => event.to_owned(),
            reason if reason.split(" : ").any(|part| part == event) => reason.to_owned(),
            reason => format!("{reason} : {event}"),
        };
        self.set_reason(at, uid, &text);
    }

    pub(crate) fn clear_reason_if_in_service(&mut self) {
        if self.base != NodeBase::Down && !self.is_drained() {
            self.clear_reason();
        }
    }

    pub(crate) fn clear_reason(&mut self) {
        self.reason.clear();
        self.reason_uid = 0;
        self.reason_at = None;
    }

    /// The start time of the daemon instance that registered last.
    pub fn run(&self) -> Option<Time> {
        self.facts.as_ref().and_then(|facts| facts.daemon_start)
    }

    /// Whether it has registered and is not flagged as not responding.
    pub fn is_responding(&self) -> bool {
        self.registered.is_some() && !self.flags.has(NodeFlags::NO_RESPOND)
    }
}

/// The resources allocated on a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeUse {
    /// Allocated CPUs, excluding those of suspended jobs.
    pub cpus: u32,
    /// Fully or partly allocated cores.
    pub cores: u32,
    /// CPUs of oversubscribing jobs.
    pub shared: u32,
    /// Cores of jobs that do not oversubscribe, including jobs suspended by the scheduler.
    pub alone: u32,
    /// Allocated memory in MB.
    pub memory_mb: u64,
    /// Number of jobs, excluding manually suspended ones.
    pub jobs: u32,
    /// Number of exclusive jobs.
    pub whole_node_jobs: u32,
    /// Number of terminating jobs.
    pub ending: u32,
}

impl NodeUse {
    /// CPUs available to a job with oversubscription factor `rows` (below 2: none). `used` comes
    /// from [`Self::cpus_of`].
    pub fn free(total: u32, used: u32, shared: u32, rows: u16) -> u32 {
        if rows < 2 {
            return total.saturating_sub(used);
        }
        let open = total.saturating_sub(used.saturating_sub(shared));
        open.min(open.saturating_mul(u32::from(rows)).saturating_sub(shared))
    }

    /// Like [`Self::free`], if `others` of the shared CPUs are in the rows of other partitions.
    pub fn free_beside(total: u32, used: u32, shared: u32, rows: u16, others: u32) -> u32 {
        let others = if rows < 2 { 0 } else { others.min(shared) };
        Self::free(total, used.saturating_sub(others), shared - others, rows)
    }

    /// CPUs unavailable to other jobs, counting all threads of partly allocated cores.
    pub fn cpus_of(&self, conf: &NodeConf) -> u32 {
        let each = u32::from(crate::CoreMap::of(conf).cpus_per_core);
        // A job suspended by the scheduler is not in `cpus`, but will return to its cores.
        let apart = self.shared.saturating_add(self.alone.saturating_mul(each));
        self.cpus.max(self.cores.saturating_mul(each)).max(apart)
    }
}
