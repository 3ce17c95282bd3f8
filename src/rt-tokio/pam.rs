//! PAM sessions for the service `slurm` (`/etc/pam.d/slurm`, or `other`).
//!
//! PAM modules change limits, keyrings and labels of the calling process and thread, so they run on
//! the spawner thread, whose children inherit the changes. Sources: pam(3), Linux-PAM's
//! `_pam_types.h`, and `slurmstepd/pam_ses.c` for the call order.
#![expect(unsafe_code, reason = "FFI to libpam")]

use std::ffi::{CStr, CString, c_char, c_int, c_void};
use std::io;

use flurm_base::sync::Mutex;

use crate::library::LibraryError;
use crate::library::SharedLibrary;
use crate::spawner;

const FILE: &CStr = c"libpam.so.0";
const SERVICE: &CStr = c"slurm";
const SUCCESS: c_int = 0;
const CONVERSATION_ERROR: c_int = 19;
/// Item types `PAM_RHOST` and `PAM_RUSER`.
const REMOTE_HOST: c_int = 4;
const REMOTE_USER: c_int = 8;
const ESTABLISH_CREDENTIALS: c_int = 2;
const DELETE_CREDENTIALS: c_int = 4;
/// Message styles that need no response (`PAM_ERROR_MSG`, `PAM_TEXT_INFO`).
const TEXTS: [c_int; 2] = [3, 4];
/// `PAM_MAX_NUM_MSG`.
const MESSAGES_MAX: usize = 32;

/// `struct pam_message`.
#[repr(C)]
struct Message {
    style: c_int,
    text: *const c_char,
}

/// `struct pam_response`.
#[repr(C)]
struct Response {
    text: *mut c_char,
    code: c_int,
}

type Converse =
    unsafe extern "C" fn(c_int, *const *const Message, *mut *mut Response, *mut c_void) -> c_int;

#[repr(C)]
struct Conversation {
    converse: Converse,
    data: *mut c_void,
}

/// Non-interactive conversation function: discards informational messages and fails on prompts.
unsafe extern "C" fn converse(
    count: c_int,
    messages: *const *const Message,
    responses: *mut *mut Response,
    _data: *mut c_void,
) -> c_int {
    let count = usize::try_from(count).unwrap_or(0);
    if count == 0 || count > MESSAGES_MAX {
        return CONVERSATION_ERROR;
    }
    // SAFETY: `messages` points to `count` pointers and `responses` is writable. The caller frees
    // the responses.
    unsafe {
        if (0..count).any(|at| !TEXTS.contains(&(**messages.add(at)).style)) {
            return CONVERSATION_ERROR;
        }
        let answers = libc::calloc(count, size_of::<Response>());
        if answers.is_null() {
            return CONVERSATION_ERROR;
        }
        *responses = answers.cast();
    }
    SUCCESS
}

type WithFlags = unsafe extern "C" fn(*mut c_void, c_int) -> c_int;

struct Pam {
    start: unsafe extern "C" fn(
        *const c_char,
        *const c_char,
        *const Conversation,
        *mut *mut c_void,
    ) -> c_int,
    set_item: unsafe extern "C" fn(*mut c_void, c_int, *const c_void) -> c_int,
    set_credentials: WithFlags,
    open_session: WithFlags,
    close_session: WithFlags,
    end: WithFlags,
    describe: unsafe extern "C" fn(*mut c_void, c_int) -> *const c_char,
}

impl Pam {
    fn open() -> Result<Self, LibraryError> {
        let library = SharedLibrary::open(FILE, libc::RTLD_NOW | libc::RTLD_GLOBAL)?;
        // SAFETY: these signatures are fixed for the soname.
        unsafe {
            Ok(Self {
                start: library.function(c"pam_start")?,
                set_item: library.function(c"pam_set_item")?,
                set_credentials: library.function(c"pam_setcred")?,
                open_session: library.function(c"pam_open_session")?,
                close_session: library.function(c"pam_close_session")?,
                end: library.function(c"pam_end")?,
                describe: library.function(c"pam_strerror")?,
            })
        }
    }

