//! `scontrol create`, `update`, `delete` and `show reservation`.
//!
//! The checks run in Slurm's order, so a request with several faults gets the same error.

mod amounts;
mod create;
mod flag_rules;
mod lists;
mod nodes;
mod update;
mod view;

use flurm_base::{Span, Time};
use flurm_model::{Cluster, Errno, Operation, Refusal, reservation_flags as flags};
use flurm_wire::records::{ReservationName, UpdateReservation};
use flurm_wire::{INFINITE, Message, NO_VAL, UnixTime};

use crate::action::Action;
use crate::request::{ReplyKind, Request, Rpc};

/// Duration of an unlimited reservation.
const YEAR: Span = Span::secs(365 * 24 * 3_600);

/// Handles `scontrol create reservation` and `scontrol update reservation`.
pub(crate) fn answer(
    rpc: Rpc<'_>,
    change: &UpdateReservation,
    create: bool,
) -> Result<Action, Refusal> {
    let Rpc { request, caller, cluster, now } = rpc;
    let settings = cluster.settings();
    check_user(request, change.name.as_deref(), cluster)?;
    let (wanted, kind) = if caller.is_operator(settings) && create {
        let wanted = create::reservation(rpc, change)?;
        let kind = ReplyKind::Reserved(wanted.name.clone());
        (wanted, kind)
    } else if caller.is_operator(settings) {
        (update::reservation(rpc, change)?, ReplyKind::Code)
    } else if !create && change.flags & flags::SKIP != 0 {
        // A reservation's user may only skip it; other fields of the request are ignored.
        let name = change.name.clone();
        let skip = UpdateReservation { name, flags: flags::SKIP, ..UpdateReservation::default() };
        (update::reservation(rpc, &skip)?, ReplyKind::Code)
    } else {
        return Err(Errno::ESLURM_USER_ID_MISSING.into());
    };
    let (by, reservation) = (caller.actor(settings), Box::new(wanted));
    let command = Operation::PutReservation { by, create, reservation }.at(now);
    Ok(Action::Propose(Box::new(command), kind))
}

/// Handles `scontrol delete reservation`: for operators and, with `USER_DELETE`, its users.
pub(crate) fn delete(rpc: Rpc<'_>, msg: &ReservationName) -> Result<Action, Refusal> {
    let Rpc { request, caller, cluster, now } = rpc;
    let settings = cluster.settings();
    check_user(request, msg.name.as_deref(), cluster)?;
    let name = msg.name.as_deref().unwrap_or("").to_owned();
    let command = Operation::DeleteReservation { by: caller.actor(settings), name }.at(now);
    Ok(Action::Propose(Box::new(command), ReplyKind::Code))
}

/// Admits operators and, with `USER_DELETE` or `user_resv_delete`, the reservation's users
/// (`validate_resv_uid`).
fn check_user(request: &Request<'_>, name: Option<&str>, cluster: &Cluster) -> Result<(), Refusal> {
    let known = name.and_then(|name| cluster.reservation(name));
    let all_are_open = cluster.settings().users_delete_reservations;
    let open = known.filter(|one| all_are_open || one.has(flags::USER_DELETE));
    let open = open.zip(request.user.as_ref());
    let own = open.is_some_and(|(one, (user, gids))| cluster.is_reservation_user(one, user, gids));
    match own || request.identity.is_operator(cluster.settings()) {
        true => Ok(()),
        false => Err(Errno::ESLURM_USER_ID_MISSING.into()),
    }
}

/// Builds the reply for a created reservation.
pub(crate) fn created(name: &str) -> Message {
    Message::ResponseCreateReservation(ReservationName { name: Some(name.into()) })
}

fn given_time(time: UnixTime) -> Option<Time> {
    (time.0 != i64::from(NO_VAL) && time.0 != 0).then(|| Time::from_secs(time.0))
}

fn given_duration(change: &UpdateReservation) -> Option<Span> {
    match change.duration {
        NO_VAL => None,
        INFINITE => Some(YEAR),
        minutes => Some(Span::secs(u64::from(minutes) * 60)),
    }
}

fn refuse_if(condition: bool, errno: Errno, text: &str) -> Result<(), Refusal> {
    if condition { Err(Refusal::new(errno, text)) } else { Ok(()) }
}
