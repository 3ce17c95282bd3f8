//! Field lookup in a record line.

use std::collections::BTreeMap;

use crate::diagnostic::Place;
use crate::syntax::source::{LocatedValue, Record};

/// The fields of a record, falling back to the preceding `DEFAULT` records.
pub(crate) struct Fields<'a> {
    own: &'a Record,
    defaults: &'a BTreeMap<&'static str, LocatedValue>,
}

impl<'a> Fields<'a> {
    pub(crate) fn new(own: &'a Record, defaults: &'a BTreeMap<&'static str, LocatedValue>) -> Self {
        Self { own, defaults }
    }

    /// Looks up a field, ignoring `DEFAULT` records.
    pub(crate) fn own(&self, key: &str) -> Option<&'a LocatedValue> {
        self.own.fields.get(key)
    }

    pub(crate) fn get(&self, key: &str) -> Option<&'a LocatedValue> {
        self.own(key).or_else(|| self.defaults.get(key))
    }

    pub(crate) fn text(&self, key: &str) -> Option<&'a str> {
        self.get(key).map(|written| written.value.text.as_str())
    }

    /// Like `text`, but `None` for an empty value.
    pub(crate) fn some_text(&self, key: &str) -> Option<String> {
        self.text(key).filter(|text| !text.is_empty()).map(str::to_owned)
    }

    pub(crate) fn number(&self, key: &str) -> Option<u64> {
        self.get(key).and_then(|written| written.value.number)
    }

    /// Returns a number whose key type guarantees that it fits `T`, or `otherwise` if unset.
    pub(crate) fn small<T: TryFrom<u64>>(&self, key: &str, otherwise: T) -> T {
        self.number(key).and_then(|number| T::try_from(number).ok()).unwrap_or(otherwise)
    }

    /// Returns a comma-separated value as a list.
    pub(crate) fn list(&self, key: &str) -> Vec<String> {
        list(self.text(key).unwrap_or_default())
    }

    /// Returns the location of a field's value, or of the line if the field is unset.
    pub(crate) fn place(&self, key: &str) -> &'a Place {
        self.get(key).map_or(&self.own.place, |written| &written.place)
    }
}

/// Splits at commas and drops empty items.
pub(crate) fn list(text: &str) -> Vec<String> {
    text.split(',').map(str::trim).filter(|part| !part.is_empty()).map(str::to_owned).collect()
}
