//! Builds the usage record that sstat and sacct show from `/proc` data.
//!
//! Source of fields and units: `plugins/jobacct_gather/common/common_jag.c`.

mod advice;
mod gpu;
mod measure;
mod series;
mod tally;

use flurm_wire::List;
use flurm_wire::messages::JobAcct;
use flurm_wire::records::TresRecord;
use serde::{Deserialize, Serialize};

pub use self::advice::{Advice, Run};
pub use self::gpu::{tracks_gpu_usage, with_gpu_usage};
pub use self::measure::MemoryMeasure;
pub use self::series::{Point, Series};
pub use self::tally::{Final, Tally};
use crate::attach::RunningTask;

/// Type and name of each TRES, in ID order from 1 (`slurmdb_tres_t`).
const TRES: [(&str, Option<&str>); 8] = [
    ("cpu", None),
    ("mem", None),
    ("energy", None),
    ("node", None),
    ("billing", None),
    ("fs", Some("disk")),
    ("vmem", None),
    ("pages", None),
];
const CPU: usize = 0;
const MEM: usize = 1;
const ENERGY: usize = 2;
const DISK: usize = 5;
const VMEM: usize = 6;
const PAGES: usize = 7;
/// Marks an unknown value (`INFINITE64`).
const UNKNOWN: u64 = u64::MAX;
/// Default task sampling interval (slurm.conf(5)).
const GATHER_INTERVAL_S: u64 = 30;
/// Milliseconds per clock tick (`USER_HZ`).
const TICK_MS: u64 = 10;

/// Resource usage of one process.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ProcessUse {
    /// The leader of its session; after [`ProcessUse::of_step`], of its task's process group.
    pub session: u32,
    /// CPU time including reaped children, milliseconds.
    pub cpu_ms: u64,
    /// Resident set size, bytes.
    pub resident: u64,
    /// Peak resident set size, bytes.
    pub resident_max: u64,
    /// Address space, bytes.
    pub virtual_size: u64,
    /// Major page faults, including those of reaped children.
    pub major_faults: u64,
    /// Bytes read.
    pub read: u64,
    /// Bytes written.
    pub written: u64,
}

impl ProcessUse {
    /// Like [`Self::parse`], for a process of a step with these `tasks`. A task leads a process
    /// group, and a session too if it has a terminal.
    pub fn of_step(tasks: &[RunningTask], stat: &str, status: &str, io: &str) -> Option<Self> {
        let own = Self::parse(stat, status, io)?;
        let leader = tasks.iter().find(|task| Some(task.pid.into()) == stat_field(stat, 5));
        Some(Self { session: leader.map_or(own.session, |task| task.pid), ..own })
    }

    /// Reads `/proc/<pid>/stat`, `status` and `io`. `None` when the process has vanished.
    pub fn parse(stat: &str, status: &str, io: &str) -> Option<Self> {
        let field = |number| stat_field(stat, number);
        let ticks = field(14)? + field(15)? + field(16)? + field(17)?;
        let kib = |name| named(status, name).saturating_mul(1024);
        Some(Self {
            session: u32::try_from(field(6)?).ok()?,
            cpu_ms: ticks.saturating_mul(TICK_MS),
            resident: kib("VmRSS"),
            resident_max: kib("VmHWM"),
            virtual_size: kib("VmSize"),
            major_faults: field(12)?.saturating_add(field(13)?),
            read: named(io, "rchar"),
            written: named(io, "wchar"),
        })
    }
}

/// Returns a field of `/proc/<pid>/stat` by its number in proc(5).
fn stat_field(stat: &str, number: usize) -> Option<u64> {
    // The command name, field 2, may hold blanks and brackets, so count from the last ')'.
    stat.rsplit_once(')')?.1.split_ascii_whitespace().nth(number - 3)?.parse().ok()
}

/// Returns the number after `name:` in a file of `/proc`; 0 if there is none.
fn named(text: &str, name: &str) -> u64 {
    let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    let value = line.and_then(|line| line.split_ascii_whitespace().next());
    value.and_then(|value| value.parse().ok()).unwrap_or(0)
}

/// Returns the bytes read and written from `/proc/<pid>/io`.
pub fn transferred(io: &str) -> (u64, u64) {
    (named(io, "rchar"), named(io, "wchar"))
}

/// Returns the major page faults of a process's reaped children from `/proc/<pid>/stat`.
pub fn faults_of_children(stat: &str) -> u64 {
    stat_field(stat, 13).unwrap_or(0)
}

/// Returns the resident set size in bytes from `/proc/<pid>/status`; 0 if the process is gone.
pub fn resident(status: &str) -> u64 {
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kib = line.and_then(|line| line.split_ascii_whitespace().next()?.parse::<u64>().ok());
    kib.unwrap_or(0).saturating_mul(1024)
}

/// Parses the task sampling interval of `JobAcctGatherFrequency`; 0 disables sampling.
pub fn gather_interval_s(text: &str) -> u64 {
    flurm_conf::task_frequency_s(text).unwrap_or(GATHER_INTERVAL_S)
}

