//! Proposals and announcements of commits that wait for others to travel with.

use flurm_raft::OrderedLog;
use futures_util::future::join;

use super::*;

/// Much less than anything is held back.
const MOMENT: Duration = Duration::from_millis(3);

#[test]
fn a_deferrable_proposal_leaves_with_the_next_or_alone() {
    run(async {
        let cluster = Cluster::started("deferrable", 3, plain).await;
        cluster.settled(cluster.propose(b"first").await).await;
        let leader = &cluster.replicas[cluster.leader().await];
        let next = async {
            tokio::time::sleep(MOMENT).await;
            assert_eq!(leader.commands(), [b"first"]);
            leader.node().propose(b"next".to_vec()).await
        };
        let began = Instant::now();
        let (held, next) = join(leader.node().propose_deferrable(b"held".to_vec()), next).await;
        assert!(began.elapsed() < 2 * MOMENT);
        assert_eq!(held.unwrap().index + 1, next.unwrap().index);
        leader.node().propose_deferrable(b"alone".to_vec()).await.unwrap();
        assert_eq!(leader.commands().len(), 4);
    });
}

#[test]
fn a_read_barrier_announces_a_commit_at_once() {
    run(async {
        let cluster = Cluster::started("announcement", 3, plain).await;
        cluster.settled(cluster.propose(b"first").await).await;
        let index = cluster.propose(b"second").await;
        tokio::time::sleep(MOMENT).await;
        cluster.replicas[cluster.leader().await].node().read_barrier().await.unwrap();
        tokio::time::sleep(MOMENT).await;
        assert!(cluster.alive().all(|(_, replica)| replica.node().applied_index() == index));
    });
}
