//! Directory rules: a size limit, independence of the daemons in `flurm-host`, and the simulator's layers.

use std::collections::BTreeMap;

use crate::tree::Files;
use crate::{Finding, blank};

/// Maximum number of Rust files in one directory.
pub const DIRECTORY_FILES_MAX: usize = 30;

const HOST: &str = "src/host/";
/// Modules of `flurm-host` that only the crate root and the module itself may import.
const DAEMONS: [&str; 3] = ["controller", "node", "stepd"];

/// The layers of the simulator with their modules. Each may import only from itself and earlier ones.
const SIM_LAYERS: [(&str, &str); 5] = [
    ("world", "engine heap inputs marks preconditions site situation spec tripwire world"),
    ("system", "cluster commits histories inspect leaders light replicas restores steps system"),
    ("workload", "branch fault workload"),
    ("oracle", "oracle reference"),
    ("runner", "allocator build deploy lib main run runner scenario tests tripwires"),
];

/// Checks every directory.
pub fn check(files: &Files) -> Vec<Finding> {
    let mut findings = oversized_directories(files);
    findings.extend(sim_layers(files));
    let root = files.get(&format!("{HOST}lib.rs")).and_then(Option::as_deref);
    let owners = daemon_names(&blank::blanked(root.unwrap_or_default()));
    for (name, text) in files {
        let module = name.strip_prefix(HOST).and_then(|path| path.strip_suffix(".rs"));
        let (Some(module), Some(text)) = (module.filter(|path| *path != "lib"), text) else {
            continue;
        };
        let module: Vec<&str> = module.trim_end_matches("/mod").split('/').collect();
        for (line, item) in root_items(&blank::blanked(text), module.len()) {
            if let Some(daemon) = owners.get(item).filter(|daemon| **daemon != module[0]) {
                let text = format!("imports from {HOST}{daemon}; move the item to a shared module");
                findings.push(Finding::at(name, line, text));
            }
        }
    }
    findings
}

/// A test may run a whole scenario.
fn sim_layers(files: &Files) -> Vec<Finding> {
    let layer =
        |module: &str| SIM_LAYERS.iter().position(|(_, all)| all.split(' ').any(|it| it == module));
    let mut findings = Vec::new();
    for (name, text) in files {
        let module = name.strip_prefix("sim/").and_then(|path| path.strip_suffix(".rs"));
        let (Some(module), Some(text)) = (module, text) else { continue };
        let module: Vec<&str> = module.trim_end_matches("/mod").split('/').collect();
        let Some(own) = layer(module[0]) else {
            findings.push(Finding::whole(name, "has no layer; add its module to SIM_LAYERS"));
            continue;
        };
        let code = blank::blanked(text);
        let code = code.split("\nmod tests {").next().unwrap_or_default();
        for (line, item) in root_items(code, module.len()) {
            if let Some(above) = layer(item).filter(|it| *it > own) {
                let (own, above) = (SIM_LAYERS[own].0, SIM_LAYERS[above].0);
                let text = format!("the {own} layer imports `{item}` from the {above} layer");
                findings.push(Finding::at(name, line, text));
            }
        }
    }
    findings
}

fn oversized_directories(files: &Files) -> Vec<Finding> {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for name in files.keys().filter(|name| name.ends_with(".rs")) {
        *counts.entry(name.rsplit_once('/').map_or(".", |(parent, _)| parent)).or_default() += 1;
    }
    counts.retain(|_, count| *count > DIRECTORY_FILES_MAX);
    let finding = |(name, count): (&str, usize)| {
        Finding::whole(name, format!("{count} Rust files; {DIRECTORY_FILES_MAX} are allowed"))
    };
    counts.into_iter().map(finding).collect()
}

