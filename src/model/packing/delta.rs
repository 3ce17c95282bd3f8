//! Delta encoding of one text against another, for texts that consist of lines or entries.
//!
//! ```text
//! delta = { start "," length "," count ":" literal }
//! ```
//!
//! Each item copies `length` bytes of the base from `start`, and appends a literal of `count` bytes.

use std::fmt::Write;
use std::ops::Range;

use flurm_base::work;

/// A shorter match takes more room than its text.
const MATCH_BYTES_MIN: usize = 12;
/// Limit on the lines of a base that can be found out of order. It bounds the cost of the index.
const INDEXED_LINES_MAX: usize = 1 << 14;
/// Limit on the differing lines and the runs of equal ones. The rest of a text becomes a literal.
const STEPS_MAX: usize = 1 << 13;
/// How much longer than a line the one that it replaces may be. It keeps the search linear.
const LINE_RATIO_MAX: usize = 8;
/// Number of lookups after which sorting the lines pays.
const LINEAR_LOOKUPS_MAX: usize = 8;
/// Number of bytes that are compared at once.
const CHUNK: usize = 16;

fn is_line_end(byte: &u8) -> bool {
    matches!(byte, b'\n' | 0)
}

/// The length of the first line, with its end.
fn line_length(text: &[u8]) -> usize {
    // Without an early exit, the test of a chunk compiles to vector instructions.
    let has_no_end =
        |chunk: &&[u8; CHUNK]| !chunk.iter().fold(false, |any, it| any | is_line_end(it));
    let skipped = CHUNK * text.as_chunks().0.iter().take_while(has_no_end).count();
    text[skipped..].iter().position(is_line_end).map_or(text.len(), |end| skipped + end + 1)
}

fn common_prefix(one: &[u8], other: &[u8]) -> usize {
    let chunks = one.as_chunks::<CHUNK>().0.iter().zip(other.as_chunks::<CHUNK>().0);
    let equal = CHUNK * chunks.take_while(|(one, other)| one == other).count();
    equal + one[equal..].iter().zip(&other[equal..]).take_while(|(one, other)| one == other).count()
}

fn common_suffix(one: &[u8], other: &[u8]) -> usize {
    one.iter().rev().zip(other.iter().rev()).take_while(|(one, other)| one == other).count()
}

/// The lines of a base, with their offsets.
struct LineIndex<'a> {
    lines: Vec<(&'a [u8], usize)>,
    lookups: usize,
}

impl<'a> LineIndex<'a> {
    fn of(base: &'a [u8]) -> Self {
        let (mut lines, mut start) = (Vec::new(), 0);
        for _ in 0..INDEXED_LINES_MAX {
            let line = &base[start..][..line_length(&base[start..])];
            if line.is_empty() {
                break;
            } else if line.len() >= MATCH_BYTES_MIN {
                lines.push((line, start));
            }
            start += line.len();
        }
        Self { lines, lookups: 0 }
    }

    /// The offset of the first line that equals `line`.
    fn find(&mut self, line: &[u8]) -> Option<usize> {
        self.lookups += 1;
        if self.lookups == LINEAR_LOOKUPS_MAX {
            self.lines.sort_unstable();
        }
        let found = match self.lookups < LINEAR_LOOKUPS_MAX {
            true => self.lines.iter().find(|(other, _)| *other == line),
            false => self.lines.get(self.lines.partition_point(|(other, _)| *other < line)),
        };
        found.filter(|(other, _)| *other == line).map(|(_, offset)| *offset)
    }
}

/// Writes the items of a delta.
struct Writer<'a> {
    text: &'a str,
    delta: String,
    /// The range of the base that the open item copies.
    copy: Range<usize>,
    /// The offset in `text` of the open item's literal.
    literal_start: usize,
}

impl Writer<'_> {
    /// Notes that `text[range]` is in the base at `source`. Ranges come in ascending order.
    fn matched(&mut self, range: Range<usize>, source: usize) {
        let start = self.text.ceil_char_boundary(range.start);
        let end = self.text.floor_char_boundary(range.end);
        if (range.start, source) == (self.literal_start, self.copy.end) {
            (self.copy.end, self.literal_start) = (source + (end - start), end);
        } else if end >= start + MATCH_BYTES_MIN {
            self.close_item(start);
            let source = source + (start - range.start);
            (self.copy, self.literal_start) = (source..source + (end - start), end);
        }
    }

    fn close_item(&mut self, literal_end: usize) {
        let (copy, literal) = (&self.copy, &self.text[self.literal_start..literal_end]);
        if !copy.is_empty() || !literal.is_empty() {
            write!(self.delta, "{},{},{}:{literal}", copy.start, copy.len(), literal.len())
                .expect("writing to a string cannot fail");
        }
    }
}

/// Returns the delta that turns `base` into `text`. Takes linear time, apart from index lookups.
pub(super) fn encode(base: &str, text: &str) -> String {
    let mut writer = Writer { text, delta: String::new(), copy: 0..0, literal_start: 0 };
    let (base, text) = (base.as_bytes(), text.as_bytes());
    let (mut at, mut source, mut index) = (0, 0, None);
    for _ in 0..STEPS_MAX {
        if at == text.len() {
            break;
        }
        let line = &text[at..][..line_length(&text[at..])];
        if !base[source..].starts_with(line) {
            source = index.get_or_insert_with(|| LineIndex::of(base)).find(line).unwrap_or(source);
        }
        let equal = common_prefix(&text[at..], &base[source..]);
        if equal >= line.len() {
            // The line in which the texts part may be elsewhere in the base.
            let lines = text[at..at + equal].iter().rposition(is_line_end).map_or(equal, |n| n + 1);
            work::count(equal);
            writer.matched(at..at + lines, source);
            (at, source) = (at + lines, source + lines);
            continue;
        }
        writer.matched(at..at + equal, source);
        (at, source) = (at + equal, source + equal);
        // The rest of this line differs, except perhaps for its end.
        let rest = &text[at..][..line_length(&text[at..])];
        let searched = &base[source..base.len().min(source + LINE_RATIO_MAX * rest.len())];
        let replaced = &searched[..line_length(searched)];
        let suffix = common_suffix(rest, replaced);
        work::count(line.len() + equal + rest.len() + replaced.len());
        (at, source) = (at + rest.len(), source + replaced.len());
        writer.matched(at - suffix..at, source - suffix);
    }
    writer.close_item(text.len());
    writer.delta
}

/// The inverse of [`encode`]. Returns `None` if `delta` is not one against `base`.
pub(super) fn decode(base: &str, mut delta: &str) -> Option<String> {
    let mut text = String::with_capacity(base.len());
    while !delta.is_empty() {
        let (numbers, rest) = delta.split_once(':')?;
        let mut numbers = numbers.split(',').map(|number| number.parse::<usize>().ok());
        let (start, length, count) = (numbers.next()??, numbers.next()??, numbers.next()??);
        let (literal, rest) = rest.split_at_checked(count)?;
        text.push_str(base.get(start..start.checked_add(length)?)?);
        text.push_str(literal);
        delta = rest;
    }
    Some(text)
}
