//! The errors of `cli`.

use std::io;
use std::path::PathBuf;

use super::console::error::ConsoleError;
use super::explain::ExplainError;
use super::migrate::error::MigrateError;
use super::operate::error::OperateError;
use super::setup::dev::error::DevError;
use super::setup::error::SetupError;
use super::setup::init::error::InitError;

/// Why a subcommand of `flurm` fails.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CliError {
    #[error("could not write to {dir}: {source}")]
    WriteManual { dir: PathBuf, source: io::Error },
    #[error("could not print the script: {0}")]
    PrintScript(#[source] io::Error),
    #[error("could not explain job {job}: {source}")]
    Explain { job: String, source: ExplainError },
    #[error(transparent)]
    Whatif(#[from] flurm_whatif::WhatifError),
    /// Reported by `flurm wire`.
    #[error(transparent)]
    Wire(flurm_base::BoxError),
    #[error(transparent)]
    Dev(#[from] DevError),
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error(transparent)]
    Init(#[from] InitError),
    #[error(transparent)]
    Setup(#[from] SetupError),
    #[error(transparent)]
    Console(#[from] ConsoleError),
    #[error(transparent)]
    Operate(#[from] OperateError),
    #[error(transparent)]
    Migrate(#[from] MigrateError),
}
