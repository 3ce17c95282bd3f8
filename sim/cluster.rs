//! Service supervision: starts and restarts the daemons on each machine, and tracks the possibly
//! overlapping faults that keep them down.
//!
//! A federated world has several Slurm clusters, called *sites* and numbered from 0. They divide the
//! controllers and the nodes evenly, in order, and share the login hosts.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use flurm_host::PlantedPanics;

use crate::world::crash_point::Point;
use crate::world::env::ProcessRef;
use crate::world::history::Effect;
use crate::world::net::{self, LinkFault};
use crate::world::process::{self, ProcKey};
use crate::world::trace::Kind;
use crate::world::{self, Event, MILLI, MachineId, Nanos, SECOND, TaskFuture};

/// Creates the main task of a service.
pub type Make = Rc<dyn Fn(ProcessRef) -> TaskFuture>;

/// Delay before an exited daemon is restarted, as an init system would.
const RESTART_AFTER: Nanos = 2 * SECOND;
/// Delay before a daemon that reloads runs again.
const RELOAD_AFTER: Nanos = 20 * MILLI;

struct Service {
    user: (u32, u32),
    make: Make,
    process: Option<ProcKey>,
    holds: u32,
    starts: u32,
}

/// The name of a controller's service.
pub const CONTROLLER: &str = "flurmctld";
/// The name of a node daemon's service.
pub const NODE: &str = "flurmd";
/// Observation recorded when `SuspendProgram` powers a node down.
pub(crate) const SWITCHED_OFF: &str = "switched off";
/// The name of the credential service.
pub const MUNGED: &str = "munged";

/// An active fault.
struct Active {
    number: u64,
    undo: Box<dyn FnOnce()>,
}

#[derive(Default)]
struct State {
    services: BTreeMap<(MachineId, String), Service>,
    power_holds: BTreeMap<MachineId, u32>,
    /// Nodes powered down by power saving.
    asleep: BTreeSet<MachineId>,
    active: Vec<Active>,
    next_fault: u64,
    members: Vec<u64>,
    stores: Vec<MachineId>,
    /// The highest cluster version of the installed executables, where it is not this release's.
    installed: BTreeMap<MachineId, u8>,
    /// The panics that are planted in the installed executables.
    planted: BTreeMap<MachineId, PlantedPanics>,
    /// Machines whose daemon executes the installed binary when it ends.
    reloading: BTreeSet<MachineId>,
}

/// The machines and services of a simulated cluster.
pub struct Cluster {
    state: RefCell<State>,
    /// Machines of the controllers.
    pub controllers: Vec<MachineId>,
    /// Machines of the nodes.
    pub nodes: Vec<MachineId>,
    /// Machines of clients.
    pub logins: Vec<MachineId>,
    /// Controller port for clients.
    pub client_port: u16,
    /// Controller port for Raft.
    pub peer_port: u16,
    sites: usize,
}

thread_local! {
    static CLUSTER: RefCell<Option<Rc<Cluster>>> = const { RefCell::new(None) };
}

/// The cluster of this thread's world.
pub fn current() -> Option<Rc<Cluster>> {
    CLUSTER.with_borrow(Clone::clone)
}

/// The site of the process whose task is being polled.
pub(crate) fn current_site() -> usize {
    current().zip(world::current()).map_or(0, |(cluster, place)| cluster.site_of(place.machine))
}

/// Sets the cluster of this thread's world.
pub fn set_current(cluster: Option<Rc<Cluster>>) {
    let before = CLUSTER.with_borrow_mut(|slot| std::mem::replace(slot, cluster));
    drop(before);
}

fn note(machine: MachineId, fact: u64, text: impl FnOnce() -> String) {
    world::with(|w| {
        let lane = w.machine(machine).name.clone();
        let now = w.now();
        w.trace.note(now, Kind::Fault, [u64::from(machine.0), fact], || (lane, text()));
        w.history.evidence.outages.push((now, machine));
    });
}

impl Cluster {
    /// A cluster whose services are added later.
    pub fn new(
        controllers: Vec<MachineId>,
        nodes: Vec<MachineId>,
        logins: Vec<MachineId>,
        client_port: u16,
        peer_port: u16,
    ) -> Rc<Self> {
        Self::with_sites(1, [controllers, nodes, logins], client_port, peer_port)
    }

