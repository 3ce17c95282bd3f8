//! Members killed at arbitrary moments under a stream of proposals.
//!
//! Runs on real threads and sockets. The assertions hold under any timing and any number of
//! elections.
#![expect(clippy::unwrap_used, reason = "a test may fail at once")]

mod journal;
#[path = "world/loopback.rs"]
mod loopback;
mod world;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::sync::{Arc, Mutex, RwLock};
use std::time::Duration;

use flurm_raft::{Config, Member, Node, ProposeError};
use journal::{Journal, Secret, TempDir};
use loopback::World;
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use tokio::runtime::Runtime;
use world::within;

const KILLS: u32 = 25;
/// Each kill waits for this many more confirmed proposals.
const CONFIRMED_PER_KILL: u32 = 21;
/// Detects a hang; says nothing about speed.
const DEADLINE_S: u64 = 300;

/// A member on a runtime of its own: dropping the runtime ends every task where it waits, as a
/// SIGKILL would; what was written stays in the page cache.
struct Alive {
    runtime: Runtime,
    world: World,
    node: Node<World, Journal>,
    journal: Arc<RwLock<Journal>>,
}

type Replicas = Arc<Mutex<BTreeMap<u64, Alive>>>;

fn members() -> Vec<Member> {
    let addr = |id: u64| SocketAddr::from(([127, 0, 0, 1], 21303 + id as u16));
    (1..=3).map(|id| Member { id, name: format!("c{id}"), addr: addr(id) }).collect()
}

async fn start(dir: &TempDir, id: u64) -> Alive {
    let runtime =
        tokio::runtime::Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let journal: Arc<RwLock<Journal>> = Arc::default();
    let mut config = Config::new("kill", id, members(), dir.0.join(format!("c{id}")));
    config.snapshot_every = 200;
    config.keep_behind_snapshot = 20;
    config.limits.segment_bytes = 32 << 10;
    let machine = Arc::clone(&journal);
    let world = World::new(Arc::default());
    let starting = Node::start(world.clone(), config, machine, Secret(3));
    let node = runtime.spawn(starting).await.unwrap().unwrap();
    Alive { runtime, world, node, journal }
}

fn leader(replicas: &Replicas) -> Option<(u64, Node<World, Journal>)> {
    let replicas = replicas.lock().unwrap();
    let mut found = replicas.iter().filter(|(_, alive)| alive.node.status().ready);
    found.next().map(|(id, alive)| (*id, alive.node.clone()))
}

/// Proposes distinct numbers until `stop` is set, and returns the confirmed ones.
async fn client(
    replicas: Replicas,
    stop: Arc<AtomicBool>,
    total: Arc<AtomicU32>,
    from: u32,
) -> Vec<u32> {
    let mut confirmed = Vec::new();
    let mut next = from;
    while !stop.load(Ordering::Relaxed) {
        let Some((_, node)) = leader(&replicas) else {
            tokio::time::sleep(Duration::from_millis(5)).await;
            continue;
        };
        let proposal = next.to_le_bytes().to_vec();
        let proposing = node.propose(proposal);
        match tokio::time::timeout(Duration::from_secs(3), proposing).await {
            Ok(Ok(_)) => {
                confirmed.push(next);
                total.fetch_add(1, Ordering::Relaxed);
                next += 1;
            }
            // Not proposed: the same number may be tried again.
            Ok(Err(ProposeError::NotLeader { .. } | ProposeError::Busy)) => {}
            Ok(Err(_)) | Err(_) => next += 1,
        }
    }
    confirmed
}

async fn settle(replicas: &Replicas) -> Vec<Vec<Vec<u8>>> {
    let last = within(DEADLINE_S, "a last proposal", async {
        loop {
            if let Some((_, node)) = leader(replicas)
                && let Ok(reply) = node.propose(b"last".to_vec()).await
            {
                return reply.index;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
    let caught_up = || {
        let replicas = replicas.lock().unwrap();
        replicas.values().all(|alive| last <= alive.node.applied_index())
    };
    within(DEADLINE_S, "catching up", async {
        while !caught_up() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
    let replicas = replicas.lock().unwrap();
    replicas.values().map(|alive| alive.journal.read().unwrap().commands.clone()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn confirmed_commands_are_applied_once_despite_kills() {
    let dir = TempDir::new("kill");
    let replicas: Replicas = Arc::default();
    for id in 1..=3 {
        let alive = start(&dir, id).await;
        replicas.lock().unwrap().insert(id, alive);
    }
    let stop = Arc::default();
    let total = Arc::new(AtomicU32::new(0));
    let clients: Vec<_> = (0..4)
        .map(|at| {
            tokio::spawn(client(
                Arc::clone(&replicas),
                Arc::clone(&stop),
                Arc::clone(&total),
                at * 1_000_000,
            ))
        })
        .collect();
    let mut rng = StdRng::seed_from_u64(11);
    for kill in 0..KILLS {
        let target = total.load(Ordering::Relaxed) + CONFIRMED_PER_KILL;
        let progress = async {
            loop {
                match leader(&replicas) {
                    Some((id, _)) if target <= total.load(Ordering::Relaxed) => break id,
                    _ => tokio::time::sleep(Duration::from_millis(1)).await,
                }
            }
        };
        let id = within(DEADLINE_S, "confirming proposals", progress).await;
        // Mostly the leader, sometimes a follower.
        let id = if kill % 4 == 3 { id % 3 + 1 } else { id };
        tokio::time::sleep(Duration::from_millis(rng.random_range(0..60))).await;
        let killed = replicas.lock().unwrap().remove(&id).unwrap();
        // Dropping the runtime joins its threads, so the port and files are free for the restart.
        tokio::task::spawn_blocking(move || drop(killed.runtime)).await.unwrap();
        tokio::time::sleep(Duration::from_millis(rng.random_range(0..400))).await;
        let alive = within(DEADLINE_S, "a restart", start(&dir, id)).await;
        replicas.lock().unwrap().insert(id, alive);
    }
    stop.store(true, Ordering::Relaxed);
    let mut confirmed = Vec::new();
    for client in clients {
        confirmed.append(&mut within(DEADLINE_S, "a client", client).await.unwrap());
    }
    let journals = settle(&replicas).await;
    assert!(journals[1..].iter().all(|journal| journal == &journals[0]), "members differ");
    let mut counts: BTreeMap<&[u8], u32> = BTreeMap::new();
    for command in &journals[0] {
        *counts.entry(command).or_default() += 1;
    }
    for number in &confirmed {
        assert_eq!(counts.get(number.to_le_bytes().as_slice()), Some(&1), "proposal {number}");
    }
    let twice = counts.iter().filter(|(command, count)| 1 < **count && **command != b"last");
    assert_eq!(twice.count(), 0);
    let syncs: u64 = replicas.lock().unwrap().values().map(|alive| alive.world.syncs()).sum();
    println!("{} confirmed over {KILLS} kills; {syncs} syncs since", confirmed.len());
    assert!(500 < confirmed.len());
    let replicas = std::mem::take(&mut *replicas.lock().unwrap());
    for alive in replicas.into_values() {
        alive.node.shutdown().await;
        alive.runtime.shutdown_background();
    }
}
