//! Accumulates a step's usage samples for its completion report.

use flurm_wire::messages::JobAcct;
use serde::{Deserialize, Serialize};

use super::{CPU, DISK, MEM, PAGES, ProcessUse, TaskUse, summary, uses, with_gpu_usage};
use crate::attach::RunningTask;
use crate::gpus::ProcessGpuUse;
use crate::record;

const KIND: [u8; 6] = *b"FLMUSE";
const FORMAT: u16 = 1;
/// The format of a step whose GPUs were sampled: their peaks follow the rest.
const FORMAT_WITH_GPUS: u16 = 2;

/// The peak usage of each task of a step on this node.
///
/// As in slurmstepd's report, minima and totals are taken over the tasks' peaks.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tally {
    tasks: Vec<TaskUse>,
    joules: Option<u64>,
    /// By task ID; empty if no GPUs were sampled.
    #[serde(skip)]
    gpus: Vec<(u32, ProcessGpuUse)>,
}

/// Totals that the kernel keeps for exited processes. They cover the time after the last sample.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Final {
    /// CPU time, milliseconds.
    pub cpu_ms: u64,
    /// The largest peak resident set of any one process, bytes.
    pub resident_max: u64,
    /// Major page faults.
    pub major_faults: u64,
    /// Bytes read.
    pub read: u64,
    /// Bytes written.
    pub written: u64,
    /// The node's energy since the step started.
    pub joules: Option<u64>,
}

impl Tally {
    /// Creates a tally of `tasks` without usage.
    pub fn new(tasks: &[RunningTask]) -> Self {
        Self { tasks: uses(tasks, &[]), joules: None, gpus: Vec::new() }
    }

    /// Adds a sample of `processes`. `tasks` is the argument of [`Tally::new`].
    pub fn sample(&mut self, tasks: &[RunningTask], processes: &[ProcessUse]) {
        for (peak, now) in self.tasks.iter_mut().zip(uses(tasks, processes)) {
            for at in 0..peak.used.len() {
                peak.used[at] = peak.used[at].max(now.most(at));
                peak.written[at] = peak.written[at].max(now.written[at]);
            }
        }
    }

    /// Adds a sample of each task's use of GPUs.
    pub fn sample_gpus(&mut self, tasks: &[(u32, ProcessGpuUse)]) {
        if self.gpus.is_empty() {
            self.gpus = tasks.to_vec();
        }
        for ((_, peak), (_, now)) in self.gpus.iter_mut().zip(tasks) {
            peak.memory = peak.memory.max(now.memory);
            peak.utilization = peak.utilization.max(now.utilization);
        }
    }

    /// Adds the usage that no sample saw. Counters are shared evenly among the tasks, and the peak
    /// of a process is attributed to the largest one.
    pub fn finish(&mut self, last: &Final) {
        self.joules = last.joules;
        self.share(last.cpu_ms, |task| &mut task.used[CPU]);
        self.share(last.major_faults, |task| &mut task.used[PAGES]);
        self.share(last.read, |task| &mut task.used[DISK]);
        self.share(last.written, |task| &mut task.written[DISK]);
        if let Some(largest) = self.tasks.iter_mut().max_by_key(|task| task.used[MEM]) {
            largest.used[MEM] = largest.used[MEM].max(last.resident_max);
        }
    }

    fn share(&mut self, sum: u64, counter: impl Fn(&mut TaskUse) -> &mut u64) {
        let seen = self.tasks.iter_mut().map(|task| *counter(task)).fold(0, u64::saturating_add);
        let Some(each) = sum.saturating_sub(seen).checked_div(self.tasks.len() as u64) else {
            return;
        };
        for task in &mut self.tasks {
            *counter(task) += each;
        }
    }

    /// Returns the accounting record for the node with index `node_id` in the step.
    pub fn account(&self, node_id: u32, user_us: u64, system_us: u64) -> JobAcct {
        let cpu_ms = user_us.saturating_add(system_us) / 1_000;
        let usage = JobAcct {
            user_cpu_sec: user_us / 1_000_000,
            user_cpu_usec: (user_us % 1_000_000) as u32,
            sys_cpu_sec: system_us / 1_000_000,
            sys_cpu_usec: (system_us % 1_000_000) as u32,
            ..summary(&self.tasks, node_id, cpu_ms, self.joules)
        };
        if self.gpus.is_empty() { usage } else { with_gpu_usage(usage, node_id, &self.gpus) }
    }

