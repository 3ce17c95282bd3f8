//! Starts a scenario's system and its clients in a new world.

mod flurm;

use std::rc::Rc;

use flurm_base::Rng;
use flurm_rt::Env;

use crate::cluster::{Cluster, MUNGED};
use crate::scenario::Scenario;
use crate::spec::{Accounting, ConsensusMode, System};
use crate::system::slurm_client::SlurmClient;
use crate::system::{log, start_client};
use crate::workload::{ClientApi, ClientContext, WorkloadSpec};
use crate::world::env::{ProcessRef, SimEnv};
use crate::world::process::ProcKey;
use crate::world::{self, MachineId, TaskFuture, munged};

/// Adds munged as a service of a machine.
fn add_munged(cluster: &Cluster, machine: MachineId, key: u64) {
    let make = move |place: ProcessRef| -> TaskFuture {
        Box::pin(async move {
            // munged runs until it is killed; an error means that its socket is already bound.
            let ended = munged::run(place.machine, key).await;
            assert!(ended.is_ok(), "munged could not start: {ended:?}");
        })
    };
    cluster.add(machine, MUNGED, (0, 0), Rc::new(make));
}

/// Starts the system of a scenario.
pub(crate) fn start(scenario: &Scenario, cluster: &Rc<Cluster>, rng: &Rng) {
    let key = rng.child("munge key").next_u64();
    for machine in cluster.machines() {
        add_munged(cluster, machine, key);
    }
    if scenario.cluster.consensus == ConsensusMode::Light {
        crate::light::begin(&rng.child("light"), cluster.sites());
    }
    let spec = &scenario.cluster;
    let members = 1..=u64::from(spec.controllers.saturating_sub(spec.spare_controllers));
    cluster.set_members(members.collect());
    cluster.set_stores(match spec.accounting {
        Accounting::None => Vec::new(),
        Accounting::Embedded => cluster.controllers.clone(),
        Accounting::Flurmdbd => vec![cluster.dbd_host()],
    });
    if let Some(version) = scenario.workload.iter().find_map(|one| one.workload().first_version()) {
        cluster.install(&cluster.machines(), version);
    }
    if let Some(bytes) = scenario.workload.iter().find_map(|one| one.workload().disk_bytes()) {
        world::with(|w| w.history.evidence.has_finite_disks = true);
        for machine in cluster.controllers.iter().chain(&cluster.nodes) {
            world::with(|w| w.machine_mut(*machine).disk.capacity = bytes);
        }
    }
    match scenario.cluster.system {
        System::Log => start_log(scenario, cluster),
        System::Flurm => flurm::start(scenario, cluster, &mut rng.child("flurm.conf")),
    }
}

/// Starts the clients of a scenario and returns those that the run must wait for.
pub(crate) fn start_clients(scenario: &Scenario, cluster: &Rc<Cluster>, rng: &Rng) -> Vec<ProcKey> {
    match scenario.cluster.system {
        System::Log => {
            let make = |env: SimEnv, number, _uid| log::Client::new(env, number);
            clients_with(scenario, cluster, rng, make)
        }
        System::Flurm => clients_with(scenario, cluster, rng, SlurmClient::new),
    }
}

/// Client ID of the built-in queue observer.
const OBSERVER: u32 = 1_000;
/// Client ID of the auditor.
const AUDITOR: u32 = 1_001;

/// Starts a client that reads every accounting store once.
pub(crate) fn start_auditor(cluster: &Rc<Cluster>, rng: &Rng) -> ProcKey {
    let who = ClientIdentity { client: AUDITOR, nth: 0, of: 1, uid: 0 };
    start_workload_client(cluster, &WorkloadSpec::auditor(), who, rng, SlurmClient::new)
}

fn clients_with<C: ClientApi + 'static>(
    scenario: &Scenario,
    cluster: &Rc<Cluster>,
    rng: &Rng,
    make: impl Fn(SimEnv, u32, u32) -> C + Copy + Send + 'static,
) -> Vec<ProcKey> {
    let users = world::with(|w| w.users.ordinary());
    let mut working = Vec::new();
    let mut number = 0;
    for (index, spec) in scenario.workload.iter().enumerate() {
        let rng = rng.child_at("workload", index as u64);
        let of = u64::from(spec.workload().clients());
        for nth in 0..of {
            let operates = spec.workload().operates();
            let uid = if operates { 0 } else { users[number as usize % users.len()] };
            let place = ClientIdentity { client: number, nth, of, uid };
            let process = start_workload_client::<C>(cluster, spec, place, &rng, make);
            if spec.workload().ends() {
                working.push(process);
            }
            number += 1;
        }
    }
    let rng = rng.child("observer");
    let place = ClientIdentity { client: OBSERVER, nth: 0, of: 1, uid: 0 };
    let observer = WorkloadSpec::observer_for(scenario.faults_for);
    start_workload_client::<C>(cluster, &observer, place, &rng, make);
    working
}

/// A client's position in its workload, and its uid.
#[derive(Clone, Copy)]
struct ClientIdentity {
    client: u32,
    nth: u64,
    of: u64,
    uid: u32,
}

/// Starts one client of a workload on its machine.
fn start_workload_client<C: ClientApi + 'static>(
    cluster: &Rc<Cluster>,
    spec: &WorkloadSpec,
    who: ClientIdentity,
    rng: &Rng,
    make: impl Fn(SimEnv, u32, u32) -> C + Copy + Send + 'static,
) -> ProcKey {
    let ClientIdentity { client, nth, of, uid } = who;
    let machine = cluster.logins[client as usize % cluster.logins.len()];
    start_client(machine, "client", uid, |env| {
        let lane = env.hostname();
        let api = Box::new(make(env, client, uid));
        let own = rng.child_at("client", nth);
        let ctx = ClientContext { client, nth, of, lane, api, rng: own, shared: rng.clone() };
        spec.workload().start(ctx)
    })
}

/// Starts a replica of the bare log on every controller.
pub(crate) fn start_log(scenario: &Scenario, cluster: &Rc<Cluster>) {
    log::start_replicas(scenario.cluster.consensus, cluster);
}
