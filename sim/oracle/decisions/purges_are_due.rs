//! A job's record is removed only once it has finished, its nodes are released and `MinJobAge` has
//! passed (slurm.conf(5)).

use super::{Verdict, of_job};
use crate::reference::{Change, Model, job_state};
use crate::world::SECOND;
use crate::world::evidence::Commit;

pub(super) fn check(model: &Model<'_>) -> Verdict {
    for (job, timeline) in &model.jobs {
        let Some(index) = timeline.purged else { continue };
        let purge = &model.evidence.commits[index];
        let Some(last) = timeline.changes.iter().rfind(|it| it.index < index) else { continue };
        is_due(model, last, purge).map_err(of_job(*job, purge.at))?;
    }
    Ok(())
}

fn is_due(model: &Model<'_>, last: &Change<'_>, purge: &Commit) -> Result<(), String> {
    let status = last.after;
    ensure!(
        status.is_finished(),
        "it is purged while {}",
        crate::oracle::state_name(status.base())
    );
    ensure!(status.state & job_state::COMPLETING == 0, "it is purged while it is completing");
    let age = model.site.options.number("MinJobAge").unwrap_or(0) * SECOND;
    let is_old = status.end.is_none_or(|end| end + age <= purge.decided + SECOND);
    ensure!(is_old || !model.has_true_clocks, "it is purged before MinJobAge has passed");
    Ok(())
}
