//! `flurm migrate`: moves a Slurm site to FLURM, and back.

mod accounting;
mod back;
pub(crate) mod error;
mod report;
mod slurmctld;
mod state;
mod verify;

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
    /// Compare what Slurm's commands show before and after a step of the migration
    ///
    /// Lists jobs, nodes, reservations, accounts, shares, history and usage with the
    /// commands in PATH. Jobs may make progress in between. Exits with 1 if anything
    /// else differs.
    #[command(verbatim_doc_comment)]
    Verify(verify::Options),
    /// Bring slurmctld's saved jobs up to date, so that it can take over again
    ///
    /// Run it on slurmctld's host while FLURM serves with inactive partitions. Lists
    /// what going back loses, and changes nothing unless that is accepted.
    #[command(verbatim_doc_comment)]
    Back(back::Options),
}

impl Command {
    pub(super) fn run(self, conf: &Path) -> Result<ExitCode, MigrateError> {
        match self {
            Self::Accounting(options) => accounting::run(conf, &options),
            Self::Back(options) => back::run(conf, &options),
            Self::Verify(options) => verify::run(conf, &options),
            Self::Check => state::check(conf),
            Self::Import(options) => state::import(conf, &options),
        }
    }
}
