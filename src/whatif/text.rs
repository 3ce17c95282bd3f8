//! Decodes a workload file as editors and shells of any system save it.

use super::error::WhatifError;

/// Signatures of files that are not text, with their remedies.
const BINARY: [(&[u8], &str); 5] = [
    (b"\x1f\x8b", "is compressed; run gunzip on it"),
    (b"BZh91AY", "is compressed; run bunzip2 on it"),
    (b"\xfd7zXZ", "is compressed; run unxz on it"),
    (b"\x28\xb5\x2f\xfd", "is compressed; run unzstd on it"),
    (b"PK\x03\x04", "is a ZIP archive or a spreadsheet; use the text that sacct -P prints"),
];

/// Returns the text with `\n` as line ends. Names that are not UTF-8 stay distinct.
pub(super) fn decode(bytes: &[u8]) -> Result<String, WhatifError> {
    if let Some((_, remedy)) = BINARY.iter().find(|(start, _)| bytes.starts_with(start)) {
        return Err(WhatifError::Binary(remedy));
    }
    let utf16 = |bytes: &[u8], unit: fn([u8; 2]) -> u16| {
        let units: Vec<u16> = bytes.as_chunks().0.iter().copied().map(unit).collect();
        String::from_utf16_lossy(&units)
    };
    let text = match bytes {
        [0xff, 0xfe, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xfe, 0xff, rest @ ..] => utf16(rest, u16::from_be_bytes),
        _ => flurm_wire::text::from_bytes(bytes),
    };
    if text.contains('\0') {
        return Err(WhatifError::NotText);
    }
    // Concatenated files have several byte order marks.
    let text = text.replace('\u{feff}', "");
    Ok(text.replace('\r', if text.contains('\n') { "" } else { "\n" }))
}
