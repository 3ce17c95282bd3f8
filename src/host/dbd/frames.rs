//! Reads the requests of an authenticated connection, with bounded memory for each user.
//!
//! A user can have hundreds of connections, and a decoded request can be ten times its size.

use std::time::Duration;

use flurm_dbd::cost::USER_REQUEST_BYTES_MAX;
use flurm_dbd::{Caller, Refusal};
use flurm_rt::{AsyncRuntime, Env, Net};
use flurm_wire::Errno;
use flurm_wire::frame::REQUEST_BYTES_MAX;
use tokio::io::AsyncReadExt;

use super::Backend;
use super::server::{Permit, Server};
use crate::net::frame_io::read_frame;

/// How long a connection may be idle. Clients reconnect by themselves.
const IDLE_MAX: Duration = Duration::from_secs(24 * 3_600);
/// Timeout for the rest of a request whose length has arrived.
const BODY_MAX: Duration = Duration::from_secs(300);
/// A larger request needs one of its user's permits.
const SMALL_BYTES: usize = 8 << 10;
/// The number of those permits.
const LARGE_REQUESTS_MAX: usize = 2;

/// The next request of a connection.
pub(super) enum Incoming {
    /// Its frame, and a permit to hold until it is answered.
    Frame(Vec<u8>, Option<Permit>),
    /// A request of this type was skipped.
    Refused(u16, Refusal),
}

/// Reads a request; `None` if the connection has ended.
pub(super) async fn read<E: Env>(
    server: &Server,
    backend: &impl Backend<E>,
    caller: &Caller,
    stream: &mut <E::Net as Net>::Stream,
) -> Option<Incoming> {
    let length = E::Rt::timeout(IDLE_MAX, stream.read_u32()).await.ok()?.ok();
    let length = length.filter(|length| *length <= REQUEST_BYTES_MAX)?;
    let mut permit = None;
    if !caller.is_daemon && length as usize > SMALL_BYTES {
        permit = Some(server.large_requests.wait::<E>(caller.uid, LARGE_REQUESTS_MAX).await);
        if let Err(refusal) = check_length(backend, caller, length as usize).await {
            let skip = async {
                let mut body = stream.take(length.into());
                let msg_type = body.read_u16().await.ok()?;
                let mut piece = vec![0; SMALL_BYTES];
                while body.read(&mut piece).await.ok()? > 0 {}
                Some(Incoming::Refused(msg_type, refusal))
            };
            return E::Rt::timeout(BODY_MAX, skip).await.ok()?;
        }
    }
    let prefix = length.to_be_bytes();
    let frame = read_frame::<E, _>(&mut prefix.as_slice().chain(stream), BODY_MAX).await.ok()?;
    Some(Incoming::Frame(frame, permit))
}

async fn check_length<E: Env>(
    backend: &impl Backend<E>,
    caller: &Caller,
    length: usize,
) -> Result<(), Refusal> {
    if length <= USER_REQUEST_BYTES_MAX {
        return Ok(());
    }
    let (view, caller) = (backend.store().await?.view().await?, caller.clone());
    if view.read(move |catalog, _| Ok(catalog.is_operator(&caller))).await? {
        return Ok(());
    }
    let text = format!("request: {length} bytes exceed the limit of {USER_REQUEST_BYTES_MAX}");
    Err(Refusal::new(Errno::ESLURM_RESULT_TOO_LARGE, text))
}
