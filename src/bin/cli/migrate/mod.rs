//! `flurm migrate`: moves a Slurm site to FLURM.

mod accounting;
pub(crate) mod error;
mod report;
mod slurmctld;
mod state;

use std::path::Path;
use std::process::ExitCode;

use clap::Subcommand;

use self::error::MigrateError;

/// The subcommands.
#[derive(Debug, Subcommand)]
pub(super) enum Command {
    /// Report what would differ under FLURM
    ///
    /// Reads the configuration and slurmctld's saved state, and changes nothing.
    /// Exits with 1 if the configuration has errors or something cannot be carried.
    #[command(verbatim_doc_comment)]
    Check,
    /// Take over the state of a stopped slurmctld
    ///
    /// Run it on one controller's host; the others join with empty data directories.
    /// Imports everything or nothing, and leaves Slurm's files unchanged.
    #[command(verbatim_doc_comment)]
    Import(state::Options),
    /// Copy accounts and history from a running slurmdbd
    ///
    /// Changes nothing in slurmdbd. Repeat the command to continue an interrupted copy
    /// or to catch up. The target is read-only until a run with --final.
    #[command(verbatim_doc_comment)]
    Accounting(accounting::Options),
}

impl Command {
    pub(super) fn run(self, conf: &Path) -> Result<ExitCode, MigrateError> {
        match self {
            Self::Accounting(options) => accounting::run(conf, &options),
            Self::Check => state::check(conf),
            Self::Import(options) => state::import(conf, &options),
        }
    }
}
