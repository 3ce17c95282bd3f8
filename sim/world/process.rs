//! The processes of all machines: components under test, and scripted jobs.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::task::Waker;

use flurm_rt::{ExitStatus, Spawn};

use super::crash_point::Point;
use super::evidence::Script;
use super::history::{Effect, Gone, JobProcess};
use super::script::{Plan, Progress, Reaction, Step, is_task};
use super::trace::Kind;
use super::{Event, MachineId, Nanos, TaskFuture, World};

/// A process key: unique in the world and never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ProcKey(pub u32);

impl ProcKey {
    /// No process: the world itself.
    pub const NONE: Self = Self(0);
}

/// First process id after a boot.
const PID_FIRST: u32 = 301;

/// A process.
#[derive(Clone, Debug)]
pub struct Process {
    /// Its key.
    pub key: ProcKey,
    /// Its machine.
    pub machine: MachineId,
    /// Its process id.
    pub pid: u32,
    /// The parent process.
    pub parent: ProcKey,
    /// Program or component name, for display.
    pub name: String,
    /// User it runs as.
    pub uid: u32,
    /// Group it runs as.
    pub gid: u32,
    /// Container it is in.
    pub container: Option<String>,
    /// When it started.
    pub started: Nanos,
    /// Its script, when it is a scripted one.
    pub script: Option<Progress>,
    /// Job details from its environment and script.
    pub job: Option<JobProcess>,
    /// Exit status, once it has exited and until it is reaped.
    pub ended: Option<ExitStatus>,
    /// True while some `Child` can wait for it.
    pub awaited: bool,
    /// Tasks that wait for its exit.
    pub waiters: Vec<Waker>,
    /// The exit code of a component that ends by itself.
    pub leaves: u8,
}

/// The parameters of a starting program.
#[derive(Clone, Debug)]
pub struct Start {
    /// The new process.
    pub key: ProcKey,
    /// Its machine.
    pub machine: MachineId,
    /// The parent's spawn request.
    pub spawn: Spawn,
}

/// All processes and containers.
#[derive(Debug, Default)]
pub struct ProcessTable {
    processes: BTreeMap<ProcKey, Process>,
    by_machine: BTreeMap<MachineId, BTreeSet<ProcKey>>,
    containers: BTreeSet<(MachineId, String)>,
    next_key: u32,
    next_pid: BTreeMap<MachineId, u32>,
    pub(super) pipes: super::pipes::Pipes,
    /// The processes that do not run, each with the tasks that are ready meanwhile.
    frozen: BTreeMap<ProcKey, Vec<Waker>>,
}

impl ProcessTable {
    /// Returns a process.
    pub fn get(&self, key: ProcKey) -> Option<&Process> {
        self.processes.get(&key)
    }

    /// Returns a process mutably.
    pub fn get_mut(&mut self, key: ProcKey) -> Option<&mut Process> {
        self.processes.get_mut(&key)
    }

    pub(crate) fn freeze(&mut self, key: ProcKey) {
        self.frozen.entry(key).or_default();
    }

    /// Returns the tasks to wake.
    pub(crate) fn thaw(&mut self, key: ProcKey) -> Vec<Waker> {
        self.frozen.remove(&key).unwrap_or_default()
    }

    /// Whether a task must not be polled, because its process is frozen. It is woken at the thaw.
    pub(crate) fn defers(&mut self, key: ProcKey, task: &Waker) -> bool {
        self.frozen.get_mut(&key).map(|ready| ready.push(task.clone())).is_some()
    }

    /// The living process with this id.
    pub fn with_pid(&self, machine: MachineId, pid: u32) -> Option<&Process> {
        let pid_of = |process: &&Process| process.ended.is_none() && process.pid == pid;
        self.on(machine).find(pid_of)
    }

    /// All living processes.
    pub fn alive(&self) -> impl Iterator<Item = &Process> {
        self.processes.values().filter(|process| process.ended.is_none())
    }

