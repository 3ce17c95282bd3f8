//! Submits generated jobs to FLURM and Slurm and compares rejections, pending reasons and
//! allocations.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::thread;
use std::time::{Duration, Instant};

use flurm_tests::{Client, Cluster, ClusterSpec, eventually, full_matrix, seed, skip};
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng, SeedableRng};

use crate::compatibility::lockstep::{converged, on_both};
use crate::scheduling::gres::prepare;
use crate::{ALICE, alice};

/// Number of jobs submitted one at a time to an idle cluster. `FLURM_WORKLOAD=SEED:COUNT` generates
/// others; `FLURM_WORKLOAD=FILE` reads sbatch options, one job per line.
const SINGLE_JOBS: usize = 150;
/// The same without `FLURM_MATRIX=full`.
const SINGLE_JOBS_IN_GATE: usize = 25;
/// Time for which one observation waits for a job to start or get a pending reason.
const REASON_MAX: Duration = Duration::from_secs(2);

/// Groups of sbatch options; a job takes at most one from each.
const GROUPS: &[&[&str]] = &[
    &["-n2", "-n3", "-n5", "-n8", "-n12", "-n20", "-n33", "-n64", "-n65"],
    &["-N1", "-N2", "-N3", "-N4", "-N5", "-N1-2", "-N2-4", "-N3-9"],
    &["-c2", "-c3", "-c4", "-c7", "-c16", "-c17"],
    &["--ntasks-per-node=1", "--ntasks-per-node=2", "--ntasks-per-node=5", "--ntasks-per-node=17"],
    &["--ntasks-per-core=1"],
    &["--mem=100", "--mem=3000", "--mem=4001", "--mem=0", "--mem-per-cpu=200", "--mem-per-cpu=900"],
    &[
        "--gres=gpu:1",
        "--gres=gpu:3",
        "--gres=gpu:5",
        "--gres=gpu:tesla:2",
        "--gres=gpu:kepler:1,craynet:2",
        "--gres=craynet:1",
        "--gpus=2",
        "--gpus=6",
        "--gpus=17",
        "--gpus-per-node=2",
        "--gpus-per-task=1",
        "--gres=none",
        "--gres=cow:1",
    ],
    &["-pshort", "-ptiny", "-pshared", "-pwhole", "-pclosed", "-prooted", "-pshort,main", "-pnone"],
    &["-t5", "-t11", "-t1-0"],
    &["-Cfast", "-Cslow", "-Cfast|slow", "-Cfast&wide", "-C[fast*1&slow*1]", "-Cpurple"],
    &["-wn2", "-wn[1,3]", "-xn1", "-xn[1-3]", "-xn[1-4]", "-wn9"],
    &["--exclusive", "--exclusive=user", "-s"],
    &["--hint=nomultithread", "--hint=compute_bound", "--threads-per-core=1", "-B1", "-B2:3"],
    &["-Lmatlab:2", "-Lmatlab:5", "-Lmaple"],
    &["--begin=now+1hour", "-H", "--nice=5", "-dsingleton", "-dafterok:4000000"],
    &["--contiguous", "--spread-job", "--use-min-nodes", "-mplane=2", "-mcyclic", "--mincpus=6"],
];

/// Number of generated queues. `FLURM_QUEUE=SEED:COUNT` generates others.
const QUEUES: usize = 8;
/// Jobs per queue.
const QUEUE_JOBS: usize = 30;
/// Time for which a queue must be unchanged before it is compared; `bf_interval` is 1 s.
const SETTLED: Duration = Duration::from_secs(4);
/// Options of queued jobs. Every combination is satisfiable.
const QUEUED: &[&[&str]] = &[
    &[
        "-n2",
        "-n5 -c2",
        "-n12",
        "-n33",
        "-n20 -N2",
        "-N3",
        "-N1-2",
        "-N2 --exclusive",
        "-c8",
        "-n12 -Cfast",
        "-N2 -Cslow",
        "-n4 -wn2",
        "-n40",
        "-N4",
    ],
    &["--mem=1000", "--mem=3000"],
    &["--gres=gpu:1", "--gres=gpu:4", "--gpus-per-node=2"],
    &["-t7", "-t31", "-t95", "-t400", "-t1000"],
];

