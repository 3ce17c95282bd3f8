//! Snapshots in chunks: building, failing, sending, and the size of the log between them.

use std::path::Path;
use std::sync::atomic::AtomicBool;

use flurm_base::BoxError;
use flurm_raft::{Restorer, SnapshotChunks, StateMachine};

use super::*;

const MB: usize = 1 << 20;

fn drafts(dir: &Path) -> usize {
    let names = std::fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().file_name());
    names.filter(|name| name.to_string_lossy().starts_with("snapshot-draft")).count()
}

async fn wait_for(node: &TestNode, what: &str, condition: impl Fn(&Status) -> bool + Send) {
    within(30, what, node.watch().until(condition)).await.unwrap();
}

fn short_log(config: &mut Config) {
    config.snapshot_every = 10;
    config.keep_behind_snapshot = 1;
}

#[test]
fn a_snapshot_that_cannot_be_written_is_put_off() {
    run(async {
        let mut cluster = Cluster::started("put-off", 1, |config| {
            short_log(config);
            config.limits.snapshot_bytes_max = 100;
        })
        .await;
        for at in 0..35 {
            cluster.propose(&[at; 50]).await;
        }
        let status = cluster.replicas[0].node().status();
        assert_eq!((status.snapshot, status.purged, status.stopped), (None, None, None));
        assert_eq!(drafts(&cluster.path(0)), 0);
        cluster.stop(0).await;

        std::fs::write(cluster.path(0).join("snapshot-draft-0"), "left by a crash").unwrap();
        cluster.configure = short_log;
        cluster.start(0).await.unwrap();
        cluster.propose(b"last").await;
        wait_for(cluster.replicas[0].node(), "a purge", |status| status.purged.is_some()).await;
        assert_eq!((cluster.replicas[0].commands().len(), drafts(&cluster.path(0))), (36, 0));
    });
}

#[test]
fn the_log_behind_a_snapshot_is_bounded_by_bytes() {
    run(async {
        let cluster = Cluster::started("bytes", 1, |config| {
            config.limits.snapshot_after_bytes = 40_000;
            config.keep_behind_snapshot = 2_000;
        })
        .await;
        let mut last = 0;
        for at in 0..40 {
            last = cluster.propose(&[at; 10_000]).await;
        }
        let is_short = |status: &Status| {
            status
                .purged
                .is_some_and(|purged| last < purged + 10 && status.snapshot == Some(purged + 4))
        };
        wait_for(cluster.replicas[0].node(), "a purge", is_short).await;
    });
}

#[test]
fn a_large_state_lengthens_the_interval() {
    run(async {
        let cluster = Cluster::started("interval", 1, short_log).await;
        let node = cluster.replicas[0].node();
        // Nine megabytes double the interval.
        for at in 0..3 {
            cluster.propose(&vec![at; 3 * MB]).await;
        }
        let mut snapshots = BTreeSet::new();
        while snapshots.len() < 2 {
            assert!(cluster.propose(b"small").await < 100, "{snapshots:?}");
            snapshots.extend(node.status().snapshot);
        }
        let distance = snapshots.last().unwrap() - snapshots.first().unwrap();
        assert!((20..=31).contains(&distance), "{snapshots:?}");
    });
}

#[test]
fn a_follower_catches_up_from_entries_that_have_left_memory() {
    run(async {
        let mut cluster = Cluster::started("evicted", 3, |config| {
            config.limits.segment_bytes = MB as u64;
        })
        .await;
        let last = cluster.propose(b"first").await;
        cluster.settled(last).await;
        let behind = (cluster.leader().await + 1) % 3;
        cluster.stop(behind).await;
        for at in 0..24 {
            cluster.propose(&vec![at; MB / 4]).await;
        }
        cluster.start(behind).await.unwrap();
        let last = cluster.propose(b"last").await;
        cluster.settled(last).await;
        cluster.assert_all_equal();
        assert_eq!(cluster.replicas[behind].node().status().snapshot, None);
    });
}

/// Starts three members, and lets one fall behind a snapshot of several chunks. Returns the leader
/// and that member, which is stopped.
async fn one_behind(name: &str) -> (Cluster, usize, usize) {
    let mut cluster = Cluster::started(name, 3, short_log).await;
    let last = cluster.propose(b"first").await;
    cluster.settled(last).await;
    let leader = cluster.leader().await;
    let behind = (leader + 1) % 3;
    cluster.stop(behind).await;
    for at in 0..22 {
        cluster.propose(&vec![at; MB / 8]).await;
    }
    let purged = |status: &Status| status.purged.is_some_and(|purged| 15 < purged);
    wait_for(cluster.replicas[leader].node(), "a purge", purged).await;
    (cluster, leader, behind)
}

