//! Splits the output of `sacct -P` or `-p` into cells.
//!
//! sacct escapes nothing, so a job name or a constraint may contain the delimiter or a line end.

use std::cmp::Ordering;
use std::iter::Peekable;

use super::readings::{self, Syntax};
use super::values::time;
use crate::error::WhatifError;

/// Columns that must be present.
const REQUIRED: [&str; 3] = ["Submit", "Start", "End"];
/// The header may follow this many lines, such as a shell prompt or warnings.
const PREAMBLE_LINES_MAX: usize = 50;
/// A cell in the middle of a row may have this many lines.
const CELL_LINES_MAX: usize = 200;

/// The table's columns.
pub(crate) struct Header {
    /// In lower case.
    names: Vec<String>,
    syntaxes: Vec<Syntax>,
    delimiter: String,
}

/// A row with one cell for each column.
pub(crate) struct Row<'a> {
    header: &'a Header,
    cells: Vec<String>,
}

impl Row<'_> {
    /// Returns a cell; `None` if the column is missing or sacct has no value for it.
    pub(crate) fn get(&self, column: &str) -> Option<&str> {
        let cell = self.cells.get(self.header.position(column)?)?.trim();
        (!readings::is_unset(cell)).then_some(cell)
    }
}

impl Header {
    /// The header of rows that are already split into cells.
    pub(crate) fn of(names: &[&str]) -> Self {
        Self::new(names.iter().map(|name| name.to_lowercase()).collect(), String::new())
    }

    fn new(names: Vec<String>, delimiter: String) -> Self {
        // `sacct -p` ends every line with the delimiter.
        let width = names.iter().rposition(|name| !name.is_empty()).map_or(0, |at| at + 1);
        let syntaxes = names[..width].iter().map(|name| Syntax::of(name, &delimiter)).collect();
        Self { names, syntaxes, delimiter }
    }

    pub(crate) const fn row_of(&self, cells: Vec<String>) -> Row<'_> {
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
        let header = Self::new(line.split(&delimiter).map(name).collect(), delimiter);
        match REQUIRED.iter().find(|name| header.position(name).is_none()) {
            Some(name) => Err(WhatifError::MissingColumn { number, name: (*name).to_owned() }),
            None => Ok(header),
        }
    }

    pub(super) fn position(&self, column: &str) -> Option<usize> {
        self.names.iter().position(|name| name.eq_ignore_ascii_case(column))
    }

    /// Parses the row that starts with `line`, taking its further lines from `rest`. Returns `None`
    /// for a line that holds no job.
    pub(super) fn row<'t>(
        &self,
        line: &str,
        rest: &mut Peekable<impl Iterator<Item = (usize, &'t str)> + Clone>,
    ) -> Result<Option<Row<'_>>, WhatifError> {
        let (mut cells, width) = (self.split(line), self.syntaxes.len());
        if self.is_noise(line, &cells) {
            return Ok(None);
        }
        let (mut joined, mut after) = (cells.clone(), rest.clone());
        for _ in 0..if cells.len() == self.names.len() { 0 } else { CELL_LINES_MAX } {
            let is_open = readings::is_cut_in_text(&self.syntaxes, &joined);
            let is_rest =
                |(_, next): &(usize, &str)| is_open && !self.is_whole_row(self.split(next));
            let Some((_, next)) = after.next_if(is_rest) else { break };
            self.append(&mut joined, next);
            if self.is_whole_row(joined.clone()) {
                (cells, *rest) = (joined, after);
                break;
            }
        }
        while self.syntaxes[width - 1].is_text()
            && let Some((_, next)) = rest.next_if(|(_, next)| !self.begins_row(next))
        {
            self.append(&mut cells, next);
        }
        self.trim(&mut cells);
        let count = cells.len();
        let cells = match count.cmp(&width) {
            Ordering::Equal => Ok(cells),
            Ordering::Less => Err("the row is cut off"),
            Ordering::Greater => readings::only(&self.syntaxes, &cells, &self.delimiter).ok_or(
                "a value contains the delimiter; export with another --delimiter or fewer columns",
            ),
        };
        let row = |cells| Some(Row { header: self, cells });
        cells.map(row).map_err(|hint| WhatifError::CellCount { count, width, hint })
    }

    /// Whether a line is empty, a message or a repeated header.
    fn is_noise(&self, line: &str, cells: &[String]) -> bool {
        cells.iter().zip(&self.names).all(|(cell, name)| cell.eq_ignore_ascii_case(name))
            || line.starts_with("sacct: ")
            || cells.iter().all(|cell| cell.trim().is_empty())
    }

    /// Removes the empty cells after the delimiters with which `sacct -p` ends a line.
    fn trim(&self, cells: &mut Vec<String>) {
        for _ in self.syntaxes.len()..self.names.len() {
            let is_surplus = cells.len() > self.syntaxes.len();
            cells.pop_if(|last| is_surplus && last.trim().is_empty());
        }
    }

    fn append(&self, cells: &mut Vec<String>, line: &str) {
        let mut more = self.split(line).into_iter();
        cells
            .last_mut()
            .into_iter()
            .for_each(|last| last.extend([String::from("\n")].into_iter().chain(more.next())));
        cells.extend(more);
    }

    fn is_whole_row(&self, mut cells: Vec<String>) -> bool {
        self.trim(&mut cells);
        readings::exists(&self.syntaxes, &cells)
    }

    /// Whether a line is more than the rest of a text.
    fn begins_row(&self, line: &str) -> bool {
        let cells = self.split(line);
        let is_filled = line.contains(&self.delimiter) || line.starts_with("sacct: ");
        is_filled
            && (self.is_noise(line, &cells)
                || cells.iter().any(|cell| time(cell.trim()).is_some())
                || self.syntaxes[0] == Syntax::JobId && readings::is_job_id(cells[0].trim()))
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
