//! Decides when the next full pass and the next head pass may run.
//!
//! Each pass is followed by a cooldown in proportion to its duration. With a long queue, head passes
//! start most jobs, so passes that achieve little get only a small share of a core.

use flurm_base::knob::Knob;
use flurm_base::{Span, Time};

/// Minimum cooldown after a full pass.
static COOLDOWN_MIN: Knob<Span> =
    Knob::new("host.leader.plan_rest_min", Span(0), Span(0), Span::millis(300));
/// Maximum cooldown after a full pass, unless the pass itself took longer.
static COOLDOWN_MAX: Knob<Span> =
    Knob::new("host.leader.plan_rest_max", Span::secs(1), Span::millis(300), Span::secs(2));
/// Duration from which a full pass is slow.
static SLOW: Knob<Span> =
    Knob::new("host.leader.plan_long", Span::millis(5), Span(0), Span::millis(20));
/// Number of pending jobs above which the queue is long.
static LONG_QUEUE: Knob<usize> = Knob::new("host.leader.plan_long_queue", 200, 1, 200);

/// Full passes over a short queue need no cooldown up to this duration.
const FULL_FREE: Span = Span::millis(5);
/// Head passes need no cooldown up to this duration, once resources are freed.
const HEAD_FREE: Span = Span::millis(1);
/// Bounds of the cooldown of head passes while a long queue only receives submissions.
const HEAD_IDLE: (Span, Span) = (Span::millis(10), Span::millis(100));
/// Cooldown multiplier that leaves a twentieth of the time to passes that start nothing.
const IDLE_FACTOR: u64 = 19;
/// Above this many pending jobs, a pass can outlast the longest cooldown.
const HUGE_QUEUE: usize = 10_000;
/// Cooldown multiplier that then leaves a fifth of the time to passes that only follow submissions.
const HUGE_IDLE_FACTOR: u64 = 4;

/// Pause after a panic that no job explains. It doubles with each further one.
const PANIC_PAUSE: (Span, Span) = (Span::secs(1), Span::secs(30));

/// Reasons and estimates affect the next pass. After this many passes in a row that change only
/// those, and have no other cause, they are taken to oscillate.
const REVISIONS_MAX: u32 = 6;
/// How long they then stay as they are, unless the state changes.
const REVISION_PAUSE: Span = Span::secs(30);
/// Version that stops the scheduler. Used only by a planted bug.
const NEVER: u64 = u64::MAX;

/// The clocks and the replica's counters at one moment.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Observation {
    pub(super) wall: Time,
    pub(super) monotonic: Span,
    /// [`crate::Replica::plan_version`].
    pub(super) version: u64,
    /// [`crate::Replica::free_version`].
    pub(super) free_version: u64,
    pub(super) pending: usize,
}

impl Observation {
    fn is_long(&self) -> bool {
        self.pending > LONG_QUEUE.get()
    }

    /// The least cooldown after a pass that achieved nothing, while no resources are freed.
    fn idle_cooldown_min(&self, took: Span) -> Span {
        if self.pending > HUGE_QUEUE { times(took, HUGE_IDLE_FACTOR) } else { Span(0) }
    }

    fn queue_version(&self) -> u64 {
        self.version - self.free_version
    }
}

/// The effects of a full pass.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Progress {
    pub(super) starts: bool,
    pub(super) backfills: bool,
    /// It preempted a job or reached a limit, so the next pass has work to do.
    pub(super) is_unfinished: bool,
    /// A head pass overtook it, and some of its decisions have to be made again.
    pub(super) is_lost: bool,
    /// The next time at which a pass could decide differently without a state change.
    pub(super) again_at: Option<Time>,
}

/// End of a cooldown, in monotonic time.
#[derive(Clone, Copy, Debug, Default)]
struct Cooldown {
    until: Span,
    /// Applies instead of `until` while no resources are freed.
    at_most_until: Span,
    /// [`Observation::free_version`] before the pass.
    free_version: u64,
}

impl Cooldown {
    fn new(begun: &Observation, ended: Span, [freed, otherwise]: [Span; 2]) -> Self {
        let free_version = begun.free_version;
        Self { until: ended + freed, at_most_until: ended + otherwise, free_version }
    }

    fn left(&self, now: &Observation) -> Span {
        let is_freed = now.free_version != self.free_version;
        let until = if is_freed { self.until } else { self.at_most_until };
        Span(until.0.saturating_sub(now.monotonic.0))
    }
}

/// The state that the last full pass saw.
#[derive(Clone, Copy, Debug)]
struct Planned {
    version: u64,
    queue_version: u64,
    again_at: Option<Time>,
    is_slow: bool,
}

