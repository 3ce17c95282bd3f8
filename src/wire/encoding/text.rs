//! String encoding. Slurm's strings are arbitrary C strings and FLURM's are UTF-8, so invalid bytes
//! are escaped reversibly.

use std::ffi::CStr;

use flurm_base::text::may_be_escaped;
pub use flurm_base::text::{from_bytes, to_bytes};

use crate::encoding::shared::{SHORT_BYTES, put_short};
use crate::{DecodeError, Fault, Reader, Text, Writer};

/// Writes the length with the final NUL and the bytes; `None` has length 0. Text ends at its first
/// NUL, as C has it.
pub(crate) fn encode(text: Option<&str>, w: &mut Writer) {
    let Some(text) = text else {
        w.u32(0);
        return;
    };
    if is_plain(text.as_bytes()) {
        w.terminated(text.as_bytes());
    } else {
        encode_non_plain(text, w);
    }
}

#[cold]
fn encode_non_plain(text: &str, w: &mut Writer) {
    let text = text.split('\0').next().unwrap_or_default();
    if may_be_escaped(text.as_bytes()) {
        w.terminated(&to_bytes(text));
    } else {
        w.terminated(text.as_bytes());
    }
}

const WORD_BYTES: usize = size_of::<u64>();
/// The lowest bit of every byte of a word.
const LOW_BITS: u64 = u64::MAX / 0xff;
/// The highest bit of every byte of a word.
const HIGH_BITS: u64 = LOW_BITS << 7;

/// Nonzero if any byte of `word` is NUL or non-ASCII. For a byte `b` in 1 to 127, neither `b` nor
/// `b - 1` has the high bit set; for the lowest other byte, one of them does.
#[inline]
const fn non_plain(word: u64) -> u64 {
    (word | word.wrapping_sub(LOW_BITS)) & HIGH_BITS
}

/// Whether `bytes` is ASCII without NUL, and so needs no escaping.
#[inline]
pub(crate) fn is_plain(bytes: &[u8]) -> bool {
    let (words, rest) = bytes.as_chunks::<WORD_BYTES>();
    let mut seen = words.iter().fold(0, |seen, word| seen | non_plain(u64::from_ne_bytes(*word)));
    match bytes.last_chunk() {
        Some(last) => seen |= non_plain(u64::from_ne_bytes(*last)),
        None => {
            let word = rest.iter().fold(LOW_BITS, |word, byte| word << 8 | u64::from(*byte));
            seen |= non_plain(word);
        }
    }
    seen == 0
}

/// The bytes of a string on the wire without its final NUL; `None` for an absent one.
#[inline]
pub(crate) fn body<'a>(r: &mut Reader<'a>) -> Result<Option<&'a [u8]>, DecodeError> {
    match r.block()?.split_last() {
        None => Ok(None),
        Some((0, body)) => Ok(Some(body)),
        Some(_) => Err(r.fault(Fault::Unterminated)),
    }
}

/// Decodes an optional string.
pub(crate) fn decode(r: &mut Reader<'_>) -> Result<Option<String>, DecodeError> {
    Ok(body(r)?.map(|body| from_bytes(until_nul(body))))
}

/// Decodes into `slot`, inline or pooled where possible. An absent string gives the default.
#[inline]
pub(crate) fn fill_shared<S>(slot: &mut S, r: &mut Reader<'_>) -> Result<(), DecodeError>
where
    S: From<Text> + Default,
{
    let short = r.ahead().split_first_chunk();
    let short =
        short.and_then(|(length, behind)| fill_short(u32::from_be_bytes(*length), behind, slot));
    match short {
        Some(rest) => r.stand_before(rest),
        None => fill_any(slot, r)?,
    }
    Ok(())
}

/// Fast path for a short plain string of `length` bytes including its NUL, using one wide load.
/// Returns the remaining input.
#[inline]
fn fill_short<'a, S: From<Text>>(length: u32, bytes: &'a [u8], slot: &mut S) -> Option<&'a [u8]> {
    let text_length = u8::try_from(length.checked_sub(1)?).ok()?;
    if usize::from(text_length) > SHORT_BYTES {
        return None;
    }
    let (look, end) = (bytes.first_chunk()?, usize::from(text_length));
    let mask = (1 << (u32::from(text_length) * u8::BITS)) - 1;
    let text = u128::from_le_bytes(*look) & mask;
    // Treat the bytes after the string as plain.
    let seen = text | u128::from(LOW_BITS) << u64::BITS & !mask | u128::from(LOW_BITS) & !mask;
    let non_plain = non_plain(seen as u64) | non_plain((seen >> u64::BITS) as u64);
    if non_plain != 0 || look.get(end) != Some(&0) {
        return None;
    }
    put_short(text_length, text, slot);
    bytes.get(end + 1..)
}

#[inline(never)]
fn fill_any<S>(slot: &mut S, r: &mut Reader<'_>) -> Result<(), DecodeError>
where
    S: From<Text> + Default,
{
    match body(r)? {
        None => *slot = S::default(),
        Some(body) if body.len() > SHORT_BYTES && is_plain(body) => r.fill_pooled(body.len(), slot),
        Some(body) => *slot = S::from(Text::from(from_bytes(until_nul(body)))),
    }
    Ok(())
}

fn until_nul(body: &[u8]) -> &[u8] {
    CStr::from_bytes_until_nul(body).map_or(body, CStr::to_bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Release, Wire};

    fn round(block: &[u8]) -> (Option<String>, Vec<u8>) {
        let mut bytes = (block.len() as u32).to_be_bytes().to_vec();
        bytes.extend_from_slice(block);
        let text: Option<String> = Wire::decode(&mut Reader::new(Release::NEWEST, &bytes)).unwrap();
        let mut w = Writer::new(Release::NEWEST);
        text.encode(&mut w);
        (text, w.into_bytes()[4..].to_vec())
    }

    #[test]
    fn null_and_empty_differ() {
        assert_eq!(round(b""), (None, vec![]));
        assert_eq!(round(b"\0"), (Some(String::new()), vec![0]));
        assert_eq!(round(b"ab\0"), (Some("ab".into()), b"ab\0".to_vec()));
    }

    #[test]
    fn bytes_outside_utf8_survive() {
        for block in [&b"caf\xe9\0"[..], b"\xff\xfe\x80\0", b"\xf4\x8f\xbf\xbfx\0", b"\xc3\0"] {
            assert_eq!(round(block).1, block);
        }
    }

    #[test]
    fn every_pair_of_bytes_survives() {
        for first in 1..=255u8 {
            for second in 1..=255u8 {
                let bytes = [first, second, b'a'];
                assert_eq!(to_bytes(&from_bytes(&bytes)), bytes);
            }
        }
    }

    #[test]
    fn text_ends_at_its_first_nul() {
        assert_eq!(round(b"a\0b\0"), (Some("a".into()), b"a\0".to_vec()));
    }

    #[test]
    fn a_missing_nul_is_refused() {
        let bytes = [0, 0, 0, 2, b'a', b'b'];
        let error = decode(&mut Reader::new(Release::NEWEST, &bytes)).unwrap_err();
        assert_eq!(error.fault, Fault::Unterminated);
    }
}
