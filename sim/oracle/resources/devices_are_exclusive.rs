//! Checks that jobs get the GRES devices they requested, exclusively.

use std::collections::BTreeMap;

use crate::oracle::Oracle;
use crate::workload::DEVICES;
use crate::world::Nanos;
use crate::world::history::{Effect, History};

/// A job's environment lists as many devices as it requested, and concurrent jobs on a node share
/// none. Source: `--gres` in sbatch(1).
pub(in crate::oracle) struct DevicesAreExclusive;

impl Oracle for DevicesAreExclusive {
    const NAME: &'static str = "devices_are_exclusive";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        let mut requested: BTreeMap<&str, u64> = BTreeMap::new();
        let mut used: BTreeMap<(u32, &str), u32> = BTreeMap::new();
        let drawn = history.subjects_of(crate::workload::DRAWN_OPTIONS);
        for (at, effect) in history.effects() {
            match effect {
                Effect::Observed { who, what, value } if what == DEVICES => {
                    requested.insert(who, *value);
                }
                Effect::Started(process) if !process.left_behind => {
                    let key = process.key.as_deref().unwrap_or("");
                    // It may have asked for shards, or for a whole node.
                    if drawn.contains(key) && !requested.contains_key(key) {
                        continue;
                    }
                    let visible = process.devices.as_deref().unwrap_or("");
                    let visible: Vec<&str> =
                        visible.split(',').filter(|one| !one.is_empty()).collect();
                    let wanted = requested.get(key).copied().unwrap_or(0);
                    if visible.len() as u64 != wanted {
                        let text = format!("{key} has {} devices of {wanted}", visible.len());
                        return Err((*at, text));
                    }
                    for device in visible {
                        let place = (process.machine.0, device);
                        if let Some(other) = used.insert(place, process.pid) {
                            let text = format!("{key} has device {device}, as process {other} has");
                            return Err((*at, text));
                        }
                    }
                }
                Effect::Gone(process, _) if !process.left_behind => {
                    used.retain(|(machine, _), pid| {
                        (*machine, *pid) != (process.machine.0, process.pid)
                    });
                }
                _ => {}
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::test_support::{HistoryBuilder, on};
    use crate::world::history::JobProcess;

    fn with(job: u32, node: u32, devices: &str) -> JobProcess {
        JobProcess { devices: Some(devices.to_owned()), ..on(node, job, "a") }
    }

    fn device_request(job: u32, value: u64) -> Effect {
        Effect::Observed { who: format!("k{job}"), what: DEVICES.to_owned(), value }
    }

    fn two() -> HistoryBuilder {
        let history = HistoryBuilder::new().then(device_request(7, 2)).then(device_request(8, 1));
        history.starts(&with(7, 1, "0,1"))
    }

    #[test]
    fn detects_shared_device() {
        let text = "k8 has device 1, as process 107 has";
        assert_eq!(two().starts(&with(8, 1, "1")).verdict::<DevicesAreExclusive>(), text);
        assert_eq!(two().starts(&with(8, 2, "1")).verdict::<DevicesAreExclusive>(), "fine");
        let turns = two().ends(&with(7, 1, "0,1"), 0).starts(&with(8, 1, "1"));
        assert_eq!(turns.verdict::<DevicesAreExclusive>(), "fine");
    }

    #[test]
    fn detects_missing_devices() {
        let text = "k8 has 0 devices of 1";
        assert_eq!(two().starts(&with(8, 1, "")).verdict::<DevicesAreExclusive>(), text);
    }
}
