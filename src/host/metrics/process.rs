//! Metrics of a daemon's process and directories.

use std::path::Path;

use flurm_base::Time;
use flurm_rt::{Env, Fs};

use super::Page;
use crate::admin::Build;

/// Maximum size of a `/proc` file, in bytes.
const PROC_FILE_MAX: usize = 1 << 20;
/// `USER_HZ`, the unit of times in `/proc`.
const TICKS_PER_SECOND: f64 = 100.0;

/// Starts a page with the build and the process. Series that `/proc` does not provide are left out.
pub(crate) async fn page<E: Env>(env: &E, build: Build, started: Time) -> Page {
    let read = async |path: &str| {
        let bytes = env.fs().read(Path::new(path), PROC_FILE_MAX).await.unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    };
    let (stat, status) = (read("/proc/self/stat").await, read("/proc/self/status").await);
    describe(build, started, &stat, &status)
}

fn describe(build: Build, started: Time, stat: &str, status: &str) -> Page {
    let mut page = Page::default();
    let labels = vec![("daemon", build.program), ("version", build.version)];
    page.info("flurm_build_info", "The daemon and its release", labels);
    let started = u64::try_from(started.secs()).unwrap_or(0);
    page.gauge("process_start_time_seconds", "Unix time of the last start or reload", started);
    if let Some(ticks) = cpu_ticks(stat) {
        let seconds = ticks / TICKS_PER_SECOND;
        page.float_counter("process_cpu_seconds", "User and system CPU time", seconds);
    }
    if let Some(kib) = resident_kib(status) {
        page.gauge("process_resident_memory_bytes", "Resident memory", kib.saturating_mul(1_024));
    }
    page
}

/// Returns `utime` plus `stime`, fields 14 and 15 of proc_pid_stat(5). Field 2 may contain spaces.
fn cpu_ticks(stat: &str) -> Option<f64> {
    let mut times = stat.rsplit_once(')')?.1.split_whitespace().skip(11).map(str::parse::<f64>);
    Some(times.next()?.ok()? + times.next()?.ok()?)
}

fn resident_kib(status: &str) -> Option<u64> {
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    line.split_whitespace().next()?.parse().ok()
}

/// Adds the size and free space of the file systems that hold `directories`, which are given with
/// their labels.
pub(crate) async fn add_disks<E: Env>(
    env: &E,
    page: &mut Page,
    directories: &[(&'static str, &Path)],
) {
    let (mut sizes, mut available) = (Vec::new(), Vec::new());
    for (label, path) in directories {
        sizes.extend(env.fs().capacity(path).await.ok().map(|bytes| (*label, bytes)));
        available.extend(env.fs().available(path).await.ok().map(|bytes| (*label, bytes)));
    }
    let help = "Size of the file system of a directory";
    page.gauges("flurm_disk_size_bytes", help, "directory", sizes);
    let help = "Space that is left in the file system of a directory";
    page.gauges("flurm_disk_available_bytes", help, "directory", available);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn proc_files_are_parsed_or_ignored() {
        let stat = "7 (a) b) S 1 7 7 0 -1 4194560 90 0 0 0 250 75 9 9 20 0 3";
        assert_eq!((cpu_ticks(stat), cpu_ticks("")), (Some(325.0), None));
        let status = "VmHWM:\t 9 kB\nVmRSS:\t  512 kB\n";
        assert_eq!((resident_kib(status), resident_kib("")), (Some(512), None));
    }
}