fn shape() -> ClusterSpec {
    ClusterSpec::small()
        .nodes(4)
        .cpus(16)
        .line("SelectTypeParameters=CR_Core_Memory")
        .line("GresTypes=gpu,craynet")
        .line("Licenses=matlab:4")
        .line("SchedulerParameters=bf_interval=1")
        .node_words(
            "Sockets=2 CoresPerSocket=4 ThreadsPerCore=2 Gres=gpu:tesla:2,gpu:kepler:2,craynet:3",
        )
        .partition("PartitionName=short Nodes=n[1-2] MaxTime=10 DefaultTime=10")
        .partition("PartitionName=tiny Nodes=n1 MaxNodes=1 MaxCPUsPerNode=4 MaxTime=60")
        .partition("PartitionName=shared Nodes=n[3-4] OverSubscribe=FORCE:2")
        .partition("PartitionName=whole Nodes=n[2-4] OverSubscribe=EXCLUSIVE")
        .partition("PartitionName=closed Nodes=n[1-4] State=DOWN")
        .partition("PartitionName=rooted Nodes=n[1-4] RootOnly=YES")
}

fn start(shape: &ClusterSpec) -> Cluster {
    let cluster = Cluster::prepared(shape, |dir| {
        prepare(dir);
        let path = dir.join("gres.conf");
        let text = std::fs::read_to_string(&path).unwrap().replace("n[1-2]", "n[1-4]");
        std::fs::write(path, text).unwrap();
    });
    let root = cluster.client();
    for (nodes, features) in [("n[1-2]", "fast"), ("n3", "slow,wide"), ("n4", "slow")] {
        let words = [format!("NodeName={nodes}"), format!("Features={features}")];
        root.run("scontrol", &["update", &words[0], &words[1]]).ok();
    }
    cluster
}

fn jobs() -> Vec<Vec<String>> {
    let Ok(requested) = std::env::var("FLURM_WORKLOAD") else {
        return generated(seed(), if full_matrix() { SINGLE_JOBS } else { SINGLE_JOBS_IN_GATE });
    };
    if let Some((seed, count)) = requested.split_once(':') {
        return generated(seed.parse().expect("a seed"), count.parse().expect("a count"));
    }
    let text = std::fs::read_to_string(&requested).expect("FLURM_WORKLOAD is SEED:COUNT or a file");
    text.lines().map(|line| line.split_whitespace().map(str::to_owned).collect()).collect()
}

/// Pairs of options that Slurm does not treat as its manual says; see `docs/reference/slurm-differences.md`.
const NOT_COMPARED: &[[&str; 2]] = &[
    ["-pshared", "--exclusive"],
    ["-ptiny", "--exclusive"],
    ["-ptiny", "--mincpus"],
    ["-c", "--mincpus"],
    ["-C[", "-w"],
    ["-C[", "--gpus"],
    ["--ntasks-per-node", "--gpus="],
];

fn is_compared(options: &[String]) -> bool {
    let has = |start: &&str| options.iter().any(|option| option.starts_with(*start));
    !NOT_COMPARED.iter().any(|pair| pair.iter().all(|start| has(&start)))
}

fn generated(seed: u64, count: usize) -> Vec<Vec<String>> {
    generate_from(GROUPS, seed, count)
}

fn generate_from(groups: &[&[&str]], seed: u64, count: usize) -> Vec<Vec<String>> {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let mut below = |bound: usize| random.next_u32() as usize % bound;
    let job = |_| -> Vec<String> {
        let wanted = 1 + below(5);
        let mut options = BTreeMap::new();
        for _ in 0..wanted {
            let group = below(groups.len());
            options.insert(group, groups[group][below(groups[group].len())]);
        }
        options.into_values().flat_map(str::split_whitespace).map(str::to_owned).collect()
    };
    (0..count).map(job).filter(|options: &Vec<String>| is_compared(options)).collect()
}

/// Result of a submission, as its user sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Outcome {
    Refused(String),
    Pending(String),
    Running(Allocation),
}

/// Resources allocated to a job.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Allocation {
    /// Node and task counts, nodes, and GRES per node.
    shape: String,
    /// Total TRES.
    tres: String,
    /// CPUs and memory of each node.
    amounts: String,
    /// Total CPUs.
    cpus: u32,
}

