//! Light worlds: an abstract model of Raft with the same failover behaviour.
//!
//! A full world runs openraft with its messages, codecs, connections and log segments. A light
//! world keeps only the members' logs, terms and views of the leader, and changes them in atomic
//! steps. `docs/development/light-worlds.md` lists these rules; the functions that implement them
//! cite their names.
//!
//! Commits use no global knowledge: a leader commits when a quorum has stored an entry, and the
//! effects of crashes and partitions follow from that. A global assertion checks that a committed
//! entry never changes.

mod ensemble;
mod entries;
mod member;
mod state;
mod vote;

use std::cell::RefCell;

use flurm_base::Rng;

use ensemble::Ensemble;
pub use member::Light;

thread_local! {
    /// By site.
    static ENSEMBLES: RefCell<Vec<Ensemble>> = const { RefCell::new(Vec::new()) };
}

/// Creates a light log for each cluster of this thread's world.
pub(crate) fn begin(rng: &Rng, sites: usize) {
    let create = |site| {
        let rng = if site == 0 { rng.clone() } else { rng.child_at("site", site as u64) };
        let mut ensemble = Ensemble::new(site, rng);
        ensemble.plan_suspicions();
        ensemble
    };
    ENSEMBLES.set((0..sites).map(create).collect());
}

pub(crate) fn is_active() -> bool {
    ENSEMBLES.with_borrow(|all| !all.is_empty())
}

/// Drops the light logs of this thread's world.
pub(crate) fn end() {
    drop(ENSEMBLES.take());
}

/// Resumes replication and starts elections as needed after links or machines change.
pub(crate) fn on_connectivity_change() {
    ENSEMBLES.with_borrow_mut(|all| all.iter_mut().for_each(Ensemble::on_connectivity_change));
}

/// Lets the idle leader of a site send a heartbeat.
pub(crate) fn send_heartbeat(site: usize) {
    with(site, Ensemble::refresh_followers);
}

/// Accesses the ensemble of a site. Must not be called while the world is borrowed.
fn with<R>(site: usize, f: impl FnOnce(&mut Ensemble) -> R) -> Option<R> {
    ENSEMBLES.with_borrow_mut(|all| all.get_mut(site).map(f))
}