/// Carries srun's `--acctg-freq` to the step daemon. Tasks do not get this variable.
pub(crate) const STEP_FREQUENCY: &str = "FLURM_ACCTG_FREQ";

/// Returns a step's sampling interval: that of `--acctg-freq` if `environment` has one, else that
/// of `JobAcctGatherFrequency`.
pub fn step_interval_s(configured: &str, environment: &[String]) -> u64 {
    let value = |name| environment.iter().find_map(|it| it.strip_prefix(name)?.strip_prefix('='));
    let requested = value(STEP_FREQUENCY).or_else(|| value("SLURM_ACCTG_FREQ"));
    requested
        .and_then(flurm_conf::task_frequency_s)
        .unwrap_or_else(|| gather_interval_s(configured))
}

/// Usage of one task, indexed by TRES.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct TaskUse {
    task: u32,
    used: [u64; TRES.len()],
    written: [u64; TRES.len()],
    /// Largest peak resident set of its processes.
    resident_max: u64,
}

/// Builds the accounting record of a step on the node with index `node_id`.
///
/// `container_cpu_ms` includes exited processes. The first task is charged with processes that
/// belong to no task, and with `joules`, the node's energy since the step started.
pub fn account(
    tasks: &[RunningTask],
    node_id: u32,
    processes: &[ProcessUse],
    container_cpu_ms: u64,
    joules: Option<u64>,
) -> JobAcct {
    summary(&uses(tasks, processes), node_id, container_cpu_ms, joules)
}

fn summary(uses: &[TaskUse], node_id: u32, container_cpu_ms: u64, joules: Option<u64>) -> JobAcct {
    let mut account = empty();
    account.user_cpu_sec = container_cpu_ms / 1000;
    account.user_cpu_usec = u32::try_from(container_cpu_ms % 1000).unwrap_or(0) * 1000;
    let node = u64::from(node_id);
    for at in [CPU, MEM, DISK, VMEM, PAGES] {
        let Some((most, least)) = extremes(uses, |one| one.most(at), |one| one.used[at]) else {
            continue;
        };
        (account.tres_usage_in_max[at], account.tres_usage_in_max_taskid[at]) = most;
        (account.tres_usage_in_min[at], account.tres_usage_in_min_taskid[at]) = least;
        account.tres_usage_in_max_nodeid[at] = node;
        account.tres_usage_in_min_nodeid[at] = node;
        account.tres_usage_in_tot[at] = total(uses, |one| one.used[at]);
    }
    account.tres_usage_in_tot[CPU] = container_cpu_ms.max(total(uses, |one| one.used[CPU]));
    if let (Some(joules), Some(first)) = (joules, uses.first()) {
        let task = u64::from(first.task);
        account.consumed_energy = joules;
        account.tres_usage_in_max[ENERGY] = joules;
        account.tres_usage_in_min[ENERGY] = joules;
        account.tres_usage_in_tot[ENERGY] = joules;
        account.tres_usage_in_max_taskid[ENERGY] = task;
        account.tres_usage_in_min_taskid[ENERGY] = task;
        account.tres_usage_in_max_nodeid[ENERGY] = node;
        account.tres_usage_in_min_nodeid[ENERGY] = node;
    }
    let written = |one: &TaskUse| one.written[DISK];
    if let Some((most, least)) = extremes(uses, written, written) {
        (account.tres_usage_out_max[DISK], account.tres_usage_out_max_taskid[DISK]) = most;
        (account.tres_usage_out_min[DISK], account.tres_usage_out_min_taskid[DISK]) = least;
        account.tres_usage_out_max_nodeid[DISK] = node;
        account.tres_usage_out_min_nodeid[DISK] = node;
        account.tres_usage_out_tot[DISK] = total(uses, written);
    }
    account
}

fn total(uses: &[TaskUse], part: impl Fn(&TaskUse) -> u64) -> u64 {
    uses.iter().map(part).fold(0, u64::saturating_add)
}

/// Returns the maximum and minimum, each with its task ID; `None` without tasks.
fn extremes(
    uses: &[TaskUse],
    large: impl Fn(&TaskUse) -> u64,
    small: impl Fn(&TaskUse) -> u64,
) -> Option<((u64, u64), (u64, u64))> {
    let most = uses.iter().max_by_key(|one| large(one))?;
    let least = uses.iter().min_by_key(|one| small(one))?;
    Some(((large(most), u64::from(most.task)), (small(least), u64::from(least.task))))
}

impl TaskUse {
    fn most(&self, at: usize) -> u64 {
        if at == MEM { self.used[MEM].max(self.resident_max) } else { self.used[at] }
    }
}

