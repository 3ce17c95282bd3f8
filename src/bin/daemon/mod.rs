//! Daemon lifecycle: detach, write the PID file, open the log, drop privileges, run the component,
//! handle signals and shut down.

mod build_id;
pub mod cgroups;
mod conf_server;
pub mod debug_flags;
pub(crate) mod error;
pub mod guard;
pub mod logging;
pub mod own_node;
mod panic_hook;
pub mod reload;
pub mod startup;
mod systemd;
mod telemetry;

use std::io;
use std::io::Write;
use std::path::PathBuf;
use std::pin::Pin;
use std::process::ExitCode;
use std::time::Duration;

use flurm_base::BoxError;
use flurm_host::{LogControl, Notify};
use flurm_rt::Ident;
use flurm_rt_tokio::{Readiness, Tokio, Users, become_user, detach, silence};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::oneshot;

use self::error::DaemonError;
use crate::daemon::logging::{Log, Settings};
use crate::daemon::startup::PidFile;

/// Delay before announcing readiness, which catches most startup failures.
const START_WATCH: Duration = Duration::from_millis(300);
/// Timeout for a graceful shutdown.
const STOP_TIME_MAX: Duration = Duration::from_secs(15);
/// How long a daemon that has shut down waits for threads that are blocked in a system call.
const BLOCKED_THREADS_MAX: Duration = Duration::from_secs(5);

/// How long a reloaded daemon may take to use an inherited socket again.
const INHERITED_MAX: Duration = Duration::from_secs(60);

/// The open-file limit below which a daemon serves fewer connections than it could.
const OPEN_FILES_WANTED: u64 = 8_192;

/// Completes when the daemon receives a termination signal.
pub type Stop = Pin<Box<dyn Future<Output = ()> + Send>>;

/// How the daemon relates to its parent process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mode {
    /// Detaches from the terminal.
    Background,
    /// Stays in the foreground (`-D`).
    Foreground,
    /// Stays in the foreground and notifies systemd when ready (`--systemd`).
    Systemd,
}

impl Mode {
    /// From the options `-D` and `--systemd`.
    pub fn of(foreground: bool, systemd: bool) -> Self {
        match (foreground, systemd) {
            (_, true) => Self::Systemd,
            (true, false) => Self::Foreground,
            (false, false) => Self::Background,
        }
    }

    /// Whether log lines go to standard error too.
    pub fn keeps_stderr(self) -> bool {
        match self {
            Self::Foreground | Self::Systemd => true,
            Self::Background => false,
        }
    }
}

/// When a daemon tells systemd that it is ready.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Ready {
    /// After [`START_WATCH`].
    Started,
    /// When its component calls [`flurm_host::admin::Executable::serving`].
    Serving,
}

/// Process-level settings of a daemon.
#[derive(Clone, Debug)]
pub struct Daemon {
    /// The program's name.
    pub program: &'static str,
    /// Foreground or background.
    pub mode: Mode,
    /// Path of the PID file.
    pub pid_file: Option<PathBuf>,
    /// Logging configuration.
    pub log: Settings,
    /// The user to become, when started by root.
    pub user: Option<String>,
    /// The `-n` option.
    pub nice: Option<String>,
    /// Whether to use a single-threaded runtime.
    pub small: bool,
    /// Whether short file operations run inline; see [`Tokio::with_files_in_place`].
    pub files_in_place: bool,
    /// Notified on SIGHUP to reload the configuration. `None` if the component does not reload on
    /// SIGHUP.
    pub bell: Option<Notify>,
    /// Lets the component change the log levels.
    pub dial: LogControl,
}

