//! The ways to assign a row's cells to its columns, where texts contain the delimiter.

use super::values::{count, duration, limit, megabytes, time};

/// The search gives up after this many steps.
const STEPS_MAX: usize = 100_000;

/// The values that a column can have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Syntax {
    JobId,
    Time,
    Count,
    Duration,
    Memory,
    /// A list of TRES, which may contain the delimiter if that is a comma.
    Tres {
        is_split: bool,
    },
    /// A name without spaces.
    Word,
    /// Names, which may contain the delimiter: constraints, licenses, nodes or partitions.
    Expression,
    Command,
    /// Any text. It does not affect a replay.
    Text,
    /// A value without the delimiter. It does not affect a replay.
    Other,
}

impl Syntax {
    /// `name` is in lower case.
    pub(super) fn of(name: &str, delimiter: &str) -> Self {
        let is_split = delimiter == ",";
        match name {
            "jobid" | "jobidraw" => Self::JobId,
            "submit" | "eligible" | "start" | "end" => Self::Time,
            "uid" | "reqcpus" | "alloccpus" | "ncpus" | "nnodes" | "elapsedraw" => Self::Count,
            "elapsed" | "timelimit" => Self::Duration,
            "reqmem" => Self::Memory,
            "reqtres" | "alloctres" => Self::Tres { is_split },
            "constraints" | "licenses" => Self::Expression,
            "partition" if is_split => Self::Expression,
            "nodelist" | "flags" if is_split => Self::Text,
            "account" | "cluster" | "exclusive" | "oversubscribe" | "partition" | "qos"
            | "timelimitraw" | "user" => Self::Word,
            "submitline" => Self::Command,
            "admincomment" | "comment" | "container" | "extra" | "jobname" | "reason"
            | "stderr" | "stdin" | "stdout" | "systemcomment" | "wckey" | "workdir" => Self::Text,
            _ => Self::Other,
        }
    }

    /// Whether a value may have several lines.
    pub(super) fn is_text(self) -> bool {
        matches!(self, Self::Command | Self::Text)
    }

    /// Whether a value may span several cells.
    fn is_open(self) -> bool {
        self.is_text() || matches!(self, Self::Expression | Self::Tres { is_split: true })
    }

    /// Whether `cell` can be a value, or a part of one.
    fn allows(self, cell: &str) -> bool {
        let text = cell.trim();
        is_unset(text)
            || match self {
                Self::JobId => is_job_id(text),
                Self::Time => time(text).is_some(),
                Self::Count => text.parse::<u64>().is_ok() || count(text).is_some(),
                Self::Duration => limit(text, |text| duration(text).map(|_| 1)).is_some(),
                Self::Memory => megabytes(text).is_some(),
                Self::Tres { .. } => text.contains('=') && !text.contains(char::is_whitespace),
                Self::Word | Self::Expression => !text.contains(char::is_whitespace),
                Self::Command | Self::Text | Self::Other => true,
            }
    }
}

/// Whether sacct has no value for a cell.
pub(super) fn is_unset(cell: &str) -> bool {
    ["", "Unknown", "None", "N/A"].iter().any(|word| word.eq_ignore_ascii_case(cell))
}

pub(super) fn is_job_id(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_digit()) && !text.contains(char::is_whitespace)
}

/// A search through the readings. Each has the index of every column's first cell.
struct Search<'r> {
    columns: &'r [Syntax],
    cells: &'r [String],
    steps: usize,
    readings: Vec<Vec<usize>>,
    /// Whether the cells can end within a text that is not the last column.
    is_cut_in_text: bool,
}

impl<'r> Search<'r> {
    fn run(columns: &'r [Syntax], cells: &'r [String]) -> Self {
        let mut search =
            Self { columns, cells, steps: 0, readings: Vec::new(), is_cut_in_text: false };
        search.extend(&mut vec![0]);
        search
    }

    fn extend(&mut self, starts: &mut Vec<usize>) {
        let (column, first) = (starts.len() - 1, starts[starts.len() - 1]);
        let Some(syntax) = self.columns.get(column).copied() else {
            return self.readings.extend((first == self.cells.len()).then(|| starts.clone()));
        };
        for at in (first..self.cells.len()).take(if syntax.is_open() { usize::MAX } else { 1 }) {
            self.steps += 1;
            if self.steps > STEPS_MAX || !syntax.allows(&self.cells[at]) {
                break;
            }
            self.is_cut_in_text |=
                syntax.is_text() && at + 1 == self.cells.len() && column + 1 < self.columns.len();
            starts.push(at + 1);
            self.extend(starts);
            starts.pop();
        }
    }
}

/// Whether the cells can be a row.
pub(super) fn exists(columns: &[Syntax], cells: &[String]) -> bool {
    !Search::run(columns, cells).readings.is_empty()
}

/// Whether the cells are no row, but can be its beginning, up to a line end in a text.
pub(super) fn is_cut_in_text(columns: &[Syntax], cells: &[String]) -> bool {
    let search = Search::run(columns, cells);
    search.readings.is_empty() && search.is_cut_in_text
}

/// One value for each column, unless readings differ in what a replay uses.
pub(super) fn only(columns: &[Syntax], cells: &[String], delimiter: &str) -> Option<Vec<String>> {
    let Search { mut readings, steps, .. } = Search::run(columns, cells);
    let value = |reading: &[usize], column: usize| &cells[reading[column]..reading[column + 1]];
    let of = |syntax: Syntax| (0..columns.len()).filter(move |at| columns[*at] == syntax);
    // A command line begins with its program, and `|` is far more common in constraints than in names.
    let is_program = |cell: &str| {
        let program = cell.split_whitespace().next().unwrap_or_default();
        ["sbatch", "srun", "salloc"].iter().any(|name| program.ends_with(name))
    };
    let rank = |reading: &[usize]| {
        let commands = of(Syntax::Command).filter(|at| is_program(&value(reading, *at)[0])).count();
        let operands = of(Syntax::Expression).flat_map(|at| value(reading, at));
        (commands, operands.filter(|cell| !cell.is_empty()).count())
    };
    let best = readings.iter().map(|reading| rank(reading)).max().filter(|_| steps <= STEPS_MAX)?;
    readings.retain(|reading| rank(reading) == best);
    let is_used =
        |at: &usize| !matches!(columns[*at], Syntax::Command | Syntax::Text | Syntax::Other);
    let agrees = |other: &Vec<usize>| {
        (0..columns.len()).filter(is_used).all(|at| value(other, at) == value(&readings[0], at))
    };
    let values = (0..columns.len()).map(|at| value(&readings[0], at).join(delimiter));
    readings.iter().all(agrees).then(|| values.collect())
}
