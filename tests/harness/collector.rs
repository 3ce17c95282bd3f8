//! An OTLP/HTTP collector on loopback that keeps the spans it receives.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex, MutexGuard, Weak};

use opentelemetry_proto::tonic::collector::trace::v1::ExportTraceServiceRequest;
use opentelemetry_proto::tonic::common::v1::KeyValue;
use opentelemetry_proto::tonic::common::v1::any_value::Value;
use opentelemetry_proto::tonic::trace::v1 as otlp;
use prost::Message;

/// A received span. IDs are hexadecimal, and values are text.
#[derive(Clone, Debug)]
pub struct Span {
    /// Name.
    pub name: String,
    /// Trace ID.
    pub trace: String,
    /// Span ID.
    pub id: String,
    /// The parent's span ID; empty for a root.
    pub parent: String,
    /// Start and end, in nanoseconds since 1970.
    pub times: (u64, u64),
    /// The message of an error status.
    pub error: Option<String>,
    /// Its attributes and those of its resource.
    pub attributes: BTreeMap<String, String>,
    /// `TRACE-SPAN` of each link, by the link's `flurm.link` attribute.
    pub links: BTreeMap<String, String>,
}

impl Span {
    /// The value of an attribute; empty if there is none.
    pub fn get(&self, key: &str) -> &str {
        self.attributes.get(key).map_or("", String::as_str)
    }

    /// `TRACE-SPAN`, as in a link and in the middle of a `traceparent`.
    pub fn context(&self) -> String {
        format!("{}-{}", self.trace, self.id)
    }
}

#[derive(Debug, Default)]
struct Received {
    spans: Vec<Span>,
    last_head: String,
}

/// A running collector. Dropping it closes its port.
#[derive(Debug)]
pub struct Collector {
    port: u16,
    received: Arc<Mutex<Received>>,
}

impl Collector {
    /// Listens on a free port.
    pub fn start() -> Self {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).expect("bind a port");
        let port = listener.local_addr().expect("a bound socket has an address").port();
        let received = Arc::<Mutex<Received>>::default();
        let shared = Arc::downgrade(&received);
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten().take_while(|_| shared.strong_count() > 0) {
                let shared = shared.clone();
                std::thread::spawn(move || serve(stream, &shared));
            }
        });
        Self { port, received }
    }

    /// The value for `OTEL_EXPORTER_OTLP_ENDPOINT`.
    pub fn endpoint(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// All spans so far.
    pub fn spans(&self) -> Vec<Span> {
        self.lock().spans.clone()
    }

    /// Removes and returns all spans so far.
    pub fn take(&self) -> Vec<Span> {
        std::mem::take(&mut self.lock().spans)
    }

    /// The request line and headers of the last export.
    pub fn last_head(&self) -> String {
        self.lock().last_head.clone()
    }

    fn lock(&self) -> MutexGuard<'_, Received> {
        self.received.lock().expect("the collector has not panicked")
    }
}

impl Drop for Collector {
    fn drop(&mut self) {
        // The accepting thread ends at the first connection after the spans are gone.
        self.received = Arc::default();
        drop(TcpStream::connect((Ipv4Addr::LOCALHOST, self.port)));
    }
}

fn serve(stream: TcpStream, received: &Weak<Mutex<Received>>) -> io::Result<()> {
    let mut stream = BufReader::new(stream);
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if stream.read_line(&mut head)? == 0 {
                return Ok(());
            }
        }
        let length =
            head.lines().filter_map(|line| line.split_once(':')).find_map(|(name, value)| {
                value.trim().parse().ok().filter(|_| name.eq_ignore_ascii_case("content-length"))
            });
        let mut body = vec![0; length.unwrap_or(0)];
        stream.read_exact(&mut body)?;
        let request = ExportTraceServiceRequest::decode(&body[..]).map_err(io::Error::other)?;
        let Some(received) = received.upgrade() else { return Ok(()) };
        let mut received = received.lock().expect("the collector has not panicked");
        received.last_head = head;
        for group in request.resource_spans {
            let resource = texts(&group.resource.unwrap_or_default().attributes);
            let spans = group.scope_spans.into_iter().flat_map(|scope| scope.spans);
            received.spans.extend(spans.map(|span| convert(span, &resource)));
        }
        stream.get_mut().write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n")?;
    }
}

fn convert(span: otlp::Span, resource: &BTreeMap<String, String>) -> Span {
    let link = |link: &otlp::span::Link| {
        let relation = texts(&link.attributes).remove("flurm.link").unwrap_or_default();
        (relation, format!("{}-{}", hex(&link.trace_id), hex(&link.span_id)))
    };
    let error = span.status.filter(|status| status.code() == otlp::status::StatusCode::Error);
    Span {
        trace: hex(&span.trace_id),
        id: hex(&span.span_id),
        parent: hex(&span.parent_span_id),
        times: (span.start_time_unix_nano, span.end_time_unix_nano),
        error: error.map(|status| status.message),
        attributes: resource.clone().into_iter().chain(texts(&span.attributes)).collect(),
        links: span.links.iter().map(link).collect(),
        name: span.name,
    }
}

fn texts(attributes: &[KeyValue]) -> BTreeMap<String, String> {
    let text = |attribute: &KeyValue| match attribute.value.clone().and_then(|any| any.value) {
        Some(Value::StringValue(text)) => text,
        Some(Value::IntValue(number)) => number.to_string(),
        Some(Value::BoolValue(flag)) => flag.to_string(),
        other => format!("{other:?}"),
    };
    attributes.iter().map(|attribute| (attribute.key.clone(), text(attribute))).collect()
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}
