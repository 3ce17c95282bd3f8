//! Expands a scenario's faults into an explicit plan for one seed.

use std::rc::Rc;

use flurm_base::Rng;

use super::Act;
use super::FaultSpec;
use crate::cluster::{Cluster, current};
use crate::spec::{CountRange, SpanRange};
use crate::world::act::Planned;
use crate::world::trace::{Kind, clock_text};
use crate::world::{self, Event, MachineId, Nanos, SECOND};

/// No fault starts before this time, so that the cluster can form. A fault phase of less than three
/// times this length begins after its first third.
const CALM: Nanos = 2 * SECOND;

impl Planned {
    /// Describes the planned fault.
    pub fn words(&self, name: impl Fn(MachineId) -> String) -> String {
        let lasts = self.lasts as f64 / SECOND as f64;
        format!("{} {} for {lasts:.3} s", clock_text(self.at), self.act.words(name))
    }
}

/// Draws the times, targets and durations for one fault.
pub struct Planner<'a> {
    cluster: &'a Cluster,
    rng: Rng,
    until: Nanos,
    victim: MachineId,
    planned: Vec<Planned>,
}

/// Draws a plan, sorted by time.
pub fn plan(specs: &[FaultSpec], cluster: &Cluster, rng: &Rng, until: Nanos) -> Vec<Planned> {
    let mut planned = Vec::new();
    let victim = *rng.child("victim").pick(&cluster.controllers).expect("there is a controller");
    for (index, spec) in specs.iter().enumerate() {
        let rng = rng.child_at("fault", index as u64);
        let mut planner = Planner { cluster, rng, until, victim, planned: Vec::new() };
        spec.plan(&mut planner);
        planned.append(&mut planner.planned);
    }
    planned.sort_by_key(|planned| planned.at);
    planned
}

/// Schedules the plan in this thread's world.
pub fn schedule(plan: Vec<Planned>) {
    for planned in plan {
        let at = planned.at;
        let act = move || {
            let Some(cluster) = current() else { return };
            happen(&planned, &cluster);
        };
        world::with(|w| w.schedule(at, Event::Call(Box::new(act))));
    }
}

/// Records a fault in the trace, and injects it.
pub(super) fn happen(planned: &Planned, cluster: &Rc<Cluster>) {
    world::with(|w| {
        let text = planned.act.words(|id| w.machine(id).name.clone());
        let now = w.now();
        let fact = world::trace::digest_bytes(text.as_bytes());
        w.history.evidence.faults.push(Planned { at: now, ..planned.clone() });
        w.trace.note(now, Kind::Fault, [fact, planned.lasts], || {
            ("world".to_owned(), format!("fault: {text}"))
        });
    });
    planned.act.happen(cluster, planned.lasts);
}

impl<'a> Planner<'a> {
    /// The target cluster.
    pub fn cluster(&self) -> &'a Cluster {
        self.cluster
    }

    /// This fault's RNG.
    pub fn rng(&mut self) -> &mut Rng {
        &mut self.rng
    }

    /// The earliest time for a fault.
    pub const fn beginning(&self) -> Nanos {
        if self.until < 3 * CALM { self.until / 3 } else { CALM }
    }

    /// Draws a time within the fault phase.
    pub fn moment(&mut self) -> Nanos {
        self.rng.range(self.beginning()..=self.until)
    }

    /// Adds an act, unless it would start after the fault phase and so escape healing.
    pub fn push(&mut self, at: Nanos, lasts: Nanos, act: Act) {
        if at <= self.until {
            self.planned.push(Planned { at, act, lasts });
        }
    }

    /// Adds `times` acts, each with a random start and duration.
    pub fn repeat(
        &mut self,
        times: CountRange,
        lasts: SpanRange,
        act: impl Fn(&mut Self) -> Option<Act>,
    ) {
        for _ in 0..times.draw(&mut self.rng) {
            let at = self.moment();
            let lasts = lasts.draw(&mut self.rng);
            if let Some(act) = act(self) {
                self.push(at, lasts, act);
            }
        }
    }

    /// Picks a random controller.
    pub fn controller(&mut self) -> MachineId {
        *self.rng.pick(&self.cluster.controllers).expect("there is a controller")
    }

    /// The only controller that may lose durable data in this run.
    pub fn victim(&self) -> MachineId {
        self.victim
    }

    /// The machine of flurmdbd, if the scenario has one.
    pub(super) fn dbd_host(&self) -> MachineId {
        self.cluster.dbd_host()
    }

    /// Picks a random node.
    pub fn node(&mut self) -> Option<MachineId> {
        self.rng.pick(&self.cluster.nodes).copied()
    }

    /// Picks a random machine.
    pub fn machine(&mut self) -> MachineId {
        *self.rng.pick(&self.cluster.machines()).expect("there is a machine")
    }
}
