//! `flurm conf check --files-only`: reads nothing outside the directory of slurm.conf.

use std::io;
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
pub(super) fn load(dir: &Path, path: &str) -> io::Result<String> {
    if !is_named_within(dir, path) {
        return Err(io::Error::other(OUTSIDE));
    }
    let file = Path::new(path).canonicalize()?;
    if !file.starts_with(dir.canonicalize()?) {
        return Err(io::Error::other(OUTSIDE));
    }
    if !file.is_file() {
        return Err(io::Error::other("it is not a regular file"));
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
        Err(cause) => return vec![error(&path, &cause.to_string())],
    };
    let outside = stack.lines.iter().filter_map(|line| match line {
        StackLine::Include(glob) if !is_named_within(dir, glob) => Some(error(glob, OUTSIDE)),
        StackLine::Include(_) | StackLine::Plugin(_) => None,
    });
    outside.chain(stack.warnings.iter().cloned()).collect()
}
