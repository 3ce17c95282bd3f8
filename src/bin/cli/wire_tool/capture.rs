//! Capture files: binary, or one of several hexadecimal formats.

use std::io::Read;
use std::path::Path;

use flurm_base::hex;
use flurm_wire::Release;
use flurm_wire::stream::{Framing, Stream, StreamItem};

use super::WireError;

/// Maximum number of bytes read from a capture.
const CAPTURE_BYTES_MAX: u64 = 1 << 30;
/// Bytes in a line of a stored capture.
const LINE_BYTES: usize = 64;
/// Comment prefix that starts a persistent connection. The release follows it, or defaults to the
/// name of the file's directory.
const PERSISTENT: &str = "persistent ";

/// Reads a capture and splits it into frames. A truncated last frame is included.
pub(super) fn read(file: &str, framing: Framing) -> Result<Vec<StreamItem>, WireError> {
    let dir = Path::new(file).parent().and_then(Path::file_name);
    let dir = dir.and_then(|name| Release::from_name(&name.to_string_lossy()));
    let bytes = match file {
        "-" => bounded(std::io::stdin().lock()),
        _ => std::fs::File::open(Path::new(file)).and_then(bounded),
    };
    let bytes = bytes.map_err(|source| WireError::Read { file: file.to_owned(), source })?;
    let parts = match std::str::from_utf8(&bytes).ok().and_then(|text| of_text(text, framing, dir))
    {
        Some(parts) => parts,
        None => vec![(framing, bytes)],
    };
    Ok(parts.into_iter().flat_map(|(framing, bytes)| pieces(framing, &bytes)).collect())
}

fn bounded(source: impl Read) -> std::io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    source.take(CAPTURE_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(bytes)
}

fn pieces(framing: Framing, bytes: &[u8]) -> Vec<StreamItem> {
    let mut stream = Stream::new(framing);
    let mut pieces = stream.push(bytes);
    let rest = stream.unfinished().to_vec();
    if !rest.is_empty() {
        pieces.push(match stream.speech() {
            Framing::Persistent(release) => StreamItem::Persistent(release, rest),
            Framing::Frames => StreamItem::Frame(rest),
            Framing::Channel => StreamItem::Channel(rest),
            Framing::Raw => StreamItem::Raw(rest),
        });
    }
    pieces
}

/// Decodes hexadecimal text into sections with their framing; `None` if it is not hexadecimal.
fn of_text(text: &str, framing: Framing, dir: Option<Release>) -> Option<Vec<(Framing, Vec<u8>)>> {
    let mut parts = vec![(framing, Vec::new())];
    let mut is_dump = false;
    for line in text.lines() {
        if let Some(comment) = line.strip_prefix('#') {
            let persistent = comment.trim_start().strip_prefix(PERSISTENT);
            let release = persistent.and_then(|name| Release::from_name(name).or(dir));
            if let Some(release) = release {
                parts.push((Framing::Persistent(release), Vec::new()));
            }
            continue;
        }
        let digits: String = digits_of(line, &mut is_dump).split_ascii_whitespace().collect();
        parts.last_mut().expect("never empty").1.extend(hex::decode(&digits)?);
    }
    parts.retain(|(_, bytes)| !bytes.is_empty());
    Some(parts)
}

/// Extracts the hex digits of a line. `xxd` prints `offset:` first and ASCII after two spaces.
/// `hexdump -C` prints a bare offset, ASCII between bars, and the total length on the last line.
fn digits_of<'a>(line: &'a str, is_dump: &mut bool) -> &'a str {
    let is_offset = |word: &str| word.len() >= 7 && word.bytes().all(|b| b.is_ascii_hexdigit());
    if let Some((offset, rest)) = line.split_once(": ")
        && is_offset(offset)
    {
        return rest.split("  ").next().unwrap_or_default();
    }
    let rest = line.split('|').next().unwrap_or_default();
    match rest.split_once("  ") {
        Some((offset, digits)) if is_offset(offset) => {
            *is_dump = true;
            digits
        }
        None if *is_dump && is_offset(line) => "",
        _ => rest,
    }
}

/// Formats a capture file.
pub(super) fn to_text(comments: &[String], persistent: Option<Release>, bytes: &[u8]) -> String {
    let mut text = String::with_capacity(bytes.len() * 2 + 200);
    for comment in comments {
        for line in comment.lines() {
            text.push_str("# ");
            text.push_str(line);
            text.push('\n');
        }
    }
    if let Some(release) = persistent {
        text.push_str(&format!("# {PERSISTENT}{release}\n"));
    }
    for line in bytes.chunks(LINE_BYTES) {
        text.push_str(&hex::encode(line));
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bytes(text: &str) -> Option<Vec<u8>> {
        let parts = of_text(text, Framing::Frames, None)?;
        Some(parts.into_iter().flat_map(|(_, bytes)| bytes).collect())
    }

    #[test]
    fn dumps_of_several_tools_are_read() {
        let expected = Some((0..20).collect::<Vec<u8>>());
        let plain = "# what\n000102030405060708090a0b0c0d0e0f\n10111213\n";
        let xxd = "00000000: 0001 0203 0405 0607 0809 0a0b 0c0d 0e0f  ................\n\
                   00000010: 1011 1213                                ....\n";
        let hexdump = "00000000  00 01 02 03 04 05 06 07  08 09 0a 0b 0c 0d 0e 0f  |................|\n\
                       00000010  10 11 12 13                                       |....|\n\
                       00000014\n";
        for text in [plain, xxd, hexdump] {
            assert_eq!(bytes(text), expected, "{text}");
        }
        assert_eq!(bytes("not hexadecimal"), None);
    }

    #[test]
    fn a_stored_capture_is_read_back() {
        let mut sent: Vec<u8> = (0..192).collect();
        // The last line looks like an offset.
        sent.extend([0; 4]);
        let text = to_text(&["a\nb".to_owned()], Some(Release::V24_11), &sent);
        assert!(text.starts_with("# a\n# b\n# persistent 24.11\n"), "{text}");
        let parts = of_text(&text, Framing::Frames, None).unwrap();
        assert_eq!(parts, [(Framing::Persistent(Release::V24_11), sent)]);
        let text = "# persistent connection with slurmdbd\n0102\n";
        let parts = of_text(text, Framing::Frames, Some(Release::V26_05)).unwrap();
        assert_eq!(parts, [(Framing::Persistent(Release::V26_05), vec![1, 2])]);
    }
}
