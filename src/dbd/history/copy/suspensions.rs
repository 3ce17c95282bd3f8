//! Recovers a job's suspensions, which slurmdbd reports only as a sum within a query's window.

type Interval = (i64, i64);

/// Queries for one job. Gang scheduling suspends a job thousands of times.
const QUERIES_MAX: u32 = 100;

/// A bisection of a job's run time.
#[derive(Clone, Debug, Default)]
pub struct SuspensionSearch {
    /// Ranges that are partly suspended, with their suspended seconds. The last is examined.
    open: Vec<(Interval, i64)>,
    /// The suspended seconds in the first half of that range, once they are known.
    first_half: Option<i64>,
    found: Vec<Interval>,
    queries: u32,
}

impl SuspensionSearch {
    /// Begins to look for `seconds` of suspension within `run`.
    pub fn new(run: Interval, seconds: i64) -> Self {
        let mut search = Self::default();
        search.add(run, seconds);
        search
    }

    fn add(&mut self, range: Interval, seconds: i64) {
        if seconds >= range.1 - range.0 {
            self.found.extend((range.0 < range.1).then_some(range));
        } else if seconds > 0 {
            self.open.push((range, seconds));
        }
    }

    /// Returns the window whose suspended seconds are needed next.
    pub fn question(&self) -> Option<Interval> {
        let &((from, until), seconds) = self.open.last().filter(|_| self.queries < QUERIES_MAX)?;
        let middle = from.midpoint(until);
        // If both halves are affected, one suspension across the middle is the likely cause.
        Some(match self.first_half {
            None => (from, middle),
            Some(first) => (middle - first, middle - first + seconds),
        })
    }

    /// Takes the suspended seconds within the window of [`Self::question`].
    pub fn answer(&mut self, suspended: i64) {
        let Some(window) = self.question() else { return };
        let Some(((from, until), seconds)) = self.open.pop() else { return };
        self.queries += 1;
        let first = match self.first_half.take() {
            None if (1..seconds).contains(&suspended) => {
                self.first_half = Some(suspended);
                return self.open.push(((from, until), seconds));
            }
            None => suspended.clamp(0, seconds),
            Some(_) if suspended == seconds => return self.found.push(window),
            Some(first) => first,
        };
        let middle = from.midpoint(until);
        self.add((middle, until), seconds - first);
        self.add((from, middle), first);
    }

    /// Returns the suspensions in order, and whether their times are exact. Their sum always is.
    pub fn finish(mut self) -> (Vec<Interval>, bool) {
        self.found.extend(self.open.iter().map(|((from, _), seconds)| (*from, from + seconds)));
        self.found.sort_unstable();
        self.found.dedup_by(|next, last| {
            let is_adjacent = last.1 == next.0;
            if is_adjacent {
                last.1 = next.1;
            }
            is_adjacent
        });
        (self.found, self.open.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::period::overlap;

    fn search(actual: &[Interval]) -> (Vec<Interval>, bool) {
        let within = |window| actual.iter().map(|it| overlap(*it, window)).sum();
        let mut search = SuspensionSearch::new((0, 100_000), within((0, 100_000)));
        while let Some(window) = search.question() {
            search.answer(within(window));
        }
        search.finish()
    }

    #[test]
    fn a_few_suspensions_are_found_exactly() {
        for actual in [&[][..], &[(0, 100_000)], &[(7, 8)], &[(10, 900), (49_000, 60_001)]] {
            assert_eq!(search(actual), (actual.to_vec(), true));
        }
    }

    #[test]
    fn many_suspensions_keep_their_sum() {
        let actual: Vec<Interval> = (0..1_000).map(|at| (at * 100, at * 100 + 30)).collect();
        let (found, is_exact) = search(&actual);
        assert_eq!((found.iter().map(|it| it.1 - it.0).sum::<i64>(), is_exact), (30_000, false));
    }
}
