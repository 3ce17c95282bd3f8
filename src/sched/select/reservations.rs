//! Restrictions that reservations place on a job, by start time.

use flurm_base::Time;
use flurm_model::{
    AvailabilityMap, JobSpec, Limit, NodeBounds, Reason, Reservation, ReservedParts,
};

use crate::Snapshot;

/// Filters nodes for one job by its prospective start time.
#[derive(Clone, Copy)]
pub(crate) struct ReservationFilter<'a> {
    reservations: &'a [Reservation],
    parts: &'a ReservedParts,
    spec: &'a JobSpec,
    limit: Limit,
    /// Whether the job may use a magnetic reservation without a queue entry in it.
    pub(crate) enters_magnetic: bool,
}

impl<'a> ReservationFilter<'a> {
    /// For a job that runs no longer than `limit`.
    pub(crate) fn new(snapshot: &'a Snapshot, spec: &'a JobSpec, limit: Limit) -> Self {
        Self {
            reservations: &snapshot.reservations,
            parts: &snapshot.parts,
            spec,
            limit,
            enters_magnetic: false,
        }
    }

    /// Whether reservations never restrict the job.
    pub(crate) fn is_open(&self) -> bool {
        self.reservations.is_empty() && self.spec.requests.reservation.is_none()
    }

    /// Whether a reservation starts or ends at `at`.
    pub(crate) fn opens_at(&self, at: Time) -> bool {
        self.reservations.iter().any(|one| one.end == at || one.start == at)
    }

    /// Returns the nodes allowed for a start at `at`, or the reason that forbids it.
    pub(crate) fn bounds(&self, at: Time) -> Result<NodeBounds, Reason> {
        if self.is_open() {
            return Ok(NodeBounds::default());
        }
        let binding = self.reservations.iter().filter(|one| !one.is_for_restart_of(self.spec));
        let mut bounds = NodeBounds::for_whole_limit(binding, self.spec, self.limit, at)?;
        if let Some(own) = self.reservations.iter().find(|one| one.is_for_restart_of(self.spec))
            && !flurm_base::planted::is("sched_bars_nodes_that_two_jobs_keep")
        {
            // Jobs that shared a node all keep it.
            let real = self.reservations.iter().filter(|one| !one.is_for_restart());
            bounds
                .relax(&own.nodes, &NodeBounds::for_whole_limit(real, self.spec, self.limit, at)?);
        }
        if !self.enters_magnetic {
            bounds.exclude_magnetic(self.reservations.iter(), self.spec, at);
        }
        Ok(bounds)
    }

    /// Returns the availability of partially reserved nodes at `at`.
    pub(crate) fn availability(&self, bounds: &NodeBounds, at: Time) -> AvailabilityMap {
        bounds.availability(self.parts, Some(at))
    }
}
