//! The daemon's side of `flurm upgrade apply`: checks the installed executable, and executes it in
//! this process with the same arguments.
//!
//! The installed executable is the path that the daemon was started by, so a package may replace the
//! file or change a symbolic link.

use std::ffi::{OsStr, OsString};
use std::io::{self, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use flurm_base::BoxError;
use flurm_base::sync::Mutex;
use flurm_host::admin::{Build, Executable, Liveness};
use flurm_host::trace::Sampler;
use flurm_host::{PlantedPanics, Role, Setup};
use flurm_raft::Pending;
use flurm_rt_tokio::Tokio;
use flurm_rt_tokio::reload::{self, Listeners};

use super::error::DaemonError;
use crate::daemon::{guard, startup, systemd, telemetry};

/// The working directory of the first executable, against which relative paths stay resolved.
const START_DIR: &str = "FLURM_START_DIR";
/// Makes this executable behave as a release whose highest cluster version is lower.
const VERSION_MAX: &str = "FLURM_CLUSTER_VERSION_MAX";
/// Makes `apply` panic on the transitions that it lists, for tests.
const PLANTED_PANICS: &str = "FLURM_PLANTED_PANICS";
/// Precedes the node daemon's path in its first argument.
const TITLE: &str = "slurmd ";
/// How long the installed executable may take to check itself.
const CHECK_MAX: Duration = Duration::from_secs(30);
const CHECK_OUTPUT_MAX: u64 = 64 << 10;

static PROCESS: OnceLock<Arc<Process>> = OnceLock::new();

/// This process, as a daemon sees it.
#[derive(Debug)]
pub struct Process {
    build: Build,
    installed: PathBuf,
    arguments: Vec<OsString>,
    start_dir: PathBuf,
    is_reloaded: bool,
    /// Set once the installed executable is to run.
    listeners: Mutex<Option<Listeners>>,
}

/// Executes the node daemon again with `slurmd` as the first word of its command line, which health
/// checks look for. The process keeps its name. Call it before [`begin`].
pub fn take_title() {
    let mut arguments = std::env::args_os();
    let name = arguments.next().unwrap_or_default();
    let path = installed(Path::new(&name), &std::env::current_dir().unwrap_or_default());
    // A wrapper script may have passed its own name, and the dynamic loader may be the executable.
    let own = std::env::current_exe().ok();
    let program = match path.canonicalize().ok() == own {
        true => Some(path.clone()),
        false => own.filter(|own| own.ends_with("flurmd")),
    };
    // Scripts that have started it through a link `slurmd` look for that command line.
    let has_title =
        name.as_bytes().starts_with(TITLE.as_bytes()) || Path::new(&name).ends_with("slurmd");
    if let Some(program) = program.filter(|_| !has_title) {
        let mut title = OsString::from(TITLE);
        title.push(&path);
        let error = Command::new(program).arg0(title).args(arguments).exec();
        eprintln!("flurmd: could not set the process title: {error}");
    }
}

/// Records how the daemon was started, and takes over inherited sockets. Call it first in `main`.
pub fn begin(program: &str) -> Arc<Process> {
    let is_reloaded = reload::adopt_listeners();
    let start_dir = std::env::var_os(START_DIR).map(PathBuf::from);
    let start_dir = start_dir.or_else(|| std::env::current_dir().ok()).unwrap_or_default();
    let mut arguments = std::env::args_os();
    let name = arguments.next().unwrap_or_default();
    let name = name.as_bytes().strip_prefix(TITLE.as_bytes()).map_or(&*name, OsStr::from_bytes);
    let installed = installed(Path::new(name), &start_dir);
    let mut build = Build::of(program);
    if let Ok(text) = std::env::var(VERSION_MAX) {
        let (min, max) = (build.cluster_version_min, build.cluster_version_max);
        let limit = text.parse().ok().filter(|limit| (min..=max).contains(limit));
        let wrong =
            || startup::fail(program, &format!("{VERSION_MAX} must be from {min} to {max}"));
        build.cluster_version_max = limit.unwrap_or_else(wrong);
    }
    let (arguments, listeners) = (arguments.collect(), Mutex::default());
    let process = Process { build, installed, arguments, start_dir, is_reloaded, listeners };
    PROCESS.get_or_init(|| Arc::new(process)).clone()
}

/// Finds the file that `name`, the first argument, stands for, without resolving symbolic links.
fn installed(name: &Path, start_dir: &Path) -> PathBuf {
    let path = std::env::var_os("PATH").filter(|_| name.components().count() == 1);
    let dirs: Vec<PathBuf> =
        path.map_or_else(|| vec![PathBuf::new()], |path| std::env::split_paths(&path).collect());
    let found = dirs.iter().map(|dir| start_dir.join(dir).join(name)).find(|path| path.is_file());
    found.or_else(|| std::env::current_exe().ok()).unwrap_or_default()
}

/// Whether a reload has started this executable.
pub(super) fn is_reloaded() -> bool {
    PROCESS.get().is_some_and(|process| process.is_reloaded)
}

/// Makes `path` absolute, from the directory that the daemon was first started in.
pub fn absolute(path: impl AsRef<Path>) -> io::Result<PathBuf> {
    match PROCESS.get().filter(|_| path.as_ref() != Path::new("")) {
        Some(process) => std::path::absolute(process.start_dir.join(path)),
        None => std::path::absolute(path),
    }
}

/// Executes the installed binary if the daemon has ended for that. If that fails, the running one
/// starts again, so that the service goes on.
pub(super) fn exec_if_prepared() -> Result<(), DaemonError> {
    let Some(process) = PROCESS.get() else { return Ok(()) };
    let prepared = process.listeners.lock().take();
    let Some(listeners) = prepared else { return Ok(()) };
    tracing::info!("executing {}", process.installed.display());
    let error = listeners.exec(&mut process.command(&process.installed));
    tracing::error!("could not execute {}: {error}", process.installed.display());
    let error = listeners.exec(&mut process.command(Path::new("/proc/self/exe")));
    Err(DaemonError::Exec(error))
}

impl Process {
    fn command(&self, program: &Path) -> Command {
        let mut command = Command::new(program);
        command.arg0(&self.installed).args(&self.arguments);
        command.env(START_DIR, &self.start_dir).env_remove(VERSION_MAX).env_remove(PLANTED_PANICS);
        command
    }

    /// Handles `--check`: loads `conf` as a daemon of that role would, and describes this executable.
    pub fn report(&self, conf: Option<(&Path, Role)>) -> ExitCode {
        let loaded = conf.map_or(Ok(()), |(path, role)| {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
            let own = startup::own();
            let setup = Setup::load(Tokio::new(), path, &own, role);
            Ok::<_, BoxError>(runtime?.block_on(setup).map(drop)?)
        });
        loaded.unwrap_or_else(|error| startup::fail(&self.build.program, &error.to_string()));
        println!("{}", serde_json::to_string(&self.build).expect("a build can be written as JSON"));
        ExitCode::SUCCESS
    }

    /// Runs the installed executable with `--check`, and returns its output. Its exit status may go
    /// to the reaper of a process container, so only the output counts.
    async fn run_check(&self) -> io::Result<String> {
        let (reader, writer) = io::pipe()?;
        let mut child = {
            let mut command = self.command(&self.installed);
            command.arg("--check").stdin(Stdio::null());
            command.stdout(writer.try_clone()?).stderr(writer).spawn()?
        };
        let reading = tokio::task::spawn_blocking(move || {
            let mut output = Vec::new();
            reader.take(CHECK_OUTPUT_MAX).read_to_end(&mut output).map(|_| output)
        });
        let output = tokio::time::timeout(CHECK_MAX, reading).await;
        if output.is_err() {
            child.kill()?;
        }
        drop(tokio::task::spawn_blocking(move || child.wait()));
        Ok(String::from_utf8_lossy(&output???).into_owned())
    }
}

impl Executable for Process {
    fn build_id(&self) -> u64 {
        super::build_id::own()
    }

    fn planted_panics(&self) -> PlantedPanics {
        let wrong =
            |error| startup::fail(&self.build.program, &format!("{PLANTED_PANICS}: {error}"));
        std::env::var(PLANTED_PANICS).unwrap_or_default().parse().unwrap_or_else(wrong)
    }

    fn running(&self) -> Build {
        self.build.clone()
    }

    fn is_reloaded(&self) -> bool {
        self.is_reloaded
    }

    fn serving(&self, liveness: Option<Arc<dyn Liveness>>) {
        if let Some(liveness) = &liveness {
            guard::start(Arc::clone(liveness));
        }
        systemd::ready(liveness);
    }

    fn trace_sampler(&self) -> Option<Sampler> {
        telemetry::sampler()
    }

    fn check_installed(&self) -> Pending<'_, Result<Build, BoxError>> {
        Box::pin(async {
            let path = self.installed.display();
            let output = self.run_check().await.map_err(|error| format!("{path}: {error}"))?;
            let described = serde_json::from_str(output.lines().last().unwrap_or_default());
            described.map_err(|_| {
                let lines: Vec<&str> = output.lines().take(5).collect();
                let cause = if lines.is_empty() { "no output".into() } else { lines.join("; ") };
                format!("`{path} --check` failed: {}", cause.replace(char::is_control, " ")).into()
            })
        })
    }

    fn prepare_exec(&self) -> Result<(), BoxError> {
        let kept =
            Listeners::keep().map_err(|error| format!("could not keep the sockets: {error}"));
        *self.listeners.lock() = Some(kept?);
        Ok(())
    }
}

/// Cancels a prepared reload, because the daemon is to stop.
pub(super) fn cancel() {
    if let Some(process) = PROCESS.get() {
        process.listeners.lock().take();
    }
}
