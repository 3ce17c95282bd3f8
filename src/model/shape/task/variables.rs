//! Changes to an inherited environment.

use std::collections::BTreeMap;

/// Variables to set or to unset. The last change of a name counts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Variables(BTreeMap<&'static str, Option<String>>);

impl Variables {
    /// Sets a variable.
    pub fn set(&mut self, name: &'static str, value: impl ToString) {
        self.0.insert(name, Some(value.to_string()));
    }

    /// Sets a variable if there is a value, and otherwise leaves it as it is.
    pub fn set_some(&mut self, name: &'static str, value: Option<impl ToString>) {
        self.0.extend(value.map(|value| (name, Some(value.to_string()))));
    }

    /// Removes a variable, also if it is inherited.
    pub fn unset(&mut self, name: &'static str) {
        self.0.insert(name, None);
    }

    /// The names and values that are set.
    pub fn values(&self) -> impl Iterator<Item = (&'static str, &str)> {
        self.0.iter().filter_map(|(name, value)| Some((*name, value.as_deref()?)))
    }

    /// Returns the `NAME=value` entries of `inherited` with the changes made.
    pub fn applied_to(&self, inherited: &[String]) -> Vec<String> {
        let is_changed = |entry: &str| entry.split('=').take(1).any(|it| self.0.contains_key(it));
        let kept = inherited.iter().filter(|entry| !is_changed(entry)).cloned();
        kept.chain(self.values().map(|(name, value)| format!("{name}={value}"))).collect()
    }
}
