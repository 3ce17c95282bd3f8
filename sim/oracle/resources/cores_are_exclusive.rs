//! Checks that jobs get the cores they requested, exclusively.

use crate::oracle::Oracle;
use crate::world::Nanos;
use crate::world::history::{Effect, History, JobProcess};

/// A script or task is bound to at least the CPUs it requested, and no CPU is bound to two jobs at
/// once. Only for clusters with CPU binding and no oversubscription. Source: `task/affinity` in
/// slurm.conf(5).
pub(in crate::oracle) struct CoresAreExclusive;

impl Oracle for CoresAreExclusive {
    const NAME: &'static str = "cores_are_exclusive";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let mut live: Vec<&JobProcess> = Vec::new();
        for (at, effect) in history.effects() {
            match effect {
                // A process without CPUs is only a step's placeholder.
                Effect::Started(process) if process.cpus > 0 => {
                    check(history, process, &live).map_err(|text| (*at, text))?;
                    live.push(process);
                }
                Effect::Gone(process, _) => live.retain(|other| *other != process),
                _ => {}
            }
        }
        Ok(())
    }
}

fn check(history: &History, process: &JobProcess, live: &[&JobProcess]) -> Result<(), String> {
    let (job, bound) = (process.job.unwrap_or(0), &process.bound);
    if bound.len() < process.cpus as usize {
        return Err(format!("job {job} is bound to {} CPUs of {}", bound.len(), process.cpus));
    }
    let mut others =
        live.iter().filter(|it| it.machine == process.machine && it.job != process.job);
    let Some(other) = others.find(|other| other.bound.intersects(bound)) else { return Ok(()) };
    let (name, whose) = (history.machine_name(process.machine), other.job.unwrap_or(0));
    Err(format!("job {job} has CPUs {bound} of {name}, and job {whose} has {}", other.bound))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::test_support::{HistoryBuilder, on};

    fn with(job: u32, node: u32, cpus: &[usize]) -> JobProcess {
        JobProcess { bound: cpus.iter().copied().collect(), ..on(node, job, "a") }
    }

    fn beside_first(process: &JobProcess) -> String {
        HistoryBuilder::new()
            .starts(&with(7, 1, &[0, 1]))
            .starts(process)
            .verdict::<CoresAreExclusive>()
    }

    #[test]
    fn detects_shared_core() {
        assert_eq!(
            beside_first(&with(8, 1, &[1, 2])),
            "job 8 has CPUs 1-2 of n1, and job 7 has 0-1"
        );
        assert_eq!(beside_first(&with(8, 1, &[2, 3])), "fine");
        assert_eq!(beside_first(&with(8, 2, &[1, 2])), "fine");
        let (first, second) = (with(7, 1, &[0, 1]), with(8, 1, &[0, 1]));
        let turns = HistoryBuilder::new().starts(&first).ends(&first, 0).starts(&second);
        assert_eq!(turns.verdict::<CoresAreExclusive>(), "fine");
    }

    #[test]
    fn detects_unbound_job() {
        assert_eq!(beside_first(&with(8, 1, &[])), "job 8 is bound to 0 CPUs of 2");
    }
}
