//! X11 forwarding (`srun --x11`).
//!
//! The extern step listens as a display on each node and relays every connection to the client,
//! which connects to the real display. Source: `x11_forwarding.c`, `x11_util.c`.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use flurm_node::step::{StepOrder, X11Forwarding};
use flurm_rt::{Addr, Env, Fs, Net};
use flurm_wire::messages::NetForward;
use flurm_wire::{Errno, JobRef, Message, Release, StepId};
use futures_util::future::{Either, select};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::error::X11Error;
use crate::net::local_server::{self, Limits, Served};
use crate::net::rpc::return_code;
use crate::setup::Setup;
use crate::spool::AttemptDir;
use crate::stepd::io::xauthority;
use crate::task::detach;

/// Display numbers for jobs. `ssh -X` starts at 10.
const DISPLAYS: std::ops::RangeInclusive<u16> = 20..=99;
/// The port of display 0.
const PORT_FIRST: u16 = 6_000;
/// Maximum concurrent X11 connections per job and node.
const CONNECTIONS_MAX: Limits = Limits { total: 256, per_user: usize::MAX };
/// Timeout for the client's reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(10);

/// A display on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Forwarded {
    /// Its number.
    pub display: i32,
    /// Path of the Xauthority file.
    pub authority: String,
}

/// Starts X11 forwarding for a job.
///
/// # Errors
/// No display is free, a file cannot be written, or the client's host is unknown.
pub(crate) async fn open<E: Env>(
    setup: &Setup<E>,
    dir: &AttemptDir,
    order: &StepOrder,
    x11: &X11Forwarding,
) -> Result<Forwarded, X11Error> {
    let env = setup.env();
    let (listener, display) = listen(env).await.ok_or(X11Error::NoDisplay)?;
    let path = xauthority::allow(setup, dir, order, display, &x11.cookie).await?;
    let failed = |source| X11Error::File { path: path.to_path_buf(), source };
    let authority = path.to_string_lossy().into_owned();
    let record = flurm_node::x11::record(display, &authority);
    env.fs().put(&dir.display(), record.as_bytes(), 0o600).await.map_err(failed)?;
    let client = setup.resolver().resolve(&x11.host, x11.port).await?;
    let job = StepId::job(order.job.0).with_sluid(order.attempt.0);
    let release = Release::from_version(order.release).unwrap_or(Release::NEWEST);
    let target = Some(x11.target.clone());
    let forward = NetForward { job: JobRef(job), flags: 0, port: x11.target_port, target };
    let route = Route { client, release, forward };
    detach::<E>(accept(setup.clone(), listener, route));
    Ok(Forwarded { display: i32::from(display), authority })
}

/// Revokes the cookie of a finished job.
pub(crate) async fn close<E: Env>(env: &E, dir: &AttemptDir, order: &StepOrder, was: &Forwarded) {
    let file = Path::new(&was.authority);
    if let Err(text) = xauthority::forbid(env, dir, order, was.display, file).await {
        tracing::warn!(job = order.job.0, "could not remove the X11 cookie: {text}");
    }
}

type ListenerOf<E> = <<E as Env>::Net as Net>::Listener;
type StreamOf<E> = <<E as Env>::Net as Net>::Stream;

/// Listens on the first free display.
async fn listen<E: Env>(env: &E) -> Option<(ListenerOf<E>, u16)> {
    for display in DISPLAYS {
        let addr = SocketAddr::from((Ipv4Addr::LOCALHOST, PORT_FIRST + display));
        if let Ok(listener) = env.net().listen(&Addr::Ip(addr)).await {
            return Some((listener, display));
        }
    }
    None
}

/// The client's address and the forwarding request to send it.
#[derive(Clone)]
struct Route {
    client: SocketAddr,
    release: Release,
    forward: NetForward,
}

async fn accept<E: Env>(setup: Setup<E>, listener: ListenerOf<E>, route: Route) {
    let handle = |stream, _, served: Arc<Served>| {
        let (setup, route) = (setup.clone(), route.clone());
        async move {
            if let Err(text) = relay(&setup, stream, &route, &served).await {
                tracing::info!("could not forward an X11 connection: {text}");
            }
        }
    };
    let error = local_server::serve(setup.env(), CONNECTIONS_MAX, listener, handle).await;
    tracing::warn!("could not accept an X11 connection: {error}");
}

/// Relays one X11 connection until the X server closes it.
async fn relay<E: Env>(
    setup: &Setup<E>,
    stream: StreamOf<E>,
    route: &Route,
    served: &Served,
) -> Result<(), X11Error> {
    let message = Message::SrunNetForward(route.forward.clone());
    let requested = setup.rpc().open_in(route.release, route.client, &message, REPLY_TIMEOUT).await;
    let (reply, client) = requested?;
    match return_code(&reply)? {
        Errno::SLURM_SUCCESS => {}
        errno => return Err(X11Error::Refused(errno)),
    }
    let (mut from_program, mut to_program) = tokio::io::split(stream);
    let (mut from_server, mut to_server) = tokio::io::split(client);
    let requests = async {
        let copied = tokio::io::copy(&mut from_program, &mut to_server).await;
        to_server.shutdown().await.and(copied)
    };
    let replies = async {
        // An X server replies only to a complete setup, and disconnects if its cookie is wrong.
        to_program.write_u8(from_server.read_u8().await?).await?;
        served.protect();
        tokio::io::copy(&mut from_server, &mut to_program).await
    };
    let copied = match select(pin!(requests), pin!(replies)).await {
        Either::Left((_, replies)) => replies.await,
        Either::Right((copied, _)) => copied,
    };
    Ok(copied.map(|_| ())?)
}
