//! Nodes as sinfo and `scontrol show node` show them.

use flurm_base::slurm::node_state;
pub(crate) use flurm_base::slurm::node_state::PLANNED;
use flurm_base::{BitSet, Time};
use flurm_model::{
    Amounts, CoreMap, Job, Node, NodeAllocation, NodeAllocationState, NodeConf, NodeFacts,
    NodeFlags, NodeUse, PowerUse, Sharing,
};
use flurm_wire::records::{Energy, ExtSensors, NodeInfo, PowerCap, SelectNodeInfo};
use flurm_wire::{NO_VAL, NO_VAL64, Text, UnixTime};

use crate::view::context::{ViewContext, limit, unix};

impl ViewContext<'_> {
    /// Returns the node's state with the reservation, blocked and planned flags.
    pub fn state(&self, node: &Node) -> u32 {
        let name = &node.conf.name;
        let state = self.state_without_ending_jobs(node) | self.reboot_for_job(node);
        let planned = state & 0xf != node_state::ALLOCATED && self.is_planned(name);
        let blocked = if self.cluster.is_blocked(node) { node_state::BLOCKED } else { 0 };
        state | self.reserved_state(name) | blocked | if planned { PLANNED } else { 0 }
    }

    fn state_without_ending_jobs(&self, node: &Node) -> u32 {
        let state = self.cluster.node_state_number(node);
        let is_mixed = state & node_state::BASE == node_state::ALLOCATED
            && self.cluster.node_use(&node.conf.name).ending > 0
            && self.shown_use(node).cpus < node.conf.usable_cpus();
        if is_mixed { (state & !node_state::BASE) | node_state::MIXED } else { state }
    }

    /// Returns REBOOT_ISSUED if the node boots for a job with `--reboot` or other features, unless it is a cloud node.
    fn reboot_for_job(&self, node: &Node) -> u32 {
        let rules = &self.cluster.settings().power;
        // Without power saving, nothing else powers a node up.
        let reboots = node.flags.has(NodeFlags::POWERING_UP)
            && !node.flags.has(NodeFlags::CLOUD)
            && rules.reboots
            && (!rules.saves || self.cluster.jobs_on(&node.conf.name).any(|job| job.spec.reboot));
        let changes = self.cluster.ordered_features(&node.conf.name);
        let reboots = changes.map_or(reboots, |(_, needs_reboot)| needs_reboot);
        if reboots { NodeFlags::REBOOT_ISSUED } else { 0 }
    }

    /// The node's jobs, each with its allocation there.
    fn shares_on(&self, node: &Node) -> Vec<(&Job, &NodeAllocation)> {
        let name = &node.conf.name;
        let jobs = self.cluster.jobs_on(name);
        jobs.filter_map(|job| Some((job, job.allocation.as_ref()?.share(name)?))).collect()
    }

    /// The CPUs, cores and memory of the jobs that are not ending. slurmctld shows a job's resources
    /// as free from its end, although its epilog still runs.
    fn held_use(&self, node: &Node) -> NodeUse {
        let mut used = self.cluster.node_use(&node.conf.name);
        if used.ending == 0 {
            return used;
        }
        let mut cores = BitSet::new();
        for (job, share) in self.shares_on(node) {
            if share.state != NodeAllocationState::Held {
                used.cpus = used.cpus.saturating_sub(share.cpus);
                used.memory_mb = used.memory_mb.saturating_sub(share.memory_mb);
                used.whole_node_jobs = used.whole_node_jobs.saturating_sub(share.whole_node.into());
            } else if !job.gives_cpus_away() {
                cores.union_with(&share.cores);
            }
        }
        NodeUse { cores: u32::try_from(cores.len()).unwrap_or(u32::MAX), ..used }
    }

    /// `LastBusyTime`. For slurmctld a node is idle from the end of its last running job.
    fn last_busy(&self, node: &Node) -> Option<Time> {
        let used = self.cluster.node_use(&node.conf.name);
        if used.ending == 0 || used.jobs > used.ending {
            return node.last_busy;
        }
        let ends = self.shares_on(node).into_iter().filter_map(|(_, share)| match share.state {
            NodeAllocationState::Ending { since } => Some(since),
            NodeAllocationState::Held | NodeAllocationState::Freed => None,
        });
        node.last_busy.map(|busy| ends.fold(busy, Time::max))
    }

    /// Reports a DOWN node as unused, as slurmctld does. Otherwise clients would show it as MIXED
    /// while its jobs are being terminated. CPUs count by whole cores, and once if jobs share them.
    pub fn shown_use(&self, node: &Node) -> NodeUse {
        if node.is_down() {
            return NodeUse::default();
        }
        let used = self.held_use(node);
        let cpus = match used.cores {
            // The cores of `--core-spec` count as allocated.
            1.. if used.whole_node_jobs > 0 => u32::MAX,
            // Allocations of the oldest state formats name no cores.
            0 => used.cpus,
            cores => cores.saturating_mul(CoreMap::of(&node.conf).cpus_per_core.into()),
        };
        NodeUse { cpus: cpus.min(node.conf.usable_cpus()), ..used }
    }

    /// Formats the node's allocated TRES, without billing.
    fn alloc_tres(&self, node: &Node, used: &NodeUse) -> Option<String> {
        // A suspended job keeps its memory and GRES.
        self.cluster.jobs_on(&node.conf.name).next().filter(|_| !node.is_down())?;
        let mut amounts =
            Amounts { cpus: used.cpus.into(), memory_mb: used.memory_mb, ..Amounts::default() };
        let gres = self.cluster.held_gres(&node.conf.name);
        for ((name, kind), held) in gres.as_deref().into_iter().flatten() {
            amounts.add_gres(name, kind.as_deref(), held.count);
        }
        Some(self.tres_text(&amounts)).filter(|text| !text.is_empty())
    }

    fn configured_tres(&self, node: &Node) -> String {
        self.tres_text(&Amounts { nodes: 0, ..self.cluster.node_tres(node) })
    }

    /// Builds the record of one node.
    pub fn node(&self, node: &Node) -> NodeInfo {
        let conf = &node.conf;
        let used = self.shown_use(node);
        let none = NodeFacts::default();
        let facts = node.facts.as_ref().unwrap_or(&none);
        let (owner, label) = self.tenant(node);
        let extra = node.extra.clone().or_else(|| facts.extra.clone());
        let alloc_tres = self.alloc_tres(node, &used);
        NodeInfo {
            name: Some(conf.name.to_string().into()),
            node_hostname: Some(conf.hostname.clone().into()),
            node_addr: Some(conf.address.clone().into()),
            port: conf.port,
            next_state: node.power.next_state.unwrap_or(NO_VAL),
            node_state: self.state(node),
            version: facts.version.as_deref().map(Text::from),
            cpus: narrow(conf.cpus),
            boards: conf.boards,
            sockets: conf.sockets,
            cores: conf.cores_per_socket,
            threads: conf.threads_per_core,
            real_memory: conf.real_memory_mb,
            tmp_disk: conf.tmp_disk_mb,
            owner: owner.unwrap_or(NO_VAL),
            mcs_label: label.map(Text::from),
            core_spec_cnt: conf.spec_cores,
            cpu_spec_list: cpu_spec_list(conf).map(Text::from),
            mem_spec_limit: conf.spec_memory_mb,
            cpus_efctv: narrow(conf.usable_cpus()),
            cpu_load: facts.cpu_load.unwrap_or(NO_VAL),
            free_mem: facts.free_memory_mb.unwrap_or(NO_VAL64),
            weight: conf.weight,
            cpu_bind: conf.cpu_bind,
            reason_uid: if node.reason.is_empty() { NO_VAL } else { node.reason_uid },
            suspend_time: limit(self.cluster.suspend_time(&conf.name)),
            boot_time: unix(facts.boot),
            resume_after: unix(node.resume_at),
            last_busy: unix(self.last_busy(node)),
            reason_time: unix(node.reason_at),
            slurmd_start_time: unix(facts.daemon_start),
            select_nodeinfo: SelectNodeInfo {
                alloc_cpus: narrow(used.cpus),
                alloc_memory: used.memory_mb,
                tres_alloc_fmt_str: alloc_tres.as_deref().map(Text::from),
                tres_alloc_weighted: f64::from(used.cpus),
                ..SelectNodeInfo::default()
            },
            alloc_cpus: narrow(used.cpus),
            alloc_memory: used.memory_mb,
            alloc_tres_fmt_str: alloc_tres.map(Text::from),
            arch: facts.arch.as_deref().map(Text::from),
            features: non_empty(&conf.features.join(",")),
            features_act: non_empty(&node.features_active().join(",")),
            os: facts.os.as_deref().map(Text::from),
            comment: non_empty(&node.comment),
            instance_id: non_empty(&node.instance[0]),
            instance_type: non_empty(&node.instance[1]),
            extra: extra.filter(|text| !text.is_empty()).map(Text::from),
            reason: non_empty(&node.reason),
            resv_name: self.reservation_of(&conf.name).map(|(_, name)| name.into()),
            topology_str: non_empty(&conf.topology),
            res_cores_per_gpu: self.cluster.restricted_cores(node).0,
            gpu_spec: non_empty(&self.cluster.restricted_cores(node).1.to_string()),
            energy: node.energy.as_ref().map(energy).unwrap_or_default(),
            ext_sensors: no_sensors(),
            power: PowerCap { cap_watts: NO_VAL },
            tres_fmt_str: Some(self.configured_tres(node).into()),
            ..crate::node::gres::of_node(self.cluster, conf)
        }
    }

    /// Returns the user and the MCS label that hold the node exclusively, if any
    /// (`make_node_alloc`).
    fn tenant(&self, node: &Node) -> (Option<u32>, Option<&str>) {
        let jobs = || self.cluster.jobs_on(&node.conf.name).filter(|_| !node.is_down());
        let owns = |job: &&Job| {
            job.spec.sharing == Some(Sharing::User)
                || self.cluster.partition(&job.partition).is_some_and(|it| it.conf.exclusive_user)
        };
        let label = jobs().find_map(|job| job.spec.exclusive_label());
        (jobs().find(owns).map(|job| job.spec.uid), label)
    }
}

