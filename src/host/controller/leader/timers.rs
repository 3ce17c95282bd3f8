//! Proposes the transitions that time makes due: time limits and their warnings, node resumes,
//! reservation changes, burst buffer stage-in, deferred dependencies, triggers, power saving, usage
//! limits and job purging.
//!
//! A poll follows every change of the state. It reads only the due entries of indexes; whatever
//! needs a scan runs at a limited pace.

use flurm_base::knob::Knob;
use flurm_base::{AttemptId, JobId, Span, Time};
use flurm_model::{
    Actor, BurstAct, Cluster, Command, NodeChanges, NodeStateChange, Operation, TriggerAct,
};
use flurm_rt::{Clock, Env};

use crate::controller::bulk::propose_all;
use crate::controller::leader::peer_liveness::PeerLiveness;
use crate::controller::leader::power;
use crate::controller::scan::{Pace, scan};
use crate::controller::state::{Controller, ProposeFailure};

/// Maximum number of jobs that one poll takes from each index.
static DUE_MAX: Knob<usize> = Knob::new("host.timers.due_max", 2_048, 1, 2_048);
/// Interval between checks of usage limits, which take time in proportion to the jobs.
const REVIEW_INTERVAL: Span = Span::secs(10);
/// Least and greatest interval between checks for jobs to purge. Without the former, each completed
/// job would cost a command of its own.
const PURGE_INTERVAL: (Span, Span) = (Span::millis(250), Span::secs(1));

/// The timers of one term. Spans are monotonic times.
pub(super) struct Timers {
    term: u64,
    began: Time,
    peers: PeerLiveness,
    pace: Pace,
    /// Whether the last poll had to leave out the scan.
    is_scan_due: bool,
    /// The earliest time that the last scan found for a later transition.
    scanned_next: Option<Time>,
    review_due: Span,
    purge_due: Span,
    has_finished_jobs: bool,
}

impl Timers {
    pub(super) fn new(term: u64, began: Time) -> Self {
        Self {
            term,
            began,
            peers: PeerLiveness::default(),
            pace: Pace::default(),
            is_scan_due: false,
            scanned_next: None,
            review_due: Span(0),
            purge_due: Span(0),
            has_finished_jobs: false,
        }
    }

    /// Commits the transitions that are due.
    pub(super) async fn poll<E: Env>(
        &mut self,
        controller: &Controller<E>,
    ) -> Result<(), ProposeFailure> {
        let clock = controller.env().clock();
        let due = due_by_index(controller.locked().cluster(), clock.wall(), self.began);
        propose_all(controller, self.term, due).await?;
        self.report_controllers(controller).await?;
        self.is_scan_due = self.pace.wait(clock.monotonic()) > Span(0);
        if !self.is_scan_due {
            let now = clock.wall();
            let read = move |cluster: &Cluster| due_by_scan(cluster, now);
            let found = self.pace.scan(controller, Cluster::timer_sources, read).await;
            let (due, next) = found.unwrap_or_default();
            self.scanned_next = next;
            due.iter().for_each(power::log);
            propose_all(controller, self.term, due).await?;
        }
        self.purge(controller).await?;
        self.review_limits(controller).await
    }

    /// Returns the time until a poll can find something, if the state does not change.
    pub(super) fn wait<E: Env>(&self, controller: &Controller<E>) -> Option<Span> {
        let clock = controller.env().clock();
        let (wall, now) = (clock.wall(), clock.monotonic());
        let replica = controller.locked();
        let cluster = replica.cluster();
        let times = [
            cluster.time_limit_next(),
            cluster.warning_next(),
            cluster.mark_next(),
            cluster.step_limit_next(),
            cluster.begin_next(wall),
            self.scanned_next.filter(|_| !self.is_scan_due),
        ];
        let scan = self.is_scan_due.then(|| self.pace.wait(now));
        let purge = self.has_finished_jobs.then(|| self.purge_due - now);
        times.into_iter().flatten().map(|at| at.since(wall)).chain(scan).chain(purge).min()
    }

    /// Updates event triggers with leader changes and unreachable controllers.
    async fn report_controllers<E: Env>(
        &mut self,
        controller: &Controller<E>,
    ) -> Result<(), ProposeFailure> {
        if !controller.locked().cluster().is_watched_by_triggers() {
            return Ok(());
        }
        let silent = self.peers.unreachable(controller);
        super::trigger::record_leader(controller).await?;
        if controller.locked().cluster().triggers_miss_silence(&silent) {
            let (at, act) = (controller.env().clock().wall(), Box::new(TriggerAct::Silent(silent)));
            controller.propose(&Operation::OfTriggers { act }.at(at)).await?;
        }
        Ok(())
    }

