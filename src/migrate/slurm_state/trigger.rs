//! `trigger_state`: the triggers set by `strigger`.

use flurm_wire::{UnixTime, Wire};

use super::header::StateFile;
use super::{Header, StateError, file};

/// The contents of `trigger_state`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TriggerState {
    /// The file's header.
    pub header: Header,
    /// The triggers.
    pub triggers: Vec<TriggerStateRecord>,
}

/// A trigger.
#[derive(Clone, Debug, PartialEq, Eq, Wire)]
#[expect(missing_docs, reason = "fields carry Slurm's own names")]
pub struct TriggerStateRecord {
    /// This and the next three fields are slurmctld's own state, repeated in every record.
    pub ctld_failure: u8,
    pub bu_ctld_failure: u8,
    pub dbd_failure: u8,
    pub db_failure: u8,
    pub flags: u16,
    pub trig_id: u32,
    pub res_type: u16,
    /// The job ID or node list; absent for all nodes.
    pub res_id: Option<String>,
    pub trig_type: u32,
    /// The offset in seconds, plus 0x8000.
    pub trig_time: UnixTime,
    pub user_id: u32,
    pub group_id: u32,
    pub program: Option<String>,
    /// 0 pending, 1 pulled, 2 completed.
    pub state: u8,
}

/// Reads `trigger_state`.
pub fn read_triggers(bytes: &[u8]) -> Result<TriggerState, StateError> {
    let file = StateFile::with_signature(file::TRIGGERS, bytes)?;
    let label = |trigger: &TriggerStateRecord| {
        (trigger.trig_id != 0).then(|| format!("trigger {}", trigger.trig_id))
    };
    Ok(TriggerState { header: file.header, triggers: file.records(Wire::fill, label)? })
}

/// Writes `trigger_state`.
pub(crate) fn write_triggers<'a>(
    header: Header,
    triggers: impl Iterator<Item = &'a TriggerStateRecord>,
) -> Vec<u8> {
    let mut w = header.begin_file();
    triggers.for_each(|trigger| trigger.encode(&mut w));
    w.into_bytes()
}
