//! The executable of a simulated daemon. An earlier release is this code with a lower cluster
//! version, and a reload is an exit and a quick restart: sockets are not inherited.

use std::sync::Arc;

use flurm_base::BoxError;
use flurm_host::PlantedPanics;
use flurm_host::admin::{Build, Executable};
use flurm_raft::Pending;

use crate::cluster;
use crate::world::MachineId;

/// The build that was installed when a daemon started.
pub(crate) struct SimExecutable {
    machine: MachineId,
    running: Build,
    panics: PlantedPanics,
}

fn installed(machine: MachineId, program: &str) -> Build {
    let cluster = cluster::current().expect("daemons run within a cluster");
    Build { cluster_version_max: cluster.installed(machine), ..Build::of(program) }
}

impl SimExecutable {
    pub(crate) fn start(machine: MachineId, program: &str) -> Arc<dyn Executable> {
        let panics =
            cluster::current().expect("daemons run within a cluster").planted_panics(machine);
        Arc::new(Self { machine, panics, running: installed(machine, program) })
    }
}

impl Executable for SimExecutable {
    fn running(&self) -> Build {
        self.running.clone()
    }

    fn planted_panics(&self) -> PlantedPanics {
        self.panics.clone()
    }

    fn check_installed(&self) -> Pending<'_, Result<Build, BoxError>> {
        Box::pin(std::future::ready(Ok(installed(self.machine, &self.running.program))))
    }

    fn prepare_exec(&self) -> Result<(), BoxError> {
        cluster::current().expect("daemons run within a cluster").prepare_reload(self.machine);
        Ok(())
    }
}
