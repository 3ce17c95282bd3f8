//! The dedicated thread that forks all children.
//!
//! `PR_SET_PDEATHSIG` fires when the parent *thread* exits, so forking needs a thread that never
//! does. It blocks all signals, and a child unblocks them just before exec.
#![expect(unsafe_code, reason = "fork and signal masks have no safe interface")]

use std::collections::BTreeSet;
use std::io;
use std::os::fd::{AsRawFd, OwnedFd};
use std::sync::{MutexGuard, OnceLock, mpsc};

use flurm_base::sync::Mutex;
use flurm_rt::MemoryPolicy;
use tokio::sync::oneshot;

use crate::child::{Plan, Prepared, VFORK_FLAGS};
use crate::wait;

/// A forked child that may not have exec'd yet.
#[derive(Debug)]
pub(crate) struct Forked {
    /// `None` for a detached process, which reports its own PID.
    pub(crate) pid: Option<u32>,
    /// Becomes readable on exit; `None` on kernels without pidfds.
    pub(crate) pidfd: Option<OwnedFd>,
    /// Read end of the report pipe, which reaches EOF on exec.
    pub(crate) report: Option<OwnedFd>,
    /// Whether another owner is responsible for reaping the child.
    pub(crate) handed_over: bool,
}

impl Drop for Forked {
    /// Kills the child of a cancelled spawn.
    fn drop(&mut self) {
        let Some(pid) = self.pid else { return };
        if !self.handed_over {
            // The child is not reaped yet, so its PID cannot have been reused.
            let _ = wait::send_signal(pid, libc::SIGKILL);
            wait::reap_in_thread(pid, |_| {});
        }
    }
}

enum Request {
    Fork { plan: Box<Plan>, reply: oneshot::Sender<io::Result<Forked>> },
    Run(Box<dyn FnOnce() + Send>),
}

/// Children that will be reaped by PID. Any other child is a container's orphan, reparented to this
/// subreaper.
static AWAITED: Mutex<BTreeSet<u32>> = Mutex::new(BTreeSet::new());

pub(crate) fn awaited() -> MutexGuard<'static, BTreeSet<u32>> {
    AWAITED.lock()
}

/// Waits until no work of [`run`] is in progress, which may take long, and keeps it that way. The
/// orphan reaper must stay away from the children of that work.
pub(crate) fn idle() -> MutexGuard<'static, ()> {
    static WORKING: Mutex<()> = Mutex::new(());
    WORKING.lock()
}

/// Forks a child that executes `plan`.
pub(crate) async fn fork(plan: Plan) -> io::Result<Forked> {
    let (reply, answer) = oneshot::channel();
    let requests = requests()?;
    requests.send(Request::Fork { plan: Box::new(plan), reply }).map_err(|_| gone())?;
    answer.await.map_err(|_| gone())?
}

/// Runs `work` on the spawner thread, so that later children inherit its changes. `work` must reap
/// any process that it creates.
pub(crate) async fn run<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> io::Result<T> {
    let (reply, answer) = oneshot::channel();
    let request = Request::Run(Box::new(move || {
        let _working = idle();
        // The caller may be gone.
        let _ = reply.send(work());
    }));
    requests()?.send(request).map_err(|_| gone())?;
    answer.await.map_err(|_| gone())
}

