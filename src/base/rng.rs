//! Seeded randomness: the same seed gives the same numbers on every machine and in every build.

use std::convert::Infallible;
use std::ops::{Range, RangeInclusive};

use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::{Rng as _, SeedableRng, TryRng};

use crate::Span;

/// A seeded random number generator. A [`child`](Self::child) depends only on the seed and its
/// label, so an extra draw in one component does not perturb the others.
#[derive(Clone, Debug)]
pub struct Rng {
    seed: [u8; 32],
    stream: ChaCha8Rng,
}

impl Rng {
    /// Creates a generator from a numeric seed.
    pub fn from_seed(seed: u64) -> Self {
        let mut bytes = [0; 32];
        bytes[..8].copy_from_slice(&seed.to_le_bytes());
        Self::from_bytes(absorb(bytes, b"seed"))
    }

    /// Creates a generator from 32 bytes of entropy.
    pub fn from_bytes(seed: [u8; 32]) -> Self {
        Self { seed, stream: ChaCha8Rng::from_seed(seed) }
    }

    /// Derives an independent generator for `label`.
    pub fn child(&self, label: &str) -> Self {
        Self::from_bytes(absorb(self.seed, label.as_bytes()))
    }

    /// Derives an independent generator for `label` and `index`.
    pub fn child_at(&self, label: &str, index: u64) -> Self {
        Self::from_bytes(absorb(self.child(label).seed, &index.to_le_bytes()))
    }

    /// Returns a uniform 64-bit integer.
    pub fn next_u64(&mut self) -> u64 {
        self.stream.next_u64()
    }

    /// Returns a uniform integer in `0..limit`. Panics if `limit` is 0.
    pub fn below(&mut self, limit: u64) -> u64 {
        assert!(limit > 0, "the limit must be positive");
        let reject_below = limit.wrapping_neg() % limit;
        loop {
            let wide = u128::from(self.next_u64()) * u128::from(limit);
            let (high, low) = ((wide >> 64) as u64, wide as u64);
            if low >= reject_below {
                return high;
            }
        }
    }

    /// Returns a uniform integer in a non-empty range.
    pub fn range(&mut self, range: RangeInclusive<u64>) -> u64 {
        let (low, high) = (*range.start(), *range.end());
        assert!(low <= high, "the range is empty");
        match (high - low).checked_add(1) {
            Some(width) => low + self.below(width),
            None => self.next_u64(),
        }
    }

    /// Returns a uniform index in a non-empty range.
    pub fn index(&mut self, range: Range<usize>) -> usize {
        assert!(range.start < range.end, "the range is empty");
        let width = range.end - range.start;
        range.start + self.below(width as u64) as usize
    }

    /// Returns a uniform duration in a non-empty range.
    pub fn span(&mut self, range: RangeInclusive<Span>) -> Span {
        Span(self.range(range.start().0..=range.end().0))
    }

    /// Returns a uniform float in `0.0..1.0`.
    pub fn unit(&mut self) -> f64 {
        const STEPS: u64 = 1 << 53;
        (self.next_u64() >> 11) as f64 / STEPS as f64
    }

    /// `true` with the given probability: never for 0, always for 1.
    pub fn chance(&mut self, probability: f64) -> bool {
        self.unit() < probability
    }

    /// Returns a random item, or `None` if `items` is empty.
    pub fn pick<'a, T>(&mut self, items: &'a [T]) -> Option<&'a T> {
        if items.is_empty() { None } else { items.get(self.index(0..items.len())) }
    }

    /// Shuffles `items` uniformly (Fisher-Yates).
    pub fn shuffle<T>(&mut self, items: &mut [T]) {
        for last in (1..items.len()).rev() {
            items.swap(last, self.index(0..last + 1));
        }
    }

    /// Fills `bytes`.
    pub fn fill(&mut self, bytes: &mut [u8]) {
        self.stream.fill_bytes(bytes);
    }
}

/// Adapter for libraries that take a `rand` generator.
impl TryRng for Rng {
    type Error = Infallible;

    fn try_next_u32(&mut self) -> Result<u32, Infallible> {
        Ok(self.stream.next_u32())
    }

    fn try_next_u64(&mut self) -> Result<u64, Infallible> {
        Ok(self.stream.next_u64())
    }

    fn try_fill_bytes(&mut self, bytes: &mut [u8]) -> Result<(), Infallible> {
        self.stream.fill_bytes(bytes);
        Ok(())
    }
}

/// Mixes `input` into `seed`: XORs each block into the state and rekeys the cipher with it. The
/// length is absorbed last, to distinguish inputs with a common prefix.
fn absorb(mut seed: [u8; 32], input: &[u8]) -> [u8; 32] {
    let length = (input.len() as u64).to_le_bytes();
    for block in input.chunks(seed.len()).chain([length.as_slice()]) {
        for (state, byte) in seed.iter_mut().zip(block) {
            *state ^= byte;
        }
        ChaCha8Rng::from_seed(seed).fill_bytes(&mut seed);
    }
    seed
}

#[cfg(test)]
mod tests {
    use super::Rng;
    use proptest::prelude::{any, prop_assert, proptest};

    #[test]
    fn the_sequence_of_a_seed_is_stable() {
        let mut rng = Rng::from_seed(7);
        let first = [rng.next_u64(), rng.below(1000), rng.range(5..=9)];
        let mut child = rng.child("disk");
        let second = [child.next_u64(), Rng::from_seed(7).child_at("node", 3).next_u64()];
        assert_eq!((first, second), (FIRST, SECOND));
    }
    const FIRST: [u64; 3] = [4705500226912224367, 128, 8];
    const SECOND: [u64; 2] = [13434519584600286203, 14074792447760533153];

    #[test]
    fn a_child_does_not_depend_on_draws() {
        let fresh = Rng::from_seed(1);
        let mut used = fresh.clone();
        used.fill(&mut [0; 100]);
        assert_eq!(fresh.child("a").next_u64(), used.child("a").next_u64());
        assert_ne!(fresh.child("a").next_u64(), fresh.child("b").next_u64());
        assert_ne!(fresh.child_at("a", 0).next_u64(), fresh.child_at("a", 1).next_u64());
    }

    #[test]
    fn chance_matches_its_probability() {
        let mut rng = Rng::from_seed(2);
        let count = |rng: &mut Rng, p| (0..10_000).filter(|_| rng.chance(p)).count();
        assert_eq!(count(&mut rng, 0.0), 0);
        assert_eq!(count(&mut rng, 1.0), 10_000);
        let third = count(&mut rng, 1.0 / 3.0);
        assert!((3_000..3_700).contains(&third), "{third}");
    }

    #[test]
    fn a_shuffle_reaches_every_order() {
        let mut rng = Rng::from_seed(3);
        let mut seen = std::collections::BTreeSet::new();
        for _ in 0..200 {
            let mut items = [1, 2, 3, 4];
            rng.shuffle(&mut items);
            seen.insert(items);
        }
        assert_eq!(seen.len(), 24);
    }

    #[test]
    fn picking_from_an_empty_slice_gives_none() {
        assert_eq!(Rng::from_seed(0).pick::<u8>(&[]), None);
    }

    proptest! {
        #[test]
        fn numbers_stay_inside_their_range(seed in any::<u64>(), low in any::<u64>(), high in any::<u64>()) {
            let (low, high) = (low.min(high), low.max(high));
            let mut rng = Rng::from_seed(seed);
            for _ in 0..20 {
                prop_assert!((low..=high).contains(&rng.range(low..=high)));
                prop_assert!((0.0..1.0).contains(&rng.unit()));
            }
        }
    }
}
