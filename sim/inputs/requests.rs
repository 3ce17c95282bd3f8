//! Draws requests: the rows of the permission table, with values from `requests.toml`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

use flurm_access::{Endpoint, Rule};
use flurm_base::Rng;
use flurm_wire::{Gen, Message, Release, Value};
use serde::Deserialize;

use super::fields::{Editor, Field, Input, encoded_part};

/// Texts that a shell, a parser, a format string or SQL could mistake.
const AWKWARD: [&str; 10] = [
    "plain",
    "",
    "two words",
    "first\nsecond",
    "tab\there",
    "a=b,c|d;e",
    "'\"\\$(x)`y`",
    "%j%s%%",
    "nœud ✓",
    "-",
];

pub(super) static TABLE: LazyLock<Table> = LazyLock::new(|| {
    toml::from_str(include_str!("requests.toml")).expect("the table of requests is valid")
});

#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Table {
    pub(super) group: Vec<Group>,
}

/// The head of `requests.toml` explains the keys.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(crate) struct Group {
    pub(super) requests: String,
    weight: Option<u64>,
    is_shared: bool,
    pub(super) unprivileged: Option<String>,
    pub(super) always: String,
    pub(super) shown: String,
    pub(super) alone: String,
    pub(super) never: BTreeMap<String, String>,
    pub(super) values: BTreeMap<String, Vec<toml::Value>>,
}

type Names = BTreeSet<&'static str>;

/// A row of the permission table, with the groups that name it.
#[derive(Clone, Debug)]
pub(crate) struct Kind {
    pub(crate) endpoint: Endpoint,
    pub(crate) rule: &'static Rule,
    groups: Vec<&'static Group>,
    /// The fields that its groups list under these keys.
    shown: Names,
    alone: Names,
    never: Names,
}

/// The values of the placeholders of `requests.toml` for one request.
#[derive(Clone, Debug, Default)]
pub(crate) struct Context {
    pub(crate) now_s: i64,
    pub(crate) words: Vec<(&'static str, String)>,
}

pub(super) fn has_word(list: &str, word: &str) -> bool {
    list.contains(word) && list.split_whitespace().any(|it| it == word)
}

impl Kind {
    fn new(endpoint: Endpoint, rule: &'static Rule) -> Self {
        let name = if endpoint == Endpoint::Node { "NODES" } else { rule.name };
        let groups =
            TABLE.group.iter().filter(|it| has_word(&it.requests, name) || it.requests == "*");
        let (all, names) = (|| groups.clone(), str::split_whitespace);
        Self {
            endpoint,
            rule,
            shown: all().flat_map(|it| names(&it.shown)).collect(),
            alone: all().flat_map(|it| names(&it.alone)).collect(),
            never: all().flat_map(|it| it.never.keys()).flat_map(|it| names(it)).collect(),
            groups: groups.collect(),
        }
    }

    /// Every request that a controller or a node serves.
    pub(crate) fn all() -> &'static [Self] {
        static ALL: LazyLock<Vec<Kind>> = LazyLock::new(|| {
            let kinds =
                |endpoint: Endpoint| endpoint.rules().iter().map(move |it| Kind::new(endpoint, it));
            kinds(Endpoint::Controller).chain(kinds(Endpoint::Node)).collect()
        });
        &ALL
    }

