//! `flurmd`: the node daemon. It runs jobs through `flurmstepd`, which survives its restarts.

use std::io;
use std::path::PathBuf;
use std::process::ExitCode;

use flurm_bin::arguments::{Getopt, Matches, UsageError};
use flurm_bin::conf_files::InvalidConf;
use flurm_bin::daemon::{Daemon, Mode, cgroups};
use flurm_bin::logging::{Settings, Verbosity};
use flurm_bin::{conf_files, own_node, reload, startup, usage};
use flurm_conf::{Conf, NodeConf, Paths};
use flurm_host::admin::Executable;
use flurm_host::{LogControl, Notify, Role, node};
use rustix::mm::{MlockAllFlags, mlockall};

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
    #[error("{0}")]
    WorkDir(String),
    /// This node's configuration cannot be fetched, made or found.
    #[error("{0}")]
    OwnNode(String),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    InvalidConf(#[from] InvalidConf),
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

fn main() -> ExitCode {
    let process = reload::begin(PROGRAM);
    let args = Getopt::new(std::env::args().skip(1))
        .parse(usage::flurmd())
        .inspect_err(exit_if_unsupported)
        .unwrap_or_else(|error| startup::fail_usage(PROGRAM, &error.to_string()));
    if args.has("help") {
        println!("{}", usage::help(usage::flurmd()));
        return ExitCode::SUCCESS;
    }
    if args.has("version") {
        println!("{}", startup::VERSION);
        return ExitCode::SUCCESS;
    }
    if args.has("C") {
        println!("{}", own_node::describe());
        return ExitCode::SUCCESS;
    }
    match prepare(&args) {
        Ok((_, prepared)) if args.has("check") => {
            process.report(Some((&prepared.conf, Role::Node)))
        }
        Ok((daemon, prepared)) => {
            let locks_memory = args.has("M");
            let (wake, log_control) =
                (daemon.bell.clone().unwrap_or_default(), daemon.dial.clone());
            daemon.serve(move |env, stop| async move {
                cgroups::set_up(&env, &prepared.conf, process.is_reloaded())?;
                if let Err(error) = flurm_rt_tokio::set_node_daemon_oom_score() {
                    tracing::warn!("{error}");
                }
                if locks_memory {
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
                node::run_as(env, options, process, stop).await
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
}

fn prepare(args: &Matches) -> Result<(Daemon, Prepared), StartError> {
    let name = args.value("N");
    let path = match args.value("conf-server").as_deref() {
        Some(servers) => {
            own_node::fetch_conf(servers, args.value("authinfo").as_deref(), name.as_deref())
                .map_err(StartError::OwnNode)?
        }
        None => startup::conf_path(args.value("f").as_deref())?,
    };
    let (path, dynamic) = match args.has("Z") {
        false => (path, None),
        true => own_node::make(&path, name.as_deref(), args.value("conf").as_deref())
            .map_err(StartError::OwnNode)?,
    };
    let conf = conf_files::slurm_conf(&path).map_err(InvalidConf::from)?;
    let node = own_node::find(&conf, name.as_deref()).map_err(StartError::OwnNode)?;
    conf_files::select_log_format(&path, &conf);
    let mode = Mode::of(args.has("D"), args.has("systemd"));
    let daemon = Daemon {
        program: PROGRAM,
        mode,
        pid_file: startup::file(&Paths::for_node(&conf.paths.slurmd_pid_file, node)),
        log: log(args, &conf, node, mode)?,
        // Keep root, which is needed to run jobs as their users.
        user: None,
        nice: args.value("n"),
        small: false,
        files_in_place: true,
        bell: Some(Notify::default()),
        dial: LogControl::with_syslog_level(conf.number("SlurmdSyslogDebug")),
    };
    let stepd = match args.value("d").as_deref() {
        Some(path) => reload::absolute(path),
        None => std::env::current_exe().map(|own| own.with_file_name("flurmstepd")),
    };
    let stepd = stepd.map_err(StartError::LocateStepd)?;
    if !stepd.exists() {
        return Err(StartError::StepdMissing(stepd.to_path_buf()));
    }
    if args.has("s") || args.has("systemd") {
        let spool = conf.paths.slurmd_spool_dir(node);
        startup::change_directory(daemon.log.file.as_deref(), Some(&spool))
            .map_err(StartError::WorkDir)?;
    }
    Ok((
        daemon,
        Prepared { conf: path, node: node.name.clone(), stepd, boots: args.has("b"), dynamic },
    ))
}

fn log(args: &Matches, conf: &Conf, node: &NodeConf, mode: Mode) -> Result<Settings, StartError> {
    let own = Paths::for_node(&conf.paths.slurmd_log_file, node);
    let level = conf.text("SlurmdDebug");
    let verbosity = Verbosity::parse(level);
    let verbosity = verbosity.ok_or_else(|| StartError::LogLevel(level.to_owned()))?;
    Ok(Settings {
        program: PROGRAM,
        file: startup::file(&args.value("L").unwrap_or(own)),
        stderr: mode.keeps_stderr(),
        scheduler_file: None,
        verbosity,
        raised: args.count("v"),
    })
}
