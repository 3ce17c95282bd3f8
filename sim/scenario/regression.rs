//! `expect.regression_seeds`: seeds that `flurm-sim run` adds to its range because they once failed.

use std::path::Path;

use toml::de::{DeTable, DeValue};

const KEY: &str = "regression_seeds";

/// Reads the regression seeds of a scenario file.
pub(crate) fn load(path: &Path) -> Result<Vec<u64>, String> {
    let text = std::fs::read_to_string(path)
        .map_err(|error| format!("could not read {}: {error}", path.display()))?;
    Ok(extract(&text)?.1)
}

/// Returns the scenario without the key, with its line numbers unchanged, and the seeds.
pub(super) fn extract(text: &str) -> Result<(String, Vec<u64>), String> {
    let root = DeTable::parse(text).map_err(|error| error.to_string())?;
    let expect = root.get_ref().get("expect").and_then(|value| value.get_ref().as_table());
    let Some((key, value)) = expect.and_then(|table| table.get_key_value(KEY)) else {
        return Ok((text.to_owned(), Vec::new()));
    };
    let (before, after) = (&text[..key.span().start], &text[value.span().end..]);
    let starts_line = before.trim_end_matches([' ', '\t']).ends_with('\n');
    let seed = |value: &DeValue<'_>| {
        let number = value.as_integer()?;
        u64::from_str_radix(number.as_str(), number.radix()).ok()
    };
    let list = value.get_ref().as_array().filter(|_| starts_line);
    let seeds: Vec<u64> = list
        .and_then(|list| list.iter().map(|item| seed(item.get_ref())).collect())
        .ok_or_else(|| format!("{KEY} must be a list of seeds on its own line under [expect]"))?;
    let line_breaks: String = text[value.span()].matches('\n').collect();
    Ok(([before, &line_breaks, after].concat(), seeds))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_are_extracted_and_line_numbers_kept() {
        let found = extract("[expect]\nregression_seeds = [3,\n 1_000]\na = 1").unwrap();
        assert_eq!(found, ("[expect]\n\n\na = 1".to_owned(), vec![3, 1000]));
        assert!(
            extract("[expect]\nregression_seeds = [-1]").unwrap_err().contains("list of seeds")
        );
    }
}
