//! Fork server: an initialized process that forks once for each spawn request.
//!
//! Its children skip exec, dynamic linking and reading the configuration. The daemon sends the
//! arguments, and the child itself replies with its PID, so EOF without a reply means that no child
//! is running.
#![expect(unsafe_code, reason = "forks and overwrites argv")]

use std::io::{self, IoSliceMut, Write};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, FromRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use flurm_rt::{Child, ForkServer, Spawn};
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags};
use tokio::io::AsyncReadExt;
use tokio::sync::Mutex;

use crate::fd_passing;
use crate::pipe::SystemPipe;
use crate::process::Processes;

/// Environment variable that holds the descriptor of the fork server's socket to the daemon.
pub const CHANNEL: &str = "FLURM_NURSERY";
/// Maximum size of a child's arguments, in bytes.
const ARGUMENTS_MAX: usize = 8 << 10;
/// Bytes appended to the server's argv so that children can overwrite it with theirs.
const ARGV_PADDING: usize = 512;
/// Timeout for the server's startup, after which the daemon spawns directly.
const READY_MAX: Duration = Duration::from_secs(5);
/// Timeout for a child to report its PID, after which the spawn fails.
const ANSWER_MAX: Duration = Duration::from_secs(10);
/// The server's first reply.
const READY: i32 = 0;
/// Size of a reply: [`READY`], a PID or a negated errno.
const REPLY_BYTES: usize = 4;

/// The daemon's handle to its lazily started fork server.
#[derive(Debug, Default)]
pub(crate) struct ForkServerClient(Mutex<Option<Running>>);

/// A running fork server.
#[derive(Debug)]
struct Running {
    /// The spawn parameters that all its children share.
    template: Spawn,
    channel: tokio::net::UnixStream,
}

/// Strips the parameters that may differ between children of one server.
fn common(spawn: &Spawn) -> Spawn {
    Spawn { argv: Vec::new(), handed: None, ..spawn.clone() }
}

impl ForkServerClient {
    /// Forks a child and returns its PID. `None` means that no server is usable and nothing was
    /// started.
    pub(crate) async fn start(
        &self,
        processes: &Processes,
        spawn: &Spawn,
    ) -> Option<io::Result<u32>> {
        let server = spawn.nursery.as_ref()?;
        let argv = spawn.argv.join("\0");
        if argv.len() > ARGUMENTS_MAX || !spawn.detached {
            return None;
        }
        let mut slot = self.0.lock().await;
        let template = common(spawn);
        // Take it out of the slot so that a cancelled request cannot leave a stale reply.
        let mut running = match slot.take().filter(|running| running.template == template) {
            Some(running) => running,
            None => match start_server(processes, template, server).await {
                Ok(running) => running,
                Err(error) => {
                    tracing::warn!("fork server failed to start, spawning directly: {error}");
                    return None;
                }
            },
        };
        match tokio::time::timeout(ANSWER_MAX, running.request_fork(argv.as_bytes(), spawn)).await {
            // A late child fails to report its PID and exits.
            Err(late) => Some(Err(late.into())),
            Ok(Ok(word)) => {
                *slot = Some(running);
                Some(u32::try_from(word).map_err(|_| io::Error::from_raw_os_error(-word)))
            }
            Ok(Err(error)) => {
                tracing::warn!("lost the fork server, spawning directly: {error}");
                None
            }
        }
    }
}

