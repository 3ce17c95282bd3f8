//! The command line of `flurm`, and its subcommands.

#[macro_use]
mod stdout;

mod conf_check;
mod conf_manual;
mod console;
mod dashboard;
pub(crate) mod error;
mod events;
pub mod explain;
mod generate;
mod logs;
mod migrate;
mod operate;
mod setup;
pub mod wire_tool;

use std::path::PathBuf;
use std::process::ExitCode;

use clap::error::ErrorKind;
use clap::{Arg, CommandFactory, Parser, Subcommand};

use self::error::CliError;
use crate::daemon::startup;

const PROGRAM: &str = "flurm";

/// Tools for users and administrators of a FLURM cluster.
///
/// Jobs and nodes are managed with Slurm's own commands (sbatch, squeue, scontrol).
#[derive(Debug, Parser)]
#[command(name = PROGRAM, version, propagate_version = true, args_override_self = true)]
#[command(help_template = "{usage-heading} {usage}\n\n{about}\n\n{all-args}")]
struct Cli {
    /// slurm.conf to use (default: $SLURM_CONF, else /etc/slurm/slurm.conf).
    #[arg(short = 'f', long, value_name = "FILE", global = true, allow_hyphen_values = true)]
    conf: Option<String>,
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run a cluster on this machine, for trials and tests.
    #[command(subcommand)]
    Dev(setup::dev::Command),
    /// Write the configuration of a new cluster
    ///
    /// Writes slurm.conf, flurm.conf, cgroup.conf and a key, with embedded accounting,
    /// and prints the steps that install them on the hosts.
    #[command(verbatim_doc_comment)]
    Init(setup::init::Options),
    /// Check this host's keys, clocks, ports, names, cgroups and limits
    ///
    /// Works whether the cluster runs or not, changes nothing, and names a remedy for
    /// each finding. Run it on every host. Exits with 1 if there is a failure.
    #[command(verbatim_doc_comment)]
    Doctor {
        /// Print JSON.
        #[arg(long)]
        json: bool,
        /// Load libpmix and print its version.
        #[arg(long, hide = true)]
        probe_pmix: bool,
    },
    /// Explain why a job is pending
    ///
    /// Prints every reason that blocks the job, with the scarce resources and their
    /// amounts, its expected start time, and changes that would let it start now.
    #[command(verbatim_doc_comment)]
    Explain {
        /// A job (12), array tasks (12_3, 12_[1-5]) or a hetjob component (12+1).
        job: String,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Print a job's output, also without a shared file system
    ///
    /// Reads the file on the job's node, for the job's owner and for administrators.
    /// With --follow it waits for a pending job, follows a requeue, and ends with
    /// the job. After `logs`, -f means --follow, and not --conf.
    #[command(verbatim_doc_comment)]
    #[command(arg = Arg::new("conf").long("conf").value_name("FILE").help("slurm.conf to use"))]
    Logs(logs::Options),
    /// Print a link that signs you in to the web dashboard
    ///
    /// The link works once and for two minutes. Its session lasts eight hours, and
    /// gives access to nothing but the dashboard.
    #[command(verbatim_doc_comment)]
    Dashboard,
    /// Query the cluster, a backup or a data directory at a prompt
    ///
    /// Shows jobs, nodes, the backfill plan, job histories and Raft state, and changes
    /// nothing. Without a terminal it reads commands from standard input, and exits
    /// with 1 at the first that fails. The command `help` lists the commands.
    #[command(verbatim_doc_comment)]
    Console(console::Options),
    /// Print the events of jobs, nodes and partitions, in order
    ///
    /// Each event has a cursor, from which --since resumes on any controller.
    /// Exits with 2 for an invalid cursor or filter, 3 if the cursor has expired,
    /// and 4 if it is from another cluster or from before a recovery.
    #[command(verbatim_doc_comment)]
    Events(events::Options),
    /// Replay past jobs under other configurations
    ///
    /// Runs a recorded workload through the scheduler once for each configuration and
    /// compares wait times, slowdown, utilization and fairness. Needs no running cluster.
    #[command(verbatim_doc_comment)]
    Whatif(flurm_whatif::Options),
    /// Show the leader, the quorum and each controller
    ///
    /// Works without a quorum, and says what to do about each problem.
    /// Exits with 1 unless the cluster is healthy.
    #[command(verbatim_doc_comment)]
    Status {
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// List, drain, resume, fence and delete nodes.
    #[command(subcommand)]
    Node(operate::node::Command),
    /// Show where the allocated hours went, and which nodes fail too often
    ///
    /// Divides GPU and node hours into work, idle GPUs, failures, restarts and preemption. Needs
    /// accounting.
    #[command(verbatim_doc_comment)]
    Goodput(operate::goodput::Options),
    /// Upgrade the daemons without downtime.
    #[command(subcommand)]
    Upgrade(operate::upgrade::Command),
    /// Write a backup of the running cluster
    ///
    /// It holds the replicated state and embedded accounting, but no configuration
    /// files or keys. Only its owner can read it.
    #[command(verbatim_doc_comment)]
    Backup(operate::backup::Options),
    /// Rebuild a stopped cluster from a backup
    ///
    /// Run it on one controller's host; the others then need `flurm rejoin`.
    /// Asks for confirmation unless the data directory is empty.
    #[command(verbatim_doc_comment)]
    Restore {
        /// The output of `flurm backup`.
        file: PathBuf,
        #[command(flatten)]
        options: operate::recover::Options,
    },
    /// Rebuild a cluster that has lost its quorum from one stopped controller
    ///
    /// Run it on that controller's host; the others then need `flurm rejoin`.
    /// Says what may be lost, and changes nothing without confirmation.
    #[command(verbatim_doc_comment)]
    Recover {
        #[command(flatten)]
        options: operate::recover::Options,
        /// Set aside a log entry that cannot be applied. Repeatable.
        #[arg(long, value_name = "INDEX")]
        skip_entry: Vec<u64>,
    },
    /// Make a stopped controller copy the state from the leader
    ///
    /// Sets its log, snapshot and accounting store aside, wherever DataDir and
    /// AccountingDir are. Refuses unless the other controllers have a quorum.
    #[command(verbatim_doc_comment)]
    Rejoin {
        /// The controller (default: the hostname).
        #[arg(long, value_name = "NAME")]
        host: Option<String>,
    },
    /// Move a Slurm site to FLURM, or back.
    #[command(subcommand)]
    Migrate(migrate::Command),
    /// Validate configuration files, apply them, and compare or roll back the one in force.
    #[command(subcommand)]
    Conf(ConfCommand),
    /// Decode, capture and compare Slurm protocol messages.
    // `wire` reads no configuration, so a hidden argument shadows the global `--conf`.
    #[command(arg = Arg::new("conf").long("conf").global(true).hide(true))]
    Wire(Box<wire_tool::Wire>),
    /// Generate man pages and shell completions.
    #[command(subcommand)]
    Generate(generate::Command),
    /// Print the version.
    Version,
}

#[derive(Debug, Subcommand)]
enum ConfCommand {
    /// Check slurm.conf and the files beside it that the daemons read
    ///
    /// Prints each error and warning with its file and line, and tells which
    /// settings are honoured, unnecessary here, or not enforced.
    /// Exits with 1 if there are errors, which would prevent a daemon from starting.
    #[command(verbatim_doc_comment)]
    Check(conf_check::Options),
    #[command(flatten)]
    Replicated(operate::conf::Command),
}

/// Runs `flurm` with `args`, which excludes the program name.
pub fn run(args: impl IntoIterator<Item = String>) -> ExitCode {
    match parse::<Cli>(PROGRAM, args) {
        Ok(cli) => execute(cli).unwrap_or_else(|text| {
            eprintln!("{PROGRAM}: {text}");
            ExitCode::FAILURE
        }),
        Err(error) if error.kind() == ErrorKind::DisplayVersion => print_version(),
        Err(error) => {
            // A closed pipe does not change the exit status.
            let _ = error.print();
            // Usage errors exit with 1 rather than clap's 2, which `wire diff` uses for bad input.
            if error.use_stderr() { ExitCode::FAILURE } else { ExitCode::SUCCESS }
        }
    }
}

fn parse<P: Parser>(
    program: &str,
    args: impl IntoIterator<Item = String>,
) -> Result<P, clap::Error> {
    let mut argv: Vec<String> = std::iter::once(program.to_owned()).chain(args).collect();
    // clap recognizes no subcommand after `--`, so move it up to the first argument that needs it.
    if let Some(at) = argv.iter().position(|arg| arg == "--") {
        let plain = argv[at + 1..].iter().take_while(|arg| !arg.starts_with('-')).count();
        argv[at..=at + plain].rotate_left(1);
    }
    P::try_parse_from(argv)
}

fn execute(cli: Cli) -> Result<ExitCode, CliError> {
    let conf = startup::conf_path(cli.conf.as_deref());
    Ok(match cli.command {
        Command::Dev(command) => command.run()?,
        Command::Init(options) => setup::init::run(&conf?, &options)?,
        Command::Doctor { probe_pmix: true, .. } => setup::doctor::pmix::probe(),
        Command::Doctor { json, .. } => setup::doctor::run(&conf?, json)?,
        Command::Console(options) => console::run(conf, &options)?,
        Command::Explain { job, json } => conf
            .map_err(Into::into)
            .and_then(|conf| explain::print(&conf, &job, json))
            .map_err(|source| CliError::Explain { job: job.clone(), source })?,
        Command::Logs(options) => options.run(&conf?)?,
        Command::Dashboard => dashboard::run(&conf?)?,
        Command::Events(options) => events::run(&conf?, &options)?,
        Command::Whatif(mut options) => {
            if options.confs.is_empty() {
                options.confs.push(conf?);
            }
            print!("{}", options.run()?);
            ExitCode::SUCCESS
        }
        Command::Status { json } => operate::status::run(&conf?, json)?,
        Command::Upgrade(command) => command.run(&conf?)?,
        Command::Goodput(options) => options.run(&conf?)?,
        Command::Node(command) => command.run(&conf?)?,
        Command::Backup(options) => operate::backup::run(&conf?, &options)?,
        Command::Restore { file, options } => operate::recover::restore(&conf?, &options, &file)?,
        Command::Recover { options, skip_entry } => {
            operate::recover::recover(&conf?, &options, &skip_entry)?
        }
        Command::Rejoin { host } => operate::rejoin::run(&conf?, host.as_deref())?,
        Command::Conf(ConfCommand::Check(options)) => conf_check::run(&conf?, options),
        Command::Conf(ConfCommand::Replicated(command)) => command.run(&conf?)?,
        Command::Migrate(command) => command.run(&conf?)?,
        Command::Wire(wire) => wire.execute().map_err(CliError::Wire)?,
        Command::Generate(command) => command.run(Cli::command())?,
        Command::Version => print_version(),
    })
}

fn print_version() -> ExitCode {
    println!("{}", startup::VERSION);
    ExitCode::SUCCESS
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cli(line: &str) -> Result<Cli, clap::Error> {
        parse(PROGRAM, line.split(' ').map(str::to_owned))
    }

    #[test]
    fn every_subcommand_and_option_has_help() {
        fn check(command: &clap::Command) {
            assert!(command.get_about().is_some(), "{command}");
            for arg in command.get_arguments().filter(|arg| !arg.is_hide_set()) {
                assert!(arg.get_help().is_some(), "{command} {}", arg.get_id());
            }
            command.get_subcommands().for_each(check);
        }
        check(&Cli::command());
        Cli::command().debug_assert();
    }

    #[test]
    fn conf_is_accepted_anywhere_and_the_last_one_wins() {
        for line in [
            "-f a conf check",
            "conf -fa check",
            "conf check --conf=a",
            "-f b explain 1 -f a",
            "whatif -f b record -f a one two",
            "-f a -- conf check",
            "version --conf a",
            "-f a logs -f 1",
            "logs -f 1 --conf a",
        ] {
            assert_eq!(cli(line).unwrap().conf.as_deref(), Some("a"), "{line}");
        }
    }

    #[test]
    fn wire_help_lists_only_the_options_that_apply() {
        let help = cli("wire decode -h").unwrap_err().to_string();
        assert!(help.contains("--offsets"), "{help}");
        assert!(!help.contains("--port") && !help.contains("--conf"), "{help}");
    }
}
