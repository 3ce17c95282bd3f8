//! The dashboard's HTML, CSS and JavaScript, compiled into the executable as they are.

use http::{StatusCode, header};

use crate::http::Response;

/// Allows only the dashboard's own files and requests, and no conversion of strings to markup.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; base-uri 'none'; form-action 'none'; \
                      frame-ancestors 'none'; require-trusted-types-for 'script'; \
                      trusted-types 'none'";

macro_rules! embed {
    ($($path:literal,)*) => {
        &[$(($path, include_str!(concat!("assets/", $path)))),*]
    };
}

/// Paths and contents.
const FILES: &[(&str, &str)] = embed![
    "actions.js",
    "api.js",
    "app.js",
    "base.css",
    "charts.css",
    "dom.js",
    "events.js",
    "format.js",
    "icon.svg",
    "index.html",
    "main.js",
    "output.js",
    "pages/accounts.js",
    "pages/controllers.js",
    "pages/goodput.js",
    "pages/history.js",
    "pages/index.js",
    "pages/job.js",
    "pages/licenses.js",
    "pages/my-jobs.js",
    "pages/node.js",
    "pages/nodes.js",
    "pages/overview.js",
    "pages/qos.js",
    "pages/queue.js",
    "pages/reservations.js",
    "pages/sign-in.js",
    "pages/timeline.js",
    "pages/trends.js",
    "poller.js",
    "route.js",
    "session.js",
    "shell.js",
    "tail.js",
    "widgets.css",
    "widgets/columns.js",
    "widgets/filters.js",
    "widgets/gantt.js",
    "widgets/job-table.js",
    "widgets/layout.js",
    "widgets/node-map.js",
    "widgets/states.js",
    "widgets/table.js",
    "widgets/usage.js",
];

/// Returns the file at a path below `/dashboard/`.
pub(super) fn get(path: &str) -> Response {
    let path = if path.is_empty() { "index.html" } else { path };
    let Some((_, text)) = FILES.iter().find(|(name, _)| *name == path) else {
        return Response::not_found();
    };
    let content_type = match path.rsplit('.').next() {
        Some("css") => "text/css; charset=utf-8",
        Some("js") => "text/javascript; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/html; charset=utf-8",
    };
    Response::bytes(StatusCode::OK, content_type, *text)
        .with_header(header::CONTENT_SECURITY_POLICY, POLICY)
        .with_header(header::REFERRER_POLICY, "no-referrer")
}
