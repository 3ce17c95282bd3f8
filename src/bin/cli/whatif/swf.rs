//! Parses the Standard Workload Format of the Parallel Workloads Archive.
//!
//! Each line is a job with 18 numbers, where -1 means unknown. Lines starting with `;` are
//! comments, of which only `UnixStartTime` is used. Queue and partition numbers are site-specific,
//! so all jobs go to the default partition.

use std::collections::BTreeMap;

use flurm_base::{Span, Time};
use flurm_model::{JobSpec, Limit, Memory, Size};
use flurm_sched::RecordedJob;

use super::Workload;

// Columns, from 0.
const SUBMIT: usize = 1;
const WAIT: usize = 2;
const RUN: usize = 3;
const PROCESSORS: usize = 4;
const MEMORY_KB: usize = 6;
const PROCESSORS_REQUESTED: usize = 7;
const TIME_REQUESTED: usize = 8;
const MEMORY_KB_REQUESTED: usize = 9;
const USER: usize = 11;
const GROUP: usize = 12;
const COLUMNS: usize = 18;

/// Returns whether the first non-comment line has 18 numbers.
pub(super) fn is_trace(text: &str) -> bool {
    let first = text.lines().find(|line| !line.starts_with(';') && !line.trim().is_empty());
    first.is_some_and(|line| numbers(line).is_some())
}

/// Reads every job that ran.
pub(super) fn parse(text: &str) -> Result<Workload, String> {
    let begun = text.lines().find_map(|line| {
        let (name, value) = line.strip_prefix(';')?.split_once(':')?;
        (name.trim() == "UnixStartTime").then(|| value.trim().parse::<i64>().ok()).flatten()
    });
    let begun = Time::from_secs(begun.unwrap_or(0));
    let mut workload = Workload { jobs: vec![], cpus: vec![], uids: BTreeMap::new(), skipped: 0 };
    for (nth, line) in text.lines().enumerate() {
        if line.starts_with(';') || line.trim().is_empty() {
            continue;
        }
        let columns = numbers(line)
            .ok_or_else(|| format!("line {}: expected {} numbers", nth + 1, COLUMNS))?;
        let known = |at: usize| u64::try_from(columns[at]).ok().filter(|value| *value > 0);
        let cpus = known(PROCESSORS_REQUESTED).or(known(PROCESSORS));
        let (Some(cpus), Some(ran)) = (cpus, known(RUN)) else {
            workload.skipped += 1;
            continue;
        };
        let cpus =
            u32::try_from(cpus).map_err(|_| format!("line {}: too many CPUs: {cpus}", nth + 1))?;
        let arrived = begun + Span::secs(known(SUBMIT).unwrap_or(0));
        let started = arrived + Span::secs(known(WAIT).unwrap_or(0));
        let id = |at: usize| known(at).and_then(|id| u32::try_from(id).ok()).unwrap_or(u32::MAX);
        let minutes = known(TIME_REQUESTED).and_then(|time| u32::try_from(time.div_ceil(60)).ok());
        let memory = known(MEMORY_KB_REQUESTED).or(known(MEMORY_KB));
        let size = Size {
            tasks: Some(cpus),
            cpus_min: cpus,
            nodes_min: 1,
            memory: memory.map(|kb| Memory::PerCpu(kb.div_ceil(1_024))),
            ..Size::default()
        };
        let spec = JobSpec {
            uid: id(USER),
            gid: id(GROUP),
            user_name: Some(format!("user{}", columns[USER])),
            time_limit: minutes.map(Limit::Max),
            size,
            ..JobSpec::default()
        };
        let ran = Span::secs(ran);
        workload.jobs.push(RecordedJob { arrived, started: Some(started), ran, spec });
        workload.cpus.push(cpus);
    }
    Ok(workload)
}

/// Parses a line, truncating the fractions that some traces contain.
fn numbers(line: &str) -> Option<Vec<i64>> {
    let number = |word: &str| word.split('.').next().and_then(|whole| whole.parse().ok());
    let numbers: Option<Vec<i64>> = line.split_whitespace().map(number).collect();
    numbers.filter(|numbers| numbers.len() == COLUMNS)
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRACE: &str = "; Version: 2.2\n; UnixStartTime: 1000000\n\n\
        1 10 5 120 8 100.5 2048 16 3600 -1 1 3 1 -1 1 -1 -1 -1\n\
        2 20 -1 -1 -1 -1 -1 4 60 -1 5 4 1 -1 1 -1 -1 -1\n";

    #[test]
    fn jobs_that_ran_are_read() {
        assert!(is_trace(TRACE) && !is_trace("JobID|Submit\\n"));
        let workload = parse(TRACE).unwrap();
        assert_eq!((workload.jobs.len(), workload.skipped, workload.cpus[0]), (1, 1, 16));
        let job = &workload.jobs[0];
        assert_eq!(
            (job.arrived, job.started),
            (Time::from_secs(1_000_010), Some(Time::from_secs(1_000_015)))
        );
        assert_eq!((job.ran, job.spec.time_limit), (Span::secs(120), Some(Limit::Max(60))));
        assert_eq!((job.spec.size.memory, job.spec.uid), (Some(Memory::PerCpu(2)), 3));
    }

    #[test]
    fn a_line_that_is_too_short_is_named() {
        let text = format!("{TRACE}3 4\n");
        assert_eq!(parse(&text).err().unwrap(), "line 6: expected 18 numbers");
    }
}
