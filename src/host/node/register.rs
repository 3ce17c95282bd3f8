//! Node registration: reports the hardware and the live attempts to the controllers.

use std::path::Path;
use std::sync::atomic::Ordering;
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_base::{AttemptId, JobId};
use flurm_node::launch::is_unallocated;
use flurm_node::machine;
use flurm_rt::{AsyncRuntime, Clock, Env, Fs, Mutex as _, Proc};
use flurm_wire::launch_fields::{SpoolEntry, term_of};
use flurm_wire::messages::SlurmdStatus;
use flurm_wire::records::NodeRegistration;
use flurm_wire::{BATCH_STEP, EXTERN_STEP, Errno, Message, StepId, UnixTime};

use crate::net::controllers::is_refused;
use crate::net::rpc::{RpcError, return_code};
use crate::node::resources::detect;
use crate::node::state::NodeDaemon;
use crate::node::trial::discovery::{self, discover};
use crate::node::trial::slurmctld;

/// Asks for the list of trackable resources (slurm_protocol_defs.h, `SLURMD_REG_FLAG_RESP`).
const FLAG_WANTS_ANSWER: u16 = 2;
/// Marks a dynamic node (slurm_protocol_defs.h, `DYN_NODE_NORM`).
const DYNAMIC_NORM: u8 = 2;
/// Initial retry delay; doubles up to [`PAUSE_MAX`].
static PAUSE_MIN: Knob<Duration> = Knob::new(
    "host.node_register.pause_min",
    Duration::from_millis(100),
    Duration::from_millis(1),
    Duration::from_secs(2),
);
/// Maximum retry delay.
static PAUSE_MAX: Knob<Duration> = Knob::new(
    "host.node_register.pause_max",
    Duration::from_secs(5),
    Duration::from_secs(2),
    Duration::from_secs(20),
);
/// How long the first registration waits for the reports of scripts that exited before the boot.
const EXIT_REPORTS_MAX: Duration = Duration::from_secs(600);
/// Delay of a registration for a request that could not be read.
const UNREADABLE_DELAY: Duration = Duration::from_secs(1);
/// How long a client's request waits for the first registration; below `MessageTimeout`'s default.
const CLIENT_WAIT_MAX: Duration = Duration::from_secs(4);
const CLIENT_WAIT_PAUSE: Duration = Duration::from_millis(20);
/// Maximum size of a `/proc` file, bytes.
const TEXT_MAX: usize = 1 << 20;

/// Records the time of a controller request.
pub(crate) fn record_contact<E: Env>(daemon: &NodeDaemon<E>) {
    daemon.registrar().last_contact.store(daemon.env().clock().wall().secs(), Ordering::Relaxed);
}

/// Builds the reply for `scontrol show slurmd`.
pub(crate) async fn status<E: Env>(daemon: &NodeDaemon<E>) -> Message {
    let found = registration(daemon).await;
    let mut steps = Vec::new();
    for attempt in daemon.live_attempts() {
        let (job, parts) = (attempt.job, attempt.parts().await);
        steps.extend(parts.iter().map(|part| match part.step {
            None => job.to_string(),
            Some(EXTERN_STEP) => format!("{job}.extern"),
            Some(step) => format!("{job}.{step}"),
        }));
    }
    let conf = daemon.setup().conf();
    let text = |key: &str| Some(conf.text(key).to_owned()).filter(|text| !text.is_empty());
    let level = conf.number("SlurmdDebug").and_then(|level| u16::try_from(level).ok());
    Message::ResponseSlurmdStatus(Box::new(SlurmdStatus {
        booted: found.slurmd_start_time,
        last_slurmctld_msg: UnixTime(daemon.registrar().last_contact.load(Ordering::Relaxed)),
        slurmd_debug: level.unwrap_or(0),
        actual_cpus: found.cpus,
        actual_boards: found.boards,
        actual_sockets: found.sockets,
        actual_cores: found.cores,
        actual_threads: found.threads,
        actual_real_mem: found.real_memory,
        actual_tmp_disk: found.tmp_disk,
        pid: daemon.env().proc().own_pid(),
        hostname: found.node_name,
        slurmd_logfile: text("SlurmdLogFile"),
        step_list: Some(if steps.is_empty() { "NONE".to_owned() } else { steps.join(", ") }),
        version: found.version,
    }))
}

