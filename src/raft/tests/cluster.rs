//! Clusters on real files: elections, restarts, disk loss, reads and membership changes.
//!
//! Every duration here is virtual time; `kill.rs` covers real threads and sockets.
#![expect(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "these tests run on the real machine and may fail at once"
)]

mod batching;
mod journal;
mod port;
mod snapshots;
#[path = "world/virtual_time.rs"]
mod virtual_time;
mod world;

use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::sync::{Arc, RwLock};
use std::time::Duration;

use flurm_base::Span;
use flurm_raft::{
    Config, ForwardError, Member, Node, ProposeError, ReadError, StartError, Status, Steered,
};
use flurm_rt::{Addr, Listener, Net};
use journal::{Journal, Secret, TempDir};
use tokio::time::Instant;
use virtual_time::{MemoryNet, World, run};
use world::within;

type TestNode = Node<World, Journal>;

struct Replica {
    id: u64,
    member: Member,
    world: World,
    journal: Arc<RwLock<Journal>>,
    node: Option<TestNode>,
    secret: Secret,
}

impl Replica {
    fn node(&self) -> &TestNode {
        self.node.as_ref().unwrap()
    }

    fn commands(&self) -> Vec<Vec<u8>> {
        self.journal.read().unwrap().commands.clone()
    }
}

struct Cluster {
    dir: TempDir,
    net: Arc<MemoryNet>,
    members: Vec<Member>,
    replicas: Vec<Replica>,
    configure: fn(&mut Config),
}

impl Cluster {
    fn new(name: &str, count: u64, configure: fn(&mut Config)) -> Self {
        let member = |id: u64| Member {
            id,
            name: format!("c{id}"),
            addr: SocketAddr::from(([127, 0, 0, 1], id as u16)),
        };
        let net = Arc::default();
        let replica = |id| Replica {
            id,
            member: member(id),
            world: World::new(Arc::clone(&net)),
            journal: Arc::default(),
            node: None,
            secret: Secret(0x5A),
        };
        Self {
            dir: TempDir::new(name),
            members: (1..=count).map(member).collect(),
            replicas: (1..=count).map(replica).collect(),
            net,
            configure,
        }
    }

    async fn started(name: &str, count: u64, configure: fn(&mut Config)) -> Self {
        let mut cluster = Self::new(name, count, configure);
        for at in 0..cluster.replicas.len() {
            cluster.start(at).await.unwrap();
        }
        cluster
    }

    fn path(&self, at: usize) -> PathBuf {
        self.dir.0.join(format!("c{}", self.replicas[at].id))
    }

    async fn start(&mut self, at: usize) -> Result<(), StartError> {
        let path = self.path(at);
        let replica = &mut self.replicas[at];
        replica.journal = Arc::default();
        replica.world = World::new(Arc::clone(&self.net));
        let mut config = Config::new("test", replica.id, self.members.clone(), path);
        (self.configure)(&mut config);
        let journal = Arc::clone(&replica.journal);
        let secret = replica.secret.clone();
        replica.node = Some(Node::start(replica.world.clone(), config, journal, secret).await?);
        Ok(())
    }

    async fn stop(&mut self, at: usize) {
        let node = self.replicas[at].node.take().unwrap();
        within(10, "shutting down", node.shutdown()).await;
    }

    fn alive(&self) -> impl Iterator<Item = (usize, &Replica)> {
        self.replicas.iter().enumerate().filter(|(_, replica)| replica.node.is_some())
    }

