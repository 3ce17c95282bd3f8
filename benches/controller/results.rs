//! Prints the measurements: each when it is taken, and all in one table.

use flurm_tests::Release;

use crate::options::{Options, System, Variant};

/// The subject of a measurement.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct Cell {
    pub(crate) variant: Variant,
    pub(crate) system: System,
    /// The release of the clients.
    pub(crate) release: Release,
}

#[derive(Default)]
pub(crate) struct Results(Vec<(Cell, String, f64)>);

impl Results {
    pub(crate) fn add(&mut self, cell: Cell, row: &str, value: f64) {
        let (variant, system) = (cell.variant.name(), cell.system.name());
        println!("{variant} {system} {}: {row} = {}", cell.release.number(), rounded(value));
        self.0.push((cell, row.to_owned(), value));
    }

    /// Prints a Markdown table. FLURM's values are followed by their ratio to Slurm's in the same run.
    pub(crate) fn print_table(&self, options: &Options) {
        let of_release = |&release| options.systems.iter().map(move |&system| (release, system));
        let columns: Vec<(Release, System)> =
            options.releases.iter().flat_map(of_release).collect();
        let titles: Vec<String> = columns.iter().map(|&(release, it)| title(release, it)).collect();
        println!("\n| Variant | At {} jobs | {} |", options.jobs, titles.join(" | "));
        println!("|---|---|{}", "---|".repeat(columns.len()));
        for &variant in &options.variants {
            let mut rows: Vec<&str> = Vec::new();
            for (cell, row, _) in &self.0 {
                if cell.variant == variant && !rows.contains(&row.as_str()) {
                    rows.push(row);
                }
            }
            for row in rows {
                let text = |&(release, system)| self.text(Cell { variant, system, release }, row);
                let cells: Vec<String> = columns.iter().map(text).collect();
                println!("| {} | {row} | {} |", variant.name(), cells.join(" | "));
            }
        }
    }

    /// The value of each run.
    fn values(&self, cell: Cell, row: &str) -> Vec<f64> {
        self.0.iter().filter(|it| it.0 == cell && it.1 == row).map(|it| it.2).collect()
    }

    fn text(&self, cell: Cell, row: &str) -> String {
        let values = self.values(cell, row);
        let slurm = self.values(Cell { system: System::Slurm, ..cell }, row);
        let has_ratio = cell.system != System::Slurm
            && slurm.len() == values.len()
            && slurm.iter().all(|value| *value > 0.0);
        let ratios = values.iter().zip(slurm).map(|(own, slurm)| own / slurm).collect();
        match (summary(values), summary(ratios).filter(|_| has_ratio)) {
            (Some(value), Some(ratio)) => format!("{value}; {ratio} ×"),
            (value, _) => value.unwrap_or_else(|| "–".into()),
        }
    }
}

/// The median, and the range if the values differ.
fn summary(mut values: Vec<f64>) -> Option<String> {
    values.sort_by(f64::total_cmp);
    let (least, most) = (rounded(*values.first()?), rounded(*values.last()?));
    let median = rounded(f64::midpoint(values[(values.len() - 1) / 2], values[values.len() / 2]));
    Some(if least == most { median } else { format!("{median} ({least}–{most})") })
}

fn title(release: Release, system: System) -> String {
    let release = release.number();
    match system {
        System::Slurm => format!("slurmctld {release}"),
        System::FlurmThree => format!("FLURM, 3 controllers, {release} clients"),
        System::FlurmOne => format!("FLURM, 1 controller, {release} clients"),
    }
}

/// Formats counts exactly, and other values with about three digits.
fn rounded(value: f64) -> String {
    let decimals = [100.0, 10.0, 1.0].into_iter().filter(|limit| value < *limit).count();
    if value.fract() == 0.0 { format!("{value:.0}") } else { format!("{value:.decimals$}") }
}
