//! A configless node's copy of the configuration, in its spool directory.

use std::io;
use std::path::{Path, PathBuf};

use flurm_conf::Conf;
use flurm_rt::{Env, Fs};
use flurm_wire::Message;
use flurm_wire::messages::ConfigRequest;

use super::ConfiglessError;
use crate::configless::{CLIENT_FILES, CONFIG_REQUEST_SLURMD, File, NODE_FILES, files_of};
use crate::setup::Setup;

/// Name of the copy's directory.
pub const CACHE_DIR: &str = "conf-cache";

/// Replaces the files in `cache`, world-readable, and removes the side files that no longer exist.
pub async fn write_cache<E: Env>(
    env: &E,
    cache: &Path,
    files: &[File],
) -> Result<(), ConfiglessError> {
    let failed = |source| ConfiglessError::File { path: cache.to_owned(), source };
    env.fs().create_folder(cache, 0o755).await.map_err(failed)?;
    // slurm.conf is first in the list and written last, so that its includes exist.
    for file in files.iter().rev() {
        let mode = if file.executable { 0o755 } else { 0o644 };
        let bytes = flurm_base::text::to_bytes(&file.text);
        env.fs().replace(&cache.join(&file.name), &bytes, mode).await.map_err(failed)?;
    }
    let gone = |name: &&&str| !files.iter().any(|file| file.name == **name);
    for name in CLIENT_FILES.iter().chain(&NODE_FILES).filter(gone) {
        match env.fs().remove(&cache.join(name)).await {
            Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(failed(error)),
            _ => {}
        }
    }
    Ok(())
}

/// Fetches the files again if this node is configless.
pub(crate) async fn refresh<E: Env>(setup: &Setup<E>) -> Result<(), ConfiglessError> {
    let Some(cache) = directory(&setup.conf()) else { return Ok(()) };
    let request = Message::RequestConfig(ConfigRequest { flags: CONFIG_REQUEST_SLURMD, port: 0 });
    let reply = setup.controllers().call(&request).await;
    let files = files_of(reply?)?;
    write_cache(setup.env(), &cache, &files).await
}

/// Returns the directory of the copy that `conf` was read from, directly or by an include.
pub(crate) fn directory(conf: &Conf) -> Option<PathBuf> {
    let own = Path::new(CACHE_DIR).join("slurm.conf");
    let path = conf.files.iter().map(Path::new).find(|path| path.ends_with(&own))?;
    path.parent().map(Path::to_path_buf)
}
