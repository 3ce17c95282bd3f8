//! Turns input bytes into values, favouring the boundaries of types and limits.

use flurm_wire::UnixTime;

/// The wall clock when a run begins, in Unix seconds.
pub(super) const START_S: i64 = 1_800_000_000;

/// The unread input. Once it is spent every byte is zero, which selects ordinary values.
pub(super) struct Draw<'a>(std::slice::Iter<'a, u8>);

impl<'a> Draw<'a> {
    pub(super) fn new(bytes: &'a [u8]) -> Self {
        Self(bytes.iter())
    }

    pub(super) fn is_spent(&self) -> bool {
        self.0.len() == 0
    }

    pub(super) fn byte(&mut self) -> u8 {
        self.0.next().copied().unwrap_or(0)
    }

    pub(super) fn one_in(&mut self, cases: u8) -> bool {
        self.byte() % cases == cases - 1
    }

    pub(super) fn pick<T: Copy>(&mut self, values: &[T]) -> T {
        values[usize::from(self.byte()) % values.len()]
    }

    /// One of `jobs`, if there is any.
    pub(super) fn job(&mut self, jobs: &[u32]) -> u32 {
        if jobs.is_empty() { 1 } else { self.pick(jobs) }
    }

    /// A number of `bits` bits: small, near the maximum, or near a power of two.
    fn number(&mut self, bits: u32) -> u64 {
        let (kind, value) = (self.byte(), u64::from(self.byte()));
        let max = u64::MAX >> (u64::BITS - bits);
        match kind % 8 {
            0..=2 => (value + 1) % 5,
            3 => value,
            4 => max - value % 4,
            5 => max / 2 - value % 2,
            6 => (1 << (value % u64::from(bits))) - value / 128,
            _ => self.pick(&[1 << 16, 1 << 28, 1 << 40, 1 << 60]).min(max - 2),
        }
    }

    pub(super) fn u16(&mut self) -> u16 {
        self.number(u16::BITS) as u16
    }

    pub(super) fn u32(&mut self) -> u32 {
        self.number(u32::BITS) as u32
    }

    pub(super) fn u64(&mut self) -> u64 {
        self.number(u64::BITS)
    }

    /// One bit, as in a word of flags.
    pub(super) fn bit(&mut self, bits: u8) -> u64 {
        1 << (self.byte() % bits)
    }

    pub(super) fn time(&mut self) -> UnixTime {
        UnixTime(match self.byte() % 4 {
            0 | 1 => START_S + i64::from(self.u32()),
            2 => self.u64().cast_signed(),
            _ => self.pick(&[i64::MIN, -1, 1, 253_402_300_799, i64::MAX]),
        })
    }

    /// `piece` once, or repeated up to about a length at which a limit may lie.
    pub(super) fn repeated(&mut self, piece: &str) -> String {
        let bytes = self.pick(&[0, 0, 0, 0, 1_000, 1_000, 4_000, 30_000]);
        piece.repeat((bytes / piece.len()).max(1))
    }

    /// A list of `item`s.
    pub(super) fn list(&mut self, item: &str, separator: &str) -> String {
        let mut list = self.repeated(&format!("{item}{separator}"));
        list.truncate(list.len() - separator.len());
        list
    }

    pub(super) fn text(&mut self) -> String {
        let piece = self.pick(&["a", "%x", "%u%j", "é", "\n", "%9999999999j"]);
        self.repeated(piece)
    }

    pub(super) fn hosts(&mut self) -> String {
        if self.one_in(32) {
            return self.pick(&["x[1-65000]", "n[1-4000000000]", "n[1-9999]x[1-9999]"]).into();
        }
        let item = self.pick(&["n1", "n2", "n[1-2]", "n[3-6]", "n[1-6]", "n[2,4]"]);
        self.list(item, ",")
    }

    pub(super) fn gres(&mut self) -> String {
        let name = self.pick(&["gpu", "gpu", "gpu:big", "shard", "net"]);
        format!("gres:{name}:{}", self.u64())
    }

    pub(super) fn tasks(&mut self) -> String {
        let item = match self.byte() % 4 {
            0 => "0-3".into(),
            1 => format!("{}-{}", self.byte() % 4, self.u16()),
            2 => format!("1-{}:{}", self.u32(), self.u16()),
            _ => "99999".into(),
        };
        self.list(&item, ",")
    }

    pub(super) fn constraint(&mut self) -> String {
        match self.byte() % 5 {
            0 => self.list("a", "&"),
            1 => self.list("(a|b)", "|"),
            2 => format!("[(a|b)*{}&a*{}]", self.u32(), self.u32()),
            3 => format!("[{}]", self.list("a|b", "|")),
            _ => format!("{}a{}", self.repeated("("), self.repeated(")")),
        }
    }

    pub(super) fn dependency(&mut self, jobs: &[u32]) -> String {
        let kind = self.pick(&["afterok", "afterany", "afternotok", "aftercorr", "after"]);
        let job = self.job(jobs);
        let targets = match self.byte() % 6 {
            0 | 1 => self.repeated(&format!(":{job}")),
            2 => format!(":{job}+{}", self.u32()),
            3 => format!(":{job}_[{}]", self.tasks()),
            4 => (1..self.pick(&[2, 4_000])).map(|job| format!(":{job}_[0-998]")).collect(),
            _ => return "singleton".into(),
        };
        format!("{kind}{targets}")
    }

    /// A job ID expression.
    pub(super) fn target(&mut self, jobs: &[u32]) -> String {
        let job = self.job(jobs);
        match self.byte() % 8 {
            0..=5 => job.to_string(),
            6 => format!("{job}_[{}]", self.tasks()),
            _ => format!("{job}+{}", self.u32()),
        }
    }
}
