//! `slurm_error`, `slurm_info` and the other logging functions.
//!
//! Every message goes to the node's log. Errors and `slurm_spank_log` also go to the user.
#![expect(unsafe_code, reason = "exports functions to C")]

use std::ffi::{VaList, c_char, c_int};
use std::io;
use std::os::unix::net::UnixDatagram;
use std::sync::OnceLock;

use flurm_base::sync::Mutex;
use flurm_base::text::{from_bytes, to_bytes};
use flurm_base::{Time, calendar};
use flurm_rt::Clock;
use rustix::net::SendFlags;

use crate::spank::strings;

/// Levels, as a child sends them.
const ERROR: u8 = 0;
const USER: u8 = 1;
const INFO: u8 = 2;
const DEBUG: u8 = 3;
const TRACE: u8 = 4;
/// Longest message that a child can send to the log, bytes.
const MESSAGE_MAX: usize = 16 << 10;
/// Maximum text for the user from one callback, bytes.
const COLLECTED_MAX: usize = 1 << 20;

/// The step daemon's PID, and the socket on which its children send it their messages. A forked
/// child cannot use the logger, whose lock another thread may have held.
static PARENT: OnceLock<(u32, UnixDatagram)> = OnceLock::new();
/// The time zone's offset in microseconds. A forked child cannot take the C library's zone lock.
static ZONE_OFFSET: OnceLock<i64> = OnceLock::new();
/// The text for the user from the running callback.
static COLLECTED: Mutex<Option<String>> = Mutex::new(None);

/// Starts logging the messages of forked children.
pub(super) fn serve_children() -> io::Result<()> {
    ZONE_OFFSET.get_or_init(|| {
        let now = Time::from_secs(crate::SystemClock.wall().secs());
        calendar::parse(&crate::local_time::local_time(now))
            .map_or(0, |local| local.micros() - now.micros())
    });
    let (sender, receiver) = UnixDatagram::pair()?;
    std::thread::Builder::new().name("flurm-spank-log".to_owned()).spawn(move || {
        let mut buffer = vec![0; MESSAGE_MAX];
        while let Ok(length) = receiver.recv(&mut buffer) {
            if let [level, text @ ..] = &buffer[..length] {
                trace(*level, &String::from_utf8_lossy(text));
            }
        }
    })?;
    PARENT.set((std::process::id(), sender)).map_err(|_| io::ErrorKind::AlreadyExists.into())
}

/// Returns the result of `work` and the lines for the user that were logged meanwhile.
pub(super) fn collect<T>(work: impl FnOnce() -> T) -> (T, String) {
    let swap = |new| std::mem::replace(&mut *COLLECTED.lock(), new);
    swap(Some(String::new()));
    let done = work();
    (done, swap(None).unwrap_or_default())
}

/// Logs an error and shows it to the user.
pub(super) fn error(text: &str) {
    write(ERROR, text);
}

fn timestamp() -> String {
    calendar::text_millis(Time::from_micros(
        crate::SystemClock.wall().micros() + ZONE_OFFSET.get().unwrap_or(&0),
    ))
}

fn write(level: u8, text: &str) {
    let line = match level {
        ERROR => format!("[{}] error: {text}\n", timestamp()),
        USER => format!("{text}\n"),
        _ => String::new(),
    };
    if let Some((_, socket)) = PARENT.get().filter(|(pid, _)| *pid != std::process::id()) {
        let message = [&[level], &text.as_bytes()[..text.len().min(MESSAGE_MAX - 1)]].concat();
        // Logging must not fail or stall a task.
        let _ = rustix::net::send(socket, &message, SendFlags::DONTWAIT | SendFlags::NOSIGNAL);
        return write_all(rustix::stdio::stderr(), &line);
    }
    trace(level, text);
    let mut collected = COLLECTED.lock();
    if let Some(collected) = collected.as_mut().filter(|text| text.len() < COLLECTED_MAX) {
        collected.push_str(&line);
    }
}

/// Writes to a task's stream without the standard library's lock. Errors have nowhere to go.
pub(super) fn write_all(stream: std::os::fd::BorrowedFd<'_>, text: &str) {
    let bytes = to_bytes(text);
    let mut rest = bytes.as_slice();
    while !rest.is_empty()
        && let Ok(written @ 1..) = rustix::io::retry_on_intr(|| rustix::io::write(stream, rest))
    {
        rest = &rest[written..];
    }
}

fn trace(level: u8, text: &str) {
    match level {
        ERROR => tracing::error!("{text}"),
        USER | INFO => tracing::info!("{text}"),
        DEBUG => tracing::debug!("{text}"),
        _ => tracing::trace!("{text}"),
    }
}

unsafe extern "C" {
    fn vasprintf(text: *mut *mut c_char, format: *const c_char, arguments: VaList<'_>) -> c_int;
}

/// Keeps errno, which callers report with `%m` and examine afterwards.
///
/// # Safety
/// `format` is a `printf` format that matches `arguments`.
unsafe fn write_formatted(level: u8, format: *const c_char, arguments: VaList<'_>) {
    // SAFETY: the caller guarantees the format. On success, `text` is a C string from `malloc`.
    unsafe {
        let (errno, mut text) = (*libc::__errno_location(), std::ptr::null_mut());
        if vasprintf(&raw mut text, format, arguments) >= 0 {
            let message = from_bytes(strings::bytes(text).unwrap_or_default());
            write(level, message.trim_end_matches('\n'));
            libc::free(text.cast());
        }
        *libc::__errno_location() = errno;
    }
}

macro_rules! loggers {
    ($($name:ident: $level:expr,)*) => {$(
        #[unsafe(no_mangle)]
        unsafe extern "C" fn $name(format: *const c_char, arguments: ...) {
            // SAFETY: spank.h requires a format that matches its arguments.
            unsafe { write_formatted($level, format, arguments) }
        }
    )*};
}

loggers! {
    slurm_error: ERROR,
    slurm_spank_log: USER,
    slurm_info: INFO,
    slurm_verbose: DEBUG,
    slurm_debug: DEBUG,
    slurm_debug2: TRACE,
    slurm_debug3: TRACE,
}

#[unsafe(no_mangle)]
unsafe extern "C" fn slurm_fatal(format: *const c_char, arguments: ...) {
    // SAFETY: as above; `_exit` runs no code of this process.
    unsafe {
        write_formatted(ERROR, format, arguments);
        libc::_exit(1)
    }
}
