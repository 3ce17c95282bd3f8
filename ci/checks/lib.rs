//! Read-only checks of the source tree: crate layering, directory layout, style limits and links.
//!
//! The inputs are cargo's metadata, `ci/layers.toml` and the files that git does not ignore.

pub mod blank;
pub mod layers;
pub mod layout;
pub mod links;
pub mod tidy;
pub mod tree;
pub mod versions;

use std::fmt;

/// A rule violation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Finding {
    /// File, or the name of a crate.
    pub place: String,
    /// Line, from 1; 0 when the whole file is meant.
    pub line: usize,
    /// Description of the violation.
    pub text: String,
}

impl Finding {
    /// A finding about a whole file or crate.
    pub fn whole(place: &str, text: impl Into<String>) -> Self {
        Self { place: place.to_owned(), line: 0, text: text.into() }
    }

    /// A finding at a line (from 1).
    pub fn at(place: &str, line: usize, text: impl Into<String>) -> Self {
        Self { place: place.to_owned(), line, text: text.into() }
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            0 => write!(f, "{}: {}", self.place, self.text),
            line => write!(f, "{}:{line}: {}", self.place, self.text),
        }
    }
}
