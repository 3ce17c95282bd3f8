//! associations.conf: accounts, users, shares, limits and QOS.
//!
//! The format is that of `sacctmgr dump` (sacctmgr(1), "flat file dump and load"), so a site can
//! export its database directly. One line type is added: `Resource - name:…` takes the options of
//! `sacctmgr add resource`.

mod finish;
mod limits;
mod line;
mod reader;
#[cfg(test)]
mod tests;
mod types;
mod values;

pub use self::values::is_allocated_tres;
pub use limits::{Limits, Tres};
pub use types::{
    Account, AdminLevel, Association, Associations, Qos, ROOT, Resource, Rights, USE_PARENT, User,
    qos_flags,
};

use crate::diagnostic::{Diagnostic, Place, Report};
use crate::syntax::source::Loader;

/// Maximum number of lines.
const LINES_MAX: usize = 1_000_000;
/// The first line of every file that `sacctmgr dump` writes.
const DUMP_HEADER: &str = "# To edit this file start with a cluster line";

/// A parsed file and its warnings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Parsed {
    /// The content.
    pub associations: Associations,
    /// Warnings.
    pub warnings: Vec<Diagnostic>,
}

/// Parses associations.conf at `path`.
///
/// # Errors
/// All diagnostics, if any is an error.
pub fn parse(load: Loader<'_>, path: &str) -> Result<Parsed, Vec<Diagnostic>> {
    let mut report = Report::default();
    let whole = Place { file: path.to_owned(), ..Place::default() };
    let text = load(path).unwrap_or_else(|error| {
        report.error(&whole, None, error.to_string());
        String::new()
    });
    let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n").replace('\r', "\n");
    if text.lines().count() > LINES_MAX {
        report.error(&whole, None, format!("has more than {LINES_MAX} lines"));
    }
    let is_dump = text.lines().any(|line| line.starts_with(DUMP_HEADER));
    let mut reader = reader::Reader::new(report, is_dump);
    let mut lines = (1..).zip(text.lines().take(LINES_MAX));
    while let Some((number, first)) = lines.next() {
        let length = u32::try_from(first.chars().count()).unwrap_or(u32::MAX);
        let place = Place { file: path.to_owned(), line: number, column: 1, length };
        match line::read(first, lines.by_ref().map(|(_, line)| line)) {
            Ok(Some(line)) => reader.line(&line, &place),
            Ok(None) => {}
            Err(error) => reader.report.error(&place, None, error.to_string()),
        }
    }
    reader.finish(&whole)
}
