//! `job_submit/throttle`: limits each user's submissions to `jobs_per_user_per_hour`.

use std::collections::BTreeMap;

use flurm_base::{Span, Time};
use flurm_model::Refusal;
use flurm_wire::Errno;

/// The allowance is restored in this many steps an hour, as in Slurm.
const STEPS: u64 = 10;
/// Duration of a step, in seconds.
const STEP_S: u64 = 3_600 / STEPS;

/// Recent submissions. They are counted in the leader's memory and not replicated.
#[derive(Clone, Debug, Default)]
pub struct SubmitThrottle {
    /// Start of the current step.
    step_start: Option<Time>,
    /// Submissions by uid, times [`STEPS`], so that small limits are restored too.
    used: BTreeMap<u32, u64>,
}

impl SubmitThrottle {
    /// Counts a submission of user `uid`. A limit of 0 means none.
    ///
    /// # Errors
    /// The user has reached the limit.
    pub fn admit(&mut self, uid: u32, per_hour: u64, now: Time) -> Result<(), Refusal> {
        if per_hour == 0 {
            return Ok(());
        }
        let start = self.step_start.unwrap_or(now).min(now);
        let steps = now.since(start).as_secs() / STEP_S;
        self.step_start = Some(start + Span::secs(steps * STEP_S));
        if steps > 0 {
            self.used.retain(|_, used| {
                *used = used.saturating_sub(per_hour.saturating_mul(steps));
                *used > 0
            });
        }
        let used = self.used.entry(uid).or_default();
        if *used + STEPS > per_hour.saturating_mul(STEPS) {
            // Slurm's text, for which scripts may look.
            let text = "Reached jobs per hour limit";
            return Err(Refusal::new(Errno::ESLURM_ACCOUNTING_POLICY, text));
        }
        *used += STEPS;
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Submits until refused and returns the number of accepted jobs.
    fn accepted(throttle: &mut SubmitThrottle, uid: u32, per_hour: u64, minute: i64) -> usize {
        let now = Time::from_secs(minute * 60);
        (0..1_000).take_while(|_| throttle.admit(uid, per_hour, now).is_ok()).count()
    }

    #[test]
    fn a_tenth_of_the_allowance_returns_every_six_minutes() {
        let throttle = &mut SubmitThrottle::default();
        let counts = [0, 5, 6, 19, 500].map(|minute| accepted(throttle, 1, 30, minute));
        assert_eq!(counts, [30, 0, 3, 6, 30]);
        assert_eq!(accepted(throttle, 2, 30, 500), 30, "users are counted separately");
        assert_eq!(accepted(throttle, 1, 0, 500), 1_000, "0 is no limit");
    }

    #[test]
    fn a_limit_below_ten_is_restored_while_the_user_keeps_trying() {
        let throttle = &mut SubmitThrottle::default();
        let counts = [0, 6, 12, 18, 24, 30].map(|minute| accepted(throttle, 1, 2, minute));
        assert_eq!(counts, [2, 0, 0, 0, 0, 1]);
    }
}
