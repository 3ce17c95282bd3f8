//! A process that has made itself ready for starts of its program, and becomes each of them as a copy.
//!
//! A program that is started anew is loaded, linked and reads its files before it does anything; a copy of one
//! that has done all this begins with its work. The daemon tells the nursery the arguments of the next
//! process, and hears its id from that process itself: when the channel is closed without a word, there is none.
#![expect(unsafe_code, reason = "a process copies itself and writes over its arguments")]

use std::io::{self, IoSlice, IoSliceMut, Write};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, FromRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::time::Duration;

use flurm_rt::{Child, ForkServer, Spawn};
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags,
};
use tokio::io::{AsyncReadExt, Interest};
use tokio::sync::Mutex;

use crate::handed;
use crate::pipe::SystemPipe;
use crate::process::Processes;

/// The variable that tells a nursery which descriptor leads to the daemon.
pub const CHANNEL: &str = "FLURM_NURSERY";
/// Longest arguments of a copy, bytes.
const ARGUMENTS_MAX: usize = 8 << 10;
/// Bytes that a nursery's own arguments are lengthened by, so that those of its copies fit in their place.
const ROOM: usize = 512;
/// A nursery is ready within this time, or nobody waits for it.
const READY_MAX: Duration = Duration::from_secs(5);
/// A copy says its id within this time, or the start has failed.
const ANSWER_MAX: Duration = Duration::from_secs(10);
/// What a nursery says when it is ready.
const READY: i32 = 0;
/// Bytes of one word of a nursery or a copy: [`READY`], a process id, or an error number below zero.
const WORD_BYTES: usize = 4;

/// The nursery of a daemon, if it has one.
#[derive(Debug, Default)]
pub(crate) struct Nurseries(Mutex<Option<Running>>);

/// A nursery that waits for orders.
#[derive(Debug)]
struct Running {
    /// What it was started for, without what each start has of its own.
    like: Spawn,
    channel: tokio::net::UnixStream,
}

/// What all starts have in common that may be copies of the same process.
fn common(spawn: &Spawn) -> Spawn {
    Spawn { argv: Vec::new(), handed: None, ..spawn.clone() }
}

impl Nurseries {
    /// Has a copy made and says its id; `None` where there is no nursery, and no process was made.
    pub(crate) async fn start(
        &self,
        processes: &Processes,
        spawn: &Spawn,
    ) -> Option<io::Result<u32>> {
        let nursery = spawn.nursery.as_ref()?;
        let argv = spawn.argv.join("\0");
        if argv.len() > ARGUMENTS_MAX || !spawn.detached {
            return None;
        }
        let mut slot = self.0.lock().await;
        let like = common(spawn);
        // Taken out, so that one whose answer nobody waited for is not asked again.
        let mut running = match slot.take().filter(|running| running.like == like) {
            Some(running) => running,
            None => match begin(processes, like, nursery).await {
                Ok(running) => running,
                Err(error) => {
                    tracing::warn!("processes are started one by one: {error}");
                    return None;
                }
            },
        };
        match tokio::time::timeout(ANSWER_MAX, running.ask(argv.as_bytes(), spawn)).await {
            // A copy that comes later finds nobody to tell its id, and ends.
            Err(late) => Some(Err(late.into())),
            Ok(Ok(word)) => {
                *slot = Some(running);
                Some(u32::try_from(word).map_err(|_| io::Error::from_raw_os_error(-word)))
            }
            Ok(Err(error)) => {
                tracing::warn!("a nursery is gone: {error}");
                None
            }
        }
    }
}

