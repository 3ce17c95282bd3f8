//! slurmctld's cache of the accounting database, and the decayed usage behind fair-share.

use flurm_wire::dbd::{Association, Listing, Qos, Resource, Tres, User, WcKey};
use flurm_wire::names::{DBD_ADD_ASSOCS, DBD_ADD_QOS, DBD_ADD_RES, DBD_ADD_USERS, DBD_ADD_WCKEYS};
use flurm_wire::{DecodeError, Reader, Release, UnixTime, Wire};

use super::header::StateFile;
use super::{Header, StateError, file};

/// The contents of `last_tres`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct TresState {
    /// The file's header.
    pub header: Header,
    /// The TRES, in the order of per-TRES arrays such as a job's `limit_set.tres`.
    pub tres: Vec<Tres>,
}

/// The contents of `assoc_mgr_state`. Without slurmdbd the lists are empty.
#[derive(Clone, Debug, Default, PartialEq)]
#[expect(missing_docs, reason = "fields are named after their records")]
pub struct AssocMgrState {
    pub header: Header,
    pub users: Vec<User>,
    /// Remote licenses.
    pub resources: Vec<Resource>,
    pub qos: Vec<Qos>,
    pub wckeys: Vec<WcKey>,
    pub associations: Vec<Association>,
}

/// The contents of `assoc_usage` or `qos_usage`.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct UsageState {
    /// The file's header.
    pub header: Header,
    /// One record for each QOS or association.
    pub records: Vec<UsageRecord>,
}

/// Decayed usage. An account's record holds only the usage of its deleted children, to which
/// slurmctld adds that of the others when it loads the file.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct UsageRecord {
    /// The ID of the association or QOS.
    pub id: u32,
    /// Billing-seconds.
    pub usage_raw: f64,
    /// TRES-seconds by TRES ID.
    pub usage_tres_raw: Vec<(u32, f64)>,
    /// Seconds of wall time.
    pub grp_used_wall: u32,
}

/// The contents of `priority_last_decay_ran`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DecayTimes {
    /// The time up to which usage has been decayed and running jobs have been charged.
    pub last_ran: UnixTime,
    /// When `PriorityUsageResetPeriod` last cleared the usage.
    pub last_reset: UnixTime,
}

/// Reads `last_tres`.
pub fn read_tres(bytes: &[u8]) -> Result<TresState, StateError> {
    let mut file = StateFile::without_signature(file::TRES, bytes)?;
    let tres = file.read(listing)?;
    file.read(|r| r.finish())?;
    Ok(TresState { header: file.header, tres })
}

/// Reads `assoc_mgr_state`, whose sections are tagged with slurmdbd's message types.
pub fn read_assoc_mgr(bytes: &[u8]) -> Result<AssocMgrState, StateError> {
    let mut file = StateFile::without_signature(file::ASSOC_MGR, bytes)?;
    let mut state = AssocMgrState { header: file.header, ..AssocMgrState::default() };
    file.read(|r| {
        while r.left() > 0 {
            match r.u16()? {
                DBD_ADD_USERS => state.users = listing(r)?,
                DBD_ADD_RES => state.resources = listing(r)?,
                DBD_ADD_QOS => state.qos = listing(r)?,
                DBD_ADD_WCKEYS => state.wckeys = listing(r)?,
                DBD_ADD_ASSOCS => state.associations = listing(r)?,
                _ => return Err(r.invalid("unknown section")),
            }
        }
        Ok(())
    })?;
    Ok(state)
}

fn listing<T: Wire + Default>(r: &mut Reader<'_>) -> Result<Vec<T>, DecodeError> {
    Ok(Listing::decode(r)?.records.unwrap_or_default())
}

/// Reads `assoc_usage`.
pub fn read_assoc_usage(bytes: &[u8]) -> Result<UsageState, StateError> {
    read_usage(file::ASSOC_USAGE, bytes)
}

/// Reads `qos_usage`.
pub fn read_qos_usage(bytes: &[u8]) -> Result<UsageState, StateError> {
    read_usage(file::QOS_USAGE, bytes)
}

fn read_usage(name: &'static str, bytes: &[u8]) -> Result<UsageState, StateError> {
    let file = StateFile::without_signature(name, bytes)?;
    let label = |usage: &UsageRecord| (usage.id != 0).then(|| format!("ID {}", usage.id));
    Ok(UsageState { header: file.header, records: file.records(fill_usage, label)? })
}

fn fill_usage(usage: &mut UsageRecord, r: &mut Reader<'_>) -> Result<(), DecodeError> {
    usage.id = r.u32()?;
    usage.usage_raw = amount(&String::decode(r)?).ok_or_else(|| r.invalid("invalid usage"))?;
    let pair = |pair: &str| {
        let (id, value) = pair.split_once('=')?;
        Some((id.parse().ok()?, amount(value)?))
    };
    let pairs: Option<_> = String::decode(r)?.split_terminator(',').map(pair).collect();
    usage.usage_tres_raw = pairs.ok_or_else(|| r.invalid("invalid TRES usage"))?;
    usage.grp_used_wall = r.u32()?;
    Ok(())
}

/// Parses a `long double` in decimal. Slurm's subtractions can leave one slightly negative.
fn amount(text: &str) -> Option<f64> {
    text.parse().ok().filter(|value: &f64| value.is_finite()).map(|value| value.max(0.0))
}

/// Reads `priority_last_decay_ran`, which has no header.
pub fn read_decay_times(bytes: &[u8]) -> Result<DecayTimes, StateError> {
    let read = |r: &mut Reader<'_>| {
        let times = DecayTimes { last_ran: Wire::decode(r)?, last_reset: Wire::decode(r)? };
        r.finish().map(|()| times)
    };
    read(&mut Reader::new(Release::OLDEST, bytes))
        .map_err(|error| StateError::malformed(file::DECAY_TIMES, None, error))
}
