//! Translates the paths under `/dashboard/api/` to resources, and their errors to responses.

use flurm_base::Time;
use flurm_query::dashboard::{Action, ActionError, Period};
use flurm_query::inspect::{CountQuery, ErrorKind, ListQuery, Query, QueryError, Selection};
use http::StatusCode;

use super::storage::Report;
use crate::admin::user::OutputQuery;
use crate::http::Response;

/// Looks up a parameter of the query string.
type Parameters<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The subject of a request.
pub(super) enum Resource {
    Query(Query),
    Explain(String),
    JobUsage(String),
    JobOutput(OutputQuery),
    Report(Report),
    Viewer,
    Reservations,
    Licenses,
    Qos,
    Action(Result<Action, ActionError>),
}

/// Maximum length of a user's name.
const USER_BYTES_MAX: usize = 256;
/// The rows of each table of the goodput page.
const GOODPUT_ROWS: usize = 50;

pub(super) fn parse(
    name: &str,
    parameters: Parameters<'_>,
    now: Time,
) -> Result<Resource, QueryError> {
    let text = |name| parameters(name).unwrap_or_default();
    let id = || parameters("id").ok_or_else(|| invalid("id", "is missing"));
    let period = || {
        let name = parameters("period").unwrap_or_else(|| String::from("day"));
        Period::parse(&name, now).ok_or_else(|| invalid("period", "must be day, week or month"))
    };
    Ok(match name {
        "explain" => Resource::Explain(id()?),
        "job-usage" => Resource::JobUsage(id()?),
        "job-output" => Resource::JobOutput(OutputQuery {
            id: id()?,
            is_error: is_error(&text("stream"))?,
            cursor: parameters("cursor").filter(|cursor| !cursor.is_empty()),
            is_tail: true,
        }),
        "viewer" => Resource::Viewer,
        "reservations" => Resource::Reservations,
        "licenses" => Resource::Licenses,
        "qos" => Resource::Qos,
        "finished" => match parameters("user") {
            Some(user) if user.len() > USER_BYTES_MAX || user.contains(char::is_control) => {
                return Err(invalid("user", "is no user name"));
            }
            user => Resource::Report(Report::Finished(period()?, user)),
        },
        "utilization" => Resource::Report(Report::Usage(period()?)),
        "waits" => Resource::Report(Report::Waits(period()?)),
        "goodput" => {
            let seconds = parameters("checkpoint_s").map(|text| text.parse()).transpose();
            let seconds = seconds.map_err(|_| invalid("checkpoint_s", "must be a whole number"))?;
            let query = flurm_query::goodput::Query::new(text("period"), seconds, GOODPUT_ROWS);
            Resource::Report(Report::Goodput(period()?, query))
        }
        "action" => Resource::Action(Action::new(&text("name"), &text("id"), &text("reason"))),
        _ => Resource::Query(query(name, parameters)?),
    })
}

fn query(resource: &str, parameters: Parameters<'_>) -> Result<Query, QueryError> {
    let required = |name| parameters(name).ok_or_else(|| invalid(name, "is missing"));
    Ok(match resource {
        "summary" => Query::Summary,
        "controllers" => Query::Controllers,
        "partitions" => Query::Partitions { all: false },
        "jobs" => Query::Jobs(list(parameters)?),
        "job-counts" => {
            Query::CountJobs(CountQuery { selection: selection(parameters), by: parameters("by") })
        }
        "job" => Query::Job { id: required("id")? },
        "history" => Query::History { id: required("id")? },
        "timeline" => Query::Timeline(list(parameters)?),
        "nodes" => Query::Nodes(list(parameters)?),
        "node-map" => Query::NodeMap(selection(parameters)),
        "node" => Query::Node { name: required("name")? },
        "usage" => Query::Usage,
        _ => return Err(QueryError::new(ErrorKind::NotFound, "no such endpoint")),
    })
}

fn is_error(stream: &str) -> Result<bool, QueryError> {
    let is_known = ["", "out", "err"].contains(&stream);
    is_known.then_some(stream == "err").ok_or_else(|| invalid("stream", "must be out or err"))
}

fn selection(parameters: Parameters<'_>) -> Selection {
    let text = |name| parameters(name).unwrap_or_default();
    Selection { filter: text("filter"), search: text("search"), ..Selection::default() }
}

fn list(parameters: Parameters<'_>) -> Result<ListQuery, QueryError> {
    let number = |name| {
        let parsed = parameters(name).map(|text| text.parse::<usize>()).transpose();
        parsed.map_err(|_| invalid(name, "must be a whole number"))
    };
    Ok(ListQuery {
        selection: selection(parameters),
        sort: parameters("sort").unwrap_or_default(),
        offset: number("offset")?.unwrap_or(0),
        limit: number("limit")?,
    })
}

fn invalid(parameter: &str, problem: &str) -> QueryError {
    QueryError::new(ErrorKind::Invalid, format!("the parameter `{parameter}` {problem}"))
}

pub(super) fn failure(QueryError { kind, message }: QueryError) -> Response {
    let status = match kind {
        ErrorKind::Invalid => StatusCode::BAD_REQUEST,
        ErrorKind::NotFound => StatusCode::NOT_FOUND,
        ErrorKind::Denied => StatusCode::FORBIDDEN,
        ErrorKind::Busy => StatusCode::TOO_MANY_REQUESTS,
        ErrorKind::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        ErrorKind::Internal => StatusCode::INTERNAL_SERVER_ERROR,
    };
    Response::text(status, message + "\n")
}
