//! Resource usage of one node over time, as a step function.

use flurm_base::Time;

/// The end of time.
const END: Time = Time::MAX;

/// Usage of a node at an instant, or its peak over an interval.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Use {
    pub(crate) counts: Counts,
    /// Counts, indexed like the node's GRES entries; missing entries are zero.
    pub(crate) gres: Vec<u64>,
}

/// Usage other than GRES. Kept small: a pass reads it millions of times.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Counts {
    pub(crate) cpus: u32,
    /// CPUs that cannot be oversubscribed.
    pub(crate) apart: u32,
    pub(crate) memory_mb: u64,
    pub(crate) jobs: u32,
    /// Number of exclusive jobs.
    pub(crate) alone: u32,
}

impl Counts {
    fn plus(self, other: Self) -> Self {
        Self {
            cpus: self.cpus + other.cpus,
            apart: self.apart + other.apart,
            memory_mb: self.memory_mb + other.memory_mb,
            jobs: self.jobs + other.jobs,
            alone: self.alone + other.alone,
        }
    }

    fn minus(self, other: Self) -> Self {
        Self {
            cpus: self.cpus.saturating_sub(other.cpus),
            apart: self.apart.saturating_sub(other.apart),
            memory_mb: self.memory_mb.saturating_sub(other.memory_mb),
            jobs: self.jobs.saturating_sub(other.jobs),
            alone: self.alone.saturating_sub(other.alone),
        }
    }

    fn most(self, other: Self) -> Self {
        Self {
            cpus: self.cpus.max(other.cpus),
            apart: self.apart.max(other.apart),
            memory_mb: self.memory_mb.max(other.memory_mb),
            jobs: self.jobs.max(other.jobs),
            alone: self.alone.max(other.alone),
        }
    }
}

fn each(one: &[u64], other: &[u64], with: impl Fn(u64, u64) -> u64) -> Vec<u64> {
    let at = |all: &[u64], at: usize| all.get(at).copied().unwrap_or(0);
    (0..one.len().max(other.len())).map(|nth| with(at(one, nth), at(other, nth))).collect()
}

/// A node's use from each step's time on until the next step. It has a step from [`Self::reset`]
/// on, and the first is now.
#[derive(Clone, Debug, Default)]
pub(crate) struct Profile {
    begins: Vec<Time>,
    counts: Vec<Counts>,
    /// Parallel to `begins`; empty until any GRES is used.
    gres: Vec<Vec<u64>>,
}

impl Profile {
    /// Makes the usage constant from `now` on.
    pub(crate) fn reset(&mut self, now: Time, taken: Use) {
        self.begins.clear();
        self.begins.push(now);
        self.counts.clear();
        self.counts.push(taken.counts);
        self.gres.clear();
        self.gres.extend(Some(taken.gres).filter(|gres| !gres.is_empty()));
    }

    /// Adds usage during `from..until`.
    pub(crate) fn take(&mut self, from: Time, until: Time, part: &Use) {
        self.change(from, until, part, Counts::plus, u64::saturating_add);
    }

    /// Reverts [`Self::take`].
    pub(crate) fn give(&mut self, from: Time, until: Time, part: &Use) {
        self.change(from, until, part, Counts::minus, u64::saturating_sub);
    }

    /// Removes usage from `at` on.
    pub(crate) fn leave(&mut self, at: Time, part: &Use) {
        self.change(at, END, part, Counts::minus, u64::saturating_sub);
    }

    fn change(
        &mut self,
        from: Time,
        until: Time,
        part: &Use,
        counts: fn(Counts, Counts) -> Counts,
        gres: fn(u64, u64) -> u64,
    ) {
        if until <= from {
            return;
        }
        let first = self.cut(from);
        let last = if until == END { self.begins.len() } else { self.cut(until) };
        for taken in &mut self.counts[first..last] {
            *taken = counts(*taken, part.counts);
        }
        if part.gres.is_empty() {
            return;
        }
        self.gres.resize(self.begins.len(), Vec::new());
        for taken in &mut self.gres[first..last] {
            *taken = each(taken, &part.gres, gres);
        }
    }

