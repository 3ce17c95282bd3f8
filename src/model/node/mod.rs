//! A node: what the configuration says, what it reported, and whether it may be used.

pub(crate) mod dynamic;
pub(crate) mod lifecycle;
pub(crate) mod power;
pub(crate) mod resume;
#[cfg(test)]
mod tests;
pub(crate) mod topology;
pub(crate) mod topology_position;

use std::collections::BTreeSet;

use flurm_base::{AttemptId, BitSet, JobId, Time};
use serde::{Deserialize, Serialize};

use crate::NodeName;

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
    /// `MemSpecLimit`, MB kept from jobs.
    pub spec_memory_mb: u64,
    /// `CoreSpecCount`.
    pub spec_cores: u16,
    /// `TmpDisk`, MB.
    pub tmp_disk_mb: u32,
    /// `Weight`: lighter nodes are taken first.
    pub weight: u32,
    /// `Features`.
    pub features: Vec<String>,
    /// `Gres`.
    pub gres: Option<String>,
    /// `State` of the configuration.
    pub initial: InitialState,
    /// `Reason` of the configuration.
    pub reason: Option<String>,
    /// `CpuBind`: how tasks are bound that do not say, as Slurm's bits; 0 leaves it to the partition.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub cpu_bind: u32,
    /// `CPUSpecList` as cores: those that are kept for the system; empty where only their number is said.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub spec_core_list: BitSet,
    /// `Topology`: where it is among switches or blocks, if not where topology.conf has it.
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
    /// Memory that jobs may take, MB.
    pub fn usable_memory_mb(&self) -> u64 {
        self.real_memory_mb.saturating_sub(self.spec_memory_mb)
    }

    /// CPUs that jobs may take.
    pub fn usable_cpus(&self) -> u32 {
        self.cpus_beside(self.spec_cores)
    }

    /// CPUs that are left where so many cores are kept for the system.
    pub fn cpus_beside(&self, kept: u16) -> u32 {
        let each = crate::CoreMap::of(self).cpus_per_core;
        self.cpus.saturating_sub(u32::from(kept) * u32::from(each))
    }

    /// Cores that jobs may take where so many are kept for the system: those that the configuration names,
    /// where it does and the number is its own.
    pub(crate) fn cores_beside(&self, kept: u16) -> BitSet {
        let map = crate::CoreMap::of(self);
        if self.spec_core_list.is_empty() || kept != self.spec_cores {
            return map.usable(kept);
        }
        let mut cores = map.usable(0);
        cores.subtract(&self.spec_core_list);
        cores
    }

    /// Cores that are kept for the system while a job has the node: `--core-spec` overrides
    /// `CoreSpecCount` (slurm.conf(5), `AllowSpecResourcesUsage`).
    pub fn kept_cores(&self, size: &crate::Size) -> u16 {
        size.cores_kept().unwrap_or(self.spec_cores)
    }
}

/// `State=` of a node's configuration line: where it starts the first time it is seen.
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
    /// Not there yet.
    Future,
    /// Comes from a cloud.
    Cloud,
}

/// A node's base state. IDLE, ALLOCATED and MIXED all are `Up`: what runs there decides.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NodeBase {
    /// Never heard of.
    Unknown,
    /// May be used.
    Up,
    /// May not be used.
    Down,
    /// Not there yet.
    Future,
}

/// Slurm's node state flags, at Slurm's bits. COMPLETING is derived and never stored.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeFlags(pub u32);

