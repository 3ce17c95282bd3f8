//! `flurm conf check`: validates slurm.conf and the files beside it, and reports the support
//! status of each setting.

mod confined;
mod findings;
mod node_plugins;
mod script;
mod side_files;

use std::path::Path;
use std::process::ExitCode;

use flurm_conf::{Diagnostic, FlurmConf, Loader, table};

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
    /// Check for another host: run nothing, and read only the directory of slurm.conf.
    #[arg(long)]
    files_only: bool,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Prints the findings and a summary. Returns failure if there is an error among them.
pub(super) fn run(path: &Path, options: Options) -> ExitCode {
    let load = |file: &str| match options.files_only {
        true => confined::load(path.parent().unwrap_or(path), file),
        false => conf_files::load(file),
    };
    let mut findings = Findings::new(&load);
    if path.ends_with("slurmdbd.conf") {
        let path = path.to_string_lossy();
        findings.add(Some(flurm_conf::SLURMDBD_KEYS), &path, side_files::flurmdbd(&load, &path));
    } else {
        check(&load, path, options, &mut findings);
    }
    if options.files_only {
        eprint!("{}", findings.error_lines());
    }
    match options.json {
        true => println!("{}", findings.json()),
        false if options.files_only && findings.has_errors() => {}
        false => print!("{}", findings.text(path, options.all)),
    }
    if findings.has_errors() { ExitCode::FAILURE } else { ExitCode::SUCCESS }
}

/// Returns a line for each error in the files of this host.
pub(super) fn errors(path: &Path) -> String {
    let mut findings = Findings::new(&conf_files::load);
    check(&conf_files::load, path, Options::default(), &mut findings);
    findings.error_lines()
}

fn check(load: Loader<'_>, path: &Path, options: Options, findings: &mut Findings<'_>) {
    let conf = flurm_conf::parse(load, &path.to_string_lossy());
    let diagnostics = conf.as_ref().map_or_else(Vec::clone, |conf| conf.warnings.clone());
    findings.add(Some(table::GLOBAL), &path.to_string_lossy(), diagnostics);
    // slurm.conf says which other files are read.
    let Ok(conf) = conf else { return };
    let own = conf_files::flurm_conf_path(path);
    let flurm = match conf_files::is_present(&own) {
        true => FlurmConf::parse(load, &own.to_string_lossy(), &conf),
        false => FlurmConf::without_file(&conf),
    };
    let embeds_accounting = flurm.as_ref().is_ok_and(|flurm| flurm.embedded_accounting);
    let diagnostics = all(flurm, |flurm: FlurmConf| flurm.warnings);
    findings.add(Some(table::FLURM), &own.to_string_lossy(), diagnostics);
    let Options { dbd: has_flurmdbd, files_only, .. } = options;
    let site = Site { load, path, conf: &conf, embeds_accounting, has_flurmdbd, files_only };
    for file in SIDE_FILES {
        file.check(&site, findings);
    }
    let path_text = path.to_string_lossy();
    findings.add(None, &path_text, node_plugins::namespace_type(&conf, &path_text));
    // `PlugStackConfig` may name a file anywhere.
    let plugstack = match files_only {
        true => confined::plugstack(load, &conf, path),
        false => node_plugins::plugstack(&conf, path),
    };
    findings.add(None, &path_text, plugstack);
}

/// Returns the diagnostics of a parse, whether it succeeded or not.
fn all<T>(
    parsed: Result<T, Vec<Diagnostic>>,
    warnings: impl FnOnce(T) -> Vec<Diagnostic>,
) -> Vec<Diagnostic> {
    parsed.map_or_else(|diagnostics| diagnostics, warnings)
}
