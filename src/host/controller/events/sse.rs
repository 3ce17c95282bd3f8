//! `/events`: the stream as server-sent events.

use std::time::Duration;

use bytes::Bytes;
use flurm_base::Span;
use flurm_query::events::{EventsError, Filter, Since};
use flurm_rt::{Clock, Env};
use futures_util::{StreamExt, stream};
use http::{HeaderName, StatusCode};

use super::subscription::Subscription;
use crate::admin::events::Page;
use crate::controller::http::required_caller;
use crate::controller::state::Controller;
use crate::http::{Request, Response};

/// Interval between keep-alives, and between checks of the quorum.
const HEARTBEAT: Span = Span::secs(5);

/// Answers a request for `/events`.
pub(crate) async fn respond<E: Env>(controller: &Controller<E>, request: Request) -> Response {
    let caller = match required_caller(controller, &request).await {
        Ok(caller) => caller,
        Err(response) => return response,
    };
    let opened = async {
        let (since, filter, follows) = parse(&request)?;
        let mut subscription = Subscription::open(controller, &caller, since, &filter).await?;
        Ok((subscription.next(Duration::ZERO).await?, subscription, follows))
    };
    let (page, subscription, follows) = match opened.await {
        Ok(opened) => opened,
        Err(error) => return Response::json(status_of(&error), &error),
    };
    let (controller, renewed) = (controller.clone(), controller.env().clock().monotonic());
    let feed = Feed { controller, request, subscription, follows, renewed };
    let rest = stream::unfold((follows || !page.is_last).then_some(feed), |feed| async {
        let mut feed = feed?;
        Some(match feed.next().await {
            Ok(page) => (encode(&page), (feed.follows || !page.is_last).then_some(feed)),
            Err(error) => (encode_error(&error), None),
        })
    });
    Response::stream("text/event-stream", stream::iter([encode(&page)]).chain(rest))
        // nginx would otherwise hold events back.
        .with_header(HeaderName::from_static("x-accel-buffering"), "no")
}

/// An open stream.
struct Feed<E: Env> {
    controller: Controller<E>,
    request: Request,
    subscription: Subscription<E>,
    follows: bool,
    /// When the quorum was last confirmed.
    renewed: Span,
}

impl<E: Env> Feed<E> {
    async fn next(&mut self) -> Result<Page, EventsError> {
        let wait = if self.follows { HEARTBEAT.duration() } else { Duration::ZERO };
        let page = self.subscription.next(wait).await?;
        // After the wait, so that nothing is sent once the token has expired or lost its key.
        let caller =
            required_caller(&self.controller, &self.request).await.map_err(|response| {
                match response.status() {
                    StatusCode::UNAUTHORIZED => {
                        EventsError::Unauthorized("the token is no longer valid".to_owned())
                    }
                    _ => EventsError::Unavailable("could not verify the token".to_owned()),
                }
            })?;
        let now = self.controller.env().clock().monotonic();
        if now - self.renewed >= HEARTBEAT {
            self.subscription.renew(&caller).await?;
            self.renewed = now;
        }
        Ok(page)
    }
}

/// Returns where to begin, the filter, and whether to wait for new events.
fn parse(request: &Request) -> Result<(Since, Filter, bool), EventsError> {
    // An EventSource reconnects to its first URL, so the header takes precedence.
    let resumed = request.header("last-event-id").filter(|id| !id.is_empty()).map(str::to_owned);
    let since = resumed.or_else(|| request.query("since"));
    let since = since.map_or(Ok(Since::Oldest), |text| text.parse())?;
    let follows = match request.query("follow").as_deref() {
        None | Some("" | "true" | "1") => true,
        Some("false" | "0") => false,
        Some(_) => return Err(EventsError::Invalid("follow must be true or false".to_owned())),
    };
    let [jobs, users, nodes, types] = ["job", "user", "node", "type"].map(|it| request.query(it));
    Ok((since, Filter { jobs, users, nodes, types }, follows))
}

fn status_of(error: &EventsError) -> StatusCode {
    match error {
        EventsError::Invalid(_) => StatusCode::BAD_REQUEST,
        EventsError::Unauthorized(_) => StatusCode::UNAUTHORIZED,
        EventsError::Foreign(_) => StatusCode::CONFLICT,
        EventsError::Expired(_) => StatusCode::GONE,
        EventsError::Busy(_) => StatusCode::TOO_MANY_REQUESTS,
        EventsError::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
    }
}

/// JSON escapes line breaks, so no text of a user can end a `data` field.
fn encode(page: &Page) -> Bytes {
    let mut text = String::new();
    for event in &page.events {
        let data = serde_json::to_string(event).expect("an event can be written as JSON");
        text += &format!("id: {}\ndata: {data}\n\n", event.cursor);
    }
    // An ID without data moves the client's cursor on, so that it does not expire while idle.
    if page.events.last().is_none_or(|last| last.cursor != page.cursor) {
        text += &format!(": keep-alive\nid: {}\n\n", page.cursor);
    }
    text.into()
}

fn encode_error(error: &EventsError) -> Bytes {
    let data = serde_json::to_string(error).expect("an error can be written as JSON");
    format!("event: error\ndata: {data}\n\n").into()
}
