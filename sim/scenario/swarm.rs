//! Swarm scenarios: each seed enables a subset of the `[[feature]]` tables and merges them into the
//! rest of the file. With every feature enabled at once, most would mask each other.

use std::sync::Arc;

use flurm_base::Rng;
use serde::Deserialize;
use toml::{Table, Value};

use super::{CountRange, Scenario};
use crate::inputs::settings;

/// The key of the feature tables.
pub(super) const KEY: &str = "feature";

/// The features of a scenario; empty unless it is a swarm.
#[derive(Clone, Debug, Default)]
pub struct Swarm(Option<Arc<Parts>>);

#[derive(Debug)]
struct Parts {
    /// The file without its features.
    base: Table,
    features: Vec<Feature>,
    needs_full_world: bool,
}

#[derive(Debug, Deserialize)]
struct Feature {
    name: String,
    /// Probability of being enabled, or the weight within a group.
    #[serde(default = "half")]
    percent: u64,
    /// Exactly one feature of a group is enabled, if any is eligible.
    group: Option<String>,
    /// Earlier features that must all be enabled.
    #[serde(default)]
    needs: Vec<String>,
    /// Earlier features of which none may be enabled.
    #[serde(default)]
    excludes: Vec<String>,
    /// The number of honoured settings that it draws.
    settings: Option<CountRange>,
    /// The keys that it adds to the scenario.
    #[serde(flatten)]
    keys: Table,
}

fn half() -> u64 {
    50
}

impl Feature {
    fn is_eligible(&self, enabled: &[&Self]) -> bool {
        let is_on = |name: &String| enabled.iter().any(|other| other.name == *name);
        self.needs.iter().all(is_on) && !self.excludes.iter().any(is_on)
    }

    fn validate(&self, earlier: &[Self]) -> Result<(), String> {
        let is_earlier = |name: &String| earlier.iter().any(|other| other.name == *name);
        if is_earlier(&self.name) {
            return Err("the name is used twice".into());
        }
        if !(1..=100).contains(&self.percent) {
            return Err("`percent` must be between 1 and 100".into());
        }
        match self.needs.iter().chain(&self.excludes).find(|name| !is_earlier(name)) {
            Some(name) => Err(format!("`{name}` is not an earlier feature")),
            None => Ok(()),
        }
    }
}

/// Appends arrays, merges tables and replaces other values.
fn merge(into: &mut Table, from: &Table) {
    for (key, value) in from {
        match (into.get_mut(key), value) {
            (Some(Value::Table(into)), Value::Table(from)) => merge(into, from),
            (Some(Value::Array(into)), Value::Array(from)) => into.extend(from.iter().cloned()),
            _ => drop(into.insert(key.clone(), value.clone())),
        }
    }
}

/// Adds drawn settings to the table `cluster`.
fn add_settings(cluster: &mut Table, count: u64, rng: &mut Rng) {
    let keys = [("slurm.conf", "conf"), ("flurm.conf", "flurm_conf"), ("gres.conf", "gres_conf")];
    let lines = |key| {
        cluster.get(key).and_then(|it: &Value| it.clone().try_into().ok()).unwrap_or_default()
    };
    let mut files: settings::Files = keys.map(|(file, key)| (file.to_owned(), lines(key))).into();
    settings::draw(&mut files, count, rng);
    for (file, lines) in files {
        let added = match keys.iter().find(|(it, _)| *it == file) {
            Some((_, key)) => {
                cluster.insert((*key).into(), lines.into());
                continue;
            }
            None => Table::from_iter([(file, (lines.join("\n") + "\n").into())]),
        };
        merge(cluster, &Table::from_iter([("files".to_owned(), added.into())]));
    }
}

impl Parts {
    /// Draws the features of a seed. A group is drawn at the position of its first feature.
    fn draw(&self, seed: u64) -> Vec<&Feature> {
        let mut rng = Rng::from_seed(crate::branch::parent(seed)).child("features");
        let (mut enabled, mut groups) = (Vec::new(), Vec::new());
        for feature in &self.features {
            let Some(group) = &feature.group else {
                if rng.below(100) < feature.percent && feature.is_eligible(&enabled) {
                    enabled.push(feature);
                }
                continue;
            };
            if groups.contains(&group) {
                continue;
            }
            groups.push(group);
            let fits = |it: &&Feature| it.group == feature.group && it.is_eligible(&enabled);
            let members: Vec<&Feature> = self.features.iter().filter(fits).collect();
            let ticket = rng.below(members.iter().map(|it| it.percent).sum::<u64>().max(1));
            let mut sum = 0;
            enabled.extend(members.into_iter().find(|member| {
                sum += member.percent;
                ticket < sum
            }));
        }
        enabled
    }

    fn merged(&self, features: &[&Feature]) -> Table {
        let mut table = self.base.clone();
        features.iter().for_each(|feature| merge(&mut table, &feature.keys));
        table
    }

