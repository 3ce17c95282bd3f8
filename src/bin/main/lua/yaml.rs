//! Converts between YAML text and JSON values, for `slurm.from_yaml` and `slurm.to_yaml`.

use std::collections::BTreeMap;

use flurm_rt_tokio::LuaData;
use saphyr_parser::{Event, Parser, ScalarStyle};
use serde_json::Value as Json;

use super::error::DocumentError;

/// Limit on a document's memory in bytes, counting each copy that an alias makes. The text may come
/// from a user.
pub(super) const BYTES_MAX: usize = 16 << 20;

/// A list or mapping that has not ended.
struct Open {
    /// Of a mapping: keys and values, alternating.
    items: Vec<Json>,
    anchor: usize,
    /// The document's size when it began.
    bytes_before: usize,
}

/// Parses the first document.
pub(super) fn parse(text: &str) -> Result<Json, DocumentError> {
    let mut open: Vec<Open> = Vec::new();
    let mut anchors: BTreeMap<usize, (Json, usize)> = BTreeMap::new();
    let mut bytes = 0;
    for event in Parser::new_from_str(text) {
        let (event, _) = event?;
        let (value, anchor, bytes_before) = match event {
            Event::SequenceStart(anchor, _) | Event::MappingStart(anchor, _) => {
                if open.len() == LuaData::DEPTH_MAX {
                    return Err(DocumentError::YamlTooDeep(LuaData::DEPTH_MAX));
                }
                open.push(Open { items: Vec::new(), anchor, bytes_before: bytes });
                continue;
            }
            Event::SequenceEnd | Event::MappingEnd => {
                let Some(Open { items, anchor, bytes_before }) = open.pop() else { continue };
                let is_list = matches!(event, Event::SequenceEnd);
                (if is_list { Json::Array(items) } else { mapping(items) }, anchor, bytes_before)
            }
            Event::Scalar(text, style, anchor, _) => {
                bytes += text.len();
                (scalar(&text, style), anchor, bytes - text.len())
            }
            Event::Alias(anchor) => {
                let (value, size) =
                    anchors.get(&anchor).cloned().ok_or(DocumentError::AliasCycle)?;
                bytes += size;
                (value, 0, bytes - size)
            }
            _ => continue,
        };
        bytes += size_of::<Json>();
        if bytes > BYTES_MAX {
            return Err(DocumentError::TooLarge);
        }
        if anchor != 0 {
            anchors.insert(anchor, (value.clone(), bytes - bytes_before));
        }
        match open.last_mut() {
            Some(parent) => parent.items.push(value),
            None => return Ok(value),
        }
    }
    Ok(Json::Null)
}

fn mapping(items: Vec<Json>) -> Json {
    let mut items = items.into_iter();
    let entries = std::iter::from_fn(|| match (items.next()?, items.next()?) {
        (Json::String(key), value) => Some((key, value)),
        (key, value) => Some((key.to_string(), value)),
    });
    Json::Object(entries.collect())
}

/// Gives an unquoted scalar the type that it looks like.
fn scalar(text: &str, style: ScalarStyle) -> Json {
    match text.to_ascii_lowercase().as_str() {
        _ if style != ScalarStyle::Plain => text.into(),
        "" | "~" | "null" => Json::Null,
        "true" | "yes" => true.into(),
        "false" | "no" => false.into(),
        _ => text
            .parse()
            .ok()
            .and_then(serde_json::Number::from_f64)
            .map_or(text.into(), Json::Number),
    }
}

/// Writes a document in block style. Scalars are written as in JSON, which YAML includes.
pub(super) fn write(value: &Json) -> String {
    let mut text = String::from("---");
    write_at(value, 0, &mut text);
    text + "\n"
}

fn write_at(value: &Json, depth: usize, text: &mut String) {
    let entries: Vec<(String, &Json)> = match value {
        Json::Array(items) => items.iter().map(|item| ("-".to_owned(), item)).collect(),
        Json::Object(entries) => {
            entries.iter().map(|(key, value)| (format!("{}:", Json::from(&**key)), value)).collect()
        }
        _ => Vec::new(),
    };
    if entries.is_empty() {
        text.push_str(&format!(" {value}"));
    }
    for (head, value) in entries {
        text.push_str(&format!("\n{}{head}", "  ".repeat(depth)));
        write_at(value, depth + 1, text);
    }
}
