//! FLURM's options of `SlurmctldParameters` for jobs with `--requeue=expedite`.

use std::ops::RangeInclusive;

use crate::Parameters;

/// The option without which the others have no effect.
pub(super) const ENABLE: &str = "enable_expedited_requeue";
pub(super) const OPTIONS: [&str; 3] = ["job_lease", "replacement_wait", "max_expedited_requeue"];

/// A shorter lease would not outlast a reload of the node daemon.
const LEASE_S: RangeInclusive<u16> = 5..=600;

/// How an expedited job recovers from the failure of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Recovery {
    /// `job_lease`, in seconds; 0 disables leases.
    pub lease_s: u16,
    /// `replacement_wait`: how long the job keeps its healthy nodes, in seconds.
    pub replacement_wait_s: u16,
    /// `max_expedited_requeue`: the number of restarts after which a node failure holds the job.
    pub restarts_max: u16,
}

/// An option whose value is out of range.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{name}: `{text}` is neither 0 nor a whole number from {} to {}",
    .range.start(), .range.end()
)]
pub struct RecoveryError {
    name: &'static str,
    text: String,
    range: RangeInclusive<u16>,
}

impl Recovery {
    /// Reads `SlurmctldParameters`; `None` without `enable_expedited_requeue`.
    ///
    /// # Errors
    /// Names the first option whose value is invalid.
    pub fn parse(parameters: &Parameters) -> Result<Option<Self>, RecoveryError> {
        if !parameters.has(ENABLE) {
            return Ok(None);
        }
        let number = |name: &'static str, default: u16, range: RangeInclusive<u16>| {
            if !parameters.has(name) {
                return Ok(default);
            }
            let text = parameters.value(name).unwrap_or_default();
            let value = text.parse().ok().filter(|it| *it == 0 || range.contains(it));
            value.ok_or_else(|| RecoveryError { name, text: text.to_owned(), range })
        };
        Ok(Some(Self {
            lease_s: number("job_lease", 10, LEASE_S)?,
            replacement_wait_s: number("replacement_wait", 300, 1..=u16::MAX)?,
            restarts_max: number("max_expedited_requeue", 1_000, 1..=u16::MAX - 1)?,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(options: &str) -> Result<Option<Recovery>, RecoveryError> {
        Recovery::parse(&Parameters(format!("{ENABLE},{options}")))
    }

    #[test]
    fn values_outside_their_range_are_refused() {
        assert_eq!(Recovery::parse(&Parameters("job_lease=1".into())), Ok(None));
        assert_eq!(parse("JOB_LEASE=0").unwrap().unwrap().lease_s, 0);
        for bad in ["job_lease", "job_lease=", "job_lease=4", "job_lease=10s", "job_lease=601"] {
            assert!(parse(bad).unwrap_err().to_string().starts_with("job_lease: "), "{bad}");
        }
        assert!(parse("replacement_wait=-1").is_err());
        assert!(parse("max_expedited_requeue=65535").is_err());
    }
}
