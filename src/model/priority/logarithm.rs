//! `ln` and `exp` from IEEE 754's basic operations.
//!
//! Fair-share factors are replicated state, and the last bits of libm's results differ between
//! hosts.

use std::f64::consts::{LN_2, SQRT_2};

/// Terms of a series, after which the rest is below the precision of `f64`.
const TERMS: u32 = 20;
const EXPONENT_BIAS: i32 = 1_023;
const FRACTION_BITS: u32 = f64::MANTISSA_DIGITS - 1;

fn power_of_two(exponent: i32) -> f64 {
    let biased = exponent.clamp(1 - EXPONENT_BIAS, EXPONENT_BIAS) + EXPONENT_BIAS;
    f64::from_bits(u64::from(biased.unsigned_abs()) << FRACTION_BITS)
}

/// The natural logarithm of a positive number.
pub(super) fn ln(value: f64) -> f64 {
    let exponent = ((value * SQRT_2).to_bits() >> FRACTION_BITS) as i32 - EXPONENT_BIAS;
    let reduced = value / power_of_two(exponent);
    let base = (reduced - 1.0) / (reduced + 1.0);
    let term = |sum: f64, nth: u32| sum * base * base + 1.0 / f64::from(2 * nth + 1);
    2.0 * base * (0..TERMS).rev().fold(0.0, term) + f64::from(exponent) * LN_2
}

/// `e^value`.
pub(super) fn exp(value: f64) -> f64 {
    let exponent = (value / LN_2).round();
    let rest = value - exponent * LN_2;
    let term = |sum: f64, nth: u32| 1.0 + sum * rest / f64::from(nth);
    (1..TERMS).rev().fold(1.0, term) * power_of_two(exponent as i32)
}

#[cfg(test)]
mod tests {
    #[test]
    fn agrees_with_libm() {
        for value in [1e-12_f64, 0.003, 0.5, 0.71, 1.0, 1.42, 2.0, 77.7, 3e11] {
            assert!((super::ln(value) - value.ln()).abs() < 1e-13, "ln {value}");
            assert!((super::exp(value.ln()) / value - 1.0).abs() < 1e-13, "exp {value}");
        }
    }
}
