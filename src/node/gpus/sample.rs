//! One reading of a node's GPUs, which the node daemon shares with its step daemons.

use std::collections::BTreeMap;

use flurm_base::{Span, Time};
use serde::{Deserialize, Serialize};

use crate::record;

const KIND: [u8; 6] = *b"FLMGPU";
const FORMAT: u16 = 1;
/// Age at which a sample no longer describes the GPUs: its node daemon has stopped.
const AGE_MAX: Span = Span::secs(120);

/// The state of a whole GPU.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeviceUse {
    /// Percentage of time in which a kernel ran.
    pub utilization: u64,
    /// Allocated memory, bytes.
    pub memory: u64,
    /// Power, microwatts.
    pub power_uw: u64,
    /// Energy since the driver was loaded, microjoules; 0 if the GPU has no such counter.
    pub energy_uj: u64,
    /// Whether the driver reports the utilization. Not stored.
    #[serde(skip)]
    pub is_measured: bool,
}

/// The usage of a process, summed over all GPUs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProcessGpuUse {
    /// Allocated memory, bytes (`gres/gpumem`).
    pub memory: u64,
    /// Percent; 200 for two busy GPUs (`gres/gpuutil`).
    pub utilization: u64,
}

impl ProcessGpuUse {
    /// Adds the use of another GPU or process.
    pub fn add(&mut self, memory: u64, utilization: u64) {
        self.memory = self.memory.saturating_add(memory);
        self.utilization = self.utilization.saturating_add(utilization);
    }
}

/// The GPUs that answered, and their processes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct GpuSample {
    /// When it was taken.
    pub at: Time,
    /// By device file.
    pub devices: BTreeMap<String, DeviceUse>,
    /// By PID.
    pub processes: BTreeMap<u32, ProcessGpuUse>,
}

impl GpuSample {
    /// Parses the output of `flurmgpu --usage`: lines of `gpu|file|percent|bytes|milliwatts|
    /// millijoules` and of `process|pid|bytes|percent`.
    pub fn of_lines(text: &str) -> Self {
        let mut sample = Self::default();
        for line in text.lines() {
            let words: Vec<&str> = line.split('|').collect();
            let number = |at: usize| words.get(at).and_then(|it| it.parse().ok()).unwrap_or(0_u64);
            match words[..] {
                ["gpu", file, ..] => {
                    let [power_uw, energy_uj] = [4, 5].map(|at| number(at).saturating_mul(1_000));
                    let (utilization, memory) = (number(2), number(3));
                    let is_measured = words.get(2).is_some_and(|it| it.parse::<u64>().is_ok());
                    let device =
                        DeviceUse { utilization, memory, power_uw, energy_uj, is_measured };
                    sample.devices.insert(file.to_owned(), device);
                }
                ["process", pid, ..] => {
                    let Ok(pid) = pid.parse() else { continue };
                    sample.processes.entry(pid).or_default().add(number(2), number(3));
                }
                _ => {}
            }
        }
        sample
    }

    /// Integrates the power of the GPUs that have no energy counter, from the `previous` sample.
    pub fn continue_from(&mut self, previous: &Self) {
        for (file, device) in self.devices.iter_mut().filter(|(_, it)| it.energy_uj == 0) {
            device.energy_uj = previous.energy_at(file, self.at);
        }
    }

    /// Returns a GPU's energy counter at `now`, assuming that its power has not changed.
    pub fn energy_at(&self, file: &str, now: Time) -> u64 {
        let Some(device) = self.devices.get(file) else { return 0 };
        let millis = now.since(self.at).min(AGE_MAX).as_millis();
        device.energy_uj.saturating_add((device.power_uw / 1_000).saturating_mul(millis))
    }

    /// Returns whether the sample still describes the GPUs.
    pub fn is_current(&self, now: Time) -> bool {
        now.since(self.at) < AGE_MAX
    }

    /// Encodes the record.
    pub fn encode(&self) -> Vec<u8> {
        record::encode(KIND, FORMAT, self)
    }

    /// Decodes a record; `None` if it is corrupt or of another format.
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        record::decode(KIND, FORMAT, bytes).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_adds_up_over_its_gpus() {
        let sample = GpuSample::of_lines("process|7|100|90\nprocess|7|50|80\nprocess|x|1|1\nnoise");
        assert_eq!(sample.processes, [(7, ProcessGpuUse { memory: 150, utilization: 170 })].into());
        assert_eq!(GpuSample::decode(&sample.encode()), Some(sample));
    }

    #[test]
    fn energy_advances_with_the_power() {
        let first = GpuSample::of_lines("gpu|a|0|0|300000|5000\ngpu|b|0|0|100000|");
        let later = first.at + Span::secs(2);
        assert_eq!(first.energy_at("a", later), 605_000_000);
        let mut second = GpuSample::of_lines("gpu|a|0|0|0|700000\ngpu|b|0|0|0|");
        second.at = later;
        second.continue_from(&first);
        assert_eq!(["a", "b"].map(|it| second.energy_at(it, later)), [700_000_000, 200_000_000]);
    }
}