/// Maps names in the crate root to their daemon: the three modules, and re-exports from them.
fn daemon_names(root: &str) -> BTreeMap<String, &'static str> {
    let mut owners: BTreeMap<String, &str> = DAEMONS.map(|name| (name.to_owned(), name)).into();
    for statement in root.split(';') {
        let Some((_, path)) = statement.split_once("use ") else { continue };
        let path = path.trim_start_matches("crate::").trim_start_matches("self::");
        let Some(daemon) = DAEMONS.into_iter().find(|name| identifier(path) == *name) else {
            continue;
        };
        let names = path.split(',').filter_map(|item| {
            item.rsplit(|c: char| !is_identifier(c)).find(|word| !word.is_empty())
        });
        owners.extend(names.map(|name| (name.to_owned(), daemon)));
    }
    owners
}

/// The items of the crate root that `code` names, with their lines. `depth` is the number of
/// `super::` segments that lead from its module to the root.
fn root_items(code: &str, depth: usize) -> Vec<(usize, &str)> {
    let mut items = Vec::new();
    for prefix in ["crate::".to_owned(), "super::".repeat(depth)] {
        for (at, _) in code.match_indices(&prefix) {
            let line = code[..at].matches('\n').count() + 1;
            let tree = code[at + prefix.len()..].trim_start_matches("super::");
            items.extend(first_segments(tree).into_iter().map(|item| (line, item)));
        }
    }
    items
}

/// The first segment of a path, or of each path in a `{...}` group.
fn first_segments(tree: &str) -> Vec<&str> {
    let mut segments = vec![identifier(tree)];
    let mut nesting = 0_i32;
    for (at, c) in tree.char_indices() {
        nesting += i32::from(c == '{') - i32::from(c == '}');
        match (nesting, c) {
            (..=0, _) => break,
            (1, '{' | ',') => segments.push(identifier(tree[at + 1..].trim_start())),
            _ => {}
        }
    }
    segments
}

fn identifier(text: &str) -> &str {
    text.split(|c: char| !is_identifier(c)).next().unwrap_or_default()
}

fn is_identifier(c: char) -> bool {
    c.is_alphanumeric() || c == '_'
}

#[cfg(test)]
mod tests {
    use super::*;

    fn violations(path: &str, code: &str) -> usize {
        let root =
            "pub mod node;\npub use controller::replica::{Replica, A as B};\npub use net::C;";
        let files = [("lib.rs", root), (path, code)];
        check(&files.map(|(name, text)| (format!("{HOST}{name}"), Some(text.into()))).into()).len()
    }

    #[test]
    fn import_from_another_daemon_is_reported_in_every_form() {
        for code in [
            "use crate::stepd::socket;",
            "fn f() { crate::controller::run() }",
            "use crate::{net::{a, b},\n stepd};",
            "use super::super::stepd;",
            "use crate::Replica;",
            "use crate::{B, C};",
        ] {
            assert_eq!(violations("node/job/mod.rs", code), 1, "{code}");
        }
        assert_eq!(violations("setup.rs", "use crate::node::NodeDaemon;"), 1);
    }

    #[test]
    fn own_and_shared_modules_may_be_imported() {
        let code = "use crate::{node::a, net::{x, stepd}, C}; use super::stepd; // crate::stepd";
        assert_eq!(violations("node/job.rs", code), 0);
    }

    #[test]
    fn a_simulator_layer_may_not_import_a_later_one() {
        let violations =
            |path: &str, code: &str| check(&[(path.to_owned(), Some(code.into()))].into()).len();
        assert_eq!(violations("sim/world/net.rs", "use crate::{engine, fault, oracle::A};"), 2);
        assert_eq!(
            violations("sim/oracle/mod.rs", "use crate::fault;\nmod tests { use crate::run; }"),
            0
        );
        assert_eq!(violations("sim/unlisted.rs", ""), 1);
    }

    #[test]
    fn directory_above_the_limit_is_reported() {
        let files = |count| (0..count).map(|n| (format!("a/{n}.rs"), None)).collect::<Files>();
        assert_eq!(check(&files(30)), []);
        assert_eq!(check(&files(31))[0].to_string(), "a: 31 Rust files; 30 are allowed");
    }
}
