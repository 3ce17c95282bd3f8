//! Observations of the embedded store, and the fault that follows from them.
//!
//! Durations count the monitor's ticks, so time in which the whole process did not run is not held
//! against the store.

use std::sync::Arc;

use flurm_base::sync::Mutex;
use flurm_store::StoreError;

use crate::notify::Notify;

/// Ticks for which transactions must fail to be a fault, and for the store to be replaced.
const FAILING_TICKS: u32 = 2;
const REPLACE_TICKS: u32 = 10;
/// Ticks for which a write or a recovery must last to be a fault.
const SLOW_TICKS: u32 = 10;
/// Ticks after a fault until peers may rely on the store again.
const PROBATION_TICKS: u32 = 5;

/// A fault of the embedded store.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Fault {
    #[error("is damaged ({0})")]
    Damaged(StoreError),
    #[error("is failing ({0})")]
    Failing(StoreError),
    #[error("does not respond")]
    Stalled,
    #[error("is being copied from a peer")]
    Recovering,
}

impl Fault {
    /// The message without its cause, which may quote stored rows.
    pub(crate) fn summary(&self) -> String {
        match self {
            Self::Damaged(_) => "is damaged".to_owned(),
            Self::Failing(_) => "is failing".to_owned(),
            Self::Stalled | Self::Recovering => self.to_string(),
        }
    }
}

#[derive(Default)]
struct State {
    /// Lasts until the store is replaced.
    damage: Option<StoreError>,
    /// Lasts until a scrub passes.
    scrub_failure: Option<StoreError>,
    /// The applier's last failure, and the ticks since its last success.
    failure: Option<(StoreError, u32)>,
    /// Whether this process has replaced the store.
    is_copy: bool,
    pending_writes: usize,
    stalled_ticks: u32,
    recovering_ticks: u32,
    probation_ticks: u32,
}

impl State {
    fn fault(&self) -> Option<Fault> {
        match (self.damage.as_ref().or(self.scrub_failure.as_ref()), &self.failure) {
            (Some(cause), _) => Some(Fault::Damaged(cause.clone())),
            (None, Some((cause, FAILING_TICKS..))) => Some(Fault::Failing(cause.clone())),
            _ if self.stalled_ticks >= SLOW_TICKS => Some(Fault::Stalled),
            _ => (self.recovering_ticks >= SLOW_TICKS).then_some(Fault::Recovering),
        }
    }
}

/// The observations of one controller. Clones share them.
#[derive(Clone, Default)]
pub(crate) struct Symptoms {
    state: Arc<Mutex<State>>,
    /// Starts a scrub early.
    pub(super) suspicion: Notify,
}

/// A write in progress, until it is dropped.
pub(super) struct PendingWrite<'a>(&'a Symptoms);

impl Drop for PendingWrite<'_> {
    fn drop(&mut self) {
        let mut state = self.0.state.lock();
        (state.pending_writes, state.stalled_ticks) = (state.pending_writes - 1, 0);
    }
}

impl Symptoms {
    pub(super) fn fault(&self) -> Option<Fault> {
        self.state.lock().fault()
    }

    pub(super) fn is_healthy(&self) -> bool {
        let state = self.state.lock();
        state.probation_ticks == 0 && state.fault().is_none()
    }

    pub(crate) fn is_damaged(&self) -> bool {
        matches!(self.fault(), Some(Fault::Damaged(_)))
    }

    pub(crate) fn needs_replacement(&self) -> bool {
        self.is_damaged() || matches!(self.state.lock().failure, Some((_, REPLACE_TICKS..)))
    }

    pub(super) fn begin_write(&self) -> PendingWrite<'_> {
        self.state.lock().pending_writes += 1;
        PendingWrite(self)
    }

    /// Has the store replaced by a peer's.
    pub(crate) fn declare_damaged(&self, cause: StoreError) {
        self.state.lock().damage.get_or_insert(cause);
    }

    /// Notes the failure of any operation. A row that cannot be decoded may be in every store, and
    /// a query for it must not cause one copy after another. So a copy is left to the scrub.
    pub(super) fn note_error(&self, error: &StoreError) {
        let is_copy = self.state.lock().is_copy;
        match error {
            StoreError::Unreadable(_) if !is_copy => self.declare_damaged(error.clone()),
            StoreError::Unreadable(_) => self.suspicion.notify(),
            StoreError::Unavailable(_) | StoreError::RolledBack => {}
        }
    }

    pub(super) fn note_scrub(&self, failure: Option<StoreError>) {
        self.state.lock().scrub_failure = failure;
    }

    /// Notes the result of one step of the applier.
    pub(crate) fn note_step(&self, failure: Option<&StoreError>) {
        let mut state = self.state.lock();
        let ticks = state.failure.as_ref().map_or(0, |(_, ticks)| *ticks);
        state.failure = failure.map(|cause| (cause.clone(), ticks));
    }

    /// Forgets the faults of a store that is no longer used.
    pub(crate) fn reset(&self, is_copy: bool) {
        let mut state = self.state.lock();
        let State { pending_writes, probation_ticks, .. } = *state;
        *state = State { pending_writes, probation_ticks, is_copy, ..State::default() };
    }

    pub(super) fn tick(&self, has_cursor: bool) {
        let state = &mut *self.state.lock();
        let count = |ticks: u32, goes_on| if goes_on { ticks.saturating_add(1) } else { 0 };
        state.stalled_ticks = count(state.stalled_ticks, state.pending_writes > 0);
        state.recovering_ticks = count(state.recovering_ticks, !has_cursor);
        if let Some((_, ticks)) = &mut state.failure {
            *ticks = ticks.saturating_add(1);
        }
        state.probation_ticks = match state.fault() {
            Some(_) => PROBATION_TICKS,
            None => state.probation_ticks.saturating_sub(1),
        };
    }
}
