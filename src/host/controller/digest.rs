//! Detects a replica whose state has diverged.
//!
//! At a checkpoint entry every replica hashes a frozen copy of its state and asks the voters for
//! their digests. One that a majority contradicts halts. Without such a majority nobody is known to
//! be wrong, so a difference is only reported.

use std::collections::BTreeMap;
use std::time::Duration;

use flurm_base::knob::Knob;
use flurm_base::sync::Mutex;
use flurm_model::{ClusterAct, Operation};
use flurm_rt::{AsyncRuntime, Clock, Env};
use sha2::{Digest as _, Sha256};

use crate::admin::{DigestCheck, Verification};
use crate::controller::peer_query::{self, Answer, PeerQuery};
use crate::controller::state::Controller;
use crate::task::detach;

/// Shortest interval between checkpoints while the log grows.
static INTERVAL: Knob<Duration> = Knob::new(
    "host.digest.interval",
    Duration::from_secs(60),
    Duration::from_secs(2),
    Duration::from_secs(60),
);
/// A digest takes time in proportion to the jobs, so the interval grows once for each this many.
const JOBS_PER_INTERVAL: usize = 200_000;
/// First and longest pause before a voter is asked again; it is given up after about 25 s.
const PAUSES: (Duration, Duration) = (Duration::from_millis(25), Duration::from_secs(15));
/// Number of its own digests that a replica keeps for its peers.
const KEPT_MAX: usize = 16;

/// The hash of a snapshot.
pub(crate) type Digest = [u8; 32];

/// This replica's last digests by log index, and its last comparison.
#[derive(Default)]
pub(crate) struct Digests(Mutex<(BTreeMap<u64, Digest>, Option<DigestCheck>)>);

impl Digests {
    pub(crate) fn at(&self, index: u64) -> Option<Digest> {
        self.0.lock().0.get(&index).copied()
    }

    pub(crate) fn last_check(&self) -> Option<DigestCheck> {
        self.0.lock().1.clone()
    }
}

/// Hashes and compares each checkpoint. Never returns.
pub(crate) async fn run<E: Env>(controller: Controller<E>) {
    let checkpoints = controller.locked().subscribe_to_checkpoints();
    loop {
        checkpoints.notified().await;
        let Some((index, chunks)) = controller.locked().take_checkpoint() else { continue };
        let hash = move || chunks.fold(Sha256::new(), Sha256::chain_update).finalize().into();
        let Ok(digest) = E::Rt::spawn_blocking(hash).await else { continue };
        {
            let kept = &mut controller.local().digests.0.lock().0;
            kept.insert(index, digest);
            if kept.len() > KEPT_MAX {
                kept.pop_first();
            }
        }
        detach::<E>(compare(controller.clone(), index, digest));
    }
}

/// Collects the voters' digests at `index`, until all have answered or `is_settled`.
async fn collect<E: Env>(
    controller: &Controller<E>,
    voters: &[u64],
    index: u64,
    is_settled: impl Fn(&BTreeMap<u64, Digest>) -> bool,
) -> BTreeMap<u64, Digest> {
    let (mut digests, mut pause) = (BTreeMap::new(), PAUSES.0);
    loop {
        let open: Vec<u64> =
            voters.iter().copied().filter(|id| !digests.contains_key(id)).collect();
        let answers = peer_query::query_each(controller, &open, &PeerQuery::Digest(index)).await;
        for (id, answer) in open.into_iter().zip(answers) {
            if let Some(Answer::Digest(digest)) = answer {
                digests.insert(id, digest);
            }
        }
        if digests.len() == voters.len() || is_settled(&digests) || pause > PAUSES.1 {
            return digests;
        }
        E::Rt::sleep(pause).await;
        pause *= 2;
    }
}

/// Whether a majority of `voters` agrees on a digest other than `own`.
fn is_outvoted(own: Digest, digests: &BTreeMap<u64, Digest>, voters: usize) -> bool {
    let votes = |one: &Digest| digests.values().filter(|other| *other == one).count();
    digests.values().any(|digest| *digest != own && voters < 2 * votes(digest))
}

