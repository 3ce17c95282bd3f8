//! Runs tasks in OCI containers (`--container`) with the runtime from oci.conf(5). All commands run
//! as the task's user.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use flurm_conf::OciConf;
use flurm_node::oci::{CONFIG, PID_VARIABLE, Task};
use flurm_rt::{Child, Env, ExitStatus, Fs, Output, Proc, Spawn, Standard, User};
use regex::Regex;
use tokio::io::AsyncWriteExt;

use crate::conf_files::ConfError;
use crate::conf_files::read_oci_conf;
use crate::setup::Setup;
use crate::stepd::task_programs::{self, helper_of};

/// Shell for the runtime's commands.
const SHELL: &str = "/bin/sh";
/// Timeout for killing and deleting a container, seconds.
const LEAVE_MAX_S: &str = "60";
/// Creates the directory `$0` and copies stdin to the file `$1` in it.
const WRITE: &str = r#"umask 077 && mkdir -p "$0" && cat > "$0/$1""#;

/// Why a task cannot enter its OCI container.
#[derive(Debug, thiserror::Error)]
pub(crate) enum OciError {
    #[error("oci.conf: {0}")]
    Pattern(#[source] regex::Error),
    #[error("{path}: {source}")]
    Directory { path: PathBuf, source: io::Error },
    #[error("could not read {0}")]
    Read(String),
    #[error("could not write {dir}/{name}: {source}")]
    Write { dir: String, name: String, source: Box<Self> },
    #[error("status {0}")]
    Status(u32),
    /// The bundle's `config.json` or a command of `oci.conf` is invalid.
    #[error(transparent)]
    Bundle(flurm_node::oci::BundleError),
    #[error(transparent)]
    Conf(#[from] ConfError),
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Spawn(#[from] flurm_rt::SpawnError),
}

/// OCI settings of a step.
pub(crate) struct Oci<E: Env> {
    env: E,
    conf: Arc<OciConf>,
    bundle: String,
    /// `EnvExclude`: variables hidden from the container.
    excluded: Option<Regex>,
    /// `RunTimeEnvExclude`: variables hidden from the runtime.
    runtime_excluded: Option<Regex>,
    own_folder: String,
}

impl<E: Env> Oci<E> {
    /// Loads the settings; `None` without `--container` or oci.conf. Generated files go in
    /// `dir`, which is removed with the step.
    ///
    /// # Errors
    /// oci.conf is invalid, or the directory cannot be created.
    pub(crate) async fn of(
        setup: &Setup<E>,
        (bundle, work_dir): (Option<&str>, &str),
        user: &User,
        dir: &Path,
    ) -> Result<Option<Self>, OciError> {
        let Some(bundle) = bundle else { return Ok(None) };
        let env = setup.env().clone();
        let Some(conf) = read_oci_conf(&env, setup.conf_path()).await? else {
            tracing::info!("--container={bundle} has no effect: there is no oci.conf");
            return Ok(None);
        };
        let regex = |pattern: &Option<String>| {
            let compiled = pattern.as_deref().map(Regex::new).transpose();
            compiled.map_err(OciError::Pattern)
        };
        let own = dir.join("oci");
        if conf.folder.is_none() {
            let failed = |source| OciError::Directory { path: own.to_path_buf(), source };
            env.fs().create_folder(&own, 0o700).await.map_err(failed)?;
            env.fs().set_owner(&own, user.uid, user.gid).await.map_err(failed)?;
        }
        Ok(Some(Self {
            excluded: regex(&conf.env_exclude)?,
            runtime_excluded: regex(&conf.runtime_env_exclude)?,
            bundle: Path::new(work_dir).join(bundle).display().to_string(),
            own_folder: own.display().to_string(),
            env,
            conf,
        }))
    }

    /// Fills in a task's bundle and directory.
    pub(crate) fn task<'a>(&'a self, about: Task<'a>) -> Task<'a> {
        Task { bundle: &self.bundle, own_folder: &self.own_folder, ..about }
    }

    /// Rewrites `spawn` to run the task in its container.
    ///
    /// # Errors
    /// A message for the user if the bundle is unusable.
    pub(crate) async fn enter(&self, task: &Task<'_>, spawn: &mut Spawn) -> Result<(), OciError> {
        let config = match self.conf.ignores_config {
            true => None,
            false => Some(self.read(&format!("{}/{CONFIG}", self.bundle), spawn).await?),
        };
        let keeps =
            |entry: &str| self.excluded.as_ref().is_none_or(|excluded| !excluded.is_match(entry));
        let start = task
            .start(&self.conf, config.as_deref(), &spawn.environment, &keeps)
            .map_err(OciError::Bundle)?;
        let dir = task.folder(&self.conf);
        // Always write one file, so that the directory exists.
        let runs = ("run", flurm_base::text::to_bytes(&start.command));
        for (name, bytes) in start.files.iter().chain([&runs]) {
            self.write(&dir, name, bytes, spawn).await?;
        }
        spawn.program = PathBuf::from(SHELL);
        let command = format!("cd \"$0\" || exit\n{}", start.command);
        spawn.argv = vec!["sh".to_owned(), "-c".to_owned(), command, dir];
        spawn.environment = start.environment;
        if let Some(excluded) = &self.runtime_excluded {
            spawn.environment.retain(|entry| !excluded.is_match(entry));
        }
        Ok(())
    }

    /// Kills and deletes a task's container after its process `pid` has exited.
    pub(crate) async fn leave(&self, task: &Task<'_>, spawn: &Spawn, pid: u32) {
        let spawn = helper_of(spawn, "/usr/bin/timeout", "container");
        let mut environment = spawn.environment.clone();
        environment.push(format!("{PID_VARIABLE}={pid}"));
        let argv = ["timeout", LEAVE_MAX_S, SHELL, "-c"].map(str::to_owned).into_iter();
        let spawn = Spawn {
            argv: argv.chain([task.end(&self.conf)]).collect(),
            environment,
            own_pid_variable: None,
            // The step's container may be killed concurrently.
            container: None,
            // The timeout does not cover entering the task's directory, which may hang.
            work_dir: PathBuf::from("/"),
            ..spawn
        };
        let (status, _) = task_programs::run(&self.env, spawn).await;
        if status != ExitStatus(0) {
            tracing::warn!(
                job = task.job,
                "could not delete an OCI container: status {}",
                status.0
            );
        }
    }

    /// Reads a file as the task's user.
    async fn read(&self, path: &str, spawn: &Spawn) -> Result<String, OciError> {
        let spawn = Spawn { stdout: Output::Pipe, ..helper_of(spawn, "/bin/cat", "container") };
        let spawn = Spawn { argv: vec!["cat".into(), path.into()], stderr: Output::Null, ..spawn };
        let (status, text) = task_programs::run(&self.env, spawn).await;
        if status == ExitStatus(0) { Ok(text) } else { Err(OciError::Read(path.to_owned())) }
    }

    /// Writes a file as the task's user.
    async fn write(
        &self,
        dir: &str,
        name: &str,
        bytes: &[u8],
        spawn: &Spawn,
    ) -> Result<(), OciError> {
        let spawn = Spawn { stdin: Output::Pipe, ..helper_of(spawn, SHELL, "container") };
        let argv = ["sh", "-c", WRITE, dir, name].map(str::to_owned).to_vec();
        let failed = |error| OciError::Write {
            dir: dir.to_owned(),
            name: name.to_owned(),
            source: Box::new(error),
        };
        let started = self.env.proc().spawn(Spawn { argv, ..spawn }).await;
        let mut child = started.map_err(|error| failed(error.into()))?;
        if let Some(mut pipe) = child.take_pipe(Standard::Input) {
            pipe.write_all(bytes).await.map_err(|error| failed(error.into()))?;
        }
        match child.wait().await {
            Ok(ExitStatus(0)) => Ok(()),
            Ok(status) => Err(failed(OciError::Status(status.0))),
            Err(error) => Err(failed(error.into())),
        }
    }
}
