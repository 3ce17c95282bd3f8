//! The encoding of configuration files. Like Slurm's, they are bytes: comments and values need not
//! be UTF-8.

use std::io::{self, Read};

use crate::FILE_BYTES_MAX;

const BYTE_ORDER_MARK: char = '\u{feff}';

/// Converts a file's bytes to the text that a [`crate::Loader`] returns. Invalid UTF-8 is escaped
/// with [`flurm_base::text`].
///
/// # Errors
/// The file is UTF-16, of which no line could be read.
pub fn decode(bytes: &[u8]) -> io::Result<String> {
    match bytes {
        [0xff, 0xfe, ..] | [0xfe, 0xff, ..] | [1..=0x7f, 0, 1..=0x7f, 0, ..] => {
            Err(io::Error::new(io::ErrorKind::InvalidData, "the file is UTF-16; save it as UTF-8"))
        }
        _ => Ok(flurm_base::text::from_bytes(bytes)),
    }
}

/// Removes a leading byte order mark. Also returns whether there was one.
pub(crate) fn without_mark(text: &str) -> (&str, bool) {
    text.strip_prefix(BYTE_ORDER_MARK).map_or((text, false), |rest| (rest, true))
}

/// Whether lines end with a bare carriage return, so that a comment would hide the whole file.
pub(crate) fn has_bare_returns(text: &str) -> bool {
    let text = text.trim_end();
    !text.contains('\n') && text.contains('\r')
}

/// Reads and [decodes](decode) a file of at most [`FILE_BYTES_MAX`] bytes.
pub fn read_text(file: impl Read) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.take(FILE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes)?;
    if bytes.len() > FILE_BYTES_MAX {
        return Err(io::Error::other(format!("longer than {FILE_BYTES_MAX} bytes")));
    }
    decode(&bytes)
}
