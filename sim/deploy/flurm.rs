//! The full system: controllers, node daemons and step daemons, with generated configuration files.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::rc::Rc;
use std::sync::Arc;

use flurm_base::Rng;
use flurm_ctld::Identity;
use flurm_host::{LogControl, Notify, controller, node};
use flurm_raft::Replicated;

use crate::cluster::{CONTROLLER, Cluster, NODE};
use crate::fault::note_node_exit;
use crate::light::Light;
use crate::replicas;
use crate::scenario::{Accounting, ConsensusMode, Scenario};
use crate::site::{Accounts, FIXED_SETTINGS, Site};
use crate::steps::Tap;
use crate::system::executable::SimExecutable;
use crate::system::flurm::{
    CONF, FLURM_CONF, KEY, cluster_name, controller_lines, log_exit, peer_lines, program,
};
use crate::workload;
use crate::world::env::{ProcessRef, SimEnv};
use crate::world::ident::SLURM;
use crate::world::programs::NODE_POWER;
use crate::world::{self, MILLI, MachineId, TaskFuture};

/// The initial auth/slurm key.
const SLURM_KEY: &[u8] = b"the key that all simulated machines share";

fn slurm_conf(scenario: &Scenario, cluster: &Cluster, site: usize) -> String {
    let mut text = format!("ClusterName={}\nJobFileAppend=1\n", cluster_name(site));
    let facts = |id: MachineId| {
        world::with(|w| {
            let machine = w.machine(id);
            let by_name = scenario.cluster.by_name.then(|| machine.name.clone());
            (machine.name.clone(), by_name.unwrap_or_else(|| machine.ip.to_string()))
        })
    };
    let mut line = |words: std::fmt::Arguments<'_>| {
        writeln!(text, "{words}").expect("writing to a string cannot fail");
    };
    line(format_args!("{}", controller_lines(cluster, site, scenario.cluster.by_name)));
    line(format_args!("SlurmctldPort={}", cluster.client_port));
    for fixed in FIXED_SETTINGS {
        line(format_args!("{fixed}"));
    }
    for (store, key) in cluster.stores().into_iter().zip(["Host", "BackupHost"]) {
        line(format_args!("AccountingStorage{key}={}", facts(store).1));
    }
    if scenario.cluster.accounting != Accounting::None {
        line(format_args!("AccountingStorageType=accounting_storage/slurmdbd"));
    }
    for extra in &scenario.cluster.conf {
        line(format_args!("{extra}"));
    }
    for (nth, id) in cluster.nodes_of(site).iter().enumerate() {
        let (name, addr) = facts(*id);
        let feature = workload::feature_of(nth + 1);
        let (cpus, memory) = (scenario.cluster.cpus, scenario.cluster.memory_mib);
        line(format_args!(
            "NodeName={name} NodeAddr={addr} CPUs={cpus} RealMemory={memory} Features={feature}"
        ));
    }
    let each = cluster.nodes_of(site).len();
    let nodes = format!("Nodes=n[{}-{}]", site * each + 1, (site + 1) * each);
    line(format_args!("PartitionName=main {nodes} Default=YES MaxTime=INFINITE State=UP"));
    if cluster.sites() > 1 {
        line(format_args!("PartitionName={} {nodes} MaxTime=INFINITE", cluster_name(site)));
    }
    text
}

/// Generates the controllers' flurm.conf, with a random heartbeat interval.
fn flurm_conf(scenario: &Scenario, cluster: &Cluster, rng: &mut Rng) -> String {
    let heartbeat_ms = scenario.world.heartbeat.draw(rng) / MILLI;
    let (least, most) = (heartbeat_ms * 3, heartbeat_ms * 8);
    let mut text = format!(
        "HeartbeatInterval={heartbeat_ms}ms\nElectionTimeoutMin={least}ms\n\
         ElectionTimeoutMax={most}ms\n"
    );
    if scenario.cluster.spare_controllers > 0 {
        text.push_str(&peer_lines(cluster));
    }
    if scenario.cluster.accounting == Accounting::Embedded {
        text.push_str("AccountingStorage=embedded\n");
    }
    if is_fence(scenario) {
        text.push_str("FenceProgram=SuspendProgram\n");
    }
    for extra in &scenario.cluster.flurm_conf {
        text.push_str(extra);
        text.push('\n');
    }
    text
}

