//! Runs one seed of a scenario: builds the world, runs the workloads and faults, heals the cluster,
//! waits for it to settle, and checks the oracles.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::PathBuf;
use std::rc::Rc;

use flurm_base::{Rng, knob, mark, planted};
use flurm_dbd::journal;

use crate::cluster::{self, Cluster};
use crate::deploy;
use crate::engine::Engine;
use crate::fault::{self, Planned};
use crate::histories::{Histories, histories};
use crate::inspect;
use crate::oracle::{self, Violation};
use crate::scenario::{Accounting, Knobs, Scenario};
use crate::situation::{Situation, situations};
use crate::world::history::{Answer, Content, Effect, History};
use crate::world::process::ProcKey;
use crate::world::scene::Scene;
use crate::world::trace::{Break, Kind, Line, Stamp, clock_text};
use crate::world::{self, MICRO, MachineId, Nanos, SECOND, World};
use crate::{branch, replicas, steps};

/// Controller port for clients.
const CLIENT_PORT: u16 = 6817;
/// Controller port for Raft.
const PEER_PORT: u16 = 6830;
/// Number of login hosts, on which clients run.
pub const LOGINS: u8 = 2;
/// Time after the last job within which the stores must be complete. A controller waits two minutes
/// for a reply that a cut link has lost, and the stores roll up once a minute.
const AUDIT_MAX: Nanos = 195 * SECOND;
/// Pause between two readings of the accounting stores.
const AUDIT_PAUSE: Nanos = 5 * SECOND;

/// The kind of [`Failure::EnginesDiffer`].
pub const ENGINES_DIFFER: &str = "engines_differ";

/// The reason a run failed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// A component, or the simulator, panicked.
    Panic(String),
    /// An oracle reported a violation.
    Oracle(Violation),
    /// The cluster did not settle in time; lists the unfinished work.
    Unsettled(Vec<String>),
    /// The seed failed on some engines only; describes each verdict.
    EnginesDiffer(String),
}

impl Failure {
    /// The kind, for counting and for exit codes.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Panic(_) => "panic",
            Self::Oracle(violation) => violation.oracle,
            Self::Unsettled(_) => "unsettled",
            Self::EnginesDiffer(_) => ENGINES_DIFFER,
        }
    }
}

impl std::fmt::Display for Failure {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Panic(text) => write!(f, "panic: {text}"),
            Self::EnginesDiffer(text) => write!(f, "engines differ: {text}"),
            Self::Oracle(violation) => {
                let at = clock_text(violation.at);
                write!(f, "{} at {}: {}", violation.oracle, at.trim_start(), violation.text)
            }
            Self::Unsettled(reasons) => {
                write!(
                    f,
                    "did not settle in time: {}",
                    reasons.first().map_or("?", String::as_str)
                )?;
                if reasons.len() > 1 {
                    write!(f, " (and {} more)", reasons.len() - 1)?;
                }
                Ok(())
            }
        }
    }
}

/// Optional data to record during a run.
#[derive(Clone, Copy, Debug, Default)]
pub struct Keep {
    /// Trace lines.
    pub lines: bool,
    /// The hash after each event.
    pub hashes: bool,
    /// Poll counts by task type.
    pub tasks: bool,
    /// Timeline data.
    pub scene: bool,
    /// Final disk contents.
    pub disks: bool,
    /// Histories for the model checker.
    pub histories: bool,
}

/// Files of one machine at the end: path and content.
pub type Files = Vec<(PathBuf, Vec<u8>)>;

