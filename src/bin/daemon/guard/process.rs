//! The guard process: waits for the heartbeats to stop, and stands in until they resume.

use std::ffi::CString;
use std::io;
use std::os::fd::AsFd;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

use flurm_host::guard::Guard;
use flurm_rt_tokio::Tokio;
use rustix::process::{Signal, set_parent_process_death_signal};
use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;
use tokio::time::timeout;

use super::{HEARTBEAT_INTERVAL, NAME};
use crate::daemon::startup;

/// Missed heartbeats after which the controller counts as frozen. A pause of the whole machine
/// counts as one.
const MISSED_MAX: u32 = 5;
/// Uptime at which the files are first read, for a freeze that their file system causes.
const PRELOAD_AFTER: Duration = Duration::from_secs(10);
/// Time for reading the files again at a freeze, before their earlier contents are used.
const RELOAD_MAX: Duration = Duration::from_secs(1);

/// Runs the guard if this process was started as one.
pub fn run_if_guard() -> Option<ExitCode> {
    let mut arguments = std::env::args_os();
    arguments.next().filter(|name| name == NAME)?;
    let Err(error) = run(&PathBuf::from(arguments.next()?));
    eprintln!("{error}");
    Some(ExitCode::FAILURE)
}

fn run(conf: &Path) -> io::Result<std::convert::Infallible> {
    // If the daemon has died before this, the heartbeats are at their end.
    set_parent_process_death_signal(Some(Signal::KILL))?;
    rustix::thread::set_name(&CString::new(NAME)?)?;
    flurm_rt_tokio::raise_open_files()?;
    let socket = std::os::unix::net::UnixStream::from(io::stdin().as_fd().try_clone_to_owned()?);
    socket.set_nonblocking(true)?;
    // On a current-thread runtime, a hung file operation would block the guard.
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let runtime = builder.worker_threads(1).enable_all().build()?;
    runtime.block_on(async {
        let mut heartbeats = Heartbeats { socket: UnixStream::from_std(socket)?, position: 0 };
        let (mut guard, mut preload_at) = (None, Some(Instant::now() + PRELOAD_AFTER));
        heartbeats.next().await;
        loop {
            if heartbeats.have_stopped().await {
                guard = load(conf, guard).await;
                stand_in(guard.as_ref(), &mut heartbeats).await;
            } else if preload_at.take_if(|at| *at <= Instant::now()).is_some() {
                guard = load(conf, guard).await;
            }
        }
    })
}

struct Heartbeats {
    socket: UnixStream,
    /// The controller's position according to the last one.
    position: u8,
}

impl Heartbeats {
    /// Waits for a heartbeat, and exits if the daemon has ended.
    async fn next(&mut self) {
        self.position = self.socket.read_u8().await.unwrap_or_else(|_| std::process::exit(0));
    }

    /// Waits for the next heartbeat, and returns whether it failed to come.
    async fn have_stopped(&mut self) -> bool {
        for _ in 0..MISSED_MAX {
            if timeout(HEARTBEAT_INTERVAL, self.next()).await.is_ok() {
                return false;
            }
        }
        true
    }
}

/// Reads the configuration, and falls back on `earlier`.
async fn load(conf: &Path, earlier: Option<Arc<Guard<Tokio>>>) -> Option<Arc<Guard<Tokio>>> {
    let limit = if earlier.is_some() { RELOAD_MAX } else { Duration::MAX };
    let loaded = timeout(limit, Guard::load(Tokio::new(), conf, &startup::own())).await;
    loaded.ok().and_then(|it| it.inspect_err(|error| eprintln!("{error}")).ok()).or(earlier)
}

/// Answers clients until the next heartbeat.
async fn stand_in(guard: Option<&Arc<Guard<Tokio>>>, heartbeats: &mut Heartbeats) {
    let (began, position) = (Instant::now(), usize::from(heartbeats.position));
    let listeners = flurm_rt_tokio::guard::listeners();
    let listeners = listeners.inspect_err(|error| eprintln!("could not take the sockets: {error}"));
    match guard.zip(listeners.ok()) {
        Some((guard, listeners)) => guard.stand_in(position, listeners, heartbeats.next()).await,
        None => heartbeats.next().await,
    }
    let frozen = began.elapsed() + HEARTBEAT_INTERVAL * MISSED_MAX;
    eprintln!("this controller did not respond for {frozen:.1?}");
}
