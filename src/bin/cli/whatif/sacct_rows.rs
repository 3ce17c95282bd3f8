//! Splits the output of `sacct -P` or `-p` into cells.
//!
//! sacct escapes nothing, so a job name or a constraint may contain the delimiter or a line end.

use std::iter::Peekable;

use super::error::WhatifError;
use super::sacct_values::time;

/// Columns that must be present.
const REQUIRED: [&str; 3] = ["Submit", "Start", "End"];
/// Columns whose text users or administrators choose.
const FREE_TEXT: [&str; 14] = [
    "admincomment",
    "comment",
    "constraints",
    "container",
    "extra",
    "jobname",
    "reason",
    "stderr",
    "stdin",
    "stdout",
    "submitline",
    "systemcomment",
    "wckey",
    "workdir",
];
/// Columns that may contain commas.
const LISTS: [&str; 5] = ["alloctres", "flags", "nodelist", "partition", "reqtres"];
/// The header may follow this many lines, such as a shell prompt or warnings.
const PREAMBLE_LINES_MAX: usize = 50;

/// The table's columns.
pub(super) struct Header {
    /// In lower case.
    names: Vec<String>,
    delimiter: String,
}

/// A row with one cell for each column.
pub(super) struct Row<'a> {
    header: &'a Header,
    cells: Vec<String>,
}

impl Row<'_> {
    /// Returns a cell; `None` if the column is missing or sacct has no value for it.
    pub(super) fn get(&self, column: &str) -> Option<&str> {
        let cell = self.cells.get(self.header.position(column)?)?.trim();
        let is_unset =
            ["", "Unknown", "None", "N/A"].iter().any(|word| word.eq_ignore_ascii_case(cell));
        (!is_unset).then_some(cell)
    }

    /// Whether the cells that have a fixed syntax are in their columns.
    fn is_aligned(&self) -> bool {
        let is_time = |column| self.get(column).is_none_or(|text| time(text).is_some());
        let is_count =
            |column| self.get(column).is_none_or(|text| text.starts_with(char::is_numeric));
        self.get("Submit").is_some()
            && ["Submit", "Eligible", "Start", "End"].into_iter().all(is_time)
            && ["UID", "ReqCPUS", "AllocCPUS", "NCPUS", "NNodes"].into_iter().all(is_count)
    }
}

impl Header {
    /// The header of rows that are already split into cells.
    pub(super) fn of(names: &[&str]) -> Self {
        Self {
            names: names.iter().map(|name| name.to_lowercase()).collect(),
            delimiter: String::new(),
        }
    }

