//! The queue of spans, its exporter thread, and the warning about dropped spans.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use flurm_base::sync::Mutex;
use flurm_host::trace::Sampler;
use opentelemetry::KeyValue;
use opentelemetry_otlp::{Protocol, WithExportConfig, WithHttpConfig};
use opentelemetry_sdk::Resource;
use opentelemetry_sdk::error::{OTelSdkError, OTelSdkResult};
use opentelemetry_sdk::resource::{EnvResourceDetector, TelemetryResourceDetector};
use opentelemetry_sdk::trace::{
    BatchConfigBuilder, BatchSpanProcessor, SpanData, SpanExporter, SpanProcessor,
};

use super::client::Client;
use super::error::TelemetryError;
use super::settings::Settings;

/// How long a shutdown or a reload waits for the collector.
const FLUSH_MAX: Duration = Duration::from_secs(1);
/// Shortest interval between warnings about dropped spans.
const WARNING_INTERVAL: Duration = Duration::from_secs(3_600);

/// The running exporter.
pub(super) struct Pipeline {
    sampler: Sampler,
    processor: BatchSpanProcessor,
    queue_max: usize,
    counts: Arc<Counts>,
}

/// Numbers of spans. The SDK does not expose its own.
#[derive(Debug, Default)]
struct Counts {
    queued: AtomicUsize,
    /// Dropped from a full queue since the last export.
    overflowed: AtomicUsize,
}

impl Pipeline {
    pub(super) fn start(
        program: &'static str,
        settings: &Settings,
    ) -> Result<Self, TelemetryError> {
        let (client, counts) = (Arc::new(Client::new(settings)?), Arc::<Counts>::default());
        let otlp = opentelemetry_otlp::SpanExporter::builder()
            .with_http()
            .with_protocol(Protocol::HttpBinary)
            .with_endpoint(settings.endpoint.to_string())
            .with_timeout(settings.timeout)
            .with_shared_http_client(client.clone())
            .build();
        let mut exporter = Exporter {
            otlp: otlp?,
            client,
            collector: settings.collector(),
            counts: counts.clone(),
            losses: Mutex::default(),
        };
        exporter.otlp.set_resource(&resource(program, settings));
        let batches = BatchConfigBuilder::default()
            .with_max_queue_size(settings.queue_max)
            .with_max_export_batch_size(settings.batch_max)
            .with_scheduled_delay(settings.delay);
        let processor = BatchSpanProcessor::new(exporter, batches.build());
        Ok(Self { sampler: settings.sampler, processor, queue_max: settings.queue_max, counts })
    }

    pub(super) fn sampler(&self) -> Sampler {
        self.sampler
    }

    /// Queues a span, unless the queue is full. Never blocks.
    pub(super) fn push(&self, build: impl FnOnce() -> SpanData) {
        if self.counts.queued.fetch_add(1, Ordering::Relaxed) < self.queue_max {
            self.processor.on_end(build());
        } else {
            self.counts.queued.fetch_sub(1, Ordering::Relaxed);
            self.counts.overflowed.fetch_add(1, Ordering::Relaxed);
        }
    }

    pub(super) fn stop(&self) {
        if let Err(OTelSdkError::Timeout(limit)) = self.processor.shutdown_with_timeout(FLUSH_MAX) {
            tracing::warn!("dropped the last spans: the collector did not take them in {limit:?}");
        }
    }
}

/// `OTEL_RESOURCE_ATTRIBUTES` overrides the defaults, and `OTEL_SERVICE_NAME` overrides both.
fn resource(program: &'static str, settings: &Settings) -> Resource {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname").ok();
    let name = settings.service_name.clone();
    Resource::builder_empty()
        .with_service_name(program)
        .with_attribute(KeyValue::new("service.version", env!("CARGO_PKG_VERSION")))
        .with_attribute(KeyValue::new("process.pid", i64::from(std::process::id())))
        .with_attributes(host.map(|name| KeyValue::new("host.name", name.trim().to_owned())))
        .with_detector(Box::new(TelemetryResourceDetector))
        .with_detector(Box::new(EnvResourceDetector::new()))
        .with_attributes(name.map(|name| KeyValue::new("service.name", name)))
        .build()
}

/// The OTLP exporter, with a warning for the spans that it loses.
#[derive(Debug)]
struct Exporter {
    otlp: opentelemetry_otlp::SpanExporter,
    client: Arc<Client>,
    collector: String,
    counts: Arc<Counts>,
    losses: Mutex<Losses>,
}

/// The spans dropped since the last warning.
#[derive(Debug, Default)]
struct Losses {
    spans: usize,
    warned: Option<Instant>,
}

impl Exporter {
    fn record_loss(&self, spans: usize, cause: &str) {
        let mut losses = self.losses.lock();
        losses.spans += spans;
        if losses.warned.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            let (spans, collector) = (losses.spans, &self.collector);
            tracing::warn!("dropped {spans} spans for {collector}: {cause}");
            *losses = Losses { spans: 0, warned: Some(Instant::now()) };
        }
    }
}

impl SpanExporter for Exporter {
    async fn export(&self, batch: Vec<SpanData>) -> OTelSdkResult {
        let spans = batch.len();
        self.counts.queued.fetch_sub(spans, Ordering::Relaxed);
        let result = self.otlp.export(batch).await;
        let overflowed = self.counts.overflowed.swap(0, Ordering::Relaxed);
        if let Err(error) = &result {
            let cause = self.client.take_error().unwrap_or_else(|| error.to_string());
            self.record_loss(spans + overflowed, &cause);
        } else if overflowed > 0 {
            let cause = "the queue was full; raise OTEL_BSP_MAX_QUEUE_SIZE or sample fewer jobs";
            self.record_loss(overflowed, cause);
        }
        result
    }
}
