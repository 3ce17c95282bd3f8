//! `slurm.to_json`, `from_json`, `to_yaml` and `from_yaml`.

use flurm_rt_tokio::LuaData;
use serde_json::Value as Json;

use super::error::DocumentError;
use super::values::{as_text, kind, record, sequence, text};
use super::yaml;

pub(super) fn from_json(source: &LuaData) -> Result<LuaData, DocumentError> {
    let parsed = serde_json::from_str(&source_text(source)?);
    of_json(&parsed.map_err(DocumentError::Json)?, 0)
}

pub(super) fn to_json(value: &LuaData) -> Result<LuaData, DocumentError> {
    Ok(text(&json(value)?.to_string()))
}

pub(super) fn from_yaml(source: &LuaData) -> Result<LuaData, DocumentError> {
    let parsed = yaml::parse(&source_text(source)?);
    of_json(&parsed.map_err(|error| DocumentError::Yaml(Box::new(error)))?, 0)
}

pub(super) fn to_yaml(value: &LuaData) -> Result<LuaData, DocumentError> {
    Ok(text(&yaml::write(&json(value)?)))
}

fn source_text(source: &LuaData) -> Result<String, DocumentError> {
    as_text(source).ok_or_else(|| DocumentError::NotText(kind(source).to_owned()))
}

/// Returns the depth of a table's entries.
fn deeper(depth: usize) -> Result<usize, DocumentError> {
    match depth < LuaData::DEPTH_MAX {
        true => Ok(depth + 1),
        false => Err(DocumentError::TooDeep(LuaData::DEPTH_MAX)),
    }
}

fn of_json(value: &Json, depth: usize) -> Result<LuaData, DocumentError> {
    let inner = |value| of_json(value, deeper(depth)?);
    Ok(match value {
        Json::Null => LuaData::Nil,
        Json::Bool(truth) => LuaData::Boolean(*truth),
        Json::Number(number) => number.as_f64().map_or(LuaData::Nil, LuaData::Number),
        Json::String(value) => text(value),
        Json::Array(items) => sequence(1, items.iter().map(inner).collect::<Result<Vec<_>, _>>()?),
        Json::Object(entries) => {
            let entries = entries.iter().map(|(key, value)| Ok((key.as_str(), inner(value)?)));
            record(entries.collect::<Result<Vec<_>, DocumentError>>()?)
        }
    })
}

/// Converts a key to a string, since Slurm's documents have no other keys.
fn name(key: &LuaData) -> Result<String, DocumentError> {
    as_text(key).ok_or_else(|| DocumentError::InvalidKey(kind(key).to_owned()))
}

/// Converts a value. A table is a list if its keys are 1 to its length, so an empty one is too.
fn json(value: &LuaData) -> Result<Json, DocumentError> {
    Ok(match value {
        LuaData::Nil => Json::Null,
        LuaData::Boolean(truth) => Json::Bool(*truth),
        LuaData::Number(number) => LuaData::whole(*number).map_or(Json::from(*number), Json::from),
        LuaData::Text(bytes) => Json::String(flurm_wire::text::from_bytes(bytes)),
        LuaData::Table(entries) => {
            let position = |key: &LuaData| match key {
                LuaData::Number(number) => usize::try_from(LuaData::whole(*number)? - 1).ok(),
                _ => None,
            };
            if entries.iter().all(|(key, _)| position(key).is_some_and(|at| at < entries.len())) {
                let mut items: Vec<_> = entries.iter().collect();
                items.sort_by_key(|(key, _)| position(key));
                Json::Array(items.iter().map(|(_, item)| json(item)).collect::<Result<_, _>>()?)
            } else {
                let entries = entries.iter().map(|(key, value)| Ok((name(key)?, json(value)?)));
                Json::Object(entries.collect::<Result<_, DocumentError>>()?)
            }
        }
        LuaData::Opaque => return Err(DocumentError::Unconvertible(kind(value).to_owned())),
    })
}