/// Starts a fork server and waits until it is ready.
async fn start_server(
    processes: &Processes,
    template: Spawn,
    server: &ForkServer,
) -> io::Result<Running> {
    let argv = server.argv.iter().cloned().chain([" ".repeat(ARGV_PADDING)]).collect();
    let spawn = Spawn {
        argv,
        detached: false,
        nursery: None,
        channel_variable: Some(CHANNEL.to_owned()),
        ..template.clone()
    };
    let mut child = processes.start(spawn, &[]).await.map_err(io::Error::other)?;
    let Some(SystemPipe::Channel(mut channel)) = child.take_channel() else {
        return Err(io::Error::other("the fork server has no control socket"));
    };
    let ready = tokio::time::timeout(READY_MAX, read_reply(&mut channel)).await;
    match ready.map_err(io::Error::from)?? {
        READY => Ok(Running { template, channel }),
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}

async fn read_reply(channel: &mut tokio::net::UnixStream) -> io::Result<i32> {
    let mut word = [0; REPLY_BYTES];
    channel.read_exact(&mut word).await?;
    Ok(i32::from_ne_bytes(word))
}

impl Running {
    /// Requests a fork. An error means that no child is running.
    async fn request_fork(&mut self, argv: &[u8], spawn: &Spawn) -> io::Result<i32> {
        let handed = spawn.handed.as_ref().map(fd_passing::copy).transpose()?;
        fd_passing::send(&self.channel, argv, handed.as_ref().map(AsFd::as_fd)).await?;
        read_reply(&mut self.channel).await
    }
}

/// Runs this process as a fork server. Returns the child's arguments in each child, and `None` in
/// the server once the daemon is gone.
///
/// `channel` is the value of [`CHANNEL`]; `name` is the process name (`comm`) of the children.
///
/// # Errors
/// The process was not started as a fork server, or is multithreaded.
pub fn serve_as_nursery(channel: &str, name: &std::ffi::CStr) -> io::Result<Option<Vec<String>>> {
    let number = channel.parse().map_err(|_| io::ErrorKind::InvalidInput)?;
    // SAFETY: the parent opened the descriptor for this purpose, and nothing else owns it.
    let channel = unsafe { OwnedFd::from_raw_fd(number) };
    rustix::io::fcntl_setfd(&channel, rustix::io::FdFlags::CLOEXEC)?;
    // Cache the CPU features: `cpuid` is slow in virtual machines.
    #[cfg(target_arch = "x86_64")]
    let _ = std::is_x86_feature_detected!("sse4.2");
    if std::fs::read_dir("/proc/self/task")?.count() != 1 {
        return Err(io::Error::other("a fork server must be single-threaded"));
    }
    let arguments = argv_range()?;
    let own = std::env::args().collect::<Vec<_>>().join("\0");
    // Hide the padding from `ps`.
    // SAFETY: argv is not read again.
    unsafe { overwrite_argv(arguments, own.trim_end().as_bytes()) };
    rustix::thread::set_name(c"flurm-nursery")?;
    // SAFETY: the process is single-threaded. Ignoring SIGCHLD makes the kernel reap children.
    unsafe { libc::signal(libc::SIGCHLD, libc::SIG_IGN) };
    let mut channel = UnixStream::from(channel);
    channel.write_all(&READY.to_ne_bytes())?;
    loop {
        let Some((argv, given)) = receive_request(&channel)? else { return Ok(None) };
        // SAFETY: the process is single-threaded, so the child is unrestricted.
        match unsafe { libc::fork() } {
            -1 => {
                let number = io::Error::last_os_error().raw_os_error().unwrap_or(libc::EAGAIN);
                channel.write_all(&(-number).to_ne_bytes())?;
            }
            0 => {
                detach_child(channel, name)?;
                given.into_iter().for_each(fd_passing::keep);
                // SAFETY: argv is not read again.
                unsafe { overwrite_argv(arguments, &argv) };
                return Ok(Some(words(&argv)));
            }
            _ => {}
        }
    }
}

fn words(argv: &[u8]) -> Vec<String> {
    argv.split(|byte| *byte == 0).map(|word| String::from_utf8_lossy(word).into_owned()).collect()
}

/// Receives the next arguments and optional connection; `None` once the daemon is gone.
fn receive_request(channel: &UnixStream) -> io::Result<Option<(Vec<u8>, Option<OwnedFd>)>> {
    let mut argv = vec![0; ARGUMENTS_MAX];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut control = RecvAncillaryBuffer::new(&mut space);
    let message = loop {
        let mut bytes = [IoSliceMut::new(&mut argv)];
        match rustix::net::recvmsg(channel, &mut bytes, &mut control, RecvFlags::CMSG_CLOEXEC) {
            Err(rustix::io::Errno::INTR) => {}
            received => break received?,
        }
    };
    if message.bytes == 0 {
        return Ok(None);
    }
    argv.truncate(message.bytes);
    let given = control.drain().find_map(|message| match message {
        RecvAncillaryMessage::ScmRights(mut given) => given.next(),
        _ => None,
    });
    Ok(Some((argv, given)))
}

/// Starts a new session and reports the child's PID. The child must exit if this fails.
fn detach_child(mut channel: UnixStream, name: &std::ffi::CStr) -> io::Result<()> {
    // SAFETY: the process is single-threaded.
    unsafe { libc::signal(libc::SIGCHLD, libc::SIG_DFL) };
    rustix::process::setsid()?;
    rustix::thread::set_name(name)?;
    let own = rustix::process::getpid().as_raw_nonzero().get();
    channel.write_all(&own.to_ne_bytes())
}

/// Returns the address range of argv as shown by `ps` (`/proc/self/stat` fields 48 and 49,
/// proc(5)).
fn argv_range() -> io::Result<(usize, usize)> {
    let text = std::fs::read_to_string("/proc/self/stat")?;
    let fields = text.rsplit_once(") ").map_or("", |(_, fields)| fields);
    let mut ends = fields.split(' ').skip(45).take(2).filter_map(|field| field.parse().ok());
    let found = ends.next().zip(ends.next()).filter(|(start, end)| *start != 0 && start < end);
    found.ok_or_else(|| io::Error::other("no argv range in /proc/self/stat"))
}

/// Overwrites argv, truncating to the available space.
///
/// # Safety
/// The range must come from [`argv_range`], and Rust code must not read argv afterwards.
unsafe fn overwrite_argv((start, end): (usize, usize), argv: &[u8]) {
    let room = end - start - 1;
    let shown = &argv[..argv.len().min(room)];
    // SAFETY: the range is this process's writable argv area.
    unsafe {
        let place = start as *mut u8;
        place.write_bytes(0, end - start);
        place.copy_from_nonoverlapping(shown.as_ptr(), shown.len());
    }
}
