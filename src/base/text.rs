//! Arbitrary bytes in a `String`. Slurm's strings are C strings and FLURM's are UTF-8, so invalid
//! bytes are escaped on the way in and restored on the way out: to the wire, to files and to processes.

/// A byte `b` (0x80 or above) that is not part of valid UTF-8 becomes the character `ESCAPE + b`,
/// at the very end of the last private-use plane.
const ESCAPE: u32 = 0x10_ff00;
/// The first byte of every escaped character in UTF-8.
const ESCAPE_LEAD: u8 = 0xf4;
const ESCAPED_FIRST: char = '\u{10ff80}';
const ESCAPED_LAST: char = '\u{10ffff}';

/// Returns `false` if `bytes` certainly hold no escaped character.
#[inline]
pub fn may_be_escaped(bytes: &[u8]) -> bool {
    bytes.contains(&ESCAPE_LEAD)
}

/// Converts arbitrary bytes to a string, reversibly.
pub fn from_bytes(bytes: &[u8]) -> String {
    match std::str::from_utf8(bytes) {
        Ok(text) if text.is_ascii() || !may_be_escaped(bytes) => text.to_owned(),
        _ => escaped(bytes),
    }
}

/// Slow path of [`from_bytes`], for input that may need escaping.
fn escaped(bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            if (ESCAPED_FIRST..=ESCAPED_LAST).contains(&c) {
                let mut buffer = [0; 4];
                escape(c.encode_utf8(&mut buffer).as_bytes(), &mut text);
            } else {
                text.push(c);
            }
        }
        escape(chunk.invalid(), &mut text);
    }
    text
}

/// Inverse of [`from_bytes`].
pub fn to_bytes(text: &str) -> Vec<u8> {
    if !may_be_escaped(text.as_bytes()) {
        return text.as_bytes().to_vec();
    }
    let mut bytes = Vec::with_capacity(text.len());
    for c in text.chars() {
        if (ESCAPED_FIRST..=ESCAPED_LAST).contains(&c) {
            bytes.push((u32::from(c) & 0xff) as u8);
        } else {
            let mut buffer = [0; 4];
            bytes.extend_from_slice(c.encode_utf8(&mut buffer).as_bytes());
        }
    }
    bytes
}

fn escape(bytes: &[u8], text: &mut String) {
    for byte in bytes {
        let c = char::from_u32(ESCAPE + u32::from(*byte));
        text.push(c.expect("bytes outside UTF-8 are 0x80 or above, inside the plane"));
    }
}
