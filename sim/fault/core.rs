//! Partial healing: after the fault phase, machines outside a core stay broken, each in a random
//! way, and the core must make progress without them.

use std::rc::Rc;

use flurm_base::Rng;

use crate::cluster::{CONTROLLER, Cluster, NODE};
use crate::spec::Core;
use crate::world::net::{Link, LinkFault};
use crate::world::trace::Kind;
use crate::world::{self, MachineId};

/// Permanently breaks every controller and node outside a random core. Call before healing.
pub fn leave_broken(cluster: &Rc<Cluster>, core: Core, rng: &mut Rng) {
    let mut controllers = cluster.controllers.clone();
    let mut nodes = cluster.nodes.clone();
    rng.shuffle(&mut controllers);
    rng.shuffle(&mut nodes);
    for machine in controllers.split_off(usize::from(core.controllers)) {
        break_for_good(cluster, machine, CONTROLLER, rng);
    }
    for machine in nodes.split_off(usize::from(core.nodes)) {
        break_for_good(cluster, machine, NODE, rng);
    }
}

fn break_for_good(cluster: &Rc<Cluster>, machine: MachineId, service: &str, rng: &mut Rng) {
    let how = match rng.below(3) {
        0 => {
            cluster.power_off(machine);
            "without power"
        }
        1 => {
            cluster.hold(machine, service);
            "without its daemon"
        }
        _ => {
            cluster.break_links(&LinkFault::between(&[machine], &cluster.machines(), Link::CUT));
            "cut off"
        }
    };
    world::with(|w| {
        let name = w.machine(machine).name.clone();
        let (now, fact) = (w.now(), u64::from(machine.0));
        w.trace.note(now, Kind::Fault, [fact, 12], || {
            ("world".to_owned(), format!("fault: {name} stays {how} for good"))
        });
        w.history.left_broken.insert(name);
    });
}
