//! `flurm backup`.

use std::io;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

use flurm_base::{Time, calendar};
use flurm_host::admin::backup;
use flurm_rt::{Clock, Env, File, Fs, OpenMode};
use flurm_rt_tokio::SystemClock;

use super::error::OperateError;
use super::{size_text, with_client};

/// Options of `flurm backup`.
#[derive(Debug, clap::Args)]
pub(in crate::cli) struct Options {
    /// The file to write.
    #[arg(required_unless_present = "dir", conflicts_with_all = ["dir", "keep"])]
    file: Option<PathBuf>,
    /// Write DIR/CLUSTER-YYYYMMDDTHHMMSSZ.bak instead.
    #[arg(long)]
    dir: Option<PathBuf>,
    /// Then remove all but the newest N of this cluster's backups in DIR.
    #[arg(long, value_name = "N", requires = "dir")]
    keep: Option<NonZeroUsize>,
}

pub(in crate::cli) fn run(conf: &Path, options: &Options) -> Result<ExitCode, OperateError> {
    let Some(dir) = &options.dir else {
        return write(conf, options.file.as_deref().ok_or(OperateError::NoDestination)?);
    };
    let cluster = with_client(conf, async |client| {
        client
            .find_ready()
            .await
            .map(|_| client.cluster_name().to_owned())
            .map_err(OperateError::request)
    })?;
    let name = file_name(&cluster, SystemClock.wall());
    let status = write(conf, &dir.join(&name))?;
    if let Some(keep) = options.keep {
        let pruned = prune(dir, &cluster, &name, keep);
        pruned.map_err(|source| OperateError::Prune { dir: dir.to_path_buf(), source })?;
    }
    Ok(status)
}

fn file_name(cluster: &str, at: Time) -> String {
    let time = calendar::text(at).replace(['-', ':'], "");
    format!("{cluster}-{}Z.bak", time.split('.').next().unwrap_or_default())
}

/// Whether [`file_name`] gives such a name for `cluster`.
fn is_backup_of(cluster: &str, name: &str) -> bool {
    let digit_to_zero = |letter: char| if letter.is_ascii_digit() { '0' } else { letter };
    let rest = name.strip_prefix(cluster).unwrap_or_default();
    rest.chars().map(digit_to_zero).eq("-00000000T000000Z.bak".chars())
}

/// Removes the oldest backups. The one just `written` stays even if the clock has gone back.
fn prune(dir: &Path, cluster: &str, written: &str, keep: NonZeroUsize) -> io::Result<()> {
    let mut others = Vec::new();
    for entry in std::fs::read_dir(dir)? {
        let name = entry?.file_name().into_string().ok();
        others.extend(name.filter(|name| is_backup_of(cluster, name) && name != written));
    }
    others.sort();
    let mut surplus = others.iter().rev().skip(keep.get() - 1);
    surplus.try_for_each(|name| std::fs::remove_file(dir.join(name)))
}

/// Writes a backup to `path`. An existing file is replaced only by a complete and verified one.
fn write(conf: &Path, path: &Path) -> Result<ExitCode, OperateError> {
    let failed = |source| OperateError::Write { path: path.to_path_buf(), source };
    if path.metadata().is_ok_and(|found| !found.is_file()) {
        return Err(OperateError::NotAFile(path.to_path_buf()));
    }
    let path = std::path::absolute(path).map_err(failed)?;
    let mut draft = path.clone().into_os_string();
    draft.push(format!(".{}.partial", std::process::id()));
    let draft = PathBuf::from(draft);
    let (header, bytes) = with_client(conf, async |client| {
        let fs = client.env().fs();
        let file = fs.open(&draft, OpenMode::CreateNew).await.map_err(failed)?;
        let written = async {
            let header = backup::download(client, &file).await.map_err(OperateError::request)?;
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
