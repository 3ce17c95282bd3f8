//! Containment of panics in requests, scheduling passes and `apply`.
//!
//! A panic normally stops its daemon. Inside [`contain`] it unwinds to the caller instead, which
//! fails one request or holds one job. A caller that changes replicated state must restore it.
//!
//! Tests and the simulator [`inject`] panics at a [`Place`]. While nothing is injected, a
//! [`fault_point`] costs one read of a thread-local flag.

use std::any::Any;
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

/// The subject that matches every job.
pub const ANY_JOB: &str = "*";

thread_local! {
    static CONTAINED: Cell<bool> = const { Cell::new(false) };
    static STRICT: Cell<bool> = const { Cell::new(false) };
    static ARMED: Cell<bool> = const { Cell::new(false) };
    static INJECTED: RefCell<BTreeSet<(Place, String)>> = const { RefCell::new(BTreeSet::new()) };
}

/// A contained panic, with its message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct Panic(pub String);

/// Code in which a panic can be injected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Place {
    /// Building a job's record for a listing.
    Listing,
    /// Copying a pending job into the scheduler's snapshot.
    Snapshot,
    /// Ordering the queue of a scheduling pass.
    Queue,
    /// Selecting resources for a job.
    Placement,
}

/// The payload of an injected panic.
struct Injected(Place);

/// Runs `work`, and returns its panic as an error. `work` must leave shared data consistent
/// wherever it stops.
pub fn contain<T>(work: impl FnOnce() -> T) -> Result<T, Panic> {
    let outer = CONTAINED.replace(true);
    let result = catch_unwind(AssertUnwindSafe(work));
    CONTAINED.set(outer);
    result.map_err(describe)
}

/// Returns whether a panic on this thread would be contained. For the panic hook.
pub fn is_contained() -> bool {
    CONTAINED.get() && !STRICT.get()
}

fn describe(payload: Box<dyn Any + Send>) -> Panic {
    if let Some(Injected(place)) = payload.downcast_ref() {
        return Panic(format!("panic injected at {place:?}"));
    }
    if let Some(panic) = payload.downcast_ref::<Panic>() {
        return panic.clone();
    }
    if STRICT.get() {
        resume_unwind(payload);
    }
    let text = payload.downcast_ref::<String>().map(String::as_str);
    let text = text.or_else(|| payload.downcast_ref::<&str>().copied());
    Panic(text.unwrap_or("panic without a message").to_owned())
}

/// Panics on purpose. This is an ordinary panic, except that strict mode contains it too.
pub fn raise(message: String) -> ! {
    assert!(STRICT.get(), "{message}");
    resume_unwind(Box::new(Panic(message)))
}

/// Withdraws all injections on this thread. While `strict`, only injected panics are contained, so
/// that containment cannot hide a bug from a simulation.
pub fn reset(strict: bool) {
    STRICT.set(strict);
    ARMED.set(false);
    INJECTED.with_borrow_mut(BTreeSet::clear);
}

/// Makes `place` panic on this thread for jobs named `job_name`, or for [`ANY_JOB`].
pub fn inject(place: Place, job_name: &str) {
    INJECTED.with_borrow_mut(|injected| injected.insert((place, job_name.to_owned())));
    ARMED.set(true);
}

/// Reverts [`inject`].
pub fn withdraw(place: Place, job_name: &str) {
    INJECTED.with_borrow_mut(|injected| injected.remove(&(place, job_name.to_owned())));
}

/// Panics if that was injected for `place` and the job.
#[inline]
pub fn fault_point(place: Place, job_name: &str) {
    if ARMED.get() {
        fire(place, job_name);
    }
}

#[cold]
fn fire(place: Place, job_name: &str) {
    let is_injected =
        |name: &&str| INJECTED.with_borrow(|all| all.contains(&(place, (*name).into())));
    if [job_name, ANY_JOB].iter().any(is_injected) {
        // Bypasses the panic hook: the simulator's would record this as the run's failure.
        resume_unwind(Box::new(Injected(place)));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_is_returned_and_containment_ends() {
        assert_eq!(contain(is_contained), Ok(true));
        assert_eq!(contain::<()>(|| panic!("job {}", 7)), Err(Panic("job 7".into())));
        assert!(!is_contained());
    }

    #[test]
    fn strict_mode_contains_only_injected_panics() {
        reset(true);
        inject(Place::Queue, "bad");
        assert_eq!(contain(|| fault_point(Place::Queue, "good")), Ok(()));
        assert!(contain(|| fault_point(Place::Queue, "bad")).is_err());
        assert!(catch_unwind(|| contain::<()>(|| panic!("a bug"))).is_err());
        reset(false);
        assert_eq!(contain(|| fault_point(Place::Queue, "bad")), Ok(()));
    }
}