#[test]
fn a_snapshot_of_several_chunks_reaches_a_follower() {
    run(async {
        let (mut cluster, _, behind) = one_behind("chunks").await;
        cluster.start(behind).await.unwrap();
        let last = cluster.propose(b"last").await;
        cluster.settled(last).await;
        cluster.assert_all_equal();
        assert!(std::fs::metadata(cluster.path(behind).join("snapshot")).unwrap().len() > 2 << 20);
        assert_eq!(drafts(&cluster.path(behind)), 0);
    });
}

#[test]
fn a_damaged_snapshot_stops_its_sender_and_is_not_installed() {
    run(async {
        let (mut cluster, leader, behind) = one_behind("damaged").await;
        let path = cluster.path(leader).join("snapshot");
        let mut bytes = std::fs::read(&path).unwrap();
        bytes[5_000] ^= 1;
        std::fs::write(&path, bytes).unwrap();
        cluster.start(behind).await.unwrap();
        let node = cluster.replicas[leader].node();
        wait_for(node, "the leader's stop", |status| status.stopped.is_some()).await;
        assert!(node.status().stopped.unwrap().contains("checksum"));
        cluster.stop(leader).await;
        let last = cluster.propose(b"last").await;
        cluster.settled(last).await;
        cluster.assert_all_equal();
        assert_eq!(drafts(&cluster.path(behind)), 0);
    });
}

/// A state of `CHUNKS` megabytes that is never in memory at once.
#[derive(Default)]
struct Streamed {
    own: std::sync::Weak<RwLock<Self>>,
    was_locked: Arc<AtomicBool>,
    restored: Counts,
}

const CHUNKS: usize = 4;

/// Bytes restored, and the most in one piece.
#[derive(Default)]
struct Counts(usize, usize);

impl StateMachine for Streamed {
    fn apply(&mut self, _index: u64, _term: u64, _command: &[u8]) -> Vec<u8> {
        Vec::new()
    }

    fn snapshot(&self) -> Vec<u8> {
        panic!("the whole snapshot was requested")
    }

    fn restore(&mut self, _bytes: &[u8]) -> Result<(), BoxError> {
        panic!("the whole snapshot was restored")
    }

    fn snapshot_chunks(&self) -> SnapshotChunks {
        let (own, was_locked) = (self.own.upgrade().unwrap(), Arc::clone(&self.was_locked));
        Box::new((0..CHUNKS).map(move |_| {
            was_locked.fetch_or(own.try_write().is_err(), Ordering::Relaxed);
            vec![7; MB]
        }))
    }

    fn restorer() -> Box<dyn Restorer<Self>> {
        Box::new(Counts::default())
    }
}

impl Restorer<Streamed> for Counts {
    fn push(&mut self, bytes: &[u8]) -> Result<(), BoxError> {
        self.0 += bytes.iter().filter(|byte| **byte == 7).count();
        self.1 = self.1.max(bytes.len());
        Ok(())
    }

    fn finish(self: Box<Self>, machine: &RwLock<Streamed>) -> Result<(), BoxError> {
        machine.write().unwrap().restored = *self;
        Ok(())
    }
}

#[test]
fn a_streamed_state_is_encoded_without_the_lock_and_restored_in_pieces() {
    run(async {
        let cluster = Cluster::new("streamed", 1, plain);
        let start = async || {
            let machine = Arc::new_cyclic(|own| {
                RwLock::new(Streamed { own: own.clone(), ..Streamed::default() })
            });
            let mut config = Config::new("test", 1, cluster.members.clone(), cluster.path(0));
            config.snapshot_every = 1;
            let world = World::new(Arc::clone(&cluster.net));
            (Node::start(world, config, Arc::clone(&machine), Secret(1)).await.unwrap(), machine)
        };
        let (node, machine) = start().await;
        let mut watch = node.watch();
        within(10, "a snapshot", watch.until(|status| status.snapshot.is_some())).await.unwrap();
        node.shutdown().await;
        assert!(!machine.read().unwrap().was_locked.load(Ordering::Relaxed));

        let (_node, machine) = start().await;
        let Counts(all, most) = machine.read().unwrap().restored;
        assert_eq!(all, CHUNKS * MB);
        assert!(most <= MB);
    });
}
