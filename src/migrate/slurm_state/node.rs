//! `node_state`: the state of every node, dynamic ones included.

use flurm_wire::records::{GRES_MAGIC, GresNodeState};
use flurm_wire::{DecodeError, List, Reader, Release, UnixTime, Wire};

use super::fields::read_fields;
use super::header::StateFile;
use super::{Header, NodeStateRecord, StateError, file};

/// The contents of `node_state`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct NodeState {
    /// The file's header.
    pub header: Header,
    /// `SuspendExcNodes`, with the changes made by `scontrol`. Absent in 22.05.
    pub suspend_exc_nodes: Option<String>,
    /// `SuspendExcParts`, likewise.
    pub suspend_exc_parts: Option<String>,
    /// `SuspendExcStates`, likewise.
    pub suspend_exc_states: Option<String>,
    /// The hosts whose `sackd` gets its configuration from slurmctld.
    pub sackd_hosts: Vec<SackdHost>,
    /// The nodes, in the order of slurmctld's node table. `comm_name` is `NodeAddr`.
    /// `protocol_version` is that of the node's slurmd. 22.05 does not save `port`, and no release
    /// saves a `weight` that was set with `scontrol update`.
    pub nodes: Vec<NodeStateRecord>,
}

/// A host that runs `sackd`.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
pub struct SackdHost {
    /// The protocol version of its `sackd`.
    pub protocol_version: u16,
    /// When it last fetched the configuration.
    pub last_update: UnixTime,
    /// Its name.
    pub hostname: Option<String>,
    /// Its address.
    pub nodeaddr: Option<String>,
    /// The port on which it takes updates; 0 in 24.11.
    #[wire(since = V25_05)]
    pub port: u16,
}

/// Reads `node_state`.
pub fn read_nodes(bytes: &[u8]) -> Result<NodeState, StateError> {
    let mut file = StateFile::with_signature(file::NODES, bytes)?;
    let mut state = NodeState { header: file.header, ..NodeState::default() };
    file.read(|r| fill_settings(&mut state, r))?;
    state.nodes = file.records(fill, |node| Some(format!("NodeName={}", node.name.as_ref()?)))?;
    Ok(state)
}

fn fill_settings(state: &mut NodeState, r: &mut Reader<'_>) -> Result<(), DecodeError> {
    if r.release() >= Release::V24_11 {
        read_fields!(r => state: suspend_exc_nodes, suspend_exc_parts, suspend_exc_states);
        state.sackd_hosts = List::decode(r)?.unwrap_or_default();
    }
    if r.release() >= Release::V26_05 {
        let _table_size = r.u32()?;
    }
    Ok(())
}

fn fill(node: &mut NodeStateRecord, r: &mut Reader<'_>) -> Result<(), DecodeError> {
    if r.release() >= Release::V26_05 {
        let _table_index = r.u32()?;
    }
    if r.release() == Release::V22_05 {
        fill_22_05(node, r)?;
    } else {
        node.fill(r)?;
    }
    if node.name.is_none() { Err(r.invalid("node without a name")) } else { Ok(()) }
}

fn fill_22_05(node: &mut NodeStateRecord, r: &mut Reader<'_>) -> Result<(), DecodeError> {
    read_fields!(r => node:
        comm_name, name, node_hostname, comment, extra, reason, features, features_act, gres,
        cpu_spec_list, next_state, node_state, cpu_bind, cpus, boards, tot_sockets, cores,
        core_spec_cnt, threads, real_memory, tmp_disk, reason_uid, reason_time, boot_req_time,
        power_save_req_time, last_response, protocol_version, mcs_label,
    );
    for _ in 0..r.u16()? {
        if r.u32()? != GRES_MAGIC {
            return Err(r.invalid("GRES record without its magic number"));
        }
        let mut gres = GresNodeState::default();
        read_fields!(r => gres: plugin_id, gres_cnt_avail, gres_bitmap_size);
        node.gres_list.push(gres);
    }
    read_fields!(r => node: weight);
    Ok(())
}
