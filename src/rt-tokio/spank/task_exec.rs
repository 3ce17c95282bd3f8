//! Task startup after `slurm_spank_task_init`: its prologs, `TMPDIR`, the search for its
//! program, and exec. All of them see the namespaces and the environment that the plugins left.
#![expect(unsafe_code, reason = "calls execve")]

use std::ffi::{CStr, OsStr};
use std::io::Read;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use flurm_base::text::from_bytes;
use rustix::fs::{Access, Mode};

use crate::child;
use crate::spank::strings::{Strings, leak, leak_text};
use crate::spank::task::{Task, describe, fail, last_errno};
use crate::spank::{log, state};

/// Maximum output of a prolog, bytes.
const OUTPUT_MAX: u64 = 1 << 20;
/// Maximum length of a `#!` line, bytes.
const INTERPRETER_MAX: u64 = 256;
/// A script is busy until every child that the node daemon forked while writing it has exec'd.
const BUSY_PAUSE: Duration = Duration::from_millis(10);
const BUSY_TRIES_MAX: u32 = 500;

impl Task {
    /// Runs the prologs and the program. `last` applies the limits just before exec.
    pub(crate) fn exec(
        &self,
        program: &CStr,
        argv: &[std::ffi::CString],
        last: impl FnOnce(),
    ) -> ! {
        let mut state = state::lock();
        let mut environment = std::mem::take(&mut state.environment);
        let prepended = std::mem::take(&mut state.prepended);
        drop(state);
        for (name, path) in &self.order.prologs {
            self.prolog(name, path, &mut environment);
        }
        if self.order.makes_tmpdir {
            make_tmpdir(&mut environment);
        }
        let name = prepended.first().copied().unwrap_or(program);
        let candidates =
            (self.order.candidates)(&environment.texts(), &from_bytes(name.to_bytes()));
        let candidates = candidates.iter().map(|path| leak_text(path));
        let files: Vec<&CStr> = candidates.filter(|path| path_of(path).is_file()).collect();
        let executable =
            files.iter().find(|path| rustix::fs::access(**path, Access::EXEC_OK).is_ok());
        let file = executable.or(files.first()).copied().unwrap_or(name);
        let own = argv.iter().map(|word| leak(word.to_bytes()));
        let argv: Strings = prepended.iter().copied().chain(own).collect();
        last();
        if self.stops {
            // SAFETY: a plain system call.
            unsafe { libc::raise(libc::SIGSTOP) };
        }
        let mut errno = libc::ETXTBSY;
        for _ in 0..BUSY_TRIES_MAX {
            // SAFETY: a C string and two null-terminated arrays of them.
            unsafe { libc::execve(file.as_ptr(), argv.as_ptr(), environment.as_ptr()) };
            errno = last_errno();
            if errno != libc::ETXTBSY {
                break;
            }
            std::thread::sleep(BUSY_PAUSE);
        }
        let subject = match interpreter(file).filter(|_| errno == libc::ENOENT) {
            Some(interpreter) => format!("bad interpreter({interpreter})"),
            None => from_bytes(name.to_bytes()),
        };
        fail(&format!("execve(): {subject}: {}", describe(errno)), errno)
    }

    fn prolog(&self, name: &str, path: &str, environment: &mut Strings) {
        environment.set(b"SLURM_SCRIPT_CONTEXT", b"prolog_task");
        let output = match output_of(path, environment) {
            Ok(output) => output,
            Err(code) => fail(&format!("{name} failed status={code}"), code),
        };
        let effect = (self.order.apply_prolog)(&from_bytes(&output), &environment.texts());
        log::write_all(rustix::stdio::stdout(), &effect.print);
        *environment = Strings::of(&effect.environment);
        if let Some(cpus) = effect.cpus.filter(|_| self.is_bound).as_ref().and_then(child::cpu_set)
        {
            // SAFETY: the pointer and size describe a valid `cpu_set_t`.
            unsafe { libc::sched_setaffinity(0, size_of::<libc::cpu_set_t>(), &raw const cpus) };
        }
    }
}

/// Runs a prolog. Returns its output, or its exit code if it fails.
fn output_of(path: &str, environment: &Strings) -> Result<Vec<u8>, i32> {
    let variables = environment.iter().filter_map(|entry| {
        let mut parts = entry.to_bytes().splitn(2, |byte| *byte == b'=').map(OsStr::from_bytes);
        parts.next().zip(parts.next())
    });
    // A relative path is not searched for.
    let mut command = Command::new(Path::new(".").join(path_of(leak_text(path))));
    command.env_clear().envs(variables).stdin(Stdio::null()).stdout(Stdio::piped());
    let mut run = || {
        let (mut child, mut output) = (command.spawn()?, Vec::new());
        if let Some(pipe) = child.stdout.take() {
            pipe.take(OUTPUT_MAX).read_to_end(&mut output)?;
        }
        Ok::<_, std::io::Error>((child.wait()?, output))
    };
    match run() {
        Ok((status, output)) if status.success() => Ok(output),
        Ok((status, _)) => Err(status.code().unwrap_or(1)),
        Err(error) => {
            log::error(&format!("{path}: {error}"));
            Err(1)
        }
    }
}

fn make_tmpdir(environment: &mut Strings) {
    let Some(dir) = environment.get(b"TMPDIR").map(leak) else {
        return environment.set(b"TMPDIR", b"/tmp");
    };
    let Err(errno) = rustix::fs::mkdir(dir, Mode::RWXU) else { return };
    let name = from_bytes(dir.to_bytes());
    log::error(&match path_of(dir).metadata() {
        Err(_) => format!("Unable to create TMPDIR [{name}]: {}", describe(errno.raw_os_error())),
        Ok(found) if !found.is_dir() => format!("TMPDIR [{name}] is not a directory"),
        Ok(_) if rustix::fs::access(dir, Access::WRITE_OK | Access::EXEC_OK).is_ok() => return,
        Ok(_) => format!("TMPDIR [{name}] is not writeable"),
    });
    log::error("Setting TMPDIR to /tmp");
    environment.set(b"TMPDIR", b"/tmp");
}

/// Returns the `#!` line of a script.
fn interpreter(file: &CStr) -> Option<String> {
    let path = Some(path_of(file)).filter(|path| path.is_file())?;
    let mut start = Vec::new();
    std::fs::File::open(path).ok()?.take(INTERPRETER_MAX).read_to_end(&mut start).ok()?;
    Some(from_bytes(start.strip_prefix(b"#!")?.split(|byte| *byte == b'\n').next()?))
}

fn path_of(path: &CStr) -> &Path {
    Path::new(OsStr::from_bytes(path.to_bytes()))
}
