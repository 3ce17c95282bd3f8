//! Line plots in SVG.

use super::html::escape;

/// Okabe and Ito's colours, which stay distinct with colour blindness.
pub(super) const COLOURS: [&str; 6] =
    ["#0072b2", "#d55e00", "#009e73", "#cc79a7", "#e69f00", "#56b4e9"];
/// The area of the lines: left, top, width and height.
const AREA: [f64; 4] = [90.0, 10.0, 620.0, 220.0];

/// Draws one line for each series. Points and the positions of ticks lie between 0 and 1.
pub(super) fn lines(
    title: &str,
    series: &[Vec<(f64, f64)>],
    ticks: [Vec<(f64, String)>; 2],
) -> String {
    let [left, top, width, height] = AREA;
    let (x, y) = (|part: f64| left + part * width, |part: f64| top + (1.0 - part) * height);
    let mut svg = format!(
        "<h2>{0}</h2>\n<svg viewBox=\"0 0 760 260\" role=\"img\" aria-label=\"{0}\">\n",
        escape(title)
    );
    for (part, text) in &ticks[0] {
        let (at, text) = (x(*part), escape(text));
        svg += &format!(
            "<text x=\"{at:.1}\" y=\"{}\" text-anchor=\"middle\">{text}</text>\n",
            y(0.0) + 20.0
        );
    }
    for (part, text) in &ticks[1] {
        let (at, text) = (y(*part), escape(text));
        svg += &format!("<path d=\"M{left} {at:.1}h{width}\" stroke=\"#8884\"/>");
        svg += &format!(
            "<text x=\"{}\" y=\"{:.1}\" text-anchor=\"end\">{text}</text>\n",
            left - 8.0,
            at + 4.0
        );
    }
    for (points, colour) in series.iter().zip(COLOURS.iter().cycle()) {
        let points =
            Vec::from_iter(points.iter().map(|it| format!("{:.1},{:.1}", x(it.0), y(it.1))));
        let points = points.join(" ");
        svg += &format!(
            "<polyline points=\"{points}\" fill=\"none\" stroke=\"{colour}\" stroke-width=\"2\"/>\n"
        );
    }
    svg + "</svg>\n"
}
