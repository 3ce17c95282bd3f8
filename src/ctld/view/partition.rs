//! Partitions as sinfo and `scontrol show partition` show them.

use flurm_base::slurm::SHARED_FORCE;
use flurm_model::{JobDefaults, NodeName, OverSubscribe, Partition, PartitionConf};
use flurm_wire::records::{JobDefault, PartitionInfo};
use flurm_wire::{NO_VAL, NO_VAL16, Release};

use crate::view::context::{ViewContext, limit, memory};

// Bits of a partition's flags (slurm.h, `PART_FLAG_*`).
const FLAG_DEFAULT: u32 = 1;
const FLAG_HIDDEN: u32 = 1 << 1;
const FLAG_NO_ROOT: u32 = 1 << 2;
const FLAG_ROOT_ONLY: u32 = 1 << 3;
const FLAG_REQ_RESV: u32 = 1 << 4;
const FLAG_LLN: u32 = 1 << 5;
const FLAG_EXCLUSIVE_USER: u32 = 1 << 6;
const FLAG_EXCLUSIVE_TOPO: u32 = 1 << 16;
const FLAG_POWER_DOWN_ON_IDLE: u32 = 1 << 7;
// Kinds of defaults for jobs (slurm.h).
pub(crate) const JOB_DEF_CPU_PER_GPU: u16 = 1;
pub(crate) const JOB_DEF_MEM_PER_GPU: u16 = 2;

impl ViewContext<'_> {
    /// Builds the record of one partition.
    pub fn partition(&self, partition: &Partition) -> PartitionInfo {
        let conf = &partition.conf;
        let nodes = conf.nodes.iter().filter_map(|name| self.cluster.node(name));
        let (mut cpus, mut count) = (0u32, 0u32);
        for node in nodes {
            cpus = cpus.saturating_add(node.conf.cpus);
            count += 1;
        }
        PartitionInfo {
            name: Some(conf.name.to_string()),
            grace_time: conf.grace_time_s,
            max_time: limit(conf.time_max),
            default_time: conf.time_default.map_or(NO_VAL, limit),
            max_nodes: limit(conf.nodes_max),
            min_nodes: conf.nodes_min,
            total_nodes: count,
            total_cpus: cpus,
            def_mem_per_cpu: memory(conf.memory_default),
            max_cpus_per_node: limit(conf.cpus_per_node_max),
            max_cpus_per_socket: limit(conf.cpus_per_socket_max),
            max_mem_per_cpu: memory(conf.memory_max),
            flags: self.partition_flags(conf),
            max_share: match conf.over_subscribe {
                OverSubscribe::No => 1,
                OverSubscribe::Exclusive => 0,
                OverSubscribe::Yes(count) => count,
                OverSubscribe::Force(count) => count | SHARED_FORCE,
            },
            over_time_limit: conf
                .over_time_limit
                .map_or(NO_VAL16, |over| u16::try_from(limit(over)).unwrap_or(u16::MAX)),
            cpu_bind: conf.cpu_bind,
            preempt_mode: conf.preempt_mode.unwrap_or(NO_VAL16),
            priority_job_factor: conf.priority_job_factor,
            priority_tier: conf.priority_tier,
            state_up: conf.state.number(),
            cr_type: 0,
            topology_name: self.cluster.partition_topology(&conf.name).map(Into::into),
            resume_timeout: conf.resume_timeout_s.unwrap_or(NO_VAL16),
            suspend_timeout: conf.suspend_timeout_s.unwrap_or(NO_VAL16),
            suspend_time: crate::node::power::time_of(conf.suspend_time_s, NO_VAL),
            allow_accounts: list(&conf.allow_accounts),
            allow_groups: list(&conf.allow_groups),
            allow_alloc_nodes: hosts(&conf.alloc_nodes),
            allow_qos: list(&conf.allow_qos),
            qos_char: conf.qos.clone(),
            alternate: conf.alternate.as_ref().map(|name| name.to_string()),
            deny_accounts: list(&conf.deny_accounts),
            deny_qos: list(&conf.deny_qos),
            nodes: (count > 0).then(|| self.host_list(&conf.nodes)),
            nodesets: self.node_sets(conf),
            node_inx: self.bits(conf.nodes.iter().map(|name| name.as_str())),
            billing_weights_str: conf.billing_weights.clone(),
            tres_fmt_str: Some(self.tres_text(&self.cluster.partition_tres(conf)))
                .filter(|text| !text.is_empty()),
            job_defaults_list: job_defaults(conf),
        }
    }

    fn partition_flags(&self, conf: &PartitionConf) -> u32 {
        let flags = [
            (conf.is_default, FLAG_DEFAULT),
            (conf.hidden, FLAG_HIDDEN),
            (conf.no_root, FLAG_NO_ROOT),
            (conf.root_only, FLAG_ROOT_ONLY),
            (conf.reservation_required, FLAG_REQ_RESV),
            (conf.least_loaded, FLAG_LLN),
            (conf.exclusive_user, FLAG_EXCLUSIVE_USER),
            (
                self.release >= Release::V24_05 && self.cluster.has_exclusive_topology(&conf.name),
                FLAG_EXCLUSIVE_TOPO,
            ),
            (conf.power_down_on_idle, FLAG_POWER_DOWN_ON_IDLE),
        ];
        flags.iter().filter(|(on, _)| *on).map(|(_, bit)| bit).sum()
    }

    /// Lists the `NodeSet`s that `Nodes` names.
    fn node_sets(&self, conf: &PartitionConf) -> Option<String> {
        if conf.nodes_text.eq_ignore_ascii_case("ALL") {
            return (self.release >= Release::V23_11).then(|| "ALL".to_owned());
        }
        let settings = self.cluster.settings();
        let is_set = |word: &&str| {
            settings.node_set_lists.iter().chain(&settings.node_sets).any(|(name, _)| name == word)
        };
        list(&conf.nodes_text.split(',').filter(is_set).map(str::to_owned).collect::<Vec<_>>())
    }
}

fn job_defaults(conf: &PartitionConf) -> Option<Vec<JobDefault>> {
    let defaults = JobDefaults::parse(conf.job_defaults.as_deref()?)?;
    let of =
        |(value, kind): (Option<u64>, u16)| value.map(|value| JobDefault { r#type: kind, value });
    let all = [
        (defaults.cpus_per_gpu, JOB_DEF_CPU_PER_GPU),
        (defaults.memory_per_gpu_mb, JOB_DEF_MEM_PER_GPU),
    ];
    Some(all.into_iter().filter_map(of).collect())
}

fn hosts(names: &[NodeName]) -> Option<String> {
    (!names.is_empty()).then(|| flurm_base::hostlist::compress(names.iter().map(NodeName::as_str)))
}

fn list(values: &[String]) -> Option<String> {
    (!values.is_empty()).then(|| values.join(","))
}
