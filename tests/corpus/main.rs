//! Replays jobs that were recorded on Slurm 26.05 against FLURM's cores. See
//! docs/development/corpus.md.

mod corpus;
mod difference;
mod known;
mod pack;
mod replay;
mod report;
mod variables;

use std::path::PathBuf;
use std::process::ExitCode;

use lexopt::prelude::*;

use crate::difference::Stage;
use crate::report::Filter;

type Fallible<T> = Result<T, Box<dyn std::error::Error>>;

const CORPUS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/slurm-26.05.xz");
const KNOWN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/known-differences.txt");

const USAGE: &str = "\
Usage: flurm-corpus [OPTIONS]   report the differences from Slurm
       flurm-corpus accept      write known-differences.txt
       flurm-corpus pack        write the corpus from the recording on standard input

  --stage STAGE   only admission, allocation, view, batch, step or task
  --field FIELD   only this field
  --earliest      only the earliest differing stage of each case
  --show COUNT    print the shortest cases before the summary
  --messages      print their requests and Slurm's replies too
  --case ID       print this case with its messages

FLURM_CORPUS names another corpus file.";

#[derive(Default)]
struct Options {
    command: Option<String>,
    filter: Filter,
    show: usize,
    messages: bool,
    case: Option<String>,
}

fn options() -> Fallible<Options> {
    let (mut options, mut parser) = (Options::default(), lexopt::Parser::from_env());
    while let Some(argument) = parser.next()? {
        match argument {
            Long("stage") => {
                let name = parser.value()?.string()?;
                let stage = Stage::ALL.into_iter().find(|stage| stage.name() == name);
                options.filter.stage = Some(stage.ok_or(format!("unknown stage {name}"))?);
            }
            Long("field") => options.filter.field = Some(parser.value()?.string()?),
            Long("earliest") => options.filter.earliest = true,
            Long("show") => options.show = parser.value()?.parse()?,
            Long("messages") => options.messages = true,
            Long("case") => options.case = Some(parser.value()?.string()?),
            Long("help") | Short('h') => options.command = Some("help".into()),
            Value(command) if options.command.is_none() => {
                options.command = Some(command.string()?)
            }
            other => return Err(other.unexpected().into()),
        }
    }
    Ok(options)
}

fn print_report(mut sites: Vec<corpus::Site>, options: &Options) -> Fallible<()> {
    let Options { filter, case, .. } = options;
    // These stages end with the submission.
    if filter.stage.is_some_and(|stage| stage <= Stage::Allocation) {
        let cases = sites.iter_mut().flat_map(|site| &mut site.cases);
        cases.for_each(|case| case.exchanges.truncate(1));
    }
    let mut outcomes = replay::all(&sites, &|it| case.as_ref().is_none_or(|id| *id == it.id));
    outcomes.sort_by_key(|outcome| outcome.case.commands.len());
    if let Some(id) = case {
        report::case(outcomes.first().ok_or(format!("no case {id}"))?, filter, true);
        return Ok(());
    }
    let differing = outcomes.iter().filter(|outcome| filter.of(outcome).next().is_some());
    differing.take(options.show).for_each(|it| report::case(it, filter, options.messages));
    report::summary(&outcomes, filter);
    Ok(())
}

fn run(options: Options) -> Fallible<()> {
    let path = std::env::var_os("FLURM_CORPUS").map_or(CORPUS.into(), PathBuf::from);
    match options.command.as_deref() {
        None => print_report(corpus::read(&path)?, &options)?,
        Some("accept") => {
            let sites = corpus::read(CORPUS.as_ref())?;
            std::fs::write(KNOWN, known::list(&replay::all(&sites, &|_| true)))?;
        }
        Some("pack") => corpus::write(&path, &pack::sites(std::io::stdin().lock())?)?,
        Some("help") => println!("{USAGE}"),
        Some(other) => return Err(format!("unknown command {other}; see --help").into()),
    }
    Ok(())
}

fn main() -> ExitCode {
    match options().and_then(run) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("flurm-corpus: {error}");
            ExitCode::FAILURE
        }
    }
}
