//! `flurmstepd`: runs one attempt of one job and outlives the node daemon that started it.
//!
//! Started by `flurmd` only: its arguments are between the two.

use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use flurm_bin::arguments::{self, Given, flag, value};
use flurm_bin::daemon::{Daemon, Mode};
use flurm_bin::logging::{Settings, Verbosity};
use flurm_bin::{conf_files, own_node, startup};
use flurm_conf::Paths;
use flurm_host::{LogControl, Setup, pmix_server, stepd};
use flurm_rt::Env;
use flurm_rt_tokio::{OpenPmix, Tokio, TokioRuntime};

const PROGRAM: &str = "flurmstepd";
/// Stands for `--folder`, which has no letter.
const FOLDER: char = 'Φ';

/// Stands for `--spool`, which has none either.
const SPOOL: char = 'Σ';

/// Stands for `--pmix`, which has none either.
const PMIX: char = 'Π';

/// Stands for `--nursery`, whose value is room for other arguments.
const NURSERY: char = 'Ν';

/// A step that lives longer gives back what its daemon needed to begin.
const START_MAX: Duration = Duration::from_secs(2);

const HELP: &str = "Usage: flurmstepd -f FILE [-N NODE] --folder DIR --spool DIR [-v]
       flurmstepd -f FILE [-N NODE] --nursery ROOM
  -f FILE           slurm.conf to use.
      --folder DIR  Folder of the attempt, or of the step.
  -h                Print this help.
      --nursery     Become a copy for each step; ROOM is as long as its arguments.
      --pmix        Serve PMIx to a step daemon, over standard input and output.
      --spool DIR   Folder of the attempt in the node's spool.
  -N NODE           Name of the node (default: by the machine's host name).
  -v                Log more. May be given several times.
  -V                Print the version.
Started by flurmd; there is no use in starting it by hand.";

fn main() -> ExitCode {
    let known = [
        value('f', None),
        flag('h', Some("help")),
        value('N', None),
        flag('v', None),
        flag('V', Some("version")),
        value(FOLDER, Some("folder")),
        value(SPOOL, Some("spool")),
        flag(PMIX, Some("pmix")),
        value(NURSERY, Some("nursery")),
    ];
    let read = |words: &mut dyn Iterator<Item = String>| {
        let given = arguments::read(&known, words.skip(1)).and_then(Given::without_words);
        given.unwrap_or_else(|text| startup::fail_usage(PROGRAM, &text))
    };
    let given = read(&mut std::env::args());
    if given.count('h') > 0 {
        println!("{HELP}");
        return ExitCode::SUCCESS;
    }
    if given.count('V') > 0 {
        println!("{}", startup::VERSION);
        return ExitCode::SUCCESS;
    }
    if given.count(PMIX) > 0 {
        return match serve_pmix() {
            Ok(()) => ExitCode::SUCCESS,
            Err(text) => startup::fail(PROGRAM, &text),
        };
    }
    if given.value(NURSERY).is_some() {
        return match serve_as_nursery(&given) {
            Ok(Some(Copied { daemon, setup, argv })) => {
                run(daemon, Some(setup), &read(&mut argv.into_iter()))
            }
            Ok(None) => ExitCode::SUCCESS,
            Err(text) => startup::fail(PROGRAM, &text),
        };
    }
    if let Ok(connection) = std::env::var(flurm_rt_tokio::HANDED)
        && let Err(error) = flurm_rt_tokio::keep_handed(&connection)
    {
        startup::fail(PROGRAM, &format!("{}: {error}", flurm_rt_tokio::HANDED));
    }
    match prepare(&given) {
        Ok(daemon) => run(daemon, None, &given),
        Err(text) => startup::fail(PROGRAM, &text),
    }
}

/// Runs what is ordered in the folder that the arguments name. `setup` is what was read before, if anything
/// was.
fn run(daemon: Daemon, setup: Option<Setup<Tokio>>, given: &Given) -> ExitCode {
    let folders = given.value(FOLDER).zip(given.value(SPOOL));
    let Some((folder, spool)) =
        folders.map(|(one, other)| (PathBuf::from(one), PathBuf::from(other)))
    else {
        startup::fail(PROGRAM, "--folder or --spool is missing");
    };
    let conf = startup::conf_path(given.value('f'));
    daemon.run(move |env, stop| async move {
        // Nobody stops a step daemon by hand: its job's end does. A signal meant for it ends
        // it as a crash would, and the node daemon sees to what it leaves.
        let running = async {
            let setup = match setup {
                Some(setup) => setup,
                None => {
                    let conf = conf.map_err(|error| error.to_string())?;
                    stepd::load(env, &conf, &startup::own()).await?
                }
            };
            let mut step = std::pin::pin!(stepd::run(setup, &folder, &spool));
            if let Ok(ended) = tokio::time::timeout(START_MAX, &mut step).await {
                return ended;
            }
            if let Err(error) = flurm_rt_tokio::forget_code() {
                tracing::debug!("could not give memory back: {error}");
            }
            step.await
        };
        tokio::select! {
            ended = running => ended,
            () = stop => Err("stopped by a signal before the job had ended".to_owned()),
        }
    })
}

/// A copy of the nursery.
struct Copied {
    daemon: Daemon,
    setup: Setup<Tokio>,
    /// What it is to go by.
    argv: Vec<String>,
}

/// Reads what all step daemons read, and returns in each of them.
fn serve_as_nursery(given: &Given) -> Result<Option<Copied>, String> {
    let daemon = prepare(given)?;
    let conf = startup::conf_path(given.value('f')).map_err(|error| error.to_string())?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| error.to_string())?;
    let setup = runtime.block_on(stepd::load(Tokio::new(), &conf, &startup::own()))?;
    setup.env().proc().look();
    // It ends the threads that it has made, if any.
    drop(runtime);
    let channel = std::env::var(flurm_rt_tokio::NURSERY).map_err(|error| error.to_string())?;
    let argv = flurm_rt_tokio::serve_as_nursery(&channel, c"flurmstepd");
    let argv = argv.map_err(|error| error.to_string())?;
    Ok(argv.map(|argv| Copied { daemon, setup, argv }))
}

/// Holds the PMIx library for another step daemon.
fn serve_pmix() -> Result<(), String> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build();
    let runtime = runtime.map_err(|error| error.to_string())?;
    let (orders, events) = (tokio::io::stdin(), tokio::io::stdout());
    runtime.block_on(pmix_server::serve::<TokioRuntime, OpenPmix>(orders, events))
}

/// The daemon's life.
fn prepare(given: &Given) -> Result<Daemon, String> {
    let path = startup::conf_path(given.value('f')).map_err(|error| error.to_string())?;
    let conf = conf_files::slurm_conf(&path).map_err(|found| conf_files::errors(&found))?;
    let node = own_node::find(&conf, given.value('N'))?;
    let level = conf.text("SlurmdDebug");
    let verbosity = Verbosity::parse(level);
    let verbosity = verbosity.ok_or_else(|| format!("SlurmdDebug: unknown level {level:?}"))?;
    let log = Settings {
        program: PROGRAM,
        file: startup::file(&Paths::for_node(&conf.paths.slurmd_log_file, node)),
        stderr: true,
        scheduler_file: None,
        verbosity,
        raised: given.count('v'),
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
        // The node daemon tells it through its socket.
        bell: None,
        dial: LogControl::default(),
    })
}
