//! Trace IDs, sampling, and the `traceparent` format of W3C Trace Context.

use std::fmt;
use std::str::FromStr;

use flurm_base::AttemptId;

use super::Phase;

/// Selects a share of all traces by their IDs, like OpenTelemetry's `TraceIdRatioBased`. A lower
/// ratio selects a subset of what a higher one does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sampler {
    /// Exclusive bound of the 63 random bits.
    bound: u64,
}

impl Sampler {
    /// Returns `None` unless `ratio` is from 0 to 1.
    pub fn with_ratio(ratio: f64) -> Option<Self> {
        let bound = (ratio * (1u64 << 63) as f64) as u64;
        (0.0..=1.0).contains(&ratio).then_some(Self { bound })
    }

    /// The trace of an attempt, whether it is sampled or not.
    pub(crate) fn trace(self, cluster: &str, attempt: AttemptId) -> Trace {
        // Accounting knows the cluster by its name in lower case.
        let random = hash(attempt.0, cluster.bytes().map(|byte| byte.to_ascii_lowercase()));
        Trace { attempt, random, is_sampled: random >> 1 < self.bound }
    }

    /// The trace of an attempt, if it is sampled.
    pub(crate) fn sampled(self, cluster: &str, attempt: AttemptId) -> Option<Trace> {
        Some(self.trace(cluster, attempt)).filter(|trace| trace.is_sampled)
    }
}

/// The trace of one attempt. Its ID is the attempt ID followed by a hash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Trace {
    pub(super) attempt: AttemptId,
    random: u64,
    is_sampled: bool,
}

impl Trace {
    pub(super) fn id(self) -> u128 {
        u128::from(self.attempt.0) << 64 | u128::from(self.random)
    }

    /// `instance` distinguishes the spans of a phase that has several.
    pub(super) fn span_id(self, phase: Phase, instance: impl Iterator<Item = u8>) -> u64 {
        hash(self.random, phase.name().bytes().chain(instance))
    }

    /// The context of the only span of `phase`.
    pub(crate) fn context(self, phase: Phase) -> TraceParent {
        let span_id = self.span_id(phase, std::iter::empty());
        TraceParent { trace_id: self.id(), span_id, is_sampled: self.is_sampled }
    }
}

/// FNV-1a with SplitMix64's finalizer; never 0, which is not a valid ID. Daemons of different
/// releases must compute the same values.
fn hash(seed: u64, bytes: impl Iterator<Item = u8>) -> u64 {
    let step = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    let mut hash = seed.to_be_bytes().into_iter().chain(bytes).fold(0xcbf2_9ce4_8422_2325, step);
    hash = (hash ^ hash >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    hash = (hash ^ hash >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    (hash ^ hash >> 31).max(1)
}

/// A reference to a span. Its text is a `traceparent` header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TraceParent {
    /// Trace ID; never 0.
    pub trace_id: u128,
    /// Span ID; never 0.
    pub span_id: u64,
    /// The `sampled` flag.
    pub is_sampled: bool,
}

impl fmt::Display for TraceParent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let flags = u8::from(self.is_sampled);
        write!(f, "00-{:032x}-{:016x}-{flags:02x}", self.trace_id, self.span_id)
    }
}

impl FromStr for TraceParent {
    type Err = ();

    fn from_str(text: &str) -> Result<Self, ()> {
        let mut fields = text.split('-');
        let mut number = |digits: usize| {
            let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
            let field = fields.next().filter(|it| it.len() == digits && it.bytes().all(is_digit));
            field.and_then(|field| u128::from_str_radix(field, 16).ok()).ok_or(())
        };
        let (version, trace_id) = (number(2)?, number(32)?);
        let (span_id, flags) = (u64::try_from(number(16)?).map_err(drop)?, number(2)?);
        // Later versions may append fields.
        let has_surplus = version == 0 && fields.next().is_some();
        if version == 0xff || has_surplus || trace_id == 0 || span_id == 0 {
            return Err(());
        }
        Ok(Self { trace_id, span_id, is_sampled: flags & 1 != 0 })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sampled(ratio: f64) -> Vec<u64> {
        let sampler = Sampler::with_ratio(ratio).unwrap();
        // Attempt IDs of one submission per millisecond.
        let attempts = (0..100_000).map(|nth| (1_800_000_000_000 + nth) << 10);
        attempts.filter(|id| sampler.sampled("main", AttemptId(*id)).is_some()).collect()
    }

    #[test]
    fn ratios_select_nested_shares() {
        let (few, many) = (sampled(0.01), sampled(0.5));
        assert!((900..1_100).contains(&few.len()), "{}", few.len());
        assert!((49_000..51_000).contains(&many.len()), "{}", many.len());
        assert!(few.iter().all(|id| many.binary_search(id).is_ok()));
        assert_eq!((sampled(0.0).len(), sampled(1.0).len()), (0, 100_000));
        for ratio in [-0.1, 1.1, f64::NAN] {
            assert_eq!(Sampler::with_ratio(ratio), None);
        }
    }

    #[test]
    fn ids_are_the_same_in_every_release() {
        let run = |cluster| {
            let trace = Sampler::with_ratio(1.0).unwrap().trace(cluster, AttemptId(0x1234));
            trace.context(Phase::Run).to_string()
        };
        assert_eq!(run("main"), "00-00000000000012345af4decc4f4a5718-5bf8c44acab432cc-01");
        assert_eq!(run("MAIN"), run("main"));
        assert_ne!(run("other"), run("main"));
    }

    #[test]
    fn only_valid_contexts_parse() {
        let valid = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";
        assert_eq!(valid.parse::<TraceParent>().unwrap().to_string(), valid);
        let later = format!("01{}-more", &valid[2..]);
        assert_eq!(later.parse::<TraceParent>().unwrap().to_string(), valid);
        let invalid = [
            String::new(),
            valid.to_uppercase(),
            format!("{valid}-00"),
            format!("{valid}\n"),
            format!("ff{}", &valid[2..]),
            valid.replace("-4b", "-+b"),
            valid.replace("4b", "ü"),
            valid.replace("00f067aa0ba902b7", &"0".repeat(16)),
            valid.replace("4bf92f3577b34da6a3ce929d0e0e4736", &"0".repeat(32)),
        ];
        for text in invalid {
            assert_eq!(text.parse::<TraceParent>(), Err(()), "{text}");
        }
    }
}
