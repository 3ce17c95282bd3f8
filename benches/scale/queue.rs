//! The phases that register nodes, and fill, run and cancel the queue.

use std::fs::{self, File};
use std::process::{Child, Stdio};
use std::time::{Duration, Instant};

use flurm_wire::Release;

use crate::report::{Sample, Unit};
use crate::run::Run;
use crate::site::{self, CONTROLLERS};
use crate::token::RELEASE;

/// Longest wait for idle controllers. It outlasts a snapshot or a digest of the largest queue.
const PATIENCE: Duration = Duration::from_secs(60);
/// Each release has cached records of its own, and no other request uses these.
const UNCACHED_RELEASES: [Release; 3] = [Release::V24_11, Release::V25_05, Release::V25_11];
const COMPLETED: &str = r#"flurm_jobs_ended_total{state="COMPLETED"}"#;
const CANCELLED: &str = r#"flurm_jobs_ended_total{state="CANCELLED"}"#;

/// Starts the controllers, and lets all nodes register at the same moment.
pub(crate) fn register(run: &mut Run<'_>) -> Result<(), String> {
    for controller in 0..CONTROLLERS.len() {
        run.site.start(controller);
    }
    for (controller, name) in CONTROLLERS.iter().enumerate() {
        run.wait(|| run.site.is_ready(controller).then_some(()).ok_or(format!("{name} starts")))?;
    }
    run.audit()?;
    let (nodes, began) = (run.options.nodes, Instant::now());
    run.nodes.register_all();
    run.wait_for_nodes(|counts| counts.registered == nodes)?;
    run.wait_for_series(r#"flurm_nodes{state="up"}"#, nodes.into())?;
    run.record_time(format!("Registration of {nodes} nodes"), began.elapsed());
    Ok(())
}

/// Submits the jobs in portions, and samples the costs after each.
pub(crate) fn fill(run: &mut Run<'_>) -> Result<(), String> {
    let (jobs, samples) = (run.outcome.jobs, run.options.samples);
    let (mut total_time, mut total_cpu) = (Duration::ZERO, 0.0);
    for portion in 1..=u64::from(samples) {
        let size = (u64::from(jobs) * portion / u64::from(samples)) as u32;
        let count = size - run.queued();
        let (began, before) = (Instant::now(), run.site.cpu_seconds());
        run.finish(run.workload.submit(count))?;
        let (time, cpu) = (began.elapsed(), run.site.cpu_seconds() - before);
        (total_time, total_cpu) = (total_time + time, total_cpu + cpu);
        run.audit()?;
        run.settle()?;
        let sample = sample(run, cpu / f64::from(count))?;
        println!("  {:.0} submissions/s; {sample}", f64::from(count) / time.as_secs_f64());
        run.outcome.samples.push(sample);
    }
    let last = *run.outcome.samples.last().expect("--samples is positive");
    run.record_time("Submission of all jobs", total_time);
    run.record("CPU time of the controllers for that", Unit::Seconds, total_cpu);
    run.record("Submissions", Unit::PerSecond, f64::from(jobs) / total_time.as_secs_f64());
    run.record("Resident memory of a controller", Unit::Megabytes, last.resident_mb);
    let (first_cpu_s, _) = median_listing(run, UNCACHED_RELEASES)?;
    run.record("CPU time for a first listing of all jobs", Unit::Seconds, first_cpu_s);
    run.record("CPU time for a repeated listing", Unit::Seconds, last.listing_cpu_s);
    run.record("Query for one job", Unit::Milliseconds, last.query_ms);
    Ok(())
}

/// Returns the median of three listings. A digest of the state takes longer than all three, so each
/// waits for idle controllers; one that begins meanwhile then distorts a single listing.
fn median_listing(run: &mut Run<'_>, releases: [Release; 3]) -> Result<(f64, u64), String> {
    let mut listings = Vec::new();
    for release in releases {
        run.await_idle(PATIENCE)?;
        if release == RELEASE {
            // The cached records may have expired while waiting.
            list(run, release)?;
        }
        listings.push(list(run, release)?);
    }
    listings.sort_by(|one, other| one.0.total_cmp(&other.0));
    Ok(listings[1])
}

/// Lists all jobs, and returns the leader's CPU time and the size of the reply.
fn list(run: &mut Run<'_>, release: Release) -> Result<(f64, u64), String> {
    let before = run.site.cpu_seconds_of(run.leader);
    let listing = run.finish(async { Ok(run.workload.list(release).await) })?;
    let cpu_s = run.site.cpu_seconds_of(run.leader) - before;
    let bytes = listing.unwrap_or_else(|error| {
        run.fail(&format!("listing of {} jobs: {error}", run.queued()));
        0
    });
    Ok((cpu_s, bytes))
}

fn sample(run: &mut Run<'_>, submission_cpu_s: f64) -> Result<Sample, String> {
    run.await_idle(PATIENCE)?;
    let resident_mb = run.site.memory_mb("VmRSS");
    let query = run.finish(run.workload.query())?;
    let (listing_cpu_s, bytes) = median_listing(run, [RELEASE; 3])?;
    Ok(Sample {
        jobs: run.queued(),
        submission_us: submission_cpu_s * 1e6,
        resident_mb,
        listing_cpu_s,
        listing_mb: bytes as f64 / 1e6,
        query_ms: query.as_secs_f64() * 1e3,
    })
}

/// Replaces the jobs that have completed, so that each phase begins with the same queue.
pub(crate) fn prepare(run: &mut Run<'_>) -> Result<(), String> {
    run.finish(run.workload.submit(run.outcome.jobs.saturating_sub(run.queued())))?;
    run.audit()?;
    run.settle()?;
    run.await_idle(PATIENCE)
}

/// Runs `work`, and checks that the leader has completed as many jobs as the nodes reported.
/// Returns the elapsed time and the controllers' CPU time.
fn completing(
    run: &Run<'_>,
    work: impl FnOnce() -> Result<(), String>,
) -> Result<(Duration, f64), String> {
    let reported = || u64::from(run.counts().jobs_completed + run.counts().tasks_completed);
    let (counted, earlier) = (run.site.metrics(run.leader)?.get(COMPLETED)?, reported());
    let (began, before) = (Instant::now(), run.site.cpu_seconds());
    work()?;
    let cost = (began.elapsed(), run.site.cpu_seconds() - before);
    run.settle()?;
    run.wait_for_series(COMPLETED, counted + reported() - earlier)?;
    Ok(cost)
}

/// Lets jobs exit at once. Every node is busy before and after, so as many start as end.
pub(crate) fn complete(run: &mut Run<'_>) -> Result<(), String> {
    prepare(run)?;
    let nodes = run.options.nodes;
    let count = run.options.completions.min(run.options.jobs[0] - nodes);
    let goal = run.counts().jobs_completed + count;
    let fixed = || run.site.system_seconds() + site::cpu_seconds(std::process::id()).unwrap_or(0.0);
    let mut floor = 0.0;
    let (time, cpu) = completing(run, || {
        let before = fixed();
        run.nodes.release(count);
        run.wait_for_nodes(|it| {
            (it.jobs_completed, it.completing, it.running) == (goal, 0, nodes)
        })?;
        floor = fixed() - before;
        Ok(())
    })?;
    run.record_time(format!("Start and completion of {count} jobs"), time);
    run.record("Completed jobs", Unit::PerSecond, f64::from(count) / time.as_secs_f64());
    run.record("CPU time per completed job", Unit::Milliseconds, cpu * 1e3 / f64::from(count));
    let floor_ms = floor * 1e3 / f64::from(count);
    run.record("Kernel and emulated nodes per completed job", Unit::Milliseconds, floor_ms);
    Ok(())
}

/// Runs an array ahead of the queue, on the nodes that the running jobs release.
pub(crate) fn array(run: &mut Run<'_>) -> Result<(), String> {
    prepare(run)?;
    let (nodes, tasks) = (run.options.nodes, run.options.tasks);
    let mut submission = Duration::ZERO;
    let (time, _) = completing(run, || {
        let began = Instant::now();
        run.nodes.ledger().await_tasks(tasks);
        run.finish(run.workload.submit_array(tasks))?;
        submission = began.elapsed();
        run.nodes.release(nodes);
        run.wait_for_nodes(|counts| counts.tasks_completed >= tasks)
    })?;
    let name = format!("Array of {tasks} tasks");
    run.record(format!("{name}: submission"), Unit::Milliseconds, submission.as_secs_f64() * 1e3);
    run.record_time(format!("{name}: last task completed"), time);
    Ok(())
}

/// Cancels every job with Slurm's `scancel --ctld`, one user after the other.
pub(crate) fn scancel(run: &mut Run<'_>) -> Result<(), String> {
    prepare(run)?;
    let goal = run.site.metrics(run.leader)?.get(CANCELLED)? + u64::from(run.queued());
    run.nodes.ledger().is_cancelling = true;
    let began = Instant::now();
    run.options.load.users().iter().try_for_each(|user| cancel_jobs_of(run, user))?;
    let returned = began.elapsed();
    run.wait_for_series(CANCELLED, goal)?;
    run.wait_for_nodes(|counts| counts.running == 0)?;
    run.wait_for_series("flurm_jobs_pending", 0)?;
    let ended = began.elapsed();
    run.record_time("`scancel` of all jobs: command returns", returned);
    run.record_time("`scancel` of all jobs: last job ended", ended);
    Ok(())
}

fn cancel_jobs_of(run: &Run<'_>, user: &str) -> Result<(), String> {
    let log = run.site.data_directory(run.leader).with_file_name("scancel.log");
    let errors = File::create(&log).map_err(|error| format!("{}: {error}", log.display()))?;
    let mut command =
        run.site.client(run.leader, user).command("scancel", &["--ctld", "--user", user]);
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(errors);
    let mut scancel = Running(command.spawn().map_err(|error| format!("scancel: {error}"))?);
    let status =
        run.wait(|| scancel.0.try_wait().ok().flatten().ok_or("scancel runs".to_owned()))?;
    if !status.success() {
        let errors = fs::read_to_string(log).unwrap_or_default();
        let first: Vec<&str> = errors.lines().take(5).collect();
        return Err(format!("scancel: {status}: {}", first.join("; ")));
    }
    Ok(())
}

/// A client that is stopped when it is dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        if matches!(self.0.try_wait(), Ok(None)) {
            // The child is timeout(1), which passes the signal on.
            flurm_tests::process::signal(self.0.id(), "TERM");
            let _status = self.0.wait();
        }
    }
}
