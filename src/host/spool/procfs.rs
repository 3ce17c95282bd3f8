//! Samples the resource usage of processes from `/proc`.

use std::path::PathBuf;

use flurm_node::attach::RunningTask;
use flurm_node::usage::{MemoryMeasure, ProcessUse};
use flurm_rt::{Env, Fs};

/// Largest file of `/proc` that is read, bytes.
const TEXT_MAX: usize = 64 * 1024;
/// Maximum number of processes sampled per step.
const PROCESSES_MAX: usize = 4_096;

/// Returns the usage of those of `pids` that still exist, and the bytes read to learn it.
pub(crate) async fn sample<E: Env>(
    env: &E,
    tasks: &[RunningTask],
    pids: &[u32],
    measure: MemoryMeasure,
) -> (Vec<ProcessUse>, u64) {
    let (mut uses, mut read) = (Vec::new(), 0);
    for pid in pids.iter().take(PROCESSES_MAX) {
        let stat = text(env, &format!("{pid}/stat")).await;
        let [status, rollup] = memory_files(env, *pid, measure).await;
        let io = text(env, &format!("{pid}/io")).await;
        read += (stat.len() + status.len() + rollup.len() + io.len()) as u64;
        let Some(mut used) = ProcessUse::of_step(tasks, &stat, &status, &io) else { continue };
        // The kernel keeps a peak only for the resident set.
        if measure != MemoryMeasure::Resident {
            used.resident = measure.bytes(&status, &rollup);
            used.resident_max = used.resident;
        }
        uses.push(used);
    }
    (uses, read)
}

/// Reads the arguments of [`MemoryMeasure::bytes`]. The status comes last, so a process that exits
/// in between does not count with its whole resident set.
pub(crate) async fn memory_files<E: Env>(env: &E, pid: u32, measure: MemoryMeasure) -> [String; 2] {
    let rollup = match measure == MemoryMeasure::Proportional {
        true => text(env, &format!("{pid}/smaps_rollup")).await,
        false => String::new(),
    };
    [text(env, &format!("{pid}/status")).await, rollup]
}

/// Reads a file below `/proc`; empty if that fails.
pub(crate) async fn text<E: Env>(env: &E, name: &str) -> String {
    let bytes = env.fs().read(&PathBuf::from(format!("/proc/{name}")), TEXT_MAX).await;
    String::from_utf8_lossy(&bytes.unwrap_or_default()).into_owned()
}