/// Installs `/proc/cpuinfo`, `/proc/meminfo` and the boot ID.
fn install_machine_facts(machine: MachineId) {
    world::with(|w| {
        let (cpus, memory) = (w.machine(machine).cpus, w.machine(machine).memory_mib);
        let node =
            w.history.evidence.site.nodes.iter().find(|it| it.name == w.machine(machine).name);
        let (cores, threads) = node.and_then(|it| it.layout()).unwrap_or((cpus.into(), 1));
        let mut cpuinfo = String::new();
        for cpu in 0..u64::from(cpus) {
            let (socket, core) = (cpu / threads / cores, cpu / threads % cores);
            write!(cpuinfo, "processor\t: {cpu}\nphysical id\t: {socket}\ncore id\t: {core}\n\n")
                .expect("writing to a string cannot fail");
        }
        let kib = memory * 1024;
        let meminfo = format!("MemTotal: {kib} kB\nMemFree: {kib} kB\nMemAvailable: {kib} kB\n");
        world::process::install_boot_id(w, machine);
        let disk = &mut w.machine_mut(machine).disk;
        for (path, text) in [("/proc/cpuinfo", cpuinfo), ("/proc/meminfo", meminfo)] {
            disk.install(PathBuf::from(path).as_path(), text.as_bytes())
                .expect("a new disk has room for small files");
        }
    });
}

/// Tells the oracles the scenario's `MinJobAge`.
fn record_purging(scenario: &Scenario) {
    let age = scenario.cluster.conf.iter().rev().find_map(|line| line.strip_prefix("MinJobAge="));
    world::with(|w| {
        w.history.purges = age.is_some();
        w.history.min_job_age_s = age.and_then(|secs| secs.trim().parse().ok());
    });
}

/// Gives the site's files to the reference model.
fn record_site(scenario: &Scenario, cluster: &Cluster, conf: &str) {
    let (spec, accounts) = (&scenario.world, scenario.cluster.files.get("associations.conf"));
    world::with(|w| {
        let evidence = &mut w.history.evidence;
        evidence.site = Site::parse(conf);
        evidence.site.read_gres(&scenario.cluster.gres_conf);
        evidence.accounts = Accounts::parse(accounts.map_or("", String::as_str));
        evidence.has_commits =
            cluster.sites() == 1 && cluster.nodes.len() <= crate::commits::NODES_MAX;
        evidence.step_max = spec.latency.high() + spec.sync.high() + spec.work.high();
        evidence.fences_by_power_down = is_fence(scenario);
        evidence.clocks_drift = spec.clock_drift_ppm > 0;
        evidence.has_drawn_knobs = scenario.knobs == crate::scenario::Knobs::Drawn;
    });
}

fn install_flurm_conf(cluster: &Cluster, text: &str) {
    for machine in &cluster.controllers {
        world::with(|w| w.machine_mut(*machine).disk.install(FLURM_CONF.as_ref(), text.as_bytes()))
            .expect("a new disk has room for a configuration");
    }
}

/// Starts all daemons.
pub(super) fn start(scenario: &Scenario, cluster: &Rc<Cluster>, rng: &mut Rng) {
    record_purging(scenario);
    install_flurm_conf(cluster, &flurm_conf(scenario, cluster, rng));
    let conf_of = |site| Arc::new(slurm_conf(scenario, cluster, site).into_bytes());
    let confs: Vec<_> = (0..cluster.sites()).map(conf_of).collect();
    record_site(scenario, cluster, &String::from_utf8_lossy(&confs[0]));
    for machine in cluster.machines() {
        install_files(scenario, cluster, machine, &confs[cluster.site_of(machine)]);
        install_machine_facts(machine);
    }
    if scenario.cluster.accounting == Accounting::Flurmdbd {
        crate::system::flurmdbd::start(cluster);
    }
    let consensus = scenario.cluster.consensus;
    world::with(|w| w.set_programs(Rc::new(program)));
    for machine in &cluster.controllers {
        let make = move |place: ProcessRef| -> TaskFuture {
            let env = SimEnv::new(place);
            Box::pin(async move {
                let own = Identity { uid: SLURM.0, gid: SLURM.1 }.into();
                let (conf, lua, wake) = (CONF.into(), "flurmlua".into(), Notify::default());
                let log_control = LogControl::default();
                let options = controller::Options {
                    conf,
                    host: None,
                    own,
                    bell: wake,
                    dial: log_control,
                    lua,
                };
                let executable = SimExecutable::start(place.machine, CONTROLLER);
                let never = std::future::pending();
                let ended = match (workload::check_ownership(place).await, consensus) {
                    (Err(reason), _) => Err(reason),
                    (Ok(()), ConsensusMode::Full) => {
                        controller::run_as(env, options, Tap(Replicated), executable, never)
                            .await
                            .map_err(|error| error.to_string())
                    }
                    (Ok(()), ConsensusMode::Light) => {
                        controller::run_as(env, options, Tap(Light), executable, never)
                            .await
                            .map_err(|error| error.to_string())
                    }
                };
                if let Err(reason) = &ended {
                    replicas::note_exit(place.machine, reason);
                    workload::note_refusal(place.machine, reason);
                }
                log_exit("flurmctld", ended);
            })
        };
        cluster.add(*machine, CONTROLLER, SLURM, Rc::new(make));
    }
    start_nodes(cluster);
}

