//! Reads plugstack.conf and its includes, and defines how a node daemon and its SPANK helper talk.

use std::io;
use std::io::ErrorKind;
use std::path::Path;

use flurm_base::spank::Plugin;
use flurm_conf::{Conf, Diagnostic, FILE_BYTES_MAX, FILES_MAX, PlugStack, StackLine};
use flurm_node::programs::{is_pattern, matches};
use flurm_rt::{Env, Fs, Proc};

/// Precedes the helper's answer on its stdout, which plugins may write to as well. The answer is
/// [`READY`] and the job-script callbacks that are defined, or else an error.
pub(crate) const ANSWER: &str = "flurm-spank: ";
/// The plugins of the slurmd context are initialized.
pub(crate) const READY: &str = "ready";

/// Why `plugstack.conf` and the files that it includes cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum PlugStackError {
    /// The includes of this file form a cycle, or are too many.
    #[error("{0} includes itself or more than {FILES_MAX} files")]
    TooManyFiles(String),
    /// This file is unreadable.
    #[error("could not read {0}: {1}")]
    Read(String, #[source] io::Error),
    /// This directory of an `include` is unreadable.
    #[error("could not list {0}: {1}")]
    List(String, #[source] io::Error),
}

/// Returns the configured plugins, in order, and the warnings about invalid lines.
///
/// # Errors
/// A file exists but is unreadable, or the includes do not end.
pub async fn read<E: Env>(
    env: &E,
    conf: &Conf,
    conf_path: &Path,
) -> Result<(Vec<Plugin>, Vec<Diagnostic>), PlugStackError> {
    let (mut plugins, mut warnings) = (Vec::new(), Vec::new());
    if env.proc().plugins().is_none() {
        return Ok((plugins, warnings));
    }
    let root = PlugStack::path(conf, &conf_path.to_string_lossy());
    // The next line is last.
    let mut lines = vec![StackLine::Include(root.clone())];
    let mut count = 0;
    while let Some(line) = lines.pop() {
        let glob = match line {
            StackLine::Include(glob) => glob,
            StackLine::Plugin(plugin) => {
                plugins.push(plugin);
                continue;
            }
        };
        for path in expand(env, &glob).await?.iter().rev() {
            count += 1;
            if count > FILES_MAX {
                return Err(PlugStackError::TooManyFiles(root.clone()));
            }
            let bytes = match env.fs().read(Path::new(path), FILE_BYTES_MAX).await {
                Ok(bytes) => bytes,
                Err(error) if is_absent(&error) => continue,
                Err(error) => {
                    return Err(PlugStackError::Read(path.clone(), error));
                }
            };
            let file = PlugStack::parse(&flurm_base::text::from_bytes(&bytes), path);
            lines.extend(file.lines.into_iter().rev());
            warnings.extend(file.warnings);
        }
    }
    Ok((plugins, warnings))
}

fn is_absent(error: &std::io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::IsADirectory)
}

/// Returns the paths that match a glob, sorted. Components without wildcards need not exist.
async fn expand<E: Env>(env: &E, glob: &str) -> Result<Vec<String>, PlugStackError> {
    let mut paths = vec![String::new()];
    for component in glob.split_inclusive('/') {
        let pattern = component.trim_end_matches('/');
        if !is_pattern(pattern) {
            paths.iter_mut().for_each(|path| path.push_str(component));
            continue;
        }
        let slash = &component[pattern.len()..];
        for dir in std::mem::take(&mut paths) {
            let entries = match env.fs().list(&Path::new(".").join(&dir)).await {
                Ok(entries) => entries,
                Err(error) if is_absent(&error) => continue,
                Err(error) => return Err(PlugStackError::List(dir.clone(), error)),
            };
            let found = entries.iter().filter(|entry| matches(pattern, &entry.name));
            paths.extend(found.map(|entry| format!("{dir}{}{slash}", entry.name)));
        }
    }
    Ok(paths)
}
