//! Walks a table in slices, and counts what a filter selects.

use std::collections::BTreeMap;

use super::filter::Filter;
use super::query::{CountQuery, PAGE_MAX, QueryError};
use super::reply::{Counts, Group};
use super::session::{Session, Viewer};
use super::table::{Field, Table, Value, prefix};

/// The work in one read of the state. A unit is about 20 ns in a release build, and reading a field
/// of an ordinary job takes four.
pub(super) const SLICE_WORK: usize = 1 << 16;
/// Most distinct values in a grouped count.
const GROUPS_MAX: usize = 20_000;

/// Calls `visit` for each selected record, in the table's order. `weight` is the work of a visit, in
/// multiples of [`Table::field_work`].
pub(super) fn walk<T: Table>(
    session: &Session<'_>,
    filter: &Filter<T>,
    weight: usize,
    visit: &mut dyn FnMut(&Viewer<'_>, &T),
) {
    let (weight, mut next) = (weight + filter.weight(), Some(0));
    while let Some(first) = next {
        next = session.read(|viewer| {
            let mut work = 0;
            for (position, record) in T::records(viewer.cluster, first) {
                if work >= SLICE_WORK {
                    return Some(position);
                }
                flurm_base::work::tick();
                work += weight * record.field_work();
                if filter.selects(viewer, record) {
                    visit(viewer, record);
                }
            }
            None
        });
    }
}

pub(super) fn count<T: Table>(
    session: &Session<'_>,
    query: &CountQuery,
) -> Result<Counts, QueryError> {
    let filter = Filter::<T>::parse(&query.selection, session.now)?;
    let by = query.by.as_deref().filter(|name| !name.is_empty()).map(T::field).transpose()?;
    session.read(|viewer| filter.check(viewer).and(by.map_or(Ok(()), |by| by.check(viewer))))?;
    let mut tally = Tally::new(by);
    let weight = by.map_or(0, |by| by.weight + 1);
    walk(session, &filter, weight, &mut |viewer, record| tally.add(viewer, record));
    tally.finish()
}

/// A count in progress.
pub(super) struct Tally<T: Table> {
    by: Option<&'static Field<T>>,
    count: u64,
    texts: BTreeMap<String, u64>,
    numbers: BTreeMap<Option<i64>, u64>,
}

impl<T: Table> Tally<T> {
    pub(super) fn new(by: Option<&'static Field<T>>) -> Self {
        Self { by, count: 0, texts: BTreeMap::new(), numbers: BTreeMap::new() }
    }

    fn is_overfull(&self) -> bool {
        self.texts.len() + self.numbers.len() > GROUPS_MAX
    }

    pub(super) fn add(&mut self, viewer: &Viewer<'_>, record: &T) {
        let count = record.count();
        self.count += count;
        match self.by.filter(|_| !self.is_overfull()).map(|by| &by.value) {
            None => {}
            Some(Value::Number(_, read)) => {
                *self.numbers.entry(read(viewer, record)).or_default() += count;
            }
            Some(Value::Text(_, texts)) => {
                let mut is_set = false;
                texts(viewer, record, &mut |text| {
                    is_set = true;
                    *entry(&mut self.texts, text) += count;
                    false
                });
                if !is_set {
                    *entry(&mut self.texts, "") += count;
                }
            }
        }
    }

    pub(super) fn finish(self) -> Result<Counts, QueryError> {
        let Some(by) = self.by else {
            return Ok(Counts { count: self.count, ..Counts::default() });
        };
        if self.is_overfull() {
            let name = by.name;
            let text = format!("{name} has more than {GROUPS_MAX} different values; add a filter");
            return Err(QueryError::invalid(text));
        }
        let mut groups: Vec<Group> = match by.value {
            Value::Text(..) => {
                self.texts.into_iter().map(|(value, count)| Group { value, count }).collect()
            }
            Value::Number(unit, _) => {
                let group = |(number, count): (Option<i64>, u64)| Group {
                    value: number.map(|number| unit.format(number)).unwrap_or_default(),
                    count,
                };
                self.numbers.into_iter().map(group).collect()
            }
        };
        groups.sort_by_key(|group| std::cmp::Reverse(group.count));
        let others = groups.drain(PAGE_MAX.min(groups.len())..).map(|group| group.count).sum();
        Ok(Counts { count: self.count, by: Some(by.name.to_owned()), groups, others })
    }
}

/// Like [`BTreeMap::entry`], but copies the key only if it is new.
pub(super) fn entry<'m, V: Default>(map: &'m mut BTreeMap<String, V>, key: &str) -> &'m mut V {
    let key = prefix(key);
    if !map.contains_key(key) {
        map.insert(key.to_owned(), V::default());
    }
    map.get_mut(key).expect("the key was inserted")
}
