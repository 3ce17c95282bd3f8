//! Draws values, favouring those just within a limit: a request must be accepted to be expensive.

use flurm_base::Rng;
use flurm_wire::{List, UnixTime};

use crate::world::EPOCH;

/// The text that one request may have. Once it is used up, values are short.
const REQUEST_BYTES: usize = 600 << 10;

pub(super) struct Draw {
    rng: Rng,
    bytes_left: usize,
    /// The length of a long list.
    pub(super) many: usize,
    serial: u32,
}

impl Draw {
    pub(super) fn new(rng: Rng) -> Self {
        Self { rng, bytes_left: REQUEST_BYTES, many: 1_500, serial: 0 }
    }

    pub(super) fn begin_request(&mut self) {
        self.bytes_left = REQUEST_BYTES;
    }

    pub(super) fn below(&mut self, end: usize) -> usize {
        self.rng.below(end as u64) as usize
    }

    pub(super) fn one_in(&mut self, cases: usize) -> bool {
        self.below(cases) == 0
    }

    pub(super) fn pick<T: Clone>(&mut self, values: &[T]) -> T {
        values[self.below(values.len())].clone()
    }

    /// Returns how many of `wanted` items of this size the request has room for; at least one.
    pub(super) fn afford(&mut self, wanted: usize, each: usize) -> usize {
        let count = wanted.min(self.bytes_left / each.max(1)).max(1);
        self.bytes_left = self.bytes_left.saturating_sub(count * each);
        count
    }

    /// A number that is small, or near a power of two.
    pub(super) fn u64(&mut self) -> u64 {
        let near: u64 = u64::MAX >> self.pick(&[0, 1, 32, 33, 48, 56, 62, 62]);
        near - self.below(4) as u64
    }

    pub(super) fn u32(&mut self) -> u32 {
        self.u64() as u32
    }

    pub(super) fn u16(&mut self) -> u16 {
        self.u64() as u16
    }

    /// A word with one or two of the lower flags.
    pub(super) fn flags(&mut self) -> u32 {
        1 << self.below(17) | 1 << self.below(9)
    }

    pub(super) fn time(&mut self) -> UnixTime {
        let now = EPOCH.secs();
        UnixTime(self.pick(&[i64::MIN, 0, now - 7_200, now, now + 1, 1 << 32, i64::MAX]))
    }

    /// `piece` once, or repeated up to about a length at which a limit may lie.
    pub(super) fn repeated(&mut self, piece: &str) -> String {
        let bytes = self.pick(&[0, 255, 1_000, 20_000, 65_000, 65_000, 120_000]);
        piece.repeat(self.afford(bytes / piece.len().max(1), piece.len()))
    }

    pub(super) fn text(&mut self) -> String {
        let piece = self.pick(&["x", "x", "é", "\u{1}", "'\"<", "a,", "("]);
        self.repeated(piece)
    }

    pub(super) fn hosts(&mut self) -> String {
        self.pick(&["n1", "n1", "ALL", "n[1-65000]", "n[1-4000000000]", "n[1-9999]x[1-9999]"])
            .into()
    }

    pub(super) fn tres(&mut self) -> String {
        let item = format!("{}={},", self.pick(&[1, 2, 4]), self.u64());
        self.repeated(&item)
    }

    /// A name that has not been used.
    pub(super) fn fresh(&mut self) -> String {
        self.serial += 1;
        let width = self.pick(&[1, 1, 1, 254]);
        let width = self.afford(width, 1);
        format!("f{:0width$}", self.serial)
    }

    /// A list of one, a few or many items.
    pub(super) fn list<T>(&mut self, mut item: impl FnMut(&mut Self) -> T) -> List<T> {
        let wanted = self.pick(&[1, 3, self.many / 15, self.many]);
        Some((0..self.afford(wanted, size_of::<T>() / 4)).map(|_| item(self)).collect())
    }

    /// Numbered names, of which the first ones exist; or `known`, possibly repeated.
    pub(super) fn names(&mut self, prefix: &str, known: &str) -> List<String> {
        let mut numbers = 1..;
        match self.below(3) {
            0 => Some(vec![known.to_owned()]),
            1 => self.list(|_| known.to_owned()),
            _ => self.list(|_| format!("{prefix}{}", numbers.next().unwrap_or(0))),
        }
    }
}

/// Sets each named field of a record to its own draw of a value, in one of so many cases.
macro_rules! vary {
    ($draw:ident, $record:expr, $($cases:literal: $($field:ident)+ = $value:expr),+ $(,)?) => {{
        $($(if $draw.one_in($cases) {
            $record.$field = $value.into();
        })+)+
    }};
}
pub(super) use vary;
