//! Timestamps and durations in microseconds.

use std::fmt;
use std::num::NonZero;
use std::ops::{Add, Sub};
use std::time::Duration;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// Wall-clock time in microseconds since the Unix epoch.
///
/// It is held as the offset from `i64::MIN`, which is never zero, so that an `Option<Time>` has eight
/// bytes. `i64::MIN` takes the place of its successor.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Time(NonZero<u64>);

impl Time {
    /// The earliest time.
    pub const MIN: Self = Self(NonZero::<u64>::MIN);
    /// The start of 1970.
    pub const EPOCH: Self = Self::from_micros(0);
    /// The latest time.
    pub const MAX: Self = Self(NonZero::<u64>::MAX);

    /// From microseconds since 1970.
    pub const fn from_micros(micros: i64) -> Self {
        match NonZero::new((micros ^ i64::MIN).cast_unsigned()) {
            Some(offset) => Self(offset),
            None => Self::MIN,
        }
    }

    /// Microseconds since 1970.
    pub const fn micros(self) -> i64 {
        if self.0.get() == 1 { i64::MIN } else { self.0.get().cast_signed() ^ i64::MIN }
    }

    /// From whole seconds since 1970.
    pub const fn from_secs(secs: i64) -> Self {
        Self::from_micros(secs.saturating_mul(1_000_000))
    }

    /// Unix seconds, rounded down, as in Slurm's `time_t` fields.
    pub const fn secs(self) -> i64 {
        self.micros().div_euclid(1_000_000)
    }

    /// Time since `earlier`; zero when `earlier` is later.
    pub fn since(self, earlier: Self) -> Span {
        Span(u64::try_from(self.micros().saturating_sub(earlier.micros())).unwrap_or(0))
    }
}

impl Default for Time {
    fn default() -> Self {
        Self::EPOCH
    }
}

impl fmt::Debug for Time {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Time({})", self.micros())
    }
}

impl Serialize for Time {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_i64(self.micros())
    }
}

impl<'de> Deserialize<'de> for Time {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        i64::deserialize(deserializer).map(Self::from_micros)
    }
}

impl Add<Span> for Time {
    type Output = Self;
    fn add(self, span: Span) -> Self {
        Self::from_micros(self.micros().saturating_add_unsigned(span.0))
    }
}

impl Sub<Span> for Time {
    type Output = Self;
    fn sub(self, span: Span) -> Self {
        Self::from_micros(self.micros().saturating_sub_unsigned(span.0))
    }
}

/// A duration in microseconds.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Span(pub u64);

impl Span {
    /// From milliseconds.
    pub const fn millis(millis: u64) -> Self {
        Self(millis.saturating_mul(1_000))
    }

    /// From seconds.
    pub const fn secs(secs: u64) -> Self {
        Self(secs.saturating_mul(1_000_000))
    }

    /// Whole seconds, rounded down.
    pub const fn as_secs(self) -> u64 {
        self.0 / 1_000_000
    }

    /// Whole milliseconds, rounded down.
    pub const fn as_millis(self) -> u64 {
        self.0 / 1_000
    }

    /// Converts to a [`Duration`].
    pub const fn duration(self) -> Duration {
        Duration::from_micros(self.0)
    }
}

impl Add for Span {
    type Output = Self;
    fn add(self, other: Self) -> Self {
        Self(self.0.saturating_add(other.0))
    }
}

impl Sub for Span {
    type Output = Self;
    fn sub(self, other: Self) -> Self {
        Self(self.0.saturating_sub(other.0))
    }
}

#[test]
fn a_time_is_stored_and_ordered_like_its_microseconds() {
    let all = [i64::MIN, i64::MIN + 2, -1, 0, 1, i64::MAX];
    assert!(all.map(Time::from_micros).is_sorted_by(|one, next| one < next));
    let bytes = crate::codec::encode(&all);
    assert_eq!(crate::codec::encode(&crate::codec::decode::<[Time; 6]>(&bytes).unwrap()), bytes);
}