    /// Ensures that a step begins at `at` and returns its index. Past times map to the first step.
    fn cut(&mut self, at: Time) -> usize {
        let after = self.begins.partition_point(|begin| *begin <= at);
        let Some(before) = after.checked_sub(1) else { return 0 };
        if self.begins[before] == at {
            return before;
        }
        self.begins.insert(after, at);
        self.counts.insert(after, self.counts[before]);
        if !self.gres.is_empty() {
            self.gres.insert(after, self.gres[before].clone());
        }
        after
    }

    /// The steps of `from..until`: the one that `from` is in, and those that begin before the end.
    fn steps(&self, from: Time, until: Time) -> std::ops::Range<usize> {
        let first = self.begins.partition_point(|begin| *begin <= from).saturating_sub(1);
        let later = self.begins[first + 1..].iter().take_while(|begin| **begin < until);
        first..first + 1 + later.count()
    }

    /// Peak usage of each resource during `from..until`.
    pub(crate) fn over(&self, from: Time, until: Time) -> Use {
        let counts = self.counts_over(from, until, u32::MAX).unwrap_or_default();
        Use { counts, gres: self.gres_over(from, until) }
    }

    /// Peak usage without GRES; `None` if CPU usage reaches `cpus`.
    pub(crate) fn counts_over(&self, from: Time, until: Time, cpus: u32) -> Option<Counts> {
        let first = self.begins.partition_point(|begin| *begin <= from).saturating_sub(1);
        let mut most = self.counts[first];
        for (begin, taken) in self.begins.iter().zip(&self.counts).skip(first + 1) {
            if *begin >= until || most.cpus >= cpus {
                break;
            }
            most = most.most(*taken);
        }
        (most.cpus < cpus).then_some(most)
    }

    /// The first interval from `from` on in which `cpus` CPUs are in use throughout.
    pub(crate) fn full_span(&self, from: Time, cpus: u32) -> (Time, Time) {
        let is_full = |taken: &&Counts| taken.cpus >= cpus;
        let at = self.begins.partition_point(|begin| *begin <= from).saturating_sub(1);
        let at = at + self.counts[at..].iter().take_while(|taken| !is_full(taken)).count();
        let first = at - self.counts[..at].iter().rev().take_while(is_full).count();
        let end = at + self.counts[at..].iter().take_while(is_full).count();
        let begin = |step: usize| self.begins.get(step).copied().unwrap_or(END);
        (begin(first), begin(end))
    }

    /// First time at which `cpus` CPUs are in use, or an exclusive job has the node.
    pub(crate) fn first_taken(&self, cpus: u32) -> Time {
        let taken = self.counts.iter().position(|taken| taken.cpus >= cpus || taken.alone > 0);
        taken.map_or(END, |step| self.begins[step])
    }

    /// First time at which fewer than `cpus` CPUs are in use.
    pub(crate) fn full_until(&self, cpus: u32) -> Time {
        let full = self.counts.iter().take_while(|taken| taken.cpus >= cpus).count();
        self.begins.get(full).copied().unwrap_or(END)
    }

