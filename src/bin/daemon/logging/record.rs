//! Log records, as text and as JSON.

use std::fmt::{self, Write};
use std::sync::atomic::{AtomicBool, Ordering};

use flurm_base::Time;
use serde_json::{Map, Value};
use tracing::field::{Field, Visit};
use tracing::{Event, Level, Metadata};

/// Prefix of fields that only the JSON format shows, because the message has their values too.
const JSON_ONLY: &str = "json.";

static IS_JSON: AtomicBool = AtomicBool::new(false);

/// Selects the format of this process's logs: JSON lines, or Slurm's text.
pub fn use_json(is_json: bool) {
    IS_JSON.store(is_json, Ordering::Relaxed);
}

/// The contents of one log line.
#[derive(Clone, Debug)]
pub(super) struct Record {
    pub(super) metadata: &'static Metadata<'static>,
    message: String,
    fields: Vec<(&'static str, Value)>,
    /// The number of identical records that this one summarizes.
    pub(super) repeated: u64,
}

impl Record {
    pub(super) fn new(event: &Event<'_>) -> Self {
        let metadata = event.metadata();
        let mut record = Self { metadata, message: String::new(), fields: Vec::new(), repeated: 0 };
        event.record(&mut record);
        record
    }

    /// The message, followed by the fields as `name=value`.
    pub(super) fn text(&self) -> String {
        let mut text = self.message.clone();
        for (name, value) in self.fields.iter().filter(|(name, _)| !name.starts_with(JSON_ONLY)) {
            let _ = match value {
                Value::String(value) => write!(text, " {name}={value}"),
                value => write!(text, " {name}={value}"),
            };
        }
        text
    }

    /// Formats the record as [`use_json`] selected.
    pub(super) fn line(&self, program: &str, now: Time) -> String {
        if IS_JSON.load(Ordering::Relaxed) { self.json(program, now) } else { self.slurm(now) }
    }

    /// Slurm's format: `[2026-11-23T15:22:29.123] error: text`.
    fn slurm(&self, now: Time) -> String {
        let time = flurm_rt_tokio::local_time(now);
        let mut line = match self.level() {
            "info" => format!("[{time}] {}", self.text()),
            level => format!("[{time}] {level}: {}", self.text()),
        };
        if self.repeated > 0 {
            let _ = write!(line, " (repeated {} times)", self.repeated);
        }
        line
    }

    fn json(&self, program: &str, now: Time) -> String {
        let mut object = Map::new();
        for (name, value) in &self.fields {
            let name = name.strip_prefix(JSON_ONLY).unwrap_or(name);
            object.insert(if name == "job" { "job_id" } else { name }.to_owned(), value.clone());
        }
        let time = jiff::Timestamp::from_microsecond(now.micros()).unwrap_or_default();
        let common: [(&str, Value); 6] = [
            ("time", format!("{time:.3}").into()),
            ("level", self.level().into()),
            ("program", program.into()),
            ("pid", std::process::id().into()),
            ("target", self.metadata.target().into()),
            ("message", self.message.as_str().into()),
        ];
        let repeated = (self.repeated > 0).then(|| ("repeated", self.repeated.into()));
        object.extend(common.into_iter().chain(repeated).map(|(key, value)| (key.into(), value)));
        let mut line = String::new();
        // JSON allows these unescaped, but a terminal would interpret them.
        for character in Value::Object(object).to_string().chars() {
            match super::is_unsafe(character) {
                true => line.push_str(&format!("\\u{:04x}", u32::from(character))),
                false => line.push(character),
            }
        }
        line
    }

    fn level(&self) -> &'static str {
        match *self.metadata.level() {
            Level::ERROR => "error",
            Level::WARN => "warning",
            Level::INFO => "info",
            Level::DEBUG => "debug",
            Level::TRACE => "debug2",
        }
    }
}

impl Visit for Record {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        match field.name() {
            "message" => self.message = format!("{value:?}"),
            name => self.fields.push((name, format!("{value:?}").into())),
        }
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.record_debug(field, &format_args!("{value}"));
    }

    fn record_i64(&mut self, field: &Field, value: i64) {
        self.fields.push((field.name(), value.into()));
    }

    fn record_u64(&mut self, field: &Field, value: u64) {
        // A reader that uses doubles would round a larger number (RFC 8259, section 6).
        let is_exact = value <= 1 << f64::MANTISSA_DIGITS;
        let value = if is_exact { value.into() } else { value.to_string().into() };
        self.fields.push((field.name(), value));
    }

    fn record_bool(&mut self, field: &Field, value: bool) {
        self.fields.push((field.name(), value.into()));
    }
}

#[cfg(test)]
pub(super) mod tests {
    use std::sync::{Arc, Mutex};

    use tracing::Subscriber;
    use tracing_subscriber::layer::{Context, Layer, SubscriberExt};

    use super::*;

    struct Capture(Arc<Mutex<Vec<Record>>>);

    impl<S: Subscriber> Layer<S> for Capture {
        fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
            self.0.lock().unwrap().push(Record::new(event));
        }
    }

    /// The record of the event that `log` emits.
    pub(in crate::daemon::logging) fn record(log: impl FnOnce()) -> Record {
        let records: Arc<Mutex<Vec<Record>>> = Arc::default();
        let subscriber = tracing_subscriber::registry().with(Capture(Arc::clone(&records)));
        tracing::subscriber::with_default(subscriber, log);
        records.lock().unwrap().pop().unwrap()
    }

    #[test]
    fn json_has_typed_fields_and_keeps_text_intact() {
        let name = "a\"}\n\u{1b}[2K\u{9b}\u{202e}作";
        let record = record(|| {
            tracing::warn!(job = 7, json.state = "FAILED", level = "forged", "job {name}");
        });
        let line = record.json("flurmd", Time::from_micros(1_500_000));
        assert_eq!(super::super::escaped(&line), line);
        let json: Value = serde_json::from_str(&line).unwrap();
        assert_eq!(json["time"], "1970-01-01T00:00:01.500Z");
        assert_eq!(json["message"], format!("job {name}"));
        assert_eq!(json["job_id"], 7);
        assert_eq!(json["state"], "FAILED");
        assert_eq!(json["level"], "warning");
        assert_eq!(record.text(), format!("job {name} job=7 level=forged"));
    }
}
