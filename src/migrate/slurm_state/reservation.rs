//! `resv_state`: advanced reservations.

use flurm_wire::codec::Count16;
use flurm_wire::records::{GresJobState, JobResources};
use flurm_wire::{Codec, DecodeError, NO_VAL, Reader, Release, UnixTime};

use super::fields::{read_fields, unless_no_val};
use super::header::StateFile;
use super::{Header, StateError, file};

/// The contents of `resv_state`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ReservationState {
    /// The file's header.
    pub header: Header,
    /// The highest reservation ID in use, which is also the suffix of generated names.
    pub top_suffix: u32,
    /// The reservations.
    pub reservations: Vec<ResvStateRecord>,
}

/// A reservation.
#[derive(Clone, Debug, Default, PartialEq)]
#[expect(missing_docs, reason = "fields carry Slurm's own names")]
pub struct ResvStateRecord {
    pub accounts: Option<String>,
    pub burst_buffer: Option<String>,
    pub comment: Option<String>,
    pub core_cnt: u32,
    pub end_time: UnixTime,
    pub features: Option<String>,
    pub flags: u64,
    pub licenses: Option<String>,
    /// Seconds.
    pub max_start_delay: u32,
    pub name: Option<String>,
    pub node_cnt: u32,
    pub node_list: Option<String>,
    pub partition: Option<String>,
    /// Seconds.
    pub purge_comp_time: u32,
    /// `NO_VAL` from 24.05.
    pub resv_watts: u32,
    /// The start that listings show. With `TIME_FLOAT`, seconds from now.
    pub start_time_first: UnixTime,
    pub tres_fmt_str: Option<String>,
    pub users: Option<String>,
    pub groups: Option<String>,
    pub qos: Option<String>,
    pub allowed_parts: Option<String>,
    /// The association IDs that `accounts` and `users` stand for.
    pub assoc_list: Option<String>,
    /// Seconds.
    pub boot_time: u32,
    /// The cores of a reservation that does not take whole nodes.
    pub core_resrcs: Option<JobResources>,
    /// Minutes.
    pub duration: u32,
    pub resv_id: u32,
    pub start_time_prev: UnixTime,
    /// The start of the current accounting record, which an update of an active reservation moves.
    pub start_time: UnixTime,
    pub idle_start_time: UnixTime,
    pub tres_str: Option<String>,
    pub ctld_flags: u32,
    /// Its per-node arrays are indexed like slurmctld's node table.
    pub gres_list_alloc: Vec<GresJobState>,
}

/// Reads `resv_state`.
pub fn read_reservations(bytes: &[u8]) -> Result<ReservationState, StateError> {
    let mut file = StateFile::with_signature(file::RESERVATIONS, bytes)?;
    let label = |resv: &ResvStateRecord| Some(format!("ReservationName={}", resv.name.as_ref()?));
    Ok(ReservationState {
        header: file.header,
        top_suffix: file.read(Reader::u32)?,
        reservations: file.records(fill, label)?,
    })
}

fn fill(resv: &mut ResvStateRecord, r: &mut Reader<'_>) -> Result<(), DecodeError> {
    let release = r.release();
    read_fields!(r => resv:
        accounts, burst_buffer, comment @ V23_02, core_cnt, end_time, features, flags, licenses,
        max_start_delay, name, node_cnt, node_list, partition, purge_comp_time,
    );
    resv.resv_watts = if release < Release::V25_11 { r.u32()? } else { NO_VAL };
    read_fields!(r => resv:
        start_time_first, tres_fmt_str, users, groups, qos @ V25_11, allowed_parts @ V25_11,
        assoc_list, boot_time,
    );
    resv.core_resrcs = unless_no_val(r)?;
    read_fields!(r => resv:
        duration, resv_id, start_time_prev, start_time, idle_start_time, tres_str, ctld_flags,
    );
    if release >= Release::V23_11 {
        resv.gres_list_alloc = Count16::decode(r)?;
    }
    if resv.name.is_none() { Err(r.invalid("reservation without a name")) } else { Ok(()) }
}
