//! Output that is safe on a terminal, whatever users have put into names and comments.

/// Whether a character prints as itself: no control, line separator or direction override.
pub fn is_plain(character: char) -> bool {
    matches!(character, ' '..='~')
        || character.is_alphanumeric()
        || character.escape_debug().len() == 1
}

/// Replaces unprintable characters with escapes such as `\n` and `\u{1b}`.
pub fn escaped(text: &str) -> String {
    let mut safe = String::with_capacity(text.len());
    for character in text.chars() {
        match is_plain(character) {
            true => safe.push(character),
            false => safe.extend(character.escape_debug()),
        }
    }
    safe
}

/// Shortens text that would wrap around the terminal and could pass for another row.
pub fn clipped(text: &str, width: usize) -> String {
    let safe = escaped(text);
    match safe.char_indices().nth(width) {
        Some((end, _)) => format!("{}...", &safe[..end]),
        None => safe,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOSTILE: &str = "a\n\r\x1b[2J\u{9b}\u{7f}\u{202e}\u{2028}\"é語\\";

    #[test]
    fn controls_are_escaped_and_letters_are_kept() {
        assert_eq!(escaped(HOSTILE), r#"a\n\r\u{1b}[2J\u{9b}\u{7f}\u{202e}\u{2028}"é語\"#);
        assert_eq!(clipped("éééé", 2), "éé...");
    }
}
