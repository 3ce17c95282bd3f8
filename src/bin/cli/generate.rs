//! `flurm generate`: man pages and shell completions from the command-line declarations.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap_complete::Shell;
use clap_mangen::Man;

use super::error::CliError;
use crate::daemon::startup;
use crate::usage;

#[derive(Debug, clap::Subcommand)]
pub(super) enum Command {
    /// Write the man pages of all programs and subcommands, and of flurm.conf.
    Man {
        /// The directory to write man1/, man5/ and man8/ in, such as /usr/local/share/man.
        dir: PathBuf,
    },
    /// Print the completion script for a shell.
    Completions {
        /// The shell.
        shell: Shell,
        /// The program to complete.
        #[arg(default_value = "flurm", value_parser = ["flurm", "flurmctld", "flurmd", "flurmdbd"])]
        program: String,
    },
}

impl Command {
    /// `flurm` is the declaration of this program's own command line.
    pub(super) fn run(self, flurm: clap::Command) -> Result<ExitCode, CliError> {
        match self {
            Self::Man { dir } => write_manual(flurm, &dir)
                .map_err(|source| CliError::WriteManual { dir: dir.to_path_buf(), source })?,
            Self::Completions { shell, program } => {
                let daemon = usage::programs().into_iter().find(|it| it.get_name() == program);
                let mut script = Vec::new();
                clap_complete::generate(shell, &mut daemon.unwrap_or(flurm), program, &mut script);
                let printed = io::stdout().write_all(&script);
                printed.map_err(CliError::PrintScript)?;
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

fn write_manual(flurm: clap::Command, dir: &Path) -> io::Result<()> {
    let mut flurm = flurm.disable_help_subcommand(true);
    // Gives each subcommand its full name and the global options.
    flurm.build();
    write_pages(&flurm, "1", dir)?;
    std::fs::create_dir_all(dir.join("man5"))?;
    std::fs::write(dir.join("man5/flurm.conf.5"), super::conf_manual::page())?;
    usage::programs().iter().try_for_each(|program| write_pages(program, "8", dir))
}

/// Writes the page of `command` and those of its subcommands.
fn write_pages(command: &clap::Command, section: &str, dir: &Path) -> io::Result<()> {
    let name = command.get_display_name().unwrap_or(command.get_name());
    let page = Man::new(command.clone())
        .title(name.to_uppercase())
        .section(section)
        // An empty argument would be left out, and the following ones would shift.
        .date("\"\"")
        .source(startup::VERSION)
        .manual("FLURM Manual");
    let section_dir = dir.join(format!("man{section}"));
    std::fs::create_dir_all(&section_dir)?;
    let mut text = Vec::new();
    page.render(&mut text)?;
    let text = with_synopsis(&String::from_utf8_lossy(&text), command);
    std::fs::write(section_dir.join(page.get_filename()), text)?;
    let mut subcommands = command.get_subcommands().filter(|it| !it.is_hide_set());
    subcommands.try_for_each(|subcommand| write_pages(subcommand, section, dir))
}

/// Replaces the synopsis of `clap_mangen`, which omits the values of options, with that of `-h`.
fn with_synopsis(page: &str, command: &clap::Command) -> String {
    let usage = command.clone().render_usage().to_string().replace('-', "\\-");
    let lines: Vec<&str> = usage.trim_start_matches("Usage:").lines().map(str::trim).collect();
    let synopsis = format!("SYNOPSIS\n{}", lines.join("\n.br\n"));
    let sections = page.split("\n.SH ");
    let sections =
        sections.map(|text| if text.starts_with("SYNOPSIS") { &*synopsis } else { text });
    sections.collect::<Vec<&str>>().join("\n.SH ")
}