fn start_nodes(cluster: &Cluster) {
    for machine in &cluster.nodes {
        let make = |place: ProcessRef| -> TaskFuture {
            let env = SimEnv::new(place);
            Box::pin(async move {
                let options = node::Options {
                    boots: false,
                    dynamic: None,
                    conf: PathBuf::from(CONF),
                    node_name: None,
                    stepd: PathBuf::from("/usr/sbin/flurmstepd"),
                    own: Identity { uid: 0, gid: 0 }.into(),
                    bell: Notify::default(),
                    dial: LogControl::default(),
                };
                let executable = SimExecutable::start(place.machine, NODE);
                let never = std::future::pending();
                let ended = node::run_as(env, options, executable, never)
                    .await
                    .map_err(|error| error.to_string());
                log_exit("flurmd", ended.inspect_err(|it| note_node_exit(place.machine, it)));
            })
        };
        cluster.add(*machine, NODE, (0, 0), Rc::new(make));
    }
}

/// Installs the configuration files and the key on a machine.
fn install_files(scenario: &Scenario, cluster: &Cluster, machine: MachineId, conf: &Arc<Vec<u8>>) {
    let others_conf = scenario.cluster.flurm_conf.join("\n") + "\n";
    let path = PathBuf::from(CONF);
    world::with(|w| {
        let disk = &mut w.machine_mut(machine).disk;
        disk.install_shared(&path, conf)?;
        disk.install(KEY.as_ref(), SLURM_KEY)
    })
    .expect("a new disk has room for a configuration");
    if !scenario.cluster.flurm_conf.is_empty() && !cluster.controllers.contains(&machine) {
        let path = PathBuf::from(CONF).with_file_name("flurm.conf");
        world::with(|w| w.machine_mut(machine).disk.install(&path, others_conf.as_bytes()))
            .expect("a new disk has room for a configuration");
    }
    for (name, text) in &scenario.cluster.files {
        let path = PathBuf::from(CONF).with_file_name(name);
        world::with(|w| w.machine_mut(machine).disk.install(&path, text.as_bytes()))
            .expect("a new disk has room for a configuration");
    }
    if !scenario.cluster.gres_conf.is_empty() {
        let text = scenario.cluster.gres_conf.join("\n") + "\n";
        let path = PathBuf::from(CONF).with_file_name("gres.conf");
        world::with(|w| w.machine_mut(machine).disk.install(&path, text.as_bytes()))
            .expect("a new disk has room for a configuration");
        let lines = flurm_conf::GresConf::parse(&|_| Ok(text.clone()), "gres.conf");
        for file in lines.into_iter().flat_map(|conf| conf.lines).flat_map(|line| line.files) {
            world::with(|w| w.machine_mut(machine).disk.install(file.as_ref(), b""))
                .expect("a new disk has room for a device file");
        }
    }
}

/// Whether the simulated site declares its `SuspendProgram` a fence: it switches machines off, and
/// the scenario names no `FenceProgram`.
fn is_fence(scenario: &Scenario) -> bool {
    let has = |lines: &[String], text: &str| lines.iter().any(|line| line.contains(text));
    has(&scenario.cluster.conf, &format!("{NODE_POWER} off"))
        && has(&scenario.cluster.conf, "ResumeProgram=")
        && !has(&scenario.cluster.flurm_conf, "FenceProgram=")
}
