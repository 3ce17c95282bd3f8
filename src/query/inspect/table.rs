//! The fields of jobs and nodes, for filters, sorting and counts.

use flurm_model::Cluster;

use super::query::QueryError;
use super::session::Viewer;
use super::unit::Unit;

/// A kind of record that can be listed.
pub(super) trait Table: Sized + 'static {
    /// Finds a record again after the state has changed.
    type Key: Clone;
    /// A record in a reply.
    type Row;
    /// `job` or `node`.
    const NOUN: &'static str;
    /// All fields.
    const FIELDS: &'static [Field<Self>];

    /// The records from `position` on, each with its own position.
    fn records(cluster: &Cluster, position: u32) -> impl Iterator<Item = (u32, &Self)>;
    fn find<'c>(cluster: &'c Cluster, key: &Self::Key) -> Option<&'c Self>;
    fn key(&self) -> Self::Key;
    /// Whether the caller may list the record. `all` includes hidden partitions.
    fn is_listed(&self, viewer: &Viewer<'_>, all: bool) -> bool;
    /// How many jobs or nodes the record stands for.
    fn count(&self) -> u64;
    /// The work of reading one field; see [`super::scan::SLICE_WORK`].
    fn field_work(&self) -> usize;
    /// The work of [`Self::row`].
    fn row_work(&self, cluster: &Cluster) -> usize;
    fn row(&self, viewer: &Viewer<'_>) -> Self::Row;

    /// Orders the records that share a value of `id`.
    fn id_suffix(&self) -> u32 {
        0
    }

    /// Looks up a field, ignoring case.
    fn field(name: &str) -> Result<&'static Field<Self>, QueryError> {
        Self::FIELDS.iter().find(|field| field.name.eq_ignore_ascii_case(name)).ok_or_else(|| {
            let (noun, known) = (Self::NOUN, Self::field_names().join(", "));
            QueryError::invalid(format!("unknown {noun} field `{name}`; the fields are: {known}"))
        })
    }

    fn field_names() -> Vec<&'static str> {
        Self::FIELDS.iter().map(|field| field.name).collect()
    }
}

/// Calls the visitor with each value of a text field until it returns true, and returns whether it
/// did.
pub(super) type Texts<T> = fn(&Viewer<'_>, &T, &mut dyn FnMut(&str) -> bool) -> bool;
/// Reads a numeric field; `None` if it is not set.
pub(super) type Number<T> = fn(&Viewer<'_>, &T) -> Option<i64>;
/// Whether a word stands for the record's value of a field, such as a uid for a user.
pub(super) type Alias<T> = fn(&Viewer<'_>, &T, &str) -> bool;

/// How `=` compares text.
#[derive(Clone, Copy)]
pub(super) enum Equality {
    Exact,
    IgnoringCase,
    /// The value is a hostlist.
    Hosts,
    /// Ignores case. The function rejects words that no record can have, and returns those that
    /// are accepted.
    Keyword(fn(&str) -> Result<(), Vec<&'static str>>),
}

/// The type of a field, and the function that reads it.
pub(super) enum Value<T> {
    Number(Unit, Number<T>),
    Text(Equality, Texts<T>),
}

/// A field that can be filtered, sorted and grouped by.
pub(super) struct Field<T> {
    pub(super) name: &'static str,
    pub(super) value: Value<T>,
    pub(super) alias: Option<Alias<T>>,
    /// Whether free-text search covers its text and alias.
    pub(super) is_searched: bool,
    /// Whether `PrivateData=partitions` hides it.
    pub(super) needs_partitions: bool,
    /// Multiplies [`Table::field_work`].
    pub(super) weight: usize,
}

impl<T> Field<T> {
    pub(super) const fn number(name: &'static str, unit: Unit, read: Number<T>) -> Self {
        Self::new(name, Value::Number(unit, read))
    }

    pub(super) const fn text(name: &'static str, equality: Equality, read: Texts<T>) -> Self {
        Self::new(name, Value::Text(equality, read))
    }

    const fn new(name: &'static str, value: Value<T>) -> Self {
        Self { name, value, alias: None, is_searched: false, needs_partitions: false, weight: 1 }
    }

    pub(super) const fn or(self, alias: Alias<T>) -> Self {
        Self { alias: Some(alias), ..self }
    }

    pub(super) const fn searched(self) -> Self {
        Self { is_searched: true, ..self }
    }

    /// Marks a field that is computed.
    pub(super) const fn slow(self) -> Self {
        Self { weight: 4, ..self }
    }

    pub(super) const fn of_partitions(self) -> Self {
        Self { needs_partitions: true, ..self }
    }

    /// Fails if the caller may not see the field: it would otherwise seem to be empty.
    pub(super) fn check(&self, viewer: &Viewer<'_>) -> Result<(), QueryError> {
        if self.needs_partitions { viewer.check_partitions() } else { Ok(()) }
    }
}

/// Longest text in a row, group or sort key.
const TEXT_BYTES_MAX: usize = 1_024;

/// Returns the first [`TEXT_BYTES_MAX`] bytes.
pub(super) fn prefix(text: &str) -> &str {
    &text[..text.floor_char_boundary(TEXT_BYTES_MAX)]
}

/// Copies a user's text for a row, marking a cut with `...`.
pub(crate) fn shortened(text: &str) -> String {
    [prefix(text), if text.len() > TEXT_BYTES_MAX { "..." } else { "" }].concat()
}

/// Converts an amount to the value of a numeric field.
pub(super) fn amount(value: impl TryInto<i64>) -> Option<i64> {
    Some(value.try_into().unwrap_or(i64::MAX))
}
