//! Checks the option table and generates `docs/reference/options.md` from it. To regenerate, run
//! `ci/docs`.

use std::collections::BTreeSet;

use flurm_wire::records::JobDesc;
use flurm_wire::{Errno, Record};

use crate::options::table::{OTHER_FIELDS, ROWS};
use crate::options::variables::VARIABLES;
use crate::options::{Effect, Row, refuse_unsupported};

const START: &str = "<!-- begin: made by `ci/docs` -->\n";
const END: &str = "<!-- end -->\n";

/// Slurm's text for the errors in the table.
fn error_text(errno: Errno) -> &'static str {
    match errno {
        Errno::ESLURM_NOT_SUPPORTED => "Requested operation not supported on this system",
        Errno::ESLURM_PORTS_INVALID => "Requires more ports than can be reserved",
        other => panic!("add Slurm's text for {other}"),
    }
}

fn line(row: &Row) -> String {
    let names: Vec<String> = row.names.iter().map(|name| format!("`--{name}`")).collect();
    let effect = match row.effect {
        Effect::Honoured => "yes".to_owned(),
        Effect::Client => "by the client".to_owned(),
        Effect::Recorded => "recorded only".to_owned(),
        Effect::Step => "step option: [steps.md](../guide/steps.md)".to_owned(),
        Effect::Refused(rule) => format!("refused: {}", error_text(rule.errno)),
    };
    let shown: Vec<String> = match row.effect {
        Effect::Refused(rule) if !rule.example.is_empty() => {
            vec![format!("`options::unsupported_options_are_refused` with `{}`", rule.example)]
        }
        _ => row.tests.iter().map(|test| format!("`{test}`")).collect(),
    };
    let note = if row.note.is_empty() { "–" } else { row.note };
    let shown = if shown.is_empty() { "–".to_owned() } else { shown.join(", ") };
    format!("| {} | {effect} | {note} | {shown} |\n", names.join(", "))
}

/// Renders the table of input environment variables.
fn variables() -> String {
    let head = "\n| option | input environment variables of sbatch, salloc and srun (`options::input_variables_set_options`) |\n|---|---|\n";
    VARIABLES.iter().fold(head.to_owned(), |text, (option, names)| {
        let names: Vec<String> = names.split(' ').map(|name| format!("`{name}`")).collect();
        format!("{text}| `--{option}` | {} |\n", names.join(", "))
    })
}

fn manual() -> String {
    let mut rows: Vec<&Row> = ROWS.iter().collect();
    rows.sort_by_key(|row| (matches!(row.effect, Effect::Client | Effect::Step), row.names[0]));
    let head = "| option | supported | note | tested by |\n|---|---|---|---|\n";
    rows.into_iter().fold(head.to_owned(), |text, row| text + &line(row)) + &variables()
}

#[expect(clippy::disallowed_methods, reason = "tests compare a file with the table")]
fn check_page(name: &str, expected: &str) {
    let path = format!("{}/../../docs/reference/{name}", env!("CARGO_MANIFEST_DIR"));
    let text = std::fs::read_to_string(&path).unwrap();
    let (before, rest) = text.split_once(START).expect("the generated part begins");
    let (generated, after) = rest.split_once(END).expect("the generated part ends");
    if std::env::var("UPDATE").is_ok_and(|update| update == "1") {
        return std::fs::write(path, format!("{before}{START}{expected}{END}{after}")).unwrap();
    }
    assert!(generated == expected, "docs/reference/{name} is out of date: run `ci/docs`");
}

#[test]
fn generated_doc_lists_every_option() {
    check_page("options.md", &manual());
}

#[test]
fn generated_doc_lists_unsupported_options() {
    let names = |is_listed: fn(&Effect) -> bool| {
        let names = ROWS.iter().filter(|row| is_listed(&row.effect)).flat_map(|row| row.names);
        Vec::from_iter(names.map(|name| format!("`--{name}`"))).join(" ")
    };
    let refused = names(|effect| matches!(effect, Effect::Refused(_)));
    let recorded = names(|effect| matches!(effect, Effect::Recorded));
    check_page("capabilities.md", &format!("- Refused: {refused}\n- Only recorded: {recorded}\n"));
}

#[test]
fn table_covers_every_submission_field() {
    let mut placed: BTreeSet<&str> = OTHER_FIELDS.iter().map(|(field, _)| *field).collect();
    placed.extend(ROWS.iter().flat_map(|row| row.fields));
    let fields: BTreeSet<&str> = JobDesc::FIELDS.iter().map(|field| field.name).collect();
    let forgotten: Vec<_> = fields.difference(&placed).collect();
    let invented: Vec<_> = placed.difference(&fields).collect();
    assert!(forgotten.is_empty() && invented.is_empty(), "{forgotten:?} {invented:?}");
}

#[test]
fn options_are_unique_and_tested() {
    let mut names = BTreeSet::new();
    for row in ROWS {
        for name in row.names {
            assert!(names.insert(*name), "--{name} is listed twice");
        }
        if let Effect::Honoured = row.effect {
            assert!(!row.tests.is_empty(), "no test covers --{}", row.names[0]);
        }
    }
    for (option, _) in VARIABLES {
        assert!(names.contains(option), "variables are listed for unknown option --{option}");
    }
}

#[test]
fn only_unsupported_options_are_refused() {
    assert_eq!(refuse_unsupported(&JobDesc::default()), Ok(()));
    let ports = JobDesc { resv_port_cnt: 5, ..JobDesc::default() };
    let refused = refuse_unsupported(&ports).expect_err("--resv-ports");
    assert!(refused.text.starts_with("--resv-ports"), "{}", refused.text);
    let cpus = JobDesc { tres_per_task: Some("cpu:2".into()), ..JobDesc::default() };
    assert_eq!(refuse_unsupported(&cpus), Ok(()));
}