/// The timing of passes.
#[derive(Debug, Default)]
pub(super) struct Pace {
    planned: Option<Planned>,
    full: Cooldown,
    head: Cooldown,
    /// The version that the last pass of either kind saw.
    seen: Option<u64>,
    /// Whether a head pass has started a job since the last full pass ended.
    head_starts: bool,
    /// Whether head passes pause during the next full pass.
    is_exclusive: bool,
    /// The last pause after a panic; zero once a pass succeeds.
    panic_pause: Span,
    /// The number of passes towards [`REVISIONS_MAX`], and the version that the last one has produced.
    revisions: (u32, u64),
}

impl Pace {
    /// Time until the next full pass; `None` if it waits for a state change.
    pub(super) fn full_wait(&self, now: &Observation) -> Option<Span> {
        let needed = match self.planned {
            Some(last) if last.version == now.version || last.version == NEVER => {
                last.again_at?.since(now.wall)
            }
            Some(_) | None => Span(0),
        };
        Some(needed.max(self.full.left(now)))
    }

    /// Like [`Self::full_wait`], for a head pass. With a short queue, one runs only if full passes
    /// are slow and nothing but the free resources has changed.
    pub(super) fn head_wait(&self, now: &Observation) -> Option<Span> {
        let is_freed = |last: Planned| last.is_slow && last.queue_version == now.queue_version();
        let helps = now.is_long() || now.pending > 0 && self.planned.is_some_and(is_freed);
        let is_stopped =
            self.panic_pause > Span(0) || self.planned.is_some_and(|last| last.version == NEVER);
        (helps && !is_stopped && self.seen != Some(now.version)).then(|| self.head.left(now))
    }

    /// Records the beginning of a full pass. Returns whether head passes run during it.
    pub(super) fn begin_full(&mut self, now: &Observation) -> bool {
        self.seen = Some(now.version);
        now.is_long() && !self.is_exclusive && self.planned.is_none_or(|last| last.is_slow)
    }

    pub(super) fn end_full(&mut self, begun: &Observation, ended: Span, progress: Progress) {
        let took = ended - begun.monotonic;
        let head_starts = std::mem::take(&mut self.head_starts);
        let factors = match begun.is_long() {
            false if took <= FULL_FREE => [0, 0],
            false if progress.starts => [1, 1],
            false => [1, 3],
            true if progress.is_unfinished || progress.is_lost => [1, 1],
            true if progress.starts && !head_starts => [1, 1],
            true if progress.backfills => [3, 3],
            true => [IDLE_FACTOR / 2, IDLE_FACTOR],
        };
        let most = COOLDOWN_MAX.get().max(took);
        let mut spans = factors.map(|factor| times(took, factor).min(most).max(COOLDOWN_MIN.get()));
        if factors[1] == IDLE_FACTOR {
            spans[1] = spans[1].max(begun.idle_cooldown_min(took));
        }
        self.full = Cooldown::new(begun, ended, spans);
        self.is_exclusive = progress.is_lost;
        self.panic_pause = Span(0);
        self.planned = Some(Planned {
            version: begun.version,
            queue_version: begun.queue_version(),
            again_at: progress.again_at,
            is_slow: took >= SLOW.get(),
        });
    }

    pub(super) fn end_head(&mut self, begun: &Observation, ended: Span, starts: bool) {
        let took = ended - begun.monotonic;
        let (least, most) = HEAD_IDLE;
        let factor = if starts { 1 } else { 3 };
        let busy = match begun.is_long() && took > HEAD_FREE {
            true => times(took, factor).min(most),
            false => Span(0),
        };
        let idle = match begun.is_long() && !starts {
            true => times(took, IDLE_FACTOR).clamp(least, most).max(begun.idle_cooldown_min(took)),
            false => busy,
        };
        self.head = Cooldown::new(begun, ended, [busy, idle]);
        self.seen = Some(begun.version);
        self.head_starts |= starts;
    }

    /// Records the number of commands of a pass that changes only reasons and estimates, or else 0.
    pub(super) fn count_revision(&mut self, begun: &Observation, commands: usize) {
        let (count, version) = self.revisions;
        let earlier = if version == begun.version { count } else { 0 };
        self.revisions =
            (if commands > 0 { earlier + 1 } else { 0 }, begun.version + commands as u64);
    }

    /// Returns until when reasons and estimates must stay, if they oscillate.
    pub(super) fn revision_pause(&self, begun: &Observation) -> Option<Time> {
        let (count, version) = self.revisions;
        (count >= REVISIONS_MAX && version == begun.version).then(|| begun.wall + REVISION_PAUSE)
    }

    /// Makes both passes due, because their decisions may not have been committed.
    pub(super) fn repeat(&mut self) {
        (self.planned, self.seen) = (None, None);
    }

