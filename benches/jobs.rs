//! End-to-end latency and throughput with unmodified Slurm 22.05 clients, against FLURM and against
//! Debian's slurmctld and slurmd in the same run.
//!
//! Prints a table of medians. FLURM acknowledges a job only once it is on disk.

use std::fs;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use flurm_tests::{Client, Cluster, ClusterSpec, process::Daemon};

/// Node daemons of the larger cluster.
const NODES: u16 = 8;
/// CPUs of each node.
const CPUS: u16 = 32;
/// Samples of step latency.
const STEPS: usize = 41;
/// Samples of batch start delay.
const STARTS: usize = 7;
/// Batch jobs of one array.
const JOBS: u32 = 200;
/// Samples of array throughput.
const ARRAYS: usize = 5;
/// Bytes that one task writes, MB.
const OUTPUT_MB: u64 = 100;
/// Queue length to build, and the number of concurrent submitters.
const WAITING: u32 = 2_000;
const CLIENTS: u32 = 4;
/// Duration of the start rate measurement.
const WATCHED: Duration = Duration::from_secs(20);
/// The user who runs the jobs.
const USER: &str = "nobody";
/// Linux counts processor time in hundredths of a second.
const MS_PER_TICK: f64 = 10.0;
/// Timeout for one array.
const ARRAY_MAX: Duration = Duration::from_secs(120);

