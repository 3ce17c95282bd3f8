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
    static ENSEMBLE: RefCell<Option<Ensemble>> = const { RefCell::new(None) };
}

/// Creates the light log of this thread's world.
pub(crate) fn begin(rng: Rng) {
    ENSEMBLE.with_borrow_mut(|slot| {
        let ensemble = slot.insert(Ensemble::new(rng));
        ensemble.plan_suspicions();
    });
}

/// Drops the light log of this thread's world.
pub(crate) fn end() {
    let before = ENSEMBLE.with_borrow_mut(Option::take);
    drop(before);
}

/// Resumes replication and starts elections as needed after links or machines change.
pub(crate) fn on_connectivity_change() {
    with(Ensemble::on_connectivity_change);
}

/// Accesses the ensemble. Must not be called while the world is borrowed.
fn with<R>(f: impl FnOnce(&mut Ensemble) -> R) -> Option<R> {
    ENSEMBLE.with_borrow_mut(|slot| slot.as_mut().map(f))
}
