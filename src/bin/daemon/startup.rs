//! Startup steps: configuration path, credentials, PID file, nice value and systemd notification.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::{Path, PathBuf};
use std::time::Duration;

use flurm_ctld::Identity;
use flurm_host::{KeyFiles, ProcessIdentity};
use rustix::fs::{Access, FlockOperation};
use rustix::process::{Pid, Signal};

/// Default path of slurm.conf.
pub const CONF_DEFAULT: &str = "/etc/slurm/slurm.conf";
/// Where commands find the slurm.conf of a configless node.
pub(crate) const CONF_FETCHED: &str = "/run/slurm/conf/slurm.conf";
/// The output of `-V`.
pub const VERSION: &str = concat!("flurm ", env!("CARGO_PKG_VERSION"));
/// How long a notification waits for room in the queue of `NOTIFY_SOCKET`.
const NOTIFY_MAX: Duration = Duration::from_secs(3);

/// Returns the path of slurm.conf from `option`, `SLURM_CONF` or the default. It is made absolute
/// because a daemon changes its working directory.
pub fn conf_path(option: Option<&str>) -> io::Result<PathBuf> {
    let chosen = match option {
        Some(path) => path.to_owned(),
        None => std::env::var("SLURM_CONF").unwrap_or_else(|_| {
            let found = [CONF_DEFAULT, CONF_FETCHED].into_iter().find(|it| Path::new(it).exists());
            found.unwrap_or(CONF_DEFAULT).to_owned()
        }),
    };
    super::reload::absolute(chosen)
}

/// Returns this process's credentials and the auth/slurm key files set in its environment.
pub fn own() -> ProcessIdentity {
    let file = |name: &str| std::env::var_os(name).map(PathBuf::from);
    ProcessIdentity {
        identity: Identity { uid: own_uid(), gid: own_gid() },
        keys: KeyFiles { key: file(KeyFiles::KEY_VARIABLE), jwks: file(KeyFiles::JWKS_VARIABLE) },
    }
}

/// Prints `program: text` to stderr and exits with 1.
pub fn fail(program: &str, text: &str) -> ! {
    eprintln!("{program}: {text}");
    std::process::exit(1);
}

/// Like [`fail`], and suggests `-h`.
pub fn fail_usage(program: &str, text: &str) -> ! {
    eprintln!("{program}: {text}\nTry '{program} -h' for more information.");
    std::process::exit(1);
}

