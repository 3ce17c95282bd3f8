//! Reads the [extensions](flurm_model::Extension) of the settings from slurm.conf.

use std::collections::BTreeMap;

use flurm_base::hostlist;
use flurm_conf::{Conf, Parameters, Recovery};
use flurm_model::{PowerRules, Settings, extension, values};

/// The default of `imex_channel_count` (slurm.conf(5)).
const IMEX_CHANNELS: u64 = 2048;
/// The bit of `SelectTypeParameters` (slurm.h).
const CR_NO_DIST_TOPO_BLOCK: u16 = 1 << 11;

/// Adds all but the topologies, which have their own file.
pub(crate) fn add(settings: &mut Settings, conf: &Conf) {
    let options = |key: &str| Parameters(conf.text(key).to_owned());
    for partition in &conf.partitions {
        if let Some(name) = &partition.topology {
            settings.add::<extension::PartitionTopology>(&partition.name, name);
        }
        if partition.exclusive_topo {
            settings.add::<extension::ExclusiveTopology>(&partition.name, ());
        }
    }
    let mut restricted = BTreeMap::<u16, Vec<&str>>::new();
    for node in conf.nodes.iter().filter(|node| node.restricted_cores_per_gpu > 0) {
        restricted.entry(node.restricted_cores_per_gpu).or_default().push(&node.name);
    }
    for (count, nodes) in restricted {
        settings.add::<extension::RestrictedCores>(
            &count.to_string(),
            values::Hosts(&hostlist::compress(nodes)),
        );
    }
    if conf.select_type_parameters & CR_NO_DIST_TOPO_BLOCK != 0 {
        settings.add::<extension::RanksIgnoreTopology>("", ());
    }
    if conf.text("SwitchType").ends_with("nvidia_imex") {
        let count = options("SwitchParameters").number("imex_channel_count");
        let count = count.unwrap_or(IMEX_CHANNELS).try_into().unwrap_or(u32::MAX);
        settings.add::<extension::ImexChannels>("", count);
    }
    let percent = options("SlurmctldParameters").number("node_reg_mem_percent");
    if let Some(percent) = percent.filter(|percent| (1..=100).contains(percent)) {
        settings.add::<extension::MemoryPercent>("", percent);
    }
    if let Ok(Some(recovery)) = Recovery::parse(&options("SlurmctldParameters")) {
        settings.add::<extension::ExpeditedRequeue>("", ());
        settings.add::<extension::JobLease>("", recovery.lease_s);
        settings.add::<extension::ReplacementWait>("", recovery.replacement_wait_s);
        settings.add::<extension::ExpeditedRequeueMax>("", recovery.restarts_max);
    }
    if options("ReconfigFlags").has("KeepPowerSaveSettings") {
        settings.add::<extension::KeepPowerSave>("", ());
    }
    for kind in PowerRules::EXCEPTIONS.into_iter().filter(|it| !conf.text(it.key()).is_empty()) {
        settings.extend(kind, "", conf.text(kind.key()));
    }
}
