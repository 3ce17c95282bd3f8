//! The simulated world: machines with disks, clocks, processes and users, joined by a network.
//!
//! One world lives on one thread. Everything in it is ordinary data, reached through [`with`];
//! nothing here knows which engine polls the tasks. Future work is an [`Event`] at a point
//! in virtual time, and the engine calls [`fire_next`].

pub(crate) mod act;
pub mod clock;
pub(crate) mod crash_point;
mod database;
pub mod disk;
pub mod env;
mod event_queue;
pub(crate) mod evidence;
pub mod file_writer;
pub mod fs;
pub mod history;
pub mod ident;
pub(crate) mod job_state;
mod link;
pub mod munged;
pub mod net;
pub(crate) mod pipes;
pub mod proc;
pub mod process;
pub(crate) mod programs;
pub mod scene;
pub mod script;
pub mod stream;
pub mod tap;
pub mod trace;
pub mod trouble;
pub mod work;

#[cfg(test)]
mod tests;

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::Future;
use std::net::IpAddr;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

pub use event_queue::EventKey;
use flurm_base::{Rng, Time};

use event_queue::EventQueue;

use clock::MachineClock;
use disk::Disk;
use env::ProcessRef;
use history::History;
use net::NetState;
use process::{ProcKey, ProcessTable};
use trace::Trace;

/// Global virtual time, or a duration, in nanoseconds. Components see only their machine's clocks.
pub type Nanos = u64;

/// One second.
pub const SECOND: Nanos = 1_000_000_000;
/// One millisecond.
pub const MILLI: Nanos = 1_000_000;
/// One microsecond.
pub const MICRO: Nanos = 1_000;

/// World accesses in a single poll that indicate a busy loop, which would hang the sweep.
const ACCESSES_MAX: u32 = 10_000_000;

/// Wall time at which every world begins: 2026-01-05 00:00:00 UTC, a Monday.
pub const EPOCH: Time = Time::from_secs(1_767_571_200);

/// Index of a machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MachineId(pub u32);

/// A boxed `Send` future.
pub type BoxFuture<T> = Pin<Box<dyn Future<Output = T> + Send>>;

/// A future of the driver, which stays on its thread.
pub type LocalFuture<T> = Pin<Box<dyn Future<Output = T>>>;

/// A task body.
pub type TaskFuture = BoxFuture<()>;

/// A scheduled callback; runs while the world is not borrowed.
pub type Action = Box<dyn FnOnce()>;

/// A scheduled event.
pub enum Event {
    /// Wakes a task.
    Wake(Waker),
    /// Data, EOF or a reset arrives at one end of a connection.
    Arrive(net::End),
    /// A scripted process reaches its next step.
    Script(ProcKey, script::Step),
    /// Anything else: faults, checks.
    Call(Action),
}

/// One computer.
pub struct Machine {
    /// Host name.
    pub name: String,
    /// Its only address.
    pub ip: IpAddr,
    /// False after a power loss, until it boots.
    pub up: bool,
    /// Counts boots, from 1.
    pub boots: u32,
    /// Its clocks.
    pub clock: MachineClock,
    /// Its disk.
    pub disk: Disk,
    /// Active disk, fork, resolver and buffer faults.
    pub troubles: trouble::Troubles,
    /// Number of CPUs.
    pub cpus: u32,
    /// Memory in MiB.
    pub memory_mib: u64,
}

/// Independent RNG streams, so that an extra draw in one subsystem does not affect the others.
pub struct Sources {
    /// Order of ready tasks.
    pub schedule: Rng,
    /// Latency and loss.
    pub net: Rng,
    /// Sync durations and the data that survives a power loss.
    pub disk: Rng,
    /// Randomness requested by components.
    pub components: Rng,
    /// Spawn delays and the behaviour of site programs.
    pub process: Rng,
    /// Injected operation failures.
    pub trouble: Rng,
    /// Duration of blocking work.
    pub work: Rng,
}

/// Starts and ends the tasks of simulated processes. Engines implement it.
pub trait Launcher {
    /// Runs `main` as the first task of `process`.
    fn start(&self, place: ProcessRef, main: TaskFuture);
    /// Drops every task of `process` in spawn order.
    fn kill(&self, process: ProcKey);
}

/// Notifies a cross-check engine that a directed link changed.
pub type LinkHook = Rc<dyn Fn(MachineId, MachineId, net::Link)>;

/// Creates the main task of a program that is not a scripted job.
pub type Programs = Rc<dyn Fn(&process::Start) -> Option<TaskFuture>>;