/// Retries registration until the controllers accept it.
pub(crate) async fn register_until_accepted<E: Env>(daemon: NodeDaemon<E>) {
    crate::node::power::check_at_start(&daemon).await;
    let exits = Box::pin(crate::node::job::resume::report_exits_before_boot(&daemon));
    if E::Rt::timeout(EXIT_REPORTS_MAX, exits).await.is_err() {
        tracing::warn!("registering although the ends of some jobs are not reported");
    }
    until_accepted(&daemon, None).await;
    tracing::info!("node {} is registered", daemon.conf().name);
}

/// Repeats a registration until it is accepted. `activated` are features that have just been set.
pub(super) async fn until_accepted<E: Env>(daemon: &NodeDaemon<E>, activated: Option<&str>) {
    let mut pause = PAUSE_MIN.get();
    while !register_with(daemon, activated).await {
        E::Rt::sleep(pause).await;
        pause = (pause * 2).min(PAUSE_MAX.get());
    }
}

/// Returns whether this node is registered, or becomes so within [`CLIENT_WAIT_MAX`]. The
/// controllers keep allocating a node while its daemon restarts.
pub(crate) async fn wait_until_registered<E: Env>(daemon: &NodeDaemon<E>) -> bool {
    let registered = async {
        tracing::debug!("a request waits for this node's registration");
        while !daemon.registrar().is_registered() {
            E::Rt::sleep(CLIENT_WAIT_PAUSE).await;
        }
    };
    daemon.registrar().is_registered() || E::Rt::timeout(CLIENT_WAIT_MAX, registered).await.is_ok()
}

/// Registers again at a controller's request, unless a registration is in progress.
pub(crate) async fn register_now<E: Env>(daemon: NodeDaemon<E>) {
    let registrar = daemon.registrar();
    if !registrar.is_registered() || registrar.busy.swap(true, Ordering::AcqRel) {
        return;
    }
    register(&daemon).await;
    daemon.registrar().busy.store(false, Ordering::Release);
}

/// Returns whether a launch from flurmctld may run now. One without a term was built for the slurmd
/// that this daemon has replaced, and the controller sends it again in flurmd's form.
pub(crate) fn accepts_launch<E: Env>(daemon: &NodeDaemon<E>, spank_job_env: &[String]) -> bool {
    daemon.registrar().is_registered() && term_of(spank_job_env) != 0
}

/// Answers a launch that is addressed to another run of this daemon. The controllers may have
/// committed that run's registration last, so this one registers again.
pub(crate) fn refuse_other_run<E: Env>(daemon: &NodeDaemon<E>) -> Errno {
    crate::task::detach::<E>(register_now(daemon.clone()));
    Errno::EAGAIN
}

/// Registers after a controller's request in a protocol that FLURM does not read. slurmctld uses its
/// oldest for a node that it has no record of, and 22.05 even to abort the jobs that the node's
/// first registration lists.
///
/// The request cannot be authenticated, so those within [`UNREADABLE_DELAY`] count as one.
pub(crate) fn register_for_unreadable_request<E: Env>(daemon: &NodeDaemon<E>) {
    if daemon.registrar().is_due.swap(true, Ordering::AcqRel) {
        return;
    }
    let daemon = daemon.clone();
    crate::task::detach::<E>(async move {
        E::Rt::sleep(UNREADABLE_DELAY).await;
        daemon.registrar().is_due.store(false, Ordering::Release);
        register_now(daemon).await;
    });
}

