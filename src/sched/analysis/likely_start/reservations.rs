//! The reservations that keep a job from nodes.

use flurm_base::Time;
use flurm_model::{JobSpec, Limit, NodeBounds, Reservation};

use super::pool::{Amount, Pool};
use crate::{JobView, Snapshot};

/// The number of occurrences that count, of one reservation and of all.
const OCCURRENCES_MAX: [usize; 2] = [64, 256];

/// A part of the pool that is reserved for others.
pub(super) struct Hole {
    pub(super) start: Time,
    pub(super) end: Time,
    pub(super) amount: Amount,
}

fn own<'s>(snapshot: &'s Snapshot, spec: &JobSpec) -> Option<&'s Reservation> {
    snapshot.reservations.iter().find(|it| Some(&it.name) == spec.requests.reservation.as_ref())
}

/// When the job's own reservation lets it start, and the nodes that it can ever use.
pub(super) fn scope(snapshot: &Snapshot, job: &JobView) -> Option<(Time, NodeBounds)> {
    let own = own(snapshot, &job.spec);
    let lasting = snapshot.reservations.iter().filter(|it| it.floats.is_some()).chain(own);
    let from = |at| {
        Some((
            at,
            NodeBounds::for_whole_limit(lasting.clone(), &job.spec, job.time_limit, at).ok()?,
        ))
    };
    from(snapshot.now).or_else(|| from(own?.start.max(snapshot.now)))
}

/// The occurrences of others' reservations from `from` on, in the order of their starts.
pub(super) fn holes(snapshot: &Snapshot, spec: &JobSpec, pool: &Pool<'_>, from: Time) -> Vec<Hole> {
    let mut holes = Vec::new();
    for other in &snapshot.reservations {
        let both = own(snapshot, spec).into_iter().chain([other]);
        let until = Limit::Max(
            u32::try_from(other.start.since(from).as_secs() / 60 + 1).unwrap_or(u32::MAX),
        );
        let Ok(bounds) = NodeBounds::for_whole_limit(both, spec, until, from) else { continue };
        let applies = other.floats.is_none() && !other.is_for_restart_of(spec);
        let excluded = Vec::from_iter(other.nodes.iter().filter(|it| !bounds.allow(it)).cloned());
        if applies && (bounds.has_parts() || !excluded.is_empty()) {
            let amount = pool.size_of(&excluded);
            let times = other.occurrences().filter(|(_, end)| *end > from).take(OCCURRENCES_MAX[0]);
            holes.extend(times.map(|(start, end)| Hole { start: start.max(from), end, amount }));
        }
    }
    holes.sort_by_key(|hole| hole.start);
    holes.truncate(OCCURRENCES_MAX[1]);
    holes
}

/// The times at which a job that reservations keep from starting at `at` may be able to.
pub(super) fn openings(holes: &[Hole], at: Time) -> Vec<Time> {
    let mut times = Vec::from_iter(holes.iter().map(|hole| hole.end).filter(|end| *end > at));
    times.sort_unstable();
    times.dedup();
    times.truncate(OCCURRENCES_MAX[0]);
    times
}