/// Result of a run.
#[derive(Debug)]
pub struct Outcome {
    /// The seed.
    pub seed: u64,
    /// Hash of all events.
    pub digest: String,
    /// Number of events.
    pub events: u64,
    /// Virtual time at the end.
    pub simulated: Nanos,
    /// The first job transition that `Step.tla` does not allow.
    pub refused: Option<Violation>,
    /// `None` if the run passed.
    pub failure: Option<Failure>,
    /// Marks reached, and how often.
    pub marks: BTreeMap<&'static str, u64>,
    /// Values of the randomized knobs.
    pub knobs: BTreeMap<&'static str, u64>,
    /// Submissions that were accepted.
    pub accepted: u64,
    /// Job processes that were started.
    pub started: u64,
    /// Event counts by kind.
    pub kinds: Vec<(&'static str, u64)>,
    /// Poll counts by task type, if recorded.
    pub tasks: Vec<(&'static str, u64)>,
    /// Trace lines, if recorded.
    pub lines: Vec<Line>,
    /// Hash after each event, if recorded.
    pub hashes: Vec<Stamp>,
    /// Abstract states that the run visited.
    pub situations: BTreeSet<Situation>,
    /// Host names, indexed by machine ID.
    pub machines: Vec<String>,
    /// Timeline data, if recorded.
    pub scene: Option<Scene>,
    /// Final disk contents by machine, if recorded.
    pub disks: Vec<(String, Files)>,
    /// The event that hit the breakpoint, and the state dump taken there.
    pub stopped: Option<(u64, Vec<String>)>,
    /// When everything was healed.
    pub healed_at: Option<Nanos>,
    /// Histories for the model checker, if recorded.
    pub histories: Histories,
}

fn skewed(rng: &mut Rng, spec: &crate::scenario::WorldSpec) -> (i64, i64) {
    let skew_us = (spec.clock_skew.draw(rng) / MICRO) as i64;
    let drift = rng.range(0..=u64::from(spec.clock_drift_ppm)) as i64;
    let sign = |rng: &mut Rng| if rng.chance(0.5) { 1 } else { -1 };
    (sign(rng) * skew_us, sign(rng) * drift)
}

struct Built {
    controllers: Vec<MachineId>,
    nodes: Vec<MachineId>,
    logins: Vec<MachineId>,
}

impl Built {
    fn cluster(self, scenario: &Scenario) -> Rc<Cluster> {
        let machines = [self.controllers, self.nodes, self.logins];
        Cluster::with_sites(scenario.cluster.clusters.into(), machines, CLIENT_PORT, PEER_PORT)
    }
}

fn build(world: &mut World, scenario: &Scenario, rng: &Rng) -> Built {
    let spec = &scenario.cluster;
    let mut clocks = rng.child("clocks");
    let starts_at_s =
        (scenario.world.starts_at.draw(&mut rng.child("time of day")) / SECOND) as i64;
    world.history.starts_at_s = starts_at_s;
    let mut add = |name: String, ip: [u8; 4], cpus, memory_mib| {
        let id = world.add_machine(&name, IpAddr::from(ip), cpus, memory_mib);
        let (skew_us, drift_ppm) = skewed(&mut clocks, &scenario.world);
        let clock = &mut world.machine_mut(id).clock;
        clock.origin_us = starts_at_s * 1_000_000;
        clock.jump(0, skew_us);
        clock.set_drift(0, drift_ppm);
        id
    };
    let (controllers, nodes) = spec.totals();
    let controllers = 1..=controllers;
    let controllers = controllers.map(|n| add(format!("ctl{n}"), [10, 0, 0, n], 4, 4000)).collect();
    let node = |n: u16| (format!("n{n}"), [10, 1, (n >> 8) as u8, n as u8]);
    let nodes: Vec<MachineId> =
        (1..=nodes).map(node).map(|(name, ip)| add(name, ip, spec.cpus, spec.memory_mib)).collect();
    let logins = (1..=LOGINS).map(|n| add(format!("login{n}"), [10, 2, 0, n], 4, 4000)).collect();
    for id in &nodes {
        let machine = world.machine(*id);
        let facts = (machine.name.clone(), machine.cpus, machine.memory_mib);
        world.history.machines.insert(*id, facts);
    }
    if spec.clusters > 1 {
        let site = |(nth, id): (usize, &MachineId)| (*id, nth / usize::from(spec.nodes));
        world.history.sites = nodes.iter().enumerate().map(site).collect();
    }
    world.compare_clocks();
    let draw = |range: crate::scenario::SpanRange| (range.low(), range.high());
    (world.net.latency.min, world.net.latency.max) = draw(scenario.world.latency);
    (world.disk_knobs.sync_min, world.disk_knobs.sync_max) = draw(scenario.world.sync);
    (world.work_knobs.min, world.work_knobs.max) = draw(scenario.world.work);
    world.disk_knobs.survive = scenario.world.unsynced_survive;
    if spec.no_journal {
        world.emptied_tables = vec![&journal::JOURNAL, &journal::BATCHES];
    }
    Built { controllers, nodes, logins }
}

/// Returns the RNG for scenario parameters, which is independent of the world's.
fn seed_rng(seed: u64) -> Rng {
    Rng::from_seed(branch::parent(seed)).child("scenario")
}

/// Runs one seed on an engine.
pub fn run_seed(engine: Engine, scenario: &Scenario, seed: u64, keep: Keep) -> Outcome {
    run_seed_until(engine, scenario, seed, keep, None)
}

/// Like [`run_seed`], but captures the state at the breakpoint `stop`. The run still continues to
/// its end, so its verdict is known.
pub fn run_seed_until(
    engine: Engine,
    scenario: &Scenario,
    seed: u64,
    keep: Keep,
    stop: Option<Break>,
) -> Outcome {
    let scenario = &*scenario.for_seed(seed);
    run_world(engine, scenario, seed, keep, empty_world(scenario, seed, keep, stop)).0
}

/// Like [`run_seed`], and also returns the history, with its fingerprint.
pub(crate) fn run_with_history(
    engine: Engine,
    scenario: &Scenario,
    seed: u64,
) -> (Outcome, History) {
    let scenario = &*scenario.for_seed(seed);
    let mut world = empty_world(scenario, seed, Keep::default(), None);
    world.history.evidence.fingerprint = Some(Content::default());
    run_world(engine, scenario, seed, Keep::default(), world)
}

fn run_world(
    engine: Engine,
    scenario: &Scenario,
    seed: u64,
    keep: Keep,
    mut world: World,
) -> (Outcome, History) {
    let rng = seed_rng(seed);
    let built = build(&mut world, scenario, &rng);
    plant(scenario);
    flurm_base::panics::reset(true);
    if scenario.knobs == Knobs::Drawn {
        knob::start_drawing(rng.child("knobs"));
    }
    mark::start_recording();
    // The specifications of histories describe one cluster.
    steps::begin(keep.histories && scenario.cluster.clusters == 1);
    replicas::begin();
    let owned = scenario.clone();
    let (world, result) = engine.run(world, move || Box::pin(drive(owned, built, seed)));
    cluster::set_current(None);
    crate::light::end();
    let steps::Watched { refused, kept } = steps::end();
    unplant();
    flurm_base::panics::reset(false);
    let knobs = knob::stop_drawing();
    let failure = match result {
        Err(text) => Some(panicked(&world, text)),
        Ok(reasons) => check(scenario, &world, reasons),
    };
    // Prefer externally visible failures, which are easier to understand.
    let failure = failure.or_else(|| refused.clone().map(Failure::Oracle));
    let failure = failure.or(replicas::end(&world.history).map(Failure::Oracle));
    let defaults = || oracle::check_defaults(&scenario.expect.oracles, &world.history);
    let failure = failure.or_else(|| defaults().map(Failure::Oracle));
    let marks = mark::stop_recording();
    let count = |wanted: fn(&Effect) -> bool| {
        world.history.effects().iter().filter(|(_, effect)| wanted(effect)).count() as u64
    };
    let outcome = Outcome {
        seed,
        digest: world.trace.digest(),
        events: world.trace.events(),
        simulated: world.now(),
        refused,
        failure,
        marks,
        knobs,
        accepted: count(|effect| {
            matches!(effect, Effect::Submitted { answer: Answer::Accepted(_), .. })
        }),
        started: count(|effect| matches!(effect, Effect::Started(_))),
        kinds: world.trace.kinds(),
        tasks: crate::engine::own::tasks_counted(),
        lines: world.trace.lines().cloned().collect(),
        hashes: world.trace.hashes().to_vec(),
        situations: situations(&world.history),
        machines: world.machines.iter().map(|machine| machine.name.clone()).collect(),
        stopped: world.trace.broke().zip(inspect::take()),
        healed_at: world.history.healed_at(),
        disks: if keep.disks { disks_of(&world) } else { Vec::new() },
        histories: kept.map(|kept| histories(&world.history, kept)).unwrap_or_default(),
        scene: world.scene,
    };
    (outcome, world.history)
}

/// Creates a world without machines that records what `keep` selects.
fn empty_world(scenario: &Scenario, seed: u64, keep: Keep, stop: Option<Break>) -> World {
    let mut world = World::new(branch::parent(seed), keep.lines);
    world.trace.say(0, "world".to_owned(), scenario.description.trim().replace('\n', " "));
    if keep.hashes {
        world.trace.keep_hashes();
    }
    crate::engine::own::count_tasks(keep.tasks);
    world.scene = keep.scene.then(Scene::default);
    if let Some(stop) = stop {
        world.trace.break_at(stop);
        world.on_break = Some(inspect::stop_here);
    }
    world
}

/// Raft's assertions do not hold once epochs mix, so a missed fence is reported as the cause.
fn panicked(world: &World, panic: String) -> Failure {
    let Some(missed) = replicas::missed_stop(&world.history, replicas::Stop::Fenced) else {
        return Failure::Panic(panic);
    };
    let text = format!("{missed}; panic: {panic}");
    Failure::Oracle(Violation { oracle: "workload_check", at: world.now(), text })
}

fn disks_of(world: &World) -> Vec<(String, Files)> {
    let files = |machine: &world::Machine| (machine.name.clone(), machine.disk.files());
    world.machines.iter().map(files).collect()
}

fn check(scenario: &Scenario, world: &World, reasons: Vec<String>) -> Option<Failure> {
    let violation = |name: &String| oracle::judge(name, &world.history);
    let checked = scenario.workload.iter().try_for_each(|one| one.workload().check(&world.history));
    if let Err(text) = checked {
        let at = world.now();
        return Some(Failure::Oracle(Violation { oracle: "workload_check", at, text }));
    }
    let late = |name: &&String| *name != "every_job_ends";
    if let Some(violation) = scenario.expect.oracles.iter().filter(late).find_map(violation) {
        return Some(Failure::Oracle(violation));
    }
    if !reasons.is_empty() {
        return Some(Failure::Unsettled(reasons));
    }
    scenario.expect.oracles.iter().find_map(violation).map(Failure::Oracle)
}

#[cfg(flurm_planted)]
fn plant(scenario: &Scenario) {
    planted::clear();
    if let Some(bug) = &scenario.expect.planted {
        assert!(planted::plant(bug), "scenario files name known bugs only");
    }
}

#[cfg(not(flurm_planted))]
fn plant(scenario: &Scenario) {
    let needs = scenario.expect.planted.is_some();
    assert!(!needs || planted::possible(), "this build cannot plant bugs: --cfg flurm_planted");
}

fn unplant() {
    #[cfg(flurm_planted)]
    planted::clear();
}

fn trouble_of(scenario: &Scenario, rng: &Rng) -> Nanos {
    scenario.faults_for.draw(&mut rng.child("trouble"))
}

fn plan_for(scenario: &Scenario, cluster: &Cluster, seed: u64) -> Vec<Planned> {
    let rng = &seed_rng(seed);
    let explicit = scenario.planned().expect("a plan is checked when its file is read");
    let trouble = trouble_of(scenario, rng);
    explicit.unwrap_or_else(|| {
        let mut plan = fault::plan(&scenario.fault, cluster, rng, trouble);
        branch::hasten(seed, &mut plan);
        plan
    })
}

/// Returns the length of the fault phase and the fault plan for `seed`.
pub fn plan_of(scenario: &Scenario, seed: u64) -> (Nanos, Vec<Planned>) {
    let rng = seed_rng(seed);
    let scenario = &*scenario.for_seed(seed);
    let mut ids = (0..).map(MachineId);
    let mut take = |count: usize| ids.by_ref().take(count).collect::<Vec<_>>();
    let (controllers, nodes) = scenario.cluster.totals();
    let (controllers, nodes) = (take(controllers.into()), take(nodes.into()));
    let cluster = Built { controllers, nodes, logins: take(LOGINS.into()) }.cluster(scenario);
    (trouble_of(scenario, &rng), plan_for(scenario, &cluster, seed))
}

/// The main task of a run. Returns the work that is unfinished at the end.
async fn drive(scenario: Scenario, built: Built, seed: u64) -> Vec<String> {
    let rng = seed_rng(seed);
    let cluster = built.cluster(&scenario);
    cluster::set_current(Some(Rc::clone(&cluster)));
    deploy::start(&scenario, &cluster, &rng);
    let working = deploy::start_clients(&scenario, &cluster, &rng);
    let trouble = trouble_of(&scenario, &rng);
    fault::schedule(plan_for(&scenario, &cluster, seed));
    branch::schedule(seed);
    world::wait_until(trouble).await;
    if let Some(core) = scenario.expect.core {
        fault::leave_broken(&cluster, core, &mut rng.child("core"));
    }
    cluster.heal();
    world::with(|w| {
        let now = w.now();
        w.history.push(now, Effect::Healed);
        let words = || ("world".to_owned(), "everything is healed".to_owned());
        w.trace.note(now, Kind::Fault, [1, 1], words);
    });
    let limit = world::with(|w| w.now()) + scenario.expect.settles_within.high();
    loop {
        let is_late = world::with(|w| w.now()) >= limit;
        if is_late || !is_waiting(&working) {
            let missing = missing(&cluster, &working);
            if is_late || missing.is_empty() {
                let has_audit = scenario.cluster.accounting != Accounting::None;
                if missing.is_empty() && has_audit && cluster.sites() == 1 {
                    audit(&scenario, &cluster, &rng).await;
                }
                if missing.is_empty() {
                    replicas::await_catch_up(&cluster).await;
                }
                world::with(read_outputs);
                return missing;
            }
        }
        // A short run would spend much of its time idle in a pause of a second.
        world::wait((trouble / 8).clamp(SECOND / 10, SECOND)).await;
    }
}

/// Reads the accounting stores until the oracles pass, or [`AUDIT_MAX`] has elapsed: the stores are
/// written and rolled up in the background.
async fn audit(scenario: &Scenario, cluster: &Rc<Cluster>, rng: &Rng) {
    let limit = world::with(|w| w.now()) + AUDIT_MAX;
    loop {
        let auditor = deploy::start_auditor(cluster, rng);
        while world::with(|w| w.processes.get(auditor).is_some()) {
            world::wait(SECOND / 2).await;
        }
        let is_done = world::with(|w| {
            w.now() >= limit || oracle::stores_pass(&scenario.expect.oracles, &w.history)
        });
        if is_done {
            return;
        }
        world::wait(AUDIT_PAUSE).await;
    }
}

/// Cheap check for unfinished work; false is not conclusive.
fn is_waiting(working: &[ProcKey]) -> bool {
    world::with(|w| {
        working.iter().any(|key| w.processes.get(*key).is_some()) || oracle::is_waiting(&w.history)
    })
}

/// Reads every job output file and records its content in the history.
fn read_outputs(w: &mut World) {
    let now = w.now();
    for ((machine, path), written) in w.history.outputs.clone() {
        let found = w.machine_mut(machine).disk.peek(&path).unwrap_or_default();
        let found = Content::of(&found);
        w.history.push(now, Effect::OutputRead { machine, path, written, found });
    }
}

fn missing(cluster: &Cluster, working: &[ProcKey]) -> Vec<String> {
    let mut missing = world::with(|w| oracle::waiting_for(&w.history));
    let busy =
        world::with(|w| working.iter().filter(|key| w.processes.get(**key).is_some()).count());
    if busy > 0 {
        missing.push(format!("{busy} clients have not finished"));
    }
    if !missing.is_empty() {
        missing.extend(cluster.missing().into_iter().map(|service| format!("down: {service}")));
    }
    missing
}
