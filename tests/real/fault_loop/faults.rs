//! Kills, freezes and wipes. Each is healed before the next, so a majority keeps its storage.

use std::thread::sleep;
use std::time::Duration;

use flurm_tests::Cluster;
use flurm_tests::accounting::{Accounting, DATABASE};

use super::client::Dice;
use crate::upgrades::healthy;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Damage {
    Kill,
    Freeze,
    Wipe,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Target {
    Leader,
    Controller,
    AllControllers,
    Node,
    /// flurmdbd or slurmdbd.
    StorageDaemon,
    Database,
}

/// Drawn without replacement, so that even a short run has every kind.
const DECK: [(Damage, Target); 13] = [
    (Damage::Kill, Target::Leader),
    (Damage::Kill, Target::Leader),
    (Damage::Kill, Target::Controller),
    (Damage::Kill, Target::AllControllers),
    (Damage::Kill, Target::Node),
    (Damage::Kill, Target::StorageDaemon),
    (Damage::Kill, Target::Database),
    (Damage::Freeze, Target::Leader),
    (Damage::Freeze, Target::Controller),
    (Damage::Freeze, Target::Node),
    (Damage::Freeze, Target::StorageDaemon),
    (Damage::Wipe, Target::Leader),
    (Damage::Wipe, Target::Controller),
];
/// The longest freeze, which exceeds `MessageTimeout`, and the longest other outage.
const FREEZE_MAX_MS: u64 = 14_000;
const DOWN_MAX_MS: u64 = 4_000;

/// A seeded sequence of faults.
pub(super) struct Faults {
    dice: Dice,
    deck: Vec<(Damage, Target)>,
    count: usize,
}

impl Faults {
    pub(super) fn new(dice: Dice) -> Self {
        Self { dice, deck: Vec::new(), count: 0 }
    }

    pub(super) fn count(&self) -> usize {
        self.count
    }

    /// Injects the next fault, heals it, and waits until `flurm status` finds no problem.
    pub(super) fn strike(&mut self, cluster: &Cluster) {
        sleep(Duration::from_millis(500) + self.dice.millis(2_500));
        let (damage, names) = self.draw(cluster);
        let is_freeze = damage == Damage::Freeze;
        let lasts = self.dice.millis(if is_freeze { FREEZE_MAX_MS } else { DOWN_MAX_MS });
        self.count += 1;
        let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs();
        println!("fault {} at @{now}: {damage:?} {} for {lasts:?}", self.count, names.join(","));
        let signal = |name: &str, signal| {
            assert!(cluster.daemon(name).unwrap().signal(signal), "{name} has exited");
        };
        for name in &names {
            if is_freeze {
                signal(name, "STOP")
            } else {
                cluster.kill(name)
            }
            if damage == Damage::Wipe {
                cluster.wipe(name);
            }
        }
        sleep(lasts);
        for name in &names {
            if is_freeze { signal(name, "CONT") } else { cluster.start_daemon(name) }
        }
        // Slurm's own slurmdbd can exit when it loses its database in the middle of a request.
        if names == [DATABASE]
            && matches!(cluster.accounting(), Accounting::Slurmdbd(_))
            && !cluster.daemon("dbd").unwrap().alive()
        {
            cluster.start_daemon("dbd");
        }
        healthy(cluster);
    }

    fn draw(&mut self, cluster: &Cluster) -> (Damage, Vec<String>) {
        loop {
            if self.deck.is_empty() {
                self.deck = DECK.to_vec();
            }
            let (damage, target) = self.deck.swap_remove(self.dice.below(self.deck.len()));
            let mut names = match target {
                Target::AllControllers => return (damage, cluster.controller_names()),
                Target::Leader => vec![cluster.wait_leader()],
                Target::Controller => cluster.controller_names(),
                Target::Node => cluster.node_names(),
                Target::StorageDaemon | Target::Database => cluster.storage_names(),
            };
            names.retain(|name| (name == DATABASE) == (target == Target::Database));
            names.retain(|name| damage == Damage::Freeze || name != super::signals::NODE);
            if !names.is_empty() {
                return (damage, vec![names.swap_remove(self.dice.below(names.len()))]);
            }
        }
    }
}
