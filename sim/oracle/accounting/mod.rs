//! Oracles of accounting. They check the last reading of the stores, after every job has ended.

mod attempts_are_recorded;
mod rollups_add_up;
mod stores_agree;

pub(super) use attempts_are_recorded::AttemptsAreRecorded;
pub(super) use rollups_add_up::RollupsAddUp;
pub(super) use stores_agree::StoresAgree;

use crate::world::Nanos;
use crate::world::history::{Audit, Effect, History};

/// Each store's host and content.
type Audits = [(String, Option<Audit>)];

/// Returns the last reading; `None` if the run did not settle.
fn last_audits(history: &History) -> Option<(Nanos, &Audits)> {
    history.effects().iter().rev().find_map(|(at, effect)| match effect {
        Effect::Audited(audits) => Some((*at, &audits[..])),
        _ => None,
    })
}

/// Checks each store of the last reading.
fn each_store(
    history: &History,
    check: impl Fn(Nanos, &Audit) -> Result<(), String>,
) -> Result<(), (Nanos, String)> {
    let Some((at, audits)) = last_audits(history) else { return Ok(()) };
    audits.iter().try_for_each(|(host, audit)| {
        let checked =
            audit.as_ref().map_or_else(|| Err("no answer".into()), |audit| check(at, audit));
        checked.map_err(|text| (at, format!("the store on {host}: {text}")))
    })
}
