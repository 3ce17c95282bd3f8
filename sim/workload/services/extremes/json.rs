//! Extreme values for any serde type, by changing the JSON form of an ordinary value.

use serde::de::DeserializeOwned;
use serde_json::Value;

use super::super::require;
use super::draw::Draw;

/// Checks that `examples` have every variant of the enum `T`. `probe` names an unknown variant, in
/// answer to which serde lists the known ones.
pub(super) fn covers<T: DeserializeOwned>(probe: Value, examples: &[Value]) -> Result<(), String> {
    let (name, text) = (std::any::type_name::<T>(), Value::from(examples).to_string());
    let error = T::deserialize(probe).err().map(|error| error.to_string()).unwrap_or_default();
    require(error.starts_with("unknown variant"), || format!("{name} lists no variants: {error}"))?;
    error.split('`').skip(3).step_by(2).try_for_each(|variant| {
        require(text.contains(&format!("\"{variant}\"")), || {
            format!("{name}::{variant} has no generator")
        })
    })
}

/// Collects the JSON pointers of the values within `value`; in an array, of the first element.
fn pointers(value: &Value, path: String, found: &mut Vec<String>) {
    if let Value::Object(fields) = value {
        return fields.iter().for_each(|(key, it)| pointers(it, format!("{path}/{key}"), found));
    }
    if let Some(first) = value.get(0) {
        pointers(first, format!("{path}/0"), found);
    }
    found.push(path);
}

/// A text that resembles `example`, or any other.
pub(super) fn extreme_text(example: &str, draw: &mut Draw) -> String {
    match draw.below(6) {
        0 => draw.repeated(&format!("{example},")) + example,
        1 => draw.repeated(&format!("{example} ")),
        2 => example.replace('1', &draw.u64().to_string()),
        3 => format!("{example}_[0-{}]", draw.u32()),
        4 => draw.hosts(),
        _ => draw.text(),
    }
}

fn extreme(value: &Value, draw: &mut Draw) -> Value {
    match value {
        Value::Bool(is_set) => (!is_set).into(),
        Value::String(text) => extreme_text(text, draw).into(),
        Value::Null if draw.one_in(2) => extreme_text("1", draw).into(),
        Value::Number(_) if draw.one_in(8) => i64::MIN.into(),
        Value::Null | Value::Number(_) => draw.u64().into(),
        Value::Array(_) | Value::Object(_) => {
            let item = value.get(0).cloned().unwrap_or_else(|| "n1".into());
            let count = draw.afford(draw.many, item.to_string().len());
            vec![item; count].into()
        }
    }
}

/// Changes some values of `example`, such that it remains a `T`.
pub(super) fn vary<T: DeserializeOwned>(example: &Value, draw: &mut Draw) -> Result<T, String> {
    let (mut value, mut paths) = (example.clone(), Vec::new());
    pointers(example, String::new(), &mut paths);
    draw.begin_request();
    for _ in 0..=draw.below(3 + paths.len() / 10) {
        let mut changed = value.clone();
        if let Some(slot) = changed.pointer_mut(&draw.pick(&paths)) {
            *slot = extreme(slot, draw);
        }
        if T::deserialize(&changed).is_ok() {
            value = changed;
        }
    }
    T::deserialize(value).map_err(|error| format!("the example {example} is invalid: {error}"))
}

#[cfg(test)]
mod tests {
    use flurm_host::admin::events::Mode;

    use super::*;

    #[test]
    fn a_variant_without_an_example_is_reported() {
        let examples = ["Probe", "Read", "Wait"].map(Value::from);
        assert_eq!(covers::<Mode>("?".into(), &examples), Ok(()));
        let text = covers::<Mode>("?".into(), &examples[1..]).unwrap_err();
        assert!(text.ends_with("Mode::Probe has no generator"), "{text}");
    }
}
