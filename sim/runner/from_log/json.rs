//! Converts the replicated state to JSON, although some of its maps have tuples as keys.

use serde_value::Value;

pub(super) fn to_json<T: serde::Serialize>(value: &T) -> Result<serde_json::Value, String> {
    let convert = || -> Result<_, Box<dyn std::error::Error>> {
        let mut value = serde_value::to_value(value)?;
        stringify_keys(&mut value)?;
        Ok(serde_json::to_value(value)?)
    };
    convert().map_err(|error| format!("could not encode JSON: {error}"))
}

/// Replaces each key that is no string with its JSON text.
fn stringify_keys(value: &mut Value) -> serde_json::Result<()> {
    match value {
        Value::Option(Some(inner)) | Value::Newtype(inner) => stringify_keys(inner),
        Value::Seq(items) => items.iter_mut().try_for_each(stringify_keys),
        Value::Map(map) => std::mem::take(map).into_iter().try_for_each(|(key, mut item)| {
            let key = serde_json::to_value(key)?;
            let key = key.as_str().map_or_else(|| key.to_string(), str::to_owned);
            stringify_keys(&mut item)?;
            map.insert(Value::String(key), item);
            Ok(())
        }),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use flurm_base::JobId;
    use flurm_model::Cluster;

    use super::*;

    #[test]
    fn only_keys_that_json_does_not_allow_change() {
        let steps = Some([BTreeMap::from([((JobId(7), 0), BTreeMap::from([(JobId(8), "a")]))])]);
        assert_eq!(to_json(&steps).unwrap().to_string(), r#"[{"[7,0]":{"8":"a"}}]"#);
        let cluster = Cluster::default();
        assert_eq!(to_json(&cluster).unwrap(), serde_json::to_value(&cluster).unwrap());
    }
}