    /// The request of `sbatch`.
    pub(crate) fn submission() -> &'static Self {
        let is_it = |kind: &&Self| kind.rule.name == "REQUEST_SUBMIT_BATCH_JOB";
        Self::all().iter().find(is_it).expect("controllers take batch jobs")
    }

    #[cfg(test)]
    pub(super) fn is_in(&self, group: &Group) -> bool {
        self.groups.iter().any(|it| std::ptr::eq(*it, group))
    }

    /// Its frequency, relative to that of other requests.
    pub(crate) fn weight(&self) -> u64 {
        self.groups.iter().find_map(|it| it.weight).unwrap_or(1)
    }

    /// Whether it leaves the jobs of other workloads alone.
    pub(crate) fn is_shared(&self) -> bool {
        self.groups.iter().any(|it| it.is_shared)
    }

    /// Whether only users who lack the permission may send it.
    pub(crate) fn is_unprivileged(&self) -> bool {
        self.groups.iter().any(|it| it.unprivileged.is_some())
    }

    /// Whether a listing must show the field as it was sent.
    pub(crate) fn shows(&self, field: &str) -> bool {
        self.shown.contains(field)
    }

    /// Whether the field is drawn. `is_alone` says that no other workload shares the cluster.
    pub(crate) fn draws(&self, field: &str, is_alone: bool) -> bool {
        !self.never.contains(field) && (is_alone || !self.alone.contains(field))
    }

    /// The message with its defaults, if the release has it.
    pub(crate) fn unset(&self, release: Release) -> Option<Message> {
        let mut message =
            Message::registered(self.rule.request.try_into().ok()?, release)?.default();
        if let Message::RequestTriggerSet(it)
        | Message::RequestTriggerGet(it)
        | Message::RequestTriggerClear(it) = &mut message
        {
            it.triggers.push(Default::default());
        }
        Some(message)
    }

    /// Sets the fields that every such request needs.
    pub(crate) fn address(&self, editor: &mut Editor, context: &Context, rng: &mut Rng) {
        for name in self.groups.iter().flat_map(|it| it.always.split_whitespace()) {
            self.set(editor, name, context, rng);
        }
    }

    /// Sets a field, and those that go with it, to a drawn value. Returns whether that was possible.
    pub(crate) fn set(
        &self,
        editor: &mut Editor,
        name: &str,
        context: &Context,
        rng: &mut Rng,
    ) -> bool {
        let Some(field) = editor.field(name).cloned() else { return false };
        let mut entries = self.groups.iter().map(|group| {
            group.values.iter().filter(|(names, _)| has_word(names, name)).collect::<Vec<_>>()
        });
        let entries = entries.find(|it| !it.is_empty()).unwrap_or_default();
        let set_by_type = |editor: &mut Editor, rng: &mut Rng| {
            by_type(editor, &field, context, rng).is_some_and(|input| editor.set(name, &input))
        };
        let Some((names, values)) = rng.pick(&entries) else { return set_by_type(editor, rng) };
        let value = rng.pick(values).expect("an entry has values");
        let values = value.as_array().filter(|_| names.contains(' '));
        let mut is_set = false;
        for (each, value) in
            names.split(' ').zip(values.map_or(std::slice::from_ref(value), |it| it))
        {
            let Some(field) = editor.field(each) else { continue };
            let input = context.input(field, value, rng);
            // Newer releases have one number where older ones have a list.
            let first = if let Input::List(items) = &input { items.first() } else { None };
            let is_done = editor.set(each, &input) || first.is_some_and(|it| editor.set(each, it));
            is_set |= is_done && each == name;
        }
        // Another request may have a field of this name with another type.
        is_set || set_by_type(editor, rng)
    }
}

impl Context {
    fn input(&self, field: &Field, value: &toml::Value, rng: &mut Rng) -> Input {
        match value {
            toml::Value::Integer(offset) if field.is_time() && *offset != 0 => {
                Input::Number(self.now_s + offset)
            }
            toml::Value::Integer(number) => Input::Number(*number),
            toml::Value::Array(items) => {
                Input::List(items.iter().map(|it| self.input(field, it, rng)).collect())
            }
            other => {
                let mut text =
                    other.as_str().expect("a value is a number, a text or a list").to_owned();
                for (name, word) in
                    self.words.iter().filter(|_| other.as_str().is_some_and(|it| it.contains('{')))
                {
                    text = text.replace(name, word);
                }
                match text.strip_prefix('#').and_then(|number| number.parse().ok()) {
                    Some(number) => Input::Number(number),
                    None => Input::Text(text.replace("{text}", awkward(rng))),
                }
            }
        }
    }
}

fn awkward(rng: &mut Rng) -> &'static str {
    AWKWARD[rng.index(0..AWKWARD.len())]
}

/// A value for a field that has no entry.
fn by_type(editor: &Editor, field: &Field, context: &Context, rng: &mut Rng) -> Option<Input> {
    let is_text = matches!(field.value, Value::Text(_) | Value::Null)
        && editor.bytes(field) != [0xff, 0xff, 0xff, 0xfe];
    Some(match field.bits() {
        _ if field.is_time() => Input::Number(context.now_s + rng.pick(&[-100, -1, 0, 1, 5, 100])?),
        Some(bits) if field.name.contains("flags") => Input::Number(1 << rng.below(bits.min(20))),
        Some(_) => Input::Number(*rng.pick(&[0, 1, 1, 2, 3, 7, 100, -1])?),
        None if is_text && editor.clone().set(field.name, &Input::Text("x".into())) => {
            Input::Text(awkward(rng).into())
        }
        None => {
            let (msg_type, release) = (editor.message.msg_type(), editor.release);
            let sample = Message::registered(msg_type, release)?
                .sample(&mut Gen::new(release, rng.next_u64()));
            Input::Bytes(encoded_part(&sample, release, field.name)?)
        }
    })
}
