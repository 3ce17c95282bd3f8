//! The report as one HTML file, without scripts or references.

use flurm_base::{Span, Time, calendar};
use flurm_sched::CompletedJob;

use super::fidelity::wait;
use super::plot::{self, COLOURS};
use super::report::{Group, Report, seconds};
use super::simulate::Column;

const HEAD: &str = "<!doctype html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n\
    <meta name=\"viewport\" content=\"width=device-width\">\n<title>flurm whatif</title>\n<style>\n\
    :root { color-scheme: light dark }\n\
    body { font: 15px/1.5 system-ui, sans-serif; max-width: 50rem; margin: 2rem auto; padding: 0 1rem }\n\
    h2 { font-size: 1.1rem; margin-top: 2rem } pre { white-space: pre-wrap }\n\
    table { border-collapse: collapse; width: 100%; font-variant-numeric: tabular-nums }\n\
    th, td { padding: .2rem .6rem; text-align: right; border-bottom: 1px solid #8884; overflow-wrap: anywhere }\n\
    th:first-child, td:first-child { text-align: left }\n\
    svg text { font-size: 12px; fill: currentColor }\n</style>\n<h1>flurm whatif</h1>\n";
/// The number of points in a line.
const POINTS: usize = 40;
/// Waits that are marked on a logarithmic axis, in seconds.
const MARKS: [(f64, &str); 6] = [
    (1.0, "1 s"),
    (60.0, "1 min"),
    (600.0, "10 min"),
    (3_600.0, "1 h"),
    (21_600.0, "6 h"),
    (86_400.0, "1 day"),
];

pub(super) fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

pub(super) fn page(report: &Report) -> String {
    let mut html = format!("{HEAD}<p>{}</p>\n{}", escape(&report.heading), table(&report.summary));
    html += &format!("<pre>{}</pre>\n", escape(&report.remarks().join("\n")));
    let entry = |(column, colour): (&Column, &&str)| {
        format!("<b style=\"color: {colour}\">&#9644;</b> {} ", escape(&column.name))
    };
    let legend: String = report.columns.iter().zip(COLOURS.iter().cycle()).map(entry).collect();
    let served =
        |column: &Column| Vec::from_iter(column.served[report.first..].iter().flatten().copied());
    let served = Vec::from_iter(report.columns.iter().map(served));
    let jobs = Vec::from_iter(served.iter().map(Vec::as_slice));
    for plot in [distribution(&jobs), over_time(&jobs), by_size(&report.groups[0].1, jobs.len())] {
        html += &format!("{plot}<p>{legend}</p>\n");
    }
    for (by, groups) in &report.groups {
        html += &format!("<h2>Waits by {by}</h2>\n{}", table(&report.rows(by, groups)));
    }
    html + "</html>\n"
}

fn table(rows: &[Vec<String>]) -> String {
    let row = |(nth, cells): (usize, &Vec<String>)| {
        let tag = if nth == 0 { "th" } else { "td" };
        let cells: String =
            cells.iter().map(|it| format!("<{tag}>{}</{tag}>", escape(it))).collect();
        format!("<tr>{cells}</tr>\n")
    };
    format!("<table>\n{}</table>\n", rows.iter().enumerate().map(row).collect::<String>())
}

fn quarters(label: impl Fn(f64) -> String) -> Vec<(f64, String)> {
    [0.0, 0.25, 0.5, 0.75, 1.0].map(|part| (part, label(part))).into()
}

fn distribution(columns: &[&[CompletedJob]]) -> String {
    let longest = columns.iter().copied().flatten().map(wait).fold(60.0, f64::max);
    let line = |jobs: &&[CompletedJob]| {
        let point = |part: f64| {
            let within = jobs.iter().filter(|job| wait(job) <= longest.powf(part)).count();
            (part, within as f64 / jobs.len().max(1) as f64)
        };
        (0..=POINTS).map(|nth| point(nth as f64 / POINTS as f64)).collect()
    };
    let marks = MARKS.iter().filter(|(at, _)| *at <= longest);
    let marks = marks.map(|(at, text)| (at.log(longest), (*text).to_owned())).collect();
    let shares = quarters(|part| format!("{} %", 100.0 * part));
    plot::lines(
        "Jobs that start within a wait",
        &Vec::from_iter(columns.iter().map(line)),
        [marks, shares],
    )
}

fn over_time(columns: &[&[CompletedJob]]) -> String {
    let arrivals = || columns.iter().copied().flatten().map(|job| job.arrived);
    let first = arrivals().min().unwrap_or(Time::EPOCH);
    let span = arrivals().max().unwrap_or(first).since(first).0 as f64 + 1.0;
    let line = |jobs: &&[CompletedJob]| {
        let mut sums = [(0.0, 0.0); POINTS];
        for job in *jobs {
            let part = job.arrived.since(first).0 as f64 / span;
            let sum = &mut sums[((part * POINTS as f64) as usize).min(POINTS - 1)];
            *sum = (sum.0 + wait(job), sum.1 + 1.0);
        }
        let filled = sums.into_iter().enumerate().filter(|(_, (_, count))| *count > 0.0);
        filled
            .map(|(nth, (sum, count))| ((nth as f64 + 0.5) / POINTS as f64, sum / count))
            .collect()
    };
    let day =
        |part: f64| calendar::text(first + Span((part * span) as u64)).chars().take(10).collect();
    waits("Mean wait by arrival", columns.iter().map(line).collect(), quarters(day))
}

fn by_size(groups: &[Group], columns: usize) -> String {
    let place = |nth: usize| (nth as f64 + 0.5) / groups.len() as f64;
    let line = |column: usize| {
        groups.iter().enumerate().map(|(nth, it)| (place(nth), it.waits[column])).collect()
    };
    let names = groups.iter().enumerate().map(|(nth, group)| (place(nth), group.name.clone()));
    waits(
        "Mean wait by size",
        (0..columns).map(line).collect(),
        names.step_by(groups.len() / 7 + 1).collect(),
    )
}

/// Plots waits in seconds, from zero to the longest.
fn waits(title: &str, mut series: Vec<Vec<(f64, f64)>>, ticks: Vec<(f64, String)>) -> String {
    let top = series.iter().flatten().map(|(_, wait)| *wait).fold(4.0, f64::max);
    series.iter_mut().flatten().for_each(|(_, wait)| *wait /= top);
    plot::lines(title, &series, [ticks, quarters(|part| seconds(part * top))])
}
