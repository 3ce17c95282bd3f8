//! The HTTP routes of every daemon. Paths and parameters are taken from the routers' sources, so a
//! new one is requested without a change here.

use std::collections::BTreeSet;

use flurm_query::metrics::Endpoint;
use flurm_wire::Message;

use super::super::require;
use super::USER;
use super::budget::Measurement;
use super::connection::servers;
use super::draw::Draw;
use super::json::extreme_text;
use crate::system::Session;

macro_rules! host {
    ($path:literal) => {
        include_str!(concat!("../../../../src/host/", $path))
    };
}

const API: &str = host!("controller/dashboard/api.rs");
/// The files that read a request's path or query.
const ROUTERS: [&str; 9] = [
    API,
    host!("controller/dashboard/mod.rs"),
    host!("controller/events/sse.rs"),
    host!("controller/http/mod.rs"),
    host!("controller/http/slurm_metrics.rs"),
    host!("dbd/daemon/http.rs"),
    host!("metrics/mod.rs"),
    host!("metrics/probe.rs"),
    host!("node/http.rs"),
];
/// Valid values of parameters.
const EXAMPLES: [&str; 6] = ["1", "n1", "name", "name!=n1", "job", "1-1-1-1"];
/// The longest query that leaves room for the headers.
const QUERY_BYTES_MAX: usize = 60_000;

/// The string literals of a source file that can be a path or a name.
fn literals(source: &'static str) -> impl Iterator<Item = &'static str> {
    let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || "/-_".contains(c);
    source.split('"').filter(move |it| !it.is_empty() && it.chars().all(is_plain))
}

fn paths() -> BTreeSet<String> {
    let absolute = ROUTERS.into_iter().flat_map(literals).filter(|it| it.starts_with('/'));
    let absolute = absolute.chain(Endpoint::ALL.map(|it| it.path())).map(str::to_owned);
    let resources = literals(API).filter(|it| API.contains(&format!("\"{it}\" =>")));
    absolute.chain(resources.chain(["events"]).map(|it| format!("/dashboard/api/{it}"))).collect()
}

/// Gives some of `names` extreme values.
fn query(names: &BTreeSet<&str>, draw: &mut Draw) -> String {
    draw.begin_request();
    let mut query = String::new();
    for name in names {
        let example = draw.pick(&EXAMPLES);
        let value = match *name {
            // A stream would never end.
            "follow" => "0".into(),
            "id" if draw.one_in(2) => "1".into(),
            "id" | "name" => extreme_text(example, draw),
            _ if draw.one_in(6) => extreme_text(example, draw),
            _ => continue,
        };
        query.extend(["&", name, "="]);
        let end = query.len() + QUERY_BYTES_MAX.saturating_sub(query.len()) / 2;
        for byte in value.bytes() {
            match byte.is_ascii_alphanumeric() {
                true => query.push(byte.into()),
                false => query += &format!("%{byte:02X}"),
            }
            if query.len() >= end {
                break;
            }
        }
    }
    query
}

pub(super) async fn run(draw: &mut Draw, rounds: usize) -> Result<(), String> {
    let (mut session, servers, paths) = (Session::new(0, USER), servers(), paths());
    let token = match session.request(&Message::RequestAuthToken(Default::default())).await {
        Message::ResponseAuthToken(reply) => reply.token.unwrap_or_default(),
        other => return Err(format!("no token was issued: {other:?}")),
    };
    let names = ROUTERS.into_iter().flat_map(literals).filter(|it| !it.contains('/')).collect();
    let mut successes = 0;
    for path in (0..rounds).flat_map(|_| &paths) {
        for server in [servers.controller, servers.controller, draw.pick(&servers.others)] {
            let (target, token) = match draw.one_in(8) {
                true => (path.clone(), "e30.".repeat(QUERY_BYTES_MAX / 4)),
                false => (format!("{path}?{}", query(&names, draw)), token.clone()),
            };
            let measurement = Measurement::begin(USER);
            let status = session.http("GET", server, &target, &token).await.map(|it| it.0);
            let is_answered = status.is_some_and(|status| status != 500 || path == "/readyz");
            require(is_answered, || format!("{target:.200} got {status:?} on port {}", server.1))?;
            measurement.check(&target)?;
            successes += usize::from(status == Some(200) && path.starts_with("/dashboard/api/"));
        }
    }
    require(successes > 0, || "no query of the dashboard succeeded".into())
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::ROUTERS;

    #[test]
    fn every_router_is_listed() {
        let mut open = vec![Path::new(env!("CARGO_MANIFEST_DIR")).join("../src/host")];
        while let Some(path) = open.pop() {
            open.extend(path.read_dir().into_iter().flatten().map(|entry| entry.unwrap().path()));
            let source = std::fs::read_to_string(&path).unwrap_or_default();
            let code = source.split("#[cfg(test)]").next().unwrap_or_default();
            let routes = code.contains("request.path()") || code.contains("request.query(");
            assert!(!routes || ROUTERS.contains(&&*source), "{} has no generator", path.display());
        }
    }
}
