//! The plot of cost against queue size, as SVG.

use crate::report::{Sample, number};

/// Mid-tones, which are legible on light and on dark pages.
const INK: &str = "#7d8590";
const LINE: &str = "#2f81f7";
/// Size of a panel, and the edges of its plot area.
const WIDTH: f64 = 380.0;
const HEIGHT: f64 = 220.0;
const LEFT: f64 = 56.0;
const RIGHT: f64 = 346.0;
const TOP: f64 = 36.0;
const BOTTOM: f64 = 176.0;

/// A panel's title and the value that it shows.
type Panel = (&'static str, fn(&Sample) -> f64);

const PANELS: [Panel; 4] = [
    ("CPU time per submission, three controllers (µs)", |sample| sample.submission_us),
    ("Latency of a query for one job (ms)", |sample| sample.query_ms),
    ("Resident memory of a controller (MB)", |sample| sample.resident_mb),
    ("Leader's CPU time for a repeated listing (s)", |sample| sample.listing_cpu_s),
];

pub(crate) fn svg(nodes: u32, samples: &[Sample]) -> String {
    let (width, height, nodes) = (2.0 * WIDTH, 2.0 * HEIGHT, number(nodes.into()));
    let mut text = format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{width}' height='{height}' \
         viewBox='0 0 {width} {height}' role='img' font-family='sans-serif' font-size='12' \
         fill='{INK}'>\n<title>Cost against queue size with {nodes} nodes</title>\n"
    );
    for (index, (title, value)) in (0_u8..).zip(PANELS) {
        let (x, y) = (f64::from(index % 2) * WIDTH, f64::from(index / 2) * HEIGHT);
        let points: Vec<(f64, f64)> =
            samples.iter().map(|it| (it.jobs.into(), value(it))).collect();
        text += &format!("<g transform='translate({x} {y})'>\n{}</g>\n", panel(title, &points));
    }
    text + "</svg>\n"
}

fn panel(title: &str, points: &[(f64, f64)]) -> String {
    let columns = ticks(points.iter().map(|point| point.0).fold(0.0, f64::max));
    let rows = ticks(points.iter().map(|point| point.1).fold(0.0, f64::max));
    let x = |value: f64| LEFT + (RIGHT - LEFT) * value / columns[columns.len() - 1];
    let y = |value: f64| BOTTOM - (BOTTOM - TOP) * value / rows[rows.len() - 1];
    let text = |x: f64, y: f64, anchor: &str, content: &str| {
        format!("<text x='{x:.1}' y='{y:.1}' text-anchor='{anchor}'>{content}</text>\n")
    };
    let mut svg = format!("<text x='12' y='20' font-weight='bold'>{title}</text>\n");
    for &value in &rows {
        let (y, opacity) = (y(value), if value > 0.0 { 0.25 } else { 1.0 });
        svg += &format!("<path d='M{LEFT} {y:.1}H{RIGHT}' stroke='{INK}' opacity='{opacity}'/>\n");
        svg += &text(LEFT - 6.0, y + 4.0, "end", &label(value));
    }
    for &value in &columns {
        svg += &text(x(value), BOTTOM + 16.0, "middle", &label(value / 1e3));
    }
    svg += &text(f64::midpoint(LEFT, RIGHT), BOTTOM + 33.0, "middle", "Thousands of jobs");
    let placed: Vec<(f64, f64)> = points.iter().map(|point| (x(point.0), y(point.1))).collect();
    let path: Vec<String> = placed.iter().map(|(x, y)| format!("{x:.1},{y:.1}")).collect();
    let path = path.join(" ");
    svg += &format!("<polyline points='{path}' fill='none' stroke='{LINE}' stroke-width='2'/>\n");
    for (x, y) in placed {
        svg += &format!("<circle cx='{x:.1}' cy='{y:.1}' r='3' fill='{LINE}'/>\n");
    }
    svg
}

/// Returns round values in at most five steps from zero to `maximum` or above.
fn ticks(maximum: f64) -> Vec<f64> {
    let maximum = maximum.max(0.01);
    let power = 10_f64.powf((maximum / 5.0).log10().floor());
    let mut steps = [1.0, 2.0, 5.0].into_iter().map(|factor| factor * power);
    let step = steps.find(|step| maximum <= 5.0 * step).unwrap_or(10.0 * power);
    (0..=(maximum / step).ceil() as u32).map(|index| f64::from(index) * step).collect()
}

fn label(value: f64) -> String {
    match value < 100.0 {
        true => format!("{value:.4}").trim_end_matches('0').trim_end_matches('.').to_owned(),
        false => number(value),
    }
}
