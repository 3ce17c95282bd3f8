//! GRES in node registrations, job requests, listings and credentials.

use std::collections::{BTreeMap, BTreeSet};

use flurm_model::{
    Cluster, CoreMap, GresDevice, GresFound, GresHeld, GresPart, NodeAllocation, NodeConf,
    NodeName, Step, is_shared_gres,
};
use flurm_wire::launch_fields::{
    GRES_CONF_EXPLICIT, GRES_CONF_HAS_FILE, GRES_CONF_ONE_SHARING, gres_plugin_id,
};
use flurm_wire::records::{
    GresJobNodes, GresJobState, GresNodeConfig, GresNodeRecord, GresStepNodes, GresStepState,
    NodeInfo,
};
use flurm_wire::{Bits, Mem, NO_VAL16, Release, Text, Wire};

/// Decodes the GRES of a registration into its stored form; `None` if absent or undecodable.
pub(crate) fn found(info: &Mem) -> Option<String> {
    let version = info.0.first_chunk::<2>().map(|bytes| u16::from_be_bytes(*bytes))?;
    let release = Release::from_version(version)?;
    let mut reader = flurm_wire::Reader::new(release, &info.0);
    let config = GresNodeConfig::decode(&mut reader).ok()?;
    let found: Vec<GresFound> = config.records.iter().filter_map(found_in).collect();
    let mut list = flurm_model::list_found(&found)?;
    let explicit = config.records.iter().filter(|it| it.config_flags & GRES_CONF_EXPLICIT != 0);
    let names: BTreeSet<String> = explicit.filter_map(found_in).map(|it| it.name).collect();
    for name in names.iter().filter(|name| !is_shared_gres(name)) {
        flurm_model::mark_explicit(&mut list, name);
    }
    Some(list)
}

/// Converts one GRES record of a registration; `None` if its name is invalid.
pub fn found_in(record: &GresNodeRecord) -> Option<GresFound> {
    Some(GresFound {
        name: record.name.clone().filter(|name| is_word(name))?,
        kind: record.type_name.clone().filter(|kind| is_word(kind)),
        count: record.count,
        has_devices: record.config_flags & GRES_CONF_HAS_FILE != 0,
        cores: record.cpus.clone(),
        links: record.links.clone(),
        one_at_once: record.config_flags & GRES_CONF_ONE_SHARING != 0,
    })
}

/// Whether a name is non-empty and free of GRES list delimiters.
fn is_word(text: &str) -> bool {
    !text.is_empty() && !text.contains([',', ':', '(', ')', '='])
}

/// A name and type, as listings have them: `gpu:tesla`.
pub(crate) fn label(name: &str, kind: Option<&str>) -> String {
    kind.map_or_else(|| name.to_owned(), |kind| format!("{name}:{kind}"))
}

pub(crate) fn ranges(devices: impl IntoIterator<Item = u32>) -> String {
    let list: Vec<String> = devices.into_iter().map(|device| device.to_string()).collect();
    let text = flurm_base::hostlist::compress(list.iter().map(String::as_str));
    text.trim_matches(['[', ']']).to_owned()
}

/// Builds the GRES fields of a node record.
pub(crate) fn of_node(cluster: &Cluster, conf: &NodeConf) -> NodeInfo {
    NodeInfo {
        gres: conf.gres.as_deref().map(|text| Text::from(described(cluster, conf, text))),
        gres_drain: Some(Text::from("N/A")),
        gres_used: used(cluster, &conf.name).map(Text::from),
        ..NodeInfo::default()
    }
}

/// Formats a node's `Gres=` with socket affinity, e.g. `gpu:2(S:0)`.
fn described(cluster: &Cluster, conf: &NodeConf, text: &str) -> String {
    let parts = cluster.gres_of(&conf.name);
    let per_socket = usize::from(CoreMap::of(conf).per_socket);
    let sockets = |part: &GresPart| -> Vec<u32> {
        let near = part.devices.iter().flat_map(|device| device.near.iter());
        let sockets: BTreeSet<usize> = near.map(|core| core / per_socket).collect();
        sockets.into_iter().filter_map(|socket| u32::try_from(socket).ok()).collect()
    };
    let is_typed_shard = |part: &GresPart| is_shared_gres(&part.name) && part.kind.is_some();
    if parts.iter().all(|part| {
        sockets(part).is_empty() && !is_typed_shard(part) && conf.is_consumable(&part.name)
    }) {
        return text.to_owned();
    }
    let one = |part: &GresPart| {
        let label = label(&part.name, part.kind.as_deref());
        let near = match sockets(part) {
            none if none.is_empty() => String::new(),
            some => format!("(S:{})", ranges(some)),
        };
        let flag = if conf.is_consumable(&part.name) { "" } else { ":no_consume" };
        format!("{label}{flag}:{}{near}", with_suffix(part.count))
    };
    parts.iter().map(one).collect::<Vec<_>>().join(",")
}

