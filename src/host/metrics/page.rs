//! The response to one scrape.

use std::fmt;

use http::StatusCode;
use prometheus_client::encoding::{EncodeMetric, MetricEncoder, prometheus_text};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use prometheus_client::metrics::gauge::ConstGauge;
use prometheus_client::registry::{Metric, Registry};

use super::Durations;
use crate::http::Response;

/// The text format that every Prometheus release and promtool read.
const CONTENT_TYPE: &str = "text/plain; version=0.0.4; charset=utf-8";

type Labels = Vec<(&'static str, String)>;

/// Metrics in the order in which they were added. The encoder appends `_total` to the name of a
/// counter, and a full stop to a help text.
#[derive(Default)]
pub(crate) struct Page(Registry);

/// Like prometheus-client's `Family`, but with a fixed order.
#[derive(Debug)]
struct Series<M>(Vec<(Labels, M)>);

impl<M: EncodeMetric> EncodeMetric for Series<M> {
    fn encode(&self, mut encoder: MetricEncoder<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|(labels, one)| one.encode(encoder.encode_family(labels)?))
    }

    fn metric_type(&self) -> MetricType {
        self.0.first().map_or(MetricType::Unknown, |(_, one)| one.metric_type())
    }

    fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

impl Page {
    fn labelled<M: Metric, L: Into<String>>(
        &mut self,
        (name, help, label): (&str, &str, &'static str),
        series: impl IntoIterator<Item = (L, M)>,
    ) {
        let series = series.into_iter().map(|(value, one)| (vec![(label, value.into())], one));
        self.0.register(name, help, Series(series.collect()));
    }

    pub(crate) fn gauge(&mut self, name: &str, help: &str, value: u64) {
        self.0.register(name, help, gauge_of(value));
    }

    pub(crate) fn gauges<L: Into<String>>(
        &mut self,
        name: &str,
        help: &str,
        label: &'static str,
        series: impl IntoIterator<Item = (L, u64)>,
    ) {
        let series = series.into_iter().map(|(key, value)| (key, gauge_of(value)));
        self.labelled((name, help, label), series);
    }

    /// Adds a gauge of 1 whose labels hold the information.
    pub(crate) fn info(&mut self, name: &str, help: &str, labels: Labels) {
        self.0.register(name, help, Series(vec![(labels, gauge_of(1))]));
    }

    pub(crate) fn counter(&mut self, name: &str, help: &str, value: u64) {
        self.0.register(name, help, ConstCounter::new(value));
    }

    pub(crate) fn float_counter(&mut self, name: &str, help: &str, value: f64) {
        self.0.register(name, help, ConstCounter::new(value));
    }

    pub(crate) fn counters<L: Into<String>>(
        &mut self,
        name: &str,
        help: &str,
        label: &'static str,
        series: impl IntoIterator<Item = (L, u64)>,
    ) {
        let series = series.into_iter().map(|(key, value)| (key, ConstCounter::new(value)));
        self.labelled((name, help, label), series);
    }

    pub(crate) fn histogram(&mut self, name: &str, help: &str, durations: &Durations) {
        self.0.register(name, help, durations.0.clone());
    }

    pub(crate) fn histograms<'a>(
        &mut self,
        name: &str,
        help: &str,
        label: &'static str,
        series: impl IntoIterator<Item = (&'static str, &'a Durations)>,
    ) {
        let series = series.into_iter().map(|(key, durations)| (key, durations.0.clone()));
        self.labelled((name, help, label), series);
    }

    pub(super) fn text(&self) -> String {
        let mut text = String::new();
        prometheus_text::encode(&mut text, &self.0).expect("writing to a string cannot fail");
        text
    }

    pub(crate) fn into_response(self) -> Response {
        Response::bytes(StatusCode::OK, CONTENT_TYPE, self.text())
    }
}

/// The encoder fails on a gauge above `i64::MAX`.
fn gauge_of(value: u64) -> ConstGauge<i64> {
    ConstGauge::new(i64::try_from(value).unwrap_or(i64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn series_keep_their_order_and_label_values_stay_text() {
        let mut page = Page::default();
        page.gauges("a", "A", "peer", [("z", 1), ("x\"}\n", u64::MAX)]);
        page.gauges("absent", "None", "peer", Vec::<(String, u64)>::new());
        let expected = "# HELP a A.\n# TYPE a gauge\na{peer=\"z\"} 1\n\
                        a{peer=\"x\\\"}\\n\"} 9223372036854775807\n";
        assert_eq!(page.text(), expected);
    }
}