impl NodeFlags {
    /// In a reservation.
    pub const RESERVED: u32 = 1 << 5;
    /// Comes from a cloud.
    pub const CLOUD: u32 = 1 << 7;
    /// Takes no new work.
    pub const DRAIN: u32 = 1 << 9;
    /// Ends some job's work.
    pub const COMPLETING: u32 = 1 << 10;
    /// Does not answer.
    pub const NO_RESPOND: u32 = 1 << 11;
    /// Is failing: takes no new work.
    pub const FAIL: u32 = 1 << 13;
    /// Off.
    pub const POWERED_DOWN: u32 = 1 << 12;
    /// In a maintenance reservation.
    pub const MAINT: u32 = 1 << 15;
    /// Is being powered up.
    pub const POWERING_UP: u32 = 1 << 14;
    /// Is to restart when its jobs have ended.
    pub const REBOOT_REQUESTED: u32 = 1 << 16;
    /// Is being powered down.
    pub const POWERING_DOWN: u32 = 1 << 18;
    /// Restarts.
    pub const REBOOT_ISSUED: u32 = 1 << 20;
    /// Is to be powered down when its jobs have ended.
    pub const POWER_DOWN: u32 = 1 << 23;
    /// Is to be powered up.
    pub const POWER_UP: u32 = 1 << 24;
    /// Made while the cluster runs, and not in slurm.conf.
    pub const DYNAMIC_NORM: u32 = 1 << 26;
    /// Registered with less than the configuration says.
    pub const INVALID_REG: u32 = 1 << 22;

    /// Whether all bits of `flag` are set.
    pub const fn has(self, flag: u32) -> bool {
        self.0 & flag == flag
    }

    pub(crate) fn set(&mut self, flag: u32, on: bool) {
        self.0 = if on { self.0 | flag } else { self.0 & !flag };
    }
}

/// What a node reported of itself when it registered.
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
    /// When the machine booted, by its own clock.
    pub boot: Option<Time>,
    /// When its daemon started, by its own clock.
    pub daemon_start: Option<Time>,
    /// Machine architecture.
    pub arch: Option<String>,
    /// Operating system.
    pub os: Option<String>,
    /// Release of its daemon.
    pub version: Option<String>,
    /// Generic resources it found.
    pub gres: Option<String>,
    /// Text the node sets about itself (`--extra`).
    pub extra: Option<String>,
}

/// The energy that a node uses, as it says itself.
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

/// A node and everything the cluster knows of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// What the configuration says, with later changes by hand.
    pub conf: NodeConf,
    /// As last configured: tells a reconfiguration what was changed by hand.
    pub configured: NodeConf,
    /// CPUs and MB that jobs held when the node's size last changed: they may exceed a smaller
    /// size until they end.
    pub overhang: (u32, u64),
    /// Place in the configuration: Slurm's node index.
    pub index: u32,
    /// Base state.
    pub base: NodeBase,
    /// State flags.
    pub flags: NodeFlags,
    /// Why it is DOWN, drained or failing; empty where there is none.
    pub reason: String,
    /// Who set the reason.
    pub reason_uid: u32,
    /// When the reason was set.
    pub reason_at: Option<Time>,
    /// Set by hand, `scontrol update node … comment`.
    pub comment: String,
    /// An operator answers for it: set DOWN by hand while it did not answer, and silent since. What
    /// ran there counts as ended.
    pub operator_down: bool,
    /// Removed from the configuration, kept while jobs may still run there.
    pub removed: bool,
    /// What it reported at its last registration.
    pub facts: Option<NodeFacts>,
    /// When it last registered.
    pub registered: Option<Time>,
    /// When it last began to do something after having been idle, or was last idle.
    pub last_busy: Option<Time>,
    /// Features that are active, set by hand; `None` where all available ones are.
    #[serde(deserialize_with = "crate::codec::since::<5, _, _>")]
    pub features_active: Option<Vec<String>>,
    /// Set by hand, `scontrol update node … extra`: outranks what the node says of itself.
    #[serde(deserialize_with = "crate::codec::since::<5, _, _>")]
    pub extra: Option<String>,
    /// Attempts that may still be alive here although nobody wants them: an operator answered for
    /// them, or the node named them. Each is to be ended, and stays until the node confirmed that.
    #[serde(deserialize_with = "crate::codec::since::<11, _, _>")]
    pub orphans: BTreeSet<(JobId, AttemptId)>,
    /// Where it stands between on and off.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub power: crate::NodePower,
    /// When it returns to service by itself (`ResumeAfter`).
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub resume_at: Option<Time>,
    /// What a cloud calls it, and what kind it is there; set by hand (`InstanceId`, `InstanceType`).
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub instance: [String; 2],
    /// The energy that it uses, where that is measured.
    #[serde(deserialize_with = "crate::codec::since::<12, _, _>")]
    pub energy: Option<PowerUse>,
}