    /// All processes of a machine.
    fn on(&self, machine: MachineId) -> impl Iterator<Item = &Process> {
        let keys = self.by_machine.get(&machine).into_iter().flatten();
        keys.filter_map(|key| self.processes.get(key))
    }

    fn insert(&mut self, process: Process) {
        self.by_machine.entry(process.machine).or_default().insert(process.key);
        self.processes.insert(process.key, process);
    }

    fn remove(&mut self, key: ProcKey) {
        let Some(process) = self.processes.remove(&key) else { return };
        if let Some(keys) = self.by_machine.get_mut(&process.machine) {
            keys.remove(&key);
        }
    }

    /// Living processes of a container.
    pub fn inside(&self, machine: MachineId, container: &str) -> Vec<ProcKey> {
        let inside = |process: &&Process| {
            process.ended.is_none() && process.container.as_deref() == Some(container)
        };
        self.on(machine).filter(inside).map(|process| process.key).collect()
    }

    /// Makes or opens a container.
    pub fn open_container(&mut self, machine: MachineId, name: &str) {
        self.containers.insert((machine, name.to_owned()));
    }

    /// Whether a container exists.
    pub fn has_container(&self, machine: MachineId, name: &str) -> bool {
        self.containers.contains(&(machine, name.to_owned()))
    }

    /// Removes a container. Returns false if it still has processes.
    pub fn remove_container(&mut self, machine: MachineId, name: &str) -> bool {
        let empty = self.inside(machine, name).is_empty();
        if empty {
            self.containers.remove(&(machine, name.to_owned()));
        }
        empty
    }

    fn ids(&mut self, machine: MachineId) -> (ProcKey, u32) {
        self.next_key += 1;
        let pid = self.next_pid.entry(machine).or_insert(PID_FIRST);
        *pid += 1;
        (ProcKey(self.next_key), *pid)
    }
}

fn note(w: &mut World, process: &Process, what: &str, fact: u64) {
    let lane = w.machine(process.machine).name.clone();
    let words = || (lane, format!("process {} ({}) {what}", process.pid, process.name));
    let facts = [u64::from(process.key.0), fact];
    w.trace.note(w.now, Kind::Process, facts, words);
    let at = w.now;
    if let Some(scene) = &mut w.scene {
        let named = |job: &JobProcess| (job.job, job.key.clone().unwrap_or_default());
        scene.lives.push(super::scene::Life {
            at,
            machine: process.machine,
            key: process.key.0,
            pid: process.pid,
            name: process.name.clone(),
            job: process.job.as_ref().map(named),
            ended: what.strip_prefix("ends: ").map(str::to_owned),
        });
    }
}

fn fresh(w: &mut World, machine: MachineId, parent: ProcKey, name: &str) -> Process {
    let (key, pid) = w.processes.ids(machine);
    Process {
        key,
        machine,
        pid,
        parent,
        name: name.to_owned(),
        uid: 0,
        gid: 0,
        container: w.processes.get(parent).and_then(|parent| parent.container.clone()),
        started: w.now,
        script: None,
        job: None,
        ended: None,
        awaited: false,
        waiters: Vec::new(),
        leaves: 0,
    }
}

/// Creates a process for a component, without starting its tasks.
pub fn insert_component(
    w: &mut World,
    machine: MachineId,
    parent: ProcKey,
    name: &str,
    user: (u32, u32),
) -> ProcKey {
    assert!(w.machine(machine).up, "nothing starts on a machine without power");
    let mut process = fresh(w, machine, parent, name);
    (process.uid, process.gid) = user;
    note(w, &process, "starts", 1);
    let key = process.key;
    w.processes.insert(process);
    key
}

/// Starts a component as a new process of a machine.
pub fn start_component(
    machine: MachineId,
    name: &str,
    user: (u32, u32),
    make: impl FnOnce(ProcKey) -> TaskFuture,
) -> ProcKey {
    let key = super::with(|w| insert_component(w, machine, ProcKey::NONE, name, user));
    super::launch(key, machine, make(key));
    key
}

