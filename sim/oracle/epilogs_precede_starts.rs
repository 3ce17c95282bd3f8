//! Checks that a node takes no job while it cleans up after another.

use super::Oracle;
use crate::reference::{Model, node_state};
use crate::world::Nanos;
use crate::world::history::History;

/// With an `Epilog`, no job starts on a node that is COMPLETING. Source: Slurm's node selection.
pub(super) struct EpilogsPrecedeStarts;

impl Oracle for EpilogsPrecedeStarts {
    const NAME: &'static str = "epilogs_precede_starts";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let commits = &history.evidence.commits;
        let has_epilog = commits.iter().any(|commit| commit.has_epilog);
        let Some(model) = has_epilog.then(|| Model::new(history)).flatten() else { return Ok(()) };
        for start in model.changes().filter(|it| it.is_start() && it.commit.has_epilog) {
            let before = &commits[start.index - 1].nodes;
            let is_completing =
                |node: &usize| before.get(*node).is_some_and(|it| it & node_state::COMPLETING != 0);
            if let Some(node) = start.after.nodes().into_iter().find(is_completing) {
                let name = &model.site.nodes[node].name;
                return Err((
                    start.commit.at,
                    format!("job {} starts on {name}, which is COMPLETING", start.job),
                ));
            }
        }
        Ok(())
    }
}
