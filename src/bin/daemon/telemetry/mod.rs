//! Export of [job traces](flurm_host::trace) over OTLP, configured by the `OTEL_*` variables.
//!
//! Spans wait in a bounded queue for one exporter thread, so a failing collector delays nothing.

mod client;
pub(crate) mod error;
mod export;
mod layer;
mod settings;

use std::sync::OnceLock;

use flurm_host::trace::Sampler;

use export::Pipeline;
pub(super) use layer::layer;
use settings::Settings;

/// Empty while tracing is off.
static PIPELINE: OnceLock<Pipeline> = OnceLock::new();

/// Starts the exporter thread if the environment asks for traces. The daemon must have detached,
/// and may drop its privileges afterwards. An invalid setting leaves tracing off.
pub(super) fn start(program: &'static str) {
    let variable = |name: &str| Some(std::env::var_os(name)?.to_string_lossy().into_owned());
    let started = Settings::read(&variable).and_then(|settings| {
        let Some(settings) = settings else { return Ok(()) };
        let pipeline = Pipeline::start(program, &settings)?;
        PIPELINE.get_or_init(|| pipeline);
        let percent = settings.ratio * 100.0;
        tracing::info!("exporting traces of {percent:.2} % of jobs to {}", settings.collector());
        Ok(())
    });
    if let Err(text) = started {
        tracing::error!("tracing is off: {text}");
    }
}

/// The sampler; `None` while tracing is off.
pub(super) fn sampler() -> Option<Sampler> {
    PIPELINE.get().map(Pipeline::sampler)
}

/// Exports the queued spans, within a time limit. Later spans are dropped.
pub(super) fn stop() {
    if let Some(pipeline) = PIPELINE.get() {
        pipeline.stop();
    }
}
