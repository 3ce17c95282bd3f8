//! Checks reply layouts against real Slurm clients. A client is served a reply with a distinct
//! value in every field, then the same reply with one value altered. The change in its output shows
//! which field it read.
//!
//! `decoders/<release>/<case>.txt` records each declared field with the client's output before and
//! after. A moved or resized field affects all later ones, so by default every fourth value is
//! altered, at a different phase in each release. `EVERY=1` alters all values, `UPDATE=1` also
//! rewrites the files, and `CASE=node,job` selects cases by prefix.
//!
//! Needs munge and Debian's clients: 22.05 installed, 24.11 and 26.05 in side roots.

#![expect(clippy::unwrap_used, reason = "tests panic on errors")]

#[path = "decoders/accounting.rs"]
mod accounting;
#[path = "decoders/actions.rs"]
mod actions;
#[path = "decoders/cases.rs"]
mod cases;
#[path = "decoders/client.rs"]
mod client;
#[path = "decoders/munge.rs"]
mod munge;
#[path = "decoders/nodes.rs"]
mod nodes;
#[path = "decoders/outcomes.rs"]
mod outcomes;
#[path = "decoders/output.rs"]
mod output;
#[path = "decoders/report.rs"]
mod report;
#[path = "decoders/serve.rs"]
mod serve;
#[path = "decoders/side.rs"]
mod side;

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;

use cases::{Answer, CASES, Case, Sample};
use client::Clients;
use flurm_base::BoxError;
use flurm_wire::{Gen, Json, Release};
use output::Shown;
use serve::Server;

/// One value in so many is altered.
const ONE_IN: u64 = 4;
/// Bound on the values in a reply; more indicates a sampler that uses randomness.
const VALUES_MAX: u64 = 900;

fn all() -> impl Iterator<Item = &'static Case> {
    CASES
        .iter()
        .chain(nodes::CASES)
        .chain(outcomes::CASES)
        .chain(actions::CASES)
        .chain(accounting::CASES)
}

/// Returns a message's values by field path.
fn fields(message: &Answer) -> BTreeMap<String, String> {
    let mut json = Json::default();
    message.view(&mut json);
    let value = serde_json::from_str(json.text()).unwrap();
    let mut fields = BTreeMap::new();
    let mut put = |path: &str, value: &str| {
        let mut path = path.to_owned();
        while fields.contains_key(&path) {
            path.push('+');
        }
        fields.insert(path, value.to_owned());
    };
    output::flatten("", &value, &mut put);
    fields
}

/// Lists the fields that differ between two messages.
fn altered(before: &BTreeMap<String, String>, after: &BTreeMap<String, String>) -> Vec<String> {
    let differ = |(name, value): (&String, &String)| {
        let new = after.get(name).map_or("gone", String::as_str);
        (value != new).then(|| format!("{name}: {value} → {new}"))
    };
    before.iter().filter_map(differ).collect()
}

fn ask(
    server: &Server,
    clients: &Clients,
    case: &Case,
    message: Answer,
) -> Result<Shown, BoxError> {
    server.set_replies(vec![(case.asks, clients.seal(message))]);
    let part = match case.sample {
        Sample::Controller(_) => "",
        Sample::Accounting(_) => "accounting",
        Sample::Sealed(_) => "sealed",
    };
    clients.run(part, case.command, case.fails).and_then(|text| output::parse(case.form, &text))
}

/// A client's response to one altered value.
struct Verdict {
    /// The declared field and its change.
    field: String,
    /// The change in the client's output; `None` if this value was skipped.
    printed: Option<String>,
}

fn is_set(name: &str) -> bool {
    std::env::var_os(name).is_some()
}