/// The whole world.
pub struct World {
    now: Nanos,
    queue: EventQueue,
    wakes: Vec<Waker>,
    time_source: Option<fn() -> Nanos>,
    /// Called at the breakpoint of the trace, once the world is no longer borrowed.
    pub(crate) on_break: Option<fn()>,
    pump: Option<Waker>,
    by_ip: BTreeMap<IpAddr, MachineId>,
    by_name: BTreeMap<String, MachineId>,
    /// All machines.
    pub machines: Vec<Machine>,
    /// The network.
    pub net: NetState,
    /// The processes of all machines.
    pub processes: ProcessTable,
    /// The user database.
    pub users: ident::Users,
    /// The RNG streams.
    pub rng: Sources,
    /// The running hash of all that happened, and the readable trace.
    pub trace: Trace,
    /// Externally visible effects, for the oracles.
    pub history: History,
    /// Timeline data, if recorded.
    pub scene: Option<scene::Scene>,
    /// Disk parameters.
    pub disk_knobs: disk::Knobs,
    /// Duration of blocking work.
    pub work_knobs: work::Knobs,
    /// Tables that every commit empties.
    pub(crate) emptied_tables: Vec<&'static flurm_store::Table>,
    /// Faults that wait for a crash point.
    pub(crate) armed: Vec<crash_point::Armed>,
    seed: u64,
    /// Calls of [`with`] since a task was last polled.
    accesses: u32,
    link_hook: Option<LinkHook>,
    launcher: Option<Rc<dyn Launcher>>,
    programs: Option<Programs>,
}

thread_local! {
    static WORLD: RefCell<Option<World>> = const { RefCell::new(None) };
    static CURRENT: Cell<Option<ProcessRef>> = const { Cell::new(None) };
}

impl World {
    /// An empty world of this seed.
    pub fn new(seed: u64, readable: bool) -> Self {
        let root = Rng::from_seed(seed);
        Self {
            now: 0,
            queue: EventQueue::default(),
            wakes: Vec::new(),
            time_source: None,
            on_break: None,
            pump: None,
            by_ip: BTreeMap::new(),
            by_name: BTreeMap::new(),
            machines: Vec::new(),
            net: NetState::default(),
            processes: ProcessTable::default(),
            users: ident::Users::default(),
            rng: Sources {
                schedule: root.child("schedule"),
                net: root.child("net"),
                disk: root.child("disk"),
                components: root.child("components"),
                process: root.child("process"),
                trouble: root.child("trouble"),
                work: root.child("work"),
            },
            trace: Trace::new(readable),
            history: History::default(),
            scene: None,
            disk_knobs: disk::Knobs::default(),
            work_knobs: work::Knobs::default(),
            emptied_tables: Vec::new(),
            armed: Vec::new(),
            seed,
            accesses: 0,
            link_hook: None,
            launcher: None,
            programs: None,
        }
    }

    /// Adds a machine that is up.
    pub fn add_machine(&mut self, name: &str, ip: IpAddr, cpus: u32, memory_mib: u64) -> MachineId {
        let id = MachineId(u32::try_from(self.machines.len()).expect("a world has few machines"));
        let (other, namesake) =
            (self.by_ip.insert(ip, id), self.by_name.insert(name.to_owned(), id));
        assert!(other.is_none(), "an address is used twice");
        assert!(namesake.is_none(), "a name is used twice");
        self.machines.push(Machine {
            name: name.to_owned(),
            ip,
            up: true,
            boots: 1,
            clock: MachineClock::new(self.now),
            disk: Disk::default(),
            troubles: trouble::Troubles::default(),
            cpus,
            memory_mib,
        });
        id
    }

    /// Virtual time.
    pub fn now(&self) -> Nanos {
        self.now
    }

    /// Returns a machine.
    pub fn machine(&self, id: MachineId) -> &Machine {
        &self.machines[id.0 as usize]
    }

    /// Returns a machine mutably.
    pub fn machine_mut(&mut self, id: MachineId) -> &mut Machine {
        &mut self.machines[id.0 as usize]
    }

    /// The machine with this host name.
    pub fn machine_named(&self, name: &str) -> Option<MachineId> {
        self.by_name.get(name).copied()
    }

    /// The machine with this address.
    pub fn machine_at(&self, ip: IpAddr) -> Option<MachineId> {
        self.by_ip.get(&ip).copied()
    }

    /// Wall time of a machine.
    pub fn wall(&self, machine: MachineId) -> Time {
        self.machine(machine).clock.wall(self.now)
    }

