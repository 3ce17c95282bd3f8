//! `flurm conf check`: validates slurm.conf and the files beside it, and reports the support
//! status of each setting.

mod findings;
mod node_plugins;
mod script;
mod side_files;

use std::path::Path;
use std::process::ExitCode;

use flurm_conf::{Diagnostic, FlurmConf, table};

use self::findings::Findings;
use self::side_files::{SIDE_FILES, Site};
use crate::conf_files;

/// Options of `flurm conf check`.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub(super) struct Options {
    /// Also list the settings that are honoured.
    #[arg(short, long)]
    all: bool,
    /// Also check slurmdbd.conf for flurmdbd. `-f DIR/slurmdbd.conf` checks only that file.
    #[arg(long)]
    dbd: bool,
}

/// Prints the findings and a summary. Returns failure if there is an error among them.
pub(super) fn run(path: &Path, options: Options) -> ExitCode {
    let mut findings = Findings::default();
    if path.ends_with("slurmdbd.conf") {
        let path = path.to_string_lossy();
        findings.add(Some(flurm_conf::SLURMDBD_KEYS), &path, side_files::flurmdbd(&path));
    } else {
        check(path, options, &mut findings);
    }
    print!("{}", findings.text(path, options.all));
    if findings.has_errors() { ExitCode::FAILURE } else { ExitCode::SUCCESS }
}

fn check(path: &Path, options: Options, findings: &mut Findings) {
    let conf = conf_files::slurm_conf(path);
    let diagnostics = conf.as_ref().map_or_else(Vec::clone, |conf| conf.warnings.clone());
    findings.add(Some(table::GLOBAL), &path.to_string_lossy(), diagnostics);
    // slurm.conf says which other files are read.
    let Ok(conf) = conf else { return };
    let flurm = conf_files::flurm_conf(path, &conf);
    let own = conf_files::flurm_conf_path(path);
    let embeds_accounting = flurm.as_ref().is_ok_and(|flurm| flurm.embedded_accounting);
    let diagnostics = all(flurm, |flurm: FlurmConf| flurm.warnings);
    findings.add(Some(table::FLURM), &own.to_string_lossy(), diagnostics);
    let site = Site { path, conf: &conf, embeds_accounting, has_flurmdbd: options.dbd };
    for file in SIDE_FILES {
        file.check(&site, findings);
    }
    let path_text = path.to_string_lossy();
    findings.add(None, &path_text, node_plugins::namespace_type(&conf, &path_text));
    // `PlugStackConfig` may name a file anywhere.
    findings.add(None, &path_text, node_plugins::plugstack(&conf, path));
}

/// Returns the diagnostics of a parse, whether it succeeded or not.
fn all<T>(
    parsed: Result<T, Vec<Diagnostic>>,
    warnings: impl FnOnce(T) -> Vec<Diagnostic>,
) -> Vec<Diagnostic> {
    parsed.map_or_else(|diagnostics| diagnostics, warnings)
}