/// Starts a nursery and waits until it is ready.
async fn begin(processes: &Processes, like: Spawn, nursery: &ForkServer) -> io::Result<Running> {
    let argv = nursery.argv.iter().cloned().chain([" ".repeat(ROOM)]).collect();
    let spawn = Spawn {
        argv,
        detached: false,
        nursery: None,
        channel_variable: Some(CHANNEL.to_owned()),
        ..like.clone()
    };
    let mut child = processes.start(spawn).await.map_err(io::Error::other)?;
    let Some(SystemPipe::Channel(mut channel)) = child.take_channel() else {
        return Err(io::Error::other("a process was started without its channel"));
    };
    let ready = tokio::time::timeout(READY_MAX, hear(&mut channel)).await;
    match ready.map_err(io::Error::from)?? {
        READY => Ok(Running { like, channel }),
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}

async fn hear(channel: &mut tokio::net::UnixStream) -> io::Result<i32> {
    let mut word = [0; WORD_BYTES];
    channel.read_exact(&mut word).await?;
    Ok(i32::from_ne_bytes(word))
}

impl Running {
    /// Has a copy made. An error means that there is none.
    async fn ask(&mut self, argv: &[u8], spawn: &Spawn) -> io::Result<i32> {
        let handed = spawn.handed.as_ref().map(handed::copy).transpose()?;
        let given: Vec<_> = handed.iter().map(AsFd::as_fd).collect();
        let send = || {
            let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
            let mut control = SendAncillaryBuffer::new(&mut space);
            if !given.is_empty() {
                control.push(SendAncillaryMessage::ScmRights(&given));
            }
            let bytes = [IoSlice::new(argv)];
            Ok(rustix::net::sendmsg(&self.channel, &bytes, &mut control, SendFlags::NOSIGNAL)?)
        };
        if self.channel.async_io(Interest::WRITABLE, send).await? != argv.len() {
            return Err(io::ErrorKind::WriteZero.into());
        }
        hear(&mut self.channel).await
    }
}

/// Makes this process a nursery: returns in each copy, with the arguments that it is to go by, and with `None`
/// in the nursery itself when the daemon has gone. `channel` is the value of [`CHANNEL`], and `name` what the
/// kernel calls the copies.
///
/// # Errors
/// When this process was not started as one, or has threads, which no copy would have.
pub fn serve_as_nursery(channel: &str, name: &std::ffi::CStr) -> io::Result<Option<Vec<String>>> {
    let number = channel.parse().map_err(|_| io::ErrorKind::InvalidInput)?;
    // SAFETY: whoever started this program opened it for this, and nobody else takes it.
    let channel = unsafe { OwnedFd::from_raw_fd(number) };
    rustix::io::fcntl_setfd(&channel, rustix::io::FdFlags::CLOEXEC)?;
    // To ask the processor what it can do takes long on a virtual machine.
    #[cfg(target_arch = "x86_64")]
    let _ = std::is_x86_feature_detected!("sse4.2");
    if std::fs::read_dir("/proc/self/task")?.count() != 1 {
        return Err(io::Error::other("a process with threads cannot be copied"));
    }
    let arguments = own_arguments()?;
    let own = std::env::args().collect::<Vec<_>>().join("\0");
    // SAFETY: nobody reads them again. What only makes room need not be seen.
    unsafe { write_over(arguments, own.trim_end().as_bytes()) };
    rustix::thread::set_name(c"flurm-nursery")?;
    // SAFETY: there are no threads. Copies that end are thrown away by the kernel.
    unsafe { libc::signal(libc::SIGCHLD, libc::SIG_IGN) };
    let mut channel = UnixStream::from(channel);
    channel.write_all(&READY.to_ne_bytes())?;
    loop {
        let Some((argv, given)) = order(&channel)? else { return Ok(None) };
        // SAFETY: there are no threads, so the copy may do all that this process may.
        match unsafe { libc::fork() } {
            -1 => {
                let number = io::Error::last_os_error().raw_os_error().unwrap_or(libc::EAGAIN);
                channel.write_all(&(-number).to_ne_bytes())?;
            }
            0 => {
                stand_alone(channel, name)?;
                given.into_iter().for_each(handed::keep);
                // SAFETY: nobody reads this process's own arguments any more.
                unsafe { write_over(arguments, &argv) };
                return Ok(Some(words(&argv)));
            }
            _ => {}
        }
    }
}

fn words(argv: &[u8]) -> Vec<String> {
    argv.split(|byte| *byte == 0).map(|word| String::from_utf8_lossy(word).into_owned()).collect()
}

/// The next arguments, and the connection that comes with them; `None` when the daemon has gone.
fn order(channel: &UnixStream) -> io::Result<Option<(Vec<u8>, Option<OwnedFd>)>> {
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

/// What a copy does first: it leaves the nursery's session, and tells the daemon its id. Where that no longer
/// listens, it must not go on.
fn stand_alone(mut channel: UnixStream, name: &std::ffi::CStr) -> io::Result<()> {
    // SAFETY: there are no threads.
    unsafe { libc::signal(libc::SIGCHLD, libc::SIG_DFL) };
    rustix::process::setsid()?;
    rustix::thread::set_name(name)?;
    let own = rustix::process::getpid().as_raw_nonzero().get();
    channel.write_all(&own.to_ne_bytes())
}

/// Where the kernel finds the arguments of this process, for `ps` and the like (proc(5), fields 48 and 49 of
/// `/proc/self/stat`).
fn own_arguments() -> io::Result<(usize, usize)> {
    let text = std::fs::read_to_string("/proc/self/stat")?;
    let fields = text.rsplit_once(") ").map_or("", |(_, fields)| fields);
    let mut ends = fields.split(' ').skip(45).take(2).filter_map(|field| field.parse().ok());
    let found = ends.next().zip(ends.next()).filter(|(start, end)| *start != 0 && start < end);
    found.ok_or_else(|| io::Error::other("the kernel does not say where arguments are"))
}

/// Shows other arguments from now on, as many bytes as there is room for.
///
/// # Safety
/// `start` and `end` must be what [`own_arguments`] found, and nobody may read them through Rust.
unsafe fn write_over((start, end): (usize, usize), argv: &[u8]) {
    let room = end - start - 1;
    let shown = &argv[..argv.len().min(room)];
    // SAFETY: the kernel put the arguments there for this process, which may write to them.
    unsafe {
        let place = start as *mut u8;
        place.write_bytes(0, end - start);
        place.copy_from_nonoverlapping(shown.as_ptr(), shown.len());
    }
}
