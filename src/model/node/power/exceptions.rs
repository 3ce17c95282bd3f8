//! The nodes that power saving leaves up: `SuspendExcNodes`, `SuspendExcParts` and
//! `SuspendExcStates`, from slurm.conf or `scontrol update`.

use std::collections::BTreeSet;

use flurm_base::{Hostlist, Time, hostlist};
use serde::{Deserialize, Serialize};

use crate::cluster::apply::Outcome;
use crate::{Cluster, Errno, NodeFlags, NodeName, Overridable, PowerRules, Refusal};

/// The longest list of exceptions, bytes.
const TEXT_MAX: usize = 1 << 20;
/// The most nodes that the exceptions name.
const NODES_MAX: usize = 1 << 20;

/// A change of a list of exceptions. Stored: append new variants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ExceptionChange {
    /// `=`.
    Set(String),
    /// `+=`.
    Add(String),
    /// `-=`.
    Remove(String),
}

impl PowerRules {
    /// The three lists.
    pub const EXCEPTIONS: [Overridable; 3] =
        [Overridable::SuspendExcNodes, Overridable::SuspendExcParts, Overridable::SuspendExcStates];

    /// Reads one of [`Self::EXCEPTIONS`]. `sets` has the host list of each `NodeSet`.
    pub fn set_exceptions(&mut self, kind: Overridable, text: &str, sets: &[(String, String)]) {
        if kind == Overridable::SuspendExcNodes {
            self.spared = excluded_nodes(text, sets);
        } else if kind == Overridable::SuspendExcParts {
            let names = text.split(',').filter(|name| !name.is_empty());
            self.spared_partitions = names.map(|name| name.trim().into()).collect();
        } else if kind == Overridable::SuspendExcStates {
            (self.spared_flags, self.spares_down) = excluded_states(text);
        }
    }
}

impl Cluster {
    pub(crate) fn change_suspend_exceptions(
        &mut self,
        at: Time,
        kind: Overridable,
        change: &ExceptionChange,
    ) -> Outcome {
        let current = self.setting(kind, "").unwrap_or_default();
        let text = match change {
            ExceptionChange::Set(text) => text.clone(),
            ExceptionChange::Add(text) => combined(kind, current, text, true)?,
            ExceptionChange::Remove(text) => combined(kind, current, text, false)?,
        };
        if text.len() > TEXT_MAX {
            return Err(Refusal::new(
                Errno::ESLURM_NOT_SUPPORTED,
                format!("{} is too long", kind.key()),
            ));
        }
        if kind == Overridable::SuspendExcNodes {
            let lists = groups(&text).map(|group| group.split(':').next().unwrap_or(group));
            hosts(&lists.collect::<Vec<_>>().join(","))?;
        }
        self.override_setting(at, (kind, ""), Some(text).filter(|text| !text.is_empty()))
    }

    /// Writes the lists that `scontrol update` has changed into the settings.
    pub(crate) fn apply_suspend_exceptions(&mut self) {
        for ((kind, _), text) in &self.overrides {
            if PowerRules::EXCEPTIONS.contains(kind) {
                let sets = self.settings.node_set_lists.clone();
                self.settings.power.set_exceptions(*kind, text.as_deref().unwrap_or(""), &sets);
            }
        }
    }
}

fn hosts(text: &str) -> Result<Hostlist, Refusal> {
    let list = Hostlist::parse(text).ok().filter(|list| list.len() <= NODES_MAX);
    list.ok_or_else(|| {
        Refusal::new(Errno::ESLURM_INVALID_NODE_NAME, "invalid or too long list of nodes")
    })
}