    async fn purge<E: Env>(&mut self, controller: &Controller<E>) -> Result<(), ProposeFailure> {
        let clock = controller.env().clock();
        if clock.monotonic() < self.purge_due {
            return Ok(());
        }
        let (at, next) = (clock.wall(), controller.locked().cluster().purge_next());
        if next.is_some_and(|next| next <= at) {
            controller.propose(&Operation::Purge.at(at)).await?;
        }
        let (least, most) = PURGE_INTERVAL;
        let interval = next.map_or(least, |next| next.since(at).clamp(least, most));
        (self.purge_due, self.has_finished_jobs) = (clock.monotonic() + interval, next.is_some());
        Ok(())
    }

    /// Ends the jobs that have used up a limit of their association or QOS.
    async fn review_limits<E: Env>(
        &mut self,
        controller: &Controller<E>,
    ) -> Result<(), ProposeFailure> {
        let clock = controller.env().clock();
        if clock.monotonic() < self.review_due {
            return Ok(());
        }
        self.review_due = clock.monotonic() + REVIEW_INTERVAL;
        let at = clock.wall();
        let review = move |cluster: &Cluster| cluster.review_limits(at);
        if let Some(act) = scan(controller, Cluster::jobs_count, review).await.flatten() {
            controller.propose(&Operation::OfAssociations { act: Box::new(act) }.at(at)).await?;
        }
        Ok(())
    }
}

/// The due commands that an index names. `began` is the start of the term.
fn due_by_index(cluster: &Cluster, at: Time, began: Time) -> Vec<Command> {
    let most = DUE_MAX.get();
    let is_remembered = |(id, _): &(JobId, AttemptId)| {
        !flurm_base::planted::is("host_forgets_time_limits_of_others")
            || cluster.job(*id).is_some_and(|job| job.start >= Some(began))
    };
    let limits = cluster.time_limits_reached(at).filter(is_remembered).take(most);
    let mut due: Vec<Command> =
        limits.map(|(job, attempt)| Operation::TimeLimitReached { job, attempt }.at(at)).collect();

    let marks = cluster.marks_passed(at).take(most);
    due.extend(marks.map(|(job, attempt)| Operation::MarkPassed { job, attempt }.at(at)));
    let steps = cluster.step_limits_reached(at).into_iter();
    due.extend(
        steps.map(|(job, attempt, step)| {
            Operation::StepTimeLimitReached { job, attempt, step }.at(at)
        }),
    );
    let warnings = cluster.warnings_due(at).take(most);
    due.extend(warnings.map(|(job, attempt)| Operation::Warn { job, attempt }.at(at)));
    due.extend(
        cluster.has_deferred_dependencies().then_some(Operation::EvaluateDependencies.at(at)),
    );
    due
}

/// The due commands that take a scan to find, and the time of the next node resume or trigger.
fn due_by_scan(cluster: &Cluster, at: Time) -> (Vec<Command>, Option<Time>) {
    let resume = |node| {
        let by = Actor { uid: 0, privileged: true };
        let state = Some(NodeStateChange::ResumeDue);
        let changes = Box::new(NodeChanges { state, ..NodeChanges::default() });
        Operation::UpdateNode { node, by, changes }.at(at)
    };
    let mut due: Vec<Command> = cluster.nodes_to_resume(at).into_iter().map(resume).collect();
    let over = cluster.reservations_over(at);
    let mut to_evaluate = cluster.reservations_to_judge(at);
    to_evaluate.retain(|name| !over.contains(name));
    due.extend(over.into_iter().map(|name| Operation::ReservationOver { name }.at(at)));
    due.extend(to_evaluate.into_iter().map(|name| Operation::EvaluateReservation { name }.at(at)));
    let stage_in = |job| Operation::OfBurst { job, act: Box::new(BurstAct::Begin) }.at(at);
    due.extend(cluster.bursts_to_begin(at).into_iter().map(stage_in));
    let trigger = cluster.trigger_next();
    if trigger.is_some_and(|next| next <= at) {
        due.push(Operation::OfTriggers { act: Box::new(TriggerAct::Judge) }.at(at));
    }
    let steps = cluster.power_due(at).into_iter();
    due.extend(steps.map(|(step, nodes)| Operation::Power { step, nodes }.at(at)));
    (due, trigger.into_iter().chain(cluster.node_resume_next()).min())
}
