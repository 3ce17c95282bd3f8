//! The guarantee of `bf_learned_times` (docs/guide/scheduling.md). It holds for any predictions, so
//! the model makes none. It needs no learned limits, because its workloads' time limits are below the least.

use super::{Entry, Model, Moment};
use crate::world::{Nanos, SECOND};

impl Model<'_> {
    /// An upper bound on the time until which backfilled jobs may delay the first waiting job.
    pub(crate) fn delay_limit(&self, first: &Entry<'_>, at: Moment) -> Nanos {
        let starts = self.changes().filter(|it| it.is_start() && it.index < at.commits);
        let waits = starts.filter(|it| it.after.partition == first.partition.name);
        let longest = waits.map(|it| it.commit.at.saturating_sub(it.after.submit)).max();
        let changes = self.jobs.get(&first.job).map_or(&[][..], |it| it.until(at));
        let was_eligible_at_once = first.request.dependency().is_empty()
            && first.request.begin <= first.status.submit
            && first.status.restarts == 0
            && changes.iter().all(|it| !it.after.is_held);
        let eligible = if was_eligible_at_once { first.status.submit } else { at.now };
        eligible + longest.unwrap_or(0) / 5 * 3 + SECOND
    }
}