/// Submits a job; returns its ID or the reason for its rejection.
fn submit(client: &Client, options: &[String]) -> Result<u32, String> {
    let options = options.iter().map(String::as_str).chain(["-o/dev/null"]);
    let ran = client.try_sbatch(&options.collect::<Vec<_>>(), "exec sleep 600");
    if ran.status != 0 {
        let why = ran.err.trim().rsplit("failed: ").next().unwrap_or_default();
        return Err(why.to_owned());
    }
    Ok(flurm_tests::client::submitted(&ran.out).expect("sbatch prints the job ID"))
}

fn outcome(client: &Client, submission: &Result<u32, String>) -> Outcome {
    let id = match submission {
        Ok(id) => id,
        Err(why) => return Outcome::Refused(why.clone()),
    };
    let begun = Instant::now();
    loop {
        let text = client.run("scontrol", &["-d", "show", "job", &id.to_string()]).ok();
        let job = flurm_tests::Record::parse(&text);
        let reason = job.get("Reason").to_owned();
        if job.get("JobState") == "RUNNING" {
            return Outcome::Running(parse_allocation(&job, &text));
        }
        if reason != "None" && begun.elapsed() > REASON_MAX / 2 || begun.elapsed() > REASON_MAX {
            return Outcome::Pending(reason);
        }
        thread::sleep(Duration::from_millis(20));
    }
}

fn parse_allocation(job: &flurm_tests::Record, text: &str) -> Allocation {
    let mut allocation = Allocation::default();
    for key in ["NumNodes", "NumTasks", "CPUs/Task"] {
        write!(allocation.shape, "{key}={} ", job.get(key)).unwrap();
    }
    job.find("AllocTRES").unwrap_or_else(|| job.get("TRES")).clone_into(&mut allocation.tres);
    for line in text.lines().filter(|line| line.contains(" CPU_IDs=")) {
        let part = flurm_tests::Record::parse(line);
        let (nodes, gres) = (part.get("Nodes"), part.find("GRES").unwrap_or_default());
        let cpus = numbers(part.get("CPU_IDs")).len();
        for node in numbers(nodes.trim_matches(['n', '[', ']'])) {
            write!(allocation.shape, "n{node}:{} ", without_indices(gres)).unwrap();
            write!(allocation.amounts, "{cpus}/{} ", part.get("Mem")).unwrap();
        }
    }
    allocation.cpus = job.get("NumCPUs").parse().unwrap();
    allocation
}

/// Expands a list such as `0-3,8`.
pub(crate) fn numbers(list: &str) -> Vec<u32> {
    let one = |range: &str| {
        let (low, high) = range.split_once('-').unwrap_or((range, range));
        low.parse::<u32>().unwrap()..=high.parse::<u32>().unwrap()
    };
    list.split(',').flat_map(one).collect()
}

/// Strips the device indices from a GRES string.
fn without_indices(gres: &str) -> String {
    let parts = gres.split('(').map(|part| part.split_once(')').map_or(part, |(_, rest)| rest));
    parts.collect()
}

/// Cancels all jobs and waits until their resources are free.
fn cancel_all(cluster: &Cluster) {
    let root = cluster.client();
    root.run("scancel", &["-u", ALICE]).ok();
    eventually("the queue is empty", || {
        let left = root.run("squeue", &["-h"]).ok();
        if left.is_empty() { Ok(()) } else { Err(left) }
    });
}

/// Whether `docs/reference/slurm-differences.md` documents this difference.
fn is_known(own: &Outcome, slurm: &Outcome) -> bool {
    match (own, slurm) {
        (Outcome::Refused(own), Outcome::Pending(_)) => {
            own == "Requested node configuration is not available"
        }
        // The job has fewer tasks than its cores have CPUs.
        (Outcome::Running(own), Outcome::Running(slurm)) => {
            own.shape == slurm.shape && (own.cpus < slurm.cpus || own.tres == slurm.tres)
        }
        _ => false,
    }
}

#[test]
fn jobs_fare_as_with_slurm() {
    let clusters = on_both(&[shape(), shape().real()], start);
    let agree = |own: &Outcome, slurm: &Outcome| own == slurm || is_known(own, slurm);
    for options in jobs() {
        let jobs =
            on_both(&clusters, |cluster| (alice(cluster), submit(&alice(cluster), &options)));
        let [own, slurm] =
            converged(|| on_both(&jobs, |(client, job)| outcome(client, job)), agree);
        assert!(agree(&own, &slurm), "{}\n  flurm {own:?}\n  slurm {slurm:?}", options.join(" "));
        on_both(&clusters, cancel_all);
    }
}