fn energy(used: &PowerUse) -> Energy {
    Energy {
        ave_watts: used.average_watts,
        consumed_energy: used.joules,
        current_watts: used.watts,
        previous_consumed_energy: used.joules,
        poll_time: UnixTime(used.measured.secs()),
        ..Energy::default()
    }
}

/// Sums a node's energy sensors; `None` if it has none.
pub fn power_use(sensors: &[Energy]) -> Option<PowerUse> {
    let watts = |all: fn(&Energy) -> u32| sensors.iter().map(all).fold(0, u32::saturating_add);
    let joules = sensors.iter().map(|one| one.consumed_energy);
    Some(PowerUse {
        joules: joules.fold(0, u64::saturating_add),
        watts: watts(|one| one.current_watts),
        average_watts: watts(|one| one.ave_watts),
        measured: Time::from_secs(sensors.iter().map(|one| one.poll_time.0).max()?),
    })
}

/// The values that mean "no external sensors".
fn no_sensors() -> ExtSensors {
    ExtSensors { consumed_energy: NO_VAL64, temperature: NO_VAL, ..ExtSensors::default() }
}

fn non_empty(text: &str) -> Option<Text> {
    (!text.is_empty()).then(|| text.into())
}

/// Formats `CPUSpecList`, if it is configured.
fn cpu_spec_list(conf: &NodeConf) -> Option<String> {
    let each = usize::from(CoreMap::of(conf).cpus_per_core);
    let cpus = |core: usize| core * each..(core + 1) * each;
    let all: BitSet = conf.spec_core_list.iter().flat_map(cpus).collect();
    (!all.is_empty()).then(|| all.to_string())
}

/// Saturates a CPU count to the wire's 16 bits.
pub(crate) fn narrow(value: u32) -> u16 {
    u16::try_from(value).unwrap_or(u16::MAX)
}
