//! Limits the long texts that each user's jobs add to the accounting records.
//!
//! `MaxUserJobDataMB` counts shared text once and frees it with the job. The storage has a copy for
//! each task, attempt and step, and keeps it. The leader has a token bucket per user for that.

use std::collections::BTreeMap;

use flurm_base::Span;
use flurm_model::{Cluster, Errno, Operation, Refusal};
use flurm_wire::Message;

use crate::Action;
use crate::job::cron;

/// The allowance for each job of `MaxJobCount`.
const BYTES_PER_JOB: u64 = 4 << 10;
/// A lower `MaxJobCount` counts as this, its default.
const JOBS_MIN: u32 = 10_000;
/// The time in which an empty allowance fills.
const REFILL: Span = Span::secs(3_600);

/// The cost of a request whose records have long texts.
#[derive(Clone, Copy, Debug)]
pub struct RecordCharge {
    bytes: u64,
    capacity: u64,
    is_crontab: bool,
    /// Whether an error means that nothing was changed.
    is_atomic: bool,
}

impl RecordCharge {
    /// Returns the cost of an action; `None` if it is free, as nearly all are.
    pub fn of(action: &Action, cluster: &Cluster) -> Option<Self> {
        let commands = match action {
            Action::Propose(command, _) => std::slice::from_ref(command),
            Action::ProposeMany(commands, _) => commands.as_slice(),
            _ => return None,
        };
        let first = &**commands.first()?;
        let charge = Self {
            bytes: commands.iter().map(|command| cluster.recording_cost(command)).sum(),
            capacity: BYTES_PER_JOB * u64::from(cluster.settings().job_count_max.max(JOBS_MIN)),
            is_crontab: matches!(&first.operation, Operation::SetCrontab { .. }),
            is_atomic: commands.len() == 1
                && !matches!(&first.operation, Operation::OfTasks { .. } | Operation::OfHet { .. }),
        };
        (charge.bytes > 0).then_some(charge)
    }

    /// The time in which the allowance regains the cost.
    fn refill_time(self) -> Span {
        Span(self.bytes.saturating_mul(REFILL.0) / self.capacity)
    }

    /// The reply to a request that exceeds the allowance.
    pub fn refusal(self) -> Message {
        let text = format!(
            "the request adds {} KiB of long texts to accounting records, more than is left of your \
             {} MiB an hour; shorten the command line and paths, use fewer tasks, or try again later",
            self.bytes.div_ceil(1024),
            self.capacity >> 20
        );
        let refused = Refusal::new(Errno::ESLURM_ACCOUNTING_POLICY, text);
        if self.is_crontab { cron::refused((0, 0), &refused) } else { refused.into() }
    }
}

/// The monotonic time at which each user's allowance is full again.
#[derive(Debug, Default)]
pub struct RecordAllowances(BTreeMap<u32, Span>);

impl RecordAllowances {
    /// Deducts a charge, and returns whether the allowance covers it.
    pub fn take(&mut self, uid: u32, charge: RecordCharge, now: Span) -> bool {
        self.0.retain(|_, full_at| *full_at > now);
        let full_at = self.0.get(&uid).copied().unwrap_or(now) + charge.refill_time();
        let is_covered = charge.bytes <= charge.capacity && full_at <= now + REFILL;
        if is_covered {
            self.0.insert(uid, full_at);
        }
        is_covered
    }

    /// Refunds a request that `apply` has refused: sbatch and srun repeat some until they succeed.
    pub fn settle(&mut self, uid: u32, charge: RecordCharge, reply: &Message) {
        let is_refused = match reply {
            Message::ResponseSlurmRc(it) => it.return_code != 0,
            Message::ResponseSlurmRcMsg(it) => it.return_code != 0,
            _ => false,
        };
        if let Some(full_at) = self.0.get_mut(&uid).filter(|_| is_refused && charge.is_atomic) {
            full_at.0 = full_at.0.saturating_sub(charge.refill_time().0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_allowance_is_per_user_refills_and_is_refunded() {
        let half = RecordCharge { bytes: 50, capacity: 100, is_crontab: false, is_atomic: true };
        let mut all = RecordAllowances::default();
        assert_eq!([1, 1, 1, 2].map(|uid| all.take(uid, half, Span(0))), [true, true, false, true]);
        assert_eq!(
            [1_799, 1_800, 1_801].map(|s| all.take(1, half, Span::secs(s))),
            [false, true, false]
        );
        all.settle(1, half, &half.refusal());
        assert!(all.take(1, half, Span::secs(1_801)));
    }
}