fn uses(tasks: &[RunningTask], processes: &[ProcessUse]) -> Vec<TaskUse> {
    let none = |task: &RunningTask| TaskUse { task: task.task, ..TaskUse::default() };
    let mut uses: Vec<TaskUse> = tasks.iter().map(none).collect();
    for process in processes {
        let own = tasks.iter().position(|task| task.pid == process.session).unwrap_or(0);
        let Some(sum) = uses.get_mut(own) else { continue };
        let parts = [
            (CPU, process.cpu_ms),
            (MEM, process.resident),
            (DISK, process.read),
            (VMEM, process.virtual_size),
            (PAGES, process.major_faults),
        ];
        for (at, value) in parts {
            sum.used[at] = sum.used[at].saturating_add(value);
        }
        sum.written[DISK] = sum.written[DISK].saturating_add(process.written);
        sum.resident_max = sum.resident_max.max(process.resident_max);
    }
    uses
}

fn empty() -> JobAcct {
    let unknown = || vec![UNKNOWN; TRES.len()];
    let ids = || 1..=u32::try_from(TRES.len()).unwrap_or(0);
    let record = |(id, (kind, name)): (u32, (&str, Option<&str>))| TresRecord {
        id,
        r#type: Some(kind.to_owned()),
        name: name.map(str::to_owned),
        ..TresRecord::default()
    };
    JobAcct {
        tres_ids: ids().collect(),
        tres_list: List::from(ids().zip(TRES).map(record).collect::<Vec<_>>()),
        tres_usage_in_max: unknown(),
        tres_usage_in_max_nodeid: unknown(),
        tres_usage_in_max_taskid: unknown(),
        tres_usage_in_min: unknown(),
        tres_usage_in_min_nodeid: unknown(),
        tres_usage_in_min_taskid: unknown(),
        tres_usage_in_tot: unknown(),
        tres_usage_out_max: unknown(),
        tres_usage_out_max_nodeid: unknown(),
        tres_usage_out_max_taskid: unknown(),
        tres_usage_out_min: unknown(),
        tres_usage_out_min_nodeid: unknown(),
        tres_usage_out_min_taskid: unknown(),
        tres_usage_out_tot: unknown(),
        ..JobAcct::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn task(task: u32, pid: u32) -> RunningTask {
        RunningTask { task, pid, program: "sh".into() }
    }

    #[test]
    fn parses_rss_and_sampling_interval() {
        assert_eq!(resident("VmPeak:\t 9 kB\nVmRSS:\t    12 kB\n"), 12_288);
        assert_eq!(resident(""), 0);
        let texts = ["30", "task=7", "energy=5, task=0", "energy=5", ""];
        assert_eq!(texts.map(gather_interval_s), [30, 7, 0, 30, 30]);
        let requested = |text: &str| step_interval_s("9", &[format!("SLURM_ACCTG_FREQ={text}")]);
        assert_eq!(["task=2", "energy=5"].map(requested), [2, 9]);
    }

    #[test]
    fn parses_process_usage() {
        let stat = "12 (a ) b) S 1 12 9 0 -1 4194304 100 0 3 0 5 6 7 8 20 0 1 0 100 1 2";
        let status = "Name:\tx\nVmSize:\t 200 kB\nVmHWM:\t 30 kB\nVmRSS:\t 20 kB\n";
        let used = ProcessUse::parse(stat, status, "rchar: 11\nwchar: 12\n").unwrap();
        let expected = ProcessUse {
            session: 9,
            cpu_ms: 260,
            resident: 20 * 1024,
            resident_max: 30 * 1024,
            virtual_size: 200 * 1024,
            major_faults: 3,
            read: 11,
            written: 12,
        };
        assert_eq!(used, expected);
        let leader = |pid| ProcessUse::of_step(&[task(0, pid)], stat, "", "").unwrap().session;
        assert_eq!([12, 9].map(leader), [12, 9]);
        for damaged in ["", "12 (x) S", "no bracket at all"] {
            assert_eq!(ProcessUse::parse(damaged, "", ""), None, "{damaged}");
        }
    }

    #[test]
    fn the_largest_and_the_smallest_task_are_named() {
        let tasks = [task(4, 100), task(5, 200)];
        let small = ProcessUse { session: 100, resident: 10, cpu_ms: 5, ..ProcessUse::default() };
        let large = ProcessUse { session: 200, resident: 30, cpu_ms: 7, ..ProcessUse::default() };
        let stray = ProcessUse { session: 1, resident: 5, written: 9, ..ProcessUse::default() };
        let measured = account(&tasks, 2, &[small], 0, Some(70));
        assert_eq!(measured.tres_usage_in_tot[ENERGY], 70);
        let account = account(&tasks, 2, &[small, large, stray], 40, None);
        assert_eq!(
            (account.tres_usage_in_max[MEM], account.tres_usage_in_max_taskid[MEM]),
            (30, 5)
        );
        assert_eq!(
            (account.tres_usage_in_min[MEM], account.tres_usage_in_min_taskid[MEM]),
            (15, 4)
        );
        assert_eq!(account.tres_usage_in_max_nodeid[MEM], 2);
        assert_eq!((account.tres_usage_in_tot[MEM], account.tres_usage_in_tot[CPU]), (45, 40));
        assert_eq!(account.tres_usage_out_max[DISK], 9);
        assert_eq!(account.tres_usage_in_max[ENERGY], UNKNOWN, "energy is not known");
    }
}
