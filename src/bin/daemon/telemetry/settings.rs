//! The `OTEL_*` variables. Unlike the SDK, which ignores an invalid value, this refuses it.

use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Duration;

use flurm_host::trace::Sampler;
use http::Uri;

use super::error::TelemetryError;

/// The standard address of a collector, used only with `OTEL_TRACES_EXPORTER=otlp`.
const ENDPOINT_DEFAULT: &str = "http://localhost:4318";
/// Most spans in the queue, which is allocated at once.
const QUEUE_MAX: usize = 1 << 20;
/// Longest timeout or delay.
const MILLIS_MAX: usize = 3_600_000;

/// Looks up an environment variable.
type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// How traces are sampled and exported. The SDK reads the headers and the resource itself.
#[derive(Debug)]
pub(super) struct Settings {
    pub(super) endpoint: Uri,
    pub(super) timeout: Duration,
    pub(super) certificate: Option<PathBuf>,
    pub(super) client_certificate: Option<PathBuf>,
    pub(super) client_key: Option<PathBuf>,
    pub(super) service_name: Option<String>,
    pub(super) ratio: f64,
    pub(super) sampler: Sampler,
    pub(super) queue_max: usize,
    pub(super) batch_max: usize,
    pub(super) delay: Duration,
}

/// A variable that is set and not empty.
struct Variable {
    name: String,
    value: String,
}

impl Variable {
    fn get(lookup: Lookup<'_>, name: &str) -> Option<Self> {
        let value = lookup(name)?.trim().to_owned();
        (!value.is_empty()).then(|| Self { name: name.to_owned(), value })
    }

    /// An option of the exporter. The variable for traces overrides the general one.
    fn of_exporter(lookup: Lookup<'_>, option: &str) -> Option<Self> {
        Self::get(lookup, &format!("OTEL_EXPORTER_OTLP_TRACES_{option}"))
            .or_else(|| Self::get(lookup, &format!("OTEL_EXPORTER_OTLP_{option}")))
    }

    fn is(&self, word: &str) -> bool {
        self.value.eq_ignore_ascii_case(word)
    }

    fn refuse(&self, remedy: &str) -> TelemetryError {
        TelemetryError::Unsupported {
            name: self.name.clone(),
            value: self.value.clone(),
            remedy: remedy.to_owned(),
        }
    }
}

impl Settings {
    /// Returns `None` if tracing is not asked for.
    pub(super) fn read(lookup: Lookup<'_>) -> Result<Option<Self>, TelemetryError> {
        let get = |name| Variable::get(lookup, name);
        let option = |name| Variable::of_exporter(lookup, name);
        let (exporter, endpoint) = (get("OTEL_TRACES_EXPORTER"), option("ENDPOINT"));
        let is_disabled = get("OTEL_SDK_DISABLED").is_some_and(|it| it.is("true"));
        if is_disabled || exporter.as_ref().map_or(endpoint.is_none(), |it| it.is("none")) {
            return Ok(None);
        }
        let only = |variable: Option<Variable>, word, remedy| match variable {
            Some(variable) if !variable.is(word) => Err(variable.refuse(remedy)),
            _ => Ok(()),
        };
        only(exporter, "otlp", "use otlp or none")?;
        let remedy = "use http/protobuf and the collector's HTTP port, usually 4318";
        only(option("PROTOCOL"), "http/protobuf", remedy)?;
        only(option("COMPRESSION"), "none", "use none")?;
        option("HEADERS").as_ref().map_or(Ok(()), check_headers)?;
        let (ratio, sampler) = sampler(get("OTEL_TRACES_SAMPLER"), get("OTEL_TRACES_SAMPLER_ARG"))?;
        let millis = |variable, default| {
            number(variable, default, 1..=MILLIS_MAX).map(|it| Duration::from_millis(it as u64))
        };
        let timeout = millis(option("TIMEOUT"), 10_000)?;
        let path = |name| option(name).map(|it| PathBuf::from(it.value));
        Ok(Some(Self {
            endpoint: traces_url(endpoint)?,
            timeout: timeout.min(millis(get("OTEL_BSP_EXPORT_TIMEOUT"), 30_000)?),
            certificate: path("CERTIFICATE"),
            client_certificate: path("CLIENT_CERTIFICATE"),
            client_key: path("CLIENT_KEY"),
            service_name: get("OTEL_SERVICE_NAME").map(|it| it.value),
            ratio,
            sampler,
            queue_max: number(get("OTEL_BSP_MAX_QUEUE_SIZE"), 2_048, 1..=QUEUE_MAX)?,
            batch_max: number(get("OTEL_BSP_MAX_EXPORT_BATCH_SIZE"), 512, 1..=QUEUE_MAX)?,
            delay: millis(get("OTEL_BSP_SCHEDULE_DELAY"), 5_000)?,
        }))
    }

    /// The collector's address for the log: without credentials, path and query.
    pub(super) fn collector(&self) -> String {
        let port = self.endpoint.port().map(|port| format!(":{port}")).unwrap_or_default();
        let (scheme, host) = (self.endpoint.scheme_str(), self.endpoint.host());
        format!("{}://{}{port}", scheme.unwrap_or_default(), host.unwrap_or_default())
    }
}

fn number(
    variable: Option<Variable>,
    default: usize,
    range: RangeInclusive<usize>,
) -> Result<usize, TelemetryError> {
    let Some(variable) = variable else { return Ok(default) };
    let number = variable.value.parse().ok().filter(|number| range.contains(number));
    let (min, max) = range.into_inner();
    number.ok_or_else(|| variable.refuse(&format!("use a whole number from {min} to {max}")))
}

