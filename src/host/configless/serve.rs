//! The files that a controller serves to configless clients and nodes.

use std::io::ErrorKind;
use std::path::Path;

use flurm_conf::FILE_BYTES_MAX;
use flurm_rt::{Env, Fs};
use flurm_wire::messages::{ConfigFile, ConfigResponse};

use super::ConfiglessError;
use crate::configless::{CLIENT_FILES, CONFIG_REQUEST_SLURMD, NODE_FILES, scripts};
use crate::setup::Setup;

/// Reads slurm.conf with its includes, the side files and, for a node, the scripts with relative names.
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
    for name in CLIENT_FILES.iter().chain(NODE_FILES.iter().filter(|_| for_node)) {
        files.push(read(env, &beside(name), name, for_node).await?);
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
            return Err(ConfiglessError::Read { path: path.to_path_buf(), source: error });
        }
        read => read.ok(),
    };
    let file_content = bytes.map(|bytes| flurm_base::text::from_bytes(&bytes));
    let file_name = Some(name.to_owned());
    Ok(ConfigFile { exists: file_content.is_some(), execute: false, file_name, file_content })
}
