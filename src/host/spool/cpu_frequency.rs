//! Sets and restores CPU frequencies through sysfs.
//!
//! The node's [`Claims`] are a record in its volatile directory. The daemons change it, and sysfs,
//! under a lock, so the node daemon can restore the CPUs of a step daemon that has died.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use flurm_base::BitSet;
use flurm_node::cpu_frequency::{Claims, Policy, Request};
use flurm_rt::{AsyncRuntime, Env, File, FolderLock, Fs, OpenMode};

use crate::spool::{AttemptDir, RECORD_MAX};

/// File name of the record.
const RECORD: &str = "claims";
/// Largest sysfs attribute, bytes.
const TEXT_MAX: usize = 64 << 10;
/// Delay between attempts to take the lock.
const LOCK_PAUSE: Duration = Duration::from_millis(10);
/// Maximum retries for the lock.
const LOCK_TRIES_MAX: u32 = 3_000;

/// Applies the request of the step or script in `dir`, and returns the error lines for its user.
/// As in Slurm, CPUs without cpufreq are skipped, and a failure does not stop the launch.
pub(crate) async fn apply<E: Env>(
    env: &E,
    dir: &AttemptDir,
    request: Option<(Request, BitSet)>,
) -> String {
    let Some((request, cpus)) = request else { return String::new() };
    let is_explicit = request.is_explicit();
    let problems = Box::pin(claim(env, dir, request, &cpus)).await;
    let mut lines = String::new();
    for text in problems.unwrap_or_else(|error| BTreeSet::from([error.to_string()])) {
        tracing::warn!("CPU frequency: {text}");
        if is_explicit {
            lines.push_str(&super::user_message::error(env, &format!("--cpu-freq: {text}")).await);
        }
    }
    lines
}

/// Withdraws the request of the step or script in `dir`, if it has one.
pub(crate) async fn restore<E: Env>(env: &E, dir: &AttemptDir) {
    if let Err(error) = Box::pin(update(env, dir, Claims::remove)).await {
        tracing::error!("could not restore CPU frequencies: {error}");
    }
}

/// Applies the request of a resumed step or script again, if it has one.
pub(crate) async fn resume<E: Env>(env: &E, dir: &AttemptDir) {
    if let Err(error) = Box::pin(update(env, dir, Claims::renew)).await {
        tracing::error!("could not set the CPU frequencies of a resumed job: {error}");
    }
}

async fn claim<E: Env>(
    env: &E,
    dir: &AttemptDir,
    request: Request,
    cpus: &BitSet,
) -> io::Result<BTreeSet<String>> {
    let mut ids = BTreeSet::<usize>::new();
    for cpu in cpus.iter() {
        let related = read(env, cpu, "related_cpus").await;
        ids.extend(related.split_whitespace().next().and_then(|it| it.parse::<usize>().ok()));
    }
    if ids.is_empty() {
        return Ok(BTreeSet::new());
    }
    let shared = dir.cpu_frequencies();
    env.fs().create_folder(&shared, 0o700).await?;
    let _lock = lock(env, &shared).await?;
    let mut policies = BTreeMap::new();
    for id in ids {
        let mut files = BTreeMap::new();
        for file in Policy::FILES {
            files.insert(file, read(env, id, file).await);
        }
        policies.extend(Policy::parse(&files).map(|policy| (id, policy)));
    }
    let old = load(env, &shared).await?;
    let mut new = old.clone();
    let problems = new.add(dir.path().to_string_lossy().into_owned(), request, policies);
    // The originals are recorded before they are overwritten.
    env.fs().put(&shared.join(RECORD), &new.encode(), 0o600).await?;
    write_changes(env, &old, &new).await?;
    Ok(problems)
}

async fn update<E: Env>(env: &E, dir: &AttemptDir, edit: fn(&mut Claims, &str)) -> io::Result<()> {
    let shared = dir.cpu_frequencies();
    let _lock = match lock(env, &shared).await {
        // Nothing has been claimed on this node.
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::Unsupported) => {
            return Ok(());
        }
        locked => locked?,
    };
    let old = load(env, &shared).await?;
    let mut new = old.clone();
    edit(&mut new, &dir.path().to_string_lossy());
    if new == old {
        return Ok(());
    }
    // The originals are restored before they are forgotten.
    let written = write_changes(env, &old, &new).await;
    env.fs().put(&shared.join(RECORD), &new.encode(), 0o600).await.and(written)
}

async fn lock<E: Env>(env: &E, shared: &Path) -> io::Result<FolderLock> {
    for _ in 0..LOCK_TRIES_MAX {
        match env.fs().lock_folder(shared).await {
            Err(error) if error.kind() == ErrorKind::WouldBlock => E::Rt::sleep(LOCK_PAUSE).await,
            locked => return locked,
        }
    }
    Err(io::Error::other(format!("timed out locking {}", shared.display())))
}

async fn load<E: Env>(env: &E, shared: &Path) -> io::Result<Claims> {
    match env.fs().read(&shared.join(RECORD), RECORD_MAX).await {
        // Only a power loss corrupts the record, and that also resets the CPUs.
        Ok(bytes) => Ok(Claims::decode(&bytes).unwrap_or_default()),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Claims::default()),
        Err(error) => Err(error),
    }
}

/// Attempts every write, and returns the first error.
async fn write_changes<E: Env>(env: &E, old: &Claims, new: &Claims) -> io::Result<()> {
    let mut result = Ok(());
    for (cpu, file, value) in old.writes_for(new) {
        let path = attribute(cpu, file);
        let written = match env.fs().open(&path, OpenMode::Update).await {
            Ok(file) => file.write_at(0, format!("{value}\n").into_bytes()).await,
            Err(error) => Err(error),
        };
        let named = |error| format!("could not write {value} to {}: {error}", path.display());
        result = result.and(written.map_err(named));
    }
    result.map_err(io::Error::other)
}

/// Reads an attribute; empty if the CPU lacks it.
async fn read<E: Env>(env: &E, cpu: usize, file: &str) -> String {
    let bytes = env.fs().read(&attribute(cpu, file), TEXT_MAX).await.unwrap_or_default();
    String::from_utf8_lossy(&bytes).into_owned()
}

fn attribute(cpu: usize, file: &str) -> PathBuf {
    PathBuf::from(format!("/sys/devices/system/cpu/cpu{cpu}/cpufreq/{file}"))
}
