//! Compares the table with the daemons' dispatchers, and generates
//! `docs/reference/permissions.md`. To regenerate, run `ci/docs`.

#![expect(clippy::disallowed_methods, reason = "these tests compare files with the table")]

use std::collections::BTreeSet;

use flurm_wire::Errno;

use crate::table::{EACCES, EPERM};
use crate::{Check, Endpoint, Level, Private, Rule, Senders};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
const ENDPOINTS: [(Endpoint, &str); 4] = [
    (Endpoint::Controller, "Controller"),
    (Endpoint::Node, "Node daemon"),
    (Endpoint::StepdApi, "Step daemon: stepd API"),
    (Endpoint::StepdControl, "Step daemon: control socket"),
];
const START: &str = "<!-- generated: begin -->\n";

/// Makes `RequestPing` and `REQUEST_PING` equal.
fn folded(name: &str) -> String {
    name.replace('_', "").to_lowercase()
}

fn listed(endpoint: Endpoint) -> BTreeSet<String> {
    endpoint.rules().iter().map(|rule| folded(rule.name)).collect()
}

/// The identifiers that follow `prefix` in a source file of `host`.
fn matched(file: &str, prefix: &str) -> BTreeSet<String> {
    let text = std::fs::read_to_string(format!("{ROOT}/src/host/{file}")).unwrap();
    let word =
        |rest: &str| rest.split(|c: char| !c.is_alphanumeric() && c != '_').next().map(folded);
    text.split(prefix).skip(1).filter_map(word).collect()
}

fn messages(file: &str) -> BTreeSet<String> {
    matched(file, "Message::Request").iter().map(|name| format!("request{name}")).collect()
}

#[test]
fn each_request_has_one_rule() {
    for (endpoint, _) in ENDPOINTS {
        for rule in endpoint.rules() {
            assert_eq!(endpoint.rule(rule.request), Some(rule));
        }
        assert_eq!(listed(endpoint).len(), endpoint.rules().len());
    }
}

/// `flurm_ctld` checks the requests that the leader serves by sending every message type.
#[test]
fn dispatchers_and_rules_list_the_same_requests() {
    let node = ["mod", "batch", "kill"].map(|file| messages(&format!("node/dispatch/{file}.rs")));
    assert_eq!(BTreeSet::from_iter(node.into_iter().flatten()), listed(Endpoint::Node));
    assert_eq!(matched("stepd/api.rs", "request_type::"), listed(Endpoint::StepdApi));
    assert_eq!(matched("stepd/socket.rs", "byte == ["), listed(Endpoint::StepdControl));
    let local = messages("controller/rpc/local.rs");
    assert!(local.contains("requestping") && local.is_subset(&listed(Endpoint::Controller)));
}

const fn level(level: Level) -> &'static str {
    match level {
        Level::User => "any user",
        Level::Operator => "operators",
        Level::Administrator => "administrators",
        Level::SlurmUser => "SlurmUser",
    }
}

fn private(what: Private) -> String {
    format!("`PrivateData={}`", format!("{what:?}").to_lowercase())
}

fn check(check: Check) -> String {
    String::from(match check {
        Check::Owner => "the owner only",
        Check::OwnerOrRoot => "the owner, root",
        Check::OwnerOrSlurmUser => "the owner, SlurmUser",
        Check::OwnerOrOperator => "the owner, operators",
        Check::JobManager => "the owner, coordinators, operators",
        Check::Coordinator => "coordinators, operators",
        Check::JobViewer => "users who may see the job",
        Check::UnlessPrivate(what) => {
            return format!("any user; with {}, operators", private(what));
        }
        Check::Top => "operators; with `enable_user_top`, the owner",
        Check::Triggers => "SlurmUser; with `allow_user_triggers` and SlurmUser root, any user",
        Check::ReservationUser => {
            "operators; with `Flags=USER_DELETE` or `user_resv_delete`, the reservation's users"
        }
        Check::Configless => "with `enable_configless`, any user",
    })
}

fn error(errno: Errno) -> String {
    match errno {
        Errno::SLURM_SUCCESS => "no job is named".into(),
        EPERM => "`EPERM`".into(),
        EACCES => "`EACCES`".into(),
        _ => format!("`{}`", errno.name().expect("Slurm defines the errno")),
    }
}

fn rows(rule: &Rule) -> String {
    let (senders, refusal) = match rule.senders {
        Senders::Anyone => (level(Level::User).into(), String::new()),
        Senders::AtLeast(least, errno) => (level(least).into(), error(errno)),
        Senders::Checked(what, errno) => (check(what), error(errno)),
        Senders::Filtered(what) => (format!("any user; filtered by {}", private(what)), "".into()),
    };
    let name = rule.name;
    let option = rule.option.map(|option| {
        format!(
            "| `{name}`: {} | {} | {} |\n",
            option.name,
            level(option.level),
            error(option.errno)
        )
    });
    format!("| `{name}` | {senders} | {refusal} |\n{}", option.unwrap_or_default())
}

#[test]
fn generated_doc_lists_every_rule() {
    let section = |(endpoint, title): (Endpoint, &str)| {
        let rows: String = endpoint.rules().iter().map(rows).collect();
        format!(
            "\n## {title}\n\n| Request | Allowed for | Reply to others |\n|---|---|---|\n{rows}"
        )
    };
    let tables = ENDPOINTS.map(section).concat();
    let path = format!("{ROOT}/docs/reference/permissions.md");
    let text = std::fs::read_to_string(&path).unwrap();
    let (introduction, generated) = text.split_once(START).expect("the generated part begins");
    if std::env::var("UPDATE").is_ok_and(|update| update == "1") {
        return std::fs::write(path, format!("{introduction}{START}{tables}")).unwrap();
    }
    assert!(generated == tables, "docs/reference/permissions.md is out of date: run `ci/docs`");
}