impl Daemon {
    /// Runs a component until it ends or a signal ends it.
    ///
    /// Must be called before any thread is started.
    pub fn run<F>(self, component: impl FnOnce(Tokio, Stop) -> F) -> ExitCode
    where
        F: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        self.start(Ready::Started, component).unwrap_or_else(|error| self.fail(&error.to_string()))
    }

    /// Like [`Daemon::run`], for a component that reports when it serves, through
    /// [`reload::Process`]. systemd waits for that.
    pub fn serve<F>(self, component: impl FnOnce(Tokio, Stop) -> F) -> ExitCode
    where
        F: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        self.start(Ready::Serving, component).unwrap_or_else(|error| self.fail(&error.to_string()))
    }

    fn fail(&self, text: &str) -> ! {
        startup::fail(self.program, &format!("fatal: {text}"))
    }

    fn start<F>(
        &self,
        ready: Ready,
        component: impl FnOnce(Tokio, Stop) -> F,
    ) -> Result<ExitCode, DaemonError>
    where
        F: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        let is_reloaded = reload::is_reloaded();
        let readiness = match self.mode {
            Mode::Background if is_reloaded => None,
            Mode::Background => Some(detach().map_err(DaemonError::Detach)?),
            Mode::Foreground | Mode::Systemd => None,
        };
        let is_slurmd =
            std::env::args_os().next().is_some_and(|it| PathBuf::from(it).ends_with("slurmd"));
        if let Some(path) = self.pid_file.as_deref().filter(|_| is_slurmd && !is_reloaded) {
            startup::stop_predecessor(path);
        }
        let pid_file = self.pid_file.as_deref().map(PidFile::write);
        let log = Log::start_with_syslog(self.log.clone(), self.dial.clone())?;
        let nice = self.nice.as_deref().filter(|_| !is_reloaded);
        startup::set_nice(nice).unwrap_or_else(|text| tracing::error!("{text}"));
        if is_reloaded {
            flurm_rt_tokio::reload::reap_inherited_children();
        }
        raise_open_files(self.small);
        // Not fatal, as in Slurm: daemons of a test cluster may share one PID file.
        if let Some(Err(text)) = &pid_file {
            tracing::error!("{text}");
        }
        if self.mode != Mode::Background && !self.small {
            systemd::start().map_err(DaemonError::Thread)?;
        }
        if !self.small {
            telemetry::start(self.program);
        }
        let mut builder = match self.small {
            true => tokio::runtime::Builder::new_current_thread(),
            false => tokio::runtime::Builder::new_multi_thread(),
        };
        let runtime = builder.enable_all().build();
        let runtime = runtime.map_err(DaemonError::Runtime)?;
        if let Some(name) = &self.user {
            runtime.block_on(switch_user(name, &self.own_files()))?;
        }
        let ended = runtime.block_on(self.supervise(component, &log, ready, readiness));
        telemetry::stop();
        // Before the runtime's shutdown, which may wait for a blocked thread while clients queue.
        let ended = ended.and_then(|()| reload::exec_if_prepared());
        runtime.shutdown_timeout(BLOCKED_THREADS_MAX);
        if let (Some(Ok(_)), Some(path)) = (&pid_file, &self.pid_file) {
            // An unprivileged daemon may be unable to remove it; the next start overwrites it.
            let _ = std::fs::remove_file(path);
        }
        match ended {
            Ok(()) => {
                tracing::info!("{} ends", self.program);
                Ok(ExitCode::SUCCESS)
            }
            Err(text) => {
                tracing::error!("fatal: {text}");
                Ok(ExitCode::FAILURE)
            }
        }
    }
}

impl Daemon {
    /// Runs the component until it ends or a signal asks it to.
    async fn supervise<F>(
        &self,
        component: impl FnOnce(Tokio, Stop) -> F,
        log: &Log,
        ready: Ready,
        readiness: Option<Readiness>,
    ) -> Result<(), DaemonError>
    where
        F: Future<Output = Result<(), BoxError>> + Send + 'static,
    {
        let mut signals = Signals::listen()?;
        let (stop, stopped) = oneshot::channel();
        let stopped: Stop = Box::pin(async {
            // A dropped sender also means stop.
            let _ = stopped.await;
        });
        let env = if self.files_in_place { Tokio::with_files_in_place() } else { Tokio::new() };
        // A step daemon that inherited the caller's output would keep `ssh NODE flurmd` from returning.
        let errors = std::os::fd::AsFd::as_fd(&std::io::stderr())
            .try_clone_to_owned()
            .map(std::fs::File::from);
        if readiness.is_some() {
            silence()?;
        }
        let mut running = tokio::spawn(component(env, stopped));
        tokio::select! {
            ended = &mut running => {
                let ended = ended?;
                if let (Err(text), Mode::Background, Ok(mut errors)) = (&ended, self.mode, errors) {
                    // The log gets the message too.
                    let _ = writeln!(errors, "{}: fatal: {text}", self.program);
                }
                return ended.map_err(DaemonError::Component);
            }
            () = tokio::time::sleep(START_WATCH) => drop(errors),
        }
        if ready == Ready::Started {
            systemd::ready(None);
        }
        if let Some(readiness) = readiness {
            readiness.announce()?;
        }
        tokio::spawn(async {
            tokio::time::sleep(INHERITED_MAX).await;
            flurm_rt_tokio::reload::close_unused_listeners();
        });
        tokio::select! {
            ended = &mut running => return ended?.map_err(DaemonError::Component),
            () = signals.until_stop(log, self.bell.as_ref(), &self.dial) => {}
        }
        reload::cancel();
        systemd::stopping();
        // Fails harmlessly if the component has just exited.
        let _ = stop.send(());
        match tokio::time::timeout(STOP_TIME_MAX, &mut running).await {
            Ok(ended) => ended?.map_err(DaemonError::Component),
            Err(_) => {
                tracing::warn!("graceful shutdown timed out after {STOP_TIME_MAX:?}");
                running.abort();
                Ok(())
            }
        }
    }

