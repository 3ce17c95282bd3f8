//! Attributes the node daemon's latest sample of the GPUs to steps.

use std::collections::BTreeMap;
use std::path::Path;

use flurm_node::attach::RunningTask;
use flurm_node::gpus::{GpuSample, ProcessGpuUse};
use flurm_node::usage::ProcessUse;
use flurm_rt::{Clock, Env, Fs};

use crate::spool::{AttemptDir, RECORD_MAX, procfs};

/// Returns the sample at `path` if it is current, and the bytes read.
pub(crate) async fn latest<E: Env>(env: &E, path: &Path) -> (Option<GpuSample>, u64) {
    let bytes = env.fs().read(path, RECORD_MAX).await.unwrap_or_default();
    let sample = GpuSample::decode(&bytes).filter(|it| it.is_current(env.clock().wall()));
    (sample, bytes.len() as u64)
}

/// Returns the ID and use of each task, and the bytes read to learn it; no task without a sample.
/// `pids` are the step's processes, and those of no task count for the first.
pub(crate) async fn of_tasks<E: Env>(
    env: &E,
    dir: &AttemptDir,
    tasks: &[RunningTask],
    pids: &[u32],
) -> (Vec<(u32, ProcessGpuUse)>, u64) {
    let (sample, mut read) = latest(env, &dir.gpu_sample()).await;
    let Some(sample) = sample else { return (Vec::new(), read) };
    let mut uses: Vec<_> = tasks.iter().map(|it| (it.task, ProcessGpuUse::default())).collect();
    for (pid, used) in sample.processes.iter().filter(|(pid, _)| pids.contains(pid)) {
        let stat = procfs::text(env, &format!("{pid}/stat")).await;
        read += stat.len() as u64;
        let leader = ProcessUse::of_step(tasks, &stat, "", "").map(|process| process.session);
        let own = tasks.iter().position(|task| Some(task.pid) == leader).unwrap_or(0);
        if let Some((_, sum)) = uses.get_mut(own) {
            sum.add(used.memory, used.utilization);
        }
    }
    (uses, read)
}

/// Returns each GPU's energy counter now, in microjoules, by device file.
pub(crate) async fn energies<E: Env>(env: &E, path: &Path) -> BTreeMap<String, u64> {
    let (sample, now) = (latest(env, path).await.0.unwrap_or_default(), env.clock().wall());
    sample.devices.keys().map(|file| (file.clone(), sample.energy_at(file, now))).collect()
}

/// Returns the record of a step's launch: the counter of each GPU that it may open.
pub(crate) async fn energy_mark<E: Env>(env: &E, dir: &AttemptDir, denied: &[String]) -> String {
    let all = energies(env, &dir.gpu_sample()).await.into_iter();
    let own = all.filter(|(file, _)| !denied.contains(file));
    own.map(|(file, counter)| format!("{counter} {file}\n")).collect()
}

/// Returns the joules that a step's GPUs have used since its [`energy_mark`].
pub(crate) async fn joules_since_mark<E: Env>(env: &E, dir: &AttemptDir) -> Option<u64> {
    let mark = String::from_utf8(env.fs().read(&dir.energy(), RECORD_MAX).await.ok()?).ok()?;
    let now = energies(env, &dir.gpu_sample()).await;
    let used = |line: &str| {
        let (counter, file) = line.split_once(' ')?;
        Some(now.get(file)?.saturating_sub(counter.parse().ok()?))
    };
    Some(flurm_node::energy::joules(0, mark.lines().filter_map(used).fold(0, u64::saturating_add)))
}
