//! Checks the hourly rollups against the job records.

use super::each_store;
use crate::oracle::Oracle;
use crate::world::history::{History, SeenAttempt};
use crate::world::{EPOCH, Nanos};

/// The allocated CPU seconds of each hour that has ended are the sum over the attempts that ran in
/// it. Source: sreport(1), `cluster utilization`.
pub(in crate::oracle) struct RollupsAddUp;

const HOUR_S: i64 = 3_600;

/// Returns the CPU seconds of an attempt in the hour from `hour`.
fn cpu_seconds(attempt: &SeenAttempt, hour: i64) -> u64 {
    let seconds = attempt.end.min(hour + HOUR_S) - attempt.start.max(hour);
    if attempt.start == 0 { 0 } else { attempt.cpus * u64::try_from(seconds).unwrap_or(0) }
}

impl Oracle for RollupsAddUp {
    const NAME: &'static str = "rollups_add_up";

    fn judge(history: &History) -> Result<(), (Nanos, String)> {
        each_store(history, |at, audit| {
            for number in 0..(history.wall_s(at) - EPOCH.secs()) / HOUR_S {
                let hour = EPOCH.secs() + number * HOUR_S;
                let sum: u64 = audit.attempts.iter().map(|one| cpu_seconds(one, hour)).sum();
                let rolled = audit.cpu_seconds.get(&hour).copied().unwrap_or(0);
                if rolled != sum {
                    return Err(format!("hour {number} has {rolled} CPU seconds, its jobs {sum}"));
                }
            }
            Ok(())
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::oracle::test_support::HistoryBuilder;
    use crate::world::history::{Audit, Effect};

    #[test]
    fn only_the_part_within_a_finished_hour_counts() {
        let verdict = |rolled| {
            let hour = EPOCH.secs();
            let (start, end) = (hour + HOUR_S - 10, hour + HOUR_S + 5);
            let audit = Audit {
                attempts: vec![SeenAttempt { cpus: 2, start, end, ..SeenAttempt::default() }],
                cpu_seconds: [(hour, rolled)].into(),
                ..Audit::default()
            };
            let audited = Effect::Audited(vec![("c1".into(), Some(audit))]);
            HistoryBuilder::new().later(3_700).then(audited).verdict::<RollupsAddUp>()
        };
        assert_eq!(verdict(20), "fine");
        assert_eq!(verdict(30), "the store on c1: hour 0 has 30 CPU seconds, its jobs 20");
    }
}