/// State of one queued job.
#[derive(Clone, Debug, PartialEq, Eq)]
struct QueueEntry {
    /// Node and CPU counts, if the job is running.
    runs: Option<(u32, u32)>,
    reason: String,
}

fn list_queue(root: &Client) -> Vec<QueueEntry> {
    let format = "%T %D %C %r";
    let listed = root.run("squeue", &["-h", "-S", "i", "-t", "R,PD", "-o", format]).ok();
    let one = |line: &str| {
        let words: Vec<&str> = line.split(' ').collect();
        let number = |at: usize| words[at].parse::<u32>().unwrap();
        let runs = (words[0] == "RUNNING").then(|| (number(1), number(2)));
        QueueEntry { runs, reason: words[3].to_owned() }
    };
    listed.lines().map(one).collect()
}

fn settled(root: &Client) -> Vec<QueueEntry> {
    let (mut seen, mut since) = (list_queue(root), Instant::now());
    while since.elapsed() < SETTLED {
        thread::sleep(Duration::from_millis(250));
        let now = list_queue(root);
        if now != seen {
            (seen, since) = (now, Instant::now());
        }
    }
    seen
}

/// Submits jobs while the partition is down, so that the scheduler sees them all at once.
fn queue(cluster: &Cluster, jobs: &[Vec<String>]) {
    let (client, root) = (alice(cluster), cluster.client());
    root.run("scontrol", &["update", "PartitionName=main", "State=DOWN"]).ok();
    for options in jobs {
        let options = options.iter().map(String::as_str).chain(["-o/dev/null"]);
        client.sbatch(&options.collect::<Vec<_>>(), "exec sleep 6000");
    }
    root.run("scontrol", &["update", "PartitionName=main", "State=UP"]).ok();
}

#[test]
fn queues_fare_as_with_slurm() {
    if !full_matrix() {
        return skip("nightly only: long generated workload");
    }
    let (seed, count) = std::env::var("FLURM_QUEUE").map_or((seed(), QUEUES), |text| {
        let (seed, count) = text.split_once(':').expect("FLURM_QUEUE is SEED:COUNT");
        (seed.parse().expect("a seed"), count.parse().expect("a count"))
    });
    let clusters = on_both(&[shape(), shape().real()], start);
    for seed in (seed..).take(count) {
        let jobs = generate_from(QUEUED, seed, QUEUE_JOBS);
        on_both(&clusters, |cluster| queue(cluster, &jobs));
        let observe = || on_both(&clusters, |cluster| settled(&cluster.client()));
        let [own, slurm] = converged(observe, |own, slurm| is_alike(own, slurm, jobs.len()));
        assert!(is_alike(&own, &slurm, jobs.len()), "seed {seed}:\n{}", table(&own, &slurm, &jobs));
        on_both(&clusters, cancel_all);
    }
}

fn table(own: &[QueueEntry], slurm: &[QueueEntry], jobs: &[Vec<String>]) -> String {
    let rows = own.iter().zip(slurm).zip(jobs);
    let row = |((own, slurm), options): ((&QueueEntry, &QueueEntry), &Vec<String>)| {
        format!("{}\n  flurm {own:?}\n  slurm {slurm:?}\n", options.join(" "))
    };
    rows.map(row).collect::<String>() + "\n"
}

/// The queues must be equal up to the first job pending on `Resources`. Later jobs are backfilled;
/// FLURM uses exact intervals there and must allocate at least as many CPUs.
fn is_alike(own: &[QueueEntry], slurm: &[QueueEntry], count: usize) -> bool {
    let first = slurm.iter().position(|job| job.reason == "Resources");
    let used = |queue: &[QueueEntry]| -> u32 {
        queue.iter().filter_map(|job| job.runs).map(|(_, cpus)| cpus).sum()
    };
    // Every generated queue exceeds the cluster's capacity.
    first.is_some_and(|first| {
        (own.len(), slurm.len()) == (count, count)
            && own[..=first] == slurm[..=first]
            && used(own) >= used(slurm)
    })
}
