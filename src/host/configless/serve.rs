//! The files that a controller serves to configless clients and nodes.

use std::collections::VecDeque;
use std::io::ErrorKind;
use std::path::Path;

use flurm_conf::{FILE_BYTES_MAX, FILES_MAX};
use flurm_rt::{Env, Fs};
use flurm_wire::messages::{ConfigFile, ConfigResponse};

use super::ConfiglessError;
use crate::configless::{CLIENT_FILES, CONFIG_REQUEST_SLURMD, NODE_FILES, is_plain_name, scripts};
use crate::setup::Setup;

/// Reads slurm.conf and the side files with their includes and, for a node, the scripts with relative names.
///
/// # Errors
/// A file for a node exists but cannot be read. Reporting it as absent would make the node delete its
/// copy and run without that policy.
pub(crate) async fn files<E: Env>(
    setup: &Setup<E>,
    flags: u32,
) -> Result<ConfigResponse, ConfiglessError> {
    let (env, conf) = (setup.env(), setup.conf());
    let beside = |name: &str| setup.conf_path().with_file_name(name);
    let for_node = flags == CONFIG_REQUEST_SLURMD;
    let mut files = Vec::new();
    for (at, path) in conf.files.iter().enumerate() {
        let name = if at == 0 { "slurm.conf" } else { path.rsplit('/').next().unwrap_or(path) };
        files.push(read(env, Path::new(path), name, for_node).await?);
    }
    let sides = CLIENT_FILES.iter().chain(NODE_FILES.iter().filter(|_| for_node));
    let mut wanted: VecDeque<String> = sides.map(|name| (*name).to_owned()).collect();
    while let Some(name) = wanted.pop_front().filter(|_| files.len() < 2 * FILES_MAX) {
        if files.iter().any(|file| file.file_name.as_ref() == Some(&name)) {
            continue;
        }
        let file = read(env, &beside(&name), &name, for_node).await?;
        let included = flurm_conf::includes(file.file_content.as_deref().unwrap_or_default());
        let included = included.iter().map(|name| name.replace("%c", &setup.cluster_name()));
        // As in Slurm, only files of the same directory are sent.
        wanted.extend(included.filter(|name| is_plain_name(name)));
        files.push(file);
    }
    for name in scripts(&conf).filter(|name| for_node && !name.contains('/')) {
        files.push(ConfigFile { execute: true, ..read(env, &beside(name), name, true).await? });
    }
    let slurmd_spooldir = for_node.then(|| conf.paths.slurmd_spool_pattern.clone());
    Ok(ConfigResponse { config_files: Some(files), slurmd_spooldir })
}

async fn read<E: Env>(
    env: &E,
    path: &Path,
    name: &str,
    for_node: bool,
) -> Result<ConfigFile, ConfiglessError> {
    let bytes = match env.fs().read(path, FILE_BYTES_MAX).await {
        Err(error) if for_node && error.kind() != ErrorKind::NotFound => {
            return Err(ConfiglessError::File { path: path.to_path_buf(), source: error });
        }
        read => read.ok(),
    };
    let file_content = bytes.map(|bytes| flurm_base::text::from_bytes(&bytes));
    let file_name = Some(name.to_owned());
    Ok(ConfigFile { exists: file_content.is_some(), execute: false, file_name, file_content })
}
