//! Compares what Slurm's commands list before and after a step of a migration.
//!
//! The listings come from the site's own clients, so they do not depend on FLURM's conversion.

mod jobs;
#[cfg(test)]
mod tests;
mod views;

use std::collections::BTreeMap;

pub use views::{View, Window};

/// The fields of a record, by name.
pub type Record = BTreeMap<String, String>;
/// The records of a view, by the values that identify them.
pub type Records = BTreeMap<String, Record>;

/// The changes that are allowed between two listings.
#[derive(Clone, Debug, Default)]
pub struct Interval {
    /// The least share of the fair-share usage that decay has left.
    pub usage_left: f64,
    /// The records of [`View::ENDED`].
    pub ended: Records,
}

/// A record that is missing or has another value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Difference {
    /// The values that identify the record.
    pub record: String,
    /// The field with its two values; `None` if the record is missing.
    pub field: Option<(String, String, String)>,
}

/// Returns what `after` lacks of `before`. New records are no difference.
pub fn compare(
    view: View,
    before: &Records,
    after: &Records,
    interval: &Interval,
) -> Vec<Difference> {
    let mut found = Vec::new();
    for (name, old) in before {
        let Some(new) = after.get(name) else {
            if view != View::JOBS || !jobs::may_be_purged(name, old, &interval.ended) {
                found.push(Difference { record: name.clone(), field: None });
            }
            continue;
        };
        for (field, value) in old {
            let later = new.get(field).map_or("", String::as_str);
            let is_expected = value == later
                || view == View::JOBS && jobs::is_progress(field, old, new)
                || view == View::SHARES && field == "RawUsage" && is_usage(value, later, interval);
            if !is_expected {
                let field = Some((field.clone(), value.clone(), later.to_owned()));
                found.push(Difference { record: name.clone(), field });
            }
        }
    }
    found
}

fn is_usage(before: &str, after: &str, interval: &Interval) -> bool {
    let numbers = before.parse::<f64>().ok().zip(after.parse::<f64>().ok());
    numbers.is_some_and(|(before, after)| after >= (before * interval.usage_left).floor())
}