    /// Waits for a ready leader among those that run.
    async fn leader(&self) -> usize {
        let search = async {
            loop {
                for (at, replica) in self.alive() {
                    if replica.node().status().ready {
                        return at;
                    }
                }
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        };
        within(20, "an election", search).await
    }

    /// Proposes until it is confirmed. Only for commands that may be applied twice.
    async fn propose(&self, command: &[u8]) -> u64 {
        let trying = async {
            loop {
                let leader = self.leader().await;
                if let Ok(reply) = self.replicas[leader].node().propose(command.to_vec()).await {
                    return reply.index;
                }
                tokio::time::sleep(Duration::from_millis(2)).await;
            }
        };
        within(30, "a proposal", trying).await
    }

    async fn settled(&self, index: u64) {
        let waiting = async {
            for (_, replica) in self.alive() {
                while replica.node().applied_index() < index {
                    tokio::time::sleep(Duration::from_millis(5)).await;
                }
            }
        };
        within(20, "catching up", waiting).await;
    }

    /// Changes the membership to `ids`, and returns the steps taken.
    async fn steer(&self, ids: &[u64]) -> Vec<String> {
        let wanted = self.members_of(ids);
        let mut steps = Vec::new();
        let changing = async {
            loop {
                let leader = self.leader().await;
                match self.replicas[leader].node().steer(&wanted).await {
                    Steered::Settled => return,
                    Steered::Moved(step) => steps.push(step),
                    Steered::Waits(_) => tokio::time::sleep(Duration::from_millis(20)).await,
                }
            }
        };
        within(30, "a change of members", changing).await;
        steps
    }

    fn members_of(&self, ids: &[u64]) -> Vec<Member> {
        let known = self.replicas.iter().map(|replica| replica.member.clone());
        known.filter(|member| ids.contains(&member.id)).collect()
    }

    fn assert_all_equal(&self) {
        let journals: Vec<_> = self.alive().map(|(_, replica)| replica.commands()).collect();
        for journal in &journals {
            assert!(journal == &journals[0], "members applied different commands");
        }
    }
}

fn plain(_config: &mut Config) {}

fn number(at: u32) -> Vec<u8> {
    at.to_le_bytes().to_vec()
}

#[test]
fn three_members_agree_and_survive_a_restart() {
    run(async {
        let mut cluster = Cluster::started("agree", 3, plain).await;
        let mut last = 0;
        for at in 0..50 {
            last = cluster.propose(&number(at)).await;
        }
        cluster.settled(last).await;
        cluster.assert_all_equal();
        let commands = cluster.replicas[0].commands();
        assert_eq!(commands, (0..50).map(number).collect::<Vec<_>>());
        for at in 0..3 {
            cluster.stop(at).await;
        }
        for at in 0..3 {
            cluster.start(at).await.unwrap();
        }
        let last = cluster.propose(b"after").await;
        cluster.settled(last).await;
        cluster.assert_all_equal();
        assert_eq!(cluster.replicas[1].commands().len(), 51);
    });
}

#[test]
fn a_single_member_is_a_cluster() {
    run(async {
        let mut cluster = Cluster::started("single", 1, plain).await;
        let last = cluster.propose(b"one").await;
        cluster.settled(last).await;
        cluster.stop(0).await;
        cluster.start(0).await.unwrap();
        let last = cluster.propose(b"two").await;
        cluster.settled(last).await;
        assert_eq!(cluster.replicas[0].commands(), [b"one".to_vec(), b"two".to_vec()]);
        let node = cluster.replicas[0].node();
        assert_eq!(node.read_barrier().await, Ok(last));
        assert_eq!(node.status().voters, [1]);
    });
}

#[test]
fn a_dead_leader_is_replaced_within_a_second_and_nothing_is_lost() {
    run(async {
        let mut cluster = Cluster::started("failover", 3, plain).await;
        let mut confirmed = BTreeSet::new();
        let mut times = Vec::new();
        let mut command = 0;
        for _ in 0..5 {
            for _ in 0..10 {
                let leader = cluster.leader().await;
                let proposal = number(command);
                command += 1;
                if cluster.replicas[leader].node().propose(proposal.clone()).await.is_ok() {
                    confirmed.insert(proposal);
                }
            }
            let leader = cluster.leader().await;
            let term = cluster.replicas[leader].node().leader().unwrap().term;
            let start = Instant::now();
            cluster.stop(leader).await;
            let next = cluster.leader().await;
            times.push(start.elapsed());
            assert!(term < cluster.replicas[next].node().leader().unwrap().term);
            cluster.start(leader).await.unwrap();
        }
        times.sort();
        println!("failover: {times:?}");
        assert!(times[2] < Duration::from_millis(1500), "median of {times:?}");
        let last = cluster.propose(&number(u32::MAX)).await;
        cluster.settled(last).await;
        cluster.assert_all_equal();
        let commands = cluster.replicas[0].commands();
        for proposal in confirmed {
            assert_eq!(commands.iter().filter(|found| **found == proposal).count(), 1);
        }
    });
}

#[test]
fn followers_refuse_and_name_the_leader() {
    run(async {
        let cluster = Cluster::started("refuse", 3, |config| {
            config.limits.command_bytes_max = 1000;
        })
        .await;
        let leader = cluster.leader().await;
        let last = cluster.propose(b"x").await;
        cluster.settled(last).await;
        let leader_id = Some(cluster.replicas[leader].id);
        let follower = cluster.replicas[(leader + 1) % 3].node();
        let refused = follower.propose(b"y".to_vec()).await;
        assert_eq!(refused, Err(ProposeError::NotLeader { leader: leader_id }));
        let refused = follower.read_barrier().await;
        assert_eq!(refused, Err(ReadError::NotLeader { leader: leader_id }));
        let node = cluster.replicas[leader].node();
        let refused = node.propose(vec![0; 1001]).await;
        assert_eq!(refused, Err(ProposeError::TooLarge { bytes: 1001, max: 1000 }));
        let reads = (0..100).map(|_| node.read_barrier());
        for read in futures_util::future::join_all(reads).await {
            assert!(last <= read.unwrap());
        }
        assert_eq!(cluster.replicas[leader].commands().len(), 1);
    });
}

#[test]
fn requests_are_forwarded_to_the_peers_handler() {
    run(async {
        let cluster = Cluster::started("forward", 3, |config| {
            config.limits.forward_bytes_max = 3 << 20;
        })
        .await;
        cluster.leader().await;
        let (one, two) = (cluster.replicas[0].node(), cluster.replicas[1].node());
        let wait = Span::secs(5);
        let refused = one.forward(2, b"early".to_vec(), wait).await;
        assert!(matches!(refused, Err(ForwardError::Refused(_))), "{refused:?}");
        two.on_forward(|peer, request| async move {
            if request == b"slow" {
                tokio::time::sleep(Duration::from_secs(60)).await;
            }
            [peer.to_le_bytes().to_vec(), request].concat()
        });
        let large = vec![7; 2 << 20];
        let answer = one.forward(2, large.clone(), wait).await.unwrap();
        assert_eq!(answer, [1_u64.to_le_bytes().to_vec(), large].concat());
        let start = Instant::now();
        let lost = one.forward(2, b"slow".to_vec(), Span::millis(200)).await;
        assert_eq!(lost, Err(ForwardError::Unknown));
        assert!(start.elapsed() < Duration::from_secs(2));
        assert_eq!(one.forward(9, Vec::new(), wait).await, Err(ForwardError::Unreachable));
        let refused = one.forward(2, vec![0; (3 << 20) + 1], wait).await;
        assert!(matches!(refused, Err(ForwardError::Refused(_))), "{refused:?}");
    });
}

/// Three members, of which the second has begun a new epoch as its only voter.
async fn with_a_new_epoch(name: &str) -> Cluster {
    let mut cluster = Cluster::started(name, 3, plain).await;
    cluster.settled(cluster.propose(b"x").await).await;
    cluster.stop(1).await;
    let config = Config::new("test", 2, cluster.members.clone(), cluster.path(1));
    let world = World::new(Arc::clone(&cluster.net));
    let replacement =
        flurm_raft::offline::Replacement::begin(&world, &config, "old").await.unwrap();
    replacement.seed(1, Box::new(std::iter::empty())).await.unwrap();
    replacement.finish().await.unwrap();
    cluster.start(1).await.unwrap();
    cluster
}

#[test]
fn a_member_of_an_earlier_epoch_is_never_promoted() {
    run(async {
        let cluster = with_a_new_epoch("promotion").await;
        let (node, wanted) = (cluster.replicas[1].node(), &cluster.members[..2]);
        tokio::time::sleep(Duration::from_secs(5)).await;
        // Without a pause, a new learner answers the survey before it has halted.
        for _ in 0..5 {
            within(10, "a membership change", node.steer(wanted)).await;
        }
        let waits = Steered::Waits("waiting for c1 to catch up".to_owned());
        assert_eq!(node.steer(wanted).await, waits);
    });
}

#[test]
fn nothing_is_forwarded_to_a_later_epoch() {
    run(async {
        let cluster = with_a_new_epoch("epochs").await;
        for (_, replica) in cluster.alive() {
            replica.node().on_forward(|_, request| async { request });
        }
        tokio::time::sleep(Duration::from_secs(5)).await;
        let forward = |to| cluster.replicas[0].node().forward(to, vec![7], Span::secs(5));
        assert_eq!(forward(3).await, Ok(vec![7]));
        assert_eq!(forward(2).await, Err(ForwardError::Unreachable));
    });
}

#[test]
fn a_member_far_behind_gets_a_snapshot() {
    run(async {
        let mut cluster = Cluster::started("snapshot", 3, |config| {
            config.snapshot_every = 50;
            config.keep_behind_snapshot = 10;
            config.limits.segment_bytes = 8192;
        })
        .await;
        cluster.propose(b"first").await;
        let behind = (cluster.leader().await + 1) % 3;
        cluster.stop(behind).await;
        let mut last = 0;
        for at in 0..400 {
            last = cluster.propose(&number(at)).await;
        }
        let purged = |status: &Status| status.purged.is_some_and(|purged| 100 < purged);
        let leader = cluster.leader().await;
        let mut watch = cluster.replicas[leader].node().watch();
        within(10, "purging", watch.until(purged)).await.unwrap();
        cluster.start(behind).await.unwrap();
        cluster.settled(last).await;
        cluster.assert_all_equal();
        let status = cluster.replicas[behind].node().status();
        assert!(status.snapshot.is_some_and(|snapshot| 100 < snapshot), "{status:?}");
        // A restart reads the snapshot and the log behind it.
        cluster.stop(behind).await;
        cluster.start(behind).await.unwrap();
        let last = cluster.propose(b"last").await;
        cluster.settled(last).await;
        cluster.assert_all_equal();
        println!("syncs of the leader: {}", cluster.replicas[leader].world.syncs());
        let segments = std::fs::read_dir(cluster.path(behind)).unwrap().count();
        assert!(segments < 20, "old segments are removed, {segments} files are left");
    });
}

#[test]
fn large_commands_bring_a_snapshot_early() {
    run(async {
        let cluster = Cluster::started("large", 1, |config| {
            config.limits.snapshot_after_bytes = 4 << 20;
            config.keep_behind_snapshot = 2;
        })
        .await;
        for at in 0..30_u8 {
            cluster.propose(&vec![at; 512 << 10]).await;
        }
        let mut watch = cluster.replicas[0].node().watch();
        let kept = |status: &Status| status.purged.is_some_and(|purged| 10 < purged);
        within(10, "a snapshot", watch.until(kept)).await.unwrap();
    });
}

#[test]
fn a_member_that_lost_its_disk_gets_everything_again() {
    run(async {
        let mut cluster = Cluster::started("lost", 3, plain).await;
        let mut last = 0;
        for at in 0..30 {
            last = cluster.propose(&number(at)).await;
        }
        cluster.settled(last).await;
        let lost = (cluster.leader().await + 1) % 3;
        cluster.stop(lost).await;
        std::fs::remove_dir_all(cluster.path(lost)).unwrap();
        cluster.start(lost).await.unwrap();
        cluster.settled(last).await;
        cluster.assert_all_equal();
        let joined = async {
            while cluster.path(lost).join("joining").exists() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        };
        within(10, "joining", joined).await;
        // It counts again: with another member gone there is still a majority.
        let other = (0..3).find(|at| *at != lost && *at != cluster_leader(&cluster)).unwrap();
        cluster.stop(other).await;
        let last = cluster.propose(b"with two").await;
        cluster.settled(last).await;
        cluster.assert_all_equal();
    });
}

fn cluster_leader(cluster: &Cluster) -> usize {
    cluster.alive().find(|(_, replica)| replica.node().status().ready).map_or(0, |(at, _)| at)
}

#[test]
fn two_of_three_empty_members_do_not_start_a_cluster() {
    run(async {
        let mut cluster = Cluster::new("patience", 3, plain);
        cluster.start(0).await.unwrap();
        cluster.start(1).await.unwrap();
        tokio::time::sleep(Duration::from_millis(1500)).await;
        assert_eq!(cluster.replicas[0].node().leader(), None);
        cluster.start(2).await.unwrap();
        let last = cluster.propose(b"together").await;
        cluster.settled(last).await;
        cluster.assert_all_equal();
    });
}

#[test]
fn a_member_with_the_wrong_secret_stays_outside() {
    run(async {
        let mut cluster = Cluster::new("secret", 3, plain);
        cluster.replicas[2].secret = Secret(1);
        for at in 0..3 {
            cluster.start(at).await.unwrap();
        }
        tokio::time::sleep(Duration::from_millis(1000)).await;
        assert_eq!(cluster.replicas[0].node().leader(), None);
        cluster.stop(2).await;
        cluster.replicas[2].secret = Secret(0x5A);
        cluster.start(2).await.unwrap();
        cluster.propose(b"inside").await;
    });
}

#[test]
fn garbage_on_the_raft_port_is_ignored() {
    run(async {
        use tokio::io::{AsyncReadExt, AsyncWriteExt};
        let cluster = Cluster::started("strange", 1, plain).await;
        cluster.propose(b"before").await;
        let addr = cluster.members[0].addr;
        for seed in 0..60_u64 {
            let mut stream = cluster.net.connect(&Addr::Ip(addr)).await.unwrap();
            let noise: Vec<u8> = (0..seed * 7)
                .map(|at| (at.wrapping_mul(seed * 2_654_435_761) >> 16) as u8)
                .collect();
            drop(stream.write_all(&noise).await);
            drop(stream.shutdown().await);
            let mut rest = Vec::new();
            drop(within(10, "being dropped", stream.read_to_end(&mut rest)).await);
        }
        cluster.propose(b"after").await;
    });
}

#[test]
fn a_failing_disk_stops_a_member_and_the_others_go_on() {
    run(async {
        let mut cluster = Cluster::started("disk", 3, plain).await;
        cluster.propose(b"good").await;
        let leader = cluster.leader().await;
        cluster.replicas[leader].world.fs.syncs.fail.store(true, Ordering::Relaxed);
        let outcome = cluster.replicas[leader].node().propose(b"doubtful".to_vec()).await;
        assert!(
            matches!(outcome, Err(ProposeError::Stopped | ProposeError::Unknown)),
            "{outcome:?}"
        );
        let mut watch = cluster.replicas[leader].node().watch();
        let stopped = within(10, "stopping", watch.until(|status| status.stopped.is_some())).await;
        assert!(stopped.unwrap().stopped.unwrap().contains("sync fail"));
        cluster.stop(leader).await;
        let last = cluster.propose(b"elsewhere").await;
        cluster.settled(last).await;
        cluster.start(leader).await.unwrap();
        let last = cluster.propose(b"healed").await;
        cluster.settled(last).await;
        cluster.assert_all_equal();
    });
}

#[test]
fn a_damaged_log_is_refused_at_the_start() {
    run(async {
        let mut cluster = Cluster::started("damaged", 1, plain).await;
        for at in 0..20 {
            cluster.propose(&number(at)).await;
        }
        cluster.stop(0).await;
        let path = cluster.path(0).join("log-0000000000000001");
        let mut bytes = std::fs::read(&path).unwrap();
        bytes[512 * 5 + 40] ^= 1;
        std::fs::write(&path, bytes).unwrap();
        let error = cluster.start(0).await.unwrap_err().to_string();
        assert!(error.contains("the log is damaged"), "{error}");
        assert!(error.contains("offset 2560"), "{error}");
    });
}

#[test]
fn members_are_added_and_removed_online() {
    run(async {
        let mut cluster = Cluster::new("change", 5, plain);
        let all = std::mem::take(&mut cluster.members);
        cluster.members = all[..3].to_vec();
        for at in 0..3 {
            cluster.start(at).await.unwrap();
        }
        cluster.propose(b"three").await;
        cluster.members = all;
        for at in 3..5 {
            cluster.start(at).await.unwrap();
        }
        let mut steps = cluster.steer(&[1, 2, 3, 4, 5]).await;
        // Learners are promoted in the order they catch up.
        steps[2..].sort();
        assert_eq!(
            steps,
            [
                "c4 added as learner",
                "c5 added as learner",
                "c4 promoted to voter",
                "c5 promoted to voter"
            ]
        );
        let last = cluster.propose(b"five").await;
        cluster.settled(last).await;
        cluster.assert_all_equal();

        // A new member that loses its disk recovers from the leader.
        cluster.stop(3).await;
        std::fs::remove_dir_all(cluster.path(3)).unwrap();
        cluster.start(3).await.unwrap();
        cluster.settled(last).await;

        let leader = cluster.leader().await;
        let gone = cluster.replicas[leader].id;
        let rest: Vec<u64> = (1..=5).filter(|id| *id != gone).collect();
        let steps = cluster.steer(&rest).await;
        assert_eq!(steps, [format!("c{gone} removed; transferring leadership")]);
        let removed = cluster.replicas[leader].node.take().unwrap();
        let mut watch = removed.watch();
        let reported = watch.until(|status| status.stopped.is_some());
        assert!(within(10, "the removal notice", reported).await.unwrap().dismissed);
        within(10, "shutting down", removed.shutdown()).await;
        let last = cluster.propose(b"four").await;
        cluster.settled(last).await;
        cluster.assert_all_equal();
        assert_eq!(cluster.replicas[cluster.leader().await].node().status().voters, rest);
    });
}

#[test]
fn a_member_that_replaces_the_leader_learns_from_it() {
    run(async {
        let mut cluster = Cluster::new("replace", 4, plain);
        let all = std::mem::take(&mut cluster.members);
        cluster.members = all[..3].to_vec();
        for at in 0..3 {
            cluster.start(at).await.unwrap();
        }
        cluster.propose(b"old").await;
        let gone = cluster.replicas[cluster.leader().await].id;
        // The new member's configuration omits the leader that must replicate to it.
        cluster.members = all.into_iter().filter(|member| member.id != gone).collect();
        cluster.start(3).await.unwrap();
        let rest: Vec<u64> = (1..=4).filter(|id| *id != gone).collect();
        cluster.steer(&rest).await;
        cluster.replicas[gone as usize - 1].node = None;
        let last = cluster.propose(b"new").await;
        cluster.settled(last).await;
        cluster.assert_all_equal();
    });
}

#[test]
fn a_member_removed_while_down_detects_it_and_stops() {
    run(async {
        let mut cluster = Cluster::started("away", 3, plain).await;
        cluster.propose(b"three").await;
        let away = (cluster.leader().await + 1) % 3;
        cluster.stop(away).await;
        let gone = cluster.replicas[away].id;
        let rest: Vec<u64> = (1..=3).filter(|id| *id != gone).collect();
        cluster.steer(&rest).await;

        // Its configuration still lists it, so it waits to be added.
        cluster.start(away).await.unwrap();
        let last = cluster.propose(b"two").await;
        let returned = cluster.replicas[away].node().clone();
        let mut watch = returned.watch();
        let stops = watch.until(|status| status.stopped.is_some());
        assert!(tokio::time::timeout(Duration::from_secs(3), stops).await.is_err());
        assert!(returned.applied_index() < last);

        returned.doubt_membership();
        let found = watch.until(|status| status.stopped.is_some());
        assert!(within(10, "removal detection", found).await.unwrap().dismissed);
    });
}

#[test]
fn a_membership_without_quorum_is_refused() {
    run(async {
        let mut cluster = Cluster::started("minority", 3, plain).await;
        cluster.propose(b"x").await;
        let leader = cluster.leader().await;
        let dead = (leader + 1) % 3;
        cluster.stop(dead).await;
        let (own, other) = (cluster.replicas[leader].id, cluster.replicas[dead].id);
        let node = cluster.replicas[leader].node().clone();
        let wanted = cluster.members_of(&[own, other]);
        let refusal = async {
            loop {
                match node.may_become(&wanted) {
                    Err(error) => return error.to_string(),
                    Ok(()) => tokio::time::sleep(Duration::from_millis(10)).await,
                }
            }
        };
        let text = within(10, "detecting the disconnect", refusal).await;
        assert!(
            text.ends_with(&format!("would have no majority: no connection to c{other}")),
            "{text}"
        );
        assert!(matches!(node.steer(&wanted).await, Steered::Waits(_)));
        assert_eq!(node.status().voters, [1, 2, 3]);
        cluster.propose(b"y").await;
    });
}

/// Proxies connections. When `freeze` changes, existing ones stay open but carry no data.
async fn freezing_proxy(
    net: Arc<MemoryNet>,
    from: SocketAddr,
    to: SocketAddr,
    freeze: tokio::sync::watch::Receiver<u64>,
) {
    let mut listener = net.listen(&Addr::Ip(from)).await.unwrap();
    loop {
        let (inner, _) = listener.accept().await.unwrap();
        let mut freeze = freeze.clone();
        freeze.mark_unchanged();
        let net = Arc::clone(&net);
        tokio::spawn(async move {
            let Ok(outer) = net.connect(&Addr::Ip(to)).await else { return };
            let (mut inner, mut outer) = (inner, outer);
            tokio::select! {
                biased;
                _ = tokio::io::copy_bidirectional(&mut inner, &mut outer) => {}
                _ = freeze.changed() => {
                    // Held open, moving nothing.
                    tokio::time::sleep(Duration::from_secs(600)).await;
                }
            }
        });
    }
}

#[test]
fn blackholed_connections_are_replaced() {
    run(async {
        let real = SocketAddr::from(([127, 0, 0, 1], 100));
        let mut cluster = Cluster::new("vanish", 3, |config| {
            config.listen = (config.id == 2).then(|| SocketAddr::from(([127, 0, 0, 1], 100)));
        });
        let (freeze, frozen) = tokio::sync::watch::channel(0);
        tokio::spawn(freezing_proxy(
            Arc::clone(&cluster.net),
            cluster.members[1].addr,
            real,
            frozen,
        ));
        for at in 0..3 {
            cluster.start(at).await.unwrap();
        }
        if cluster.leader().await == 1 {
            // Its own connections do not go through the proxy, so it must not lead.
            cluster.stop(1).await;
            cluster.leader().await;
            cluster.start(1).await.unwrap();
        }
        let last = cluster.propose(b"before").await;
        cluster.settled(last).await;
        freeze.send(1).unwrap();
        let start = Instant::now();
        let stop = start + Duration::from_secs(3);
        let mut last = 0;
        while Instant::now() < stop {
            // Steady requests, so that the links are never idle.
            last = cluster.propose(b"meanwhile").await;
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        cluster.settled(last).await;
        println!("healed after at most {:?}", start.elapsed());
        assert!(start.elapsed() < Duration::from_secs(8));
        cluster.assert_all_equal();
    });
}