    pub(super) const fn row_of(&self, cells: Vec<String>) -> Row<'_> {
        Row { header: self, cells }
    }

    /// Consumes the lines up to and including the header.
    pub(super) fn find<'t>(
        lines: &mut Peekable<impl Iterator<Item = (usize, &'t str)>>,
    ) -> Result<Self, WhatifError> {
        let is_header = |line: &str| {
            let mut words = line.split(|letter: char| !letter.is_ascii_alphanumeric());
            let is_column = |word: &str| {
                REQUIRED.iter().chain(&["JobID"]).any(|name| name.eq_ignore_ascii_case(word))
            };
            words.any(is_column) && !line.contains("sacct") && !line.starts_with('#')
        };
        let found = lines.by_ref().take(PREAMBLE_LINES_MAX).find(|(_, line)| is_header(line));
        let (number, line) = found.ok_or(WhatifError::NoHeader)?;
        if lines.peek().is_some_and(|(_, next)| next.starts_with("---")) {
            return Err(WhatifError::FixedWidth);
        }
        let is_name = |letter: char| letter.is_ascii_alphanumeric();
        let after_first =
            line.trim_start_matches(|letter| !is_name(letter)).trim_start_matches(is_name);
        let gap = after_first.split(is_name).next().unwrap_or_default().trim_matches('"');
        let delimiter = Some(gap.trim_matches([' ', '"'])).filter(|gap| !gap.is_empty());
        let delimiter = delimiter.unwrap_or(if gap.is_empty() { "|" } else { " " }).to_owned();
        let name = |cell: &str| cell.trim().trim_matches('"').to_lowercase();
        let header = Self { names: line.split(&delimiter).map(name).collect(), delimiter };
        match REQUIRED.iter().find(|name| header.position(name).is_none()) {
            Some(name) => Err(WhatifError::MissingColumn { number, name: (*name).to_owned() }),
            None => Ok(header),
        }
    }

    pub(super) fn position(&self, column: &str) -> Option<usize> {
        self.names.iter().position(|name| name.eq_ignore_ascii_case(column))
    }

    /// Whether the column at index `at` may contain the delimiter or a line end.
    fn is_free(&self, at: usize) -> bool {
        self.names.get(at).is_some_and(|name| {
            FREE_TEXT.contains(&name.as_str())
                || self.delimiter == "," && LISTS.contains(&name.as_str())
        })
    }

    /// Parses the row that starts with `line`, taking its continuation from `rest`. Returns `None`
    /// for a line that holds no job. `used` are the columns that must be unambiguous.
    pub(super) fn row<'t>(
        &self,
        line: &str,
        rest: &mut Peekable<impl Iterator<Item = (usize, &'t str)>>,
        used: &[&str],
    ) -> Result<Option<Row<'_>>, WhatifError> {
        // `sacct -p` ends every line with the delimiter.
        let width = self.names.iter().rposition(|name| !name.is_empty()).map_or(0, |at| at + 1);
        let mut cells = self.split(line);
        let is_repeated =
            cells.iter().zip(&self.names).all(|(cell, name)| cell.eq_ignore_ascii_case(name));
        if is_repeated
            || line.starts_with("sacct: ")
            || cells.iter().all(|cell| cell.trim().is_empty())
        {
            return Ok(None);
        }
        while cells.len() < width
            && self.is_free(cells.len() - 1)
            && let Some((_, next)) = rest.next_if(|(_, next)| self.split(next).len() < width)
        {
            cells.extend(self.split(next).into_iter().skip(1));
        }
        let ends_empty = |cells: &[String]| cells.last().is_some_and(|cell| cell.trim().is_empty());
        for _ in width..self.names.len() {
            if cells.len() > width && ends_empty(&cells) {
                cells.pop();
            }
        }
        let count = cells.len();
        if count == width {
            return Ok(Some(Row { header: self, cells }));
        }
        if count < width
            && self.is_free(width - 1)
            && !cells.iter().any(|cell| time(cell).is_some())
        {
            // A further line of the previous row's last cell.
            return Ok(None);
        }
        self.realigned(&cells, width, used).map(Some).ok_or_else(|| {
            let hint = match count > width {
                true => "a value contains the delimiter; export with another --delimiter or fewer columns",
                false => "the row is cut off",
            };
            WhatifError::CellCount { count, width, hint: hint.to_owned() }
        })
    }

    /// Attributes surplus cells to one free-text column, if that gives a single reading.
    fn realigned(&self, cells: &[String], width: usize, used: &[&str]) -> Option<Row<'_>> {
        let surplus = cells.len().checked_sub(width)?;
        let reading = |at: usize| {
            let joined = [cells[at..=at + surplus].join(&self.delimiter)];
            Row {
                header: self,
                cells: [&cells[..at], &joined, &cells[at + surplus + 1..]].concat(),
            }
        };
        // `|` is an operator of constraints, and rare in other text.
        let columns = self.position("Constraints").into_iter().chain(0..width);
        let mut readings =
            columns.filter(|at| self.is_free(*at)).map(reading).filter(Row::is_aligned);
        let first = readings.next()?;
        let agrees =
            |other: Row<'_>| used.iter().all(|column| other.get(column) == first.get(column));
        readings.all(agrees).then_some(first)
    }

    /// Splits a line, honouring the quotes that a spreadsheet adds if they give a whole row.
    fn split(&self, line: &str) -> Vec<String> {
        let plain = || line.split(&self.delimiter).map(str::to_owned).collect();
        if !line.contains('"') {
            return plain();
        }
        let mut cells: Vec<String> = Vec::new();
        for piece in line.split(&self.delimiter) {
            match cells.last_mut() {
                Some(open) if open.starts_with('"') && open.matches('"').count() % 2 == 1 => {
                    open.extend([self.delimiter.as_str(), piece]);
                }
                _ => cells.push(piece.to_owned()),
            }
        }
        if cells.len() != self.names.len() {
            return plain();
        }
        cells.iter().map(|cell| cell.trim().trim_matches('"').to_owned()).collect()
    }
}
