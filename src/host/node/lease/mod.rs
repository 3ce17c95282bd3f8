//! The [leases](flurm_node::lease) of attempts on this node.
//!
//! A prolog launch enrols the node. From then on `holder` renews and enforces its own lease, and
//! `witness` serves and watches other nodes. Neither needs a controller until something fails.

mod holder;
mod tokens;
mod witness;

use std::collections::{BTreeMap, BTreeSet};
use std::io;

use flurm_base::sync::Mutex;
use flurm_base::{AttemptId, JobId, Span};
use flurm_model::{LeaseHolder, LeaseTerms, NodeName};
use flurm_node::lease::Lease;
use flurm_node::ledger::Phase;
use flurm_rt::{AsyncRuntime, Clock, Env, File, Fs, Mutex as _, OpenMode};
use futures_util::future::{join, join_all};

pub(crate) use self::holder::{await_first, end_enforcement};
use self::tokens::Tokens;
pub(super) use self::witness::{serve, serve_unsigned};
use crate::admin::lease::{self, LeaseReport};
use crate::node::job::attempts;
use crate::node::state::NodeDaemon;
use crate::spool::{LEASE_PREFIX, Spool};
use crate::task::detach;

/// A job and its attempt.
type Key = (JobId, AttemptId);

/// The attempts in which this node is enrolled.
pub(crate) struct Leases<E: Env> {
    entries: Mutex<BTreeMap<Key, Entry>>,
    /// Held while a record is written, so that an older state never follows a newer one.
    saving: <E::Rt as AsyncRuntime>::Mutex<()>,
    /// When this daemon started, in monotonic time.
    started: Span,
}

struct Entry {
    lease: Lease,
    tokens: Tokens,
    /// Cleared once the attempt's processes are gone.
    is_enforced: bool,
}

impl<E: Env> Leases<E> {
    pub(super) fn new(started: Span) -> Self {
        let saving = <E::Rt as AsyncRuntime>::Mutex::new(());
        Self { entries: Mutex::default(), saving, started }
    }

    fn has(&self, key: Key) -> bool {
        self.entries.lock().contains_key(&key)
    }
}

/// Applies `change` to an entry and the monotonic time.
fn with<E: Env, T>(
    daemon: &NodeDaemon<E>,
    key: Key,
    change: impl FnOnce(&mut Entry, Span) -> T,
) -> Option<T> {
    let mut entries = daemon.leases().entries.lock();
    Some(change(entries.get_mut(&key)?, daemon.env().clock().monotonic()))
}

fn is_live<E: Env>(daemon: &NodeDaemon<E>, (job, attempt): Key) -> bool {
    matches!(daemon.ledger().phase(job, attempt), Some(Phase::Launched | Phase::Ending))
}

fn holder_of((job, attempt): Key, node: &str) -> LeaseHolder {
    LeaseHolder::new(job, attempt, NodeName::from(node))
}

/// Enrols the node in an attempt that its ledger has just accepted, unless it is enrolled.
pub(crate) fn enrol<E: Env>(daemon: &NodeDaemon<E>, key: Key, terms: LeaseTerms) {
    if !daemon.leases().has(key) {
        begin(daemon, key, Lease::new(terms, daemon.env().clock().monotonic()), Tokens::default());
    }
}

fn begin<E: Env>(daemon: &NodeDaemon<E>, key: Key, lease: Lease, tokens: Tokens) {
    let (daemon, terms) = (daemon.clone(), lease.terms.clone());
    daemon.leases().entries.lock().insert(key, Entry { lease, tokens, is_enforced: true });
    detach::<E>(async move {
        let watches = terms.holders.iter().map(|node| witness::watch(&daemon, key, &terms, node));
        join(holder::hold(&daemon, key, &terms), join_all(watches)).await;
        let _saving = daemon.leases().saving.lock().await;
        daemon.leases().entries.lock().remove(&key);
        remove_record(&daemon, key).await;
    });
}

/// Resumes the leases of an earlier run of this daemon. Those of an earlier boot are void.
/// Returns whether there are any.
pub(super) async fn recover<E: Env>(daemon: &NodeDaemon<E>) -> bool {
    let entries = daemon.env().fs().list(daemon.spool().run()).await.unwrap_or_default();
    let names = entries.iter().filter_map(|it| it.name.strip_prefix(LEASE_PREFIX));
    let keys = names.filter_map(|name| Spool::parse(name.trim_end_matches(tokens::SUFFIX)));
    for key @ (job, attempt) in keys.collect::<BTreeSet<_>>() {
        let path = daemon.spool().attempt(job, attempt).lease();
        let is_valid = is_live(daemon, key) && daemon.boot().is_restart;
        let bytes = attempts::record(daemon, &path).await.unwrap_or_default();
        match Lease::decode(&bytes).filter(|_| is_valid) {
            Some(mut lease) => {
                let tokens = tokens::load(daemon, key).await;
                lease.resume(daemon.env().clock().monotonic());
                begin(daemon, key, lease, tokens);
            }
            None => remove_record(daemon, key).await,
        }
    }
    !daemon.leases().entries.lock().is_empty()
}

/// Writes the record. It need not survive a power loss, which ends the node's part in both roles.
async fn save<E: Env>(daemon: &NodeDaemon<E>, key: Key) -> io::Result<()> {
    let _saving = daemon.leases().saving.lock().await;
    let state = with(daemon, key, |it, _| (it.lease.encode(), it.lease.holder.expires()));
    let Some((bytes, expires)) = state else { return Ok(()) };
    let path = daemon.spool().attempt(key.0, key.1).lease();
    if let Err(error) = daemon.env().fs().put(&path, &bytes, 0o600).await {
        // The old record's block serves on a full file system. A record never shrinks, and a reader
        // that meets a partial write fails its checksum and reads again.
        let file = daemon.env().fs().open(&path, OpenMode::Update).await.map_err(|_| error)?;
        file.write_at(0, bytes).await?;
    }
    with(daemon, key, |it, now| it.lease.holder.on_written(expires, now));
    Ok(())
}

async fn remove_record<E: Env>(daemon: &NodeDaemon<E>, key @ (job, attempt): Key) {
    for path in [daemon.spool().attempt(job, attempt).lease(), tokens::path(daemon, key)] {
        if let Err(error) = daemon.env().fs().remove(&path).await {
            tracing::debug!(job = job.0, "could not remove {}: {error}", path.display());
        }
    }
}

/// Sends a report to the controller at `position`, and moves on to the next if that one fails.
/// Returns whether the matter is settled.
async fn report<E: Env>(
    daemon: &NodeDaemon<E>,
    position: &mut usize,
    subject: (&LeaseHolder, LeaseReport),
    terms: &LeaseTerms,
) -> bool {
    let wait = Span(terms.duration.0 / 2).duration();
    let sent = Box::pin(lease::report(daemon.setup(), *position, subject, wait)).await;
    sent.unwrap_or_else(|error| {
        tracing::debug!(job = subject.0.job.0, "could not report a lease: {error}");
        *position += 1;
        false
    })
}
