//! Sets of array task IDs, stored compactly as strided ranges.
//!
//! The text form is that of `--array` (sbatch(1)): comma-separated IDs and ranges with an optional
//! step. Memory use depends on the number of ranges, not of tasks.

use flurm_base::{BitSet, work};
use serde::{Deserialize, Serialize};

#[derive(Debug, thiserror::Error)]
enum RunError<'a> {
    #[error("invalid array task ID or range {0:?}")]
    Syntax(&'a str),
    #[error("{0:?} has a step without a range")]
    StepWithoutRange(&'a str),
    #[error("{0:?} ends before it begins")]
    Reversed(&'a str),
    #[error("task {0} is not below MaxArraySize, which is {1}")]
    TaskTooLarge(u32, u32),
    #[error("step {0} must be positive and below MaxArraySize ({1})")]
    Step(u32, u32),
}

/// Tasks `first`, `first + step`, … up to `last`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Run {
    first: u32,
    last: u32,
    step: u32,
}

impl Run {
    fn count(self) -> u32 {
        (self.last - self.first) / self.step + 1
    }

    fn contains(self, task: u32) -> bool {
        let inside = self.first <= task && task <= self.last;
        inside && (task - self.first).is_multiple_of(self.step)
    }

    fn iter(self) -> impl Iterator<Item = u32> {
        (self.first..=self.last).step_by(self.step as usize).inspect(|_| work::tick())
    }
}

/// A set of array task IDs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TaskSet {
    /// Sorted and non-overlapping.
    runs: Vec<Run>,
}

impl TaskSet {
    /// Parses an `--array` value without its `%` suffix, optionally in brackets. Every ID must be
    /// below `size_max` (`MaxArraySize`). The error is a message for the user.
    pub fn parse(text: &str, size_max: u32) -> Result<Self, String> {
        let inner =
            text.strip_prefix('[').map_or(text, |rest| rest.strip_suffix(']').unwrap_or(rest));
        let runs = inner.split(',').map(|part| parse_run(part, size_max));
        runs.collect::<Result<_, _>>().map(Self::of_runs).map_err(|error| error.to_string())
    }

    fn of_runs(mut runs: Vec<Run>) -> Self {
        if runs.len() < 2 {
            return Self { runs };
        }
        // Merging overlapping runs first keeps repeated ranges from multiplying the work.
        let class = |run: &Run| (run.step, run.first % run.step);
        runs.sort_unstable_by_key(|run| (class(run), run.first));
        runs.dedup_by(|next, run| {
            let overlaps = class(next) == class(run) && next.first <= run.last;
            if overlaps {
                run.last = run.last.max(next.last);
            }
            overlaps
        });
        let listed: u64 = runs.iter().map(|run| u64::from(run.count())).sum();
        let last = runs.iter().map(|run| run.last).max().unwrap_or(0);
        let tasks = runs.into_iter().flat_map(Run::iter);
        // Use the smaller of a bitmap and a list.
        if listed > u64::from(last / u32::BITS) {
            let tasks: BitSet = tasks.map(|task| task as usize).collect();
            return tasks.iter().filter_map(|task| u32::try_from(task).ok()).collect();
        }
        tasks.collect::<std::collections::BTreeSet<u32>>().into_iter().collect()
    }

    /// Number of tasks.
    pub fn count(&self) -> u32 {
        self.runs.iter().fold(0, |sum, run| sum.saturating_add(run.count()))
    }

    /// Whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.runs.is_empty()
    }

    /// The smallest task.
    pub fn first(&self) -> Option<u32> {
        self.runs.first().map(|run| run.first)
    }

    /// The largest task.
    pub fn last(&self) -> Option<u32> {
        self.runs.last().map(|run| run.last)
    }

    /// Whether the set contains `task`.
    pub fn contains(&self, task: u32) -> bool {
        let at = self.runs.partition_point(|run| run.last < task);
        self.runs.get(at).is_some_and(|run| run.contains(task))
    }

    /// All tasks in order.
    pub fn iter(&self) -> impl Iterator<Item = u32> {
        self.runs.iter().copied().flat_map(Run::iter)
    }

    /// The intersection with `other`.
    pub fn common(&self, other: &Self) -> Self {
        let (few, many) = if self.count() <= other.count() { (self, other) } else { (other, self) };
        few.iter().filter(|task| many.contains(*task)).collect()
    }

    /// Removes a task and returns whether it was present.
    pub fn remove(&mut self, task: u32) -> bool {
        let at = self.runs.partition_point(|run| run.last < task);
        let Some(run) = self.runs.get(at).copied().filter(|run| run.contains(task)) else {
            return false;
        };
        let low = (run.first < task).then(|| Run { last: task - run.step, ..run });
        let high = (task < run.last).then(|| Run { first: task + run.step, ..run });
        self.runs.splice(at..=at, low.into_iter().chain(high).map(one_step));
        true
    }

    /// As Slurm packs it: a hexadecimal mask with the smallest task in the lowest bit, such as
    /// `0xAA` for 1, 3, 5 and 7. Clients turn it into text.
    pub fn hex_mask(&self) -> String {
        let Some(last) = self.last() else { return String::from("0x0") };
        let mut digits = vec![0_u8; last as usize / 4 + 1];
        for task in self.iter() {
            digits[task as usize / 4] |= 1 << (task % 4);
        }
        let digit = |value: &u8| char::from_digit(u32::from(*value), 16).expect("four bits");
        let text: String = digits.iter().rev().map(digit).collect();
        format!("0x{}", text.to_uppercase())
    }
}

