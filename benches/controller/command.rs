//! Client commands with a time limit, which a signal to the benchmark ends too.
#![expect(unsafe_code, reason = "installs a signal handler")]

use std::process::Stdio;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use flurm_tests::{Client, Ran, process};

/// Exit status of timeout(1), under which the harness runs every client.
const TIMED_OUT: i32 = 124;
const POLL: Duration = Duration::from_millis(200);

static INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Makes SIGINT, SIGTERM and SIGHUP fail every command, so that the cluster is stopped in order.
pub(crate) fn catch_signals() {
    extern "C" fn note(_: libc::c_int) {
        INTERRUPTED.store(true, Ordering::Relaxed);
    }
    for signal in [libc::SIGINT, libc::SIGTERM, libc::SIGHUP] {
        // SAFETY: the handler only stores to an atomic, which is async-signal-safe.
        unsafe { libc::signal(signal, note as *const () as libc::sighandler_t) };
    }
}

pub(crate) fn is_interrupted() -> bool {
    INTERRUPTED.load(Ordering::Relaxed)
}

/// Runs a client. Fails if it reaches the harness's time limit, or after a signal.
pub(crate) fn run(client: &Client, program: &str, arguments: &[&str]) -> Result<Ran, String> {
    let mut command = client.command(program, arguments);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    let started = Instant::now();
    let child = command.spawn().map_err(|error| format!("could not run {program}: {error}"))?;
    let (pid, (sender, ended)) = (child.id(), mpsc::channel());
    std::thread::spawn(move || sender.send((child.wait_with_output(), started.elapsed())));
    let (output, took) = loop {
        if let Ok(result) = ended.recv_timeout(POLL) {
            break result;
        }
        if is_interrupted() {
            // timeout(1) passes it on to all processes of the client.
            process::signal(pid, "TERM");
        }
    };
    if is_interrupted() {
        return Err("interrupted".into());
    }
    let output = output.map_err(|error| format!("could not wait for {program}: {error}"))?;
    let status = output.status.code().unwrap_or(255);
    if status == TIMED_OUT {
        return Err(format!("{program} {} did not end within {took:.0?}", arguments.join(" ")));
    }
    let [out, err] = [output.stdout, output.stderr].map(|it| String::from_utf8_lossy(&it).into());
    Ok(Ran { status, out, err, took })
}

/// Like [`run`], for a command that must succeed.
pub(crate) fn succeed(client: &Client, program: &str, arguments: &[&str]) -> Result<Ran, String> {
    let ran = run(client, program, arguments)?;
    match ran.status {
        0 => Ok(ran),
        status => Err(format!("{program} exited with {status}: {}", ran.err.trim())),
    }
}
