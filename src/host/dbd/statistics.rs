//! Request counters for `sacctmgr show stats`.

use std::collections::BTreeMap;
use std::sync::{Arc, MutexGuard};

use flurm_base::sync::Mutex;
use flurm_base::{Span, Time};
use flurm_wire::dbd::{DbdStats, Rollup, RollupStats, RpcCount};

/// Hourly, daily and monthly.
const ROLLUP_KINDS: usize = 3;

#[derive(Default)]
struct Counts {
    cleared: Option<Time>,
    by_type: BTreeMap<u32, RpcCount>,
    by_user: BTreeMap<u32, RpcCount>,
}

/// Shared counters of requests, by message type and by user.
#[derive(Clone, Default)]
pub(super) struct Statistics(Arc<Mutex<Counts>>);

impl Statistics {
    fn lock(&self) -> MutexGuard<'_, Counts> {
        self.0.lock()
    }

    pub(super) fn count(&self, msg_type: u16, uid: u32, took: Span) {
        let Counts { by_type, by_user, .. } = &mut *self.lock();
        for (counts, id) in [(by_type, msg_type.into()), (by_user, uid)] {
            let count = counts.entry(id).or_insert(RpcCount { cnt: 0, id, time: 0 });
            count.cnt = count.cnt.saturating_add(1);
            count.time = count.time.saturating_add(took.0);
        }
    }

    pub(super) fn clear(&self, now: Time) {
        *self.lock() = Counts { cleared: Some(now), ..Counts::default() };
    }

    /// Rollups run in pieces and are not timed.
    pub(super) fn report(&self, started: Time) -> DbdStats {
        let counts = self.lock();
        let rollups = vec![Rollup::default(); ROLLUP_KINDS];
        DbdStats {
            dbd_rollup_stats: RollupStats { cluster_name: None, rollups },
            rollup_stats: Some(Vec::new()),
            rpc_list: Some(counts.by_type.values().cloned().collect()),
            time_start: counts.cleared.unwrap_or(started).into(),
            user_list: Some(counts.by_user.values().cloned().collect()),
        }
    }
}
