//! Detects slurmd's running jobs in `SlurmdSpoolDir`. flurmd cannot take over a slurmstepd.

use std::collections::BTreeSet;

use flurm_rt::{Addr, Env, Fs, Net};

use crate::node::error::NodeError;
use crate::spool::Spool;

/// Fails if a slurmstepd of `node` listens in the spool. Changes nothing.
///
/// flurmstepd's sockets have the same names, but their jobs have an attempt directory.
pub(crate) async fn check<E: Env>(env: &E, spool: &Spool, node: &str) -> Result<(), NodeError> {
    let entries = env.fs().list(spool.root()).await.unwrap_or_default();
    let prefix = format!("{node}_");
    let sockets: Vec<(&str, &str)> = entries
        .iter()
        .filter_map(|entry| {
            let (job, _) = entry.name.strip_prefix(&prefix)?.split_once('.')?;
            Some((job, entry.name.as_str()))
        })
        .collect();
    if sockets.is_empty() {
        return Ok(());
    }
    let volatile = env.fs().list(spool.run()).await.unwrap_or_default();
    let attempts = entries.iter().chain(&volatile).filter_map(|entry| Spool::parse(&entry.name));
    let own: BTreeSet<String> = attempts.map(|(job, _)| job.0.to_string()).collect();
    let mut running = BTreeSet::new();
    for (job, name) in sockets.into_iter().filter(|(job, _)| !own.contains(*job)) {
        if env.net().connect(&Addr::Local(spool.root().join(name))).await.is_ok() {
            running.insert(job);
        }
    }
    if running.is_empty() {
        return Ok(());
    }
    let jobs = running.into_iter().collect::<Vec<_>>().join(",");
    Err(NodeError::SlurmdJobs { node: node.to_owned(), jobs, spool: spool.root().to_path_buf() })
}
