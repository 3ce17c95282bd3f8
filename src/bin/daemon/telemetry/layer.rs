//! Converts the `tracing` events of [`flurm_host::trace`] to OpenTelemetry spans.
//!
//! `tracing-opentelemetry` cannot do this: it takes a span's IDs and times from this process.

use std::fmt::Debug;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use flurm_host::trace::{TARGET, TraceParent};
use opentelemetry::trace::{
    Link, SpanContext, SpanId, SpanKind, Status, TraceFlags, TraceId, TraceState,
};
use opentelemetry::{InstrumentationScope, KeyValue};
use opentelemetry_sdk::trace::{SpanData, SpanEvents, SpanLinks};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::filter::Targets;
use tracing_subscriber::layer::Context;
use tracing_subscriber::registry::LookupSpan;

/// The layer that exports spans. It sees no other event.
pub(in crate::daemon) fn layer<S: Subscriber + for<'a> LookupSpan<'a>>() -> impl Layer<S> {
    SpanLayer.with_filter(Targets::new().with_target(TARGET, Level::INFO))
}

struct SpanLayer;

impl<S: Subscriber> Layer<S> for SpanLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        if let Some(pipeline) = super::PIPELINE.get() {
            pipeline.push(|| {
                let mut fields = Fields::default();
                event.record(&mut fields);
                fields.into_span()
            });
        }
    }
}

/// The fields of one event.
#[derive(Default)]
struct Fields {
    name: String,
    trace_id: u128,
    span_id: u64,
    parent_id: u64,
    start_us: i64,
    end_us: i64,
    error: Option<String>,
    attributes: Vec<KeyValue>,
    links: SpanLinks,
}

impl Fields {
    fn into_span(self) -> SpanData {
        let own = TraceParent { trace_id: self.trace_id, span_id: self.span_id, is_sampled: true };
        SpanData {
            span_context: span_context(own, false),
            parent_span_id: SpanId::from_bytes(self.parent_id.to_be_bytes()),
            parent_span_is_remote: false,
            span_kind: SpanKind::Internal,
            name: self.name.into(),
            start_time: time(self.start_us),
            end_time: time(self.end_us),
            attributes: self.attributes,
            dropped_attributes_count: 0,
            events: SpanEvents::default(),
            links: self.links,
            status: self.error.map_or(Status::Unset, Status::error),
            instrumentation_scope: InstrumentationScope::builder("flurm").build(),
        }
    }
}

impl Visit for Fields {
    fn record_u128(&mut self, _: &Field, trace_id: u128) {
        self.trace_id = trace_id;
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        match field.name() {
            "otel.span_id" => self.span_id = value,
            "otel.parent_id" => self.parent_id = value,
            _ => self.record_i64(field, value.cast_signed()),
        }
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        match field.name() {
            "otel.start_us" => self.start_us = value,
            "otel.end_us" => self.end_us = value,
            name => self.attributes.push(KeyValue::new(name, value)),
        }
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.attributes.push(KeyValue::new(field.name(), value));
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        match field.name() {
            "otel.name" => value.clone_into(&mut self.name),
            "otel.error" => self.error = Some(value.to_owned()),
            name => self.attributes.push(KeyValue::new(name, value.to_owned())),
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        let text = format!("{value:?}");
        match field.name().strip_prefix("link.").zip(text.parse().ok()) {
            Some((relation, target)) => {
                let attributes = vec![KeyValue::new("flurm.link", relation)];
                self.links.links.push(Link::new(span_context(target, true), attributes, 0));
            }
            None => self.record_str(field, &text),
        }
    }
}

fn span_context(span: TraceParent, is_remote: bool) -> SpanContext {
    SpanContext::new(
        TraceId::from_bytes(span.trace_id.to_be_bytes()),
        SpanId::from_bytes(span.span_id.to_be_bytes()),
        TraceFlags::default().with_sampled(span.is_sampled),
        is_remote,
        TraceState::default(),
    )
}

fn time(micros: i64) -> SystemTime {
    UNIX_EPOCH + Duration::from_micros(micros.try_into().unwrap_or(0))
}
