//! The `rl_*` options of `SlurmctldParameters`.

use crate::Parameters;
use crate::syntax::value;

/// The options that take effect only with `rl_enable`.
pub(super) const OPTIONS: [&str; 5] =
    ["rl_bucket_size", "rl_log_freq", "rl_refill_period", "rl_refill_rate", "rl_table_size"];

/// The token bucket of each user. All numbers but [`Self::log_interval_s`] are positive.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RateLimit {
    /// `rl_bucket_size`: the largest burst of requests.
    pub bucket_size: u32,
    /// `rl_refill_rate`: tokens added in each period.
    pub refill_rate: u32,
    /// `rl_refill_period`, in seconds.
    pub refill_period_s: u32,
    /// `rl_table_size`: the number of users who can be limited.
    pub table_size: u32,
    /// `rl_log_freq`: the least time between log lines about one user; `None` disables them.
    pub log_interval_s: Option<u32>,
}

/// An option with an invalid value.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum RateLimitError {
    #[error("{0}: `{1}` is not a whole number from 1 to {max}", max = u32::MAX)]
    NotPositive(&'static str, String),
    #[error("rl_log_freq: `{0}` is neither a number of seconds nor -1")]
    LogInterval(String),
}

impl RateLimit {
    /// Reads `SlurmctldParameters`, with the defaults of slurm.conf(5); `None` without `rl_enable`.
    ///
    /// # Errors
    /// Names the first option whose value is invalid.
    pub fn parse(parameters: &Parameters) -> Result<Option<Self>, RateLimitError> {
        if !parameters.has("rl_enable") {
            return Ok(None);
        }
        let given = |name| parameters.value(name).filter(|text| !text.is_empty());
        let positive = |name, default| {
            let Some(text) = given(name) else { return Ok(default) };
            let number = value::number(text, u64::from(u32::MAX)).ok();
            let number = number.and_then(|number| u32::try_from(number).ok());
            number
                .filter(|number| *number > 0)
                .ok_or_else(|| RateLimitError::NotPositive(name, text.to_owned()))
        };
        let log_interval_s = match given("rl_log_freq").unwrap_or("0") {
            "-1" => None,
            text => Some(text.parse().map_err(|_| RateLimitError::LogInterval(text.to_owned()))?),
        };
        Ok(Some(Self {
            bucket_size: positive("rl_bucket_size", 30)?,
            refill_rate: positive("rl_refill_rate", 2)?,
            refill_period_s: positive("rl_refill_period", 1)?,
            table_size: positive("rl_table_size", 8_192)?,
            log_interval_s,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str) -> Result<Option<RateLimit>, RateLimitError> {
        RateLimit::parse(&Parameters(text.to_owned()))
    }

    #[test]
    fn options_need_rl_enable_and_have_slurms_defaults() {
        assert_eq!(parse("rl_bucket_size=0"), Ok(None));
        let defaults = RateLimit {
            bucket_size: 30,
            refill_rate: 2,
            refill_period_s: 1,
            table_size: 8_192,
            log_interval_s: Some(0),
        };
        assert_eq!(parse("RL_Enable,rl_refill_rate="), Ok(Some(defaults)));
        let changed = RateLimit { table_size: 16_384, log_interval_s: None, ..defaults };
        assert_eq!(parse("rl_table_size=16k,rl_enable,rl_log_freq=-1"), Ok(Some(changed)));
    }

    #[test]
    fn an_invalid_value_is_named() {
        for name in OPTIONS {
            for bad in ["-2", "many", "4294967296"] {
                let error = parse(&format!("rl_enable,{name}={bad}")).unwrap_err().to_string();
                assert!(error.starts_with(&format!("{name}: `{bad}` is ")), "{error}");
            }
            assert_eq!(parse(&format!("rl_enable,{name}=0")).is_ok(), name == "rl_log_freq");
        }
    }
}
