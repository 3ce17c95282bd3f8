//! Splits a filter into conditions: `FIELD OPERATOR VALUE[,VALUE...]`, without spaces.

use super::query::QueryError;

/// Longest filter or search.
pub(super) const TEXT_BYTES_MAX: usize = 4_096;
/// Most values in a filter, over all conditions.
const VALUES_MAX: usize = 64;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Operator {
    Equal,
    Contains,
    Less,
    AtMost,
    Greater,
    AtLeast,
}

/// Each operator and whether it is negated. Longer ones precede their prefixes.
const OPERATORS: [(&str, Operator, bool); 9] = [
    ("!=", Operator::Equal, true),
    ("!~", Operator::Contains, true),
    ("<=", Operator::AtMost, false),
    (">=", Operator::AtLeast, false),
    ("==", Operator::Equal, false),
    ("=", Operator::Equal, false),
    ("~", Operator::Contains, false),
    ("<", Operator::Less, false),
    (">", Operator::Greater, false),
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Condition<'a> {
    pub(super) field: &'a str,
    pub(super) operator: Operator,
    pub(super) is_negated: bool,
    /// Never empty.
    pub(super) values: Vec<&'a str>,
}

pub(super) fn conditions(filter: &str) -> Result<Vec<Condition<'_>>, QueryError> {
    if filter.len() > TEXT_BYTES_MAX {
        let text = format!("the filter is longer than {TEXT_BYTES_MAX} bytes");
        return Err(QueryError::invalid(text));
    }
    let (mut all, mut rest) = (Vec::new(), filter.trim_start());
    while !rest.is_empty() {
        let (condition, after) = condition(rest)?;
        all.push(condition);
        rest = after.trim_start();
    }
    if all.iter().map(|condition| condition.values.len()).sum::<usize>() > VALUES_MAX {
        return Err(QueryError::invalid(format!("the filter has more than {VALUES_MAX} values")));
    }
    Ok(all)
}

/// Parses the first condition, and returns the text after it.
fn condition(text: &str) -> Result<(Condition<'_>, &str), QueryError> {
    let end = text.find(|c: char| !c.is_ascii_alphanumeric() && c != '_').unwrap_or(text.len());
    let (field, rest) = text.split_at(end);
    let found = OPERATORS.iter().find(|(sign, ..)| !field.is_empty() && rest.starts_with(sign));
    let Some(&(sign, operator, is_negated)) = found else {
        let word = text.split_whitespace().next().unwrap_or(text);
        return Err(QueryError::invalid(format!(
            "`{word}` is not a condition; write FIELD=VALUE without spaces, or use one of \
             != ~ !~ < <= > >="
        )));
    };
    let (mut values, mut rest) = (Vec::new(), &rest[sign.len()..]);
    loop {
        let (value, after) =
            value(rest).map_err(|why| QueryError::invalid(format!("`{field}{sign}` {why}")))?;
        values.push(value);
        match after.strip_prefix(',') {
            Some(next) => rest = next,
            None => return Ok((Condition { field, operator, is_negated, values }, after)),
        }
    }
}

/// Parses one value, and returns the text after it. A comma in brackets belongs to a hostlist.
fn value(text: &str) -> Result<(&str, &str), &'static str> {
    if let Some(quote) = text.chars().next().filter(|first| matches!(first, '"' | '\'')) {
        let (value, after) = text[1..].split_once(quote).ok_or("has no closing quote")?;
        let is_separated = after.chars().next().is_none_or(|c| c == ',' || c.is_whitespace());
        return is_separated.then_some((value, after)).ok_or("has text after the closing quote");
    }
    let mut depth = 0usize;
    let is_end = |c: char| {
        depth = match c {
            '[' => depth + 1,
            ']' => depth.saturating_sub(1),
            _ => depth,
        };
        c.is_whitespace() || c == ',' && depth == 0
    };
    match text.find(is_end).unwrap_or(text.len()) {
        0 => Err("lacks a value; \"\" is the empty text"),
        end => Ok(text.split_at(end)),
    }
}
