//! `node_state`: the state of every node, dynamic ones included.

use flurm_wire::records::{GRES_MAGIC, GresNodeState, GresTopology};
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
    /// `protocol_version` is that of the node's slurmd. `port` is saved from 23.11, and no release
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
    /// The port on which it takes updates; 0 before 25.05.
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
    read_fields!(r => state:
        suspend_exc_nodes @ V23_02, suspend_exc_parts @ V23_02, suspend_exc_states @ V23_02,
    );
    if r.release() >= Release::V23_11 {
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
    if r.release() < Release::V24_05 {
        fill_before_24_05(node, r)?;
    } else {
        node.fill(r)?;
    }
    if node.name.is_none() { Err(r.invalid("node without a name")) } else { Ok(()) }
}

fn fill_before_24_05(node: &mut NodeStateRecord, r: &mut Reader<'_>) -> Result<(), DecodeError> {
    read_fields!(r => node:
        comm_name, name, node_hostname, comment, extra, reason, features, features_act, gres,
        instance_id @ V23_11, instance_type @ V23_11, cpu_spec_list, next_state, node_state,
        cpu_bind, cpus, boards, tot_sockets, cores, core_spec_cnt, threads, real_memory, tmp_disk,
        reason_uid, reason_time, resume_after @ V23_02, boot_req_time, power_save_req_time,
        last_response, port @ V23_11, protocol_version, mcs_label,
    );
    for _ in 0..r.u16()? {
        node.gres_list.push(gres_before_24_05(r)?);
    }
    read_fields!(r => node: weight);
    Ok(())
}

fn gres_before_24_05(r: &mut Reader<'_>) -> Result<GresNodeState, DecodeError> {
    if r.u32()? != GRES_MAGIC {
        return Err(r.invalid("GRES record without its magic number"));
    }
    let mut gres = GresNodeState::default();
    read_fields!(r => gres:
        plugin_id, config_flags @ V23_02, gres_cnt_avail, gres_bitmap_size, topo_cnt @ V23_02,
    );
    for _ in 0..gres.topo_cnt {
        let mut topology = GresTopology::default();
        read_fields!(r => topology: core_bitmap, gres_bitmap);
        gres.topo.push(topology);
    }
    read_fields!(r => gres:
        topo_gres_cnt_alloc @ V23_02, topo_gres_cnt_avail @ V23_02, topo_type_id @ V23_02,
        topo_type_name @ V23_02,
    );
    Ok(gres)
}
