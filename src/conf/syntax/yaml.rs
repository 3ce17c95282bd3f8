//! Reads a YAML file into a tree whose nodes know their source location.

use std::collections::BTreeMap;

use saphyr_parser::{Event, Marker, Parser, ScalarStyle};

use crate::diagnostic::{Place, Report};
use crate::syntax::encoding;
use crate::syntax::source::Loader;

/// Maximum nesting depth.
const DEPTH_MAX: usize = 32;
/// Maximum number of nodes, counting each copy that an anchor or alias makes.
const NODES_MAX: usize = 1_000_000;

/// A value and its source location.
#[derive(Clone, Debug)]
pub(crate) struct Node {
    pub(crate) value: Yaml,
    pub(crate) place: Place,
}

/// A YAML value. Scalars stay text, because their meaning depends on the key.
#[derive(Clone, Debug)]
pub(crate) enum Yaml {
    Null,
    Scalar(String),
    List(Vec<Node>),
    /// Keys and values, alternating.
    Map(Vec<Node>),
}

/// The values of a mapping, by key.
pub(crate) type Entries<'n> = BTreeMap<&'static str, &'n Node>;

/// Returns the name that `key` must be set to.
pub(crate) fn name(
    entries: &Entries<'_>,
    key: &str,
    place: &Place,
    report: &mut Report,
) -> Option<String> {
    let name = entries.get(key).and_then(|node| node.text()).filter(|name| !name.is_empty());
    if name.is_none() {
        report.error(place, Some(key), "must be set to a name");
    }
    name.map(str::to_owned)
}

/// Returns the number that `key` must be set to, or else 0.
pub(crate) fn number<T: std::str::FromStr + Default>(
    entries: &Entries<'_>,
    key: &str,
    place: &Place,
    report: &mut Report,
) -> T {
    let node = entries.get(key);
    node.and_then(|node| node.text()?.parse().ok()).unwrap_or_else(|| {
        let bits = size_of::<T>() * 8;
        let text = format!("must be set to a whole number of at most {bits} bits");
        report.error(node.map_or(place, |node| &node.place), Some(key), text);
        T::default()
    })
}

/// Returns the items of the list `key` of `owner`, which must have some.
pub(crate) fn required_items<'n>(
    owner: &Node,
    entries: &Entries<'n>,
    key: &str,
    report: &mut Report,
) -> &'n [Node] {
    let items = entries.get(key).map(|node| node.items(key, report)).unwrap_or_default();
    if items.is_empty() {
        report.error(&owner.place, Some(key), "must list at least one");
    }
    items
}

impl Node {
    /// The text of a scalar.
    pub(crate) fn text(&self) -> Option<&str> {
        match &self.value {
            Yaml::Scalar(text) => Some(text),
            Yaml::Null | Yaml::List(_) | Yaml::Map(_) => None,
        }
    }

    /// The items of a list; reports any other value of `key`.
    pub(crate) fn items(&self, key: &str, report: &mut Report) -> &[Node] {
        match &self.value {
            Yaml::List(items) => return items,
            Yaml::Null => {}
            Yaml::Scalar(_) | Yaml::Map(_) => {
                report.error(&self.place, Some(key), "expected a list, with `- ` before each item");
            }
        }
        &[]
    }

    /// The entries of a mapping that have a value. Warns of keys that are not `known`, which Slurm
    /// skips too.
    pub(crate) fn entries(
        &self,
        known: &[&'static str],
        report: &mut Report,
    ) -> BTreeMap<&'static str, &Node> {
        let mut entries = BTreeMap::new();
        let expected = || known.join(", ");
        let Yaml::Map(pairs) = &self.value else {
            report.error(&self.place, None, format!("expected the keys {}", expected()));
            return entries;
        };
        for [key, value] in pairs.as_chunks::<2>().0 {
            let name = key.text().unwrap_or_default();
            match known.iter().find(|known| **known == name) {
                Some(_) if matches!(value.value, Yaml::Null) => {}
                Some(known) => {
                    if entries.insert(*known, value).is_some() {
                        report.warning(&key.place, name, "is set twice; the last value is used");
                    }
                }
                None => {
                    let text = format!("is not a known key; expected one of {}", expected());
                    report.error(&key.place, Some(name), text);
                }
            }
        }
        entries
    }

    /// Number of nodes and levels in this tree.
    fn extent(&self) -> (usize, usize) {
        let (Yaml::List(below) | Yaml::Map(below)) = &self.value else { return (1, 1) };
        let below = below.iter().map(Self::extent);
        below.fold((1, 1), |all, one| (all.0 + one.0, all.1.max(one.1 + 1)))
    }
}

/// Reads the first document of the file at `path`; `None` after an error.
pub(crate) fn read(load: Loader<'_>, path: &str, report: &mut Report) -> Option<Node> {
    let whole = Place { file: path.to_owned(), ..Place::default() };
    let text = load(path).map_err(|why| (whole.clone(), format!("could not read {path}: {why}")));
    let root = text.and_then(|text| tree(encoding::without_mark(&text).0, &whole));
    root.map_err(|(place, text)| report.error(&place, None, text)).ok()
}

fn tree(text: &str, whole: &Place) -> Result<Node, (Place, String)> {
    let number = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
    let place_of = |at: &Marker| Place {
        line: number(at.line()),
        column: number(at.col() + 1),
        ..whole.clone()
    };
    // The collections that have not ended, each with its anchor.
    let mut open: Vec<(Node, usize)> = Vec::new();
    let mut anchors: BTreeMap<usize, Node> = BTreeMap::new();
    let mut count = 0;
    for event in Parser::new_from_str(text) {
        let (event, span) =
            event.map_err(|error| (place_of(error.marker()), error.info().to_owned()))?;
        let place = place_of(&span.start);
        let node = |value| Node { value, place: place.clone() };
        let is_copied = matches!(event, Event::Alias(_));
        let ended = match event {
            Event::SequenceStart(anchor, _) => {
                open.push((node(Yaml::List(Vec::new())), anchor));
                None
            }
            Event::MappingStart(anchor, _) => {
                open.push((node(Yaml::Map(Vec::new())), anchor));
                None
            }
            Event::SequenceEnd | Event::MappingEnd => open.pop(),
            Event::Scalar(text, style, anchor, _) => {
                let is_null = style == ScalarStyle::Plain && ["", "~", "null"].contains(&&*text);
                Some((node(if is_null { Yaml::Null } else { Yaml::Scalar(text.into()) }), anchor))
            }
            Event::Alias(anchor) => {
                let copy = anchors.get(&anchor).cloned();
                Some((copy.ok_or_else(|| (place.clone(), "the alias is recursive".to_owned()))?, 0))
            }
            _ => None,
        };
        let (nodes, levels) = match &ended {
            Some((node, anchor)) if is_copied || *anchor > 0 => node.extent(),
            Some(_) | None => (1, 1),
        };
        count += nodes;
        if open.len() + levels > DEPTH_MAX || count > NODES_MAX {
            return Err((place, format!("has more than {DEPTH_MAX} levels or {NODES_MAX} values")));
        }
        let Some((node, anchor)) = ended else { continue };
        if anchor > 0 {
            anchors.insert(anchor, node.clone());
        }
        match open.last_mut() {
            Some((Node { value: Yaml::List(below) | Yaml::Map(below), .. }, _)) => below.push(node),
            Some(_) | None => return Ok(node),
        }
    }
    Ok(Node { value: Yaml::Null, place: whole.clone() })
}
