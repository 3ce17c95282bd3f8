//! A task's working directory and `TMPDIR`, both examined as the task's user.

use std::path::PathBuf;

use flurm_node::launch::with_overrides;
use flurm_rt::{Child, Env, Output, Proc, Spawn, SpawnError, SpawnStage};

use crate::stepd::exec_error::{FALLBACK_DIR, chdir_message};
use crate::stepd::task_programs::{self, helper_of};

/// Creates its argument if it is missing. Prints one letter and the cause if it is unusable.
const MAKE_TMPDIR: &str = r#"cause=$(mkdir -m 700 -- "$1" 2>&1) && exit
if [ ! -e "$1" ]; then printf 'c%s' "${cause##*: }"
elif [ ! -d "$1" ]; then printf d
elif [ ! -w "$1" ] || [ ! -x "$1" ]; then printf w
fi"#;

/// Returns an output or input file. A relative name stays relative to the requested directory even
/// if the task has to run in [`FALLBACK_DIR`].
pub(crate) fn file_in(work_dir: &str, name: &str, append: bool) -> Output {
    Output::File { path: PathBuf::from(work_dir).join(name), append }
}

/// Moves `task` to [`FALLBACK_DIR`] if it cannot enter its working directory, and returns the message
/// for the user. As in slurmstepd, a missing directory is created if an output file lies in it.
pub(crate) async fn prepare_work_dir<E: Env>(env: &E, task: &mut Spawn) -> Option<String> {
    let probe = shell(task, ":", "");
    if !matches!(run(env, probe.clone()).await, Err(SpawnError { stage: SpawnStage::WorkDir, .. }))
    {
        return None;
    }
    let create = |output: &Output| match output {
        Output::File { path, .. } if path.starts_with(&task.work_dir) => {
            Output::File { path: path.clone(), append: true }
        }
        _ => Output::Null,
    };
    let (stdout, stderr) = (create(&task.stdout), create(&task.stderr));
    // The task reports the error when it opens the same files.
    let _ = run(env, Spawn { work_dir: "/".into(), stdout, stderr, ..probe.clone() }).await;
    let Err(SpawnError { stage: SpawnStage::WorkDir, source }) = run(env, probe).await else {
        return None;
    };
    let requested = std::mem::replace(&mut task.work_dir, FALLBACK_DIR.into());
    Some(chdir_message(&requested.to_string_lossy(), &source))
}

/// Creates the task's `TMPDIR`, or sets it to /tmp if it is unset or unusable. Returns messages for
/// the user.
pub(crate) async fn prepare_tmpdir<E: Env>(env: &E, task: &mut Spawn) -> Vec<String> {
    let dir = task.environment.iter().find_map(|entry| entry.strip_prefix("TMPDIR="));
    let dir = match dir {
        None => {
            task.environment.push(format!("TMPDIR={FALLBACK_DIR}"));
            return Vec::new();
        }
        Some(FALLBACK_DIR) => return Vec::new(),
        Some(dir) => dir,
    };
    let mut mkdir = Spawn { stdout: Output::Pipe, ..shell(task, MAKE_TMPDIR, dir) };
    if dir.starts_with('/') {
        // The working directory may be missing.
        mkdir.work_dir = "/".into();
    }
    let (_, printed) = task_programs::run(env, mkdir).await;
    let problem = match printed.split_at_checked(1) {
        Some(("c", cause)) => format!("Unable to create TMPDIR [{dir}]: {cause}"),
        Some(("d", _)) => format!("TMPDIR [{dir}] is not a directory"),
        Some(("w", _)) => format!("TMPDIR [{dir}] is not writeable"),
        _ => return Vec::new(),
    };
    task.environment = with_overrides(&task.environment, vec![format!("TMPDIR={FALLBACK_DIR}")]);
    vec![problem, format!("Setting TMPDIR to {FALLBACK_DIR}")]
}

/// Returns a shell with the task's user, directory and container.
fn shell(task: &Spawn, script: &str, argument: &str) -> Spawn {
    Spawn {
        argv: ["sh", "-c", script, "sh", argument].map(str::to_owned).to_vec(),
        environment: vec!["PATH=/usr/bin:/bin".to_owned()],
        stderr: Output::Null,
        ..helper_of(task, "/bin/sh", "task")
    }
}

async fn run<E: Env>(env: &E, spawn: Spawn) -> Result<(), SpawnError> {
    if let Err(error) = env.proc().spawn(spawn).await?.wait().await {
        tracing::info!("could not wait for the check of a working directory: {error}");
    }
    Ok(())
}
