//! Draws settings: the honoured rows of the key tables, with values from `settings.toml`.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use flurm_base::Rng;
use flurm_conf::KeyFile;
use flurm_conf::key::{Key, Kind, Status};
use serde::Deserialize;

use super::requests::has_word;
use crate::site::FIXED_SETTINGS;

pub(super) static TABLE: LazyLock<Table> = LazyLock::new(|| {
    toml::from_str(include_str!("settings.toml")).expect("the table of settings is valid")
});

/// The head of `settings.toml` explains the keys.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Table {
    pub(super) values: BTreeMap<String, Vec<String>>,
    pub(super) with: BTreeMap<String, Vec<String>>,
    pub(super) never: BTreeMap<String, String>,
}

/// A key, or one of its options.
#[derive(Clone, Debug)]
pub(super) struct Item {
    /// Such as `KillWait`, `PartitionName.MaxTime` or `SchedulerParameters=bf_interval`.
    pub(super) name: String,
    file: &'static str,
    /// The key of the record that it is a field of.
    line: Option<&'static str>,
    key: &'static Key,
    word: Option<&'static str>,
}

/// The lines that a scenario adds to each file.
pub(crate) type Files = BTreeMap<String, Vec<String>>;

impl Item {
    /// Every honoured item.
    pub(super) fn all() -> Vec<Self> {
        let mut items = Vec::new();
        for file in KeyFile::ALL {
            let fields = |key: &'static Key| match key.kind {
                Kind::Line(fields) => fields.iter().map(|it| (Some(key.name), it)).collect(),
                _ => vec![(None, key)],
            };
            for (line, key) in
                file.keys.iter().flat_map(fields).filter(|(_, key)| key.renamed.is_none())
            {
                let words: Vec<_> = match (key.status, key.kind) {
                    (Status::Partly(words), _) => words.iter().copied().map(Some).collect(),
                    (
                        Status::Honoured,
                        Kind::OneOf(words) | Kind::Flags(words) | Kind::LooseFlags(words),
                    ) => words.iter().map(|(word, _)| Some(*word)).collect(),
                    (Status::Honoured, _) => vec![None],
                    _ => Vec::new(),
                };
                items.extend(words.into_iter().map(|word| {
                    let name = file.qualified(line, key.name)
                        + &word.map(|it| format!("={it}")).unwrap_or_default();
                    Self { name, file: file.name, line, key, word }
                }));
            }
        }
        items
    }

    /// Whether `names` has its own name, that of its key or that of its file.
    pub(super) fn is_in(&self, names: &str) -> bool {
        [&self.name, self.key_name(), self.file].iter().any(|name| has_word(names, name))
    }

    fn key_name(&self) -> &str {
        self.name.split('=').next().unwrap_or_default()
    }

    /// Its values; none if it is not drawn.
    pub(super) fn values(&self) -> Vec<String> {
        let given =
            TABLE.values.iter().find(|(names, _)| has_word(names, &self.name)).map(|it| it.1);
        let texts = |values: &[&str]| values.iter().map(|it| (*it).to_owned()).collect();
        match (given, self.word, self.key.kind) {
            (Some(values), Some(word), _) => {
                values.iter().map(|it| format!("{word}={it}")).collect()
            }
            (Some(values), None, _) => values.clone(),
            _ if TABLE.never.values().any(|names| self.is_in(names)) => Vec::new(),
            (None, Some(word), _) => texts(&[word]),
            (None, None, Kind::Flag) => texts(&["yes"]),
            (None, None, Kind::Number(_) | Kind::Time) => texts(&["1", "2", "5"]),
            (None, None, Kind::Percent) => texts(&["50", "100"]),
            (None, None, _) => Vec::new(),
        }
    }

    /// Adds the item to `files`. Returns false, and changes nothing, if the result is not valid.
    pub(super) fn add(&self, files: &mut Files, value: &str) -> bool {
        let mut extended = files.clone();
        let lines = extended.entry("slurm.conf".into()).or_default();
        for line in TABLE.with.iter().filter(|(names, _)| self.is_in(names)).flat_map(|it| it.1) {
            let key = line.split_inclusive('=').next().unwrap_or_default();
            if !lines.iter().any(|it| it.starts_with(key)) {
                lines.push(line.clone());
            }
        }
        let changed = self.added_to(&extended, value).or_else(|| self.added_to(files, value));
        changed.map(|it| *files = it).is_some()
    }

    /// An option joins the key's earlier ones if that is valid, and otherwise replaces them.
    fn added_to(&self, files: &Files, value: &str) -> Option<Files> {
        let prefix = format!("{}=", self.key.name);
        let earlier = files
            .get(self.file)
            .and_then(|lines| lines.iter().rev().find_map(|it| it.strip_prefix(&prefix)));
        let is_list = self.word.is_some()
            && !matches!(self.key.kind, Kind::OneOf(_))
            && self.line.is_none()
            && !value.contains('/');
        let joined = earlier.filter(|_| is_list).map(|earlier| format!("{earlier},{value}"));
        joined.iter().map(String::as_str).chain([value]).find_map(|value| {
            let mut changed = files.clone();
            let lines = changed.entry(self.file.into()).or_default();
            (self.insert(lines, format!("{prefix}{value}")) && is_valid(&changed))
                .then_some(changed)
        })
    }

    /// A field goes to all nodes or to all GPUs, and another record's to the first such line.
    fn insert(&self, lines: &mut Vec<String>, setting: String) -> bool {
        match self.line {
            _ if self.file == "gres.conf" => {
                let gpus = lines
                    .iter_mut()
                    .filter(|it| it.starts_with("Name=gpu") && !it.contains(self.key.name));
                return gpus.map(|line| *line = format!("{line} {setting}")).count() > 0;
            }
            None => lines.push(setting),
            Some("NodeName") if self.file == "slurm.conf" => {
                lines.push(format!("NodeName=DEFAULT {setting}"))
            }
            Some(record) => {
                match lines.iter_mut().find(|it| it.split('=').next() == Some(record)) {
                    Some(line) => *line = format!("{line} {setting}"),
                    None => return false,
                }
            }
        }
        true
    }
}

/// Whether the product accepts slurm.conf with these lines.
fn is_valid(files: &Files) -> bool {
    let text = format!(
        "ClusterName=sim\nSlurmctldHost=ctl1\n{}\n{}\nNodeName=n[1-4] CPUs=4 RealMemory=4000\n\
         PartitionName=main Nodes=ALL Default=YES\n",
        FIXED_SETTINGS.join("\n"),
        files.get("slurm.conf").map(|lines| lines.join("\n")).unwrap_or_default(),
    );
    flurm_conf::parse(&|_| Ok(text.clone()), "slurm.conf").is_ok()
}

/// Adds up to `count` drawn settings. Each key is equally likely, however many keywords it has, except
/// that each option of a list of parameters counts as a key.
pub(crate) fn draw(files: &mut Files, count: u64, rng: &mut Rng) {
    static KEYS: LazyLock<Vec<Vec<Item>>> = LazyLock::new(|| {
        let mut keys: BTreeMap<String, Vec<Item>> = BTreeMap::new();
        for item in Item::all().into_iter().filter(|it| !it.values().is_empty()) {
            let name =
                if item.key.name.ends_with("Parameters") { &item.name } else { item.key_name() };
            keys.entry(name.to_owned()).or_default().push(item);
        }
        keys.into_values().collect()
    });
    for _ in 0..count {
        let items = &KEYS[rng.index(0..KEYS.len())];
        let item = &items[rng.index(0..items.len())];
        let values = item.values();
        item.add(files, &values[rng.index(0..values.len())]);
    }
}
