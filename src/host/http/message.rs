//! Requests and responses, as handlers see them.

use std::convert::Infallible;

use bytes::Bytes;
use futures_util::{Stream, StreamExt};
use http::{HeaderName, HeaderValue, Method, StatusCode, header};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::Frame;
use serde::Serialize;

pub(super) type Body = UnsyncBoxBody<Bytes, Infallible>;

/// The head of a request.
pub(crate) struct Request(pub(super) http::request::Parts);

impl Request {
    pub(crate) fn method(&self) -> &Method {
        &self.0.method
    }

    /// Whether the method is the one for its path: POST for the dashboard's actions and sessions, and otherwise
    /// GET or HEAD.
    pub(super) fn has_allowed_method(&self) -> bool {
        match self.is_action() {
            true => self.method() == Method::POST,
            false => [Method::GET, Method::HEAD].contains(self.method()),
        }
    }

    /// Whether it is for a path that changes anything.
    pub(super) fn is_action(&self) -> bool {
        matches!(
            self.path().strip_prefix("/dashboard/api/"),
            Some("action" | "sign-in" | "sign-out")
        )
    }

    /// The path, without the query and not percent-decoded.
    pub(crate) fn path(&self) -> &str {
        self.0.uri.path()
    }

    /// The decoded value of the first query parameter with this name; empty if it has no value.
    pub(crate) fn query(&self, name: &str) -> Option<String> {
        let mut pairs = form_urlencoded::parse(self.0.uri.query()?.as_bytes());
        pairs.find(|(key, _)| key == name).map(|(_, value)| value.into_owned())
    }

    /// The value of a header, unless it is not ASCII.
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.0.headers.get(name)?.to_str().ok()
    }

    /// The JWT in Slurm's header, or else the bearer token.
    pub(crate) fn token(&self) -> Option<&str> {
        self.header("x-slurm-user-token").or_else(|| {
            let (scheme, token) = self.header("authorization")?.split_once(' ')?;
            scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
        })
    }
}

/// A response. It is never cached or sniffed, unless a handler replaces those headers.
pub(crate) struct Response(pub(super) http::Response<Body>);

impl Response {
    fn new(status: StatusCode, content_type: &'static str, body: Body) -> Self {
        let mut response = http::Response::new(body);
        *response.status_mut() = status;
        Self(response)
            .with_header(header::CONTENT_TYPE, content_type)
            .with_header(header::CACHE_CONTROL, "no-store")
            .with_header(header::X_CONTENT_TYPE_OPTIONS, "nosniff")
    }

    pub(crate) fn bytes(
        status: StatusCode,
        content_type: &'static str,
        body: impl Into<Bytes>,
    ) -> Self {
        Self::new(status, content_type, Full::new(body.into()).boxed_unsync())
    }

    pub(crate) fn text(status: StatusCode, text: impl Into<String>) -> Self {
        Self::bytes(status, "text/plain; charset=utf-8", text.into())
    }

    pub(crate) fn json(status: StatusCode, value: &impl Serialize) -> Self {
        match serde_json::to_vec(value) {
            Ok(body) => Self::bytes(status, "application/json", body),
            Err(error) => Self::text(StatusCode::INTERNAL_SERVER_ERROR, format!("{error}\n")),
        }
    }

    /// A body of unknown length. It is polled only as fast as the client reads, and dropped when
    /// the client disconnects or stalls.
    pub(crate) fn stream(
        content_type: &'static str,
        chunks: impl Stream<Item = Bytes> + Send + 'static,
    ) -> Self {
        let frames = chunks.map(|chunk| Ok(Frame::data(chunk)));
        Self::new(StatusCode::OK, content_type, StreamBody::new(frames).boxed_unsync())
    }

    /// A redirect with status 303.
    pub(crate) fn see_other(url: &str) -> Self {
        let Ok(location) = HeaderValue::from_str(url) else {
            return Self::text(StatusCode::INTERNAL_SERVER_ERROR, format!("invalid URL {url:?}\n"));
        };
        let mut response = Self::text(StatusCode::SEE_OTHER, format!("see {url}\n"));
        response.0.headers_mut().insert(header::LOCATION, location);
        response
    }

    pub(crate) fn not_found() -> Self {
        Self::text(StatusCode::NOT_FOUND, "no such endpoint\n")
    }

    pub(crate) fn status(&self) -> StatusCode {
        self.0.status()
    }

    /// Sets a header, replacing an earlier value.
    pub(crate) fn with_header(mut self, name: HeaderName, value: &'static str) -> Self {
        self.0.headers_mut().insert(name, HeaderValue::from_static(value));
        self
    }
}