async fn compare<E: Env>(controller: Controller<E>, index: u64, own: Digest) {
    let voters = controller.raft().status().voters;
    let is_wrong = |digests: &BTreeMap<u64, Digest>| is_outvoted(own, digests, voters.len());
    let digests = collect(&controller, &voters, index, is_wrong).await;
    flurm_base::sometimes!(digests.len() > 1, "replicas compared their digests");
    let differing = digests.iter().filter(|(_, digest)| **digest != own).map(|(id, _)| *id);
    let check = DigestCheck { index, differing: differing.collect() };
    if !check.differing.is_empty() {
        let others = &check.differing;
        tracing::error!("the state at log index {index} differs from that of Id {others:?}");
    }
    {
        let last = &mut controller.local().digests.0.lock().1;
        if last.as_ref().is_none_or(|last| last.index < index) {
            *last = Some(check);
        }
    }
    if is_wrong(&digests) && !flurm_base::planted::is("host_ignores_digests") {
        let dir = controller.data_dir();
        let reason = format!(
            "this controller has diverged: at log index {index} its state differed from that of a \
             majority; move {} away, keep it for a bug report, and start the controller again",
            dir.display()
        );
        if let Err(error) = flurm_raft::halt(controller.env().fs(), dir, &reason).await {
            tracing::error!("{reason}; could not record that: {error}");
        }
        controller.raft().shutdown().await;
    }
}

/// Commits a checkpoint and returns its index.
async fn checkpoint<E: Env>(controller: &Controller<E>) -> Option<u64> {
    let (at, act) = (controller.env().clock().wall(), ClusterAct::Checkpoint);
    let bytes =
        Operation::OfCluster { act }.at(at).encode_for(controller.locked().cluster()).ok()?;
    controller.raft().propose(bytes).await.ok().map(|reply| reply.index)
}

fn interval(jobs: usize) -> Duration {
    let factor = u32::try_from(jobs.div_ceil(JOBS_PER_INTERVAL)).unwrap_or(u32::MAX);
    INTERVAL.get().saturating_mul(factor.max(1))
}

/// Commits checkpoints in the background until `term` ends.
pub(crate) async fn commit_checkpoints<E: Env>(controller: Controller<E>, term: u64) {
    let mut last = None;
    loop {
        let jobs = controller.locked().cluster().jobs_count();
        E::Rt::sleep(interval(jobs)).await;
        let status = controller.raft().status();
        if status.leading() != Some(term) {
            return;
        }
        if status.voters.len() > 1 && status.applied != last {
            last = checkpoint(&controller).await;
        }
    }
}

/// Compares the voters' states now; `None` if this controller does not lead.
pub(crate) async fn verify<E: Env>(controller: &Controller<E>) -> Option<Verification> {
    let index = checkpoint(controller).await?;
    let status = controller.raft().status();
    let digests = collect(controller, &status.voters, index, |_| false).await;
    let own = digests.get(&status.id)?;
    let names = |is_wanted: &dyn Fn(Option<&Digest>) -> bool| {
        let ids = status.voters.iter().filter(|id| is_wanted(digests.get(id)));
        ids.map(|id| controller.name_of(*id)).collect()
    };
    Some(Verification {
        differing: names(&|digest| digest.is_some_and(|digest| digest != own)),
        silent: names(&|digest| digest.is_none()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_queue_is_hashed_less_often() {
        let minutes = [0, 200_000, 200_001, 1_000_000].map(|jobs| interval(jobs).as_secs() / 60);
        assert_eq!(minutes, [1, 1, 2, 5]);
    }

    #[test]
    fn only_a_majority_outvotes_a_replica() {
        let outvoted = |digests: &[u8], voters| {
            is_outvoted([0; 32], &(1..).zip(digests.iter().map(|it| [*it; 32])).collect(), voters)
        };
        assert!(outvoted(&[0, 7, 7], 3) && outvoted(&[0, 7, 7, 7], 5));
        assert!(!outvoted(&[0, 0, 7], 3) && !outvoted(&[0, 7, 8], 3));
        assert!(!outvoted(&[0, 7], 3) && !outvoted(&[0, 7], 2) && !outvoted(&[0, 7, 7], 5));
    }
}
