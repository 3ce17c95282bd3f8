//! `flurmdbd`: the accounting daemon, a replacement for slurmdbd on PostgreSQL or SQLite.

use std::io;
use std::path::PathBuf;
use std::process::ExitCode;

use flurm_bin::arguments::{Getopt, UsageError};
use flurm_bin::daemon::{Daemon, Mode};
use flurm_bin::logging::{Settings, Verbosity};
use flurm_bin::{conf_files, reload, startup, usage};
use flurm_conf::{DbdConf, InvalidConf};
use flurm_host::dbd::daemon;
use flurm_host::{LogControl, Notify};

const PROGRAM: &str = "flurmdbd";

/// Why `slurmdbd.conf` cannot be used.
#[derive(Debug, thiserror::Error)]
enum StartError {
    #[error("{0}")]
    Storage(Box<flurm_conf::Diagnostic>),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    InvalidConf(#[from] InvalidConf),
}

/// The parsed command line; see [`usage::flurmdbd`].
struct Args {
    foreground: bool,
    conf: Option<String>,
    nice: Option<String>,
    change_directory: bool,
    systemd: bool,
    validate: bool,
    check: bool,
    verbose: usize,
    /// Text to print instead of running.
    print: Option<String>,
}

impl Args {
    fn parse(getopt: Getopt) -> Result<Self, UsageError> {
        let given = getopt.parse(usage::flurmdbd()).inspect_err(exit_if_unsupported)?;
        Ok(Self {
            foreground: given.has("D"),
            conf: given.value("f"),
            nice: given.value("n"),
            change_directory: given.has("s"),
            systemd: given.has("systemd"),
            check: given.has("check"),
            validate: given.has("t"),
            verbose: given.count("v"),
            print: match given.last("help") > given.last("version") {
                true => Some(usage::help(usage::flurmdbd())),
                false => given.has("version").then(|| startup::VERSION.to_owned()),
            },
        })
    }
}

/// Exits for an option of slurmdbd that this daemon does not implement.
fn exit_if_unsupported(error: &UsageError) {
    let UsageError::UnknownShort(name) = error else { return };
    match name.as_str() {
        "R" => startup::fail(PROGRAM, "-R is not needed: lft and rgt are never stored"),
        "u" => startup::fail(PROGRAM, "-u is not supported: startup upgrades the schema"),
        _ => {}
    }
}

fn main() -> ExitCode {
    let executable = reload::begin(PROGRAM);
    let args = Args::parse(Getopt::new(std::env::args().skip(1)))
        .unwrap_or_else(|error| startup::fail_usage(PROGRAM, &error.to_string()));
    if let Some(text) = &args.print {
        println!("{text}");
        return ExitCode::SUCCESS;
    }
    let (path, conf) =
        read_conf(&args).unwrap_or_else(|error| startup::fail(PROGRAM, &error.to_string()));
    if args.check {
        return executable.report(None);
    }
    if args.validate {
        conf.warnings.iter().for_each(|warning| println!("{warning}"));
        return ExitCode::SUCCESS;
    }
    flurm_bin::logging::use_json(conf.parameters("Parameters").has("log_json"));
    let process = process(&args, &conf);
    if args.change_directory || args.systemd {
        startup::change_directory(process.log.file.as_deref(), None)
            .unwrap_or_else(|error| startup::fail(PROGRAM, &error.to_string()));
    }
    let (reload, log) = (process.bell.clone().unwrap_or_default(), process.dial.clone());
    // Not `serve`: units that are ordered after this one must not wait for a database that is down.
    process.run(move |env, stop| async move {
        let options = daemon::Options { path, conf, own: startup::own(), reload, log };
        Ok(daemon::run_as(env, options, executable, stop).await?)
    })
}

fn read_conf(args: &Args) -> Result<(PathBuf, DbdConf), StartError> {
    let mut path = startup::conf_path(args.conf.as_deref())?;
    if args.conf.is_none() {
        path.set_file_name("slurmdbd.conf");
    }
    let conf = DbdConf::parse(&conf_files::load, &path.to_string_lossy());
    let conf = conf.map_err(InvalidConf::from)?;
    conf.storage().map_err(StartError::Storage)?;
    Ok((path, conf))
}

fn process(args: &Args, conf: &DbdConf) -> Daemon {
    let mode = Mode::of(args.foreground, args.systemd);
    let file = |key| conf.text(key).and_then(|path| startup::file(&path));
    let level = conf.text("DebugLevel").and_then(|level| Verbosity::parse(&level));
    Daemon {
        program: PROGRAM,
        mode,
        pid_file: file("PidFile"),
        log: Settings {
            program: PROGRAM,
            file: file("LogFile"),
            scheduler_file: None,
            stderr: mode.keeps_stderr(),
            verbosity: level.unwrap_or(Verbosity::INFO),
            raised: args.verbose,
        },
        user: conf.text("SlurmUser"),
        nice: args.nice.clone(),
        small: false,
        files_in_place: false,
        bell: Some(Notify::default()),
        dial: LogControl::with_syslog_level(conf.syslog_level()),
    }
}
