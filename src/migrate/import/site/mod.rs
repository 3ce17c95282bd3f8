//! Converts the state that is not a job's: nodes, partitions, reservations, usage and triggers.

mod nodes;
mod partitions;
mod request;
mod reservations;
#[cfg(test)]
mod tests;
mod triggers;
mod usage;

use std::collections::BTreeMap;

use flurm_model::Import;

use super::Findings;
use crate::slurm_state::{self, StateError, file};

/// Returns a file of `StateSaveLocation` by its relative path, or `None` if it is absent.
type Files<'a> = &'a dyn Fn(&str) -> Option<Vec<u8>>;

/// The names behind the IDs in Slurm's job records.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Names {
    /// QOS names by ID.
    pub(super) qos: BTreeMap<u32, String>,
    /// TRES names by ID, such as `cpu` and `gres/gpu`.
    pub(super) tres: BTreeMap<u32, String>,
}

/// Imports everything that jobs refer to, so it precedes them. `gid_of` looks up a group by name.
pub(super) fn import(
    import: &mut Import,
    files: Files<'_>,
    gid_of: &dyn Fn(&str) -> Option<u32>,
    findings: &mut Findings,
) -> Result<Names, StateError> {
    let names = usage::import(import, files, findings)?;
    match read(files, file::NODES, slurm_state::read_nodes)? {
        Some(state) => nodes::import(import, &state, findings),
        None => findings.lost(file::NODES, "the file is missing, so node states are unknown"),
    }
    if let Some(state) = read(files, file::PARTITIONS, slurm_state::read_partitions)? {
        partitions::import(import, &state, findings);
    }
    if let Some(state) = read(files, file::RESERVATIONS, slurm_state::read_reservations)? {
        reservations::import(import, &state, gid_of, findings);
    }
    report_backlog(files, findings)?;
    Ok(names)
}

/// Imports the triggers. They may watch jobs, so this follows the jobs.
pub(super) fn import_triggers(
    import: &mut Import,
    files: Files<'_>,
    findings: &mut Findings,
) -> Result<(), StateError> {
    if let Some(state) = read(files, file::TRIGGERS, slurm_state::read_triggers)? {
        triggers::import(import, &state, findings);
    }
    Ok(())
}

fn read<T>(
    files: Files<'_>,
    name: &str,
    reader: impl FnOnce(&[u8]) -> Result<T, StateError>,
) -> Result<Option<T>, StateError> {
    files(name).map(|bytes| reader(&bytes)).transpose()
}

fn report_backlog(files: Files<'_>, findings: &mut Findings) -> Result<(), StateError> {
    let unsent = read(files, file::DBD_MESSAGES, slurm_state::count_dbd_messages)?.unwrap_or(0);
    if unsent > 0 {
        findings.lost(
            format!("{} ({unsent} records)", file::DBD_MESSAGES),
            "slurmdbd has not received these accounting records; run slurmdbd and slurmctld until \
             sdiag shows \"DBD Agent queue size: 0\", then stop slurmctld again",
        );
    }
    if let Some(name) = read(files, file::FEDERATION, slurm_state::read_federation_name)?.flatten()
    {
        findings.lost(
            format!("federation {name}"),
            "federated jobs are not imported; remove the cluster from it with sacctmgr",
        );
    }
    for name in file::BURST_BUFFERS {
        let count = read(files, name, |bytes| slurm_state::count_burst_buffers(name, bytes))?;
        if let Some(count @ 1..) = count {
            findings.lost(
                format!("{name} ({count} allocations)"),
                "burst buffer allocations are not carried, so they would never be staged out or \
                 torn down; let their jobs finish",
            );
        }
    }
    Ok(())
}

/// Splits a comma-separated list.
fn words(list: Option<&str>) -> Vec<String> {
    list.unwrap_or_default().split(',').filter(|word| !word.is_empty()).map(String::from).collect()
}

/// Converts a time for which Slurm uses 0 as "never".
pub(super) fn time(time: flurm_wire::UnixTime) -> Option<flurm_base::Time> {
    // Later times come from damaged files, and would overflow.
    const LATEST: i64 = 1 << 37;
    (time.0 > 0).then(|| flurm_base::Time::from_secs(time.0.min(LATEST)))
}