    /// Adds a feature after everything that it needs.
    fn with_needs<'a>(&'a self, feature: &'a Feature, list: &mut Vec<&'a Feature>) {
        for needed in self.features.iter().filter(|other| feature.needs.contains(&other.name)) {
            self.with_needs(needed, list);
        }
        if list.iter().all(|other| other.name != feature.name) {
            list.push(feature);
        }
    }
}

impl Swarm {
    /// Splits a file that has features, and validates each one, merged with those that it needs.
    pub(super) fn new(mut base: Table) -> Result<Self, String> {
        let tables = base.remove(KEY).unwrap_or(Value::Array(Vec::new()));
        let features: Vec<Feature> =
            tables.try_into().map_err(|error| format!("[[{KEY}]]: {error}"))?;
        let mut parts = Parts { base, features, needs_full_world: false };
        for (index, feature) in parts.features.iter().enumerate() {
            let named = |text: String| format!("{KEY} `{}`: {}", feature.name, text.trim_end());
            feature.validate(&parts.features[..index]).map_err(named)?;
            let mut list = Vec::new();
            parts.with_needs(feature, &mut list);
            let scenario = Scenario::from_table(parts.merged(&list)).map_err(named)?;
            parts.needs_full_world |= scenario.needs_full_world();
        }
        Ok(Self(Some(Arc::new(parts))))
    }

    /// Whether light worlds cannot run one of the features.
    pub(super) fn needs_full_world(&self) -> bool {
        self.0.as_ref().is_some_and(|parts| parts.needs_full_world)
    }

    /// The file without its features.
    pub(crate) fn base(&self) -> Option<&Table> {
        self.0.as_ref().map(|parts| &parts.base)
    }

    /// Returns the names of a seed's features, and the file with them merged in.
    pub(crate) fn draw(&self, seed: u64) -> Option<(Vec<&str>, Table)> {
        let parts = self.0.as_ref()?;
        let features = parts.draw(seed);
        let mut table = parts.merged(&features);
        let mut rng = Rng::from_seed(crate::branch::parent(seed)).child("settings");
        let count = features.iter().filter_map(|it| it.settings).map(|it| it.draw(&mut rng)).sum();
        if let Some(Value::Table(cluster)) = table.get_mut("cluster").filter(|_| count > 0) {
            add_settings(cluster, count, &mut rng);
        }
        Some((features.iter().map(|it| it.name.as_str()).collect(), table))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use crate::scenario::{Scenario, explicit};

    const FILE: &str = r#"
        description = "A swarm."
        cluster = { nodes = 2, conf = ["A=1"] }
        expect.oracles = ["job_exists_once"]
        [[feature]]
        name = "one"
        group = "size"
        cluster.controllers = 1
        [[feature]]
        name = "five"
        group = "size"
        cluster.controllers = 5
        [[feature]]
        name = "kills"
        needs = ["five"]
        cluster.conf = ["B=2"]
        fault = [{ name = "kill_controller" }]
        [[feature]]
        name = "calm"
        percent = 100
        excludes = ["kills"]
    "#;

    #[test]
    fn draws_respect_groups_needs_and_exclusions() {
        let scenario = Scenario::parse(FILE).unwrap();
        let names = |seed| scenario.cluster.swarm.draw(seed).unwrap().0.join(" ");
        let drawn: BTreeSet<String> = (0..100).map(names).collect();
        assert_eq!(Vec::from_iter(drawn), ["five calm", "five kills", "one calm"]);
    }

    #[test]
    fn a_seed_and_its_explicit_file_have_the_merged_keys() {
        let scenario = Scenario::parse(FILE).unwrap();
        let seed = (0..100).find(|seed| !scenario.for_seed(*seed).fault.is_empty()).unwrap();
        let written = toml::to_string(&explicit(FILE, seed).unwrap()).unwrap();
        let written = Scenario::parse(&written).unwrap();
        assert!(!written.plan.as_ref().unwrap().is_empty());
        for cluster in [&scenario.for_seed(seed).cluster, &written.cluster] {
            assert_eq!((cluster.controllers, cluster.nodes), (5, 2));
            assert_eq!(cluster.conf, ["A=1", "B=2"]);
        }
    }

    #[test]
    fn a_mistake_in_any_feature_is_reported_with_its_name() {
        for (keys, error) in [
            ("cluster.node = 1", "unknown field `node`"),
            ("needs = ['later']", "`later` is not an earlier feature"),
            ("percent = 0", "between 1 and 100"),
            ("expect.oracles = ['none']", "unknown oracle `none`"),
        ] {
            let found = Scenario::parse(&format!("{FILE}[[feature]]\nname = 'bad'\n{keys}"));
            let found = found.unwrap_err();
            assert!(found.starts_with("feature `bad`: ") && found.contains(error), "{found}");
        }
    }
}
