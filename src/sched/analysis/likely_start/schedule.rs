//! The use of a pool over time, in seconds from now.

use super::pool::Amount;

/// Covers the rounding errors of sums.
const TOLERANCE: f64 = 1e-3;

pub(super) struct Schedule {
    /// The free amount from each time on. The first step begins now, and the last has everything.
    steps: Vec<(u64, Amount)>,
    backfills: bool,
    last_start: u64,
}

impl Schedule {
    /// `running` has the end and the amount of each job.
    pub(super) fn new(capacity: Amount, mut running: Vec<(u64, Amount)>, backfills: bool) -> Self {
        running.sort_by_key(|(end, _)| *end);
        let (mut steps, mut free) = (Vec::new(), capacity);
        for together in running.chunk_by(|one, other| one.0 == other.0).rev() {
            steps.push((together[0].0, free));
            together.iter().for_each(|(_, amount)| subtract(&mut free, *amount));
        }
        steps.push((0, free));
        steps.reverse();
        Self { steps, backfills, last_start: 0 }
    }

    /// Finds the first gap of `limit` seconds, fills it for `length`, and returns its beginning.
    pub(super) fn book(&mut self, amount: Amount, limit: u64, length: u64) -> u64 {
        let mut gap: Option<u64> = None;
        for (time, free) in &self.steps {
            if gap.is_some_and(|start| start.saturating_add(limit) <= *time) {
                break;
            }
            let fits = (0..3).all(|nth| amount[nth] <= free[nth].max(0.0) + TOLERANCE);
            let is_allowed = self.backfills || *time >= self.last_start;
            gap = (fits && is_allowed).then(|| gap.unwrap_or(*time));
        }
        let start = gap.unwrap_or(self.steps[self.steps.len() - 1].0);
        let (first, end) = (self.cut(start), self.cut(start.saturating_add(length)));
        self.steps[first..end].iter_mut().for_each(|(_, free)| subtract(free, amount));
        self.last_start = start;
        start
    }

    /// Returns the index of the step that begins at `time`, which it adds if need be.
    fn cut(&mut self, time: u64) -> usize {
        self.steps.binary_search_by_key(&time, |(begin, _)| *begin).unwrap_or_else(|at| {
            self.steps.insert(at, (time, self.steps[at - 1].1));
            at
        })
    }
}

fn subtract(free: &mut Amount, amount: Amount) {
    free.iter_mut().zip(amount).for_each(|(free, taken)| *free -= taken);
}