/// Formats a count with the largest binary suffix that represents it exactly.
fn with_suffix(count: u64) -> String {
    let power = if count == 0 { 0 } else { (count.trailing_zeros() / 10).min(4) };
    format!("{}{}", count >> (10 * power), ["", "K", "M", "G", "T"][power as usize])
}

/// `GresUsed=` of a node; `None` where it has none.
fn used(cluster: &Cluster, node: &NodeName) -> Option<String> {
    let parts = cluster.gres_of(node);
    let held = cluster.held_gres(node);
    let in_use = held.as_deref();
    let one = |part: &GresPart| {
        let used = in_use.and_then(|used| used.get(&part.key()));
        let count = used.map_or(0, |used| used.count);
        let label = label(&part.name, part.kind.as_deref());
        // Slurm lists devices only if they have a type or cores, or can be shared.
        let is_shareable = part.name == "gpu" && parts.iter().any(|it| is_shared_gres(&it.name));
        let is_listed = |device: &GresDevice| {
            part.kind.is_some()
                || !device.near.is_empty()
                || is_shareable
                || is_shared_gres(&part.name)
        };
        if !part.devices.iter().any(is_listed) {
            return format!("{label}:{count}");
        }
        if is_shared_gres(&part.name) {
            let of = |device: &GresDevice| {
                let gpus = parts.iter().filter(|part| part.name == "gpu");
                let mut gpus = gpus.filter_map(|part| in_use?.get(&part.key()));
                let is_whole = gpus.any(|gpus| gpus.devices.contains_key(&device.number));
                match used.and_then(|used| used.devices.get(&device.number)) {
                    None if is_whole => format!("-/{}", device.amount),
                    units => format!("{}/{}", units.copied().unwrap_or(0), device.amount),
                }
            };
            let each: Vec<String> = part.devices.iter().map(of).collect();
            return format!("{label}:{count}({})", each.join(","));
        }
        match used {
            None => format!("{label}:0(IDX:N/A)"),
            Some(used) => format!("{label}:{count}(IDX:{})", ranges(used.devices.keys().copied())),
        }
    };
    let texts: Vec<String> = parts.iter().map(one).collect();
    (!texts.is_empty()).then(|| texts.join(","))
}

type Key = (String, Option<String>);

/// Every name and type that is held anywhere.
fn keys<'h>(held: impl Iterator<Item = &'h GresHeld>) -> BTreeSet<Key> {
    held.map(|held| (held.name.clone(), held.kind.clone())).collect()
}

/// One GRES on each node of a job, for a credential.
#[derive(Default)]
struct ByNode {
    counts: Vec<u64>,
    bits: Vec<Option<Bits>>,
    /// For a shared GRES, the units on each device.
    per_bit: Vec<Option<Vec<u64>>>,
}

fn by_node(cluster: &Cluster, key: &Key, nodes: &[(&NodeName, &[GresHeld])]) -> ByNode {
    let mut all = ByNode::default();
    for (node, held) in nodes {
        let held = held.iter().filter(|held| (&held.name, &held.kind) == (&key.0, &key.1));
        all.counts.push(held.clone().map(|held| held.count).fold(0, u64::saturating_add));
        let parts = cluster.gres_of(node);
        let named = parts.iter().filter(|part| part.name == key.0);
        let size: usize = named.map(|part| part.devices.len()).sum();
        let size = u32::try_from(size).unwrap_or(u32::MAX).min(DEVICES_MAX);
        let units = held.flat_map(|held| flurm_model::shape::step::units_per_device(held, parts));
        let units: BTreeMap<u32, u64> = units.filter(|(device, _)| *device < size).collect();
        let has_devices = !units.is_empty();
        all.bits.push(has_devices.then(|| Bits::from_indices(size, units.keys().copied())));
        if is_shared_gres(&key.0) {
            let each = (0..size).map(|device| units.get(&device).copied().unwrap_or(0));
            all.per_bit.push(has_devices.then(|| each.collect()));
        }
    }
    all
}