    /// The files that the daemon writes after it drops privileges. The unit's `RuntimeDirectory`
    /// holds the auth/slurm socket.
    fn own_files(&self) -> Vec<PathBuf> {
        let files = [&self.pid_file, &self.log.file, &self.log.scheduler_file];
        let dirs = std::env::var_os("RUNTIME_DIRECTORY").filter(|_| self.mode == Mode::Systemd);
        let dirs = dirs.iter().flat_map(std::env::split_paths);
        files.into_iter().flatten().cloned().chain(dirs).collect()
    }
}

/// Raises the open-file limit, and warns if it stays too low for a daemon that serves a port.
fn raise_open_files(is_small: bool) {
    match flurm_rt_tokio::raise_open_files() {
        Ok(limit) if limit < OPEN_FILES_WANTED && !is_small => tracing::warn!(
            "the hard limit of open files is {limit}, so fewer connections are served at a time; \
             raise it to {OPEN_FILES_WANTED} or more (ulimit -Hn, LimitNOFILE)"
        ),
        Ok(_) => {}
        Err(error) => tracing::error!("could not raise the limit of open files: {error}"),
    }
}

/// Permanently switches from root to the user `name`.
pub(crate) async fn drop_privileges(name: &str) -> Result<(), DaemonError> {
    switch_user(name, &[]).await
}

/// Like [`drop_privileges`], but first chowns `files` so that they can be reopened.
async fn switch_user(name: &str, files: &[PathBuf]) -> Result<(), DaemonError> {
    if !rustix::process::geteuid().is_root() {
        return Ok(());
    }
    let failed = |source| DaemonError::SwitchUser { name: name.to_owned(), source };
    let user = Users.user_by_name(name).await.map_err(failed)?;
    let user = user.ok_or_else(|| DaemonError::UnknownUser(name.to_owned()))?;
    if user.uid == 0 {
        return Ok(());
    }
    for file in files {
        if let Err(error) = std::os::unix::fs::lchown(file, Some(user.uid), Some(user.gid)) {
            tracing::error!("could not chown {} to {name}: {error}", file.display());
        }
    }
    become_user(&user).map_err(failed)
}

struct Signals {
    interrupt: Signal,
    terminate: Signal,
    hangup: Signal,
    rotate: Signal,
    /// Ignored, as Slurm's daemons ignore it.
    user: Signal,
}

impl Signals {
    fn listen() -> io::Result<Self> {
        Ok(Self {
            interrupt: signal(SignalKind::interrupt())?,
            terminate: signal(SignalKind::terminate())?,
            hangup: signal(SignalKind::hangup())?,
            rotate: signal(SignalKind::user_defined2())?,
            user: signal(SignalKind::user_defined1())?,
        })
    }

    /// Handles signals and log level changes until SIGINT or SIGTERM.
    async fn until_stop(&mut self, log: &Log, reload: Option<&Notify>, control: &LogControl) {
        loop {
            tokio::select! {
                _ = self.interrupt.recv() => break,
                _ = self.terminate.recv() => break,
                _ = self.hangup.recv() => on_hangup(reload),
                _ = self.rotate.recv() => {
                    tracing::info!("Logrotate signal (SIGUSR2) received");
                    if let Err(error) = log.reopen() {
                        tracing::error!("could not rotate the log: {error}");
                    }
                }
                _ = self.user.recv() => {}
                levels = control.turned() => log.obey(levels),
            }
        }
        tracing::info!("Terminate signal (SIGINT or SIGTERM) received");
    }
}

/// Requests a configuration reload.
fn on_hangup(reload: Option<&Notify>) {
    tracing::info!("Reconfigure signal (SIGHUP) received");
    match reload {
        Some(reload) => reload.notify(),
        None => tracing::warn!("this daemon does not reload its configuration on SIGHUP"),
    }
}
