//! Raft, and the liveness check that feeds a watchdog, while `apply` is stuck. On real threads.

mod journal;
#[path = "world/loopback.rs"]
mod loopback;
#[expect(dead_code, reason = "this test counts no syncs")]
mod world;

use std::net::SocketAddr;
use std::sync::{Arc, RwLock};
use std::time::Duration;

use flurm_raft::{Config, Member, Node};
use journal::{Journal, Secret, TempDir};
use loopback::World;
use world::within;

/// Detects a hang; says nothing about speed.
const DEADLINE_S: u64 = 120;

#[test]
fn the_check_stays_pending_while_apply_is_stuck() {
    let mut runtime = tokio::runtime::Builder::new_multi_thread();
    let runtime = runtime.worker_threads(4).enable_all().build().unwrap();
    let (dir, journal) = (TempDir::new("liveness"), Arc::<RwLock<Journal>>::default());
    let addr = SocketAddr::from(([127, 0, 0, 1], 21309));
    let members = vec![Member { id: 1, name: "c1".into(), addr }];
    let config = Config::new("liveness", 1, members, dir.0.join("c1"));
    let node = runtime.block_on(within(DEADLINE_S, "a live leader", async {
        let world = World::new(Arc::default());
        let node = Node::start(world, config, Arc::clone(&journal), Secret(3)).await.unwrap();
        node.watch().until(|status| status.ready).await.unwrap();
        node.check_liveness().await;
        node
    }));
    let before = node.apply_progress();

    let lock = journal.read().unwrap();
    let proposer = node.clone();
    let proposal = runtime.spawn(async move { proposer.propose(vec![1]).await });
    runtime.block_on(within(DEADLINE_S, "a pending check", async {
        while tokio::time::timeout(Duration::from_millis(500), node.check_liveness()).await.is_ok()
        {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    }));
    assert_eq!(node.apply_progress(), before);

    drop(lock);
    runtime.block_on(within(DEADLINE_S, "recovery", async {
        proposal.await.unwrap().unwrap();
        node.check_liveness().await;
        assert_eq!(node.apply_progress().applied, before.applied + 1);
        node.shutdown().await;
        node.check_liveness().await;
    }));
}

#[test]
fn entries_commit_while_apply_is_stuck() {
    let one_thread = || {
        let mut builder = tokio::runtime::Builder::new_multi_thread();
        builder.worker_threads(1).enable_all().build().expect("a runtime starts")
    };
    let (consensus, apply) = (one_thread(), one_thread());
    let (dir, journal) = (TempDir::new("stuck"), Arc::<RwLock<Journal>>::default());
    let addr = SocketAddr::from(([127, 0, 0, 1], 21310));
    let members = vec![Member { id: 1, name: "c1".into(), addr }];
    let config = Config::new("stuck", 1, members, dir.0.join("c1"));
    let mut world = World::new(Arc::default());
    world.apply = Some(apply.handle().clone());
    let node = consensus.block_on(within(DEADLINE_S, "a leader", async {
        let node = Node::start(world, config, Arc::clone(&journal), Secret(3)).await.unwrap();
        node.watch().until(|status| status.ready).await.unwrap();
        node
    }));
    let applied = node.applied_index();

    let lock = journal.read().unwrap();
    // Its timers do not depend on the runtime under test.
    let observer = one_thread();
    for count in 1..=3 {
        let proposer = node.clone();
        drop(consensus.spawn(async move { proposer.propose(vec![1]).await }));
        observer.block_on(within(DEADLINE_S, "a commit", async {
            while node.status().committed < Some(applied + count) {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        }));
    }
    assert_eq!(node.applied_index(), applied);

    drop(lock);
    consensus.block_on(within(DEADLINE_S, "recovery", async {
        node.watch().until(|status| status.applied == Some(applied + 3)).await.unwrap();
        node.shutdown().await;
    }));
}
