//! The counters that sdiag reports.

use std::collections::BTreeMap;

use flurm_base::{Span, Time};
use flurm_model::{Cluster, Event, JobBase, Reason};
use flurm_wire::records::Stats;

use crate::view::context::unix;

/// Counters reset at midnight UTC (sdiag(1)).
const DAY_S: i64 = 86_400;
/// Maximum number of users with their own RPC counters. Others count only by message type.
const USERS_MAX: usize = 200;
/// Number of exit reasons of Slurm's schedulers.
const EXITS: usize = 6;
/// Indices of the reasons "end of job queue" and "job start limit reached".
const EXIT_END: usize = 0;
const EXIT_STARTS: usize = 2;
/// Index of "job start limit reached" for backfill.
const BACKFILL_EXIT_STARTS: usize = 1;

/// Statistics of one scheduling pass.
#[derive(Clone, Copy, Debug)]
pub struct SchedulerPass {
    /// Time of the pass.
    pub at: Time,
    /// Duration.
    pub took: Span,
    /// Number of pending jobs.
    pub queue: usize,
    /// Jobs started ahead of a higher-priority job that is pending for resources.
    pub backfilled: usize,
    /// Whether backfill is enabled (`SchedulerType=sched/backfill`).
    pub plans_ahead: bool,
    /// Whether the pass stopped at the job start limit.
    pub is_cut: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct Tally {
    count: u32,
    micros: u64,
}

impl Tally {
    fn add(&mut self, took: Span) {
        self.count = self.count.saturating_add(1);
        self.micros = self.micros.saturating_add(took.0);
    }
}

/// Counts since the last midnight or reset; nothing before [`Diagnostics::begin`].
#[derive(Debug, Default)]
pub struct Diagnostics {
    since: Option<Time>,
    submitted: u32,
    started: u32,
    completed: u32,
    canceled: u32,
    failed: u32,
    passes: Tally,
    longest: Span,
    queues: u64,
    cut: u32,
    last: Option<SchedulerPass>,
    /// Since startup or the last `sdiag --reset`.
    backfilled: u32,
    backfilled_today: u32,
    serving: usize,
    messages: BTreeMap<u16, Tally>,
    users: BTreeMap<u32, Tally>,
}

impl Diagnostics {
    /// Starts counting.
    pub fn begin(&mut self, now: Time) {
        self.since = Some(now);
    }

    /// Resets all counters (`sdiag --reset`).
    pub fn reset(&mut self, now: Time) {
        *self = Self { since: Some(now), serving: self.serving, ..Self::default() };
    }

    /// Resets the daily counters if midnight has passed.
    fn roll(&mut self, now: Time) {
        let day = |time: Time| time.secs().div_euclid(DAY_S);
        if self.since.is_some_and(|since| day(since) < day(now)) {
            let (backfilled, last) = (self.backfilled, self.last);
            let (messages, users) =
                (std::mem::take(&mut self.messages), std::mem::take(&mut self.users));
            let (since, serving) = (Some(now), self.serving);
            *self = Self { since, backfilled, last, serving, messages, users, ..Self::default() };
        }
    }

    /// Counts a request as in progress.
    pub fn enter(&mut self) {
        self.serving += 1;
    }

    /// Counts a request as finished, with or without a reply.
    pub fn leave(&mut self) {
        self.serving = self.serving.saturating_sub(1);
    }

    /// Records an answered request.
    pub fn message(&mut self, msg_type: u16, uid: u32, took: Span) {
        self.messages.entry(msg_type).or_default().add(took);
        if self.users.len() < USERS_MAX || self.users.contains_key(&uid) {
            self.users.entry(uid).or_default().add(took);
        }
    }

