//! `flurm conf check --files-only`: reads nothing outside the directory of slurm.conf.

use std::path::{Component, Path};

use flurm_conf::{Conf, Diagnostic, Loader, PlugStack, Severity, StackLine};

use super::findings::about;
use crate::conf_files;

const OUTSIDE: &str = "it is outside the directory of slurm.conf";

fn is_named_within(dir: &Path, path: &str) -> bool {
    let rest = Path::new(path).strip_prefix(dir);
    rest.is_ok_and(|rest| rest.components().all(|part| part != Component::ParentDir))
}

/// Reads a regular file below `dir`. Symbolic links must stay there too.
pub(super) fn load(dir: &Path, path: &str) -> Result<String, String> {
    if !is_named_within(dir, path) {
        return Err(OUTSIDE.to_owned());
    }
    let real = |path: &Path| path.canonicalize().map_err(|error| error.to_string());
    let file = real(Path::new(path))?;
    if !file.starts_with(real(dir)?) {
        return Err(OUTSIDE.to_owned());
    }
    if !file.is_file() {
        return Err("it is not a regular file".to_owned());
    }
    conf_files::load(&file.to_string_lossy())
}

/// Checks the lines of plugstack.conf if it is in the directory. Its plugins are on another host.
pub(super) fn plugstack(load: Loader<'_>, conf: &Conf, slurm_conf: &Path) -> Vec<Diagnostic> {
    let dir = slurm_conf.parent().unwrap_or(slurm_conf);
    let path = PlugStack::path(conf, &slurm_conf.to_string_lossy());
    if !is_named_within(dir, &path) || !conf_files::is_present(Path::new(&path)) {
        return Vec::new();
    }
    let error = |file: &str, cause: &str| {
        about(&path, Severity::Error, format!("could not read {file}: {cause}"))
    };
    let stack = match load(&path) {
        Ok(text) => PlugStack::parse(&text, &path),
        Err(cause) => return vec![error(&path, &cause)],
    };
    let outside = stack.lines.iter().filter_map(|line| match line {
        StackLine::Include(glob) if !is_named_within(dir, glob) => Some(error(glob, OUTSIDE)),
        StackLine::Include(_) | StackLine::Plugin(_) => None,
    });
    outside.chain(stack.warnings.iter().cloned()).collect()
}
