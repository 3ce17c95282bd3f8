//! `flurm-tla`: checks the specifications and the code's conformance to them.

use std::path::PathBuf;
use std::process::ExitCode;

use flurm_tla::{Tools, check_all, check_brief};

const USAGE: &str = "\
usage: flurm-tla check --tools DIR [--sim FILE] [--specs DIR] [--deep | --brief]
        [--only SPEC[/CONFIG]]
  --tools   holds tla2tools.jar and bin/tla (ci/tla puts them there)
  --sim     flurm-sim, in a build that can plant bugs: its histories are validated
  --specs   the specifications (tla)
  --deep    also the configurations with larger constants
  --brief   without the configurations that must violate a property
  --only    only checks whose names have this prefix";

fn main() -> ExitCode {
    match run(std::env::args().skip(1)) {
        Ok(0) => ExitCode::SUCCESS,
        Ok(_) => ExitCode::FAILURE,
        Err(text) => {
            eprintln!("flurm-tla: {text}");
            ExitCode::from(2)
        }
    }
}

fn run(mut args: impl Iterator<Item = String>) -> Result<usize, String> {
    if args.next().as_deref() != Some("check") {
        return Err(String::from(USAGE));
    }
    let (mut tools, mut sim, mut only) = (None, None, None);
    let (mut specs, mut deep, mut brief) = (PathBuf::from("tla"), false, false);
    while let Some(arg) = args.next() {
        let mut value = || args.next().ok_or_else(|| format!("{arg} needs a value"));
        match arg.as_str() {
            "--tools" => tools = Some(PathBuf::from(value()?)),
            "--sim" => sim = Some(PathBuf::from(value()?)),
            "--specs" => specs = PathBuf::from(value()?),
            "--only" => only = Some(value()?),
            "--deep" => deep = true,
            "--brief" => brief = true,
            other => return Err(format!("unknown argument `{other}`\n{USAGE}")),
        }
    }
    let dir = tools.ok_or("--tools is required")?;
    // The checkers run in another working directory.
    let dir = dir.canonicalize().map_err(|error| format!("{}: {error}", dir.display()))?;
    let tools = Tools {
        jar: dir.join("tla2tools.jar"),
        second: dir.join("bin/tla"),
        specs,
        work: dir.join("work"),
        sim,
    };
    match (deep, brief) {
        (true, true) => Err(String::from("--deep and --brief exclude each other")),
        (false, true) => check_brief(&tools, only.as_deref()),
        (_, false) => check_all(&tools, deep, only.as_deref()),
    }
}