/// Adds the entries of `other` to a list, or removes them.
fn combined(kind: Overridable, current: &str, other: &str, adds: bool) -> Result<String, Refusal> {
    let is_of_nodes = kind == Overridable::SuspendExcNodes;
    if is_of_nodes && (current.contains(':') || other.contains(':')) {
        let text = "a list with counts can only be replaced, with SuspendExcNodes=";
        return Err(Refusal::new(Errno::ESLURM_INVALID_NODE_NAME, text));
    }
    let entries = |text: &str| -> Result<Vec<String>, Refusal> {
        let words = text.split(',').filter(|word| !word.is_empty());
        Ok(match kind {
            _ if is_of_nodes => hosts(text)?.iter().collect(),
            Overridable::SuspendExcStates => words.map(str::to_ascii_lowercase).collect(),
            _ => words.map(str::to_owned).collect(),
        })
    };
    let (mut all, other) = (BTreeSet::from_iter(entries(current)?), entries(other)?);
    for entry in other {
        let _ = if adds { all.insert(entry) } else { all.remove(&entry) };
    }
    let mut all: Vec<&str> = all.iter().map(String::as_str).collect();
    if !is_of_nodes {
        return Ok(all.join(","));
    }
    all.sort_by_key(|name| (name.trim_end_matches(|c: char| c.is_ascii_digit()), name.len()));
    Ok(hostlist::compress(all))
}

/// Splits at the commas outside brackets.
fn groups(text: &str) -> impl Iterator<Item = &str> {
    let mut depth = 0;
    text.split(move |letter: char| {
        depth += i32::from(letter == '[') - i32::from(letter == ']');
        letter == ',' && depth == 0
    })
}

/// Parses `SuspendExcNodes`, e.g. `n[1-4]:2,m1`: node sets, each with the number to keep up
/// (default: all). `sets` has the host list of each `NodeSet`.
fn excluded_nodes(text: &str, sets: &[(String, String)]) -> Vec<(Vec<NodeName>, u32)> {
    let group = |part: &str| {
        let (list, count) = part.split_once(':').unwrap_or((part, ""));
        let set = sets.iter().find(|(name, _)| name == list.trim());
        let hosts = Hostlist::parse(set.map_or(list.trim(), |(_, hosts)| hosts.as_str())).ok()?;
        let names: Vec<NodeName> =
            hosts.iter().map(|host| NodeName::from(host.to_string())).collect();
        let all = u32::try_from(names.len()).unwrap_or(u32::MAX);
        (all > 0).then(|| (names, count.trim().parse().unwrap_or(all)))
    };
    groups(text).filter_map(group).collect()
}

/// Parses `SuspendExcStates` into node flags and whether it lists DOWN (`_parse_exc_states`).
fn excluded_states(text: &str) -> (u32, bool) {
    let known = [
        ("CLOUD", NodeFlags::CLOUD),
        ("DRAIN", NodeFlags::DRAIN),
        ("DYNAMIC_NORM", NodeFlags::DYNAMIC_NORM),
        ("FAIL", NodeFlags::FAIL),
        ("INVALID_REG", NodeFlags::INVALID_REG),
        ("MAINTENANCE", NodeFlags::MAINT),
        ("NOT_RESPONDING", NodeFlags::NO_RESPOND),
        ("RESERVED", NodeFlags::RESERVED),
    ];
    let words = text.split(',').map(|word| word.trim().to_ascii_uppercase());
    let words: Vec<String> = words.filter(|word| !word.is_empty()).collect();
    let named = |name: &str| words.iter().any(|word| name.starts_with(word.as_str()));
    let flags = known.iter().filter(|(name, _)| named(name)).fold(0, |bits, (_, flag)| bits | flag);
    (flags, named("DOWN"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_that_stay_up_are_listed_with_counts() {
        let found = excluded_nodes("n[1-2,5]:2,m1", &[]);
        let names = |list: &[&str]| list.iter().map(|name| NodeName::from(*name)).collect();
        assert_eq!(found, [(names(&["n1", "n2", "n5"]), 2), (names(&["m1"]), 1)]);
        assert_eq!(excluded_states("DOWN,drain"), (NodeFlags::DRAIN, true));
    }
}
