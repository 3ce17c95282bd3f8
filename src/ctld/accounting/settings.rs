//! The accounting settings of slurm.conf and flurm.conf.

use flurm_conf::{Conf, FlurmConf};
use flurm_model::{Recording, Storage};

use super::completion::Sink;

/// The smallest default of `MaxDBDMsgs` (slurm.conf(5)).
const BACKLOG_MIN: u32 = 10_000;
/// slurmdbd's default port.
const PORT_DEFAULT: u16 = 6819;

/// Returns the settings that decide which records are made.
pub fn recording(conf: &Conf, flurm: &FlurmConf) -> Recording {
    let number = |key: &str| conf.number(key).and_then(|it| u32::try_from(it).ok()).unwrap_or(0);
    let nodes = u32::try_from(conf.nodes.len()).unwrap_or(u32::MAX);
    let by_size = conf.jobs.count_max.saturating_mul(2).saturating_add(nodes.saturating_mul(4));
    let storage = match conf.text("AccountingStorageType").ends_with("slurmdbd") {
        false => Storage::None,
        true if flurm.embedded_accounting => Storage::Embedded,
        true => Storage::External,
    };
    let recording = Recording {
        storage,
        backlog_max: match number("MaxDBDMsgs") {
            0 => by_size.max(BACKLOG_MIN),
            set => set,
        },
        flags: number("AccountingStoreFlags"),
        completions: Sink::of(conf).is_some(),
    };
    match (recording.storage, recording.completions) {
        (Storage::None, false) => Recording::default(),
        _ => recording,
    }
}

/// `AccountingStoragePort`.
pub fn storage_port(conf: &Conf) -> u16 {
    let port = conf.number("AccountingStoragePort").and_then(|port| u16::try_from(port).ok());
    port.filter(|port| *port != 0).unwrap_or(PORT_DEFAULT)
}
