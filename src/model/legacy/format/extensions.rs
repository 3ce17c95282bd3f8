//! The [`Settings`] of cluster versions 24 to 26, in formats up to 27.
//!
//! Each is an extension: an entry with the name `=KEY=SUBJECT` after the `NodeSet`s of
//! [`Settings::node_set_lists`]. The subject is empty for a setting of the whole cluster.

use flurm_base::codec;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};

use super::FORMAT_PLAIN;
use super::text::Text;
use crate::{PartitionTopology, PowerRules, Settings};

/// The entries, in the order in which releases 0.3.0 and 0.4.0 have added them.
fn entries(settings: &Settings) -> Vec<(String, String)> {
    let (fabric, expedited, mut all) = (&settings.fabric, &settings.expedited, Vec::new());
    let mut add = |key: &str, subject: &str, value: Option<String>| {
        all.extend(value.map(|value| (format!("={key}={subject}"), value)));
    };
    let flag = |is_set: bool| is_set.then(String::new);
    for PartitionTopology { partition, name, is_exclusive } in &fabric.partitions {
        add("Topology", partition, name.clone());
        add("ExclusiveTopo", partition, flag(*is_exclusive));
    }
    for (count, nodes) in &fabric.restricted_cores {
        add("RestrictedCoresPerGPU", &count.encode(), Some(nodes.clone()));
    }
    add("CR_NO_DIST_TOPO_BLOCK", "", flag(fabric.ranks_ignore_topology));
    add("imex_channel_count", "", fabric.imex_channels.as_ref().map(Text::encode));
    add("node_reg_mem_percent", "", settings.node_memory_percent.as_ref().map(Text::encode));
    add("enable_expedited_requeue", "", flag(expedited.is_enabled));
    add("job_lease", "", expedited.lease_s.as_ref().map(Text::encode));
    add("replacement_wait", "", expedited.replacement_wait_s.as_ref().map(Text::encode));
    add("max_expedited_requeue", "", expedited.restarts_max.as_ref().map(Text::encode));
    add("KeepPowerSaveSettings", "", flag(settings.keeps_power_save));
    for (kind, text) in PowerRules::EXCEPTIONS.iter().zip(&settings.suspend_exceptions) {
        add(kind.key(), "", Some(text.clone()).filter(|text| !text.is_empty()));
    }
    for (name, topology) in &fabric.topologies {
        add("topology", name, Some(topology.encode()));
    }
    all
}

fn parse(settings: &mut Settings, name: &str, text: String) -> Option<()> {
    let (fabric, expedited) = (&mut settings.fabric, &mut settings.expedited);
    match name.strip_prefix('=')?.split_once('=')? {
        ("Topology", partition) => fabric.partitions.push(PartitionTopology {
            partition: partition.into(),
            name: Some(text),
            is_exclusive: false,
        }),
        ("ExclusiveTopo", partition) => match fabric.partitions.last_mut() {
            Some(last) if last.partition == partition => last.is_exclusive = true,
            _ => fabric.partitions.push(PartitionTopology {
                partition: partition.into(),
                name: None,
                is_exclusive: true,
            }),
        },
        ("RestrictedCoresPerGPU", count) => {
            fabric.restricted_cores.push((Text::decode(count)?, text))
        }
        ("CR_NO_DIST_TOPO_BLOCK", _) => fabric.ranks_ignore_topology = true,
        ("imex_channel_count", _) => fabric.imex_channels = Some(Text::decode(&text)?),
        ("node_reg_mem_percent", _) => settings.node_memory_percent = Some(Text::decode(&text)?),
        ("enable_expedited_requeue", _) => expedited.is_enabled = true,
        ("job_lease", _) => expedited.lease_s = Some(Text::decode(&text)?),
        ("replacement_wait", _) => expedited.replacement_wait_s = Some(Text::decode(&text)?),
        ("max_expedited_requeue", _) => expedited.restarts_max = Some(Text::decode(&text)?),
        ("KeepPowerSaveSettings", _) => settings.keeps_power_save = true,
        ("topology", name) => fabric.topologies.push((name.to_owned(), Text::decode(&text)?)),
        (key, _) => {
            let list = PowerRules::EXCEPTIONS.iter().position(|kind| kind.key() == key)?;
            settings.suspend_exceptions[list] = text;
        }
    }
    Some(())
}

impl Serialize for Settings {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if !codec::writes_before(FORMAT_PLAIN) {
            return Self::serialize(self, serializer);
        }
        let mut stored = self.clone();
        stored.node_set_lists.extend(entries(self));
        Self::serialize(&stored, serializer)
    }
}

impl<'de> Deserialize<'de> for Settings {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut settings = Self::deserialize(deserializer)?;
        if codec::reads_before(FORMAT_PLAIN) {
            for (name, text) in std::mem::take(&mut settings.node_set_lists) {
                match name.starts_with('=') {
                    true => parse(&mut settings, &name, text)
                        .ok_or_else(|| de::Error::custom(format!("unknown setting {name}")))?,
                    false => settings.node_set_lists.push((name, text)),
                }
            }
        }
        Ok(settings)
    }
}

#[test]
fn extensions_become_fields_and_keep_their_bytes() {
    let stored = "gpus:g[1-8] =Topology=a:racks =ExclusiveTopo=a: =ExclusiveTopo=b: =Topology=c:rows \
        =RestrictedCoresPerGPU=2:g[1-8] =CR_NO_DIST_TOPO_BLOCK=: =imex_channel_count=:2048 \
        =node_reg_mem_percent=:90 =enable_expedited_requeue=: =job_lease=:10 =replacement_wait=:300 \
        =max_expedited_requeue=:5 =KeepPowerSaveSettings=: =SuspendExcNodes=:n[1-4]:2 \
        =SuspendExcParts=:main,gpu =SuspendExcStates=:down =topology=racks:";
    let entries = stored.split(' ').map(|entry| entry.split_once(':').unwrap());
    let node_set_lists = entries.map(|(name, text)| (name.into(), text.into())).collect();
    let write = |settings: &Settings| codec::in_version(27, || codec::encode(settings));
    let bytes = write(&Settings { node_set_lists, ..Settings::default() });
    let read: Settings = codec::decode_version(27, &bytes).unwrap();
    assert_eq!(read.node_set_lists, [("gpus".to_owned(), "g[1-8]".to_owned())]);
    assert_eq!((read.fabric.partitions.len(), read.expedited.lease_s), (3, Some(10)));
    assert_eq!(write(&read), bytes);
    assert_eq!(codec::decode::<Settings>(&codec::encode(&read)).unwrap(), read);
}
