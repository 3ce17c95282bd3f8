//! Gang scheduling: checks that jobs which share CPUs do not run at the same time.

use std::collections::BTreeMap;

use super::Oracle;
use crate::world::history::{Effect, History, JobProcess};
use crate::world::{MachineId, Nanos, SECOND};

/// Jobs that are not stopped never need more CPUs than their node has. Stopped jobs keep their
/// memory. Source: `PreemptMode=SUSPEND,GANG` in slurm.conf(5).
pub(super) struct TurnsAreTaken;

/// Tolerated overlap: a stopped job is continued so that it can handle its termination signal.
const GRACE: Nanos = 10 * SECOND;

#[derive(Default)]
struct Machine<'h> {
    jobs: Vec<(&'h JobProcess, bool)>,
    /// Start of the current CPU overcommitment.
    over: Option<Nanos>,
}

impl Machine<'_> {
    fn look(&mut self, at: Nanos, has: (u32, u64)) -> Result<(), String> {
        let memory: u64 = self.jobs.iter().map(|(job, _)| job.memory_mib).sum();
        if memory > has.1 {
            return Err(format!("jobs of {memory} MiB, capacity {}", has.1));
        }
        let running = self.jobs.iter().filter(|(_, paused)| !paused);
        let cpus: u32 = running.map(|(job, _)| job.cpus).sum();
        if cpus <= has.0 {
            self.over = None;
            return Ok(());
        }
        let since = *self.over.get_or_insert(at);
        if at < since + GRACE {
            return Ok(());
        }
        Err(format!("jobs of {cpus} CPUs running, capacity {}", has.0))
    }
}

impl Oracle for TurnsAreTaken {
    const NAME: &'static str = "turns_are_taken";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let mut machines: BTreeMap<MachineId, Machine<'_>> = BTreeMap::new();
        for (at, effect) in history.effects() {
            match effect {
                Effect::Started(process) if !process.left_behind => {
                    machines.entry(process.machine).or_default().jobs.push((process, false));
                }
                Effect::Paused(process) | Effect::Continued(process) => {
                    let jobs = machines.get_mut(&process.machine).into_iter();
                    let own = jobs.flat_map(|machine| &mut machine.jobs);
                    let own = own.filter(|(other, _)| *other == process);
                    own.for_each(|(_, paused)| *paused = matches!(effect, Effect::Paused(_)));
                }
                Effect::Gone(process, _) => {
                    if let Some(machine) = machines.get_mut(&process.machine) {
                        machine.jobs.retain(|(other, _)| *other != process);
                    }
                }
                _ => {}
            }
            for (id, machine) in &mut machines {
                let Some((name, cpus, memory)) = history.machines.get(id) else { continue };
                let verdict = machine.look(*at, (*cpus, *memory));
                verdict.map_err(|text| (*at, format!("{name} has {text}")))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::test_support::{HistoryBuilder, on};
    use super::*;

    #[test]
    fn two_jobs_take_turns_or_are_noticed() {
        let (one, two, three) = (on(1, 1, "a"), on(1, 2, "a"), on(1, 3, "a"));
        let history =
            HistoryBuilder::new().starts(&one).starts(&two).then(Effect::Paused(one.clone()));
        let history = history.starts(&three).later(60);
        assert_eq!(history.verdict::<TurnsAreTaken>(), "fine");
        let history =
            history.then(Effect::Continued(one)).then(Effect::Paused(three.clone())).later(60);
        let history = history.then(Effect::Healed);
        assert_eq!(history.verdict::<TurnsAreTaken>(), "fine");
        let history = history.then(Effect::Continued(three)).later(11).then(Effect::Healed);
        let text = "n1 has jobs of 6 CPUs running, capacity 4";
        assert_eq!(history.verdict::<TurnsAreTaken>(), text);
    }
}
