//! The results: their table, and the check of how costs grow with the queue.

use std::fmt;

/// A cost may grow by this factor more than the queue: twelve times for ten times the jobs.
const GROWTH_ALLOWED: f64 = 1.2;
/// A ratio fails once it exceeds the allowed one by this factor.
const NOISE: f64 = 1.25;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Unit {
    Seconds,
    Milliseconds,
    Megabytes,
    /// Restates a time in another row, so its ratio is not checked.
    PerSecond,
}

impl Unit {
    fn symbol(self) -> &'static str {
        match self {
            Self::Seconds => "s",
            Self::Milliseconds => "ms",
            Self::Megabytes => "MB",
            Self::PerSecond => "1/s",
        }
    }

    /// Smaller values are mostly noise, and count as this in the check of a ratio.
    fn floor(self) -> f64 {
        match self {
            Self::Seconds => 0.1,
            Self::Milliseconds => 5.0,
            Self::Megabytes => 1.0,
            Self::PerSecond => f64::INFINITY,
        }
    }
}

pub(crate) struct Figure {
    pub(crate) name: String,
    pub(crate) unit: Unit,
    pub(crate) value: f64,
}

impl fmt::Display for Figure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}, {}: {}", self.name, self.unit.symbol(), number(self.value))
    }
}

/// The costs at one queue size.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Sample {
    pub(crate) jobs: u32,
    /// CPU time of all controllers per submission, since the previous sample.
    pub(crate) submission_us: f64,
    pub(crate) resident_mb: f64,
    pub(crate) listing_cpu_s: f64,
    pub(crate) listing_mb: f64,
    pub(crate) query_ms: f64,
}

impl fmt::Display for Sample {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { jobs, submission_us, resident_mb, listing_cpu_s, listing_mb, query_ms } = self;
        write!(
            f,
            "{jobs} jobs: {submission_us:.0} µs CPU per submission, {resident_mb:.0} MB resident, \
             {listing_cpu_s:.2} s CPU for a repeated listing of {listing_mb:.0} MB, \
             {query_ms:.2} ms per query"
        )
    }
}

/// The results of one cluster.
#[derive(Default)]
pub(crate) struct Outcome {
    pub(crate) jobs: u32,
    pub(crate) figures: Vec<Figure>,
    pub(crate) samples: Vec<Sample>,
    pub(crate) peak_mb: f64,
    /// Terms that the benchmark did not provoke.
    pub(crate) elections: u64,
    pub(crate) nodes_down: u64,
    pub(crate) failures: Vec<String>,
}

impl Outcome {
    fn value(&self, name: &str) -> Option<f64> {
        self.figures.iter().find(|figure| figure.name == name).map(|figure| figure.value)
    }
}

/// Formats about three significant digits, with thousands separators.
pub(crate) fn number(value: f64) -> String {
    if value < 99.95 {
        let decimals = if value < 9.995 { 2 } else { 1 };
        return format!("{value:.decimals$}");
    }
    let mut text = format!("{value:.0}");
    for at in (1..text.len()).rev().skip(2).step_by(3) {
        text.insert(at, ',');
    }
    text
}

/// Returns a Markdown table with a column per size, and the ratio of the largest to the smallest.
pub(crate) fn table(outcomes: &[Outcome]) -> String {
    let [smallest, ..] = outcomes else { return String::new() };
    let row = |name: &str, cell: &dyn Fn(&Outcome) -> String, ratio: &str| {
        let cells: Vec<String> = outcomes.iter().map(cell).collect();
        format!("| {name} | {} | {ratio} |\n", cells.join(" | "))
    };
    let mut text = row("Measurement", &|it| format!("{} jobs", number(it.jobs.into())), "Ratio");
    text += &format!("|{}\n", "---|".repeat(outcomes.len() + 2));
    let shown = |value: Option<f64>| value.map_or_else(|| "–".to_owned(), number);
    for Figure { name, unit, value } in &smallest.figures {
        let largest = outcomes[1..].last().and_then(|outcome| outcome.value(name));
        let ratio = largest.map(|largest| largest / value).filter(|ratio| ratio.is_finite());
        let label = format!("{name}, {}", unit.symbol());
        text += &row(&label, &|outcome| shown(outcome.value(name)), &shown(ratio));
    }
    text += &row("Unprovoked elections", &|outcome| outcome.elections.to_string(), "–");
    text + &row("Nodes marked DOWN", &|outcome| outcome.nodes_down.to_string(), "–")
}

/// Returns the failures of all runs, and the costs that grow clearly faster than the queue.
pub(crate) fn failures(outcomes: &[Outcome]) -> Vec<String> {
    let mut failures: Vec<String> = outcomes.iter().flat_map(|it| it.failures.clone()).collect();
    let [smallest, .., largest] = outcomes else { return failures };
    let allowed = GROWTH_ALLOWED * f64::from(largest.jobs) / f64::from(smallest.jobs);
    for Figure { name, unit, value } in &smallest.figures {
        let Some(grown) = largest.value(name) else { continue };
        if grown > value.max(unit.floor()) * allowed * NOISE {
            let ratio = grown / value;
            failures.push(format!("{name}: grew {ratio:.1} times; the limit is {allowed:.1}"));
        }
    }
    failures
}