/// Starts a background child of a job's script, and returns its record for the history.
pub fn insert_script(w: &mut World, parent: &Process, plan: Plan) -> JobProcess {
    let mut process = fresh(w, parent.machine, parent.key, &parent.name);
    (process.uid, process.gid) = (parent.uid, parent.gid);
    process.container.clone_from(&parent.container);
    let job = parent.job.clone().unwrap_or_else(|| JobProcess {
        machine: parent.machine,
        pid: 0,
        job: None,
        attempt: None,
        key: plan.key.clone(),
        cpus: 0,
        memory_mib: 0,
        uid: parent.uid,
        task: None,
        left_behind: true,
        devices: None,
        bound: flurm_base::BitSet::new(),
    });
    process.job = Some(JobProcess { pid: process.pid, left_behind: true, ..job });
    run_script(w, process, plan)
}

/// Schedules the end of a scripted process and adds it to the table.
fn run_script(w: &mut World, mut process: Process, plan: Plan) -> JobProcess {
    let key = process.key;
    let at = w.now.saturating_add(plan.run);
    let next = Some(w.schedule(at, Event::Script(key, Step::Finish)));
    process.script = Some(Progress { plan, next, stopped_with: None, output: None });
    note(w, &process, "starts", 2);
    let job = process.job.clone().expect("a scripted process knows its job");
    w.processes.insert(process);
    job
}

/// Returns the name of a script's directory, which is unique per attempt.
/// The name of the attempt's directory, which holds a script and which a task's container implies.
fn attempt_directory(spawn: &Spawn) -> Option<String> {
    let of_task = || {
        let (scope, _) = spawn.container.as_deref()?.rsplit_once("/step")?;
        let (job, attempt) = scope.rsplit_once("_job")?.1.split_once('_')?;
        Some(format!("job{job:0>5}.{attempt}"))
    };
    of_task().or_else(|| parent_name(&spawn.program))
}

fn parent_name(program: &Path) -> Option<String> {
    let dir = program.parent()?.file_name()?;
    Some(dir.to_string_lossy().into_owned())
}

/// Starts a job's script as a child of a component, and returns its key and pid.
pub fn start_script(
    w: &mut World,
    parent: ProcKey,
    machine: MachineId,
    spawn: &Spawn,
    plan: Plan,
) -> (ProcKey, u32) {
    let name = spawn.program.display().to_string();
    let mut process = fresh(w, machine, parent, &name);
    if let Some(user) = &spawn.user {
        (process.uid, process.gid) = (user.uid, user.gid);
    }
    if spawn.container.is_some() {
        process.container.clone_from(&spawn.container);
    }
    process.awaited = !spawn.detached;
    let variable = |name: &str| {
        let mut pairs = spawn.environment.iter().filter_map(|pair| pair.split_once('='));
        pairs.find(|(variable, _)| *variable == name).map(|(_, value)| value.to_owned())
    };
    let number = |name: &str| variable(name).and_then(|value| value.parse().ok());
    let job = JobProcess {
        machine,
        pid: process.pid,
        job: variable("SLURM_JOB_ID").and_then(|value| value.parse().ok()),
        attempt: variable("SLURM_JOB_SLUID").or_else(|| attempt_directory(spawn)),
        key: plan.key.clone(),
        cpus: plan.cpus,
        memory_mib: plan.memory_mib,
        uid: process.uid,
        task: number("SLURM_STEP_ID").zip(number("SLURM_PROCID")).filter(|_| is_task(spawn)),
        left_behind: false,
        devices: variable("CUDA_VISIBLE_DEVICES"),
        bound: spawn.cpus.clone(),
    };
    process.job = Some(job);
    let (key, pid) = (process.key, process.pid);
    let job = run_script(w, process, plan);
    let at = w.now;
    if w.history.evidence.has_commits && job.task.is_none() && job.key.is_some() {
        let script = Script {
            process: job.clone(),
            started: at,
            environment: spawn.environment.clone(),
            arguments: spawn.argv.iter().skip(1).cloned().collect(),
            work_dir: spawn.work_dir.display().to_string(),
            signals: Vec::new(),
            end: None,
        };
        w.history.evidence.scripts.insert(key, script);
    }
    if let Some(directory) = parent_name(&spawn.program).filter(|_| job.task.is_none()) {
        crate::preconditions::ledger::check_launch(w, machine, &directory);
    }
    w.history.push(at, Effect::Started(job));
    w.reach(Point::JobStart, machine);
    (key, pid)
}

