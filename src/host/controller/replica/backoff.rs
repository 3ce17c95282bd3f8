//! Keeps a command on which `apply` has panicked out of the log for a growing time.

use std::collections::BTreeMap;
use std::sync::Arc;

use flurm_base::kangaroo_twelve;
use flurm_base::sync::Mutex;
use flurm_base::{JobId, Span, codec};
use flurm_model::{Cluster, Command};

/// The first delay. Each further panic multiplies it by [`GROWTH`].
const DELAY_MIN: Span = Span::secs(2);
const GROWTH: u64 = 4;
/// The longest delay. A command is forgotten this long after its delay has ended.
const DELAY_MAX: Span = Span::secs(300);
/// Maximum number of commands that are remembered.
const COMMANDS_MAX: usize = 8_192;

type Fingerprint = [u8; 32];

/// Hashes a command without its time, so that a repetition has the same result.
fn fingerprint(command: &Command) -> Fingerprint {
    kangaroo_twelve(&codec::encode(&command.operation), &[])
}

#[derive(Default)]
struct Delays {
    /// The last delay of each command, and its end in monotonic time.
    by_command: BTreeMap<Fingerprint, (Span, Span)>,
    /// The latest of those ends.
    end: Span,
    /// The jobs that could neither start nor be held, and until when the scheduler skips them.
    skipped: BTreeMap<JobId, Span>,
}

/// The commands of this controller that were discarded.
#[derive(Default)]
pub(crate) struct Backoff(Mutex<Delays>);

impl Backoff {
    pub(super) fn is_delayed(&self, command: &Command, now: Span) -> bool {
        if self.0.lock().end <= now {
            return false;
        }
        let key = fingerprint(command);
        self.0.lock().by_command.get(&key).is_some_and(|(_, end)| now < *end)
    }

    pub(super) fn skip_job(&self, job: JobId, now: Span) {
        self.0.lock().skipped.insert(job, now + DELAY_MAX);
    }

    /// Returns the version of `cluster` that the scheduler is to read.
    pub(crate) fn without_skipped_jobs(&self, cluster: Arc<Cluster>, now: Span) -> Arc<Cluster> {
        let skipped = &mut self.0.lock().skipped;
        skipped.retain(|_, until| now < *until);
        if skipped.is_empty() {
            cluster
        } else {
            Arc::new(cluster.with_quarantined(skipped.keys().copied()))
        }
    }

    pub(super) fn record(&self, command: &Command, now: Span) {
        let (key, mut delays) = (fingerprint(command), self.0.lock());
        delays.by_command.retain(|_, (_, end)| now < *end + DELAY_MAX);
        let last = delays.by_command.remove(&key);
        let delay = last.map_or(DELAY_MIN, |(delay, _)| Span(delay.0 * GROWTH).min(DELAY_MAX));
        if delays.by_command.len() == COMMANDS_MAX {
            delays.by_command.pop_first();
        }
        delays.by_command.insert(key, (delay, now + delay));
        delays.end = delays.end.max(now + delay);
    }
}

#[cfg(test)]
mod tests {
    use flurm_base::Time;
    use flurm_model::Operation;

    use super::*;

    #[test]
    fn a_periodic_command_is_tried_at_growing_intervals() {
        let (backoff, mut tried) = (Backoff::default(), Vec::new());
        for second in 0..800 {
            let now = Span::secs(second);
            let at = Time::from_micros(1_700_000_000_000_000) + now;
            if !backoff.is_delayed(&Operation::Purge.at(at), now) {
                backoff.record(&Operation::Purge.at(at), now);
                tried.push(second);
            }
            assert!(!backoff.is_delayed(&Operation::EvaluateDependencies.at(at), now));
        }
        assert_eq!(tried, [0, 2, 10, 42, 170, 470, 770]);
    }
}
