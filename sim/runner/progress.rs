//! Sweep progress: a bar on a terminal, otherwise a periodic log line.
//!
//! indicatif reads the real clock, so it is called only from the sweep's own threads, never from a
//! simulation thread, where the tripwires are armed.

use std::io::IsTerminal as _;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressStyle};

use super::tally::Tally;

/// Interval between log lines.
const LINE_EVERY: Duration = Duration::from_secs(10);
/// Interval between updates of the bar.
const BAR_EVERY: Duration = Duration::from_millis(100);
const BAR_TEMPLATE: &str = "[{bar:24}] {msg}";

/// The limits against which progress is measured.
#[derive(Clone, Copy, Debug)]
pub(super) struct Goal {
    /// Number of seeds; `None` if unbounded.
    pub(super) seeds: Option<u64>,
    /// Wall time budget.
    pub(super) time: Option<Duration>,
}

/// Shows progress.
pub(super) struct Progress {
    name: String,
    goal: Goal,
    begun: Instant,
    shown: Instant,
    /// `None` unless stderr is a terminal that can show a bar.
    bar: Option<ProgressBar>,
}

/// Tenths of a percent of the goal reached.
fn permille(goal: Goal, done: u64, took: Duration) -> Option<u64> {
    let of_seeds = goal.seeds.filter(|seeds| *seeds > 0).map(|seeds| done * 1000 / seeds);
    let of_time = goal.time.map(|time| (1000.0 * took.as_secs_f64() / time.as_secs_f64()) as u64);
    of_seeds.into_iter().chain(of_time).max().map(|share| share.min(1000))
}

/// Formats the progress message.
fn line(name: &str, goal: Goal, tally: &Tally, took: Duration) -> String {
    let done = tally.done;
    let of = goal.seeds.map_or_else(String::new, |seeds| format!(" of {seeds}"));
    let left = match permille(goal, done, took) {
        Some(share @ 1..) => {
            let left = took.as_secs_f64() * (1000 - share) as f64 / share as f64;
            format!(", {left:.0} s left")
        }
        Some(0) | None => String::new(),
    };
    let (failed, rate) = (tally.failed(), tally.rate(took));
    let (marks, situations) = (tally.marks.len(), tally.situations.len());
    let reached = format!("{marks} marks, {situations} situations");
    format!("{name}: {done}{of}, {failed} failed, {rate}, {reached}{left}")
}

fn bar() -> ProgressBar {
    let style = ProgressStyle::with_template(BAR_TEMPLATE).expect("the template is valid");
    ProgressBar::new(1000).with_style(style.progress_chars("#-"))
}

impl Progress {
    pub(super) fn new(name: String, goal: Goal) -> Self {
        let begun = Instant::now();
        let bar = std::io::stderr().is_terminal().then(bar).filter(|bar| !bar.is_hidden());
        Self { name, goal, begun, shown: begun, bar }
    }

    /// Updates the display, at most once per interval.
    pub(super) fn show(&mut self, tally: &Tally) {
        let every = if self.bar.is_some() { BAR_EVERY } else { LINE_EVERY };
        if self.shown.elapsed() < every {
            return;
        }
        self.shown = Instant::now();
        let took = self.begun.elapsed();
        let text = line(&self.name, self.goal, tally, took);
        let Some(bar) = &self.bar else {
            eprintln!("{text}");
            return;
        };
        bar.set_position(permille(self.goal, tally.done, took).unwrap_or(0));
        bar.set_message(text);
    }

    /// Clears the bar.
    pub(super) fn end(&mut self) {
        if let Some(bar) = self.bar.take() {
            bar.finish_and_clear();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_shows_progress_and_remaining_time() {
        let goal = Goal { seeds: Some(200), time: None };
        let tally = Tally { done: 50, simulated: 3_000_000_000_000, ..Tally::default() };
        let text = line("a.toml", goal, &tally, Duration::from_secs(10));
        let expected = "a.toml: 50 of 200, 0 failed, 5.0 seeds/s, 300 simulated s per wall s, \
                        0 marks, 0 situations, 30 s left";
        assert_eq!(text, expected);
        let goal = Goal { seeds: None, time: Some(Duration::from_secs(40)) };
        assert!(line("a", goal, &tally, Duration::from_secs(10)).ends_with("30 s left"));
        assert_eq!(bar().length(), Some(1000));
    }
}
