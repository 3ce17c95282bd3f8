//! The simulated `SuspendProgram` and `ResumeProgram`.

use flurm_base::Hostlist;

use crate::cluster;
use crate::scenario::Scenario;
use crate::world::process::Start;
use crate::world::{self, TaskFuture};

/// The program: `SuspendProgram=/usr/sbin/node_power off`, `ResumeProgram=/usr/sbin/node_power on`.
/// With `idle` it succeeds and leaves the machines as they are.
pub(crate) const NODE_POWER: &str = "node_power";

/// Whether the simulated site declares its `SuspendProgram` a fence: it switches machines off, and
/// the scenario names no `FenceProgram`.
pub(super) fn is_fence(scenario: &Scenario) -> bool {
    let has = |lines: &[String], text: &str| lines.iter().any(|line| line.contains(text));
    has(&scenario.cluster.conf, &format!("{NODE_POWER} off"))
        && has(&scenario.cluster.conf, "ResumeProgram=")
        && !has(&scenario.cluster.flurm_conf, "FenceProgram=")
}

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