/// Why a step of a daemon's start fails.
#[derive(Debug, thiserror::Error)]
pub enum StartupError {
    /// The PID file cannot be written.
    #[error("could not write {0}: {1}")]
    WritePid(PathBuf, #[source] io::Error),
    /// Another process holds the PID file.
    #[error("{0} is locked: is another daemon running?")]
    Locked(PathBuf),
    /// No working directory is writable.
    #[error("could not change to the log file's directory or to /var/tmp")]
    WorkDir,
    /// The value of `-n` is not a number.
    #[error("Invalid option for -n option (nice value), ignored: {0}")]
    NiceValue(String),
    /// The kernel refused the value of `-n`.
    #[error("could not set nice: {0}")]
    Nice(#[source] rustix::io::Errno),
}

/// A pid file, locked while this value lives, so that a second daemon notices the first.
#[derive(Debug)]
pub struct PidFile {
    _file: File,
}

impl PidFile {
    /// Locks the file and writes this process's PID.
    pub fn write(path: &Path) -> Result<Self, StartupError> {
        let failed = |error| StartupError::WritePid(path.to_owned(), error);
        let mut options = OpenOptions::new();
        options.write(true).create(true).truncate(false).mode(0o644);
        let mut file = options.open(path).map_err(failed)?;
        rustix::fs::flock(&file, FlockOperation::NonBlockingLockExclusive)
            .map_err(|_| StartupError::Locked(path.to_owned()))?;
        file.set_len(0).map_err(failed)?;
        file.write_all(format!("{}\n", std::process::id()).as_bytes()).map_err(failed)?;
        Ok(Self { _file: file })
    }
}

/// Stops the daemon that holds a PID file and waits for its end, as a starting slurmd does.
pub(super) fn stop_predecessor(path: &Path) {
    let name_of = |process: &str| std::fs::read(format!("/proc/{process}/comm")).ok();
    let Ok(file) = File::open(path) else { return };
    let is_held = || rustix::fs::flock(&file, FlockOperation::NonBlockingLockShared).is_err();
    let text = io::read_to_string(&file).unwrap_or_default();
    // Any user can lock a stale file, whose PID may since belong to another program.
    let pid = text.trim().parse().ok().filter(|pid| *pid > 0).and_then(Pid::from_raw);
    let Some(pid) = pid.filter(|_| is_held() && name_of(text.trim()) == name_of("self")) else {
        return;
    };
    if rustix::process::kill_process(pid, Signal::TERM).is_ok() {
        let pause = Duration::from_millis(20);
        (0..500).take_while(|_| is_held()).for_each(|_| std::thread::sleep(pause));
    }
}

/// Converts a configured path to an absolute one; `None` if it is empty.
pub fn file(text: &str) -> Option<PathBuf> {
    if text.is_empty() { None } else { super::reload::absolute(text).ok() }
}

/// Handles `-s`: changes to the directory of the log file, else to `fallback`, else to `/var/tmp`,
/// whichever is the first that is writable.
pub fn change_directory(
    log_file: Option<&Path>,
    fallback: Option<&str>,
) -> Result<(), StartupError> {
    let fallback = fallback.and_then(file);
    let choices = [log_file.and_then(Path::parent), fallback.as_deref(), Some("/var/tmp".as_ref())];
    let enter = |dir: &Path| {
        rustix::fs::access(dir, Access::WRITE_OK).is_ok() && std::env::set_current_dir(dir).is_ok()
    };
    match choices.into_iter().flatten().any(enter) {
        true => Ok(()),
        false => Err(StartupError::WorkDir),
    }
}

/// Returns the effective UID.
pub fn own_uid() -> u32 {
    rustix::process::geteuid().as_raw()
}

/// Returns the effective GID.
pub fn own_gid() -> u32 {
    rustix::process::getegid().as_raw()
}

/// Sends an `sd_notify(3)` message. Does nothing if `NOTIFY_SOCKET` is unset.
pub fn tell_systemd(word: &str) -> io::Result<()> {
    let Some(name) = std::env::var_os("NOTIFY_SOCKET") else { return Ok(()) };
    let bytes = name.as_encoded_bytes();
    let addr = match bytes.strip_prefix(b"@") {
        Some(unnamed) => SocketAddr::from_abstract_name(unnamed)?,
        None => SocketAddr::from_pathname(&name)?,
    };
    let socket = UnixDatagram::unbound()?;
    socket.set_write_timeout(Some(NOTIFY_MAX))?;
    socket.send_to_addr(word.as_bytes(), &addr)?;
    Ok(())
}

/// Applies the nice increment from `-n`.
pub fn set_nice(option: Option<&str>) -> Result<(), StartupError> {
    let Some(text) = option else { return Ok(()) };
    let value: i32 = text.parse().map_err(|_| StartupError::NiceValue(text.to_owned()))?;
    rustix::process::nice(value).map(|_| ()).map_err(StartupError::Nice)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_daemon_notices_the_first() {
        let path = std::env::temp_dir().join(format!("flurm-pid-{}", std::process::id()));
        let held = PidFile::write(&path).unwrap();
        let own = format!("{}\n", std::process::id());
        assert_eq!(std::fs::read_to_string(&path).unwrap(), own);
        let error = PidFile::write(&path).unwrap_err().to_string();
        assert!(error.contains("is locked"), "{error}");
        assert_eq!(std::fs::read_to_string(&path).unwrap(), own, "the first's id stays");
        drop(held);
        // Use a new inode: a child that another test has just forked may still hold the lock.
        std::fs::remove_file(&path).unwrap();
        std::fs::write(&path, "a longer text than any process id\n").unwrap();
        let _again = PidFile::write(&path).unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), own);
        std::fs::remove_file(&path).unwrap();
    }

    #[test]
    fn a_given_configuration_wins_and_becomes_absolute() {
        let own = std::env::current_dir().unwrap();
        assert_eq!(conf_path(Some("a.conf")).unwrap(), own.join("a.conf"));
        assert_eq!(conf_path(Some("/x/a.conf")).unwrap(), PathBuf::from("/x/a.conf"));
    }

    #[test]
    fn an_invalid_nice_value_is_rejected() {
        set_nice(None).unwrap();
        assert!(set_nice(Some("much")).unwrap_err().to_string().contains("much"));
    }
}
