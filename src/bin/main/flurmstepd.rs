//! `flurmstepd`: runs a batch script or step, and survives restarts of the node daemon.
//!
//! Only `flurmd` starts it; its arguments are an internal interface.

use std::env::VarError;
use std::io;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use flurm_bin::arguments::Getopt;
use flurm_bin::daemon::{Daemon, Mode, Stop};
use flurm_bin::logging::{Settings, Verbosity};
use flurm_bin::{conf_files, own_node, startup, usage};
use flurm_conf::{Conf, InvalidConf, Paths};
use flurm_host::stepd::spank_helper;
use flurm_host::{LogControl, Setup, pmix_server, stepd};
use flurm_rt::{Callback, Env};
use flurm_rt_tokio::{OpenPmix, Tokio, TokioRuntime};

const PROGRAM: &str = "flurmstepd";

/// Time after which a running step daemon drops the code pages that it used for startup.
const START_MAX: Duration = Duration::from_secs(2);

/// Why `flurmstepd` cannot start.
#[derive(Debug, thiserror::Error)]
enum StartError {
    #[error("open-file limit: {0}")]
    OpenFiles(#[source] io::Error),
    #[error("--spank: `{0}` is not one of slurmd, prolog, epilog")]
    SpankContext(String),
    #[error("--spank {context} needs a number in {name}")]
    SpankVariable { context: String, name: String },
    #[error("SlurmdDebug: unknown level {0:?}")]
    LogLevel(String),
    /// This node's configuration cannot be loaded.
    #[error(transparent)]
    Setup(flurm_base::BoxError),
    /// Reported by the PMIx server.
    #[error(transparent)]
    Pmix(flurm_base::BoxError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Var(#[from] VarError),
    #[error(transparent)]
    InvalidConf(#[from] InvalidConf),
    #[error(transparent)]
    OwnNode(#[from] own_node::OwnNodeError),
}

/// The parsed command line; see [`usage::flurmstepd`].
struct Args {
    dir: Option<String>,
    spool: Option<String>,
    pmix: bool,
    spank: Option<String>,
    fork_server: Option<String>,
    node: Option<String>,
    conf: Option<String>,
    help: bool,
    verbose: usize,
    version: bool,
}

impl Args {
    /// Parses `argv`, which includes the program name. Exits on a usage error.
    fn parse(argv: impl IntoIterator<Item = String>) -> Self {
        let given = Getopt::new(argv.into_iter().skip(1))
            .parse(usage::flurmstepd())
            .unwrap_or_else(|error| startup::fail_usage(PROGRAM, &error.to_string()));
        Self {
            dir: given.value("folder"),
            spool: given.value("spool"),
            spank: given.value("spank"),
            pmix: given.has("pmix"),
            fork_server: given.value("fork-server"),
            node: given.value("N"),
            conf: given.value("f"),
            help: given.has("help"),
            verbose: given.count("v"),
            version: given.has("version"),
        }
    }
}

fn main() -> ExitCode {
    let args = Args::parse(std::env::args());
    if args.help {
        println!("{}", usage::help(usage::flurmstepd()));
        return ExitCode::SUCCESS;
    }
    if args.version {
        println!("{}", startup::VERSION);
        return ExitCode::SUCCESS;
    }
    if args.pmix {
        return match serve_pmix() {
            Ok(()) => ExitCode::SUCCESS,
            Err(error) => startup::fail(PROGRAM, &error.to_string()),
        };
    }
    if let Some(context) = &args.spank {
        return run_spank(&args, context)
            .unwrap_or_else(|error| startup::fail(PROGRAM, &error.to_string()));
    }
    if args.fork_server.is_some() {
        return match run_fork_server(&args) {
            Ok(Some(Forked { daemon, setup, argv })) => {
                run(daemon, Some(setup), &Args::parse(argv))
            }
            Ok(None) => ExitCode::SUCCESS,
            Err(error) => startup::fail(PROGRAM, &error.to_string()),
        };
    }
    if let Ok(connection) = std::env::var(flurm_rt_tokio::HANDED)
        && let Err(error) = flurm_rt_tokio::keep_handed(&connection)
    {
        startup::fail(PROGRAM, &format!("{}: {error}", flurm_rt_tokio::HANDED));
    }
    match prepare(&args) {
        Ok(daemon) => run(daemon, None, &args),
        Err(error) => startup::fail(PROGRAM, &error.to_string()),
    }
}

/// Runs the order in `--folder`. `setup` is inherited from the fork server, if there is one.
fn run(daemon: Daemon, setup: Option<Setup<Tokio>>, args: &Args) -> ExitCode {
    let dirs = args.dir.as_deref().zip(args.spool.as_deref());
    let Some((dir, spool)) = dirs.map(|(one, other)| (PathBuf::from(one), PathBuf::from(other)))
    else {
        startup::fail(PROGRAM, "--folder or --spool is missing");
    };
    let conf = startup::conf_path(args.conf.as_deref());
    daemon.run(move |env, stop| async move {
        if let Err(error) = flurm_rt_tokio::set_step_daemon_oom_score() {
            tracing::debug!("this step daemon is not protected from the OOM killer: {error}");
        }
        // A step daemon exits when its job does. A termination signal is treated as a crash, and
        // the node daemon cleans up.
        let running = async {
            let setup = match setup {
                Some(setup) => setup,
                None => stepd::load(env, &conf?, &startup::own()).await?,
            };
            let mut step = std::pin::pin!(stepd::run(setup, &dir, &spool));
            if let Ok(ended) = tokio::time::timeout(START_MAX, &mut step).await {
                return Ok(ended?);
            }
            if let Err(error) = flurm_rt_tokio::forget_code() {
                tracing::debug!("could not drop startup code pages: {error}");
            }
            Ok(step.await?)
        };
        tokio::select! {
            ended = running => ended,
            () = stop => Err("stopped by a signal before the job had ended".into()),
        }
    })
}

/// The state of a child of the fork server.
struct Forked {
    daemon: Daemon,
    setup: Setup<Tokio>,
    /// The child's own command line.
    argv: Vec<String>,
}

/// Loads the shared configuration and runs the fork server. Returns `Some` in each child.
fn run_fork_server(args: &Args) -> Result<Option<Forked>, StartError> {
    let daemon = prepare(args)?;
    let conf = startup::conf_path(args.conf.as_deref())?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let setup = runtime
        .block_on(stepd::load(Tokio::new(), &conf, &startup::own()))
        .map_err(|error| StartError::Setup(error.into()))?;
    setup.env().proc().look();
    // Joins the runtime's threads, which must be gone before forking.
    drop(runtime);
    let channel = std::env::var(flurm_rt_tokio::NURSERY)?;
    let argv = flurm_rt_tokio::serve_as_nursery(&channel, c"flurmstepd")?;
    Ok(argv.map(|argv| Forked { daemon, setup, argv }))
}

/// Runs the PMIx server for another step daemon.
fn serve_pmix() -> Result<(), StartError> {
    // Every task connects to it.
    flurm_rt_tokio::raise_open_files().map_err(StartError::OpenFiles)?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (orders, events) = (tokio::io::stdin(), tokio::io::stdout());
    runtime
        .block_on(pmix_server::serve::<TokioRuntime, OpenPmix>(orders, events))
        .map_err(|error| StartError::Pmix(error.into()))
}

/// Runs the SPANK plugins in a context without a step.
fn run_spank(args: &Args, context: &str) -> Result<ExitCode, StartError> {
    let path = startup::conf_path(args.conf.as_deref())?;
    let conf = conf_files::slurm_conf(&path).map_err(InvalidConf::from)?;
    let daemon = daemon_of(args, &path, &conf)?;
    let callback = match context {
        "prolog" => Callback::JobProlog,
        "epilog" => Callback::JobEpilog,
        "slurmd" => {
            return Ok(daemon.run(move |env, stop| async move {
                let answer = |line| println!("{line}");
                let stop = parent_ends(stop);
                Ok(spank_helper::run_slurmd_context(&env, (&conf, &path), answer, stop).await?)
            }));
        }
        _ => return Err(StartError::SpankContext(context.to_owned())),
    };
    let number = |name| {
        let value = std::env::var(name).ok().and_then(|text| text.parse().ok());
        value.ok_or_else(|| StartError::SpankVariable {
            context: context.to_owned(),
            name: String::from(name),
        })
    };
    let job = [number("SLURM_JOB_ID")?, number("SLURM_JOB_UID")?, number("SLURM_JOB_GID")?];
    Ok(daemon.run(move |env, stop| async move {
        tokio::select! {
            ended = spank_helper::run_job_script(&env, (&conf, &path), callback, job) => Ok(ended?),
            () = stop => Err("stopped by a signal".into()),
        }
    }))
}

/// Completes when the node daemon closes stdin, or a signal stops both.
async fn parent_ends(stop: Stop) {
    let (closed, is_closed) = tokio::sync::oneshot::channel::<()>();
    // Not `tokio::io::stdin`, whose pending read would delay the exit.
    std::thread::spawn(move || {
        // An error means the same as end of file.
        let _ = std::io::copy(&mut std::io::stdin(), &mut std::io::sink());
        drop(closed);
    });
    tokio::select! {
        _ = is_closed => {}
        () = stop => {}
    }
}

/// Builds the daemon settings.
fn prepare(args: &Args) -> Result<Daemon, StartError> {
    let path = startup::conf_path(args.conf.as_deref())?;
    let conf = conf_files::slurm_conf(&path).map_err(InvalidConf::from)?;
    daemon_of(args, &path, &conf)
}

fn daemon_of(args: &Args, path: &std::path::Path, conf: &Conf) -> Result<Daemon, StartError> {
    conf_files::select_log_format(path, conf);
    let node = own_node::find(conf, args.node.as_deref())?;
    let level = conf.text("SlurmdDebug");
    let verbosity = Verbosity::parse(level);
    let verbosity = verbosity.ok_or_else(|| StartError::LogLevel(level.to_owned()))?;
    let log = Settings {
        program: PROGRAM,
        file: startup::file(&Paths::for_node(&conf.paths.slurmd_log_file, node)),
        stderr: true,
        scheduler_file: None,
        verbosity,
        raised: args.verbose,
    };
    // The node daemon has detached it already.
    let mode = Mode::Foreground;
    Ok(Daemon {
        program: PROGRAM,
        mode,
        pid_file: None,
        log,
        user: None,
        nice: None,
        small: true,
        files_in_place: true,
        // Reconfiguration requests arrive on the step socket.
        bell: None,
        dial: LogControl::with_syslog_level(conf.number("SlurmdSyslogDebug")),
    })
}