/// Sends a registration. Unless flurmctld is expected and answers, identifies the controller too.
async fn exchange<E: Env>(
    daemon: &NodeDaemon<E>,
    activated: Option<&str>,
) -> Result<Message, RpcError> {
    let send = async || {
        let mut own = Box::new(registration(daemon).await);
        Box::pin(super::features::report(daemon, &mut own, activated)).await;
        let message = Message::MessageNodeRegistrationStatus(own);
        daemon.setup().controllers().call(&message).await
    };
    let unidentified = || RpcError::NotSent("no controller was identified".to_owned());
    // slurmctld answers a dynamic node as flurmctld does, and keeps the first report of a node's
    // cores for its GRES.
    if slurmctld(daemon).is_some() || daemon.dynamic().is_some() || daemon.conf().gres.is_some() {
        return if discover(daemon).await { send().await } else { Err(unidentified()) };
    }
    let began = daemon.env().clock().monotonic();
    let reply = send().await;
    let may_be_slurmctld = match &reply {
        Ok(Message::ResponseNodeRegistration(answer)) => answer.node_name.is_none(),
        Ok(reply) => {
            is_refused(reply) || return_code(reply).is_ok_and(|it| it == Errno::SLURM_SUCCESS)
        }
        Err(RpcError::NoReply(_)) => {
            daemon.env().clock().monotonic() - began < daemon.setup().message_timeout()
        }
        Err(_) => false,
    };
    if !may_be_slurmctld {
        return reply;
    }
    match (discover(daemon).await, slurmctld(daemon)) {
        (true, Some(_)) => send().await,
        (true, None) => reply,
        (false, _) => reply.and_then(|it| is_refused(&it).then_some(it).ok_or_else(unidentified)),
    }
}

/// Registers once. Returns whether the controllers have accepted it.
pub(crate) async fn register<E: Env>(daemon: &NodeDaemon<E>) -> bool {
    register_with(daemon, None).await
}

async fn register_with<E: Env>(daemon: &NodeDaemon<E>, activated: Option<&str>) -> bool {
    let _guard = daemon.registration_lock().lock().await;
    let accepted = match Box::pin(exchange(daemon, activated)).await {
        Ok(Message::ResponseNodeRegistration(answer)) => {
            let tres = answer.tres_list.unwrap_or_default();
            let controllers = daemon.setup().controllers();
            controllers.set_controller(controllers.controller().with_tres(&tres));
            discovery::save(daemon).await
        }
        Ok(reply) => match return_code(&reply) {
            Ok(Errno::SLURM_SUCCESS) => true,
            Ok(errno) => {
                tracing::warn!("the controllers refused this node's registration: {errno}");
                false
            }
            Err(error) => {
                tracing::warn!("registration failed: {error}");
                false
            }
        },
        Err(error) => {
            tracing::debug!("registration failed: {error}");
            false
        }
    };
    if accepted {
        daemon.registrar().registered.store(true, Ordering::Release);
        crate::task::detach::<E>(crate::node::job::attempts::repeat_completions(daemon.clone()));
    }
    accepted
}

/// Returns `/proc/meminfo` and `/proc/loadavg`; empty if unreadable.
pub(crate) async fn texts<E: Env>(daemon: &NodeDaemon<E>) -> (String, String) {
    (text(daemon, "/proc/meminfo").await, text(daemon, "/proc/loadavg").await)
}

async fn text<E: Env>(daemon: &NodeDaemon<E>, path: &str) -> String {
    let bytes = daemon.env().fs().read(Path::new(path), TEXT_MAX).await.unwrap_or_default();
    String::from_utf8_lossy(&bytes).trim_end().to_owned()
}

/// Returns the size of the file system at `TmpFS`; 0 if there is none.
async fn tmp_disk_mib<E: Env>(daemon: &NodeDaemon<E>) -> u32 {
    let node = daemon.conf();
    let path = flurm_conf::Paths::for_node(&daemon.setup().conf().paths.tmp_fs, node);
    match daemon.env().fs().capacity(Path::new(&path)).await {
        Ok(bytes) => u32::try_from(bytes >> 20).unwrap_or(u32::MAX),
        Err(error) if error.kind() == std::io::ErrorKind::Unsupported => node.tmp_disk_mib,
        Err(error) => {
            tracing::warn!("could not measure TmpFS {path}: {error}");
            0
        }
    }
}

