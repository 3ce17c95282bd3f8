//! `part_state`: the partitions, with the changes made by `scontrol`.

use flurm_wire::{DecodeError, INFINITE, Reader, Release, Wire};

use super::fields::read_fields;
use super::header::StateFile;
use super::{Header, PartStateRecord, StateError, file};

/// The contents of `part_state`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PartitionState {
    /// The file's header.
    pub header: Header,
    /// The partitions. `nodes` is as the administrator wrote it, so it may name node sets or `ALL`.
    pub partitions: Vec<PartStateRecord>,
}

/// Reads `part_state`.
pub fn read_partitions(bytes: &[u8]) -> Result<PartitionState, StateError> {
    let file = StateFile::with_signature(file::PARTITIONS, bytes)?;
    let label = |part: &PartStateRecord| Some(format!("PartitionName={}", part.name.as_ref()?));
    Ok(PartitionState { header: file.header, partitions: file.records(fill, label)? })
}

fn fill(part: &mut PartStateRecord, r: &mut Reader<'_>) -> Result<(), DecodeError> {
    if r.release() < Release::V24_05 {
        fill_before_24_05(part, r)?;
    } else {
        part.fill(r)?;
    }
    if part.name.is_none() { Err(r.invalid("partition without a name")) } else { Ok(()) }
}

fn fill_before_24_05(part: &mut PartStateRecord, r: &mut Reader<'_>) -> Result<(), DecodeError> {
    part.max_cpus_per_socket = INFINITE;
    read_fields!(r => part:
        cpu_bind, name, grace_time, max_time, default_time, max_cpus_per_node,
        max_cpus_per_socket @ V23_02, max_nodes, min_nodes,
    );
    part.flags = r.u16()?.into();
    read_fields!(r => part:
        max_share, over_time_limit, preempt_mode, priority_job_factor, priority_tier, state_up,
        cr_type, allow_accounts, allow_groups, allow_qos, qos_char, allow_alloc_nodes, alternate,
        deny_accounts, deny_qos, nodes,
    );
    Ok(())
}
