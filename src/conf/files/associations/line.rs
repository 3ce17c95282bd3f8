//! The syntax of one line: `Kind - 'name':Option=value:Option='value'`.

#[derive(Debug, thiserror::Error)]
pub(super) enum LineError {
    #[error(
        "expected `Cluster`, `Parent`, `Account`, `User`, `QOS` or `Resource`, then ` - ` and a name"
    )]
    Head,
    #[error("the quote in `{0}` is not closed")]
    OpenQuote(String),
    #[error("`{0}` is not `name=value`")]
    NotOption(String),
    #[error("`{0}` has typographic quotes; use '")]
    TypographicQuotes(String),
}

/// A line that is not blank.
pub(super) struct Line {
    /// The first word, in lower case.
    pub(super) kind: String,
    pub(super) name: String,
    pub(super) options: Vec<LineOption>,
}

/// One `name=value` of a line.
pub(super) struct LineOption {
    /// In lower case.
    pub(super) name: String,
    /// Not empty. `name+=a,b` has the value `+a,+b`.
    pub(super) value: String,
}

/// Parses a line, and those of `rest` that a trailing backslash joins to it.
pub(super) fn read<'t>(
    first: &'t str,
    mut rest: impl Iterator<Item = &'t str>,
) -> Result<Option<Line>, LineError> {
    let mut pieces = Vec::new();
    let mut last = String::new();
    let mut next = Some(first);
    while let Some(text) = next {
        split(text.trim(), &mut pieces, &mut last)?;
        let continued = last.trim_end().strip_suffix('\\').map(str::len);
        continued.inspect(|length| last.truncate(*length));
        next = continued.and_then(|_| rest.next());
    }
    pieces.push(last);
    pieces.retain(|piece| !piece.trim().is_empty());
    let Some((head, pieces)) = pieces.split_first() else { return Ok(None) };
    let (kind, name) = head.split_once('-').ok_or(LineError::Head)?;
    let name = unquoted(name)?;
    if name.is_empty() {
        return Err(LineError::Head);
    }
    let mut options = Vec::new();
    for piece in pieces {
        options.extend(option(piece)?);
    }
    Ok(Some(Line { kind: kind.trim().to_ascii_lowercase(), name: name.to_owned(), options }))
}

/// Splits `text` at the colons between options, up to a comment. `last` is the unfinished piece.
fn split(text: &str, pieces: &mut Vec<String>, last: &mut String) -> Result<(), LineError> {
    let mut rest = text;
    while let Some(letter) = rest.chars().next() {
        let after = &rest[letter.len_utf8()..];
        let taken = match letter {
            '#' => break,
            '\\' if after.starts_with('#') => {
                last.push('#');
                rest = &after[1..];
                continue;
            }
            ':' if !continues_value(last, after) => {
                pieces.push(std::mem::take(last));
                rest = after;
                continue;
            }
            '\'' | '"' if last.trim_end().ends_with(['=', '-', ',']) => {
                let end = closing_quote(after, letter);
                end.ok_or_else(|| LineError::OpenQuote(format!("{last}{rest}")))? + 2
            }
            _ => letter.len_utf8(),
        };
        last.push_str(&rest[..taken]);
        rest = &rest[taken..];
    }
    Ok(())
}

/// The offset of the quote that ends a value. A dump does not escape quotes within a value.
fn closing_quote(text: &str, quote: char) -> Option<usize> {
    text.match_indices(quote).map(|(at, _)| at).find(|at| {
        let after = text[at + 1..].trim_start();
        after.is_empty() || after.starts_with([':', '#', ',', '\\'])
    })
}

/// Whether a colon belongs to an unquoted value: `gres/gpu:a100=2` or `1:30:00`.
fn continues_value(before: &str, after: &str) -> bool {
    let Some((name, value)) = before.split_once('=') else { return false };
    let item = value.rsplit([',', '=', ':']).next().unwrap_or_default();
    let is_typed = name.to_ascii_lowercase().contains("tres")
        && item.contains('/')
        && !value.ends_with(['\'', '"']);
    let is_digit = |letter: char| letter.is_ascii_digit();
    is_typed || value.ends_with(is_digit) && after.starts_with(is_digit)
}

/// Parses `name=value`. A dump writes an unset value as nothing or as `(null)`.
fn option(piece: &str) -> Result<Option<LineOption>, LineError> {
    let (name, value) = piece.split_once('=').ok_or_else(|| LineError::NotOption(piece.into()))?;
    let (name, value) = (name.trim().to_ascii_lowercase(), unquoted(value)?);
    if value.is_empty() || value == "(null)" {
        return Ok(None);
    }
    let bare = name.trim_end_matches(['+', '-']);
    let value = match (&name[bare.len()..], bare) {
        (sign @ ("+" | "-"), "qos" | "qoslevel") | (sign @ "-", "flags" | "preempt") => {
            let signed: Vec<String> =
                value.split(',').map(|item| format!("{sign}{}", item.trim())).collect();
            signed.join(",")
        }
        _ => value.to_owned(),
    };
    Ok(Some(LineOption { name: bare.to_owned(), value }))
}

fn unquoted(text: &str) -> Result<&str, LineError> {
    let text = text.trim();
    if text.starts_with(['‘', '’', '“', '”']) {
        return Err(LineError::TypographicQuotes(text.into()));
    }
    let inner = |quote: char| text.strip_prefix(quote).and_then(|rest| rest.strip_suffix(quote));
    Ok(inner('\'').or_else(|| inner('"')).unwrap_or(text))
}
