//! Ingest and query speed of flurmdbd and the embedded store, beside Debian's slurmdbd in the same run.
//!
//! `flurm-bench-accounting [JOBS [LARGE [STORAGE...]]]` measures every storage with JOBS stored
//! jobs, and FLURM's again with LARGE. It prints one table.

mod connection;
mod history;
mod site;

use std::fs;
use std::ops::Range;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use flurm_base::{Time, calendar};
use flurm_tests::accounting::DBD;
use flurm_tests::{Accounting, Client, Cluster};
use flurm_wire::dbd::JobCond;
use flurm_wire::{DbdMessage, UnixTime};

use crate::connection::Connection;
use crate::history::{CLUSTER, DAY_S, History, JOBS_PER_DAY, USER, USERS};
use crate::site::Site;

const USAGE: &str = "usage: flurm-bench-accounting [JOBS [LARGE [STORAGE...]]]";
const STORAGES: [&str; 4] = ["slurmdbd-22.05", "postgresql", "sqlite", "embedded"];
/// Samples of each latency.
const SAMPLES: u32 = 21;
/// Pause between submissions during the full listing.
const SUBMIT_PAUSE: Duration = Duration::from_millis(20);
/// A daemon is idle if it uses no more than [`IDLE_CPU_US`] in this time.
const IDLE_PERIOD: Duration = Duration::from_secs(5);
const IDLE_CPU_US: f64 = 150_000.0;
/// `JOBCOND_FLAG_NO_STEP`, `JOBCOND_FLAG_NO_TRUNC`, as `sacct -X` sets them.
const ALLOCATIONS_ONLY: u32 = 1 << 1 | 1 << 2;
/// `SLURMDB_JOB_FLAG_NOTSET`: any scheduler.
const ANY_SCHEDULER: u32 = 1;

/// The rows of the table. More is better only in the first.
const ROWS: [&str; 11] = [
    "Ingest, jobs/s",
    "CPU time of the daemon per job, µs",
    "`sacct -j`, ms",
    "One user's day, ms",
    "Listing of all jobs, s",
    "RSS of the daemon before it, MB",
    "Peak RSS of the daemon during it, MB",
    "`sbatch` before it, ms",
    "`sbatch` during it, ms",
    "Slowest `sbatch` during it, ms",
    "Storing one job during it, ms",
];
type Figures = [f64; ROWS.len()];

fn median(mut figures: Vec<f64>) -> f64 {
    figures.sort_by(f64::total_cmp);
    figures[figures.len() / 2]
}

fn took_ms(work: impl FnOnce()) -> f64 {
    let begin = Instant::now();
    work();
    begin.elapsed().as_secs_f64() * 1e3
}

/// Returns the median time of sacct, which must print at least `lines_min` lines.
fn sacct_ms(client: &Client, lines_min: u32, options: impl Fn(u32) -> String) -> f64 {
    let once = |sample| {
        let options = format!("-nP -M {CLUSTER} {}", options(sample));
        took_ms(|| {
            let printed = client.run("sacct", &Vec::from_iter(options.split(' '))).ok();
            assert!(printed.lines().count() >= lines_min as usize, "sacct {options}: {printed}");
        })
    };
    median((0..SAMPLES).map(once).collect())
}

fn sbatch_ms(client: &Client) -> f64 {
    took_ms(|| drop(client.run("sbatch", &["--hold", "--wrap=true"]).ok()))
}

fn cpu_us(pid: u32) -> f64 {
    let text = fs::read_to_string(format!("/proc/{pid}/stat")).expect("the daemon runs");
    // Fields 14 and 15 (utime, stime), in hundredths of a second.
    let fields = text.rsplit_once(") ").map_or("", |(_, rest)| rest).split(' ').skip(11).take(2);
    fields.filter_map(|field| field.parse::<f64>().ok()).sum::<f64>() * 1e4
}

/// Waits until the daemon is idle. Ingest leaves it months of usage to roll up, which a real history
/// gets hour by hour.
fn wait_for_rollups(pid: u32) {
    let mut before = f64::MIN;
    while cpu_us(pid) - before > IDLE_CPU_US {
        before = cpu_us(pid);
        std::thread::sleep(IDLE_PERIOD);
    }
}

fn peak_mb(pid: u32) -> f64 {
    let text = fs::read_to_string(format!("/proc/{pid}/status")).expect("the daemon runs");
    let line = text.lines().find_map(|line| line.strip_prefix("VmHWM:")?.strip_suffix("kB"));
    line.and_then(|kb| kb.trim().parse::<f64>().ok()).expect("a peak") / 1024.0
}

