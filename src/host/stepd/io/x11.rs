//! Windows of a job's programs, shown where its client runs (`srun --x11`).
//!
//! The step that holds what is started outside of steps is a display of its own on each node. It passes
//! every connection on to the client, which knows the way to the real display. Source:
//! `x11_forwarding.c`, `x11_util.c`.

use std::net::{Ipv4Addr, SocketAddr};
use std::path::Path;
use std::time::Duration;

use flurm_node::step::{StepOrder, X11Forwarding};
use flurm_rt::{Addr, Env, Fs, Net};
use flurm_wire::messages::NetForward;
use flurm_wire::{Errno, JobRef, Message, Release, StepId};

use crate::net::rpc::return_code;
use crate::node::NodeDaemon;
use crate::setup::Setup;
use crate::spool::{AttemptFolder, RECORD_MAX};
use crate::stepd::io::xauthority;
use crate::task::{detach, serve_each};

/// Displays that jobs get. `ssh -X` begins with 10.
const DISPLAYS: std::ops::RangeInclusive<u16> = 20..=99;
/// The port of display 0.
const PORT_FIRST: u16 = 6_000;
/// Connections of one job's programs on a node at once.
const CONNECTIONS_MAX: usize = 256;
/// The client must have answered within this time.
const ANSWER_MAX: Duration = Duration::from_secs(10);

/// A display on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Forwarded {
    /// Its number.
    pub display: i32,
    /// The file that proves who may show something there.
    pub authority: String,
}

impl Forwarded {
    /// What programs find in their environment.
    fn environment(&self) -> Vec<String> {
        vec![
            format!("DISPLAY=localhost:{}.0", self.display),
            format!("XAUTHORITY={}", self.authority),
        ]
    }
}

/// Opens a display for a job.
///
/// # Errors
/// Why there is none, in words.
pub(crate) async fn open<E: Env>(
    setup: &Setup<E>,
    folder: &AttemptFolder,
    order: &StepOrder,
    windows: &X11Forwarding,
) -> Result<Forwarded, String> {
    let env = setup.env();
    let (listener, display) = listen(env).await.ok_or("every display is taken")?;
    let path = xauthority::allow(setup, folder, order, display, &windows.cookie).await?;
    let failed = |error: std::io::Error| format!("{}: {error}", path.display());
    let authority = path.to_string_lossy().into_owned();
    let note = format!("{display}\n{authority}\n");
    env.fs().put(&folder.display(), note.as_bytes(), 0o600).await.map_err(failed)?;
    let client = setup.resolve(&windows.host, windows.port).await?;
    let job = StepId::job(order.job.0).with_sluid(order.attempt.0);
    let release = Release::from_version(order.release).unwrap_or(Release::NEWEST);
    let target = Some(windows.target.clone());
    let forward = NetForward { job: JobRef(job), flags: 0, port: windows.target_port, target };
    let way = Way { client, release, forward };
    detach::<E>(accept(setup.clone(), listener, way));
    Ok(Forwarded { display: i32::from(display), authority })
}

/// Closes the display of a job that is over.
pub(crate) async fn close<E: Env>(
    env: &E,
    folder: &AttemptFolder,
    order: &StepOrder,
    was: &Forwarded,
) {
    let file = Path::new(&was.authority);
    if let Err(text) = xauthority::forbid(env, folder, order, was.display, file).await {
        tracing::warn!(job = order.job.0, "a display that is gone is still allowed: {text}");
    }
}

type ListenerOf<E> = <<E as Env>::Net as Net>::Listener;
type StreamOf<E> = <<E as Env>::Net as Net>::Stream;

/// The first display that nobody has.
async fn listen<E: Env>(env: &E) -> Option<(ListenerOf<E>, u16)> {
    for display in DISPLAYS {
        let addr = SocketAddr::from((Ipv4Addr::LOCALHOST, PORT_FIRST + display));
        if let Ok(listener) = env.net().listen(&Addr::Ip(addr)).await {
            return Some((listener, display));
        }
    }
    None
}

/// How to reach the client, and what it is asked.
#[derive(Clone)]
struct Way {
    client: SocketAddr,
    release: Release,
    forward: NetForward,
}

async fn accept<E: Env>(setup: Setup<E>, listener: ListenerOf<E>, way: Way) {
    let show = |window, _| {
        let (setup, way) = (setup.clone(), way.clone());
        async move {
            if let Err(text) = pass_on(&setup, window, &way).await {
                tracing::info!("a window was not shown: {text}");
            }
        }
    };
    serve_each::<E, _>(CONNECTIONS_MAX, listener, show).await;
}

/// Passes one connection on to the client, until both sides are done.
async fn pass_on<E: Env>(
    setup: &Setup<E>,
    mut window: StreamOf<E>,
    way: &Way,
) -> Result<(), String> {
    let message = Message::SrunNetForward(way.forward.clone());
    let asked = setup.rpc().open_in(way.release, way.client, &message, ANSWER_MAX).await;
    let (reply, mut client) = asked.map_err(|error| error.to_string())?;
    match return_code(&reply).map_err(|error| error.to_string())? {
        Errno::SLURM_SUCCESS => {}
        errno => return Err(format!("the client refused: {errno}")),
    }
    let copied = tokio::io::copy_bidirectional(&mut window, &mut client).await;
    copied.map(|_| ()).map_err(|error| error.to_string())
}

/// What a step that shows windows finds in its environment; it is told where there is no display
/// (source: `_setup_x11_display`).
pub(crate) async fn environment<E: Env>(
    daemon: &NodeDaemon<E>,
    of_extern_step: &AttemptFolder,
) -> Vec<String> {
    let note = daemon.env().fs().read(&of_extern_step.display(), RECORD_MAX).await;
    let note = note.ok().and_then(|bytes| String::from_utf8(bytes).ok()).unwrap_or_default();
    let mut lines = note.lines();
    let display = lines.next().and_then(|line| line.parse().ok());
    let authority = lines.next().map(str::to_owned);
    match display.zip(authority) {
        Some((display, authority)) => Forwarded { display, authority }.environment(),
        None => vec!["DISPLAY=SLURM_X11_SETUP_FAILED".to_owned()],
    }
}
