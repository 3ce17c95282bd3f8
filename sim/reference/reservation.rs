//! Reservations of named nodes for named users (scontrol(1)).

use flurm_base::Time;
use flurm_wire::records::UpdateReservation;
use flurm_wire::{Message, NO_VAL, NO_VAL64};

use super::{MINUTE, Model, NEVER, Outcome, Truth};
use crate::world::Nanos;
use crate::world::evidence::Exchange;

/// `MAINT` and `IGNORE_JOBS` (slurm.h, `RESERVE_FLAG_*`).
const KNOWN_FLAGS: u64 = 1 << 0 | 1 << 6;

#[derive(Clone, Debug)]
pub(crate) struct Reservation {
    pub(crate) name: String,
    pub(crate) nodes: Vec<usize>,
    pub(crate) users: String,
    pub(crate) start: Nanos,
    pub(crate) end: Nanos,
    /// When its creation was requested, and acknowledged.
    created: (Nanos, Nanos),
    /// Likewise for its deletion.
    deleted: (Nanos, Nanos),
}

impl Reservation {
    /// Whether it existed throughout a period.
    pub(crate) fn exists(&self, from: Nanos, to: Nanos) -> Truth {
        let is_possible = self.created.0 <= to && from <= self.deleted.1;
        Truth::of(is_possible, self.created.1 < from && to < self.deleted.0)
    }

    pub(crate) fn overlaps(&self, node: usize, from: Nanos, to: Nanos) -> bool {
        self.nodes.contains(&node) && from < self.end && self.start < to
    }
}

impl Model<'_> {
    fn reservation(&self, exchange: &Exchange, desc: &UpdateReservation) -> Option<Reservation> {
        let is_unset = |counts: &[u32]| counts.iter().all(|count| matches!(*count, 0 | NO_VAL));
        let has_known_flags = desc.flags == NO_VAL64 || desc.flags & !KNOWN_FLAGS == 0;
        (is_unset(&desc.core_cnt) && is_unset(&desc.node_cnt) && has_known_flags).then_some(())?;
        let start = match desc.start_time.0 {
            secs if secs == i64::from(NO_VAL) => 0,
            secs => self.history.virtual_time(Time::from_micros(secs.checked_mul(1_000_000)?)),
        };
        let end = match (start, desc.duration) {
            (_, NO_VAL) => NEVER,
            (0, _) => return None,
            (_, minutes) => start + u64::from(minutes.min(1 << 20)) * MINUTE,
        };
        Some(Reservation {
            name: desc.name.clone()?,
            nodes: self.site.nodes_named(desc.node_list.as_deref()?),
            users: desc.users.clone().unwrap_or_default(),
            start,
            end,
            created: (exchange.sent, exchange.answered()),
            deleted: (NEVER, NEVER),
        })
    }

    /// When the end of its reservation ends a job.
    pub(crate) fn reserved_until(&self, request: &super::Request) -> Nanos {
        let own = self.reservations.iter().find(|it| it.name == request.reservation());
        own.map_or(NEVER, |it| it.end)
    }

    pub(super) fn read_reservations(&mut self) {
        let effective = || self.evidence.exchanges.iter().filter(|it| it.may_have_effect());
        for creation in effective() {
            let Message::RequestCreateReservation(desc) = &creation.request else { continue };
            let Some(mut reservation) = self.reservation(creation, desc) else {
                self.followed_until = self.followed_until.min(creation.sent);
                continue;
            };
            for other in effective().filter(|other| creation.sent < other.answered()) {
                if matches!(&other.request, Message::RequestDeleteReservation(it) if it.name == desc.name)
                {
                    let (requested, done) = &mut reservation.deleted;
                    *requested = other.sent.min(*requested);
                    if other.outcome() == Outcome::Done && creation.answered() <= other.sent {
                        *done = other.answered().min(*done);
                    }
                }
            }
            self.reservations.push(reservation);
        }
    }
}
