//! The subcommands of `flurm-sim` and their help. The options are declared on [`Args`].
//!
//! Every subcommand accepts every option, so a script can pass the same options to several of
//! them. The help of a subcommand lists only the options that affect it.

use clap::error::ErrorKind;
use clap::{Arg, ArgAction, Args as _, FromArgMatches as _};

use super::args::{Args, Command, time};
use crate::engine::Engine;

const EXIT_STATUS: &str = "\
Exit status:
   0  success
   2  invalid command line or input file
  10  oracle violation
  11  the cluster did not settle in time
  12  panic
  13  nondeterminism
  14  a mark was not reached
  15  a planted bug was not caught
  16  a snapshot differs from the log
  17  the engines disagree";

struct Subcommand {
    name: &'static str,
    command: Command,
    about: &'static str,
    /// The long options that its help lists, separated by spaces.
    options: &'static str,
}

const SWEEP_OPTIONS: &str =
    "seeds first for shard jobs engine world keep-going state json junit corpus marks reached";

const SUBCOMMANDS: [Subcommand; 15] = [
    Subcommand {
        name: "run",
        command: Command::Run,
        about: "Run a seed range and the regression seeds; negative scenarios must fail",
        options: SWEEP_OPTIONS,
    },
    Subcommand {
        name: super::explore::NAME,
        command: Command::Run,
        about: "Like run, and then branch from the seeds that reached the rarest situations",
        options: SWEEP_OPTIONS,
    },
    Subcommand {
        name: super::fingerprint::NAME,
        command: Command::Run,
        about: "Print each seed's verdict, and a hash of its decisions, stored values and replies",
        options: "seeds first engine world",
    },
    Subcommand {
        name: "compare-engines",
        command: Command::CompareEngines,
        about: "Run each seed on our engine, madsim and turmoil, and compare verdicts",
        options: SWEEP_OPTIONS,
    },
    Subcommand {
        name: super::catch::NAME,
        command: Command::Run,
        about: "Plant each bug, or those that --only names, and count how many the scenarios catch",
        options: "seeds first jobs engine world only",
    },
    Subcommand {
        name: "replay",
        command: Command::Replay,
        about: "Print the trace of one seed",
        options: "seed engine world only machine kind from until quiet numbers break-at html disks",
    },
    Subcommand {
        name: "shrink",
        command: Command::Shrink,
        about: "Minimize a failing seed and write it as a scenario file",
        options: "seed engine world out for",
    },
    Subcommand {
        name: "explain",
        command: Command::Explain,
        about: "Print the scenario with the fault plan of one seed written out",
        options: "seed world",
    },
    Subcommand {
        name: "from-log",
        command: Command::FromLog,
        about: "Replay a controller's Raft log and check its snapshots against it",
        options: "until json quiet",
    },
    Subcommand {
        name: "histories",
        command: Command::Histories,
        about: "Write job and log histories to --out, for the model checker",
        options: "seeds first engine world out",
    },
    Subcommand {
        name: "check-determinism",
        command: Command::CheckDeterminism,
        about: "Run each seed in this process and in a new one, and compare all events",
        options: "seeds first shard jobs engine world json junit",
    },
    Subcommand {
        name: "bench",
        command: Command::Bench,
        about: "Measure CPU time per seed and, with --jobs, memory per world",
        options: "seeds first jobs engine world events",
    },
    Subcommand {
        name: "check-tripwires",
        command: Command::CheckTripwires,
        about: "Check that using the real clock, entropy or a thread fails a simulation",
        options: "",
    },
    Subcommand {
        name: "digest",
        command: Command::Digest,
        about: "Print the hash of one run",
        options: "seed engine world events",
    },
    Subcommand {
        name: "help",
        command: Command::Help,
        about: "Print this help, or that of a subcommand",
        options: "",
    },
];

impl Subcommand {
    fn lists(&self, option: &str) -> bool {
        self.options.split(' ').any(|listed| listed == option)
    }

    fn definition(&self) -> clap::Command {
        let json = Arg::new("json").long("json");
        let json = match self.command {
            Command::FromLog => json.action(ArgAction::SetTrue).help("Print JSON lines"),
            _ => json.action(ArgAction::Set).value_name("FILE").help("Write a JSON report"),
        };
        let (seed, alias) = if self.lists("seed") { ("seed", "first") } else { ("first", "seed") };
        Args::augment_args(clap::Command::new(self.name))
            .about(self.about)
            .args_override_self(true)
            .arg(json)
            .mut_arg("first", |arg| arg.long(seed).alias(alias))
            .mut_args(|arg| self.adapt(arg))
    }

    /// Adapts an argument of [`Args`] to this subcommand.
    fn adapt(&self, arg: Arg) -> Arg {
        if let Some(listed) = arg.get_long().map(|long| self.lists(long)) {
            let takes_value = arg.get_action().takes_values();
            return arg.hide(!listed).allow_hyphen_values(takes_value);
        }
        match self.command {
            Command::Help | Command::CheckTripwires => arg.hide(true),
            Command::FromLog => {
                arg.required(true).value_name("DIR").help("Controller data directories")
            }
            _ => arg.required(true),
        }
    }
}

fn definition() -> clap::Command {
    clap::Command::new("flurm-sim")
        .about("Deterministic simulation of FLURM clusters")
        .after_help(EXIT_STATUS)
        .disable_help_subcommand(true)
        .subcommands(SUBCOMMANDS.iter().map(Subcommand::definition))
        .subcommand(super::merge::definition())
}

/// Returns the help of the subcommand that `args` names, or else the general help.
pub(super) fn help(args: &Args) -> String {
    let mut root = definition();
    root.build();
    match args.paths.first().and_then(|name| root.find_subcommand_mut(name)) {
        Some(subcommand) => subcommand.render_help().to_string(),
        None => root.render_help().to_string(),
    }
}

/// Parses the arguments after the program name. `--help` is returned as an error, as in clap.
pub(super) fn parse(arguments: &[String]) -> Result<Args, clap::Error> {
    let line = std::iter::once("flurm-sim").chain(arguments.iter().map(String::as_str));
    let matches = definition().try_get_matches_from(line)?;
    let Some((name, matches)) = matches.subcommand() else { return parse(&["help".to_owned()]) };
    let subcommand = SUBCOMMANDS.iter().find(|subcommand| subcommand.name == name);
    let command = subcommand.ok_or_else(|| clap::Error::new(ErrorKind::InvalidSubcommand))?.command;
    let mut args = Args { command, ..Args::from_arg_matches(matches)? };
    let invalid = |text: String| definition().error(ErrorKind::ValueValidation, text);
    if command == Command::FromLog {
        args.as_json = matches.get_flag("json");
    } else {
        args.files.json = matches.get_one::<String>("json").map(Into::into);
        args.choice.until = args.until.as_deref().map(time).transpose().map_err(invalid)?;
    }
    if command == Command::CompareEngines {
        Engine::parse("madsim").map_err(invalid)?;
    }
    Ok(args)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn help_lists_exactly_the_options_of_each_subcommand() {
        definition().debug_assert();
        for subcommand in &SUBCOMMANDS {
            let help = help(&parse(&["help".into(), subcommand.name.into()]).unwrap());
            assert!(help.starts_with(subcommand.about), "{help}");
            for option in subcommand.options.split_whitespace() {
                assert!(help.contains(&format!("  --{option}")), "{option}: {help}");
            }
            assert_eq!(help.contains("--junit"), subcommand.lists("junit"), "{help}");
        }
    }
}