    /// Encodes the usage record.
    pub fn encode(&self) -> Vec<u8> {
        match self.gpus.is_empty() {
            true => record::encode(KIND, FORMAT, self),
            false => record::encode(KIND, FORMAT_WITH_GPUS, &(self, &self.gpus)),
        }
    }

    /// Decodes a usage record; fails if it is corrupt.
    pub fn decode(bytes: &[u8]) -> Result<Self, record::Error> {
        if record::format_of(bytes) != Some(FORMAT_WITH_GPUS) {
            return record::decode(KIND, FORMAT, bytes);
        }
        let (tally, gpus): (Self, _) = record::decode(KIND, FORMAT_WITH_GPUS, bytes)?;
        Ok(Self { gpus, ..tally })
    }
}

#[cfg(test)]
mod tests {
    use super::super::{ENERGY, VMEM};
    use super::*;

    fn tasks() -> [RunningTask; 2] {
        [(4, 100), (5, 200)].map(|(task, pid)| RunningTask { task, pid, program: String::new() })
    }

    fn sampled() -> Tally {
        let process = |session, resident, read| ProcessUse {
            session,
            resident,
            virtual_size: 2 * resident,
            read,
            ..ProcessUse::default()
        };
        let mut tally = Tally::new(&tasks());
        tally.sample(&tasks(), &[process(100, 10, 1), process(200, 30, 2), process(200, 20, 0)]);
        tally.sample(&tasks(), &[process(100, 15, 7)]);
        tally
    }

    #[test]
    fn peaks_outlast_their_tasks() {
        let account = sampled().account(3, 2_500_000, 1_000);
        let extremes = |at: usize| {
            [&account.tres_usage_in_max, &account.tres_usage_in_min, &account.tres_usage_in_tot]
                .map(|values| values[at])
        };
        assert_eq!([MEM, VMEM, DISK].map(extremes), [[50, 15, 65], [100, 30, 130], [7, 2, 9]]);
        assert_eq!(account.tres_usage_in_max_taskid[MEM], 5);
        assert_eq!(account.tres_usage_in_max_taskid[DISK], 4);
        assert_eq!(account.tres_usage_in_max_nodeid[MEM], 3);
        assert_eq!((account.user_cpu_sec, account.user_cpu_usec), (2, 500_000));
        assert_eq!((account.sys_cpu_usec, account.tres_usage_in_tot[CPU]), (1_000, 2_501));
    }

    #[test]
    fn final_totals_add_only_what_was_not_sampled() {
        let mut tally = sampled();
        let joules = Some(8);
        tally.finish(&Final { resident_max: 75, read: 5, written: 6, joules, ..Final::default() });
        let account = tally.account(0, 0, 0);
        assert_eq!((account.tres_usage_in_max[MEM], account.tres_usage_in_tot[MEM]), (75, 90));
        assert_eq!((account.tres_usage_in_tot[DISK], account.tres_usage_out_max[DISK]), (9, 3));
        assert_eq!((account.consumed_energy, account.tres_usage_in_tot[ENERGY]), (8, 8));
        Tally::new(&[]).finish(&Final { cpu_ms: 1, resident_max: 1, ..Final::default() });
    }

    #[test]
    fn format_1_still_opens() {
        let mut tally = Tally::new(&tasks()[..1]);
        tally.finish(&Final { cpu_ms: 9, written: 3, joules: Some(8), ..Final::default() });
        let golden =
            b"FLMUSE\0\x01\xd1\x24\x4e\0\x01\x04\x09\0\0\0\0\0\0\0\0\0\0\0\0\x03\0\0\0\x01\x08";
        assert_eq!(tally.encode(), golden);
        assert_eq!(Tally::decode(golden), Ok(tally));
    }

    #[test]
    fn gpu_peaks_are_kept_for_each_task() {
        let used = |memory, utilization| ProcessGpuUse { memory, utilization };
        let mut tally = Tally::default();
        tally.sample_gpus(&[(4, used(100, 90)), (5, used(0, 0))]);
        tally.sample_gpus(&[(4, used(50, 10)), (5, used(300, 20))]);
        let usage = Tally::decode(&tally.encode()).unwrap().account(1, 0, 0);
        assert_eq!(usage.tres_usage_in_max[8..], [300, 90]);
        assert_eq!(usage.tres_usage_in_max_taskid[8..], [5, 4]);
        assert_eq!(usage.tres_usage_in_tot[8..], [400, 110]);
    }
}