/// Sets the memory policy of the calling thread, which its children inherit.
pub(crate) fn set_memory_policy(policy: &MemoryPolicy) -> io::Result<()> {
    const WORD_BITS: usize = libc::c_ulong::BITS as usize;
    let (mode, nodes): (_, Vec<usize>) = match policy {
        MemoryPolicy::Default => (libc::MPOL_DEFAULT, Vec::new()),
        MemoryPolicy::Bind(nodes) => (libc::MPOL_BIND, nodes.iter().collect()),
        MemoryPolicy::Prefer(nodes) => (libc::MPOL_PREFERRED, nodes.iter().take(1).collect()),
    };
    let mut mask: Vec<libc::c_ulong> = vec![0; nodes.last().unwrap_or(&0) / WORD_BITS + 1];
    nodes.iter().for_each(|node| mask[node / WORD_BITS] |= 1 << (node % WORD_BITS));
    // The kernel reads one bit less than it is told.
    let bits = mask.len() * WORD_BITS + 1;
    // SAFETY: the mask outlives the call, which reads no more than its length.
    match unsafe { libc::syscall(libc::SYS_set_mempolicy, mode, mask.as_ptr(), bits) } {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

fn gone() -> io::Error {
    io::Error::other("the spawner thread has exited")
}

fn requests() -> io::Result<mpsc::Sender<Request>> {
    static REQUESTS: OnceLock<io::Result<mpsc::Sender<Request>>> = OnceLock::new();
    let started = REQUESTS.get_or_init(|| {
        let (requests, inbox) = mpsc::channel();
        let builder = std::thread::Builder::new().name("flurm-spawner".to_owned());
        builder.spawn(move || serve(&inbox)).map(|_| requests)
    });
    started.as_ref().cloned().map_err(io::Error::other)
}

fn serve(inbox: &mpsc::Receiver<Request>) {
    block_signals();
    while let Ok(request) = inbox.recv() {
        match request {
            // If the caller is gone, dropping the reply kills the child.
            Request::Fork { plan, reply } => drop(reply.send(fork_one(&plan))),
            Request::Run(work) => work(),
        }
    }
}

fn block_signals() {
    // An inherited `SIG_IGN` for SIGCHLD is reset, since it would discard exit statuses.
    // SAFETY: the pointers refer to locals, and only this thread's mask changes.
    unsafe {
        let mut all: libc::sigset_t = std::mem::zeroed();
        libc::sigfillset(&mut all);
        libc::pthread_sigmask(libc::SIG_SETMASK, &all, std::ptr::null_mut());
        let mut current: libc::sigaction = std::mem::zeroed();
        libc::sigaction(libc::SIGCHLD, std::ptr::null(), &mut current);
        if current.sa_sigaction == libc::SIG_IGN {
            current.sa_sigaction = libc::SIG_DFL;
            libc::sigaction(libc::SIGCHLD, &current, std::ptr::null_mut());
        }
    }
}

/// clone3(2) flag that starts the child in the given cgroup.
const CLONE_INTO_CGROUP: u64 = 0x2_0000_0000;

/// Forks directly into the target cgroup if the kernel supports it. Migrating a process can take
/// more than 10 ms.
fn fork_into_cgroup(plan: &Plan) -> Option<libc::pid_t> {
    // Plugins need the state that only glibc's `fork` sets up.
    let home = plan.home.as_ref().filter(|_| plan.task.is_none())?;
    // SAFETY: zeroed `clone_args` mean a plain fork, and the size matches the structure. The child
    // shares no memory and makes only async-signal-safe calls.
    let forked = unsafe {
        let mut args: libc::clone_args = std::mem::zeroed();
        args.flags = CLONE_INTO_CGROUP;
        args.exit_signal = libc::SIGCHLD as u64;
        args.cgroup = u64::try_from(home.dir.as_raw_fd()).ok()?;
        libc::syscall(libc::SYS_clone3, &raw const args, size_of::<libc::clone_args>())
    };
    libc::pid_t::try_from(forked).ok().filter(|pid| *pid >= 0)
}

/// Stack size of a vforked child, in units of the 16-byte stack alignment.
const STACK_UNITS: usize = 64 * 1024 / 16;

/// Starts a detached process by double vfork.
fn start_detached(prepared: &Prepared<'_>) -> io::Result<()> {
    /// Argument of the intermediate child.
    struct Start<'a> {
        prepared: &'a Prepared<'a>,
        stack: *mut libc::c_void,
    }
    extern "C" fn begin(start: *mut libc::c_void) -> libc::c_int {
        // SAFETY: the parent thread is suspended until this process exits.
        unsafe {
            let start = &*start.cast::<Start<'_>>();
            start.prepared.exec_detached(start.stack)
        }
    }
    // One half for each process; stacks grow down.
    let mut stacks = vec![0u128; 2 * STACK_UNITS];
    let [lower, upper] = [STACK_UNITS, 2 * STACK_UNITS]
        // SAFETY: both offsets are within the allocation or one past its end.
        .map(|end| unsafe { stacks.as_mut_ptr().add(end) }.cast::<libc::c_void>());
    let mut start = Start { prepared, stack: lower };
    // SAFETY: the child makes only async-signal-safe calls with signals blocked. This thread is
    // suspended, so the stack and argument outlive it.
    let made = unsafe { libc::clone(begin, upper, VFORK_FLAGS, (&raw mut start).cast()) };
    if made == -1 {
        return Err(io::Error::last_os_error());
    }
    wait::reap(u32::try_from(made).expect("clone returned a process id")).map(|_| ())
}

fn fork_one(plan: &Plan) -> io::Result<Forked> {
    let (reader, writer) = rustix::pipe::pipe_with(rustix::pipe::PipeFlags::CLOEXEC)?;
    let prepared = Prepared::new(plan, &writer);
    // Held until the child is registered, so that it is not reaped as an orphan.
    let mut awaited = awaited();
    if plan.detached {
        start_detached(&prepared)?;
        return Ok(Forked { pid: None, pidfd: None, report: Some(reader), handed_over: true });
    }
    // SAFETY: the child only runs `exec`, which is async-signal-safe, and all signals are blocked.
    let (forked, in_cgroup) = match fork_into_cgroup(plan) {
        Some(forked) => (forked, true),
        // SAFETY: as above.
        None => (unsafe { libc::fork() }, false),
    };
    match forked {
        -1 => Err(io::Error::last_os_error()),
        // SAFETY: this is the child, and signals are blocked.
        0 => unsafe { prepared.exec(in_cgroup) },
        child => {
            let pid = u32::try_from(child).expect("fork returned a process id");
            awaited.insert(pid);
            if plan.stopped {
                wait::leave_stopped(pid)?;
            }
            let pidfd = wait::open_pidfd(pid);
            Ok(Forked { pid: Some(pid), pidfd, report: Some(reader), handed_over: false })
        }
    }
}