    /// Updates the clock skew bound for the oracles. Call after each clock change.
    pub fn compare_clocks(&mut self) {
        let walls: Vec<i64> =
            (0..self.machines.len() as u32).map(|id| self.wall(MachineId(id)).micros()).collect();
        let apart = walls.iter().max().unwrap_or(&0) - walls.iter().min().unwrap_or(&0);
        let apart = u64::try_from(apart).expect("a maximum is not below a minimum") * MICRO;
        // Doubled, because a clock that jumps also disagrees with its own earlier readings.
        self.history.clocks_wrong = self.history.clocks_wrong.max(2 * apart);
    }

    /// True wall time, which no machine can see.
    pub fn true_wall(&self) -> Time {
        let origin_us = self.machines.first().map_or(0, |machine| machine.clock.origin_us);
        Time::from_micros(EPOCH.micros() + origin_us + (self.now / MICRO) as i64)
    }

    /// Records that a task is about to be polled.
    pub(crate) fn note_poll(&mut self, task: u64, process: ProcKey) {
        self.accesses = 0;
        let facts = [task, u64::from(process.0)];
        self.trace.note(self.now, trace::Kind::Poll, facts, Default::default);
    }

    /// Wakes a task once the present borrow of the world has ended.
    pub fn wake(&mut self, waker: Waker) {
        self.wakes.push(waker);
    }

    /// Takes a stored waker and wakes it.
    pub fn wake_stored(&mut self, waker: &mut Option<Waker>) {
        if let Some(waker) = waker.take() {
            self.wakes.push(waker);
        }
    }

    /// Schedules an event and returns the key that cancels it.
    pub fn schedule(&mut self, at: Nanos, event: Event) -> EventKey {
        let at = at.max(self.now);
        if self.pump.is_some() && self.queue.next_at().is_none_or(|earliest| at < earliest) {
            self.wakes.extend(self.pump.take());
        }
        self.queue.add(at, event)
    }

    /// Cancels an event.
    pub fn unschedule(&mut self, key: EventKey) -> Option<Event> {
        self.queue.remove(key)
    }

    /// When the next event is due.
    pub fn next_event_at(&mut self) -> Option<Nanos> {
        self.queue.next_at()
    }

    /// Advances virtual time. For engines only.
    pub fn advance_to(&mut self, at: Nanos) {
        assert!(at >= self.now, "virtual time goes forward");
        self.now = at;
    }

    /// Takes virtual time from a cross-check engine's clock.
    pub fn follow_clock(&mut self, source: fn() -> Nanos) {
        self.time_source = Some(source);
    }

    /// Sets the engine's task launcher.
    pub fn set_launcher(&mut self, launcher: Rc<dyn Launcher>) {
        self.launcher = Some(launcher);
    }

    /// The seed it was made from.
    pub fn seed(&self) -> u64 {
        self.seed
    }

    /// Sets the callback for link changes.
    pub fn set_link_hook(&mut self, hook: LinkHook) {
        self.link_hook = Some(hook);
    }

    /// Sets the factory for programs other than scripted jobs.
    pub fn set_programs(&mut self, programs: Programs) {
        self.programs = Some(programs);
    }
}

/// Puts a world on this thread.
///
/// # Panics
/// When there is one already.
pub fn install(world: World) {
    WORLD.with_borrow_mut(|slot| {
        assert!(slot.is_none(), "one thread holds one world");
        *slot = Some(world);
    });
}

/// Takes the world off this thread.
pub fn remove() -> Option<World> {
    WORLD.with_borrow_mut(Option::take)
}

/// Whether a world is on this thread.
pub fn present() -> bool {
    WORLD.try_with(|slot| slot.try_borrow().is_ok_and(|slot| slot.is_some())).unwrap_or(false)
}

/// Borrows this thread's world. Must not be nested; wakers are called after `f`.
pub fn with<R>(f: impl FnOnce(&mut World) -> R) -> R {
    try_with(f).expect("there is a world on this thread")
}

/// Like [`with`], but returns `None` if there is no world, as during teardown.
pub fn try_with<R>(f: impl FnOnce(&mut World) -> R) -> Option<R> {
    let (result, has_more) = WORLD.with_borrow_mut(|slot| {
        let world = slot.as_mut()?;
        if let Some(source) = world.time_source {
            world.now = world.now.max(source());
        }
        world.accesses = world.accesses.wrapping_add(1);
        assert!(world.accesses != ACCESSES_MAX, "a task spins without yielding");
        let result = f(world);
        Some((result, !world.wakes.is_empty() || world.trace.is_readable()))
    })?;
    if has_more {
        after_borrow();
    }
    Some(result)
}

