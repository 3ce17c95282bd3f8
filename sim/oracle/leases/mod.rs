//! Checks the jobs of `submit_leased`. That they never run twice at once is `no_double_launch`'s part.

mod connected_jobs_keep_running;
mod healthy_nodes_are_kept;
mod restarts_are_prompt;

pub(super) use connected_jobs_keep_running::ConnectedJobsKeepRunning;
use flurm_conf::{Parameters, Recovery};
pub(super) use healthy_nodes_are_kept::HealthyNodesAreKept;
pub(super) use restarts_are_prompt::RestartsArePrompt;

use crate::workload::LEASED;
use crate::world::history::{Effect, History};

/// Each job with leases, and the site's settings for it.
fn leased_jobs(history: &History) -> impl Iterator<Item = (u32, Recovery)> {
    history.effects().iter().filter_map(|(_, effect)| match effect {
        Effect::Observed { what, value, .. } if what == LEASED => {
            let text = history.evidence.site.options.text("SlurmctldParameters");
            Some((u32::try_from(*value).ok()?, Recovery::parse(&Parameters(text.into())).ok()??))
        }
        _ => None,
    })
}
