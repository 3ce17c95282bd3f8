//! The use of a pool and of quotas over time, in seconds from now.

use super::quotas::QUOTAS_MAX;

/// Covers the rounding errors of sums.
const TOLERANCE: f64 = 1e-3;

/// An amount of the pool, followed by one of each quota.
pub(super) type Resources = [f64; 3 + QUOTAS_MAX];

pub(super) struct Schedule {
    /// The free amount from each time on. The first step begins now, and the last has everything.
    steps: Vec<(u64, Resources)>,
}

impl Schedule {
    /// `running` has the end and the amount of each job.
    pub(super) fn new(capacity: Resources, mut running: Vec<(u64, Resources)>) -> Self {
        running.sort_by_key(|(end, _)| *end);
        let (mut steps, mut free) = (Vec::new(), capacity);
        for together in running.chunk_by(|one, other| one.0 == other.0).rev() {
            steps.push((together[0].0, free));
            together.iter().for_each(|(_, amount)| subtract(&mut free, amount));
        }
        steps.push((0, free));
        steps.reverse();
        Self { steps }
    }

    /// The beginning of the first gap of `length` seconds from `from` on.
    pub(super) fn find(&self, amount: &Resources, length: u64, from: u64) -> u64 {
        let mut gap: Option<u64> = None;
        for (time, free) in &self.steps[self.steps.partition_point(|step| step.0 <= from) - 1..] {
            if gap.is_some_and(|start| start.saturating_add(length) <= *time) {
                break;
            }
            let fits = amount.iter().zip(free).all(|(own, free)| *own <= free.max(0.0) + TOLERANCE);
            gap = fits.then(|| gap.unwrap_or(from.max(*time)));
        }
        gap.unwrap_or(self.steps[self.steps.len() - 1].0.max(from))
    }

    pub(super) fn fill(&mut self, amount: &Resources, start: u64, length: u64) {
        let (first, end) = (self.cut(start), self.cut(start.saturating_add(length)));
        self.steps[first..end].iter_mut().for_each(|(_, free)| subtract(free, amount));
    }

    /// Returns the index of the step that begins at `time`, which it adds if need be.
    fn cut(&mut self, time: u64) -> usize {
        self.steps.binary_search_by_key(&time, |(begin, _)| *begin).unwrap_or_else(|at| {
            self.steps.insert(at, (time, self.steps[at - 1].1));
            at
        })
    }
}

fn subtract(free: &mut Resources, amount: &Resources) {
    free.iter_mut().zip(amount).for_each(|(free, taken)| *free -= taken);
}