impl Node {
    /// Whether new work may be placed here: what is left of others would run beside it.
    pub fn is_usable(&self) -> bool {
        let careless = flurm_base::planted::is("model_starts_beside_orphans");
        if !self.orphans.is_empty() && !careless {
            return false;
        }
        let blind = flurm_base::planted::is("model_starts_on_drained_nodes");
        let drained = if blind { 0 } else { NodeFlags::DRAIN };
        let deaf = flurm_base::planted::is("model_starts_on_silent_nodes");
        // Of a node that boots nobody expects an answer: its jobs wait for it.
        let silent = if deaf || self.boots_for_jobs() { 0 } else { NodeFlags::NO_RESPOND };
        let leaves = NodeFlags::POWERING_DOWN | NodeFlags::REBOOT_ISSUED;
        let barred = drained | silent | leaves | NodeFlags::FAIL;
        self.base == NodeBase::Up && self.flags.0 & barred == 0 && !self.removed
    }

    /// Features that are active: jobs are placed by them.
    pub fn features_active(&self) -> &[String] {
        self.features_active.as_deref().unwrap_or(&self.conf.features)
    }

    /// Whether it is out of service, or to go out of it: only then a reason is kept.
    pub fn is_barred(&self) -> bool {
        let barred = NodeFlags::DRAIN | NodeFlags::FAIL;
        self.is_down() || self.flags.0 & barred != 0
    }

    /// Whether an operator's word stands for a node that cannot say itself that its jobs ended.
    pub fn is_answered_for(&self) -> bool {
        let word = self.operator_down || flurm_base::planted::is("model_needs_no_operators_word");
        let silent =
            !self.is_responding() || flurm_base::planted::is("model_frees_on_nodes_that_answer");
        word && silent
    }

    /// Whether its jobs would be ended rather than left alone.
    pub fn is_down(&self) -> bool {
        matches!(self.base, NodeBase::Down | NodeBase::Future)
    }

    pub(crate) fn set_reason(&mut self, at: Time, uid: u32, reason: &str) {
        self.reason = String::from(reason);
        self.reason_uid = uid;
        self.reason_at = Some(at);
    }

    pub(crate) fn clear_reason(&mut self) {
        self.reason.clear();
        self.reason_uid = 0;
        self.reason_at = None;
    }

    /// The run of its daemon that registered last: the start stamp.
    pub fn run(&self) -> Option<Time> {
        self.facts.as_ref().and_then(|facts| facts.daemon_start)
    }

    /// Whether it answers, as far as known.
    pub fn is_responding(&self) -> bool {
        self.registered.is_some() && !self.flags.has(NodeFlags::NO_RESPOND)
    }
}

/// What a node's jobs take of it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeUse {
    /// CPUs taken; a suspended job takes none.
    pub cpus: u32,
    /// Cores of which a job has something.
    pub cores: u32,
    /// CPUs of jobs that share them.
    pub shared: u32,
    /// Cores of jobs that share none, those included that stand aside.
    pub alone: u32,
    /// Memory taken, MB.
    pub memory_mb: u64,
    /// Jobs with a share here that are not suspended.
    pub jobs: u32,
    /// Jobs that keep others off.
    pub whole_node_jobs: u32,
    /// Shares that are being ended.
    pub ending: u32,
}

impl NodeUse {
    /// CPUs that are left to a job that shares each of them with so many jobs, itself included; less than
    /// two for one that shares none. `used` is what [`Self::cpus_of`] says.
    pub fn free(total: u32, used: u32, shared: u32, rows: u16) -> u32 {
        if rows < 2 {
            return total.saturating_sub(used);
        }
        let open = total.saturating_sub(used.saturating_sub(shared));
        open.min(open.saturating_mul(u32::from(rows)).saturating_sub(shared))
    }

    /// CPUs that nobody else can have: all of every core of which a job has something.
    pub fn cpus_of(&self, conf: &NodeConf) -> u32 {
        let each = u32::from(crate::CoreMap::of(conf).cpus_per_core);
        // Who stands aside takes no CPUs, and comes back to his cores.
        let apart = self.shared.saturating_add(self.alone.saturating_mul(each));
        self.cpus.max(self.cores.saturating_mul(each)).max(apart)
    }
}
