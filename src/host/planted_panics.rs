//! Planted panics in `apply`, with which tests and the simulator stand in for a faulty build.

use std::str::FromStr;

use flurm_base::JobId;
use flurm_model::{Cluster, Event};

const TRANSITIONS: [&str; 5] = ["submit", "change", "start", "end", "purge"];

/// The transitions of named jobs on which `apply` panics, written as `submit:NAME,start:NAME`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PlantedPanics(Vec<(&'static str, String)>);

/// An item that [`PlantedPanics`] cannot parse.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not TRANSITION:JOBNAME with one of submit, change, start, end and purge")]
pub struct PlantedPanicsError(String);

impl FromStr for PlantedPanics {
    type Err = PlantedPanicsError;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = |item: &str| {
            let (transition, name) = item.split_once(':')?;
            Some((TRANSITIONS.into_iter().find(|known| *known == transition)?, name.to_owned()))
        };
        let items = text.split_terminator(',');
        let items = items.map(|item| parse(item).ok_or_else(|| PlantedPanicsError(item.into())));
        items.collect::<Result<_, _>>().map(Self)
    }
}

impl PlantedPanics {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Changes a build ID, because an executable with planted panics counts as another build.
    pub(crate) fn mix_into(&self, build: u64) -> u64 {
        let bytes =
            self.0.iter().flat_map(|(transition, name)| transition.bytes().chain(name.bytes()));
        if self.is_empty() { build } else { build ^ u64::from(flurm_base::fnv1a(bytes)) }
    }

    /// Panics if one of a command's events is selected. The state has been changed by then.
    pub(crate) fn check(&self, before: &Cluster, after: &Cluster, events: &[Event]) {
        for (transition, id) in events.iter().filter_map(transition) {
            let Some(job) = after.job(id).or_else(|| before.job(id)) else { continue };
            if self
                .0
                .iter()
                .any(|(planted, name)| *planted == transition && **name == *job.spec.name)
            {
                flurm_base::panics::raise(format!(
                    "planted panic at the {transition} of JobId={id}"
                ));
            }
        }
    }
}

fn transition(event: &Event) -> Option<(&'static str, JobId)> {
    match *event {
        Event::JobSubmitted(id) => Some(("submit", id)),
        Event::JobChanged(id) => Some(("change", id)),
        Event::JobStarted(id, _) => Some(("start", id)),
        Event::JobEnding(id, _) => Some(("end", id)),
        Event::JobPurged(id) => Some(("purge", id)),
        _ => None,
    }
}