/// Stores `jobs`, which follow those already stored, and measures the queries.
fn measure(cluster: &Cluster, history: &History, jobs: Range<u32>, spare: &mut u32) -> Figures {
    let client = cluster.client().with("TZ", "UTC");
    let connection = Connection::open(cluster, CLUSTER);
    let (name, mut connection) = match cluster.accounting() {
        Accounting::Embedded => ("c1", connection),
        _ => (DBD, connection.register()),
    };
    let pid = cluster.daemon(name).expect("an accounting daemon").pid;
    let (added, stored, cpu_before) = (f64::from(jobs.end - jobs.start), jobs.end, cpu_us(pid));
    let ingest_ms = took_ms(|| history.send(&mut connection, jobs));
    let cpu = (cpu_us(pid) - cpu_before) / added;

    wait_for_rollups(pid);
    let one_job = sacct_ms(&client, 2, |sample| format!("-j {}", 1 + sample * (stored / SAMPLES)));
    let date = |seconds| calendar::text(Time::from_secs(seconds))[..19].to_owned();
    let one_day = sacct_ms(&client, 2 * (JOBS_PER_DAY.min(stored) / USERS), |sample| {
        let start = history.submit_time(sample * (stored.saturating_sub(JOBS_PER_DAY) / SAMPLES));
        format!("-u {USER} -S {} -E {}", date(start), date(start + DAY_S))
    });

    let idle = median((0..SAMPLES).map(|_| sbatch_ms(&client)).collect());
    let everything = DbdMessage::DbdGetJobsCond(Box::new(JobCond {
        cluster_list: Some(vec![CLUSTER.into()]),
        db_flags: ANY_SCHEDULER,
        flags: ALLOCATIONS_ONLY,
        usage_start: UnixTime(history.submit_time(0)),
        usage_end: UnixTime(history.submit_time(stored) + 1),
        ..JobCond::default()
    }));
    // Resets the peak.
    fs::write(format!("/proc/{pid}/clear_refs"), "5").expect("write clear_refs");
    let resident = peak_mb(pid);
    let mut reader = Connection::open(cluster, CLUSTER);
    let listing = std::thread::spawn(move || {
        took_ms(|| assert!(reader.count_jobs(&everything) >= stored, "all jobs are listed"))
    });
    let (mut submissions, mut records) = (Vec::new(), Vec::new());
    while submissions.is_empty() || !listing.is_finished() {
        submissions.push(sbatch_ms(&client));
        records.push(took_ms(|| history.send(&mut connection, *spare..*spare + 1)));
        *spare += 1;
        std::thread::sleep(SUBMIT_PAUSE);
    }
    let listing_s = listing.join().expect("the listing succeeds") / 1e3;
    let slowest = submissions.iter().copied().fold(0.0, f64::max);
    let (rate, peak) = (added * 1e3 / ingest_ms, peak_mb(pid));
    let (during, record) = (median(submissions), median(records));
    [rate, cpu, one_job, one_day, listing_s, resident, peak, idle, during, slowest, record]
}

/// Prints the figures, and in brackets how many times as good as slurmdbd each is.
fn print(columns: &[(Accounting, u32, Figures)]) {
    let baseline = columns.iter().find(|(kind, ..)| matches!(kind, Accounting::Slurmdbd(_)));
    let titles = columns.iter().map(|(kind, jobs, _)| format!(" {}, {jobs} jobs |", kind.name()));
    println!("| Measurement |{}\n|---|{}", String::from_iter(titles), "---|".repeat(columns.len()));
    for (row, title) in ROWS.iter().enumerate() {
        let cell = |(kind, _, figures): &(Accounting, u32, Figures)| {
            let ours = figures[row];
            let Some((.., theirs)) = baseline.filter(|(other, ..)| other != kind) else {
                return format!(" {ours:.1} |");
            };
            let ratio = if row == 0 { ours / theirs[row] } else { theirs[row] / ours };
            format!(" {ours:.1} ({ratio:.1}×) |")
        };
        println!("| {title} |{}", String::from_iter(columns.iter().map(cell)));
    }
}

fn fail() -> ! {
    eprintln!("{USAGE}\nJOBS is at least {USERS}; STORAGE is one of {}", STORAGES.join(", "));
    std::process::exit(2)
}

fn main() {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let count = |at: usize, default: u32| {
        let count = arguments.get(at).map_or(Some(default), |text| text.parse().ok());
        count.filter(|count| *count >= USERS).unwrap_or_else(|| fail())
    };
    let (jobs, large) = (count(0, 100_000), count(1, 1_000_000));
    let named = Vec::from_iter(arguments.iter().skip(2).map(String::as_str));
    let kinds = if named.is_empty() { &STORAGES[..] } else { &named }.iter().map(|name| {
        Accounting::named(name)
            .filter(|kind| STORAGES.contains(&kind.name()))
            .unwrap_or_else(|| fail())
    });
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a clock").as_secs();
    let begin = now.cast_signed() - i64::from(large.max(jobs) / JOBS_PER_DAY + 3) * DAY_S;
    let mut columns = Vec::new();
    for kind in Vec::from_iter(kinds) {
        let site = Site::start(kind);
        let history = History::create(&site.cluster.client(), begin);
        let grows = large > jobs && !matches!(kind, Accounting::Slurmdbd(_));
        // Jobs stored during a listing follow the whole history.
        let mut spare = large.max(jobs) + 1;
        for range in std::iter::once(0..jobs).chain(grows.then_some(jobs..large)) {
            let stored = range.end;
            let figures = measure(&site.cluster, &history, range, &mut spare);
            eprintln!("{}, {stored} jobs: {figures:.1?}", kind.name());
            columns.push((kind, stored, figures));
        }
    }
    print(&columns);
}