/// The verdicts of one release's client on one reply.
fn verdicts(
    release: Release,
    server: &Server,
    clients: &Clients,
    case: &Case,
) -> Result<Vec<Verdict>, BoxError> {
    let mut g = Gen::distinct(release);
    let base = case.sample.make(&mut g);
    let drawn = g.drawn();
    assert!(drawn < VALUES_MAX, "{}: {drawn} values", case.name);
    let shown = ask(server, clients, case, base.clone())?;
    let base = fields(&base);
    let every = is_set("EVERY") || is_set("UPDATE");
    let mut verdicts = Vec::new();
    for nth in 1..=drawn {
        let message = case.sample.make(&mut Gen::distinct(release).altering(nth));
        let field = altered(&base, &fields(&message)).join("; ");
        if field.is_empty() {
            continue;
        }
        let is_requested = every || (nth + release as u64 / 2).is_multiple_of(ONE_IN);
        let printed = is_requested.then(|| match ask(server, clients, case, message) {
            Ok(new) => {
                let changes = output::changes(&shown, &new, case.volatile);
                let lines: Vec<_> = changes.iter().map(|one| format!("    {one}\n")).collect();
                if lines.is_empty() { "    not shown\n".into() } else { lines.concat() }
            }
            Err(error) => format!("    refused: {}\n", error.to_string().trim()),
        });
        verdicts.push(Verdict { field, printed });
    }
    Ok(verdicts)
}

/// The first difference between the kept verdicts and new ones.
fn difference(stored: &str, fresh: &[Verdict]) -> Option<String> {
    let mut rest = stored.split_once('\n').map_or("", |(_, rest)| rest);
    let mut place = "the beginning";
    for (at, Verdict { field, printed }) in fresh.iter().enumerate() {
        let printed = printed.as_deref();
        let expected = format!("{field}\n{}", printed.unwrap_or_default());
        let Some(behind) = rest.strip_prefix(&expected) else {
            let was: String = rest.chars().take(expected.len() + 80).collect();
            return Some(format!("behind {place}:\nwas {was}\nis {expected}"));
        };
        let next = fresh.get(at + 1).map(|next| format!("\n{}\n", next.field));
        let skipped = match (printed, next) {
            (Some(_), _) => Some(0),
            // Skip the recorded output up to the next field.
            (None, Some(next)) => behind.find(&next).map(|at| at + 1),
            (None, None) => Some(behind.len()),
        };
        rest = &behind[skipped.unwrap_or(behind.len())..];
        place = field;
    }
    (!rest.is_empty()).then(|| format!("is without {rest}"))
}

#[expect(clippy::disallowed_methods, reason = "verdicts are kept in files")]
fn check_release(release: Release) {
    let server = Server::start();
    let clients = Clients::new(release, server.port);
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/decoders").join(release.name());
    let only = std::env::var("CASE").ok();
    let mut faults = Vec::new();
    for case in all().filter(|case| case.in_release(release)) {
        let is_one = |only: &str| only.split(',').any(|name| case.name.starts_with(name));
        if only.as_deref().is_some_and(|only| !is_one(only)) {
            continue;
        }
        let path = dir.join(format!("{}.txt", case.name));
        let fresh = match verdicts(release, &server, &clients, case) {
            Ok(fresh) => fresh,
            Err(error) => {
                faults.push(format!("{release} {}: refused as a whole: {error}", case.name));
                continue;
            }
        };
        if is_set("UPDATE") {
            let mut text = format!("# {}\n", case.command[..case.command.len().min(4)].join(" "));
            for Verdict { field, printed } in &fresh {
                writeln!(text, "{field}").unwrap();
                text.push_str(printed.as_deref().unwrap_or_default());
            }
            std::fs::create_dir_all(&dir).unwrap();
            std::fs::write(&path, &text).unwrap();
            continue;
        }
        let stored = std::fs::read_to_string(&path).unwrap_or_default();
        let difference = difference(&stored, &fresh);
        faults.extend(difference.map(|text| format!("{}: {text}", path.display())));
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn generated_doc_has_a_check_or_reason_for_every_reply() {
    let (document, mut faults) = report::report(all());
    faults.extend(report::compare(&document));
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn clients_of_22_05_read_every_value_under_its_name() {
    check_release(Release::V22_05);
}

#[test]
fn clients_of_24_11_read_every_value_under_its_name() {
    check_release(Release::V24_11);
}

#[test]
fn clients_of_26_05_read_every_value_under_its_name() {
    check_release(Release::V26_05);
}
