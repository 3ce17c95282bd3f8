//! Division with the 64-bit significand of x86's `long double`, in which Slurm computes `LevelFS`.
//!
//! Fair Tree gives equal ranks only to exactly equal levels, so the rounding decides ties.

/// A positive number: `significand * 2^exponent`, with the significand's top bit set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Extended {
    exponent: i32,
    significand: u64,
}

impl Extended {
    /// Converts a positive normal number.
    pub(super) fn new(value: f64) -> Option<Self> {
        let bits = value.to_bits();
        let exponent = i32::try_from(bits >> 52).ok()? - 1023 - 63;
        (value.is_normal() && value > 0.0)
            .then_some(Self { exponent, significand: bits << 11 | 1 << 63 })
    }

    /// Rounds to nearest. A quotient never lies halfway, and never rounds up to a power of two.
    pub(super) fn divided_by(self, other: Self) -> Self {
        let shift = 63 + i32::from(self.significand < other.significand);
        let divisor = u128::from(other.significand);
        let quotient = ((u128::from(self.significand) << shift) + divisor / 2) / divisor;
        Self {
            exponent: self.exponent - other.exponent - shift,
            significand: u64::try_from(quotient).unwrap_or(u64::MAX),
        }
    }

    pub(super) fn to_f64(self) -> f64 {
        let biased = (self.exponent + 1023).clamp(0, 2047).unsigned_abs();
        self.significand as f64 * f64::from_bits(u64::from(biased) << 52)
    }
}

#[cfg(test)]
mod tests {
    use super::Extended;

    #[test]
    fn levels_equal_those_of_long_double() {
        // From C on x86-64. With `double`, each result differs in its last bit.
        for (shares, own, all, level) in [
            (0.25, 1320.0, 8100.0, 1.5340909090909092),
            (0.25, 4260.0, 8100.0, 0.4753521126760563),
            (0.25, 5940.0, 8100.0, 0.3409090909090909),
        ] {
            let [shares, own, all] = [shares, own, all].map(|it| Extended::new(it).unwrap());
            assert_eq!(shares.divided_by(own.divided_by(all)).to_f64(), level);
        }
    }
}
