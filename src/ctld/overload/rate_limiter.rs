//! The token buckets of `SlurmctldParameters=rl_enable`. Source: slurmctld's `rate_limit.c`.

use std::collections::BTreeMap;

use flurm_base::Span;
use flurm_conf::RateLimit;

/// The result of [`RateLimiter::take`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RateVerdict {
    /// The request has a token.
    Allowed,
    /// `rl_table_size` other users have a bucket. As in Slurm, this one is not limited.
    TableFull,
    /// The user's bucket is empty.
    Exceeded {
        /// Time until tokens are added.
        refill_in: Span,
    },
}

/// One token bucket for each user who has sent a request. The caller exempts root and SlurmUser.
#[derive(Debug)]
pub struct RateLimiter {
    limit: RateLimit,
    buckets: BTreeMap<u32, Bucket>,
}

#[derive(Debug)]
struct Bucket {
    tokens: u32,
    /// The number of the period of the last request.
    period: u64,
    logged_s: Option<u64>,
}

impl RateLimiter {
    /// Starts with full buckets.
    pub fn new(limit: RateLimit) -> Self {
        Self { limit, buckets: BTreeMap::new() }
    }

    /// Takes a token for a request at the monotonic time `now`. All buckets are refilled at the
    /// multiples of `rl_refill_period`.
    pub fn take(&mut self, uid: u32, now: Span) -> RateVerdict {
        let RateLimit { bucket_size, refill_rate, refill_period_s, table_size, .. } = self.limit;
        if self.buckets.len() >= table_size as usize && !self.buckets.contains_key(&uid) {
            return RateVerdict::TableFull;
        }
        let length = Span::secs(u64::from(refill_period_s));
        let period = now.0 / length.0;
        let full = Bucket { tokens: bucket_size, period, logged_s: None };
        let bucket = self.buckets.entry(uid).or_insert(full);
        let periods = u32::try_from(period.saturating_sub(bucket.period)).unwrap_or(u32::MAX);
        let tokens = bucket.tokens.saturating_add(periods.saturating_mul(refill_rate));
        bucket.period = bucket.period.max(period);
        bucket.tokens = tokens.min(bucket_size).saturating_sub(1);
        match tokens {
            0 => RateVerdict::Exceeded { refill_in: Span(length.0 - now.0 % length.0) },
            _ => RateVerdict::Allowed,
        }
    }

    /// Returns whether `rl_log_freq` allows a log line about the user, and if so counts it.
    pub fn should_log(&mut self, uid: u32, now: Span) -> bool {
        let Some(interval_s) = self.limit.log_interval_s else { return false };
        let Some(bucket) = self.buckets.get_mut(&uid) else { return false };
        let now_s = now.as_secs();
        let is_due = bucket.logged_s.is_none_or(|last| last + u64::from(interval_s) <= now_s);
        if is_due {
            bucket.logged_s = Some(now_s);
        }
        is_due
    }
}
