//! The syntax of file name patterns in `--input`, `--output` and `--error` (sbatch(1)).

/// Largest zero-padding width, as in `%10j`.
const WIDTH_MAX: usize = 10;

/// Replaces each `%` symbol with `replacement(letter, width)`, where the width is 0 if none is given.
///
/// A symbol without a replacement stays, and a final lone `%` is dropped. A backslash anywhere
/// turns replacement off, and is removed.
pub fn expand(name: &str, replacement: impl Fn(char, usize) -> Option<String>) -> String {
    if name.contains('\\') {
        return name.replace('\\', "");
    }
    let (mut expanded, mut rest) = (String::with_capacity(name.len() + 16), name);
    while let Some((before, symbol)) = rest.split_once('%') {
        expanded.push_str(before);
        let (digits, after) =
            symbol.split_at(symbol.bytes().take_while(u8::is_ascii_digit).count());
        let mut letters = after.chars();
        let text = match (digits, letters.next()) {
            ("", None) => return expanded,
            ("", Some(letter)) => replacement(letter, 0),
            (_, None | Some('%')) => None,
            (_, Some(letter)) => {
                replacement(letter, digits.parse().unwrap_or(WIDTH_MAX).min(WIDTH_MAX))
            }
        };
        rest = letters.as_str();
        match text {
            Some(text) => expanded.push_str(&text),
            None => expanded.extend(["%", &symbol[..symbol.len() - rest.len()]]),
        }
    }
    expanded + rest
}
