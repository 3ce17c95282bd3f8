//! JSON, tables and lists of fields that are safe on a terminal.

use std::fmt::Write as _;

use flurm_base::terminal::{escaped, is_plain};
use serde::Serialize;

/// Formats JSON with a final newline. Unlike `serde_json` alone, it escapes C1 controls too.
pub(in crate::cli) fn json(value: &impl Serialize, is_indented: bool) -> String {
    let text = match is_indented {
        true => serde_json::to_string_pretty(value),
        false => serde_json::to_string(value),
    };
    let mut safe = String::new();
    for character in text.expect("a reply can be written as JSON").chars() {
        if character == '\n' || is_plain(character) {
            safe.push(character);
            continue;
        }
        for unit in character.encode_utf16(&mut [0; 2]) {
            write!(safe, "\\u{unit:04x}").expect("a string can be written");
        }
    }
    safe + "\n"
}

/// Lays out escaped cells in columns. An empty cell is shown as `-`.
pub(super) fn table<const N: usize>(
    header: [&str; N],
    rows: impl IntoIterator<Item = [String; N]>,
) -> String {
    let cell = |text: String| if text.is_empty() { String::from("-") } else { escaped(&text) };
    let rows: Vec<[String; N]> = rows.into_iter().map(|row| row.map(cell)).collect();
    crate::cli::operate::table(header, &rows)
}

/// Lays out one escaped value per line, omitting the empty ones.
pub(super) fn fields<'a>(pairs: impl IntoIterator<Item = (&'a str, String)>) -> String {
    let pairs: Vec<_> = pairs.into_iter().filter(|(_, value)| !value.is_empty()).collect();
    let width = pairs.iter().map(|(name, _)| name.len()).max().unwrap_or(0);
    let line =
        |(name, value): &(&str, String)| format!("{:width$}  {}\n", escaped(name), escaped(value));
    pairs.iter().map(line).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOSTILE: &str = "a\n\r\x1b[2J\u{9b}\u{7f}\u{202e}\u{2028}\"é語\\";

    #[test]
    fn json_has_no_controls_and_keeps_its_value() {
        let text = json(&HOSTILE, false);
        assert_eq!(escaped(text.trim_end()), text.trim_end());
        assert_eq!(serde_json::from_str::<String>(&text).unwrap(), HOSTILE);
    }
}
