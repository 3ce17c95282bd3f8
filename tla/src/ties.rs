//! Generates the table in `docs/development/specs.md` of which conformance check detects which
//! planted bug. The sources are the manifest (graphs and histories) and `scenarios/negative` (step
//! oracle); `ci/tla` and `ci/test planted` verify their claims.

use std::collections::BTreeMap;
use std::path::Path;

use serde::Deserialize;

use crate::manifest::Manifest;

/// Markers around the table.
const BEGIN: &str = "<!-- which tie sees which bug -->\n";
const END: &str = "<!-- made by `ci/docs` -->\n";

/// The relevant part of a scenario.
#[derive(Deserialize)]
struct Scenario {
    expect: Expect,
}

#[derive(Deserialize)]
struct Expect {
    planted: Option<String>,
    refused: Option<String>,
}

/// The checks that detect a bug.
#[derive(Default)]
struct Detections {
    graphs: Vec<String>,
    steps: Vec<String>,
    histories: Vec<String>,
}

fn list(names: &[String]) -> String {
    let quoted: Vec<String> = names.iter().map(|name| format!("`{name}`")).collect();
    if quoted.is_empty() { "–".into() } else { quoted.join(", ") }
}

/// The table.
///
/// # Errors
/// A scenario cannot be read, or has no bug.
fn table(manifest: &Manifest, negative: &Path) -> Result<String, String> {
    let all = flurm_base::planted::KNOWN.iter().chain(flurm_base::planted::GUARDS);
    let mut seen: BTreeMap<&str, Detections> =
        all.map(|(name, _)| (*name, Detections::default())).collect();
    for check in &manifest.check {
        for bug in &check.planted {
            let row = seen.get_mut(bug.as_str()).ok_or_else(|| format!("unknown bug {bug}"))?;
            row.graphs.push(check.name());
        }
    }
    let mut reported = manifest.histories.planted.clone();
    let files = std::fs::read_dir(negative).map_err(|error| error.to_string())?;
    for file in files {
        let path = file.map_err(|error| error.to_string())?.path();
        let text = std::fs::read_to_string(&path).map_err(|error| error.to_string())?;
        let scenario: Scenario = toml::from_str(&text).map_err(|error| error.to_string())?;
        let bug =
            scenario.expect.planted.ok_or_else(|| format!("{} plants none", path.display()))?;
        let row = seen.get_mut(bug.as_str()).ok_or_else(|| format!("unknown bug {bug}"))?;
        row.steps.extend(scenario.expect.refused);
        let name = path.file_stem().unwrap_or_default().to_string_lossy().into_owned();
        row.histories.extend(reported.remove(&name).into_iter().flatten());
    }
    if let Some(name) = reported.into_keys().next() {
        return Err(format!("there is no scenario negative/{name}"));
    }
    let mut text =
        String::from("| bug | graph of | step oracle | histories |\n|---|---|---|---|\n");
    let (some, none): (Vec<_>, Vec<_>) = seen.iter().partition(|(_, row)| {
        !(row.graphs.is_empty() && row.steps.is_empty() && row.histories.is_empty())
    });
    for (bug, row) in some {
        let (graphs, steps, histories) =
            (list(&row.graphs), list(&row.steps), list(&row.histories));
        text.push_str(&format!("| `{bug}` | {graphs} | {steps} | {histories} |\n"));
    }
    let none: Vec<String> = none.into_iter().map(|(bug, _)| String::from(*bug)).collect();
    text.push_str(&format!(
        "\nSeen by an oracle of the simulator, and by no tie: {}.\n",
        list(&none)
    ));
    Ok(text)
}

/// Replaces the table in the document.
fn renewed(document: &str, table: &str) -> Option<String> {
    let (before, rest) = document.split_once(BEGIN)?;
    let (_, after) = rest.split_once(END)?;
    Some(format!("{before}{BEGIN}{table}{END}{after}"))
}

#[test]
fn generated_doc_lists_the_checks() {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let path = here.join("../docs/development/specs.md");
    let document = std::fs::read_to_string(&path).unwrap();
    let manifest = Manifest::read(here).unwrap();
    let table = table(&manifest, &here.join("../scenarios/negative")).unwrap();
    let renewed =
        renewed(&document, &table).expect("docs/development/specs.md has a place for the table");
    if std::env::var_os("UPDATE").is_some() {
        std::fs::write(&path, &renewed).unwrap();
    }
    let text = "docs/development/specs.md is out of date: run `ci/docs`";
    assert!(std::fs::read_to_string(&path).unwrap() == renewed, "{text}");
}

/// The text of every specification.
fn specifications(dir: &Path) -> String {
    let mut text = String::new();
    for spec in std::fs::read_dir(dir).unwrap() {
        let Ok(files) = std::fs::read_dir(spec.unwrap().path()) else { continue };
        let files = files.map(|file| file.unwrap().path());
        for path in files.filter(|path| path.extension().is_some_and(|end| end == "tla")) {
            text.push_str(&std::fs::read_to_string(path).unwrap());
        }
    }
    text
}

/// Every expected action or invariant name is defined in a specification.
#[test]
fn refusals_are_named_as_the_specifications_name_them() {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    let text = specifications(here);
    let is_defined = |name: &String| {
        let (plain, with) = (format!("{name} =="), format!("{name}("));
        text.lines().any(|line| line.starts_with(&plain) || line.starts_with(&with))
    };
    let manifest = Manifest::read(here).unwrap();
    let of_histories = manifest.histories.planted.values().flatten();
    let of_altered = manifest.histories.altered.iter().flat_map(|altered| &altered.refused);
    let of_checks = manifest.check.iter().filter_map(|check| check.violates.as_ref());
    let mut names: Vec<String> = of_histories.chain(of_altered).chain(of_checks).cloned().collect();
    names.extend(crate::step::ACTIONS.iter().map(|(_, action)| String::from(*action)));
    for file in std::fs::read_dir(here.join("../scenarios/negative")).unwrap() {
        let text = std::fs::read_to_string(file.unwrap().path()).unwrap();
        let scenario: Scenario = toml::from_str(&text).unwrap();
        // `any` is a wildcard.
        names.extend(scenario.expect.refused.filter(|name| name != "any"));
    }
    names.retain(|name| !is_defined(name));
    assert_eq!(names, [""; 0], "no specification has these names");
    assert!(!is_defined(&String::from("Sta")), "a beginning is no name");
}