/// Labelled results.
#[derive(Default)]
struct Figures(Vec<(&'static str, f64)>);

impl Figures {
    /// Records a result and prints it as progress.
    fn push(&mut self, what: &'static str, figure: f64) {
        eprintln!("{what}: {figure:.1}");
        self.0.push((what, figure));
    }
}

fn median(mut figures: Vec<f64>) -> f64 {
    figures.sort_by(f64::total_cmp);
    figures[figures.len() / 2]
}

/// Milliseconds of wall time that a client takes.
fn took_ms(client: &Client, program: &str, arguments: &[&str], times: usize) -> f64 {
    let once = || {
        let mut command = client.command(program, arguments);
        command.stdout(Stdio::null());
        let begin = Instant::now();
        assert!(command.status().expect("a client starts").success(), "{program} {arguments:?}");
        begin.elapsed().as_secs_f64() * 1e3
    };
    once();
    median((0..times).map(|_| once()).collect())
}

/// Mean CPU time of the client itself, in milliseconds: a lower bound on its latency.
fn own_ms(client: &Client, program: &str, arguments: &[&str], times: usize) -> f64 {
    let before = ticks_of_children();
    // `took_ms` adds one warm-up run.
    took_ms(client, program, arguments, times - 1);
    (ticks_of_children() - before) * MS_PER_TICK / times as f64
}

/// CPU time of all reaped children, in clock ticks.
fn ticks_of_children() -> f64 {
    let text = fs::read_to_string("/proc/self/stat").unwrap_or_default();
    let behind_name = text.rsplit_once(") ").map_or("", |(_, rest)| rest);
    // Fields 16 and 17 (cutime, cstime); the first two were split off above.
    let fields = behind_name.split(' ').skip(13).take(2);
    fields.filter_map(|field| field.parse::<f64>().ok()).sum()
}

/// Milliseconds from sbatch's end to the first instruction of its job.
fn start_delay_ms(cluster: &Cluster, client: &Client) -> f64 {
    let started = cluster.work().join("started");
    let once = || {
        let body = "#!/bin/bash\necho $EPOCHREALTIME > started.new; mv started.new started\n";
        fs::write(cluster.work().join("job.sh"), body).expect("write the script");
        client.run("sbatch", &["-o", "/dev/null", "job.sh"]).ok();
        let answered = SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970");
        while !started.exists() {
            std::thread::sleep(Duration::from_millis(2));
        }
        let text = fs::read_to_string(&started).expect("read the time");
        fs::remove_file(&started).expect("remove the time");
        cluster.wait_idle();
        // Negative if the job starts before sbatch exits.
        (text.trim().parse::<f64>().expect("a time") - answered.as_secs_f64()) * 1e3
    };
    median((0..STARTS).map(|_| once()).collect())
}

/// Batch jobs per second. A median, because the phase of Slurm's scheduling cycle adds noise.
fn jobs_per_s(client: &Client) -> f64 {
    median((0..ARRAYS).map(|_| jobs_per_s_of_one(client)).collect())
}

/// Jobs per second of one array, from submission to its last completion.
fn jobs_per_s_of_one(client: &Client) -> f64 {
    let array = format!("--array=1-{JOBS}");
    let begin = Instant::now();
    client.run("sbatch", &[&array, "-o", "/dev/null", "--wrap", "true"]).ok();
    loop {
        let left = client.run("squeue", &["-h"]).ok();
        if left.trim().is_empty() {
            break;
        }
        assert!(begin.elapsed() < ARRAY_MAX, "an array takes too long:\n{left}");
        std::thread::sleep(Duration::from_millis(50));
    }
    f64::from(JOBS) / begin.elapsed().as_secs_f64()
}

/// A full cluster with a long queue of jobs that differ in size and time.
fn long_queue(client: &Client, figures: &mut Figures) {
    let all = format!("-N{NODES}");
    let blocker = ["--parsable", &all, "--exclusive", "-t", "600", "-o", "/dev/null"];
    let blocker = client.run("sbatch", &[&blocker[..], &["--wrap", "sleep 600"]].concat()).ok();
    let submit = |nth: u32| {
        let (tasks, minutes) =
            (format!("-n{}", nth % u32::from(CPUS) + 1), format!("-t{}", nth % 97 + 10));
        client.run("sbatch", &[&tasks, &minutes, "-o", "/dev/null", "--wrap", "true"]).ok();
    };
    let begin = Instant::now();
    std::thread::scope(|scope| {
        for first in 0..CLIENTS {
            let own = (first..WAITING).step_by(CLIENTS as usize);
            scope.spawn(move || own.for_each(submit));
        }
    });
    let rate = f64::from(WAITING) / begin.elapsed().as_secs_f64();
    figures.push("submissions a second, until 2,000 wait", rate);
    let arguments = ["-o", "/dev/null", "--wrap", "true"];
    figures.push("sbatch while 2,000 wait, ms", took_ms(client, "sbatch", &arguments, 11));
    client.run("scancel", &[blocker.trim()]).ok();
    let waiting = || client.run("squeue", &["-h", "-t", "PD"]).ok().lines().count() as f64;
    let (begin, before) = (Instant::now(), waiting());
    std::thread::sleep(WATCHED);
    let started = before - waiting();
    let rate = started / begin.elapsed().as_secs_f64();
    figures.push("starts a second of 2,000 that wait", rate);
    client.run("scancel", &["-u", USER]).ok();
}

/// Megabytes a second that pass through srun.
fn output_mb_per_s(took: impl Fn(&[&str]) -> f64) -> f64 {
    let write = format!("head -c {OUTPUT_MB}M /dev/zero");
    OUTPUT_MB as f64 * 1.048_576 / (took(&["sh", "-c", &write]) / 1e3)
}

/// Resident memory of a process, MB.
fn resident_mb(pid: u32) -> f64 {
    let text = fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let line = text.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap_or("0");
    let kib = line.split_whitespace().next().and_then(|kib| kib.parse::<f64>().ok());
    kib.unwrap_or(0.0) / 1024.0
}

/// The step daemons of this machine, by the beginning of their programs' names.
fn step_daemons(name: &str) -> Vec<u32> {
    let listed = Command::new("pgrep").arg(name).output().expect("pgrep runs").stdout;
    String::from_utf8_lossy(&listed).lines().filter_map(|line| line.parse().ok()).collect()
}

fn memory(cluster: &Cluster, client: &Client, name: &str, figures: &mut Figures) {
    let mut srun = client.command("srun", &["-w", "n1", "sleep", "5"]);
    let mut srun = srun.spawn().expect("srun starts");
    std::thread::sleep(Duration::from_secs(3));
    let of_steps = step_daemons(name).into_iter().map(resident_mb).fold(0.0, f64::max);
    srun.wait().expect("srun ends");
    let of_node =
        cluster.daemon("n1").as_ref().map_or(0.0, |daemon: &Daemon| resident_mb(daemon.pid));
    figures.push("node daemon, MB", of_node);
    figures.push("step daemon, MB", of_steps);
}

fn measured(real: bool) -> Figures {
    let shape = |nodes| {
        let shape = ClusterSpec::small().default_timeout().nodes(nodes).cpus(CPUS).memory(32_000);
        if real { shape.real() } else { shape }
    };
    let mut figures = Figures::default();
    let large = Cluster::start(&shape(NODES));
    let client = large.client().user(USER);
    figures.push("srun hostname, ms", took_ms(&client, "srun", &["hostname"], STEPS));
    let own = own_ms(&client, "srun", &["hostname"], 50);
    figures.push("processor time of srun itself, ms", own);
    figures.push("srun -N4 hostname, ms", took_ms(&client, "srun", &["-N4", "hostname"], STEPS));
    let many = format!("-N{NODES}");
    let arguments = [many.as_str(), "--ntasks-per-node=32", "true"];
    figures.push("srun of 256 tasks on 8 nodes, ms", took_ms(&client, "srun", &arguments, 5));
    figures.push("from sbatch's answer to the start, ms", start_delay_ms(&large, &client));
    let output = output_mb_per_s(|task| took_ms(&client, "srun", task, 3));
    figures.push("output through srun, MB/s", output);
    let output = output_mb_per_s(|task| own_ms(&client, "srun", task, 4));
    figures.push("output that srun has processor time for, MB/s", output);
    memory(&large, &client, if real { "slurmstepd" } else { "flurmstepd" }, &mut figures);
    figures.push("batch jobs a second, 8 nodes", jobs_per_s(&client));
    long_queue(&client, &mut figures);
    drop(large);
    let small = Cluster::start(&shape(1));
    figures.push("batch jobs a second, 1 node", jobs_per_s(&small.client().user(USER)));
    figures
}

fn main() {
    let (flurm, slurm) = (measured(false), measured(true));
    println!("| what | FLURM | Slurm 22.05 | times as good |\n|---|---|---|---|");
    for ((what, ours), (_, theirs)) in flurm.0.iter().zip(&slurm.0) {
        let more_is_better = what.contains("second") || what.ends_with("MB/s");
        let ratio = if more_is_better { ours / theirs } else { theirs / ours };
        println!("| {what} | {ours:.1} | {theirs:.1} | {ratio:.1} |");
    }
}
