//! The phases that snapshot the full queue and recover it: catch-up, restart and failover.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::time::{Duration, Instant, SystemTime};

use crate::options::Load;
use crate::queue::prepare;
use crate::report::Unit;
use crate::run::Run;
use crate::site::CONTROLLERS;

/// Name of the snapshot in a data directory, and the start of its drafts' names.
const SNAPSHOT: &str = "snapshot";
/// Size of the entries that make a snapshot due, and their number between two looks for it.
const PADDING_BYTES: usize = 32 << 10;
const PADDING_ENTRIES: u32 = 128;
/// Entries that a follower misses, and the size of their comments.
const MISSED_ENTRIES: u32 = 2_000;
const MISSED_BYTES: usize = 100;
/// Odd, so that the median is one of them.
const FAILOVERS: usize = 3;

/// Times two snapshots. The replicas' periodic digest costs as much as one, and may run beside it.
pub(crate) fn snapshot(run: &mut Run<'_>) -> Result<(), String> {
    let ((first, _), (second, bytes)) = (time_snapshot(run)?, time_snapshot(run)?);
    println!("  snapshots of {first:.1?} and {second:.1?}");
    run.record_time("Snapshot", first.min(second));
    run.record("Size of the snapshot", Unit::Megabytes, bytes as f64 / 1e6);
    Ok(())
}

/// Writes to the log until the leader begins a snapshot, and returns its duration by the file's
/// timestamps, and its size.
fn time_snapshot(run: &mut Run<'_>) -> Result<(Duration, u64), String> {
    prepare(run)?;
    let (directory, since) = (run.site.data_directory(run.leader), SystemTime::now());
    while !has_snapshot_begun(&directory, since)? {
        run.finish(run.workload.update(PADDING_ENTRIES, PADDING_BYTES))?;
    }
    let (created, file) = run.wait(|| {
        let file = fs::metadata(directory.join(SNAPSHOT)).map_err(|error| error.to_string())?;
        let created = file.created().ok().filter(|created| *created >= since);
        Ok((created.ok_or("the snapshot is being written")?, file))
    })?;
    // The last change of the inode is the rename of the synced draft.
    let renamed = Duration::new(file.ctime().unsigned_abs(), file.ctime_nsec() as u32);
    let time = (SystemTime::UNIX_EPOCH + renamed).duration_since(created).unwrap_or_default();
    Ok((time, file.len()))
}

fn has_snapshot_begun(directory: &Path, since: SystemTime) -> Result<bool, String> {
    let failed = |error: std::io::Error| format!("{}: {error}", directory.display());
    for entry in fs::read_dir(directory).map_err(failed)?.flatten() {
        // A draft may be renamed meanwhile.
        if entry.file_name().to_string_lossy().starts_with(SNAPSHOT)
            && let Ok(file) = entry.metadata()
            && file.created().map_err(failed)? >= since
        {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Restarts a follower that has missed some entries, and then one that has lost its data.
pub(crate) fn catch_up(run: &mut Run<'_>) -> Result<(), String> {
    prepare(run)?;
    let follower = (run.leader + 1) % CONTROLLERS.len();
    run.site.kill(follower)();
    run.finish(run.workload.update(MISSED_ENTRIES, MISSED_BYTES))?;
    let time = rejoin(run, follower)?;
    run.record_time(format!("Restart of a follower that is {MISSED_ENTRIES} entries behind"), time);
    prepare(run)?;
    let follower = (run.leader + 1) % CONTROLLERS.len();
    run.site.kill(follower)();
    run.site.wipe(follower);
    let time = rejoin(run, follower)?;
    run.record_time("Catch-up of a follower without data", time);
    if run.options.load != Load::Plain {
        // Until then it would hand leadership on, if the next phase elected it.
        let began = Instant::now();
        run.wait(|| match run.site.metrics(follower)?.get("flurm_accounting_store_up")? {
            1 => Ok(()),
            _ => Err(format!("{} copies the accounting store", CONTROLLERS[follower])),
        })?;
        run.record_time("Catch-up of its accounting store", time + began.elapsed());
    }
    Ok(())
}

/// Starts a controller, and returns the time until it has applied what was committed before.
fn rejoin(run: &Run<'_>, controller: usize) -> Result<Duration, String> {
    let committed = commit_index(run)?;
    let began = Instant::now();
    run.site.start(controller);
    await_applied(run, controller, committed)?;
    let time = began.elapsed();
    // The next phase may kill another controller.
    run.wait_for_series("flurm_raft_voters", CONTROLLERS.len() as u64)?;
    Ok(time)
}

fn commit_index(run: &Run<'_>) -> Result<u64, String> {
    run.site.metrics(run.leader)?.get("flurm_raft_commit_index")
}

fn await_applied(run: &Run<'_>, controller: usize, index: u64) -> Result<(), String> {
    run.wait(|| match run.site.metrics(controller)?.get("flurm_raft_applied_index")? {
        applied if applied >= index => Ok(()),
        applied => Err(format!("{} has applied {applied} of {index}", CONTROLLERS[controller])),
    })
}

/// Kills all controllers and starts them again.
pub(crate) fn restart(run: &mut Run<'_>) -> Result<(), String> {
    prepare(run)?;
    run.audit()?;
    run.expect_election();
    run.site.kill_all();
    let began = Instant::now();
    for controller in 0..CONTROLLERS.len() {
        run.site.start(controller);
    }
    run.finish(run.workload.probe())?;
    run.record_time("Restart of all controllers: submission accepted", began.elapsed());
    let (cpu, system) = (run.site.cpu_seconds(), run.site.system_seconds());
    run.record("CPU time of the controllers for the restart", Unit::Seconds, cpu);
    run.record("Its part in the kernel", Unit::Seconds, system);
    run.audit()?;
    let committed = commit_index(run)?;
    for controller in 0..CONTROLLERS.len() {
        await_applied(run, controller, committed)?;
    }
    run.settle()
}

/// Kills the leader, and times the next submission and the replacement of a job that exits then.
pub(crate) fn failover(run: &mut Run<'_>) -> Result<(), String> {
    let (mut accepted, mut launched) = (Vec::new(), Vec::new());
    for _ in 0..FAILOVERS {
        prepare(run)?;
        run.audit()?;
        run.expect_election();
        let (leader, nodes) = (run.leader, run.options.nodes);
        run.controllers.prefer((leader + 1) % CONTROLLERS.len());
        let began = Instant::now();
        let await_exit = run.site.kill(leader);
        run.finish(run.workload.probe())?;
        accepted.push(began.elapsed());
        run.nodes.release(1);
        run.wait_for_nodes(|counts| counts.running == nodes)?;
        launched.push(began.elapsed());
        await_exit();
        run.audit()?;
        rejoin(run, leader)?;
    }
    accepted.sort_unstable();
    launched.sort_unstable();
    run.record_time("Failover: submission accepted", accepted[FAILOVERS / 2]);
    run.record_time(format!("Failover: the slowest of {FAILOVERS}"), accepted[FAILOVERS - 1]);
    run.record_time("Failover: next job launched", launched[FAILOVERS / 2]);
    run.settle()
}
