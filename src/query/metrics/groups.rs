//! Job figures by user or by account, with a bounded number of series.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use flurm_model::NodeName;

use super::tally::{Change, Figure, Multiset, Tally};

/// Maximum number of users, and of accounts, with their own series. Without
/// `AccountingStorageEnforce`, any user can invent accounts.
pub(super) const GROUPS_MAX: usize = 1_000;
/// Label value of the sum of the remaining groups.
pub(super) const OTHERS: &str = "(other)";
/// Longest label value, in bytes.
pub(super) const LABEL_BYTES_MAX: usize = 128;

/// A label value and its figures.
pub(super) type Row = (Arc<str>, Tally);

/// The figures of a set of jobs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Group {
    pub(super) tally: Tally,
    nodes: Multiset<NodeName>,
}

impl Group {
    /// Adds or removes a job with these figures and allocated nodes.
    pub(super) fn update(&mut self, change: Change, part: &Tally, nodes: &[NodeName]) {
        self.tally.update(change, part);
        nodes.iter().for_each(|node| self.nodes.update(change, node.clone()));
        self.tally[Figure::Nodes] = self.nodes.distinct();
    }
}

/// The groups that have jobs, by label value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Groups {
    groups: BTreeMap<Arc<str>, Group>,
    /// By descending number of job records.
    ranking: BTreeSet<(Reverse<u64>, Arc<str>)>,
    /// The sum of the groups' tallies.
    sum: Tally,
}

impl Groups {
    /// Adds a job to the group `name`, or removes it.
    pub(super) fn update(&mut self, name: &str, change: Change, part: &Tally, nodes: &[NodeName]) {
        let label = label(name);
        let known = self.groups.get_key_value(&*label).map(|(label, _)| label.clone());
        let label = known.unwrap_or_else(|| label.into());
        let group = self.groups.entry(label.clone()).or_default();
        self.ranking.remove(&(Reverse(group.tally[Figure::Records]), label.clone()));
        self.sum.update(Change::Remove, &group.tally);
        group.update(change, part, nodes);
        self.sum.update(Change::Add, &group.tally);
        match group.tally[Figure::Records] {
            0 => _ = self.groups.remove(&label),
            records => _ = self.ranking.insert((Reverse(records), label)),
        }
    }

    /// The [`GROUPS_MAX`] largest groups, and the sum of all others as [`OTHERS`].
    pub(super) fn rows(&self) -> Vec<Row> {
        let labels = self.ranking.iter().map(|(_, label)| label);
        let labels = labels.filter(|label| &***label != OTHERS).take(GROUPS_MAX);
        let row = |label: &Arc<str>| Some((label.clone(), self.groups.get(label)?.tally));
        let mut rows: Vec<Row> = labels.filter_map(row).collect();
        let mut others = self.sum;
        rows.iter().for_each(|(_, tally)| others.update(Change::Remove, tally));
        if others[Figure::Records] > 0 {
            rows.push((OTHERS.into(), others));
        }
        rows
    }
}

/// Shortens a name and replaces its control characters, which the format cannot escape. Names that
/// become equal share a series.
fn label(name: &str) -> Cow<'_, str> {
    let name = &name[..name.floor_char_boundary(LABEL_BYTES_MAX)];
    let is_control = |character: char| character.is_control() && character != '\n';
    if name.contains(is_control) { name.replace(is_control, "?").into() } else { name.into() }
}