/// Returns the processors to report: those found, or the configured ones if they are unknown.
///
/// slurmctld sizes its core bitmaps by the report, so it gets the configured ones unless the
/// hardware is short of them, as from slurmd.
async fn processors<E: Env>(daemon: &NodeDaemon<E>) -> machine::Processors {
    let node = daemon.conf();
    let configured = machine::Processors {
        cpus: node.cpus,
        sockets: node.sockets,
        cores_per_socket: node.cores_per_socket,
        threads_per_core: node.threads_per_core,
    };
    let found = machine::processors(&detect::cpuinfo(daemon.env(), &daemon.setup().conf()).await);
    let overrides = daemon.setup().conf().slurmd_parameters.has("config_overrides");
    let is_slurmctld = slurmctld(daemon).is_some();
    let is_reported =
        |found: &machine::Processors| !is_slurmctld || !overrides && found.cpus < configured.cpus;
    found.filter(is_reported).unwrap_or(configured)
}

async fn registration<E: Env>(daemon: &NodeDaemon<E>) -> NodeRegistration {
    let conf = daemon.conf();
    let clock = daemon.env().clock();
    let now = clock.wall();
    let (meminfo, loadavg) = texts(daemon).await;
    let memory = machine::memory(&meminfo);
    let found = processors(daemon).await;
    let release = text(daemon, "/proc/sys/kernel/osrelease").await;
    let version = text(daemon, "/proc/sys/kernel/version").await;
    let os = text(daemon, "/proc/sys/kernel/ostype").await;
    let tmp_disk = tmp_disk_mib(daemon).await;
    // The controllers would kill a job that they do not know.
    let live: Vec<_> = daemon.ledger().live().filter(|(job, ..)| !is_unallocated(*job)).collect();
    let step = |&(job, attempt, _): &(JobId, AttemptId, _)| {
        // After only a prolog launch, the controllers must not consider the script launched.
        let step =
            if daemon.ledger().awaits_script(job, attempt) { EXTERN_STEP } else { BATCH_STEP };
        StepId::step(job.0, step).with_sluid(attempt.0)
    };
    let mut step_id: Vec<StepId> = live.iter().map(step).collect();
    // slurmctld tells srun that a step is missing unless it is listed.
    for (job, attempt, _) in if slurmctld(daemon).is_some() { live } else { Vec::new() } {
        let parts = daemon.attempt(job, attempt).parts().await;
        let steps = parts.iter().filter_map(|part| part.step);
        step_id.extend(steps.map(|step| StepId::numbered(job.0, step).with_sluid(attempt.0)));
    }
    let record = &daemon.boot().record;
    let first_run = record.first_run().filter(|_| !daemon.registrar().is_registered());
    let spool = SpoolEntry { id: record.spool_id(), first_run };
    NodeRegistration {
        timestamp: UnixTime(now.secs()),
        slurmd_start_time: UnixTime(daemon.started().secs()),
        hostname: Some(daemon.env().hostname()),
        node_name: Some(conf.name.clone()),
        arch: Some(std::env::consts::ARCH.to_owned()),
        os: (!os.is_empty()).then(|| format!("{os} {release} {version}")),
        cpus: found.cpus,
        boards: 1,
        sockets: found.sockets,
        cores: found.cores_per_socket,
        threads: found.threads_per_core,
        real_memory: if memory.total_mib > 0 { memory.total_mib } else { conf.real_memory_mib },
        tmp_disk,
        up_time: u32::try_from(now.since(daemon.booted()).as_secs()).unwrap_or(u32::MAX),
        hash_val: daemon.setup().conf().hash,
        cpu_load: machine::load_hundredths(&loadavg).unwrap_or(0),
        free_mem: memory.free_mib,
        step_id,
        flags: FLAG_WANTS_ANSWER,
        dynamic_type: daemon.dynamic().map_or(0, |_| DYNAMIC_NORM),
        dynamic_conf: daemon.dynamic().map(str::to_owned),
        dynamic_feature: slurmctld(daemon).is_none().then(|| spool.text()),
        version: Some(env!("CARGO_PKG_VERSION").to_owned()),
        gres_info: daemon.inventory().gres.registration(),
        ..NodeRegistration::default()
    }
}