/// Only the general endpoint gets the path of traces. An error omits the URL, which may be secret.
fn traces_url(variable: Option<Variable>) -> Result<Uri, TelemetryError> {
    let (name, url) = variable.map_or(Default::default(), |it| (it.name, Some(it.value)));
    let mut url = url.unwrap_or_else(|| ENDPOINT_DEFAULT.into());
    if !name.contains("_TRACES_") {
        url = format!("{}/v1/traces", url.trim_end_matches('/'));
    }
    let is_valid = |url: &Uri| {
        matches!(url.scheme_str(), Some("http" | "https")) && !url.host().is_none_or(str::is_empty)
    };
    let url = url.parse().ok().filter(is_valid);
    url.ok_or_else(|| TelemetryError::Url(name.clone()))
}

/// An error omits the value, which is usually secret.
fn check_headers(variable: &Variable) -> Result<(), TelemetryError> {
    let is_valid = |header: &str| {
        header.split_once('=').is_some_and(|(name, value)| {
            http::HeaderName::try_from(name.trim()).is_ok()
                && http::HeaderValue::try_from(value.trim()).is_ok_and(|value| !value.is_empty())
        })
    };
    match variable.value.split_terminator(',').all(is_valid) {
        true => Ok(()),
        false => Err(TelemetryError::Headers(variable.name.clone())),
    }
}

/// A job's trace has no parent, so a `parentbased_` sampler equals its root sampler.
fn sampler(
    name: Option<Variable>,
    argument: Option<Variable>,
) -> Result<(f64, Sampler), TelemetryError> {
    let word = name.as_ref().map_or("always_on".into(), |name| name.value.to_ascii_lowercase());
    let (ratio, remedy) = match word.strip_prefix("parentbased_").unwrap_or(&word) {
        "always_on" => (Some(1.0), None),
        "always_off" => (Some(0.0), None),
        "traceidratio" => (
            argument.as_ref().map_or(Some(1.0), |ratio| ratio.value.parse().ok()),
            argument.map(|ratio| ratio.refuse("use a ratio from 0 to 1")),
        ),
        _ => (None, name.map(|name| name.refuse("use always_on, always_off or traceidratio"))),
    };
    ratio
        .zip(ratio.and_then(Sampler::with_ratio))
        .ok_or_else(|| remedy.expect("the defaults are valid"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads variables that are given without `OTEL_`.
    fn read(variables: &str) -> Result<Option<Settings>, TelemetryError> {
        let lookup = |name: &str| {
            let mut pairs = variables.split(' ').filter_map(|pair| pair.split_once('='));
            pairs.find(|(short, _)| name == format!("OTEL_{short}")).map(|(_, value)| value.into())
        };
        Settings::read(&lookup)
    }

    #[test]
    fn tracing_is_off_unless_asked_for() {
        for variables in [
            "",
            "SERVICE_NAME=x TRACES_SAMPLER=always_on EXPORTER_OTLP_ENDPOINT=",
            "EXPORTER_OTLP_ENDPOINT=http://c SDK_DISABLED=TRUE",
            "EXPORTER_OTLP_ENDPOINT=http://c TRACES_EXPORTER=none",
        ] {
            assert!(read(variables).unwrap().is_none(), "{variables}");
        }
    }

    #[test]
    fn only_the_general_endpoint_gets_a_path() {
        let url = |variables| read(variables).unwrap().unwrap().endpoint.to_string();
        assert_eq!(url("TRACES_EXPORTER=otlp"), "http://localhost:4318/v1/traces");
        assert_eq!(url("EXPORTER_OTLP_ENDPOINT=https://c/a/"), "https://c/a/v1/traces");
        let both = "EXPORTER_OTLP_ENDPOINT=http://c EXPORTER_OTLP_TRACES_ENDPOINT=http://d:1/t";
        assert_eq!(url(both), "http://d:1/t");
        let secret = read("EXPORTER_OTLP_ENDPOINT=https://me:secret@c:1/secret").unwrap().unwrap();
        assert_eq!(secret.collector(), "https://c:1");
    }

    #[test]
    fn an_invalid_value_is_refused_by_name() {
        for variables in [
            "TRACES_EXPORTER=zipkin",
            "EXPORTER_OTLP_PROTOCOL=grpc",
            "EXPORTER_OTLP_TRACES_COMPRESSION=gzip",
            "EXPORTER_OTLP_ENDPOINT=secret:4318",
            "EXPORTER_OTLP_HEADERS=Authorization:secret",
            "EXPORTER_OTLP_TIMEOUT=10s",
            "TRACES_SAMPLER=jaeger_remote",
            "TRACES_SAMPLER_ARG=5 TRACES_SAMPLER=traceidratio",
            "TRACES_SAMPLER_ARG=NaN TRACES_SAMPLER=parentbased_traceidratio",
            "BSP_SCHEDULE_DELAY=0",
            "BSP_MAX_QUEUE_SIZE=99999999999",
        ] {
            let error = read(&format!("{variables} TRACES_EXPORTER=otlp")).unwrap_err().to_string();
            let name = variables.split('=').next().unwrap();
            assert!(error.starts_with(&format!("OTEL_{name}")), "{error}");
            assert!(!error.contains("secret"), "{error}");
        }
    }
}
