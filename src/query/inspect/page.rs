//! Sorts and pages a selection. Only the records up to the end of the page are kept.

use std::cmp::Ordering;
use std::collections::BinaryHeap;

use flurm_base::natural;

use super::filter::Filter;
use super::query::{ListQuery, PAGE_DEFAULT, PAGE_MAX, QueryError};
use super::reply::Page;
use super::scan::{SLICE_WORK, walk};
use super::session::{Session, Viewer};
use super::table::{Field, Table, Value, prefix};

/// Returns the page of `query` among the records in `scope`. `usual_sort` applies if the query
/// names no order; if it is empty too, the order is the table's.
pub(super) fn list<T: Table>(
    session: &Session<'_>,
    query: &ListQuery,
    scope: fn(&Viewer<'_>, &T) -> bool,
    usual_sort: &str,
) -> Result<Page<T::Row>, QueryError> {
    let filter = Filter::<T>::parse(&query.selection, session.now)?.within(scope);
    let sort = if query.sort.is_empty() { usual_sort } else { &query.sort };
    let name = sort.strip_prefix(['-', '+']).unwrap_or(sort);
    let by = (!sort.is_empty()).then(|| T::field(name)).transpose()?;
    session.read(|viewer| filter.check(viewer).and(by.map_or(Ok(()), |by| by.check(viewer))))?;
    let (offset, limit) = (query.offset, query.limit.unwrap_or(PAGE_DEFAULT).min(PAGE_MAX));
    let mut first = First::new(by, sort.starts_with('-'), offset, limit);
    let weight = by.map_or(0, |by| by.weight + 1);
    walk(session, &filter, weight, &mut |viewer, record| first.add(viewer, record));
    let (total, count) = (first.total, first.count);
    let rows = rows(session, &filter, &first.into_page());
    Ok(Page { total, count, offset, limit, rows })
}

/// Builds the rows of the records that are still selected.
pub(super) fn rows<T: Table>(
    session: &Session<'_>,
    filter: &Filter<T>,
    keys: &[T::Key],
) -> Vec<T::Row> {
    let (mut rows, mut done) = (Vec::with_capacity(keys.len()), 0);
    while done < keys.len() {
        session.read(|viewer| {
            let mut work = 0;
            while let Some(key) = keys.get(done).filter(|_| work < SLICE_WORK) {
                done += 1;
                let Some(record) = T::find(viewer.cluster, key) else { continue };
                work += record.row_work(viewer.cluster) + filter.weight() * record.field_work();
                if filter.selects(viewer, record) {
                    rows.push(record.row(viewer));
                }
            }
        });
    }
    rows
}

/// A record's place in the order. Records without a value come last, and ties keep the table's
/// order.
#[derive(Default, PartialEq, Eq)]
struct Rank {
    is_descending: bool,
    is_missing: bool,
    number: (i64, u32),
    text: String,
    sequence: usize,
}

impl Ord for Rank {
    fn cmp(&self, other: &Self) -> Ordering {
        let by_text = || natural::order(&self.text, &other.text);
        let by_value = self.number.cmp(&other.number).then_with(by_text);
        let by_value = if self.is_descending { by_value.reverse() } else { by_value };
        self.is_missing
            .cmp(&other.is_missing)
            .then(by_value)
            .then(self.sequence.cmp(&other.sequence))
    }
}

impl PartialOrd for Rank {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The first records of an order.
struct First<T: Table> {
    by: Option<&'static Field<T>>,
    offset: usize,
    limit: usize,
    /// In the table's order, the keys of the page. Otherwise, the keys that `ranks` refers to.
    keys: Vec<T::Key>,
    ranks: BinaryHeap<(Rank, usize)>,
    /// Reused, so that a record that is not kept allocates nothing.
    candidate: Rank,
    total: usize,
    count: u64,
}

impl<T: Table> First<T> {
    fn new(
        by: Option<&'static Field<T>>,
        is_descending: bool,
        offset: usize,
        limit: usize,
    ) -> Self {
        let (keys, ranks) = (Vec::new(), BinaryHeap::new());
        let candidate = Rank { is_descending, ..Rank::default() };
        Self { by, offset, limit, keys, ranks, candidate, total: 0, count: 0 }
    }

    fn add(&mut self, viewer: &Viewer<'_>, record: &T) {
        let sequence = self.total;
        self.total += 1;
        self.count += record.count();
        let Some(by) = self.by else {
            if sequence >= self.offset && self.keys.len() < self.limit {
                self.keys.push(record.key());
            }
            return;
        };
        let rank = &mut self.candidate;
        rank.sequence = sequence;
        rank.text.clear();
        rank.is_missing = match by.value {
            Value::Number(_, read) => {
                let number = read(viewer, record);
                let suffix = if by.name == "id" { record.id_suffix() } else { 0 };
                rank.number = (number.unwrap_or(0), suffix);
                number.is_none()
            }
            Value::Text(_, texts) => !texts(viewer, record, &mut |text| {
                rank.text.push_str(prefix(text));
                !text.is_empty()
            }),
        };
        if self.keys.len() < self.offset.saturating_add(self.limit) {
            let spare = Rank { is_descending: rank.is_descending, ..Rank::default() };
            self.ranks.push((std::mem::replace(rank, spare), self.keys.len()));
            self.keys.push(record.key());
        } else if let Some(mut last) = self.ranks.peek_mut().filter(|last| *rank < last.0) {
            std::mem::swap(&mut last.0, rank);
            self.keys[last.1] = record.key();
        }
    }

    fn into_page(mut self) -> Vec<T::Key> {
        if self.by.is_none() {
            return self.keys;
        }
        let length = self.ranks.len().saturating_sub(self.offset);
        let last_first = std::iter::from_fn(|| self.ranks.pop()).take(length);
        let mut page: Vec<T::Key> = last_first.map(|(_, at)| self.keys[at].clone()).collect();
        page.reverse();
        page
    }
}
