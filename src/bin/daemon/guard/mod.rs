//! Starts a controller's [guard](flurm_host::guard) and sends it heartbeats.
//!
//! The guard is this executable under the name `flurm-guard`. Its standard input carries the
//! heartbeats, and its standard error goes to the daemon's log. A heartbeat is one byte, the
//! controller's position. It comes from the runtime that accepts connections: while that runs, the
//! controller itself redirects the clients that it cannot serve.

mod process;

use std::io::{self, BufRead, BufReader};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use flurm_host::admin::Liveness;
use rustix::net::SendFlags;

pub use process::run_if_guard;

/// The guard's `argv[0]` and process name, which `pkill flurmctld` does not match.
const NAME: &str = "flurm-guard";
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(250);
/// Pause before a guard that has ended is replaced.
const RESTART_PAUSE: Duration = Duration::from_secs(2);

/// The path of slurm.conf, in a daemon that has a guard.
static CONF: OnceLock<PathBuf> = OnceLock::new();

/// Gives this daemon a guard once it serves. Its `main` must begin with [`run_if_guard`].
pub fn enable(conf: &Path) {
    CONF.get_or_init(|| conf.to_owned());
}

/// Starts the guard as soon as the controller has peers. Call it inside the runtime.
pub(super) fn start(liveness: Arc<dyn Liveness>) {
    let Some(conf) = CONF.get() else { return };
    tokio::spawn(async move {
        let Err(error) = send_heartbeats(conf, &*liveness).await;
        tracing::error!("could not start {NAME}: {error}");
    });
}

async fn send_heartbeats(
    conf: &'static Path,
    liveness: &dyn Liveness,
) -> io::Result<std::convert::Infallible> {
    let position = || liveness.guarded_position().and_then(|at| u8::try_from(at).ok());
    while position().is_none() {
        tokio::time::sleep(HEARTBEAT_INTERVAL / 5).await;
    }
    let (sender, receiver) = UnixStream::pair()?;
    // Never closed before an exit or a reload, so that a stopping daemon does not see its guard end.
    let sender: &UnixStream = Box::leak(Box::new(sender));
    let beat = || {
        // The socket is full only if the guard is stopped, and it then has heartbeats to read.
        let _ = rustix::net::send(sender, &[position().unwrap_or(u8::MAX)], SendFlags::DONTWAIT);
    };
    beat();
    // The kernel kills the guard when the thread that started it ends, so that thread never does.
    std::thread::Builder::new().name("guard".into()).spawn(move || supervise(conf, &receiver))?;
    loop {
        tokio::time::sleep(HEARTBEAT_INTERVAL).await;
        beat();
    }
}

fn supervise(conf: &Path, heartbeats: &UnixStream) {
    let mut last_error = None;
    loop {
        let error = run_once(conf, heartbeats).err().map(|error| error.to_string());
        // systemd signals all processes of a service, and the daemon has usually ended after this.
        std::thread::sleep(RESTART_PAUSE);
        match &error {
            None => tracing::warn!("{NAME} has ended; starting it again"),
            Some(text) if error != last_error => tracing::error!("could not start {NAME}: {text}"),
            Some(_) => {}
        }
        last_error = error;
    }
}

/// Runs a guard and logs its messages until it ends.
fn run_once(conf: &Path, heartbeats: &UnixStream) -> io::Result<()> {
    let mut command = flurm_rt_tokio::guard::command()?;
    command.arg0(NAME).arg(conf).stdin(OwnedFd::from(heartbeats.try_clone()?));
    let mut child = command.stderr(Stdio::piped()).spawn()?;
    let messages = child.stderr.take().map(BufReader::new);
    for line in messages.into_iter().flat_map(BufRead::lines).map_while(Result::ok) {
        tracing::warn!("{NAME}: {line}");
    }
    // The exit status may go to the reaper of a process container.
    let _ = child.wait();
    Ok(())
}
