//! Compares two values of a struct field by field, including the fields that have no key.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;

use super::Field;
use super::value::Value;

/// Characters shown of a value that has no key.
const UNNAMED_CHARS_MAX: usize = 200;

/// Returns the differences between two structs: those of the listed fields under their keys, and
/// all others under their internal names.
macro_rules! named_fields {
    ($old:expr, $new:expr; $($key:literal => $($field:ident).+),* $(,)?) => {{
        let (mut rest, new) = (Clone::clone($old), $new);
        let mut found = Vec::new();
        $(found.extend(super::fields::take($key, &mut rest.$($field).+, &new.$($field).+));)*
        found.extend(super::fields::unnamed(&rest, new));
        found
    }};
}
pub(super) use named_fields;

/// Describes the difference between two values, if there is one.
pub(super) fn field<T: Value + PartialEq>(key: &str, old: &T, new: &T) -> Option<Field> {
    (old != new).then(|| Field { key: key.to_owned(), old: old.text(), new: new.text() })
}

/// Like [`field`], and makes `old` equal to `new`, so that [`unnamed`] does not repeat it.
pub(super) fn take<T: Value + PartialEq + Clone>(key: &str, old: &mut T, new: &T) -> Option<Field> {
    field(key, old, new).inspect(|_| old.clone_from(new))
}

/// A difference whose values are not shown.
pub(super) fn opaque(key: &str) -> Field {
    Field { key: key.to_owned(), old: "(current)".to_owned(), new: "(changed)".to_owned() }
}

/// Describes differences from the `Debug` output. Empty only if the values are equal.
pub(super) fn unnamed<T: Debug + PartialEq>(old: &T, new: &T) -> Vec<Field> {
    if old == new {
        return Vec::new();
    }
    let (old, new) = (flatten(old), flatten(new));
    let paths: BTreeSet<&String> = old.keys().chain(new.keys()).collect();
    let differing = paths.into_iter().filter(|path| old.get(*path) != new.get(*path));
    let describe = |path: &String| {
        let key = if path.is_empty() { "other" } else { path };
        match [&old, &new].map(|all| all.get(path).map(|it| shorten(it)).unwrap_or_default()) {
            [old, new] if old == new => opaque(key),
            [old, new] => Field { key: key.to_owned(), old, new },
        }
    };
    let found: Vec<Field> = differing.map(describe).collect();
    if found.is_empty() { vec![opaque("other")] } else { found }
}

fn shorten(text: &str) -> String {
    let text = text.replace(",)", ")").replace(",]", "]").replace(",}", "}");
    let text = text.trim_end_matches(',');
    match text.char_indices().nth(UNNAMED_CHARS_MAX) {
        Some((at, _)) => format!("{}...", &text[..at]),
        None => text.to_owned(),
    }
}

/// Maps the path of each field, such as `power.suspend_rate`, to its `Debug` output.
fn flatten(value: &impl Debug) -> BTreeMap<String, String> {
    let text = format!("{value:#?}");
    let mut all: BTreeMap<String, String> = BTreeMap::new();
    let mut path: Vec<(usize, &str)> = Vec::new();
    for line in text.lines() {
        let body = line.trim_start();
        let depth = line.len() - body.len();
        let is_name = |name: &str| name.chars().all(|c| c == '_' || c.is_ascii_alphanumeric());
        let named = body.split_once(": ").filter(|(name, _)| is_name(name));
        // A closing bracket has the depth of its field.
        path.retain(|(own, _)| *own < depth || (*own == depth && named.is_none()));
        path.extend(named.map(|(name, _)| (depth, name)));
        let key = path.iter().map(|(_, name)| *name).collect::<Vec<_>>().join(".");
        all.entry(key).or_default().push_str(named.map_or(body, |(_, value)| value));
    }
    all
}
