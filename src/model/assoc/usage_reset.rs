//! Periodic reset of usage (slurm.conf(5), `PriorityUsageResetPeriod`).

use flurm_base::calendar::{DAY_S, date, days, weekday};
use flurm_base::{Time, Zone};
use serde::{Deserialize, Serialize};

/// How often usage is reset, in local time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum UsageReset {
    /// Every midnight.
    Daily,
    /// At the beginning of every Sunday.
    Weekly,
    /// On the first of every month.
    Monthly,
    /// On the first of January, April, July and October.
    Quarterly,
    /// On the first of January.
    Yearly,
}

impl UsageReset {
    /// Converts from `PRIORITY_RESET_*` in slurm.h; `None` for values that are not periodic.
    pub const fn numbered(number: u64) -> Option<Self> {
        match number {
            2 => Some(Self::Daily),
            3 => Some(Self::Weekly),
            4 => Some(Self::Monthly),
            5 => Some(Self::Quarterly),
            6 => Some(Self::Yearly),
            _ => None,
        }
    }

    /// The start of the period that contains `at` (`_next_reset`).
    pub fn began(self, at: Time, zone: &Zone) -> Time {
        let today = zone.local(at).div_euclid(DAY_S);
        let (year, month, _) = date(today);
        let day = match self {
            Self::Daily => today,
            Self::Weekly => today - weekday(today),
            Self::Monthly => days(year, month, 1),
            Self::Quarterly => days(year, (month - 1) / 3 * 3 + 1, 1),
            Self::Yearly => days(year, 1, 1),
        };
        zone.time(day * DAY_S)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn periods_begin_with_their_first_day() {
        let began = |reset: UsageReset, text: &str| {
            let at = flurm_base::calendar::parse(text).expect("a time");
            flurm_base::calendar::text(reset.began(at, &Zone::default()))
        };
        // A Tuesday.
        let at = "2026-12-22T07:34:07";
        for (reset, wanted) in [
            (UsageReset::Daily, "2026-12-22T00:00:00"),
            (UsageReset::Weekly, "2026-12-20T00:00:00"),
            (UsageReset::Monthly, "2026-12-01T00:00:00"),
            (UsageReset::Quarterly, "2026-10-01T00:00:00"),
            (UsageReset::Yearly, "2026-01-01T00:00:00"),
        ] {
            assert_eq!(began(reset, at), format!("{wanted}.000000"));
        }
    }
}
