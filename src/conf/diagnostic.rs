//! Configuration errors and warnings with source locations.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A span in a configuration file.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Place {
    /// Path, as passed to the loader.
    pub file: String,
    /// Line, from 1; 0 when the message is about the file as a whole.
    pub line: u32,
    /// Column in characters, from 1.
    pub column: u32,
    /// Length in characters.
    pub length: u32,
}

/// Severity of a [`Diagnostic`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Severity {
    /// The configuration cannot be used.
    Error,
    /// The configuration is usable but may not behave as intended.
    Warning,
}

/// An error or warning.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Diagnostic {
    /// Source location.
    pub place: Place,
    /// Error or warning.
    pub severity: Severity,
    /// The key concerned, if any.
    pub key: Option<String>,
    /// The problem and, where possible, the accepted values.
    pub message: String,
}

impl fmt::Display for Diagnostic {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:", self.place.file)?;
        if self.place.line > 0 {
            write!(f, "{}:{}:", self.place.line, self.place.column)?;
        }
        match self.severity {
            Severity::Error => write!(f, " error: ")?,
            Severity::Warning => write!(f, " warning: ")?,
        }
        match &self.key {
            Some(key) => write!(f, "{key}: {}", self.message),
            None => write!(f, "{}", self.message),
        }
    }
}

/// Collects diagnostics. Beyond a limit, errors are only counted.
#[derive(Default)]
pub(crate) struct Report {
    pub(crate) messages: Vec<Diagnostic>,
    errors_count: usize,
}

impl Report {
    /// Maximum number of diagnostics kept.
    const MESSAGES_MAX: usize = 1000;

    pub(crate) fn error(&mut self, place: &Place, key: Option<&str>, message: impl Into<String>) {
        self.errors_count += 1;
        self.push(Severity::Error, place, key, message.into());
    }

    pub(crate) fn warning(&mut self, place: &Place, key: &str, message: impl Into<String>) {
        self.push(Severity::Warning, place, Some(key), message.into());
    }

    pub(crate) fn has_errors(&self) -> bool {
        self.errors_count > 0
    }

    /// Returns all diagnostics, as `Err` if any of them is an error.
    pub(crate) fn into_result(self) -> Result<Vec<Diagnostic>, Vec<Diagnostic>> {
        if self.errors_count == 0 { Ok(self.messages) } else { Err(self.messages) }
    }

    fn push(&mut self, severity: Severity, place: &Place, key: Option<&str>, message: String) {
        // Warnings must not crowd out the first error.
        let is_first_error = severity == Severity::Error && self.errors_count == 1;
        if self.messages.len() < Self::MESSAGES_MAX || is_first_error {
            let (place, key) = (place.clone(), key.map(str::to_owned));
            self.messages.push(Diagnostic { place, severity, key, message });
        }
    }
}

/// Formats the errors among `diagnostics`, one per line.
pub fn errors(diagnostics: &[Diagnostic]) -> String {
    let errors = diagnostics.iter().filter(|each| each.severity == Severity::Error);
    errors.map(ToString::to_string).collect::<Vec<_>>().join("\n")
}

/// A configuration with errors. It is displayed as [`errors`] formats them.
#[derive(Debug, thiserror::Error)]
#[error("{}", errors(.0))]
pub struct InvalidConf(pub Vec<Diagnostic>);

impl From<Vec<Diagnostic>> for InvalidConf {
    fn from(diagnostics: Vec<Diagnostic>) -> Self {
        Self(diagnostics)
    }
}
