//! The options of every program but `flurm`, for parsing, `-h`, man pages and shell completions.
//!
//! The programs parse them with [`crate::arguments`], which keeps getopt's rules and messages.

use clap::{Arg, ArgAction, Command, ValueHint};

const DAEMON_SIGNALS: &str = "\
Signals: SIGHUP reloads the configuration, SIGUSR2 reopens the log files, and SIGTERM or SIGINT
stops the daemon.";

/// All programs but `flurm`.
pub fn programs() -> [Command; 6] {
    [flurmctld(), flurmd(), flurmdbd(), flurmstepd(), flurmlua(), flurmgpu()]
}

/// Returns the output of `-h`.
pub fn help(mut command: Command) -> String {
    command.render_help().to_string().trim_end().to_owned()
}

fn program(name: &'static str, about: &'static str) -> Command {
    Command::new(name)
        .version(env!("CARGO_PKG_VERSION"))
        .about(about)
        .help_template("{usage-heading} {usage}\n\n{about}\n\n{all-args}{after-help}")
}

/// Declares an option without a value; `name` is a letter or a long name.
fn flag(name: &'static str, help: &'static str) -> Arg {
    let arg = Arg::new(name).help(help).action(ArgAction::SetTrue);
    match name.parse::<char>() {
        Ok(letter) => arg.short(letter),
        Err(_) => arg.long(name),
    }
}

fn option(name: &'static str, value: &'static str, help: &'static str) -> Arg {
    let hint = match value {
        "FILE" => ValueHint::FilePath,
        "DIR" => ValueHint::DirPath,
        _ => ValueHint::Other,
    };
    flag(name, help).action(ArgAction::Set).value_name(value).value_hint(hint)
}

fn verbose() -> Arg {
    flag("v", "Increase verbosity. Repeatable").action(ArgAction::Count)
}

fn slurm_conf() -> Arg {
    option("f", "FILE", "slurm.conf to use (default: $SLURM_CONF, else /etc/slurm/slurm.conf)")
}

/// The options that the three daemons share.
fn daemon_options() -> [Arg; 6] {
    [
        flag(
            "check",
            "Validate the arguments and configuration, describe this executable and exit",
        ),
        flag("D", "Run in the foreground"),
        option("n", "VALUE", "Run at this nice value"),
        flag("s", "Change to the directory of the log file, where core files then go"),
        flag("systemd", "Run as a systemd service of Type=notify. Implies -s"),
        verbose(),
    ]
}

/// The options of `flurmctld`.
pub fn flurmctld() -> Command {
    program("flurmctld", "FLURM controller daemon, a replacement for slurmctld")
        .args([
            flag(
                "c",
                "Clear the jobs and all other state. Takes effect on the first SlurmctldHost;\n\
                 any other controller only gives up its own copy",
            ),
            flag("d", "Run in the background, which is the default"),
            slurm_conf(),
            option("host", "NAME", "SlurmctldHost to run as (default: the hostname)"),
            option("L", "FILE", "Log to this file instead of SlurmctldLogFile"),
            flag("r", "Ignored: all state is always recovered"),
            flag("R", "Ignored, like -r"),
        ])
        .args(daemon_options())
        .after_help(DAEMON_SIGNALS)
}

/// The options of `flurmd`.
pub fn flurmd() -> Command {
    program("flurmd", "FLURM node daemon, a replacement for slurmd")
        .args([
            option("authinfo", "INFO", "AuthInfo for --conf-server, such as socket=/path"),
            flag("b", "Report the node as rebooted. For testing"),
            flag("c", "Ignored: there are no stale locks to clear"),
            flag("C", "Print the detected hardware as a NodeName line and exit"),
            option("conf", "PARAMETERS", "With -Z: node parameters, as in 'Feature=a CPUs=4'"),
            option(
                "conf-server",
                "HOST[:PORT],...",
                "Fetch the configuration from a controller (configless mode). Without a slurm.conf, the \
                 default is SLURM_CONF_SERVER or the DNS SRV record _slurmctld._tcp",
            ),
            option("d", "FILE", "Step daemon to run (default: flurmstepd beside this program)"),
            slurm_conf(),
            option("L", "FILE", "Log to this file instead of SlurmdLogFile"),
            flag("M", "Lock this daemon's pages into memory"),
            option("N", "NODE", "NodeName to run as (default: looked up by hostname)"),
            flag("Z", "Register as a dynamic node, which slurm.conf need not list"),
        ])
        .args(daemon_options())
        .after_help(DAEMON_SIGNALS)
}

/// The options of `flurmdbd`.
pub fn flurmdbd() -> Command {
    program("flurmdbd", "FLURM accounting daemon, a replacement for slurmdbd")
        .args([
            option("f", "FILE", "slurmdbd.conf to use (default: beside slurm.conf)"),
            flag("t", "Validate slurmdbd.conf, print its warnings and exit"),
        ])
        .args(daemon_options())
        .after_help(DAEMON_SIGNALS)
}

/// The options of `flurmstepd`.
pub fn flurmstepd() -> Command {
    program("flurmstepd", "FLURM step daemon, which runs a batch script or job step")
        .args([
            slurm_conf(),
            option("folder", "DIR", "Run directory of the attempt or step"),
            option(
                "fork-server",
                "PADDING",
                "Fork a step daemon for each step. PADDING reserves space for its arguments",
            )
            .visible_alias("nursery"),
            option("N", "NODE", "NodeName (default: looked up by hostname)"),
            flag("pmix", "Run the PMIx server of a step daemon over stdin and stdout"),
            option("spank", "CONTEXT", "Run the SPANK plugins of slurmd, prolog or epilog context"),
            option("spool", "DIR", "Spool directory of the attempt"),
            verbose(),
        ])
        .after_help("Started by flurmd; not meant to be run directly.")
}

/// The options of `flurmlua`.
pub fn flurmlua() -> Command {
    program("flurmlua", "Run a site's Lua scripts in a process apart from the controller")
        .args([
            Arg::new("FILE").help("Lua file to load"),
            Arg::new("FUNCTION").help("Function to call"),
            Arg::new("ARGUMENT").num_args(0..).help(
                "Its arguments. NAME=VALUE words after -- form a table, which is passed last",
            ),
            option(
                "check",
                "FILE",
                "Compile the file, and print the Lua version that would run it",
            ),
            option("job-submit", "FILE", "Serve a controller's job_submit/lua requests on stdin"),
            flag("site-factor", "Serve its site_factor/lua requests, which include the script"),
        ])
        .after_help("Started by flurmctld and by `flurm conf check`.")
}

/// The options of `flurmgpu`.
pub fn flurmgpu() -> Command {
    program("flurmgpu", "List the GPUs that NVIDIA's management library reports")
        .arg(Arg::new("usage").long("usage").action(ArgAction::SetTrue).help("Print the use of each GPU and process instead"))
        .after_help(
        "Prints a line of model|file|cpus|links|uuid|instance files for each GPU or MIG instance. \
         Started by flurmd for AutoDetect=nvml.",
    )
}