/// Ends a process, dropping its tasks if it is a component.
pub fn end(key: ProcKey, gone: Gone) {
    let component = super::with(|w| {
        let process = w.processes.get(key)?;
        process.ended.is_none().then_some(process.script.is_none())
    });
    let Some(component) = component else { return };
    if component {
        super::drop_tasks(key);
    }
    super::with(|w| record_exit(w, key, gone));
}

fn record_exit(w: &mut World, key: ProcKey, gone: Gone) {
    let Some(process) = w.processes.get_mut(key) else { return };
    let gone = match gone {
        Gone::Ended(0) => Gone::Ended(ExitStatus::exited(process.leaves).0),
        other => other,
    };
    let status = match gone {
        Gone::Ended(status) => ExitStatus(status),
        Gone::PowerLost => ExitStatus::signaled(9),
    };
    process.ended = Some(status);
    let waiters = std::mem::take(&mut process.waiters);
    let next = process.script.as_mut().and_then(|script| script.next.take());
    let process = process.clone();
    for waker in waiters {
        w.wake(waker);
    }
    if let Some(next) = next {
        w.unschedule(next);
    }
    let what = match gone {
        Gone::Ended(_) => format!("ends: {status:?}"),
        Gone::PowerLost => "ends: power lost".to_owned(),
    };
    note(w, &process, &what, u64::from(status.0) << 8);
    if let Some(job) = process.job {
        let at = w.now;
        w.history.push(at, Effect::Gone(job, gone));
        w.history.evidence.scripts.entry(key).and_modify(|it| it.end = Some((at, gone)));
        if gone != Gone::PowerLost {
            w.reach(Point::JobExit, process.machine);
        }
    }
    if !process.awaited {
        w.processes.remove(key);
    }
}

/// Marks a process as no longer awaited, and reaps it if it has exited.
pub fn forget(w: &mut World, key: ProcKey) {
    if let Some(process) = w.processes.get_mut(key) {
        process.awaited = false;
        if process.ended.is_some() {
            w.processes.remove(key);
        }
    }
}

/// Kills a component as `kill -9` does: its tasks stop where they are, its sockets close, its files
/// stay in the page cache.
pub fn kill(key: ProcKey) {
    end(key, Gone::Ended(9));
}

/// Sends a signal to a scripted process, or kills a component.
pub fn signal(key: ProcKey, signal: i32) {
    let Some(script) = super::with(|w| w.processes.get(key).map(|p| p.script.clone())) else {
        return;
    };
    let Some(script) = script else {
        if matches!(signal, 9 | 15) {
            kill(key);
        }
        return;
    };
    super::with(|w| {
        w.history.evidence.scripts.entry(key).and_modify(|it| it.signals.push((w.now, signal)));
    });
    match script.plan.reaction(signal) {
        Reaction::None => {}
        Reaction::Stop => super::with(|w| stop(w, key)),
        Reaction::Continue => super::with(|w| resume(w, key)),
        Reaction::Die(0) => end(key, Gone::Ended((signal & 0x7f) as u32)),
        Reaction::Die(delay) => super::with(|w| {
            let at = w.now.saturating_add(delay);
            w.schedule(at, Event::Script(key, Step::Die((signal & 0x7f) as u8)));
        }),
    }
}

