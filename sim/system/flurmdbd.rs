//! flurmdbd on SQLite, as a service of one machine.

use std::rc::Rc;

use flurm_conf::DbdConf;
use flurm_ctld::Identity;
use flurm_host::dbd::daemon;
use flurm_host::{LogControl, Notify};

use super::flurm::log_exit;
use crate::cluster::Cluster;
use crate::world::env::{ProcessRef, SimEnv};
use crate::world::ident::SLURM;
use crate::world::{self, TaskFuture};

/// The name of the service.
pub(crate) const FLURMDBD: &str = "flurmdbd";
const PATH: &str = "/etc/slurm/slurmdbd.conf";
const TEXT: &str = "DbdHost=localhost\nSlurmUser=slurm\nAuthType=auth/munge\n\
    StorageType=accounting_storage/sqlite\nStorageLoc=/var/lib/flurm/accounting.db\n";

/// Installs slurmdbd.conf and starts the daemon.
pub(crate) fn start(cluster: &Cluster) {
    let machine = cluster.dbd_host();
    world::with(|w| w.machine_mut(machine).disk.install(PATH.as_ref(), TEXT.as_bytes()))
        .expect("a new disk has room for a configuration");
    let make = |place: ProcessRef| -> TaskFuture {
        Box::pin(async move { log_exit(FLURMDBD, run(SimEnv::new(place)).await) })
    };
    cluster.add(machine, FLURMDBD, SLURM, Rc::new(make));
}

async fn run(env: SimEnv) -> Result<(), String> {
    let options = daemon::Options {
        path: PATH.into(),
        conf: DbdConf::parse(&|_| Ok(TEXT.to_owned()), PATH).expect("the text is valid"),
        own: Identity { uid: SLURM.0, gid: SLURM.1 }.into(),
        reload: Notify::default(),
        log: LogControl::default(),
    };
    daemon::run(env, options, std::future::pending()).await.map_err(|error| error.to_string())
}
