//! The reference model: Slurm's documented scheduling rules, by exhaustive search on small clusters.
//!
//! It reads the site's files and the clients' messages itself, and takes only decisions from the
//! product. It must not use `flurm_conf`, `flurm_model`, `flurm_sched` or `flurm_ctld`. Where Slurm
//! leaves a choice open, such as that of nodes, any choice is accepted.

mod actions;
mod dependency;
mod learned;
mod limits;
mod observations;
mod plan;
mod priority;
mod queue;
mod request;
mod reservation;
#[cfg(test)]
mod tests;
mod timeline;

use std::collections::BTreeMap;

pub(crate) use actions::{Action, JobAction, Outcome};
use flurm_wire::Message;
pub(crate) use plan::Plan;
pub(crate) use queue::{Entry, Holder, Queue};
pub(crate) use request::{Request, Submission};
use reservation::Reservation;
pub(crate) use timeline::{Change, Run, Timeline, job_state};

use crate::fault::Act;
pub(crate) use crate::site::{Coverage, Role, Site, user_name};
use crate::world::evidence::{Evidence, JobStatus};
pub(crate) use crate::world::evidence::{MINUTE, NEVER, RECOVERY, node_state};
use crate::world::history::History;
use crate::world::{Nanos, SECOND};

/// Three-valued logic: `min` is "and", and `max` is "or".
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Truth {
    No,
    Maybe,
    Yes,
}

impl Truth {
    fn of(is_possible: bool, is_certain: bool) -> Self {
        match (is_possible, is_certain) {
            (false, _) => Self::No,
            (true, false) => Self::Maybe,
            (true, true) => Self::Yes,
        }
    }
}

/// A point in a run: the state after the first `commits` commits, at the time `now`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Moment {
    pub(crate) commits: usize,
    pub(crate) now: Nanos,
}

/// A run, indexed for the rules.
pub(crate) struct Model<'h> {
    pub(crate) history: &'h History,
    pub(crate) evidence: &'h Evidence,
    pub(crate) site: &'h Site,
    pub(crate) jobs: BTreeMap<u32, Timeline<'h>>,
    pub(crate) submissions: BTreeMap<u32, Submission<'h>>,
    pub(crate) actions: Vec<JobAction<'h>>,
    pub(crate) reservations: Vec<Reservation>,
    /// When a client first asked for a change that the model does not follow.
    pub(crate) followed_until: Nanos,
    pub(crate) has_true_clocks: bool,
    pub(crate) end: Nanos,
    /// The periods in which nothing has to happen promptly.
    disturbed: Vec<(Nanos, Nanos)>,
}

impl<'h> Model<'h> {
    /// Returns `None` if the run's commits were not recorded.
    pub(crate) fn new(history: &'h History) -> Option<Self> {
        let evidence = Some(&history.evidence).filter(|it| it.has_commits)?;
        let drifts = evidence.faults.iter().any(|fault| matches!(fault.act, Act::Drift(..)));
        let mut model = Self {
            history,
            evidence,
            site: &evidence.site,
            jobs: timeline::of(&evidence.commits),
            submissions: request::submissions(history),
            actions: evidence.exchanges.iter().filter_map(JobAction::of).collect(),
            reservations: Vec::new(),
            followed_until: actions::followed_until(evidence),
            has_true_clocks: history.clocks_wrong == 0 && !drifts && !evidence.clocks_drift,
            end: history.effects().last().map_or(0, |(at, _)| *at),
            disturbed: disturbed_periods(history),
        };
        model.read_reservations();
        model.read_updates();
        Some(model)
    }

    /// When slurm.conf was first edited.
    pub(crate) fn edited_at(&self) -> Nanos {
        actions::edited_at(self.evidence)
    }

    /// The time in which an undisturbed cluster reacts to an event.
    pub(crate) fn reaction(&self) -> Nanos {
        let timers = if self.evidence.has_drawn_knobs { 6 * SECOND } else { 3 * SECOND / 2 };
        timers + 10 * self.evidence.step_max
    }

    /// Whether no fault or restart can explain a delay between two times.
    pub(crate) fn is_calm(&self, from: Nanos, to: Nanos) -> bool {
        to < self.end && self.disturbed.iter().all(|(begin, end)| to < *begin || *end < from)
    }

    pub(crate) fn moment(&self, now: Nanos) -> Moment {
        Moment { commits: self.evidence.commits.partition_point(|it| it.at <= now), now }
    }

    /// Every job in the queue.
    pub(crate) fn statuses(&self, at: Moment) -> impl Iterator<Item = (u32, &'h JobStatus)> {
        self.jobs.iter().filter_map(move |(id, job)| Some((*id, job.at(at)?)))
    }

    /// The job's request; `None` during an update, or if the model does not cover it.
    pub(crate) fn request(&self, status: &JobStatus, now: Nanos) -> Option<&Request> {
        let is_followed = now < self.followed_until && self.site.coverage >= Coverage::Jobs;
        let request = self.submissions.get(&status.submission).filter(|_| is_followed)?.at(now)?;
        // A job loses a reservation that is gone, and can then be requeued or released without it.
        let is_gone = |it: &Reservation| {
            it.name == request.reservation() && (it.end <= now || it.exists(now, now) != Truth::Yes)
        };
        let was_held = || {
            let changes = self.jobs.get(&status.submission).map(|it| it.until(self.moment(now)));
            changes.is_some_and(|all| all.iter().any(|it| it.after.is_held))
        };
        let has_lost_it = self.reservations.iter().any(is_gone)
            && (status.restarts > 0 || !status.is_held && was_held());
        (!has_lost_it).then_some(request)
    }
}

fn disturbed_periods(history: &History) -> Vec<(Nanos, Nanos)> {
    let (evidence, healed) = (&history.evidence, history.healed_at().unwrap_or(NEVER));
    let takeovers = evidence.exchanges.iter().filter(|exchange| {
        matches!(exchange.request, Message::RequestTakeover | Message::RequestReconfigure)
    });
    (evidence.faults.iter().map(|fault| fault.at))
        .chain(evidence.outages.iter().map(|(at, _)| *at))
        .chain(takeovers.map(|exchange| exchange.sent))
        .chain((!history.left_broken.is_empty()).then_some(healed))
        .map(|at| (at, at.max(healed) + RECOVERY))
        .collect()
}