fn stop(w: &mut World, key: ProcKey) {
    let now = w.now;
    let Some(script) = w.processes.get_mut(key).and_then(|p| p.script.as_mut()) else { return };
    let Some(next) = script.next.take() else { return };
    script.stopped_with = Some(next.at.saturating_sub(now));
    w.unschedule(next);
    if let Some(job) = w.processes.get(key).and_then(|process| process.job.clone()) {
        w.history.push(now, Effect::Paused(job));
    }
}

fn resume(w: &mut World, key: ProcKey) {
    let now = w.now;
    let Some(script) = w.processes.get_mut(key).and_then(|p| p.script.as_mut()) else { return };
    let Some(left) = script.stopped_with.take() else { return };
    let next = w.schedule(now.saturating_add(left), Event::Script(key, Step::Finish));
    if let Some(script) = w.processes.get_mut(key).and_then(|p| p.script.as_mut()) {
        script.next = Some(next);
    }
    if let Some(job) = w.processes.get(key).and_then(|process| process.job.clone()) {
        w.history.push(now, Effect::Continued(job));
    }
}

fn draw_power(w: &mut World, machine: MachineId, on: bool) {
    let at = w.now;
    if let Some(scene) = &mut w.scene {
        scene.power.push((at, machine, on));
    }
}

/// Cuts a machine's power: all processes end at once, no connection is closed, and unsynced data
/// may be lost.
pub fn power_off(machine: MachineId) {
    let keys = super::with(|w| {
        if !w.machine(machine).up {
            return Vec::new();
        }
        w.machine_mut(machine).up = false;
        let words = || (w.machines[machine.0 as usize].name.clone(), "power is lost".to_owned());
        w.trace.note(w.now, Kind::Fault, [u64::from(machine.0), 2], words);
        w.history.push(w.now, Effect::PowerLost(machine));
        w.history.evidence.outages.push((w.now, machine));
        draw_power(w, machine, false);
        super::net::silence(w, machine);
        w.processes.on(machine).map(|process| process.key).collect()
    });
    for key in keys {
        end(key, Gone::PowerLost);
    }
    super::with(|w| {
        let left = w.processes.by_machine.remove(&machine).unwrap_or_default();
        w.processes.processes.retain(|key, _| !left.contains(key));
        w.processes.containers.retain(|(place, _)| *place != machine);
        w.history.outputs.retain(|(place, _), _| *place != machine);
        let survive = w.disk_knobs.survive;
        let disk = &mut w.machines[machine.0 as usize].disk;
        disk.lose_power(survive, &mut w.rng.disk);
    });
}

/// Writes the kernel's boot ID, which is also possible on a full disk.
pub(crate) fn install_boot_id(w: &mut super::World, machine: MachineId) {
    let item = w.machine_mut(machine);
    let (path, id) = ("/proc/sys/kernel/random/boot_id", format!("{:08x}\n", item.boots));
    let capacity = std::mem::replace(&mut item.disk.capacity, u64::MAX);
    item.disk.install(path.as_ref(), id.as_bytes()).expect("the capacity is unlimited");
    item.disk.capacity = capacity;
}

/// Boots a machine. The caller starts its services.
pub fn power_on(machine: MachineId) {
    super::with(|w| {
        assert!(!w.machine(machine).up, "a machine boots once");
        let now = w.now;
        let item = w.machine_mut(machine);
        item.up = true;
        item.boots += 1;
        item.clock.boot_now(now);
        install_boot_id(w, machine);
        w.processes.next_pid.remove(&machine);
        let words = || (w.machines[machine.0 as usize].name.clone(), "boots".to_owned());
        w.trace.note(w.now, Kind::Fault, [u64::from(machine.0), 3], words);
        draw_power(w, machine, true);
    });
}
