//! A reservation's `Flags`, and the combinations that are refused.

use flurm_base::Span;
use flurm_model::{Errno, Refusal, Reservation, reservation_flags as flags};
use flurm_wire::records::UpdateReservation;
use flurm_wire::{NO_VAL, NO_VAL64};

use super::refuse_if;

/// The supported flags.
const SUPPORTED: u64 = flags::MAINT
    | flags::DAILY
    | flags::WEEKLY
    | flags::IGNORE_JOBS
    | flags::STATIC
    | flags::PART_NODES
    | flags::OVERLAP
    | flags::SPEC_NODES
    | flags::FIRST_CORES
    | flags::ALL_NODES
    | flags::FLEX
    | flags::NO_HOLD_JOBS
    | flags::MAGNETIC
    | flags::HOURLY
    | flags::ANY_NODES
    | flags::TIME_FLOAT
    | flags::REPLACE
    | flags::REPLACE_DOWN
    | flags::PURGE_COMP
    | flags::WEEKDAY
    | flags::WEEKEND
    | flags::SKIP
    | flags::GRES_REQ
    | flags::TRES_PER_NODE
    | flags::USER_DELETE
    | flags::FORCE_START;
/// Clears `PURGE_COMP` (slurm.h, `RESERVE_FLAG_NO_PURGE_COMP`).
const NO_PURGE_COMP: u64 = 1 << 31;
/// Default idle time before a `PURGE_COMP` reservation is deleted.
pub(super) const PURGE_AFTER: Span = Span::secs(300);
/// `Duration+=` and `Duration-=` (slurm.h, `RESERVE_FLAG_DUR_PLUS`, `RESERVE_FLAG_DUR_MINUS`).
pub(super) const LONGER: u64 = 1 << 27;
pub(super) const SHORTER: u64 = 1 << 28;
/// Request bits that are not stored in the reservation.
const REQUEST_ONLY: u64 = LONGER | SHORTER | NO_PURGE_COMP;
/// Flags that a request clears by setting the next higher bit.
const CLEARABLE: [u64; 13] = [
    flags::MAINT,
    flags::DAILY,
    flags::WEEKLY,
    flags::IGNORE_JOBS,
    flags::PART_NODES,
    flags::FLEX,
    flags::MAGNETIC,
    flags::HOURLY,
    flags::ANY_NODES,
    flags::STATIC,
    flags::WEEKDAY,
    flags::WEEKEND,
    flags::USER_DELETE,
];

/// The flags with which nodes are replaced.
pub(super) const REPLACING: u64 = flags::REPLACE | flags::REPLACE_DOWN;

/// Whether a request has one of `bits`.
pub(super) fn requests(change: &UpdateReservation, bits: u64) -> bool {
    change.flags != NO_VAL64 && change.flags & bits != 0
}

/// Sets and clears the flags, and sets `MaxStartDelay` and the time of `PURGE_COMP`.
pub(super) fn put(change: &UpdateReservation, wanted: &mut Reservation) -> Result<(), Refusal> {
    let bits = if change.flags == NO_VAL64 { 0 } else { change.flags };
    let given = bits & !CLEARABLE.iter().fold(REQUEST_ONLY, |all, flag| all | flag << 1);
    if given & !SUPPORTED != 0 {
        let text = format!("reservation flags {:#x} are not supported", given & !SUPPORTED);
        return Err(Refusal::new(Errno::ESLURM_NOT_SUPPORTED, text));
    }
    wanted.flags |= given;
    wanted.is_revised = true;
    for flag in CLEARABLE.into_iter().filter(|flag| bits & (flag << 1) != 0) {
        wanted.flags &= !flag;
    }
    if bits & NO_PURGE_COMP != 0 {
        wanted.flags &= !flags::PURGE_COMP;
        wanted.purge_after = PURGE_AFTER;
    }
    if change.purge_comp_time != NO_VAL {
        wanted.purge_after = Span::secs(change.purge_comp_time.into());
    }
    if change.max_start_delay != NO_VAL {
        wanted.lends_for = Span::secs(change.max_start_delay.into());
    }
    Ok(())
}

/// A reservation recurs in at most one way, and not at all if it floats.
pub(super) fn check_recurrence(wanted: &Reservation, create: bool) -> Result<(), Refusal> {
    let ways = (wanted.flags & flags::COMES_AGAIN).count_ones();
    let (subject, floating) = match create {
        true => (
            "Reservation has",
            "Reservation request has mutually exclusive flags. Repeating floating reservations \
             are not supported.",
        ),
        false => (
            "Cannot update reservation to have",
            "Cannot add a reoccurring flag to a floating reservation",
        ),
    };
    let text = "multiple reoccurring flags. Please specify only one reoccurring flag";
    refuse_if(ways > 1, Errno::ESLURM_NOT_SUPPORTED, &format!("{subject} {text}"))?;
    refuse_if(ways > 0 && wanted.has(flags::TIME_FLOAT), Errno::ESLURM_NOT_SUPPORTED, floating)
}

/// Nodes are either replaced or fixed.
pub(super) fn check_static(wanted: &Reservation) -> Result<(), Refusal> {
    let is_both = wanted.has(REPLACING) && wanted.has(flags::STATIC | flags::MAINT);
    let text = "REPLACE and REPLACE_DOWN flags cannot be used with STATIC_ALLOC or MAINT flags";
    refuse_if(is_both, Errno::ESLURM_NOT_SUPPORTED, text)
}