impl FromIterator<u32> for TaskSet {
    /// Collects task IDs, which must be ascending.
    fn from_iter<I: IntoIterator<Item = u32>>(tasks: I) -> Self {
        let mut runs: Vec<Run> = Vec::new();
        for task in tasks {
            match runs.last_mut() {
                Some(run) if run.first == run.last && run.first < task => {
                    *run = Run { first: run.first, last: task, step: task - run.first };
                }
                Some(run) if task.checked_sub(run.last) == Some(run.step) => run.last = task,
                Some(run) if run.count() == 2 && run.step > 1 => {
                    let second = run.last;
                    *run = Run { first: run.first, last: run.first, step: 1 };
                    runs.push(Run { first: second, last: task, step: task - second });
                }
                Some(_) | None => runs.push(Run { first: task, last: task, step: 1 }),
            }
        }
        Self { runs: split_pairs(runs) }
    }
}

/// Splits runs of two non-adjacent tasks into single tasks, so that `1,7,8,9` prints as `1,7-9`.
fn split_pairs(runs: Vec<Run>) -> Vec<Run> {
    let split = |run: Run| {
        let pair = run.count() == 2 && run.step > 1;
        let single = |task| Run { first: task, last: task, step: 1 };
        let parts = if pair { vec![single(run.first), single(run.last)] } else { vec![run] };
        parts.into_iter()
    };
    runs.into_iter().flat_map(split).collect()
}

/// Normalizes the step of a single-task run to 1.
fn one_step(run: Run) -> Run {
    if run.first == run.last { Run { step: 1, ..run } } else { run }
}

impl std::fmt::Display for TaskSet {
    /// Formats in `--array` syntax: `1-7:2,20`.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        for (nth, run) in self.runs.iter().enumerate() {
            let comma = if nth == 0 { "" } else { "," };
            match (run.first == run.last, run.step) {
                (true, _) => write!(f, "{comma}{}", run.first)?,
                (false, 1) => write!(f, "{comma}{}-{}", run.first, run.last)?,
                (false, step) => write!(f, "{comma}{}-{}:{step}", run.first, run.last)?,
            }
        }
        Ok(())
    }
}

fn parse_run(text: &str, size_max: u32) -> Result<Run, RunError<'_>> {
    let number = |digits: &str| {
        let plain = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
        let value = digits.parse::<u32>().ok().filter(|_| plain);
        value.ok_or(RunError::Syntax(text))
    };
    let (range, step) = match text.split_once(':') {
        Some((range, step)) if range.contains('-') => (range, number(step)?),
        Some(_) => return Err(RunError::StepWithoutRange(text)),
        None => (text, 1),
    };
    let (first, last) = match range.split_once('-') {
        Some((first, last)) => (number(first)?, number(last)?),
        None => (number(range)?, number(range)?),
    };
    if last < first {
        return Err(RunError::Reversed(text));
    }
    if last >= size_max {
        return Err(RunError::TaskTooLarge(last, size_max));
    }
    if step == 0 || step >= size_max {
        return Err(RunError::Step(step, size_max));
    }
    let last = last - (last - first) % step;
    Ok(one_step(Run { first, last, step }))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    fn set(text: &str) -> TaskSet {
        TaskSet::parse(text, 1001).expect("a good list")
    }

    #[test]
    fn repeated_ranges_are_expanded_once() {
        let text = format!("7-999:2{}", ",0-500,2-900:2".repeat(1_000));
        let (tasks, _) = work::limit(3_000, || set(&text));
        assert!(tasks.iter().eq((0..=999).filter(|task| *task <= 900 || task % 2 == 1)));
    }

    #[test]
    fn lists_ranges_and_steps_are_read() {
        assert_eq!(set("1-7:2,20").iter().collect::<Vec<_>>(), [1, 3, 5, 7, 20]);
        assert_eq!(set("[3,1-2]").to_string(), "1-3");
        assert_eq!(set("0-6:4").iter().collect::<Vec<_>>(), [0, 4]);
        assert_eq!(set("1-9:2,2-8:2").to_string(), "1-9");
        assert_eq!(set("1,7,8,9").to_string(), "1,7-9");
        for bad in ["", "x", "5-3", "1-3:0", "1:2", "1001", "1,,2", "-1", "1-", "+1", "1-5:2:3"] {
            assert!(TaskSet::parse(bad, 1001).is_err(), "{bad:?}");
        }
        assert_eq!(
            TaskSet::parse("7", 7).unwrap_err(),
            "task 7 is not below MaxArraySize, which is 7"
        );
    }

    #[test]
    fn a_large_array_costs_one_run() {
        let all = TaskSet::parse("0-4000000:2", 4_000_001).unwrap();
        assert_eq!((all.count(), all.runs.len()), (2_000_001, 1));
    }

    #[test]
    fn removing_agrees_with_a_plain_set() {
        let mut tasks = set("1-40:3,50-60,70");
        let mut plain: BTreeSet<u32> = tasks.iter().collect();
        for step in 0..200_u32 {
            let task = step * 37 % 75;
            assert_eq!(tasks.remove(task), plain.remove(&task), "{task}");
            assert!(tasks.iter().eq(plain.iter().copied()), "{tasks}");
            assert_eq!(tasks.count() as usize, plain.len());
            assert_eq!(
                (tasks.first(), tasks.last()),
                (plain.first().copied(), plain.last().copied())
            );
            assert!((0..80).all(|task| tasks.contains(task) == plain.contains(&task)));
        }
        assert!(!plain.is_empty() || tasks.is_empty());
    }

    #[test]
    fn the_mask_is_slurms() {
        assert_eq!(set("1-7:2").hex_mask(), "0xAA");
        assert_eq!(set("0").hex_mask(), "0x1");
        assert_eq!(set("4-5,8").hex_mask(), "0x130");
    }

    #[test]
    fn common_tasks_are_those_of_both() {
        assert_eq!(set("1-9").common(&set("3-20:3")).to_string(), "3-9:3");
    }
}
