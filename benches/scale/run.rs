//! One cluster under measurement: time limits, waiting, and the checks after each phase.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio::runtime::{Builder, Runtime};
use tokio::signal::unix::{SignalKind, signal};

use crate::ledger::Counts;
use crate::nodes::Nodes;
use crate::options::Options;
use crate::report::{Figure, Outcome, Unit};
use crate::rpc::Controllers;
use crate::site::{self, CONTROLLERS, Site};
use crate::workload::Workload;

/// Open files for other uses than the nodes' listeners and requests, mostly the leader's orders.
const FILES_RESERVED: u64 = 3_000;
/// Fewest requests that must be able to be in flight.
const SOCKETS_MIN: u64 = 1_000;
/// Bounds of the polling interval, which grows with the wait so that it adds about 2 % to it.
const POLL_MIN: Duration = Duration::from_millis(5);
const POLL_MAX: Duration = Duration::from_millis(200);
/// The controllers are idle once they use less than this share of a core for [`IDLE_WINDOW`].
const IDLE_LOAD: f64 = 0.15;
const IDLE_WINDOW: Duration = Duration::from_millis(200);

static IS_INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Makes SIGINT, SIGTERM and SIGHUP fail the current phase, while the returned runtime exists.
pub(crate) fn catch_signals() -> io::Result<Runtime> {
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build()?;
    for kind in [SignalKind::interrupt(), SignalKind::terminate(), SignalKind::hangup()] {
        let mut signals = runtime.block_on(async { signal(kind) })?;
        runtime.spawn(async move {
            signals.recv().await;
            IS_INTERRUPTED.store(true, Ordering::Relaxed);
        });
    }
    Ok(runtime)
}

/// Raises the limit of open files, and returns how many requests may be in flight.
fn socket_budget(nodes: u32) -> Result<usize, String> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum })
        .map_err(|error| format!("could not raise the limit of open files: {error}"))?;
    let (limit, taken) = (maximum.unwrap_or(u64::MAX), u64::from(nodes) + FILES_RESERVED);
    let needed = taken + SOCKETS_MIN;
    if limit < needed {
        return Err(format!("{nodes} nodes need {needed} open files; `ulimit -Hn` is {limit}"));
    }
    Ok((limit - taken).min(u64::from(nodes) + SOCKETS_MIN) as usize)
}

pub(crate) struct Run<'a> {
    pub(crate) options: &'a Options,
    pub(crate) nodes: Arc<Nodes>,
    pub(crate) workload: Arc<Workload>,
    pub(crate) controllers: Arc<Controllers>,
    pub(crate) outcome: Outcome,
    /// The leader at the last check.
    pub(crate) leader: usize,
    /// Its term; `None` while an election is expected.
    term: Option<u64>,
    phase: &'static str,
    deadline: Instant,
    runtime: Runtime,
    /// Holds the nodes' port, so it is dropped after `runtime`.
    pub(crate) site: Site,
}

impl<'a> Run<'a> {
    /// Starts the nodes' listeners, but no controller.
    pub(crate) fn new(options: &'a Options, jobs: u32) -> Result<Self, String> {
        let sockets = socket_budget(options.nodes)?;
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let runtime =
            Builder::new_multi_thread().worker_threads(cores.div_ceil(4)).enable_all().build();
        let runtime = runtime.map_err(|error| format!("could not start a runtime: {error}"))?;
        let site = Site::lay_out(options, jobs);
        let controllers = Arc::new(Controllers::new(site.addresses.clone(), sockets));
        let nodes = Nodes::listen(options.nodes as usize, site.node_port, controllers.clone());
        Ok(Self {
            options,
            nodes: runtime.block_on(nodes)?,
            workload: Arc::new(Workload::new(controllers.clone(), options.clients, options.load)),
            controllers,
            outcome: Outcome { jobs, ..Outcome::default() },
            leader: 0,
            term: None,
            phase: "",
            deadline: Instant::now(),
            runtime,
            site,
        })
    }

    /// Runs a phase within the time limit, and checks the cluster afterwards.
    pub(crate) fn phase(
        &mut self,
        name: &'static str,
        body: fn(&mut Self) -> Result<(), String>,
    ) -> Result<(), String> {
        let own_cpu = || site::cpu_seconds(std::process::id()).unwrap_or(0.0);
        let (began, cpu) = (Instant::now(), own_cpu());
        (self.phase, self.deadline) =
            (name, began + Duration::from_secs(self.options.limit.into()));
        let handle = self.runtime.handle().clone();
        let _context = handle.enter();
        body(self)?;
        self.audit()?;
        let (took, cpu) = (began.elapsed().as_secs_f64(), own_cpu() - cpu);
        println!("  ({name}: {took:.1} s, with {cpu:.1} s of CPU time for nodes and clients)");
        Ok(())
    }

    /// Stops the cluster and returns what is known.
    pub(crate) fn end(mut self, result: Result<(), String>) -> Outcome {
        self.collect_violations();
        let peak = self.outcome.peak_mb.max(self.site.memory_mb("VmHWM"));
        match result {
            Ok(()) => self.record("Peak resident memory of a controller", Unit::Megabytes, peak),
            Err(failure) => {
                if !IS_INTERRUPTED.load(Ordering::Relaxed) {
                    self.site.print_logs();
                }
                self.fail(&failure);
            }
        }
        self.site.kill_all();
        self.outcome
    }

    pub(crate) fn record(&mut self, name: impl Into<String>, unit: Unit, value: f64) {
        let figure = Figure { name: name.into(), unit, value };
        println!("  {figure}");
        self.outcome.figures.push(figure);
    }

