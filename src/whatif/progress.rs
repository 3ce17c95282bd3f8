//! The progress of replays on standard error: a bar on a terminal, and otherwise a line now and then.

use std::io::Write;
use std::sync::atomic::{AtomicU64, Ordering};

use indicatif::{HumanDuration, ProgressBar, ProgressFinish, ProgressStyle};

const TEMPLATE: &str = "[{bar:30}] {human_pos} of {human_len} jobs replayed, {eta} left";
const LINE_EVERY_S: u64 = 5;

pub(super) struct Progress {
    bar: ProgressBar,
    lines: AtomicU64,
}

impl Progress {
    pub(super) fn new(jobs: usize) -> Self {
        let style = ProgressStyle::with_template(TEMPLATE).expect("the template is valid");
        let bar = ProgressBar::new(jobs as u64).with_style(style.progress_chars("#-"));
        Self { bar: bar.with_finish(ProgressFinish::AndClear), lines: AtomicU64::new(0) }
    }

    /// Corrects the number of jobs that are still to be replayed.
    pub(super) fn expect(&self, jobs: usize) {
        self.bar.set_length(self.bar.position() + jobs as u64);
    }

    pub(super) fn advance(&self, jobs: usize) {
        if jobs == 0 {
            return;
        }
        self.bar.inc(jobs as u64);
        let due = self.bar.elapsed().as_secs() / LINE_EVERY_S;
        if self.lines.fetch_max(due, Ordering::Relaxed) < due && self.bar.is_hidden() {
            let (done, all) = (self.bar.position(), self.bar.length().unwrap_or(0));
            let left = HumanDuration(self.bar.eta());
            drop(writeln!(std::io::stderr(), "{done} of {all} jobs replayed, {left} left"));
        }
    }
}
