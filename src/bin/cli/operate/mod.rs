//! The commands that operate a cluster: status, nodes, upgrades, backups and recovery.

pub(super) mod backup;
pub(super) mod conf;
pub(crate) mod error;
pub(super) mod goodput;
pub(super) mod node;
pub(super) mod recover;
pub(super) mod rejoin;
pub(super) mod status;
pub(super) mod upgrade;

use std::io::{self, Write as _};
use std::path::Path;

use flurm_base::Time;
use flurm_host::admin::Client;
use flurm_rt_tokio::{Tokio, local_time};

use self::error::OperateError;

/// Runs `work` with a client for the cluster of `conf`.
pub(super) fn with_client<T>(
    conf: &Path,
    work: impl AsyncFnOnce(&Client<Tokio>) -> Result<T, OperateError>,
) -> Result<T, OperateError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let result = runtime.block_on(async {
        let client = Client::new(Tokio::new(), conf, super::explain::caller()).await;
        let client = client.map_err(OperateError::request)?;
        if let Some(error) = client.conf_error() {
            eprintln!("flurm: warning: slurm.conf is invalid; see `flurm conf check`: {error}");
        }
        work(&client).await
    });
    // Dropping it would wait for lookups that a hung name service never answers.
    runtime.shutdown_background();
    result
}

/// Prints text. A closed pipe does not fail the command.
fn say(text: &str) {
    drop(write!(io::stdout(), "{text}").and_then(|()| io::stdout().flush()));
}

/// Lays out rows in columns.
pub(super) fn table<const N: usize>(header: [&str; N], rows: &[[String; N]]) -> String {
    let header = header.map(str::to_owned);
    let all = || std::iter::once(&header).chain(rows);
    let width = |at: usize| all().map(|row| row[at].chars().count()).max().unwrap_or(0);
    let widths: [usize; N] = std::array::from_fn(width);
    let line = |row: &[String; N]| {
        let cells = row.iter().zip(widths).map(|(cell, width)| format!("{cell:width$}"));
        format!("{}\n", cells.collect::<Vec<_>>().join("  ").trim_end())
    };
    all().map(line).collect()
}

/// Formats a time in the local zone, to the second.
pub(super) fn time_text(at: Time) -> String {
    local_time(at).split('.').next().unwrap_or_default().to_owned()
}

/// Formats a size with a binary unit.
fn size_text(bytes: u64) -> String {
    let units = [(40, "TiB"), (30, "GiB"), (20, "MiB")];
    let (shift, unit) =
        units.into_iter().find(|(shift, _)| bytes >> shift > 0).unwrap_or((10, "KiB"));
    format!("{:.1} {unit}", bytes as f64 / (1_u64 << shift) as f64)
}
