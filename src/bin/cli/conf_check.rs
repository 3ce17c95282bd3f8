//! `flurm conf check`: validates slurm.conf, flurm.conf and associations.conf.

use std::path::Path;
use std::process::ExitCode;

use flurm_conf::{Diagnostic, Severity, associations};

use crate::conf_files;

/// Prints all diagnostics and a summary. Returns failure if there is an error among them.
pub(super) fn run(path: &Path) -> ExitCode {
    let found = check(path);
    for diagnostic in &found {
        println!("{diagnostic}");
    }
    let count = |severity| found.iter().filter(|each| each.severity == severity).count();
    let (errors, warnings) = (count(Severity::Error), count(Severity::Warning));
    println!("{}: {errors} errors, {warnings} warnings", path.display());
    if errors == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn check(path: &Path) -> Vec<Diagnostic> {
    let conf = match conf_files::slurm_conf(path) {
        Ok(conf) => conf,
        Err(diagnostics) => return diagnostics,
    };
    let mut found = conf.warnings.clone();
    match conf_files::flurm_conf(path, &conf) {
        Ok(own) => found.extend(own.warnings),
        Err(diagnostics) => found.extend(diagnostics),
    }
    let file = path.with_file_name("associations.conf");
    if file.exists() {
        let parsed = associations::parse(&conf_files::load, &file.to_string_lossy());
        found.extend(parsed.map_or_else(|errors| errors, |parsed| parsed.warnings));
    }
    found
}