    /// Peak usage of each GRES entry.
    pub(crate) fn gres_over(&self, from: Time, until: Time) -> Vec<u64> {
        if self.gres.is_empty() {
            return Vec::new();
        }
        let steps = self.gres[self.steps(from, until)].iter();
        steps.fold(Vec::new(), |most, taken| each(&most, taken, u64::max))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cpus(cpus: u32) -> Use {
        let memory_mb = u64::from(cpus) * 10;
        let counts = Counts { cpus, memory_mb, jobs: 1, ..Counts::default() };
        Use { counts, gres: Vec::new() }
    }

    fn constant(now: Time, taken: Use) -> Profile {
        let mut profile = Profile::default();
        profile.reset(now, taken);
        profile
    }

    fn seen(profile: &Profile, from: i64, until: i64) -> (u32, u64, u32) {
        let most = profile.over(Time::from_micros(from), Time::from_micros(until));
        (most.counts.cpus, most.counts.memory_mb, most.counts.jobs)
    }

    #[test]
    fn a_window_sees_the_most_of_each_resource() {
        let mut taken = cpus(5);
        taken.counts.jobs = 2;
        let mut profile = constant(Time::EPOCH, taken);
        profile.leave(Time::from_micros(10), &cpus(3));
        profile.leave(Time::from_micros(20), &cpus(2));
        assert_eq!(seen(&profile, 0, 100), (5, 50, 2));
        assert_eq!(seen(&profile, 10, 100), (2, 20, 1));
        assert_eq!(seen(&profile, 9, 11), (5, 50, 2));
        assert_eq!(seen(&profile, 20, 21), (0, 0, 0));
        profile.take(Time::from_micros(15), Time::from_micros(30), &cpus(4));
        assert_eq!(seen(&profile, 10, 15), (2, 20, 1), "the end is not part of a window");
        assert_eq!(seen(&profile, 10, 16), (6, 60, 2));
        assert_eq!(seen(&profile, 25, 40), (4, 40, 1));
        assert_eq!(seen(&profile, 30, 40), (0, 0, 0));
        profile.give(Time::from_micros(15), Time::from_micros(30), &cpus(4));
        assert_eq!(seen(&profile, 12, 40), (2, 20, 1), "what was given back is free again");
    }

    #[test]
    fn generic_resources_are_seen_by_themselves() {
        let gres = |gres: Vec<u64>| Use { gres, ..cpus(1) };
        let mut profile = constant(Time::EPOCH, cpus(1));
        profile.take(Time::from_micros(10), Time::from_micros(20), &gres(vec![0, 2]));
        profile.take(Time::from_micros(15), Time::from_micros(30), &gres(vec![1]));
        assert_eq!(profile.gres_over(Time::EPOCH, Time::from_micros(10)), Vec::<u64>::new());
        assert_eq!(profile.gres_over(Time::EPOCH, Time::from_micros(16)), [1, 2]);
        assert_eq!(profile.gres_over(Time::from_micros(20), Time::from_micros(40)), [1]);
        profile.give(Time::from_micros(10), Time::from_micros(20), &gres(vec![0, 2]));
        assert_eq!(profile.gres_over(Time::EPOCH, Time::from_micros(40)), [1, 0]);
    }

    #[test]
    fn a_window_with_no_cpu_left_is_not_looked_through() {
        let mut profile = constant(Time::EPOCH, cpus(2));
        profile.take(Time::from_micros(10), Time::from_micros(20), &cpus(2));
        let seen = |from, until, cpus| {
            profile
                .counts_over(Time::from_micros(from), Time::from_micros(until), cpus)
                .map(|most| most.cpus)
        };
        assert_eq!(seen(0, 10, 4), Some(2));
        assert_eq!(seen(0, 11, 4), None);
        assert_eq!(seen(20, 30, 4), Some(2));
        assert_eq!(seen(0, 5, 2), None);
        let full = |cpus| profile.full_until(cpus);
        assert_eq!((full(4), full(2), full(1)), (Time::EPOCH, END, END));
        profile.take(Time::EPOCH, Time::from_micros(10), &cpus(2));
        assert_eq!(profile.full_until(4), Time::from_micros(20));
    }

    #[test]
    fn an_empty_window_and_a_time_before_now_are_the_first_moment() {
        let mut profile = constant(Time::from_micros(100), cpus(1));
        profile.leave(Time::from_micros(50), &cpus(1));
        assert_eq!(seen(&profile, 0, 1), (0, 0, 0));
        profile.take(Time::from_micros(100), Time::from_micros(100), &cpus(9));
        assert_eq!(seen(&profile, 100, 100), (0, 0, 0));
    }
}