/// Handles a breakpoint, calls the deferred wakers, and recycles their buffer.
fn after_borrow() {
    let take = |world: &mut World| (std::mem::take(&mut world.wakes), world.trace.take_break());
    let Some((mut wakes, broke)) = WORLD.with_borrow_mut(|slot| slot.as_mut().map(take)) else {
        return;
    };
    if broke && let Some(on_break) = WORLD.with_borrow(|slot| slot.as_ref()?.on_break) {
        on_break();
    }
    for waker in wakes.drain(..) {
        waker.wake();
    }
    WORLD.with_borrow_mut(|slot| {
        if let Some(world) = slot.as_mut().filter(|world| world.wakes.capacity() == 0) {
            world.wakes = wakes;
        }
    });
}

/// Fires the earliest event when it is due at `now`. False when none is.
pub fn fire_next() -> bool {
    let due = with(|w| w.queue.take_due(w.now));
    match due {
        None => return false,
        Some(Event::Wake(waker)) => waker.wake(),
        Some(Event::Arrive(end)) => with(|w| net::arrive(w, end)),
        Some(Event::Script(key, step)) => script::step(key, step),
        Some(Event::Call(action)) => action(),
    }
    true
}

/// Fires due events forever. Cross-check engines run this as a task with their own sleep.
pub async fn pump<F: Future<Output = ()>>(sleep_for: impl Fn(Duration) -> F) {
    loop {
        while fire_next() {}
        let (now, until) = with(|w| (w.now(), w.next_event_at()));
        let nap = Duration::from_nanos(until.map_or(3600 * SECOND, |at| at.saturating_sub(now)));
        let mut sleep = std::pin::pin!(sleep_for(nap));
        std::future::poll_fn(|cx: &mut Context<'_>| {
            let earlier = with(|w| {
                w.pump = Some(cx.waker().clone());
                let next = w.next_event_at();
                next.is_some_and(|at| at <= w.now || until.is_none_or(|until| at < until))
            });
            if earlier { Poll::Ready(()) } else { sleep.as_mut().poll(cx) }
        })
        .await;
    }
}

/// The process whose task is being polled.
pub fn current() -> Option<ProcessRef> {
    CURRENT.get()
}

/// Sets the process whose task is being polled; returns the one before.
pub fn set_current(place: Option<ProcessRef>) -> Option<ProcessRef> {
    CURRENT.replace(place)
}

/// Starts the tasks of a process.
pub(crate) fn launch(process: ProcKey, machine: MachineId, main: TaskFuture) {
    let launcher = with(|w| w.launcher.clone()).expect("an engine runs this world");
    launcher.start(ProcessRef { machine, process }, main);
}

/// Drops the tasks of a process.
pub(crate) fn drop_tasks(process: ProcKey) {
    let launcher = with(|w| w.launcher.clone()).expect("an engine runs this world");
    launcher.kill(process);
}

pub(crate) fn program_for(start: &process::Start) -> Option<TaskFuture> {
    let programs = with(|w| w.programs.clone())?;
    programs(start)
}

/// A timer in global virtual time, on any engine. For the simulator's own use: it ignores drift.
#[derive(Debug)]
pub struct Wait {
    until: Nanos,
    key: Option<EventKey>,
    registered: Option<Waker>,
}

/// Draws a log-uniform duration, which approximates disk and program latencies.
fn log_uniform(low: Nanos, high: Nanos, rng: &mut flurm_base::Rng) -> Nanos {
    let (low, high) = (low.max(1), high.max(2));
    let span = (high as f64 / low as f64).ln();
    ((low as f64 * (rng.unit() * span).exp()) as Nanos).clamp(low.min(high), high)
}

/// Waits for a span of virtual time.
pub fn wait(span: Nanos) -> Wait {
    Wait { until: with(|w| w.now.saturating_add(span)), key: None, registered: None }
}

/// Waits until a point of virtual time.
pub fn wait_until(until: Nanos) -> Wait {
    Wait { until, key: None, registered: None }
}

impl Wait {
    fn forget(&mut self) {
        if let Some(key) = self.key.take() {
            let removed = try_with(|w| w.unschedule(key));
            drop(removed);
        }
    }
}

impl Future for Wait {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<()> {
        let until = self.until;
        if with(|w| w.now >= until) {
            self.forget();
            return Poll::Ready(());
        }
        let known = self.registered.as_ref().is_some_and(|waker| waker.will_wake(cx.waker()));
        if !known || self.key.is_none() {
            self.forget();
            let waker = cx.waker().clone();
            self.registered = Some(waker.clone());
            self.key = Some(with(|w| w.schedule(until, Event::Wake(waker))));
        }
        Poll::Pending
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        self.forget();
    }
}