    /// Like [`Self::new`], for `sites` clusters.
    pub(crate) fn with_sites(
        sites: usize,
        [controllers, nodes, logins]: [Vec<MachineId>; 3],
        client_port: u16,
        peer_port: u16,
    ) -> Rc<Self> {
        let state = RefCell::default();
        Rc::new(Self { state, controllers, nodes, logins, client_port, peer_port, sites })
    }

    /// The number of sites.
    pub(crate) fn sites(&self) -> usize {
        self.sites
    }

    fn share<'a>(&self, machines: &'a [MachineId], site: usize) -> &'a [MachineId] {
        let each = machines.len() / self.sites;
        &machines[site * each..][..each]
    }

    /// The controllers of a site.
    pub(crate) fn controllers_of(&self, site: usize) -> &[MachineId] {
        self.share(&self.controllers, site)
    }

    /// The nodes of a site.
    pub(crate) fn nodes_of(&self, site: usize) -> &[MachineId] {
        self.share(&self.nodes, site)
    }

    /// The controllers and nodes of a site.
    pub(crate) fn machines_of(&self, site: usize) -> Vec<MachineId> {
        [self.controllers_of(site), self.nodes_of(site)].concat()
    }

    /// The site of a machine; 0 for a login host.
    pub(crate) fn site_of(&self, machine: MachineId) -> usize {
        (1..self.sites).find(|site| self.machines_of(*site).contains(&machine)).unwrap_or(0)
    }

    /// One-based IDs of the configured controllers.
    pub fn members(&self) -> Vec<u64> {
        self.state.borrow().members.clone()
    }

    /// Sets the configured controllers.
    pub fn set_members(&self, members: Vec<u64>) {
        self.state.borrow_mut().members = members;
    }

    /// The machines that serve the slurmdbd protocol.
    pub(crate) fn stores(&self) -> Vec<MachineId> {
        self.state.borrow().stores.clone()
    }

    /// Sets the machines that serve the slurmdbd protocol.
    pub(crate) fn set_stores(&self, stores: Vec<MachineId>) {
        self.state.borrow_mut().stores = stores;
    }

    /// The machine of flurmdbd, if the scenario has one.
    pub(crate) fn dbd_host(&self) -> MachineId {
        *self.logins.last().expect("there is a login host")
    }

    /// The panics that are planted in a machine's installed executables.
    pub(crate) fn planted_panics(&self, machine: MachineId) -> PlantedPanics {
        self.state.borrow().planted.get(&machine).cloned().unwrap_or_default()
    }

    pub(crate) fn has_had_planted_panics(&self) -> bool {
        !self.state.borrow().planted.is_empty()
    }

    /// Installs executables with these panics. Running daemons are not affected.
    pub(crate) fn plant_panics(&self, machine: MachineId, panics: PlantedPanics) {
        self.state.borrow_mut().planted.insert(machine, panics);
    }

    /// The highest cluster version that a machine's installed executables support.
    pub(crate) fn installed(&self, machine: MachineId) -> u8 {
        self.state.borrow().installed.get(&machine).copied().unwrap_or(flurm_model::FORMAT_VERSION)
    }

    /// Installs executables that support cluster versions up to `version`. Running daemons stay.
    pub(crate) fn install(&self, machines: &[MachineId], version: u8) {
        self.state.borrow_mut().installed.extend(machines.iter().map(|id| (*id, version)));
    }

    /// Makes the next exit of a machine's daemon a reload.
    pub(crate) fn prepare_reload(&self, machine: MachineId) {
        self.state.borrow_mut().reloading.insert(machine);
        world::with(|w| w.reach(Point::Reload, machine));
    }

    /// Adds a service and starts it.
    pub fn add(&self, machine: MachineId, name: &str, user: (u32, u32), make: Make) {
        let service = Service { user, make, process: None, holds: 0, starts: 0 };
        let key = (machine, name.to_owned());
        self.state.borrow_mut().services.insert(key, service);
        self.start(machine, name);
    }

    /// Starts a service unless it runs, is held, or its machine has no power.
    fn start(&self, machine: MachineId, name: &str) {
        if !world::with(|w| w.machine(machine).up) {
            return;
        }
        let key = (machine, name.to_owned());
        let (user, make) = {
            let mut state = self.state.borrow_mut();
            let Some(service) = state.services.get_mut(&key) else { return };
            if service.process.is_some() || service.holds > 0 {
                return;
            }
            service.starts += 1;
            (service.user, Rc::clone(&service.make))
        };
        let service_name = name.to_owned();
        let started = process::start_component(machine, name, user, |process| {
            let main = make(ProcessRef { machine, process });
            Box::pin(async move {
                main.await;
                ended_by_itself(machine, service_name, process);
            })
        });
        if let Some(service) = self.state.borrow_mut().services.get_mut(&key) {
            service.process = Some(started);
        }
    }

    fn exited(&self, machine: MachineId, name: &str, process: ProcKey) {
        let key = (machine, name.to_owned());
        if let Some(service) = self.state.borrow_mut().services.get_mut(&key)
            && service.process == Some(process)
        {
            service.process = None;
        }
    }

    /// Kills a service and keeps it down until a matching [`Cluster::release`]. Holds nest.
    pub fn hold(&self, machine: MachineId, name: &str) {
        let key = (machine, name.to_owned());
        let running = self.state.borrow_mut().services.get_mut(&key).and_then(|service| {
            service.holds += 1;
            service.process.take()
        });
        if let Some(process) = running {
            note(machine, 10, || format!("fault: {name} is killed"));
            if name == NODE {
                world::with(|w| w.history.push(w.now(), Effect::NodeDaemonKilled));
            }
            process::kill(process);
        }
    }

    /// Undoes one [`Cluster::hold`].
    pub fn release(&self, machine: MachineId, name: &str) {
        let key = (machine, name.to_owned());
        if let Some(service) = self.state.borrow_mut().services.get_mut(&key) {
            service.holds = service.holds.saturating_sub(1);
        }
        self.start(machine, name);
    }

    /// Cuts a machine's power until a matching [`Cluster::power_on`]. Calls nest.
    pub fn power_off(&self, machine: MachineId) {
        *self.state.borrow_mut().power_holds.entry(machine).or_insert(0) += 1;
        process::power_off(machine);
        let mut state = self.state.borrow_mut();
        for ((place, _), service) in &mut state.services {
            if *place == machine {
                service.process = None;
            }
        }
    }

    /// Undoes one [`Cluster::power_off`].
    pub fn power_on(&self, machine: MachineId) {
        let dark = {
            let mut state = self.state.borrow_mut();
            let holds = state.power_holds.entry(machine).or_insert(0);
            *holds = holds.saturating_sub(1);
            *holds == 0
        };
        if !dark || world::with(|w| w.machine(machine).up) {
            return;
        }
        process::power_on(machine);
        let names: Vec<String> = {
            let state = self.state.borrow();
            let here = state.services.keys().filter(|(place, _)| *place == machine);
            here.map(|(_, name)| name.clone()).collect()
        };
        for name in names {
            self.start(machine, &name);
        }
    }

    /// Powers a node down or up for power saving. Idempotent.
    pub fn switch(&self, machine: MachineId, on: bool) {
        let changes = {
            let asleep = &mut self.state.borrow_mut().asleep;
            if on { asleep.remove(&machine) } else { asleep.insert(machine) }
        };
        match (changes, on) {
            (false, _) => {}
            (true, true) => self.power_on(machine),
            (true, false) => {
                world::with(|w| {
                    let (now, who) = (w.now(), w.machine(machine).name.clone());
                    let what = SWITCHED_OFF.to_owned();
                    w.history.push(now, Effect::Observed { who, what, value: 1 });
                });
                self.power_off(machine);
            }
        }
    }

    /// Allocates a fault ID.
    pub fn next_number(&self) -> u64 {
        let mut state = self.state.borrow_mut();
        state.next_fault += 1;
        state.next_fault
    }

    /// Registers an active fault. `undo` runs after `lasts`, or at healing if that is earlier.
    pub fn begin(self: &Rc<Self>, lasts: Nanos, undo: impl FnOnce() + 'static) {
        let number = self.until_healed(undo);
        let cluster = Rc::clone(self);
        world::with(|w| {
            let at = w.now().saturating_add(lasts);
            w.schedule(at, Event::Call(Box::new(move || cluster.end_fault(number))));
        });
    }

    /// Registers a fault that lasts until healing, and returns its ID.
    pub fn until_healed(&self, undo: impl FnOnce() + 'static) -> u64 {
        let number = self.next_number();
        self.state.borrow_mut().active.push(Active { number, undo: Box::new(undo) });
        number
    }

    fn end_fault(&self, number: u64) {
        let ended = {
            let mut state = self.state.borrow_mut();
            let at = state.active.iter().position(|fault| fault.number == number);
            at.map(|at| state.active.remove(at))
        };
        if let Some(fault) = ended {
            (fault.undo)();
        }
    }

    /// Starts a link fault and returns its ID.
    pub fn break_links(&self, fault: &LinkFault) -> u64 {
        let number = self.next_number();
        net::break_links(number, fault);
        crate::light::on_connectivity_change();
        number
    }

    /// Heals a fault started by [`Cluster::break_links`].
    pub fn mend_links(&self, number: u64) {
        net::mend_links(number);
        crate::light::on_connectivity_change();
    }

    /// Ends all active faults, restoring links, power and services. Permanent faults remain.
    pub fn heal(&self) {
        let ended = std::mem::take(&mut self.state.borrow_mut().active);
        for fault in ended {
            (fault.undo)();
        }
        let names: Vec<_> = self.state.borrow().services.keys().cloned().collect();
        for (machine, name) in names {
            self.start(machine, &name);
        }
        world::with(|w| {
            w.net.tap.clear();
            w.armed.clear();
        });
    }

    /// Returns the running controller that claims leadership in the latest term, or `None` while
    /// the cluster is mutably borrowed. For faults and diagnostics only, never for oracles.
    pub fn leader(&self) -> Option<MachineId> {
        self.leader_of(0)
    }

    /// Like [`Self::leader`], for any site.
    pub(crate) fn leader_of(&self, site: usize) -> Option<MachineId> {
        self.state.try_borrow().ok()?;
        let own = (1..).zip(&self.controllers).filter(|(_, id)| self.site_of(**id) == site);
        let running = own.filter(|(_, id)| self.is_running(**id, CONTROLLER));
        let terms =
            running.filter_map(|(member, id)| Some((crate::leaders::term_led_by(member)?, *id)));
        terms.max().map(|(_, id)| id)
    }

    /// Whether a service runs.
    pub fn is_running(&self, machine: MachineId, name: &str) -> bool {
        let key = (machine, name.to_owned());
        self.state.borrow().services.get(&key).is_some_and(|service| service.process.is_some())
    }

    /// Describes the services and link faults. Empty while the cluster is mutably borrowed.
    pub fn state_lines(&self, w: &world::World) -> Vec<String> {
        let Ok(state) = self.state.try_borrow() else { return Vec::new() };
        let name = |id: MachineId| w.machine(id).name.clone();
        let mut lines = Vec::new();
        for ((machine, service), facts) in &state.services {
            let what = match (facts.process, facts.holds) {
                (Some(_), _) => format!("runs, start {}", facts.starts),
                (None, 0) => "is down".to_owned(),
                (None, holds) => format!("is held down by {holds} faults"),
            };
            lines.push(format!("service  {:<8} {service} {what}", name(*machine)));
        }
        lines.extend(w.net.faults.values().map(|fault| format!("link     {}", fault.words(name))));
        lines
    }

    /// Lists the services that are down, to explain why a run did not settle.
    pub fn missing(&self) -> Vec<String> {
        let state = self.state.borrow();
        let down = state.services.iter().filter(|(_, service)| service.process.is_none());
        let name = |id: MachineId| world::with(|w| w.machine(id).name.clone());
        down.map(|((machine, service), _)| format!("{service} on {}", name(*machine))).collect()
    }

    /// All machines: controllers, nodes and login hosts.
    pub fn machines(&self) -> Vec<MachineId> {
        [&self.controllers[..], &self.nodes, &self.logins].concat()
    }
}

fn ended_by_itself(machine: MachineId, name: String, process: ProcKey) {
    note(machine, 11, || format!("{name} exited; restarting it"));
    let reloads = current().is_some_and(|it| it.state.borrow_mut().reloading.remove(&machine));
    world::with(|w| {
        let at = w.now() + if reloads { RELOAD_AFTER } else { RESTART_AFTER };
        let again = move || {
            if let Some(cluster) = current() {
                cluster.exited(machine, &name, process);
                cluster.start(machine, &name);
            }
        };
        w.schedule(at, Event::Call(Box::new(again)));
    });
}