    /// Suspends scheduling after a panic that no job explains. Returns for how long.
    pub(super) fn pause_after_panic(&mut self, begun: &Observation, ended: Span) -> Span {
        let pause = times(self.panic_pause, 2).clamp(PANIC_PAUSE.0, PANIC_PAUSE.1);
        let full = Cooldown::new(begun, ended, [pause; 2]);
        *self = Self { full, panic_pause: pause, ..Self::default() };
        pause
    }

    /// Stops scheduling for good. Used only by a planted bug.
    pub(super) fn stop(&mut self) {
        let never = Planned { version: NEVER, queue_version: 0, again_at: None, is_slow: false };
        self.planned = Some(never);
    }
}

fn times(span: Span, factor: u64) -> Span {
    Span(span.0.saturating_mul(factor))
}

#[cfg(test)]
mod tests {
    use super::*;

    const LONG: usize = 1_000_000;

    fn begun(pending: usize) -> Observation {
        Observation { pending, ..Observation::default() }
    }

    /// Waits in milliseconds at `ended`, after resources were freed and after a submission.
    fn waits(
        pending: usize,
        ended: Span,
        wait: impl Fn(&Observation) -> Option<Span>,
    ) -> [Option<u64>; 2] {
        [1, 0].map(|free_version| {
            let now = Observation { monotonic: ended, version: 1, free_version, ..begun(pending) };
            wait(&now).map(|span| span.0 / 1_000)
        })
    }

    fn after_full(pending: usize, took: u64, progress: Progress) -> Pace {
        let mut pace = Pace::default();
        pace.begin_full(&begun(pending));
        pace.end_full(&begun(pending), Span::millis(took), progress);
        pace
    }

    #[test]
    fn revisions_pause_until_another_command_applies() {
        let (mut pace, mut now) = (Pace::default(), begun(1));
        for _ in 0..REVISIONS_MAX {
            assert_eq!(pace.revision_pause(&now), None);
            pace.count_revision(&now, 2);
            now.version += 2;
        }
        assert_eq!(pace.revision_pause(&now), Some(now.wall + REVISION_PAUSE));
        now.version += 1;
        assert_eq!(pace.revision_pause(&now), None);
    }

    #[test]
    fn the_cooldown_depends_on_what_the_pass_achieved() {
        let idle = Progress::default();
        let starts = Progress { starts: true, ..idle };
        for (pending, took, progress, expected) in [
            (10, 5, idle, [0, 0]),
            (10, 40, starts, [40, 40]),
            (10, 40, idle, [40, 120]),
            (10, 400, idle, [400, 1_000]),
            (10, 1_500, idle, [1_500, 1_500]),
            (LONG, 4, idle, [36, 76]),
            (LONG, 4, starts, [4, 4]),
            (LONG, 4, Progress { is_unfinished: true, ..idle }, [4, 4]),
            (HUGE_QUEUE, 3_000, idle, [3_000, 3_000]),
            (LONG, 3_000, idle, [3_000, 12_000]),
        ] {
            let pace = after_full(pending, took, progress);
            let found = waits(pending, Span::millis(took), |now| pace.full_wait(now));
            assert_eq!(found, expected.map(Some), "{pending} jobs, {took} ms, {progress:?}");
        }
    }

    #[test]
    fn an_unchanged_queue_needs_no_pass() {
        let pace = after_full(LONG, 40, Progress::default());
        let later = Observation { monotonic: Span::secs(60), ..begun(LONG) };
        assert_eq!((pace.full_wait(&later), pace.head_wait(&later)), (None, None));
    }

    #[test]
    fn head_passes_follow_submissions_only_in_a_long_queue() {
        for (pending, took, expected) in
            [(10, 1, [None, None]), (10, 40, [Some(0), None]), (LONG, 1, [Some(0), Some(0)])]
        {
            let pace = after_full(pending, took, Progress::default());
            assert_eq!(waits(pending, Span::millis(took), |now| pace.head_wait(now)), expected);
        }
        let mut pace = Pace::default();
        pace.end_head(&begun(LONG), Span(100), false);
        assert_eq!(waits(LONG, Span(100), |now| pace.head_wait(now)), [Some(0), Some(10)]);
        let took = Span::millis(500);
        pace.end_head(&begun(LONG), took, false);
        assert_eq!(waits(LONG, took, |now| pace.head_wait(now)), [Some(100), Some(2_000)]);
    }

    #[test]
    fn a_full_pass_that_was_overtaken_is_repeated_alone() {
        let lost = Progress { is_lost: true, ..Progress::default() };
        assert!(after_full(LONG, 40, Progress::default()).begin_full(&begun(LONG)));
        assert!(!after_full(LONG, 40, lost).begin_full(&begun(LONG)));
    }
}
