//! Declaration of a configuration key: name, value type, default and support status.

use crate::Release;

/// The value type of a key.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Kind {
    /// Any text.
    Text,
    /// Any text. The key is repeatable and all values are kept.
    Each,
    /// An integer up to this maximum, which `INFINITE` and `UNLIMITED` denote. Types wider than 16
    /// bits accept a `K` suffix (1024).
    Number(u64),
    /// Yes or no.
    Flag,
    /// A time: `minutes`, `minutes:seconds`, `hours:minutes:seconds`, `days-hours`, … or no limit.
    Time,
    /// A duration with a unit: `500us`, `100ms`, `8s`. Used only in flurm.conf.
    Span,
    /// A percentage such as `99.5`, stored in tenths.
    Percent,
    /// One port or a range of them.
    Ports,
    /// One case-insensitive keyword, mapped to Slurm's numeric value.
    OneOf(&'static [(&'static str, u64)]),
    /// Comma-separated keywords, mapped to Slurm's bits.
    Flags(&'static [(&'static str, u64)]),
    /// Like `Flags`, but unknown keywords are skipped, as in Slurm.
    LooseFlags(&'static [(&'static str, u64)]),
    /// The key starts a record line with these fields.
    Line(&'static [Key]),
}

/// A 16-bit unsigned integer.
pub const U16: Kind = Kind::Number(0xffff);
/// A 32-bit unsigned integer.
pub const U32: Kind = Kind::Number(0xffff_ffff);
/// A 64-bit unsigned integer.
pub const U64: Kind = Kind::Number(u64::MAX);

/// FLURM's level of support for a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// It has the effect Slurm's manual describes.
    Honoured,
    /// Only these options have their documented effect; others are unnecessary, merely tune, or are refused.
    Partly(&'static [&'static str]),
    /// Implemented by Slurm's client commands.
    ByClients,
    /// Not applicable to FLURM, for this reason.
    Given(&'static str),
    /// Not implemented, but it merely tunes or logs. A non-default value causes a warning.
    Tuning,
    /// A non-default value is an error, for this reason.
    Refused(&'static str),
    /// Obsolete in Slurm itself.
    Defunct(&'static str),
}

/// The reason for refusing a key that declares no other status.
pub const UNSUPPORTED: &str = "FLURM does not enforce it; remove the setting";

/// A configuration key.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Key {
    /// Canonical name; matching is case-insensitive.
    pub name: &'static str,
    /// Value type.
    pub kind: Kind,
    /// Default value; empty if there is none.
    pub default: &'static str,
    /// Level of support.
    pub status: Status,
    /// First Slurm release with this key.
    pub since: Release,
    /// Last Slurm release with this key.
    pub until: Release,
    /// The newer name of the same setting.
    pub renamed: Option<&'static str>,
}

impl Key {
    /// Declares a key for all releases, which is refused and has no default.
    pub const fn new(name: &'static str, kind: Kind) -> Self {
        Self {
            name,
            kind,
            default: "",
            status: Status::Refused(UNSUPPORTED),
            since: Release::OLDEST,
            until: Release::NEWEST,
            renamed: None,
        }
    }

    /// Sets the default value.
    pub const fn default(mut self, default: &'static str) -> Self {
        self.default = default;
        self
    }

    /// Sets [`Status::Honoured`].
    pub const fn honoured(mut self) -> Self {
        self.status = Status::Honoured;
        self
    }

    /// Sets [`Status::ByClients`].
    pub const fn by_clients(mut self) -> Self {
        self.status = Status::ByClients;
        self
    }

    /// Sets [`Status::Given`].
    pub const fn unnecessary(mut self, reason: &'static str) -> Self {
        self.status = Status::Given(reason);
        self
    }

    /// Sets [`Status::Tuning`].
    pub const fn tuning(mut self) -> Self {
        self.status = Status::Tuning;
        self
    }

    /// Sets [`Status::Partly`].
    pub const fn partly(mut self, words: &'static [&'static str]) -> Self {
        self.status = Status::Partly(words);
        self
    }

    /// Sets [`Status::Refused`].
    pub const fn refused(mut self, reason: &'static str) -> Self {
        self.status = Status::Refused(reason);
        self
    }

    /// Sets [`Status::Defunct`].
    pub const fn defunct(mut self, reason: &'static str) -> Self {
        self.status = Status::Defunct(reason);
        self
    }

    /// Sets the first release with this key.
    pub const fn since(mut self, release: Release) -> Self {
        self.since = release;
        self
    }

    /// Sets the last release with this key.
    pub const fn until(mut self, release: Release) -> Self {
        self.until = release;
        self
    }

    /// Marks the key as a former name of `name`.
    pub const fn renamed(mut self, name: &'static str) -> Self {
        self.renamed = Some(name);
        self
    }
}

/// Looks up a key, ignoring case.
pub fn find(table: &'static [Key], name: &str) -> Option<&'static Key> {
    table.iter().find(|key| key.name.eq_ignore_ascii_case(name))
}

/// Returns the name of which `text` is most likely a misspelling.
pub fn nearest<'a>(names: impl Iterator<Item = &'a str>, text: &str) -> Option<&'a str> {
    /// Longer input is not treated as a typo.
    const LETTERS_MAX: usize = 64;
    if text.chars().count() > LETTERS_MAX {
        return None;
    }
    let wanted = text.to_ascii_lowercase();
    let distances = names.map(|name| (edit_distance(&name.to_ascii_lowercase(), &wanted), name));
    let (distance, name) = distances.min()?;
    (distance <= 1 + wanted.len() / 4).then_some(name)
}

/// Returns the Levenshtein distance.
fn edit_distance(left: &str, right: &str) -> usize {
    let right: Vec<char> = right.chars().collect();
    let mut row: Vec<usize> = (0..=right.len()).collect();
    for (index, letter) in left.chars().enumerate() {
        let mut diagonal = row[0];
        row[0] = index + 1;
        for (column, other) in right.iter().enumerate() {
            let replaced = diagonal + usize::from(letter != *other);
            diagonal = row[column + 1];
            row[column + 1] = replaced.min(diagonal + 1).min(row[column] + 1);
        }
    }
    row[right.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typos_get_a_suggestion() {
        let names = ["KillWait", "MinJobAge", "NodeAddr"];
        let nearest = |text| nearest(names.into_iter(), text);
        assert_eq!(nearest("kilwait"), Some("KillWait"));
        assert_eq!(nearest("NodeAddress"), Some("NodeAddr"));
        assert_eq!(nearest("Whatever"), None);
        assert_eq!(nearest(&"x".repeat(1000)), None);
    }

    #[test]
    fn edits_are_counted() {
        assert_eq!(edit_distance("", "abc"), 3);
        assert_eq!(edit_distance("kitten", "sitting"), 3);
        assert_eq!(edit_distance("same", "same"), 0);
    }
}
