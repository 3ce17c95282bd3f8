//! `rt::Env` for a simulated process: its machine's clocks, disk, processes, users and network.

use std::fmt::Debug;
use std::sync::Arc;

use flurm_rt::{Database, Env, Location, Stored};
use flurm_store::Schema;

use super::MachineId;
use super::clock::SimClock;
use super::fs::SimFs;
use super::ident::SimIdent;
use super::proc::SimProc;
use super::process::ProcKey;
use crate::engine::{EngineNet, SimRt};

/// Identifies a process and its machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProcessRef {
    /// The machine.
    pub machine: MachineId,
    /// The process.
    pub process: ProcKey,
}

/// The environment of a simulated process.
pub struct SimEnv {
    place: ProcessRef,
    net: EngineNet,
    fs: SimFs,
    clock: SimClock,
    proc: SimProc,
    ident: SimIdent,
}

impl SimEnv {
    /// Creates the environment of a process.
    pub fn new(place: ProcessRef) -> Self {
        Self {
            place,
            net: EngineNet::new(place),
            fs: SimFs(place),
            clock: SimClock(place),
            proc: SimProc(place),
            ident: SimIdent,
        }
    }

    /// The process that owns this environment.
    pub fn place(&self) -> ProcessRef {
        self.place
    }
}

impl Clone for SimEnv {
    fn clone(&self) -> Self {
        Self::new(self.place)
    }
}

impl Debug for SimEnv {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.place.fmt(f)
    }
}

impl Env for SimEnv {
    type Rt = SimRt;
    type Net = EngineNet;
    type Fs = SimFs;
    type Clock = SimClock;
    type Proc = SimProc;
    type Ident = SimIdent;

    fn net(&self) -> &EngineNet {
        &self.net
    }

    fn fs(&self) -> &SimFs {
        &self.fs
    }

    fn clock(&self) -> &SimClock {
        &self.clock
    }

    fn proc(&self) -> &SimProc {
        &self.proc
    }

    fn ident(&self) -> &SimIdent {
        &self.ident
    }

    fn random(&self, bytes: &mut [u8]) {
        super::with(|w| w.rng.components.fill(bytes));
    }

    fn hostname(&self) -> String {
        super::with(|w| w.machine(self.place.machine).name.clone())
    }

    fn open_database(
        &self,
        location: &Location,
        _: &'static Schema,
    ) -> Stored<'_, Arc<dyn Database>> {
        Box::pin(super::database::open(self.place.machine, location.clone()))
    }
}
