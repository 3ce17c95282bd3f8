//! The simulated `SuspendProgram` and `ResumeProgram`.

use flurm_base::Hostlist;

use crate::cluster;
use crate::world::process::Start;
use crate::world::programs::NODE_POWER;
use crate::world::{self, TaskFuture};

/// Returns the main task of one invocation.
pub(super) fn program(start: &Start) -> Option<TaskFuture> {
    let [path, what, hosts] = &start.spawn.argv[..] else { return None };
    let on = what == "on";
    let hosts = Hostlist::parse(hosts).ok().filter(|_| path.ends_with(NODE_POWER))?;
    let switched = hosts.iter().filter(|_| what != "idle");
    let names: Vec<String> = switched.map(|host| host.to_string()).collect();
    Some(Box::pin(async move {
        for name in names {
            let machine = world::with(|w| w.machine_named(&name));
            if let (Some(cluster), Some(machine)) = (cluster::current(), machine) {
                cluster.switch(machine, on);
            }
        }
    }))
}
