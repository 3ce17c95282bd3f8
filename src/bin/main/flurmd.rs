//! `flurmd`: the node daemon. It runs jobs through `flurmstepd`, which survives its restarts.

use std::io;
use std::path::PathBuf;
use std::process::ExitCode;

use flurm_bin::arguments::{Getopt, UsageError};
use flurm_bin::daemon::{Daemon, Mode, cgroups};
use flurm_bin::logging::{Settings, Verbosity};
use flurm_bin::{conf_files, own_node, reload, startup, usage};
use flurm_conf::{Conf, InvalidConf, NodeConf, Paths};
use flurm_host::admin::Executable;
use flurm_host::{LogControl, Notify, Role, node};
use rustix::mm::{MlockAllFlags, mlockall};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

const PROGRAM: &str = "flurmd";

/// Why `flurmd` cannot start.
#[derive(Debug, thiserror::Error)]
enum StartError {
    #[error("could not find flurmstepd: {0}")]
    LocateStepd(#[source] io::Error),
    #[error("step daemon not found at {0}")]
    StepdMissing(PathBuf),
    #[error("SlurmdDebug: unknown level {0:?}")]
    LogLevel(String),
    /// No working directory is usable.
    #[error(transparent)]
    WorkDir(#[from] startup::StartupError),
    /// This node's configuration cannot be fetched, made or found.
    #[error(transparent)]
    OwnNode(#[from] own_node::OwnNodeError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    InvalidConf(#[from] InvalidConf),
}

/// The parsed command line; see [`usage::flurmd`].
struct Args {
    authinfo: Option<String>,
    rebooted: bool,
    check: bool,
    print_hardware: bool,
    node_conf: Option<String>,
    conf_server: Option<String>,
    stepd: Option<String>,
    node: Option<String>,
    dynamic: bool,
    foreground: bool,
    log_file: Option<String>,
    nice: Option<String>,
    lock_memory: bool,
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
        let given = Getopt::new(argv.into_iter().skip(1))
            .parse(usage::flurmd())
            .inspect_err(exit_if_unsupported)
            .unwrap_or_else(|error| startup::fail_usage(PROGRAM, &error.to_string()));
        Self {
            authinfo: given.value("authinfo"),
            rebooted: given.has("b"),
            print_hardware: given.has("C"),
            check: given.has("check"),
            node_conf: given.value("conf"),
            conf_server: given.value("conf-server"),
            stepd: given.value("d"),
            node: given.value("N"),
            dynamic: given.has("Z"),
            foreground: given.has("D"),
            log_file: given.value("L"),
            nice: given.value("n"),
            lock_memory: given.has("M"),
            change_directory: given.has("s"),
            systemd: given.has("systemd"),
            conf: given.value("f"),
            help: given.has("help"),
            verbose: given.count("v"),
            version: given.has("version"),
        }
    }
}

/// Exits for an option of slurmd that this daemon does not implement.
fn exit_if_unsupported(error: &UsageError) {
    let option = match error {
        UsageError::UnknownShort(name) => format!("-{name}"),
        UsageError::UnknownLong(name) => format!("--{name}"),
        _ => return,
    };
    let remedy = match option.as_str() {
        "-F" => "register a dynamic node with -Z",
        "--extra" | "--instance-id" | "--instance-type" | "--parameters" | "--ca-cert-file"
        | "-G" => "remove it from SLURMD_OPTIONS",
        _ => return,
    };
    startup::fail(PROGRAM, &format!("slurmd's option {option} is not supported; {remedy}"))
}

/// Handles `-M`. A lock does not survive `fork`, so the daemon must have detached. As in slurmd, a
/// failure is not fatal.
fn lock_memory() {
    if let Err(errno) = mlockall(MlockAllFlags::CURRENT | MlockAllFlags::FUTURE) {
        tracing::error!("could not lock the daemon into memory: {errno}; raise LimitMEMLOCK");
    }
}

/// Raises the limits of CPU time and core files to the hard ones, as slurmd does. Hooks inherit them.
fn raise_soft_limits() {
    for resource in [Resource::Cpu, Resource::Core] {
        let maximum = getrlimit(resource).maximum;
        // Any process may do this.
        let _ = setrlimit(resource, Rlimit { current: maximum, maximum });
    }
}

fn main() -> ExitCode {
    reload::take_title();
    let process = reload::begin(PROGRAM);
    let args = Args::parse(std::env::args());
    if args.help {
        println!("{}", usage::help(usage::flurmd()));
        return ExitCode::SUCCESS;
    }
    if args.version {
        println!("{}", startup::VERSION);
        return ExitCode::SUCCESS;
    }
    if args.print_hardware {
        println!("{}", own_node::describe());
        return ExitCode::SUCCESS;
    }
    match prepare(&args) {
        Ok((_, prepared)) if args.check => process.report(Some((&prepared.conf, Role::Node))),
        Ok((daemon, prepared)) => {
            let (wake, log_control) =
                (daemon.bell.clone().unwrap_or_default(), daemon.dial.clone());
            daemon.serve(move |env, stop| async move {
                cgroups::set_up(&env, &prepared.conf, process.is_reloaded())?;
                if let Err(error) = flurm_rt_tokio::set_node_daemon_oom_score() {
                    tracing::warn!("{error}");
                }
                raise_soft_limits();
                // Detaching has changed to `/`.
                if let Err(error) = prepared.work_dir.map_or(Ok(()), std::env::set_current_dir) {
                    tracing::warn!("could not change the working directory: {error}");
                }
                if args.lock_memory {
                    lock_memory();
                }
                let options = node::Options {
                    conf: prepared.conf,
                    node_name: Some(prepared.node),
                    stepd: prepared.stepd,
                    own: startup::own(),
                    bell: wake,
                    dial: log_control,
                    boots: prepared.boots && !process.is_reloaded(),
                    dynamic: prepared.dynamic,
                };
                Ok(node::run_as(env, options, process, stop).await?)
            })
        }
        Err(error) => startup::fail(PROGRAM, &error.to_string()),
    }
}

/// The parts of [`node::Options`] derived from the command line.
struct Prepared {
    conf: PathBuf,
    node: String,
    stepd: PathBuf,
    boots: bool,
    dynamic: Option<String>,
    /// Where the site's programs run, unless that is the directory that the daemon started in.
    work_dir: Option<PathBuf>,
}

fn prepare(args: &Args) -> Result<(Daemon, Prepared), StartError> {
    let sources = (args.conf.as_deref(), args.conf_server.as_deref());
    let path =
        own_node::fetch_conf_if_needed(sources, args.authinfo.as_deref(), args.node.as_deref())?;
    let (path, dynamic) = match args.dynamic {
        false => (path, None),
        true => own_node::make(&path, args.node.as_deref(), args.node_conf.as_deref())?,
    };
    let conf = conf_files::slurm_conf(&path).map_err(InvalidConf::from)?;
    let node = own_node::find(&conf, args.node.as_deref())?;
    conf_files::select_log_format(&path, &conf);
    let mode = Mode::of(args.foreground, args.systemd);
    let daemon = Daemon {
        program: PROGRAM,
        mode,
        pid_file: startup::file(&Paths::for_node(&conf.paths.slurmd_pid_file, node)),
        log: log(args, &conf, node, mode)?,
        // Keep root, which is needed to run jobs as their users.
        user: None,
        nice: args.nice.clone(),
        small: false,
        files_in_place: true,
        bell: Some(Notify::default()),
        dial: LogControl::with_syslog_level(conf.number("SlurmdSyslogDebug")),
    };
    let stepd = match args.stepd.as_deref() {
        Some(path) => reload::absolute(path),
        None => std::env::current_exe().map(|own| own.with_file_name("flurmstepd")),
    };
    let stepd = stepd.map_err(StartError::LocateStepd)?;
    if !stepd.exists() {
        return Err(StartError::StepdMissing(stepd.to_path_buf()));
    }
    let mut work_dir = None;
    if args.change_directory || mode != Mode::Foreground {
        let spool = conf.paths.slurmd_spool_dir(node);
        startup::change_directory(daemon.log.file.as_deref(), Some(&spool))?;
        work_dir = std::env::current_dir().ok();
    }
    Ok((
        daemon,
        Prepared {
            conf: path,
            node: node.name.clone(),
            stepd,
            boots: args.rebooted,
            dynamic,
            work_dir,
        },
    ))
}

fn log(args: &Args, conf: &Conf, node: &NodeConf, mode: Mode) -> Result<Settings, StartError> {
    let own = Paths::for_node(&conf.paths.slurmd_log_file, node);
    let level = conf.text("SlurmdDebug");
    let verbosity = Verbosity::parse(level);
    let verbosity = verbosity.ok_or_else(|| StartError::LogLevel(level.to_owned()))?;
    Ok(Settings {
        program: PROGRAM,
        file: startup::file(args.log_file.as_deref().unwrap_or(&own)),
        stderr: mode.keeps_stderr(),
        scheduler_file: None,
        verbosity,
        raised: args.verbose,
    })
}
