//! `flurm migrate`: moves a Slurm site to FLURM.

mod accounting;

use std::path::Path;
use std::process::ExitCode;

use clap::Subcommand;

/// The subcommands.
#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Report what would differ under FLURM
    ///
    /// Reads the configuration and slurmctld's saved state, and changes nothing.
    /// Exits with 1 if the configuration has errors or something cannot be carried.
    #[command(verbatim_doc_comment)]
    Check,
    /// Copy accounts and history from a running slurmdbd
    ///
    /// Changes nothing in slurmdbd. Repeat the command to continue an interrupted copy
    /// or to catch up. The target is read-only until a run with --final.
    #[command(verbatim_doc_comment)]
    Accounting(accounting::Options),
}

impl Command {
    pub(super) fn run(self, conf: &Path) -> Result<ExitCode, String> {
        match self {
            Self::Accounting(options) => accounting::run(conf, &options),
            Self::Check => Ok(super::conf_check::run(conf, super::conf_check::Options::default())),
        }
    }
}
