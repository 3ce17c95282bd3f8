//! Synchronous loading of configuration files, before the runtime starts.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use flurm_conf::{Conf, Diagnostic, FlurmConf};

/// The [`flurm_conf::Loader`] for the real file system.
pub fn load(path: &str) -> io::Result<String> {
    flurm_conf::read_text(File::open(path)?)
}

/// Whether a daemon would try to read the optional file at `path`. Only a missing one is skipped.
pub(crate) fn is_present(path: &Path) -> bool {
    path.try_exists().unwrap_or(true)
}

/// Returns the path of flurm.conf, in the directory of slurm.conf.
pub fn flurm_conf_path(slurm_conf: &Path) -> PathBuf {
    slurm_conf.with_file_name("flurm.conf")
}

/// Reads slurm.conf.
pub fn slurm_conf(path: &Path) -> Result<Conf, Vec<Diagnostic>> {
    flurm_conf::parse(&load, &path.to_string_lossy())
}

/// Reads flurm.conf beside slurm.conf, or takes its defaults when there is none.
pub fn flurm_conf(slurm_conf: &Path, conf: &Conf) -> Result<FlurmConf, Vec<Diagnostic>> {
    let path = flurm_conf_path(slurm_conf);
    if is_present(&path) {
        FlurmConf::parse(&load, &path.to_string_lossy(), conf)
    } else {
        FlurmConf::without_file(conf)
    }
}

/// Applies `LogFormat`. Errors in flurm.conf are reported once the log is open.
pub fn select_log_format(slurm_conf: &Path, conf: &Conf) {
    let is_json = || flurm_conf(slurm_conf, conf).is_ok_and(|flurm| flurm.log_json);
    crate::logging::use_json(flurm_conf_path(slurm_conf).is_file() && is_json());
}
