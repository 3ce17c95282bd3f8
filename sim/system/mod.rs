//! Systems under test: the daemons of a world and their clients.

pub(crate) mod client;
mod exchanges;
pub(crate) mod executable;
mod feature_helper;
mod fence;
pub(crate) mod flurm;
pub(crate) mod flurmdbd;
mod gpus;
mod hooks;
pub mod log;
mod lua;
mod power;
mod sacct;
mod sbcast;
mod session;
mod site_program;
pub(crate) mod slurm_client;
mod srun;

pub(crate) use self::feature_helper::mode_of;
pub(crate) use self::flurm::{CLUSTER, CONF, KEY, cluster_name};
pub(crate) use self::flurmdbd::FLURMDBD;
pub(crate) use self::gpus::{idle_job_name, measured_idle_time};
pub(crate) use self::lua::{POOL_SIZE, REJECTED_SUFFIX, REJECTION, SCRIPT_COMMENT};
pub(crate) use self::session::{NODE_PORT, Session, start_dynamic_node};
pub(crate) use self::slurm_client::error_of;

use crate::cluster::{self};
use crate::world::env::{ProcessRef, SimEnv};
use crate::world::process::{self, ProcKey};
use crate::world::{MachineId, TaskFuture};

/// Starts a component on a client's machine.
pub(crate) fn start_client<F>(
    machine: MachineId,
    name: &str,
    uid: u32,
    body: impl FnOnce(SimEnv) -> F,
) -> ProcKey
where
    F: Future<Output = ()> + Send + 'static,
{
    process::start_component(machine, name, (uid, uid), |process| -> TaskFuture {
        Box::pin(body(SimEnv::new(ProcessRef { machine, process })))
    })
}

/// Writes these controllers into every machine's configuration, without triggering a reload.
pub(crate) fn configure_controllers(members: &[u64]) {
    let Some(cluster) = cluster::current() else { return };
    cluster.set_members(members.to_vec());
    flurm::configure_controllers(&cluster);
}

/// The Slurm release that client `number` speaks.
pub(crate) const fn release_of_client(number: u32) -> flurm_wire::Release {
    flurm_wire::Release::ALL[number as usize % flurm_wire::Release::ALL.len()]
}
