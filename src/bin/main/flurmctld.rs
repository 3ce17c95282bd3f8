//! `flurmctld`: the controller daemon. Several instances, usually three, replicate the cluster
//! state.

use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use flurm_bin::arguments::Getopt;
use flurm_bin::daemon::{Daemon, Mode, guard};
use flurm_bin::logging::{Settings, Verbosity};
use flurm_bin::{conf_files, reload, startup, usage};
use flurm_conf::{Conf, InvalidConf};
use flurm_host::admin::Executable;
use flurm_host::controller::recovery::{SLURM_JOB_STATE, Stopped};
use flurm_host::{LogControl, Notify, Role, controller};
use flurm_raft::Replicated;
use flurm_rt_tokio::Allocator;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

const PROGRAM: &str = "flurmctld";

/// Why `flurmctld` cannot start.
#[derive(Debug, thiserror::Error)]
enum StartError {
    #[error(
        "-i is not supported: corrupt state is never ignored. Remove this controller's data \
         directory to restore the state from its peers, or see `flurm recover --help`"
    )]
    IgnoreStateErrors,
    #[error("SlurmctldDebug: unknown level {0:?}")]
    LogLevel(String),
    /// No working directory is usable.
    #[error(transparent)]
    WorkDir(#[from] startup::StartupError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    InvalidConf(#[from] InvalidConf),
}

/// The parsed command line; see [`usage::flurmctld`].
struct Args {
    clear_state: bool,
    check: bool,
    ignore_state_errors: bool,
    host: Option<String>,
    foreground: bool,
    log_file: Option<String>,
    nice: Option<String>,
    change_directory: bool,
    systemd: bool,
    conf: Option<String>,
    help: bool,
    verbose: usize,
    version: bool,
}

impl Args {
    /// Parses `argv`, which includes the program name. Exits on a usage error.
    fn parse(argv: impl IntoIterator<Item = String>) -> Self {
        // Not in the help, because it is refused without -c.
        let ignore = clap::Arg::new("i").short('i').action(clap::ArgAction::SetTrue);
        let given = Getopt::new(argv.into_iter().skip(1))
            .parse(usage::flurmctld().arg(ignore))
            .unwrap_or_else(|error| startup::fail_usage(PROGRAM, &error.to_string()));
        Self {
            clear_state: given.has("c"),
            check: given.has("check"),
            ignore_state_errors: given.has("i"),
            host: given.value("host"),
            foreground: given.last("D") > given.last("d"),
            log_file: given.value("L"),
            nice: given.value("n"),
            change_directory: given.has("s"),
            systemd: given.has("systemd"),
            conf: given.value("f"),
            help: given.has("help"),
            verbose: given.count("v"),
            version: given.has("version"),
        }
    }
}

fn main() -> ExitCode {
    Allocator::use_small_pages();
    if let Some(code) = guard::run_if_guard() {
        return code;
    }
    let process = reload::begin(PROGRAM);
    let args = Args::parse(std::env::args());
    if flurm_base::planted::possible()
        && let Ok(bug) = std::env::var("FLURM_PLANTED_BUG")
        && !flurm_base::planted::plant_in_process(&bug)
    {
        startup::fail(PROGRAM, &format!("FLURM_PLANTED_BUG: unknown bug {bug:?}"));
    }
    if args.help {
        println!("{}", usage::help(usage::flurmctld()));
        return ExitCode::SUCCESS;
    }
    if args.version {
        println!("{}", startup::VERSION);
        return ExitCode::SUCCESS;
    }
    match prepare(&args) {
        Ok((_, conf, _)) if args.check => process.report(Some((&conf, Role::Controller))),
        Ok((daemon, conf, host)) => {
            guard::enable(&conf);
            let checks_slurm_state = !process.is_reloaded() && has_slurm_state(&conf);
            let clears = args.clear_state && !process.is_reloaded();
            let (wake, log_control) =
                (daemon.bell.clone().unwrap_or_default(), daemon.dial.clone());
            daemon.serve(move |env, stop| async move {
                let started = env.start_executors();
                started.map_err(|error| format!("could not start a thread: {error}"))?;
                tokio::spawn(Allocator::trim_periodically());
                let own = startup::own();
                let lua = std::env::current_exe().unwrap_or_default().with_file_name("flurmlua");
                if clears {
                    Stopped::open(env.clone(), &conf, &own, host.as_deref()).await?.clear().await?;
                }
                // A controller that cannot open its directory reports that below.
                if checks_slurm_state
                    && let Ok(stopped) =
                        Stopped::open(env.clone(), &conf, &own, host.as_deref()).await
                {
                    stopped.check_ownership(&own).await?;
                }
                let options =
                    controller::Options { conf, host, own, bell: wake, dial: log_control, lua };
                Ok(controller::run_as(env, options, Replicated, process, stop).await?)
            })
        }
        Err(error) => startup::fail(PROGRAM, &error.to_string()),
    }
}

/// Whether `StateSaveLocation` holds the jobs of a slurmctld.
fn has_slurm_state(path: &Path) -> bool {
    conf_files::slurm_conf(path)
        .is_ok_and(|conf| Path::new(&conf.paths.state_save_location).join(SLURM_JOB_STATE).exists())
}

/// Returns the daemon settings, the path of slurm.conf and the `--host` name.
fn prepare(args: &Args) -> Result<(Daemon, PathBuf, Option<String>), StartError> {
    // With -c, no job or node is recovered, so -i has nothing to ignore.
    if args.ignore_state_errors && !args.clear_state {
        return Err(StartError::IgnoreStateErrors);
    }
    let path = startup::conf_path(args.conf.as_deref())?;
    let conf = conf_files::slurm_conf(&path).map_err(InvalidConf::from)?;
    conf_files::select_log_format(&path, &conf);
    let mode = Mode::of(args.foreground, args.systemd);
    let daemon = Daemon {
        program: PROGRAM,
        mode,
        pid_file: startup::file(&conf.paths.slurmctld_pid_file),
        log: log(args, &conf, mode)?,
        user: Some(conf.slurm_user.clone()),
        nice: args.nice.clone(),
        small: false,
        files_in_place: false,
        bell: Some(Notify::default()),
        dial: LogControl::with_syslog_level(conf.number("SlurmctldSyslogDebug")),
    };
    if args.change_directory || args.systemd {
        let fallback = Some(conf.paths.state_save_location.as_str());
        startup::change_directory(daemon.log.file.as_deref(), fallback)?;
    }
    Ok((daemon, path, args.host.clone()))
}

fn log(args: &Args, conf: &Conf, mode: Mode) -> Result<Settings, StartError> {
    let file = args.log_file.as_deref().unwrap_or(&conf.paths.slurmctld_log_file);
    let level = conf.text("SlurmctldDebug");
    let verbosity = Verbosity::parse(level);
    let verbosity = verbosity.ok_or_else(|| StartError::LogLevel(level.to_owned()))?;
    Ok(Settings {
        program: PROGRAM,
        file: startup::file(file),
        stderr: mode.keeps_stderr(),
        scheduler_file: startup::file(conf.text("SlurmSchedLogFile")),
        verbosity,
        raised: args.verbose,
    })
}
