//! Serves the one request of an HTTP connection.

use std::convert::Infallible;
use std::io;
use std::time::Duration;

use flurm_base::sync::Mutex;
use futures_util::FutureExt;
use futures_util::future::BoxFuture;
use http::{StatusCode, header};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use tokio::io::AsyncReadExt;

use flurm_rt::{AsyncRuntime, Env, Net};

use super::stream::{HyperStream, Socket};
use super::{Request, Response};
use crate::net::sessions::{Connection, FREE_BYTES};
use crate::task::contain_future;

/// Size limit of a request's head. It also bounds what is buffered for a slow reader.
const HEAD_MAX: usize = 64 * 1024;
/// Factor by which the reservation for a long head grows.
const HEAD_GROWTH: usize = 4;
/// Timeout for receiving the head.
const HEAD_TIMEOUT: Duration = Duration::from_secs(10);
/// The first four bytes of a request with each method.
const METHODS: [&[u8; 4]; 9] =
    [b"GET ", b"HEAD", b"POST", b"PUT ", b"DELE", b"OPTI", b"PATC", b"TRAC", b"CONN"];

type Handler<'a> = Box<dyn FnOnce(Request) -> BoxFuture<'a, Response> + Send + 'a>;

/// Whether an excessive frame length is the start of an HTTP request.
pub(crate) fn is_method(length: u64) -> bool {
    METHODS.iter().any(|method| u64::from(u32::from_be_bytes(**method)) == length)
}

/// Answers the request whose first bytes were read as the frame length `start`. `handler` sees only
/// requests with an allowed method.
pub(crate) fn serve<'a, E: Env, F: Future<Output = Response> + Send + 'a>(
    mut connection: Connection,
    mut stream: <E::Net as Net>::Stream,
    start: u64,
    handler: impl FnOnce(Request) -> F + Send + 'a,
) -> BoxFuture<'a, ()> {
    let mut handler: Handler<'a> = Box::new(|request| handler(request).boxed());
    Box::pin(async move {
        let read = read_head::<E>(&mut connection, &mut stream, start);
        let Ok(Some(head)) = E::Rt::timeout(HEAD_TIMEOUT, read).await else { return };
        // From here on, the number of requests bounds their memory.
        connection.release();
        if !connection.count_as_http() {
            let text = "too many HTTP connections; try again\n";
            let busy = Response::text(StatusCode::SERVICE_UNAVAILABLE, text);
            handler = Box::new(|_| async { busy }.boxed());
        }
        let stream = HyperStream::new(head, Box::new(stream), |time| E::Rt::sleep(time).boxed());
        exchange(stream, handler).await;
    })
}

/// Reads to the end of the head, or until it is too long, which hyper then reports.
async fn read_head<E: Env>(
    connection: &mut Connection,
    socket: &mut dyn Socket,
    start: u64,
) -> Option<Vec<u8>> {
    let (mut head, mut limit) = (start.to_be_bytes()[4..].to_vec(), FREE_BYTES);
    let read = read_up_to(socket, &mut head, limit);
    let mut is_complete = connection.unless_displaced::<E, _>(read).await?.ok()?;
    while !is_complete && limit < HEAD_MAX {
        limit *= HEAD_GROWTH;
        connection.reserve_head::<E>(limit - head.len()).await.ok()?;
        let read = read_up_to(socket, &mut head, limit);
        is_complete = connection.unless_stalled::<E, _>(read).await?.ok()?;
    }
    Some(head)
}

/// Reads until the head has `limit` bytes or is complete, and returns whether it is complete.
async fn read_up_to(socket: &mut dyn Socket, head: &mut Vec<u8>, limit: usize) -> io::Result<bool> {
    head.reserve_exact(limit - head.len());
    let mut socket = socket.take((limit - head.len()) as u64);
    while head.len() < limit {
        let searched = head.len() - 2;
        if socket.read_buf(head).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        let has = |end: &[u8]| head[searched..].windows(end.len()).any(|bytes| bytes == end);
        if has(b"\n\r\n") || has(b"\n\n") {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn exchange(stream: HyperStream, handler: Handler<'_>) {
    let handler = Mutex::new(Some(handler));
    let service = service_fn(|request: http::Request<hyper::body::Incoming>| {
        let handler = handler.lock().take();
        let request = Request(request.into_parts().0);
        async move { Ok::<_, Infallible>(respond(request, handler).await.0) }.boxed()
    });
    // The Date header and hyper's timeouts would read the system clock.
    let connection = http1::Builder::new()
        .keep_alive(false)
        .auto_date_header(false)
        .header_read_timeout(None)
        .max_buf_size(HEAD_MAX)
        .serve_connection(stream, service);
    match contain_future(connection).await {
        Ok(Ok(())) => {}
        Ok(Err(error)) => tracing::debug!("HTTP connection failed: {error}"),
        Err(panic) => tracing::error!("internal error in an HTTP response: {panic}"),
    }
}

async fn respond(request: Request, handler: Option<Handler<'_>>) -> Response {
    let Some(handler) = handler.filter(|_| request.has_allowed_method()) else {
        let allowed = if request.is_action() { "POST" } else { "GET, HEAD" };
        return Response::text(StatusCode::METHOD_NOT_ALLOWED, format!("allowed: {allowed}\n"))
            .with_header(header::ALLOW, allowed);
    };
    contain_future(handler(request)).await.unwrap_or_else(|panic| {
        tracing::error!("internal error in an HTTP request: {panic}");
        Response::text(StatusCode::INTERNAL_SERVER_ERROR, "internal error\n")
    })
}