    fn check(
        &self,
        handle: *mut c_void,
        what: &'static str,
        code: c_int,
    ) -> Result<(), LibraryError> {
        if code == SUCCESS {
            return Ok(());
        }
        // SAFETY: the library owns the string, which is copied immediately.
        let text = unsafe {
            let text = (self.describe)(handle, code);
            if text.is_null() { "?".into() } else { CStr::from_ptr(text).to_string_lossy() }
        };
        Err(LibraryError::Call(what, text.into()))
    }
}

/// An open session.
struct Session {
    pam: Pam,
    handle: *mut c_void,
    /// The library keeps a pointer to it.
    _conversation: Box<Conversation>,
}

// SAFETY: only the spawner thread uses the handle.
unsafe impl Send for Session {}

static SESSION: Mutex<Option<Session>> = Mutex::new(None);

impl Session {
    fn open(user: &CStr, host: &CStr) -> Result<Self, LibraryError> {
        let pam = Pam::open()?;
        let conversation = Box::new(Conversation { converse, data: std::ptr::null_mut() });
        let mut handle = std::ptr::null_mut();
        // SAFETY: the library copies the C strings, and the conversation outlives the handle.
        let code = unsafe {
            (pam.start)(SERVICE.as_ptr(), user.as_ptr(), &raw const *conversation, &raw mut handle)
        };
        pam.check(handle, "pam_start", code)?;
        let session = Self { pam, handle, _conversation: conversation };
        match session.begin(user, host) {
            Ok(()) => Ok(session),
            Err(text) => {
                // SAFETY: the handle is open and is not used again.
                unsafe { (session.pam.end)(session.handle, SUCCESS) };
                Err(text)
            }
        }
    }

    fn begin(&self, user: &CStr, host: &CStr) -> Result<(), LibraryError> {
        let (pam, handle) = (&self.pam, self.handle);
        // SAFETY: the handle is open; the library copies the texts.
        unsafe {
            let code = (pam.set_item)(handle, REMOTE_USER, user.as_ptr().cast());
            pam.check(handle, "pam_set_item", code)?;
            let code = (pam.set_item)(handle, REMOTE_HOST, host.as_ptr().cast());
            pam.check(handle, "pam_set_item", code)?;
            let code = (pam.set_credentials)(handle, ESTABLISH_CREDENTIALS);
            pam.check(handle, "pam_setcred", code)?;
            let code = (pam.open_session)(handle, 0);
            if code != SUCCESS {
                (pam.set_credentials)(handle, DELETE_CREDENTIALS);
            }
            pam.check(handle, "pam_open_session", code)
        }
    }

    fn close(&self) -> Result<(), LibraryError> {
        let (pam, handle) = (&self.pam, self.handle);
        // SAFETY: the handle is open, and is used for the last time.
        unsafe {
            let code = (pam.close_session)(handle, 0);
            let closed = pam.check(handle, "pam_close_session", code);
            (pam.set_credentials)(handle, DELETE_CREDENTIALS);
            (pam.end)(handle, code);
            closed
        }
    }
}

/// Opens the process's only PAM session.
pub(crate) async fn open_session(user: &str, host: &str) -> io::Result<()> {
    let (user, host) = (CString::new(user)?, CString::new(host)?);
    let opened = spawner::run(move || {
        // pam_limits sets the job's limits on this process.
        let session = crate::limits::as_inherited(|| Session::open(&user, &host));
        let session = session.map_err(|error| format!("open-file limit: {error}"))??;
        *SESSION.lock() = Some(session);
        Ok::<_, flurm_base::BoxError>(())
    });
    opened.await?.map_err(io::Error::other)
}

/// Closes the session, if any.
pub(crate) async fn close_session() -> io::Result<()> {
    if SESSION.lock().is_none() {
        return Ok(());
    }
    let closed = spawner::run(|| {
        let session = SESSION.lock().take();
        session.map_or(Ok(()), |session| session.close())
    });
    closed.await?.map_err(io::Error::other)
}
