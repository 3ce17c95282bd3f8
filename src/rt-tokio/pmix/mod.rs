//! [`PmixServer`] on OpenPMIx.
//!
//! The library has its own threads and global state, so each server needs a dedicated process. Its
//! callbacks are turned into events.
#![expect(unsafe_code, reason = "FFI to libpmix, with callbacks")]

mod abi;

use std::collections::BTreeMap;
use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::DirBuilderExt;
use std::ptr;
use std::sync::{MutexGuard, OnceLock};

use flurm_base::sync::Mutex;
use flurm_rt::{PmixEvent, PmixJob, PmixServer};
use tokio::sync::mpsc;

use self::abi::{
    ERROR, Info, InfoValue, Library, Module, OPERATION_SUCCEEDED, OnData, OnDone, Process,
    RANK_WILDCARD, SUCCESS,
};

#[derive(Debug, thiserror::Error)]
pub enum PmixError {
    #[error(transparent)]
    Library(#[from] crate::library::LibraryError),
    #[error("found {0}, but libpmix 4, 5 or 6 is required")]
    Version(String),
    #[error("{0} failed: {1}")]
    Call(&'static str, c_int),
    #[error(transparent)]
    Nul(#[from] std::ffi::NulError),
    #[error("PMIxCliTmpDirBase: could not create {0}: {1}")]
    ClientDir(String, #[source] std::io::Error),
    #[error("{0} out of range")]
    Range(&'static str),
    #[error("a PMIx server is already running")]
    Running,
    #[error("out of memory")]
    Memory,
}

/// Capacity of the event queue. Callbacks block while it is full.
const EVENTS_MAX: usize = 64;

/// State shared with the library's callbacks.
static STATE: OnceLock<CallbackState> = OnceLock::new();

struct CallbackState {
    events: mpsc::Sender<PmixEvent>,
    pending: Mutex<Pending>,
}

/// Unanswered requests from the library, by ticket.
#[derive(Default)]
struct Pending {
    last: u64,
    calls: BTreeMap<u64, Call>,
}

struct Call {
    on_data: OnData,
    context: *mut c_void,
}

// SAFETY: the pointer is opaque and only passed back to the library, which is thread-safe.
unsafe impl Send for Call {}

impl CallbackState {
    fn pending(&self) -> MutexGuard<'_, Pending> {
        self.pending.lock()
    }

    fn enter(&self, on_data: OnData, context: *mut c_void) -> u64 {
        let mut pending = self.pending();
        pending.last += 1;
        let ticket = pending.last;
        pending.calls.insert(ticket, Call { on_data, context });
        ticket
    }

    fn send(&self, event: PmixEvent) -> c_int {
        match self.events.blocking_send(event) {
            Ok(()) => SUCCESS,
            Err(_) => ERROR,
        }
    }
}

/// Returns the version and the file of the library that a server in this process would use.
///
/// # Errors
/// There is none, or it is too old.
pub fn pmix_version() -> std::io::Result<String> {
    let (file, version) = abi::find().map_err(std::io::Error::other)?;
    Ok(format!("{version} ({})", file.to_string_lossy()))
}

/// An OpenPMIx server. A process can have only one.
pub struct OpenPmix {
    library: Library,
    job: CString,
    events: tokio::sync::Mutex<mpsc::Receiver<PmixEvent>>,
}

impl PmixServer for OpenPmix {
    type Error = PmixError;

    fn start(job: &PmixJob) -> Result<Self, PmixError> {
        let library = Library::open()?;
        let (sender, events) = mpsc::channel(EVENTS_MAX);
        let state = CallbackState { events: sender, pending: Mutex::default() };
        STATE.set(state).map_err(|_| PmixError::Running)?;
        let server = Self {
            library,
            job: CString::new(&*job.name).map_err(PmixError::Nul)?,
            events: events.into(),
        };
        ignore_signals();
        server.init(job)?;
        server.register(job)?;
        Ok(server)
    }

    fn environment(&self, rank: u32) -> Result<Vec<String>, PmixError> {
        let process = Process::new(&self.job, rank);
        // SAFETY: the list comes from `calloc`, so the library may reallocate it. It stays a
        // null-terminated array of C strings, and is leaked.
        unsafe {
            let mut list = libc::calloc(1, size_of::<*mut c_char>()).cast::<*mut c_char>();
            if list.is_null() {
                return Err(PmixError::Memory);
            }
            check_status("PMIx_server_setup_fork", (self.library.setup_fork)(&process, &mut list))?;
            let mut variables = Vec::new();
            let mut at = list;
            while !(*at).is_null() {
                variables.push(CStr::from_ptr(*at).to_string_lossy().into_owned());
                at = at.add(1);
            }
            Ok(variables)
        }
    }

    async fn event(&self) -> PmixEvent {
        match self.events.lock().await.recv().await {
            Some(event) => event,
            // Unreachable in practice: the sender is in a static.
            None => std::future::pending().await,
        }
    }

    fn answer(&self, ticket: u64, data: Option<Vec<u8>>) {
        let Some(call) = STATE.get().and_then(|state| state.pending().calls.remove(&ticket)) else {
            return;
        };
        let status = if data.is_some() { SUCCESS } else { ERROR };
        let data = Box::new(data.unwrap_or_default());
        let (bytes, length) = (data.as_ptr().cast(), data.len());
        // SAFETY: the callback is invoked once, with its own context. The bytes live until the
        // library calls `release`.
        unsafe {
            let own = Box::into_raw(data).cast();
            (call.on_data)(status, bytes, length, call.context, Some(release), own);
        }
    }

    fn find(&self, ticket: u64, rank: u32) {
        let process = Process::new(&self.job, rank);
        let context = ptr::without_provenance_mut(usize::try_from(ticket).unwrap_or(usize::MAX));
        // SAFETY: the process is copied; the context is a number that `on_found` gets back.
        let requested = unsafe { (self.library.find)(&process, on_found, context) };
        if requested != SUCCESS
            && let Some(state) = STATE.get()
        {
            // The queue is drained between requests, so it is never full for long.
            let _ = state.events.try_send(PmixEvent::Found { ticket, data: None });
        }
    }
}

impl OpenPmix {
    fn init(&self, job: &PmixJob) -> Result<(), PmixError> {
        let dir = CString::new(job.folder.as_os_str().as_bytes())?;
        let node = job.nodes.get(job.node_id as usize).ok_or(PmixError::Range("node index"))?;
        let about = vec![
            Info::new("pmix.srvr.tmpdir", InfoValue::Text(dir)),
            // Use the node name: several node daemons may share a hostname.
            Info::new("pmix.hname", InfoValue::Text(CString::new(&*node.0)?)),
        ];
        let module = Box::leak(Box::new(Module {
            connected: Some(on_client),
            finalized: Some(on_client),
            abort: Some(on_abort),
            fence: Some(on_fence),
            fetch: Some(on_fetch),
            others: [0; 64],
        }));
        let about = Vec::leak(about);
        // SAFETY: module and list live as long as the process.
        let rc = unsafe { (self.library.server_init)(module, about.as_ptr(), about.len()) };
        check_status("PMIx_server_init", rc)
    }

    fn register(&self, job: &PmixJob) -> Result<(), PmixError> {
        let own = &job.nodes[job.node_id as usize].1;
        let about = Vec::leak(self.describe(job)?);
        let name = Process::new(&self.job, 0);
        let count = c_int::try_from(own.len()).map_err(|_| PmixError::Range("task count"))?;
        // SAFETY: the list is leaked. Without a callback the call is synchronous.
        let rc = unsafe {
            let (list, length) = (about.as_ptr(), about.len());
            let job = name.job.as_ptr();
            (self.library.register_job)(job, count, list, length, None, ptr::null_mut())
        };
        check_status("PMIx_server_register_nspace", rc)?;
        for rank in own {
            let process = Process::new(&self.job, *rank);
            let none = ptr::null_mut();
            // SAFETY: as above; the process is copied.
            let rc = unsafe {
                (self.library.register_client)(&process, job.uid, job.gid, none, None, none)
            };
            check_status("PMIx_server_register_client", rc)?;
        }
        Ok(())
    }

    /// Builds the "job-level information" of the PMIx standard.
    fn describe(&self, job: &PmixJob) -> Result<Vec<Info>, PmixError> {
        let own = &job.nodes[job.node_id as usize].1;
        let count = |ranks: &Vec<u32>| u32::try_from(ranks.len()).unwrap_or(u32::MAX);
        let all: u32 = job.nodes.iter().map(|(_, ranks)| count(ranks)).sum();
        let listed = |ranks: &Vec<u32>| {
            let ranks: Vec<String> = ranks.iter().map(u32::to_string).collect();
            ranks.join(",")
        };
        let names: Vec<&str> = job.nodes.iter().map(|(name, _)| name.as_str()).collect();
        let ranks: Vec<String> = job.nodes.iter().map(|(_, ranks)| listed(ranks)).collect();
        #[expect(clippy::disallowed_methods, reason = "the runtime's own variable")]
        let own_dir = std::env::var(PmixJob::CLIENT_DIR).ok();
        if let Some(dir) = &own_dir {
            // It must be new: another user may have created it.
            let _ = std::fs::remove_dir_all(dir);
            let made = std::fs::DirBuilder::new().mode(0o700).create(dir);
            made.map_err(|source| PmixError::ClientDir(dir.clone(), source))?;
        }
        let dir = own_dir.unwrap_or_else(|| job.folder.to_string_lossy().into_owned());
        let number = |key, value| Info::new(key, InfoValue::Number(value));
        let mut about = vec![
            Info::new("pmix.jobid", InfoValue::Text(self.job.clone())),
            Info::new("pmix.spawned", InfoValue::Flag(false)),
            Info::new("pmix.tmpdir", InfoValue::Text(CString::new(&*dir)?)),
            Info::new("pmix.nsdir", InfoValue::Text(CString::new(&*dir)?)),
            number("pmix.univ.size", all),
            number("pmix.job.size", all),
            number("pmix.app.size", all),
            number("pmix.max.size", all),
            number("pmix.num.nodes", u32::try_from(names.len()).unwrap_or(u32::MAX)),
            number("pmix.local.size", count(own)),
            number("pmix.node.size", count(own)),
            Info::new("pmix.lpeers", InfoValue::Text(CString::new(listed(own))?)),
            Info::new("pmix.lldr", InfoValue::Rank(own.iter().min().copied().unwrap_or(0))),
            Info::new("pmix.nmap", self.compressed(self.library.compress_names, &names.join(","))?),
            Info::new("pmix.pmap", self.compressed(self.library.compress_ranks, &ranks.join(";"))?),
        ];
        for (node, (name, ranks)) in job.nodes.iter().enumerate() {
            for (local, rank) in ranks.iter().enumerate() {
                let local = u16::try_from(local).unwrap_or(u16::MAX);
                let task = vec![
                    Info::new("pmix.rank", InfoValue::Rank(*rank)),
                    number("pmix.appnum", 0),
                    number("pmix.grank", *rank),
                    number("pmix.apprank", *rank),
                    Info::new("pmix.lrank", InfoValue::Short(local)),
                    Info::new("pmix.nrank", InfoValue::Short(local)),
                    Info::new("pmix.hname", InfoValue::Text(CString::new(name.as_str())?)),
                    number("pmix.nodeid", u32::try_from(node).unwrap_or(u32::MAX)),
                ];
                about.push(Info::new("pmix.pdata", InfoValue::List(task)));
            }
        }
        Ok(about)
    }

    fn compressed(
        &self,
        compress: unsafe extern "C" fn(*const c_char, *mut *mut c_char) -> c_int,
        list: &str,
    ) -> Result<InfoValue, PmixError> {
        let list = CString::new(list)?;
        let mut made = ptr::null_mut();
        // SAFETY: the input is a C string; the output is leaked.
        check_status("PMIx_generate_regex", unsafe { compress(list.as_ptr(), &mut made) })?;
        Ok(InfoValue::Regex(made))
    }
}

/// Ignores signals meant for the tasks, which are sent to the whole container. SIGKILL still
/// terminates this process.
fn ignore_signals() {
    let signals = [
        libc::SIGHUP,
        libc::SIGINT,
        libc::SIGQUIT,
        libc::SIGUSR1,
        libc::SIGUSR2,
        libc::SIGPIPE,
        libc::SIGALRM,
        libc::SIGTERM,
        libc::SIGTSTP,
        libc::SIGTTIN,
        libc::SIGTTOU,
        libc::SIGURG,
        libc::SIGXCPU,
        libc::SIGXFSZ,
    ];
    for signal in signals {
        // SAFETY: no handler is set.
        unsafe { libc::signal(signal, libc::SIG_IGN) };
    }
}

fn check_status(what: &'static str, status: c_int) -> Result<(), PmixError> {
    match status {
        SUCCESS | OPERATION_SUCCEEDED => Ok(()),
        other => Err(PmixError::Call(what, other)),
    }
}

unsafe extern "C" fn release(data: *mut c_void) {
    // SAFETY: `answer` created the pointer from such a box, and it is released once.
    drop(unsafe { Box::from_raw(data.cast::<Vec<u8>>()) });
}

/// Copies a buffer that the library owns.
unsafe fn copied(data: *const c_char, length: usize) -> Vec<u8> {
    if data.is_null() {
        return Vec::new();
    }
    // SAFETY: the library guarantees `length` readable bytes.
    unsafe { std::slice::from_raw_parts(data.cast::<u8>(), length) }.to_vec()
}

unsafe extern "C" fn on_client(
    _: *const Process,
    _: *mut c_void,
    _: OnDone,
    _: *mut c_void,
) -> c_int {
    OPERATION_SUCCEEDED
}

unsafe extern "C" fn on_abort(
    process: *const Process,
    _: *mut c_void,
    status: c_int,
    _: *const c_char,
    _: *mut Process,
    _: usize,
    _: OnDone,
    _: *mut c_void,
) -> c_int {
    let Some(state) = STATE.get() else { return ERROR };
    // SAFETY: the library passes a valid `pmix_proc_t`.
    let rank = unsafe { (*process).rank };
    match state.send(PmixEvent::Abort { rank, status }) {
        SUCCESS => OPERATION_SUCCEEDED,
        error => error,
    }
}

unsafe extern "C" fn on_fence(
    processes: *const Process,
    count: usize,
    _: *const Info,
    _: usize,
    data: *mut c_char,
    length: usize,
    on_data: OnData,
    context: *mut c_void,
) -> c_int {
    let Some(state) = STATE.get() else { return ERROR };
    // SAFETY: the library passes `count` processes and `length` bytes, which the server must free.
    let (mut ranks, own) = unsafe {
        let ranks = (0..count).map(|at| (*processes.add(at)).rank).collect::<Vec<u32>>();
        let own = copied(data, length);
        libc::free(data.cast());
        (ranks, own)
    };
    if ranks.contains(&RANK_WILDCARD) {
        ranks.clear();
    }
    let ticket = state.enter(on_data, context);
    state.send(PmixEvent::Fence { ticket, ranks, data: own })
}

unsafe extern "C" fn on_fetch(
    process: *const Process,
    _: *const Info,
    _: usize,
    on_data: OnData,
    context: *mut c_void,
) -> c_int {
    let Some(state) = STATE.get() else { return ERROR };
    // SAFETY: the library passes a valid `pmix_proc_t`.
    let rank = unsafe { (*process).rank };
    let ticket = state.enter(on_data, context);
    state.send(PmixEvent::Fetch { ticket, rank })
}

unsafe extern "C" fn on_found(
    status: c_int,
    data: *mut c_char,
    length: usize,
    ticket: *mut c_void,
) {
    let Some(state) = STATE.get() else { return };
    // SAFETY: the library passes `length` bytes and frees them itself.
    let data = (status == SUCCESS).then(|| unsafe { copied(data, length) });
    state.send(PmixEvent::Found { ticket: ticket.addr() as u64, data });
}
