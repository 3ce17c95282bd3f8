//! `flurm`: tools that have no counterpart among Slurm's commands.

use std::process::ExitCode;

fn main() -> ExitCode {
    flurm_bin::cli::run(std::env::args().skip(1))
}
