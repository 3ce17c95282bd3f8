//! `flurm backup`.

use std::io;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use flurm_host::admin::backup;
use flurm_rt::{Env, File, Fs, OpenMode};

use super::{size_text, with_client};

/// Writes a backup to `path`. An existing file is replaced only by a complete and verified one.
pub(in crate::cli) fn run(conf: &Path, path: &Path) -> Result<ExitCode, String> {
    let failed = |error: io::Error| format!("could not write {}: {error}", path.display());
    if path.metadata().is_ok_and(|found| !found.is_file()) {
        return Err(format!("{} is not a regular file", path.display()));
    }
    let path = std::path::absolute(path).map_err(failed)?;
    let mut draft = path.clone().into_os_string();
    draft.push(format!(".{}.partial", std::process::id()));
    let draft = PathBuf::from(draft);
    let (header, bytes) = with_client(conf, async |client| {
        let fs = client.env().fs();
        let file = fs.open(&draft, OpenMode::CreateNew).await.map_err(failed)?;
        let written = async {
            let header = backup::download(client, &file).await?;
            fs.rename(&draft, &path).await.map_err(failed)?;
            fs.sync_dir(path.parent().unwrap_or(&path)).await.map_err(failed)?;
            Ok((header, file.len().await.map_err(failed)?))
        };
        // After the rename there is nothing to remove.
        written.await.inspect_err(|_| drop(std::fs::remove_file(&draft)))
    })?;
    let accounting =
        if header.accounting_schema.is_some() { " and the accounting store" } else { "" };
    println!(
        "Wrote {} jobs{accounting} to {} ({}).",
        header.jobs,
        path.display(),
        size_text(bytes)
    );
    Ok(ExitCode::SUCCESS)
}