    /// Counts a job event at the time of the cluster's last job change. Ignores events replayed
    /// from the log after a restart.
    pub fn event(&mut self, cluster: &Cluster, event: &Event) {
        let at = cluster.updated().jobs;
        if self.since.is_none_or(|since| at < since) {
            return;
        }
        self.roll(at);
        let counter = match event {
            Event::JobSubmitted(job) => {
                let array = cluster.job(*job).and_then(|job| job.spec.array.as_ref());
                self.submitted =
                    self.submitted.saturating_add(array.map_or(1, |it| it.tasks.count()));
                return;
            }
            Event::JobStarted(..) => &mut self.started,
            Event::JobEnded(job, _) => match cluster.job(*job).map(|job| (job.base, job.reason)) {
                Some((JobBase::Cancelled, _)) => &mut self.canceled,
                // Only system faults count as failed, not script errors or exceeded limits
                // (sdiag(1)).
                Some((JobBase::NodeFail | JobBase::BootFail, _) | (_, Reason::Launch)) => {
                    &mut self.failed
                }
                _ => &mut self.completed,
            },
            _ => return,
        };
        *counter = counter.saturating_add(1);
    }

    /// Records a scheduling pass.
    pub fn pass(&mut self, pass: SchedulerPass) {
        self.roll(pass.at);
        self.passes.add(pass.took);
        self.longest = self.longest.max(pass.took);
        self.queues = self.queues.saturating_add(pass.queue as u64);
        self.cut = self.cut.saturating_add(u32::from(pass.is_cut));
        self.backfilled = self.backfilled.saturating_add(small(pass.backfilled));
        self.backfilled_today = self.backfilled_today.saturating_add(small(pass.backfilled));
        self.last = Some(pass);
    }

    /// Builds the sdiag reply from the counters and the current state.
    pub fn answer(&mut self, cluster: &Cluster, now: Time) -> Stats {
        let running = cluster.holding().filter(|job| job.base == JobBase::Running).count();
        self.stats(cluster, now, small(running))
    }

    /// Like [`Self::answer`], for a caller that knows the number of running jobs.
    pub fn stats(&mut self, cluster: &Cluster, now: Time, running: u32) -> Stats {
        self.roll(now);
        let (types, users) = (tallies(&self.messages), tallies(&self.users));
        let mut stats = Stats {
            parts_packed: 1,
            req_time: unix(Some(now)),
            req_time_start: unix(self.since),
            server_thread_count: small(self.serving),
            dbd_agent_queue_size: small(cluster.outbox(flurm_model::Queue::Accounting).backlog()),
            agent_queue_size: small(cluster.outstanding().count()),
            jobs_submitted: self.submitted,
            jobs_started: self.started,
            jobs_completed: self.completed,
            jobs_canceled: self.canceled,
            jobs_failed: self.failed,
            jobs_pending: small(cluster.pending_with_tasks() as usize),
            jobs_running: running,
            job_states_ts: unix(Some(now)),
            schedule_exit: self.exits(EXIT_STARTS),
            bf_exit: vec![0; EXITS],
            rpc_type_size: small(types.0.len()),
            rpc_type_id: types.0,
            rpc_type_cnt: types.1,
            rpc_type_time: types.2,
            rpc_user_size: small(users.0.len()),
            rpc_user_id: users.0,
            rpc_user_cnt: users.1,
            rpc_user_time: users.2,
            ..Stats::default()
        };
        if let Some(last) = self.last {
            self.put_passes(last, &mut stats);
        }
        stats
    }