/// Maximum size of a device bitmap in a credential.
const DEVICES_MAX: u32 = 1 << 16;

/// Builds the job's GRES list for a credential: one entry per name and type.
pub(crate) fn job_states(cluster: &Cluster, shares: &[NodeAllocation]) -> Vec<GresJobState> {
    let nodes: Vec<(&NodeName, &[GresHeld])> =
        shares.iter().map(|share| (&share.node, &share.gres[..])).collect();
    let state = |key: Key| {
        let ByNode { counts, bits, per_bit } = by_node(cluster, &key, &nodes);
        let has_bits = bits.iter().any(Option::is_some);
        GresJobState {
            magic: (),
            plugin_id: gres_plugin_id(&key.0),
            cpus_per_gres: 0,
            flags: 0,
            gres_per_job: 0,
            gres_per_node: counts.iter().copied().max().unwrap_or(0),
            gres_per_socket: 0,
            gres_per_task: 0,
            mem_per_gres: 0,
            ntasks_per_gres: NO_VAL16,
            total_gres: counts.iter().copied().fold(0, u64::saturating_add),
            type_name: key.1,
            nodes: GresJobNodes {
                node_cnt: u32::try_from(nodes.len()).unwrap_or(u32::MAX),
                gres_cnt_node_alloc: Some(counts),
                gres_bit_alloc: has_bits.then_some(bits),
                gres_per_bit_alloc: per_bit,
                ..GresJobNodes::default()
            },
        }
    };
    keys(shares.iter().flat_map(|share| &share.gres)).into_iter().map(state).collect()
}

/// Builds the step's GRES list for a credential, indexed by the job's nodes.
pub(crate) fn step_states(
    cluster: &Cluster,
    shares: &[NodeAllocation],
    step: &Step,
) -> Vec<GresStepState> {
    let none: &[GresHeld] = &[];
    let parts: BTreeMap<&NodeName, &[GresHeld]> =
        step.parts.iter().map(|part| (&part.node, &part.gres[..])).collect();
    let of = |share: &'_ NodeAllocation| parts.get(&share.node).copied().unwrap_or(none);
    let nodes: Vec<(&NodeName, &[GresHeld])> =
        shares.iter().map(|share| (&share.node, of(share))).collect();
    let state = |key: Key| {
        let ByNode { counts, bits, per_bit } = by_node(cluster, &key, &nodes);
        let has_bits = bits.iter().any(Option::is_some);
        let count = u32::try_from(nodes.len()).unwrap_or(u32::MAX);
        let used = (0..count).zip(&nodes).filter(|(_, (node, _))| parts.contains_key(*node));
        GresStepState {
            magic: (),
            plugin_id: gres_plugin_id(&key.0),
            cpus_per_gres: 0,
            flags: 0,
            gres_per_step: 0,
            gres_per_node: counts.iter().copied().max().unwrap_or(0),
            gres_per_socket: 0,
            gres_per_task: 0,
            mem_per_gres: 0,
            total_gres: counts.iter().copied().fold(0, u64::saturating_add),
            type_name: key.1,
            nodes: GresStepNodes {
                node_cnt: count,
                node_in_use: Some(Bits::from_indices(count, used.map(|(at, _)| at))),
                gres_cnt_node_alloc: Some(counts),
                gres_bit_alloc: has_bits.then_some(bits),
                gres_per_bit_alloc: per_bit,
            },
        }
    };
    keys(step.parts.iter().flat_map(|part| &part.gres)).into_iter().map(state).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plugin_ids_match_slurm() {
        // The sum of the name's little-endian 32-bit words.
        assert_eq!(gres_plugin_id("gpu"), 0x0075_7067);
        assert_eq!(gres_plugin_id("gpuab"), 0x6175_7067 + 0x62);
        assert_eq!(gres_plugin_id(""), 0);
    }

    #[test]
    fn devices_are_listed_in_ranges() {
        assert_eq!(ranges([0, 1, 3]), "0-1,3");
        assert_eq!(ranges([2]), "2");
        assert_eq!(ranges([]), "");
    }

    #[test]
    fn undecodable_registration_has_no_gres() {
        assert_eq!(found(&Mem(Vec::new())), None);
        assert_eq!(found(&Mem(vec![0x26, 0, 0, 9])), None);
    }
}