    pub(crate) fn record_time(&mut self, name: impl Into<String>, time: Duration) {
        self.record(name, Unit::Seconds, time.as_secs_f64());
    }

    /// Records a failed check, after which the run continues.
    pub(crate) fn fail(&mut self, failure: &str) {
        println!("  FAILED: {failure}");
        self.outcome
            .failures
            .push(format!("{} jobs, {}: {failure}", self.outcome.jobs, self.phase));
    }

    pub(crate) fn counts(&self) -> Counts {
        self.nodes.ledger().counts
    }

    /// Number of jobs that must be pending or running.
    pub(crate) fn queued(&self) -> u32 {
        self.workload.submitted().saturating_sub(self.counts().jobs_completed)
    }

    /// Fails if the phase must not continue.
    fn check(&self) -> Result<(), String> {
        if IS_INTERRUPTED.load(Ordering::Relaxed) {
            return Err("interrupted".to_owned());
        }
        if let Some(name) = self.site.crashed() {
            return Err(format!("{name} has exited"));
        }
        match Instant::now() < self.deadline {
            true => Ok(()),
            false => Err(format!("the time limit of {} s has passed", self.options.limit)),
        }
    }

    /// Runs `work` to its end, unless the phase fails first.
    pub(crate) fn finish<T>(
        &self,
        work: impl Future<Output = Result<T, String>>,
    ) -> Result<T, String> {
        self.runtime.block_on(async {
            let mut work = pin!(work);
            loop {
                self.check()?;
                if let Ok(result) = tokio::time::timeout(POLL_MAX, &mut work).await {
                    return result;
                }
            }
        })
    }

    /// Polls until `probe` succeeds. Its error says what is still missing.
    pub(crate) fn wait<T>(
        &self,
        mut probe: impl FnMut() -> Result<T, String>,
    ) -> Result<T, String> {
        let began = Instant::now();
        loop {
            match probe() {
                Ok(value) => return Ok(value),
                Err(missing) => self.check().map_err(|cause| format!("{cause}: {missing}"))?,
            }
            std::thread::sleep((began.elapsed() / 50).clamp(POLL_MIN, POLL_MAX));
        }
    }

    /// Waits for the nodes' counts to satisfy `is_done`.
    pub(crate) fn wait_for_nodes(&self, is_done: impl Fn(Counts) -> bool) -> Result<(), String> {
        self.wait(|| match self.counts() {
            counts if is_done(counts) => Ok(()),
            counts => Err(format!("the nodes have {counts:?}")),
        })
    }

    /// Waits for a series of the leader to have a value.
    pub(crate) fn wait_for_series(&self, series: &str, expected: u64) -> Result<(), String> {
        self.wait(|| match self.site.metrics(self.leader)?.get(series)? {
            found if found == expected => Ok(()),
            found => Err(format!("{series} is {found} instead of {expected}")),
        })
    }

    /// Waits until every node that can has a job, and all other unfinished jobs are pending.
    pub(crate) fn settle(&self) -> Result<(), String> {
        self.wait_for_nodes(|counts| {
            counts.completing == 0 && counts.running == self.options.nodes.min(self.queued())
        })?;
        self.wait(|| {
            let pending = self.site.metrics(self.leader)?.get("flurm_jobs_pending")?;
            let expected = self.queued().saturating_sub(self.counts().running);
            match pending == u64::from(expected) {
                true => Ok(()),
                false => Err(format!("{pending} jobs are pending instead of {expected}")),
            }
        })
    }

    /// Lets the controllers finish earlier work, for at most `patience`.
    pub(crate) fn await_idle(&self, patience: Duration) -> Result<(), String> {
        let began = Instant::now();
        while began.elapsed() < patience {
            self.check()?;
            let before = self.site.cpu_seconds();
            std::thread::sleep(IDLE_WINDOW);
            if self.site.cpu_seconds() - before < IDLE_LOAD * IDLE_WINDOW.as_secs_f64() {
                break;
            }
        }
        Ok(())
    }

    /// Excuses the elections until the next [`Self::audit`].
    pub(crate) fn expect_election(&mut self) {
        self.term = None;
    }

    /// Finds the leader, and checks the term, the nodes' states and the orders that they received.
    pub(crate) fn audit(&mut self) -> Result<(), String> {
        let (leader, metrics) = self.wait(|| {
            let scrapes = (0..CONTROLLERS.len())
                .filter_map(|controller| Some((controller, self.site.metrics(controller).ok()?)));
            let leading =
                scrapes.filter(|(_, metrics)| metrics.get("flurm_raft_is_leader") == Ok(1));
            let newest = leading.max_by_key(|(_, metrics)| metrics.get("flurm_raft_term").ok());
            newest.ok_or_else(|| "no controller leads".to_owned())
        })?;
        let term = metrics.get("flurm_raft_term")?;
        if let Some(before) = self.term.replace(term).filter(|before| *before != term) {
            self.outcome.elections += term.saturating_sub(before);
            self.fail(&format!("unprovoked election: the term went from {before} to {term}"));
        }
        let down = metrics.get(r#"flurm_nodes{state="down"}"#)?;
        if down > self.outcome.nodes_down {
            self.outcome.nodes_down = down;
            self.fail(&format!("{down} healthy nodes are DOWN"));
        }
        self.leader = leader;
        self.controllers.prefer(leader);
        self.outcome.peak_mb = self.outcome.peak_mb.max(self.site.memory_mb("VmHWM"));
        self.collect_violations();
        Ok(())
    }

    fn collect_violations(&mut self) {
        let violations = self.nodes.ledger().take_violations();
        for violation in violations {
            self.fail(&violation);
        }
    }
}