    /// FLURM has one scheduler. Its passes are reported as those of Slurm's main scheduler and, if
    /// backfill is enabled, of the backfill scheduler too.
    fn put_passes(&self, last: SchedulerPass, stats: &mut Stats) {
        let micros_of = |span: Span| u32::try_from(span.0).unwrap_or(u32::MAX);
        let depth = u32::try_from(self.queues).unwrap_or(u32::MAX);
        stats.schedule_cycle_max = micros_of(self.longest);
        stats.schedule_cycle_last = micros_of(last.took);
        stats.schedule_cycle_sum = self.passes.micros;
        stats.schedule_cycle_counter = self.passes.count;
        stats.schedule_cycle_depth = depth;
        stats.schedule_queue_len = small(last.queue);
        if !last.plans_ahead {
            return;
        }
        stats.bf_backfilled_jobs = self.backfilled;
        stats.bf_last_backfilled_jobs = self.backfilled_today;
        stats.bf_cycle_counter = self.passes.count;
        stats.bf_cycle_sum = self.passes.micros;
        stats.bf_cycle_last = micros_of(last.took);
        stats.bf_cycle_max = micros_of(self.longest);
        stats.bf_last_depth = small(last.queue);
        stats.bf_last_depth_try = small(last.queue);
        stats.bf_queue_len = small(last.queue);
        stats.bf_when_last_cycle = unix(Some(last.at));
        stats.bf_depth_sum = depth;
        stats.bf_depth_try_sum = depth;
        stats.bf_queue_len_sum = depth;
        stats.bf_exit = self.exits(BACKFILL_EXIT_STARTS);
    }

    fn exits(&self, starts: usize) -> Vec<u32> {
        let mut exits = vec![0; EXITS];
        exits[EXIT_END] = self.passes.count - self.cut.min(self.passes.count);
        exits[starts] = self.cut;
        exits
    }
}

/// Returns the keys, counts and total times, by descending count.
fn tallies<K: Copy>(of: &BTreeMap<K, Tally>) -> (Vec<K>, Vec<u32>, Vec<u64>) {
    let mut rows: Vec<(K, Tally)> = of.iter().map(|(key, tally)| (*key, *tally)).collect();
    rows.sort_by_key(|(_, tally)| std::cmp::Reverse(tally.count));
    let counts = rows.iter().map(|(_, tally)| tally.count).collect();
    let times = rows.iter().map(|(_, tally)| tally.micros).collect();
    (rows.into_iter().map(|(key, _)| key).collect(), counts, times)
}

fn small(count: usize) -> u32 {
    u32::try_from(count).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pass(at: Time, backfilled: usize) -> SchedulerPass {
        SchedulerPass {
            at,
            took: Span::millis(3),
            queue: 7,
            backfilled,
            plans_ahead: true,
            is_cut: false,
        }
    }

    #[test]
    fn midnight_resets_only_the_daily_counters() {
        let (evening, morning) = (Time::from_secs(DAY_S - 60), Time::from_secs(DAY_S + 60));
        let (mut counts, cluster) = (Diagnostics::default(), crate::test_support::new_cluster());
        counts.begin(evening);
        counts.message(4003, 1000, Span::millis(2));
        counts.pass(pass(evening, 2));
        let stats = counts.answer(&cluster, evening);
        assert_eq!((stats.schedule_cycle_counter, stats.schedule_cycle_sum), (1, 3_000));
        assert_eq!((stats.bf_backfilled_jobs, stats.bf_last_backfilled_jobs), (2, 2));
        assert_eq!((stats.rpc_type_id, stats.rpc_type_time), (vec![4003], vec![2_000]));
        let stats = counts.answer(&cluster, morning);
        assert_eq!((stats.schedule_cycle_counter, stats.bf_cycle_counter), (0, 0));
        assert_eq!((stats.bf_backfilled_jobs, stats.bf_last_backfilled_jobs), (2, 0));
        assert_eq!(stats.req_time_start, unix(Some(morning)));
        assert_eq!(stats.rpc_user_id, [1000], "requests are counted until an operator resets them");
        counts.reset(morning);
        let stats = counts.answer(&cluster, morning);
        assert_eq!((stats.bf_backfilled_jobs, stats.rpc_type_size), (0, 0));
    }

    #[test]
    fn users_beyond_the_bound_are_counted_by_message_only() {
        let mut counts = Diagnostics::default();
        counts.begin(Time::EPOCH);
        let all = u32::try_from(USERS_MAX).unwrap() + 5;
        (0..all).for_each(|uid| counts.message(1, uid, Span(0)));
        let stats = counts.answer(&crate::test_support::new_cluster(), Time::EPOCH);
        assert_eq!((stats.rpc_user_size, stats.rpc_type_cnt), (all - 5, vec![all]));
    }
}
