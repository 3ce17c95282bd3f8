//! Starts step daemons.

use std::path::Path;

use flurm_base::slurm::{BATCH_STEP, EXTERN_STEP, INTERACTIVE_STEP};
use flurm_base::{CgroupLimits, JobId, steps};
use flurm_node::pmix::is_library_variable;
use flurm_rt::{Env, ForkServer, Handed, Output, Proc, Spawn};

use super::error::PrepareError;
use crate::auth::keyring::KeyFiles;
use crate::node::job::attempts::Attempt;
use crate::node::job::cgroup_paths;
use crate::node::resources::energy;
use crate::node::spank;
use crate::node::state::NodeDaemon;

/// Spawns the step daemon for a launch record. `handed` is an open I/O connection to srun.
///
/// # Errors
/// The step daemon could not be spawned.
pub(crate) async fn spawn<E: Env>(
    attempt: &Attempt<E>,
    (step, uid): (u32, u32),
    limits: &CgroupLimits,
    handed: Option<Handed>,
) -> Result<(), PrepareError> {
    let daemon = &attempt.daemon;
    let dir = if step == BATCH_STEP { attempt.dir() } else { attempt.dir().step(step) };
    energy::mark(daemon, &dir, &limits.part.closed_devices).await;
    cgroup_paths::place(attempt, uid).await;
    let text = |path: &Path| path.to_string_lossy().into_owned();
    let conf = text(daemon.setup().conf_path());
    let of_node = ["-f".into(), conf, "-N".into(), daemon.conf().name.clone()];
    let title = format!("{} {}", title(attempt.job, step), text(daemon.stepd()));
    let own = [title, "--folder".into(), text(dir.path()), "--spool".into(), text(dir.durable())];
    let argv = ["flurm-nursery".to_owned()].into_iter().chain(of_node.clone());
    let argv = argv.chain(["--nursery".into()]).collect();
    let spawn = Spawn {
        environment: environment(daemon),
        stdout: Output::Inherit,
        stderr: Output::Inherit,
        detached: true,
        handed,
        nursery: Some(ForkServer { argv, edition: daemon.generation() }),
        ..Spawn::new(daemon.stepd().clone(), own.into_iter().chain(of_node).collect())
    };
    let started = daemon.env().proc().spawn(spawn).await;
    started.map(|_| ()).map_err(PrepareError::SpawnStepd)
}

/// Returns slurmstepd's process title, by which health checks recognize the processes of jobs.
fn title(job: JobId, step: u32) -> String {
    let step = match steps::split(step) {
        (BATCH_STEP, _) => "batch".to_owned(),
        (EXTERN_STEP, _) => "extern".to_owned(),
        (INTERACTIVE_STEP, _) => "interactive".to_owned(),
        (step, None) => step.to_string(),
        (step, Some(component)) => format!("{step}+{component}"),
    };
    format!("slurmstepd: [{job}.{step}]")
}

/// Returns a step daemon's environment, which points it at the node daemon's keys and libraries.
fn environment<E: Env>(daemon: &NodeDaemon<E>) -> Vec<String> {
    let mut environment = vec![
        spank::PATH.into(),
        // With so few threads, per-thread arenas only waste memory.
        "MALLOC_ARENA_MAX=1".into(),
    ];
    let keys = daemon.keys();
    for (name, path) in [(KeyFiles::KEY_VARIABLE, &keys.key), (KeyFiles::JWKS_VARIABLE, &keys.jwks)]
    {
        environment.extend(path.as_ref().map(|path| format!("{name}={}", path.display())));
    }
    environment.extend(daemon.env().variables().into_iter().filter(|it| is_library_variable(it)));
    environment
}
